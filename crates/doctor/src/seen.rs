//! What was seen of a group or a cluster. Every finding is computed from this alone.

use base::HostPort;
use std::collections::BTreeMap;
use wireclient::info;
use wireclient::member::Member;

/// What everybody has said, and who has said nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) servers: Vec<Server>,
    pub(crate) sentinels: Vec<Sentinel>,
    pub(crate) silent: Vec<Silent>,
}

/// A server that answers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Server {
    /// The addresses at which it was found; the first is the one to name it by.
    pub(crate) addresses: Vec<HostPort>,
    /// All sections of INFO.
    pub(crate) info: String,
    /// CONFIG GET; empty if we may not ask.
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) slow: Vec<Slow>,
    /// CLUSTER NODES.
    pub(crate) members: Vec<Member>,
    /// How many sentinels are connected to it.
    pub(crate) sentinels: usize,
    /// Bytes of changes in a second, of a primary.
    pub(crate) write_rate: u64,
}

/// A command that took long.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slow {
    /// Its name, in small letters.
    pub(crate) command: String,
    pub(crate) micros: u64,
    /// Who sent it.
    pub(crate) client: String,
}

/// A replica as its primary sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    pub(crate) at: HostPort,
    pub(crate) state: String,
}

/// A sentinel that answers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sentinel {
    pub(crate) addresses: Vec<HostPort>,
    pub(crate) run_id: String,
    pub(crate) groups: Vec<Watched>,
}

/// A group as a sentinel sees it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watched {
    pub(crate) name: String,
    pub(crate) primary: Option<HostPort>,
    /// Such as `master,o_down`.
    pub(crate) flags: String,
    pub(crate) epoch: u64,
    pub(crate) quorum: u64,
    pub(crate) replicas: Vec<HostPort>,
    /// The other sentinels.
    pub(crate) sentinels: Vec<HostPort>,
    /// Why no failover could be decided, as SENTINEL CKQUORUM says it.
    pub(crate) lacks_quorum: Option<String>,
}

/// Somebody that others know of and who tells us nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Silent {
    pub(crate) at: HostPort,
    pub(crate) why: Why,
}

/// Why somebody tells us nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Why {
    /// Nobody listens there.
    Refused,
    /// No connection comes about.
    Unreachable(String),
    /// It takes the connection and does not answer.
    Mute,
    /// It runs a script and nothing else.
    Busy,
    /// It answers, but not us.
    Closed(String),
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
    /// What it is called by.
    pub(crate) fn at(&self) -> &HostPort {
        &self.addresses[0]
    }

    /// A field of INFO; empty if it is not there.
    pub(crate) fn text(&self, field: &str) -> &str {
        info::field(&self.info, field).unwrap_or_default()
    }

    /// A number of INFO; 0 if it is not there.
    pub(crate) fn number(&self, field: &str) -> u64 {
        self.text(field).parse().unwrap_or(0)
    }

    /// The memory that counts towards `maxmemory`, which excludes replication and AOF buffers.
    pub(crate) fn counted_memory(&self) -> u64 {
        self.number("used_memory").saturating_sub(self.number("mem_not_counted_for_evict"))
    }

    /// The sum of `keys` or `expires` over all databases.
    pub(crate) fn keyspace(&self, field: &str) -> u64 {
        let databases =
            self.info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':'));
        let pairs =
            databases.flat_map(|(_, row)| row.split(',').filter_map(|pair| pair.split_once('=')));
        pairs
            .filter(|(name, _)| *name == field)
            .filter_map(|(_, count)| count.parse::<u64>().ok())
            .sum()
    }

    /// A setting; empty if we could not ask.
    pub(crate) fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.text("role") == "master"
    }

    pub(crate) fn is_of_cluster(&self) -> bool {
        self.text("cluster_enabled") == "1"
    }

    /// Whom it follows.
    pub(crate) fn primary(&self) -> Option<HostPort> {
        let port = self.text("master_port").parse().ok()?;
        Some(HostPort::new(self.text("master_host"), port))
    }

    /// Who follows it. One without a port is a program that reads the stream.
    pub(crate) fn replicas(&self) -> Vec<Replica> {
        let rows = self.info.lines().filter_map(|line| line.strip_prefix("slave"));
        let replica = |row: &str| {
            let (number, rest) = row.split_once(':')?;
            number.parse::<usize>().ok()?;
            let part = |name: &str| {
                rest.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
            };
            let port = part("port")?.parse().ok().filter(|port| *port != 0)?;
            let state = part("state")?.trim_end().to_owned();
            Some(Replica { at: HostPort::new(part("ip")?, port), state })
        };
        rows.filter_map(replica).collect()
    }
}

