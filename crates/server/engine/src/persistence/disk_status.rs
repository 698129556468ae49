//! Classifies the disk from its measurements, its errors and the settings.

use super::disk_health::DiskStatus;
use crate::node::Node;
use base::Millis;
use conf::AppendFsync;

/// The latency from which a disk is slow if every write waits for a sync.
const SLOW_WITH_ALWAYS: Millis = Millis(100);
/// The latency from which a disk is slow otherwise. With `everysec`, a faster one delays hardly any reply.
const SLOW: Millis = Millis(500);

impl Node {
    /// Returns the condition of the disk at the monotonic time `now`, regardless of the role.
    pub fn disk_status(&self, now: Millis) -> DiskStatus {
        let health = self.persistence().disk_health();
        let syncs_always = self.settings().appendfsync.get() == AppendFsync::Always;
        let slow = if syncs_always { SLOW_WITH_ALWAYS } else { SLOW };
        if self.has_snapshot_error() || self.persistence().append_only().refuses() {
            DiskStatus::Failing
        } else if !self.settings().appendonly.get() || health.latency(now) < slow {
            DiskStatus::Healthy
        } else if health.is_stalled(now) {
            DiskStatus::Stalled
        } else {
            DiskStatus::Slow
        }
    }

    /// Returns whether the node rejects writes as a primary, because its last snapshot has failed.
    pub fn has_snapshot_error(&self) -> bool {
        self.persistence().saves().last_failed()
            && self.settings().stop_writes_on_bgsave_error.get()
            && !self.settings().save.get().is_empty()
    }
}
