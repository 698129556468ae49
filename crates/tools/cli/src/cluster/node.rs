//! A reachable cluster node: its own CLUSTER NODES entry and the connection to it.
//!
//! A connection that was closed to save descriptors, or after a failure, is opened again for the next request.

use super::dialer::Dialer;
use client::lossless::Status;
use client::member::Member;
use client::slots::Slots;
use client::{Client, ClientError};
use resp::Value;
use std::fmt::{self, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// The failure of a request to a node.
#[derive(Debug, Error)]
pub(super) enum NodeError {
    /// The node returned an error reply.
    #[error("{0}")]
    Reply(String),
    /// The connection failed.
    #[error(transparent)]
    Connection(#[from] ClientError),
}

/// A message about a failure, by the stream on which redis-cli prints it. Worker threads return it, so that the output has
/// the order of the nodes.
#[derive(Debug)]
pub(super) enum Failure {
    Stdout(String),
    Stderr(String),
}

impl Failure {
    /// Describes a failed request to the node at `host` and `port`.
    pub(super) fn of(host: &str, port: u16, node_error: &NodeError) -> Failure {
        match node_error {
            NodeError::Reply(text) => {
                Failure::Stdout(format!("Node {host}:{port} replied with error:\n{text}"))
            }
            NodeError::Connection(ClientError::Connect { source, .. }) => {
                Failure::unreachable(host, port, &base::reason(source))
            }
            NodeError::Connection(ClientError::TimedOut) => {
                Failure::unreachable(host, port, "timed out waiting for a reply")
            }
            NodeError::Connection(error) => Failure::Stdout(format!("Node {host}:{port}: {error}")),
        }
    }

    pub(super) fn unreachable(host: &str, port: u16, reason: &str) -> Failure {
        Failure::Stderr(format!("Could not connect to Redis at {host}:{port}: {reason}"))
    }
}

pub(super) struct Node {
    /// The host as specified by the user or reported by the first node.
    host: String,
    port: u16,
    pub(super) member: Member,
    /// The number of replicas of this node.
    pub(super) replicas: usize,
    dialer: Arc<Dialer>,
    client: Option<Client>,
    /// The address that the first connection has reached.
    peer: Option<IpAddr>,
    /// The timeout for replies. Most requests have none, because they take as long as the data requires.
    timeout: Option<Duration>,
    /// Whether the node supports multiple databases. `None` until first needed.
    has_databases: Option<bool>,
    /// The database selected on the connection.
    db: u32,
}

/// Formats the address as in redis-cli's output, which scripts parse.
impl fmt::Display for Node {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.host, self.port)
    }
}

impl Node {
    /// Connects to a node and authenticates.
    pub(super) fn connect(dialer: &Arc<Dialer>, host: &str, port: u16) -> Result<Node, Failure> {
        let client = dialer.connect(host, port).map_err(|error| Failure::of(host, port, &error))?;
        Ok(Node {
            host: host.to_owned(),
            port,
            member: Member::default(),
            replicas: 0,
            dialer: Arc::clone(dialer),
            peer: client.peer().ok().map(|peer| peer.ip()),
            client: Some(client),
            timeout: None,
            has_databases: None,
            db: 0,
        })
    }

    /// Closes the connection until the next request.
    pub(super) fn disconnect(&mut self) {
        self.client = None;
    }

    /// Describes a failed request to this node.
    pub(super) fn failure(&self, node_error: &NodeError) -> Failure {
        Failure::of(&self.host, self.port, node_error)
    }

    /// Runs `task` on the connection. A failure closes it, because a late reply would be taken for the next one.
    fn exchange<T>(
        &mut self,
        task: impl FnOnce(&mut Client) -> Result<T, ClientError>,
    ) -> Result<T, NodeError> {
        let is_new = self.client.is_none();
        let mut client =
            self.client.take().map_or_else(|| self.dialer.connect(&self.host, self.port), Ok)?;
        client.set_timeout(self.timeout)?;
        if is_new && self.db != 0 {
            checked(client.call(&["SELECT", &self.db.to_string()])?)?;
        }
        let result = task(&mut client)?;
        self.client = Some(client);
        Ok(result)
    }

    /// Sends a request and waits for its reply.
    pub(super) fn query<A: AsRef<[u8]>>(&mut self, request: &[A]) -> Result<Value, NodeError> {
        checked(self.exchange(|client| client.call(request))?)
    }

    /// Like [`Node::query`], with a timeout, for a request that a working node replies to at once.
    pub(super) fn inspect(&mut self, request: &[&str]) -> Result<Value, NodeError> {
        self.timeout = Some(self.dialer.reply_timeout());
        let reply = self.query(request);
        self.timeout = None;
        reply
    }

    /// Pipelines requests and returns their replies, including error replies. Fails only if the connection fails.
    pub(super) fn query_all<A: AsRef<[u8]>>(
        &mut self,
        requests: &[Vec<A>],
    ) -> Result<Vec<Value>, NodeError> {
        self.exchange(|client| {
            let mut replies = Vec::with_capacity(requests.len());
            for some in requests.chunks(REQUESTS_AT_ONCE) {
                for request in some {
                    client.send(request)?;
                }
                for _ in some {
                    replies.push(client.receive()?);
                }
            }
            Ok(replies)
        })
    }

