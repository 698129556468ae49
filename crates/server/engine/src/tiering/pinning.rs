//! Loads the values of a request that must displace other values first.
//!
//! The `tier-lease` thread serves one such request at a time. It *pins* the request's keys, so that the offloader skips them, and has
//! the reader threads load them as fast as memory becomes free. The pins last until the requester has locked its shards. Requests
//! therefore cannot displace each other's values forever.

use super::lease::{LeaseJob, LeaseRequest};
use super::{Status, Tier, TierKey};
use crate::budget::Uncounted;
use crate::node::Node;
use std::any::Any;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Receiver;
use std::time::Duration;

/// How long loaded values stay pinned for a requester that does not run, for example because clients are paused.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Tier {
    /// Loads the values of `request` in the background, as far as memory can be freed for them, and then drops `completion`.
    pub(crate) fn lease(&self, request: LeaseRequest, completion: impl Any + Send) {
        // The thread runs until the process exits.
        let _ = self.leases.send((request, Box::new(completion)));
    }

    /// Runs the `tier-lease` thread.
    pub(super) fn serve_leases(&self, node: &Node, jobs: Receiver<LeaseJob>) {
        for (request, completion) in jobs {
            // The values can return to disk afterward, so no key is evicted for them.
            let _exemption = Uncounted::new(node, usize::try_from(request.bytes).unwrap_or(0));
            self.pin(&request.keys);
            self.load_and_wait(request.keys.into_iter());
            drop(completion);
            let _ended_or_not = request.end.recv_timeout(TIMEOUT);
            // Before the pins are removed, so that `Lease::end` succeeds only for values that were still pinned.
            drop(request.end);
            self.pin(&[]);
        }
    }

    /// Replaces the pinned keys.
    pub(super) fn pin(&self, keys: &[TierKey]) {
        *self.pinned.lock() = keys.iter().map(TierKey::id).collect();
        // The keys that were pinned before are candidates again.
        self.pin_changes.fetch_add(1, Relaxed);
        let _if_none = self.status.compare_exchange(
            Status::NoCandidates as u8,
            Status::Ok as u8,
            Relaxed,
            Relaxed,
        );
    }

    pub(super) fn is_pinned(&self, key: &TierKey) -> bool {
        self.pinned.lock().contains(&key.id())
    }
}
