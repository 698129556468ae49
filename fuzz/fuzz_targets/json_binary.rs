//! Fuzzes the binary decoders of JSON documents: CBOR, BSON and every RDB encoding. An accepted document is valid JSON.
#![no_main]

use json::Document;
use libfuzzer_sys::fuzz_target;
use rdb::{ModulePolicy, restore};

/// The RDB type of module values, and the ID of JSON documents without its last byte, the encoding version.
const HEADER: &[u8] = b"\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c";

/// The RDB version, and a checksum that is not verified.
const FOOTER: &[u8] = b"\x0c\0\0\0\0\0\0\0\0\0";

fuzz_target!(|input: &[u8]| {
    for document in Document::from_cbor(input).into_iter().chain(Document::from_bson(input)) {
        let text = String::from_utf8(document.root().to_json()).expect("JSON text is UTF-8");
        Document::parse(&text, None).expect("printed text is valid");
    }
    let policy = ModulePolicy { value_types: json::EXTENSION.types, ..ModulePolicy::default() };
    let _ = restore(&[HEADER, input, FOOTER].concat(), false, policy);
});
