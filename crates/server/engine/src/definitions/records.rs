//! The records of shared definitions: for each name, the latest content or a tombstone.
//!
//! Of two records for one name, the higher version wins, so joins are commutative, associative and idempotent.
//!
//! ```text
//! state     records, baselines                   map      count, (key, value)*
//! records   map of (source, name) to record      record   version, optional content
//! ```

use super::source::Contents;
use activeactive::codec::{Codec, Malformed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The version of a definition that existed before its source was first compared. Any change wins over it.
const ADOPTED: u64 = 1;
/// The highest version that is accepted. Leaves room for increments.
const VERSION_MAX: u64 = 1 << 62;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Record {
    /// The Unix time of the change in microseconds, or more if the previous version requires it.
    version: u64,
    /// The encoded definition, or `None` if it was deleted.
    content: Option<Vec<u8>>,
}

/// Records by source and name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records(BTreeMap<(String, Vec<u8>), Record>);

/// The digest of each local definition that differed from its record after the last installation, because that had failed.
/// Such a difference is not a local change.
pub type Baseline = BTreeMap<Vec<u8>, u64>;

/// What a node stores about shared definitions.
#[derive(Clone, Debug, Default)]
pub struct DefinitionState {
    /// The records, which are the same on all nodes.
    pub records: Arc<Records>,
    /// The baseline of each source that this node, or its primary, compares with the records.
    pub baselines: BTreeMap<String, Baseline>,
}

fn digest(content: Option<&Vec<u8>>) -> u64 {
    content.map_or(0, |content| values::murmur64(content, 0))
}

impl Record {
    /// At equal versions the longer definition wins, which is the extended one if one extends the other.
    fn rank(&self) -> impl Ord {
        (self.version, self.content.as_ref().map(|content| (content.len(), content)))
    }
}

impl Records {
    /// Returns whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the definition `name` of `source` has a tombstone.
    pub fn is_deleted(&self, source: &str, name: &[u8]) -> bool {
        self.0.get(&(source.into(), name.into())).is_some_and(|record| record.content.is_none())
    }

    /// Returns a hash of the records. O(their size).
    pub fn digest(&self) -> u64 {
        values::murmur64(&self.encode(), 0)
    }

    /// Returns the encoding, unless `digest` is the [digest](Records::digest) in decimal digits.
    pub fn encoded_unless(&self, digest: &[u8]) -> Option<Vec<u8>> {
        (self.digest().to_string().as_bytes() != digest).then(|| self.encode())
    }

    /// Returns the records that win over those in `other`.
    #[must_use]
    pub fn newer_than(&self, other: &Records) -> Records {
        let newer = self.0.iter().filter(|(key, record)| {
            other.0.get(*key).is_none_or(|theirs| record.rank() > theirs.rank())
        });
        Records(newer.map(|(key, record)| (key.clone(), record.clone())).collect())
    }

    /// Adds the records of `other` that win.
    pub fn join(&mut self, other: &Records) {
        let newer = other.newer_than(self);
        self.0.extend(newer.0);
    }

    /// Returns whether `source` has a record.
    pub fn has_source(&self, source: &str) -> bool {
        self.0.keys().any(|(own, _)| own == source)
    }

    /// Returns the definitions of `source` that have not been deleted.
    pub fn contents(&self, source: &str) -> Contents {
        let own = self.0.iter().filter(|((own, _), _)| own == source);
        own.filter_map(|((_, name), record)| Some((name.clone(), record.content.clone()?)))
            .collect()
    }

    /// Replaces a record with one that wins over it, and has at least the version `time_us`.
    pub fn change(&mut self, source: &str, name: &[u8], content: Option<Vec<u8>>, time_us: u64) {
        let key = (source.to_owned(), name.to_vec());
        let next = self.0.get(&key).map_or(ADOPTED, |record| record.version) + 1;
        self.0.insert(key, Record { version: next.max(time_us).min(VERSION_MAX), content });
    }
}

impl DefinitionState {
    /// Parses the RDB field. A damaged one is ignored, so the definitions are adopted again.
    pub(crate) fn from_field(value: &[u8]) -> DefinitionState {
        DefinitionState::decode(value).unwrap_or_default()
    }

    /// Returns the value of the RDB field.
    pub(crate) fn field(&self) -> Vec<u8> {
        self.encode()
    }

    /// Returns whether there is nothing to store.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.baselines.is_empty()
    }

    /// Records the changes that have led to the `local` definitions of `source`, as made at `time_us`. Without a baseline,
    /// the definitions are adopted, and a missing one is not a deletion.
    pub fn record_changes(&mut self, source: &str, local: &Contents, time_us: u64) {
        let records = Arc::make_mut(&mut self.records);
        let Some(baseline) = self.baselines.get(source) else {
            let adopted = local.iter().map(|(name, content)| {
                let record = Record { version: ADOPTED, content: Some(content.clone()) };
                ((source.to_owned(), name.clone()), record)
            });
            return records.join(&Records(adopted.collect()));
        };
        let recorded = records.contents(source);
        for name in differences(local, &recorded) {
            if baseline.get(name) != Some(&digest(local.get(name))) {
                records.change(source, name, local.get(name).cloned(), time_us);
            }
        }
    }

    /// Makes `local` the definitions of `source` against which later changes are detected.
    pub fn set_baseline(&mut self, source: &str, local: &Contents) {
        let recorded = self.records.contents(source);
        let entry = |name: &Vec<u8>| (name.clone(), digest(local.get(name)));
        self.baselines.insert(source.into(), differences(local, &recorded).map(entry).collect());
    }
}

