//! A key of the keyspace, seen as the named elements that regions merge.

use super::records::assignment_of;
use crate::data::access::AccessClock;
use crate::data::image::{self, Limits};
use crate::data::links::relink;
use crate::event::Event;
use crate::event::SubkeyEvent;
use crate::keys::{
    INLINE_BYTES_MAX, KeyLocation, Text, access_of_new, edit, kind_of, new_entry, new_text, view,
};
use crate::node::Node;
use crate::telemetry::access_flags;
use activeactive::journal::Transaction;
use activeactive::operation::Origin;
use activeactive::patch::Step;
use activeactive::store::{self, WriteVisitor};
use activeactive::{Assignment, Key, KeyId, Kind, Name, RecordForm, Stamp, Tag, Write};
use base::Millis;
use keyspace::{DbId, DbKind, Entry, ReadError, Shard, StoredEntry};
use rdb::{Encoder, payload};
use smallvec::SmallVec;
use structures::NewValue;
use values::list::End;
use values::{
    Boxed, Hash, HashRef, List, ListRef, Object, Relink, Set, SetRef, SortedSet, SortedSetRef,
    Stream,
};

/// The capacity that most patches need.
const PATCH_BYTES_MIN: usize = 128;
/// The number of writes up to which their elements are always read one by one.
const SEARCHED_ELEMENTS_MAX: usize = 32;
/// The time at which no field has expired yet.
pub(super) const ALWAYS: Millis = Millis(0);

/// The keyspace events of the changes of one key.
pub(crate) type Events = SmallVec<[SubkeyEvent; 2]>;

/// A locked key, and the changes that were made to it.
#[derive(Debug)]
pub struct StoredKey<'a> {
    pub(super) node: &'a Node,
    shard: &'a mut Shard,
    db: DbId,
    pub(super) records_db: DbId,
    positions_db: DbId,
    pub(super) key: &'a [u8],
    location: KeyLocation,
    /// The time of the operation of another region that is being applied.
    written_at: Option<Millis>,
    /// The operations of the running command, on a primary.
    pub(super) transaction: Option<&'a mut Transaction>,
    /// Changes of records are not logged, because a replica derives them.
    is_recording: bool,
    /// The patch is encoded, because something may read the log.
    pub(super) is_logged: bool,
    /// Set once there is a change.
    patch: Option<Vec<u8>>,
    events: Events,
}

