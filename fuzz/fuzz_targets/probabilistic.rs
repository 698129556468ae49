//! Fuzzes the decoders of filters, sketches and t-digests: no input causes a panic, and a decoded value survives a round
//! trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rdb::{Encoder, LoadedValue, ModulePolicy, SavedValue, payload, restore};

/// The type byte of module values, and the prefix of a 64-bit type ID.
const HEADER: &[u8] = &[7, 0x81];
/// An RDB version, and a checksum that is not verified.
const FOOTER: &[u8] = &[10, 0, 0, 0, 0, 0, 0, 0, 0, 0];

fuzz_target!(|input: &[u8]| {
    let Some((first, fields)) = input.split_first() else { return };
    let value_types = probabilistic::EXTENSION.types;
    let id = value_types[usize::from(*first) % value_types.len()].id.0.to_be_bytes();
    let policy = ModulePolicy { value_types, ..ModulePolicy::default() };
    let Ok(LoadedValue::Extension(value)) =
        restore(&[HEADER, &id, fields, FOOTER].concat(), false, policy)
    else {
        return;
    };
    let dumped = payload::dump(&mut Encoder::new(true), SavedValue::Extension(&value));
    restore(&dumped, true, policy).expect("a dumped value can be restored");
});
