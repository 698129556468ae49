//! Access to keys for the thread that replicates with other regions. Its changes reach replicas and the append-only
//! file, wake blocked clients and publish events, like those of a command.

use super::worker::Worker;
use crate::effects::Effects;
use crate::gates::{FAILED, FENCED, LOADING, PAUSED, PAUSED_WRITES};
use crate::node::{Node, PanicGuard};
use crate::region::LockedKeys;

impl Worker<'_> {
    /// Calls `action` with the keys of `shard`, outside a request batch. The node's role and slots do not change
    /// meanwhile. Returns `None` if the node is not a primary, a script has reserved the shard, or `writes` is set and
    /// writes are blocked.
    pub fn with_region_shard<T>(
        &mut self,
        shard: u16,
        writes: bool,
        action: impl FnOnce(&mut LockedKeys<'_>) -> Option<T>,
    ) -> Option<T> {
        let node = self.node;
        self.enter();
        let blocking = LOADING | FAILED | if writes { PAUSED | PAUSED_WRITES | FENCED } else { 0 };
        let is_open = node.is_active_active()
            && node.active_gates() & blocking == 0
            && !(writes && node.is_full());
        let result = is_open.then(|| node.with_region_shard(&mut self.effects, shard, action));
        self.serve_removal_waiters();
        self.leave();
        result.flatten()
    }
}

impl Node {
    /// Locks `shard`, calls `action` and performs the effects. Returns `None` if a script has reserved the shard.
    pub fn with_region_shard<T>(
        &self,
        effects: &mut Effects,
        shard: u16,
        action: impl FnOnce(&mut LockedKeys<'_>) -> Option<T>,
    ) -> Option<T> {
        let mut locked = self.data().keyspace.lock(shard);
        if self.data().reservations.holds(shard) {
            return None;
        }
        let _guard = PanicGuard::new(self, "active-active replication", true);
        effects.begin(self);
        let result = action(&mut LockedKeys::of_shard(self, &mut locked, effects));
        effects.perform(self);
        result
    }
}
