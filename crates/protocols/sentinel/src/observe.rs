//! Handles INFO replies: new replicas, role changes, completed promotions and misconfigured servers.
//!
//! A server that contradicts the configuration is corrected only after [`STRAY_PUBLISH_PERIODS`] hello periods, so that
//! a newer configuration that explains its state can arrive first. A stale primary is corrected sooner
//! (`stale_primary.rs`).

use crate::action::{Level, Reply};
use crate::group::{Group, MEMBERS_MAX, Reboot, Step};
use crate::info::{Report, parse};
use crate::instance::{INFO_BYTES_MAX, Instance, InstanceId, Kind, Reconf, Role};
use crate::machine::Sentinel;
use base::{HostPort, Millis};

/// The number of hello periods for which a server may contradict the configuration before it is corrected.
pub const STRAY_PUBLISH_PERIODS: u64 = 4;

impl Sentinel {
    /// Handles an instance's reply to INFO.
    pub(crate) fn info_arrived(&mut self, id: InstanceId, reply: &Reply, now: Millis) {
        let text = match reply {
            Reply::Bulk(bytes) => bytes.as_slice(),
            Reply::Text(text) => text.as_bytes(),
            _ => return,
        };
        let mut report = parse(text);
        let instance = self.at_mut(id);
        if report.loading && !instance.is_primary() {
            // A server takes the replica role only after it has loaded its data, which must not look like a promotion.
            report.role.take_if(|role| *role == Role::Primary);
        }
        instance.info = text[..text.len().min(INFO_BYTES_MAX)].to_vec();
        instance.info_at = instance.info_sent;
        instance.keys = report.keys;
        // The counter covers the entire life of the process only until the first save resets it.
        instance.changes = report.changes_since_save.filter(|_| report.saves == Some(0));
        instance.lossless = Some(report.lossless);
        instance.loading_since = report.loading.then(|| instance.loading_since.unwrap_or(now));
        instance.uptime_seconds = report.uptime_seconds;
        instance.position = report.position(report.primary_offset.unwrap_or(0));
        if let Some(requested_at) = instance.info_at.filter(|_| !report.loading) {
            instance.exit.record_offset(requested_at, instance.position.offset);
        }
        let group = instance.group.clone();
        if !report.loading {
            instance.reloads_since = None;
        }
        if report.group.is_some() {
            self.identify(id);
        }
        let is_first = self.at(id).run_id.is_none();
        self.note_run_id(id, &report, now);
        self.note_listed_replicas(id, &report, now);
        if is_first && self.at(id).is_primary() {
            self.discover_after_reset(&group, now);
        }
        if let Some(host) = &report.primary_host {
            self.learn_name(host);
        }
        note_replication(self.at_mut(id), &report, now);
        self.note_role(id, &report, now);
        self.note_successor(id, &report, now);
        self.note_disk(id, &report, now);
        self.observe_election(id, now);
        self.act_on_role(id, now);
        self.repeat_missed_check(id, now);
        self.check_reboot(&group, now);
        self.advance_failover(&group, now);
        if self.groups.get(&group).is_some_and(|group| self.awaits_replicas(group)) {
            self.next_tick = now;
        }
    }

    fn note_run_id(&mut self, id: InstanceId, report: &Report, now: Millis) {
        let Some(new) = report.run_id else { return };
        let instance = self.at_mut(id);
        let known = instance.run_id.replace(new);
        let primary = instance.is_primary();
        let group = instance.group.clone();
        if known.is_none() && report.epoch.is_none() && primary {
            // Without epochs, a former primary with unreplicated writes would appear to be ahead.
            if let Some(group) = self.groups.get_mut(&group) {
                group.reboot = None;
            }
        }
        if known.is_none_or(|known| known == new) {
            return;
        }
        let instance = self.at_mut(id);
        instance.reloads_since = report.loading.then_some(now);
        if let Some(state) = instance.replica_mut() {
            // The stored offset belongs to the previous process.
            state.offset = 0;
        }
        self.event(Level::Notice, "+reboot", id);
        self.abort_promotion(id, now);
        if primary {
            self.discover_unlisted_replicas(&group, now);
        }
        if primary && let Some(group) = self.groups.get_mut(&group) {
            group.reboot = Some(Reboot::Checking(now));
            let replicas: Vec<InstanceId> = group.replicas.values().copied().collect();
            for replica in replicas {
                self.request_info(replica, now);
            }
        }
    }

