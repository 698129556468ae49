//! The state machine of a cluster node: its inputs, outputs and state.
//!
//! Inputs are `handle_*` calls that carry the time of the event. Outputs are the actions of [`Cluster::poll_action`],
//! which must be performed strictly in order, and the time of the next [`Cluster::handle_timeout`]. The state machine
//! does not access a clock, socket, disk or random source, and all its maps are ordered, so the same inputs and seed
//! produce identical outputs.
//!
//! Invariants: a slot belongs to at most one node, which is a primary. A [`LinkId`] in `links` is referenced by exactly
//! the node or handshake that the link identifies. Messages caused by an input are queued after the `Save` of that
//! input's changes.

use crate::action::{Action, Level, LinkId};
use crate::dispute_state::Disputes;
use crate::election::Election;
use crate::file::SavedConfig;
use crate::health::ClusterHealth;
use crate::layout_state::{Databases, Placement};
use crate::ledger::ShardRole;
use crate::links::Link;
use crate::manual_failover::{FailoverPause, ManualFailover};
use crate::moves::{Move, Repair};
use crate::node::{Forgotten, Handshake, Node, OwnEpochs};
use crate::restart::RestartProtection;
use crate::schedule::Schedule;
use crate::settings::{Facts, Faults, NODE_TIMEOUT_MIN, Settings};
use crate::slots::SlotSet;
use crate::transfers::Transfers;
use crate::view::View;
use crate::voted_epochs::VotedEpochs;
use crate::wire::{Header, KINDS};
use base::random::Random;
use base::{HostPort, Millis, NodeId};
use std::cell::OnceCell;
use std::collections::{BTreeMap, VecDeque};

/// The interval between timer ticks.
pub const TICK: Millis = Millis(100);
/// The minimum handshake timeout, and the minimum interval between save attempts.
pub(crate) const TIMEOUT_MIN: Millis = Millis(1_000);

/// The tolerated difference between the wall clock and the event clock, which are read separately and in whole
/// milliseconds. Ignoring it keeps reported timestamps stable across queries.
const CLOCK_TOLERANCE: Millis = Millis(2);

/// The importance of the unsaved changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UnsavedChanges {
    /// There are no unsaved changes.
    #[default]
    Nothing,
    /// State that can be learned again, such as addresses and the slot map. It is saved at most once per second,
    /// because every node sees each slot migration and several nodes may share a disk.
    Recoverable,
    /// A current epoch that was learned from another node. It is critical only once this node repeats it in a message.
    Epoch,
    /// State that other nodes rely on: this node's ID, votes, epochs and slots.
    Critical,
}

