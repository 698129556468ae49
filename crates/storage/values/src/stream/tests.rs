//! Compares streams with a simple model: IDs, ranges, deletion, trimming and groups.

use super::*;
use crate::chunks::tests::{offload, store};
use proptest::prelude::*;

const LIMITS: Limits = Limits { block_bytes: 200, block_entries: 4 };

type Model = BTreeMap<StreamId, Vec<Vec<u8>>>;

fn pairs_of(entry: &Entry<'_>) -> Vec<Vec<u8>> {
    entry.fields().flat_map(|(name, value)| [name.to_vec(), value.to_vec()]).collect()
}

#[derive(Clone, Debug)]
enum Step {
    Add(u64, Vec<Vec<u8>>),
    Delete(u64),
    Trim(TrimTo, bool, Option<u64>),
    Offload,
}

fn step() -> impl Strategy<Value = Step> {
    let word = prop_oneof![Just(b"a".to_vec()), Just(b"-12".to_vec()), Just(vec![b'x'; 70])];
    let to = prop_oneof![
        (0..20_u64).prop_map(TrimTo::Len),
        (0..60_u64).prop_map(|ms| TrimTo::MinId(StreamId::new(ms, 0)))
    ];
    prop_oneof![
        6 => (0..3_u64, proptest::collection::vec(word, 1..3))
            .prop_map(|(gap, pairs)| Step::Add(gap, pairs.iter().cloned().chain(pairs.clone()).collect())),
        3 => (0..60_u64).prop_map(Step::Delete),
        1 => Just(Step::Offload),
        1 => (to, any::<bool>(), proptest::option::of(0..10_u64))
            .prop_map(|(to, approximate, limit)| Step::Trim(to, approximate, limit)),
    ]
}

fn apply(stream: &mut Stream, model: &mut Model, step: Step) {
    match step {
        Step::Offload => offload(stream, &store()),
        Step::Add(gap, pairs) => {
            let last = stream.last_id;
            let id = if gap == 0 { last.next().unwrap() } else { StreamId::new(last.ms + gap, 0) };
            let refs: Vec<&[u8]> = pairs.iter().map(Vec::as_slice).collect();
            stream.add(id, &refs, LIMITS).unwrap();
            assert_eq!(stream.add(id, &refs, LIMITS), Err(AddError::NotAbove));
            model.insert(id, pairs);
        }
        Step::Delete(ms) => {
            let id = StreamId::new(ms, 0);
            assert_eq!(stream.delete(id), model.remove(&id).is_some());
        }
        Step::Trim(to, approximate, limit) => {
            let trim = Trim { to, approximate, limit };
            let before = model.len();
            let would = stream.would_trim(trim);
            let mut ids = Vec::new();
            stream.each_trimmed(trim, |id| ids.push(id));
            let gone = usize::try_from(stream.trim(trim)).unwrap();
            assert_eq!((ids.len(), would), (gone, gone > 0));
            for id in ids {
                assert_eq!(model.pop_first().map(|(id, _)| id), Some(id));
            }
            assert_eq!(before - model.len(), gone);
            assert!(limit.is_none_or(|limit| gone as u64 <= limit.max(4)));
            if !approximate && limit.is_none() {
                let left = Trim { limit: None, ..trim };
                assert!(!stream.would_trim(left));
            }
        }
    }
}

proptest! {
    #[test]
    fn behaves_as_a_map(steps in proptest::collection::vec(step(), 0..60)) {
        let mut stream = Stream::default();
        let mut model = Model::new();
        for step in steps {
            apply(&mut stream, &mut model, step);
            prop_assert_eq!(stream.len(), model.len() as u64);
            let first = model.keys().next().copied().unwrap_or_default();
            prop_assert_eq!(stream.first_id(), first);
        }
        for (from, to) in [(0, 99), (3, 30), (10, 10), (30, 3)] {
            let (from, to) = (StreamId::new(from, 0), StreamId::new(to, 1));
            let found = |entry: Entry<'_>| (entry.id, pairs_of(&entry));
            let mut expected: Vec<_> = model.iter().map(|(&id, pairs)| (id, pairs.clone()))
                .filter(|&(id, _)| from <= id && id <= to).collect();
            prop_assert_eq!(stream.range(from, to).map(found).collect::<Vec<_>>(), expected.clone());
            expected.reverse();
            prop_assert_eq!(stream.range_backwards(from, to).map(found).collect::<Vec<_>>(), expected);
        }
        let mut copy = Stream::default();
        for (first, pack) in stream.listpacks() {
            prop_assert!(copy.push_block(first, pack).is_ok());
        }
        prop_assert_eq!((copy.len(), copy.first_id()), (stream.len(), stream.first_id()));
        prop_assert_eq!(copy.block_bytes, stream.block_bytes);
        prop_assert_eq!(stream.cold_bytes, stream.blocks.values().map(|block| block.cold_bytes()).sum::<usize>());
    }
}

