//! A small simulated network of state machines, with virtual time, ordered connections and disks that can fail.

use crate::{
    Action, Client, Cluster, CommandOutput, Facts, KeyCounts, LinkId, Position, SavedConfig,
    Settings, wire,
};
use base::random::Random;
use base::{HostPort, Millis, NodeId, Offset};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The latency between two nodes.
const LATENCY: Millis = Millis(1);
/// The duration of a full sync.
const COPY: Millis = Millis(500);
/// The wall-clock time at the start of a test.
const BEGIN_UNIX: u64 = 1_700_000_000_000;
/// The bus port of the first node.
const PORT: u16 = 17_000;

/// One node and its server.
pub(super) struct Host {
    pub(super) machine: Option<Cluster>,
    pub(super) disk: Option<String>,
    pub(super) disk_fails: bool,
    /// The replication link is down, although the bus works.
    pub(super) is_link_broken: bool,
    /// How many times the config file was written.
    pub(super) saves: usize,
    /// The replication offset of the server.
    pub(super) offset: u64,
    /// The replication history of the server. By default it reports none, like a Redis node.
    pub(super) history: Position,
    pub(super) keys: BTreeMap<u16, usize>,
    pub(super) published: Vec<wire::Publication>,
    pub(super) log: Vec<String>,
    /// The types of the messages that the node has sent.
    pub(super) sent: Vec<u16>,
    pub(super) sent_bytes: usize,
    /// The address of its network interface.
    pub(super) local_ip: &'static str,
    settings: Settings,
    pub(super) silence: Option<Millis>,
    /// The host whose data the server has.
    pub(super) data_of: Option<usize>,
    is_paused: bool,
    lives: u64,
    pub(super) started: Millis,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct End {
    host: usize,
    link: LinkId,
}

enum Event {
    Open { from: End, to: usize },
    Opened(End),
    Data(End, Vec<u8>),
    Closed(End),
    Reset(End),
    Refused(End),
}

pub(super) struct Net {
    pub(super) now: Millis,
    pub(super) hosts: Vec<Host>,
    events: BTreeMap<(Millis, u64), Event>,
    planned: u64,
    ends: BTreeMap<End, End>,
    /// Pairs of hosts that are partitioned from each other.
    pub(super) cut: BTreeSet<(usize, usize)>,
    /// The sources and targets of the connections that a firewall rejects.
    pub(super) rejected: BTreeSet<(usize, usize)>,
    /// The hosts whose bus port accepts connections, although their node has not started yet.
    pub(super) loading: BTreeSet<usize>,
}

impl Host {
    /// Returns the host's IP address.
    fn ip(&self) -> &str {
        let ip = self.settings.announced.ip.as_str();
        if ip.is_empty() { "127.0.0.1" } else { ip }
    }
}

impl KeyCounts for BTreeMap<u16, usize> {
    fn count(&self, slot: u16) -> usize {
        self.get(&slot).copied().unwrap_or(0)
    }

    fn is_empty(&self) -> bool {
        self.values().all(|&count| count == 0)
    }
}

/// Converts an error, status, bulk string or integer reply to text.
pub(super) fn text_of(reply: &resp::Value) -> String {
    match reply {
        resp::Value::Error(text) => String::from_utf8(text.clone()).unwrap(),
        resp::Value::Integer(number) => number.to_string(),
        other => other.as_text().map(Cow::into_owned).unwrap_or_default(),
    }
}

/// Settings with a node timeout of one second.
pub(super) fn settings() -> Settings {
    Settings { node_timeout: Millis(1_000), ..Settings::default() }
}

impl Net {
    /// Creates `count` nodes that do not know each other.
    pub(super) fn new(count: usize) -> Net {
        let mut net = Net {
            now: Millis(0),
            hosts: Vec::new(),
            events: BTreeMap::new(),
            planned: 0,
            ends: BTreeMap::new(),
            cut: BTreeSet::new(),
            rejected: BTreeSet::new(),
            loading: BTreeSet::new(),
        };
        for host in 0..count {
            let mut settings = settings();
            let distance = u16::try_from(host).unwrap();
            settings.announced.bus_port = PORT + distance;
            settings.announced.port = PORT - 10_000 + distance;
            net.hosts.push(Host {
                machine: None,
                disk: None,
                disk_fails: false,
                is_link_broken: false,
                saves: 0,
                offset: 1,
                history: Position::default(),
                keys: BTreeMap::new(),
                published: Vec::new(),
                log: Vec::new(),
                sent: Vec::new(),
                sent_bytes: 0,
                local_ip: "127.0.0.1",
                settings,
                silence: None,
                data_of: None,
                is_paused: false,
                lives: 0,
                started: Millis(0),
            });
            net.start(host);
        }
        net
    }

