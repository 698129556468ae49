//! The sentinel as a state machine: what goes in, what comes out, and who owns which instance.
//!
//! Inputs are `handle_*` calls with the time of the event; outputs are the actions of
//! [`Sentinel::poll_action`], to be performed strictly in order, and the time of the next
//! [`Sentinel::handle_timeout`]. No clock, socket, disk or random source is read, and all maps are
//! ordered: the same inputs and seed give the same outputs, byte for byte.
//!
//! Invariants: an [`InstanceId`] held by a group is in `instances`; a [`LinkId`] in `links` is the
//! `id` of exactly one link of that instance; a vote or an epoch that leaves in an action has a
//! `Persist` before it.

use crate::action::{Action, Event, Level, LinkId, Reply};
use crate::config::{Config, GroupConfig};
use crate::group::{Group, MEMBERS_MAX, Reboot};
use crate::instance::{ENDED_APART, Instance, InstanceId, Kind, ReplicaFacts, SentinelFacts};
use crate::names::Names;
use crate::scripts::Job;
use crate::settings::{Periods, Settings};
use base::random::Random;
use base::{HostPort, Millis, RunId};
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

/// The shortest time between two turns of the timers.
pub const TICK_MIN_MS: u64 = 50;
/// The random part of it, which keeps several sentinels from acting in step.
pub const TICK_SPREAD_MS: u64 = 50;

/// What a machine starts from.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The configuration with the remembered state.
    pub config: Config,
    /// What host names of the configuration stand for, as far as that is known.
    pub names: Vec<(String, IpAddr)>,
    /// The port this sentinel listens on.
    pub port: u16,
    /// This sentinel's own password: sent to other sentinels where `sentinel-pass` is not set, as
    /// stock does.
    pub own_password: Vec<u8>,
    /// Whether the script at a path can be run; without this, all can.
    pub can_run: Option<fn(&[u8]) -> bool>,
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
    pub(crate) current_epoch: u64,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) instances: BTreeMap<InstanceId, Instance>,
    pub(crate) links: BTreeMap<LinkId, InstanceId>,
    pub(crate) names: Names,
    pub(crate) actions: VecDeque<Action>,
    /// Calls of scripts that wait or run, the oldest first.
    pub(crate) scripts: VecDeque<Job>,
    pub(crate) random: Random,
    pub(crate) simulate_failure: u8,
    next_id: u64,
    /// When the timers run next.
    pub(crate) next_tick: Millis,
    /// When the timers last ran.
    pub(crate) last_tick: Millis,
    /// Since when silence is judged afresh, if some of it cannot be judged yet.
    pub(crate) tilt_since: Option<Millis>,
    /// Since when it is not known whether there are other primaries by now.
    pub(crate) woke_at: Option<Millis>,
    /// The last `Persist` failed; tried again at this time, and no vote is given until it works.
    pub(crate) unsaved: Option<Millis>,
}

impl Sentinel {
    /// A sentinel that starts at `now`; all its chance comes from `random`.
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

    /// This sentinel's identity.
    pub fn my_id(&self) -> RunId {
        self.my_id
    }

    /// The highest epoch this sentinel has seen.
    pub fn current_epoch(&self) -> u64 {
        self.current_epoch
    }

    /// The primary of `group` as clients are told it, and the epoch of that knowledge.
    pub fn primary_of(&self, group: &str) -> Option<(HostPort, u64)> {
        let epoch = self.groups.get(group)?.config_epoch;
        Some((self.told(&self.current_address(group)?), epoch))
    }

    /// The names of the monitored groups.
    pub fn group_names(&self) -> Vec<String> {
        self.groups.keys().cloned().collect()
    }

    /// The connections to instances that this sentinel has or wants to have. O(instances).
    pub fn links_wanted(&self) -> usize {
        let links = |instance: &Instance| if instance.is_sentinel() { 1 } else { 2 };
        self.instances.values().map(links).sum()
    }

