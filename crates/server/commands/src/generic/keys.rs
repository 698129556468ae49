//! KEYS pattern: returns all matching keys.
//!
//! The reply reflects a single point in time, but other clients are not blocked while a large keyspace is matched. The
//! names are copied a few buckets at a time and matched without a lock, and an observer records the keys that change in
//! the meantime. All shards are then locked just long enough to take that record.

use ahash::AHashMap;
use base::lock::{Mutex, Rank};
use base::{Millis, glob};
use engine::connections::fan_out::Coverage;
use engine::process::placement::Yielder;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{Db, DbId, KeyObserver, SHARD_COUNT, StoredEntry};
use spec::{Arg, Category, CommandSpec, EndpointRoute, Flag, Group, ReplyJoin, ReplyShape};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The number of keys up to which matching them with their shards locked is faster than registering an observer.
const LOCKED_KEYS_MAX: usize = 2_048;
/// The length of the longest pattern for which that takes little time.
const LOCKED_PATTERN_BYTES_MAX: usize = 64;
/// The number of keys that are prefetched ahead of the scan, whose time is mostly that of cache misses.
const PREFETCHED_KEYS: usize = 16;
/// The number of buckets whose names are copied under one lock.
const STEP_BUCKETS: usize = 32;
/// The pause for the clients of a shard that takes many steps. They retry about this often, and never wait for the lock.
const CONTENDED_PAUSE: Duration = Duration::from_millis(2);
/// The number of steps between two such pauses.
const STEPS_PER_PAUSE: usize = 64;

/// KEYS.
pub const KEYS: Command = Command {
    spec: CommandSpec {
        name: "keys",
        since: "1.0.0",
        group: Group::Generic,
        summary: "Returns all keys that match a glob pattern.",
        complexity: "O(N) in the keys of the database.",
        flags: &[Flag::ReadOnly, Flag::EntersShards],
        categories: &[Category::Dangerous],
        args: &[Arg::pattern("pattern")],
        reply: &[ReplyShape::Array("The keys, in arbitrary order.")],
        tips: &["request_policy:all_shards", "nondeterministic_output_order"],
        endpoint: EndpointRoute::AllSlots(ReplyJoin::Concatenation),
        ..CommandSpec::EMPTY
    },
    run: |cx, args| cx.covering(|cx, coverage| keys(cx, args, coverage)),
    subcommands: &[],
};

/// The keys that KEYS selects.
#[derive(Clone, Debug)]
struct Filter {
    db: DbId,
    pattern: Vec<u8>,
    now: Millis,
    coverage: Coverage,
}

impl Filter {
    fn matches(&self, key: &[u8]) -> bool {
        (self.pattern == b"*" || glob::matches(&self.pattern, key, false))
            && self.coverage.contains(key)
    }

    fn select<'a>(&self, db: Option<&'a Db>) -> impl Iterator<Item = &'a [u8]> {
        let entries = || db.into_iter().flat_map(Db::iter);
        let mut ahead = entries();
        ahead.by_ref().take(PREFETCHED_KEYS).for_each(StoredEntry::prefetch);
        let live = entries().filter(move |entry| {
            ahead.next().into_iter().for_each(StoredEntry::prefetch);
            entry.is_live(self.now)
        });
        live.map(StoredEntry::key).filter(|key| self.matches(key))
    }
}

/// Records the matching keys that change.
struct ChangedKeys {
    filter: Filter,
    /// Whether each key exists now. Unlike a hash table, a tree never delays a writer by growing all at once.
    keys: Mutex<BTreeMap<Box<[u8]>, bool>>,
}

impl ChangedKeys {
    fn record(&self, db: DbId, key: &[u8], exists: bool) {
        if db == self.filter.db && self.filter.matches(key) {
            self.keys.lock().insert(key.into(), exists);
        }
    }
}

impl KeyObserver for ChangedKeys {
    fn removed(&self, db: DbId, entry: StoredEntry<'_>) {
        self.record(db, entry.key(), false);
    }

    fn added(&self, db: DbId, entry: StoredEntry<'_>) {
        self.record(db, entry.key(), entry.is_live(self.filter.now));
    }

    fn expiry_changed(&self, db: DbId, entry: StoredEntry<'_>) {
        self.added(db, entry);
    }

    /// Only the registration calls this. Replacing a database requires exclusive access, which waits for KEYS.
    fn replaced(&self, _db: DbId, _old: Option<&Db>, _new: Option<&Db>) {}
}

/// Key names in one buffer.
#[derive(Default)]
struct Names {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Names {
    fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, &end)| &self.bytes[start..end])
    }
}

fn keys(cx: &mut Context<'_>, args: &mut Args<'_>, coverage: &Coverage) -> CommandResult {
    let db = cx.keys.db;
    let now = cx.keys.fields_now();
    let filter = Filter { db, pattern: args.bytes()?.to_vec(), now, coverage: coverage.clone() };
    cx.keys.release();
    let data = cx.node.data();
    let census = data.keyspace().census();
    let is_slow =
        census.of(db).keys > LOCKED_KEYS_MAX || filter.pattern.len() > LOCKED_PATTERN_BYTES_MAX;
    let mut shards = census.shards_of(db);
    let version = census.version();
    // A slow command may hold one of the shards.
    drop(census);
    // No other client can write during a transaction or a script.
    if cx.may_block() && is_slow {
        return reply_observing(cx, filter);
    }
    let mut is_locked = cx.lock_shards(&shards)?;
    // The other shards may have received keys since, or be empty only in the middle of a script.
    if is_locked && (!version.is_current() || data.reservations().any()) {
        shards = (0..SHARD_COUNT).collect();
        is_locked = cx.lock_shards(&shards)?;
    }
    if !is_locked {
        return Ok(());
    }
    let header = cx.reply.deferred();
    let mut found = 0;
    for index in shards {
        for key in filter.select(cx.keys.shard_at(index).and_then(|shard| shard.db(filter.db))) {
            cx.reply.bulk(key);
            found += 1;
        }
        cx.keys.release();
    }
    cx.unlock_shards();
    cx.reply.finish_array(header, found);
    Ok(())
}

