//! The simulated world of a cluster: its nodes, their servers and disks, and time.

use super::checks::{Checks, on_disk};
use super::machine::Machine;
use super::mutation::{Mutation, without_slots, without_votes};
use super::network::{End, Event, Network};
use crate::draw::between;
use crate::queue::Queue;
use crate::trace::Trace;
use base::random::Random;
use base::{Millis, NodeId};
use cluster::wire::{Body, Frame, Message, frame};
use cluster::{Action, Facts, Settings, SlotSet};
use std::collections::BTreeSet;

/// The port of the first node's bus.
const PORT: u16 = 17_000;
/// The wall-clock time at the start of a run.
const BEGIN_UNIX: Millis = Millis(1_700_000_000_000);
/// The interval at which servers write and replicate, and at which write ownership is checked.
const STEP: Millis = Millis(50);
/// How long a killed voter stays down.
const TRAPPED: Millis = Millis(10);

/// A node and its server.
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
pub(super) struct Host {
    pub(super) machine: Option<Machine>,
    /// Whether the host runs the Redis model.
    is_redis: bool,
    pub(super) disk: Option<String>,
    /// The epochs on disk: the current epoch, the last vote epoch and the config epoch.
    pub(super) saved: (u64, u64, u64),
    /// The previous contents of the config file.
    older: Option<String>,
    pub(super) disk_fails: bool,
    pub(super) is_frozen: bool,
    settings: Settings,
    lives: u64,
    /// The node's primary at the last step.
    pub(super) follows: Option<usize>,
    offset: u64,
    silence: Option<Millis>,
    /// The host from which the server receives the replication stream.
    source: Option<usize>,
    is_paused: bool,
    /// When its entry in [`World::timers`] is due.
    timer: Option<Millis>,
}

/// The size and the settings of a cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    /// The number of shards. The first hosts start as their primaries.
    pub(super) primaries: usize,
    /// The number of replicas in each shard.
    pub(super) replicas: usize,
    pub(super) timeout: Millis,
    /// The minimum and maximum latency.
    pub(super) latency: (u64, u64),
    /// One in this many hosts runs the Redis model. 0 means none.
    pub(super) redis_step: usize,
    pub(super) fast_failover: bool,
}

pub(super) struct World {
    pub(super) now: Millis,
    pub(super) random: Random,
    pub(super) trace: Trace,
    pub(super) checks: Checks,
    pub(super) queue: Queue<Event>,
    pub(super) network: Network,
    pub(super) hosts: Vec<Host>,
    pub(super) shape: Shape,
    /// The next timeout of each running node.
    timers: BTreeSet<(Millis, usize)>,
    /// The numbers of messages and bytes that all nodes have sent.
    pub(super) traffic: (u64, u64),
    pub(super) kills_voters: bool,
    mutation: Option<Mutation>,
    next_step: Millis,
    seed: u64,
}

/// Returns the index of the host with the client port `port`.
pub(super) fn host_at(port: u16) -> Option<usize> {
    port.checked_add(10_000)?.checked_sub(PORT).map(usize::from)
}

impl World {
    pub(super) fn new(seed: u64, shape: Shape, mutation: Option<Mutation>, trace: Trace) -> World {
        let Shape { primaries, replicas, timeout, redis_step, fast_failover, .. } = shape;
        let hosts = (0..primaries * (1 + replicas)).map(|host| {
            let mut settings =
                Settings { node_timeout: timeout, fast_failover, ..Settings::default() };
            let port = PORT + u16::try_from(host).unwrap_or(0);
            (settings.announced.bus_port, settings.announced.port) = (port, port - 10_000);
            Host {
                machine: None,
                is_redis: redis_step > 0 && host % redis_step == 1,
                disk: None,
                saved: (0, 0, 0),
                older: None,
                disk_fails: false,
                is_frozen: false,
                settings,
                lives: 0,
                follows: None,
                offset: 1,
                silence: None,
                source: None,
                is_paused: false,
                timer: None,
            }
        });
        World {
            now: Millis(0),
            trace,
            checks: Checks::default(),
            queue: Queue::default(),
            network: Network::new(hosts.len()),
            hosts: hosts.collect(),
            shape,
            timers: BTreeSet::new(),
            traffic: (0, 0),
            kills_voters: false,
            mutation,
            next_step: Millis(0),
            seed,
            random: Random::from_seed(!seed),
        }
    }

