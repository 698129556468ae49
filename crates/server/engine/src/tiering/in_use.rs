//! Keeps large values in memory while clients use them, because loading one again takes long.
//!
//! A value that moves in [parts](super::parts) is *in use* shortly after it was accessed, loaded, or changed during an attempt to
//! offload it. It then leaves memory only if the sweep finds no other value and clients are waiting for memory.

use super::key::KeyId;
use super::{Tier, TierKey};
use crate::data::access::AccessClock;
use base::{Millis, clock};
use std::collections::BTreeMap;

/// How long a value is in use.
const DURATION: Millis = Millis(2_000);

/// How readily a value is offloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    Idle,
    /// The value has been accessed.
    Accessed,
    /// The value has returned from the disk or has changed on its way there, so it is the last choice.
    Busy,
    /// The value did not move although writers were waiting. They must not wait for it any longer.
    Immovable,
}

/// What one offloader knows about the values in use.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct ValuesInUse {
    /// The values that an attempt has left in memory, with the monotonic time of the attempt.
    failures: BTreeMap<KeyId, (Activity, Millis)>,
    /// The current pass of the sweep has freed memory, or has skipped a value in use.
    pub(super) has_freed: bool,
    pub(super) has_skipped: bool,
    /// The last pass has found only values in use.
    are_all: bool,
    /// Values in use are offloaded too, until enough memory is free.
    pub(super) must_move: bool,
}

impl ValuesInUse {
    /// Returns the activity of the value of `key`, whose access clock is `access`.
    pub(super) fn activity(
        &self,
        tier: &Tier,
        key: &TierKey,
        clock: AccessClock,
        access: u32,
    ) -> Activity {
        let is_recent = |at: Millis| at + DURATION > clock::monotonic();
        match self.failures.get(&key.id()) {
            Some(&(activity, at)) if is_recent(at) => activity,
            _ if tier.copies.loaded_at(key).is_some_and(is_recent) => Activity::Busy,
            _ if !clock.is_lfu() && clock.idle_s(access) < DURATION.0 / 1000 => Activity::Accessed,
            _ => Activity::Idle,
        }
    }

    /// Records that the value of `key` has stayed in memory. `was_full` means that writers were waiting before the attempt.
    pub(super) fn note_failure(&mut self, key: &TierKey, was_full: bool) {
        let now = clock::monotonic();
        self.failures.retain(|_, (_, at)| *at + DURATION > now);
        // A write that was admitted earlier can explain the first failure.
        let is_immovable = was_full && self.failures.contains_key(&key.id());
        let activity = if is_immovable { Activity::Immovable } else { Activity::Busy };
        self.failures.insert(key.id(), (activity, now));
    }

    pub(super) fn end_pass(&mut self) {
        self.are_all = self.has_skipped && !self.has_freed;
        self.has_skipped = false;
        self.has_freed = false;
    }

    /// Returns whether only values in use are left, and those stay in memory.
    pub(super) fn block_sweep(&self) -> bool {
        self.are_all && !self.has_freed && !self.must_move
    }

    /// Records that enough memory is free.
    pub(super) fn relax(&mut self) {
        self.are_all = false;
        self.must_move = false;
    }
}
