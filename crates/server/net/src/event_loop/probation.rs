//! Connections beyond `maxclients` on a member of a lossless group, which must stay reachable for the other voters.
//!
//! Voters use the client port, and only their requests identify them. A few excess connections are therefore admitted
//! *on probation*. They may send the handshake of a voter, after which they leave the event loop. Any other request, or
//! a timeout, gets the usual error.

use super::LoopState;
use super::accept::FULL;
use crate::connection::Connection;
use base::Millis;
use resp::request::Arguments;

/// The number of connections on probation that the event loops share.
const CONNECTIONS_MAX: usize = 16;
/// The minimum share of an event loop.
const LOOP_CONNECTIONS_MIN: usize = 2;
/// The time allowed for the handshake.
const TIMEOUT: Millis = Millis(2_000);

/// Returns whether the request at `start` of the connection's input has one of these command names.
fn is_any(connection: &Connection, arguments: &Arguments, start: usize, names: &[&str]) -> bool {
    let name = arguments.get(connection.input.get(start..).unwrap_or_default(), 0);
    names.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(name.unwrap_or_default()))
}

/// Returns whether a connection on probation may execute the request at `start` of its input.
#[cold]
pub(super) fn admits(connection: &Connection, arguments: &Arguments, start: usize) -> bool {
    is_any(connection, arguments, start, &["auth", "lossless", "replconf", "psync", "sync"])
}

impl LoopState<'_> {
    /// Returns how many connections this event loop admits beyond `maxclients`.
    pub(super) fn probation_capacity(&self) -> usize {
        let share = (CONNECTIONS_MAX / self.active_loops()).max(LOOP_CONNECTIONS_MIN);
        if self.node.settings().lossless.get() { share } else { 0 }
    }

    pub(super) fn begin_probation(&mut self, connection: &mut Connection) {
        connection.is_on_probation = true;
        self.probation.push_back((connection.session.info.id, self.now + TIMEOUT));
        self.trim_probation();
    }

    /// Closes the connections that have timed out, and the oldest ones beyond the capacity, so that idle connections
    /// cannot keep a voter out.
    pub(super) fn trim_probation(&mut self) {
        self.probation.retain(|(id, _)| self.by_id.contains_key(id));
        while let Some(&(id, deadline)) = self.probation.front()
            && (deadline <= self.now || self.probation.len() > self.probation_capacity())
        {
            self.probation.pop_front();
            let Some(slot) = self.slot_of(id) else { continue };
            if let Some(connection) = self.slots[slot].as_ref().filter(|one| one.unsent() == 0) {
                // Best effort: the peer may be gone.
                let _ = connection.socket.write(FULL.as_bytes());
            }
            self.kill(slot);
        }
    }

    /// Rejects the request that has just been parsed at `start`. Returns true if there is nothing more to parse.
    #[cold]
    pub(super) fn reject_on_probation(&mut self, slot: usize, start: usize) -> bool {
        let Some(connection) = self.slots[slot].as_mut() else { return true };
        if self.batch.holds(slot) {
            // The earlier requests get their replies first.
            connection.parsed = start;
            return false;
        }
        // A replication link starts with a single PING, whose error a voter ignores.
        let is_last = connection.parsed == connection.input.len();
        connection.closing = !(is_last && is_any(connection, &self.arguments, start, &["ping"]));
        (connection.consumed, connection.parsed) = (connection.input.len(), connection.input.len());
        connection.output.extend_from_slice(FULL.as_bytes());
        self.mark_dirty(slot);
        true
    }
}