fn reply_observing(cx: &mut Context<'_>, filter: Filter) -> CommandResult {
    let keyspace = cx.node.data().keyspace();
    let changes = Arc::new(ChangedKeys { filter, keys: Mutex::new(Rank::Leaf, BTreeMap::new()) });
    let observer = Arc::clone(&changes) as Arc<dyn KeyObserver>;
    keyspace.add_observer(&observer);
    let scanned = scan(cx, &changes.filter);
    let is_locked = cx.lock_shards(&(0..SHARD_COUNT).collect::<Vec<_>>());
    let changed = std::mem::take(&mut *changes.keys.lock());
    cx.unlock_shards();
    keyspace.remove_observer(&observer);
    let scanned = scanned?;
    if is_locked? {
        let changed = AHashMap::from_iter(changed);
        let unchanged = scanned.iter().filter(|key| !changed.contains_key(*key));
        let existing = changed.iter().filter(|(_, exists)| **exists).map(|(key, _)| &**key);
        let header = cx.reply.deferred();
        let mut found = 0;
        for key in unchanged.chain(existing) {
            cx.reply.bulk(key);
            found += 1;
        }
        cx.reply.finish_array(header, found);
    }
    Ok(())
}

/// Returns each matching key that exists throughout the scan exactly once, and some of the others.
fn scan(cx: &Context<'_>, filter: &Filter) -> Result<Names, CommandError> {
    let keyspace = cx.node.data().keyspace();
    let mut matching = Names::default();
    let mut copied = Names::default();
    let mut yielder = Yielder::default();
    for index in 0..SHARD_COUNT {
        let mut cursor = 0;
        for step in 1.. {
            // The names are copied into the reply, so there must be room for as much again.
            cx.budget.check()?;
            cursor = keyspace.lock(index).scan_distinct(filter.db, cursor, STEP_BUCKETS, |entry| {
                if entry.is_live(filter.now) {
                    copied.push(entry.key());
                }
            });
            copied.iter().filter(|key| filter.matches(key)).for_each(|key| matching.push(key));
            copied.clear();
            yielder.yield_if_due();
            if cursor == 0 {
                break;
            }
            if step % STEPS_PER_PAUSE == 0 && keyspace.is_contended(index) {
                std::thread::sleep(CONTENDED_PAUSE);
            }
        }
    }
    Ok(matching)
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use keyspace::{DbId, Keyspace, LockSet};
    use std::collections::BTreeSet;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    #[test]
    fn a_large_reply_reflects_one_point_in_time() {
        const KEYS: usize = 2 * super::LOCKED_KEYS_MAX;
        let mut server = Server::new();
        for at in 0..KEYS {
            server.line(&format!("set k{at} v"));
        }
        server.line("mset moving:0 v other v");
        server.set_expired("kgone", "v");
        assert!(server.line("keys k*").starts_with(&format!("*{KEYS}\r\n")));
        let keyspace = server.node().data().keyspace();
        let is_done = AtomicBool::new(false);
        let name = |at: usize| format!("moving:{}", at % 64).into_bytes();
        let rename = |from: &[u8], to: &[u8]| {
            let source = Keyspace::shard_of(from);
            let target = Keyspace::shard_of(to);
            let mut locks = LockSet::none(keyspace);
            let shards = BTreeSet::from([source, target]);
            locks.replace(&Vec::from_iter(shards));
            let entry = locks
                .shard(source)
                .unwrap()
                .remove(DbId::ZERO, Keyspace::hash(from), from)
                .unwrap();
            locks.shard(target).unwrap().insert(DbId::ZERO, Keyspace::hash(to), entry.renamed(to));
        };
        let replies: Vec<String> = thread::scope(|scope| {
            scope.spawn(|| {
                let steps = (0..).take_while(|_| !is_done.load(Ordering::Relaxed));
                steps.for_each(|at| rename(&name(at), &name(at + 1)));
            });
            let replies = (0..20).map(|_| server.line("keys moving:*")).collect();
            is_done.store(true, Ordering::Relaxed);
            replies
        });
        assert!(replies.iter().all(|reply| reply.starts_with("*1\r\n")), "{replies:?}");
    }

    #[test]
    fn keys_match_a_pattern() {
        let mut server = Server::new();
        server.check("keys *", "*0\r\n");
        server.check("mset one 1 two 2 '' 3", "+OK\r\n");
        server.set_expired("gone", "v");
        server.check("keys o*", "*1\r\n$3\r\none\r\n");
        server.check("keys t[wx]?", "*1\r\n$3\r\ntwo\r\n");
        server.check("keys g*", "*0\r\n");
        assert!(server.line("keys *").starts_with("*3\r\n"));
        server.check("select 1", "+OK\r\n");
        server.check("keys *", "*0\r\n");
    }
}
