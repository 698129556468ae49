//! The world: nodes of a cluster, their servers and disks, and time.

use super::checks::{Checks, on_disk};
use super::machine::Machine;
use super::mutation::{Mutation, without_slots, without_votes};
use super::network::{End, Event, Network};
use super::transfers::{Chore, Keys, Mover};
use crate::queue::Queue;
use crate::setup::{between, pick};
use crate::trace::Trace;
use base::random::Random;
use base::{Millis, NodeId};
use cluster::wire::{Body, Frame, Message, frame};
use cluster::{Action, Facts, Settings, SlotSet};
use std::collections::VecDeque;

/// The port of the first node's bus.
const PORT: u16 = 17_000;
/// Wall time when the world begins.
const BEGIN_UNIX: Millis = Millis(1_700_000_000_000);
/// How often servers write and replicate, and it is looked who takes writes.
const STEP: Millis = Millis(50);
/// So long a voter that was killed is away.
const TRAPPED: Millis = Millis(10);

/// A node and its server.
#[allow(clippy::struct_excessive_bools, reason = "each is a fact of its own, not a state")]
pub(super) struct Host {
    pub(super) machine: Option<Machine>,
    /// It runs Redis.
    is_stock: bool,
    pub(super) disk: Option<String>,
    /// The epochs that are on disk: of the cluster, of the last vote, and of the node's slots.
    pub(super) saved: (u64, u64, u64),
    /// What was on disk before.
    older: Option<String>,
    pub(super) disk_fails: bool,
    pub(super) is_frozen: bool,
    settings: Settings,
    pub(super) lives: u64,
    /// The slots whose keys it has.
    pub(super) keys: Keys,
    /// What its process has to do about them, and when each is done.
    pub(super) chores: VecDeque<(Millis, Chore)>,
    /// It was a primary when its keys were looked at last.
    pub(super) was_primary: bool,
    /// Whom it followed then.
    pub(super) follows: Option<usize>,
    offset: u64,
    silence: Option<Millis>,
    /// Whose stream reaches it.
    source: Option<usize>,
    is_paused: bool,
}

pub(super) struct World {
    pub(super) now: Millis,
    pub(super) random: Random,
    pub(super) trace: Trace,
    pub(super) checks: Checks,
    pub(super) queue: Queue<Event>,
    pub(super) network: Network,
    pub(super) hosts: Vec<Host>,
    /// How many shards there are; the first hosts begin as their primaries.
    pub(super) primaries: usize,
    pub(super) timeout: Millis,
    /// The least and the greatest latency.
    pub(super) latency: (u64, u64),
    pub(super) kills_voters: bool,
    /// Slots begin to move now and then.
    pub(super) moves_slots: bool,
    pub(super) movers: Vec<Mover>,
    /// Slots whose keys replicas had missed that became primaries.
    pub(super) missed: SlotSet,
    pub(super) mutation: Option<Mutation>,
    next_step: Millis,
    seed: u64,
}

/// The place of the node that clients reach at `port`.
pub(super) fn host_at(port: u16) -> Option<usize> {
    port.checked_add(10_000)?.checked_sub(PORT).map(usize::from)
}

impl World {
    pub(super) fn new(seed: u64, mutation: Option<Mutation>, trace: Trace) -> World {
        let mut random = Random::from_seed(seed);
        let primaries = pick(&mut random, &[3, 3, 5]);
        let replicas = pick(&mut random, &[1, 2, 2]);
        let timeout = Millis(pick(&mut random, &[1_000, 2_000]));
        let latency = pick(&mut random, &[(0, 2), (1, 10), (10, 60)]);
        // Broken rules are looked for among nodes that keep the others.
        let stock_step = if mutation.is_some() { 0 } else { pick(&mut random, &[0, 0, 2, 3]) };
        let hosts = (0..primaries * (1 + replicas)).map(|host| {
            let mut settings = Settings { node_timeout: timeout, ..Settings::default() };
            let port = PORT + u16::try_from(host).unwrap_or(0);
            (settings.announced.bus_port, settings.announced.port) = (port, port - 10_000);
            Host {
                machine: None,
                is_stock: stock_step > 0 && host % stock_step == 1,
                disk: None,
                saved: (0, 0, 0),
                older: None,
                disk_fails: false,
                is_frozen: false,
                settings,
                lives: 0,
                keys: Keys::default(),
                chores: VecDeque::new(),
                was_primary: true,
                follows: None,
                offset: 1,
                silence: None,
                source: None,
                is_paused: false,
            }
        });
        World {
            now: Millis(0),
            trace,
            checks: Checks::default(),
            queue: Queue::default(),
            network: Network::default(),
            hosts: hosts.collect(),
            primaries,
            timeout,
            latency,
            kills_voters: false,
            moves_slots: false,
            movers: Vec::new(),
            missed: SlotSet::default(),
            mutation,
            next_step: Millis(0),
            seed,
            random,
        }
    }

