//! Fuzzes the FILTER expressions of VSIM: no expression and no attributes cause a panic.
#![no_main]

use libfuzzer_sys::fuzz_target;
use vectorset::Filter;

fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(2, |&byte| byte == 0);
    if let Ok(filter) = Filter::compile(parts.next().unwrap_or_default()) {
        filter.matches(parts.next().unwrap_or_default());
    }
});
