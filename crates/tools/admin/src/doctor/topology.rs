//! The observed state of a group or cluster, which is the only input of the rules.

use crate::doctor::checks::Check;
use crate::doctor::info_reply::InfoReply;
use crate::doctor::logins::RejectedLogins;
use base::HostPort;
use client::info;
use client::lossless::Status;
use client::member::Member;
use client::replication::{self, ReplicaRow};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

/// The state reported by each reachable node, and the nodes that could not be queried.
#[derive(Clone, Debug, Default)]
pub(crate) struct Topology {
    pub(crate) servers: Vec<Server>,
    pub(crate) sentinels: Vec<Sentinel>,
    pub(crate) failed: Vec<FailedNode>,
    /// The sentinels that have announced themselves on a server.
    pub(crate) announced: Vec<HostPort>,
    pub(crate) checks: Vec<Check>,
}

/// A reachable server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Server {
    /// The addresses at which the server was found. The first is used in reports.
    pub(crate) addresses: Vec<HostPort>,
    /// All sections of INFO.
    pub(crate) info: InfoReply,
    /// The reply to CONFIG GET, or empty if the command is not permitted.
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) slow: Vec<SlowLogEntry>,
    /// The reply to CLUSTER NODES.
    pub(crate) members: Vec<Arc<Member>>,
    /// Whether CLUSTER INFO reports `cluster_state:fail`.
    pub(crate) is_cluster_down: bool,
    /// The number of sentinels connected to the server.
    pub(crate) sentinels: usize,
    /// The users that they have logged in as.
    pub(crate) sentinel_users: BTreeSet<String>,
    pub(crate) rejected_logins: RejectedLogins,
    /// Whether a connected client has sent CLIENT IMPORT-SOURCE ON.
    pub(crate) has_import_source: bool,
    /// The write rate of a primary, in bytes per second.
    pub(crate) write_rate: u64,
    /// The queries that failed, each with its error.
    pub(crate) rejections: Vec<String>,
}

/// An entry of the slow log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SlowLogEntry {
    /// The command name in lowercase.
    pub(crate) command: String,
    pub(crate) micros: u64,
    /// The Unix time of the entry, by the clock of the server.
    pub(crate) time_s: u64,
    /// The address of the client.
    pub(crate) client: String,
}

/// A reachable sentinel.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sentinel {
    pub(crate) addresses: Vec<HostPort>,
    pub(crate) run_id: String,
    pub(crate) groups: Vec<MonitoredGroup>,
    /// The users of other sentinels that may not ask this one for its vote.
    pub(crate) users_without_votes: Vec<String>,
    /// The queries that failed, each with its error.
    pub(crate) rejections: Vec<String>,
}

/// A group as reported by a sentinel.
#[derive(Clone, Debug, Default)]
pub(crate) struct MonitoredGroup {
    pub(crate) name: String,
    pub(crate) primary: Option<HostPort>,
    /// The primary's flags, such as `master,o_down`.
    pub(crate) flags: String,
    pub(crate) epoch: u64,
    pub(crate) quorum: u64,
    pub(crate) replicas: Vec<HostPort>,
    /// The other sentinels.
    pub(crate) sentinels: Vec<HostPort>,
    /// The servers that have not replied to the sentinel for a while, each with that time in milliseconds.
    pub(crate) silent: Vec<(HostPort, u64)>,
    /// The error from SENTINEL CKQUORUM, if a failover cannot be authorized.
    pub(crate) quorum_error: Option<String>,
}

/// A known node that could not be queried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedNode {
    pub(crate) at: HostPort,
    pub(crate) cause: FailureCause,
}

/// The reason why a node could not be queried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FailureCause {
    /// The connection was refused.
    Refused,
    /// The connection failed for another reason.
    Unreachable(String),
    /// The node accepts connections but does not reply.
    Timeout,
    /// The node is blocked by a script.
    Busy,
    /// The node returned this error, such as NOAUTH.
    Rejected(String),
    /// The port is an endpoint; holds the message that names the port of its node.
    Endpoint(String),
    /// The port accepts connections and closes them without a reply; holds the client's error.
    Dropped(String),
    /// The TLS options do not match the port.
    Tls(TlsProblem),
}

/// How the TLS options differ from what a port requires. Strings hold the client's error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TlsProblem {
    /// The port uses TLS and the client does not.
    Required,
    /// The client uses TLS and the port does not.
    NotEnabled,
    /// Both use TLS, and the handshake failed.
    Handshake(String),
    /// The server closed the connection after a handshake without a client certificate.
    NoCertificate(String),
    /// The server sent an alert after a handshake with a client certificate.
    CertificateRejected(String),
}

impl Server {
    /// Returns the address used in reports.
    pub(crate) fn at(&self) -> &HostPort {
        &self.addresses[0]
    }

    /// Returns an INFO field, or an empty string if it is missing.
    pub(crate) fn text(&self, field: &str) -> &str {
        self.info.field(field).unwrap_or_default()
    }

