//! Removals that the arguments of a command do not reveal.

use region::Name;

/// Elements that were removed without being named in a command: by expiry, eviction, a trim or a pop.
#[derive(Debug)]
pub struct Removal {
    /// The database.
    pub db: u32,
    /// The key.
    pub key: Box<[u8]>,
    /// The elements. [`region::Tag::Deletions`] stands for all of them.
    pub names: Vec<Name>,
}
