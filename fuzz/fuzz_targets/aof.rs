//! Fuzzes the append-only file reader: no input causes a panic, and the prefix that it reports as valid is valid.
#![no_main]

use aof::survey;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let found = survey(input, 0, None, None);
    let valid_len = usize::try_from(found.valid_until).unwrap_or(usize::MAX).min(input.len());
    if found.damage.is_some() {
        assert!(survey(&input[..valid_len], 0, None, None).damage.is_none());
    }
});
