//! Exchanges the records of definitions between the primaries of a cluster, with `REGION DEFINITIONS`.

use activeactive::codec::Codec;
use engine::Node;
use engine::connections::catalog_exchange::{self, Exchange, Primary, SharedCatalog, Task};
use engine::definitions::records::Records;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

#[derive(Clone)]
struct Catalog(Arc<Records>);

/// The queue of the `region-shards` thread, which starts on first use.
#[derive(Default)]
pub(super) struct Shards(std::cell::OnceCell<Option<SyncSender<Box<()>>>>);

impl Shards {
    /// Ensures the periodic exchange. If this node `has_news`, it reconciles all shards at once.
    pub(super) fn exchange(&self, node: &Arc<Node>, has_news: bool) {
        let jobs = self.0.get_or_init(|| {
            let started = catalog_exchange::start(node, "region-shards", run);
            if let Err(error) = &started {
                tracing::error!(
                    "Cannot start the thread that sends definitions to other shards: {error}. Check the process limits"
                );
            }
            started.ok()
        });
        if let Some(jobs) = jobs.as_ref().filter(|_| has_news) {
            // If the queue is full, an earlier job sends the records.
            let _ = jobs.try_send(Box::new(()));
        }
    }
}

fn command(verb: &str, argument: Vec<u8>) -> Vec<Vec<u8>> {
    vec!["REGION".into(), "DEFINITIONS".into(), verb.into(), argument]
}

impl SharedCatalog for Catalog {
    fn fetch_command(&self) -> Vec<Vec<u8>> {
        command("GET", self.0.digest().to_string().into())
    }

    fn from_reply(reply: &resp::Value) -> Option<Catalog> {
        Records::decode(reply.as_bytes()?).ok().map(Arc::new).map(Catalog)
    }

    fn joined(mut self, other: &Catalog) -> Catalog {
        Arc::make_mut(&mut self.0).join(&other.0);
        self
    }

    fn update_command(&self, older: &Catalog) -> Option<Vec<Vec<u8>>> {
        (self.0 != older.0).then(|| command("JOIN", self.0.encode()))
    }
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "`catalog_exchange::start` requires this signature"
)]
fn run(exchange: &Exchange<'_>, task: Task<()>) {
    let node = exchange.node;
    let mut primaries = match task {
        _ if !node.settings().region_definitions.get() => return,
        Task::Job(()) => catalog_exchange::peers(node),
        Task::Repair(peer) => peer.into_iter().collect(),
    };
    primaries.push(Primary::Local);
    if let Err(error) = exchange.reconcile(&Catalog(node.definitions().records()), &primaries, None)
    {
        tracing::debug!("Cannot exchange definitions with {}: {}", error.primary, error.cause);
    }
}
