//! Reports what a restore would change on running servers, with read commands only.
//!
//! Each change is one line: `ACTION key|index dbN NAME` or `ACTION library NAME`. The keys of the sources are retained as
//! 64-bit hashes, which identify the keys that several sources have and the keys that `--flush` would delete.

use super::{Primary, Servers, indexes};
use crate::maps::RestorePart;
use crate::output::{print, render};
use crate::scratch::{self, Key, ScratchServer};
use client::slots::has_moved;
use resp::Value;
use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher, RandomState};

/// The changes that have been found so far.
#[derive(Default)]
pub(crate) struct DryRun {
    is_flush: bool,
    hasher: RandomState,
    /// The hashes of the keys that have been reported.
    keys: HashSet<u64>,
    libraries: BTreeSet<Vec<u8>>,
    /// The search indexes of the sources, each with its database.
    indexes: BTreeSet<(u32, Vec<u8>)>,
    created: u64,
    replaced: u64,
    deleted: u64,
}

/// Formats one change.
fn line(action: &str, kind: &str, db: Option<u32>, name: &[u8]) -> String {
    let db = db.map(|db| format!(" db{db}")).unwrap_or_default();
    format!("{action} {kind}{db} {}\n", render(&[name.to_vec()], usize::MAX))
}

impl DryRun {
    pub(crate) fn new(is_flush: bool) -> DryRun {
        DryRun { is_flush, ..DryRun::default() }
    }

    /// Returns whether `key` has not been reported yet, and records it.
    fn is_new(&mut self, db: u32, key: &[u8]) -> bool {
        self.keys.insert(self.hasher.hash_one((db, key)))
    }

    /// Prints the keys that a restore of `scratch` would write. Of a cluster's shard it covers only `part`.
    pub(crate) fn add(
        &mut self,
        servers: &mut Servers,
        scratch: &mut ScratchServer,
        part: Option<&RestorePart>,
    ) -> Result<(), String> {
        let only_absent = part.is_some_and(|part| part.only_absent);
        if !only_absent && !servers.filter.is_selective() {
            self.libraries.extend(scratch.library_names()?);
            self.indexes.extend(indexes::names(scratch)?);
        }
        servers.scan(scratch, part, |servers, _, mut keys| {
            let db = servers.db;
            let mut text = String::new();
            keys.retain(|key| self.is_new(db, key));
            servers.retry_moved(keys, |servers, keys| {
                servers.check_existence(keys, |key, exists| {
                    if !exists {
                        self.created += 1;
                        text += &line("create", "key", Some(db), key);
                    } else if self.is_flush || !only_absent {
                        self.replaced += 1;
                        text += &line("replace", "key", Some(db), key);
                    }
                })
            })?;
            print(&text);
            Ok(())
        })
    }

    /// Prints the deleted keys, the libraries and the indexes. Returns the numbers of keys as text.
    pub(crate) fn finish(mut self, servers: &mut Servers) -> Result<String, String> {
        if self.is_flush {
            servers.primaries.iter_mut().try_for_each(|primary| self.print_deleted(primary))?;
        }
        if self.is_flush || !self.libraries.is_empty() {
            self.print_libraries(servers)?;
        }
        if self.is_flush || !self.indexes.is_empty() {
            self.print_indexes(&mut servers.primaries[0])?;
        }
        let DryRun { created, replaced, deleted, .. } = self;
        Ok(format!("would create {created}, replace {replaced} and delete {deleted} keys"))
    }

    fn print_deleted(&mut self, primary: &mut Primary) -> Result<(), String> {
        for db in primary.databases_with_keys()? {
            primary.select(db)?;
            primary.scan(|_, keys| {
                let deleted: Vec<_> = keys.iter().filter(|key| self.is_new(db, key)).collect();
                self.deleted += deleted.len() as u64;
                print(
                    &deleted
                        .iter()
                        .map(|key| line("delete", "key", Some(db), key))
                        .collect::<String>(),
                );
                Ok(())
            })?;
        }
        Ok(())
    }

    fn print_libraries(&self, servers: &mut Servers) -> Result<(), String> {
        let mut existing = BTreeSet::new();
        for primary in &mut servers.primaries {
            existing.extend(scratch::library_names(&primary.call(&[b"FUNCTION", b"LIST"])?));
        }
        for (action, name) in self.compare(&self.libraries, &existing, "replace") {
            print(&line(action, "library", None, name));
        }
        Ok(())
    }

    /// Every shard of a cluster has all indexes, so one primary is enough.
    fn print_indexes(&self, primary: &mut Primary) -> Result<(), String> {
        // Redis lists the indexes of database 0 in every database.
        let version = primary.call(&[b"INFO", b"server"])?;
        let is_redoubt = version.as_text().is_some_and(|text| text.contains("redoubt_version:"));
        let mut databases = if is_redoubt { primary.databases()? } else { BTreeSet::from([0]) };
        databases.extend(self.indexes.iter().map(|(db, _)| *db));
        let mut existing = BTreeSet::new();
        for db in databases {
            primary.select(db)?;
            let Some(names) = primary.index_names()? else {
                if self.indexes.is_empty() {
                    break;
                }
                return Err(format!(
                    "cannot restore search indexes into {}: it has no search commands; add --match '*' to restore only the keys",
                    primary.address
                ));
            };
            existing.extend(names.into_iter().map(|name| (db, name)));
        }
        let on_conflict = if self.is_flush { "replace" } else { "skip" };
        for (action, (db, name)) in self.compare(&self.indexes, &existing, on_conflict) {
            print(&line(action, "index", Some(*db), name));
        }
        Ok(())
    }

    /// Returns the action for each definition that a restore affects. `on_conflict` applies to those in both sets.
    fn compare<'a, T: Ord>(
        &self,
        restored: &'a BTreeSet<T>,
        existing: &'a BTreeSet<T>,
        on_conflict: &'static str,
    ) -> impl Iterator<Item = (&'static str, &'a T)> {
        let is_flush = self.is_flush;
        restored.union(existing).filter_map(move |item| {
            match (restored.contains(item), existing.contains(item)) {
                (true, true) => Some((on_conflict, item)),
                (true, false) => Some(("create", item)),
                (false, _) => is_flush.then_some(("delete", item)),
            }
        })
    }
}

impl Servers {
    /// Visits each of `keys` with whether it exists. Returns the keys whose slot is migrating instead of visiting them.
    fn check_existence(
        &mut self,
        keys: Vec<Key>,
        mut visit: impl FnMut(&[u8], bool),
    ) -> Result<Vec<Key>, String> {
        for key in &keys {
            let owner = self.owner(key);
            let primary = &mut self.primaries[owner];
            primary.client.send(&[b"EXISTS", &key[..]]).map_err(|error| primary.lost(&error))?;
        }
        let mut moving = Vec::new();
        for key in keys {
            let owner = self.owner(&key);
            let primary = &mut self.primaries[owner];
            let reply = primary.client.receive().map_err(|error| primary.lost(&error))?;
            match reply.as_error() {
                None => visit(&key, reply == Value::Integer(1)),
                Some(text) if has_moved(text.as_bytes()) => moving.push(key),
                Some(text) => return Err(primary.refused(b"EXISTS", &text)),
            }
        }
        Ok(moving)
    }
}
