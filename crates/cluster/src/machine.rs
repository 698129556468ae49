//! A node of the cluster as a state machine: what goes in, what comes out, and who owns which state.
//!
//! Inputs are `handle_*` calls with the time of the event; outputs are the actions of [`Cluster::poll_action`], to be
//! performed strictly in order, and the time of the next [`Cluster::handle_timeout`]. No clock, socket, disk or random
//! source is read, and all maps are ordered: the same inputs and seed give the same outputs, byte for byte.
//!
//! Invariants: a slot is in the set of one node at most, and that one is a primary; a [`LinkId`] in `links` is known to
//! exactly the node or stranger that the link names; whatever an input causes to be sent stands behind the `Save`
//! of what it has changed.

use crate::action::{Action, Level, LinkId};
use crate::election::Election;
use crate::file::Remembered;
use crate::handover::{Order, Yielding};
use crate::links::Link;
use crate::moves::{Move, Repair};
use crate::node::{Forgotten, Node, Stranger};
use crate::returned::Moved;
use crate::settings::{Facts, Faults, NODE_TIMEOUT_MIN, Settings};
use crate::slots::SlotSet;
use crate::standing::Standing;
use crate::transfers::Transfers;
use crate::wire::{Header, KINDS};
use base::random::Random;
use base::{Millis, NodeId};
use std::collections::{BTreeMap, VecDeque};

/// Between two turns of the timers.
pub const TICK: Millis = Millis(100);
/// The shortest time for which a stranger is waited for, and between two tries to save.
pub(crate) const PATIENCE_MIN: Millis = Millis(1_000);

/// Wall time and the time of events are read one after the other, and in whole milliseconds: so far they may seem to part
/// without having done so. Whoever asks twice when something was is told the same.
const CLOCKS_APART: Millis = Millis(2);

/// How much depends on a change that is not saved yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unsaved {
    /// There is none.
    #[default]
    Nothing,
    /// It could be found out again: who is where. It is saved once a second at most, for as a slot moves all nodes of a
    /// cluster learn of it, and each of them may have its disk in common with others.
    Knowledge,
    /// Others rely on it: this node's id, its votes, epochs and slots.
    Promises,
}

/// A node of the cluster, without I/O.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) settings: Settings,
    pub(crate) facts: Facts,
    /// When they were told.
    pub(crate) learned: Millis,
    /// This node.
    pub(crate) myself: Node,
    /// The others.
    pub(crate) peers: BTreeMap<NodeId, Node>,
    /// Nodes that are being met, by ids made up for them.
    pub(crate) strangers: BTreeMap<NodeId, Stranger>,
    pub(crate) links: BTreeMap<LinkId, Link>,
    /// Who was forgotten lately.
    pub(crate) forgotten: BTreeMap<NodeId, Forgotten>,
    /// Slots that their owners do not claim any more: whoever does may have them.
    pub(crate) unclaimed: SlotSet,
    /// Slots whose keys are to be deleted here, since another primary has taken them over.
    pub(crate) lost: SlotSet,
    /// Slots that this node, or the primary which it follows, has had, and others have now. Keys of them are old, wherever they
    /// turn up: in a file that was written before, or since whoever was to delete them has died.
    pub(crate) left: SlotSet,
    /// Slots that are on their way from or to this node.
    pub(crate) moves: BTreeMap<u16, Move>,
    /// Slots whose keys must survive a change of owner.
    pub(crate) repair: Repair,
    /// Slots that change hands as a whole.
    pub(crate) transfers: Transfers,
    /// The shard whose data this node has.
    pub(crate) data_of: NodeId,
    /// The primary whose stream has reached this node since that became its primary.
    pub(crate) stream_of: Option<NodeId>,
    /// It has another address now.
    pub(crate) moved: Option<Moved>,
    /// The highest epoch that this node has seen.
    pub(crate) current_epoch: u64,
    /// The epoch in which it has voted last.
    pub(crate) voted_epoch: u64,
    pub(crate) standing: Standing,
    /// Its attempt to take its primary's place.
    pub(crate) election: Option<Election>,
    /// What the log has been told last of why it does not, and when.
    pub(crate) hindrance: Option<(&'static str, Millis)>,
    /// An order to take its primary's place.
    pub(crate) order: Option<Order>,
    /// A candidate that gets its answer later.
    pub(crate) candidate: Option<(NodeId, Box<Header>)>,
    /// A replica that takes this node's place by order.
    pub(crate) yielding: Option<Yielding>,
    /// Messages sent and received, by the places in [`KINDS`].
    pub(crate) sent: [u64; KINDS.len()],
    pub(crate) received: [u64; KINDS.len()],
    /// What tests want to go wrong.
    pub(crate) faults: Faults,
    /// Links that were closed since too much waited to be sent.
    pub(crate) overfull_links: u64,
    pub(crate) random: Random,
    /// What the present input has caused.
    caused: Vec<Action>,
    actions: VecDeque<Action>,
    unsaved: Unsaved,
    being_saved: Unsaved,
    /// From when on mere knowledge is saved again.
    save_knowledge: Millis,
    /// When it is tried again to save what could not be saved.
    save_again: Option<Millis>,
    /// What others rely on could not be saved: nothing is sent.
    pub(crate) is_silent: bool,
    /// Somebody may have got no answer for that.
    pub(crate) owes_answers: bool,
    duty_changed: bool,
    next_link: u64,
    pub(crate) ticks: u64,
    pub(crate) next_tick: Millis,
    pub(crate) last_tick: Millis,
}