    fn note_listed_replicas(&mut self, id: InstanceId, report: &Report, now: Millis) {
        if !self.at(id).is_primary() || report.role != Some(Role::Primary) {
            return;
        }
        let group = self.at(id).group.clone();
        for address in &report.replicas {
            self.discover_replica(&group, address, now);
        }
    }

    /// Starts to monitor a replica that the primary has named, unless it is known.
    pub(crate) fn discover_replica(&mut self, group: &str, address: &HostPort, now: Millis) {
        if !self.settings.resolve_hostnames && !address.is_numeric() {
            return self.refuse_name(group, address);
        }
        self.learn_name(&address.host);
        if self.is_resolving(&address.host) {
            // The replica may be known by its IP address. The lookup result triggers another INFO.
            return;
        }
        if let Some(replica) = self.add_replica(group, address.clone(), now) {
            let run_id = self.groups.get(group).and_then(|group| self.at(group.primary).run_id);
            if let Some(state) = self.at_mut(replica).replica_mut() {
                state.discovered_under = run_id;
            }
            self.event(Level::Notice, "+slave", replica);
            self.persist();
        }
    }

    /// Ignores a replica that is listed by hostname while `resolve-hostnames` is disabled, as Redis does, and logs this
    /// once.
    fn refuse_name(&mut self, group: &str, address: &HostPort) {
        let Some(group) = self.groups.get_mut(group) else { return };
        if group.refused.len() < MEMBERS_MAX && group.refused.insert(address.clone()) {
            let host = &address.host;
            let text = format!(
                "Cannot monitor replica {address}: '{host}' is a hostname and resolve-hostnames is off"
            );
            self.log(Level::Warning, text);
        }
    }

    fn note_role(&mut self, id: InstanceId, report: &Report, now: Millis) {
        let Some(role) = report.role else { return };
        let instance = self.at_mut(id);
        if role == instance.role {
            return;
        }
        instance.role = role;
        instance.role_since = now;
        if let Some(state) = instance.replica_mut() {
            state.conf_changed_at = now;
        }
        let expected = instance.is_primary() == (role == Role::Primary);
        let name = if expected { "+role-change" } else { "-role-change" };
        let group = instance.group.clone();
        let text = format!("{} new reported role is {}", self.describe(id), role.word());
        self.announce(&group, Level::Verbose, name, text);
    }

    fn act_on_role(&mut self, id: InstanceId, now: Millis) {
        let instance = self.at(id);
        if !matches!(instance.kind, Kind::Replica(_)) {
            return;
        }
        match instance.role {
            Role::Primary => self.replica_reports_primary(id, now),
            Role::Replica => {
                self.correct_followed(id, now);
                self.note_reconfiguration(id);
            }
        }
    }

    fn replica_reports_primary(&mut self, id: InstanceId, now: Millis) {
        let name = self.at(id).group.clone();
        let Some(group) = self.groups.get(&name) else { return };
        if group.is_promoted(id) {
            let step = group.step();
            if step == Some(Step::Switchover) {
                self.persist_role(id);
            }
            if matches!(step, Some(Step::Switchover | Step::WaitPromotion)) {
                self.promotion_seen(&name, id, now);
            }
            return;
        }
        self.demote_stale_primaries(&name, now);
        let Some(group) = self.groups.get(&name) else { return };
        let wait = Millis(self.periods.publish.0 * STRAY_PUBLISH_PERIODS);
        // The server may have been promoted in a failover that this sentinel has not learned of. It is demoted only
        // while the known primary works, and after the hello messages have had time to arrive.
        if self.primary_looks_sane(group, now)
            && self.reachable_for(id, wait, now)
            && now.since(self.at(id).role_since) > wait
        {
            let primary = self.at(group.primary).address.clone();
            if self.send_follow(id, Some(&primary)) {
                self.event(Level::Notice, "+convert-to-slave", id);
            }
        }
    }

