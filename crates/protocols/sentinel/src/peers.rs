//! Handles hello messages from other sentinels: peer discovery and the adoption of newer configurations.
//!
//! A sentinel is identified by its run ID, not by its address. A hello message with a known run ID and a new address
//! updates the address. A message with a new run ID from a known address replaces the previous sentinel at that
//! address, which has lost its disk or its state.

use crate::action::Level;
use crate::hello::Hello;
use crate::instance::{InstanceId, Reconf};
use crate::machine::Sentinel;
use crate::scripts::Caller;
use base::{HostPort, Millis, RunId};

/// The maximum increase of the epoch in one message, so that a corrupt message cannot exhaust the epochs.
pub const EPOCH_JUMP_MAX: u64 = 1 << 32;

impl Sentinel {
    /// Handles a hello message received through an instance's channel or by PUBLISH.
    pub(crate) fn hello_arrived(&mut self, text: &[u8], now: Millis) {
        let Some(hello) = Hello::parse(text, self.settings.resolve_hostnames) else { return };
        if hello.id == self.my_id || !self.groups.contains_key(&hello.group) {
            return;
        }
        if hello.current_epoch.max(hello.config_epoch)
            > self.current_epoch.saturating_add(EPOCH_JUMP_MAX)
        {
            return;
        }
        self.learn_name(&hello.sender.host);
        self.learn_name(&hello.primary.host);
        if self.awaits_names(&hello) {
            return;
        }
        self.meet(&hello, now);
        self.adopt_epoch(&hello.group, hello.current_epoch);
        self.adopt_configuration(&hello, now);
        let known = self.groups.get(&hello.group).and_then(|group| group.sentinels.get(&hello.id));
        if let Some(&peer) = known {
            let peer = self.at_mut(peer);
            peer.last_hello = now;
            if let Some(state) = peer.peer_mut() {
                state.epochs = Some((hello.config_epoch, hello.current_epoch));
            }
        }
        self.note_dispute(&hello, now);
        self.demote_stale_primaries(&hello.group, now);
    }

    /// Returns whether a pending hostname lookup prevents matching the sender and primary of a hello message with the
    /// known instances. The message can be dropped, because it is repeated.
    fn awaits_names(&self, hello: &Hello) -> bool {
        let Some(group) = self.groups.get(&hello.group) else { return false };
        let known = group.sentinels.get(&hello.id).into_iter().chain([&group.primary]);
        let mut hosts = known
            .map(|&id| &self.at(id).address.host)
            .chain([&hello.sender.host, &hello.primary.host]);
        hosts.any(|host| self.is_resolving(host))
    }

    fn meet(&mut self, hello: &Hello, now: Millis) {
        let Some(group) = self.groups.get(&hello.group) else { return };
        let known = group.sentinels.get(&hello.id).copied();
        let here = |peer: InstanceId| self.is_same(&self.at(peer).address, &hello.sender);
        let others = group.sentinels.iter().filter(|&(&id, &peer)| id != hello.id && here(peer));
        let replaced: Vec<RunId> = others.map(|(&id, _)| id).collect();
        if replaced.is_empty() && known.is_some_and(here) {
            return;
        }
        if known.is_none() && self.is_own_address(&hello.sender) {
            // A delayed message from the previous sentinel at this address.
            return;
        }
        let primary = group.primary;
        if let Some(peer) = known.filter(|&peer| !here(peer)) {
            let text = format!(
                "{} ip {} port {} for {}",
                self.describe(primary),
                hello.sender.host,
                hello.sender.port,
                hello.id
            );
            self.announce(&hello.group, Level::Notice, "+sentinel-address-switch", text);
            self.close_links(peer);
            let instance = self.at_mut(peer);
            instance.address = hello.sender.clone();
            instance.last_reconnect = None;
        }
        for id in replaced {
            self.forget_peer(&hello.group, id, now);
        }
        if known.is_none()
            && let Some(peer) = self.add_peer(&hello.group, hello.sender.clone(), hello.id, now)
        {
            // Otherwise, writes would pause when a new group forms.
            self.at_mut(peer).lease_start = Some(now);
            self.event(Level::Notice, "+sentinel", peer);
        }
        self.persist();
    }

