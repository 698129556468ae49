//! Incremental defragmentation of the allocations that a value owns.
//!
//! Snapshot scans do not depend on addresses, so a value that is being saved is relocated like any other, along with
//! its epochs. Only data to which a scan holds a reference stays in place (see `shared`).
//!
//! The nodes of B-trees cannot be moved one by one. A stream rebuilds its trees if they are small, and large ones are dense,
//! because their entries come and go in order. Opaque values are not relocated.

/// The cost of a list node, stream block or tree leaf, in elements.
pub(crate) const NODE_ELEMENTS: usize = 16;

/// Scans about `elements` elements of a table, starting at the cursor `reached`. `visit` takes a cursor and returns the
/// number of elements visited and the next cursor.
pub(crate) fn through(
    reached: u128,
    elements: usize,
    mut visit: impl FnMut(u64) -> (usize, u64),
) -> u128 {
    let mut cursor = u64::try_from(reached).unwrap_or(0);
    let mut left = elements;
    while left > 0 {
        let (seen, next) = visit(cursor);
        if next == 0 {
            return 0;
        }
        // An empty bucket counts as well.
        (cursor, left) = (next, left.saturating_sub(seen.max(1)));
    }
    cursor.into()
}

#[cfg(test)]
mod tests {
    use crate::Object;
    use crate::list::End;
    use crate::stream::{Limits, StreamId};
    use crate::{Boxed, Collection, Hash, List, Set, SortedSet, Stream, Value};
    use crate::{HashLimits, ListLimits, SetLimits, SortedSetLimits};
    use base::Millis;
    use structures::Mover;

    /// Enough elements for large encodings with several nodes and chunks.
    const ELEMENTS: u32 = if cfg!(miri) { 200 } else { 3_000 };

    fn word(number: u32) -> Vec<u8> {
        format!("element:{number}:{}", "x".repeat(number as usize % 150)).into_bytes()
    }

    fn list(compress_depth: usize) -> List {
        let limits = ListLimits { compress_depth, ..ListLimits::default() };
        let mut list = List::default();
        (0..ELEMENTS).for_each(|number| list.push(End::Right, &word(number), limits));
        list.push(End::Left, &vec![7; 20_000], limits);
        list
    }

    fn stream() -> Stream {
        let limits = Limits { block_bytes: 4096, block_entries: 100 };
        let mut stream = Stream::default();
        for number in 0..ELEMENTS {
            let id = StreamId::new(u64::from(number / 2), u64::from(number % 2 + 1));
            stream.add(id, &[b"field", &word(number)], limits).expect("IDs increase");
        }
        stream
    }

    fn values() -> Vec<Object> {
        let mut set = Set::of_members([], SetLimits::default());
        let mut hash = Hash::default();
        let mut sorted = SortedSet::default();
        for number in 0..ELEMENTS {
            let word = word(number);
            set.add(&word, SetLimits::default());
            let at = (number % 3 == 0).then_some(Millis(number.into()));
            hash.set(&word, b"value", at, HashLimits::default());
            sorted.insert(&word, f64::from(number % 100), SortedSetLimits::default());
        }
        let ints = Set::of_members([&b"1"[..], b"2"], SetLimits::default());
        vec![
            Object::Text(vec![7; 3_000].into()),
            list(0).into_object(),
            list(1).into_object(),
            set.into_object(),
            ints.into_object(),
            hash.into_object(),
            sorted.into_object(),
            Object::Stream(Box::new(stream())),
            Hash::default().into_object(),
        ]
    }

    #[test]
    fn relocation_preserves_values() {
        for elements in [1, 64, 1_000_000] {
            for mut value in values() {
                let copy = value.clone();
                let bytes = value.heap_bytes();
                let mut mover = Mover::of_all();
                let mut reached = 0;
                let mut steps = 0;
                loop {
                    reached = value.relocate(reached, elements, &mut mover);
                    steps += 1;
                    if reached == 0 {
                        break;
                    }
                }
                assert!(mover.moved > 0, "{copy:?}");
                assert_eq!(value, copy);
                assert_eq!(value.heap_bytes(), bytes, "{copy:?}");
                assert!(steps == 1 || elements < 1_000_000, "{steps} steps for {copy:?}");
            }
        }
    }

    #[test]
    fn data_referenced_by_a_scan_is_not_relocated() {
        let mut list = list(0);
        let shared = list.share().expect("the list is long");
        let mut mover = Mover::of_all();
        list.relocate(0, usize::MAX, &mut mover);
        let while_shared = mover.moved;
        drop(shared);
        list.relocate(0, usize::MAX, &mut mover);
        let nodes = match list.as_ref() {
            crate::ListRef::Large(quick) => quick.node_count() as u64,
            crate::ListRef::Packed(_) => 0,
        };
        assert!(nodes > 1);
        assert_eq!(mover.moved - while_shared, while_shared + nodes);
    }
}
