//! Tests spools on working and failing in-memory disks.

use super::*;
use base::disk::memory::{Fault, MemoryDisk};
use keyspace::DbId;
use std::path::PathBuf;

const LIMITS: Limits = Limits { spill_bytes: 4 * PIECE_BYTES, max_bytes: 8 * PIECE_BYTES };

fn spool() -> Spool {
    Spool::new(LIMITS, Arc::default())
}

fn is_throttling(spool: &Spool) -> bool {
    spool.queues.are_full()
}

/// Appends a full chunk to database `db`, filled with the byte `number`.
fn fill(spool: &Spool, db: u32, number: u8) {
    spool.append(DbId::client(db), |out| out.bytes.resize(out.bytes.len() + PIECE_BYTES, number));
}

/// Returns a sorted summary of `pieces`.
fn summary(pieces: &[Chunk]) -> Vec<(u32, u8, usize)> {
    let row = |piece: &Chunk| (piece.db.number(), piece.draft.bytes[0], piece.draft.len());
    let mut rows: Vec<_> = pieces.iter().map(row).collect();
    rows.sort_unstable();
    rows
}

fn take_all(spool: &Spool) -> io::Result<Vec<Chunk>> {
    let mut pieces = Vec::new();
    spool.take_rest(|piece| {
        pieces.push(Chunk {
            db: piece.db,
            draft: Draft::of_parts(piece.draft.bytes.clone(), Vec::new()),
        });
        Ok(())
    })?;
    Ok(pieces)
}

/// Runs the spill thread until `enough` returns true or the thread exits.
fn spill_until(spool: &Spool, disk: &MemoryDisk, enough: impl Fn() -> bool) {
    thread::scope(|scope| {
        let closing = spool.closing();
        let spiller = scope.spawn(|| spool.spill(disk, &PathBuf::from("/data")));
        base::poll::until(|| enough() || spiller.is_finished());
        drop(closing);
    });
}

#[test]
fn each_chunk_contains_one_database() {
    let spool = spool();
    spool.append(DbId::client(0), |out| out.bytes.extend_from_slice(b"a"));
    spool.append(DbId::client(1), |out| out.bytes.extend_from_slice(b"b"));
    spool.append(DbId::client(0), |out| out.bytes.extend_from_slice(b"c"));
    assert_eq!(spool.memory_bytes(), 3);
    let pieces = take_all(&spool).unwrap();
    let mut rows: Vec<_> =
        pieces.iter().map(|piece| (piece.db.number(), &piece.draft.bytes[..])).collect();
    rows.sort_unstable();
    assert_eq!(rows, [(0, &b"ac"[..]), (1, b"b")]);
    assert_eq!(spool.memory_bytes(), 0);
    for number in 0..3 {
        fill(&spool, 0, number);
    }
    let expected: Vec<_> = (0..3).map(|number| (0, number, PIECE_BYTES)).collect();
    assert_eq!(summary(&take_all(&spool).unwrap()), expected);
}

#[test]
fn excess_chunks_are_spilled_and_read_back() {
    let spool = spool();
    let disk = MemoryDisk::default();
    for number in 0..20 {
        fill(&spool, u32::from(number % 2), number);
    }
    assert!(is_throttling(&spool));
    spill_until(&spool, &disk, || spool.memory_bytes() <= LIMITS.spill_bytes);
    assert_eq!((is_throttling(&spool), spool.memory_bytes()), (false, LIMITS.spill_bytes));
    let expected = (0..20).map(|number| (u32::from(number % 2), number, PIECE_BYTES));
    let mut expected: Vec<_> = expected.collect();
    expected.sort_unstable();
    assert_eq!(summary(&take_all(&spool).unwrap()), expected);
    assert_eq!(spool.memory_bytes(), 0);
}

#[test]
fn writers_wait_for_the_spill_file_near_the_limit_of_the_process() {
    let spool = spool();
    let disk = MemoryDisk::default();
    spool.queues.set_room_bytes(Some(PIECE_BYTES));
    // No chunk is full.
    for db in 0..6 {
        spool.append(DbId::client(db), |out| out.bytes.resize(PIECE_BYTES / 2, 7));
    }
    assert!(is_throttling(&spool));
    spill_until(&spool, &disk, || !is_throttling(&spool));
    assert!(spool.memory_bytes() <= PIECE_BYTES);
    let expected: Vec<_> = (0..6).map(|db| (db, 7, PIECE_BYTES / 2)).collect();
    assert_eq!(summary(&take_all(&spool).unwrap()), expected);
}

#[test]
fn all_memory_of_a_chunk_is_accounted_for_until_it_is_written() {
    let spool = spool();
    for _ in 0..PIECE_BYTES.div_ceil(1_000) {
        spool.append(DbId::ZERO, |out| out.bytes.extend_from_slice(&[1; 1_000]));
    }
    let is_accounted_for = |piece: &Chunk| {
        assert_eq!(spool.queues.bytes(), piece.draft.bytes.capacity());
        Ok(())
    };
    assert!(spool.write_next(is_accounted_for).unwrap());
    assert_eq!(spool.queues.bytes(), 0);
}

