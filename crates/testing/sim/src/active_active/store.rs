//! The data of a simulated primary, with the same rules for keys and their attributes as the keyspace.

use super::workload::{self, DOCUMENT_KEY};
use activeactive::RecordForm;
use activeactive::backlog::{Spool, Spooled};
use activeactive::element::{Dot, Element};
use activeactive::history::{Command, Expansion};
use activeactive::journal::{Transaction, Update};
use activeactive::key::{Sweep, Times, Verdict};
use activeactive::slot_map::partition_of;
use activeactive::store::{Access, Locked};
use activeactive::{
    Assignment, Journal, Key, KeyId, Kind, Name, OwnedKeyId, Stamp, Store, Tag, Unavailable, Write,
};
use base::random::Random;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The elements of a key.
pub(super) type Elements = BTreeMap<Name, Vec<u8>>;

#[derive(Clone, Debug, Default)]
pub(super) struct StoredKey {
    pub(super) elements: Elements,
    pub(super) records: Elements,
    /// The commands of its history. A key has either these or records.
    pub(super) history: Vec<Vec<u8>>,
}

impl StoredKey {
    pub(super) fn lose_records(&mut self) {
        self.records.clear();
        self.history.clear();
    }
}

/// What a snapshot contains. There is one key per slot.
#[derive(Clone, Debug, Default)]
pub(super) struct Snapshot {
    pub(super) keys: BTreeMap<u16, StoredKey>,
    pub(super) journal: Update,
    /// The fields in which a snapshot stores the journal. Without any, it is started with the update.
    pub(super) fields: Vec<(Vec<u8>, Vec<u8>)>,
}

#[derive(Debug, Default)]
pub(super) struct MemoryStore {
    pub(super) keys: BTreeMap<u16, StoredKey>,
    pub(super) journal: Arc<Journal>,
    transaction: Transaction,
    /// The Unix time, in microseconds.
    pub(super) now_us: u64,
    pub(super) conflicts: u64,
    /// Makes some accesses fail.
    pub(super) failures: Option<Random>,
}

/// A key of a store.
pub(super) struct LockedKey<'a> {
    pub(super) stored: &'a mut StoredKey,
    slot: u16,
    journal: &'a Journal,
    transaction: &'a mut Transaction,
    pub(super) now_us: u64,
}

fn key_id(slot: u16) -> KeyId<'static> {
    KeyId { slot, db: 0, key: b"key" }
}

impl LockedKey<'_> {
    fn records(&self) -> Elements {
        let mut records = Elements::new();
        self.each_record(&mut |name, record| _ = records.insert(name.clone(), record.to_vec()));
        records
    }

    /// Deletes the key as a flush of its slot does.
    pub(super) fn flush(&mut self) {
        if self.record_form() == RecordForm::Elements {
            self.originate(&[(Tag::Deletions.name(), Write::Remove)]);
        } else {
            self.clear_records();
        }
        self.delete();
        let origin = self.journal.begin(self.transaction, self.slot, self.now_us);
        activeactive::key::record_flush(self.slot, 0, &origin, &mut self.transaction.entries);
    }
}

