//! The driver of the sentinels, which performs their actions on the simulated network and disks.
//!
//! It also applies mutations and records votes and promotions. The ledger sees outgoing messages after any mutation has
//! altered them.

use crate::machine::Machine;
use crate::mutation::{Mutation, hello_rewrite, rewrite_command, rewrite_message};
use crate::setup::{SENTINEL_PORT, host_name, host_of};
use crate::traffic::{Notice, Part, Party, Payload, Purpose, Side};
use crate::world::World;
use base::{HostPort, RunId};
use sentinel::{Action, ClientId, Event, LinkId, Reply, ScriptId};
use std::fmt;

impl World {
    /// Performs a sentinel's pending actions and checks the configuration that it reports.
    pub(crate) fn sentinel_turn(&mut self, node: usize) {
        self.update_fence(node);
        while let Some(action) = self.nodes[node].sentinel.as_mut().and_then(Machine::poll_action) {
            self.perform_sentinel(node, action);
        }
        if self.nodes[node].alive {
            self.note_configuration(node);
            self.arm(node, Part::Sentinel);
        }
    }

    fn perform_sentinel(&mut self, node: usize, action: Action) {
        match action {
            Action::Persist(state) => self.persist_sentinel(node, state.lines),
            Action::Connect { link, address } => self.open_link(node, link, &address),
            Action::Resolve(name) => {
                self.violate(format!("sentinel {node} tries to resolve {name}"));
            }
            Action::Send { link, command } => self.send_on_link(node, link, command),
            Action::Disconnect(link) => {
                if let Some((connection, _)) = self.nodes[node].links.remove(&link) {
                    self.close(connection, Side::Caller);
                }
            }
            Action::Reply { client, reply, .. } => self.answer(node, client, reply),
            Action::Announce(event) => {
                self.trace.note(self.now, format_args!("S{node} {} {}", event.name, event.text));
                self.ledger.note_event(event.name);
                self.note_own_vote(node, &event);
            }
            Action::Log(_, text) => {
                self.trace.note(self.now, format_args!("S{node} log {text}"));
            }
            Action::RunScript(script, words) => self.run_script(node, script, &words),
            Action::KillScript(_) => self.violate(format!("sentinel {node} kills a script")),
            Action::Crash => self.violate(format!("sentinel {node} crashed unexpectedly")),
        }
    }

    /// Simulates the client reconfiguration script. Clients use the primary from its last invocation.
    fn run_script(&mut self, node: usize, script: ScriptId, words: &[Vec<u8>]) {
        self.trace.note(self.now, format_args!("S{node} runs {}", shown(words)));
        let to = if let [_, _, _, _, _, _, to, _] = words { to.as_slice() } else { &[] };
        let to = std::str::from_utf8(to).ok().and_then(host_of);
        if to.is_none() {
            self.violate(format!(
                "sentinel {node} sends clients to an unknown host: {}",
                shown(words)
            ));
        }
        self.nodes[node].clients_sent_to = to;
        let now = self.time_at(node);
        if let Some(sentinel) = &mut self.nodes[node].sentinel {
            sentinel.handle_script_done(now, script);
        }
    }

    fn open_link(&mut self, node: usize, link: LinkId, address: &HostPort) {
        let Some(host) = host_of(&address.host) else {
            return self.violate(format!("sentinel {node} connects to {address}"));
        };
        let watcher = address.port == SENTINEL_PORT;
        let callee = if watcher { Party::Sentinel(host) } else { Party::Server(host) };
        let connection = self.open(Party::Sentinel(node), callee, Purpose::Link(link));
        self.nodes[node].links.insert(link, (connection, host));
    }

