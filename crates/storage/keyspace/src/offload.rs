//! Exchanges values and their stubs.
//!
//! This is not a modification. Watchers and observers are not notified, and nothing is saved for snapshot scans or the
//! undo log, because the entry retains its epoch and its logical value.

use crate::Entry;
use crate::db_id::DbId;
use crate::shard::Shard;
use crate::stored::StoredEntry;
use crate::stub::StubCounts;
use structures::{KeyHash, ValueMut, ValueRef};
use tier::ReadError;
use values::chunks::Chunked;

impl Shard {
    /// Replaces the entry that has the key of `new` with `new`, another form of the same value. Preserves the expiry,
    /// the access clock and the epoch. Returns the old form, or `None` if the key does not exist.
    pub fn exchange(&mut self, db: DbId, hash: u64, mut new: Entry) -> Option<Entry> {
        let database = self.dbs.get_mut(db)?;
        let old = database.table.find(hash, new.key())?;
        new.set_expire_at(old.expire_at());
        new.set_access(old.access());
        new.set_epoch(old.epoch());
        database.stubs.add(&new);
        if let ValueRef::Boxed(object) = new.value() {
            database.opaque.add(object);
        }
        let old = database.table.insert(hash, new, &KeyHash);
        database.stubs.remove(old.as_ref());
        database.opaque.remove(old.as_ref());
        old
    }

    /// Returns the list or stream at `key`, so that its chunks can move to disk.
    pub fn chunks_mut(&mut self, db: DbId, hash: u64, key: &[u8]) -> Option<&mut dyn Chunked> {
        match self.dbs.get_mut(db)?.table.find_mut(hash, key)?.value_mut() {
            ValueMut::Boxed(object) => object.chunked_mut(),
            _ => None,
        }
    }

    /// Moves the value of `key` into memory if it is on disk. Blocks for the read while the shard is locked.
    ///
    /// # Errors
    /// Same as [`crate::ColdValue::read`]. The stub remains.
    pub fn load(&mut self, db: DbId, hash: u64, key: &[u8]) -> Result<(), ReadError> {
        if let Some(cold) = self.find(db, hash, key).and_then(StoredEntry::cold) {
            let cold = cold.detach();
            let entry = cold.read_counted(true)?;
            cold.decoder().inspect(|decoder| decoder.loaded(db, &cold, &entry));
            self.exchange(db, hash, entry);
        }
        Ok(())
    }
}

/// Like [`Shard::load`], for an entry that the caller holds. `stubs` are those of its database.
pub(crate) fn load_in_place(entry: &mut Entry, stubs: &mut StubCounts) -> Result<(), ReadError> {
    if let Some(cold) = StoredEntry::new(entry).cold() {
        let loaded = cold.read_blocking()?;
        loaded.set_epoch(entry.epoch());
        stubs.remove(Some(&std::mem::replace(entry, loaded)));
    }
    Ok(())
}
