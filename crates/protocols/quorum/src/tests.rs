//! Tests of the state machine, on servers in memory.

#![allow(clippy::indexing_slicing, reason = "tests")]

mod availability;
mod changes;
mod damage;
mod disabling;
mod elections;
mod formats;
mod recovery;

use crate::memory::{Group, MemoryHost, Server};
use crate::{Membership, Request, RequestBody, State, Status};
use base::{Millis, Offset, RunId};

const LEASE: Millis = Millis(500);
/// Enough time for an election after the election timeout.
const FAILOVER: Millis = Millis(1_500);

/// Returns `servers` servers, of which the first `voters` are a group whose primary is server 0.
fn group(voters: usize, servers: usize) -> Group {
    let mut group = Group::new(servers, LEASE);
    group.bootstrap(voters).unwrap();
    group
}

impl Group {
    fn host(&mut self, index: usize) -> &mut MemoryHost {
        &mut self.server(index).host
    }

    fn status(&self, index: usize) -> Status {
        let Server { machine, host } = &*self.0[index];
        machine.status(host)
    }

    fn primaries(&self) -> Vec<usize> {
        (0..self.0.len()).filter(|&index| self.status(index).state == State::Primary).collect()
    }

    /// Returns the group ID and the voter ID of a member.
    fn ids(&self, index: usize) -> (RunId, RunId) {
        let Membership::Member { group, id } = self.0[index].host.membership else {
            panic!("server {index} is not a member")
        };
        (group, id)
    }

    /// Returns the servers that are voters according to the server `index`.
    fn voters(&self, index: usize) -> Vec<u16> {
        self.status(index).voters.iter().map(|one| one.voter.address.port - 1).collect()
    }

    /// Appends a write, and returns whether it is committed soon.
    fn commits(&mut self, index: usize) -> bool {
        self.host(index).write();
        self.run(Millis(20));
        self.status(index).commit == Offset(self.host(index).log.len() as u64)
    }

    fn message(&self, from: usize, to: usize, term: u64, body: RequestBody) -> Request {
        let (group, from) = self.ids(from);
        let (_, to) = self.ids(to);
        Request { group, from, to, term, body }
    }

    fn lose_data(&mut self, index: usize) {
        self.host(index).log.clear();
        self.server(index).restart();
    }
}