impl<'a> StoredKey<'a> {
    pub(super) fn new(
        node: &'a Node,
        shard: &'a mut Shard,
        db: DbId,
        key: &'a [u8],
        location: KeyLocation,
    ) -> StoredKey<'a> {
        // The server that restores a backup has so many databases that these numbers are those of client databases.
        let layout = node.db_layout();
        let [records_db, positions_db] =
            [db.records(), db.positions()].map(|db| layout.id(db.number()));
        StoredKey {
            node,
            shard,
            db,
            records_db,
            positions_db,
            key,
            location,
            written_at: None,
            transaction: None,
            is_recording: false,
            is_logged: false,
            patch: None,
            events: Events::new(),
        }
    }

    /// Moves the value, the records and the positions into memory. A region has no cold values, but a server that replays
    /// its log can.
    pub(super) fn load(&mut self) -> Result<(), ReadError> {
        [self.db, self.records_db, self.positions_db]
            .into_iter()
            .try_for_each(|db| self.shard.load(db, self.location.hash, self.key))
    }

    /// Calls `read` with a key of `shard`.
    pub fn inspect<T>(
        node: &'a Node,
        shard: &'a mut Shard,
        db: DbId,
        key: &'a [u8],
        location: KeyLocation,
        read: impl FnOnce(&StoredKey<'_>) -> T,
    ) -> T {
        read(&StoredKey::new(node, shard, db, key, location))
    }

    /// Returns the patch to log, if there is a change, and the events to publish.
    pub(super) fn finish(self) -> (Option<Vec<u8>>, Events) {
        (self.patch, self.events)
    }

    /// Returns a new timestamp.
    pub fn stamp(&self) -> Stamp {
        self.node.journal().stamp(base::clock::unix_us())
    }

    /// Returns the entry, even if it has expired.
    pub fn entry(&self) -> Option<&Entry> {
        self.find(self.db)
    }

    /// Returns the entry of the key in `db`. It is in memory; see [`StoredKey::load`].
    #[inline]
    pub(super) fn find(&self, db: DbId) -> Option<&Entry> {
        self.shard.find(db, self.location.hash, self.key)?.resident()
    }

    /// Returns the value, if it is a `C`.
    pub fn view<C: Boxed>(&self) -> Option<C::Ref<'_>> {
        view::<C>(self.entry()?).ok()
    }

    /// Returns the positions of the list's elements, in order. A list without any has [implicit](activeactive::position::implicit)
    /// ones. In format version 3, the members of a document have positions too.
    pub fn positions(&self) -> Option<ListRef<'_>> {
        view::<List>(self.find(self.positions_db)?).ok()
    }

    /// Replaces `count` positions, starting at `index`, after a command has changed the value accordingly.
    pub fn splice_positions(&mut self, index: usize, count: usize, positions: &[Vec<u8>]) {
        if !positions.is_empty() || count > 0 && self.positions().is_some() {
            self.log(Step::Splice(index, count, positions));
        }
    }

    /// Stores the implicit positions that the list had with `len` elements, unless it has stored ones.
    pub fn store_positions(&mut self, len: usize) {
        if len > 0 && self.positions().is_none() {
            self.log(Step::StorePositions(len));
        }
    }

    /// Makes the deletion of all keys of this database in `slots` an operation of this region. They must be in the key's shard.
    pub fn originate_flush(&mut self, slots: impl Iterator<Item = u16>) {
        let Some(transaction) = self.transaction.take() else { return };
        let start = transaction.entries.len();
        for slot in slots {
            let origin = self.node.journal().begin(transaction, slot, base::clock::unix_us());
            activeactive::key::record_flush(
                slot,
                self.db.number(),
                &origin,
                &mut transaction.entries,
            );
        }
        self.add_to_patch(Step::Operations(&transaction.entries[start..]));
        self.transaction = Some(transaction);
    }

    /// Returns whether some field or member may have an expiry.
    pub fn has_member_expiries(&self) -> bool {
        self.entry().and_then(values::expiry_index::next_field_expiry).is_some()
    }

    fn log(&mut self, step: Step<'_>) {
        if !self.is_recording {
            self.add_to_patch(step);
        }
        self.perform(step);
    }

    #[inline]
    pub(super) fn add_to_patch(&mut self, step: Step<'_>) {
        let patch = self.patch.get_or_insert_default();
        if self.is_logged {
            patch.reserve(PATCH_BYTES_MIN);
            step.put(patch);
        }
    }

    pub(super) fn perform(&mut self, step: Step<'_>) {
        match step {
            Step::Set(name, value) => self.store(name, value),
            Step::Delete => self.delete_value(),
            Step::SetRecord(name, record) => self.store_record(name, record),
            Step::SetAssignment(assignment) => self.store_assignment(assignment),
            Step::ExtendHistory(command) => self.append_command(command),
            Step::ExpandHistory => self.expand_records(),
            Step::ClearRecords => _ = self.discard(self.records_db),
            Step::Splice(index, count, positions) => self.splice(index, count, positions),
            Step::StorePositions(len) => self.number(len),
            Step::Writes(origin, writes) => {
                let mut entry = Vec::new();
                self.record_writes(origin, writes, &mut entry);
                // The journal of an imported slot arrives after its keys.
                if self.db.kind() == DbKind::Client {
                    self.node.journal().replay(&entry);
                }
            }
            Step::Seen(stamp) if self.db.kind() == DbKind::Client => {
                self.written_at = Some(Millis(stamp.time / 1000));
                self.node.journal().skip(self.location.slot.0, stamp);
            }
            Step::Operations(entries) if self.db.kind() == DbKind::Client => {
                self.node.journal().replay(entries);
            }
            Step::Seen(_) | Step::Operations(_) => {}
        }
    }

    fn record_writes(&mut self, origin: &Origin, writes: &[(Name, Write)], out: &mut Vec<u8>) {
        let id = KeyId { slot: self.location.slot.0, db: self.db.number(), key: self.key };
        self.is_recording = true;
        activeactive::key::record(self, id, origin, writes, out);
        self.is_recording = false;
    }

    /// Stores the implicit positions of a list with `len` elements.
    pub(super) fn number(&mut self, len: usize) {
        let limits = self.limits().list;
        self.edit_in::<List>(self.positions_db, |list| {
            (0..len).for_each(|index| {
                list.push(End::Right, &activeactive::position::implicit(index), limits);
            });
        });
    }

    pub(super) fn splice(&mut self, index: usize, count: usize, positions: &[Vec<u8>]) {
        let limits = self.limits().list;
        self.edit_in::<List>(self.positions_db, |list| {
            let len = values::Collection::as_ref(list).len();
            let index = index.min(len);
            if count > 0 && index < len {
                list.remove(index..len.min(index.saturating_add(count)), limits);
            }
            for (offset, position) in positions.iter().enumerate() {
                super::collections::insert(list, index + offset, position, limits);
            }
        });
    }

    pub(super) fn limits(&self) -> Limits {
        Limits::with_types(self.node.settings(), self.node.data_types())
    }

    pub(super) fn announce(&mut self, event: Event) {
        if !self.events.iter().any(|known| known.event == event) {
            self.events.push(SubkeyEvent { event, subkeys: Vec::new() });
        }
    }

    /// Like [`StoredKey::edit`], for one `field` of a hash.
    pub(super) fn edit_field(
        &mut self,
        event: Event,
        field: &[u8],
        action: impl FnOnce(&mut Hash),
    ) {
        self.edit(event, action);
        if self.node.notifies_subkeys()
            && let Some(known) = self.events.iter_mut().find(|known| known.event == event)
        {
            known.subkeys.push(field.into());
        }
    }

    /// Edits the value, unless it has another type. An absent one is created, and an empty one is deleted.
    pub(super) fn edit<C: Boxed>(&mut self, event: Event, action: impl FnOnce(&mut C)) {
        let existed = self.entry().is_some();
        self.edit_in(self.db, action);
        if existed || self.entry().is_some() {
            self.announce(event);
        }
        if existed && self.entry().is_none() {
            self.announce(Event::Delete);
        }
    }

    pub(super) fn edit_in<C: Boxed>(&mut self, db: DbId, action: impl FnOnce(&mut C)) {
        let Some(entry) =
            self.shard.find(db, self.location.hash, self.key).and_then(StoredEntry::resident)
        else {
            let mut collection = C::default();
            action(&mut collection);
            if !collection.is_empty() {
                self.insert(db, new_entry(self.key, collection, None));
            }
            return;
        };
        if view::<C>(entry).is_err() {
            return;
        }
        if db == self.db {
            entry.set_access(self.access_clock().touched(entry.access()));
        }
        let mut is_empty = false;
        if let Some(change) = self.shard.change(db, self.location.hash, self.key) {
            edit(change, |collection: &mut C| {
                action(collection);
                is_empty = collection.is_empty();
                !is_empty
            });
        }
        if is_empty {
            self.discard(db);
        }
    }

    /// Returns the clock for a write. One of another region counts as an access at its own time, so that all regions evict
    /// the same keys after a partition.
    fn access_clock(&self) -> AccessClock {
        let clock = self.node.access_clock();
        self.written_at.map_or(clock, |at| clock.backdated(at))
    }

    pub(super) fn insert(&mut self, db: DbId, entry: Entry) {
        if db == self.db {
            let clock = self.access_clock();
            let location = self.location;
            entry.set_access(access_of_new(self.shard, clock, db, location, self.key));
            if self.node.telemetry().access_flags().enabled() & access_flags::PUTS != 0 {
                let old = self.shard.find(db, location.hash, self.key).map(StoredEntry::kind);
                let new = StoredEntry::new(&entry).kind();
                let events = old.map_or(&[Event::New][..], |old| Event::of_replacement(old, new));
                for &event in events {
                    self.announce(event);
                }
            }
        }
        if let Some(old) = self.shard.insert(db, self.location.hash, entry) {
            self.node.memory().lazyfree().entry(old, true);
        }
    }

    pub(super) fn discard(&mut self, db: DbId) -> bool {
        let old = self.shard.discard(db, self.location.hash, self.key);
        old.map(|old| self.node.memory().lazyfree().entry(old, true)).is_some()
    }

    pub(super) fn delete_value(&mut self) {
        self.discard(self.positions_db);
        // The region that notices an expiry first deletes the key in all others.
        let expire_at = self.entry().and_then(Entry::expire_at);
        let has_expired = expire_at.is_some_and(|at| at <= base::clock::unix());
        if self.discard(self.db) {
            self.announce(if has_expired { Event::Expired } else { Event::Delete });
        }
    }

    /// Replaces the value, and retains the expiry.
    pub(super) fn replace(&mut self, event: Event, mut entry: Entry) {
        entry.set_expire_at(self.entry().and_then(Entry::expire_at));
        self.insert(self.db, entry);
        self.announce(event);
    }

    fn store(&mut self, name: &Name, value: Option<&[u8]>) {
        let tag = name.tag();
        let suffix = name.suffix();
        match (tag, value) {
            (Tag::Deletions, _) => {}
            (Tag::String | Tag::Whole | Tag::JsonRoot, None) => {
                if self.kind() == tag.kind().or(Some(Kind::Whole)) {
                    self.delete_value();
                }
            }
            (Tag::String, Some(text)) => {
                let is_inline = text.len() <= INLINE_BYTES_MAX;
                let boxed = || NewValue::Boxed(Object::Text(text.to_vec().into()));
                let value = if is_inline { new_text(text) } else { boxed() };
                self.replace(Event::Set, Entry::new(self.key, value, None));
            }
            (Tag::Whole, Some(payload)) => self.restore(payload),
            (Tag::Field | Tag::Member | Tag::Score, _) => self.set_member(tag, suffix, value),
            (Tag::MemberExpiry, _) => self.set_member_expiry(suffix, value.and_then(time_of)),
            (Tag::Item, _) => self.set_item(suffix, value),
            (Tag::Entry | Tag::LastId | Tag::Group, _) => self.set_in_stream(tag, suffix, value),
            (Tag::JsonRoot, Some(_)) => self.create_document(),
            (Tag::JsonMember, _) => self.set_document_member(suffix, value),
            (Tag::Expiry, _) => {
                let at = value.and_then(time_of);
                if self.shard.set_expire_at(self.db, self.location.hash, self.key, at) {
                    self.announce(if at.is_some() { Event::Expire } else { Event::Persist });
                }
            }
        }
    }

    /// Returns the `DUMP` payload of `entry`.
    pub(super) fn dump(&self, entry: &Entry) -> Vec<u8> {
        image::dump(&mut Encoder::new(false), entry, self.node.data_types())
    }

    /// The inverse of [`StoredKey::dump`].
    pub(super) fn parse(&self, payload: &[u8]) -> Option<Entry> {
        let value = payload::restore(payload, true, self.node.module_policy()).ok()?;
        Some(image::entry(self.key, value, None, &self.limits()).ok()?.entry)
    }

    fn restore(&mut self, payload: &[u8]) {
        if let Some(entry) = self.parse(payload) {
            let event = self.document_event(&entry).unwrap_or(Event::Restore);
            self.replace(event, relink(entry, Relink::Restored(self.key)));
        } else {
            let name =
                image::logged_key(self.key, self.node.settings().hide_user_data_from_log.get());
            tracing::error!(
                "Cannot store the key \"{name}\" from another region: this server cannot read its value. Run the \
                 same version in all regions, and write the key again"
            );
        }
    }
}

