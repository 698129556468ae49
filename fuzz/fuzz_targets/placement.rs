//! Fuzzes placement rules, which also arrive on the cluster bus: no input causes a panic, and the text of a list parses to a list
//! that gives a key the same tag.
#![no_main]

use libfuzzer_sys::fuzz_target;
use placement::Rules;

fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(2, |&byte| byte == 0);
    let text = parts.next().unwrap_or_default();
    let key = parts.next().unwrap_or_default();
    if let Ok(rules) = Rules::from_arguments(&[text]) {
        let again = Rules::parse(rules.as_str()).expect("the text of a list can be parsed");
        assert_eq!((again.as_str(), again.tag(key)), (rules.as_str(), rules.tag(key)));
    }
});