/// A cluster node, implemented as a state machine without I/O.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Cluster {
    pub(crate) settings: Settings,
    pub(crate) facts: Facts,
    /// When `facts` was last updated.
    pub(crate) learned: Millis,
    pub(crate) placement: Placement,
    pub(crate) databases: Databases,
    /// This node.
    pub(crate) myself: Node,
    /// All other known nodes.
    pub(crate) peers: BTreeMap<NodeId, Node>,
    /// Nodes in the handshake state, by temporary ID.
    pub(crate) handshakes: BTreeMap<NodeId, Handshake>,
    pub(crate) links: BTreeMap<LinkId, Link>,
    /// Nodes that were recently removed with CLUSTER FORGET.
    pub(crate) forgotten: BTreeMap<NodeId, Forgotten>,
    /// Slots that their owners no longer claim. Any claim to them is accepted.
    pub(crate) unclaimed: SlotSet,
    /// Slots whose local keys must be deleted, because another primary has taken them over.
    pub(crate) lost: SlotSet,
    /// The lost slots whose keys the server is deleting, oldest request first.
    pub(crate) deleting: VecDeque<SlotSet>,
    /// Slots that have moved from this node or its primary to other nodes. Any keys in them are stale, whether they
    /// come from an older file or remain because the primary failed before deleting them.
    pub(crate) left: SlotSet,
    /// Slots that are being migrated key by key from or to this node.
    pub(crate) moves: BTreeMap<u16, Move>,
    /// Slots whose keys must survive a change of owner.
    pub(crate) repair: Repair,
    /// Atomic slot migrations.
    pub(crate) transfers: Transfers,
    /// The role of a member of a lossless shard, which overrides that on the bus.
    pub(crate) shard_role: Option<ShardRole>,
    /// This node is a lossless primary with a lease, and its ledger is committed.
    pub(crate) is_ledger_current: bool,
    pub(crate) disputes: Disputes,
    /// The shard whose data this node has.
    pub(crate) data_of: NodeId,
    /// When this node last received the stream of its shard or served as its primary; `None` if not since its start.
    pub(crate) last_contact: Option<Millis>,
    /// This replica's primary has gained slots while their link was down.
    pub(crate) has_missed_import: bool,
    pub(crate) restart: RestartProtection,
    /// The highest epoch that this node has seen.
    pub(crate) current_epoch: u64,
    /// The epochs in which this node has voted.
    pub(crate) voted: VotedEpochs,
    /// The epochs after the previous input, if invariants are checked.
    pub(crate) checked_epochs: Option<OwnEpochs>,
    pub(crate) health_state: ClusterHealth,
    /// This replica's current election.
    pub(crate) election: Option<Election>,
    /// The last logged reason for a blocked failover, and when it was logged.
    pub(crate) blocked_reason: Option<(&'static str, Millis)>,
    /// The manual failover that this replica is performing.
    pub(crate) order: Option<ManualFailover>,
    /// The vote requests whose replies have been deferred, by candidate.
    pub(crate) candidates: BTreeMap<NodeId, Header>,
    /// The manual failover for which this primary pauses writes.
    pub(crate) failover_pause: Option<FailoverPause>,
    /// The numbers of messages sent and received, indexed like [`KINDS`].
    pub(crate) sent: [u64; KINDS.len()],
    pub(crate) received: [u64; KINDS.len()],
    /// Faults injected by tests.
    pub(crate) faults: Faults,
    /// The number of links that were closed for exceeding the send buffer limit.
    pub(crate) overfull_links: u64,
    pub(crate) random: Random,
    /// The actions caused by the current input.
    caused: Vec<Action>,
    actions: VecDeque<Action>,
    unsaved: UnsavedChanges,
    being_saved: UnsavedChanges,
    /// The earliest time at which non-critical changes are saved again.
    next_lazy_save: Millis,
    /// When a failed save is retried.
    save_again: Option<Millis>,
    /// Whether sending is suspended because critical state could not be saved.
    pub(crate) is_silent: bool,
    /// Whether replies may have been dropped while sending was suspended.
    pub(crate) dropped_replies: bool,
    role_changed: bool,
    next_link: u64,
    /// Derived from the nodes on demand, and discarded whenever they change.
    pub(crate) view: OnceCell<View>,
    /// Derived from the leases in the same way.
    pub(crate) lease_end: OnceCell<Option<Millis>>,
    pub(crate) schedule: Schedule,
    pub(crate) next_tick: Millis,
    pub(crate) last_tick: Millis,
}

