//! How a node starts again: the driver of `sentinel::start`, which asks before the server serves.
//!
//! The node's sentinel runs from the first moment, the server listens only once its role is known. As in
//! `redoubt` one question follows the other, each on a connection of its own, and who does not answer in
//! time is given up.

use crate::event::Event;
use crate::mutation::misheard;
use crate::setup::{SERVER_PORT, host_name, host_of};
use crate::traffic::{Notice, Party, Payload, Purpose, Side};
use crate::world::World;
use base::{HostPort, Millis};
use sentinel::Reply;
use sentinel::start::{ANSWER_MAX, Head, Peer, Question, Start, Step, Verdict};
use std::collections::BTreeMap;

/// A node that asks.
#[derive(Debug)]
pub(crate) struct Starting {
    machine: Start,
    /// The open question and its connection.
    asked: Option<(Question, u64)>,
    /// When the question is given up, or the next round begins.
    wakes_at: Millis,
    /// The newest epoch of which a sentinel has told, and its primary.
    told: Option<(u64, usize)>,
    /// The servers that hold keys, as they last said, and since when they do.
    holders: BTreeMap<Peer, Millis>,
}

impl World {
    pub(crate) fn begin_start(&mut self, node: usize) {
        let here = &self.nodes[node];
        let identity = here.disk.identity;
        let saved = here.disk.snapshot.as_ref();
        let head = Head {
            history: saved.map(|saved| (saved.replid, saved.offset)),
            has_keys: saved.is_some_and(|saved| !saved.keys.is_empty()),
            is_restored: false,
        };
        let configured = here.disk.follows.map(|node| HostPort::new(host_name(node), SERVER_PORT));
        let machine = Start::new(head, (identity.group, identity.epoch), configured);
        self.nodes[node].starting = Some(Starting {
            machine,
            asked: None,
            wakes_at: self.now,
            told: None,
            holders: BTreeMap::new(),
        });
        self.go_on_starting(node);
    }

    /// Time has passed for a starting node.
    pub(crate) fn start_turn(&mut self, node: usize) {
        if self.nodes[node].starting.as_ref().is_some_and(|start| start.wakes_at <= self.now) {
            self.take_start_answer(node, None);
        }
    }

    /// Something happened on a connection of a starting node.
    pub(crate) fn start_answer(&mut self, node: usize, id: u64, notice: Notice) {
        let asked = self.nodes[node].starting.as_ref().and_then(|start| start.asked.as_ref());
        let Some((question, _)) = asked.filter(|(_, connection)| *connection == id) else {
            return self.close(id, Side::Caller);
        };
        match notice {
            Notice::Opened => {
                let words = question.words.iter().map(|word| word.as_bytes().to_vec()).collect();
                self.send(id, Side::Callee, Payload::Command(words));
                self.wake_start(node, self.now + ANSWER_MAX);
            }
            Notice::Data(Payload::Reply(reply)) => self.take_start_answer(node, Some(reply)),
            Notice::Data(_) | Notice::Closed | Notice::Refused => {
                self.take_start_answer(node, None);
            }
        }
    }

    fn take_start_answer(&mut self, node: usize, answer: Option<Reply>) {
        let (mutation, now) = (self.mutation, self.time_at(node));
        let Some(start) = &mut self.nodes[node].starting else { return };
        if let Some((question, connection)) = start.asked.take() {
            start.told = start.told.max(answer.as_ref().and_then(named));
            let info = answer.as_ref().and_then(Reply::as_text);
            if info.is_some_and(|info| info.contains("\r\ndb0:")) {
                start.holders.entry(question.to.clone()).or_insert(now);
            } else if info.is_some() {
                start.holders.remove(&question.to);
            }
            let answer = answer.map(|answer| misheard(mutation, &question.to, answer));
            start.machine.handle_answer(question, answer);
            self.close(connection, Side::Caller);
        }
        self.go_on_starting(node);
    }

    fn go_on_starting(&mut self, node: usize) {
        let now = self.time_at(node);
        while let Some(start) = &mut self.nodes[node].starting {
            match start.machine.next(now) {
                Step::Ask(question) => return self.ask(node, question),
                Step::LookUp(address) => {
                    let is_own = host_of(&address.host) == Some(node);
                    start.machine.handle_own(address, is_own);
                }
                Step::Warn(text) => self.trace.note(self.now, format_args!("node {node} {text}")),
                Step::Wait(until) => {
                    let until = self.clocks[node].reaches(until);
                    return self.wake_start(node, until);
                }
                Step::Begin(verdict) => return self.obey(node, &verdict),
            }
        }
    }

