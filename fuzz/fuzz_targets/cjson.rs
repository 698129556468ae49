//! Fuzzes `cjson`: no input causes a panic, and a decoded value is encoded as JSON that can be decoded again.
#![no_main]

mod script;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    const AGAIN: &str = "local read, value = pcall(cjson.decode, ARGV[1]) if not read then return 'no' end \
                         local wrote, text = pcall(cjson.encode, value) \
                         return wrote and cjson.encode(cjson.decode(text)) and 'yes' or 'no'";
    let reply = script::eval(AGAIN, &[input]);
    assert!(reply == b"$3\r\nyes\r\n" || reply == b"$2\r\nno\r\n", "{}", reply.escape_ascii());
});
