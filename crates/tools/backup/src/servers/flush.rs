//! Empties running servers for `--flush`: with FLUSHALL, or key by key where `rename-command` has removed that name.

use super::{Primary, Servers};
use crate::marks;
use crate::scratch::{self, ScratchServer};
use resp::Value;
use std::collections::BTreeSet;

/// The COUNT of a SCAN.
const SCAN_COUNT: &[u8] = b"1000";
/// The number of databases that are checked for search indexes even if they have no keys.
const INDEX_DATABASES_MAX: u32 = 1024;

impl Servers {
    /// Removes all keys, search indexes and function libraries, unless the servers reject those of `scratch`.
    pub(crate) fn flush(&mut self, scratch: &mut ScratchServer) -> Result<(), String> {
        self.probe_indexes(scratch)
            .map_err(|error| format!("{error}. Nothing has been deleted."))?;
        // This is atomic, so it comes first: a server that rejects the libraries keeps its data. A full server rejects
        // the command as such, and gets the libraries after the flush.
        match self.execute(&[marks::FUNCTION, b"RESTORE", &scratch.functions()?, b"REPLACE"]) {
            Err(error) if !error.contains(": OOM") && !error.contains("already exists") => {
                return Err(format!("{error}. Nothing has been deleted."));
            }
            _ => {}
        }
        let db = self.db;
        self.each(|primary| {
            if primary.call_if_known(&[marks::FLUSHALL, b"SYNC"])?.is_none() {
                primary
                    .delete_all()
                    .map_err(|error| format!("cannot empty a server without FLUSHALL: {error}"))?;
                primary.select(db)?;
            }
            Ok(())
        })?;
        self.execute(&[marks::FUNCTION, b"FLUSH"])
    }
}

impl Primary {
    /// Like [`Primary::call`], but returns `None` if the server does not have the command.
    fn call_if_known(&mut self, arguments: &[&[u8]]) -> Result<Option<Value>, String> {
        match self.call(arguments) {
            Err(error) if error.contains(": ERR unknown command") => Ok(None),
            result => result.map(Some),
        }
    }

    pub(super) fn select(&mut self, db: u32) -> Result<(), String> {
        self.execute(&[b"SELECT", db.to_string().as_bytes()])
    }

    pub(super) fn databases_with_keys(&mut self) -> Result<BTreeSet<u32>, String> {
        let keyspace = self.call(&[b"INFO", b"keyspace"])?;
        let databases = scratch::key_counts(&keyspace.as_text().unwrap_or_default());
        Ok(databases.into_iter().map(|(db, _)| db).collect())
    }

    /// Returns the databases that may have keys or search indexes, and selects any of them.
    pub(super) fn databases(&mut self) -> Result<BTreeSet<u32>, String> {
        let mut databases = self.databases_with_keys()?;
        databases.extend((0..INDEX_DATABASES_MAX).take_while(|db| self.select(*db).is_ok()));
        Ok(databases)
    }

    fn delete_all(&mut self) -> Result<(), String> {
        // A missing permission must be found before anything is deleted.
        self.execute(&[b"SCAN", b"0"])?;
        let databases = self.databases()?;
        for delete in [Primary::drop_indexes, Primary::delete_keys] {
            for db in &databases {
                self.select(*db)?;
                delete(self)?;
            }
        }
        Ok(())
    }

    /// Returns the search indexes of the selected database, or `None` if the server has no search commands.
    pub(super) fn index_names(&mut self) -> Result<Option<Vec<Vec<u8>>>, String> {
        let names = |reply: Value| {
            let names = reply.as_array().into_iter().flatten();
            names.filter_map(Value::as_bytes).map(<[u8]>::to_vec).collect()
        };
        Ok(self.call_if_known(&[b"FT._LIST"])?.map(names))
    }

    /// Drops the search indexes of the selected database.
    fn drop_indexes(&mut self) -> Result<(), String> {
        let names = self.index_names()?.unwrap_or_default();
        names.iter().try_for_each(|name| self.execute(&[b"FT.DROPINDEX", name]))
    }

    /// Deletes the keys of the selected database.
    fn delete_keys(&mut self) -> Result<(), String> {
        self.scan(|primary, keys| {
            // In a cluster, one command cannot delete keys of several slots.
            for &key in keys {
                primary.client.send(&[marks::DEL, key]).map_err(|error| primary.lost(&error))?;
            }
            keys.iter().try_for_each(|_| {
                let reply = primary.client.receive().map_err(|error| primary.lost(&error))?;
                reply.as_error().map_or(Ok(()), |text| Err(primary.refused(marks::DEL, &text)))
            })
        })
    }

    /// Visits the keys of the selected database in batches.
    pub(super) fn scan(
        &mut self,
        mut visit: impl FnMut(&mut Primary, &[&[u8]]) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut cursor = b"0".to_vec();
        loop {
            let reply = self.call(&[b"SCAN", &cursor, b"COUNT", SCAN_COUNT])?;
            let Some([next, keys]) = reply.as_array() else {
                return Err(format!("{} sent an invalid reply to SCAN", self.address));
            };
            let keys = keys.as_array().into_iter().flatten().filter_map(Value::as_bytes);
            visit(self, &keys.collect::<Vec<_>>())?;
            cursor = next.as_bytes().unwrap_or_default().to_vec();
            if cursor == b"0" {
                return Ok(());
            }
        }
    }
}
