//! The causes of the alerts about lossless mode.

use super::ServerSet;
use base::{Millis, clock};
use harness::failure::Outcome;
use harness::program::Program;
use harness::wire::Wire;
use std::fs;
use std::path::Path;

/// The time between two switchovers. It exceeds the scrape interval, so that every term is recorded.
const SWITCHOVER_INTERVAL: Millis = Millis(1_000);

/// A group whose primary keeps changing.
pub(super) struct Elections {
    port: u16,
    last: Millis,
}

/// Starts that group, a group with a stopped and a replaced voter, and a primary without voters.
pub(super) fn start(program: &Program, directory: &Path) -> Outcome<(Elections, [ServerSet; 3])> {
    let start = |name, count| ServerSet::start(program, directory, name, count, &["lossless yes"]);
    let restless = start("restless", 3)?;
    let mut degraded = start("degraded", 5)?;
    for set in [&restless, &degraded] {
        Wire::open(set.port, super::ALL_MS, None)?.ok(&["LOSSLESS", "BOOTSTRAP"])?;
    }
    degraded.nodes[3].kill();
    let replaced = &mut degraded.nodes[4];
    replaced.kill();
    let settings = fs::read(replaced.settings())?;
    fs::remove_dir_all(&replaced.directory)?;
    fs::create_dir(&replaced.directory)?;
    fs::write(replaced.settings(), settings)?;
    replaced.start()?;
    Ok((
        Elections { port: restless.port, last: Millis(0) },
        [restless, degraded, start("alone", 1)?],
    ))
}

impl Elections {
    pub(super) fn sustain(&mut self) {
        if clock::monotonic().since(self.last) < SWITCHOVER_INTERVAL {
            return;
        }
        self.last = clock::monotonic();
        // Only the primary accepts the command.
        let switch_over = |port| Wire::open(port, 1_000, None)?.ok(&["FAILOVER"]);
        let _primary = (self.port..self.port + 3).find(|port| switch_over(*port).is_ok());
    }
}
