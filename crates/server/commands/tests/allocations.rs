//! Tests the allocations of commands, using the allocator's per-thread counters.

#![allow(clippy::unwrap_used, reason = "a failed setup should fail the test")]

mod client;

use client::Client;
use conf::Settings;
use engine::Node;
use std::sync::Arc;
use tikv_jemalloc_ctl::thread::{allocatedp, deallocatedp};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const LEN: u64 = 1 << 20;
/// The number of times that each of the two sources is repeated.
const TIMES: usize = 10;

#[test]
fn bitop_does_not_copy_repeated_sources() {
    let node = Node::new(Arc::new(Settings::default()), &commands::all(), 1);
    let mut client = Client::new(&node);
    for key in ["a", "b"] {
        client.run(&format!("setrange {key} {} x", LEN - 1));
    }
    for operation in ["and", "or", "xor", "diff", "diff1", "andor", "one"] {
        let line = format!("bitop {operation} d{}", " a b".repeat(TIMES));
        let before = allocatedp::read().unwrap().get();
        assert_eq!(client.run(&line), format!(":{LEN}\r\n"));
        let taken = allocatedp::read().unwrap().get() - before;
        assert!(taken < 8 * LEN, "{operation} took {taken} bytes");
    }
}

/// Returns the bytes that this thread has allocated and not freed.
fn held() -> u64 {
    allocatedp::read().unwrap().get() - deallocatedp::read().unwrap().get()
}

/// Redis 7.0.15 uses 148 bytes per entry.
#[test]
fn pending_entries_match_redis_in_size_and_are_freed_with_their_group() {
    const ENTRIES: u64 = 20_000;
    let node = Node::new(Arc::new(Settings::default()), &commands::all(), 1);
    let mut client = Client::new(&node);
    for id in 1..=ENTRIES {
        client.run(&format!("xadd s {id}-0 f {id}"));
    }
    for count in [ENTRIES, 1_000, 1] {
        client.run("xgroup create s g 0");
        client.run("xreadgroup group g c count 1 streams s >");
        let before = held();
        for _ in 0..ENTRIES / count {
            client.run(&format!("xreadgroup group g c count {count} streams s >"));
        }
        let each = (held() - before) / ENTRIES;
        assert!(each < 148 * 13 / 10, "{count} at a time: {each} bytes for each entry");
        client.run("xgroup destroy s g");
        let left = held().saturating_sub(before);
        assert!(left < 200_000, "{count} at a time: {left} bytes are left");
    }
}

#[test]
fn repeated_keys_in_a_request_stop_at_the_output_limit() {
    let node = Node::new(Arc::new(Settings::default()), &commands::all(), 1);
    let limit = "normal 3000000 0 0";
    node.settings().set(&[("client-output-buffer-limit", limit.as_bytes())]).unwrap();
    let mut client = Client::new(&node);
    client.run(&format!("setrange k {} x", LEN - 1));
    client.run(&format!("hset h f {}", "x".repeat(1 << 20)));
    client.run("rpush l 1 2 3 4 5 6 7 8 9");
    client.run(&format!("xadd s 1-1 f {}", "x".repeat(1 << 20)));
    for line in [
        format!("mget{}", " k".repeat(1_000)),
        format!("hmget h{}", " f".repeat(1_000)),
        format!("sort l{}", " get k".repeat(100)),
        format!("xread streams{}{}", " s".repeat(100), " 0".repeat(100)),
    ] {
        let before = allocatedp::read().unwrap().get();
        client.run(&line);
        let taken = allocatedp::read().unwrap().get() - before;
        assert!(taken < 40 * LEN, "{line:.20} took {taken} bytes");
    }
}
