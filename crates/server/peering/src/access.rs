//! Publishes to the event loops whether this primary has [caught up](activeactive::catch_up) with the other regions.

use activeactive::Site;
use activeactive::catch_up::{CatchUp, Delivery};
use activeactive::site::Now;
use base::clock;
use base::lock::{Mutex, Rank};
use engine::Node;
use engine::changes::ClientAccess::{self, Delayed, NoSlots, Open, Refused};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The time for which commands wait instead of failing. Most starts and failovers need less.
const DELAY_US_MAX: u64 = 3_000_000;

#[derive(Debug)]
pub(crate) struct PublishedAccess {
    /// The current term and its wait.
    wait: Mutex<(u64, CatchUp)>,
    /// A `ClientAccess`. It changes only while `wait` is locked.
    published: AtomicUsize,
}

impl PublishedAccess {
    pub(crate) fn new() -> PublishedAccess {
        let wait = Mutex::new(Rank::Leaf, (0, CatchUp::new(false, 0)));
        PublishedAccess { wait, published: AtomicUsize::new(Open as usize) }
    }

    pub(crate) fn get(&self) -> ClientAccess {
        let published = self.published.load(Ordering::Acquire);
        [NoSlots, Delayed, Refused]
            .into_iter()
            .find(|one| *one as usize == published)
            .unwrap_or(Open)
    }

    /// Starts the wait of `term`. No command runs meanwhile.
    pub(crate) fn start_term(&self, node: &Node, term: u64) {
        let has_peers =
            !node.settings().region_peers.get().is_empty() || node.settings().discovers_regions();
        let mut catch_up = CatchUp::new(!node.data().is_loading(), clock::monotonic_us());
        if !has_peers {
            catch_up.finish();
        }
        let mut wait = self.wait.lock();
        *wait = (term, catch_up);
        self.published.store(if has_peers { Delayed } else { Open } as usize, Ordering::Release);
    }

    /// Ends the wait of a node that receives its first slots with their data, from a node that is serving them.
    pub(crate) fn note_import(&self) {
        let mut wait = self.wait.lock();
        if self.get() == NoSlots {
            wait.1.finish();
        }
    }

    /// Starts or ends the wait according to `site`, which was created in `term`. Returns the new state if it has changed.
    pub(crate) fn update(
        &self,
        node: &Node,
        term: u64,
        site: &Site,
        now: Now,
    ) -> Option<ClientAccess> {
        let timeout_us = node.settings().region_catch_up_timeout.get().unsigned_abs() * 1_000_000;
        let progress = site.catch_up_progress(now);
        let now_us = now.monotonic_us;
        let mut wait = self.wait.lock();
        // The site of the new term decides.
        if wait.0 != term {
            return None;
        }
        let after = if wait.1.since_us().is_some() && !site.slots().any() {
            wait.1.restart(now_us);
            NoSlots
        } else {
            wait.1.update(progress, timeout_us, now_us);
            match wait.1.since_us() {
                None => Open,
                Some(since_us) if now_us < since_us + DELAY_US_MAX => Delayed,
                Some(_) => Refused,
            }
        };
        let before = self.get();
        self.published.store(after as usize, Ordering::Release);
        drop(wait);
        (before != after).then(|| {
            node.apply_settings();
            node.connections().loops().wake();
            log_change(before, after, progress.delivery);
            after
        })
    }
}

fn log_change(before: ClientAccess, after: ClientAccess, delivery: Delivery) {
    match (before, after) {
        (_, Refused) => tracing::warn!(
            "Replying LOADING until the other regions have sent their writes; see INFO region. To serve data that may be stale, set region-catch-up-timeout to 0"
        ),
        (Delayed | Refused, Open) if delivery == Delivery::AllRegions => {
            tracing::info!("Caught up with the other regions; serving clients");
        }
        (Delayed | Refused, Open) => tracing::warn!(
            "Serving data that may be stale: not all regions have sent their writes within region-catch-up-timeout; see INFO region"
        ),
        _ => {}
    }
}
