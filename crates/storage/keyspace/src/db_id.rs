//! Database IDs, and the numbers that represent them in files and on the wire.
//!
//! The meaning of a number depends on the configuration, so a [`DbLayout`] converts it once, where it enters the node.
//!
//! | Database | Number |
//! |---|---|
//! | Client database `n` | `n` |
//! | Its stage, in a cluster with one database, so that Redis can load the files | 1 |
//! | Its stage, in a cluster with several databases | `2^30 + n` |
//! | The records of a client database or stage `d` | `2^29 + d` |
//! | The positions of `d` | `2^28 + d` |
//! | The marks | `2^29 + 2^28` |
//!
//! Stages exist only in cluster mode, and internal databases only if clients have at most `2^28` databases.

use std::fmt;

const RECORDS: u32 = 1 << 29;
const POSITIONS: u32 = 1 << 28;
const INTERNAL: u64 = 1 << 32;
const STAGED: u64 = 1 << 33;

/// Identifies a database: its number in the low half, and its kind in the high half. Client databases sort first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DbId(u64);

/// What a database contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DbKind {
    /// Keys that clients can access.
    Client,
    /// Keys of slots that are being imported.
    Staged,
    /// Metadata of active-active replication, under the names of the keys that it describes.
    Internal(DbOwner),
}

/// The owner of the keys of a database, which determines what happens to them when a slot moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DbOwner {
    /// The keys leave with their slot.
    Clients,
    /// The keys are published or deleted when the import of their slot ends.
    Import,
    /// The keys stay on this node.
    Node,
}

impl DbId {
    /// Client database 0, which is also the lowest ID.
    pub const ZERO: DbId = DbId(0);
    /// The internal database that holds the node's progress in active-active replication.
    pub const MARKS: DbId = DbId::ZERO.records().positions();

    /// Returns the ID of a client database. Use a [`DbLayout`] if `number` may refer to another kind.
    #[inline]
    pub const fn client(number: u32) -> DbId {
        DbId(number as u64)
    }

    /// Returns the number that represents the database in files and on the wire.
    #[inline]
    pub const fn number(self) -> u32 {
        (self.0 & 0xffff_ffff) as u32
    }

    /// Returns what the database contains.
    #[inline]
    pub fn kind(self) -> DbKind {
        match self.0 & (INTERNAL | STAGED) {
            0 => DbKind::Client,
            STAGED => DbKind::Staged,
            _ => DbKind::Internal(self.owner()),
        }
    }

    /// Returns the owner of the database's keys.
    #[inline]
    pub fn owner(self) -> DbOwner {
        match self {
            DbId::MARKS => DbOwner::Node,
            _ if self.0 & STAGED != 0 => DbOwner::Import,
            _ => DbOwner::Clients,
        }
    }

    /// Returns the internal database with the records of this one: hashes with one field per element.
    #[must_use]
    pub const fn records(self) -> DbId {
        DbId(self.0 | INTERNAL | RECORDS as u64)
    }

    /// Returns the internal database with the positions of this one's list elements and JSON members, as lists.
    #[must_use]
    pub const fn positions(self) -> DbId {
        DbId(self.0 | INTERNAL | POSITIONS as u64)
    }

    /// Returns the database that an internal database describes. Any other database is its own base.
    #[must_use]
    pub const fn base(self) -> DbId {
        if self.0 & INTERNAL == 0 { self } else { DbId(self.0 & !DbId::MARKS.0) }
    }

    /// Returns the lower bound of the IDs after this one, for resuming an iteration.
    #[must_use]
    pub const fn successor(self) -> DbId {
        DbId(self.0 + 1)
    }
}

/// Writes the number.
impl fmt::Display for DbId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.number(), f)
    }
}

impl fmt::Debug for DbId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {self}", self.kind())
    }
}

/// The databases that a node's configuration provides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DbLayout {
    clients: u32,
    first_stage: Option<u32>,
    stored: u32,
}

impl DbLayout {
    /// The maximum number of client databases with which the internal databases exist.
    pub const CLIENTS_WITH_INTERNAL_MAX: u32 = POSITIONS;

    /// Returns the layout of a node outside a cluster.
    pub const fn standalone(databases: u32) -> DbLayout {
        DbLayout { clients: databases, first_stage: None, stored: databases }
    }

