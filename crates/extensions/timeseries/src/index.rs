//! The label index, which maps each label to the keys that have it.
//!
//! The index is a key observer. The first query builds it, so a node that serves no queries by label pays nothing.
//! Writes of samples bypass observers, because they cannot change labels.

use crate::filter::Filter;
use crate::series::Series;
use crate::settings;
use base::lock::{Mutex, Rank};
use conf::Settings;
use engine::ExtensionState;
use engine::keys::extension_value;
use keyspace::{Entry, KeyObserver, Keyspace};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

/// The state of the extension in a node.
#[derive(Default)]
pub(crate) struct State(OnceLock<Arc<Index>>);

/// A database, the name of a label and its value.
type Term = (u32, Box<[u8]>, Box<[u8]>);
/// Keys in ascending order.
type KeySet = BTreeSet<Arc<[u8]>>;

struct Index(Mutex<HashMap<Term, KeySet>>);

impl State {
    /// Returns the keys in database `db` that satisfy the most selective matcher of `filter`. The caller must have
    /// exclusive access and must not hold a shard lock.
    pub(crate) fn candidates(&self, keyspace: &Keyspace, db: u32, filter: &Filter<'_>) -> KeySet {
        let index = self.0.get_or_init(|| {
            let index = Arc::new(Index(Mutex::new(Rank::Leaf, HashMap::new())));
            keyspace.add_observer(&(Arc::clone(&index) as Arc<dyn KeyObserver>));
            index
        });
        let postings = index.0.lock();
        let sets = filter.matchers().map(|(name, values)| {
            let set = |value: &&[u8]| postings.get(&(db, name.into(), (*value).into()));
            values.iter().filter_map(set).collect::<Vec<_>>()
        });
        let smallest = sets.min_by_key(|sets| sets.iter().map(|set| set.len()).sum::<usize>());
        smallest.into_iter().flatten().flatten().cloned().collect()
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
    fn removed(&self, db: u32, entry: &Entry) {
        let Some(series) = labeled(entry) else { return };
        let mut postings = self.0.lock();
        for (name, value) in series.labels.iter() {
            let term = (db, name.into(), value.into());
            if postings
                .get_mut(&term)
                .is_some_and(|keys| keys.remove(entry.key()) && keys.is_empty())
            {
                postings.remove(&term);
            }
        }
    }

    fn added(&self, db: u32, entry: &Entry) {
        let Some(series) = labeled(entry) else { return };
        let (key, mut postings) = (Arc::<[u8]>::from(entry.key()), self.0.lock());
        for (name, value) in series.labels.iter() {
            postings.entry((db, name.into(), value.into())).or_default().insert(Arc::clone(&key));
        }
    }
}
