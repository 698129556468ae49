//! Model-based tests for large collections. Regardless of the changes between scan steps, a scan must record the state
//! at its snapshot point, and each member exactly once.

use super::*;
use crate::db_id::DbId;
use crate::keyspace::{ScanProgress, StepOutcome};
use crate::snapshot_scan::{Recorder, SCANS_MAX, Step, Visitor};
use crate::{Db, Entry, ExpiredItem, LockSet, SHARD_COUNT, Shard};
use base::Millis;
use base::random::Random;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::thread;
use structures::{KeyHash, Mover, NewValue, ValueMut, ValueRef};
use values::fragment::{CHUNK_BYTES, CollectionHeader};
use values::{
    Boxed, Collection, Hash, HashLimits, Kind, Object, Set, SetLimits, SortedSet, SortedSetLimits,
};

/// The number of databases used.
const DBS: u32 = 3;
/// The initial number of members of a collection.
const MEMBERS: u32 = 2_000;

/// Maps member names to a value (a number, or the bits of a score) and an expiry.
type Members = BTreeMap<Vec<u8>, (u64, Option<Millis>)>;
/// A type and its members. A string has a single unnamed member.
type Value = (Kind, Arc<Members>);
type Model = BTreeMap<(DbId, Vec<u8>), (Value, Option<Millis>)>;

fn kind_of(entry: &Entry) -> Kind {
    Kind::of_tag(entry.tag()).0
}

/// Returns the contents of an entry.
fn value_of(entry: &Entry) -> Value {
    let mut members = Members::new();
    match entry.value() {
        ValueRef::Int(number) => {
            members.insert(Vec::new(), (number.cast_unsigned(), None));
        }
        ValueRef::Boxed(Object::Text(text)) => {
            for (at, chunk) in text.chunks(CHUNK_BYTES).enumerate() {
                members.insert((at as u64).to_be_bytes().to_vec(), (KeyHash::of(chunk), None));
            }
        }
        ValueRef::Boxed(Object::SortedSet(set)) => {
            let set = set.as_ref();
            set.iter(0..set.len()).for_each(|(member, score)| {
                members.insert(member.to_vec(), (score.to_bits(), None));
            });
            set.expiring().for_each(|(member, at)| {
                members.get_mut(member).expect("a member").1 = Some(at);
            });
        }
        ValueRef::Boxed(Object::Hash(hash)) => hash.as_ref().each(|field, value, at| {
            members.insert(field.to_vec(), (number_of(&value.to_vec()), at));
        }),
        ValueRef::Boxed(Object::Set(set)) => {
            set.as_ref().iter().for_each(|member| {
                members.insert(member.to_vec(), (0, None));
            });
            set.as_ref().expiring().for_each(|(member, at)| {
                members.insert(member.to_vec(), (0, Some(at)));
            });
        }
        other => panic!("{other:?}"),
    }
    (kind_of(entry), Arc::new(members))
}

fn number_of(text: &[u8]) -> u64 {
    std::str::from_utf8(text).expect("a number").parse().expect("a number")
}

/// The recorded entries, and the number of duplicates.
#[derive(Debug, Default)]
struct Recording {
    entries: Model,
    twice: usize,
}

impl Recording {
    fn put(&mut self, db: DbId, entry: &Entry, value: Value) {
        let db_key = (db, entry.key().to_vec());
        self.twice +=
            usize::from(self.entries.insert(db_key, (value, entry.expire_at())).is_some());
    }
}

#[derive(Clone, Debug)]
struct TestRecorder {
    kept: Arc<Mutex<Recording>>,
    begun: Arc<AtomicUsize>,
    /// Bytes that are retained only for records.
    bytes: Arc<AtomicUsize>,
}

impl Default for TestRecorder {
    fn default() -> TestRecorder {
        let kept = Arc::new(Mutex::new(Rank::Spool, Recording::default()));
        TestRecorder { kept, begun: Arc::default(), bytes: Arc::default() }
    }
}

