//! Throttles writes for a slow replica before it exceeds its output limit and needs a full sync
//! (`repl-throttle-writes`).
//!
//! Writes resume as soon as the lag shrinks, so they run at the replica's speed. A stalled replica does not throttle
//! writes. A replica that is making progress is exempt from the output limits, because writes may pass the hard limit
//! before they are throttled, and the lag may stay above the soft limit.

use super::pace::LOG_INTERVAL;
use super::source::Source;
use super::{Outbound, ReplicaLink};
use crate::settings::limits;
use base::Millis;
use conf::ClassLimit;

impl ReplicaLink {
    /// Returns whether the replica has recently read from its stream.
    pub(super) fn is_progressing(&mut self, now: Millis) -> bool {
        self.stream
            .as_ref()
            .map(Source::position)
            .is_some_and(|at| self.pace.is_progressing(now, at))
    }

    /// Returns whether the replica is making progress and has used more than 75% of its output limit.
    pub(super) fn is_near_limit(&mut self, now: Millis, hard: u64, limits: &ClassLimit) -> bool {
        let is_soft_alone = limits.hard_bytes == 0 && limits.soft_bytes > 0;
        let limit = if is_soft_alone { limits.soft_bytes } else { hard };
        self.is_progressing(now) && self.behind() > limit / 4 * 3
    }
}

impl Outbound<'_> {
    /// Starts or stops throttling writes.
    pub(super) fn throttle(&mut self, now: Millis) {
        let is_on = self.node.settings().repl_throttle_writes.get();
        // If the setting was disabled while writes were throttled, the code below still has to release them.
        if !is_on && !self.throttle.holds {
            return;
        }
        let (hard, limits) = limits(self.node);
        let mut links = self.links();
        let pressed = links.by_client.values_mut().find_map(|link| {
            (is_on && link.is_near_limit(now, hard, &limits)).then(|| link.info.address.clone())
        });
        drop(links);
        if pressed.is_some() == self.throttle.holds {
            return;
        }
        self.throttle.holds = pressed.is_some();
        if self.node.role().log().hold_back(pressed.is_some()) {
            self.node.connections().loops().wake();
        }
        if let Some(address) = pressed
            && self.throttle.logged_at.is_none_or(|logged_at| now.since(logged_at) > LOG_INTERVAL)
        {
            self.throttle.logged_at = Some(now);
            tracing::warn!("Throttling writes: replica {address} is near its output buffer limit");
        }
    }
}
