//! Model-based tests of the keyspace: snapshot scans, counters and the bound on the next expiry.

use super::*;
use crate::db_id::DbId;
use crate::{Db, Entry, ExpiredItem, LockSet, Record, Visitor, WatchFlag};
use base::Millis;
use base::random::Random;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::thread;
use structures::{NewValue, ValueRef};
use values::fragment::CollectionHeader;

/// The number of databases used.
const DBS: u32 = 3;

type Model = BTreeMap<(DbId, Vec<u8>), (i64, Option<Millis>)>;

/// The recorded entries, and the number of duplicates.
#[derive(Default)]
struct Recording {
    entries: Model,
    twice: usize,
}

#[derive(Clone, Default)]
struct TestRecorder(Arc<std::sync::OnceLock<Mutex<Recording>>>);

impl TestRecorder {
    fn kept(&self) -> MutexGuard<'_, Recording> {
        self.0.get_or_init(|| Mutex::new(Rank::SnapshotScan, Recording::default())).lock()
    }
}

impl Recorder for TestRecorder {
    fn record(&self, db: DbId, entry: &mut Entry, _: Visitor) {
        let ValueRef::Int(value) = entry.value() else { panic!("the test inserts only integers") };
        let mut kept = self.kept();
        let old = kept.entries.insert((db, entry.key().into()), (value, entry.expire_at()));
        kept.twice += usize::from(old.is_some());
    }

    fn begin(&self, _: DbId, entry: &Entry, _: CollectionHeader) -> Arc<dyn Record> {
        panic!("{entry:?} is not an integer");
    }

    fn is_full(&self) -> bool {
        false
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
    finished: usize,
}

impl World {
    fn new(seed: u64) -> World {
        World {
            keyspace: Keyspace::new(2),
            model: Model::new(),
            random: Random::from_seed(seed),
            now: Millis(1_000),
            active: Vec::new(),

            finished: 0,
        }
    }

    fn below(&mut self, bound: u64) -> u32 {
        u32::try_from(self.random.below(bound)).expect("small")
    }

    /// Returns a random key. Half of the keys share a shard, so that its table grows, shrinks and takes several steps
    /// to scan.
    fn key(&mut self) -> Vec<u8> {
        let number = self.below(400);
        if number < 200 { format!("{{tag}}{number}") } else { format!("key{number}") }.into_bytes()
    }

    fn expiry(&mut self) -> Option<Millis> {
        let span = u64::from(self.below(2_000));
        self.random.one_in(2).then(|| self.now + Millis(span + 1))
    }

    fn put(&mut self, db: DbId, key: &[u8], value: i64, at: Option<Millis>) {
        let entry = Entry::new(key, NewValue::Int(value), at);
        let old =
            self.keyspace.lock(Keyspace::shard_of(key)).insert(db, Keyspace::hash(key), entry);
        assert_eq!(old.is_some(), self.model.insert((db, key.to_vec()), (value, at)).is_some());
    }

    fn write(&mut self) {
        let db = DbId::client(self.below(DBS.into()));
        let key = self.key();
        let value = i64::from(self.below(1 << 30));
        let hash = Keyspace::hash(&key);
        let index = Keyspace::shard_of(&key);
        let db_key = (db, key.clone());
        match self.below(8) {
            0..3 => {
                let at = self.expiry();
                self.put(db, &key, value, at);
            }
            3 => {
                let mut shard = self.keyspace.lock(index);
                if let Some(mut change) = shard.change(db, hash, &key) {
                    change.set_value(NewValue::Int(value));
                    self.model.get_mut(&db_key).expect("exists in the keyspace and the model").0 =
                        value;
                }
            }
            4 => {
                let removed = self.keyspace.lock(index).remove(db, hash, &key);
                assert_eq!(removed.is_some(), self.model.remove(&db_key).is_some());
            }
            5 => {
                let at = self.expiry();
                let found = self.keyspace.lock(index).set_expire_at(db, hash, &key, at);
                let entry = self.model.get_mut(&db_key);
                assert_eq!(found, entry.is_some());
                if let Some(entry) = entry {
                    entry.1 = at;
                }
            }
            _ => self.rename(db, &key),
        }
    }

