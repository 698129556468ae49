//! Fuzzes sorted sets: packed or in a tree, members with any scores have the order and the ranks of a sorted vector.
#![no_main]

mod input;

use input::take;
use libfuzzer_sys::fuzz_target;
use std::collections::BTreeMap;
use values::{Collection, SortedSet, SortedSetLimits};

/// The maximum length of the input, which has 16 bytes for each change of up to 255 members.
const INPUT_BYTES_MAX: usize = 640;

fuzz_target!(|input: &[u8]| {
    let mut input = &input[..input.len().min(INPUT_BYTES_MAX)];
    let mut set = SortedSet::default();
    let mut model = BTreeMap::new();
    while !input.is_empty() {
        let first = u32::from(u16::from_le_bytes(take(&mut input)));
        let [count, is_removal] = take(&mut input);
        let first_score = f64::from_be_bytes(take(&mut input));
        let step = f64::from(f32::from_be_bytes(take(&mut input)));
        for offset in 0..count {
            let member = ((first + u32::from(offset)) % 1000).to_string().into_bytes();
            let score = first_score + step * f64::from(offset);
            match Some(score).filter(|score| is_removal % 2 == 0 && !score.is_nan()) {
                Some(score) => {
                    assert_eq!(
                        set.insert(&member, score, SortedSetLimits::default()),
                        model.insert(member, score)
                    );
                }
                None => assert_eq!(set.remove(&member), model.remove(&member)),
            }
        }
    }
    let mut expected: Vec<_> = model.into_iter().collect();
    expected.sort_by(|one, other| one.1.partial_cmp(&other.1).expect("no score is NaN"));
    let set = set.as_ref();
    assert!(
        set.iter(0..set.len())
            .map(|(member, score)| (member.to_vec(), score))
            .eq(expected.iter().cloned())
    );
    for (rank, (member, score)) in expected.iter().enumerate() {
        assert_eq!(set.rank(member), Some((rank, *score)));
        assert_eq!(
            set.count_below(*score, false),
            expected.partition_point(|(_, other)| other < score)
        );
    }
});