impl Cluster {
    /// A node that starts at `now` with what its file has remembered; all its chance comes from `random`.
    pub fn new(
        settings: Settings,
        remembered: Option<Remembered>,
        mut random: Random,
        now: Millis,
    ) -> Cluster {
        let is_new = remembered.is_none();
        let mut remembered = remembered.unwrap_or_else(|| Remembered::new(&mut random));
        remembered.order_ports(settings.is_encrypted);
        let data_of = remembered.myself.id;
        let standing = Standing::new(now, !remembered.myself.slots.is_empty());
        let mut cluster = Cluster {
            settings: Settings::default(),
            facts: Facts::default(),
            learned: now,
            myself: remembered.myself,
            peers: remembered.peers,
            strangers: BTreeMap::new(),
            links: BTreeMap::new(),
            forgotten: BTreeMap::new(),
            unclaimed: SlotSet::default(),
            lost: SlotSet::default(),
            left: remembered.left,
            moves: remembered.moves,
            repair: Repair::default(),
            transfers: Transfers::default(),
            data_of,
            stream_of: None,
            moved: None,
            current_epoch: remembered.current_epoch,
            voted_epoch: remembered.voted_epoch,
            standing,
            election: None,
            hindrance: None,
            order: None,
            candidate: None,
            yielding: None,
            sent: [0; KINDS.len()],
            received: [0; KINDS.len()],
            faults: Faults::default(),
            overfull_links: 0,
            random,
            caused: Vec::new(),
            actions: VecDeque::new(),
            unsaved: Unsaved::Promises,
            being_saved: Unsaved::Nothing,
            save_knowledge: now,
            save_again: None,
            is_silent: false,
            owes_answers: false,
            duty_changed: true,
            next_link: 0,
            ticks: 0,
            next_tick: now,
            last_tick: now,
        };
        cluster.data_of = cluster.shard_of(&cluster.myself);
        cluster.log_start(is_new, remembered.had_secret);
        cluster.resume_grants(remembered.grants);
        cluster.set_settings(settings);
        cluster
    }

    fn log_start(&mut self, is_new: bool, had_secret: bool) {
        let id = self.myself.id;
        let state =
            if is_new { "No cluster configuration found" } else { "Node configuration loaded" };
        self.log(Level::Notice, format!("{state}, I'm {id}"));
        if had_secret {
            let text = "Removed the internal secret of a Redis 8 cluster from the cluster config file. An earlier \
                        release may have sent it to clients. To replace it, stop all Redis nodes, then start them again";
            self.log(Level::Warning, text.to_owned());
        }
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.myself.id
    }

    /// The slots that this node has.
    pub fn own_slots(&self) -> SlotSet {
        self.myself.slots.clone()
    }

    /// Slots that this node has lost since it was asked last, and whose keys are to be deleted.
    pub fn take_lost(&mut self) -> SlotSet {
        std::mem::take(&mut self.lost)
    }

    /// Another primary has taken these slots over: their keys are to be deleted here.
    pub(crate) fn lose_slots(&mut self, slots: &SlotSet) {
        self.lost = self.lost.or(slots);
        self.left = self.left.or(slots);
    }

    /// The server has loaded its data, which are in these slots. Those that this node has left were saved before that. If others
    /// have a slot that was never here, its keys are kept until somebody says what is to become of them.
    pub fn handle_loaded(&mut self, with_keys: &SlotSet) {
        if !self.myself.is_primary() {
            return;
        }
        let strange = with_keys.without(&self.myself.slots);
        self.lost = self.lost.or(&strange.and(&self.left));
        for slot in strange.without(&self.left).iter() {
            let owner = self.peers.values().find(|peer| peer.slots.contains(slot));
            if let Some(owner) = owner.map(|owner| owner.id) {
                self.log(
                    Level::Notice,
                    format!(
                        "I have keys for slot {slot}, but the slot is assigned to another node. Setting it \
                         to importing state."
                    ),
                );
                self.moves.insert(slot, Move::From(owner));
            } else {
                self.log(
                    Level::Notice,
                    format!(
                        "I have keys for unassigned slot {slot}. Taking responsibility for it."
                    ),
                );
                self.myself.slots.insert(slot);
            }
            self.changed(Unsaved::Promises);
            self.duty_changed();
        }
        self.finish();
    }

