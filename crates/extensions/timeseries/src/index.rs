//! The label index, which maps each label to the keys that have it.
//!
//! The index is a key observer. The first query builds it, so a node that serves no queries by label pays nothing.
//! Writes of samples bypass observers, because they cannot change labels.
//!
//! A query sees one point in time: it locks the shards of its candidates together, but only to take references to their
//! series. That is not enough while a write is changing the index, which can then lack a key. The first query after a
//! change therefore locks all shards, which proves that the write has finished.

use crate::filter::Filter;
use crate::series::Series;
use crate::settings;
use base::lock::{Mutex, Rank};
use conf::Settings;
use engine::keys::extension_value;
use engine::{CommandError, Context, ExtensionState};
use keyspace::{DbId, Entry, KeyObserver, Keyspace, SHARD_COUNT, StoredEntry};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

/// The state of the extension in a node.
#[derive(Default)]
pub(crate) struct State(OnceLock<Arc<Index>>);

/// A database, the name of a label and its value.
type Term = (DbId, Box<[u8]>, Box<[u8]>);
/// A key, which all its terms share.
pub(crate) type Key = Arc<[u8]>;

struct Index(Mutex<Postings>);

#[derive(Default)]
struct Postings {
    keys: HashMap<Term, BTreeSet<Key>>,
    /// The number of changes so far.
    version: u64,
    /// The last version at which no write was in progress.
    settled_version: u64,
}

/// Returns the keys that may match `filter`, in ascending order, and locks their shards, or all shards if
/// `needs_all_shards`. Returns `None` if the request is parked.
pub(crate) fn lock_candidates(
    cx: &mut Context<'_>,
    filter: &Filter<'_>,
    needs_all_shards: bool,
) -> Result<Option<Vec<Key>>, CommandError> {
    let data = cx.node.data();
    let db = cx.keys.db;
    let state = data.extensions().state::<State>().ok_or(CommandError::Internal)?;
    cx.unlock_shards();
    let index = state.index(data.keyspace());
    let (keys, version) = index.candidates(db, filter);
    if !needs_all_shards && index.0.lock().settled_version == version {
        let mut shards: Vec<_> = keys.iter().map(|key| Keyspace::shard_of(key)).collect();
        shards.sort_unstable();
        shards.dedup();
        if !cx.lock_shards(&shards)? {
            return Ok(None);
        }
        if index.0.lock().version == version {
            return Ok(Some(keys));
        }
    }
    if !cx.lock_shards(&(0..SHARD_COUNT).collect::<Vec<_>>())? {
        return Ok(None);
    }
    let is_current = index.0.lock().version == version;
    let (keys, version) = if is_current { (keys, version) } else { index.candidates(db, filter) };
    // In a script or transaction, the client's own write may still be in progress.
    if cx.may_block() {
        index.0.lock().settled_version = version;
    }
    Ok(Some(keys))
}

impl State {
    /// Returns the index, and builds it if necessary. The caller must not hold a shard lock.
    fn index(&self, keyspace: &Keyspace) -> &Index {
        self.0.get_or_init(|| {
            let index = Arc::new(Index(Mutex::new(Rank::Leaf, Postings::default())));
            keyspace.add_observer(&(Arc::clone(&index) as Arc<dyn KeyObserver>));
            index
        })
    }
}

impl Index {
    /// Returns the keys in database `db` that satisfy the most selective matcher of `filter`, or all keys with labels
    /// if it has none. Also returns the version of the index.
    fn candidates(&self, db: DbId, filter: &Filter<'_>) -> (Vec<Key>, u64) {
        let postings = self.0.lock();
        let sets = filter.matchers().map(|(name, values)| {
            let set = |value: &&[u8]| postings.keys.get(&(db, name.into(), (*value).into()));
            values.iter().filter_map(set).collect::<Vec<_>>()
        });
        let smallest = sets.min_by_key(|sets| sets.iter().map(|set| set.len()).sum::<usize>());
        let sets = smallest.unwrap_or_else(|| {
            postings.keys.iter().filter(|(term, _)| term.0 == db).map(|(_, set)| set).collect()
        });
        let mut keys: Vec<_> = sets.into_iter().flatten().cloned().collect();
        let version = postings.version;
        drop(postings);
        keys.sort();
        keys.dedup();
        (keys, version)
    }
}

impl ExtensionState for State {
    fn companion_keys(&self, settings: &Settings, key: &[u8]) -> Vec<Vec<u8>> {
        settings::compaction_policy(settings).iter().map(|rule| rule.destination(key)).collect()
    }
}

fn labeled(entry: &Entry) -> Option<&Series> {
    extension_value(entry)?.get::<Series>().filter(|series| !series.labels.is_empty())
}

impl KeyObserver for Index {
    fn removed(&self, db: DbId, entry: StoredEntry<'_>) {
        let Some(series) = entry.resident().and_then(labeled) else { return };
        let mut postings = self.0.lock();
        postings.version += 1;
        for (name, value) in series.labels.iter() {
            let term = (db, name.into(), value.into());
            if postings
                .keys
                .get_mut(&term)
                .is_some_and(|keys| keys.remove(entry.key()) && keys.is_empty())
            {
                postings.keys.remove(&term);
            }
        }
    }

    fn added(&self, db: DbId, entry: StoredEntry<'_>) {
        let Some(series) = entry.resident().and_then(labeled) else { return };
        let key = Arc::<[u8]>::from(entry.key());
        let mut postings = self.0.lock();
        postings.version += 1;
        for (name, value) in series.labels.iter() {
            postings
                .keys
                .entry((db, name.into(), value.into()))
                .or_default()
                .insert(Arc::clone(&key));
        }
    }
}
