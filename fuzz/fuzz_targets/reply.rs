//! Fuzzes the reply decoder: no input causes a panic, and the result does not depend on how the input is split.
#![no_main]

use libfuzzer_sys::fuzz_target;
use resp::{Decoder, decode};

fuzz_target!(|input: &[u8]| {
    let Some((first, input)) = input.split_first() else { return };
    let whole = decode(input);
    let mut decoder = Decoder::new();
    let step = usize::from(*first) + 1;
    let mut end = 0;
    let pieces = loop {
        end = (end + step).min(input.len());
        match decoder.decode(&input[..end]) {
            Ok(None) if end < input.len() => {}
            other => break other,
        }
    };
    // Compare the debug output, because NaN is not equal to itself.
    assert_eq!(format!("{pieces:?}"), format!("{whole:?}"));
});
