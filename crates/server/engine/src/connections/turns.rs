//! Gives [pollers](super::pollers) their turns, by sending them notices.

use super::blocking::DbKey;
use super::mailbox::Urgency;
use super::tracking;
use crate::keys::KeyLocation;
use crate::node::Node;
use base::Millis;

impl Node {
    /// Gives the turn for `key` to its first poller. Returns whether there was one.
    pub fn wake_poller(&self, key: &DbKey) -> bool {
        let connections = self.connections();
        let mut ids =
            std::iter::from_fn(|| connections.waiters().with_pollers(|all| all.take_first(key)));
        let link =
            ids.find_map(|id| connections.clients().get(id).filter(|link| !link.is_closing()));
        if let Some(link) = &link {
            tracking::send(
                connections.clients(),
                connections.loops(),
                link,
                Some(&[&key.1]),
                Urgency::AfterCommit,
            );
        }
        link.is_some()
    }

    /// Wakes all pollers of the keys that this node no longer serves.
    pub(crate) fn wake_all_pollers(&self, is_lost: impl Fn(&[u8]) -> bool) {
        let keys: Vec<DbKey> =
            self.connections().waiters().with_pollers(|all| all.keys().cloned().collect());
        for key in keys.iter().filter(|key| is_lost(&key.1)) {
            while self.wake_poller(key) {}
        }
    }

    /// Wakes another poller of each queue that still exists after a turn. Called every 100 ms.
    pub(crate) fn renew_turns(&self, now: Millis) {
        let waiters = self.connections().waiters();
        if !waiters.any() {
            return;
        }
        for key in waiters.with_pollers(|all| all.sweep(now)) {
            let location = KeyLocation::of(&key.1);
            // This must not wait, and a needless turn only costs an attempt.
            let shard = self.data().keyspace().try_lock(location.shard());
            if shard.is_none_or(|shard| shard.find(key.0, location.hash, &key.1).is_some()) {
                self.wake_poller(&key);
            }
        }
    }
}
