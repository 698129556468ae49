//! A node: a process with a server thread and a sentinel thread, and the disk that outlives it.

use crate::event::Event;
use crate::fault::Survives;
use crate::machine::Machine;
use crate::mutation::Mutation;
use crate::server::{Server, Snapshot};
use crate::setup::{GROUP, NODES, SERVER_PORT, host_name};
use crate::start::Starting;
use crate::stock::Stock;
use crate::traffic::Part;
use crate::world::World;
use base::random::Random;
use base::{Millis, RunId};
use psync::Identity;
use sentinel::{Config, Line, LinkId};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

/// What outlives the process.
#[derive(Debug)]
pub(crate) struct Disk {
    /// The sentinel's state, as its last `Persist` left it.
    pub(crate) sentinel: Vec<Line>,
    /// Whom the configuration file says to follow.
    pub(crate) follows: Option<usize>,
    /// Who the node is.
    pub(crate) identity: Identity,
    /// The saved data set.
    pub(crate) snapshot: Option<Snapshot>,
    /// Writes of the sentinel's state fail.
    pub(crate) fails: u32,
}

/// One node.
#[derive(Debug)]
pub(crate) struct Node {
    /// Counts the processes.
    pub(crate) life: u64,
    pub(crate) alive: bool,
    /// Its host has power.
    pub(crate) powered: bool,
    pub(crate) listening: bool,
    /// How many faults keep the server's and the sentinel's thread from running.
    pub(crate) pauses: [u32; 2],
    /// What happened while they slept.
    pub(crate) held: VecDeque<(Part, Event)>,
    pub(crate) disk: Disk,
    pub(crate) server: Server,
    pub(crate) sentinel: Option<Machine>,
    pub(crate) starting: Option<Starting>,
    /// The sentinel's links: their connections, and the hosts to which they lead.
    pub(crate) links: BTreeMap<LinkId, (u64, usize)>,
    /// Commands that the sentinel has not answered, and whose they are.
    pub(crate) questions: BTreeMap<u64, (u64, Vec<Vec<u8>>)>,
    pub(crate) next_question: u64,
    /// The epochs in which the sentinel has pleaded for votes in its last candidacy.
    pub(crate) candidacy: Option<RangeInclusive<u64>>,
    /// Where the sentinel's script has sent clients since the process started.
    pub(crate) clients_sent_to: Option<usize>,
    /// When the sentinel's timer is planned.
    pub(crate) armed: Option<Millis>,
}

/// The identity of a node that nobody knows: it is a group of its own until it has another's data.
pub(crate) fn new_identity(random: &mut Random) -> Identity {
    Identity { group: RunId::generate(random), node: RunId::generate(random), epoch: 0 }
}

impl Node {
    /// A node that was never started. The first is the primary of the others.
    pub(crate) fn new(identity: Identity, index: usize) -> Node {
        Node {
            life: 0,
            alive: false,
            powered: true,
            listening: false,
            pauses: [0; 2],
            held: VecDeque::new(),
            disk: Disk {
                sentinel: Vec::new(),
                follows: (index != 0).then_some(0),
                identity,
                snapshot: None,
                fails: 0,
            },
            server: Server::dead(),
            sentinel: None,
            starting: None,
            links: BTreeMap::new(),
            questions: BTreeMap::new(),
            next_question: 0,
            candidacy: None,
            clients_sent_to: None,
            armed: None,
        }
    }

    pub(crate) fn sleeps(&self, part: Part) -> bool {
        self.pauses[usize::from(part == Part::Watcher)] > 0
    }
}

impl World {
    /// Starts a node for the first time, in the role its configuration gives it.
    pub(crate) fn boot(&mut self, index: usize) {
        self.start_process(index);
        let follows = self.nodes[index].disk.follows;
        self.open_for_business(index, follows);
        if index == 0 {
            self.seed_data(index);
        }
    }

    /// Starts a dead node again; its server does not listen until it knows its role.
    pub(crate) fn restart(&mut self, index: usize) {
        if self.nodes[index].alive || self.kept_down[index] {
            return;
        }
        self.trace.note(self.now, format_args!("node {index} starts"));
        self.nodes[index].powered = true;
        self.start_process(index);
        if self.setup.stock == Some(index) {
            // A server asks a sentinel that is its own, and a stock one is a program of its own.
            self.open_for_business(index, self.nodes[index].disk.follows);
        } else {
            self.begin_start(index);
        }
    }

    /// Gives a dead node a new disk: what starts next knows what the user has written, and nobody
    /// knows it.
    pub(crate) fn replace_disk(&mut self, index: usize) {
        self.trace.note(self.now, format_args!("node {index} gets a new disk"));
        let identity = new_identity(&mut self.random);
        let life = self.nodes[index].life;
        self.nodes[index] = Node { life, ..Node::new(identity, index) };
        self.ledger.note_new_disk(index);
    }

