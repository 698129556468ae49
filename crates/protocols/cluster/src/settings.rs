//! The inputs of the state machine: user settings and the state of the server.

use base::Millis;
use lineage::Position;
use placement::Rules;

/// The minimum node timeout. Shorter values are raised to this, because timers run only every 100 ms.
pub(crate) const NODE_TIMEOUT_MIN: Millis = Millis(500);

/// The type of endpoint used in CLUSTER replies and redirections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointKind {
    /// The node's IP address.
    #[default]
    Ip,
    /// The node's host name.
    HostName,
    /// No endpoint. The client reuses the address that it is connected to.
    Unknown,
}

/// The addresses and names that this node announces. Empty or zero values are detected automatically.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announced {
    /// The IP address.
    pub ip: String,
    /// The client port.
    pub port: u16,
    /// The other client port: the plaintext port if the bus is encrypted, or else the TLS port.
    pub other_port: u16,
    /// The bus port.
    pub bus_port: u16,
    /// The host name.
    pub host_name: String,
    /// The human-readable node name.
    pub human_name: String,
    /// The addresses for IPv4 and IPv6 clients.
    pub client_ips: [String; 2],
    /// The ports for plaintext and TLS clients, if they differ from those that other nodes use.
    pub client_ports: [u16; 2],
    /// The availability zone.
    pub zone: String,
}

/// The cluster settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is one independent switch")]
pub struct Settings {
    /// The time without a reply after which a node is marked as suspect.
    pub node_timeout: Millis,
    /// Whether a primary whose process has exited is suspect at once.
    pub fast_failover: bool,
    /// How often a random node is pinged.
    pub ping_interval: Millis,
    /// How long gossip about a forgotten node is ignored.
    pub blacklist_ttl: Millis,
    /// The timeout of a manual failover.
    pub manual_failover_timeout: Millis,
    /// The maximum age of a failover candidate's data, in node timeouts. 0 means no limit.
    pub validity_factor: u64,
    /// How often a primary pings its replicas.
    pub replica_ping_period: Millis,
    /// Disables automatic failover on this replica.
    pub no_failover: bool,
    /// The number of healthy replicas that a primary must retain when one migrates away.
    pub migration_barrier: usize,
    /// Whether replicas may migrate to primaries that have no replica.
    pub replicas_may_move: bool,
    /// Whether the cluster is an active or a passive region, which rules out key-by-key slot migration.
    pub is_regional: bool,
    /// Whether the cluster is down while any slot has no healthy owner.
    pub needs_all_slots: bool,
    /// The send buffer size, in bytes, above which a link is closed. 0 means no limit.
    pub link_bytes_max: usize,
    /// The number of atomic slot migrations retained in the history.
    pub transfers_known_max: usize,
    /// The percentage of nodes that each heartbeat gossips about.
    pub gossip_percent: usize,
    /// Whether clients can select from several databases.
    pub has_databases: bool,
    /// The placement rules of a new node.
    pub initial_rules: Rules,
    /// The number of databases of a new node, unless `has_databases` is set.
    pub initial_databases: u32,
    /// The type of endpoint reported to clients.
    pub endpoint: EndpointKind,
    /// Whether the bus uses TLS. If so, the first port that nodes announce is the TLS port.
    pub is_encrypted: bool,
    /// Whether replication connections use TLS.
    pub replication_uses_tls: bool,
    /// The addresses and names that this node announces.
    pub announced: Announced,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            node_timeout: Millis(15_000),
            fast_failover: false,
            ping_interval: Millis(1_000),
            blacklist_ttl: Millis(60_000),
            manual_failover_timeout: Millis(5_000),
            validity_factor: 10,
            replica_ping_period: Millis(10_000),
            no_failover: false,
            migration_barrier: 1,
            replicas_may_move: true,
            is_regional: false,
            needs_all_slots: true,
            link_bytes_max: 0,
            transfers_known_max: 1_000,
            gossip_percent: 10,
            has_databases: false,
            initial_rules: Rules::default(),
            initial_databases: 1,
            endpoint: EndpointKind::Ip,
            is_encrypted: false,
            replication_uses_tls: false,
            announced: Announced::default(),
        }
    }
}

/// Faults injected by tests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Faults {
    /// The type of incoming message to drop.
    pub(crate) dropped_type: Option<u16>,
    /// Whether dropping a message also closes its connection.
    pub(crate) closes: bool,
}

/// The server state that the state machine requires. The driver updates it before every other input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Facts {
    /// The wall-clock time.
    pub unix: Millis,
    /// The replication history, and the end of the replication log.
    pub position: Position,
    /// When the replication link last received data or, if it is down, when it went down; `None` if it has not been up.
    pub silence: Option<Millis>,
    /// Whether the server must not be promoted automatically.
    pub is_unfit: bool,
    /// Whether this replica has synced with its assigned primary and is replicating from it.
    pub is_synced: bool,
    /// Whether the replication link is currently up.
    pub is_linked: bool,
    /// Whether the server refuses a full sync, because the assigned primary has lost data that it has.
    pub has_primary_lost_data: bool,
    /// The server replicates the stream of a lossless shard, and is not one of its voters.
    pub is_non_voter: bool,
    /// Whether writes are paused because of [`crate::DesiredRole::holds_writes`]. If so, the offset is final.
    pub is_paused: bool,
}

/// Key counts that the state machine queries while it runs a command.
pub trait KeyCounts {
    /// Returns the number of keys in `slot`.
    fn count(&self, slot: u16) -> usize;
    /// Returns the number of keys in `slot`, including those staged by an import that has not completed.
    fn count_all(&self, slot: u16) -> usize {
        self.count(slot)
    }
    /// Returns whether there are no keys at all.
    fn is_empty(&self) -> bool;
}