    /// Makes a cluster of the nodes, as `redis-cli --cluster create` does.
    pub(super) fn form(&mut self) {
        for host in 0..self.hosts.len() {
            self.start(host);
        }
        for host in 0..self.primaries {
            let range = |nth: usize| nth * usize::from(cluster::SLOTS) / self.primaries;
            let (first, last) = (range(host), range(host + 1) - 1);
            self.command(host, &format!("addslotsrange {first} {last}"));
            let places = (first..=last).filter_map(|slot| u16::try_from(slot).ok());
            self.hosts[host].keys.found = places.collect();
        }
        for host in 0..self.hosts.len() {
            self.command(host, &format!("set-config-epoch {}", host + 1));
        }
        for host in 1..self.hosts.len() {
            self.command(host, "meet 10.0.0.1 7000");
        }
        self.run(Millis(self.timeout.0 * 4 + 3_000));
        for host in self.primaries..self.hosts.len() {
            if let Some(id) = self.id(host % self.primaries) {
                self.command(host, &format!("replicate {id}"));
            }
        }
    }

    /// Whether some nodes are Redis: those hand no slots over as a whole.
    pub(super) fn has_stock(&self) -> bool {
        self.hosts.iter().any(|host| host.is_stock)
    }

    pub(super) fn id(&self, host: usize) -> Option<NodeId> {
        self.hosts[host].machine.as_ref().map(Machine::id)
    }

    pub(super) fn command(&mut self, host: usize, line: &str) -> String {
        self.told(host, 0, line)
    }

    /// What a node answers to `CLUSTER line` by the client of that number.
    pub(super) fn told(&mut self, host: usize, id: u64, line: &str) -> String {
        self.learn(host);
        let now = self.now;
        let place = &mut self.hosts[host];
        let Some(machine) = &mut place.machine else { return String::new() };
        let answer = machine.command(now, line, &place.keys, id);
        self.perform(host);
        // What is not on disk is not told.
        if self.hosts[host].disk_fails { "ERR not saved".to_owned() } else { answer }
    }

    /// Starts the process of a node, unless it runs.
    pub(super) fn start(&mut self, host: usize) {
        let (now, seed) = (self.now, self.seed);
        let place = &mut self.hosts[host];
        if place.machine.is_some() {
            return;
        }
        place.lives += 1;
        let text = match self.mutation {
            Some(Mutation::ForgetVotes) => place.disk.as_deref().map(without_votes),
            Some(Mutation::ForgetSlots) => place.disk.as_deref().map(without_slots),
            Some(Mutation::OlderFile) => place.older.clone().or(place.disk.clone()),
            _ => place.disk.clone(),
        };
        let random = Random::from_seed(seed ^ (host as u64) << 32 ^ place.lives << 48);
        let (settings, text) = (place.settings.clone(), text.unwrap_or_default());
        place.machine = Some(Machine::start(place.is_stock, settings, &text, random, now));
        (place.silence, place.source, place.is_paused) = (None, None, false);
        place.was_primary = false;
        place.chores.clear();
        // It would find its slots again by their keys.
        let looks = self.mutation != Some(Mutation::ForgetSlots);
        if let Some(machine) = place.machine.as_mut().and_then(Machine::ours).filter(|_| looks) {
            machine.handle_loaded(&place.keys.found);
        }
        self.perform(host);
    }

    /// Ends the process of a node at once.
    pub(super) fn kill(&mut self, host: usize) {
        self.hosts[host].machine = None;
        // The next process gives the same numbers to its connections.
        self.queue.cancel(|event| match event {
            Event::Open { from: end, .. }
            | Event::Opened(end)
            | Event::Data(end)
            | Event::Closed(end) => end.host == host,
            Event::Fault(..) | Event::Start(_) => false,
        });
        for end in self.network.ends_of(host) {
            self.close(end);
        }
    }