    fn start_process(&mut self, index: usize) {
        let machine_seed = self.random.next_u64();
        // A stock sentinel does not write down a newer epoch in which the primary stays.
        if self.ledger.kinds.disks || self.setup.stock == Some(index) {
            self.ledger.excuse(index);
        }
        let config = self.sentinel_config(index);
        let (random, now) = (Random::from_seed(machine_seed), self.time_at(index));
        let is_stock = self.setup.stock == Some(index);
        let sentinel = if is_stock {
            let stock = Stock::new(config, host_name(index), random, now);
            stock.map(|stock| Machine::Stock(Box::new(stock)))
        } else {
            Some(Machine::ours(config, random, now))
        };
        let server = self.fresh_server(index);
        let node = &mut self.nodes[index];
        node.life += 1;
        node.alive = true;
        node.listening = false;
        node.server = server;
        node.sentinel = sentinel;
        node.armed = None;
        node.candidacy = None;
        node.clients_sent_to = None;
        if self.setup.save_period > 0 {
            let life = self.nodes[index].life;
            let at = self.now + Millis(self.setup.save_period);
            self.queue.plan(at, Event::Save { node: index, life });
        }
        self.watcher_turn(index);
    }

    fn sentinel_config(&mut self, index: usize) -> Config {
        let lines = if self.nodes[index].disk.sentinel.is_empty() {
            self.first_lines()
        } else {
            self.nodes[index].disk.sentinel.clone()
        };
        match Config::parse(&lines) {
            Ok(config) => config,
            Err((at, error)) => {
                let line = lines.get(at).map(|line| {
                    line.iter().map(|w| String::from_utf8_lossy(w)).collect::<Vec<_>>().join(" ")
                });
                self.violate(format!("a sentinel cannot read its own state: {error}: {line:?}"));
                Config::default()
            }
        }
    }

    fn first_lines(&self) -> Vec<Line> {
        let (down, failover) = (self.setup.down_after, self.setup.failover_timeout);
        let quorum = NODES / 2 + 1;
        // Half of the worlds; drawn with something else, so that the worlds of kept seeds stay what they are.
        let fast = if self.setup.write_period.is_multiple_of(2) { "yes" } else { "no" };
        let texts = [
            format!("sentinel monitor {GROUP} {} {SERVER_PORT} {quorum}", host_name(0)),
            format!("sentinel down-after-milliseconds {GROUP} {down}"),
            format!("sentinel failover-timeout {GROUP} {failover}"),
            format!("sentinel fast-failover {GROUP} {fast}"),
            format!("sentinel client-reconfig-script {GROUP} /move-clients"),
        ];
        texts.iter().map(|text| text.split(' ').map(|w| w.as_bytes().to_vec()).collect()).collect()
    }

    /// Ends a process. `told`: the system lives on and closes its connections.
    pub(crate) fn kill(&mut self, index: usize, told: bool, survives: Survives) {
        if !self.nodes[index].alive {
            return;
        }
        self.trace.note(self.now, format_args!("node {index} dies told={told} {survives:?}"));
        self.ledger.note_death(self.now, index, self.named_primary() == Some(index));
        self.drop_connections_of(index, told);
        let node = &mut self.nodes[index];
        node.alive = false;
        node.powered = told;
        node.listening = false;
        node.sentinel = None;
        node.server = Server::dead();
        node.starting = None;
        node.links.clear();
        node.questions.clear();
        node.held.clear();
        if survives == Survives::Nothing {
            node.disk.snapshot = None;
        }
    }

    /// Makes lines durable, unless the disk fails or a rule is broken.
    pub(crate) fn persist_sentinel(&mut self, index: usize, lines: Vec<Line>) {
        // A stock one votes again after its vote was not saved: its disk does not fail.
        if self.nodes[index].disk.fails > 0 && self.setup.stock != Some(index) {
            let now = self.time_at(index);
            if let Some(sentinel) = &mut self.nodes[index].sentinel {
                sentinel.handle_persist_failed(now);
            }
            return;
        }
        let disk = &mut self.nodes[index].disk.sentinel;
        *disk = match self.mutation {
            Some(Mutation::VoteNotDurable) => crate::mutation::without_vote(disk, lines),
            _ => lines,
        };
    }

    /// Lets a thread run again: what it missed comes at once, in order, before anything new.
    pub(crate) fn wake(&mut self, index: usize, part: Part) {
        if self.nodes[index].sleeps(part) {
            return;
        }
        let held = std::mem::take(&mut self.nodes[index].held);
        for (of, event) in held {
            if of == part {
                self.happen(event);
            } else {
                self.nodes[index].held.push_back((of, event));
            }
        }
    }

    /// The node that the most recent configuration of any living sentinel names.
    pub(crate) fn named_primary(&self) -> Option<usize> {
        let named = self.nodes.iter().filter_map(|node| node.sentinel.as_ref()?.primary());
        let (address, _) = named.max_by_key(|(_, epoch)| *epoch)?;
        crate::setup::host_of(&address.host)
    }
}
