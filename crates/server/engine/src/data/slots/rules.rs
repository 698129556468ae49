//! The dataset's part in a change of the placement rules: finds the keys that would get another slot, and installs the rules.

use crate::node::Node;
use base::lock::{Mutex, Rank};
use cluster::Routes;
use keyspace::{DbId, Exclusive, KeyObserver, Keyspace, Slot, StoredEntry};
use placement::Rules;
use std::sync::Arc;

/// Returns whether the slot of `key` differs between the current and the previous rules.
pub(super) fn is_moving(routes: &Routes, key: &[u8]) -> bool {
    let differs = |previous| Slot::under(previous, key) != Slot::under(&routes.rules, key);
    routes.previous_rules.as_ref().is_some_and(differs)
}

/// Returns the start of `key` for an error message.
pub fn quoted(key: &[u8]) -> impl std::fmt::Display {
    const QUOTED_BYTES_MAX: usize = 128;
    key[..key.len().min(QUOTED_BYTES_MAX)].escape_ascii()
}

/// Returns the sentence that tells how to put `keys` into one slot.
pub(crate) fn remedy<'a>(keys: impl Iterator<Item = &'a [u8]>) -> String {
    let preset_of = |key| placement::presets::all().find(|(_, rules)| rules.tag(key).is_some());
    let preset =
        keys.filter_map(preset_of).map(|(name, _)| format!(", such as the preset '{name}'")).next();
    format!(
        "Use a common hash tag, as in '{{user1}}:name' and '{{user1}}:city', or a placement rule{}",
        preset.unwrap_or_default()
    )
}

/// A search for keys that would move under other rules. It includes the keys that are created until it is dropped, so commands
/// can continue while it scans.
pub struct MovingKeys<'n> {
    node: &'n Node,
    search: Arc<Search>,
}

struct Search {
    rules: Rules,
    found: Mutex<Option<Vec<u8>>>,
}

impl KeyObserver for Search {
    fn removed(&self, _db: DbId, _entry: StoredEntry<'_>) {}

    fn added(&self, _db: DbId, entry: StoredEntry<'_>) {
        if Slot::under(&self.rules, entry.key()) != Slot::of(entry.key()) {
            self.found.lock().get_or_insert_with(|| entry.key().to_vec());
        }
    }
}

impl<'n> MovingKeys<'n> {
    /// Scans the keys of `node`, one shard at a time. O(keys).
    pub fn search(node: &'n Node, rules: &Rules) -> MovingKeys<'n> {
        let search = Arc::new(Search { rules: rules.clone(), found: Mutex::new(Rank::Leaf, None) });
        node.data().keyspace().add_observer(&(Arc::clone(&search) as Arc<dyn KeyObserver>));
        MovingKeys { node, search }
    }

    /// Returns a key that would move, and that has existed since the start of the search.
    pub fn found(&self) -> Option<Vec<u8>> {
        self.search.found.lock().clone()
    }

    /// Installs the rules. Only a replica may have found a key, which it has received from a primary that has not switched.
    /// Such keys are moved to their new shards, which scans all keys again.
    pub fn install(self, _exclusive: &Exclusive<'_>) {
        let keyspace = self.node.data().keyspace();
        let rules = &self.search.rules;
        let moves = |key: &[u8]| Slot::under(rules, key) != Slot::of(key);
        let has_found = self.found().is_some();
        let mut moved = Vec::new();
        keyspace.each_shard(|_, shard| {
            shard.invalidate_watches(moves);
            let entries = shard.all_dbs().filter(|_| has_found);
            let entries =
                entries.flat_map(|(db, keys)| keys.iter().map(move |entry| (db, entry.key())));
            let keys: Vec<(DbId, Box<[u8]>)> =
                entries.filter(|(_, key)| moves(key)).map(|(db, key)| (db, key.into())).collect();
            for (db, key) in keys {
                moved.extend(shard.remove(db, Keyspace::hash(&key), &key).map(|entry| (db, entry)));
            }
        });
        let connections = self.node.connections();
        connections.tracking().invalidate_moved(connections.clients(), connections.loops(), moves);
        // `moves` compares the new rules with the installed ones, so all its uses precede this. The insertions follow
        // it, because `shard_of` uses the installed rules.
        Slot::install_rules(rules);
        for (db, entry) in moved {
            let shard = Keyspace::shard_of(entry.key());
            let hash = Keyspace::hash(entry.key());
            keyspace.lock(shard).insert(db, hash, entry);
        }
    }
}

impl Drop for MovingKeys<'_> {
    fn drop(&mut self) {
        let observer: Arc<dyn KeyObserver> = self.search.clone();
        self.node.data().keyspace().remove_observer(&observer);
    }
}
