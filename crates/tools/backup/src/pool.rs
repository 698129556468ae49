//! The connections for the periodic queries of a running backup, which all its threads share.
//!
//! Each shard needs a descriptor for its stream. Idle connections use only what the open file limit leaves beyond that, so a
//! limit of 1,024 suffices for 500 shards, at the cost of a new connection for most queries.

use base::lock::{Mutex, Rank};
use base::{HostPort, Millis, clock};
use client::{Client, ClientError, ConnectionConfig};
use resp::Value;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::VecDeque;
use std::sync::LazyLock;
use std::time::Duration;

/// The descriptors for the streams of 500 shards, the store and the queries in flight.
const RESERVED: u64 = 900;
/// The number of idle connections that any limit allows.
const IDLE_MIN: u64 = 16;
/// An idle connection is closed after this time, because its server may have left.
const IDLE_MAX: Millis = Millis(30_000);

/// The idle connections, oldest first, each with its server and the monotonic time of its last use.
static IDLE: Mutex<VecDeque<(HostPort, Millis, Client)>> = Mutex::new(Rank::Leaf, VecDeque::new());
/// The maximum number of idle connections. Its first use raises the soft limit of open files to the hard limit.
static CAPACITY: LazyLock<u64> = LazyLock::new(|| {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If this fails, the current limit applies.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX).saturating_sub(RESERVED).max(IDLE_MIN)
});

/// Sends a request to `server` and returns its reply, which may be an error reply.
pub(crate) fn call(
    connector: &ConnectionConfig,
    server: &HostPort,
    request: &[&str],
    timeout: Duration,
) -> Result<Value, ClientError> {
    let exchange = |mut client: Client| {
        client.set_timeout(Some(timeout))?;
        let reply = client.call(request)?;
        // A new connection logs in with the current password.
        if !reply.as_error().is_some_and(|text| text.starts_with("NOAUTH")) {
            put(server, client);
        }
        Ok(reply)
    };
    match take(server).map(exchange) {
        // The server may have closed an idle connection.
        None | Some(Err(ClientError::Closed)) => exchange(connector.connect(server, timeout)?),
        Some(result) => result,
    }
}

fn take(server: &HostPort) -> Option<Client> {
    let mut idle = IDLE.lock();
    let index = idle.iter().rposition(|(other, ..)| other == server)?;
    idle.remove(index).map(|(.., client)| client)
}

fn put(server: &HostPort, client: Client) {
    let now = clock::monotonic();
    let capacity = *CAPACITY;
    let mut idle = IDLE.lock();
    let expired = idle.pop_front_if(|(_, used, _)| now.since(*used) > IDLE_MAX);
    if (idle.len() as u64) < capacity {
        idle.push_back((server.clone(), now, client));
    }
    // Connections are closed without the lock.
    drop(idle);
    drop(expired);
}
