//! Fuzzes the reports and slot records of another region: no input causes a panic, and a parsed report survives a round
//! trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use standby::{Report, SlotChange, counterpart, decide};

fuzz_target!(|input: &[u8]| {
    SlotChange::parse(&input.split(|&byte| byte == 0).collect::<Vec<_>>());
    let text = String::from_utf8_lossy(input);
    let (first, second) = text.split_once('\0').unwrap_or((&text, &text));
    if let (Ok(local), Ok(source)) = (Report::parse(first), Report::parse(second)) {
        let _ = (decide(&local, &source), counterpart(&local.shards, &source.shards));
        let text = local.to_string();
        assert_eq!(Report::parse(&text).expect("a written report can be parsed").to_string(), text);
    }
});
