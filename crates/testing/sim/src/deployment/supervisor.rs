//! Restarts the processes of a node, as systemd would. A server may fail only if its disk was at fault.

use super::setup::{Topology, endpoint};
use super::world::{Checked, Violation, World};
use crate::kernel::disk::Disk;
use crate::kernel::{Exit, HostId, ProcessId};
use std::cell::{Cell, RefCell};
use std::path::Path;
use std::time::Duration;

/// The interval at which the supervisor looks at its processes.
const PERIOD_MS: u64 = 20;
/// The pause before a server that has failed is started again.
const BACKOFF_MS: u64 = 1_000;

/// The writes that a node cannot have lost through the faults of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Retention {
    Nothing,
    /// The writes that it has acknowledged itself, because their replies have waited for its AOF.
    OwnWrites,
    #[default]
    Everything,
}

/// What the faults tell the supervisor and the checks about a node.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// The number of faults that prevent a restart.
    pub(super) holds: Cell<u32>,
    /// The disk has returned errors since the server started.
    pub(super) had_disk_errors: Cell<bool>,
    /// Files were damaged, which may show only at a later start.
    pub(super) is_damaged: Cell<bool>,
    /// The times at which the current isolations began, in order.
    pub(super) isolations: RefCell<Vec<Duration>>,
    /// The disk at the start of the round.
    pub(super) copy: RefCell<Disk>,
    /// The number of full syncs that the node has received.
    pub(super) full_syncs: Cell<u64>,
    pub(super) retention: Cell<Retention>,
    pub(super) last_line: RefCell<String>,
}

impl World<'_> {
    pub(super) async fn supervise(&self, host: HostId) -> Checked {
        let node = &self.nodes[host];
        let mut server = None;
        let mut sentinel = None;
        let exit = |process: Option<ProcessId>| {
            process.map_or(Some(Exit::Killed), |process| self.kernel().exit(process))
        };
        loop {
            self.sleep(PERIOD_MS).await;
            if node.holds.get() > 0 {
                continue;
            }
            if let Some(redis) = &self.options.redis
                && self.setup.redis_sentinel == Some(host)
                && exit(sentinel).is_some()
            {
                sentinel =
                    Some(self.kernel().spawn(host, redis, &["sentinel.conf", "--sentinel"])?);
            }
            match exit(server) {
                None => {}
                Some(Exit::Killed | Exit::Code(0)) => {
                    let limit = if self.setup.has("appendonly yes") {
                        Retention::OwnWrites
                    } else {
                        Retention::Nothing
                    };
                    node.retention.update(|retention| retention.min(limit));
                    node.had_disk_errors.set(!self.kernel().hosts[host].disk.defects.is_empty());
                    server = Some(self.kernel().spawn(
                        host,
                        &self.options.program,
                        &["server", "redoubt.conf"],
                    )?);
                }
                Some(Exit::Code(code)) => {
                    self.handle_failure(host, code).await?;
                    server = None;
                }
            }
        }
    }

    /// Runs `redoubt` on a host, and returns whether it has succeeded.
    pub(super) async fn run_tool(&self, host: HostId, arguments: &str) -> Checked<bool> {
        self.note(format_args!("administrator on host {host}: redoubt {arguments}"));
        let process = self.kernel().spawn(
            host,
            &self.options.program,
            &arguments.split(' ').collect::<Vec<_>>(),
        )?;
        while self.kernel().exit(process).is_none() {
            self.sleep(PERIOD_MS).await;
        }
        Ok(self.kernel().exit(process) == Some(Exit::Code(0)))
    }

    /// Gives a stopped node an empty disk. A cluster node retains its identity.
    pub(super) fn replace_disk(&self, node: HostId) {
        self.note(format_args!("node {node} gets an empty disk"));
        let lines = if self.setup.is_voter(node) {
            "lossless yes".to_owned()
        } else if self.setup.topology == Topology::LosslessSource {
            format!("standby-of {}", endpoint(0))
        } else {
            String::new()
        };
        let disk = &mut self.kernel().hosts[node].disk;
        disk.restore(&Disk::default(), |path: &Path| !path.ends_with("nodes.conf"));
        self.setup.install(node, disk, &lines);
        self.elections.borrow_mut().forget_votes(node);
    }

    async fn handle_failure(&self, host: HostId, code: i32) -> Checked {
        let node = &self.nodes[host];
        node.retention.set(Retention::Nothing);
        if node.had_disk_errors.get() {
            self.sleep(BACKOFF_MS).await;
        } else if !node.is_damaged.get() {
            return Err(Violation::Safety(format!(
                "node {host} has exited with {code}: {}",
                node.last_line.borrow()
            )));
        } else if self.one_in(3) {
            self.replace_disk(host);
        } else {
            self.run_tool(host, "check-aof --fix appendonlydir/appendonly.aof.manifest").await?;
        }
        Ok(())
    }
}
