//! The index. It is a key observer, and only its definition is saved: a load rebuilds the contents from the keys.

use crate::label::Label;
use base::Millis;
use base::lock::{Mutex, Rank};
use engine::keys::{extension_value, view};
use engine::{ExtensionAux, ExtensionState};
use keyspace::{DbId, Entry, KeyObserver, Keyspace, StoredEntry};
use rdb::DataType;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use values::{ExtensionRef, ExtensionValue, Field, Hash, ModuleTypeId};

/// The name of the auxiliary record, and its decoder.
pub(crate) const DEFINITION_TYPE: DataType =
    DataType::new(ModuleTypeId::new("toy-index", 1), |fields, _version| {
        Ok(ExtensionRef::new(Definition { prefix: fields.bytes()? }))
    });

/// Which keys the index covers.
#[derive(Clone, Debug)]
pub(crate) struct Definition {
    pub(crate) prefix: Vec<u8>,
}

impl ExtensionValue for Definition {
    fn module_type(&self) -> ModuleTypeId {
        DEFINITION_TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        write(Field::Bytes(&self.prefix));
    }

    fn heap_bytes(&self) -> usize {
        self.prefix.capacity()
    }
}

/// A database, a label and a key.
type Posting = (DbId, Vec<u8>, Vec<u8>);

#[derive(Debug)]
struct Index {
    definition: Definition,
    /// Additions minus removals, without zeros. A lost or repeated notification therefore stays visible to the tests.
    postings: Mutex<BTreeMap<Posting, i64>>,
}

impl Index {
    fn count(&self, db: DbId, entry: StoredEntry<'_>, change: i64) {
        let is_covered = entry.key().starts_with(&self.definition.prefix);
        let Some(label) = is_covered.then(|| label_of(entry.resident()?)).flatten() else { return };
        let posting = (db, label, entry.key().to_vec());
        let mut postings = self.postings.lock();
        let count = postings.remove(&posting).unwrap_or(0) + change;
        if count != 0 {
            postings.insert(posting, count);
        }
    }
}

impl KeyObserver for Index {
    fn removed(&self, db: DbId, entry: StoredEntry<'_>) {
        self.count(db, entry, -1);
    }

    fn added(&self, db: DbId, entry: StoredEntry<'_>) {
        self.count(db, entry, 1);
    }
}

/// Returns the text to index. An expired field counts until it is deleted, so the result does not depend on the time.
fn label_of(entry: &Entry) -> Option<Vec<u8>> {
    match extension_value(entry) {
        Some(value) => value.get::<Label>().map(|label| label.0.clone()),
        None => Some(view::<Hash>(entry).ok()?.get(b"label", Millis(0))?.to_vec()),
    }
}

/// The index of a node, if it has one.
#[derive(Debug)]
pub(crate) struct State(Mutex<Option<Arc<Index>>>);

impl Default for State {
    fn default() -> State {
        State(Mutex::new(Rank::Leaf, None))
    }
}

impl State {
    /// Drops the index, and builds a new one if there is a definition. The caller must not hold a shard lock.
    pub(crate) fn define(&self, keyspace: &Keyspace, definition: Option<Definition>) {
        let postings = Mutex::new(Rank::Leaf, BTreeMap::new());
        let new = definition.map(|definition| Arc::new(Index { definition, postings }));
        let old = std::mem::replace(&mut *self.0.lock(), new.clone());
        if let Some(old) = old {
            keyspace.remove_observer(&(old as Arc<dyn KeyObserver>));
        }
        if let Some(new) = new {
            keyspace.add_observer(&(new as Arc<dyn KeyObserver>));
        }
    }

    /// Returns each posting with its count, or `None` if there is no index.
    pub(crate) fn postings(&self) -> Option<BTreeMap<Posting, i64>> {
        let index = self.0.lock().clone()?;
        Some(index.postings.lock().clone())
    }
}

impl ExtensionState for State {
    fn info(&self, field: &mut dyn FnMut(&str, &dyn Display)) {
        field("indexed_keys", &self.postings().map_or(0, |postings| postings.len()));
    }

    fn aux_data(&self) -> ExtensionAux {
        let record =
            self.0.lock().as_ref().map(|index| ExtensionRef::new(index.definition.clone()));
        ExtensionAux { records: record.into_iter().collect(), private: Vec::new() }
    }

    fn set_aux_data(&self, keyspace: &Keyspace, data: &ExtensionAux) {
        self.define(keyspace, data.records.last().and_then(ExtensionRef::get).cloned());
    }
}
