//! The model of a lossless group: its states, its steps and its properties.
//!
//! - Time stands still, and any follower can time out at any moment. Pre-votes always succeed and there are no leases,
//!   because both only prevent elections. The simulator checks leases.
//! - A request stays in the network, so it can arrive late, repeatedly or never. So does a vote. Other responses arrive
//!   immediately.
//! - A replica copies, syncs and acknowledges one entry in a step. A primary that crashes can lose any part of its log
//!   that it has appended but not committed.

use base::{Millis, Offset};
use quorum::memory::{Entry, Group, Server, address};
use quorum::{
    Change, Membership, Position, Request, RequestBody, Response, ResponseBody, VoteFile,
};
use stateright::{Model, Property};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const ONE_PRIMARY: &str = "a term has one primary";
pub const HAS_COMMITTED: &str = "a primary has every committed byte";
const SAME_PREFIX: &str = "committed prefixes never differ";

/// The number of voters at the start.
const VOTERS: usize = 3;

/// A broken rule, which alters messages or the state of hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// A voter compares only the end offsets of logs, not their terms.
    PositionByOffset,
    /// A primary commits bytes of earlier terms before its own marker.
    CommitBeforeMarker,
    /// A restarted voter has forgotten its vote.
    VoteNotDurable,
    /// A voter continues to replicate from the old primary after it has voted.
    NoFencing,
    /// A voter that has lost its data retains its vote.
    VoteAfterDataLoss,
}

/// The maximum numbers of events in a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Bounds {
    /// Servers that are not voters at the start.
    pub spares: usize,
    /// Terms after the first.
    pub terms: u64,
    pub writes: u8,
    pub crashes: u8,
    /// Crashes in which a server loses its data.
    pub losses: u8,
    /// `LOSSLESS ADD` and `LOSSLESS REMOVE` commands.
    pub changes: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Message {
    Request(Request),
    Vote(Response),
}

/// The sender, the receiver, the term and the kind of a message. A newer message replaces one with the same key.
type Key = (usize, usize, u64, &'static str);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    group: Group,
    network: BTreeMap<Key, Arc<Message>>,
    /// The events that may still happen.
    remaining: Bounds,
    /// All terms that have had a primary, with that primary.
    primaries: BTreeSet<(u64, usize)>,
    /// The longest log that the primary of each term has committed.
    commits: BTreeMap<u64, Vec<Entry>>,
}

/// A step. Its first number is the index of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Deliver(Key),
    TimeOut(usize),
    Write(usize),
    Replicate(usize),
    /// The server restarts with this many entries.
    Crash(usize, usize),
    LoseData(usize),
    Add(usize, usize),
    Remove(usize, usize),
    /// A primary takes the next step of its change.
    Advance(usize),
}

#[derive(Debug)]
pub struct GroupModel {
    pub bounds: Bounds,
    pub mutation: Option<Mutation>,
}