proptest! {
    /// An ACKED trim matches its definition, except that a trim by length may end less than a block early, as in Redis.
    #[test]
    fn an_acked_trim_preserves_entries_that_groups_need(
        steps in proptest::collection::vec(step(), 0..40),
        read in proptest::collection::vec(0..70_u64, 0..3),
        held in proptest::collection::vec((0..3_usize, 0..60_u64), 0..20),
        len in 0..20_u64,
        min_ms in 0..60_u64,
        by_len: bool,
    ) {
        let mut stream = Stream::default();
        let mut model = Model::new();
        for step in steps {
            apply(&mut stream, &mut model, step);
        }
        for (at, &ms) in read.iter().enumerate() {
            let name = [u8::try_from(at).unwrap()];
            stream.add_group(&name, Group::new(StreamId::new(ms, 0), None));
            for (_, ms) in held.iter().filter(|(of, _)| *of == at) {
                stream.group_mut(&name).unwrap().assign(StreamId::new(*ms, 0), b"c", 1, 1);
            }
        }
        let to = if by_len { TrimTo::Len(len) } else { TrimTo::MinId(StreamId::new(min_ms, 0)) };
        let mut expected: Vec<StreamId> =
            model.keys().copied().filter(|&id| !stream.is_referenced(id)).collect();
        match to {
            TrimTo::Len(len) => {
                expected.truncate(model.len().saturating_sub(usize::try_from(len).unwrap()));
            }
            TrimTo::MinId(lowest) => expected.retain(|&id| id < lowest),
        }
        let exact = Trim { to, approximate: false, limit: None };
        let found = stream.acknowledged_to_trim(exact);
        prop_assert!(expected.starts_with(&found));
        if found.len() < expected.len() {
            let counts = stream.blocks.values().map(|block| block.count());
            let excess = model.len() - found.len() - usize::try_from(len).unwrap();
            prop_assert!(by_len && excess < counts.max().unwrap());
        }
        prop_assert_eq!(stream.acknowledged_to_trim(Trim { approximate: true, ..exact }), found);
    }
}

#[test]
fn untrusted_blocks_are_validated() {
    let mut stream = Stream::default();
    stream.add(StreamId::new(1, 1), &[b"f", b"v"], LIMITS).unwrap();
    let bytes = stream.listpacks().next().unwrap().1;
    for at in 0..bytes.len() {
        let mut other = bytes.clone();
        other[at] ^= 0x11;
        let _any = Stream::default().push_block(StreamId::new(1, 1), other);
    }
    assert!(Stream::default().push_block(StreamId::new(1, 1), bytes.clone()).is_ok());
    assert!(stream.push_block(StreamId::new(1, 1), bytes.clone()).is_err());
    // Redis may store a block that contains only tombstones. Such a block is skipped.
    let mut marks = PackBuf::of_listpack(Listpack::of(&bytes));
    let location =
        Block::of_pack(StreamId::new(1, 1), &marks).unwrap().entries().next().unwrap().location();
    block::mark_all_deleted(&mut marks, &[location], 1, 0);
    let mut empty = Stream::default();
    assert!(empty.push_block(StreamId::new(1, 1), marks.view().to_listpack()).is_ok());
    assert_eq!((empty.len(), empty.block_count()), (0, 0));
}

#[test]
fn pending_entries_have_one_owner() {
    let mut group = Group::new(StreamId::MIN, Some(0));
    assert!(group.create_consumer(b"a", 1) && group.create_consumer(b"b", 1));
    assert!(!group.create_consumer(b"a", 2));
    let id = StreamId::new(1, 0);
    group.assign(id, b"a", 5, 1);
    group.assign(id, b"b", 6, 2);
    assert!(group.consumer(b"a").unwrap().pending().is_empty());
    assert_eq!(group.pending()[&id].deliveries, 2);
    assert_eq!(group.remove_consumer(b"b"), Some(1));
    assert!(!group.acknowledge(id));
}

#[test]
fn radix_node_count_matches_redis() {
    let one = Limits { block_bytes: 0, block_entries: 1 };
    let mut stream = Stream::default();
    assert_eq!(stream.radix_node_count(), 1);
    for (id, nodes) in [((1, 1), 2), ((1, 2), 4), ((1, 300), 7), ((2, 0), 11)] {
        stream.add(StreamId::new(id.0, id.1), &[b"f", b"v"], one).unwrap();
        assert_eq!(stream.radix_node_count(), nodes, "{id:?}");
    }
}