    fn send_on_link(&mut self, node: usize, link: LinkId, command: Vec<Vec<u8>>) {
        let Some(&(connection, host)) = self.nodes[node].links.get(&link) else { return };
        self.trace.note(self.now, format_args!("S{node} {connection} > {}", shown(&command)));
        if let Some((epoch, _)) = vote_request(&command) {
            if self.setup.redis == Some(node) {
                // Redis keeps requesting votes in each newer epoch, and counts them for the epoch of its failover.
                let first =
                    self.nodes[node].candidacy.as_ref().map_or(epoch, |asked| *asked.start());
                self.nodes[node].candidacy = Some(first..=epoch);
            } else {
                self.nodes[node].candidacy = Some(epoch..=epoch);
                let candidate = self.sentinel_id(node);
                self.note_vote(node, epoch, candidate);
            }
        }
        if let [word, no, _] = command.as_slice()
            && word == b"SLAVEOF"
            && no == b"NO"
        {
            self.note_order(node, host);
        }
        self.send(connection, Side::Callee, Payload::Command(command));
    }

    /// Records a promotion, and checks that the sentinel that ordered it was elected.
    fn note_order(&mut self, leader: usize, target: usize) {
        let Some(epochs) = self.nodes[leader].candidacy.clone() else {
            return self.violate(format!("sentinel {leader} promotes without a candidacy"));
        };
        let id = self.sentinel_id(leader);
        if let Err(what) = self.ledger.note_order(epochs, leader, id, target) {
            self.violate(what);
        }
    }

    /// Records a Redis sentinel's own vote. It requests votes before it votes, and may then vote for another candidate.
    fn note_own_vote(&mut self, node: usize, event: &Event) {
        if self.setup.redis == Some(node) && event.name == "+try-failover" {
            self.nodes[node].candidacy = None;
        }
        if self.setup.redis != Some(node) || event.name != "+vote-for-leader" {
            return;
        }
        let vote = event.text.split_once(' ');
        let vote = vote.and_then(|(id, epoch)| Some((RunId::parse(id.as_bytes())?, epoch)));
        if let Some((candidate, epoch)) = vote
            && let Ok(epoch) = epoch.parse()
        {
            self.note_vote(node, epoch, candidate);
        }
    }

    fn note_vote(&mut self, voter: usize, epoch: u64, candidate: RunId) {
        if let Err(what) = self.ledger.note_vote(voter, epoch, candidate) {
            self.violate(what);
        }
        if candidate != self.sentinel_id(voter) {
            self.vote_was_given(voter);
        }
    }

    fn sentinel_id(&self, node: usize) -> RunId {
        self.nodes[node].sentinel.as_ref().map_or(RunId::zero(), Machine::id)
    }

    fn note_configuration(&mut self, node: usize) {
        let Some(sentinel) = &self.nodes[node].sentinel else { return };
        let Some((address, epoch)) = sentinel.primary() else {
            return self.violate(format!("sentinel {node} forgot the group"));
        };
        let Some(named) = host_of(&address.host) else {
            return self.violate(format!("sentinel {node} reports unknown primary {address}"));
        };
        if self.setup.redis == Some(node) {
            self.ledger.record_redis_report(epoch, named);
        }
        match self.ledger.record_report(self.now, node, epoch, named) {
            Ok(true) => {
                self.trace.note(self.now, format_args!("epoch {epoch} belongs to node {named}"));
            }
            Ok(false) => {}
            Err(what) => self.violate(what),
        }
    }

    fn answer(&mut self, node: usize, client: ClientId, reply: Reply) {
        let Some((connection, command)) = self.nodes[node].questions.remove(&client.0) else {
            return;
        };
        let mut reply = reply;
        if let Some((epoch, candidate)) = vote_request(&command)
            && let Reply::Array(items) = &mut reply
            && let [_, leader, leader_epoch] = items.as_mut_slice()
        {
            if self.mutation == Some(Mutation::VoteTwice) {
                *leader = Reply::bulk(candidate.as_str());
                *leader_epoch = Reply::Integer(i64::try_from(epoch).unwrap_or(i64::MAX));
            }
            let voted = leader.as_bytes().and_then(RunId::parse);
            let voted_in = leader_epoch.as_integer().and_then(|e| u64::try_from(e).ok());
            if let (Some(voted), Some(voted_in)) = (voted, voted_in) {
                self.note_vote(node, voted_in, voted);
            }
        }
        self.send(connection, Side::Caller, Payload::Reply(reply));
    }

