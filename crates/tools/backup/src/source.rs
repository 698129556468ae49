//! Finds the server to read the replication stream from: a replica if there is one, to spare the primary.
//!
//! A group is discovered through its servers. The servers of a cluster's shard are supplied by [`crate::cluster`].

mod roster;

use base::lock::{Mutex, Rank};
use base::thread::{OnPanic, require, spawn};
use base::{HostPort, Millis, clock};
use client::{Client, ConnectionConfig, Group, QueryError, info};
use resp::value::Value;
use roster::Roster;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

/// How long a connection may take to be established, and a server to accept a request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between two queries of a group's members.
const ROSTER_PERIOD: Duration = Duration::from_secs(2);
/// Absent servers are queried in one of this many rounds.
const ABSENT_ROUNDS: u32 = 10;
/// How long the log of a shard waits for the slot map to be recorded.
const MAP_WAIT_MAX: Millis = Millis(2_000);

/// The origin of a stream.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// A replication group. All connections share the roster, and each counts its own attempts.
    Group {
        roster: Arc<Mutex<Roster>>,
        attempts: usize,
    },
    Shard(Arc<Shard>),
}

/// A shard of a cluster.
#[derive(Debug)]
pub(crate) struct Shard {
    members: Mutex<Members>,
    /// The monotonic time as of which the slot map has been recorded.
    mapped: AtomicU64,
}

/// The servers of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Members {
    /// The replicas, then the primary.
    pub(crate) servers: Vec<HostPort>,
    pub(crate) replid: String,
}

impl Shard {
    pub(crate) fn new(members: Members) -> Shard {
        Shard { members: Mutex::new(Rank::Leaf, members), mapped: AtomicU64::new(0) }
    }

    /// Updates the members after the slot map has been recorded as of the monotonic time `time`.
    pub(crate) fn update(&self, members: Members, time: Millis) {
        *self.members.lock() = members;
        self.mapped.store(time.0, Ordering::Release);
    }
}

impl Source {
    /// Returns the group of the server or sentinel `seed`. A thread tracks its members while the source exists.
    pub(crate) fn group(connector: &ConnectionConfig, seed: HostPort) -> Source {
        let roster = Arc::new(Mutex::new(Rank::Leaf, Roster::new(seed)));
        let connector = connector.clone();
        let weak = Arc::downgrade(&roster);
        require(spawn("discovery", OnPanic::ExitProcess, move || track(&connector, &weak)));
        Source::Group { roster, attempts: 0 }
    }

    /// The monotonic time as of which the slot map has been recorded; constant for a group.
    pub(crate) fn mapped(&self) -> Millis {
        match self {
            Source::Group { .. } => Millis(0),
            Source::Shard(shard) => Millis(shard.mapped.load(Ordering::Acquire)),
        }
    }

    /// Returns the monotonic time up to which received data may be stored at `now`.
    pub(crate) fn released(&self, now: Millis) -> Millis {
        match self {
            Source::Group { .. } => now,
            Source::Shard(_) => {
                self.mapped().clamp(Millis(now.0.saturating_sub(MAP_WAIT_MAX.0)), now)
            }
        }
    }

    /// The last known address of the primary.
    pub(crate) fn address(&self) -> HostPort {
        let last = match self {
            Source::Group { roster, .. } => Some(roster.lock().primary()),
            Source::Shard(shard) => shard.members.lock().servers.last().cloned(),
        };
        last.unwrap_or(HostPort::new("", 0))
    }

    /// Connects to a server whose data can be backed up. A region that is catching up may have empty or stale data,
    /// which must not become the latest state in the store.
    pub(crate) fn connect_for_stream(
        &mut self,
        connector: &ConnectionConfig,
    ) -> Result<(HostPort, Client), String> {
        let (server, mut client) = self.connect(connector)?;
        let is_set = |reply: &Value, name: &str| {
            reply.as_text().is_some_and(|text| info::field(&text, name) == Some("1"))
        };
        let request = ["INFO", "region"];
        let primary = self.address();
        let mut reply = client.call(&request).map_err(|error| format!("{server}: {error}"))?;
        // Only the primary reports the state, but its replicas have the same data.
        if server != primary && is_set(&reply, "region_enabled") {
            reply = connector.query(&primary, &request).unwrap_or(reply);
        }
        if is_set(&reply, "region_catching_up") {
            return Err(format!("{primary} is catching up with the other regions"));
        }
        Ok((server, client))
    }

    /// Connects to the first suitable server. The error is that of the last one.
    pub(crate) fn connect(
        &mut self,
        connector: &ConnectionConfig,
    ) -> Result<(HostPort, Client), String> {
        let connect = |server: &HostPort| {
            connector.connect(server, TIMEOUT).map_err(|error| format!("{server}: {error}"))
        };
        match self {
            Source::Group { roster, attempts } => {
                let candidates = roster.lock().candidates(*attempts);
                *attempts = attempts.wrapping_add(1);
                let (_, group) =
                    first(&candidates, |server| Ok(Group::find(connector, server, None)?))?;
                let servers = servers_of(group);
                roster.lock().update(servers.clone());
                first(&servers, connect)
            }
            Source::Shard(shard) => {
                let Members { servers, replid } = shard.members.lock().clone();
                first(&servers, |server| {
                    let mut client = connect(server)?;
                    let reply = client
                        .call(&["INFO", "replication"])
                        .map_err(|error| format!("{server}: {error}"))?;
                    // A server that has moved to another shard has another replication ID.
                    let is_member = reply.as_text().is_some_and(|text| {
                        info::field(&text, "master_replid") == Some(&replid)
                            && info::field(&text, "master_link_status") != Some("down")
                    });
                    is_member
                        .then_some(client)
                        .ok_or_else(|| format!("{server} is not in sync with the shard's primary"))
                })
            }
        }
    }
}

/// Returns the replicas of `group`, and then its primary.
fn servers_of(group: Group) -> Vec<HostPort> {
    group.replicas.into_iter().chain([group.primary]).collect()
}

/// Updates `roster` until it is dropped, because replicas can join while the stream stays connected.
fn track(connector: &ConnectionConfig, roster: &Weak<Mutex<Roster>>) {
    for round in (0..ABSENT_ROUNDS).cycle() {
        thread::sleep(ROSTER_PERIOD);
        let Some(roster) = roster.upgrade() else { return };
        let servers = roster.lock().servers();
        let mut replies = servers.iter().rev().map(|server| {
            connector.query(server, &["INFO", "server"])?;
            Group::find(connector, server, None)
        });
        let group =
            match replies.find(|reply| reply.as_ref().err().is_none_or(QueryError::is_forbidden)) {
                Some(Ok(group)) => group,
                // Without INFO, each round would log a denial, so only new connections update the roster.
                Some(Err(_)) => return,
                // The stream's connection logs why no server is reachable.
                None => continue,
            };
        roster.lock().update(servers_of(group));
        let absent = if round == 0 { roster.lock().absent() } else { Vec::new() };
        for server in absent {
            let primary = Group::find(connector, &server, None).ok().map(|group| group.primary);
            roster.lock().observe(&server, primary.as_ref(), clock::monotonic());
        }
    }
}

/// The first of `servers` for which `attempt` succeeds.
fn first<T>(
    servers: &[HostPort],
    attempt: impl Fn(&HostPort) -> Result<T, String>,
) -> Result<(HostPort, T), String> {
    let mut reason = "no reachable node serves the shard".to_owned();
    for server in servers {
        match attempt(server) {
            Ok(result) => return Ok((server.clone(), result)),
            Err(error) => reason = error,
        }
    }
    Err(reason)
}