#[test]
fn dropping_the_spool_releases_backpressure() {
    let queues = Arc::new(SnapshotQueues::default());
    let spool = Spool::new(LIMITS, Arc::clone(&queues));
    (0..9).for_each(|number| fill(&spool, 0, number));
    spool.hold(77);
    assert_eq!((queues.are_full(), queues.bytes()), (true, 9 * PIECE_BYTES + 77));
    take_all(&spool).unwrap();
    assert_eq!((queues.are_full(), queues.bytes()), (false, 77));
    (0..9).for_each(|number| fill(&spool, 0, number));
    drop(spool);
    assert_eq!((queues.are_full(), queues.bytes()), (false, 0));
}

/// For any failing disk call, nothing is lost below the limit, and everything is discarded above it.
#[test]
fn no_disk_failure_loses_records_silently() {
    for call in 1.. {
        let spool = spool();
        let disk = MemoryDisk::default();
        disk.set_fault(Some(Fault::From(call, io::ErrorKind::StorageFull)));
        (0..7).for_each(|number| fill(&spool, 0, number));
        spill_until(&spool, &disk, || spool.memory_bytes() <= LIMITS.spill_bytes);
        let has_failed = spool.state.lock().has_failed;
        disk.set_fault(None);
        let expected: Vec<_> = (0..7).map(|number| (0, number, PIECE_BYTES)).collect();
        if !has_failed {
            assert_eq!(summary(&take_all(&spool).unwrap()), expected);
            assert!(call > 3, "the file was never written");
            return;
        }
        assert!(!spool.has_overflowed());
        assert!(!is_throttling(&spool));
        assert_eq!(summary(&take_all(&spool).unwrap()), expected);
        (0..9).for_each(|number| fill(&spool, 0, number));
        assert!(spool.has_overflowed());
        assert_eq!((is_throttling(&spool), spool.memory_bytes()), (false, 0));
    }
}

/// Writers do not wait for a spill file that has failed.
#[test]
fn spill_failure_releases_backpressure() {
    for call in 1.. {
        let spool = spool();
        let disk = MemoryDisk::default();
        disk.set_fault(Some(Fault::From(call, io::ErrorKind::StorageFull)));
        (0..9).for_each(|number| fill(&spool, 0, number));
        assert!(is_throttling(&spool));
        spill_until(&spool, &disk, || spool.memory_bytes() <= LIMITS.spill_bytes);
        assert!(!is_throttling(&spool), "the disk failed at call {call}");
        let has_failed = spool.state.lock().has_failed;
        disk.set_fault(None);
        let left = take_all(&spool).unwrap().len();
        assert_eq!(left, if spool.has_overflowed() { 0 } else { 9 });
        if !has_failed {
            assert!(call > 3, "the file was never written");
            return;
        }
    }
}

#[test]
fn records_over_the_limit_are_discarded_without_a_spill_file() {
    for (held, has_overflowed) in [(2, true), (1, false)] {
        let spool = spool();
        (0..9).for_each(|number| fill(&spool, 0, number));
        spool.hold(held * PIECE_BYTES);
        for _ in 0..2 {
            let piece = spool.state.lock().full.pop().unwrap();
            spool.forget(&mut spool.state.lock(), piece.draft.len());
        }
        assert!(is_throttling(&spool));
        spool.disable_spilling();
        assert_eq!((is_throttling(&spool), spool.has_overflowed()), (false, has_overflowed));
    }
}

#[test]
fn a_piece_that_cannot_be_read_back_is_an_error() {
    let spool = spool();
    let disk = MemoryDisk::default();
    (0..6).for_each(|number| fill(&spool, 0, number));
    spill_until(&spool, &disk, || spool.memory_bytes() <= LIMITS.spill_bytes);
    disk.set_fault(Some(Fault::Once(1, io::ErrorKind::TimedOut)));
    assert_eq!(take_all(&spool).unwrap_err().kind(), io::ErrorKind::TimedOut);
}

/// A disk whose temporary files block writes until the test sets their outcome.
#[derive(Debug, Default)]
struct StallControl {
    is_writing: AtomicBool,
    end: OnceLock<bool>,
}

#[derive(Debug)]
struct StalledFile(Arc<StallControl>, io::Cursor<Vec<u8>>);

impl io::Write for StalledFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.is_writing.store(true, Ordering::Release);
        match self.0.end.wait() {
            true => self.1.write(bytes),
            false => Err(io::ErrorKind::StorageFull.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl io::Read for StalledFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.1.read(out)
    }
}

impl io::Seek for StalledFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.1.seek(to)
    }
}

#[test]
fn waits_for_a_chunk_that_is_being_spilled() {
    for arrives in [true, false] {
        let spool = spool();
        let stalls = Arc::new(StallControl::default());
        *spool.file.lock() =
            Some(Box::new(StalledFile(Arc::clone(&stalls), io::Cursor::default())));
        (0..6).for_each(|number| fill(&spool, 0, number));
        let pieces = thread::scope(|scope| {
            let _closing = spool.closing();
            scope.spawn(|| spool.spill(&MemoryDisk::default(), &PathBuf::from("/data")));
            base::poll::until(|| stalls.is_writing.load(Ordering::Acquire));
            let takes = scope.spawn(|| take_all(&spool));
            base::poll::until(|| spool.memory_bytes() <= PIECE_BYTES || takes.is_finished());
            stalls.end.set(arrives).expect("once");
            takes.join().expect("no panic").expect("no error")
        });
        let expected: Vec<_> = (0..6).map(|number| (0, number, PIECE_BYTES)).collect();
        assert_eq!(summary(&pieces), expected);
        assert_eq!(spool.memory_bytes(), 0);
    }
}