    /// Creates the cluster as `redis-cli --cluster create` does.
    pub(super) fn form(&mut self) {
        for host in 0..self.hosts.len() {
            self.start(host);
        }
        for host in 0..self.shape.primaries {
            let range = |nth: usize| nth * usize::from(cluster::SLOTS) / self.shape.primaries;
            let (first, last) = (range(host), range(host + 1) - 1);
            self.command(host, &format!("addslotsrange {first} {last}"));
        }
        for host in 0..self.hosts.len() {
            self.command(host, &format!("set-config-epoch {}", host + 1));
        }
        for host in 1..self.hosts.len() {
            self.command(host, "meet 10.0.0.1 7000");
        }
        let known = format!("cluster_known_nodes:{}\r", self.hosts.len());
        let knows_all = |world: &mut World, host: usize| {
            world.hosts[host].is_redis || world.command(host, "info").contains(&known)
        };
        if self.shape.redis_step > 0 {
            self.run(Millis(self.shape.timeout.0 * 4 + 3_000));
        }
        self.run_until(Millis(60_000), |world| {
            (0..world.hosts.len()).all(|host| knows_all(world, host))
        });
        for host in self.shape.primaries..self.hosts.len() {
            if let Some(id) = self.id(host % self.shape.primaries) {
                self.command(host, &format!("replicate {id}"));
            }
        }
    }

    pub(super) fn id(&self, host: usize) -> Option<NodeId> {
        self.hosts[host].machine.as_ref().map(Machine::id)
    }

    /// Runs `CLUSTER line` on a node, and returns the reply.
    pub(super) fn command(&mut self, host: usize, line: &str) -> String {
        self.update_facts(host);
        let now = self.now;
        let entry = &mut self.hosts[host];
        let Some(machine) = &mut entry.machine else { return String::new() };
        let answer = machine.command(now, line);
        self.perform(host);
        answer
    }

    /// Starts the process of a node, unless it is running.
    pub(super) fn start(&mut self, host: usize) {
        let now = self.now;
        let seed = self.seed;
        let entry = &mut self.hosts[host];
        if entry.machine.is_some() {
            return;
        }
        entry.lives += 1;
        for end in self.network.lost.remove(&host).unwrap_or_default() {
            self.queue.plan(now, Event::Closed(end));
        }
        let text = match self.mutation {
            Some(Mutation::ForgetVotes) => entry.disk.as_deref().map(without_votes),
            Some(Mutation::ForgetSlots) => entry.disk.as_deref().map(without_slots),
            Some(Mutation::LoadStaleConfig) => entry.older.clone().or(entry.disk.clone()),
            _ => entry.disk.clone(),
        };
        let random = Random::from_seed(seed ^ (host as u64) << 32 ^ entry.lives << 48);
        let settings = entry.settings.clone();
        let text = text.unwrap_or_default();
        entry.machine = Some(Machine::start(entry.is_redis, settings, &text, random, now));
        (entry.silence, entry.source, entry.is_paused) = (None, None, false);
        self.perform(host);
    }

    /// Kills the process of a node.
    pub(super) fn kill(&mut self, host: usize) {
        self.stop(host);
        for end in self.network.ends_of(host) {
            self.close(end);
        }
    }

    /// Cuts the power of a host, which leaves its connections open at the other end.
    pub(super) fn lose(&mut self, host: usize) {
        self.stop(host);
        let ends = self.network.ends_of(host).into_iter();
        let others = ends.filter_map(|end| self.network.remove(end)).collect();
        self.network.lost.insert(host, others);
        for ends in self.network.lost.values_mut() {
            ends.retain(|end| end.host != host);
        }
    }

    fn stop(&mut self, host: usize) {
        self.hosts[host].machine = None;
        self.set_timer(host);
        // The next process reuses the same link IDs.
        self.queue.cancel(|event| match event {
            Event::Open { from: end, .. }
            | Event::Opened(end)
            | Event::Data(end)
            | Event::Closed(end)
            | Event::Refused(end) => end.host == host,
            Event::Fault(..) | Event::Start(_) => false,
        });
    }

    /// Schedules the next timeout of a node, unless it is stopped or paused.
    pub(super) fn set_timer(&mut self, host: usize) {
        let Host { machine, is_frozen, timer, .. } = &mut self.hosts[host];
        let due = machine.as_ref().filter(|_| !*is_frozen).map(Machine::poll_timeout);
        if *timer != due {
            if let Some(at) = std::mem::replace(timer, due) {
                self.timers.remove(&(at, host));
            }
            self.timers.extend(due.map(|at| (at, host)));
        }
    }

