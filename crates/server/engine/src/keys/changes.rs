//! Reports the keys and elements that a command changes, to client-side caching and to the [change listener](crate::changes).

use super::{KeyLocation, Keys, LockedShards};
use crate::changes::{Change, ChangeListener, Recording, Target, WriteAccess};
use crate::effects::notification::Notification;
use crate::event::Event;
use crate::telemetry::access_flags;
use keyspace::{DbId, StoredEntry};
use values::Kind;

impl Keys<'_> {
    /// Returns whether a listener records the changes of this command.
    #[inline]
    pub fn is_recording(&self) -> bool {
        self.left.noted.as_ref().is_some_and(|noted| noted.recording.is_some())
    }

    /// Declares the changes that the handler is about to make to `key`. `changes` is called only for a listener.
    #[inline]
    pub fn declare<'c, I: IntoIterator<Item = Change<'c>>>(
        &mut self,
        key: &[u8],
        changes: impl FnOnce() -> I,
    ) {
        if self.is_recording() {
            self.report_changes(key, &mut changes().into_iter());
        }
    }

    /// Declares that the command only deletes copies of keys that another node of the cluster serves.
    pub fn declare_local(&mut self) {
        if let Some(noted) = &mut self.left.noted {
            noted.recording = None;
        }
    }

    #[cold]
    pub(crate) fn start_recording(&mut self) {
        self.access_flags |= access_flags::CHANGES;
        self.left.noted().recording =
            self.node.services().change_listener().map(ChangeListener::begin_write);
    }

    /// Returns the recording of the command, if there is one, and the locked shards.
    pub(crate) fn recording(&mut self) -> Option<(&mut dyn Recording, &mut dyn LockedShards)> {
        Some((self.left.noted.as_mut()?.recording.as_deref_mut()?, self.locks))
    }

    /// Reports a change of `key`, if changes are tracked and the key exists.
    #[inline]
    pub(super) fn note_change(&mut self, key: &[u8], access: WriteAccess) {
        if self.access_flags & access_flags::CHANGES != 0 && self.peek_metadata(key).is_some() {
            self.report_access(self.db, key, access);
        }
    }

    /// Reports that a value of the type `kind` is about to be stored at `key`.
    #[cold]
    pub(super) fn note_put(&mut self, db: DbId, key: &[u8], kind: Kind) {
        match self.peek_metadata_in(db, key).map(StoredEntry::kind) {
            Some(old) => self.note_events(db, key, Event::of_replacement(old, kind)),
            None => self.note_events(db, key, &[Event::New]),
        }
        self.note_access(db, key, WriteAccess::Replace);
    }

    /// Records the events of a new or overwritten key, if they are published.
    #[inline]
    pub(super) fn note_events(&mut self, db: DbId, key: &[u8], events: &[Event]) {
        if self.access_flags & access_flags::PUTS != 0 {
            let notifications = events.iter().map(|&event| Notification::new(db, event, key));
            self.left.noted().events.extend(notifications);
        }
    }

    /// Reports a change of `key`, which need not exist, if changes are tracked.
    #[inline]
    pub(super) fn note_access(&mut self, db: DbId, key: &[u8], access: WriteAccess) {
        if self.access_flags & access_flags::CHANGES != 0 {
            self.report_access(db, key, access);
        }
    }

    #[cold]
    fn report_access(&mut self, db: DbId, key: &[u8], access: WriteAccess) {
        if self.node.telemetry().access_flags().enabled() & access_flags::CHANGES != 0 {
            self.left.noted().changed.push(key.into());
        }
        let location = KeyLocation::known(key, self.first);
        if let Some((recording, locks)) = self.recording()
            && let Some(shard) = locks.shard(location.shard())
        {
            recording.access(Target { shard, db, key, location }, access);
        }
    }

    #[cold]
    fn report_changes(&mut self, key: &[u8], changes: &mut dyn Iterator<Item = Change<'_>>) {
        let db = self.db;
        let location = self.location(key);
        // The lookup removes an expired key, which the listener must not see.
        if self.shard(db, key).is_some()
            && let Some((recording, locks)) = self.recording()
            && let Some(shard) = locks.shard(location.shard())
        {
            recording.declare(Target { shard, db, key, location }, changes);
        }
    }
}
