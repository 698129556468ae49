//! Writes wait for a replica that reads, but not as fast as is written, before it exceeds its output limit and has to begin
//! anew (`repl-throttle-writes`).
//!
//! They go on as soon as it lacks less, so that they run at its pace. One that takes nothing holds up nobody. One that
//! goes on is dropped for no limit: writes may pass the hard one before they are told to wait, and stay above the soft one.

use super::pace::TOLD_PERIOD;
use super::source::Source;
use super::{Outbound, ReplicaLink};
use crate::replication::settings::limits;
use base::Millis;
use conf::ClassLimit;

impl ReplicaLink {
    /// Whether it has taken some of its stream lately.
    pub(super) fn goes_on(&mut self, now: Millis) -> bool {
        self.stream.as_ref().map(Source::position).is_some_and(|at| self.pace.goes_on(now, at))
    }

    /// Whether it goes on, and lacks most of what it may.
    pub(super) fn is_pressed(&mut self, now: Millis, hard: u64, limits: &ClassLimit) -> bool {
        let is_soft_alone = limits.hard_bytes == 0 && limits.soft_bytes > 0;
        let limit = if is_soft_alone { limits.soft_bytes } else { hard };
        self.goes_on(now) && self.behind() > limit / 4 * 3
    }
}

impl Outbound<'_> {
    /// Has writes wait, or go on.
    pub(super) fn throttle(&mut self, now: Millis) {
        let is_on = self.node.settings.repl_throttle_writes.get();
        if !is_on && !self.throttle.holds {
            return;
        }
        let (hard, limits) = limits(self.node);
        let mut links = self.links();
        let pressed = links.by_client.values_mut().find_map(|link| {
            (is_on && link.is_pressed(now, hard, &limits)).then(|| link.info.address.clone())
        });
        drop(links);
        if pressed.is_some() == self.throttle.holds {
            return;
        }
        self.throttle.holds = pressed.is_some();
        if self.node.log.hold_back(pressed.is_some()) {
            self.node.wake_loops();
        }
        if let Some(address) = pressed
            && self.throttle.told.is_none_or(|told| now.since(told) > TOLD_PERIOD)
        {
            self.throttle.told = Some(now);
            tracing::warn!(
                "Writes wait for the replica at {address}, which is near its output limit"
            );
        }
    }
}
