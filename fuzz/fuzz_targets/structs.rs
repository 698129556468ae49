//! Fuzzes the Lua `struct` library: no format string or data causes a panic.
#![no_main]

mod script;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    const BOTH: &str = "pcall(struct.size, ARGV[1]) pcall(struct.pack, ARGV[1], 1, 2.5, 'three', 4, 'five') \
                        pcall(struct.unpack, ARGV[1], ARGV[2]) return 'yes'";
    let (format, data) = input.split_at(input.len().min(8));
    assert_eq!(script::eval(BOTH, &[format, data]), b"$3\r\nyes\r\n");
});
