//! Saves the entries of a flushed database for the snapshot scans that still need them.
//!
//! A flush must not stall clients in proportion to the keys. The entries are therefore saved when the database is
//! dropped, usually on the thread that frees it, and a scan does not finish before that.

use crate::db::SaveBeforeFree;
use crate::db_id::DbId;
use crate::shard::raise;
use crate::snapshot_scan::Registration;
use std::sync::atomic::Ordering;
use structures::Table;
use values::Object;

/// The scans that were registered in a shard when one of its databases was flushed.
#[derive(Debug)]
pub(crate) struct WaitingScans {
    db: DbId,
    scans: Vec<Registration>,
    is_saved: bool,
}

impl WaitingScans {
    /// Makes `scans` wait for the entries of `db`. The caller holds the lock of the shard.
    pub(crate) fn new(db: DbId, scans: &[Registration]) -> WaitingScans {
        for scan in scans {
            scan.flushed_dbs.fetch_add(1, Ordering::Relaxed);
        }
        WaitingScans { db, scans: scans.to_vec(), is_saved: false }
    }
}

impl SaveBeforeFree for WaitingScans {
    /// Saves every entry of `table` that a scan has not reached.
    fn save(mut self: Box<Self>, table: &mut Table<Object>) {
        let mut cursor = 0;
        while !self.is_saved {
            cursor = table.scan_mut(cursor, |entry| raise(&self.scans, self.db, entry));
            self.is_saved = cursor == 0;
        }
    }
}

impl Drop for WaitingScans {
    fn drop(&mut self) {
        for scan in &self.scans {
            if !self.is_saved {
                // A recorder has panicked, so the snapshot lacks entries.
                scan.abort();
            }
            scan.flushed_dbs.fetch_sub(1, Ordering::Release);
        }
    }
}