    /// Creates a cluster as `redis-cli --cluster create` does: the first `primaries` nodes share the slots, and the
    /// rest are replicas.
    pub(super) fn cluster(primaries: usize, replicas: usize) -> Net {
        let mut net = Net::new(primaries + replicas);
        for host in 0..primaries {
            let (first, last) = (host * 16384 / primaries, (host + 1) * 16384 / primaries - 1);
            net.ok(host, &format!("addslotsrange {first} {last}"));
            net.ok(host, &format!("set-config-epoch {}", host + 1));
        }
        for host in 1..primaries + replicas {
            net.ok(host, "meet 127.0.0.1 7000");
        }
        net.run(5_000);
        for replica in 0..replicas {
            let primary = net.id(replica % primaries);
            net.ok(primaries + replica, &format!("replicate {primary}"));
        }
        net.run(5_000);
        net
    }

    pub(super) fn start(&mut self, host: usize) {
        let now = self.now;
        let entry = &mut self.hosts[host];
        entry.lives += 1;
        entry.started = now;
        let seed = u64::try_from(host).unwrap() * 1_000 + entry.lives;
        let text = entry.disk.clone().unwrap_or_default();
        let saved = SavedConfig::parse(&text, now).unwrap();
        let random = Random::from_seed(seed);
        entry.machine = Some(Cluster::new(entry.settings.clone(), saved, random, now));
        self.perform(host);
    }

    /// Starts a process at a new address.
    pub(super) fn start_at(&mut self, host: usize, ip: &str) {
        ip.clone_into(&mut self.hosts[host].settings.announced.ip);
        self.start(host);
    }

    /// Kills a process, which closes its connections.
    pub(super) fn kill(&mut self, host: usize) {
        self.hosts[host].machine = None;
        let own: Vec<End> = self.ends.keys().copied().filter(|end| end.host == host).collect();
        for end in own {
            self.close(end);
        }
    }

    /// Changes the settings of all nodes.
    pub(super) fn configure(&mut self, change: impl Fn(&mut Settings)) {
        for host in 0..self.hosts.len() {
            change(&mut self.hosts[host].settings);
            let settings = self.hosts[host].settings.clone();
            self.machine(host).set_settings(settings);
            self.perform(host);
        }
    }

    /// Makes a firewall drop the packets of the connection that `from` has opened to `to`, and reject new ones.
    pub(super) fn drop_outgoing(&mut self, from: usize, to: usize) {
        self.rejected.insert((from, to));
        let id = self.id(to);
        let link = self.machine(from).peers[&id].outbound.expect("the nodes are connected");
        let other = self.ends.remove(&End { host: from, link }).expect("the connection is open");
        self.ends.remove(&other);
    }

    /// Makes a firewall reset the connection that `from` has opened to `to`, and reject new ones.
    pub(super) fn reject(&mut self, from: usize, to: usize) {
        self.rejected.insert((from, to));
        let id = self.id(to);
        if let Some(link) = self.machine(from).peers[&id].outbound {
            let end = End { host: from, link };
            if let Some(other) = self.ends.remove(&end) {
                self.ends.remove(&other);
                self.plan(Event::Reset(other));
            }
            self.plan(Event::Reset(end));
        }
    }

    pub(super) fn machine(&mut self, host: usize) -> &mut Cluster {
        self.hosts[host].machine.as_mut().expect("the node is running")
    }

    pub(super) fn id(&mut self, host: usize) -> NodeId {
        self.machine(host).id()
    }

    /// Runs `CLUSTER line` at a node.
    pub(super) fn command(&mut self, host: usize, line: &str) -> CommandOutput {
        self.command_of(host, 0, line)
    }

    /// Runs `CLUSTER line` as the client with the given ID.
    pub(super) fn command_of(&mut self, host: usize, id: u64, line: &str) -> CommandOutput {
        self.update_facts(host);
        let now = self.now;
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let client = Client { id, ..Client::default() };
        let entry = &mut self.hosts[host];
        let machine = entry.machine.as_mut().expect("the node is running");
        let answer = machine.handle_command(now, &words, &entry.keys, &client);
        self.perform(host);
        answer
    }

    /// Runs `CLUSTER line` and returns the reply as text.
    pub(super) fn answer(&mut self, host: usize, line: &str) -> String {
        text_of(&self.command(host, line).reply)
    }

    #[track_caller]
    pub(super) fn ok(&mut self, host: usize, line: &str) {
        assert_eq!(self.answer(host, line), "OK", "{line}");
    }

    pub(super) fn publish(&mut self, host: usize, publication: wire::Publication) {
        self.machine(host).publish(publication);
        self.perform(host);
    }

