//! Keeps the catalogs of a cluster's primaries equal. Replicas follow through replication.
//!
//! A change is applied by the owner of the lowest slot, which orders concurrent changes. The node that received the
//! command reconciles all shards ([`catalog_exchange`]) before and after that.
//! It replies OK only if every shard has the change.
//!
//! A node that is asked for an unknown index reconciles at once, which covers new nodes.

use crate::arguments::{Bytes, borrowed};
use crate::authorization::Permissions;
use crate::catalog::Catalog;
use crate::error::{Code, Error, Result};
use crate::purge::purge;
use crate::state::State;
use crate::workers;
use base::Millis;
use base::clock::monotonic;
use base::lock::{Mutex, Rank};
use engine::Node;
use engine::connections::blocking::Waiter;
use engine::connections::catalog_exchange::{
    self, Exchange, ExchangeError, Primary, SharedCatalog, Task,
};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, OnceLock};

/// The commands between nodes.
const GET: &str = "FT._CATALOG";
const JOIN: &str = "FT._JOIN";
const APPLY: &str = "FT._APPLY";
/// Marks a periodic [`JOIN`].
pub(crate) const PERIODIC: &str = "PERIODIC";

/// How long a flushed node refuses repairs. A client flushes a cluster one node at a time.
const FLUSH_GRACE: Millis = Millis(2_000);
/// How long after a reconciliation an unknown index is reported without another one.
const FRESH: Millis = Millis(100);

enum Job {
    /// A client's command, which is authorized once this node has the definitions of all shards.
    Change(Arc<Waiter>, Permissions),
    Refresh,
}

#[derive(Default)]
struct Times {
    flushed: Option<Millis>,
    refreshed: Option<Millis>,
}

/// The handle of the thread that talks to other shards.
pub(crate) struct Coordinator {
    jobs: OnceLock<Option<SyncSender<Box<Job>>>>,
    times: Mutex<Times>,
    is_refreshing: AtomicBool,
}

impl Default for Coordinator {
    fn default() -> Coordinator {
        Coordinator {
            jobs: OnceLock::new(),
            times: Mutex::new(Rank::Leaf, Times::default()),
            is_refreshing: AtomicBool::new(false),
        }
    }
}

/// Returns whether other nodes own slots.
pub(crate) fn has_peers(node: &Node) -> bool {
    node.data().slots().is_on() && !catalog_exchange::peers(node).is_empty()
}

/// Identifies an encoded catalog.
pub(crate) fn digest(encoded: &[u8]) -> Bytes {
    twox_hash::XxHash3_128::oneshot(encoded).to_string().into()
}

impl Coordinator {
    pub(crate) fn start(&self, node: &Arc<Node>) {
        self.jobs.get_or_init(|| {
            let started = catalog_exchange::start(node, "search-cluster", run);
            if let Err(error) = &started {
                tracing::error!("Cannot start the thread that distributes search indexes: {error}. Check the process limits");
            }
            started.ok()
        });
    }

    fn send(&self, node: &Node, job: Job) -> bool {
        node.shared().inspect(|node| self.start(node));
        self.jobs
            .get()
            .and_then(Option::as_ref)
            .is_some_and(|jobs| jobs.try_send(Box::new(job)).is_ok())
    }

    /// Applies the command of `waiter` to all shards, and replies.
    pub(crate) fn change(&self, node: &Node, waiter: Arc<Waiter>, permissions: Permissions) {
        if !self.send(node, Job::Change(Arc::clone(&waiter), permissions)) {
            workers::answer(node, waiter, |_, _| Err(engine::CommandError::Internal));
        }
    }

    /// Asks the other shards for their indexes, unless that has just been done. Returns whether it did. The event loops
    /// are woken afterwards.
    pub(crate) fn refresh(&self, node: &Node) -> bool {
        let is_fresh = self.times.lock().refreshed.is_some_and(|at| monotonic() < at + FRESH);
        if is_fresh {
            return false;
        }
        let is_queued =
            self.is_refreshing.swap(true, Ordering::AcqRel) || self.send(node, Job::Refresh);
        if !is_queued {
            self.is_refreshing.store(false, Ordering::Release);
            node.connections().loops().wake();
        }
        is_queued
    }

    pub(crate) fn note_flush(&self) {
        self.times.lock().flushed = Some(monotonic());
    }

    pub(crate) fn accepts_repairs(&self) -> bool {
        self.times.lock().flushed.is_none_or(|at| monotonic() > at + FLUSH_GRACE)
    }
}

