//! What a seed draws before the run: the topology, the modes and settings, the hardware and a subset of the faults.
//!
//! Leaving most faults out of each run lets the others coincide more often. See Groce et al., "Swarm Testing" (ISSTA 2012).

use super::faults::Fault;
use super::mutation::Mutation;
use super::workload::{COLLECTIONS, Collection, SEARCH};
use crate::draw::{between, pick};
use crate::kernel::disk::Disk;
use crate::kernel::network::address_of;
use crate::kernel::{HostId, Kernel};
use base::random::Random;
use clap::ValueEnum;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

pub(super) const PORT: u16 = 6379;
pub(super) const SENTINEL_PORT: u16 = 26379;
pub(super) const ENDPOINT_PORT: u16 = 6378;
/// Most connections of the clients go to the endpoint of any node in the runs that have this setting.
pub(super) const ENDPOINT: &str = "endpoint-port 6378";
/// The keys have a prefix instead of a hash tag in the runs that have this setting.
const RULES: &str = "cluster-initial-placement-rules {b}b: (?<tag>[ac]):";
pub(super) const FENCE: &str = "fence-isolated-primary yes";
/// The clients use a search index in the runs that have this setting.
const SEARCH_WORKERS: &str = "search-workers 1";
/// The number of clients, each on its own host.
const CLIENTS: usize = 3;

/// The settings of every node.
pub(super) const COMMON: &str = "bind 0.0.0.0\nprotected-mode no\nenable-debug-command yes\nset-proc-title no\nio-backend epoll\n\
    repl-diskless-sync-delay 0\nrepl-timeout 15\nauto-aof-rewrite-min-size 16kb";
/// Settings that combine with each other and with every topology. A run has about a third of them.
const OPTIONAL: [&str; 11] = [
    SEARCH_WORKERS,
    "io-threads 1",
    "repl-backlog-size 16kb",
    "repl-backlog-disk-size 1mb",
    "repl-diskless-sync no",
    "dual-channel-replication-enabled yes",
    "aof-use-rdb-preamble no",
    "acl-replication yes",
    "encryption-key-file keys",
    "storage-provider flash tier 1\nmaxmemory 1gb\ntier-offload-all yes",
    "save 3 1",
];
/// The kinds of persistence of an asynchronous deployment.
pub(super) const PERSISTENCE: [&str; 4] =
    ["save \"\"", "save 3 1", "appendonly yes", "appendonly yes\nappendfsync always"];

/// What the user chooses. The seed determines the rest.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The server binary
    #[arg(long, value_name = "FILE")]
    pub program: PathBuf,
    /// A redis-server binary, which replaces one sentinel in half of the asynchronous groups
    #[arg(long, value_name = "FILE")]
    pub redis: Option<PathBuf>,
    /// Simulate only this topology [default: any of the first 5]
    #[arg(long)]
    pub topology: Option<Topology>,
    /// Inject only these faults
    #[arg(long, value_delimiter = ',')]
    pub faults: Vec<Fault>,
    /// In active-active, do not check the order and atomicity of writes
    #[arg(long)]
    pub no_order_check: bool,
    /// The assumption to break.
    #[arg(skip)]
    pub mutation: Option<Mutation>,
}

/// A kind of deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Topology {
    /// A primary and 2 replicas, with sentinels
    Group,
    /// 3 shards with 1 replica each
    Cluster,
    /// 3 or 5 voters, and sometimes a replica that does not vote
    LosslessGroup,
    /// 2 shards of 3 voters, and sometimes a replica that does not vote
    LosslessCluster,
    /// An active and a passive group
    PassiveGroup,
    /// An active and a passive cluster
    PassiveCluster,
    /// A lossless group, and a passive group that replicates from it
    LosslessSource,
    /// 2 to 5 active-active regions, each a single server, a group or a cluster
    ActiveActive,
}