impl Key for LockedKey<'_> {
    fn kind(&self) -> Option<Kind> {
        self.stored.elements.keys().find_map(|name| name.tag().kind())
    }

    fn get(&self, name: &Name) -> Option<Vec<u8>> {
        self.stored.elements.get(name).cloned()
    }

    fn size(&self) -> usize {
        self.stored.elements.keys().filter(|name| name.tag().is_member()).count()
    }

    fn each_element(&self, visit: &mut dyn FnMut(&Name, &[u8])) {
        self.stored.elements.iter().for_each(|(name, value)| visit(name, value));
    }

    fn set(&mut self, name: &Name, value: Option<&[u8]>) {
        let Some(value) = value else {
            self.stored.elements.remove(name);
            if name.tag() == Tag::Field {
                self.stored.elements.remove(&Tag::MemberExpiry.with(name.suffix()));
            }
            if self.kind().is_none() {
                self.delete();
            }
            return;
        };
        let fits = match name.tag() {
            Tag::Expiry => self.kind().is_some(),
            Tag::MemberExpiry => self.get(&Tag::Field.with(name.suffix())).is_some(),
            tag => self.kind().is_none_or(|kind| Some(kind) == tag.kind()),
        };
        if fits {
            self.stored.elements.insert(name.clone(), value.to_vec());
        }
    }

    fn delete(&mut self) {
        self.stored.elements.clear();
    }

    fn record(&self, name: &Name) -> Option<Vec<u8>> {
        self.records().remove(name)
    }

    fn each_record(&self, visit: &mut dyn FnMut(&Name, &[u8])) {
        self.stored.records.iter().for_each(|(name, record)| visit(name, record));
        let mut expansion = Expansion::default();
        self.stored.history.iter().for_each(|command| expansion.add(command));
        expansion.each_record(self, visit);
    }

    fn clear_records(&mut self) {
        self.stored.records.clear();
        self.stored.history.clear();
    }

    fn record_form(&self) -> RecordForm {
        let history = &self.stored.history;
        let stamp = |command: Option<&Vec<u8>>| Some(Command::parse(command?)?.stamp);
        match stamp(history.first()).zip(stamp(history.last())) {
            Some((first, last)) => RecordForm::History { first, last, commands: history.len() },
            None if self.stored.records.is_empty() => RecordForm::Empty,
            None => RecordForm::Elements,
        }
    }

    fn extend_history(&mut self, command: &[u8]) {
        assert!(self.stored.records.is_empty(), "a primary extends only a history");
        self.stored.history.extend((!command.is_empty()).then(|| command.to_vec()));
    }

    fn expand_history(&mut self) {
        self.stored.records = self.records();
        self.stored.history.clear();
    }

    fn set_record(&mut self, name: &Name, record: Option<&[u8]>) {
        assert!(self.stored.history.is_empty(), "a primary first expands the history");
        match record {
            Some(record) => self.stored.records.insert(name.clone(), record.to_vec()),
            None => self.stored.records.remove(name),
        };
    }

    fn replace_records(
        &mut self,
        assignment: Assignment,
        is_observed: &dyn Fn(Stamp) -> bool,
    ) -> bool {
        let records_of = |one: Assignment| -> Elements {
            let names = Assignment::TAGS.map(Tag::name).into_iter();
            names.filter_map(|name| one.record(&name).map(|record| (name, record))).collect()
        };
        if let RecordForm::History { last, .. } = self.record_form() {
            if !is_observed(last) {
                return false;
            }
            self.clear_records();
        }
        let old = Element::load(self.record(&Tag::String.name()).as_deref());
        let is_replaced =
            old.dots.first().map_or(self.stored.records.is_empty(), |Dot { stamp, .. }| {
                let forms = [false, true]
                    .map(|has_expiry| records_of(Assignment { stamp: *stamp, has_expiry }));
                is_observed(*stamp) && forms.contains(&self.stored.records)
            });
        if is_replaced {
            self.stored.records = records_of(assignment);
        }
        is_replaced
    }

    fn originate(&mut self, writes: &[(Name, Write)]) {
        let origin = self.journal.begin(self.transaction, self.slot, self.now_us);
        let id = key_id(self.slot);
        let mut entries = std::mem::take(&mut self.transaction.entries);
        activeactive::key::record(self, id, &origin, writes, &mut entries);
        self.transaction.entries = entries;
    }

    fn mark_seen(&mut self, _stamp: Stamp) {}

    fn unread_entries(&self, _group: &Name, _id: &[u8]) -> Vec<Name> {
        Vec::new()
    }

    fn is_document(&self) -> bool {
        self.slot == DOCUMENT_KEY && self.kind() == Some(Kind::String)
    }

    fn overlay(&self, _base: &[u8], _other: &[u8], _members: &[&[u8]]) -> Option<Vec<u8>> {
        None
    }
}

