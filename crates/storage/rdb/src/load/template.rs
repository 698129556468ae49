//! Loads hashes that share their field names (Redis 8.10 and later). A template contains the names, and a hash contains
//! the values in the same order.
//!
//! ```text
//! template record   id  count  name*                  before all keys
//! names             0 listpack   or   1 count name*
//! 29   names   listpack of an unused id and the values
//! 30   listpack of the template's id and the values
//! 31   names   value*
//! 32   id   value*
//! ```
//!
//! Source: "RDB File Format" of the rdb library for Go; documentation of Redis 8.10 on hash templates.

use super::{HashField, LoadError, LoadedValue, Loader, Section};
use std::collections::HashMap;
use std::sync::Arc;
use structures::Item;
use structures::listpack::Listpack;

/// The names of fields, in order.
pub(super) type Names = Arc<[Vec<u8>]>;

/// The templates of a snapshot by their ids.
pub(super) type Templates = Arc<HashMap<u64, Names>>;

/// The names are stored in a listpack.
const PACKED: u64 = 0;
/// The names are stored as individual strings.
const LISTED: u64 = 1;

/// The maximum average length of shared field names. Every hash gets a copy, so a few bytes of input must not cause a
/// huge allocation.
const NAME_BYTES_MAX: usize = 256;

const LENGTHS_DIFFER: &str = "a hash whose fields do not match its template";
const LONG_NAMES: &str = "a hash whose template has very long names";

impl Loader<'_> {
    /// Reads a template. All templates precede the keys.
    pub(super) fn take_template(&mut self) -> Result<(), LoadError> {
        let id = self.source.length()?;
        let names = self.strings()?;
        // Threads that decode keys share the templates, so they cannot change once keys have started.
        match Arc::get_mut(&mut self.templates).filter(|_| self.section == Section::Head) {
            Some(templates) => drop(templates.insert(id, names.into())),
            None => return Err(self.source.malformed("a hash template after the first key")),
        }
        Ok(())
    }

    /// Reads a template ID and returns the template's names.
    pub(super) fn template(&mut self) -> Result<Names, LoadError> {
        let id = self.source.length()?;
        let names = self.templates.get(&id).map(Arc::clone);
        names.ok_or_else(|| self.source.malformed("a hash with an unknown template"))
    }

    /// Reads field names that are stored inline with their hash.
    pub(super) fn names(&mut self) -> Result<Names, LoadError> {
        match self.source.length()? {
            PACKED => {
                let pack = self.bytes()?;
                let Some(pack) = Listpack::validate(&pack) else {
                    return Err(self.source.malformed("field names integrity check failed"));
                };
                Ok(pack.iter().map(Item::to_vec).collect())
            }
            LISTED => self.strings().map(Into::into),
            _ => Err(self.source.malformed("an unknown field name encoding")),
        }
    }

    /// Skips inline field names.
    pub(super) fn walk_names(&mut self) -> Result<(), LoadError> {
        match self.source.length()? {
            PACKED => self.skip_string(),
            LISTED => {
                let count = self.source.length()?;
                (0..count).try_for_each(|_| self.skip_string())
            }
            _ => Err(self.source.malformed("an unknown field name encoding")),
        }
    }

    /// Reads a hash with `names` whose values are individual strings.
    pub(super) fn listed_values(&mut self, names: &Names) -> Result<LoadedValue, LoadError> {
        let mut values = Vec::new();
        for _ in names.iter() {
            values.push(self.bytes()?);
        }
        Ok(self.hash_of(Some(names), values))
    }

    /// Reads a hash whose values are in a listpack. Without `names`, uses the template whose ID is the first element.
    pub(super) fn packed_values(&mut self, names: Option<Names>) -> Result<LoadedValue, LoadError> {
        let pack = self.pack()?;
        let mut elements = Listpack::of(&pack).iter();
        let id = elements.next().and_then(Item::as_int).and_then(|id| u64::try_from(id).ok());
        let names = names.or_else(|| self.templates.get(&id?).map(Arc::clone));
        let values = elements.map(Item::to_vec).collect();
        Ok(self.hash_of(names.as_ref(), values))
    }

    fn hash_of(&mut self, names: Option<&Names>, values: Vec<Vec<u8>>) -> LoadedValue {
        let Some(names) = names.filter(|names| names.len() == values.len()) else {
            return self.unreadable(LENGTHS_DIFFER);
        };
        // Inline names have no other reference.
        let are_shared = Arc::strong_count(names) > 1;
        if are_shared && names.iter().map(Vec::len).sum::<usize>() > names.len() * NAME_BYTES_MAX {
            return self.unreadable(LONG_NAMES);
        }
        let field = |(name, value): (&Vec<u8>, _)| HashField {
            field: name.clone(),
            value,
            expire_at: None,
        };
        LoadedValue::Hash(names.iter().zip(values).map(field).collect())
    }
}