/// The nodes that have one dataset: a group, or a shard of a cluster. The first starts as the primary.
#[derive(Clone, Debug)]
pub(super) struct Shard {
    /// The nodes that can become the primary.
    pub(super) members: Vec<HostId>,
    pub(super) non_voter: Option<HostId>,
    /// The nodes that have a sentinel.
    pub(super) sentinels: Vec<HostId>,
}

/// An active-active region: a single server, a group with sentinels, or a cluster.
#[derive(Debug)]
pub(super) struct ActiveActiveRegion {
    pub(super) nodes: Range<HostId>,
    pub(super) is_cluster: bool,
    /// The positions in [`Setup::shards`].
    pub(super) shards: Range<usize>,
    pub(super) persistence: &'static str,
}

/// The constants of a run. The hosts are the nodes, then the clients, and then the administrator's.
#[derive(Debug)]
pub(super) struct Setup {
    pub(super) topology: Topology,
    pub(super) shards: Vec<Shard>,
    /// The active-active regions, if any.
    pub(super) regions: Vec<ActiveActiveRegion>,
    pub(super) faults: Vec<Fault>,
    /// The node whose sentinel is Redis.
    pub(super) redis_sentinel: Option<HostId>,
    /// `down-after-milliseconds` and `cluster-node-timeout`.
    pub(super) timeout_ms: u64,
    /// The largest difference between the Unix clocks of two nodes.
    pub(super) skew_ms_max: u64,
    pub(super) settings: Vec<&'static str>,
}

impl Topology {
    /// The topologies that a seed draws from.
    const DEFAULTS: [Topology; 5] = [
        Topology::Group,
        Topology::Cluster,
        Topology::LosslessGroup,
        Topology::LosslessCluster,
        Topology::PassiveGroup,
    ];

    pub(super) fn is_lossless(self) -> bool {
        matches!(
            self,
            Topology::LosslessGroup | Topology::LosslessCluster | Topology::LosslessSource
        )
    }

    pub(super) fn is_cluster(self) -> bool {
        matches!(self, Topology::Cluster | Topology::LosslessCluster | Topology::PassiveCluster)
    }

    pub(super) fn has_passive_region(self) -> bool {
        matches!(self, Topology::PassiveGroup | Topology::PassiveCluster | Topology::LosslessSource)
    }

    /// Returns whether the deployment is one asynchronous group or cluster.
    pub(super) fn is_plain(self) -> bool {
        matches!(self, Topology::Group | Topology::Cluster)
    }

    /// Returns whether every shard is lossless.
    pub(super) fn is_all_lossless(self) -> bool {
        self.is_lossless() && !self.has_passive_region()
    }
}

impl Shard {
    pub(super) fn nodes(&self) -> Vec<HostId> {
        self.members.iter().copied().chain(self.non_voter).collect()
    }
}

impl ActiveActiveRegion {
    pub(super) fn has_replicas(&self) -> bool {
        self.nodes.len() > self.shards.len()
    }
}

/// Returns `IP:PORT` of a node.
pub(super) fn endpoint(node: HostId) -> String {
    format!("{}:{PORT}", address_of(node))
}

fn draw_settings(topology: Topology, options: &Options, random: &mut Random) -> Vec<&'static str> {
    let specific = match topology {
        Topology::Group | Topology::PassiveGroup | Topology::ActiveActive => {
            &["replica-forward yes", FENCE, "sentinel fast-failover main yes"][..]
        }
        Topology::Cluster | Topology::PassiveCluster => {
            &["cluster-forward yes", "cluster-fast-failover yes", ENDPOINT, RULES]
        }
        Topology::LosslessGroup | Topology::LosslessSource => {
            &["replica-forward yes", "lossless-lease 0"]
        }
        Topology::LosslessCluster => &[
            "cluster-forward yes",
            "lossless-lease 0",
            "cluster-fast-failover yes",
            ENDPOINT,
            RULES,
        ],
    };
    let mut settings =
        vec![if topology.is_lossless() { "appendonly yes" } else { pick(random, &PERSISTENCE) }];
    settings.extend(OPTIONAL.iter().chain(specific).filter(|_| random.one_in(3)));
    settings.extend(match options.mutation {
        Some(Mutation::NoFence) => Some(FENCE),
        Some(Mutation::UnindexedKeys) => Some(SEARCH_WORKERS),
        _ => None,
    });
    settings
}

