//! The data of a simulated primary, with the same rules for keys and their attributes as the keyspace.

use activeactive::backlog::{Spool, Spooled};
use activeactive::element::{Dot, Element};
use activeactive::journal::{Transaction, Update};
use activeactive::key::{Sweep, Verdict};
use activeactive::slot_map::partition_of;
use activeactive::store::{Access, Locked};
use activeactive::{
    Assignment, Journal, Key, KeyId, Kind, Name, OwnedKeyId, Stamp, Store, Tag, Unavailable, Write,
};
use base::random::Random;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The elements of a key.
pub(super) type Elements = BTreeMap<Name, Vec<u8>>;

#[derive(Clone, Debug, Default)]
pub(super) struct StoredKey {
    pub(super) elements: Elements,
    pub(super) records: Elements,
}

/// What a snapshot contains. There is one key per slot.
#[derive(Clone, Debug, Default)]
pub(super) struct Snapshot {
    pub(super) keys: BTreeMap<u16, StoredKey>,
    pub(super) journal: Update,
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
    now_us: u64,
}

fn key_id(slot: u16) -> KeyId<'static> {
    KeyId { slot, db: 0, key: b"key" }
}

impl Key for LockedKey<'_> {
    fn kind(&self) -> Option<Kind> {
        self.stored.elements.keys().find_map(|name| name.tag().kind())
    }

    fn get(&self, name: &Name) -> Option<Vec<u8>> {
        self.stored.elements.get(name).cloned()
    }

    fn elements(&self) -> Vec<(Name, Vec<u8>)> {
        self.stored.elements.clone().into_iter().collect()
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
        self.stored.records.get(name).cloned()
    }

    fn record_names(&self) -> Vec<Name> {
        self.stored.records.keys().cloned().collect()
    }

    fn set_record(&mut self, name: &Name, record: Option<&[u8]>) {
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
        let (id, mut entries) = (key_id(self.slot), std::mem::take(&mut self.transaction.entries));
        activeactive::key::record(self, id, &origin, writes, &mut entries);
        self.transaction.entries = entries;
    }

    fn mark_seen(&mut self, _stamp: Stamp) {}

    fn unread_entries(&self, _group: &Name, _id: &[u8]) -> Vec<Name> {
        Vec::new()
    }

    fn is_document(&self) -> bool {
        false
    }

    fn overlay(&self, _base: &[u8], _other: &[u8], _members: &[&[u8]]) -> Option<Vec<u8>> {
        None
    }
}

impl MemoryStore {
    pub(super) fn key(&mut self, slot: u16) -> LockedKey<'_> {
        let (stored, now_us) = (self.keys.entry(slot).or_default(), self.now_us);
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

    /// Deletes the records that are no longer needed.
    pub(super) fn sweep(&mut self) {
        let (marks, due) = (self.journal.marks(), self.journal.due_partitions());
        for slot in due {
            let mut sweep = Sweep::default();
            let records = self.keys.get(&slot).map(|key| key.records.clone()).unwrap_or_default();
            for (name, record) in records {
                match sweep.examine(name.tag() as u8, &record, marks.get(slot)) {
                    Verdict::Retain => {}
                    Verdict::Replace(record) => self.key(slot).set_record(&name, Some(&record)),
                    Verdict::Delete => self.key(slot).set_record(&name, None),
                    Verdict::Propose => self.key(slot).originate(&[(name, Write::ProposeDigest)]),
                }
            }
            self.journal.finish_sweep(slot, sweep);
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
        let (mut key, name) = (self.key(id.slot), Tag::String.name());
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