    fn rename(&mut self, db: DbId, key: &[u8]) {
        let to_db = DbId::client(self.below(DBS.into()));
        let to = self.key();
        let taken =
            self.keyspace.lock(Keyspace::shard_of(key)).remove(db, Keyspace::hash(key), key);
        let Some(entry) = taken else { return };
        let shard = Keyspace::shard_of(&to);
        self.keyspace.lock(shard).insert(to_db, Keyspace::hash(&to), entry.renamed(&to));
        let entry =
            self.model.remove(&(db, key.to_vec())).expect("exists in the keyspace and the model");
        self.model.insert((to_db, to), entry);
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
                let swapped = |db| {
                    if db == one {
                        other
                    } else if db == other {
                        one
                    } else {
                        db
                    }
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
        for _ in 0..20 {
            let key = self.key();
            let at = self.expiry();
            let shard = &mut loaded[usize::from(Keyspace::shard_of(&key))];
            shard.insert(db, Keyspace::hash(&key), Entry::new(&key, NewValue::Int(7), at));
            self.model.insert((db, key), (7, at));
        }
        self.keyspace.each_shard(|index, shard| {
            shard.replace(db, loaded[usize::from(index)].clear(db).unwrap_or_default(), Millis(0));
        });
    }

    /// Runs one step of active expiry.
    fn expire(&mut self) {
        self.now = self.now + Millis(self.random.below(20));
        let shard = Keyspace::shard_of(&self.key());
        let db = DbId::client(self.below(DBS.into()));
        let model = &mut self.model;
        let now = self.now;
        let mut shard = self.keyspace.lock(shard);
        let has_more = shard.drain_expired(db, now, |ended| {
            let ExpiredItem::Key(entry) = ended else { panic!("{ended:?}") };
            let (_, at) = model
                .remove(&(db, entry.key().to_vec()))
                .expect("exists in the keyspace and the model");
            assert!(at.is_some_and(|at| at <= now));
        });
        let soonest =
            shard.db(db).and_then(|db| db.table.iter().filter_map(Entry::expire_at).min());
        assert!(soonest.is_none_or(|at| shard.next_expiry() <= at && (has_more || at > now)));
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
        let proceed = |active: &mut ActiveScan| {
            (0..steps).all(|_| self.keyspace.scan_step(&active.scan, &mut active.reached).is_some())
        };
        if proceed(&mut self.active[at]) {
            return;
        }
        let active = self.active.swap_remove(at);
        if !active.scan.is_aborted() {
            let kept = active.recorder.kept();
            assert_eq!(kept.twice, 0, "an entry was recorded twice");
            assert_eq!(kept.entries, active.expected);
            self.finished += 1;
        }
    }

    /// Checks the counters and bounds, which must hold at all times.
    fn check(&self) {
        let mut found = Model::new();
        let now = self.now;
        self.keyspace.each_shard(|_, shard| {
            for (number, db) in shard.all_dbs() {
                assert_eq!(db.len(), db.iter().count());
                let volatile = db.iter().filter(|entry| entry.expire_at().is_some()).count();
                assert_eq!(db.volatile(), volatile);
                let expired = db.iter().any(|e| e.expire_at().is_some_and(|at| at <= now));
                assert!(!expired || db.may_have_expired(now), "an expiry was forgotten");
                for entry in &db.table {
                    let ValueRef::Int(value) = entry.value() else { panic!("an integer") };
                    found.insert((number, entry.key().into()), (value, entry.expire_at()));
                }
            }
        });
        assert_eq!(found, self.model);
    }

    fn step(&mut self) {
        match self.below(1_000) {
            0..3 => self.start_scan(),
            3..6 => self.flush_or_swap(),
            6 if !self.active.is_empty() => self.active[0].scan.abort(),
            6..300 => {
                let steps = 1 + self.below(60);
                self.run_scan(steps);
            }
            300..500 => self.expire(),
            _ => self.write(),
        }
    }
}

#[test]
fn scans_record_the_snapshot_point_despite_later_changes() {
    for seed in 0..8 {
        let mut world = World::new(seed);
        for step in 0..6_000 {
            world.step();
            if step % 500 == 0 {
                world.check();
            }
        }
        while !world.active.is_empty() {
            world.run_scan(100);
        }
        world.check();
        assert!(world.finished > 5, "seed {seed}: {} scans completed", world.finished);
        assert_eq!(world.keyspace.scans(), 0);
        world.keyspace.each_shard(|_, shard| assert!(!shard.has_scans()));
    }
}

#[test]
fn entries_saved_ahead_of_a_scan_are_counted() {
    let keyspace = Keyspace::new(1);
    let put = |key: &[u8]| {
        let mut shard = keyspace.lock(Keyspace::shard_of(key));
        shard.insert(DbId::ZERO, Keyspace::hash(key), Entry::new(key, NewValue::Int(7), None));
    };
    put(b"changed");
    put(b"left");
    let scan = keyspace
        .start_scan(&keyspace.global_lock.exclusive(), Box::new(TestRecorder::default()))
        .expect("room");
    assert_eq!(scan.ahead_bytes(), 0);
    put(b"changed");
    put(b"changed");
    put(b"new");
    let bytes = Entry::new(b"changed", NewValue::Int(7), None).allocated_bytes() as u64;
    assert_eq!(scan.ahead_bytes(), bytes);
    assert!(keyspace.run_scan(&scan, |_| true));
    assert_eq!(scan.ahead_bytes(), bytes);
}

#[test]
fn one_step_finds_an_expired_key_in_a_large_table() {
    let mut shard = Shard::default();
    for at in 1..=5_000_u64 {
        let key = at.to_le_bytes();
        let entry = Entry::new(&key, NewValue::Int(1), Some(Millis(at)));
        shard.insert(DbId::client(1), Keyspace::hash(&key), entry);
    }
    shard.swap(DbId::ZERO, DbId::client(1), Millis(0));
    for now in (1..=5_000).map(Millis) {
        assert_eq!(shard.next_expiry(), now);
        let mut removed = 0;
        assert!(!shard.drain_expired(DbId::ZERO, now, |_| removed += 1));
        assert_eq!(removed, 1);
    }
}

#[test]
fn a_changed_expiry_takes_effect() {
    let mut shard = Shard::default();
    let hash = Keyspace::hash(b"k");
    shard.insert(DbId::ZERO, hash, Entry::new(b"k", NewValue::Int(1), Some(Millis(100))));
    shard.set_expire_at(DbId::ZERO, hash, b"k", Some(Millis(300)));
    assert!(!shard.drain_expired(DbId::ZERO, Millis(100), |item| panic!("{item:?}")));
    assert_eq!(shard.next_expiry(), Millis(300));
    shard.set_expire_at(DbId::ZERO, hash, b"k", Some(Millis(200)));
    assert_eq!(shard.next_expiry(), Millis(200));
}

/// Two writer threads transfer amounts between accounts while scans start repeatedly. Every scan must see the same
/// total.
#[test]
fn scans_are_consistent_across_threads() {
    const ACCOUNTS: u32 = 300;
    let keyspace = Keyspace::new(4);
    let name = |number: u32| format!("account{number}").into_bytes();
    for number in 0..ACCOUNTS {
        let key = name(number);
        let entry = Entry::new(&key, NewValue::Int(100), None);
        keyspace.lock(Keyspace::shard_of(&key)).insert(DbId::ZERO, Keyspace::hash(&key), entry);
    }
    let stop = AtomicBool::new(false);
    let writer = |seed| {
        let reader_slot = keyspace.global_lock.reader_slot().expect("a reader slot");
        let mut random = Random::from_seed(seed);
        while !stop.load(Ordering::Acquire) {
            reader_slot.enter();
            let mut pick = || name(u32::try_from(random.below(ACCOUNTS.into())).expect("small"));
            let (from, to) = (pick(), pick());
            let mut shards = [&from, &to].map(|key| Keyspace::shard_of(key)).into_iter().collect();
            if let Some(mut locks) = LockSet::keys(&keyspace, &mut shards) {
                for (key, by) in [(&from, -1), (&to, 1)] {
                    let shard = locks.shard(Keyspace::shard_of(key)).expect("locked");
                    let hash = Keyspace::hash(key);
                    let entry = shard.remove(DbId::ZERO, hash, key).expect("an account");
                    let ValueRef::Int(value) = entry.value() else { panic!("an integer") };
                    shard.insert(
                        DbId::ZERO,
                        hash,
                        Entry::new(key, NewValue::Int(value + by), None),
                    );
                }
            }
            reader_slot.leave();
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| writer(1));
        scope.spawn(|| writer(2));
        let walker = || {
            for _ in 0..15 {
                let recorder = TestRecorder::default();
                let exclusive = keyspace.global_lock.exclusive();
                let scan = keyspace
                    .start_scan(&exclusive, Box::new(recorder.clone()))
                    .expect("two scans may run at once");
                drop(exclusive);
                assert!(keyspace.run_scan(&scan, |_| true));
                let kept = recorder.kept();
                assert_eq!((kept.twice, kept.entries.len()), (0, ACCOUNTS as usize));
                let total: i64 = kept.entries.values().map(|(value, _)| value).sum();
                assert_eq!(total, i64::from(ACCOUNTS) * 100);
            }
        };
        let other = scope.spawn(walker);
        walker();
        other.join().expect("the other scan thread");
        stop.store(true, Ordering::Release);
    });
}

#[test]
fn a_lock_set_fails_while_another_thread_holds_a_shard() {
    let keyspace = Keyspace::new(2);
    let held = keyspace.lock(7);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut wanted = [9, 7, 3, 9].into_iter().collect();
            assert!(LockSet::keys(&keyspace, &mut wanted).is_none());
            assert_eq!(wanted[..], [3, 7, 9]);
            // The locks that the failed attempt acquired have been released.
            assert!(keyspace.try_lock(3).is_some() && keyspace.try_lock(9).is_some());
        });
    });
    drop(held);
    let mut wanted = [9, 7, 3, 9].into_iter().collect();
    let mut locks = LockSet::keys(&keyspace, &mut wanted).expect("all are free");
    assert!(locks.shard(3).is_some() && locks.shard(9).is_some() && locks.shard(4).is_none());
    drop(locks);
    let mut locks = LockSet::one(&keyspace, 5).expect("the shard is unlocked");
    assert!(locks.shard(5).is_some() && locks.shard(4).is_none());
    assert!(locks.extend(&[5, 4, 5]) && locks.shard(4).is_some() && locks.shard(5).is_some());
    assert!(keyspace.try_lock(4).is_none() && keyspace.try_lock(5).is_none());
}