impl Setup {
    pub(super) fn draw(options: &Options, random: &mut Random) -> Setup {
        let topology = options.topology.unwrap_or(pick(random, &Topology::DEFAULTS));
        let (count, size) = match topology {
            Topology::Group => (1, 3),
            Topology::Cluster => (3, 2),
            Topology::LosslessGroup => (1, pick(random, &[3, 3, 3, 5])),
            Topology::LosslessCluster | Topology::PassiveGroup | Topology::LosslessSource => (2, 3),
            Topology::PassiveCluster => (6, 2),
            Topology::ActiveActive => return Setup::draw_active(options, random),
        };
        let shard = |index| Shard {
            members: (index * size..).take(size).collect(),
            non_voter: None,
            sentinels: Vec::new(),
        };
        let mut shards: Vec<Shard> = (0..count).map(shard).collect();
        shards[0].non_voter =
            (topology.is_all_lossless() && random.one_in(2)).then_some(count * size);
        for shard in shards.iter_mut().filter(|_| !topology.is_cluster()) {
            shard.sentinels = if random.one_in(2) { shard.nodes() } else { shard.members.clone() };
        }
        let has_redis = random.one_in(2) && topology == Topology::Group && options.redis.is_some();
        let mut settings = draw_settings(topology, options, random);
        let mut faults = options.faults.clone();
        if faults.is_empty() {
            let mut possible = Fault::value_variants().to_vec();
            possible.retain(|fault| fault.applies_to(topology));
            faults.push(pick(random, &[Fault::Kill, Fault::PowerCut, Fault::Isolation]));
            faults.extend((0..between(random, 2, 6)).map(|_| pick(random, &possible)));
            // An outage has far more variants than any other fault.
            faults.extend((topology.is_plain() && random.one_in(2)).then_some(Fault::Outage));
        }
        // Otherwise a primary rarely creates a file.
        settings.extend(faults.contains(&Fault::NoInodes).then_some("save 1 1"));
        // Redis selects a replica by its priority, and has no startup check.
        let has_redis = has_redis && !faults.contains(&Fault::Outage);
        let redis_sentinel = has_redis.then_some(size - 1);
        let timeout_ms = pick(random, &[1_000, 2_000]);
        Setup {
            topology,
            shards,
            regions: Vec::new(),
            faults,
            redis_sentinel,
            timeout_ms,
            skew_ms_max: 200,
            settings,
        }
    }

    pub(super) fn nodes(&self) -> Range<HostId> {
        0..self.shards.iter().map(|shard| shard.nodes().len()).sum()
    }

    pub(super) fn clients(&self) -> Range<HostId> {
        self.nodes().end..self.admin()
    }

    /// Returns the host of the administrator.
    pub(super) fn admin(&self) -> HostId {
        self.nodes().end + if self.regions.is_empty() { CLIENTS } else { self.active_clients() }
    }

    pub(super) fn shard_of(&self, node: HostId) -> &Shard {
        self.shards
            .iter()
            .find(|shard| shard.nodes().contains(&node))
            .expect("each node has a shard")
    }

    pub(super) fn is_cluster_node(&self, node: HostId) -> bool {
        self.topology.is_cluster()
            || self.regions.iter().any(|region| region.is_cluster && region.nodes.contains(&node))
    }