impl SharedCatalog for Catalog {
    fn fetch_command(&self) -> Vec<Bytes> {
        vec![GET.into(), digest(&self.encode())]
    }

    fn from_reply(reply: &resp::Value) -> Option<Catalog> {
        let mut catalog = Catalog::default();
        catalog.apply_encoded(reply.as_bytes()?).ok()?;
        Some(catalog)
    }

    fn joined(self, other: &Catalog) -> Catalog {
        self.join(other.clone())
    }

    fn update_command(&self, older: &Catalog) -> Option<Vec<Bytes>> {
        let encoded = self.encode();
        (encoded != older.encode()).then(|| vec![JOIN.into(), encoded])
    }
}

fn run(exchange: &Exchange<'_>, task: Task<Job>) {
    // The state has started this thread, so it exists.
    let Ok(state) = State::of(exchange.node) else { return };
    let shards = Shards { node: exchange.node, state, exchange };
    match task {
        Task::Job(Job::Change(waiter, permissions)) => shards.change(waiter, &permissions),
        Task::Job(Job::Refresh) => shards.refresh(),
        Task::Repair(Some(peer)) => shards.repair(peer),
        Task::Repair(None) => {}
    }
}

struct Shards<'a> {
    node: &'a Node,
    state: &'a State,
    exchange: &'a Exchange<'a>,
}

impl Shards<'_> {
    /// Returns the owners of slots, and this node if it is a primary without slots.
    fn all(&self) -> Vec<Primary> {
        let mut all = catalog_exchange::owners(self.node);
        if !all.contains(&Primary::Local) && !self.node.role().is_replica() {
            all.push(Primary::Local);
        }
        all
    }

    fn reconcile(&self, primaries: &[Primary], option: Option<&str>) -> Result<()> {
        let own = self.state.catalog.lock().clone();
        self.exchange.reconcile(&own, primaries, option).map_err(failure)
    }

    fn change(&self, waiter: Arc<Waiter>, permissions: &Permissions) {
        let db = waiter.db;
        let words = waiter
            .request
            .request()
            .arguments()
            .iter()
            .map(|word| word.to_vec())
            .collect::<Vec<_>>();
        workers::answer(self.node, waiter, |_, out| {
            let owners = catalog_exchange::owners(self.node);
            let all = self.all();
            self.reconcile(&all, None)?;
            let mut catalog = self.state.catalog.lock().clone();
            let command = borrowed(&words);
            permissions.check_change(self.node, &catalog, db, &command)?;
            let purged = catalog.purged_by(db, &command)?;
            // The owner does not check the user, so it must not receive a command for an index that is only being created.
            if permissions.is_restricted() {
                let change = catalog.apply(db, &command)?;
                if change.replicated.is_none() {
                    change.write_reply(out);
                    return Ok(());
                }
            }
            drop(catalog);
            if let Some(definition) = purged {
                for &owner in &owners {
                    let reply =
                        purge(db, &definition, |request| self.exchange.call(owner, request))
                            .map_err(failure)?;
                    if let Some(cause) = reply.as_error() {
                        return Err(Code::Generic
                            .error(format_args!(
                                "Cannot delete the documents of the index on {owner}: {cause}"
                            ))
                            .into());
                    }
                }
            }
            let first = owners.first().copied().unwrap_or(Primary::Local);
            let request = [&[APPLY.into(), db.to_string().into()], &words[..]].concat();
            let reply = self.exchange.call(first, &request).map_err(failure)?;
            self.reconcile(&all, None).map_err(|error| {
                Error::Reply(format!(
                    "{}. The change was made, and that shard will receive it later",
                    error.text()
                ))
            })?;
            out.value(&reply);
            Ok(())
        });
    }

    fn refresh(&self) {
        // A shard that cannot be reached fails the query itself.
        let _ = self.reconcile(&self.all(), None);
        self.state.coordinator.times.lock().refreshed = Some(monotonic());
        self.state.coordinator.is_refreshing.store(false, Ordering::Release);
        self.node.connections().loops().wake();
    }

    fn repair(&self, peer: Primary) {
        let is_blank = self.state.catalog.lock().is_blank();
        if !is_blank && let Err(error) = self.reconcile(&[Primary::Local, peer], Some(PERIODIC)) {
            tracing::debug!("{}", error.text());
        }
    }
}

fn failure(ExchangeError { primary, cause }: ExchangeError) -> Error {
    Code::Generic
        .error(format_args!("Cannot synchronize index definitions with {primary}: {cause}"))
}
