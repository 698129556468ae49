//! The guarantee of SCAN while keys are added and removed.

use crate::harness::{Server, scan};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
enum Step {
    Add(u16),
    Remove(u16),
    Scan(u8),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0..600u16).prop_map(Step::Add),
        3 => (0..600u16).prop_map(Step::Remove),
        2 => (1..60u8).prop_map(Step::Scan),
    ];
    proptest::collection::vec(step, 50..800)
}

/// Half of the keys share a shard, so that one table grows and shrinks under the cursor.
fn name(number: u16) -> String {
    if number.is_multiple_of(2) { format!("{{tag}}{number}") } else { format!("key{number}") }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn stable_keys_are_returned_and_absent_keys_are_not(steps in steps()) {
        let mut server = Server::new();
        let mut live: BTreeSet<u16> = BTreeSet::new();
        let mut ever: BTreeSet<u16> = BTreeSet::new();
        // The keys that have existed continuously since the current iteration started.
        let mut stayed: BTreeSet<u16> = BTreeSet::new();
        let mut seen: BTreeMap<String, u32> = BTreeMap::new();
        let mut cursor = 0;
        let finish = [Step::Scan(255)].into_iter().cycle().take(50);
        for step in steps.into_iter().chain(finish) {
            match step {
                Step::Add(number) => {
                    server.line(&format!("set {} v", name(number)));
                    live.insert(number);
                    ever.insert(number);
                }
                Step::Remove(number) => {
                    server.line(&format!("del {}", name(number)));
                    live.remove(&number);
                    stayed.remove(&number);
                }
                Step::Scan(count) => {
                    if cursor == 0 {
                        stayed = live.clone();
                        seen.clear();
                    }
                    let (next, keys) = scan(&mut server, cursor, &format!("count {count}"));
                    for key in keys {
                        *seen.entry(key).or_default() += 1;
                    }
                    cursor = next;
                    if cursor == 0 {
                        for &number in &stayed {
                            prop_assert!(seen.contains_key(&name(number)), "lost {number}");
                        }
                        let known: BTreeSet<String> = ever.iter().map(|&n| name(n)).collect();
                        prop_assert!(seen.keys().all(|key| known.contains(key)));
                    }
                }
            }
        }
    }
}
