//! The interface to the data of a primary.

use crate::assignment::Assignment;
use crate::backlog::Spool;
use crate::journal::Update;
use crate::name::{Kind, Name};
use crate::operation::{KeyId, OwnedKeyId};
use crate::stamp::Stamp;
use crate::write::Write;

/// The value and the records of one key, which is locked. Expired data is visible.
pub trait Key {
    /// Returns the type, or `None` if the key does not exist.
    fn kind(&self) -> Option<Kind>;

    /// Returns the value of an element.
    fn get(&self, name: &Name) -> Option<Vec<u8>>;

    /// Returns all elements.
    fn elements(&self) -> Vec<(Name, Vec<u8>)>;

    /// Sets or removes an element. Setting one creates the key, unless the element has no [kind](crate::Tag::kind):
    /// then it is ignored if the key or member does not exist. Removing the last element deletes the key.
    ///
    /// The ID of a group can be followed by one byte, and by the IDs of the entries up to it that the group has not read.
    fn set(&mut self, name: &Name, value: Option<&[u8]>);

    /// Deletes the value, but not the records.
    fn delete(&mut self);

    /// Returns the record of an element.
    fn record(&self, name: &Name) -> Option<Vec<u8>>;

    /// Returns the names of all records.
    fn record_names(&self) -> Vec<Name>;

    /// Sets or removes the record of an element.
    fn set_record(&mut self, name: &Name, record: Option<&[u8]>);

    /// Replaces the records with `assignment` if there are none, or only those of one that `is_observed` accepts. Returns
    /// whether it has.
    fn replace_records(
        &mut self,
        assignment: Assignment,
        is_observed: &dyn Fn(Stamp) -> bool,
    ) -> bool;

    /// Makes `writes`, which have already changed the value, an operation of this region.
    fn originate(&mut self, writes: &[(Name, Write)]);

    /// Records in the replication stream that the key includes the write `stamp`, for which the stream has no operation.
    fn mark_seen(&mut self, stamp: Stamp);

    /// Returns the entries up to `id` that the consumer group `group` has not read in this region.
    fn unread_entries(&self, group: &Name, id: &[u8]) -> Vec<Name>;

    /// Returns whether the value is a JSON document.
    fn is_document(&self) -> bool;

    /// Returns the document `base` with the top-level `members` as they are in `other`, if both are objects.
    fn overlay(&self, base: &[u8], other: &[u8], members: &[&[u8]]) -> Option<Vec<u8>>;
}

/// The keys of some partitions, which are locked. Clients see all their changes at once.
pub trait Locked {
    /// Calls `action` with a key, unless this node cannot have it.
    fn with_key(&mut self, id: KeyId<'_>, action: &mut dyn FnMut(&mut dyn Key));

    /// Announces the keys that are about to be changed.
    fn prefetch(&mut self, _ids: &mut dyn Iterator<Item = KeyId<'_>>) {}

    /// Returns the keys of a partition that have a value or records.
    fn keys(&mut self, partition: u16) -> Vec<OwnedKeyId>;

    /// Runs the `commands` of an [edit](crate::operation::Edit), and returns whether all have succeeded.
    fn run(&mut self, id: KeyId<'_>, commands: &[u8]) -> bool;

    /// Delivers a [message](crate::entry::EntryKind::Message).
    fn deliver(&mut self, body: &[u8]);

    /// Reports that a merge has discarded writes to `count` elements of a key.
    fn report_conflicts(&mut self, id: KeyId<'_>, count: u64);
}

/// The store cannot be accessed at the moment. The operation can be repeated later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data is temporarily unavailable")]
pub struct Unavailable;

/// Whether keys are only read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// No key is changed.
    Read,
    /// Keys may be changed.
    Write,
}

/// The data of a primary. Its changes become durable and reach the replicas in the order of the calls.
#[allow(clippy::missing_errors_doc, reason = "the only error is `Unavailable`")]
pub trait Store: Spool {
    /// Calls `action` while the partitions of `slots` are locked. `edits` are the edits that it may run.
    fn lock<T>(
        &mut self,
        slots: &[u16],
        access: Access,
        edits: &[(u32, &[u8])],
        action: impl FnOnce(&mut dyn Locked) -> T,
    ) -> Result<T, Unavailable>;

    /// Logs `update`, and applies it to the journal. No command runs meanwhile unless the update has only marks.
    fn update(&mut self, update: &Update) -> Result<(), Unavailable>;
}
