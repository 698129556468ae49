//! Fuzzes search queries: no query causes a panic while it is parsed, expanded or explained.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    search::fuzzing::query(input);
});
