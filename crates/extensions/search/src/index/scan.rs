//! The scan that queues the existing keys. Indexes of one database that are at the same point share it, so a restart visits
//! each key once.

use super::Index;
use super::queue::{Scan, Update};
use super::record::Record;
use super::router::Router;
use keyspace::{ColdValue, DbId, Entry, Keyspace, Residence, SHARD_COUNT, Stub};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of bucket chains that a scan visits before it unlocks a shard.
const STEP_BUCKETS: usize = 16;

/// The documents that have been read from disk for one step, without a lock. `None` marks a failed read, which has failed
/// the node.
type Loaded = Vec<(Stub, Option<Entry>)>;

/// The keys that one step has found: each with the number of its route, and its record unless it is unreadable.
type Found = Vec<(usize, Vec<u8>, Option<Record>)>;

/// Scans for those of `indexes` that need it, until `bytes_max` are queued or `is_over` holds. The caller holds no shard lock.
pub(crate) fn scan<'a>(
    keyspace: &Keyspace,
    indexes: impl IntoIterator<Item = &'a Arc<Index>>,
    bytes_max: usize,
    is_over: impl Fn() -> bool,
) {
    let mut groups = BTreeMap::<(DbId, Scan), Vec<_>>::new();
    for index in indexes {
        let mut queue = index.queue.lock();
        if let Some(position) = queue.scan.filter(|_| queue.bytes() < bytes_max) {
            queue.awaits_scan = false;
            groups.entry((index.db, position)).or_default().push((index, queue.scans));
        }
    }
    for ((db, position), members) in groups {
        let router = Router::new(members.iter().map(|(index, _)| *index));
        let scans = members.iter().map(|(_, scans)| *scans).collect();
        let mut scanner = Scanner { keyspace, db, router, scans, position, bytes: 0 };
        // Each group makes progress, however many there are.
        while scanner.step() && scanner.bytes < bytes_max && !is_over() {}
        scanner.finish();
    }
}

struct Scanner<'a> {
    keyspace: &'a Keyspace,
    db: DbId,
    router: Router,
    /// The number of the scan of each route's index. The results for an index that has started another one are dropped.
    scans: Vec<u64>,
    position: Scan,
    /// The size of the changes that have been queued.
    bytes: usize,
}

impl Scanner<'_> {
    /// Queues the documents of a few buckets. Returns whether more follow.
    fn step(&mut self) -> bool {
        let mut loaded = Loaded::new();
        while let Err(cold) = self.try_step(&loaded) {
            loaded.extend(cold.iter().map(|value| (value.stub(), self.read(value))));
        }
        self.position.shard < SHARD_COUNT
    }

    fn read(&self, value: &ColdValue) -> Option<Entry> {
        match value.entry().parts() {
            Some(parts) => self.router.read_fields(value.key(), parts),
            None => value.read().ok(),
        }
    }

    /// Performs a step or, if some of its documents are on disk and not in `loaded`, returns these instead.
    fn try_step(&mut self, loaded: &Loaded) -> Result<(), Vec<ColdValue>> {
        let shard = self.keyspace.lock(self.position.shard);
        let mut found = Found::new();
        let mut cold = Vec::new();
        let mut cursor = self.position.cursor;
        for _ in 0..STEP_BUCKETS {
            cursor = shard.scan(self.db, cursor, |entry| {
                let mut routes = self.router.routes_of(self.db, entry).peekable();
                let mut copy = None;
                let document = match entry.residence() {
                    _ if routes.peek().is_none() => return,
                    Residence::Resident(entry) => Some(entry),
                    Residence::Cold(value) => {
                        match loaded.iter().find(|(known, _)| *known == value.stub()) {
                            None => return cold.push(value.detach()),
                            Some((_, document)) => document.as_ref().map(|document| {
                                if document.expire_at() == entry.expire_at() {
                                    return document;
                                }
                                // The expiry has changed since the read.
                                let copy = copy.insert(document.copied(entry.key()));
                                copy.set_expire_at(entry.expire_at());
                                &*copy
                            }),
                        }
                    }
                };
                for (at, route) in routes {
                    let record = document.map(|document| route.record(document));
                    if !matches!(record, Some(None)) {
                        found.push((at, entry.key().to_vec(), record.flatten()));
                    }
                }
            });
            if cursor == 0 {
                break;
            }
        }
        if !cold.is_empty() {
            return Err(cold);
        }
        for (at, key, record) in found {
            let mut queue = self.router.routes[at].index.queue.lock();
            let before = queue.bytes();
            match record {
                _ if queue.scans != self.scans[at] => {}
                Some(record) => queue.push(&key, Update::Scanned(record)),
                None => _ = queue.unreadable.insert(key),
            }
            self.bytes += queue.bytes().saturating_sub(before);
        }
        self.position = Scan { shard: self.position.shard + u16::from(cursor == 0), cursor };
        Ok(())
    }

    /// Records the progress. Another thread may have scanned the same keys, which does no harm.
    fn finish(self) {
        for (route, scans) in self.router.routes.iter().zip(self.scans) {
            let mut queue = route.index.queue.lock();
            if queue.scans == scans
                && queue.scan.is_some_and(|known| known.shard <= self.position.shard)
            {
                queue.advance_scan(self.position);
            }
        }
    }
}
