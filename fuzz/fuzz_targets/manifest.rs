//! Fuzzes the AOF manifest parser: no input causes a panic, and a parsed manifest survives a round trip.
#![no_main]

use aof::Manifest;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    if let Ok(manifest) = Manifest::parse(input) {
        let text = manifest.to_string();
        let again = Manifest::parse(text.as_bytes()).expect("a serialized manifest can be parsed");
        assert_eq!(again.to_string(), text);
    }
});
