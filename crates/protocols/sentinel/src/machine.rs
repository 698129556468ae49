//! The sentinel state machine: its inputs, its outputs and the ownership of instances.
//!
//! Inputs are `handle_*` calls with the time of the event. Outputs are the actions of [`Sentinel::poll_action`], which
//! must be performed strictly in order, and the deadline for the next [`Sentinel::handle_timeout`]. The state machine
//! accesses no clock, socket, disk or system random source, and all maps are ordered, so the same inputs and seed
//! produce identical outputs.
//!
//! Invariants:
//! - An [`InstanceId`] held by a group is in `instances`.
//! - A [`LinkId`] in `links` is the `id` of exactly one link of that instance.
//! - A `Persist` precedes every action that contains a new vote or epoch (`invariants.rs`).

use crate::action::{Action, Event, Level, LinkId, Reply};
use crate::config::{Config, GroupConfig};
use crate::group::{Group, MEMBERS_MAX, Reboot};
use crate::instance::Lease;
use crate::instance::{Instance, InstanceId, Kind, ReplicaState, SentinelState};
use crate::names::Names;
use crate::scripts::Job;
use crate::settings::{Periods, Settings};
use base::random::Random;
use base::{HostPort, Millis, RunId};
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

/// The minimum interval between timer ticks.
pub const TICK_MIN_MS: u64 = 50;
/// The random jitter added to the tick interval, which keeps sentinels from acting in lockstep.
pub const TICK_SPREAD_MS: u64 = 50;

/// The initial options of a state machine.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The configuration, including the saved state.
    pub config: Config,
    /// The already resolved addresses of hostnames in the configuration.
    pub names: Vec<(String, IpAddr)>,
    /// The port this sentinel listens on.
    pub port: u16,
    /// This sentinel's own password. As in Redis, it is sent to other sentinels if `sentinel-pass` is not set.
    pub own_password: Vec<u8>,
    /// Checks whether the script at a path is executable. If `None`, all scripts are accepted.
    pub can_run: Option<fn(&[u8]) -> bool>,
    /// Whether to ping the other sentinels often enough for [`Sentinel::renew_lease`].
    pub keeps_lease: bool,
}

/// The server in which a sentinel is embedded, while it is a replica that has synced with its primary.
///
/// One that has not must stay unknown. As the only candidate, it could replace a primary that returns with the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnReplica {
    /// The primary that it replicates from.
    pub primary: HostPort,
    /// The host that it announces, if any.
    pub announced_host: Option<String>,
    /// The port that it announces.
    pub port: u16,
}

/// A sentinel without I/O.
#[derive(Debug)]
pub struct Sentinel {
    pub(crate) settings: Settings,
    pub(crate) periods: Periods,
    pub(crate) my_id: RunId,
    pub(crate) port: u16,
    pub(crate) own_password: Vec<u8>,
    pub(crate) can_run: Option<fn(&[u8]) -> bool>,
    pub(crate) keeps_lease: bool,
    pub(crate) lease: Lease,
    pub(crate) current_epoch: u64,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) instances: BTreeMap<InstanceId, Instance>,
    pub(crate) links: BTreeMap<LinkId, InstanceId>,
    pub(crate) names: Names,
    pub(crate) actions: VecDeque<Action>,
    /// Queued and running scripts, oldest first.
    pub(crate) scripts: VecDeque<Job>,
    pub(crate) random: Random,
    pub(crate) simulate_failure: u8,
    next_id: u64,
    /// When the timers run next.
    pub(crate) next_tick: Millis,
    /// When the timers last ran.
    pub(crate) last_tick: Millis,
    /// The start of TILT mode, while it lasts.
    pub(crate) tilt_since: Option<Millis>,
    /// The time since which the known primaries have been unconfirmed, after a pause or a server start.
    pub(crate) woke_at: Option<Millis>,
    /// The retry time of a failed `Persist`. No vote is granted until a retry succeeds.
    pub(crate) unsaved: Option<Millis>,
    /// The current epoch in the last `Persist`, for assertions.
    pub(crate) persisted_epoch: u64,
    /// The group of the server that embeds this sentinel, while that server is in lossless mode.
    pub(crate) lossless_group: Option<String>,
    /// Whether that server knows the primary of its group.
    pub(crate) knows_elected: bool,
    pub(crate) own_replica: Option<OwnReplica>,
}

