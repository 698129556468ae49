//! The data of a simulated primary, with the same rules for keys and their attributes as the keyspace.

use base::random::Random;
use region::message::SlotMarks;
use region::site::Access;
use region::{Key, KeyId, Kind, Marks, Name, SlotMap, Store, Tag, Unavailable};
use std::collections::BTreeMap;

/// The elements of a key.
pub(super) type Elements = BTreeMap<Name, Vec<u8>>;

#[derive(Clone, Debug, Default)]
pub(super) struct StoredKey {
    pub(super) elements: Elements,
    pub(super) records: Elements,
}

/// What a snapshot contains.
#[derive(Clone, Debug, Default)]
pub(super) struct Data {
    pub(super) keys: BTreeMap<KeyId, StoredKey>,
    pub(super) marks: SlotMap<Marks>,
}

#[derive(Debug)]
pub(super) struct MemoryStore {
    pub(super) data: Data,
    pub(super) conflicts: u64,
    /// Makes some accesses fail.
    pub(super) failures: Option<Random>,
}

impl Key for StoredKey {
    fn kind(&self) -> Option<Kind> {
        self.elements.keys().find_map(|name| name.tag().kind())
    }

    fn get(&self, name: &Name) -> Option<Vec<u8>> {
        self.elements.get(name).cloned()
    }

    fn elements(&self) -> Vec<(Name, Vec<u8>)> {
        self.elements.clone().into_iter().collect()
    }

    fn set(&mut self, name: &Name, value: Option<&[u8]>) {
        let Some(value) = value else {
            self.elements.remove(name);
            if name.tag() == Tag::Field {
                self.elements.remove(&Tag::MemberExpiry.with(name.suffix()));
            }
            if self.kind().is_none() {
                self.elements.clear();
            }
            return;
        };
        let fits = match name.tag() {
            Tag::Expiry => self.kind().is_some(),
            Tag::MemberExpiry => self.elements.contains_key(&Tag::Field.with(name.suffix())),
            tag => self.kind().is_none_or(|kind| Some(kind) == tag.kind()),
        };
        if fits {
            self.elements.insert(name.clone(), value.to_vec());
        }
    }

    fn delete(&mut self) {
        self.elements.clear();
    }

    fn record(&self, name: &Name) -> Option<Vec<u8>> {
        self.records.get(name).cloned()
    }

    fn record_names(&self) -> Vec<Name> {
        self.records.keys().cloned().collect()
    }

    fn set_record(&mut self, name: &Name, record: Option<&[u8]>) {
        match record {
            Some(record) => self.records.insert(name.clone(), record.to_vec()),
            None => self.records.remove(name),
        };
    }
}

impl MemoryStore {
    fn check(&mut self) -> Result<(), Unavailable> {
        let fails = self.failures.as_mut().is_some_and(|random| random.one_in(12));
        if fails { Err(Unavailable) } else { Ok(()) }
    }
}

impl Store for MemoryStore {
    const PARTITIONS: u16 = 2;

    fn with_key<T>(
        &mut self,
        id: &KeyId,
        _access: Access,
        action: impl FnOnce(&mut dyn Key) -> T,
    ) -> Result<T, Unavailable> {
        self.check()?;
        Ok(action(self.data.keys.entry(id.clone()).or_default()))
    }

    fn keys(&mut self, partition: u16, includes_values: bool) -> Result<Vec<KeyId>, Unavailable> {
        self.check()?;
        let is_listed = |key: &StoredKey| {
            !key.records.is_empty() || includes_values && !key.elements.is_empty()
        };
        let listed = self.data.keys.iter().filter(|(_, key)| is_listed(key)).map(|(id, _)| id);
        Ok(listed.filter(|id| id.slot % Self::PARTITIONS == partition).cloned().collect())
    }

    fn marks(&mut self) -> Result<SlotMap<Marks>, Unavailable> {
        Ok(self.data.marks.clone())
    }

    fn set_marks(&mut self, marks: &SlotMarks) -> Result<(), Unavailable> {
        self.check()?;
        self.data.marks = self.data.marks.zip(marks, |old, new| new.unwrap_or(*old));
        Ok(())
    }

    fn report_conflicts(&mut self, _id: &KeyId, count: u64) {
        self.conflicts += count;
    }
}
