//! Long reads, which continue on copy-on-write references to their values, so that the other keys of their shards stay available.
//!
//! The reply is that of the instant at which the references were taken. A list or stream shares its nodes, and writers copy the few
//! that they change. A hash, set or sorted set is shared as a whole, which a writer would take too long to copy. Its key is
//! therefore [reserved](crate::data::reservations) until the command has ended (`Worker::end_long_read`).

use super::Context;
use spec::KeyFlag;

/// The number of elements from which a read takes about a millisecond.
const LONG_READ_STEPS: usize = 20_000;

/// Returns whether a command that visits `steps` elements should call [`Context::unlock_for_long_read`].
#[inline]
pub fn is_long_read(steps: usize) -> bool {
    steps >= LONG_READ_STEPS
}

impl Context<'_> {
    /// Unlocks the shards of `keys`, which must be all keys of the command, if that is safe. Lookups return the same values
    /// as before. The handler must not change anything, before or after this call.
    #[cold]
    pub fn unlock_for_long_read(&mut self, keys: &[&[u8]]) {
        let mut specs = self.command.command.spec.keys.iter();
        // The keys that only the handler can find, such as those of SORT with BY, require exclusive access.
        let only_reads = self.exclusive.is_none()
            && specs.all(|spec| spec.is_unknown() || spec.flags.contains(&KeyFlag::ReadOnly));
        // Snapshots and tiered storage modify values in order to save them. No snapshot starts during a command.
        let has_background_edits =
            self.node.data().keyspace().scans() > 0 || self.node.memory().cold_store().is_some();
        if only_reads && !has_background_edits && !self.needs_lock() {
            self.large_values.reserved_keys = self.keys.continue_on_copies(keys);
        }
    }
}