#[test]
fn watchers_are_notified_of_every_kind_of_change() {
    type Act = fn(&mut Shard, u64);
    let acts: [(&str, bool, Act); 8] = [
        ("insert", true, |shard, hash| {
            shard.insert(DbId::ZERO, hash, Entry::new(b"k", NewValue::Int(2), None));
        }),
        ("change", true, |shard, hash| assert!(shard.change(DbId::ZERO, hash, b"k").is_some())),
        ("remove", true, |shard, hash| drop(shard.remove(DbId::ZERO, hash, b"k"))),
        ("expire", true, |shard, hash| {
            assert!(shard.set_expire_at(DbId::ZERO, hash, b"k", Some(Millis(9))));
        }),
        ("clear", true, |shard, _| drop(shard.clear(DbId::ZERO))),
        ("swap", true, |shard, _| shard.swap(DbId::ZERO, DbId::client(1), Millis(0))),
        ("replace", true, |shard, _| {
            drop(shard.replace(DbId::ZERO, crate::Db::default(), Millis(0)));
        }),
        ("another key", false, |shard, _| {
            shard.insert(
                DbId::ZERO,
                Keyspace::hash(b"other"),
                Entry::new(b"other", NewValue::Int(2), None),
            );
        }),
    ];
    for (what, is_told, act) in acts {
        let keyspace = Keyspace::new(1);
        let mut shard = keyspace.lock(0);
        let hash = Keyspace::hash(b"k");
        shard.insert(DbId::ZERO, hash, Entry::new(b"k", NewValue::Int(1), None));
        let flag = WatchFlag::default();
        let ended = WatchFlag::default();
        shard.watch(DbId::ZERO, b"k", &flag, Millis(0));
        shard.watch(DbId::ZERO, b"k", &ended, Millis(0));
        shard.unwatch(DbId::ZERO, b"k", &ended);
        act(&mut shard, hash);
        assert_eq!((flag.is_dirty(), ended.is_dirty()), (is_told, false), "{what}");
    }
}

