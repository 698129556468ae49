//! Decides when a primary may serve clients.
//!
//! A new primary cannot tell from its own data whether it lacks confirmed writes. A command that edits a stale value
//! would replace the current one in all regions, so clients wait until the other regions have delivered what they have.
//! The wait is limited, because a region must also work during a partition.

/// The part of the timeout that applies when the data is probably current, in percent.
const SHORT_TIMEOUT_PERCENT: u64 = 30;

/// What the other regions have delivered to a site, in all of its slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Delivery {
    /// No region with confirmed writes has delivered them.
    #[default]
    Nothing,
    /// A full sync has started and has not finished.
    PartialSync,
    /// Some regions have delivered their writes, but they may have lost data too.
    SomeRegions,
    /// All regions have delivered their writes.
    AllRegions,
}

/// The progress of a site.
#[derive(Clone, Copy, Debug, Default)]
pub struct CatchUpProgress {
    /// What has been delivered.
    pub delivery: Delivery,
    /// The monotonic time of the latest frame of a full sync, or of another delivery that is not complete yet.
    pub last_frame_us: Option<u64>,
}

/// The wait of one term as the primary. It outlives the sites of that term.
#[derive(Clone, Copy, Debug)]
pub struct CatchUp {
    is_promotion: bool,
    /// The monotonic time at which the current wait started.
    since_us: Option<u64>,
    /// The monotonic time from which the timeout runs.
    progress_us: u64,
}

impl CatchUp {
    /// Starts the wait of a primary that has just started or, with `is_promotion`, was a replica.
    pub fn new(is_promotion: bool, now_us: u64) -> CatchUp {
        CatchUp { is_promotion, since_us: Some(now_us), progress_us: now_us }
    }

    /// Starts the wait and its timeout again.
    pub fn restart(&mut self, now_us: u64) {
        *self = CatchUp::new(self.is_promotion, now_us);
    }

    /// Ends the wait. Only a full sync starts another one.
    pub fn finish(&mut self) {
        self.since_us = None;
    }

    /// Returns the monotonic time since which clients have had to wait, or `None` if they are served.
    pub fn since_us(&self) -> Option<u64> {
        self.since_us
    }

    /// Starts or ends the wait. `timeout_us` is the longest time without progress.
    pub fn update(&mut self, progress: CatchUpProgress, timeout_us: u64, now_us: u64) {
        self.progress_us = self.progress_us.max(progress.last_frame_us.unwrap_or(0));
        // Clients wait again only while the full sync has a sender. Partial data alone would block them throughout a
        // partition.
        if progress.delivery == Delivery::PartialSync && progress.last_frame_us.is_some() {
            self.since_us.get_or_insert(now_us);
        }
        let short_us = timeout_us / 100 * SHORT_TIMEOUT_PERCENT;
        let limit_us = match progress.delivery {
            Delivery::AllRegions => 0,
            Delivery::SomeRegions => short_us,
            Delivery::Nothing if self.is_promotion => short_us,
            Delivery::Nothing | Delivery::PartialSync => timeout_us,
        };
        if now_us.saturating_sub(self.progress_us) >= limit_us {
            self.finish();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Delivery::{AllRegions, Nothing, PartialSync, SomeRegions};
    use super::*;

    #[test]
    fn the_wait_ends_with_the_delivery_or_without_progress() {
        for (is_promotion, delivery, last_frame_us, end_us) in [
            (false, AllRegions, None, 0),
            (false, SomeRegions, None, 30),
            (false, Nothing, None, 100),
            (false, Nothing, Some(90), 190),
            (true, Nothing, None, 30),
            (true, PartialSync, None, 100),
            (true, PartialSync, Some(90), 190),
        ] {
            let mut wait = CatchUp::new(is_promotion, 0);
            let end = (0..1_000).find(|now_us| {
                wait.update(CatchUpProgress { delivery, last_frame_us }, 100, *now_us);
                wait.since_us().is_none()
            });
            assert_eq!(end, Some(end_us), "{is_promotion} {delivery:?} {last_frame_us:?}");
        }
    }

    #[test]
    fn only_a_running_full_sync_starts_another_wait() {
        for (delivery, last_frame_us, timeout_us, since_us) in [
            (Nothing, Some(499), 100, None),
            (PartialSync, None, 100, None),
            (PartialSync, Some(300), 100, None),
            (PartialSync, Some(499), 0, None),
            (PartialSync, Some(499), 100, Some(500)),
        ] {
            let mut wait = CatchUp::new(false, 0);
            wait.finish();
            wait.update(CatchUpProgress { delivery, last_frame_us }, timeout_us, 500);
            assert_eq!(wait.since_us(), since_us, "{delivery:?} {last_frame_us:?}");
        }
    }
}