    /// Returns a numeric INFO field, or 0 if it is missing.
    pub(crate) fn number(&self, field: &str) -> u64 {
        self.text(field).parse().unwrap_or(0)
    }

    /// Returns the memory that counts towards `maxmemory`, which excludes replication and AOF buffers.
    pub(crate) fn counted_memory(&self) -> u64 {
        self.number("used_memory").saturating_sub(self.number("mem_not_counted_for_evict"))
    }

    /// Returns the sum of `keys` or `expires` over all databases.
    pub(crate) fn keyspace(&self, field: &str) -> u64 {
        let count = |(_, row)| client::info::column(row, field)?.parse::<u64>().ok();
        client::info::rows(&self.info, "db").filter_map(count).sum()
    }

    /// Returns a setting, or an empty string if it could not be read.
    pub(crate) fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }

    pub(crate) fn is_primary(&self) -> bool {
        info::standard_role(self.text("role")) == "master"
    }

    pub(crate) fn is_cluster_node(&self) -> bool {
        self.text("cluster_enabled") == "1"
    }

    /// Returns the address of this server's primary.
    pub(crate) fn primary(&self) -> Option<HostPort> {
        // A voter without a primary reports port 0.
        let port = self.text("master_port").parse().ok().filter(|port| *port != 0)?;
        Some(HostPort::new(self.text("master_host"), port))
    }

    /// Returns the server in another region from which this standby primary replicates.
    pub(crate) fn standby_source(&self) -> Option<HostPort> {
        address(self.text("standby_source")).filter(|_| self.text("standby_mode") == "passive")
    }

    /// Returns the standby primaries of other regions that replicate from this server.
    pub(crate) fn standbys(&self) -> Vec<HostPort> {
        let rows = self.info.lines().filter(|line| line.starts_with("standby"));
        rows.filter_map(|row| address(row.split_once(":addr=")?.1.split(',').next()?)).collect()
    }

    /// Returns the number of seconds for which the link has been down, or `None` if it is up or has never been.
    pub(crate) fn link_down_s(&self) -> Option<u64> {
        self.text("master_link_down_since_seconds").parse().ok()
    }

    /// Returns the status of a server that is in lossless mode.
    pub(crate) fn lossless(&self) -> Option<Status> {
        self.info.lossless().cloned()
    }

    /// Returns the connected replicas.
    pub(crate) fn replicas(&self) -> Vec<ReplicaRow> {
        replication::replicas(&self.info).collect()
    }

    /// Returns whether a failover may promote this replica.
    pub(crate) fn is_promotable(&self) -> bool {
        if self.is_cluster_node() {
            self.setting("cluster-replica-no-failover") != "yes"
        } else {
            self.text("slave_priority") != "0"
        }
    }
}

/// Parses `HOST:PORT`, where an IPv6 address may be in brackets.
fn address(text: &str) -> Option<HostPort> {
    let (host, port) = text.rsplit_once(':')?;
    Some(HostPort::new(host.trim_matches(['[', ']']), port.parse().ok()?))
}

impl MonitoredGroup {
    /// Returns whether `server` is the primary or a replica of this group.
    pub(crate) fn lists(&self, server: &Server) -> bool {
        self.primary.iter().chain(&self.replicas).any(|at| server.addresses.contains(at))
    }
}

impl FailedNode {
    /// Returns whether another query would probably wait for a timeout.
    pub(crate) fn is_unresponsive(&self) -> bool {
        matches!(self.cause, FailureCause::Timeout | FailureCause::Unreachable(_))
    }
}

impl Sentinel {
    /// Returns the address used in reports.
    pub(crate) fn at(&self) -> &HostPort {
        &self.addresses[0]
    }
}

impl Topology {
    /// Returns the reachable server at `at`.
    pub(crate) fn server(&self, at: &HostPort) -> Option<&Server> {
        self.servers.iter().find(|server| server.addresses.contains(at))
    }

    /// Returns the node at `at` if it could not be queried.
    pub(crate) fn failed(&self, at: &HostPort) -> Option<&FailedNode> {
        self.failed.iter().find(|failed| failed.at == *at)
    }

    /// Returns whether a sentinel has announced itself at `at`, or another one lists it there.
    pub(crate) fn has_sentinel(&self, at: &HostPort) -> bool {
        let mut groups = self.sentinels.iter().flat_map(|sentinel| &sentinel.groups);
        self.announced.contains(at) || groups.any(|group| group.sentinels.contains(at))
    }