#[test]
fn expired_fields_are_removed() {
    let table = values::HashLimits { entries: 0, value: 0 };
    check_expired_fields_are_removed(table, false);
    check_expired_fields_are_removed(values::HashLimits::default(), false);
    check_expired_fields_are_removed(values::HashLimits::default(), true);
}

fn check_expired_fields_are_removed(limits: values::HashLimits, is_inline: bool) {
    use values::{Boxed, Collection, Hash, Kind};
    let keyspace = Keyspace::new(1);
    let mut shard = keyspace.lock(0);
    let mut put = |key: &[u8], ends: &[Option<u64>]| {
        let mut hash = Hash::default();
        for (number, at) in ends.iter().enumerate() {
            let field = number.to_string();
            hash.set(field.as_bytes(), b"v", at.map(Millis), limits);
        }
        let (form, value) = match hash.packed().filter(|_| is_inline) {
            Some((form, bytes)) => (form, NewValue::Bytes(bytes)),
            None => (0, NewValue::Boxed(hash.clone().into_object())),
        };
        let mut entry = Entry::new(key, value, None);
        entry.set_tag(Kind::Hash.tag(form));
        shard.insert(DbId::ZERO, Keyspace::hash(key), entry);
    };
    put(b"some", &[Some(100), None, Some(300)]);
    put(b"all", &[Some(100), Some(50)]);
    put(b"none", &[Some(200)]);
    assert!(shard.db(DbId::ZERO).is_some_and(|db| db.may_have_expired(Millis(50))));
    let mut has_more = true;
    let mut told = BTreeMap::new();
    while has_more {
        has_more = shard.drain_expired(DbId::ZERO, Millis(100), |ended| {
            let ExpiredItem::Fields { key, fields, emptied, .. } = ended else {
                panic!("{ended:?}")
            };
            let mut fields = fields.to_vec();
            fields.sort();
            told.insert(key.to_vec(), (fields, emptied));
        });
    }
    let expected = [
        (b"all".to_vec(), (vec![b"0".to_vec(), b"1".to_vec()], true)),
        (b"some".to_vec(), (vec![b"0".to_vec()], false)),
    ];
    assert_eq!(told, BTreeMap::from(expected));
    assert_eq!(shard.db(DbId::ZERO).map(Db::len), Some(2));
    assert_eq!(shard.db(DbId::ZERO).map(Db::volatile), Some(0));
    assert!(shard.db(DbId::ZERO).is_some_and(|db| !db.may_have_expired(Millis(199))));
    assert!(shard.db(DbId::ZERO).is_some_and(|db| db.may_have_expired(Millis(200))));
}

