//! Snapshots and defragmentation that run while the differential suite sends its commands.

use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::wait;
use harness::wire::Wire;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Settings with which defragmentation never rests, and a snapshot of a few keys lasts for many commands.
const SETTINGS: [(&str, &str); 6] = [
    ("active-defrag-ignore-bytes", "1"),
    ("active-defrag-threshold-lower", "0"),
    ("active-defrag-cycle-max", "50"),
    ("active-defrag-cycle-min", "50"),
    ("activedefrag", "yes"),
    ("rdb-key-save-delay", "200"),
];
/// The pause between two attempts to start a snapshot.
const INTERVAL: Duration = Duration::from_millis(10);
/// The timeout for a full sync to start.
const SYNC_MS: u64 = 20_000;

/// The thread that starts the snapshots. It exits when this is dropped.
pub(super) struct Background {
    stop: Sender<()>,
    thread: JoinHandle<Outcome<Wire>>,
}

impl Background {
    /// Starts the work on `node`.
    pub(super) fn start(node: &Node) -> Outcome<Background> {
        let mut wire = node.wire()?;
        for (name, value) in SETTINGS {
            wire.ok(&["CONFIG", "SET", name, value])?;
        }
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // The reply is an error while the previous snapshot is running.
                wire.call(&["BGSAVE"])?;
            }
            Ok(wire)
        });
        Ok(Background { stop, thread })
    }

    /// Stops the snapshots, and checks that both kinds of work have happened.
    pub(super) fn finish(self) -> Outcome {
        drop(self.stop);
        let mut wire =
            self.thread.join().map_err(|_| Failure::new("BGSAVE: the thread panicked"))??;
        let saves = count(&mut wire, "persistence", "rdb_saves")?;
        let moves = count(&mut wire, "stats", "active_defrag_hits")?;
        println!("{saves} snapshots; {moves} allocations moved");
        ensure(saves > 0 && moves > 0, || "the run is too short for its background work".to_owned())
    }
}

/// Makes `replica` diverge from `primary`, and returns once it has started a full sync.
pub(super) fn start_full_sync(primary: &Node, replica: &Node) -> Outcome {
    let mut wire = primary.wire()?;
    let before = count(&mut wire, "stats", "sync_full")?;
    replica.query(&["REPLICAOF", "NO", "ONE"])?;
    replica.query(&["FLUSHALL"])?;
    replica.query(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
    wait::until("a full sync", SYNC_MS, || {
        count(&mut wire, "stats", "sync_full").ok().filter(|&now| now > before).map(drop)
    })
}

fn count(wire: &mut Wire, section: &str, field: &str) -> Outcome<u64> {
    wire.info(section, field)?.parse().during(|| field.to_owned())
}