    fn ask(&mut self, node: usize, question: Question) {
        let callee = match &question.to {
            Peer::OwnSentinel => Some(Party::Watcher(node)),
            Peer::Sentinel(address) => host_of(&address.host).map(Party::Watcher),
            Peer::Server(address) => host_of(&address.host).map(Party::Server),
        };
        let Some(callee) = callee else {
            return self.violate(format!("node {node} asks nobody: {question:?}"));
        };
        let connection = self.open(Party::Server(node), callee, Purpose::Start);
        if let Some(start) = &mut self.nodes[node].starting {
            start.asked = Some((question, connection));
        }
        self.wake_start(node, self.now + ANSWER_MAX);
    }

    fn wake_start(&mut self, node: usize, at: Millis) {
        if let Some(start) = &mut self.nodes[node].starting {
            start.wakes_at = at;
        }
        let life = self.nodes[node].life;
        self.queue.plan(at, Event::StartTurn { node, life });
    }

    fn obey(&mut self, node: usize, verdict: &Verdict) {
        if *verdict == Verdict::Primary {
            self.check_primary(node);
        }
        let follows = match verdict {
            Verdict::AsConfigured => self.nodes[node].disk.follows,
            Verdict::Primary => None,
            Verdict::Follow(address) => host_of(&address.host),
        };
        self.open_for_business(node, follows);
    }

    /// Who was told of a newer primary may not be one, nor who holds nothing while others can be elected
    /// that hold something.
    fn check_primary(&mut self, node: usize) {
        let Some(start) = self.nodes[node].starting.take() else { return };
        if let Some((epoch, primary)) = start.told.filter(|(_, primary)| *primary != node) {
            self.violate(format!(
                "node {node} starts as a primary, and was told of node {primary} in epoch {epoch}"
            ));
        }
        let election = Millis(self.setup.down_after + 2 * self.setup.failover_timeout);
        let now = self.time_at(node);
        let is_early = |since: &Millis| now.since(*since) < election;
        if self.nodes[node].server.keys.is_empty()
            && start.holders.values().min().is_some_and(is_early)
        {
            self.violate(format!(
                "node {node} starts as a primary without data, and was told of some"
            ));
        }
    }
}

/// The epoch in a sentinel's answer to MASTER or MASTERS, and the primary that it names. Nothing of a stock one that still
/// names the primary which it has replaced.
fn named(reply: &Reply) -> Option<(u64, usize)> {
    let fields: Vec<(&Reply, &Reply)> = match reply {
        Reply::Map(fields) => fields.iter().map(|(name, value)| (name, value)).collect(),
        Reply::Array(words) if words.first()?.as_text().is_some() => {
            words.as_chunks().0.iter().map(|[name, value]| (name, value)).collect()
        }
        Reply::Array(rows) => return named(rows.first()?),
        _ => return None,
    };
    let field = |name: &str| {
        let found = fields.iter().find(|(key, _)| key.as_text() == Some(name));
        found.and_then(|(_, value)| value.as_text())
    };
    if matches!(field("failover-state"), Some("reconf_slaves" | "update_config")) {
        return None;
    }
    let epoch = field("config-epoch")?.parse().ok()?;
    Some((epoch, host_of(field("ip")?)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Survives;
    use crate::server::BASE_KEYS;
    use crate::trace::Trace;

    /// The primary is killed, loses its data and is back within `down-after`. What the group holds
    /// in the end, and whether a replica was emptied on the way.
    fn fast_restart(seed: u64, asks: bool) -> (usize, bool) {
        let mut world = World::new(seed, None, Trace::none());
        world.form();
        world.run(2_000, |_| false);
        world.kill(0, true, Survives::Nothing);
        world.run(100, |_| false);
        world.restart(0);
        if !asks {
            world.open_for_business(0, None);
        }
        world.run(60_000, |_| false);
        assert_eq!(world.ledger.violation, None, "seed {seed}");
        let primary = world.named_primary().unwrap();
        (world.nodes[primary].server.keys.len(), world.ledger.emptied.is_some())
    }

    #[test]
    fn a_primary_that_lost_its_data_and_restarts_at_once_empties_nobody() {
        // Replicas that are not asked keep what they have until one of them is elected.
        for asks in [true, false] {
            for seed in 0..20 {
                let (keys, emptied) = fast_restart(seed, asks);
                assert!(!emptied, "seed {seed}, asks {asks}");
                assert!(keys as u64 >= BASE_KEYS, "seed {seed}, asks {asks}: {keys} keys");
            }
        }
    }
}