#[test]
fn an_access_removes_more_members_than_one_step() {
    use values::{Boxed, Kind, Set, SetLimits};
    const MEMBERS: usize = 40_000;
    let keyspace = Keyspace::new(1);
    let mut shard = keyspace.lock(0);
    let mut set = Set::default();
    for number in 0..MEMBERS {
        let member = format!("member-{number}");
        set.add(member.as_bytes(), SetLimits::default());
        let at = if number == 0 { 100 } else { 200 };
        set.set_expire_at(member.as_bytes(), Some(Millis(at)));
    }
    set.add(b"stays", SetLimits::default());
    let hash = Keyspace::hash(b"s");
    let mut entry = Entry::new(b"s", NewValue::Boxed(set.into_object()), None);
    entry.set_tag(Kind::Set.tag(0));
    shard.insert(DbId::ZERO, hash, entry);
    let mut gone = 0;
    shard.drain_expired(DbId::ZERO, Millis(100), |ended| {
        let ExpiredItem::Fields { fields, .. } = ended else { panic!("{ended:?}") };
        gone += fields.len();
    });
    let ended = shard.expire_members(DbId::ZERO, hash, b"s", Kind::Set, Millis(200));
    let (members, emptied) = ended.expect("items that expire at 200");
    assert_eq!((members.len() + gone, emptied), (MEMBERS, false));
}

#[test]
fn an_emptied_database_is_freed() {
    let keyspace = Keyspace::new(1);
    let mut shard = keyspace.lock(0);
    let put = |shard: &mut crate::Shard, db, key: &[u8], at: Option<u64>| {
        let entry = Entry::new(key, NewValue::Int(1), at.map(Millis));
        shard.insert(db, Keyspace::hash(key), entry);
    };
    let numbers =
        |shard: &crate::Shard| shard.all_dbs().map(|(db, _)| db.number()).collect::<Vec<_>>();
    for db in [9, 3, 12].map(DbId::client) {
        put(&mut shard, db, b"k", Some(100));
    }
    assert_eq!(numbers(&shard), [3, 9, 12]);
    put(&mut shard, DbId::MARKS, b"k", None);
    assert_eq!((shard.dbs().count(), shard.all_dbs().count()), (3, 4));
    let next = |from| shard.dbs_from(DbId::client(from)).next().map(|(db, _)| db.number());
    assert_eq!([0, 4, 13].map(next), [Some(3), Some(9), None]);
    shard.clear(DbId::MARKS);
    shard.swap(DbId::client(3), DbId::client(5), Millis(0));
    assert_eq!(numbers(&shard), [5, 9, 12]);
    shard.remove(DbId::client(5), Keyspace::hash(b"k"), b"k");
    assert_eq!(numbers(&shard), [9, 12]);
    shard.drain_expired(DbId::client(9), Millis(100), |_| {});
    assert_eq!(numbers(&shard), [12]);
    assert_eq!(shard.clear(DbId::client(12)).map(|db| db.len()), Some(1));
    assert_eq!(numbers(&shard), []);
    let old = shard.replace(DbId::client(7), crate::Db::default(), Millis(0));
    assert!(old.is_empty() && numbers(&shard).is_empty());
}

