//! Connects running servers to a group or a cluster, and waits until all of them agree on it.
//!
//! When one node has executed a command, the others still have to receive the change through gossip, hello messages or
//! INFO. A test that continues earlier fails at random, so every builder ends with [`Topology::agree`].
//! Nodes are identified by their ports on 127.0.0.1, however they were started.

mod cluster;
mod sentinels;

use crate::failure::{During, Failure, Outcome, ensure};
use crate::node::{REPLY_MS, START_MS};
use crate::wait::retry;
use crate::wire::{ValueExt, Wire};
use client::tls::Connector;

/// The members of a replicated group or a cluster.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    /// The ports of each shard's servers, starting with its initial primary. A group is one shard.
    pub shards: Vec<Vec<u16>>,
    /// The ports of the sentinels that monitor the group.
    pub sentinels: Vec<u16>,
    /// Whether the servers form a cluster.
    pub is_cluster: bool,
    /// Whether the servers of each shard are voters.
    pub is_lossless: bool,
    /// The passwords of the servers and of the sentinels.
    pub passwords: Option<(String, String)>,
    /// The connector, if all ports use TLS.
    pub tls: Option<Connector>,
}

/// The reply of a server to INFO.
struct Info {
    port: u16,
    text: String,
}

impl Topology {
    /// Describes a group without sentinels.
    pub fn group(ports: impl IntoIterator<Item = u16>) -> Topology {
        Topology { shards: vec![ports.into_iter().collect()], ..Topology::default() }
    }

    /// Describes a cluster with one shard for each port. [`Topology::agree`] accepts any roles in it.
    pub fn cluster(ports: impl IntoIterator<Item = u16>) -> Topology {
        Topology::sharded(ports.into_iter().map(|port| vec![port]).collect())
    }

    /// Describes a cluster with the given shards.
    pub fn sharded(shards: Vec<Vec<u16>>) -> Topology {
        Topology { shards, is_cluster: true, ..Topology::default() }
    }

    /// Forms the topology from new servers, and waits until all agree. The shards of a cluster get equal shares of the
    /// slots. The replicas and sentinels of a group must already have the address of its primary.
    ///
    /// # Errors
    /// Returns an error if a server rejects a step or the nodes do not agree in time.
    pub fn form(&self) -> Outcome {
        if self.is_cluster {
            self.form_cluster()?;
        }
        if self.is_lossless {
            self.shards.iter().try_for_each(|shard| self.bootstrap(shard))?;
        }
        self.agree().map(drop)
    }

    /// Waits until all replicas are online, and all nodes and sentinels report the same roles and slots and no failure.
    /// Returns the port of the first primary.
    ///
    /// # Errors
    /// Returns the last disagreement on timeout.
    pub fn agree(&self) -> Outcome<u16> {
        retry("all nodes to agree", || {
            let primary = self.check_replication()?;
            if self.is_cluster {
                self.check_cluster()?;
            }
            self.sentinels.iter().try_for_each(|port| self.check_sentinel(*port, primary))?;
            Ok(primary)
        })
    }

    fn check_replication(&self) -> Outcome<u16> {
        let infos = self.ports().map(|port| self.info(port)).collect::<Outcome<Vec<_>>>()?;
        let (primaries, replicas): (Vec<_>, Vec<_>) =
            infos.iter().partition(|info| info.expect("role", "master").is_ok());
        let first = primaries.first().ok_or_else(|| Failure::new("no server is a primary"))?.port;
        let count = primaries.len();
        let accepts_any_roles = self.is_cluster && self.shards.iter().all(|shard| shard.len() == 1);
        ensure(accepts_any_roles || count == self.shards.len(), || {
            format!("{count} servers are primaries")
        })?;
        for replica in &replicas {
            replica.expect("master_link_status", "up")?;
            if !self.is_cluster {
                replica.expect("master_port", &first.to_string())?;
            }
        }
        let online = primaries.iter().flat_map(|info| info.text.matches("state=online")).count();
        ensure(online >= replicas.len(), || format!("only {online} replicas are online"))?;
        let voters = self.shards[0].len().to_string();
        for primary in primaries.iter().filter(|_| self.is_lossless) {
            primary.expect("lossless_state", "primary")?;
            primary.expect("lossless_has_quorum", "1")?;
            primary.expect("lossless_voters", &voters)?;
            primary.expect("lossless_voters_in_sync", &voters)?;
        }
        Ok(first)
    }

    /// Makes the servers of a shard its voters. A stalled disk can make the command fail, also after it took effect.
    fn bootstrap(&self, shard: &[u16]) -> Outcome {
        let mut command = vec!["LOSSLESS".to_owned(), "BOOTSTRAP".to_owned()];
        for &port in shard {
            command.push(format!("{}:{port}", self.host(port)?));
        }
        for &port in &shard[1..] {
            retry("a replica's link", || self.info(port)?.expect("master_link_status", "up"))?;
        }
        retry("LOSSLESS BOOTSTRAP", || {
            self.info(shard[0])?.expect("lossless_voters", &shard.len().to_string()).or_else(|_| {
                self.connect(shard[0], START_MS)?.pipeline(std::slice::from_ref(&command)).map(drop)
            })
        })
    }

    /// Returns the ports of all servers.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        self.shards.iter().flatten().copied()
    }

    /// Connects to a server or a sentinel, with the reply timeout `limit_ms`.
    ///
    /// # Errors
    /// Returns an error if the connection or the login fails.
    pub fn connect(&self, port: u16, limit_ms: u64) -> Outcome<Wire> {
        let is_sentinel = self.sentinels.contains(&port);
        let password = self
            .passwords
            .as_ref()
            .map(|(server, sentinel)| if is_sentinel { sentinel } else { server });
        Wire::open_over(port, limit_ms, password.map(String::as_str), self.tls.as_ref())
            .during(|| format!("port {port}"))
    }

    /// Sends one command to a server or a sentinel, over a new connection.
    ///
    /// # Errors
    /// Returns an error if the connection fails or the reply is an error.
    pub fn query(&self, port: u16, arguments: &[&str]) -> Outcome<resp::Value> {
        self.connect(port, START_MS)?.ok(arguments).during(|| format!("port {port}"))
    }

    fn info(&self, port: u16) -> Outcome<Info> {
        let reply = self.connect(port, REPLY_MS)?.ok(&["INFO", "replication", "lossless"]);
        Ok(Info { port, text: reply.during(|| format!("port {port}"))?.text() })
    }

    fn setting(&self, port: u16, name: &str) -> Outcome<String> {
        Ok(self.query(port, &["CONFIG", "GET", name])?.field(name))
    }

    /// Returns the address at which the other servers reach a server: the first one that it listens on.
    fn host(&self, port: u16) -> Outcome<String> {
        Ok(self.setting(port, "bind")?.split(' ').next().unwrap_or_default().to_owned())
    }
}

impl Info {
    fn expect(&self, name: &str, expected: &str) -> Outcome {
        let found = self.text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        ensure(found == Some(expected), || {
            format!("port {}: {name} is {found:?}, not {expected}", self.port)
        })
    }
}