/// Decodes an expiry time.
fn time_of(bytes: &[u8]) -> Option<Millis> {
    let at = u64::from_be_bytes(bytes.try_into().ok()?);
    Some(Millis(at.clamp(1, i64::MAX.unsigned_abs())))
}

/// Encodes an expiry time.
pub(super) fn time_bytes(at: Millis) -> Vec<u8> {
    at.0.to_be_bytes().to_vec()
}

impl Key for StoredKey<'_> {
    fn kind(&self) -> Option<Kind> {
        Some(match kind_of(self.entry()?) {
            values::Kind::String => Kind::String,
            values::Kind::List => Kind::List,
            values::Kind::Set => Kind::Set,
            values::Kind::SortedSet => Kind::SortedSet,
            values::Kind::Hash => Kind::Hash,
            values::Kind::Stream => Kind::Stream,
            values::Kind::Array | values::Kind::Module => Kind::Whole,
        })
    }

    fn get(&self, name: &Name) -> Option<Vec<u8>> {
        let entry = self.entry()?;
        let suffix = name.suffix();
        match name.tag() {
            Tag::Deletions | Tag::JsonRoot | Tag::JsonMember => None,
            Tag::String => Text::of(entry).ok().map(|text| text.to_vec()),
            Tag::Whole => (self.kind() == Some(Kind::Whole)).then(|| self.dump(entry)),
            tag @ (Tag::Field | Tag::Member | Tag::Score) => self.member(tag, suffix),
            Tag::MemberExpiry => self.member_expiry(suffix).map(time_bytes),
            Tag::Item => self.item(suffix),
            tag @ (Tag::Entry | Tag::LastId | Tag::Group) => self.get_in_stream(tag, suffix),
            Tag::Expiry => entry.expire_at().map(time_bytes),
        }
    }

    fn read(&self, name: &Name, visit: &mut dyn FnMut(&[u8])) -> bool {
        let found = match name.tag() {
            Tag::Field => self
                .view::<Hash>()
                .and_then(|hash| hash.get(name.suffix(), ALWAYS))
                .map(|value| visit(value.bytes(&mut itoa::Buffer::new()))),
            _ => self.get(name).map(|value| visit(&value)),
        };
        found.is_some()
    }

    fn read_assigned(&self, writes: &[(Name, Write)], visit: &mut WriteVisitor<'_>) {
        let mut writes = writes.iter().peekable();
        // A command that stores an entire value names the elements in their order. One pass then saves a search for each.
        if writes.len() > SEARCHED_ELEMENTS_MAX && writes.len() >= self.size() {
            self.each_element(&mut |element, value| {
                while let Some((name, write)) = writes.next_if(|(_, write)| *write != Write::Assign)
                {
                    visit(name, write, None);
                }
                if let Some((name, write)) = writes.next_if(|(name, _)| name == element) {
                    visit(name, write, Some(value));
                }
            });
        }
        let hash = self.view::<Hash>();
        let mut digits = itoa::Buffer::new();
        for (name, write) in writes {
            match (write, name.tag(), hash) {
                (Write::Assign, Tag::Field, Some(hash)) => {
                    let value = hash.get(name.suffix(), ALWAYS);
                    visit(name, write, value.map(|value| value.bytes(&mut digits)));
                }
                (Write::Assign, ..) => visit(name, write, self.get(name).as_deref()),
                _ => visit(name, write, None),
            }
        }
    }

    fn size(&self) -> usize {
        match self.kind() {
            None | Some(Kind::String | Kind::Whole) => None,
            Some(Kind::Hash) => self.view::<Hash>().map(HashRef::len),
            Some(Kind::Set) => self.view::<Set>().map(SetRef::len),
            Some(Kind::SortedSet) => self.view::<SortedSet>().map(SortedSetRef::len),
            Some(Kind::List) => self.view::<List>().map(ListRef::len),
            Some(Kind::Stream) => self.view::<Stream>().and_then(|one| one.len().try_into().ok()),
        }
        .unwrap_or(0)
    }

    fn each_element(&self, visit: &mut dyn FnMut(&Name, &[u8])) {
        match self.kind() {
            None | Some(Kind::String | Kind::Whole) => {}
            Some(Kind::Hash | Kind::Set | Kind::SortedSet) => self.each_member(visit),
            Some(Kind::List) => self.each_item(visit),
            Some(Kind::Stream) => self.each_stream_element(visit),
        }
        for name in [Tag::String, Tag::Whole, Tag::LastId, Tag::Expiry].map(Tag::name) {
            self.read(&name, &mut |value| visit(&name, value));
        }
    }

    fn set(&mut self, name: &Name, value: Option<&[u8]>) {
        self.log(Step::Set(name, value));
    }

    fn set_all(&mut self, elements: &[store::NewValue<'_>]) {
        let kind_of = |(name, value): &store::NewValue<'_>| (name.tag(), value.is_some());
        for run in elements.chunk_by(|left, right| kind_of(left) == kind_of(right)) {
            if run.len() > 1 && self.store_together(run) {
                for (name, value) in run {
                    self.add_to_patch(Step::Set(name, *value));
                }
            } else {
                for (name, value) in run {
                    self.set(name, *value);
                }
            }
        }
    }

    fn delete(&mut self) {
        if self.entry().is_some() {
            self.log(Step::Delete);
        }
    }

    fn record(&self, name: &Name) -> Option<Vec<u8>> {
        self.find_record(name)
    }

    fn each_record(&self, visit: &mut dyn FnMut(&Name, &[u8])) {
        self.visit_records(visit);
    }

    fn set_record(&mut self, name: &Name, record: Option<&[u8]>) {
        if record.is_some() || self.find_record(name).is_some() {
            self.log(Step::SetRecord(name, record));
        }
    }

    fn clear_records(&mut self) {
        // A replica may still have records that this node has swept, but those are confirmed.
        if self.find(self.records_db).is_some() {
            self.log(Step::ClearRecords);
        }
    }

    fn record_form(&self) -> RecordForm {
        self.form_of_records()
    }

    fn extend_history(&mut self, command: &[u8]) {
        self.log(Step::ExtendHistory(command));
    }

    fn expand_history(&mut self) {
        if self.has_history() {
            self.log(Step::ExpandHistory);
        }
    }

    fn replace_records(
        &mut self,
        assignment: Assignment,
        is_observed: &dyn Fn(Stamp) -> bool,
    ) -> bool {
        let is_superseded = |entry| match assignment_of(entry) {
            Some(old) => is_observed(old.stamp),
            None => {
                matches!(self.record_form(), RecordForm::History { last, .. } if is_observed(last))
            }
        };
        let is_replaced = self.find(self.records_db).is_none_or(is_superseded);
        if is_replaced {
            self.log(Step::SetAssignment(assignment));
        }
        is_replaced
    }

    fn originate(&mut self, writes: &[(Name, Write)]) {
        let Some(transaction) = self.transaction.take() else { return };
        let origin =
            self.node.journal().begin(transaction, self.location.slot.0, base::clock::unix_us());
        self.add_to_patch(Step::Writes(&origin, writes));
        self.record_writes(&origin, writes, &mut transaction.entries);
        self.transaction = Some(transaction);
    }

    fn mark_seen(&mut self, stamp: Stamp) {
        self.written_at = Some(Millis(stamp.time / 1000));
        self.add_to_patch(Step::Seen(stamp));
    }

    fn unread_entries(&self, group: &Name, id: &[u8]) -> Vec<Name> {
        self.unread_by(group.suffix(), id).unwrap_or_default()
    }

    fn is_document(&self) -> bool {
        self.entry().and_then(|entry| self.document_event(entry)).is_some()
    }

    fn overlay(&self, base: &[u8], other: &[u8], members: &[&[u8]]) -> Option<Vec<u8>> {
        self.overlay_members(base, other, members)
    }
}
