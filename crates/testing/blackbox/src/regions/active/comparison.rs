//! Two regions next to a primary with a replica, and the resources that the same writes take in each.

use super::deployment::{ActiveActiveRegions, LIMIT_MS};
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wire::Wire;
use harness::{wait, workspace};
use std::fs;
use std::time::Duration;

/// How long a measurement continues after the writes have arrived, so that it includes the deletion of their metadata.
const CLEANUP: Duration = Duration::from_millis(2_500);

/// The resources that the servers have used. Each array has the primary, the replica, the writing region and the other one.
pub(super) struct Usage {
    pub(super) cpu_us: [f64; 4],
    pub(super) aof_bytes: [f64; 4],
    /// The bytes between the regions, in both directions.
    pub(super) link_bytes: f64,
}

impl Usage {
    /// Returns the CPU time of both regions, relative to that of the primary and its replica.
    pub(super) fn cpu_ratio(&self) -> f64 {
        let [primary, replica, writer, receiver] = self.cpu_us;
        (writer + receiver) / (primary + replica)
    }
}

pub(super) struct Comparison {
    group: [Node; 2],
    pub(super) pair: ActiveActiveRegions,
}

impl Comparison {
    /// Starts all 4 servers with `settings`.
    pub(super) fn start(program: &Program, name: &str, settings: &[&str]) -> Outcome<Comparison> {
        let lines: Vec<_> = settings.iter().map(ToString::to_string).collect();
        let start = |role: &str| {
            Node::server(
                program,
                &workspace::scratch(&format!("{name}-{role}"))?,
                ports::free(1)?,
                &lines,
            )
        };
        let group = [start("primary")?, start("replica")?];
        group[1].follow(group[0].port)?;
        Ok(Comparison { group, pair: ActiveActiveRegions::named(program, name, 2, settings)? })
    }

    /// Returns the servers that take the writes: the primary and the first region.
    pub(super) fn writers(&self) -> [&Node; 2] {
        [&self.group[0], self.pair.primary(0)]
    }

    /// Returns the usage per command of `load`, which returns the number of commands that it sent to each writer.
    #[allow(clippy::cast_precision_loss, reason = "the counts are far below 2^53")]
    pub(super) fn measure(&self, load: impl FnOnce() -> Outcome<u64>) -> Outcome<Usage> {
        let before = self.usage()?;
        let count = load()? as f64;
        self.settle()?;
        let after = self.usage()?;
        let each = |after: [f64; 4], before: [f64; 4]| {
            [0, 1, 2, 3].map(|at| (after[at] - before[at]) / count)
        };
        Ok(Usage {
            cpu_us: each(after.cpu_us, before.cpu_us),
            aof_bytes: each(after.aof_bytes, before.aof_bytes),
            link_bytes: (after.link_bytes - before.link_bytes) / count,
        })
    }

    /// Waits until the replica and the other region have all writes, and then for the cleanup.
    pub(super) fn settle(&self) -> Outcome {
        let mut primary = Wire::open(self.group[0].port, LIMIT_MS, None)?;
        // WAIT covers the stream up to the last write of its own connection.
        primary.ok(&["SET", "settled", "1"])?;
        primary.ok(&["WAIT", "1", "0"])?;
        self.pair.confirm(0)?;
        wait::pause(CLEANUP);
        Ok(())
    }

    #[allow(clippy::cast_precision_loss, reason = "the counts are far below 2^53")]
    fn usage(&self) -> Outcome<Usage> {
        let link_bytes = self.pair.link_bytes() as f64;
        let mut usage = Usage { cpu_us: [0.0; 4], aof_bytes: [0.0; 4], link_bytes };
        let nodes = self.group.iter().chain([self.pair.primary(0), self.pair.primary(1)]);
        for (at, node) in nodes.enumerate() {
            usage.cpu_us[at] = cpu_ns(node)? as f64 / 1e3;
            // The field is absent without an append-only file.
            usage.aof_bytes[at] =
                node.info("persistence", "aof_current_size").parse().unwrap_or(0.0);
        }
        Ok(usage)
    }
}

/// Returns the CPU time of the server's current threads. INFO has a resolution of only 10 ms.
fn cpu_ns(node: &Node) -> Outcome<u64> {
    let tasks = format!("/proc/{}/task", node.info("server", "process_id"));
    let threads = fs::read_dir(&tasks).during(|| tasks.clone())?.flatten();
    // A thread may have exited since the directory was read.
    let lines = threads.filter_map(|task| fs::read_to_string(task.path().join("schedstat")).ok());
    let total_ns = lines.filter_map(|line| line.split(' ').next()?.parse::<u64>().ok()).sum();
    ensure(total_ns > 0, || format!("{tasks} has no scheduler statistics"))?;
    Ok(total_ns)
}
