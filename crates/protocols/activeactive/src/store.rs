//! The interface to the data of a primary.

use crate::assignment::Assignment;
use crate::backlog::Spool;
use crate::journal::Update;
use crate::name::{Kind, Name};
use crate::operation::{KeyId, OwnedKeyId};
use crate::stamp::Stamp;
use crate::write::Write;

/// The number of elements of a large key that are decoded and stored at a time.
pub(crate) const STORED_ELEMENTS_MAX: usize = 1_024;

/// An element and its value, or `None` if it is removed.
pub type NewValue<'a> = (Name, Option<&'a [u8]>);

/// The callback of [`Key::read_assigned`].
pub type WriteVisitor<'a> = dyn FnMut(&Name, &Write, Option<&[u8]>) + 'a;

/// How the records of a key are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordForm {
    /// The key has no records.
    Empty,
    /// As a [history](crate::history).
    History {
        /// The timestamp of its first command.
        first: Stamp,
        /// That of its last command.
        last: Stamp,
        /// The number of its commands.
        commands: usize,
    },
    /// One for each element, or as an [`Assignment`].
    Elements,
}

/// The value and the records of one key, which is locked. Expired data is visible.
pub trait Key {
    /// Returns the type, or `None` if the key does not exist.
    fn kind(&self) -> Option<Kind>;

    /// Returns the value of an element.
    fn get(&self, name: &Name) -> Option<Vec<u8>>;

    /// Calls `visit` with the value of an element, and returns whether there is one.
    fn read(&self, name: &Name, visit: &mut dyn FnMut(&[u8])) -> bool {
        self.get(name).map(|value| visit(&value)).is_some()
    }

    /// Calls `visit` with each of `writes`, and with the value of its element if it is an assignment.
    fn read_assigned(&self, writes: &[(Name, Write)], visit: &mut WriteVisitor<'_>) {
        for (name, write) in writes {
            visit(
                name,
                write,
                (*write == Write::Assign).then(|| self.get(name)).flatten().as_deref(),
            );
        }
    }

    /// Returns the number of fields, members, list elements or stream entries. Takes O(1).
    fn size(&self) -> usize;

    /// Calls `visit` with each element. Those of a list or stream are in their order.
    fn each_element(&self, visit: &mut dyn FnMut(&Name, &[u8]));

    /// Returns all elements.
    fn elements(&self) -> Vec<(Name, Vec<u8>)> {
        let mut elements = Vec::new();
        self.each_element(&mut |name, value| elements.push((name.clone(), value.to_vec())));
        elements
    }

    /// Sets or removes an element. Setting one creates the key, unless the element has no [kind](crate::Tag::kind):
    /// then it is ignored if the key or member does not exist. Removing the last element deletes the key.
    ///
    /// The ID of a group can be followed by one byte, and by the IDs of the entries up to it that the group has not read.
    fn set(&mut self, name: &Name, value: Option<&[u8]>);

    /// Like [`Key::set`] for each of `elements`.
    fn set_all(&mut self, elements: &[NewValue<'_>]) {
        for (name, value) in elements {
            self.set(name, *value);
        }
    }

    /// Deletes the value, but not the records.
    fn delete(&mut self);

    /// Returns the record of an element. With a history, this takes as long as [`Key::each_record`].
    fn record(&self, name: &Name) -> Option<Vec<u8>>;

    /// Calls `visit` with each record.
    fn each_record(&self, visit: &mut dyn FnMut(&Name, &[u8]));

    /// Returns the names of all records.
    fn record_names(&self) -> Vec<Name> {
        let mut names = Vec::new();
        self.each_record(&mut |name, _| names.push(name.clone()));
        names
    }

    /// Sets or removes the record of an element.
    fn set_record(&mut self, name: &Name, record: Option<&[u8]>);

    /// Removes all records.
    fn clear_records(&mut self);

    /// Returns how the records are stored.
    fn record_form(&self) -> RecordForm;

    /// Appends a [command](crate::history::Command) to the history, unless it is empty.
    fn extend_history(&mut self, command: &[u8]);

    /// Replaces the history, if there is one, with a record for each element.
    fn expand_history(&mut self);

    /// Replaces the records with `assignment` if there are none, or if `is_observed` accepts the last write of an earlier
    /// one or of a history. Returns whether it has.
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
