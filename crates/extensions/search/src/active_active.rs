//! The catalog as [definitions that regions share](engine::definitions).
//!
//! ```text
//! index DB NAME      the steps that create the index and its synonyms
//! alias DB NAME      the step that adds the alias
//! dictionary NAME    the step that adds the terms
//! ```
//!
//! A temporary index is not shared, because one region cannot determine whether it is idle in the others. Dropping an index
//! deletes no documents: the region that has run `FT.DROPINDEX DD` replicates their deletion like any other write.

use crate::arguments::{Bytes, borrowed};
use crate::catalog::change::ALIAS_ADD;
use crate::catalog::merge::encode_step;
use crate::catalog::{Catalog, IndexName};
use crate::error::{Code, Result};
use crate::index::Backfill;
use crate::schema::definition::Definition;
use crate::state::State;
use engine::definitions::source::{Contents, DefinitionSource, Installation};
use keyspace::{DbId, Keyspace};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

const INDEX: &str = "index";
const ALIAS: &str = "alias";

fn name_of(kind: &str, db: DbId, name: &[u8]) -> Bytes {
    [format!("{kind} {db} ").as_bytes(), name].concat()
}

/// Returns a catalog with one index, without its aliases.
fn single_index(name: &IndexName, definition: &Definition) -> Catalog {
    let mut catalog = Catalog::default();
    catalog.insert(name.0, Definition { aliases: BTreeSet::new(), ..definition.clone() });
    catalog
}

fn contents_of(catalog: &Catalog) -> Contents {
    let mut contents = Contents::new();
    let shared = catalog.definitions.iter().filter(|(_, one)| one.temporary_s.is_none());
    for (name @ (db, index), definition) in shared {
        contents.insert(name_of(INDEX, *db, index), single_index(name, definition).encode());
        for alias in &definition.aliases {
            let words = [ALIAS_ADD.into(), alias.clone(), index.clone()];
            contents.insert(name_of(ALIAS, *db, alias), encode_step(*db, &words));
        }
    }
    for (name, terms) in &*catalog.dictionaries {
        let dictionaries = Arc::new([(name.clone(), Arc::clone(terms))].into());
        let encoded = Catalog { dictionaries, ..Catalog::default() }.encode();
        contents.insert([b"dictionary ", &name[..]].concat(), encoded);
    }
    contents
}

/// Parses the index or dictionary `name`.
fn parse(name: &[u8], content: &[u8]) -> Result<Catalog> {
    let mut catalog = Catalog::default();
    catalog.apply_encoded(content)?;
    if !contents_of(&catalog).keys().eq([name]) {
        return Code::Argument.fail("The definition has another name");
    }
    Ok(catalog)
}

/// Returns the catalog with `contents` that replaces `old`. An index that cannot be parsed retains its old definition.
fn catalog_of(contents: &Contents, old: &Catalog, installation: &mut Installation) -> Catalog {
    let mut new = Catalog { version: old.version, ..Catalog::default() };
    let temporary = old.definitions.iter().filter(|(_, one)| one.temporary_s.is_some());
    new.definitions_mut().extend(temporary.map(|(name, one)| (name.clone(), Arc::clone(one))));
    let (aliases, others): (Vec<_>, Vec<_>) =
        contents.iter().partition(|(name, _)| name.starts_with(ALIAS.as_bytes()));
    for (name, content) in others {
        match parse(name, content) {
            Ok(parsed) => {
                new.definitions_mut().extend(Arc::unwrap_or_clone(parsed.definitions));
                new.dictionaries_mut().extend(Arc::unwrap_or_clone(parsed.dictionaries));
            }
            Err(error) => {
                installation.failures.insert(name.clone(), error.text());
                let mut indexes = old.definitions.iter();
                let retained = indexes.find(|((db, own), _)| name_of(INDEX, *db, own) == *name);
                new.definitions_mut().extend(retained.into_iter().flat_map(|(name, one)| {
                    Arc::unwrap_or_clone(single_index(name, one).definitions)
                }));
            }
        }
    }
    let has_all_indexes = installation.failures.is_empty();
    for (name, content) in aliases {
        match new.apply_encoded(content) {
            Ok(()) => {}
            // Another region has dropped the index, or has created one with the name of the alias.
            Err(_) if has_all_indexes => installation.obsolete.push(name.clone()),
            Err(error) => drop(installation.failures.insert(name.clone(), error.text())),
        }
    }
    new
}

impl DefinitionSource for State {
    fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    fn contents(&self) -> Contents {
        let catalog = self.catalog.lock().clone();
        contents_of(&catalog)
    }

    fn install(&self, keyspace: &Keyspace, contents: &Contents) -> Installation {
        let mut catalog = self.catalog.lock().clone();
        let mut installation = Installation::default();
        let mut steps = catalog_of(contents, &catalog, &mut installation).steps_from(&catalog);
        if steps.is_empty() {
            return installation;
        }
        let cluster_node = self.server().filter(|node| node.data().slots().is_on());
        if cluster_node.is_some() {
            steps.push((DbId::ZERO, catalog.version.next().command()));
        }
        // The steps leave the other indexes as they are, and only those that succeed may reach the replicas.
        steps.retain(|(db, arguments)| {
            let failure = catalog.apply(*db, &borrowed(arguments)).err();
            let name = || name_of(INDEX, *db, arguments.get(1).map_or(&[][..], Vec::as_slice));
            installation.failures.extend(failure.as_ref().map(|error| (name(), error.text())));
            failure.is_none()
        });
        *self.catalog.lock() = catalog;
        // Even with SKIPINITIALSCAN, because documents can arrive before their index.
        State::install(self, keyspace, Backfill::Required);
        if let Some(node) = cluster_node {
            self.coordinator.refresh(&node);
        }
        Installation { steps, ..installation }
    }

    fn spans_cluster(&self) -> bool {
        true
    }
}
