//! What the user has set, and what the server tells of itself.

use base::Millis;

/// Nodes look at each other ten times a second: a shorter node timeout than this is taken for it.
pub(crate) const NODE_TIMEOUT_MIN: Millis = Millis(500);

/// What CLUSTER answers and redirections name as the endpoint of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointKind {
    /// Its address.
    #[default]
    Ip,
    /// Its host name.
    HostName,
    /// Nothing: the client is to use the address by which it came.
    Unknown,
}

/// What this node tells others of itself. What is empty or 0 is found out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announced {
    /// Its address.
    pub ip: String,
    /// Its port for clients.
    pub port: u16,
    /// Its port for the other kind of clients: those without TLS if the bus is encrypted, else those with it.
    pub other_port: u16,
    /// The port of its bus.
    pub bus_port: u16,
    /// Its host name.
    pub host_name: String,
    /// The name by which people know it.
    pub human_name: String,
    /// The addresses for clients who come by IPv4, and by IPv6.
    pub client_ips: [String; 2],
    /// The ports for clients without TLS, and with it, if they are not those that other nodes use.
    pub client_ports: [u16; 2],
}

/// The settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is one independent switch")]
pub struct Settings {
    /// After such a silence a node is suspect.
    pub node_timeout: Millis,
    /// How often a random node is pinged.
    pub ping_interval: Millis,
    /// For how long gossip does not bring back a node that was forgotten.
    pub forgets_for: Millis,
    /// How long a failover by order may take.
    pub handover_timeout: Millis,
    /// How old the data of a candidate may be, in node timeouts; 0 is any age.
    pub validity_factor: u64,
    /// How often a primary pings its replicas.
    pub replica_ping_period: Millis,
    /// This replica never takes its primary's place by itself.
    pub no_failover: bool,
    /// How many working replicas a primary keeps when others need one.
    pub migration_barrier: usize,
    /// Replicas may move to primaries without one.
    pub replicas_may_move: bool,
    /// Nothing is served while a slot has no owner that works.
    pub needs_all_slots: bool,
    /// Unsent bytes at which a link is closed; 0 is no limit.
    pub link_bytes_max: usize,
    /// How many transfers of slots are remembered.
    pub transfers_known_max: usize,
    /// Of how many in a hundred of the other nodes a greeting tells.
    pub gossip_percent: usize,
    /// Clients can choose among several databases.
    pub has_databases: bool,
    /// What clients are told as the endpoint of a node.
    pub endpoint: EndpointKind,
    /// The bus is encrypted: the first port that nodes tell is that for encrypted connections, too.
    pub is_encrypted: bool,
    /// So are connections of replicas.
    pub follows_encrypted: bool,
    /// What this node tells of itself.
    pub announced: Announced,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            node_timeout: Millis(15_000),
            ping_interval: Millis(1_000),
            forgets_for: Millis(60_000),
            handover_timeout: Millis(5_000),
            validity_factor: 10,
            replica_ping_period: Millis(10_000),
            no_failover: false,
            migration_barrier: 1,
            replicas_may_move: true,
            needs_all_slots: true,
            link_bytes_max: 0,
            transfers_known_max: 1_000,
            gossip_percent: 10,
            has_databases: false,
            endpoint: EndpointKind::Ip,
            is_encrypted: false,
            follows_encrypted: false,
            announced: Announced::default(),
        }
    }
}

/// What a test wants to go wrong.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Faults {
    /// Messages of that kind are not heard.
    pub(crate) deaf_to: Option<u16>,
    /// The connection ends on which one of them arrives.
    pub(crate) closes: bool,
}

/// What the machine has to know of the server. The driver tells it anew before whatever else it tells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The time of the wall clock.
    pub unix: Millis,
    /// The end of the log: what was written, or followed of the primary's.
    pub offset: u64,
    /// Since when nothing has come from the primary; `None` if its data were never had.
    pub silence: Option<Millis>,
    /// Whether a replica has all data of the primary that it is to follow, and gets what is written there.
    pub is_synced: bool,
    /// Whether that reaches it now.
    pub is_linked: bool,
    /// Whether writes stand still because [`crate::Duty::holds_writes`] wants it: `offset` is the last one then.
    pub is_paused: bool,
}

/// What the machine asks about keys while it answers a command.
pub trait KeyCounts {
    /// How many there are in `slot`.
    fn count(&self, slot: u16) -> usize;
    /// How many there are in `slot`, with those that came with it while it is another node's.
    fn count_all(&self, slot: u16) -> usize {
        self.count(slot)
    }
    /// Whether there is none at all.
    fn is_empty(&self) -> bool;
}
