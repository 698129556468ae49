//! Fuzzes the reader of encrypted files: whatever follows a valid header, only authentic plaintext is returned.
#![no_main]

use encryption::{Keyring, Reader};
use libfuzzer_sys::fuzz_target;
use std::io::Read;
use std::path::Path;

const VALID: &[u8] = include_bytes!("../../crates/storage/encryption/tests/version-1.enc");

fuzz_target!(|input: &[u8]| {
    let _ = Keyring::parse(&String::from_utf8_lossy(input), Path::new("keys"));
    let Some((&len, rest)) = input.split_first() else { return };
    let file = [&VALID[..usize::from(len).clamp(8, VALID.len())], rest].concat();
    let keyring = Keyring::parse(&"a".repeat(64), Path::new("keys")).expect("a valid key");
    let mut plaintext = Vec::new();
    let _ = Reader::open(&file[..], &keyring).and_then(|mut file| file.read_to_end(&mut plaintext));
    assert!(b"hello, world".starts_with(&plaintext));
});