impl Cluster {
    /// Creates a node that starts at `now` with the state from its config file. All randomness comes from `random`.
    pub fn new(
        settings: Settings,
        saved: Option<SavedConfig>,
        mut random: Random,
        now: Millis,
    ) -> Cluster {
        let is_new = saved.is_none();
        let mut saved = saved.unwrap_or_else(|| SavedConfig::initial(&settings, &mut random));
        saved.order_ports(settings.is_encrypted);
        let mut cluster = Cluster {
            settings: Settings::default(),
            facts: Facts::default(),
            learned: now,
            data_of: saved.myself.id,
            health_state: ClusterHealth::new(now, !saved.myself.slots.is_empty()),
            restart: RestartProtection::new(now, saved.myself.is_voter()),
            placement: saved.placement,
            databases: saved.databases,
            myself: saved.myself,
            peers: saved.peers,
            handshakes: BTreeMap::new(),
            links: BTreeMap::new(),
            forgotten: BTreeMap::new(),
            unclaimed: SlotSet::default(),
            lost: SlotSet::default(),
            deleting: VecDeque::new(),
            left: saved.left,
            moves: saved.moves,
            repair: Repair::default(),
            transfers: Transfers::default(),
            shard_role: None,
            is_ledger_current: false,
            disputes: Disputes { once_lossless: saved.once_lossless, ..Disputes::default() },
            last_contact: None,
            has_missed_import: false,
            current_epoch: saved.current_epoch,
            voted: VotedEpochs::up_to(saved.voted_epoch),
            checked_epochs: None,
            election: None,
            blocked_reason: None,
            order: None,
            candidates: BTreeMap::new(),
            failover_pause: None,
            sent: [0; KINDS.len()],
            received: [0; KINDS.len()],
            faults: Faults::default(),
            overfull_links: 0,
            random,
            caused: Vec::new(),
            actions: VecDeque::new(),
            unsaved: if is_new { UnsavedChanges::Critical } else { UnsavedChanges::Recoverable },
            being_saved: UnsavedChanges::Nothing,
            next_lazy_save: now,
            save_again: None,
            is_silent: false,
            dropped_replies: false,
            role_changed: true,
            next_link: 0,
            view: OnceCell::new(),
            lease_end: OnceCell::new(),
            schedule: Schedule::default(),
            next_tick: now,
            last_tick: now,
        };
        cluster.data_of = cluster.shard_of(&cluster.myself);
        cluster.log_start(is_new, saved.had_secret);
        cluster.restore_grants(saved.grants, saved.peer_grants);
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

    /// Returns this node's ID.
    pub fn id(&self) -> NodeId {
        self.myself.id
    }

    /// Returns the slots that this node owns.
    pub fn own_slots(&self) -> SlotSet {
        self.myself.slots.clone()
    }

    /// Reconciles the slot map with the loaded data, which has keys in `with_keys`. Keys in slots that this node has
    /// given away are stale and are deleted. Keys in any other slot of another node are retained, and the slot is
    /// marked as importing.
    pub fn handle_loaded(&mut self, with_keys: &SlotSet) {
        if !self.myself.is_primary() {
            return;
        }
        let strange = with_keys.without(&self.myself.slots);
        self.lost = self.lost.or(&strange.and(&self.left));
        // The process may have exited before it saved a copy of these keys.
        self.mark_seized(&strange.and(&self.left));
        for slot in strange.without(&self.left).iter() {
            if !self.import_from_owner(slot) {
                self.log(
                    Level::Notice,
                    format!("Claiming slot {slot}: it has no owner, and this node has keys in it"),
                );
                self.myself.slots.insert(slot);
                self.changed(UnsavedChanges::Critical);
                self.role_changed();
            }
        }
        self.finish();
    }

    /// Applies new settings.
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
        self.myself.zone.clone_from(&announced.zone);
        self.myself.no_failover = self.settings.no_failover;
        self.myself.fast_failover = self.settings.fast_failover;
        if self.myself.address != address {
            self.myself.address = address;
            self.changed(UnsavedChanges::Recoverable);
        }
        self.role_changed();
        self.finish();
    }

    /// Updates the state machine's view of the server.
    pub fn update_facts(&mut self, now: Millis, facts: Facts) {
        let is_write_paused = facts.is_paused && !self.facts.is_paused;
        if self.facts.is_linked && !facts.is_linked {
            self.schedule.check_at_next_tick();
        }
        let expected = self.facts.unix + now.since(self.learned);
        let is_within_tolerance = expected.0.abs_diff(facts.unix.0) <= CLOCK_TOLERANCE.0;
        let unix = if is_within_tolerance { expected } else { facts.unix };
        if self.facts.unix == Millis(0) {
            self.transfers.date_all(unix);
        }
        (self.facts, self.learned) = (Facts { unix, ..facts }, now);
        self.update_position(now);
        if self.myself.is_primary() && self.is_up() {
            self.last_contact = Some(now);
        } else if facts.is_linked || self.last_contact.is_none() {
            // The server can notice the end of a link long after its last byte.
            self.last_contact = self.last_contact.max(facts.silence);
        }
        if facts.is_linked || self.myself.is_primary() {
            self.has_missed_import = false;
        }
        if facts.is_synced {
            let was_incomplete = self.is_incomplete();
            self.data_of = self.shard_of(&self.myself);
            self.restart.stream_of = self.myself.primary();
            if was_incomplete {
                // The other nodes regard this one as no candidate, and hide it from clients.
                self.broadcast_state(now);
            }
        } else if facts.has_primary_lost_data {
            self.restart.stream_of = self.myself.primary();
        } else if self.myself.is_primary() {
            self.restart.stream_of = None;
        }
        if is_write_paused {
            self.send_final_offset(now);
        }
        if self.order.is_some() {
            self.follow_to_end(now);
        }
        self.finish();
    }

    /// Sets the digest of the settings and users that were changed through the endpoint, which the heartbeats announce.
    pub fn announce_overrides(&mut self, digest: u64) {
        self.myself.overrides = Some(digest);
    }