/// Returns the names whose definitions differ, or exist only in one of the two.
pub fn differences<'a>(
    one: &'a Contents,
    other: &'a Contents,
) -> impl Iterator<Item = &'a Vec<u8>> {
    let names: BTreeSet<_> = one.keys().chain(other.keys()).collect();
    names.into_iter().filter(|name| one.get(*name) != other.get(*name))
}

fn put_map<K: Codec, V>(out: &mut Vec<u8>, map: &BTreeMap<K, V>, put: fn(&V, &mut Vec<u8>)) {
    (map.len() as u64).put(out);
    for (key, value) in map {
        key.put(out);
        put(value, out);
    }
}

fn take_map<K: Codec + Ord, V>(
    input: &mut &[u8],
    take: fn(&mut &[u8]) -> Result<V, Malformed>,
) -> Result<BTreeMap<K, V>, Malformed> {
    (0..u64::take(input)?).map(|_| Ok((K::take(input)?, take(input)?))).collect()
}

impl Codec for Records {
    fn put(&self, out: &mut Vec<u8>) {
        put_map(out, &self.0, |record, out| {
            record.version.put(out);
            record.content.put(out);
        });
    }

    fn take(input: &mut &[u8]) -> Result<Records, Malformed> {
        let records = take_map(input, |input| {
            let (version, content) = Codec::take(input)?;
            (version <= VERSION_MAX).then_some(Record { version, content }).ok_or(Malformed)
        });
        records.map(Records)
    }
}

impl Codec for DefinitionState {
    fn put(&self, out: &mut Vec<u8>) {
        self.records.put(out);
        put_map(out, &self.baselines, |baseline, out| put_map(out, baseline, u64::put));
    }

    fn take(input: &mut &[u8]) -> Result<DefinitionState, Malformed> {
        let records = Arc::new(Records::take(input)?);
        let baselines = take_map(input, |input| take_map(input, u64::take))?;
        Ok(DefinitionState { records, baselines })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_installation_is_not_a_local_change() {
        let contents = |content: &str| Contents::from([(b"name".to_vec(), content.into())]);
        let mut state = DefinitionState::default();
        Arc::make_mut(&mut state.records).change("source", b"name", Some(b"remote".into()), 10);
        for local in [Contents::new(), contents("older")] {
            state.set_baseline("source", &local);
            state = DefinitionState::decode(&state.encode()).unwrap();
            state.record_changes("source", &local, 20);
            assert_eq!(state.records.contents("source"), contents("remote"));
        }
        state.record_changes("source", &contents("newer"), 5);
        assert_eq!(state.records.contents("source"), contents("newer"));
    }
}
