//! Switches a group to another primary, and reconfigures servers.
//!
//! A switch retains the connections: the instances change their kinds and discard their reported state. A leader
//! reconfigures a reachable old primary as soon as the other sentinels have the new configuration (`switchover.rs`). A
//! primary that was only paused, or was replaced by a manual failover, therefore stops accepting writes as soon as it
//! resumes, instead of after the 8 s that apply to other misconfigured servers.

use crate::action::Level;
use crate::group::Failover;
use crate::instance::{Instance, InstanceId, Kind, LosslessReport, Purpose, ReplicaState, Role};
use crate::machine::Sentinel;
use base::{HostPort, Millis};

impl Sentinel {
    /// Performs the last step of a failover.
    pub(crate) fn finish_failover(&mut self, name: &str, failover: Failover, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let Some(promoted) = failover.promoted else { return };
        let old_id = group.primary;
        let (old, new) = (self.at(old_id).address.clone(), self.at(promoted).address.clone());
        // Another sentinel may already have reconfigured a recovered primary and disconnected its clients.
        let follows = !failover.cause.is_forced() && self.at(old_id).role == Role::Replica;
        self.announce_switch(name, &old, &new);
        self.switch_primary(name, &new, now);
        let old_id = self.groups.get(name).and_then(|group| group.replicas.get(&old)).copied();
        let Some(old_id) = old_id else { return };
        // If it is a primary again, it is not a stale one: another switchover has returned the role.
        if failover.has_old_resigned
            && failover.is_old_reconfigured
            && let Some(state) = self.at_mut(old_id).replica_mut()
        {
            state.was_primary = false;
        }
        if !follows && (failover.is_old_reconfigured || self.send_follow(old_id, Some(&new))) {
            self.event(Level::Notice, "+convert-to-slave", old_id);
        }
    }

    pub(crate) fn announce_switch(&mut self, name: &str, old: &HostPort, new: &HostPort) {
        let (old, new) = (self.announced_address(old), self.announced_address(new));
        self.announce(
            name,
            Level::Warning,
            "+switch-master",
            format!("{name} {} {}", old.words(), new.words()),
        );
    }

    /// Makes `new` the primary of the group and the old primary a replica. Clears all role, health and failover state,
    /// but retains the sentinels.
    pub(crate) fn switch_primary(&mut self, name: &str, new: &HostPort, now: Millis) {
        let known = self.replica_at(name, new);
        let Some(group) = self.groups.get_mut(name) else { return };
        group.objectively_down = None;
        group.failover = None;
        group.switched_over = None;
        group.start_at = None;
        group.lost_elections = 0;
        group.reboot = None;
        group.not_before = now;
        group.deferred_until = now;
        let old_primary = group.primary;
        let mut replicas = std::mem::take(&mut group.replicas);
        replicas.retain(|_, id| Some(*id) != known);
        let sentinels: Vec<InstanceId> = group.sentinels.values().copied().collect();
        let primary = known.unwrap_or_else(|| InstanceId(self.fresh_number()));
        self.instances
            .entry(primary)
            .or_insert_with(|| Instance::new(Kind::Primary, name, new.clone(), now));
        self.learn_name(&new.host);
        self.recast(primary, Kind::Primary, now);
        let old_address = self.at(old_primary).address.clone();
        replicas.insert(old_address, old_primary);
        for &id in replicas.values() {
            let was_primary = id == old_primary;
            let state = ReplicaState { was_primary, ..ReplicaState::new(now) };
            self.recast(id, Kind::Replica(state), now);
        }
        for peer in sentinels {
            if let Some(state) = self.at_mut(peer).peer_mut() {
                state.reports_down = false;
            }
        }
        let added: Vec<InstanceId> = replicas.values().copied().collect();
        if let Some(group) = self.groups.get_mut(name) {
            group.primary = primary;
            group.replicas = replicas;
        }
        for id in added {
            self.event(Level::Notice, "+slave", id);
        }
        // The old primary may be an alias of the new one.
        self.merge_members(name);
        self.persist();
        for id in self.replicas_of(name).into_iter().chain([primary]) {
            self.request_info(id, now);
        }
        self.send_hello_to_all(name, now);
    }