    /// Returns the reachable nodes that announce another such digest, each with that digest.
    pub fn other_overrides(&self) -> Vec<(HostPort, u64)> {
        let differs =
            |peer: &&Node| peer.overrides != self.myself.overrides && peer.outbound.is_some();
        let others = self.peers.values().filter(differs);
        others
            .filter_map(|peer| {
                peer.overrides.and_then(|digest| Some((self.server_address(peer)?, digest)))
            })
            .collect()
    }

    /// Returns the next action to perform. O(1).
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// Returns when [`Cluster::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Millis {
        let election = self.election.as_ref().and_then(Election::due);
        let probe = self.schedule.probes.front().map(|&(at, _)| at);
        election.into_iter().chain(probe).fold(self.next_tick, Millis::min)
    }

    /// Runs every timer that is due. O(nodes).
    pub fn handle_timeout(&mut self, now: Millis) {
        if now >= self.next_tick {
            self.reset_timeouts_after_pause(now);
            self.schedule.gossiped = 0;
            (self.last_tick, self.next_tick) = (now, now + TICK);
            self.save_again(now);
            self.forgotten.retain(|_, one| one.until > now);
            self.maintain_handshakes(now);
            self.check_peers(now);
            self.watch_primary(now);
            self.expire_unconfirmed(now);
            self.close_grants();
            self.expire_abandoned(now);
            self.survey_shards(now);
            self.run_repair_timers(now);
            self.advance_manual_failover(now);
            self.end_suspension(now);
            self.retry_deferred_votes(now);
            self.complete_rules_change(now);
        }
        self.probe_exits(now);
        self.run_election(now);
        self.update_health(now);
        self.finish();
    }

    /// Restarts the ping timeouts after this process was paused, so that peers are not marked as failing.
    fn reset_timeouts_after_pause(&mut self, now: Millis) {
        let slept = now.since(self.last_tick + TICK);
        if slept.0 > self.settings.node_timeout.0 / 4 {
            let waiting = self.peers.values_mut().filter(|peer| peer.pinged.is_some());
            waiting.for_each(|peer| peer.pinged = Some(now));
        }
    }

    /// Returns the node with the given ID, which may be this node.
    pub(crate) fn node(&self, id: NodeId) -> Option<&Node> {
        if id == self.myself.id { Some(&self.myself) } else { self.peers.get(&id) }
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> Option<&mut Node> {
        if id == self.myself.id { Some(&mut self.myself) } else { self.peers.get_mut(&id) }
    }

    /// Returns all known nodes, starting with this node.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        std::iter::once(&self.myself).chain(self.peers.values())
    }

    pub(crate) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        std::iter::once(&mut self.myself).chain(self.peers.values_mut())
    }

    /// Returns the replicas of `primary`.
    pub(crate) fn replicas(&self, primary: NodeId) -> impl Iterator<Item = &Node> {
        self.nodes().filter(move |node| node.follows(primary))
    }

    /// Returns this node if it is a primary, or else its primary.
    pub(crate) fn my_primary(&self) -> Option<&Node> {
        match self.myself.primary() {
            Some(id) => self.node(id),
            None if self.myself.is_primary() => Some(&self.myself),
            None => None,
        }
    }

    /// Returns whether this node is a replica that has not yet synced with its primary.
    pub(crate) fn is_incomplete(&self) -> bool {
        !self.myself.is_primary() && self.data_of != self.shard_of(&self.myself)
    }

    /// Returns the number of bus connections and their memory usage in bytes.
    pub fn links(&self) -> (usize, usize) {
        let bytes = |link: &Link| size_of::<Link>() + link.unsent.1;
        (self.links.len(), self.links.values().map(bytes).sum())
    }

    pub(crate) fn view(&self) -> &View {
        self.view.get_or_init(|| View::of(self.nodes(), self.myself.id))
    }

    /// Returns the size of a majority of the primaries with slots.
    pub(crate) fn quorum(&self) -> usize {
        self.view().voters / 2 + 1
    }

    /// Returns twice the node timeout, which is how long votes and failure reports are valid.
    pub(crate) fn twice_the_timeout(&self) -> Millis {
        Millis(self.settings.node_timeout.0.saturating_mul(2))
    }

    /// Converts the event time `at` to Unix time in milliseconds.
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

    /// Queues an action, which is performed after the changes of the current input are saved.
    pub(crate) fn cause(&mut self, action: Action) {
        self.caused.push(action);
    }

    /// Marks the config file as needing a save.
    pub(crate) fn changed(&mut self, what: UnsavedChanges) {
        self.unsaved = self.unsaved.max(what);
    }

    /// Records that the nodes, and with them the result of [`Cluster::desired_role`], may have changed.
    pub(crate) fn role_changed(&mut self) {
        self.role_changed = true;
        self.view.take();
        self.lease_end.take();
        self.schedule.last_change = self.learned;
        self.schedule.check_at_next_tick();
    }

    /// Returns whether the current input has called [`Cluster::role_changed`].
    pub(crate) fn has_role_changed(&self) -> bool {
        self.role_changed
    }

    /// Finishes an input: queues the save of its changes ahead of the actions that it caused.
    pub(crate) fn finish(&mut self) {
        self.assert_invariants();
        debug_assert!(
            self.view.get().is_none_or(|view| *view == View::of(self.nodes(), self.myself.id)),
            "stale view"
        );
        if self.unsaved_changes() == UnsavedChanges::Epoch
            && self.caused.iter().any(|one| matches!(one, Action::Send(..)))
        {
            self.unsaved = UnsavedChanges::Critical;
        }
        let is_due = match self.unsaved {
            UnsavedChanges::Nothing => false,
            UnsavedChanges::Recoverable | UnsavedChanges::Epoch => {
                self.save_again.is_none() && self.last_tick >= self.next_lazy_save
            }
            // After a failed save, no message depends on this one, and `save_again` limits the rate of the retries.
            UnsavedChanges::Critical => !self.is_silent,
        };
        if is_due {
            self.next_lazy_save = self.last_tick + TIMEOUT_MIN;
            self.actions.push_back(Action::Save);
        }
        if std::mem::take(&mut self.role_changed) {
            self.assert_sole_owner();
            // The driver applies the state of that time, so one action after the last save is enough.
            let mut queued = self.actions.iter().rev().take_while(|&one| *one != Action::Save);
            if !queued.any(|one| *one == Action::DesiredRole) {
                self.actions.push_back(Action::DesiredRole);
            }
        }
        self.actions.extend(self.caused.drain(..));
    }

    /// Returns the new contents of the config file, if they have changed. The caller must then call `handle_saved` or
    /// `handle_save_failed`.
    pub fn file(&mut self) -> Option<String> {
        self.being_saved = std::mem::take(&mut self.unsaved);
        (self.being_saved != UnsavedChanges::Nothing).then(|| self.to_file())
    }

    /// Records that the contents returned by [`Cluster::file`] are durable.
    pub fn handle_saved(&mut self) {
        self.being_saved = UnsavedChanges::Nothing;
        // The promotion may have happened after `file` returned the contents that are now durable.
        self.health_state.is_promotion_unsaved &= self.has_unsaved_critical_state();
        if std::mem::take(&mut self.dropped_replies) {
            // Redis does not repeat a ping on a connection, and considers a node failing until that ping gets a reply.
            self.close_inbound();
            self.finish();
        }
        if self.waits_to_publish() {
            self.role_changed();
            self.finish();
        }
    }

    /// Returns whether state that other nodes rely on is not durable yet.
    pub(crate) fn has_unsaved_critical_state(&self) -> bool {
        self.unsaved_changes() == UnsavedChanges::Critical
    }

    /// Returns the importance of the changes that are not durable yet.
    pub(crate) fn unsaved_changes(&self) -> UnsavedChanges {
        self.unsaved.max(self.being_saved)
    }

    /// Handles a failed save. If other nodes would rely on the unsaved state, pending messages are dropped and sending
    /// is suspended until a save succeeds.
    pub fn handle_save_failed(&mut self, now: Millis) {
        let lost = std::mem::take(&mut self.being_saved);
        self.unsaved = self.unsaved.max(lost);
        self.save_again = Some(now + TIMEOUT_MIN);
        if lost == UnsavedChanges::Critical {
            (self.is_silent, self.dropped_replies) = (true, true);
            self.actions.retain(|action| !matches!(action, Action::Send(..)));
            self.update_health(now);
        }
    }

    /// Retries a failed save. Messages sent from now on are queued after that save.
    fn save_again(&mut self, now: Millis) {
        if self.save_again.is_some_and(|at| now >= at) {
            self.save_again = None;
            self.is_silent = false;
        }
    }
}
