//! Tests the accounting of memory that another thread frees. It runs in its own process, because other tests would
//! allocate concurrently.

#![allow(clippy::unwrap_used, reason = "a test should fail if its setup fails")]

use engine::memory::usage::MemoryUsage;
use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

#[test]
fn uncounted_bytes_freed_by_another_thread_are_seen_immediately() {
    let memory = MemoryUsage::default();
    let not_counted = vec![1u8; 4 << 20];
    memory.confirm();
    let before = memory.recent(4 << 20);
    std::thread::spawn(move || drop(not_counted)).join().unwrap();
    assert!(before - memory.recent(0) > 3 << 20);
}
