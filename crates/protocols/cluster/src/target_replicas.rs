//! The replicas of a migration's target that must have the keys before the source deletes them.
//!
//! A replica that missed an import and is then elected has lost every key of those slots, however old. An atomic migration
//! therefore waits for a disconnected replica until it is back, or its data is too old for an automatic failover.

use crate::action::Level;
use crate::machine::Cluster;
use crate::moves::Move;
use crate::node::{Health, Node};
use base::{Millis, RunId};

/// The longest wait for a disconnected replica, which may never return.
const WAIT_MAX: Millis = Millis(60_000);

impl Cluster {
    /// Returns whether the export `name` must wait, because only `online` replicas are connected to its target.
    pub fn awaits_target_replicas(&mut self, now: Millis, name: RunId, online: usize) -> bool {
        let Some(target) = self.transfers.get(name).map(|one| one.target) else { return false };
        let longest = self.replica_wait();
        let is_electable = |replica: &&Node| {
            let is_gone = matches!(replica.health, Health::Failed(at) if now.since(at) > longest);
            !replica.no_failover && !is_gone
        };
        if self.replicas(target).filter(is_electable).count() <= online {
            self.transfers.replica_waits.remove(&target);
            return false;
        }
        // The consecutive migrations of a reshard share one wait.
        let waits = &mut self.transfers.replica_waits;
        waits.retain(|_, wait| now.since(wait.end) <= longest);
        let is_new = !waits.contains_key(&target);
        let wait = waits.entry(target).or_insert(now..now);
        wait.end = now;
        let must_wait = now.since(wait.start) < longest;
        if is_new {
            let text = format!(
                "Slot migration {name} waits up to {longest} ms for a disconnected replica of the target node {target}"
            );
            self.log(Level::Notice, text);
            self.finish();
        }
        must_wait
    }

    /// Returns the number of reachable, electable replicas of the Redoubt node to which `slot` is migrating key by key.
    pub fn importing_replicas(&self, slot: u16) -> usize {
        let Some(&Move::To(target)) = self.moves.get(&slot) else { return 0 };
        if !self.peers.get(&target).is_some_and(|peer| peer.knows_moves) {
            return 0;
        }
        let replicas = self.replicas(target);
        replicas.filter(|replica| !replica.no_failover && replica.health == Health::Fine).count()
    }

    /// Returns for how long a disconnected replica with this node's settings stays electable, up to [`WAIT_MAX`].
    fn replica_wait(&self) -> Millis {
        let settings = &self.settings;
        if settings.validity_factor == 0 {
            return WAIT_MAX;
        }
        let timeouts = settings.validity_factor.saturating_add(1);
        let valid_ms = settings.node_timeout.0.saturating_mul(timeouts);
        Millis(valid_ms.saturating_add(settings.replica_ping_period.0)).min(WAIT_MAX)
    }
}
