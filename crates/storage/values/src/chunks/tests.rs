//! Offloads chunks for the model tests of lists and streams, and tests what needs no read.

use super::*;
use crate::list::End;
use crate::stream::{Limits, StreamId, Trim, TrimTo};
use crate::{Collection, List, ListLimits, Stream, Value};
use base::disk::memory::MemoryDisk;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use tier::Store;

pub(crate) fn store() -> Store {
    Store::new(Arc::new(MemoryDisk::default()), Path::new("/"), u64::MAX, Box::new(()))
}

/// Moves all inner chunks of `value` into `store`.
pub(crate) fn offload(value: &mut dyn Value, store: &Store) {
    let Some(chunks) = value.chunked_mut() else { return };
    let mut writer = store.writer();
    let mut write = |bytes: &[u8]| {
        writer.prepare().unwrap();
        writer.append_segment(tier::SegmentKind::Chunks, bytes).ok()
    };
    let mut cursor = chunks.offload(0, &mut write);
    while cursor != 0 {
        cursor = chunks.offload(cursor, &mut write);
    }
    assert_eq!(chunks.movable_bytes(), 0);
}

fn cold_stream(store: &Store) -> Stream {
    let mut stream = Stream::default();
    for ms in 1..=10_000 {
        let limits = Limits { block_bytes: 4096, block_entries: 100 };
        stream.add(StreamId::new(ms, 0), &[b"field", &[b'x'; 500]], limits).unwrap();
    }
    offload(&mut stream, store);
    store.writer().flush().unwrap();
    stream
}

#[test]
fn a_cold_stream_needs_little_memory() {
    let stream = cold_stream(&store());
    // Each of the 1,250 or more blocks has about 90 bytes of a node of the B-tree.
    assert!(Chunked::cold_bytes(&stream) > 4_900_000 && stream.heap_bytes() < 150_000);
}

#[test]
fn a_trim_reads_only_the_blocks_at_its_threshold() {
    for to in [TrimTo::Len(1_000), TrimTo::MinId(StreamId::new(9_001, 0))] {
        let store = store();
        store.set_cache_bytes(1 << 20);
        let mut stream = cold_stream(&store);
        assert_eq!(stream.trim(Trim { to, approximate: false, limit: None }), 9_000);
        assert_eq!(stream.first_id().ms, 9_001);
        assert!(store.stats().reads.load(Relaxed) <= 2);
        assert!(store.stats().live_bytes.load(Relaxed) < 600_000);
    }
}

#[test]
fn a_copy_outlives_its_list() {
    let store = store();
    let mut list = List::default();
    for number in 0..1_000 {
        list.push(End::Right, format!("{number:500}").as_bytes(), ListLimits::default());
    }
    offload(&mut list, &store);
    let copy = list.clone();
    drop(list);
    assert_eq!(copy.as_ref().get(500), Some(format!("{:500}", 500).into_bytes()));
    drop(copy);
    assert_eq!(store.stats().live_bytes.load(Relaxed), 0);
}
