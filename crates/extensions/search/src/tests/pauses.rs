//! Checks that the indexer neither stops other threads nor lets changes accumulate.

use super::{index, maintain, node_with, run, search};
use crate::indexer::interlude;
use std::cell::{Cell, RefCell};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

const CREATE: &str = "ft.create i prefix 1 d: schema t text";
/// The time after which a thread counts as blocked.
const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn the_indexer_does_not_wait_for_a_slow_command_in_another_shard() {
    let mut node = node_with(&[CREATE]);
    maintain(&node);
    (0..100).for_each(|number| run(&mut node, &format!("hset d:{number} t red")));
    let index = index(&node);
    let server = node.node();
    let slow_command = server.data().keyspace().global_lock.reader_slot().unwrap();
    slow_command.enter();
    let (sender, receiver) = mpsc::channel();
    let indexer = thread::spawn(move || {
        index.maintain(server, &|| ());
        sender.send(index.statistics().documents).unwrap();
    });
    let documents = receiver.recv_timeout(TIMEOUT);
    slow_command.leave();
    indexer.join().unwrap();
    assert_eq!(documents, Ok(100));
}

#[test]
fn changes_are_applied_during_a_merge() {
    let mut node = node_with(&[CREATE]);
    maintain(&node);
    (0..2_000).for_each(|number| run(&mut node, &format!("hset d:{number} t 'red w{number}'")));
    let index = index(&node);
    let server = node.node();
    index.catch_up(server);
    let node = RefCell::new(node);
    let changed = Cell::new(0);
    index.maintain(server, &|| {
        run(&mut node.borrow_mut(), &format!("hset d:{} t blue", changed.get()));
        assert_eq!(index.catch_up(server), Some(true));
        changed.set(changed.get() + 1);
    });
    assert!(changed.get() > 20, "{changed:?}");
    let counts = ["blue", "red"].map(|word| search(&mut node.borrow_mut(), word, "").len());
    assert_eq!(counts, [changed.get(), 2_000 - changed.get()]);
}

#[test]
fn interludes_are_frequent_but_leave_half_of_the_time_to_a_merge() {
    // The time of one interlude, and their number in a merge of 100 ms.
    for (work_us, expected) in [(100, 20), (50_000, 2)] {
        let now_us = Cell::new(0);
        let count = Cell::new(0);
        let work = || {
            now_us.set(now_us.get() + work_us);
            count.set(count.get() + 1);
        };
        let interlude = interlude(|| now_us.get(), work);
        for _ in 0..1_000 {
            now_us.set(now_us.get() + 100);
            interlude();
        }
        assert_eq!(count.get(), expected);
    }
}