impl Sentinel {
    /// What it is called by.
    pub(crate) fn at(&self) -> &HostPort {
        &self.addresses[0]
    }
}

impl Seen {
    /// The server that answers at `at`.
    pub(crate) fn server(&self, at: &HostPort) -> Option<&Server> {
        self.servers.iter().find(|server| server.addresses.contains(at))
    }

    /// Who does not answer at `at`.
    pub(crate) fn silent(&self, at: &HostPort) -> Option<&Silent> {
        self.silent.iter().find(|silent| silent.at == *at)
    }

    /// Whether the sentinels know a sentinel at `at`.
    pub(crate) fn has_sentinel(&self, at: &HostPort) -> bool {
        let mut groups = self.sentinels.iter().flat_map(|sentinel| &sentinel.groups);
        groups.any(|group| group.sentinels.contains(at))
    }

    /// The primaries that answer.
    pub(crate) fn primaries(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(|server| server.is_primary())
    }

    /// Whoever answers and follows `primary`, by its own word.
    pub(crate) fn followers(&self, primary: &Server) -> Vec<&Server> {
        let follows = |server: &&Server| {
            server.primary().is_some_and(|followed| primary.addresses.contains(&followed))
        };
        self.servers.iter().filter(follows).collect()
    }

    /// Each group that sentinels watch, with what every one of them says of it.
    pub(crate) fn groups(&self) -> BTreeMap<&str, Vec<(&Sentinel, &Watched)>> {
        let mut groups: BTreeMap<&str, Vec<(&Sentinel, &Watched)>> = BTreeMap::new();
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

    /// A primary at `port`, with replicas there, and these fields of INFO before its own.
    pub(crate) fn primary(port: u16, fields: &str, replicas: &[u16]) -> Server {
        let mut info =
            format!("{fields}\r\nrole:master\r\nconnected_slaves:{}\r\n", replicas.len());
        for (index, replica) in replicas.iter().enumerate() {
            let row =
                format!("slave{index}:ip=10.0.0.1,port={replica},state=online,offset=1,lag=0\r\n");
            info.push_str(&row);
        }
        Server { addresses: vec![at(port)], info, ..Server::default() }
    }

    /// A replica of the one at `of`.
    pub(crate) fn replica(port: u16, fields: &str, of: u16) -> Server {
        let own = "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_link_status:up\r\n";
        let info = format!("{fields}\r\n{own}master_port:{of}\r\nslave_read_only:1\r\n");
        Server { addresses: vec![at(port)], info, ..Server::default() }
    }

    /// A primary at 1 with replicas at 2 and 3.
    pub(crate) fn group() -> Seen {
        let servers = vec![primary(1, "", &[2, 3]), replica(2, "", 1), replica(3, "", 1)];
        Seen { servers, ..Seen::default() }
    }

    /// The same with sentinels at 11, 12 and 13.
    pub(crate) fn watched() -> Seen {
        let all = [11, 12, 13];
        let sentinels = all.map(|port| {
            let others = all.into_iter().filter(|other| *other != port).map(at).collect();
            let group = Watched {
                name: "g".to_owned(),
                primary: Some(at(1)),
                flags: "master".to_owned(),
                quorum: 2,
                replicas: vec![at(2), at(3)],
                sentinels: others,
                ..Watched::default()
            };
            Sentinel { addresses: vec![at(port)], run_id: port.to_string(), groups: vec![group] }
        });
        Seen { sentinels: sentinels.into(), ..group() }
    }

    #[test]
    fn a_primary_names_its_replicas_and_no_program_that_reads_along() {
        let mut server = primary(1, "slave_priority:100", &[2, 3]);
        server.info.push_str("slave2:ip=10.0.0.1,port=0,state=online,offset=1,lag=0\r\n");
        let found: Vec<_> = server.replicas().into_iter().map(|replica| replica.at).collect();
        assert_eq!(found, [at(2), at(3)]);
        assert_eq!(group().followers(&server).len(), 2);
    }
}
