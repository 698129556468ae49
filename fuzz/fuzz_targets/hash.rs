//! Fuzzes hashes with field expiries: packed or not, a hash has the fields of a map, and a sweep removes the expired ones.
#![no_main]

mod input;

use base::Millis;
use input::{string, take};
use libfuzzer_sys::fuzz_target;
use std::collections::BTreeMap;
use values::{Collection, Hash, HashLimits, Value};

fuzz_target!(|input: &[u8]| {
    let mut input = input;
    let limits = HashLimits { entries: 24, value: 200 };
    let mut hash = Hash::default();
    let mut model = BTreeMap::new();
    while !input.is_empty() {
        let [what, field, at, shift] = take(&mut input);
        let field = if field % 2 == 0 { format!("field{}", field % 32) } else { field.to_string() }
            .into_bytes();
        let at = (shift < 128).then(|| Millis(u64::from(at) << (shift % 56)));
        match (what % 8, at) {
            (0..4, _) => {
                let value = string(&mut input);
                assert_eq!(
                    hash.set(&field, value, at, limits),
                    model.insert(field, (value.to_vec(), at)).is_none()
                );
            }
            (4 | 5, _) => {
                let found = model.get_mut(&field).map(|(_, expire_at)| *expire_at = at);
                assert_eq!(hash.set_expire_at(&field, at), found.is_some());
            }
            (6, Some(now)) => {
                let mut removed = |field: &[u8]| {
                    assert!(model.remove(field).and_then(|(_, at)| at).is_some_and(|at| at <= now));
                };
                assert!(hash.sweep(now, usize::MAX, &mut removed));
                assert!(model.values().all(|(_, at)| at.is_none_or(|at| at > now)));
            }
            _ => assert_eq!(hash.remove(&field), model.remove(&field).is_some()),
        }
    }
    let mut found = BTreeMap::new();
    hash.as_ref().each(|field, value, at| {
        assert!(found.insert(field.to_vec(), (value.to_vec(), at)).is_none())
    });
    assert_eq!(found, model);
    assert!(hash.as_ref().soonest() <= model.values().filter_map(|(_, at)| *at).min());
});