impl Sentinel {
    /// Creates a sentinel that starts at `now`. `random` is its only source of randomness.
    pub fn new(options: Options, random: Random, now: Millis) -> Sentinel {
        let mut random = random;
        let config = options.config;
        let fresh_id = RunId::generate(&mut random);
        let mut sentinel = Sentinel {
            settings: config.settings,
            periods: Periods::default(),
            my_id: config.my_id.unwrap_or(fresh_id),
            port: options.port,
            own_password: options.own_password,
            can_run: options.can_run,
            keeps_lease: options.keeps_lease,
            lease: Lease::Held(None),
            current_epoch: config.current_epoch,
            groups: BTreeMap::new(),
            instances: BTreeMap::new(),
            links: BTreeMap::new(),
            names: crate::names::known(options.names),
            actions: VecDeque::new(),
            scripts: VecDeque::new(),
            random,
            simulate_failure: 0,
            next_id: 0,
            next_tick: now,
            last_tick: now,
            tilt_since: None,
            woke_at: None,
            unsaved: None,
            persisted_epoch: 0,
            lossless_group: None,
            knows_elected: false,
            own_replica: None,
        };
        for group in config.groups.into_values() {
            sentinel.add_group(group, now);
        }
        sentinel.persist();
        sentinel.log(Level::Warning, format!("Sentinel ID is {}", sentinel.my_id));
        let names: Vec<String> = sentinel.groups.keys().cloned().collect();
        for name in names {
            sentinel.announce_monitor(&name);
        }
        sentinel
    }

    /// Returns this sentinel's ID.
    pub fn my_id(&self) -> RunId {
        self.my_id
    }

    /// Returns the highest epoch that this sentinel has seen.
    pub fn current_epoch(&self) -> u64 {
        self.current_epoch
    }

    /// Returns the primary of `group` as reported to clients, and the configuration epoch.
    pub fn primary_of(&self, group: &str) -> Option<(HostPort, u64)> {
        let epoch = self.groups.get(group)?.config_epoch;
        Some((self.announced_address(&self.current_address(group)?), epoch))
    }

    /// Returns the names of the monitored groups.
    pub fn group_names(&self) -> Vec<String> {
        self.groups.keys().cloned().collect()
    }

    /// Returns the number of connections that this sentinel needs for its instances. O(instances).
    pub fn links_needed(&self) -> usize {
        let links = |instance: &Instance| if instance.is_sentinel() { 1 } else { 2 };
        self.instances.values().map(links).sum()
    }

