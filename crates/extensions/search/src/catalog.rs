//! The definitions of a node's indexes, and its spelling dictionaries. A catalog is a plain value, which commands change
//! ([`change`]) and which the nodes of a cluster compare and merge ([`merge`]).

pub(crate) mod change;
pub(crate) mod merge;

use crate::arguments::Bytes;
use crate::schema::definition::Definition;
use keyspace::DbId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A database and the name of an index.
pub(crate) type IndexName = (DbId, Bytes);
pub(crate) type Definitions = BTreeMap<IndexName, Arc<Definition>>;
pub(crate) type Dictionaries = BTreeMap<Bytes, Arc<BTreeSet<Bytes>>>;

/// The place of a catalog in the history of its cluster. It is zero outside a cluster, and after a flush.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version {
    /// The number of changes.
    pub(crate) number: u64,
    /// A random ID that is chosen at the first change. Only numbers of the same history are comparable.
    pub(crate) history: u64,
}

/// A clone takes O(1). A table is copied when it is changed while a clone exists.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    pub(crate) definitions: Arc<Definitions>,
    pub(crate) dictionaries: Arc<Dictionaries>,
    pub(crate) version: Version,
}

impl Version {
    pub(crate) fn next(self) -> Version {
        let history = if self.number == 0 { base::random::system_u64() } else { self.history };
        Version { number: self.number.saturating_add(1), history }
    }
}

impl Catalog {
    pub(crate) fn definitions_mut(&mut self) -> &mut Definitions {
        Arc::make_mut(&mut self.definitions)
    }

    pub(crate) fn dictionaries_mut(&mut self) -> &mut Dictionaries {
        Arc::make_mut(&mut self.dictionaries)
    }

    /// Returns whether there is nothing to save, or to tell other nodes.
    pub(crate) fn is_blank(&self) -> bool {
        self.definitions.is_empty() && self.dictionaries.is_empty() && self.version.number == 0
    }

    /// Looks up an index by its name or by an alias.
    pub(crate) fn find(&self, db: DbId, name: &[u8]) -> Option<&Arc<Definition>> {
        self.definitions.get(&(db, name.to_vec())).or_else(|| self.with_alias(db, name))
    }

    pub(crate) fn with_alias(&self, db: DbId, alias: &[u8]) -> Option<&Arc<Definition>> {
        self.definitions
            .iter()
            .find(|((own, _), one)| *own == db && one.aliases.contains(alias))
            .map(|(_, one)| one)
    }

    /// Drops the indexes of one database or of all. Returns whether anything has changed.
    pub(crate) fn flush(&mut self, db: Option<DbId>) -> bool {
        let before = (self.definitions.len(), self.dictionaries.len(), self.version);
        self.definitions_mut().retain(|(own, _), _| db.is_some_and(|db| db != *own));
        // As in Redis, where search exists only in database 0, the dictionaries go with that database.
        if db.is_none_or(|db| db == DbId::ZERO) {
            self.dictionaries = Arc::default();
        }
        if db.is_none() || (self.definitions.len(), self.dictionaries.len(), self.version) != before
        {
            self.version = Version::default();
        }
        (self.definitions.len(), self.dictionaries.len(), self.version) != before
    }
}
