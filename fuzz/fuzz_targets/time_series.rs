//! Fuzzes the decoder of time series in all encoding versions: no input causes a panic, and a decoded value survives a
//! round trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rdb::{Encoder, LoadedValue, ModulePolicy, SavedValue, payload, restore};

/// The type byte of module values, and the prefix of a 64-bit type ID.
const HEADER: &[u8] = &[7, 0x81];
/// An RDB version, and a checksum that is not verified.
const FOOTER: &[u8] = &[10, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// The bits of a type ID that hold the encoding version.
const VERSION_MASK: u64 = 1023;

fuzz_target!(|input: &[u8]| {
    let Some((first, fields)) = input.split_first() else { return };
    let value_types = timeseries::EXTENSION.types;
    let newest = value_types[0].id.0;
    let id = (newest - u64::from(*first) % ((newest & VERSION_MASK) + 1)).to_be_bytes();
    let policy = ModulePolicy { value_types, ..ModulePolicy::default() };
    let Ok(LoadedValue::Extension(value)) =
        restore(&[HEADER, &id, fields, FOOTER].concat(), false, policy)
    else {
        return;
    };
    let dumped = payload::dump(&mut Encoder::new(true), SavedValue::Extension(&value));
    restore(&dumped, true, policy).expect("a dumped value can be restored");
});
