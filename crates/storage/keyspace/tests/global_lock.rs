//! Tests the global keyspace lock with real threads. `model.rs` checks every interleaving of a few threads.

use keyspace::GlobalLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

#[test]
fn exclusive_access_excludes_all_readers() {
    let global_lock = GlobalLock::new(3);
    let inside = AtomicU64::new(0);
    let seen = AtomicU64::new(0);
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let reader_slot =
                    global_lock.reader_slot().expect("three reader slots for two threads");
                for _ in 0..2_000 {
                    reader_slot.enter();
                    inside.fetch_add(1, Ordering::SeqCst);
                    inside.fetch_sub(1, Ordering::SeqCst);
                    reader_slot.leave();
                }
            });
        }
        scope.spawn(|| {
            for _ in 0..200 {
                let exclusive = global_lock.exclusive();
                seen.fetch_add(inside.load(Ordering::SeqCst), Ordering::SeqCst);
                drop(exclusive);
            }
        });
    });
    assert_eq!(seen.load(Ordering::SeqCst), 0);
}

#[test]
fn reader_slots_are_limited_and_reused() {
    let global_lock = GlobalLock::new(1);
    let reader_slot = global_lock.reader_slot();
    assert!(reader_slot.is_some() && global_lock.reader_slot().is_none());
    drop(reader_slot);
    assert!(global_lock.reader_slot().is_some());
}