    /// Makes a node send a heartbeat to all others now.
    pub(super) fn broadcast_state(&mut self, host: usize) {
        let now = self.now;
        self.machine(host).broadcast_state(now);
        self.machine(host).finish();
        self.perform(host);
    }

    /// Returns a field of CLUSTER INFO.
    pub(super) fn info(&mut self, host: usize, field: &str) -> String {
        let text = self.answer(host, "info");
        let line = text.lines().find_map(|line| line.strip_prefix(&format!("{field}:")));
        line.expect("the field exists").to_owned()
    }

    /// Raises a node's current epoch, as a message from another node would.
    pub(super) fn set_current_epoch(&mut self, host: usize, epoch: u64) {
        let machine = self.machine(host);
        machine.current_epoch = epoch;
        machine.changed(crate::machine::UnsavedChanges::Critical);
    }

    /// Returns the first message that a node sends on an outbound connection.
    pub(super) fn first_ping(&mut self, host: usize) -> Vec<u8> {
        let now = self.now;
        let machine = self.machine(host);
        let link = machine.handle_accepted(now, "127.0.0.1", "127.0.0.1");
        machine.send_heartbeat(now, link, wire::Heartbeat::Ping);
        machine.finish();
        let mut actions = std::iter::from_fn(|| machine.poll_action());
        let sent = actions.find_map(|action| match action {
            Action::Send(to, bytes) if to == link => Some(bytes.to_vec()),
            _ => None,
        });
        sent.expect("the node sends a ping")
    }

    /// Makes a node accept a connection on which `bytes` are already waiting.
    pub(super) fn accept(&mut self, host: usize, bytes: Vec<u8>) {
        let now = self.now;
        let link = self.machine(host).handle_accepted(now, "127.0.0.1", "127.0.0.1");
        self.happen(Event::Data(End { host, link }, bytes));
    }

    fn update_facts(&mut self, host: usize) {
        let now = self.now;
        let primary = self.hosts[host].machine.as_ref().and_then(Cluster::followed);
        let primary = primary.and_then(|at| {
            let primary = self.host_at(at.port + 10_000)?;
            (at.host == self.hosts[primary].ip()).then_some(primary)
        });
        let source =
            primary.filter(|&at| self.hosts[at].machine.is_some() && !self.is_cut(host, at));
        let source = source.filter(|_| !self.hosts[host].is_link_broken);
        // A replica needs some time to reconnect to a primary with a lower offset and sync from it.
        let copied = |at: &usize| {
            let there = &self.hosts[*at];
            let here = &self.hosts[host];
            let has_moved = !there.settings.announced.ip.is_empty();
            there.offset >= here.offset || has_moved || now.since(there.started) > COPY
        };
        let has_primary_lost_data = self.hosts[host].is_link_broken
            && primary.is_some_and(|at| self.hosts[at].offset < self.hosts[host].offset);
        let ahead = source.filter(copied).map(|at| (self.hosts[at].history, self.hosts[at].offset));
        let entry = &mut self.hosts[host];
        if let Some((history, offset)) = ahead {
            entry.history = Position { is_from_scratch: false, ..history };
            (entry.offset, entry.silence, entry.data_of) = (offset, Some(now), primary);
        } else if primary.is_none() {
            entry.data_of = None;
        }
        let facts = Facts {
            unix: Millis(BEGIN_UNIX) + now,
            position: Position { offset: Offset(entry.offset), ..entry.history },
            is_unfit: false,
            silence: entry.silence,
            is_synced: primary.is_some() && entry.data_of == primary,
            is_linked: ahead.is_some(),
            has_primary_lost_data,
            is_non_voter: false,
            is_paused: entry.is_paused,
        };
        if let Some(machine) = &mut entry.machine {
            machine.update_facts(now, facts);
        }
    }

    fn host_at(&self, port: u16) -> Option<usize> {
        port.checked_sub(PORT).map(usize::from).filter(|&host| host < self.hosts.len())
    }

    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cut.contains(&(one, other)) || self.cut.contains(&(other, one))
    }

    fn plan(&mut self, event: Event) {
        self.planned += 1;
        self.events.insert((self.now + LATENCY, self.planned), event);
    }

    fn close(&mut self, end: End) {
        if let Some(other) = self.ends.remove(&end) {
            self.ends.remove(&other);
            self.plan(Event::Closed(other));
        }
    }