    fn correct_followed(&mut self, id: InstanceId, now: Millis) {
        let instance = self.at(id);
        let (Some(state), Some(group)) = (instance.replica(), self.groups.get(&instance.group))
        else {
            return;
        };
        let primary = &self.at(group.primary).address;
        let is_stray = |followed: &&HostPort| !self.is_same(followed, primary);
        let Some(followed) = state.follows.as_ref().filter(is_stray) else { return };
        let wait = Millis(self.periods.publish.0 * STRAY_PUBLISH_PERIODS);
        // A replica of the server that is being promoted is not misconfigured. The wait for a newer configuration is
        // not needed if the primary reports that it is the elected one of a lossless group.
        let stray = group.promoted_or_none(followed, self).is_none()
            && self.primary_looks_sane(group, now)
            && (self.elected_term(group.primary).is_some()
                || self.reachable_for(id, wait, now) && now.since(state.conf_changed_at) > wait);
        if stray {
            let primary = primary.clone();
            if self.send_follow(id, Some(&primary)) {
                self.event(Level::Notice, "+fix-slave-config", id);
            }
        }
    }

    /// Tracks the reconfiguration of a replica, which first reports the promoted server as its primary and then reports
    /// its link as up.
    fn note_reconfiguration(&mut self, id: InstanceId) {
        let instance = self.at(id);
        let (Some(state), Some(group)) = (instance.replica(), self.groups.get(&instance.group))
        else {
            return;
        };
        let promoted = group.failover.and_then(|failover| failover.promoted);
        let Some(promoted) = promoted.map(|promoted| &self.at(promoted).address) else { return };
        let follows = state.follows.as_ref().is_some_and(|at| self.is_same(at, promoted));
        let up = state.link_up;
        if matches!(state.reconf, Reconf::Sent(_)) && follows {
            self.set_reconf(id, Reconf::InProgress, "+slave-reconf-inprog");
        }
        let in_progress =
            self.at(id).replica().is_some_and(|state| state.reconf == Reconf::InProgress);
        if in_progress && up && follows {
            self.set_reconf(id, Reconf::Done, "+slave-reconf-done");
        }
    }

    pub(crate) fn set_reconf(&mut self, id: InstanceId, reconf: Reconf, event: &'static str) {
        if let Some(state) = self.at_mut(id).replica_mut() {
            state.reconf = reconf;
        }
        self.event(Level::Notice, event, id);
    }

    /// Returns whether the primary is up and has recently reported the primary role.
    pub(crate) fn primary_looks_sane(&self, group: &Group, now: Millis) -> bool {
        let primary = self.at(group.primary);
        let fresh = Millis(self.periods.info.0 * 2);
        primary.role == Role::Primary
            && primary.down_since.is_none()
            && group.objectively_down.is_none()
            && primary.info_at.is_some_and(|at| now.since(at) < fresh)
    }

    /// Returns whether the instance has been up for longer than `span`.
    fn reachable_for(&self, id: InstanceId, span: Millis, now: Millis) -> bool {
        let instance = self.at(id);
        instance.down_since.is_none()
            && instance.up_since.is_none_or(|since| now.since(since) > span)
    }
}

impl Group {
    /// Returns `followed` if it is the address of the replica being promoted.
    fn promoted_or_none<'a>(&self, followed: &'a HostPort, of: &Sentinel) -> Option<&'a HostPort> {
        let promoted = self.failover.and_then(|failover| failover.promoted)?;
        of.is_same(&of.at(promoted).address, followed).then_some(followed)
    }
}

fn note_replication(instance: &mut Instance, report: &Report, now: Millis) {
    let Some(state) = instance.replica_mut() else { return };
    if let Some(priority) = report.priority {
        state.priority = priority;
    }
    if let Some(announced) = report.announced {
        state.announced = announced;
    }
    if report.role != Some(Role::Replica) {
        return;
    }
    state.was_primary = false;
    state.offset = report.replica_offset.unwrap_or(state.offset);
    state.link_up = report.link_up.unwrap_or(state.link_up);
    state.link_down_for = match report.link_down_seconds {
        None => Some(Millis(0)),
        Some(seconds) => u64::try_from(seconds).ok().map(|s| Millis(s.saturating_mul(1000))),
    };
    if let (Some(host), Some(port)) = (&report.primary_host, report.primary_port) {
        let follows = HostPort::new(host.clone(), port);
        if state.follows.as_ref() != Some(&follows) {
            state.follows = Some(follows);
            state.conf_changed_at = now;
        }
    }
}