    /// Takes new settings.
    pub fn set_settings(&mut self, settings: Settings) {
        let node_timeout = settings.node_timeout.max(NODE_TIMEOUT_MIN);
        self.settings = Settings { node_timeout, ..settings };
        let announced = &self.settings.announced;
        let mut address = self.myself.address.clone();
        if !announced.ip.is_empty() {
            address.ip.clone_from(&announced.ip);
        }
        (address.port, address.other_port) = (announced.port, announced.other_port);
        address.bus_port = announced.bus_port;
        self.myself.host_name.clone_from(&announced.host_name);
        self.myself.human_name.clone_from(&announced.human_name);
        self.myself.client_ips.clone_from(&announced.client_ips);
        self.myself.client_ports = announced.client_ports;
        self.myself.no_failover = self.settings.no_failover;
        if self.myself.address != address {
            self.myself.address = address;
            self.changed(Unsaved::Knowledge);
        }
        self.duty_changed();
        self.finish();
    }

    /// Takes what has become of the server.
    pub fn learn(&mut self, now: Millis, facts: Facts) {
        let stands_still = facts.is_paused && !self.facts.is_paused;
        let expected = self.facts.unix + now.since(self.learned);
        let is_told = expected.0.abs_diff(facts.unix.0) <= CLOCKS_APART.0;
        let unix = if is_told { expected } else { facts.unix };
        if self.facts.unix == Millis(0) {
            self.transfers.date_all(unix);
        }
        (self.facts, self.learned) = (Facts { unix, ..facts }, now);
        self.myself.offset = facts.offset;
        if facts.is_synced {
            self.data_of = self.shard_of(&self.myself);
            self.stream_of = self.myself.primary();
        } else if self.myself.is_primary() {
            self.stream_of = None;
        }
        if stands_still {
            self.tell_successor(now);
        }
        if self.order.is_some() {
            self.follow_to_end(now);
        }
        self.finish();
    }

    /// The next action to perform. O(1).
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// When [`Cluster::handle_timeout`] wants to be called next.
    pub fn poll_timeout(&self) -> Millis {
        let election = self.election.as_ref().and_then(Election::due);
        election.map_or(self.next_tick, |at| at.min(self.next_tick))
    }

    /// Runs every timer that is due. O(nodes).
    pub fn handle_timeout(&mut self, now: Millis) {
        if now >= self.next_tick {
            self.forgive_own_sleep(now);
            self.ticks += 1;
            (self.last_tick, self.next_tick) = (now, now + TICK);
            self.save_again(now);
            self.forgotten.retain(|_, one| one.until > now);
            self.tend_strangers(now);
            self.tend_links(now);
            self.ping_somebody(now);
            self.judge_silence(now);
            self.tend_taken(now);
            self.tend_repair(now);
            self.tend_order(now);
            self.follow_moved(now);
            self.answer_late(now);
            self.look_for_orphans(now);
        }
        self.stand_for_election(now);
        self.judge_cluster(now);
        self.finish();
    }

    /// Time in which this process did not run is no silence of others.
    fn forgive_own_sleep(&mut self, now: Millis) {
        let slept = now.since(self.last_tick + TICK);
        if slept.0 > self.settings.node_timeout.0 / 4 {
            let waiting = self.peers.values_mut().filter(|peer| peer.pinged.is_some());
            waiting.for_each(|peer| peer.pinged = Some(now));
        }
    }

    /// A node of that id, this one or another.
    pub(crate) fn node(&self, id: NodeId) -> Option<&Node> {
        if id == self.myself.id { Some(&self.myself) } else { self.peers.get(&id) }
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> Option<&mut Node> {
        if id == self.myself.id { Some(&mut self.myself) } else { self.peers.get_mut(&id) }
    }

    /// All nodes whose ids are known, this one first.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        std::iter::once(&self.myself).chain(self.peers.values())
    }