    /// Returns whether `address` is the one that this sentinel announces. O(instances).
    fn is_own_address(&self, address: &HostPort) -> bool {
        let own = |host: &str| self.is_same(&HostPort::new(host, self.announced_port()), address);
        let announced = &self.settings.announce_ip;
        let mut seen = self.instances.values().map(|instance| &instance.command.local_host);
        if announced.is_empty() { seen.any(|host| own(host)) } else { own(announced) }
    }

    /// Removes a replaced sentinel from all groups, and emits the event for the group `name`. Otherwise, each replaced
    /// node would remain as a voter that never votes.
    fn forget_peer(&mut self, name: &str, id: RunId, now: Millis) {
        let peer = self.groups.get(name).and_then(|group| group.sentinels.get(&id)).copied();
        if let Some(peer) = peer {
            self.event(Level::Notice, "+sentinel-invalid-addr", peer);
        }
        self.remove_peer(id, now);
    }

    /// Removes a sentinel from all groups.
    pub(crate) fn remove_peer(&mut self, id: RunId, now: Millis) {
        let mut forgotten = Vec::new();
        for group in self.groups.values_mut() {
            forgotten.extend(group.sentinels.remove(&id));
            if group.leader == Some(id) {
                group.deferred_until = now;
            }
        }
        for peer in forgotten {
            self.remove_instance(peer);
        }
    }

    /// Adopts `epoch` if it is newer. The epoch is persisted before any message uses it.
    pub(crate) fn adopt_epoch(&mut self, name: &str, epoch: u64) {
        if epoch > self.current_epoch {
            self.current_epoch = epoch;
            self.persist();
            self.announce(name, Level::Warning, "+new-epoch", epoch.to_string());
        }
    }

    fn adopt_configuration(&mut self, hello: &Hello, now: Millis) {
        // This sentinel's own server reports the elected primary, which takes precedence over hello messages.
        if self.knows_elected && self.lossless_group.as_ref() == Some(&hello.group) {
            return;
        }
        let Some(group) = self.groups.get_mut(&hello.group) else { return };
        let Some(&peer) = group.sentinels.get(&hello.id) else { return };
        if group.config_epoch >= hello.config_epoch {
            if group.config_epoch > hello.config_epoch {
                // The sender has missed a failover, and its server may be the old primary.
                self.send_hello(peer, now);
            }
            return;
        }
        group.config_epoch = hello.config_epoch;
        let primary = group.primary;
        let current = group.current_primary();
        let old = self.at(primary).address.clone();
        if self.is_same(&old, &hello.primary) {
            self.abandon_failover(hello);
            // The candidate that this sentinel voted for has finished.
            if let Some(group) = self.groups.get_mut(&hello.group)
                && group.leader_epoch <= hello.config_epoch
            {
                group.deferred_until = now;
            }
            self.persist();
            return;
        }
        // Clients may be using the replica that this sentinel's own failover promoted.
        let from = self.announced_address_of(current);
        let to = self.announced_address(&hello.primary);
        self.event(Level::Warning, "+config-update-from", peer);
        self.announce_switch(&hello.group, &old, &hello.primary);
        self.switch_primary(&hello.group, &hello.primary, now);
        self.reconfigure_clients(&hello.group, Caller::Observer, &from, &to);
        self.query_primary(&hello.group);
    }

    /// Aborts this sentinel's failover because a later leader has promoted the primary that it was replacing. The
    /// replica that this sentinel promoted is not the primary, and must not be announced under the newer epoch.
    fn abandon_failover(&mut self, hello: &Hello) {
        let Some(group) = self.groups.get_mut(&hello.group) else { return };
        let Some(failover) = group.failover else { return };
        let promoted = group.announced_promotion();
        let primary = group.primary;
        group.failover = None;
        group.start_at = None;
        let text = format!(
            "Aborting the failover of epoch {}: superseded by the configuration of epoch {}",
            failover.epoch, hello.config_epoch
        );
        self.log(Level::Warning, text);
        if let Some(promoted) = promoted {
            // The promoted replica was already announced to clients.
            let from = self.announced_address_of(promoted);
            let to = self.announced_address_of(primary);
            self.reconfigure_clients(&hello.group, Caller::Observer, &from, &to);
        }
        for id in self.replicas_of(&hello.group) {
            if let Some(state) = self.at_mut(id).replica_mut() {
                state.reconf = Reconf::None;
            }
        }
    }
}
