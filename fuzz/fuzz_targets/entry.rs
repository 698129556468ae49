//! Fuzzes entries, with and without an access clock: each change preserves all other parts, whatever their widths are.
#![no_main]

mod input;

use base::Millis;
use input::take;
use libfuzzer_sys::fuzz_target;
use structures::{Entry, NewValue, ValueRef};

/// The bytes of all keys and values.
const TEXT: [u8; 600] = [b'x'; 600];

fn check<B: Default + PartialEq + std::fmt::Debug>(mut input: &[u8]) {
    let boxed = B::default();
    let mut entry = Entry::new(b"", NewValue::Int(0), None);
    entry.set_epoch(u32::MAX);
    entry.set_tag(9);
    entry.set_access(0xab_cdef);
    let marks = (entry.epoch(), entry.tag(), entry.access());
    let mut key = &TEXT[..0];
    let mut value = ValueRef::Int(0);
    let mut expire_at = None;
    while !input.is_empty() {
        let [what] = take(&mut input);
        let len = u16::from_le_bytes(take(&mut input));
        let bytes = &TEXT[..usize::from(len) % TEXT.len()];
        let number = i64::from_le_bytes(take(&mut input)) >> (len % 64);
        match what % 6 {
            0 => {
                entry = entry.renamed(bytes);
                key = bytes;
            }
            1 => {
                entry.set_value(NewValue::Bytes(bytes));
                value = ValueRef::Bytes(bytes);
            }
            2 => {
                entry.set_value(NewValue::Int(number));
                value = ValueRef::Int(number);
            }
            3 => {
                entry.set_value(NewValue::Boxed(B::default()));
                value = ValueRef::Boxed(&boxed);
            }
            _ => {
                expire_at = u64::try_from(number).ok().map(Millis);
                entry.set_expire_at(expire_at);
            }
        }
        assert_eq!((entry.key(), &entry.value(), entry.expire_at()), (key, &value, expire_at));
        assert_eq!((entry.epoch(), entry.tag(), entry.access()), marks);
    }
}

fuzz_target!(|input: &[u8]| {
    check::<u64>(input);
    check::<()>(input);
});
