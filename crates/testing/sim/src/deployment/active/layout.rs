//! The regions that a seed draws: their servers, settings and faults.

use crate::deployment::faults::Fault;
use crate::deployment::setup::{
    ActiveActiveRegion, Options, PERSISTENCE, Setup, Shard, Topology, endpoint,
};
use crate::draw::pick;
use crate::kernel::HostId;
use base::random::Random;

/// A backlog that a partition or one padded write overflows.
const SMALL_BACKLOG: &str = "region-backlog-size 64kb";
/// With this timeout, a restarted primary serves no data until it has caught up.
pub(super) const LONG_CATCH_UP: &str = "region-catch-up-timeout 600";

/// With this timeout, a primary serves its data even during a full sync.
pub(super) const NO_CATCH_UP: &str = "region-catch-up-timeout 0";

/// The hash tags that the clients use. They start on different shards.
pub(super) const TAGS: [&str; 2] = ["{b}", "{a}"];

/// The largest number of nodes in all regions, which limits the time that a run takes.
const NODES_MAX: usize = 9;
/// The number of shards and of nodes per shard. A region with several shards is a cluster, and the first 3 are not.
const SHAPES: [(usize, usize); 7] = [(1, 1), (1, 1), (1, 3), (2, 1), (3, 1), (2, 2), (3, 2)];
/// A run has about a third of these settings.
const OPTIONAL: [&str; 6] = [
    "io-threads 1",
    "repl-backlog-size 16kb",
    "repl-diskless-sync no",
    "aof-use-rdb-preamble no",
    "acl-replication yes",
    "encryption-key-file keys",
];

impl Setup {
    pub(in crate::deployment) fn draw_active(options: &Options, random: &mut Random) -> Setup {
        let mut regions = Vec::<ActiveActiveRegion>::new();
        let mut shards = Vec::new();
        let shapes = if random.one_in(2) { &SHAPES[..3] } else { &SHAPES };
        for remaining in (0..pick(random, &[2, 2, 3, 3, 4, 5])).rev() {
            let first = regions.last().map_or(0, |region| region.nodes.end);
            let mut fitting = shapes.to_vec();
            fitting.retain(|(count, size)| first + count * size + remaining <= NODES_MAX);
            let (count, size) = pick(random, &fitting);
            regions.push(ActiveActiveRegion {
                nodes: first..first + count * size,
                is_cluster: count > 1,
                shards: shards.len()..shards.len() + count,
                persistence: pick(random, &PERSISTENCE),
            });
            shards.extend((0..count).map(|index| {
                let members: Vec<_> = (first + index * size..).take(size).collect();
                let sentinels = if count == 1 && size > 1 { members.clone() } else { Vec::new() };
                Shard { members, non_voter: None, sentinels }
            }));
        }
        let mut settings = vec![pick(random, &["", "", NO_CATCH_UP, LONG_CATCH_UP])];
        settings.extend(OPTIONAL.iter().filter(|_| random.one_in(3)));
        settings.extend(random.one_in(3).then_some(SMALL_BACKLOG));
        let mut faults = options.faults.clone();
        if faults.is_empty() {
            faults.push(Fault::RegionPartition);
            faults.extend(Fault::IN_ACTIVE_REGIONS.iter().filter(|_| random.one_in(2)));
        }
        Setup {
            topology: Topology::ActiveActive,
            shards,
            regions,
            faults,
            redis_sentinel: None,
            timeout_ms: pick(random, &[1_000, 2_000]),
            skew_ms_max: pick(random, &[200, 4_000]),
            settings,
        }
    }

    /// Returns the lines of a node's configuration that depend on its region.
    pub(in crate::deployment) fn region_settings(&self, node: HostId) -> String {
        let own = self.region_index(node);
        let peers = self.regions.iter().enumerate().filter(|&(index, _)| index != own);
        let peers = peers.map(|(index, region)| {
            format!("r{index}={}", region.nodes.clone().map(endpoint).collect::<Vec<_>>().join(","))
        });
        // All regions need the number of databases that a cluster has.
        format!(
            "databases 1\nregion-name r{own}\nregion-peers {}\n{}",
            peers.collect::<Vec<_>>().join(" "),
            self.regions[own].persistence
        )
    }

    fn region_index(&self, node: HostId) -> usize {
        self.regions.partition_point(|region| region.nodes.end <= node)
    }

    pub(super) fn region_of(&self, node: HostId) -> &ActiveActiveRegion {
        &self.regions[self.region_index(node)]
    }

    pub(super) fn shards_of(&self, region: &ActiveActiveRegion) -> &[Shard] {
        &self.shards[region.shards.clone()]
    }

    /// Returns the number of clients: one for each region and hash tag.
    pub(in crate::deployment) fn active_clients(&self) -> usize {
        self.regions.len() * TAGS.len()
    }

    /// Returns the region and the hash tag of the client on a host.
    pub(super) fn assignment(&self, host: HostId) -> (usize, &'static str) {
        let index = host - self.clients().start;
        (index / TAGS.len(), TAGS[index % TAGS.len()])
    }
}
