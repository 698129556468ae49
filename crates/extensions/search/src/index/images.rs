//! The former values of keys, which are retained for the queries and cursors that have started before a write.

use super::documents::Key;
use super::memory::Reclaimable;
use ahash::AHashMap;
use keyspace::{ColdValue, Entry, ObserverLoad, StoredEntry};
use smallvec::SmallVec;
use std::sync::Arc;

/// The size of an image without its value.
const IMAGE_BYTES: usize = 128;

/// A copy of a value that a write has replaced.
pub(super) enum Preserved {
    Resident(Entry),
    Cold(ColdValue),
}

/// The value that a key had before the change with this number.
type Image = (u64, Arc<Preserved>);

/// A query or cursor that loads documents.
pub(super) struct Reader {
    id: u64,
    /// The cut that it reads, once it has a snapshot.
    cut: Option<u64>,
    images: AHashMap<Key, SmallVec<[Image; 1]>>,
    /// Exempts the images from eviction, which would otherwise add one for each key that it removes.
    memory: Arc<Reclaimable>,
}

#[derive(Default)]
pub(super) struct Readers {
    all: Vec<Reader>,
    last_id: u64,
}

impl Readers {
    /// Returns the ID of a new reader, and the size of its images.
    pub(super) fn add(&mut self, load: &Arc<ObserverLoad>) -> (u64, Arc<Reclaimable>) {
        self.last_id += 1;
        let memory = Arc::new(Reclaimable::new(load, 0));
        self.all.push(Reader {
            id: self.last_id,
            cut: None,
            images: AHashMap::new(),
            memory: Arc::clone(&memory),
        });
        (self.last_id, memory)
    }

    fn position(&self, id: u64) -> Option<usize> {
        self.all.binary_search_by_key(&id, |reader| reader.id).ok()
    }

    pub(super) fn set_cut(&mut self, id: u64, cut: u64) {
        if let Some(at) = self.position(id) {
            self.all[at].cut = Some(cut);
        }
    }

    /// Returns the reader, so that the caller can free it without a lock.
    pub(super) fn remove(&mut self, id: u64) -> Option<Reader> {
        self.position(id).map(|at| self.all.remove(at))
    }

    /// Retains the value of `entry` before the change `number`. `cold` refers to the value if it is on disk.
    pub(super) fn preserve(
        &mut self,
        entry: StoredEntry<'_>,
        mut cold: Option<ColdValue>,
        number: u64,
        last_cut: u64,
    ) {
        let mut copy = None;
        for reader in &mut self.all {
            // A reader needs only the first value after its cut, which can be any until it has one.
            let cut = reader.cut.unwrap_or(last_cut);
            let last = reader.images.get(entry.key()).and_then(|images| images.last());
            if last.is_some_and(|(number, _)| *number >= cut) {
                continue;
            }
            let (key, value) = copy.get_or_insert_with(|| {
                let resident =
                    entry.resident().map(|entry| Preserved::Resident(entry.copied(entry.key())));
                (
                    Key::from(entry.key()),
                    resident.or(cold.take().map(Preserved::Cold)).map(Arc::new),
                )
            });
            let Some(value) = value else { return };
            reader.images.entry(Arc::clone(key)).or_default().push((number, Arc::clone(value)));
            reader.memory.add(IMAGE_BYTES + entry.resident().map_or(0, engine::keys::memory_bytes));
        }
    }

    /// Returns the value that `key` had at the cut of a reader, if it has changed since.
    pub(super) fn image(&self, id: u64, key: &[u8]) -> Option<Arc<Preserved>> {
        let reader = &self.all[self.position(id)?];
        let image =
            reader.images.get(key)?.iter().find(|(number, _)| Some(*number) >= reader.cut)?;
        Some(Arc::clone(&image.1))
    }
}