#[derive(Debug)]
struct TestRecord {
    recorder: TestRecorder,
    db_key: (DbId, Vec<u8>),
    outline: CollectionHeader,
    bytes: AtomicUsize,
}

impl Recorder for TestRecorder {
    fn record(&self, db: DbId, entry: &mut Entry, _: Visitor) {
        self.kept.lock().put(db, entry, value_of(entry));
    }

    fn begin(&self, db: DbId, entry: &Entry, outline: CollectionHeader) -> Arc<dyn Record> {
        self.kept.lock().put(db, entry, (outline.kind, Arc::default()));
        self.begun.fetch_add(1, Ordering::Relaxed);
        let db_key = (db, entry.key().to_vec());
        Arc::new(TestRecord { recorder: self.clone(), db_key, outline, bytes: AtomicUsize::new(0) })
    }

    fn is_full(&self) -> bool {
        false
    }
}

impl Record for TestRecord {
    fn push(&self, fragment: Fragment<'_>) {
        let number;
        let (name, kept) = match fragment {
            Fragment::Chunk(at, chunk) => {
                self.bytes.fetch_add(chunk.len(), Ordering::Relaxed);
                number = (at as u64).to_be_bytes();
                (&number[..], (KeyHash::of(chunk), None))
            }
            Fragment::Scored(member, score, at) => (member, (score.to_bits(), at)),
            Fragment::Field(field, value, at) => {
                assert!(at.is_none_or(|at| self.outline.soonest.is_some_and(|least| least <= at)));
                (field, (number_of(value), at))
            }
            Fragment::Member(member, at) => (member, (0, at)),
        };
        let mut all = self.recorder.kept.lock();
        let ((_, members), _) = all.entries.get_mut(&self.db_key).expect("the record was started");
        let members = Arc::get_mut(members).expect("there is no other owner");
        let is_twice = members.insert(name.to_vec(), kept).is_some();
        all.twice += usize::from(is_twice);
    }

