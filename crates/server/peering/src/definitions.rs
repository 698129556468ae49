//! The `region-definitions` thread: replicates [function libraries and index definitions](engine::definitions).
//!
//! On a primary, it [exchanges](gossip) records with the other regions and with the other [shards], and
//! [installs](installer) the winners. It has its own thread because an installation needs exclusive access and runs Lua.

mod gossip;
mod installer;
mod shards;

use crate::service::Service;
use base::clock;
use base::thread::{self, OnPanic};
use engine::connections::catalog_exchange::{self, Primary};
use engine::pipeline::Worker;
use gossip::Gossip;
use installer::Installer;
use shards::Shards;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The minimum interval between two rounds.
const ROUND_INTERVAL_US: u64 = 50_000;
/// The pause after a round, as a multiple of its duration. It limits the share of time with exclusive access.
const PAUSE_FACTOR: u64 = 10;

/// The state of the thread during one term as the primary.
#[derive(Default)]
struct Term {
    number: u64,
    gossip: Gossip,
    installer: Installer,
}

/// Starts the thread.
pub(crate) fn start(service: Arc<Service>) -> io::Result<()> {
    thread::spawn("region-definitions", OnPanic::ExitProcess, move || run(&service)).map(drop)
}

fn run(service: &Service) {
    let node = &service.node;
    let mut worker = None;
    let shards = Shards::default();
    let mut term = Term::default();
    loop {
        let started_us = clock::monotonic_us();
        let offers = node.definitions().take_offers();
        let is_enabled = node.settings().region_definitions.get();
        let number = service.term.load(Ordering::Acquire);
        if term.number != number || !is_enabled || !node.records_changes() {
            term = Term { number, ..Term::default() };
            node.definitions().failures.store(0, Ordering::Relaxed);
        }
        if node.records_changes() && (is_enabled || !node.definitions().state().is_empty()) {
            worker = worker.or_else(|| Worker::new(node));
            match &mut worker {
                Some(worker) if is_enabled => {
                    term.gossip.receive(&node.definitions().records(), offers);
                    term.round(service, worker, &shards);
                }
                // The records would not reflect later changes.
                Some(worker) => drop(worker.while_primary(true, || {
                    node.clear_definition_records();
                    Some(())
                })),
                // The next round retries.
                None => {}
            }
            node.flush_log();
        }
        let spent_us = clock::monotonic_us().saturating_sub(started_us);
        let least_us = if is_enabled { ROUND_INTERVAL_US } else { 5 * ROUND_INTERVAL_US };
        let pause_us = (spent_us * PAUSE_FACTOR).clamp(least_us, 20 * ROUND_INTERVAL_US);
        std::thread::sleep(Duration::from_micros(pause_us));
    }
}

impl Term {
    fn round(&mut self, service: &Service, worker: &mut Worker<'_>, shards: &Shards) {
        let node = &service.node;
        let is_cluster = node.data().slots().is_on();
        let is_first_shard =
            !is_cluster || catalog_exchange::owners(node).first() == Some(&Primary::Local);
        let Term { number, gossip, installer } = self;
        let is_due = !gossip.received.is_empty() || installer.is_due(node, is_first_shard);
        let install = || {
            let is_current = service.term.load(Ordering::Acquire) == *number;
            is_current.then(|| installer.run(node, &gossip.received, is_first_shard))
        };
        // While writes are paused, the received records wait.
        let changed = is_due.then(|| worker.while_primary(true, install)).flatten();
        if is_cluster {
            // A shard that has only received records does not pass them on, unless they may come from another region.
            let has_news = changed.as_ref().is_some_and(|changed| {
                !changed.is_empty() && (is_first_shard || **changed != gossip.received)
            });
            shards.exchange(node, has_news);
        }
        if let Some(changed) = changed {
            gossip.note_changes(&changed);
        }
        gossip.send(service, is_first_shard);
    }
}
