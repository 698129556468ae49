//! The network between the nodes of a cluster. Bytes arrive in order within a direction of a connection; what is sent
//! while a path is cut arrives after it has healed.

use super::world::World;
use crate::setup::between;
use base::Millis;
use cluster::LinkId;
use std::collections::{BTreeMap, VecDeque};

/// What is cut off is tried again after this time.
const RETRY: Millis = Millis(200);
/// The longest time for which a connection is in the making.
const CONNECT_MAX: Millis = Millis(1_000);

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct End {
    pub(super) host: usize,
    pub(super) link: LinkId,
}

/// Something that happens to a node.
#[derive(Clone, Debug)]
pub(super) enum Event {
    /// Somebody wants to connect.
    Open { from: End, to: usize, until: Millis },
    /// A connection of its own has come about.
    Opened(End),
    /// The next bytes have arrived.
    Data(End),
    /// The other side is gone.
    Closed(End),
    /// A fault begins, or ends.
    Fault(super::faults::Fault, bool),
    /// A dead process is started.
    Start(usize),
}

/// The connections, and what is under way.
#[derive(Debug, Default)]
pub(super) struct Network {
    others: BTreeMap<End, End>,
    /// What is under way to an end.
    flying: BTreeMap<End, VecDeque<Vec<u8>>>,
    /// How many faults cut a path, from the lower host to the higher.
    pub(super) cuts: BTreeMap<(usize, usize), u32>,
}

impl Network {
    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.get(&(one.min(other), one.max(other))).is_some_and(|&count| count > 0)
    }

    pub(super) fn other_end(&self, end: End) -> Option<End> {
        self.others.get(&end).copied()
    }

    pub(super) fn take(&mut self, end: End) -> Option<Vec<u8>> {
        self.flying.get_mut(&end)?.pop_front()
    }

    pub(super) fn ends_of(&self, host: usize) -> Vec<End> {
        self.others.keys().copied().filter(|end| end.host == host).collect()
    }
}

impl World {
    fn latency(&mut self) -> Millis {
        Millis(between(&mut self.random, self.latency.0, self.latency.1))
    }

    pub(super) fn open(&mut self, from: End, to: usize) {
        let until = self.now + CONNECT_MAX;
        let at = self.now + self.latency();
        self.queue.plan(at, Event::Open { from, to, until });
    }

    /// Somebody's wish to connect arrives. Gives the end at which it is accepted.
    pub(super) fn arrive(&mut self, from: End, to: usize, until: Millis) {
        if self.network.is_cut(from.host, to) {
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
        let Some(machine) = &mut self.hosts[to].machine else {
            self.queue.plan(at, Event::Closed(from));
            return;
        };
        let link = machine.handle_accepted(now);
        let end = End { host: to, link };
        self.network.others.insert(from, end);
        self.network.others.insert(end, from);
        self.queue.plan(at, Event::Opened(from));
    }

    pub(super) fn transmit(&mut self, from: End, bytes: Vec<u8>) {
        let Some(to) = self.network.other_end(from) else { return };
        let at = self.now + self.latency();
        self.network.flying.entry(to).or_default().push_back(bytes);
        self.queue.plan(at, Event::Data(to));
    }

    /// True if what is to arrive at `end` cannot yet, and will later.
    pub(super) fn is_delayed(&mut self, end: End) -> bool {
        let is_cut = self
            .network
            .other_end(end)
            .is_some_and(|other| self.network.is_cut(end.host, other.host));
        if is_cut {
            self.queue.plan(self.now + RETRY, Event::Data(end));
        }
        is_cut
    }

    /// Closes a connection; the other side is told, once it can be.
    pub(super) fn close(&mut self, end: End) {
        self.network.flying.remove(&end);
        if let Some(other) = self.network.others.remove(&end) {
            self.network.others.remove(&other);
            let at = self.now + self.latency();
            self.queue.plan(at, Event::Closed(other));
        }
    }
}
