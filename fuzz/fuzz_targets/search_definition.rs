//! Fuzzes the decoders of index definitions: no input causes a panic while it is loaded or encoded again.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    search::fuzzing::definition(input);
});