/// Builds block `1-0` with flags that take 3 bytes each, which is oversized but valid.
fn block_of_wide_flags(entries: u8) -> Vec<u8> {
    let int = |number: u8| vec![number, 1];
    let word = |letter: u8| vec![0x81, letter, 2];
    let mut elements = vec![int(entries), int(0), int(1), word(b'f'), int(0)];
    for seq in 0..entries {
        elements.extend([vec![0xf1, 2, 0, 3], int(0), int(seq), word(b'v'), int(4)]);
    }
    let count = u16::try_from(elements.len()).unwrap();
    let body = elements.concat();
    let len = u32::try_from(body.len() + 7).unwrap();
    [&len.to_le_bytes()[..], &count.to_le_bytes(), &body, b"\xff"].concat()
}

/// Returns `stream` as it would be loaded from a snapshot.
fn reloaded(stream: &Stream) -> Stream {
    let mut copy = Stream::default();
    for (first, pack) in stream.listpacks() {
        copy.push_block(first, pack).unwrap();
    }
    copy
}

fn ids(stream: &Stream) -> Vec<(u64, u64)> {
    let entries = stream.range(StreamId::MIN, StreamId::MAX);
    entries.map(|entry| (entry.id.ms, entry.id.seq)).collect()
}

#[test]
fn flags_of_any_width_become_tombstones() {
    let mut stream = Stream::default();
    stream.push_block(StreamId::new(1, 0), block_of_wide_flags(4)).unwrap();
    assert!(stream.delete(StreamId::new(1, 1)));
    let trim = Trim { to: TrimTo::Len(1), approximate: false, limit: None };
    assert_eq!(stream.trim(trim), 2);
    assert_eq!(ids(&stream), [(1, 3)]);
    assert_eq!(pairs_of(&stream.last().unwrap()), [b"f", b"v"]);
    assert_eq!(ids(&reloaded(&stream)), [(1, 3)]);
    assert_eq!(stream.block_bytes, reloaded(&stream).block_bytes);
}

#[test]
fn entries_are_added_below_ids_that_were_deleted() {
    let mut stream = Stream::default();
    let pairs: &[&[u8]] = &[b"f", b"v"];
    for ms in [1, 10, 11, 12] {
        stream.add(StreamId::new(ms, 0), pairs, LIMITS).unwrap();
    }
    for ms in [10, 11, 12] {
        stream.delete(StreamId::new(ms, 0));
    }
    stream.set_last_id(StreamId::new(10, 5));
    stream.add(StreamId::new(10, 6), pairs, LIMITS).unwrap();
    assert_eq!(ids(&reloaded(&stream)), [(1, 0), (10, 6)]);
    stream.delete(StreamId::new(10, 6));
    stream.set_last_id(StreamId::new(5, 0));
    stream.add(StreamId::new(6, 0), pairs, LIMITS).unwrap();
    assert_eq!(ids(&stream), [(1, 0), (6, 0)]);
    let copy = reloaded(&stream);
    assert_eq!((ids(&copy), copy.len()), (ids(&stream), stream.len()));
    assert_eq!(stream.block_bytes, copy.block_bytes);
}

proptest! {
    #[test]
    fn lag_is_the_unread_count_or_unknown(
        steps in proptest::collection::vec((step(), 0..4), 1..60),
    ) {
        let mut stream = Stream::default();
        let mut model = Model::default();
        let mut was_deleted = false;
        stream.add_group(b"g", Group::new(StreamId::MIN, None));
        for (step, reads) in steps {
            was_deleted |= matches!(step, Step::Delete(_));
            apply(&mut stream, &mut model, step);
            for _ in 0..reads {
                let from = stream.group(b"g").unwrap().last_id.next().unwrap();
                let next = stream.range(from, StreamId::MAX).next().map(|entry| entry.id);
                if let Some(id) = next {
                    stream.advance(b"g", id);
                }
            }
            let group = stream.group(b"g").unwrap();
            let left = model.keys().filter(|&&id| id > group.last_id).count() as u64;
            let lag = stream.lag(group);
            prop_assert!(lag == Some(left) || lag.is_none() && was_deleted, "{lag:?} of {left}");
        }
    }
}

#[test]
fn counters_saturate_at_i64_max() {
    let most = i64::MAX.unsigned_abs();
    let mut stream = Stream::default();
    let id = StreamId::new(1, 0);
    stream.entries_added = u64::MAX;
    stream.add(id, &[b"f", b"v"], LIMITS).unwrap();
    stream.add_group(b"g", Group::new(StreamId::MIN, Some(u64::MAX)));
    stream.add_group(b"h", Group::new(StreamId::MIN, None));
    for name in [b"g", b"h"] {
        stream.advance(name, id);
        assert_eq!(stream.group(name).unwrap().entries_read, Some(most));
        let group = stream.group_mut(name).unwrap();
        group.create_consumer(b"c", 1);
        group.assign(id, b"c", 1, u64::MAX);
        assert_eq!(group.pending()[&id].deliveries, most);
    }
}