    /// Handles an event on a connection that a sentinel opened.
    pub(crate) fn sentinel_link(&mut self, node: usize, id: u64, link: LinkId, notice: Notice) {
        if self.nodes[node].links.get(&link).is_none_or(|(open, _)| *open != id) {
            return;
        }
        let now = self.time_at(node);
        let (opened, refused) =
            (matches!(notice, Notice::Opened), matches!(notice, Notice::Refused));
        let reply = match notice {
            Notice::Data(Payload::Reply(reply)) => Some(self.altered_reply(node, reply)),
            Notice::Closed | Notice::Refused => {
                self.nodes[node].links.remove(&link);
                None
            }
            _ => None,
        };
        let Some(sentinel) = &mut self.nodes[node].sentinel else { return };
        match reply {
            Some(reply) => sentinel.handle_reply(now, link, &reply),
            None if opened => sentinel.handle_connected(now, link, &host_name(node)),
            None => sentinel.handle_closed(now, link, refused),
        }
        self.sentinel_turn(node);
    }

    fn altered_reply(&self, node: usize, reply: Reply) -> Reply {
        if self.mutation == Some(Mutation::PromoteWithoutQuorum) {
            let asked = self.nodes[node].candidacy.as_ref();
            let own = (self.sentinel_id(node), asked.map(|epochs| *epochs.end()));
            return crate::mutation::forged_vote(reply, own);
        }
        let redoubt = self.nodes[node].sentinel.as_ref().and_then(Machine::as_redoubt);
        match (hello_rewrite(self.mutation), redoubt) {
            (Some(hello_rewrite), Some(sentinel)) => {
                rewrite_message(reply, hello_rewrite, sentinel)
            }
            _ => reply,
        }
    }

    /// Handles an event on a connection to a sentinel from another sentinel, a client or a starting node.
    pub(crate) fn sentinel_client(&mut self, node: usize, connection: u64, notice: Notice) {
        let Notice::Data(Payload::Command(command)) = notice else { return };
        let now = self.time_at(node);
        let here = &mut self.nodes[node];
        let Some(sentinel) = &mut here.sentinel else { return };
        let question = here.next_question;
        here.next_question += 1;
        let command = match (hello_rewrite(self.mutation), sentinel.as_redoubt()) {
            (Some(hello_rewrite), Some(redoubt)) => {
                rewrite_command(command, hello_rewrite, redoubt)
            }
            _ => command,
        };
        here.questions.insert(question, (connection, command.clone()));
        let name = command.first().map(|name| name.to_ascii_lowercase()).unwrap_or_default();
        if sentinel::handles(&name) {
            sentinel.handle_command(now, ClientId(question), &command);
        } else {
            here.questions.remove(&question);
            self.send(connection, Side::Caller, Payload::Reply(Reply::ok()));
        }
        self.sentinel_turn(node);
    }
}

/// Parses the epoch and the candidate from a vote request.
fn vote_request(command: &[Vec<u8>]) -> Option<(u64, RunId)> {
    let [_, word, _, _, epoch, candidate] = command else { return None };
    if !word.eq_ignore_ascii_case(b"is-master-down-by-addr") {
        return None;
    }
    let epoch = std::str::from_utf8(epoch).ok()?.parse().ok()?;
    Some((epoch, RunId::parse(candidate)?))
}

/// Formats a command for the trace.
fn shown(command: &[Vec<u8>]) -> impl fmt::Display {
    fmt::from_fn(move |out| {
        let words: Vec<_> = command.iter().map(|word| String::from_utf8_lossy(word)).collect();
        out.write_str(&words.join(" "))
    })
}
