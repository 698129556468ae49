//! Fuzzes the expressions of APPLY and FILTER: none causes a panic while it is parsed or evaluated.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    search::fuzzing::expression(input);
});