    /// Returns the entries of all CLUSTER NODES replies. An entry that several replies share is returned once.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        let mut seen = HashSet::new();
        let all = self.servers.iter().flat_map(|server| &server.members);
        all.filter(move |member| seen.insert(Arc::as_ptr(member))).map(Arc::as_ref)
    }

    /// Returns the reachable primaries.
    pub(crate) fn primaries(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(|server| server.is_primary())
    }

    /// Returns the reachable servers that report `primary` as their primary.
    pub(crate) fn replicas_of(&self, primary: &Server) -> Vec<&Server> {
        let follows = |server: &&Server| {
            server.primary().is_some_and(|followed| primary.addresses.contains(&followed))
        };
        self.servers.iter().filter(follows).collect()
    }

    /// Returns `server`, its primary, the primary of that one, and so on, as far as they are reachable and distinct.
    pub(crate) fn upstream<'s>(&'s self, server: &'s Server) -> Vec<&'s Server> {
        let mut chain = vec![server];
        while let Some(next) = chain.last().and_then(|last| self.primary_of(last))
            && chain.iter().all(|known| known.at() != next.at())
        {
            chain.push(next);
        }
        chain
    }

    fn primary_of(&self, server: &Server) -> Option<&Server> {
        self.server(&server.primary().filter(|_| !server.is_primary())?)
    }

    /// Returns whether the chain of primaries of `server` never ends.
    pub(crate) fn replicates_from_cycle(&self, server: &Server) -> bool {
        self.upstream(server).last().is_some_and(|last| self.primary_of(last).is_some())
    }

    /// Returns each set of servers that replicate from each other, starting at its lowest address.
    pub(crate) fn cycles(&self) -> Vec<Vec<&Server>> {
        let is_cycle = |chain: &Vec<&Server>| {
            let next = chain.last().and_then(|last| self.primary_of(last));
            next.map(Server::at) == chain.iter().map(|server| server.at()).min()
                && next.map(Server::at) == chain.first().map(|server| server.at())
        };
        self.servers.iter().map(|server| self.upstream(server)).filter(is_cycle).collect()
    }

    /// Returns each monitored group by name, with every sentinel's view of it.
    pub(crate) fn groups(&self) -> BTreeMap<&str, Vec<(&Sentinel, &MonitoredGroup)>> {
        let mut groups: BTreeMap<&str, Vec<(&Sentinel, &MonitoredGroup)>> = BTreeMap::new();
        for sentinel in &self.sentinels {
            for group in &sentinel.groups {
                groups.entry(&group.name).or_default().push((sentinel, group));
            }
        }
        groups
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn at(port: u16) -> HostPort {
        HostPort::new("10.0.0.1", port)
    }

    /// Parses a reply to CLUSTER NODES.
    pub(crate) fn view(text: &str) -> Vec<Arc<Member>> {
        client::member::MemberCache::default().read(text).unwrap()
    }

    /// Returns a primary at `port` with replicas at the given ports. `fields` overrides the default INFO fields.
    pub(crate) fn primary(port: u16, fields: &str, replicas: &[u16]) -> Server {
        let mut info =
            format!("{fields}\r\nrole:master\r\nconnected_slaves:{}\r\n", replicas.len());
        for (index, replica) in replicas.iter().enumerate() {
            let row =
                format!("slave{index}:ip=10.0.0.1,port={replica},state=online,offset=1,lag=0\r\n");
            info.push_str(&row);
        }
        Server { addresses: vec![at(port)], info: info.into(), ..Server::default() }
    }

    /// Returns a replica of the primary at port `of`.
    pub(crate) fn replica(port: u16, fields: &str, of: u16) -> Server {
        let own = "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_link_status:up\r\n";
        let info = format!("{fields}\r\n{own}master_port:{of}\r\nslave_read_only:1\r\n");
        Server { addresses: vec![at(port)], info: info.into(), ..Server::default() }
    }

    /// Returns a primary at port 1 with replicas at ports 2 and 3.
    pub(crate) fn group() -> Topology {
        let servers = vec![primary(1, "", &[2, 3]), replica(2, "", 1), replica(3, "", 1)];
        Topology { servers, ..Topology::default() }
    }

    /// Returns the same group with sentinels at ports 11, 12 and 13.
    pub(crate) fn watched() -> Topology {
        let all = [11, 12, 13];
        let sentinels = all.map(|port| {
            let others = all.into_iter().filter(|other| *other != port).map(at).collect();
            let group = MonitoredGroup {
                name: "g".to_owned(),
                primary: Some(at(1)),
                flags: "master".to_owned(),
                quorum: 2,
                replicas: vec![at(2), at(3)],
                sentinels: others,
                ..MonitoredGroup::default()
            };
            Sentinel {
                addresses: vec![at(port)],
                run_id: port.to_string(),
                groups: vec![group],
                ..Sentinel::default()
            }
        });
        Topology { sentinels: sentinels.into(), ..group() }
    }

    #[test]
    fn replica_list_excludes_stream_readers() {
        let mut server = primary(1, "slave_priority:100", &[2, 3]);
        server.info.push_str("slave2:ip=10.0.0.1,port=0,state=online,offset=1,lag=0\r\n");
        let found: Vec<_> = server.replicas().into_iter().map(|replica| replica.address).collect();
        assert_eq!(found, [at(2), at(3)]);
        assert_eq!(group().replicas_of(&server).len(), 2);
    }
}