    fn retain(&self, bytes: usize) {
        self.recorder.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn release(&self, bytes: usize) {
        self.recorder.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn drain(&self, _: &mut dyn FnMut(&[u8]) -> std::io::Result<()>) -> std::io::Result<()> {
        Ok(())
    }

    fn db(&self) -> DbId {
        self.db_key.0
    }

    fn is_complete(&self) -> bool {
        let is_text = self.outline.kind == Kind::String;
        let members = self.recorder.kept.lock().entries[&self.db_key].0.1.len();
        let len = if is_text { self.bytes.load(Ordering::Relaxed) } else { members };
        len == self.outline.len
    }
}

/// A running scan and its expected result.
struct ActiveScan {
    scan: Arc<SnapshotScan>,
    reached: ScanProgress,
    recorder: TestRecorder,
    expected: Model,
}

struct World {
    keyspace: Keyspace,
    model: Model,
    random: Random,
    now: Millis,
    active: Vec<ActiveScan>,
    /// Values whose deallocation is deferred.
    limbo: Vec<Object>,
    finished: usize,
    begun: usize,
}

impl World {
    fn new(seed: u64) -> World {
        World {
            keyspace: Keyspace::new(2),
            model: Model::new(),
            random: Random::from_seed(seed),
            now: Millis(1_000),
            active: Vec::new(),
            limbo: Vec::new(),
            finished: 0,
            begun: 0,
        }
    }

    fn below(&mut self, bound: u64) -> u32 {
        u32::try_from(self.random.below(bound)).expect("small")
    }

    /// Returns a random key. Half of the keys share a shard.
    fn key(&mut self) -> Vec<u8> {
        let number = self.below(8);
        if number < 4 { format!("{{tag}}{number}") } else { format!("key{number}") }.into_bytes()
    }

    /// Returns a random database and key, usually one that exists.
    fn db_key(&mut self) -> (DbId, Vec<u8>) {
        if !self.model.is_empty() && !self.random.one_in(5) {
            let at = self.below(self.model.len() as u64) as usize;
            return self.model.keys().nth(at).expect("the index is in range").clone();
        }
        (DbId::client(self.below(DBS.into())), self.key())
    }

    fn shard(&self, key: &[u8]) -> base::lock::MutexGuard<'_, Shard> {
        self.keyspace.lock(Keyspace::shard_of(key))
    }

    fn expiry(&mut self, one_in: u64) -> Option<Millis> {
        let span = u64::from(self.below(3_000));
        self.random.one_in(one_in).then(|| self.now + Millis(span + 1))
    }

    /// Creates a random entry: an integer, or a collection that is large or nearly large.
    fn entry(&mut self, key: &[u8]) -> Entry {
        let what = self.below(11);
        let number = self.below(1 << 20);
        let at = self.expiry(8);
        let count = if self.random.one_in(8) { 150 } else { MEMBERS };
        let name = |number: u32| format!("member:{number:06}").into_bytes();
        let (kind, object) = match what {
            0 => return Entry::new(key, NewValue::Int(number.into()), at),
            1 => {
                let text = vec![b'a'; 200_000 + 100 * (number % 1_000) as usize];
                (Kind::String, Object::Text(text.into()))
            }
            2 | 3 => {
                let mut set = SortedSet::default();
                for number in 0..count {
                    set.insert(&name(number), f64::from(number % 97), SortedSetLimits::default());
                    if let Some(at) = self.expiry(20).filter(|_| what > 2) {
                        set.set_expire_at(&name(number), Some(at));
                    }
                }
                (Kind::SortedSet, set.into_object())
            }
            4..7 => {
                let mut set = Set::default();
                // A set member takes about 33% of the memory of a member of the other types.
                for number in 0..3 * count {
                    set.add(&name(number), SetLimits::default());
                    if let Some(at) = self.expiry(20).filter(|_| what > 5) {
                        set.set_expire_at(&name(number), Some(at));
                    }
                }
                let form = set.packed().map_or(0, |(form, _)| form);
                let mut entry = Entry::new(key, NewValue::Boxed(set.into_object()), at);
                entry.set_tag(Kind::Set.tag(form));
                return entry;
            }
            _ => {
                let mut hash = Hash::default();
                for number in 0..count {
                    let at = if what > 8 { self.expiry(20) } else { None };
                    let value = (u64::from(number) + 1_000_000).to_string();
                    hash.set(
                        &name(number),
                        value.as_bytes(),
                        at,
                        HashLimits { entries: 4, value: 64 },
                    );
                }
                (Kind::Hash, hash.into_object())
            }
        };
        let mut entry = Entry::new(key, NewValue::Boxed(object), at);
        entry.set_tag(kind.tag(0));
        entry
    }

    /// Inserts `entry`, as SET, RESTORE and RENAME do.
    fn put(&mut self, db: DbId, entry: Entry) {
        let key = entry.key().to_vec();
        let value = value_of(&entry);
        let at = entry.expire_at();
        let old = self.shard(&key).insert(db, Keyspace::hash(&key), entry);
        let had = self.model.insert((db, key), (value, at));
        assert_eq!(old.is_some(), had.is_some());
        self.free(old);
    }

    /// Frees a value immediately or defers it.
    fn free(&mut self, entry: Option<Entry>) {
        if let Some(mut entry) = entry
            && self.random.one_in(2)
        {
            self.limbo.extend(entry.take_boxed().map(|boxed| *boxed));
        }
    }

    fn write(&mut self) {
        let (db, key) = self.db_key();
        let hash = Keyspace::hash(&key);
        match self.below(60) {
            0..9 => {
                let entry = self.entry(&key);
                self.put(db, entry);
            }
            9 => {
                let old = self.shard(&key).remove(db, hash, &key);
                assert_eq!(old.is_some(), self.model.remove(&(db, key)).is_some());
                self.free(old);
            }
            10..13 => self.rename(db, &key),
            13 => self.copy(db, &key),
            14 => self.convert(db, &key),
            15 => {
                let at = self.expiry(4);
                if self.shard(&key).set_expire_at(db, hash, &key, at) {
                    self.model.get_mut(&(db, key)).expect("exists in the value and the model").1 =
                        at;
                }
            }
            16 => self.relocate(db, &key),
            _ => {
                for _ in 0..20 {
                    self.edit(db, &key);
                }
            }
        }
    }

    /// Defragments a shard. Large values are relocated incrementally.
    fn relocate(&mut self, db: DbId, key: &[u8]) {
        let mut mover = Mover::of_all();
        let mut left = Vec::new();
        let mut cursor = 0;
        let mut looked = 0;
        let mut shard = self.shard(key);
        let keys = shard.db(db).map_or(0, Db::len);
        loop {
            let found = |was_moved: bool| {
                assert!(was_moved);
                looked += 1;
            };
            cursor = shard.relocate_some(db, cursor, 300, &mut mover, &mut left, found);
            if cursor == 0 {
                break;
            }
        }
        assert_eq!(looked, keys);
        for mut value in left {
            let hash = Keyspace::hash(&value.key);
            while shard.relocate_more(hash, &mut value, 300, &mut mover) {}
        }
    }

    /// Simulates RENAME or MOVE.
    fn rename(&mut self, db: DbId, key: &[u8]) {
        let (to_db, to) = self.db_key();
        let taken = self.shard(key).remove(db, Keyspace::hash(key), key);
        let Some(entry) = taken else { return };
        self.model.remove(&(db, key.to_vec()));
        if self.random.one_in(2) {
            self.put(to_db, entry.renamed(&to));
        } else {
            self.put(to_db, entry);
        }
    }

    fn copy(&mut self, db: DbId, key: &[u8]) {
        let to_db = DbId::client(self.below(DBS.into()));
        let to = self.key();
        let shard = self.shard(key);
        let Some(entry) = shard.find_raw(db, Keyspace::hash(key), key) else { return };
        let value = match entry.value() {
            ValueRef::Int(number) => NewValue::Int(number),
            ValueRef::Boxed(object) => NewValue::Boxed(object.clone()),
            ValueRef::Bytes(_) => panic!("the test inserts no inline bytes"),
        };
        let mut copy = Entry::new(&to, value, entry.expire_at());
        copy.set_tag(entry.tag());
        drop(shard);
        self.put(to_db, copy);
    }

    /// Overwrites a value with one of another type.
    fn convert(&mut self, db: DbId, key: &[u8]) {
        let number = self.below(1 << 20);
        let mut shard = self.keyspace.lock(Keyspace::shard_of(key));
        if let Some(mut change) = shard.change(db, Keyspace::hash(key), key) {
            change.set_tagged(Kind::String.tag(0), NewValue::Int(number.into()));
            let value = value_of(change.entry());
            self.model.get_mut(&(db, key.to_vec())).expect("exists in the value and the model").0 =
                value;
        }
    }

    /// Modifies one or a few members.
    fn edit(&mut self, db: DbId, key: &[u8]) {
        let name = format!("member:{:06}", self.below(u64::from(MEMBERS) + 200)).into_bytes();
        let what = self.below(6);
        let number = self.below(1 << 10);
        let at = self.expiry(3);
        let ranks = self.below(u64::from(MEMBERS)) as usize;
        let mut shard = self.keyspace.lock(Keyspace::shard_of(key));
        let Some(mut change) = shard.change(db, Keyspace::hash(key), key) else { return };
        let ((_, members), _) =
            self.model.get_mut(&(db, key.to_vec())).expect("exists in the value and the model");
        match change.value_mut() {
            ValueMut::Boxed(Object::SortedSet(set)) => {
                let score = f64::from(number) - 500.0;
                edit_sorted_set(set, Arc::make_mut(members), what, name, score, at, ranks);
            }
            ValueMut::Boxed(Object::Text(text)) => {
                let from = number as usize * 150;
                let len = text.len();
                let (start, end) = if what < 4 { (from, from + 9_000) } else { (len, len + 300) };
                let bytes = text.change(start..end);
                bytes.resize(len.max(end), 0);
                bytes[start..end].fill(u8::try_from(number % 251).expect("small"));
                *members = value_of(change.entry()).1;
            }
            ValueMut::Boxed(Object::Hash(hash)) => match what {
                0..3 => {
                    let text = number.to_string();
                    hash.set(&name, text.as_bytes(), at, HashLimits { entries: 4, value: 64 });
                    Arc::make_mut(members).insert(name, (number.into(), at));
                }
                3 | 4 => {
                    hash.remove(&name);
                    Arc::make_mut(members).remove(&name);
                }
                _ => {
                    if hash.set_expire_at(&name, at) {
                        Arc::make_mut(members)
                            .get_mut(&name)
                            .expect("exists in the value and the model")
                            .1 = at;
                    }
                }
            },
            ValueMut::Boxed(Object::Set(set)) => {
                edit_set(set, Arc::make_mut(members), what, name, at);
            }
            _ => return,
        }
        let is_empty = members.is_empty();
        drop(change);
        if is_empty {
            shard.remove(db, Keyspace::hash(key), key);
            self.model.remove(&(db, key.to_vec()));
        }
    }

    /// Makes several changes under an undo log, as a script does, and commits them or rolls them back.
    fn speculate(&mut self) {
        let before = self.model.clone();
        self.keyspace.each_shard(|_, shard| shard.start_undo_log());
        for _ in 0..=self.below(12) {
            self.write();
        }
        let commits = self.random.one_in(2);
        let mut dropped = Vec::new();
        self.keyspace.each_shard(|_, shard| {
            if commits {
                shard.commit(|entry| dropped.push(entry));
            } else {
                shard.roll_back(|entry| dropped.push(entry));
            }
        });
        for entry in dropped {
            self.free(Some(entry));
        }
        if !commits {
            self.model = before;
        }
    }

    fn flush_or_swap(&mut self) {
        let one = DbId::client(self.below(DBS.into()));
        let other = DbId::client(self.below(DBS.into()));
        match self.below(3) {
            0 => {
                self.keyspace.each_shard(|_, shard| drop(shard.clear(one)));
                self.model.retain(|(db, _), _| *db != one);
            }
            1 if one != other => {
                self.keyspace.each_shard(|_, shard| shard.swap(one, other, Millis(0)));
                let swapped = |db| match db {
                    db if db == one => other,
                    db if db == other => one,
                    db => db,
                };
                let old = std::mem::take(&mut self.model);
                self.model = old.into_iter().map(|((db, k), v)| ((swapped(db), k), v)).collect();
            }
            _ => self.replace(one),
        }
    }

    /// Replaces a database with a loaded dataset.
    fn replace(&mut self, db: DbId) {
        self.model.retain(|(number, _), _| *number != db);
        let mut loaded: Vec<Shard> = (0..SHARD_COUNT).map(|_| Shard::default()).collect();
        let key = self.key();
        let entry = self.entry(&key);
        self.model.insert((db, key.clone()), (value_of(&entry), entry.expire_at()));
        loaded[usize::from(Keyspace::shard_of(&key))].insert(db, Keyspace::hash(&key), entry);
        self.keyspace.each_shard(|index, shard| {
            let fresh = loaded[usize::from(index)].clear(db).unwrap_or_default();
            drop(shard.replace(db, fresh, Millis(0)));
        });
    }

    /// Advances the clock and removes expired items from one database of one shard.
    fn expire(&mut self) {
        self.now = self.now + Millis(self.random.below(15));
        let (db, key) = self.db_key();
        let now = self.now;
        let mut shard = self.keyspace.lock(Keyspace::shard_of(&key));
        let model = &mut self.model;
        let mut has_more = true;
        while has_more {
            has_more = shard.drain_expired(db, now, |ended| match ended {
                ExpiredItem::Key(entry) => {
                    let (_, at) = model
                        .remove(&(db, entry.key().to_vec()))
                        .expect("exists in the value and the model");
                    assert!(at.is_some_and(|at| at <= now));
                }
                ExpiredItem::ColdHash(_) => panic!("no value is on disk"),
                ExpiredItem::Fields { key, fields, emptied, .. } => {
                    let db_key = (db, key.to_vec());
                    let ((_, members), _) =
                        model.get_mut(&db_key).expect("exists in the value and the model");
                    for field in fields {
                        Arc::make_mut(members)
                            .remove(field)
                            .expect("exists in the value and the model");
                    }
                    assert_eq!(emptied, members.is_empty());
                    if emptied {
                        model.remove(&db_key);
                    }
                }
            });
        }
    }

    fn start_scan(&mut self) {
        let recorder = TestRecorder::default();
        let exclusive = self.keyspace.global_lock.exclusive();
        let made = self.keyspace.start_scan(&exclusive, Box::new(recorder.clone()));
        assert_eq!(made.is_some(), self.active.len() < SCANS_MAX);
        let Some(scan) = made else { return };
        let reached = ScanProgress::default();
        let expected = self.model.clone();
        self.active.push(ActiveScan { scan, reached, recorder, expected });
    }

    fn run_scan(&mut self, steps: u32) {
        if self.active.is_empty() {
            return;
        }
        let at = self.below(self.active.len() as u64) as usize;
        let keyspace = &self.keyspace;
        let active = &mut self.active[at];
        let proceed = (0..steps).all(|_| {
            let step = keyspace.scan_step(&active.scan, &mut active.reached);
            if let Some(StepOutcome::Fragments(collection_scan, Visit::Last)) = &step {
                assert!(collection_scan.record().is_complete());
            }
            step.is_some()
        });
        if proceed {
            return;
        }
        let active = self.active.swap_remove(at);
        assert_eq!(
            active.recorder.bytes.load(Ordering::Relaxed),
            0,
            "memory is retained without a scan"
        );
        if !active.scan.is_aborted() {
            let kept = active.recorder.kept.lock();
            assert_eq!(kept.twice, 0, "an item was recorded twice");
            compare(&kept.entries, &active.expected);
            self.finished += 1;
            self.begun += active.recorder.begun.load(Ordering::Relaxed);
        }
    }

    fn step(&mut self) {
        match self.below(200) {
            0..2 => self.start_scan(),
            2 if self.random.one_in(2) => self.flush_or_swap(),
            3 if !self.active.is_empty() && self.random.one_in(8) => self.active[0].scan.abort(),
            4..12 => self.limbo.clear(),
            12..40 => {
                let steps = 1 + self.below(40);
                self.run_scan(steps);
            }
            40..90 => self.run_scan(1),
            90..110 => self.expire(),
            110..120 => self.speculate(),
            _ => self.write(),
        }
    }

    fn check(&self) {
        let mut found = Model::new();
        self.keyspace.each_shard(|_, shard| {
            for (number, db) in shard.all_dbs() {
                for entry in &db.table {
                    let value = (value_of(entry), entry.expire_at());
                    found.insert((number, entry.key().into()), value);
                }
            }
        });
        compare(&found, &self.model);
    }
}

/// Modifies one member of a sorted set, or a range of ranks.
fn edit_sorted_set(
    set: &mut SortedSet,
    members: &mut Members,
    what: u32,
    name: Vec<u8>,
    score: f64,
    at: Option<Millis>,
    rank: usize,
) {
    match what {
        0..3 => {
            set.insert(&name, score, SortedSetLimits::default());
            members.entry(name).or_insert((0, None)).0 = score.to_bits();
        }
        3 => {
            set.remove(&name);
            members.remove(&name);
        }
        4 => {
            if set.set_expire_at(&name, at) {
                members.get_mut(&name).expect("exists in the value and the model").1 = at;
            }
        }
        _ => {
            let ranks = rank..rank + 5;
            for (member, _) in set.as_ref().iter(ranks.clone()) {
                members.remove(&member.to_vec());
            }
            set.remove_ranks(ranks);
        }
    }
}

/// Modifies one member of a set.
fn edit_set(set: &mut Set, members: &mut Members, what: u32, name: Vec<u8>, at: Option<Millis>) {
    match what {
        0 | 1 => {
            if set.add(&name, SetLimits::default()) {
                members.insert(name, (0, None));
            }
        }
        2..5 => {
            set.remove(&name);
            members.remove(&name);
        }
        _ => {
            if set.set_expire_at(&name, at) {
                members.get_mut(&name).expect("exists in the value and the model").1 = at;
            }
        }
    }
}

#[track_caller]
fn compare(found: &Model, expected: &Model) {
    let places: Vec<_> = found.keys().collect();
    assert_eq!(places, expected.keys().collect::<Vec<_>>());
    for (db_key, value) in expected {
        assert!(&found[db_key] == value, "{db_key:?} differs");
    }
}

#[test]
fn scans_record_large_collections_at_the_snapshot_point() {
    let mut finished = 0;
    let mut begun = 0;
    for seed in 0..6 {
        let mut world = World::new(seed);
        for _ in 0..12 {
            let db = DbId::client(world.below(DBS.into()));
            let key = world.key();
            let entry = world.entry(&key);
            world.put(db, entry);
        }
        for step in 0..900 {
            world.step();
            if step % 300 == 299 {
                world.check();
            }
        }
        while !world.active.is_empty() {
            world.run_scan(500);
            world.limbo.clear();
        }
        world.check();
        (finished, begun) = (finished + world.finished, begun + world.begun);
        // No sink remains attached, so later changes have no overhead.
        world.keyspace.each_shard(|_, shard| {
            for (_, db) in shard.all_dbs() {
                for entry in &db.table {
                    let ValueRef::Boxed(object) = entry.value() else { continue };
                    assert!(object.fragmented().is_none_or(|one| one.sinks().is_empty()));
                }
            }
        });
    }
    assert!(finished > 15 && begun > 50, "{finished} scans completed, {begun} collections");
}

/// A deleted value counts as retained, once across all scans, until the last scan has saved it.
#[test]
fn memory_retained_only_for_scans_is_counted() {
    for kind in [Kind::String, Kind::Set, Kind::SortedSet, Kind::Hash] {
        let keyspace = Keyspace::new(1);
        let mut world = World::new(1);
        let mut large_one = || loop {
            let entry = world.entry(b"k");
            if let ValueRef::Boxed(object) = entry.value()
                && object.is_large()
                && kind_of(&entry) == kind
            {
                break (object.heap_bytes(), entry);
            }
        };
        let (heap_bytes, entry) = large_one();
        let shard = Keyspace::shard_of(b"k");
        keyspace.lock(shard).insert(DbId::ZERO, Keyspace::hash(b"k"), entry);
        let keeps = [TestRecorder::default(), TestRecorder::default()];
        let scans = keeps.clone().map(|recorder| {
            keyspace
                .start_scan(&keyspace.global_lock.exclusive(), Box::new(recorder))
                .expect("two scans may run at once")
        });
        let kept = || keeps.each_ref().map(|recorder| recorder.bytes.load(Ordering::Relaxed));
        drop(keyspace.lock(shard).remove(DbId::ZERO, Keyspace::hash(b"k"), b"k"));
        let [one, other] = kept();
        let exact = heap_bytes - (heap_bytes / 50)..=heap_bytes + (heap_bytes / 50);
        assert!(one == other && exact.contains(&(one + other)), "{kind:?}: {one} of {heap_bytes}");
        assert!(keyspace.run_scan(&scans[0], |_| true));
        assert_eq!(kept(), [0, other]);
        scans[1].abort();
        assert!(!keyspace.run_scan(&scans[1], |_| true));
        assert_eq!(kept(), [0, 0]);
    }
}

const KEYS: [&[u8]; 2] = [b"one", b"other"];

/// Transfers part of a score between two members of the sorted set, or renames the set.
fn shift(keyspace: &Keyspace, random: &mut Random) {
    let mut shards = KEYS.map(Keyspace::shard_of).into_iter().collect();
    let Some(mut locks) = LockSet::keys(keyspace, &mut shards) else { return };
    let hashes = KEYS.map(Keyspace::hash);
    let mut shard = |at: usize, act: &mut dyn FnMut(&mut Shard) -> bool| {
        act(locks.shard(Keyspace::shard_of(KEYS[at])).expect("locked"))
    };
    let is_first = shard(0, &mut |shard| shard.find_raw(DbId::ZERO, hashes[0], KEYS[0]).is_some());
    let (from, to) = if is_first { (0, 1) } else { (1, 0) };
    if random.one_in(8) {
        let mut taken = None;
        shard(from, &mut |shard| {
            taken = shard.remove(DbId::ZERO, hashes[from], KEYS[from]);
            taken.is_some()
        });
        let mut moved = taken.map(|entry| entry.renamed(KEYS[to]));
        shard(to, &mut |shard| {
            shard.insert(DbId::ZERO, hashes[to], moved.take().expect("the item existed")).is_some()
        });
        return;
    }
    shard(from, &mut |shard| {
        let mut change =
            shard.change(DbId::ZERO, hashes[from], KEYS[from]).expect("the item exists");
        let ValueMut::Boxed(Object::SortedSet(set)) = change.value_mut() else {
            panic!("a sorted set")
        };
        for by in [-1.0, 1.0] {
            let member = account(u32::try_from(random.below(MEMBERS.into())).expect("small"));
            let score = set.as_ref().score(&member).expect("an account");
            set.insert(&member, score + by, SortedSetLimits::default());
        }
        true
    });
}

fn account(number: u32) -> Vec<u8> {
    format!("account:{number:06}").into_bytes()
}

/// Two writer threads transfer scores between the members of a sorted set and rename it while scans start repeatedly.
/// Every scan must see the same total.
#[test]
fn scans_of_a_renamed_collection_are_consistent_across_threads() {
    let keyspace = Keyspace::new(4);
    let mut set = SortedSet::default();
    for number in 0..MEMBERS {
        set.insert(&account(number), 100.0, SortedSetLimits::default());
    }
    let mut entry = Entry::new(KEYS[0], NewValue::Boxed(set.into_object()), None);
    entry.set_tag(Kind::SortedSet.tag(0));
    keyspace.lock(Keyspace::shard_of(KEYS[0])).insert(DbId::ZERO, Keyspace::hash(KEYS[0]), entry);
    let stop = AtomicBool::new(false);
    let writer = |seed| {
        let reader_slot = keyspace.global_lock.reader_slot().expect("a reader slot");
        let mut random = Random::from_seed(seed);
        while !stop.load(Ordering::Acquire) {
            reader_slot.enter();
            shift(&keyspace, &mut random);
            reader_slot.leave();
        }
    };
    let walker = || {
        for _ in 0..5 {
            let recorder = TestRecorder::default();
            let exclusive = keyspace.global_lock.exclusive();
            let scan = keyspace
                .start_scan(&exclusive, Box::new(recorder.clone()))
                .expect("two scans may run at once");
            drop(exclusive);
            let mut ended = 0;
            assert!(keyspace.run_scan(&scan, |step| {
                if let Step::LastFragments(record) = step {
                    assert!(record.is_complete());
                    ended += 1;
                }
                true
            }));
            let kept = recorder.kept.lock();
            assert_eq!((kept.twice, kept.entries.len(), ended), (0, 1, 1));
            let ((_, members), _) = kept.entries.values().next().expect("one");
            let total: f64 = members.values().map(|(bits, _)| f64::from_bits(*bits)).sum();
            assert!((total - f64::from(MEMBERS) * 100.0).abs() < 0.5, "{total}");
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| writer(1));
        scope.spawn(|| writer(2));
        let other = scope.spawn(walker);
        walker();
        other.join().expect("the other scan thread");
        stop.store(true, Ordering::Release);
    });
}