impl MemoryStore {
    pub(super) fn key(&mut self, slot: u16) -> LockedKey<'_> {
        let stored = self.keys.entry(slot).or_default();
        let now_us = self.now_us;
        LockedKey {
            stored,
            slot,
            journal: &self.journal,
            transaction: &mut self.transaction,
            now_us,
        }
    }

    /// Ends the transaction of the local writes so far.
    pub(super) fn commit(&mut self) {
        self.journal.commit(&mut self.transaction);
    }

    /// Deletes the records that are no longer needed. With `proposes_early`, disputes are settled before they are stable.
    pub(super) fn sweep(&mut self, proposes_early: bool, horizon_us: u64) {
        let marks = self.journal.marks();
        let times = Times { now_us: self.now_us, horizon_us };
        let mut due: BTreeSet<u16> = self.journal.due_partitions().into_iter().collect();
        if proposes_early {
            due.extend(self.journal.disputed_partitions().0);
        }
        for slot in due {
            let mut sweep = Sweep::default();
            let mut key = self.key(slot);
            let stamps = key.stored.history.iter().filter_map(|one| Command::parse(one));
            let confirmed: Vec<bool> =
                stamps.map(|one| sweep.is_confirmed(one.stamp, marks.get(slot))).collect();
            key.stored
                .history
                .drain(..confirmed.iter().take_while(|is_confirmed| **is_confirmed).count());
            let mut proposals = Vec::new();
            for (name, record) in key.stored.records.clone() {
                match sweep.examine(name.tag(), &record, marks.get(slot), times) {
                    Verdict::ProposeIfDocument if !key.is_document() => {}
                    Verdict::Retain => {}
                    Verdict::Replace(record) => key.set_record(&name, Some(&record)),
                    Verdict::Delete => key.set_record(&name, None),
                    Verdict::Propose | Verdict::ProposeIfDocument => {
                        proposals.push((name, Write::ProposeDigest));
                    }
                }
            }
            if !proposals.is_empty() {
                key.originate(&proposals);
            }
            self.journal.finish_sweep(slot, sweep);
            self.commit();
        }
    }

    /// Removes the keys and fields that have expired by `horizon_us`.
    pub(super) fn expire(&mut self, horizon_us: u64) {
        let horizon = (horizon_us.min(self.now_us) / 1000).to_be_bytes();
        for slot in self.keys.keys().copied().collect::<Vec<_>>() {
            let mut key = self.key(slot);
            let is_due =
                |(name, at): &(&Name, &Vec<u8>)| name.tag().is_expiry() && at[..] <= horizon[..];
            let Some((expiry, _)) = key.stored.elements.iter().rfind(is_due) else { continue };
            let expiry = expiry.clone();
            let mut writes = vec![(expiry.clone(), Write::Request)];
            writes.extend(match expiry.tag() {
                Tag::Expiry => workload::delete(&mut key),
                _ => workload::remove(&mut key, &Tag::Field.with(expiry.suffix())),
            });
            key.originate(&writes);
            self.commit();
        }
    }

    fn check(&mut self) -> Result<(), Unavailable> {
        let fails = self.failures.as_mut().is_some_and(|random| random.one_in(12));
        if fails { Err(Unavailable) } else { Ok(()) }
    }
}

impl Locked for MemoryStore {
    fn with_key(&mut self, id: KeyId<'_>, action: &mut dyn FnMut(&mut dyn Key)) {
        action(&mut self.key(id.slot));
    }

    fn keys(&mut self, partition: u16) -> Vec<OwnedKeyId> {
        let listed =
            self.keys.iter().filter(|(_, key)| !key.records.is_empty() || !key.elements.is_empty());
        listed
            .filter(|(slot, _)| partition_of(**slot) == partition)
            .map(|(slot, _)| key_id(*slot).into())
            .collect()
    }

    /// The only edit appends `commands` to a string.
    fn run(&mut self, id: KeyId<'_>, commands: &[u8]) -> bool {
        let mut key = self.key(id.slot);
        let name = Tag::String.name();
        let value = [&key.get(&name).unwrap_or_default(), commands].concat();
        key.set(&name, Some(&value));
        true
    }

    fn deliver(&mut self, _body: &[u8]) {}

    fn report_conflicts(&mut self, _id: KeyId<'_>, count: u64) {
        self.conflicts += count;
    }
}

#[derive(Debug)]
struct DiskCopy(Vec<u8>);

impl Spooled for DiskCopy {
    fn read(&self) -> Option<Vec<u8>> {
        Some(self.0.clone())
    }
}

impl Spool for MemoryStore {
    fn write(&mut self, bytes: &[u8]) -> Option<Arc<dyn Spooled>> {
        Some(Arc::new(DiskCopy(bytes.to_vec())))
    }
}

impl Store for MemoryStore {
    fn lock<T>(
        &mut self,
        slots: &[u16],
        _access: Access,
        _edits: &[(u32, &[u8])],
        action: impl FnOnce(&mut dyn Locked) -> T,
    ) -> Result<T, Unavailable> {
        if !slots.is_empty() {
            self.check()?;
        }
        let result = action(self);
        self.commit();
        Ok(result)
    }

    fn update(&mut self, update: &Update) -> Result<(), Unavailable> {
        self.check()?;
        self.journal.update(update);
        Ok(())
    }
}