    /// Returns whether this sentinel leads, or is a candidate to lead, a failover of `group`.
    pub fn failover_in_progress(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|group| group.failover.is_some())
    }

    /// Returns the global settings of the sentinel.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Sets the log level of the process, as a value of `loglevel`. SENTINEL CONFIG SET may change it later.
    pub fn set_log_level(&mut self, word: &'static str) {
        self.settings.log_level = word;
    }

    /// Returns the next action to perform. O(1).
    pub fn poll_action(&mut self) -> Option<Action> {
        self.assert_invariants();
        self.actions.pop_front()
    }

    /// Returns the next deadline for [`Sentinel::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Millis> {
        let starts = self.groups.values().filter_map(|group| group.start_at);
        Some(starts.fold(self.next_tick, Millis::min))
    }

    /// Runs every timer that is due. O(instances).
    pub fn handle_timeout(&mut self, now: Millis) {
        self.handle_pause(now);
        self.next_tick = now + Millis(TICK_MIN_MS + self.random.below(TICK_SPREAD_MS));
        self.last_tick = now;
        self.end_tilt(now);
        if self.unsaved.is_some_and(|at| now >= at) {
            self.unsaved = None;
            self.persist();
        }
        let names: Vec<String> = self.groups.keys().cloned().collect();
        for name in names {
            let members = self.groups.get(&name).map(Group::members).unwrap_or_default();
            for id in members {
                self.maintain_links(id, now);
                self.check_subjective(id, now);
            }
            self.query_primary(&name);
            self.check_reboot(&name, now);
            self.confirm_switchover(&name, now);
            self.check_primary(&name, now);
            self.resolve_disputes(&name, now);
        }
        self.supervise_scripts(now);
    }

    /// Handles an established connection that `Connect` requested. `local_host` is its local address.
    pub fn handle_connected(&mut self, now: Millis, link: LinkId, local_host: &str) {
        match self.links.get(&link) {
            Some(&id) => self.link_opened(id, link, local_host, now),
            // The link was dropped during name resolution, when there was no socket to close yet.
            None => self.actions.push_back(Action::Disconnect(link)),
        }
    }

    /// Handles a connection that was reset, has timed out or could not be opened.
    pub fn handle_failed(&mut self, now: Millis, link: LinkId) {
        if let Some(id) = self.links.remove(&link) {
            self.link_closed(id, link, now);
        }
    }

    /// Like [`Sentinel::handle_failed`], for a connection that the peer has closed in an orderly way.
    pub fn handle_closed(&mut self, now: Millis, link: LinkId) {
        if let Some(&id) = self.links.get(&link) {
            self.at_mut(id).exit.record_close(now);
        }
        self.handle_failed(now, link);
    }

    /// Like [`Sentinel::handle_failed`], for a connection that was refused because no process is listening.
    pub fn handle_refused(&mut self, now: Millis, link: LinkId) {
        if let Some(&id) = self.links.get(&link) {
            self.note_refusal(id, now);
        }
        self.handle_failed(now, link);
    }

    /// Handles a reply or a push message on `link`.
    pub fn handle_reply(&mut self, now: Millis, link: LinkId, reply: &Reply) {
        if let Some(&id) = self.links.get(&link) {
            self.reply_arrived(id, link, reply, now);
        }
    }

    pub(crate) fn log(&mut self, level: Level, text: String) {
        self.actions.push_back(Action::Log(level, text));
    }

    /// Announces an event that concerns no group.
    pub(crate) fn emit(&mut self, level: Level, name: &'static str, text: String) {
        self.actions.push_back(Action::Announce(Event { level, name, text }));
    }

    /// Announces an event of a group. A warning also triggers the group's notification script.
    pub(crate) fn announce(&mut self, group: &str, level: Level, name: &'static str, text: String) {
        if level == Level::Warning {
            self.notify(group, name, &text);
        }
        self.emit(level, name, text);
    }

    /// Announces an event whose message is the description of an instance.
    pub(crate) fn event(&mut self, level: Level, name: &'static str, id: InstanceId) {
        let text = self.describe(id);
        let group = self.at(id).group.clone();
        self.announce(&group, level, name, text);
    }

    /// Formats an instance for events: its kind, name and address, followed by its primary.
    pub(crate) fn describe(&self, id: InstanceId) -> String {
        let instance = self.at(id);
        let name = self.display_name(id);
        let kind = kind_word(instance);
        let address = self.announced_address(&instance.address).words();
        if instance.is_primary() {
            return format!("{kind} {name} {address}");
        }
        let primary =
            self.groups.get(&instance.group).map(|group| self.announced_address_of(group.primary));
        let of = primary.map_or_else(String::new, |primary| primary.words());
        format!("{kind} {name} {address} @ {} {of}", instance.group)
    }

    /// Returns the name of an instance: the group name for a primary, the address for a replica, or the run ID for a
    /// sentinel.
    pub(crate) fn display_name(&self, id: InstanceId) -> String {
        let instance = self.at(id);
        let address = || self.announced_address(&instance.address).to_string();
        match instance.kind {
            Kind::Primary => instance.group.clone(),
            Kind::Replica(_) => address(),
            Kind::Sentinel(_) => instance.run_id.map_or_else(address, |id| id.to_string()),
        }
    }

    pub(crate) fn at(&self, id: InstanceId) -> &Instance {
        self.instances.get(&id).expect("an instance id is held only while the instance exists")
    }

    pub(crate) fn at_mut(&mut self, id: InstanceId) -> &mut Instance {
        self.instances.get_mut(&id).expect("an instance id is held only while the instance exists")
    }

    pub(crate) fn fresh_number(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Returns the address of the primary that is reported to clients and other sentinels.
    pub(crate) fn current_address(&self, name: &str) -> Option<HostPort> {
        Some(self.at(self.groups.get(name)?.current_primary()).address.clone())
    }

    /// Starts monitoring a group.
    pub(crate) fn add_group(&mut self, config: GroupConfig, now: Millis) {
        let primary = self.add_instance(Kind::Primary, &config.name, config.primary, now);
        let mut group = Group::new(config.settings, primary);
        group.config_epoch = config.config_epoch;
        group.leader_epoch = config.leader_epoch;
        // The primary may have restarted while this sentinel was not running.
        group.reboot = (!config.replicas.is_empty()).then_some(Reboot::Checking(now));
        let name = config.name;
        self.groups.insert(name.clone(), group);
        for address in config.replicas {
            self.add_replica(&name, address, now);
        }
        for (address, id) in config.sentinels {
            if id != self.my_id {
                self.add_peer(&name, address, id, now);
            }
        }
    }

    /// Stops monitoring a group.
    pub(crate) fn remove_group(&mut self, name: &str) {
        let Some(group) = self.groups.get(name) else { return };
        for id in group.members() {
            self.remove_instance(id);
        }
        self.groups.remove(name);
    }

    pub(crate) fn announce_monitor(&mut self, name: &str) {
        let Some(group) = self.groups.get(name) else { return };
        let text = format!("{} quorum {}", self.describe(group.primary), group.settings.quorum);
        self.announce(name, Level::Warning, "+monitor", text);
    }

    fn add_instance(&mut self, kind: Kind, group: &str, at: HostPort, now: Millis) -> InstanceId {
        let id = InstanceId(self.fresh_number());
        self.learn_name(&at.host);
        self.instances.insert(id, Instance::new(kind, group, at, now));
        id
    }

    /// Adds a replica. Returns `None` if it is already known, is the primary, or exceeds the limit.
    pub(crate) fn add_replica(
        &mut self,
        name: &str,
        address: HostPort,
        now: Millis,
    ) -> Option<InstanceId> {
        let group = self.groups.get(name)?;
        if group.replicas.len() >= MEMBERS_MAX
            || self.is_same(&self.at(group.primary).address, &address)
            || self.replica_at(name, &address).is_some()
        {
            return None;
        }
        let kind = Kind::Replica(ReplicaState::new(now));
        let id = self.add_instance(kind, name, address.clone(), now);
        self.groups.get_mut(name)?.replicas.insert(address, id);
        Some(id)
    }

    /// Adds another sentinel. Returns `None` if its ID is already known or it exceeds the limit.
    pub(crate) fn add_peer(
        &mut self,
        name: &str,
        address: HostPort,
        run_id: RunId,
        now: Millis,
    ) -> Option<InstanceId> {
        let group = self.groups.get(name)?;
        if group.sentinels.contains_key(&run_id) || group.sentinels.len() >= MEMBERS_MAX {
            return None;
        }
        let kind = Kind::Sentinel(SentinelState::default());
        let id = self.add_instance(kind, name, address, now);
        self.at_mut(id).run_id = Some(run_id);
        self.groups.get_mut(name)?.sentinels.insert(run_id, id);
        Some(id)
    }

    /// Removes an instance and closes its links. The caller must remove it from its group.
    pub(crate) fn remove_instance(&mut self, id: InstanceId) {
        self.close_links(id);
        self.instances.remove(&id);
    }

    /// Closes all links of an instance.
    pub(crate) fn close_links(&mut self, id: InstanceId) {
        let instance = self.at_mut(id);
        let open = [instance.command.clear(), instance.subscription.clear()];
        for link in open.into_iter().flatten() {
            self.links.remove(&link);
            self.actions.push_back(Action::Disconnect(link));
        }
    }

    /// Closes one link.
    pub(crate) fn drop_link(&mut self, link: LinkId) {
        let Some(id) = self.links.remove(&link) else { return };
        let instance = self.at_mut(id);
        if instance.command.id == Some(link) {
            instance.command.clear();
        } else {
            instance.subscription.clear();
        }
        self.actions.push_back(Action::Disconnect(link));
    }
}

/// Returns the name of an instance's kind, as used in events and flags.
pub(crate) fn kind_word(instance: &Instance) -> &'static str {
    match instance.kind {
        Kind::Primary => "master",
        Kind::Replica(_) => "slave",
        Kind::Sentinel(_) => "sentinel",
    }
}