    /// True while this sentinel leads, or tries to lead, a failover of `group`.
    pub fn failover_in_progress(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|group| group.failover.is_some())
    }

    /// The settings of the sentinel itself.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The process logs no less than that, in the words of `loglevel`. SENTINEL CONFIG may say something else.
    pub fn know_log_level(&mut self, word: &'static str) {
        self.settings.log_level = word;
    }

    /// The next action to perform. O(1).
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// When [`Sentinel::handle_timeout`] wants to be called next.
    pub fn poll_timeout(&self) -> Option<Millis> {
        let starts = self.groups.values().filter_map(|group| group.start_at);
        Some(starts.fold(self.next_tick, Millis::min))
    }

    /// Runs every timer that is due. O(instances).
    pub fn handle_timeout(&mut self, now: Millis) {
        self.forgive_own_sleep(now);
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
                self.tend_links(id, now);
                self.check_subjective(id, now);
            }
            self.ask_who_is_primary(&name);
            self.judge_reboot(&name, now);
            self.confirm_heir(&name, now);
            self.check_primary(&name, now);
            self.settle_disputes(&name, now);
        }
        self.tend_scripts(now);
    }

    /// A connection that `Connect` asked for is open; `local_host` is our end of it.
    pub fn handle_connected(&mut self, now: Millis, link: LinkId, local_host: &str) {
        match self.links.get(&link) {
            Some(&id) => self.link_opened(id, link, local_host, now),
            // It was given up while its name was being looked up, when there was nothing to close yet.
            None => self.actions.push_back(Action::Disconnect(link)),
        }
    }

    /// A connection was closed by the other end, or could not be opened.
    pub fn handle_closed(&mut self, now: Millis, link: LinkId) {
        if let Some(id) = self.links.remove(&link) {
            self.link_closed(id, link, now);
        }
    }

    /// As [`Sentinel::handle_closed`], for a connection that could not be opened since nobody listens there.
    pub fn handle_refused(&mut self, now: Millis, link: LinkId) {
        if let Some(&id) = self.links.get(&link) {
            let instance = self.at_mut(id);
            let first = instance.deserted.map_or(now, |(first, _)| first);
            instance.deserted = Some((first, now));
            if self.is_fast(id) {
                // To try again, or to say that it is down.
                let pause = if self.at(id).has_ended() { Millis(0) } else { ENDED_APART };
                self.next_tick = self.next_tick.min(now + pause);
            }
        }
        self.handle_closed(now, link);
    }

    /// A reply, or a pushed message, arrived on `link`.
    pub fn handle_reply(&mut self, now: Millis, link: LinkId, reply: &Reply) {
        if let Some(&id) = self.links.get(&link) {
            self.reply_arrived(id, link, reply, now);
        }
    }

    pub(crate) fn log(&mut self, level: Level, text: String) {
        self.actions.push_back(Action::Log(level, text));
    }

    /// Announces an event that concerns no group.
    pub(crate) fn tell(&mut self, level: Level, name: &'static str, text: String) {
        self.actions.push_back(Action::Announce(Event { level, name, text }));
    }

    /// Announces an event of a group, whose user may want to be called for it.
    pub(crate) fn announce(&mut self, group: &str, level: Level, name: &'static str, text: String) {
        if level == Level::Warning {
            self.notify(group, name, &text);
        }
        self.tell(level, name, text);
    }

    /// Announces an event about an instance, which stands first in the message.
    pub(crate) fn event(&mut self, level: Level, name: &'static str, id: InstanceId) {
        let (text, group) = (self.describe(id), self.at(id).group.clone());
        self.announce(&group, level, name, text);
    }

    /// An instance as events write it: kind, name and address, then its primary.
    pub(crate) fn describe(&self, id: InstanceId) -> String {
        let instance = self.at(id);
        let name = self.display_name(id);
        let kind = kind_word(instance);
        let address = self.told(&instance.address).words();
        if instance.is_primary() {
            return format!("{kind} {name} {address}");
        }
        let primary = self.groups.get(&instance.group).map(|group| self.told_of(group.primary));
        let of = primary.map_or_else(String::new, |primary| primary.words());
        format!("{kind} {name} {address} @ {} {of}", instance.group)
    }

    /// The name of an instance: its group's, its address, or its run id.
    pub(crate) fn display_name(&self, id: InstanceId) -> String {
        let instance = self.at(id);
        let address = || self.told(&instance.address).to_string();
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

    /// The primary of a group that clients and other sentinels are told of.
    pub(crate) fn current_address(&self, name: &str) -> Option<HostPort> {
        Some(self.at(self.groups.get(name)?.current_primary()).address.clone())
    }

    /// Begins to monitor a group.
    pub(crate) fn add_group(&mut self, config: GroupConfig, now: Millis) {
        let primary = self.add_instance(Kind::Primary, &config.name, config.primary, now);
        let mut group = Group::new(config.settings, primary);
        group.config_epoch = config.config_epoch;
        group.leader_epoch = config.leader_epoch;
        // The primary may have been restarted while nobody looked, as this sentinel was.
        group.reboot = (!config.replicas.is_empty()).then_some(Reboot::Judging(now));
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

    /// Adds a replica; `None` if it is known, is the primary, or there are too many.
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
        let kind = Kind::Replica(ReplicaFacts::new(now));
        let id = self.add_instance(kind, name, address.clone(), now);
        self.groups.get_mut(name)?.replicas.insert(address, id);
        Some(id)
    }

    /// Adds another sentinel; `None` if its identity is known or there are too many.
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
        let kind = Kind::Sentinel(SentinelFacts::default());
        let id = self.add_instance(kind, name, address, now);
        self.at_mut(id).run_id = Some(run_id);
        self.groups.get_mut(name)?.sentinels.insert(run_id, id);
        Some(id)
    }

    /// Forgets an instance and closes its links. The caller has taken it out of its group.
    pub(crate) fn remove_instance(&mut self, id: InstanceId) {
        self.close_links(id);
        self.instances.remove(&id);
    }

    /// Closes whatever links an instance has.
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

/// The kind of an instance as events and flags write it.
pub(crate) fn kind_word(instance: &Instance) -> &'static str {
    match instance.kind {
        Kind::Primary => "master",
        Kind::Replica(_) => "slave",
        Kind::Sentinel(_) => "sentinel",
    }
}
