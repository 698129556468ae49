//! Finds the server to read the replication stream from: a replica if there is one, to spare the primary.
//!
//! A group is discovered through its servers. The servers of a cluster's shard are supplied by [`crate::cluster`].

use base::lock::{Mutex, Rank};
use base::{HostPort, Millis};
use client::{Client, ConnectionConfig, Group, info};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long a connection may take to be established, and a server to accept a request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long the log of a shard waits for the slot map to be recorded.
const MAP_WAIT_MAX: Millis = Millis(2_000);

/// The origin of a stream.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// A replication group, by the servers and sentinels that are known to belong to it.
    Group(Vec<HostPort>),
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
    /// The monotonic time as of which the slot map has been recorded; constant for a group.
    pub(crate) fn mapped(&self) -> Millis {
        match self {
            Source::Group(_) => Millis(0),
            Source::Shard(shard) => Millis(shard.mapped.load(Ordering::Acquire)),
        }
    }

    /// Returns the monotonic time up to which received data may be stored at `now`.
    pub(crate) fn released(&self, now: Millis) -> Millis {
        match self {
            Source::Group(_) => now,
            Source::Shard(_) => {
                self.mapped().clamp(Millis(now.0.saturating_sub(MAP_WAIT_MAX.0)), now)
            }
        }
    }

    /// An address for log messages.
    pub(crate) fn address(&self) -> HostPort {
        let last = match self {
            Source::Group(servers) => servers.last().cloned(),
            Source::Shard(shard) => shard.members.lock().servers.last().cloned(),
        };
        last.unwrap_or(HostPort::new("", 0))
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
            Source::Group(known) => {
                let (_, group) = first(known, |server| find_group(connector, server))?;
                // Backups are listed with port 0.
                let replicas = group.replicas.into_iter().filter(|replica| replica.port != 0);
                let servers: Vec<_> = replicas.chain([group.primary]).collect();
                // The address from the command line stays first: it may be a sentinel or a name that follows the group.
                known.truncate(1);
                known.extend_from_slice(&servers);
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

/// Finds the group of a server or sentinel. A user that may not run ROLE uses INFO instead.
pub(crate) fn find_group(connector: &ConnectionConfig, from: &HostPort) -> Result<Group, String> {
    let replication = |server: &HostPort| {
        let reply = connector.query(server, &["INFO", "replication"])?;
        Ok::<_, String>(reply.as_text().unwrap_or_default().into_owned())
    };
    match Group::find(connector, from, None) {
        Err(error) if error.is_forbidden() => {}
        result => return Ok(result?),
    }
    let address =
        |host: Option<&str>, port: Option<&str>| Some(HostPort::new(host?, port?.parse().ok()?));
    let text = replication(from)?;
    let primary = address(info::field(&text, "master_host"), info::field(&text, "master_port"));
    let text = primary.as_ref().map_or(Ok(text), replication)?;
    let replica = |line: &str| {
        let fields = line.strip_prefix("slave")?.split_once(':')?.1;
        let field = |name| fields.split(',').find_map(|field| field.strip_prefix(name));
        address(field("ip="), field("port="))
    };
    Ok(Group {
        primary: primary.unwrap_or(from.clone()),
        replicas: text.lines().filter_map(replica).collect(),
    })
}
