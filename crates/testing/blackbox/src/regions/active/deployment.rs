//! Active-active regions of real servers, with a proxy on every path between two of them.

use base::clock;
use harness::deployment::{Deployment, Link, Mode, Options, active_active_settings, check_digests};
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::topology::Topology;
use harness::wire::{ValueExt, Wire};
use harness::{wait, workspace};

/// The time after which regions that have not converged count as diverged.
pub(super) const LIMIT_MS: u64 = 120_000;
const GROUP: &str = "mymaster";
/// Sentinel's timeout between the planned failures, so that neither a restart nor a busy host causes a failover.
const NO_FAILOVER_MS: u64 = 600_000;

pub(super) struct ActiveActiveRegion {
    pub(super) group: Deployment,
    pub(super) primary: usize,
}

impl ActiveActiveRegion {
    /// Kills the primary, waits until Sentinel has promoted the replica, and restarts the old primary as a replica.
    pub(super) fn fail_over(&mut self) -> Outcome {
        let sentinel = self
            .group
            .sentinel_nodes
            .first()
            .ok_or_else(|| Failure::new("the region has no sentinel"))?;
        let (old, new) = (self.primary, 1 - self.primary);
        let monitored = || {
            let group = sentinel.wire().ok()?.ok(&["SENTINEL", "MASTER", GROUP]).ok()?;
            (group.field("num-slaves") == "1" && group.field("flags") == "master")
                .then(|| group.field("port"))
        };
        let monitors = |index: usize| {
            let port = self.group.nodes[index].port.to_string();
            move || monitored().filter(|found| *found == port)
        };
        let monitors_old = monitors(old);
        let monitors_new = monitors(new);
        let set_timeout =
            |ms: &str| sentinel.query(&["SENTINEL", "SET", GROUP, "down-after-milliseconds", ms]);
        wait::until("Sentinel to discover the replica", LIMIT_MS, monitors_old)?;
        self.group.nodes[old].kill();
        set_timeout("1000")?;
        wait::until("Sentinel to fail over", LIMIT_MS, monitors_new)?;
        set_timeout(&NO_FAILOVER_MS.to_string())?;
        self.primary = new;
        self.group.nodes[old].start()?;
        self.group.nodes[old].follow(self.group.nodes[new].port)
    }
}

pub(super) struct ActiveActiveRegions {
    pub(super) regions: Vec<ActiveActiveRegion>,
    /// The links, each with the region that connects over it and the region that it leads to.
    links: Vec<(usize, usize, Link)>,
}

impl ActiveActiveRegions {
    /// Starts two servers with the configuration of the production guide.
    pub(super) fn pair(program: &Program, name: &str) -> Outcome<ActiveActiveRegions> {
        ActiveActiveRegions::start(program, name, 2, 1, |_, peers| {
            let port =
                peers.iter().flat_map(|(_, ports)| ports).map(u16::to_string).collect::<String>();
            vec!["active-replica yes".to_owned(), format!("replicaof 127.0.0.1 {port}")]
        })
    }

    /// Starts three regions of a primary, a replica and a sentinel each, with clocks that differ by up to 5 s.
    pub(super) fn groups(program: &Program, name: &str) -> Outcome<ActiveActiveRegions> {
        ActiveActiveRegions::start(program, name, 3, 2, |region, peers| {
            named(region, peers, &[&format!("debug-clock-offset {}", region * 2_500)])
        })
    }

    /// Starts `count` regions of one server each, with `region-name` and `settings`.
    pub(super) fn named(
        program: &Program,
        name: &str,
        count: usize,
        settings: &[&str],
    ) -> Outcome<ActiveActiveRegions> {
        ActiveActiveRegions::start(program, name, count, 1, |region, peers| {
            named(region, peers, settings)
        })
    }

    fn start(
        program: &Program,
        name: &str,
        count: usize,
        size: u16,
        settings: impl Fn(usize, &[(usize, Vec<u16>)]) -> Vec<String>,
    ) -> Outcome<ActiveActiveRegions> {
        let directory = workspace::scratch(name)?;
        let firsts = (0..count).map(|_| ports::free(size)).collect::<Result<Vec<u16>, _>>()?;
        let mut deployment = ActiveActiveRegions { regions: Vec::new(), links: Vec::new() };
        let mut topologies = Vec::new();
        for (region, first) in firsts.iter().enumerate() {
            let mut peers = Vec::new();
            for other in (0..count).filter(|other| *other != region) {
                let link = Link::to(firsts[other]..firsts[other] + size)?;
                peers.push((other, link.ports()));
                deployment.links.push((region, other, link));
            }
            let options = Options {
                mode: Mode::SeparateSentinels(vec![program.clone(); usize::from(size > 1)]),
                shards: vec![(0..size).collect()],
                port: Some(*first),
                settings: settings(region, &peers),
                down_after_ms: NO_FAILOVER_MS,
                failover_timeout_ms: 5_000,
                ..Options::default()
            };
            let group =
                Deployment::launch(program, &directory.join(format!("r{region}")), &options)?;
            topologies.extend((size > 1).then(|| group.topology.clone()));
            deployment.regions.push(ActiveActiveRegion { group, primary: 0 });
        }
        topologies.iter().try_for_each(Topology::form)?;
        deployment.heal()?;
        Ok(deployment)
    }

