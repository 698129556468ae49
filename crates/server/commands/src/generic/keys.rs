//! KEYS pattern: returns all matching keys.
//!
//! The reply reflects a single point in time, but other clients are not blocked while a large keyspace is matched. The
//! shards are scanned one at a time, and an observer records the keys that change in the meantime. All shards are then
//! locked just long enough to look those keys up.

use ahash::AHashSet;
use base::lock::{Mutex, Rank};
use base::{Millis, glob};
use engine::connections::fan_out::Coverage;
use engine::{Args, Command, CommandResult, Context};
use keyspace::{Db, DbId, KeyObserver, Keyspace, SHARD_COUNT, StoredEntry};
use spec::{Arg, Category, CommandSpec, EndpointRoute, Flag, Group, ReplyJoin, ReplyShape};
use std::sync::Arc;

/// The number of keys up to which matching them with their shards locked is faster than registering an observer.
const LOCKED_KEYS_MAX: usize = 2_048;
/// The number of keys that are prefetched ahead of the scan, whose time is mostly that of cache misses.
const PREFETCHED_KEYS: usize = 16;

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
    keys: Mutex<AHashSet<Box<[u8]>>>,
}

impl KeyObserver for ChangedKeys {
    fn removed(&self, db: DbId, entry: StoredEntry<'_>) {
        self.added(db, entry);
    }

    fn added(&self, db: DbId, entry: StoredEntry<'_>) {
        if db == self.filter.db && self.filter.matches(entry.key()) {
            self.keys.lock().insert(entry.key().into());
        }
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

    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, &end)| &self.bytes[start..end])
    }
}

fn keys(cx: &mut Context<'_>, args: &mut Args<'_>, coverage: &Coverage) -> CommandResult {
    let (db, now) = (cx.keys.db, cx.keys.fields_now());
    let filter = Filter { db, pattern: args.bytes()?.to_vec(), now, coverage: coverage.clone() };
    cx.keys.release();
    let data = cx.node.data();
    let census = data.keyspace().census();
    // No other client can write during a transaction or a script.
    if cx.may_block() && census.of(db).keys > LOCKED_KEYS_MAX {
        drop(census);
        return reply_observing(cx, filter);
    }
    let mut shards = census.shards_of(db);
    let mut is_locked = cx.lock_shards(&shards)?;
    // The other shards may have received keys since, or be empty only in the middle of a script.
    if is_locked && (!census.is_current() || data.reservations().any()) {
        shards = (0..SHARD_COUNT).collect();
        is_locked = cx.lock_shards(&shards)?;
    }
    drop(census);
    if !is_locked {
        return Ok(());
    }
    let (header, mut found) = (cx.reply.deferred(), 0);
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
    let changes = Arc::new(ChangedKeys { filter, keys: Mutex::new(Rank::Leaf, AHashSet::new()) });
    let (observer, filter) = (Arc::clone(&changes) as Arc<dyn KeyObserver>, &changes.filter);
    keyspace.add_observer(&observer);
    let (mut scanned, mut recreated) = (Names::default(), Names::default());
    keyspace.each_shard(|_, shard| {
        // The names are copied into the reply, so there must be room for as much again.
        if cx.budget.check().is_ok() {
            filter.select(shard.db(filter.db)).for_each(|key| scanned.push(key));
        }
    });
    let is_locked = cx.lock_shards(&(0..SHARD_COUNT).collect::<Vec<_>>());
    let changed = std::mem::take(&mut *changes.keys.lock());
    for key in &changed {
        let shard = cx.keys.shard_at(Keyspace::shard_of(key));
        let entry = shard.and_then(|shard| shard.find(filter.db, Keyspace::hash(key), key));
        if entry.is_some_and(|entry| entry.is_live(filter.now)) {
            recreated.push(key);
        }
    }
    cx.unlock_shards();
    keyspace.remove_observer(&observer);
    cx.budget.status()?;
    if is_locked? {
        let (header, mut found) = (cx.reply.deferred(), 0);
        for key in scanned.iter().filter(|key| !changed.contains(*key)).chain(recreated.iter()) {
            cx.reply.bulk(key);
            found += 1;
        }
        cx.reply.finish_array(header, found);
    }
    Ok(())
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
        let (keyspace, is_done) = (server.node().data().keyspace(), AtomicBool::new(false));
        let name = |at: usize| format!("moving:{}", at % 64).into_bytes();
        let rename = |from: &[u8], to: &[u8]| {
            let (source, target) = (Keyspace::shard_of(from), Keyspace::shard_of(to));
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
