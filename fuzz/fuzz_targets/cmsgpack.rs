//! Fuzzes `cmsgpack`: no input causes a panic, and every unpacked value can be packed.
#![no_main]

mod script;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    const AGAIN: &str = "local all = {pcall(cmsgpack.unpack, ARGV[1])} if not all[1] then return 'no' end \
                         return #cmsgpack.pack(all) > 0 and 'yes'";
    let reply = script::eval(AGAIN, &[input]);
    assert!(reply == b"$3\r\nyes\r\n" || reply == b"$2\r\nno\r\n", "{}", reply.escape_ascii());
});