    pub(super) fn primary(&self, region: usize) -> &Node {
        &self.regions[region].group.nodes[self.regions[region].primary]
    }

    /// Interrupts the paths for which `is_affected` returns true: by closing their connections, or by holding back
    /// their bytes.
    pub(super) fn partition(&self, closes: bool, is_affected: impl Fn(usize, usize) -> bool) {
        for (_, _, link) in self.links.iter().filter(|(from, to, _)| is_affected(*from, *to)) {
            if closes { link.cut(true) } else { link.freeze(true) }
        }
    }

    /// Waits until all other regions have the writes of `region`.
    pub(super) fn confirm(&self, region: usize) -> Outcome {
        let others = (self.regions.len() - 1).to_string();
        wait::until("the other regions to confirm the writes", LIMIT_MS, || {
            let reply = self.primary(region).query(&["REGION", "WAIT", &others, "1000"]).ok()?;
            (reply == others).then_some(())
        })
    }

    /// Returns the bytes that have crossed all links, in both directions.
    pub(super) fn link_bytes(&self) -> u64 {
        self.links.iter().map(|(_, _, link)| link.forwarded_bytes()).sum()
    }

    /// Ends all partitions.
    pub(super) fn reconnect(&self) {
        for (_, _, link) in &self.links {
            link.cut(false);
            link.freeze(false);
        }
    }

    /// Ends all partitions, and returns the milliseconds until all regions had all writes and equal digests.
    pub(super) fn heal(&self) -> Outcome<u64> {
        let start = clock::monotonic();
        self.reconnect();
        (0..self.regions.len()).try_for_each(|region| self.confirm(region))?;
        let healed = wait::until("equal digests", LIMIT_MS, || {
            let now = clock::monotonic();
            let nodes = self.regions.iter().flat_map(|region| &region.group.nodes);
            check_digests(nodes).is_ok().then_some(now)
        })?;
        Ok(healed.since(start).0)
    }

    /// Waits until no region has records of unconfirmed writes.
    pub(super) fn wait_until_confirmed(&self) -> Outcome {
        self.heal()?;
        wait::until("the records to be deleted", LIMIT_MS, || {
            let is_settled = |region| self.primary(region).info("region", "region_records") == "0";
            (0..self.regions.len()).all(is_settled).then_some(())
        })
    }
}

/// Returns the settings that name `region` and its `peers`, followed by `more`.
fn named(region: usize, peers: &[(usize, Vec<u16>)], more: &[&str]) -> Vec<String> {
    let more = more.iter().map(ToString::to_string);
    active_active_settings(region, peers).into_iter().chain(more).collect()
}

/// Checks the reply to `line`. The items of arrays are separated by spaces.
pub(super) fn expect(node: &Node, line: &str, expected: &str) -> Outcome {
    fn flatten(value: &resp::Value) -> String {
        let items = |items: &[resp::Value]| items.iter().map(flatten).collect::<Vec<_>>().join(" ");
        value.as_array().map_or_else(|| value.text(), items)
    }
    let reply = flatten(&node.wire()?.ok(&line.split(' ').collect::<Vec<_>>())?);
    ensure(reply == expected, || {
        format!("{line} on port {} returned {reply:?} instead of {expected:?}", node.port)
    })
}

/// Like [`send`], for commands that are separated by semicolons.
pub(super) fn send_all(node: &Node, commands: &str) -> Outcome {
    send(node, commands.split("; ").filter(|line| !line.is_empty()).map(str::to_owned))
}

/// Sends `commands`, whose arguments are separated by spaces, in pipelines.
pub(super) fn send(node: &Node, commands: impl Iterator<Item = String>) -> Outcome {
    send_over(&mut node.wire()?, commands)
}

/// Like [`send`], over an existing connection.
pub(super) fn send_over(wire: &mut Wire, commands: impl Iterator<Item = String>) -> Outcome {
    let commands: Vec<Vec<Vec<u8>>> =
        commands.map(|line| line.split(' ').map(Vec::from).collect()).collect();
    for batch in commands.chunks(200) {
        let replies = wire.replies(batch.iter())?;
        let error = replies.iter().find_map(resp::Value::as_error);
        ensure(error.is_none(), || {
            format!("a write failed: {}", error.clone().unwrap_or_default())
        })?;
    }
    Ok(())
}
