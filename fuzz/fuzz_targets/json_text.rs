//! Fuzzes the parser of JSON text: no input causes a panic, and a printed document parses to an equal one.
#![no_main]

use json::{Document, Precision};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    if let Ok(rounded) = Document::parse(text, Some(Precision::F16)) {
        rounded.root().to_json();
    }
    let Ok(document) = Document::parse(text, None) else { return };
    let printed = String::from_utf8(document.root().to_json()).expect("JSON text is UTF-8");
    let parsed = Document::parse(&printed, None).expect("printed text is valid");
    assert_eq!(parsed.root(), document.root());
});