    /// Returns the hash tags that the clients use, or the prefixes that stand for them. They start on different shards.
    pub(super) fn tags(&self) -> &'static [&'static str] {
        let tags = if self.has(RULES) { &["b:", "a:", "c:"] } else { &["{b}", "{a}", "{c}"] };
        &tags[..self.sites()[0].len()]
    }

    /// Returns the shards of each group or cluster. With a passive region, the first starts as the active one.
    pub(super) fn sites(&self) -> Vec<&[Shard]> {
        let count = if self.topology.has_passive_region() { 2 } else { 1 };
        self.shards.chunks(self.shards.len() / count).collect()
    }

    /// Returns the nodes of the group or cluster that contains `node`.
    pub(super) fn site_of(&self, node: HostId) -> Range<HostId> {
        let size = self.nodes().len() / self.sites().len();
        let first = node - node % size;
        first..first + size
    }

    /// Returns whether a node is a voter of a lossless shard.
    pub(super) fn is_voter(&self, node: HostId) -> bool {
        self.topology.is_lossless()
            && self.sites()[0].iter().any(|shard| shard.members.contains(&node))
    }

    pub(super) fn collections(&self) -> Vec<&'static Collection> {
        COLLECTIONS.into_iter().chain(self.has(SEARCH_WORKERS).then_some(SEARCH)).collect()
    }

    pub(super) fn has_persistence(&self) -> bool {
        ["appendonly yes", "save 1", "save 3"].into_iter().any(|setting| self.has(setting))
    }

    pub(super) fn has(&self, setting: &str) -> bool {
        self.settings.iter().any(|lines| lines.contains(setting))
    }

    /// Draws the hardware, and installs the configurations.
    pub(super) fn equip(&self, kernel: &mut Kernel) {
        let Kernel { hosts, network, random, .. } = kernel;
        network.window = pick(random, &[4 << 10, 64 << 10, 1 << 20]);
        network.latencies.fill(Duration::from_micros(pick(random, &[100, 1_000, 10_000])));
        for node in self.nodes() {
            let host = &mut hosts[node];
            host.clock.rate = pick(random, &[960, 1_000, 1_000, 1_040]);
            host.clock.skew = Duration::from_millis(between(random, 0, self.skew_ms_max));
            host.disk.latency = Duration::from_millis(pick(random, &[1, 5, 20]));
            host.disk.has_creation_times = !random.one_in(3);
            host.disk.is_remote = !host.disk.has_creation_times;
            self.install(node, &mut host.disk, pick(random, &["", "", "replica-priority 10"]));
        }
    }

    /// Writes the configuration of a new node, with the additional `lines`.
    pub(super) fn install(&self, node: HostId, disk: &mut Disk, lines: &str) {
        let shard = self.shard_of(node);
        let timeout_ms = self.timeout_ms;
        let first = address_of(shard.members[0]);
        let quorum = shard.members.len() / 2 + 1;
        let sentinel = format!(
            "sentinel monitor main {first} {PORT} {quorum}\nsentinel down-after-milliseconds main {timeout_ms}\n\
             sentinel failover-timeout main 5000\n"
        );
        let mut parts = vec![COMMON.to_owned()];
        let mut settings = self.settings.clone();
        if self.is_cluster_node(node) {
            // A validity factor of 0 alone lets a replica that has lost its disk replace an isolated primary, as in Redis.
            parts.push(format!(
                "cluster-enabled yes\ncluster-node-timeout {timeout_ms}\ncluster-replica-validity-factor 0\n\
                 cluster-replica-no-failover if-empty\ncluster-allow-replica-migration no"
            ));
        } else if self.redis_sentinel == Some(node) || !shard.sentinels.contains(&node) {
            disk.put("sentinel.conf", format!("bind 0.0.0.0\n{sentinel}").into_bytes());
            settings.retain(|line| !line.starts_with("sentinel") && !line.starts_with("fence"));
        } else {
            parts.push(format!("sentinel-port {SENTINEL_PORT}\n{sentinel}"));
        }
        if !self.is_cluster_node(node) && node != shard.members[0] {
            parts.push(format!("replicaof {first} {PORT}"));
        }
        parts.extend((!self.regions.is_empty()).then(|| self.region_settings(node)));
        parts.extend([settings.join("\n"), lines.to_owned()]);
        disk.put("redoubt.conf", parts.join("\n").into_bytes());
        disk.put("keys", format!("{:064x}\n", node + 1).into_bytes());
    }
}
