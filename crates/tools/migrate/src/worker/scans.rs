//! The scans of a worker: over the keys of the origin, and over those that the destination may have to lose.

use super::{Visit, Worker};
use crate::error::{Error, Result};
use crate::reader::Scan;
use crate::record::Key;

/// A scan is incomplete if it returns less than this percentage of a database. Writes can cause that by chance, so it is repeated.
const SCANNED_PERCENT_MIN: u64 = 75;
const SCAN_ATTEMPTS: usize = 3;

impl Worker {
    /// Visits all keys of the origin.
    pub(super) fn scan_origin(&mut self, visit: Visit<'_>) -> Result<()> {
        let mut databases = self.origin.connection.databases()?.into_keys();
        databases.try_for_each(|db| self.scan_database(db, visit))
    }

    /// Visits the keys of one database, and fails if SCAN omits many, as it does behind a proxy for several shards.
    fn scan_database(&mut self, db: u32, visit: Visit<'_>) -> Result<()> {
        let mut shortfall = String::new();
        for _ in 0..SCAN_ATTEMPTS {
            let size = self.origin.connection.database_size(db)?;
            let mut scan = Scan::of(db);
            let mut scanned = 0;
            while let Some(mut keys) = self.pace.read(|| self.origin.scan(&mut scan))? {
                scanned += keys.len() as u64;
                keys.retain(|key| self.owns(key));
                self.in_batches(&keys, visit)?;
                self.progress.add(keys.len());
                self.follow()?;
            }
            let size = size.min(self.origin.connection.database_size(db)?);
            if scanned * 100 >= size * SCANNED_PERCENT_MIN {
                return Ok(());
            }
            shortfall = format!("{scanned} of the {size} keys in database {db}");
        }
        Err(Error::Fatal(format!(
            "SCAN returns only {shortfall} of {}. If that is a proxy, name the servers behind it, and add --source-shards",
            self.origin.connection.address
        )))
    }

    /// Visits the keys that only the destination has.
    pub(super) fn scan_extra(&mut self, visit: Visit<'_>) -> Result<()> {
        for shard in 0..self.destination.shards() {
            let mut scan = self.destination.reader(shard)?.start_scan()?;
            while let Some(mut keys) = self.destination.reader(shard)?.scan(&mut scan)? {
                keys.retain(|key| self.owns(key));
                let mut extra = self.pace.read(|| self.origin.absent(keys))?;
                for other in &mut self.other_shards {
                    extra = other.absent(extra)?;
                }
                if !extra.is_empty() {
                    self.destination.require_no_other_writer()?;
                }
                self.in_batches(&extra, visit)?;
                self.follow()?;
            }
        }
        Ok(())
    }

    /// Copies the keys that the destination has in the databases that the origin has flushed, which deletes most of them.
    pub(super) fn repair_flushed(&mut self) -> Result<()> {
        for (db, flushes) in self.flushes.clone() {
            self.destination.require_no_other_writer()?;
            for shard in 0..self.destination.shards() {
                let exists =
                    self.destination.reader(shard)?.connection.databases()?.contains_key(&db);
                let mut scan = Scan::of(db);
                while exists
                    && let Some(mut keys) = self.destination.reader(shard)?.scan(&mut scan)?
                {
                    keys.retain(|key| self.owns(key));
                    self.in_batches(&keys, &mut Worker::copy)?;
                }
            }
            // After another flush, the keys that were copied first may be outdated again.
            if self.flushes.get(&db) == Some(&flushes) {
                self.flushes.remove(&db);
            }
        }
        Ok(())
    }

    /// Returns the index of one of the other separate shards for each of `keys` that such a shard has.
    pub(super) fn find_elsewhere(&mut self, keys: &[Key]) -> Result<Vec<Option<usize>>> {
        let mut holders = vec![None; keys.len()];
        for (index, other) in self.other_shards.iter_mut().enumerate() {
            for (holder, exists) in holders.iter_mut().zip(other.exist(keys)?) {
                *holder = holder.or(exists.then_some(index));
            }
        }
        Ok(holders)
    }
}