    pub(super) fn perform(&mut self, host: usize) {
        let now = self.now;
        while let Some(action) = self.hosts[host].machine.as_mut().and_then(Cluster::poll_action) {
            let entry = &mut self.hosts[host];
            match action {
                Action::Save => {
                    let Some(machine) = &mut entry.machine else { return };
                    let Some(text) = machine.file() else { continue };
                    if entry.disk_fails {
                        machine.handle_save_failed(now);
                    } else {
                        entry.disk = Some(text);
                        entry.saves += 1;
                        machine.handle_saved();
                    }
                }
                Action::DesiredRole => {
                    if let Some(machine) = &mut entry.machine {
                        machine.resolve_stranded(now, &entry.keys);
                    }
                    let holds = entry.machine.as_ref().is_some_and(Cluster::holds_writes);
                    if holds != entry.is_paused {
                        entry.is_paused = holds;
                        self.update_facts(host);
                    }
                }
                Action::Connect(link, HostPort { port, .. }) => {
                    let from = End { host, link };
                    match self.host_at(port) {
                        Some(to) => self.plan(Event::Open { from, to }),
                        None => self.plan(Event::Closed(from)),
                    }
                }
                Action::Send(link, bytes) => {
                    entry.sent.push(bytes[13].into());
                    entry.sent_bytes += bytes.len();
                    if let Some(&to) = self.ends.get(&End { host, link })
                        && !self.is_cut(host, to.host)
                    {
                        self.plan(Event::Data(to, bytes.to_vec()));
                    }
                }
                Action::Disconnect(link) => self.close(End { host, link }),
                Action::Publish(publication) => entry.published.push(publication),
                Action::Subscribers(..) => {}
                Action::Log(_, text) => entry.log.push(format!("{now} {text}")),
            }
        }
    }

    fn happen(&mut self, event: Event) {
        let now = self.now;
        let host = match event {
            Event::Open { from, to } => {
                if self.is_cut(from.host, to) {
                    return;
                }
                if self.loading.contains(&to) {
                    return self.plan(Event::Opened(from));
                }
                let peer_ip = self.hosts[from.host].local_ip;
                let own_ip = self.hosts[to].local_ip;
                let is_rejected = self.rejected.contains(&(from.host, to));
                let Some(machine) = self.hosts[to].machine.as_mut().filter(|_| !is_rejected) else {
                    self.plan(Event::Refused(from));
                    return;
                };
                let link = machine.handle_accepted(now, peer_ip, own_ip);
                let end = End { host: to, link };
                self.ends.insert(from, end);
                self.ends.insert(end, from);
                self.plan(Event::Opened(from));
                to
            }
            Event::Opened(End { host, link }) => {
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_connected(now, link, "127.0.0.1");
                }
                host
            }
            Event::Data(End { host, link }, bytes) => {
                self.update_facts(host);
                if let Some(machine) = &mut self.hosts[host].machine {
                    match wire::frame(&bytes).expect("nodes send valid messages") {
                        wire::Frame::Complete(len, message) => {
                            assert_eq!(len, bytes.len());
                            machine.handle_message(now, link, message);
                        }
                        other => panic!("{other:?}"),
                    }
                }
                host
            }
            Event::Refused(End { host, link }) => {
                self.update_facts(host);
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_refused(now, link);
                }
                host
            }
            Event::Reset(End { host, link }) => {
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_failed(now, link);
                }
                host
            }
            Event::Closed(End { host, link }) => {
                if let Some(machine) = &mut self.hosts[host].machine {
                    machine.handle_closed(now, link);
                }
                host
            }
        };
        self.perform(host);
    }

    /// Advances time by `ms`.
    pub(super) fn run(&mut self, ms: u64) {
        let until = self.now + Millis(ms);
        self.run_until(until, |_| false);
    }

    /// Advances time until the condition is true. Panics if that takes longer than `ms`.
    #[track_caller]
    pub(super) fn wait(&mut self, ms: u64, mut holds: impl FnMut(&mut Net) -> bool) -> u64 {
        let begin = self.now;
        assert!(
            self.run_until(begin + Millis(ms), &mut holds),
            "timed out waiting for the condition"
        );
        self.now.since(begin).0
    }

    fn run_until(&mut self, until: Millis, mut holds: impl FnMut(&mut Net) -> bool) -> bool {
        loop {
            let timers = (0..self.hosts.len())
                .filter_map(|host| Some((self.hosts[host].machine.as_ref()?.poll_timeout(), host)));
            let (at, timer) = timers.min().map_or((until, None), |(at, host)| (at, Some(host)));
            let event = self.events.first_key_value().map(|((at, _), _)| *at);
            let next = event.map_or(at, |event| event.min(at)).max(self.now);
            if next > until {
                self.now = until;
                return false;
            }
            self.now = next;
            if event == Some(next) || event.is_some_and(|event| event < next) {
                if let Some((_, event)) = self.events.pop_first() {
                    self.happen(event);
                }
            } else if let Some(host) = timer {
                self.update_facts(host);
                self.machine(host).handle_timeout(next);
                self.perform(host);
            }
            if holds(self) {
                return true;
            }
        }
    }
}