impl Model for GroupModel {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let mut group = Group::new(VOTERS + self.bounds.spares, Millis(0));
        group.bootstrap(VOTERS).expect("a group without faults can be created");
        let (network, primaries, commits) = Default::default();
        let mut state = State { group, network, remaining: self.bounds, primaries, commits };
        // The primary's next heartbeats are in the network.
        for index in 0..state.group.0.len() {
            let Server { machine, host } = state.group.server(index);
            host.now = host.now + Millis(100);
            machine.handle_timeout(host);
            self.finish_step(&mut state, index);
        }
        for key in state.network.clone().into_keys() {
            self.deliver(&mut state, key);
        }
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let remaining = state.remaining;
        let servers = &state.group.0;
        steps.extend(state.network.keys().copied().map(Step::Deliver));
        for (index, server) in servers.iter().enumerate() {
            let host = &server.host;
            let len = server.host.log.len();
            let is_primary = host.tenure.is_some();
            let is_member = server.term() > 0;
            let is_voter = matches!(host.file, VoteFile::Voter(_));
            let possible = [
                (Step::TimeOut(index), is_voter && !is_primary && server.term() <= remaining.terms),
                (Step::Write(index), is_primary && remaining.writes > 0),
                (Step::Replicate(index), host.source.is_some()),
                (Step::LoseData(index), is_member && remaining.losses > 0),
                (Step::Advance(index), server.is_changing()),
            ];
            steps.extend(possible.into_iter().filter_map(|(step, is_so)| is_so.then_some(step)));
            if is_member && remaining.crashes > 0 {
                let synced = host.tenure.as_ref().map(|tenure| tenure.start.max(tenure.commit));
                let synced = synced.map_or(len, |synced| synced.0 as usize);
                steps.extend((synced..=len).map(|len| Step::Crash(index, len)));
            }
            if is_primary && remaining.changes > 0 && !server.is_changing() {
                let others = (0..servers.len()).filter(|&other| other != index);
                steps.extend(others.map(|other| match servers[other].host.membership {
                    Membership::Member { .. } => Step::Remove(index, other),
                    Membership::Off | Membership::New => Step::Add(index, other),
                }));
            }
        }
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        match step {
            Step::Deliver(key) => self.deliver(&mut state, key),
            Step::TimeOut(index) => self.time_out(&mut state, index),
            Step::Write(index) => {
                state.remaining.writes -= 1;
                state.group.server(index).host.write();
                self.finish_step(&mut state, index);
            }
            Step::Replicate(index) => {
                let source = state.group.0[index].host.source?;
                state.group.replicate(index);
                self.finish_step(&mut state, source);
            }
            Step::Crash(index, len) => {
                state.remaining.crashes -= 1;
                self.restart(&mut state, index, len);
            }
            Step::LoseData(index) => {
                state.remaining.losses -= 1;
                // With the first marker, the server does not notice its loss.
                let len = usize::from(self.breaks(Mutation::VoteAfterDataLoss));
                self.restart(&mut state, index, len);
            }
            Step::Add(index, other) => {
                self.change(&mut state, index, Change::Add(address(other)))?
            }
            Step::Remove(index, other) => {
                let Membership::Member { id, .. } = state.group.0[other].host.membership else {
                    return None;
                };
                self.change(&mut state, index, Change::Remove(id))?;
            }
            Step::Advance(index) => {
                let Server { machine, host } = state.group.server(index);
                machine.handle_timeout(host);
                self.finish_step(&mut state, index);
            }
        }
        state.drop_stale_messages();
        Some(state).filter(|state| state != before)
    }

    fn properties(&self) -> Vec<Property<GroupModel>> {
        vec![
            Property::always(ONE_PRIMARY, |_, state: &State| {
                state.primaries.iter().map(|(term, _)| term).is_sorted_by(|a, b| a < b)
            }),
            Property::always(HAS_COMMITTED, |_, state: &State| {
                let mut primaries = state.group.0.iter().filter(|one| one.host.tenure.is_some());
                primaries.all(|one| {
                    state.commits.range(..=one.term()).all(|(_, log)| one.host.log.starts_with(log))
                })
            }),
            Property::always(SAME_PREFIX, |_, state: &State| {
                let logs = || state.commits.values();
                logs().all(|a| logs().all(|b| a.starts_with(b) || b.starts_with(a)))
            }),
            Property::sometimes(
                "the last term commits all writes and changes",
                |model: &Self, state: &State| {
                    let Bounds { terms, writes, changes, .. } = model.bounds;
                    let len = 1 + terms as usize + usize::from(writes + changes);
                    state.commits.get(&(terms + 1)).is_some_and(|log| log.len() >= len)
                },
            ),
        ]
    }
}

impl GroupModel {
    fn breaks(&self, rule: Mutation) -> bool {
        self.mutation == Some(rule)
    }

