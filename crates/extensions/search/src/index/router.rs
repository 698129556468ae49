//! The key observer, which passes each change to the indexes that cover its key. It is immutable, so a write takes no
//! lock unless an index covers it.

use super::Index;
use super::queue::Update;
use super::record::Record;
use crate::arguments::Bytes;
use crate::schema::definition::Definition;
use crate::schema::locator::KeyType;
use ahash::AHashMap;
use keyspace::{ColdEntry, Db, DbId, Entry, KeyObserver, Keyspace, Residence, StoredEntry};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use values::parts::Parts;

pub(super) struct Route {
    pub(super) index: Arc<Index>,
    definition: Arc<Definition>,
}

impl Route {
    /// Returns the record of `entry`, or `None` if it is not a document of the index.
    pub(super) fn record(&self, entry: &Entry) -> Option<Record> {
        Record::of(entry, &self.definition)
    }
}

#[derive(Default)]
pub(crate) struct Router {
    pub(super) routes: Vec<Route>,
    by_prefix: AHashMap<Bytes, Vec<usize>>,
    prefix_lengths: Vec<usize>,
    /// While the router registers, the keyspace reports keys that the indexes already know.
    is_attached: AtomicBool,
}

impl Router {
    pub(super) fn new<'a>(indexes: impl Iterator<Item = &'a Arc<Index>>) -> Router {
        let mut router = Router::default();
        for index in indexes {
            let definition = index.definition();
            // A key must match only one prefix of each index.
            let mut shorter: Option<&Bytes> = None;
            for prefix in definition.prefixes.iter().collect::<BTreeSet<_>>() {
                if shorter.is_none_or(|shorter| !prefix.starts_with(shorter)) {
                    router.by_prefix.entry(prefix.clone()).or_default().push(router.routes.len());
                    shorter = Some(prefix);
                }
            }
            router.routes.push(Route { index: Arc::clone(index), definition });
        }
        router.prefix_lengths =
            Vec::from_iter(router.by_prefix.keys().map(Vec::len).collect::<BTreeSet<_>>());
        router
    }

    /// Registers a router for `indexes`, if there are any. The caller has exclusive access.
    pub(crate) fn attach<'a>(
        keyspace: &Keyspace,
        indexes: impl Iterator<Item = &'a Arc<Index>>,
    ) -> Option<Arc<dyn KeyObserver>> {
        let router =
            Some(Arc::new(Router::new(indexes))).filter(|router| !router.routes.is_empty())?;
        let observer: Arc<dyn KeyObserver> = router.clone();
        keyspace.add_observer(&observer);
        router.is_attached.store(true, Ordering::Release);
        Some(observer)
    }

    /// Iterates over the routes that cover `entry`, with their numbers.
    pub(super) fn routes_of<'a>(
        &'a self,
        db: DbId,
        entry: StoredEntry<'a>,
    ) -> impl Iterator<Item = (usize, &'a Route)> {
        let key = entry.key();
        let key_type = KeyType::of(entry);
        let prefixes =
            self.prefix_lengths.iter().map_while(move |&len| key_type.and(key.get(..len)));
        let routes = prefixes
            .filter_map(|prefix| self.by_prefix.get(prefix))
            .flatten()
            .map(|&at| (at, &self.routes[at]));
        routes.filter(move |(_, route)| {
            route.index.db == db && Some(route.definition.key_type) == key_type
        })
    }

    /// Reads the fields that any index needs from the hash in `parts`, which may not fit into memory as a whole.
    pub(super) fn read_fields(&self, key: &[u8], parts: &Parts) -> Option<Entry> {
        let is_needed =
            |name: &[u8]| self.routes.iter().any(|route| route.definition.reads_field(name));
        engine::tiering::read_fields(key, parts, is_needed).ok()
    }

    /// Reads the document of a cold `entry` while its shard is locked.
    fn read_blocking(&self, entry: StoredEntry<'_>, cold: ColdEntry<'_>) -> Option<Entry> {
        let Some(parts) = cold.parts() else { return cold.read_blocking().ok() };
        let mut document = self.read_fields(entry.key(), parts)?;
        document.set_expire_at(entry.expire_at());
        Some(document)
    }

    fn each_route(&self, db: DbId, entry: StoredEntry<'_>, visit: impl FnMut(&Route)) {
        self.routes_of(db, entry).map(|(_, route)| route).for_each(visit);
    }
}

impl KeyObserver for Router {
    fn removed(&self, db: DbId, entry: StoredEntry<'_>) {
        self.each_route(db, entry, |route| {
            let cold = entry.cold().map(ColdEntry::detach);
            let mut queue = route.index.queue.lock();
            queue.preserve(entry, cold);
            queue.push(entry.key(), Update::Deletion);
        });
    }

    fn added(&self, db: DbId, entry: StoredEntry<'_>) {
        let mut loaded = None;
        self.each_route(db, entry, |route| {
            let document = match entry.residence() {
                Residence::Resident(entry) => Some(entry),
                // A slot import can publish keys whose values were offloaded while they were staged.
                Residence::Cold(cold) => {
                    loaded.get_or_insert_with(|| self.read_blocking(entry, cold)).as_ref()
                }
            };
            let Some(entry) = document else {
                route.index.queue.lock().unreadable.insert(entry.key().to_vec());
                return;
            };
            if let Some(record) = route.record(entry) {
                route.index.queue.lock().push(entry.key(), Update::Record(record));
            }
        });
    }

    fn expiry_changed(&self, db: DbId, entry: StoredEntry<'_>) {
        match entry.residence() {
            // Like any other write, this also indexes a key that SKIPINITIALSCAN has left out.
            Residence::Resident(_) => {
                self.removed(db, entry);
                self.added(db, entry);
            }
            Residence::Cold(_) => self.each_route(db, entry, |route| {
                route.index.queue.lock().push(entry.key(), Update::Expiry(entry.expire_at()));
            }),
        }
    }

    fn replaced(&self, db: DbId, old: Option<&Db>, new: Option<&Db>) {
        let has_keys = old.into_iter().chain(new).any(|keys| !keys.is_empty());
        if has_keys && self.is_attached.load(Ordering::Acquire) {
            self.routes
                .iter()
                .filter(|route| route.index.db == db)
                .for_each(|route| route.index.queue.lock().rebuild());
        }
    }
}
