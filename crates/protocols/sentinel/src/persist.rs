//! Persists the sentinel's state, and handles failures to save it.

use crate::action::{Action, Reply};
use crate::config::{Config, GroupConfig};
use crate::group::{Group, Step};
use crate::machine::Sentinel;
use base::{HostPort, Millis};

/// The delay before a failed `Persist` is retried.
pub const PERSIST_RETRY_MS: u64 = 1_000;
/// The error that replaces a reply that would confirm unsaved state.
pub(crate) const NOT_SAVED: &str = "ERR Failed to save config file. Check server logs.";

impl Sentinel {
    /// Handles a failure of the last `Persist`. Nothing that depends on its state may be sent: replies that confirm it
    /// become errors, vote requests are dropped by closing their links, and failovers that have only just started are
    /// aborted. The write is retried after [`PERSIST_RETRY_MS`].
    pub fn handle_persist_failed(&mut self, now: Millis) {
        self.unsaved = Some(now + Millis(PERSIST_RETRY_MS));
        let queued = std::mem::take(&mut self.actions);
        for action in queued {
            match action {
                Action::Reply { client, needs_persist: true, .. } => {
                    let reply = Reply::Error(NOT_SAVED.to_owned());
                    self.actions.push_back(Action::Reply { client, reply, needs_persist: false });
                }
                Action::Send { link, ref command } if is_vote_request(command) => {
                    self.drop_link(link);
                }
                // The retry saves the complete state, which includes that of the queued writes.
                Action::Persist(_) => {}
                other => self.actions.push_back(other),
            }
        }
        for group in self.groups.values_mut() {
            if group.step() == Some(Step::WaitStart) {
                group.failover = None;
                group.not_before = now + Millis(PERSIST_RETRY_MS);
            }
        }
    }

    /// Returns whether the state on disk is out of date. While it is, no vote is granted and no failover starts.
    pub(crate) fn is_unsaved(&self) -> bool {
        self.unsaved.is_some()
    }

    /// Returns the current state as a configuration.
    pub fn config(&self) -> Config {
        let group = |(name, group): (&String, &Group)| {
            let replicas = self.known_replicas(group);
            let peers = group.sentinels.iter();
            let sentinels = peers.map(|(id, &at)| (self.at(at).address.clone(), *id));
            let config = GroupConfig {
                name: name.clone(),
                primary: self.at(group.current_primary()).address.clone(),
                settings: group.settings.clone(),
                config_epoch: group.config_epoch,
                leader_epoch: group.leader_epoch,
                replicas,
                sentinels: sentinels.collect(),
            };
            (name.clone(), config)
        };
        Config {
            settings: self.settings.clone(),
            my_id: Some(self.my_id),
            current_epoch: self.current_epoch,
            groups: self.groups.iter().map(group).collect(),
        }
    }

    /// Queues the complete state to be made durable before any later action.
    pub(crate) fn persist(&mut self) {
        self.assert_epochs_advance();
        let state = self.config().to_state();
        // Consecutive writes are merged, because no action between them depends on the earlier state.
        if let Some(Action::Persist(last)) = self.actions.back_mut() {
            *last = state;
        } else {
            self.actions.push_back(Action::Persist(state));
        }
    }

    /// Returns the replicas to persist. Once the promoted replica is announced to clients, the old primary replaces it
    /// in the list.
    fn known_replicas(&self, group: &Group) -> Vec<HostPort> {
        let primary = &self.at(group.primary).address;
        let current = self.promoted_address(group);
        let others = group.replicas.keys().filter(|&address| Some(address) != current);
        let mut replicas: Vec<HostPort> = others.cloned().collect();
        if current.is_some() {
            replicas.push(primary.clone());
        }
        replicas
    }

    /// Returns the address of the promoted replica, once it is announced to other sentinels.
    fn promoted_address(&self, group: &Group) -> Option<&HostPort> {
        group.announced_promotion().map(|id| &self.at(id).address)
    }
}

/// Returns whether `command` is a vote request: `SENTINEL is-master-down-by-addr ip port epoch runid` with a run ID.
fn is_vote_request(command: &[Vec<u8>]) -> bool {
    command.get(1).is_some_and(|word| word == b"is-master-down-by-addr")
        && command.get(5).is_some_and(|id| id != b"*")
}