    /// Changes the kind of an instance, and retains only its address and connections.
    fn recast(&mut self, id: InstanceId, kind: Kind, now: Millis) {
        let old = self.at_mut(id);
        let mut fresh = Instance::new(kind, &old.group, old.address.clone(), now);
        fresh.command = std::mem::take(&mut old.command);
        fresh.subscription = std::mem::take(&mut old.subscription);
        fresh.last_reconnect = old.last_reconnect;
        fresh.refused = old.refused;
        fresh.exit = old.exit;
        fresh.lossless = old.lossless.map(|report| LosslessReport { has_quorum: false, ..report });
        fresh.last_ping = old.last_ping;
        *old = fresh;
    }

    /// Returns whether two IDs refer to the same instance, or to the same server under two addresses.
    pub(crate) fn are_one_server(&self, one: InstanceId, other: InstanceId) -> bool {
        let run_id = self.at(one).run_id;
        one == other || (run_id.is_some() && run_id == self.at(other).run_id)
    }

    /// Returns whether `address` refers to the same server as `id`, possibly under an alias.
    fn leads_to_itself(&self, id: InstanceId, address: &HostPort) -> bool {
        let Some(group) = self.groups.get(&self.at(id).group) else { return false };
        let mut members = group.replicas.values().chain([&group.primary]);
        let named = members.find(|&&member| self.is_same(&self.at(member).address, address));
        named.is_some_and(|&named| self.are_one_server(id, named))
    }

    /// Makes a server a replica of `primary`, or a primary if that is `None`. One transaction changes the role,
    /// rewrites the configuration and disconnects the clients, which then query a sentinel again. Returns false if the
    /// server is unreachable or itself `primary`, or if its lossless group does not allow the change.
    pub(crate) fn send_follow(&mut self, id: InstanceId, primary: Option<&HostPort>) -> bool {
        let redirects_non_voter = primary.is_some() && self.is_asynchronous_replica(id);
        if self.is_lossless(&self.at(id).group) && !redirects_non_voter
            || !self.at(id).command.up
            || primary.is_some_and(|at| self.leads_to_itself(id, at))
        {
            return false;
        }
        let (host, port) = primary.map_or_else(
            || (b"NO".to_vec(), b"ONE".to_vec()),
            |primary| {
                let HostPort { host, port } = self.announced_address(primary);
                (host.into_bytes(), port.to_string().into_bytes())
            },
        );
        let words = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect();
        let mut commands: Vec<(&str, Vec<Vec<u8>>)> = vec![
            ("MULTI", Vec::new()),
            ("SLAVEOF", vec![host, port]),
            ("CONFIG", words(&["REWRITE"])),
            ("CLIENT", words(&["KILL", "TYPE", "normal"])),
            ("CLIENT", words(&["KILL", "TYPE", "pubsub"])),
            ("EXEC", Vec::new()),
        ];
        for (name, args) in &mut commands {
            let mut command = vec![self.command_name(id, name)];
            command.append(args);
            self.send(id, Purpose::Ignored, command);
        }
        true
    }

    /// Clears the replicas, sentinels and health state of a group (`SENTINEL RESET`), except for the sentinels that
    /// the lease depends on.
    pub(crate) fn reset_group(&mut self, name: &str, now: Millis) {
        let retained = self.sentinels_retained_by_reset(name, now);
        let Some(group) = self.groups.get_mut(name) else { return };
        let others = group.replicas.values().chain(group.sentinels.values()).copied();
        let others: Vec<InstanceId> = others.filter(|id| !retained.contains(id)).collect();
        group.replicas.clear();
        group.sentinels.retain(|_, id| retained.contains(id));
        group.objectively_down = None;
        group.failover = None;
        group.start_at = None;
        group.lost_elections = 0;
        group.reboot = None;
        group.not_before = now;
        group.deferred_until = now;
        let primary = group.primary;
        for id in others {
            self.remove_instance(id);
        }
        self.close_links(primary);
        self.recast(primary, Kind::Primary, now);
        self.at_mut(primary).last_reconnect = None;
        self.event(Level::Warning, "+reset-master", primary);
        self.persist();
    }
}
