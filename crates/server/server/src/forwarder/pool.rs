//! Idle connections of the forwarder.

use super::handshake::{Access, Profile};
use super::link::Link;
use base::{Millis, clock};
use net::peer::Peer;
use std::collections::VecDeque;

/// Idle connections to all nodes together.
const IDLE_MAX: usize = 256;
/// A connection is not reused after this time, so that its login reflects the other node's current users.
const LIFETIME: Millis = Millis(60_000);
/// Idle time of a connection to the primary. It is short because Sentinel disconnects the clients of a node whose role changes,
/// and a write that is sent at that moment has an unknown outcome.
const PRIMARY_IDLE_TIMEOUT: Millis = Millis(50);

/// A connection with its login state.
pub(super) struct Connection {
    pub(super) link: Link,
    pub(super) profile: Profile,
    pub(super) access: Access,
    /// The other node has rejected the command that returns its replication offset.
    pub(super) hides_offset: bool,
    pub(super) opened_at: Millis,
}

/// Idle connections with their expiry times, least recently used first.
#[derive(Default)]
pub(super) struct Pool(VecDeque<(Millis, Connection)>);

impl Pool {
    /// Removes and returns a usable connection with `profile`.
    pub(super) fn take(&mut self, profile: &Profile) -> Option<Connection> {
        loop {
            let at = self.0.iter().rposition(|(_, idle)| idle.profile == *profile)?;
            let (expires_at, connection) = self.0.remove(at)?;
            if clock::monotonic() < expires_at && connection.link.is_clean() {
                return Some(connection);
            }
        }
    }

    /// Adds a connection whose state still matches its profile.
    pub(super) fn put(&mut self, connection: Connection) {
        let mut expires_at = connection.opened_at + LIFETIME;
        if connection.profile.peer == Peer::Primary {
            expires_at = expires_at.min(clock::monotonic() + PRIMARY_IDLE_TIMEOUT);
        }
        if self.0.len() >= IDLE_MAX {
            self.0.pop_front();
        }
        self.0.push_back((expires_at, connection));
    }

    /// Closes expired connections.
    pub(super) fn expire(&mut self, now: Millis) {
        self.0.retain(|(expires_at, _)| now < *expires_at);
    }
}
