//! The read loop with peers that close, damage or split their records.

use super::read_loop::{CLOSE_NOTIFY, DELIVER, Harness, JUNK, RAW, WRITE};
use base::random::Random;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// Runs the scripts on another thread, so that a read that never returns fails the test.
fn run(scripts: Vec<Vec<u8>>) {
    let (done, wait) = mpsc::channel();
    let copies = scripts.clone();
    thread::spawn(move || {
        let harness = Harness::new();
        for script in copies {
            harness.run(&script);
            done.send(()).unwrap();
        }
    });
    for script in scripts {
        assert_eq!(wait.recv_timeout(Duration::from_secs(30)), Ok(()), "{script:?}");
    }
}

#[test]
fn bytes_after_close_notify_are_ignored() {
    let steps: [&[u8]; 5] = [
        &[CLOSE_NOTIFY, 0, JUNK, 40],
        &[WRITE, 9, CLOSE_NOTIFY, 0],
        &[WRITE, 250, CLOSE_NOTIFY, 0, JUNK, 255],
        &[WRITE, 9, CLOSE_NOTIFY, 0, DELIVER, 255, JUNK, 1],
        &[CLOSE_NOTIFY, 0, RAW, 5, 23, 3, 3, 64, 0, JUNK, 100],
    ];
    run((0..8).flat_map(|mode| steps.map(|steps| [&[mode], steps].concat())).collect());
}

#[test]
fn random_scripts_keep_the_invariants() {
    let mut random = Random::from_seed(36);
    let script = |_| {
        let len = 1 + random.below(24);
        (0..len).map(|_| random.next_u64().to_le_bytes()[0]).collect()
    };
    run((0..600).map(script).collect());
}
