//! A node that can be asked: what it says of itself, and the connection to it.

use resp::Value;
use std::fmt::{self, Write};
use std::net::{IpAddr, ToSocketAddrs};
use thiserror::Error;
use wireclient::member::Member;
use wireclient::{Client, ClientError};

/// Why a node has not done what it was asked for.
#[derive(Debug, Error)]
pub(super) enum Refusal {
    /// It answered this error.
    #[error("{0}")]
    Reply(String),
    /// The connection to it failed.
    #[error(transparent)]
    Connection(#[from] ClientError),
}

pub(super) struct Node {
    /// How the user, or the first node, names its host.
    host: String,
    port: u16,
    pub(super) member: Member,
    /// How many replicas it has.
    pub(super) replicas: usize,
    client: Client,
    /// Whether it has several databases, once that was wanted.
    has_databases: Option<bool>,
    /// The one that the connection is in.
    db: u32,
}

/// The address, as lines that scripts read have it.
impl fmt::Display for Node {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.host, self.port)
    }
}

impl Node {
    pub(super) fn new(host: &str, port: u16, client: Client) -> Node {
        Node {
            host: host.to_owned(),
            port,
            member: Member::default(),
            replicas: 0,
            client,
            has_databases: None,
            db: 0,
        }
    }

    /// Sends a request and waits for its reply.
    pub(super) fn ask<A: AsRef<[u8]>>(&mut self, request: &[A]) -> Result<Value, Refusal> {
        self.send(request)?;
        self.receive()
    }

    /// Sends a request whose reply [`Node::receive`] gives.
    pub(super) fn send<A: AsRef<[u8]>>(&mut self, request: &[A]) -> Result<(), Refusal> {
        self.client.send(request)?;
        Ok(self.client.flush()?)
    }

    pub(super) fn receive(&mut self) -> Result<Value, Refusal> {
        checked(self.client.receive()?)
    }

    /// Sends many requests in one go. Only a failed connection is an error; error replies are among the replies.
    pub(super) fn ask_all<A: AsRef<[u8]>>(
        &mut self,
        requests: &[Vec<A>],
    ) -> Result<Vec<Value>, Refusal> {
        let mut replies = Vec::with_capacity(requests.len());
        for some in requests.chunks(REQUESTS_AT_ONCE) {
            for request in some {
                self.client.send(request)?;
            }
            for _ in some {
                replies.push(self.client.receive()?);
            }
        }
        Ok(replies)
    }

    /// Where other nodes reach it: as the cluster knows it, or as we did.
    pub(super) fn host_for_others(&self) -> String {
        if !self.member.host.is_empty() {
            return self.member.host.clone();
        }
        self.client.peer().map_or(self.host.clone(), |peer| peer.ip().to_string())
    }

    /// Like [`Node::host_for_others`], for CLUSTER MEET, which accepts no host name.
    pub(super) fn ip_for_others(&self) -> String {
        let host = self.host_for_others();
        if host.parse::<IpAddr>().is_ok() {
            return host;
        }
        let found = (host.as_str(), self.port).to_socket_addrs();
        let resolved: Vec<IpAddr> = found.into_iter().flatten().map(|at| at.ip()).collect();
        // The node may not listen on every address of its name, and the name may only resolve inside the cluster.
        let connected = self.client.peer().ok().map(|peer| peer.ip());
        let proven = connected.filter(|ip| resolved.contains(ip));
        proven.or(resolved.first().copied()).or(connected).map_or(host, |ip| ip.to_string())
    }

    /// The connection, for what is no request.
    pub(super) fn client(&mut self) -> &mut Client {
        &mut self.client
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

    pub(super) fn is_replica(&self) -> bool {
        self.member.is_replica()
    }

    /// The databases in which it may have keys.
    pub(super) fn databases(&mut self) -> Result<Vec<u32>, Refusal> {
        // CONFIG may be forbidden, and Redis has no such setting.
        if self.has_databases.is_none() {
            self.has_databases = Some(match self.select(1) {
                Err(Refusal::Reply(_)) => false,
                chosen => chosen.and_then(|()| self.select(0)).map(|()| true)?,
            });
        }
        if self.has_databases == Some(false) {
            return Ok(vec![0]);
        }
        let told = self.ask(&["INFO", "keyspace"])?;
        let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse().ok();
        Ok(told.as_text().unwrap_or_default().lines().filter_map(number).collect())
    }

    /// What is asked from here on concerns database `db`.
    pub(super) fn select(&mut self, db: u32) -> Result<(), Refusal> {
        if self.db != db {
            self.ask(&["SELECT", &db.to_string()])?;
            self.db = db;
        }
        Ok(())
    }

    /// The sums over its databases of the numbers that `requests` are answered with.
    fn sums(&mut self, requests: &[Vec<String>]) -> Result<Vec<i64>, Refusal> {
        let mut sums = vec![0; requests.len()];
        for db in self.databases()? {
            self.select(db)?;
            for (sum, reply) in sums.iter_mut().zip(self.ask_all(requests)?) {
                *sum += checked(reply)?.as_integer().unwrap_or(0);
            }
        }
        self.select(0)?;
        Ok(sums)
    }

    /// How many keys it has in each of `slots`.
    pub(super) fn count_keys(&mut self, slots: &[u16]) -> Result<Vec<i64>, Refusal> {
        let request = |slot: &u16| {
            ["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()].map(str::to_owned).to_vec()
        };
        self.sums(&slots.iter().map(request).collect::<Vec<_>>())
    }

    /// How many keys it has.
    pub(super) fn count_all_keys(&mut self) -> Result<i64, Refusal> {
        Ok(self.sums(&[vec!["DBSIZE".to_owned()]])?.iter().sum())
    }

    /// What `check` shows of it, each line after `indent`.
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

/// Requests that are under way at once; their replies are short.
const REQUESTS_AT_ONCE: usize = 1000;

/// An error reply as an error.
fn checked(reply: Value) -> Result<Value, Refusal> {
    match reply.as_error() {
        Some(text) => Err(Refusal::Reply(text.into_owned())),
        None => Ok(reply),
    }
}