#[test]
fn a_flushed_database_is_saved_when_it_is_freed() {
    let keyspace = Keyspace::new(1);
    let recorder = TestRecorder::default();
    for number in 0..100 {
        let key = format!("{{tag}}{number}").into_bytes();
        let entry = Entry::new(&key, NewValue::Int(number), None);
        keyspace.lock(Keyspace::shard_of(&key)).insert(DbId::ZERO, Keyspace::hash(&key), entry);
    }
    let exclusive = keyspace.global_lock.exclusive();
    let scan = keyspace.start_scan(&exclusive, Box::new(recorder.clone())).unwrap();
    drop(exclusive);
    let flushed = keyspace.lock(Keyspace::shard_of(b"tag")).clear(DbId::ZERO);
    let mut reached = ScanProgress::default();
    for _ in 0..2 * SHARD_COUNT {
        assert!(keyspace.scan_step(&scan, &mut reached).is_some());
    }
    assert_eq!(recorder.kept().entries.len(), 0);
    drop(flushed);
    assert!(keyspace.scan_step(&scan, &mut reached).is_none() && !scan.is_aborted());
    let kept = recorder.kept();
    assert_eq!((kept.entries.len(), kept.twice), (100, 0));
}

#[test]
fn a_distinct_scan_visits_each_remaining_key_once_while_the_table_shrinks() {
    for seed in 0..50 {
        let mut random = base::random::Random::from_seed(seed);
        let mut shard = Shard::default();
        let mut keys: Vec<Vec<u8>> = (0..2_000).map(|at| format!("{seed}:{at}").into()).collect();
        for key in &keys {
            let entry = crate::Entry::new(key, structures::NewValue::Int(1), None);
            shard.insert(DbId::ZERO, Keyspace::hash(key), entry);
        }
        let mut visits = BTreeMap::<Vec<u8>, usize>::new();
        let mut cursor = 0;
        loop {
            cursor = shard.scan_distinct(DbId::ZERO, cursor, 3, |entry| {
                *visits.entry(entry.key().to_vec()).or_default() += 1;
            });
            if cursor == 0 {
                break;
            }
            let len = keys.len().saturating_sub(usize::try_from(random.below(300)).unwrap());
            for key in keys.split_off(len.max(50)) {
                shard.remove(DbId::ZERO, Keyspace::hash(&key), &key);
            }
        }
        assert!(keys.iter().all(|key| visits.contains_key(key)), "seed {seed}");
        assert!(visits.values().all(|&count| count == 1), "seed {seed}");
    }
}

#[test]
fn a_thread_that_waits_for_one_of_many_shards_holds_none() {
    let keyspace = Keyspace::new(1);
    let has_started = AtomicBool::new(false);
    let slow = keyspace.lock(5);
    thread::scope(|scope| {
        scope.spawn(|| {
            has_started.store(true, Ordering::SeqCst);
            let mut locks = crate::LockSet::none(&keyspace);
            locks.replace(&[1, 5, 9]);
            assert!(locks.indexes().unwrap().eq([1, 5, 9]));
        });
        let mut free_checks = 0;
        let is_free = || {
            let is_free = has_started.load(Ordering::SeqCst) && keyspace.try_lock(1).is_some();
            free_checks = if is_free { free_checks + 1 } else { 0 };
            (free_checks > 10).then_some(())
        };
        let result = base::poll::within(base::poll::TIMEOUT, base::poll::PAUSE_MAX, is_free);
        drop(slow);
        assert!(result.is_some());
    });
}
