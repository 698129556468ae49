//! The simulated network between cluster nodes. Bytes arrive in order in each direction of a connection. Data sent
//! during a partition arrives after the partition ends.

use super::world::World;
use crate::draw::between;
use base::Millis;
use cluster::LinkId;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The retransmission interval during a partition.
const RETRY: Millis = Millis(200);
/// The connect timeout.
const CONNECT_MAX: Millis = Millis(1_000);

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct End {
    pub(super) host: usize,
    pub(super) link: LinkId,
}

/// An event for a node.
#[derive(Clone, Debug)]
pub(super) enum Event {
    /// A connection request has arrived.
    Open { from: End, to: usize, until: Millis },
    /// An outbound connection has been established.
    Opened(End),
    /// The next bytes have arrived.
    Data(End),
    /// The remote end has closed the connection.
    Closed(End),
    /// No process listens on the port, or a firewall rejects the connection.
    Refused(End),
    /// A fault starts or ends.
    Fault(super::faults::Fault, bool),
    /// A killed process restarts.
    Start(usize),
}

/// The remote end of a connection, and the data in flight from there.
#[derive(Debug)]
struct Connection {
    other: End,
    /// Whether the remote end has closed.
    is_closed: bool,
    in_flight: VecDeque<Arc<[u8]>>,
}

/// The connections, and the faults between hosts.
#[derive(Debug)]
pub(super) struct Network {
    /// The connections of each host.
    connections: Vec<BTreeMap<LinkId, Connection>>,
    /// The number of faults that block each path, keyed by the lower and the higher host.
    pub(super) cuts: BTreeMap<(usize, usize), u32>,
    /// A lower and a higher host between which a firewall rejects connections.
    pub(super) firewall: Option<(usize, usize)>,
    /// The hosts without power, each with the remote ends that have not noticed.
    pub(super) lost: BTreeMap<usize, Vec<End>>,
}

impl Network {
    pub(super) fn new(hosts: usize) -> Network {
        let connections = (0..hosts).map(|_| BTreeMap::new()).collect();
        Network { connections, cuts: BTreeMap::new(), firewall: None, lost: BTreeMap::new() }
    }

    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.get(&(one.min(other), one.max(other))).is_some_and(|&count| count > 0)
    }

    pub(super) fn is_rejected(&self, one: usize, other: usize) -> bool {
        self.firewall == Some((one.min(other), one.max(other)))
    }

    pub(super) fn other_end(&self, end: End) -> Option<End> {
        self.connections[end.host].get(&end.link).filter(|one| !one.is_closed).map(|one| one.other)
    }

    pub(super) fn take(&mut self, end: End) -> Option<Arc<[u8]>> {
        let in_flight = &mut self.connections[end.host].get_mut(&end.link)?.in_flight;
        let bytes = in_flight.pop_front();
        if in_flight.is_empty() {
            // A large cluster has millions of connections.
            in_flight.shrink_to_fit();
        }
        bytes
    }

    pub(super) fn ends_of(&self, host: usize) -> Vec<End> {
        self.connections[host].keys().map(|&link| End { host, link }).collect()
    }

    /// Removes one end of a connection, and returns the remote end, which can still read the data in flight.
    pub(super) fn remove(&mut self, end: End) -> Option<End> {
        let other =
            self.connections[end.host].remove(&end.link).filter(|one| !one.is_closed)?.other;
        self.connections[other.host].get_mut(&other.link)?.is_closed = true;
        Some(other)
    }
}

impl World {
    fn latency(&mut self) -> Millis {
        Millis(between(&mut self.random, self.shape.latency.0, self.shape.latency.1))
    }

    pub(super) fn open(&mut self, from: End, to: usize) {
        let until = self.now + CONNECT_MAX;
        let at = self.now + self.latency();
        self.queue.plan(at, Event::Open { from, to, until });
    }

    /// Handles the arrival of a connection request.
    pub(super) fn arrive(&mut self, from: End, to: usize, until: Millis) {
        if self.network.is_cut(from.host, to) || self.network.lost.contains_key(&to) {
            let event = if self.now < until {
                Event::Open { from, to, until }
            } else {
                Event::Closed(from)
            };
            self.queue.plan(self.now + RETRY, event);
            return;
        }
        let now = self.now;
        let at = now + self.latency();
        let is_rejected = self.network.is_rejected(from.host, to);
        let Some(machine) = self.hosts[to].machine.as_mut().filter(|_| !is_rejected) else {
            self.queue.plan(at, Event::Refused(from));
            return;
        };
        let link = machine.handle_accepted(now);
        let end = End { host: to, link };
        for (own, other) in [(from, end), (end, from)] {
            let connection = Connection { other, is_closed: false, in_flight: VecDeque::new() };
            self.network.connections[own.host].insert(own.link, connection);
        }
        self.queue.plan(at, Event::Opened(from));
    }

    pub(super) fn transmit(&mut self, from: End, bytes: Arc<[u8]>) {
        let Some(to) = self.network.other_end(from) else { return };
        let at = self.now + self.latency();
        if let Some(connection) = self.network.connections[to.host].get_mut(&to.link) {
            connection.in_flight.push_back(bytes);
        }
        self.queue.plan(at, Event::Data(to));
    }

    /// Returns whether a partition delays the data for `end`, and if so schedules a retry.
    pub(super) fn is_delayed(&mut self, end: End) -> bool {
        let connection = self.network.connections[end.host].get(&end.link);
        let is_cut = connection.is_some_and(|one| self.network.is_cut(end.host, one.other.host));
        if is_cut {
            self.queue.plan(self.now + RETRY, Event::Data(end));
        }
        is_cut
    }

    /// Closes a connection and schedules the notification of the remote end.
    pub(super) fn close(&mut self, end: End) {
        if let Some(other) = self.network.remove(end) {
            let at = self.now + self.latency();
            self.queue.plan(at, Event::Closed(other));
        }
    }
}