    pub(super) fn run(&mut self, span: Millis) {
        self.run_until(span, |_| false);
    }

    /// Lets time pass until `done`, at most `span`. True if it came to that.
    pub(super) fn run_until(&mut self, span: Millis, done: impl Fn(&mut World) -> bool) -> bool {
        let until = self.now + span;
        while self.checks.violation.is_none() {
            let timers = self.hosts.iter().enumerate().filter(|(_, host)| !host.is_frozen);
            let timers =
                timers.filter_map(|(at, host)| Some((host.machine.as_ref()?.poll_timeout(), at)));
            let timer = timers.min();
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
                    self.happen(event);
                }
            } else if self.next_step <= next {
                self.next_step = next + STEP;
                self.serve();
                self.tend_keys();
                if self.moves_slots && self.random.one_in(20) {
                    self.begin_transfer();
                }
                self.move_slots();
                self.check_writers();
                if done(self) {
                    return true;
                }
            } else if let Some((_, host)) = timer {
                self.learn(host);
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_timeout(next);
                }
                self.perform(host);
            }
        }
        false
    }

    fn happen(&mut self, event: Event) {
        let host = match event {
            Event::Open { from, to, .. } if from.host == to => return,
            Event::Open { to, .. } => to,
            Event::Opened(end) | Event::Data(end) | Event::Closed(end) => end.host,
            Event::Fault(fault, begins) => return self.strike(fault, begins),
            Event::Start(host) => return self.start(host),
        };
        if self.hosts[host].is_frozen {
            // Its sockets fill; it reads them when it wakes, in their order.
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
                    self.learn(host);
                    self.hear(end, &bytes);
                }
            }
            Event::Closed(end) => {
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_closed(end.link);
                }
            }
            Event::Fault(..) | Event::Start(_) => {}
        }
        self.perform(host);
    }

    fn hear(&mut self, end: End, bytes: &[u8]) {
        let now = self.now;
        let Ok(Frame::Whole(_, mut message)) = frame(bytes) else {
            return self.violate("a message cannot be read".to_owned());
        };
        if self.mutation == Some(Mutation::OldClaims)
            && let Message::Full(header, _) = &mut message
            && self.checks.has_won(header.sender)
        {
            header.epoch = 0;
        }
        if self.mutation == Some(Mutation::DeafToWinners)
            && let Message::Full(header, _) = &message
            && self.checks.has_won(header.sender)
        {
            return;
        }
        let mut messages = vec![message];
        if self.mutation == Some(Mutation::OneVoteForAll)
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

    /// Tells a machine how its server does.
    pub(super) fn learn(&mut self, host: usize) {
        let now = self.now;
        let Host { machine, offset, silence, source, is_paused, .. } = &mut self.hosts[host];
        // The server may still follow another one than it is to follow by now.
        let followed = machine.as_ref().and_then(Machine::followed);
        let is_linked = source.is_some() && *source == followed.and_then(|at| host_at(at.port));
        let facts = Facts {
            unix: BEGIN_UNIX + now,
            offset: *offset,
            silence: *silence,
            is_synced: is_linked,
            is_linked,
            is_paused: *is_paused,
        };
        if let Some(machine) = machine {
            machine.learn(now, facts);
        }
    }

    /// Clients write, and replicas follow.
    fn serve(&mut self) {
        for host in 0..self.hosts.len() {
            let followed = self.followed_by(host);
            let offset = followed.map(|at| self.hosts[at].offset);
            let writes = between(&mut self.random, 0, 100);
            let takes_writes = !self.writable(host).is_empty();
            let now = self.now;
            let place = &mut self.hosts[host];
            place.source = followed;
            if let Some(offset) = offset {
                (place.offset, place.silence) = (offset, Some(now));
            } else if takes_writes && !place.is_paused {
                place.offset += writes;
            }
        }
    }

    /// The living primary whose stream reaches a replica.
    pub(super) fn followed_by(&self, host: usize) -> Option<usize> {
        let followed = self.hosts[host].machine.as_ref()?.followed()?;
        let at = host_at(followed.port)?;
        let is_there = self.hosts.get(at).is_some_and(|primary| {
            let machine = primary.machine.as_ref().filter(|_| !primary.is_frozen);
            machine.is_some_and(|machine| machine.followed().is_none())
        });
        (is_there && !self.hosts[host].is_frozen && !self.network.is_cut(host, at)).then_some(at)
    }

    /// The slots for which a node takes writes.
    pub(super) fn writable(&self, host: usize) -> SlotSet {
        let Host { machine, is_frozen, .. } = &self.hosts[host];
        let machine = machine.as_ref().filter(|machine| !is_frozen && machine.is_up());
        // One that has slept holds its clients back until it is vouched for again.
        let waits = self.mutation != Some(Mutation::ServeAsleep);
        let machine = machine.filter(|machine| !waits || machine.is_vouched_for(self.now));
        let served = |machine: &Machine| match self.mutation {
            Some(Mutation::ServeHeld) => machine.own_slots(),
            _ => machine.own_slots().without(&machine.held_slots()),
        };
        machine.map(served).unwrap_or_default()
    }

    pub(super) fn perform(&mut self, host: usize) {
        let now = self.now;
        while let Some(action) = self.hosts[host].machine.as_mut().and_then(Machine::poll_action) {
            match action {
                Action::Save => self.save(host),
                Action::Duty => {
                    let place = &mut self.hosts[host];
                    place.is_paused = place.machine.as_ref().is_some_and(Machine::holds_writes);
                }
                Action::Connect(link, to) => {
                    self.open(End { host, link }, usize::from(to.port.saturating_sub(PORT)));
                }
                Action::Send(link, bytes) => {
                    let end = End { host, link };
                    self.check_sent(end, &bytes);
                    self.trace.note(now, format_args!("{host} sends {}", bytes.len()));
                    self.transmit(end, bytes.to_vec());
                    if self.kills_voters && bytes.get(13) == Some(&6) && self.random.one_in(2) {
                        self.trace.note(now, format_args!("{host} is killed after its vote"));
                        self.kill(host);
                        self.queue.plan(now + TRAPPED, Event::Start(host));
                    }
                }
                Action::Disconnect(link) => self.close(End { host, link }),
                Action::Publish(_) => {}
                Action::Log(_, text) => self.trace.note(now, format_args!("{host}: {text}")),
            }
        }
    }

    fn save(&mut self, host: usize) {
        let now = self.now;
        let is_late = self.mutation == Some(Mutation::SaveLate);
        let place = &mut self.hosts[host];
        let Some(machine) = &mut place.machine else { return };
        let Some(text) = machine.file() else { return };
        machine.note_save(now, !place.disk_fails);
        if place.disk_fails {
            if place.is_stock {
                // It ends, and is started again by whoever does.
                self.kill(host);
            }
            return;
        }
        if is_late {
            place.disk = place.older.replace(text);
        } else {
            place.older = place.disk.replace(text);
        }
        let voted = place.saved.1;
        place.saved = on_disk(place.disk.as_deref().unwrap_or_default());
        if place.saved.1 < voted {
            self.violate(format!(
                "{host} does not know any more that it has voted in epoch {voted}"
            ));
        }
    }

    /// Whether all nodes run, find the cluster up, and have the same map.
    pub(super) fn is_whole(&mut self) -> bool {
        let mut maps = Vec::new();
        for host in 0..self.hosts.len() {
            let is_up = self.hosts[host].machine.as_ref().is_some_and(Machine::is_up);
            if !is_up {
                return false;
            }
            maps.push(self.map(host));
        }
        let mut epochs: Vec<&String> = maps[0].iter().map(|(_, epoch, _)| epoch).collect();
        epochs.sort();
        epochs.dedup();
        maps.iter().all(|map| *map == maps[0]) && epochs.len() == maps[0].len()
    }

    /// Who has which slots under which epoch, as CLUSTER NODES says it at a node.
    fn map(&mut self, host: usize) -> Vec<(String, String, Vec<String>)> {
        let text = self.command(host, "nodes");
        let owner = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            (words.len() > 8).then(|| (words[0].clone(), words[6].clone(), words[8..].to_vec()))
        };
        let mut map: Vec<_> = text.lines().filter_map(owner).collect();
        map.sort();
        map
    }

    /// The state of the cluster for a report.
    pub(super) fn describe(&mut self) -> String {
        let nodes = (0..self.hosts.len()).map(|host| {
            let is_up = self.hosts[host].machine.as_ref().is_some_and(Machine::is_up);
            format!("{host}, up {is_up}:\n{}", self.command(host, "nodes"))
        });
        nodes.collect::<Vec<String>>().concat()
    }
}
