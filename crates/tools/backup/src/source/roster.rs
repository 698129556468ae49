//! The addresses through which a replication group can be found after its primary has failed.
//!
//! A primary lists only its connected replicas. A server that is no longer listed may return and be promoted, so its address
//! is retained, unless it has evidently left the group: a backup must not switch to a replica that was detached on purpose.

use base::{HostPort, Millis};
use std::collections::VecDeque;

/// The number of absent servers that are retained.
const ABSENT_LEN_MAX: usize = 8;
/// A server has left the group if it has had another primary for this long, which exceeds the duration of a failover.
const DETACHED_MAX: Millis = Millis(60_000);

/// The known addresses of a group.
#[derive(Debug)]
pub(crate) struct Roster {
    /// The address from the command line, which may be a sentinel or a name that follows the group.
    seed: HostPort,
    /// The replicas, then the primary, as last reported.
    servers: Vec<HostPort>,
    /// The servers that are no longer reported, newest first, each with the time since which it has had another primary.
    absent: VecDeque<(HostPort, Option<Millis>)>,
}

impl Roster {
    pub(super) fn new(seed: HostPort) -> Roster {
        Roster { seed, servers: Vec::new(), absent: VecDeque::new() }
    }

    /// Returns the last known primary, or else the address from the command line.
    pub(super) fn primary(&self) -> HostPort {
        self.servers.last().unwrap_or(&self.seed).clone()
    }

    pub(super) fn servers(&self) -> Vec<HostPort> {
        self.servers.clone()
    }

    pub(super) fn absent(&self) -> Vec<HostPort> {
        self.absent.iter().map(|(server, _)| server.clone()).collect()
    }

    /// Returns the addresses for the given attempt to find the group, in order. Absent servers take turns, because each may
    /// cost a timeout.
    pub(super) fn candidates(&self, attempt: usize) -> Vec<HostPort> {
        let absent = self.absent.get(attempt % self.absent.len().max(1)).map(|(server, _)| server);
        let others = self.servers.iter().chain(absent).filter(|server| **server != self.seed);
        [&self.seed].into_iter().chain(others).cloned().collect()
    }

    /// Records the current replicas, followed by the primary.
    pub(super) fn update(&mut self, servers: Vec<HostPort>) {
        for server in std::mem::replace(&mut self.servers, servers) {
            self.absent.push_front((server, None));
        }
        self.absent.retain(|(server, _)| !self.servers.contains(server));
        self.absent.truncate(ABSENT_LEN_MAX);
    }

    /// Records the `primary` of the absent `server`, at a monotonic time when the group's own primary was reachable.
    pub(super) fn observe(&mut self, server: &HostPort, primary: Option<&HostPort>, now: Millis) {
        let is_detached = primary.is_some_and(|primary| !self.servers.contains(primary));
        self.absent.retain_mut(|(absent, since)| {
            if absent != server {
                return true;
            }
            *since = is_detached.then_some(since.unwrap_or(now));
            since.is_none_or(|since| now.since(since) < DETACHED_MAX)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> HostPort {
        HostPort::new("host", port)
    }

    #[test]
    fn an_absent_server_is_tried_last_until_it_has_left_the_group() {
        let mut roster = Roster::new(at(1));
        roster.update(vec![at(2), at(3), at(4), at(1)]);
        roster.update(vec![at(4), at(1)]);
        assert_eq!(roster.candidates(0), [1, 4, 3].map(at));
        assert_eq!(roster.candidates(1), [1, 4, 2].map(at));
        for (now, absent) in [(Millis(0), 2), (DETACHED_MAX, 1)] {
            roster.observe(&at(2), None, now);
            roster.observe(&at(3), Some(&at(3)), now);
            assert_eq!(roster.absent().len(), absent);
        }
        assert_eq!(roster.candidates(0), [1, 4, 2].map(at));
        (10..30).for_each(|port| roster.update(vec![at(port)]));
        assert_eq!(roster.absent(), (21..29).rev().map(at).collect::<Vec<_>>());
    }
}
