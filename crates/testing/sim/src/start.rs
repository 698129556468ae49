//! The driver of `sentinel::start`, the startup check that determines a restarted server's role before it serves.
//!
//! The node's sentinel runs immediately, but the server listens only once its role is known. As in `redoubt`, queries
//! are sent one at a time, each on its own connection and with a timeout.

use crate::event::Event;
use crate::mutation::mutate_reply;
use crate::setup::{SERVER_PORT, host_name, host_of};
use crate::traffic::{Notice, Party, Payload, Purpose, Side};
use crate::world::World;
use base::{HostPort, Millis};
use sentinel::Reply;
use sentinel::start::{Peer, Query, REPLY_TIMEOUT, Start, Step, Verdict};
use std::collections::BTreeMap;

/// The state of a node's startup check.
#[derive(Debug)]
pub(crate) struct StartupCheck {
    machine: Start,
    /// The pending query and its connection.
    asked: Option<(Query, u64)>,
    /// When the query times out or the next round starts.
    wakes_at: Millis,
    /// The newest epoch that a sentinel has reported, and its primary.
    reported: Option<(u64, usize)>,
    /// The servers that last reported having keys, with the time of their first such report.
    holders: BTreeMap<Peer, Millis>,
}

impl World {
    pub(crate) fn begin_start(&mut self, node: usize) {
        let head = self.server(node).loaded.clone();
        let here = &self.nodes[node];
        let identity = here.disk.identity;
        let configured = here.disk.follows.map(|node| HostPort::new(host_name(node), SERVER_PORT));
        let machine = Start::new(head, (identity.group, identity.epoch), configured);
        self.nodes[node].starting = Some(StartupCheck {
            machine,
            asked: None,
            wakes_at: self.now,
            reported: None,
            holders: BTreeMap::new(),
        });
        self.advance_startup(node);
    }

    /// Handles the timer of a starting node.
    pub(crate) fn start_turn(&mut self, node: usize) {
        if self.nodes[node].starting.as_ref().is_some_and(|start| start.wakes_at <= self.now) {
            self.take_start_answer(node, None);
        }
    }

    /// Handles an event on a connection of a starting node.
    pub(crate) fn start_answer(&mut self, node: usize, id: u64, notice: Notice) {
        let asked = self.nodes[node].starting.as_ref().and_then(|start| start.asked.as_ref());
        let Some((question, _)) = asked.filter(|(_, connection)| *connection == id) else {
            return self.close(id, Side::Caller);
        };
        match notice {
            Notice::Opened => {
                let words = question.command.iter().map(|word| word.as_bytes().to_vec()).collect();
                self.send(id, Side::Callee, Payload::Command(words));
                self.wake_start(node, self.now + REPLY_TIMEOUT);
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
            start.reported = start.reported.max(answer.as_ref().and_then(named));
            let info = answer.as_ref().and_then(Reply::as_text);
            if info.is_some_and(|info| info.contains("\r\ndb0:")) {
                start.holders.entry(question.to.clone()).or_insert(now);
            } else if info.is_some() {
                start.holders.remove(&question.to);
            }
            let answer = answer.map(|answer| mutate_reply(mutation, &question.to, answer));
            start.machine.handle_reply(question, answer);
            self.close(connection, Side::Caller);
        }
        self.advance_startup(node);
    }

    fn advance_startup(&mut self, node: usize) {
        let now = self.time_at(node);
        while let Some(start) = &mut self.nodes[node].starting {
            match start.machine.next(now) {
                Step::SendQuery(question) => return self.ask(node, question),
                Step::LookUp(address) => {
                    let is_own = host_of(&address.host) == Some(node);
                    start.machine.handle_own(address, is_own);
                }
                Step::Warn(text) => self.trace.note(self.now, format_args!("node {node} {text}")),
                Step::Wait(until) => {
                    let until = self.clocks[node].reaches(until);
                    return self.wake_start(node, until);
                }
                Step::Begin(verdict) => return self.apply_verdict(node, &verdict),
            }
        }
    }

    fn ask(&mut self, node: usize, question: Query) {
        let callee = match &question.to {
            Peer::OwnSentinel => Some(Party::Sentinel(node)),
            Peer::Sentinel(address) => host_of(&address.host).map(Party::Sentinel),
            Peer::Server(address) => host_of(&address.host).map(Party::Server),
        };
        let Some(callee) = callee else {
            return self.violate(format!("node {node} queries an unknown host: {question:?}"));
        };
        let connection = self.open(Party::Server(node), callee, Purpose::Start);
        if let Some(start) = &mut self.nodes[node].starting {
            start.asked = Some((question, connection));
        }
        self.wake_start(node, self.now + REPLY_TIMEOUT);
    }

    fn wake_start(&mut self, node: usize, at: Millis) {
        if let Some(start) = &mut self.nodes[node].starting {
            start.wakes_at = at;
        }
        let life = self.nodes[node].life;
        self.queue.plan(at, Event::StartTurn { node, life });
    }

    fn apply_verdict(&mut self, node: usize, verdict: &Verdict) {
        if *verdict == Verdict::Primary {
            self.check_primary(node);
        }
        let follows = match verdict {
            Verdict::AsConfigured => self.nodes[node].disk.follows,
            Verdict::Primary => None,
            Verdict::Follow(address) => host_of(&address.host),
        };
        self.start_listening(node, follows);
    }

    /// Checks that a node does not start as a primary after a newer primary was reported to it, or while it is empty
    /// and a server with data could still be elected.
    fn check_primary(&mut self, node: usize) {
        let Some(start) = self.nodes[node].starting.take() else { return };
        if let Some((epoch, primary)) = start.reported.filter(|(_, primary)| *primary != node) {
            self.violate(format!(
                "node {node} starts as a primary although a sentinel reported node {primary} in epoch {epoch}"
            ));
        }
        let election = Millis(self.setup.down_after + 2 * self.setup.failover_timeout);
        let now = self.time_at(node);
        let is_early = |since: &Millis| now.since(*since) < election;
        if self.nodes[node].key_count() == 0 && start.holders.values().min().is_some_and(is_early) {
            self.violate(format!(
                "node {node} starts as an empty primary although a server reported having data"
            ));
        }
    }
}

/// Parses the epoch and the primary from a reply to SENTINEL MASTER or MASTERS. Returns `None` for a Redis sentinel
/// that still reports the primary that it has replaced.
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
