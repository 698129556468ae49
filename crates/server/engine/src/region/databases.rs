//! The numbers of the internal databases.

/// The bit of the database numbers that hold records, as hashes with one field per element.
const RECORDS: u32 = 1 << 29;
/// The bit of the database numbers that hold the positions of list elements and JSON members, as lists.
pub(super) const POSITIONS: u32 = 1 << 28;
/// The maximum value of `databases` with which the internal databases exist.
pub const DATABASES_MAX: u32 = POSITIONS;
/// The database and key whose only record holds the [marks](region::Marks). It belongs to the node, not to a slot.
pub const MARKS: (u32, &[u8]) = (RECORDS | POSITIONS, b"marks");

/// Returns the database that the internal database `db` belongs to, or `db` itself.
pub const fn owner_of(db: u32) -> u32 {
    db & !(RECORDS | POSITIONS)
}

/// Returns the database that holds the records of `db`.
pub const fn records_of(db: u32) -> u32 {
    db | RECORDS
}