    fn deliver(&self, state: &mut State, key: Key) {
        let (from, to, term, _) = key;
        let message = Arc::clone(&state.network[&key]);
        match &*message {
            Message::Vote(vote) => state.group.respond(to, from, vote),
            Message::Request(request) => {
                let mut request = request.clone();
                let host = &state.group.0[to].host;
                if let RequestBody::Vote { position, .. } = &mut request.body
                    && self.breaks(Mutation::PositionByOffset)
                {
                    position.term = host.position().term;
                }
                let source = host.source;
                let response = state.group.request(to, &request);
                if response.body == ResponseBody::Voted {
                    if self.breaks(Mutation::NoFencing) {
                        state.group.server(to).host.source = source;
                    }
                    state
                        .network
                        .insert((to, from, term, "voted"), Arc::new(Message::Vote(response)));
                } else {
                    state.group.respond(from, to, &response);
                    self.finish_step(state, from);
                }
            }
        }
        self.finish_step(state, to);
    }

    /// Starts an election, after a pre-vote that every voter grants.
    fn time_out(&self, state: &mut State, index: usize) {
        let server = state.group.server(index);
        server.time_out();
        for (to, request) in std::mem::take(&mut server.host.outbox) {
            let Request { group, to: from, term, .. } = request;
            let body =
                ResponseBody::PreVote { term, is_granted: true, position: Position::default() };
            if matches!(request.body, RequestBody::PreVote(_)) {
                state.group.respond(index, to, &Response { group, from, term: 0, body });
            }
        }
        self.finish_step(state, index);
    }

    fn restart(&self, state: &mut State, index: usize, len: usize) {
        let server = state.group.server(index);
        server.host.log.truncate(len);
        if let VoteFile::Voter(vote) = &mut server.host.file
            && self.breaks(Mutation::VoteNotDurable)
        {
            vote.voted_for = None;
        }
        server.restart();
        self.finish_step(state, index);
    }

    fn change(&self, state: &mut State, index: usize, change: Change) -> Option<()> {
        state.remaining.changes -= 1;
        let Server { machine, host } = state.group.server(index);
        machine.begin_change(host, change).ok()?;
        self.finish_step(state, index);
        Some(())
    }

    /// Records what a server has sent, won and committed in a step, and removes the state that affects no later step.
    fn finish_step(&self, state: &mut State, index: usize) {
        let server = state.group.server(index);
        server.forget_time();
        let term = server.term();
        let host = &mut server.host;
        host.change = None;
        for (to, mut request) in host.outbox.drain(..) {
            let kind = match &mut request.body {
                RequestBody::Heartbeat(heartbeat) => {
                    (heartbeat.commit, heartbeat.in_sync) = (Offset(0), 0);
                    if heartbeat.invitation.is_some() { "invitation" } else { "heartbeat" }
                }
                RequestBody::Vote { .. } => "vote",
                RequestBody::Leave => "leave",
                other => unreachable!("no step sends {other:?}"),
            };
            state
                .network
                .insert((index, to, request.term, kind), Arc::new(Message::Request(request)));
        }
        let Some(tenure) = &mut host.tenure else { return host.acks.clear() };
        if self.breaks(Mutation::CommitBeforeMarker) {
            tenure.start = Offset(0);
        }
        state.primaries.insert((term, index));
        let committed = &host.log[..tenure.commit.0 as usize];
        if state.commits.get(&term).map_or(0, Vec::len) < committed.len() {
            state.commits.insert(term, committed.to_vec());
        }
    }
}

impl State {
    /// Removes the votes and vote requests that their receivers would ignore.
    fn drop_stale_messages(&mut self) {
        let servers = &self.group.0;
        self.network.retain(|&(_, to, term, kind), _| match kind {
            "voted" => servers[to].is_candidate() && servers[to].term() == term,
            "vote" | "heartbeat" => term >= servers[to].term(),
            _ => true,
        });
    }
}