    pub(crate) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        std::iter::once(&mut self.myself).chain(self.peers.values_mut())
    }

    /// The replicas of `primary`.
    pub(crate) fn replicas(&self, primary: NodeId) -> impl Iterator<Item = &Node> {
        self.nodes().filter(move |node| node.follows(primary))
    }

    /// This node if it is a primary, or the one that it follows.
    pub(crate) fn my_primary(&self) -> Option<&Node> {
        match self.myself.primary() {
            Some(id) => self.node(id),
            None if self.myself.is_primary() => Some(&self.myself),
            None => None,
        }
    }

    /// Whether this node is a replica that has yet to copy its primary's data.
    pub(crate) fn is_incomplete(&self) -> bool {
        !self.myself.is_primary() && self.data_of != self.shard_of(&self.myself)
    }

    /// How many connections there are to and from others, and the bytes that they take.
    pub fn links(&self) -> (usize, usize) {
        let bytes = |link: &Link| size_of::<Link>() + link.unsent.1;
        (self.links.len(), self.links.values().map(bytes).sum())
    }

    /// How many primaries are a majority of those that decide.
    pub(crate) fn quorum(&self) -> usize {
        self.nodes().filter(|node| node.is_voter()).count() / 2 + 1
    }

    /// For so long a vote counts, and the report of a silence.
    pub(crate) fn twice_the_timeout(&self) -> Millis {
        Millis(self.settings.node_timeout.0.saturating_mul(2))
    }

    /// Wall time of a moment, in milliseconds.
    pub(crate) fn unix(&self, now: Millis, at: Millis) -> u64 {
        self.facts.unix.since(now.since(at)).0
    }

    pub(crate) fn fresh_link(&mut self) -> LinkId {
        self.next_link += 1;
        LinkId(self.next_link)
    }

    pub(crate) fn log(&mut self, level: Level, text: String) {
        self.cause(Action::Log(level, text));
    }

    /// Has the driver do something once what has changed is saved.
    pub(crate) fn cause(&mut self, action: Action) {
        self.caused.push(action);
    }

    /// Something is to be saved.
    pub(crate) fn changed(&mut self, what: Unsaved) {
        self.unsaved = self.unsaved.max(what);
    }

    /// What [`Cluster::duty`] tells may have changed.
    pub(crate) fn duty_changed(&mut self) {
        self.duty_changed = true;
    }

    /// Ends an input: what it has changed is saved before anything that it has caused is done.
    pub(crate) fn finish(&mut self) {
        let is_due = match self.unsaved {
            Unsaved::Nothing => false,
            Unsaved::Knowledge => {
                self.save_again.is_none() && self.last_tick >= self.save_knowledge
            }
            Unsaved::Promises => !self.is_silent,
        };
        if is_due {
            self.save_knowledge = self.last_tick + PATIENCE_MIN;
            self.actions.push_back(Action::Save);
        }
        if std::mem::take(&mut self.duty_changed) {
            self.actions.push_back(Action::Duty);
        }
        self.actions.extend(self.caused.drain(..));
    }

    /// What the file is to hold, unless it does already. `handle_saved` or `handle_save_failed` must follow.
    pub fn file(&mut self) -> Option<String> {
        self.being_saved = std::mem::take(&mut self.unsaved);
        (self.being_saved != Unsaved::Nothing).then(|| self.to_file())
    }

    /// What [`Cluster::file`] gave is durable.
    pub fn handle_saved(&mut self) {
        self.being_saved = Unsaved::Nothing;
        self.standing.is_new_in_office &= self.has_open_promises();
        if std::mem::take(&mut self.owes_answers) {
            // Redis asks once on a connection, and finds a node failed for as long as it gets no answer there.
            self.close_inbound();
            self.finish();
        }
        if self.waits_to_settle() {
            self.duty_changed();
            self.finish();
        }
    }

    /// Whether others are to rely on something that is not durable yet.
    pub(crate) fn has_open_promises(&self) -> bool {
        self.unsaved.max(self.being_saved) == Unsaved::Promises
    }

    /// It could not be made durable. Whoever cannot keep a promise makes none: if others would rely on it, what was
    /// to be sent is forgotten, and nothing is sent until it is saved.
    pub fn handle_save_failed(&mut self, now: Millis) {
        let lost = std::mem::take(&mut self.being_saved);
        self.unsaved = self.unsaved.max(lost);
        self.save_again = Some(now + PATIENCE_MIN);
        if lost == Unsaved::Promises {
            (self.is_silent, self.owes_answers) = (true, true);
            self.actions.retain(|action| !matches!(action, Action::Send(..)));
            self.judge_cluster(now);
        }
    }

    /// Tries again to save what could not be saved; what is sent from here on waits for that.
    fn save_again(&mut self, now: Millis) {
        if self.save_again.is_some_and(|at| now >= at) {
            self.save_again = None;
            self.is_silent = false;
        }
    }
}