    pub(super) fn run(&mut self, span: Millis) {
        self.run_until(span, |_| false);
    }

    /// Advances time until `done` is true, for at most `span`. Returns whether `done` became true.
    pub(super) fn run_until(&mut self, span: Millis, done: impl Fn(&mut World) -> bool) -> bool {
        let until = self.now + span;
        while self.checks.violation.is_none() {
            let timer = self.timers.first().copied();
            let event = self.queue.next_at();
            let due = [timer.map(|(at, _)| at), event, Some(self.next_step)];
            let next = due.into_iter().flatten().min().unwrap_or(until).max(self.now);
            if next > until {
                self.now = until;
                return false;
            }
            self.now = next;
            if event.is_some_and(|at| at <= next) {
                if let Some((_, event)) = self.queue.next(next) {
                    self.dispatch(event);
                }
            } else if self.next_step <= next {
                self.next_step = next + STEP;
                self.serve();
                self.note_promotions();
                self.check_writers();
                if done(self) {
                    return true;
                }
            } else if let Some((_, host)) = timer {
                self.update_facts(host);
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_timeout(next);
                }
                self.perform(host);
            }
        }
        false
    }

    fn dispatch(&mut self, event: Event) {
        let host = match event {
            Event::Open { from, to, .. } if from.host == to => return,
            Event::Open { to, .. } => to,
            Event::Opened(end) | Event::Data(end) | Event::Closed(end) | Event::Refused(end) => {
                end.host
            }
            Event::Fault(fault, begins) => return self.apply_fault(fault, begins),
            Event::Start(host) => return self.start(host),
        };
        if self.hosts[host].is_frozen {
            // Events queue up in the sockets, and are read in order when the process resumes.
            self.queue.plan(self.now + STEP, event);
            return;
        }
        let now = self.now;
        match event {
            Event::Open { from, to, until } => self.arrive(from, to, until),
            Event::Opened(end) => {
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_connected(now, end.link);
                }
            }
            Event::Data(end) => {
                if !self.is_delayed(end)
                    && let Some(bytes) = self.network.take(end)
                {
                    self.update_facts(host);
                    self.receive(end, &bytes);
                }
            }
            Event::Closed(end) | Event::Refused(end) => {
                self.close(end);
                self.update_facts(host);
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_closed(now, end.link, matches!(event, Event::Refused(_)));
                }
            }
            Event::Fault(..) | Event::Start(_) => {}
        }
        self.perform(host);
    }

    fn receive(&mut self, end: End, bytes: &[u8]) {
        let now = self.now;
        let Ok(Frame::Complete(_, mut message)) = frame(bytes) else {
            return self.violate("cannot decode a message".to_owned());
        };
        if self.mutation == Some(Mutation::ClaimWithOldEpoch)
            && let Message::Full(header, _) = &mut message
            && self.checks.has_won(header.sender)
        {
            header.epoch = 0;
        }
        if self.mutation == Some(Mutation::DropWinnerMessages)
            && let Message::Full(header, _) = &message
            && self.checks.has_won(header.sender)
        {
            return;
        }
        let mut messages = vec![message];
        if self.mutation == Some(Mutation::ForgeVotes)
            && let Message::Full(header, Body::Vote) = &messages[0]
        {
            let header = header.clone();
            let others = (0..self.hosts.len()).filter_map(|host| self.id(host));
            let forged = others.map(|sender| {
                let mut header = header.clone();
                header.sender = sender;
                Message::Full(header, Body::Vote)
            });
            messages.extend(forged.collect::<Vec<_>>());
        }
        for message in messages {
            if let Some(machine) = &mut self.hosts[end.host].machine {
                machine.handle_message(now, end.link, message);
            }
        }
    }

    /// Passes the state of a server to its state machine.
    pub(super) fn update_facts(&mut self, host: usize) {
        let now = self.now;
        let Host { machine, offset, silence, source, is_paused, .. } = &mut self.hosts[host];
        // The server may still be replicating from its previous primary.
        let followed = machine.as_ref().and_then(Machine::followed);
        let is_linked = source.is_some() && *source == followed.and_then(|at| host_at(at.port));
        let facts = Facts {
            is_non_voter: false,
            unix: BEGIN_UNIX + now,
            position: ::cluster::Position::in_stream(*offset),
            is_unfit: false,
            silence: *silence,
            is_synced: is_linked,
            is_linked,
            has_primary_lost_data: false,
            is_paused: *is_paused,
        };
        if let Some(machine) = machine {
            machine.update_facts(now, facts);
        }
    }

    /// Simulates client writes and replication.
    fn serve(&mut self) {
        for host in 0..self.hosts.len() {
            let followed = self.followed_by(host);
            let offset = followed.map(|at| self.hosts[at].offset);
            let writes = between(&mut self.random, 0, 100);
            let takes_writes = !self.writable(host).is_empty();
            let now = self.now;
            let entry = &mut self.hosts[host];
            entry.source = followed;
            if let Some(offset) = offset {
                (entry.offset, entry.silence) = (offset, Some(now));
            } else if takes_writes && !entry.is_paused {
                entry.offset += writes;
            }
        }
    }

    /// Returns the running primary from which a replica receives the replication stream.
    fn followed_by(&self, host: usize) -> Option<usize> {
        let followed = self.hosts[host].machine.as_ref()?.followed()?;
        let at = host_at(followed.port)?;
        let is_there = self.hosts.get(at).is_some_and(|primary| {
            let machine = primary.machine.as_ref().filter(|_| !primary.is_frozen);
            machine.is_some_and(|machine| machine.followed().is_none())
        });
        let is_blocked = self.network.is_cut(host, at) || self.network.is_rejected(host, at);
        (is_there && !self.hosts[host].is_frozen && !is_blocked).then_some(at)
    }

    /// Returns the slots for which a node accepts writes.
    pub(super) fn writable(&self, host: usize) -> SlotSet {
        let Host { machine, is_frozen, .. } = &self.hosts[host];
        let machine = machine.as_ref().filter(|machine| !is_frozen && machine.is_up());
        // After a pause, a node blocks its clients until its leases are renewed.
        let waits = self.mutation != Some(Mutation::ServeWithoutLease);
        let machine = machine.filter(|machine| !waits || machine.has_lease(self.now));
        machine.map(Machine::own_slots).unwrap_or_default()
    }

    pub(super) fn perform(&mut self, host: usize) {
        let now = self.now;
        while let Some(action) = self.hosts[host].machine.as_mut().and_then(Machine::poll_action) {
            match action {
                Action::Save => self.save(host),
                Action::DesiredRole => {
                    let entry = &mut self.hosts[host];
                    entry.is_paused = entry.machine.as_ref().is_some_and(Machine::holds_writes);
                }
                Action::Connect(link, to) => {
                    self.open(End { host, link }, usize::from(to.port.saturating_sub(PORT)));
                }
                Action::Send(link, bytes) => {
                    let end = End { host, link };
                    self.check_sent(end, &bytes);
                    self.trace.note(now, format_args!("{host} sends {}", bytes.len()));
                    self.traffic = (self.traffic.0 + 1, self.traffic.1 + bytes.len() as u64);
                    let is_vote = bytes.get(13) == Some(&6);
                    self.transmit(end, bytes);
                    if self.kills_voters && is_vote && self.random.one_in(2) {
                        self.trace.note(now, format_args!("{host} is killed after its vote"));
                        self.kill(host);
                        self.queue.plan(now + TRAPPED, Event::Start(host));
                    }
                }
                Action::Disconnect(link) => self.close(End { host, link }),
                Action::Publish(_) | Action::Subscribers(..) => {}
                Action::Log(_, text) => self.trace.note(now, format_args!("{host}: {text}")),
            }
        }
        self.set_timer(host);
    }

    fn save(&mut self, host: usize) {
        let now = self.now;
        let is_late = self.mutation == Some(Mutation::SaveLate);
        let entry = &mut self.hosts[host];
        let Some(machine) = &mut entry.machine else { return };
        let Some(text) = machine.file() else { return };
        machine.note_save(now, !entry.disk_fails);
        if entry.disk_fails {
            if entry.is_redis {
                // Redis exits, and is restarted when the faults end.
                self.kill(host);
            }
            return;
        }
        if is_late {
            entry.disk = entry.older.replace(text);
        } else {
            entry.older = entry.disk.replace(text);
        }
        let voted = entry.saved.1;
        entry.saved = on_disk(entry.disk.as_deref().unwrap_or_default());
        if entry.saved.1 < voted {
            self.violate(format!("{host} lost the record of its vote in epoch {voted}"));
        }
    }
}