    /// Returns the layout of a cluster node. It can also load the files of a standalone node with `databases`.
    pub fn cluster(cluster_databases: u32, databases: u32) -> DbLayout {
        let first = first_stage(cluster_databases > 1);
        let stored = databases.max(first.saturating_add(cluster_databases));
        DbLayout { clients: cluster_databases, first_stage: Some(first), stored }
    }

    /// Returns the number of databases that clients can select.
    pub const fn client_count(self) -> u32 {
        self.clients
    }

    /// Returns the number of databases that a file may use, apart from the internal ones.
    pub const fn stored_count(self) -> u32 {
        self.stored
    }

    /// Returns the database that `number` represents, without checking that it exists.
    pub fn id(self, number: u32) -> DbId {
        let mut id = DbId::client(number);
        if number & (RECORDS | POSITIONS) != 0 && self.clients <= Self::CLIENTS_WITH_INTERNAL_MAX {
            id.0 |= INTERNAL;
        }
        let position = self.first_stage.and_then(|first| id.base().number().checked_sub(first));
        if position.is_some_and(|position| position < self.clients) {
            id.0 |= STAGED;
        }
        id
    }

    /// Returns database `number` if clients can select it.
    pub fn client(self, number: u32) -> Option<DbId> {
        (number < self.clients).then_some(DbId::client(number))
    }

    /// Returns database `number` if a file may contain it.
    pub fn stored(self, number: u32) -> Option<DbId> {
        Some(self.id(number)).filter(|id| id.base().number() < self.stored)
    }

    /// Returns the database in which an import stages the keys of `db`, which is a client database or describes one.
    pub fn stage_of(self, db: DbId) -> Option<DbId> {
        self.client(db.base().number())?;
        Some(self.id(self.first_stage? + db.number()))
    }

    /// Returns the database in which the keys of `stage` are published. The inverse of [`DbLayout::stage_of`].
    pub fn destination_of(self, stage: DbId) -> DbId {
        self.id(stage.number().saturating_sub(self.first_stage.unwrap_or(0)))
    }
}

/// Returns the number of the stage of database 0. `has_databases` specifies whether clients of the cluster can use
/// several databases.
pub const fn first_stage(has_databases: bool) -> u32 {
    if has_databases { 1 << 30 } else { 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_meaning_of_a_number_depends_on_the_layout() {
        use DbKind::{Client, Internal, Staged};
        let standalone = DbLayout::standalone(16);
        let huge = DbLayout::standalone(1 << 31);
        let one = DbLayout::cluster(1, 16);
        let several = DbLayout::cluster(4, 16);
        for (layout, number, kind) in [
            (standalone, 1, Some(Client)),
            (standalone, 16, None),
            (standalone, 1 << 30, None),
            (standalone, 0x2000_000f, Some(Internal(DbOwner::Clients))),
            (standalone, 0x2000_0010, None),
            (standalone, 0x3000_0000, Some(Internal(DbOwner::Node))),
            (huge, 0x3000_0000, Some(Client)),
            (one, 1, Some(Staged)),
            (one, 0x1000_0001, Some(Internal(DbOwner::Import))),
            (several, 1, Some(Client)),
            (several, 0x4000_0003, Some(Staged)),
            (several, 0x4000_0004, None),
            (several, 0x6000_0003, Some(Internal(DbOwner::Import))),
        ] {
            assert_eq!(layout.stored(number).map(DbId::kind), kind, "{number:#x} in {layout:?}");
            assert_eq!(layout.id(number).number(), number);
        }
    }

    #[test]
    fn derived_ids_survive_their_numbers() {
        for layout in [DbLayout::cluster(1, 16), DbLayout::cluster(4, 16)] {
            let last = DbId::client(layout.client_count() - 1);
            for db in [last, last.records(), last.positions()] {
                let stage = layout.stage_of(db).unwrap();
                assert_eq!((layout.id(db.number()), db.base()), (db, last));
                assert_eq!((layout.destination_of(stage), stage.owner()), (db, DbOwner::Import));
                assert_eq!(layout.stage_of(last.records()), Some(stage.base().records()));
                assert_eq!(layout.stage_of(stage), None);
            }
        }
    }
}
