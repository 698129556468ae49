//! Fuzzes the regular expressions of ARGREP: no pattern or element causes a panic.
#![no_main]

#[path = "../../crates/server/commands/src/array/posix_regex.rs"]
mod posix_regex;

use libfuzzer_sys::fuzz_target;
use posix_regex::{PATTERN_BYTES_MAX, PosixRegex};

fuzz_target!(|input: &[u8]| {
    let (pattern, element) = input.split_at((input.len() / 2).min(PATTERN_BYTES_MAX));
    for ignores_case in [false, true] {
        if let Ok(regex) = PosixRegex::new(pattern, ignores_case) {
            regex.matches(element);
        }
    }
});
