//! The indexer thread. It maintains all indexes, and removes idle cursors and temporary indexes.
//!
//! A round visits only the indexes that have changed or have work left, so idle indexes cost nothing. A merge can take
//! hundreds of milliseconds. It is interrupted to apply the queues of all indexes, which the next query would otherwise
//! have to do.

use crate::catalog::IndexName;
use crate::index::maintenance::{Activity, advance_scans};
use crate::state::{Indexes, State};
use base::Millis;
use base::clock::monotonic_us;
use base::thread::OnPanic;
use engine::Node;
use engine::pipeline::InternalClient;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

/// The pauses between rounds while keys are written, and while they are not. A query never waits for the next round.
const WRITES_PAUSE: Duration = Duration::from_millis(5);
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// The minimum time for which a merge runs without an interruption.
const MERGE_SLICE_US: u64 = 5_000;
/// How often a replica checks an expired index, which it must drop if it is promoted.
const REPLICA_CHECK_INTERVAL: Millis = Millis(1_000);

/// The state of the indexer thread.
pub(crate) struct Indexer {
    client: InternalClient,
    /// The version of the indexes that the other fields describe.
    indexes: Weak<Indexes>,
    /// The indexes that may have work left. All others have a waker, which sends their name once.
    pub(crate) active: BTreeSet<IndexName>,
    wakeups: (Sender<IndexName>, Receiver<IndexName>),
    /// The temporary indexes, by the earliest time at which they can expire.
    deadlines: BTreeSet<(Millis, IndexName)>,
}

pub(crate) fn start(node: &Arc<Node>) {
    let node = Arc::downgrade(node);
    let run = move || {
        let mut indexer = Indexer::new();
        while let Some(activity) = node.upgrade().map(|node| indexer.round(&node)) {
            match activity {
                Activity::Work => thread::yield_now(),
                Activity::Writes => thread::park_timeout(WRITES_PAUSE),
                Activity::Idle => thread::park_timeout(IDLE_PAUSE),
            }
        }
    };
    if let Err(error) = base::thread::spawn("search-indexer", OnPanic::ExitProcess, run) {
        tracing::error!(
            "Cannot start the search indexer: {error}. Check the process limits, and restart the server"
        );
    }
}

/// Returns a function that does `work` if a merge has had its slice since the last time. The slice is at least as long as the
/// work was, so that merges keep up with any rate of writes.
pub(crate) fn interlude(now_us: impl Fn() -> u64, work: impl Fn()) -> impl Fn() {
    let due_us = Cell::new(now_us() + MERGE_SLICE_US);
    move || {
        let start_us = now_us();
        if start_us >= due_us.get() {
            work();
            let end_us = now_us();
            due_us.set(end_us + end_us.saturating_sub(start_us).max(MERGE_SLICE_US));
        }
    }
}

impl Indexer {
    pub(crate) fn new() -> Indexer {
        Indexer {
            client: InternalClient::default(),
            indexes: Weak::new(),
            active: BTreeSet::new(),
            wakeups: mpsc::channel(),
            deadlines: BTreeSet::new(),
        }
    }

    pub(crate) fn round(&mut self, node: &Node) -> Activity {
        let Ok(state) = State::of(node) else { return Activity::Idle };
        state.cursors.remove_idle();
        state.cursors.release_snapshots();
        let indexes = state.indexes();
        if self.indexes.as_ptr() != Arc::as_ptr(&indexes) {
            self.indexes = Arc::downgrade(&indexes);
            self.active = indexes.all.keys().cloned().collect();
            let all = indexes.all.iter();
            self.deadlines =
                all.filter_map(|(name, index)| Some((index.expires_at()?, name.clone()))).collect();
        }
        self.active.extend(self.wakeups.1.try_iter());
        let active = self.active.iter().filter_map(|name| indexes.all.get(name));
        _ = catch_unwind(AssertUnwindSafe(|| advance_scans(node, active)));
        let interlude = interlude(monotonic_us, || {
            let waiting = indexes.all.values().filter(|index| index.backlog_bytes() > 0);
            waiting.for_each(|index| _ = index.catch_up(node));
        });
        let mut busiest = Activity::Idle;
        self.active.retain(|name| {
            let Some(index) = indexes.all.get(name) else { return false };
            // The waker is set first, so that a change during the maintenance is not missed.
            let sender = self.wakeups.0.clone();
            let name = name.clone();
            index.set_waker(move || _ = sender.send(name));
            // Without this thread, writes to all indexes would wait forever.
            let Ok(activity) = catch_unwind(AssertUnwindSafe(|| index.maintain(node, &interlude)))
            else {
                return true;
            };
            busiest = busiest.max(activity);
            activity != Activity::Idle
        });
        self.drop_expired(node, &indexes);
        busiest
    }

    fn drop_expired(&mut self, node: &Node, indexes: &Indexes) {
        let now = base::clock::monotonic();
        while self.deadlines.first().is_some_and(|(at, _)| *at < now)
            && let Some((_, name)) = self.deadlines.pop_first()
        {
            let Some(index) = indexes.all.get(&name) else { continue };
            if index.expires_at().is_some_and(|at| at < now) && !node.role().is_replica() {
                // A failure is retried after another idle period.
                index.touch();
                if !crate::cluster::has_peers(node) {
                    _ = crate::purge::drop_index(node, &self.client, index, index.generation());
                }
            }
            let next = index.expires_at().filter(|at| *at >= now);
            self.deadlines.insert((next.unwrap_or(now + REPLICA_CHECK_INTERVAL), name));
        }
    }
}