    /// Returns the host at which other nodes reach this node: its address in the cluster or, failing that, the peer
    /// address of the connection.
    pub(super) fn host_for_others(&self) -> String {
        if !self.member.host.is_empty() {
            return self.member.host.clone();
        }
        self.peer.map_or(self.host.clone(), |ip| ip.to_string())
    }

    /// Like [`Node::host_for_others`], for CLUSTER MEET, which accepts no host name.
    pub(super) fn ip_for_others(&self) -> String {
        let host = self.host_for_others();
        if host.parse::<IpAddr>().is_ok() {
            return host;
        }
        let found = client::resolve(&host, self.port);
        let resolved: Vec<IpAddr> = found.into_iter().flatten().map(|at| at.ip()).collect();
        // The node may not listen on every address of its name, and the name may only resolve inside the cluster.
        let connected = self.peer;
        let proven = connected.filter(|ip| resolved.contains(ip));
        proven.or(resolved.first().copied()).or(connected).map_or(host, |ip| ip.to_string())
    }

    pub(super) fn host(&self) -> &str {
        &self.host
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn db(&self) -> u32 {
        self.db
    }

    /// Returns the status of a node that is in lossless mode. A node that cannot be queried fails a later request.
    pub(super) fn lossless(&mut self) -> Option<Status> {
        Status::parse(&self.query(&["INFO", "lossless"]).ok()?.as_text()?)
    }

    pub(super) fn is_replica(&self) -> bool {
        self.member.is_replica()
    }

    /// Returns the databases that may contain keys.
    pub(super) fn databases(&mut self) -> Result<Vec<u32>, NodeError> {
        // CONFIG may be forbidden, and Redis has no such setting.
        if self.has_databases.is_none() {
            self.has_databases = Some(match self.select(1) {
                Err(NodeError::Reply(_)) => false,
                chosen => chosen.and_then(|()| self.select(0)).map(|()| true)?,
            });
        }
        if self.has_databases == Some(false) {
            return Ok(vec![0]);
        }
        let keyspace = self.query(&["INFO", "keyspace"])?;
        let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse().ok();
        Ok(keyspace.as_text().unwrap_or_default().lines().filter_map(number).collect())
    }

    /// Selects database `db` for subsequent requests.
    pub(super) fn select(&mut self, db: u32) -> Result<(), NodeError> {
        if self.db != db {
            self.query(&["SELECT", &db.to_string()])?;
            self.db = db;
        }
        Ok(())
    }

    /// Runs `requests` in each database and sums the integer replies of each request.
    fn totals(&mut self, requests: &[Vec<String>]) -> Result<Vec<i64>, NodeError> {
        let mut totals = vec![0; requests.len()];
        for db in self.databases()? {
            self.select(db)?;
            for (sum, reply) in totals.iter_mut().zip(self.query_all(requests)?) {
                *sum += checked(reply)?.as_integer().unwrap_or(0);
            }
        }
        self.select(0)?;
        Ok(totals)
    }

    /// Returns the number of keys in each of `slots`.
    pub(super) fn count_keys(&mut self, slots: &[u16]) -> Result<Vec<i64>, NodeError> {
        let request = |slot: &u16| {
            ["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()].map(str::to_owned).to_vec()
        };
        self.totals(&slots.iter().map(request).collect::<Vec<_>>())
    }

    /// Returns those of `slots` that have keys.
    pub(super) fn slots_with_keys(&mut self, slots: &[u16]) -> Result<Slots, NodeError> {
        let mut stored = Slots::default();
        for some in slots.chunks(REQUESTS_AT_ONCE) {
            let counts = some.iter().zip(self.count_keys(some)?);
            counts.filter(|(_, count)| *count > 0).for_each(|(slot, _)| stored.insert(*slot));
        }
        Ok(stored)
    }

    /// Returns the total number of keys.
    pub(super) fn count_all_keys(&mut self) -> Result<i64, NodeError> {
        if self.lossless().is_some_and(|status| status.outage().is_some()) {
            // The node rejects DBSIZE.
            let reply = self.query(&["INFO", "keyspace"])?;
            let keys =
                |line: &str| line.split_once(":keys=")?.1.split(',').next()?.parse::<i64>().ok();
            return Ok(reply.as_text().unwrap_or_default().lines().filter_map(keys).sum());
        }
        Ok(self.totals(&[vec!["DBSIZE".to_owned()]])?.iter().sum())
    }

    /// Formats the node for `check`, with each line prefixed by `indent`.
    pub(super) fn description(&self, indent: &str) -> String {
        let Member { id, slots, flags, primary, .. } = &self.member;
        let role = if self.is_replica() { 'S' } else { 'M' };
        let flags: Vec<&str> =
            flags.iter().map(String::as_str).filter(|flag| *flag != "myself").collect();
        let mut text = format!(
            "{indent}{role}: {id} {self}\n{indent}   slots:{slots} ({} slots) {}",
            slots.len(),
            flags.join(",")
        );
        if let Some(primary) = primary {
            let _ = write!(text, "\n{indent}   replicates {primary}");
        } else if self.replicas > 0 {
            let _ = write!(text, "\n{indent}   {} additional replica(s)", self.replicas);
        }
        text
    }
}

/// The maximum number of pipelined requests. Their replies are short.
const REQUESTS_AT_ONCE: usize = 1000;

/// Converts an error reply to an error.
fn checked(reply: Value) -> Result<Value, NodeError> {
    match reply.as_error() {
        Some(text) => Err(NodeError::Reply(text.into_owned())),
        None => Ok(reply),
    }
}
