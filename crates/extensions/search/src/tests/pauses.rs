//! Checks that the indexer neither stops other threads nor lets changes accumulate.

use super::{index, maintain, node_with, run};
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
    let (index, server) = (index(&node), node.node());
    let slow_command = server.data().keyspace().global_lock.reader_slot().unwrap();
    slow_command.enter();
    let (sender, receiver) = mpsc::channel();
    let indexer = thread::spawn(move || {
        index.maintain(server);
        sender.send(index.statistics().documents).unwrap();
    });
    let documents = receiver.recv_timeout(TIMEOUT);
    slow_command.leave();
    indexer.join().unwrap();
    assert_eq!(documents, Ok(100));
}
