//! A region under test: a group of 3 or a cluster of 3 shards, with a slow link in front of every server.

use harness::deployment::{Deployment, Link, Options, addresses};
use harness::failure::{During, Outcome};
use harness::node::Node;
use harness::program::Program;
use harness::{run, shards, wait};
use std::path::Path;

/// The timeout of every wait.
pub(super) const LIMIT_MS: u64 = 90_000;

/// A region of active-passive replication. A switchover exchanges the two roles.
pub(super) struct ActivePassiveRegion {
    pub(super) deployment: Deployment,
    /// The path over which the other region reaches this one.
    pub(super) link: Link,
    program: Program,
}

impl ActivePassiveRegion {
    /// Starts an active region and a passive one that replicates from it.
    pub(super) fn pair(
        program: &Program,
        dir: &Path,
        is_cluster: bool,
    ) -> Outcome<[ActivePassiveRegion; 2]> {
        let active = ActivePassiveRegion::start(program, &dir.join("berlin"), is_cluster)?;
        let passive = ActivePassiveRegion::start(program, &dir.join("paris"), is_cluster)?;
        passive.run(&["replicate", &passive.local(), &active.remote()])?;
        Ok([active, passive])
    }

    fn start(program: &Program, dir: &Path, is_cluster: bool) -> Outcome<ActivePassiveRegion> {
        let mut options = if is_cluster {
            shards::options()
        } else {
            Options { down_after_ms: 2_000, ..Options::default() }
        };
        options.settings.push("repl-backlog-size 64mb".to_owned());
        let deployment = Deployment::start(program, dir, &options)?;
        let link = Link::to(deployment.nodes.iter().map(|node| node.port))?;
        Ok(ActivePassiveRegion { deployment, link, program: program.clone() })
    }

    pub(super) fn ports(&self) -> Vec<u16> {
        self.deployment.nodes.iter().map(|node| node.port).collect()
    }

    /// Returns the addresses of the servers within their region.
    pub(super) fn local(&self) -> String {
        addresses(self.ports())
    }

    /// Returns the addresses of the servers as seen from the other region.
    pub(super) fn remote(&self) -> String {
        self.link.addresses()
    }

    /// Runs `redoubt region`, and returns its output.
    pub(super) fn run(&self, arguments: &[&str]) -> Outcome<String> {
        run::output(self.program.command().arg("region").args(arguments))
    }

    /// Returns the indexes of the nodes that report the primary role.
    pub(super) fn primaries(&self) -> Vec<usize> {
        let is_primary =
            |&index: &usize| self.deployment.nodes[index].info("replication", "role") == "master";
        (0..self.deployment.nodes.len()).filter(is_primary).collect()
    }

    pub(super) fn full_syncs(&self) -> u64 {
        self.deployment
            .nodes
            .iter()
            .filter_map(|node| node.info("stats", "sync_full").parse::<u64>().ok())
            .sum()
    }

    /// Waits until every shard has one primary, and could lose it.
    pub(super) fn await_health(&self) -> Outcome {
        self.deployment.ready().map(drop)
    }

    /// Kills a primary, waits for its successor, and restarts it.
    pub(super) fn crash_primary(&mut self, rank: usize) -> Outcome {
        let port = self.deployment.nodes[self.primaries()[rank]].port;
        self.deployment.crash_primary(port)?;
        self.await_health()
    }

    /// Waits until this passive region and its replicas have the streams and the slots of the idle region `active`.
    pub(super) fn catch_up_with(&self, active: &ActivePassiveRegion) -> Outcome {
        let describe = |region: &ActivePassiveRegion| {
            let position = |node: &Node| {
                let state = node.query(&["STANDBY", "STATE"]).unwrap_or_default();
                let is_shared = |line: &&str| {
                    let name = line.split(':').next().unwrap_or_default();
                    ["generation", "group", "replid", "offset", "slots"].contains(&name)
                };
                let keys = node.query(&["DBSIZE"]).unwrap_or_default();
                format!("{:?} {keys}", state.lines().filter(is_shared).collect::<Vec<_>>())
            };
            let mut positions: Vec<String> = region.deployment.nodes.iter().map(position).collect();
            positions.sort();
            positions
        };
        self.await_health()?;
        wait::until("equal regions", LIMIT_MS, || {
            (describe(self) == describe(active)).then_some(())
        })
        .during(|| format!("passive {:#?}, active {:#?}", describe(self), describe(active)))
    }
}
