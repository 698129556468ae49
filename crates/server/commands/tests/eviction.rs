//! Tests each eviction policy with a real memory limit. This is a single test, because memory usage is per process.

mod client;

use base::HostPort;
use base::random::Random;
use client::Client;
use conf::{MaxmemoryPolicy, Settings};
use engine::Node;
use engine::memory::evict::not_counted;
use engine::memory::usage::used_memory;
use persist::snapshot::SnapshotPoint;
use std::sync::Arc;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The headroom above the memory in use at the start of a round.
const HEADROOM_BYTES: u64 = 4 << 20;
const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
/// The policies that evict.
const POLICIES: [MaxmemoryPolicy; 11] = [
    MaxmemoryPolicy::AllkeysTinylfu,
    MaxmemoryPolicy::VolatileTinylfu,
    MaxmemoryPolicy::AllkeysLru,
    MaxmemoryPolicy::AllkeysLfu,
    MaxmemoryPolicy::AllkeysLrm,
    MaxmemoryPolicy::AllkeysRandom,
    MaxmemoryPolicy::VolatileLru,
    MaxmemoryPolicy::VolatileLrm,
    MaxmemoryPolicy::VolatileLfu,
    MaxmemoryPolicy::VolatileRandom,
    MaxmemoryPolicy::VolatileTtl,
];

/// A client that sets limits.
struct Server<'n>(Client<'n>);

impl<'n> Server<'n> {
    fn new(node: &'n Node) -> Server<'n> {
        Server(Client::new(node))
    }

    fn run(&mut self, line: &str) -> String {
        self.0.run(line)
    }

    fn limit(&mut self, policy: MaxmemoryPolicy, headroom: u64) {
        self.limit_to(policy, i64::try_from(used_memory() + headroom).expect("a number"));
    }

    fn limit_to(&mut self, policy: MaxmemoryPolicy, bytes: i64) {
        self.0.node.settings().maxmemory_policy.set(policy);
        self.0.node.settings().maxmemory.set(bytes);
        self.0.node.apply_settings();
    }

    fn unlimited(&mut self) {
        self.0.node.settings().maxmemory.set(0);
        self.0.node.apply_settings();
        self.run("flushall sync");
        self.0.node.reset_stats();
    }

    fn evicted(&self) -> u64 {
        self.0.node.telemetry().stats().evicted_keys.get()
    }

    fn exists(&mut self, key: &str) -> bool {
        self.run(&format!("exists {key}")) == ":1\r\n"
    }
}

fn node() -> Node {
    let settings = Settings::default();
    // FLUSHALL would save into the directory of the tests.
    settings.save.set(Arc::default());
    let node = Node::new(Arc::new(settings), &commands::all(), 4);
    node.settings().maxmemory_eviction_tenacity.set(100);
    node
}

fn value(len: usize) -> String {
    "v".repeat(len)
}

#[test]
fn memory_stays_under_its_limit() {
    let node = node();
    let mut server = Server::new(&node);
    noeviction_refuses_writes(&mut server);
    every_policy_evicts(&mut server);
    volatile_policies_spare_the_others(&mut server);
    few_volatile_keys_are_found(&mut server);
    soonest_expiring_keys_are_evicted_first(&mut server);
    least_used_keys_are_evicted_first(&mut server);
    lrm_counts_only_writes(&mut server);
    every_key_has_the_same_chance(&mut server);
    tinylfu_resists_scans_and_follows_the_working_set(&mut server);
    what_is_evicted_is_logged(&mut server);
    values_retained_by_a_snapshot_count_as_freed(&mut server);
    a_replica_evicts_nothing(&mut server);
}

fn noeviction_refuses_writes(server: &mut Server<'_>) {
    // A command allocates its statistics the first time that it runs.
    for line in ["set k v", "get k", "del k", "multi", "discard"] {
        server.run(line);
    }
    server.limit(MaxmemoryPolicy::Noeviction, 64 << 10);
    let mut stored = 0;
    while server.run(&format!("set k{stored} {}", value(1000))) == "+OK\r\n" {
        stored += 1;
        assert!(stored < 1_000, "no limit holds");
    }
    assert!(stored > 20, "{stored}");
    let refused = format!("set k {}", value(2000));
    assert_eq!(server.run(&refused), OOM);
    assert_eq!(server.run("get k0").len(), 1009);
    // It is refused in a transaction too, which aborts that. As in Redis 8.8, other commands are queued.
    assert_eq!(server.run("multi"), "+OK\r\n");
    assert_eq!(server.run(&refused), OOM);
    assert!(server.run("exec").starts_with("-EXECABORT "));
    for (line, reply) in [("strlen k0", ":1000"), ("del absent", ":0"), ("ping", "+PONG")] {
        assert_eq!(server.run("multi"), "+OK\r\n");
        assert_eq!(server.run(line), "+QUEUED\r\n", "{line}");
        assert_eq!(server.run("exec"), format!("*1\r\n{reply}\r\n"));
    }
    assert_eq!(server.run("multi"), "+OK\r\n");
    assert_eq!(server.run("discard"), "+OK\r\n");
    for at in 0..stored / 2 {
        assert_eq!(server.run(&format!("del k{at}")), ":1\r\n");
    }
    assert_eq!(server.run("set k v"), "+OK\r\n");
    assert_eq!(server.evicted(), 0);
    server.unlimited();
}

fn every_policy_evicts(server: &mut Server<'_>) {
    for policy in POLICIES {
        server.limit(policy, HEADROOM_BYTES);
        let limit = server.0.node.settings().maxmemory.get().unsigned_abs();
        for at in 0..20_000 {
            let line = format!("set k{at} {} ex 10000", value(500));
            assert_eq!(server.run(&line), "+OK\r\n", "{policy:?} {at}");
        }
        let used = used_memory();
        assert!(used < limit + (128 << 10), "{policy:?}: {used} of {limit}");
        assert!(server.evicted() > 10_000, "{policy:?}: {}", server.evicted());
        assert!(server.evicted() < 17_000, "{policy:?}: {}", server.evicted());
        server.unlimited();
    }
}

fn volatile_policies_spare_the_others(server: &mut Server<'_>) {
    for policy in [
        MaxmemoryPolicy::VolatileLru,
        MaxmemoryPolicy::VolatileLfu,
        MaxmemoryPolicy::VolatileRandom,
        MaxmemoryPolicy::VolatileTtl,
    ] {
        server.limit(policy, HEADROOM_BYTES);
        for at in 0..4_000 {
            let expiry = if at % 2 == 0 { " ex 10000" } else { "" };
            server.run(&format!("set k{at} {}{expiry}", value(1000)));
        }
        let first = (1..4_000).step_by(2).find(|at| !server.exists(&format!("k{at}")));
        assert_eq!(first, None, "{policy:?}");
        let mut extra = 0;
        while server.run(&format!("set more{extra} {}", value(1000))) == "+OK\r\n" {
            extra += 1;
            assert!(extra < 10_000, "{policy:?}");
        }
        let left = (0..4_000).step_by(2).filter(|at| server.exists(&format!("k{at}"))).count();
        assert_eq!(left, 0, "{policy:?}: refused with keys that could go");
        server.unlimited();
    }
}

fn few_volatile_keys_are_found(server: &mut Server<'_>) {
    for at in 0..100_000 {
        server.run(&format!("set plain{at} v"));
    }
    server.run("set only v ex 10000");
    server.limit_to(MaxmemoryPolicy::VolatileLru, 1);
    assert_eq!(server.run("ping"), "+PONG\r\n");
    for _ in 0..100 {
        server.run("ping");
    }
    assert!(!server.exists("only"));
    assert_eq!(server.evicted(), 1);
    server.unlimited();
}

fn soonest_expiring_keys_are_evicted_first(server: &mut Server<'_>) {
    for at in 0..4_000 {
        server.run(&format!("set k{at} {} ex {}", value(1000), 10_000 + at));
    }
    server.limit(MaxmemoryPolicy::VolatileTtl, 0);
    for at in 0..2_000 {
        server.run(&format!("set more{at} {} ex 1000000", value(1000)));
    }
    let sooner = (0..2_000).filter(|at| server.exists(&format!("k{at}"))).count();
    let later = (2_000..4_000).filter(|at| server.exists(&format!("k{at}"))).count();
    assert!(sooner + 200 < later, "{sooner} {later}");
    server.unlimited();
}

fn least_used_keys_are_evicted_first(server: &mut Server<'_>) {
    server.limit(MaxmemoryPolicy::AllkeysLfu, HEADROOM_BYTES);
    let mut random = Random::from_seed(1);
    for at in 0..2_500 {
        server.run(&format!("set k{at} {}", value(1000)));
    }
    for _ in 0..20_000 {
        server.run(&format!("get k{}", random.below(1_000)));
    }
    for at in 0..4_000 {
        server.run(&format!("set more{at} {}", value(1000)));
    }
    let used = (0..1_000).filter(|at| server.exists(&format!("k{at}"))).count();
    let unused = (1_000..2_500).filter(|at| server.exists(&format!("k{at}"))).count();
    assert!(used > 900 && unused < 1_000, "{used} {unused}");
    server.unlimited();
}

fn lrm_counts_only_writes(server: &mut Server<'_>) {
    for (policy, is_read_counted) in
        [(MaxmemoryPolicy::AllkeysLru, true), (MaxmemoryPolicy::AllkeysLrm, false)]
    {
        server.limit(policy, HEADROOM_BYTES);
        for (line, is_counted) in [("get k", is_read_counted), ("append k v", true)] {
            server.run("set k v");
            let node = server.0.node;
            let idle = rdb::Attributes { lru_idle_s: Some(1_000), ..Default::default() };
            let access = node.access_clock().restored(&idle).expect("the idle time is set");
            node.data().keyspace().each_shard(|_, shard| {
                shard.dbs().flat_map(|(_, db)| db.iter()).for_each(|key| key.set_access(access));
            });
            server.run(line);
            let idle_s: u64 =
                server.run("object idletime k")[1..].trim().parse().expect("a number");
            assert_eq!(idle_s < 500, is_counted, "{line} with {policy:?}");
        }
        server.unlimited();
    }
}

/// Two groups of equal size differ in their hash tags or databases. A ranking policy must evict the group that is worse by
/// its measure, and a random policy both alike.
fn every_key_has_the_same_chance(server: &mut Server<'_>) {
    const KEYS: usize = 2_000;
    let node = server.0.node;
    for policy in POLICIES {
        for (db, prefix) in [(0, "{tag}"), (1, "old"), (1, "{tag}")] {
            node.settings().maxmemory_policy.set(policy);
            node.apply_settings();
            server.run(&format!("select {db}"));
            for at in 0..KEYS {
                server.run(&format!("set {prefix}{at} {} ex 10000", value(500)));
            }
            let unused = rdb::Attributes {
                lru_idle_s: Some(1_000),
                lfu_frequency: Some(0),
                ..Default::default()
            };
            let access = node.access_clock().restored(&unused).expect("both attributes are set");
            // TinyLFU restores no age, and may have adapted to pure LRU. Its ticks are above the lowest 8 bits.
            let ticks = if policy.as_str().ends_with("tinylfu") { 100 } else { 0 };
            let access = access.wrapping_sub(ticks << 8) & engine::data::access::ACCESS_MASK;
            node.data().keyspace().each_shard(|_, shard| {
                shard
                    .dbs()
                    .flat_map(|(_, db)| db.iter())
                    .for_each(|entry| entry.set_access(access));
            });
            server.run("select 0");
            for at in 0..KEYS {
                server.run(&format!("set new{at} {} ex 20000", value(500)));
                server.run(&format!("touch new{at}"));
            }
            server.limit(policy, 0);
            node.settings().maxmemory.set(node.settings().maxmemory.get() - (500 << 10));
            node.apply_settings();
            server.run("ping");
            node.settings().maxmemory.set(0);
            node.apply_settings();
            let missing = (0..KEYS).filter(|at| !server.exists(&format!("new{at}"))).count() as u64;
            let percent = 100 * missing / server.evicted();
            let expected = if policy.as_str().ends_with("random") { 38..62 } else { 0..10 };
            assert!(
                expected.contains(&percent),
                "{policy:?}, {prefix} in {db}: {percent}% were new"
            );
            server.unlimited();
        }
    }
}

fn what_is_evicted_is_logged(server: &mut Server<'_>) {
    for (lazy, verb) in [(false, "DEL"), (true, "UNLINK")] {
        server.run("set a v");
        server.0.node.settings().lazyfree_lazy_eviction.set(lazy);
        server.0.node.role().log().retain(1 << 20);
        let mut reader = server
            .0
            .node
            .role()
            .log()
            .reader(server.0.node.role().log().end())
            .expect("the log's end");
        server.limit_to(MaxmemoryPolicy::AllkeysRandom, 1);
        assert_eq!(server.run("set b v"), OOM);
        let mut bytes = Vec::new();
        while reader.read(usize::MAX, &mut bytes).expect("kept") > 0 {}
        let text = String::from_utf8(bytes).expect("text");
        let expected = format!("*2\r\n${}\r\n{verb}\r\n$1\r\na\r\n", verb.len());
        assert!(text.ends_with(&expected), "{text}");
        server.unlimited();
    }
}

/// A snapshot that has not reached an evicted key retains its value until it is saved. The value is no longer in the
/// dataset and does not count toward the limit, so no more keys than necessary are evicted.
fn values_retained_by_a_snapshot_count_as_freed(server: &mut Server<'_>) {
    const KEYS: usize = 40;
    let node = server.0.node;
    for (command, words, len) in [("sadd", 1_000, 100), ("rpush", 1_000, 100), ("set", 1, 300_000)]
    {
        for lazy in [false, true] {
            node.settings().lazyfree_lazy_eviction.set(lazy);
            let words: Vec<_> = (0..words).map(|at| format!(" {at}{}", value(len))).collect();
            let words = words.concat();
            for at in 0..KEYS {
                server.run(&format!("{command} k{at}{words}"));
            }
            let cut = SnapshotPoint::take(
                node,
                &node.data().keyspace().global_lock.exclusive(),
                rdb::Dialect::Redis,
            )
            .expect("the only one");
            server.limit(MaxmemoryPolicy::AllkeysRandom, 0);
            let over = not_counted(node) + words.len() as u64 * 10;
            let limit = node.settings().maxmemory.get().saturating_sub_unsigned(over);
            node.settings().maxmemory.set(limit);
            node.apply_settings();
            assert_eq!(server.run("set new v"), "+OK\r\n", "{command}, {lazy}");
            let evicted = server.evicted();
            assert!((5..20).contains(&evicted), "{command}, {lazy}: {evicted} keys");
            cut.discard(node);
            assert_eq!(node.persistence().snapshot_queues().bytes(), 0, "{command}, {lazy}");
            server.unlimited();
        }
    }
}

fn a_replica_evicts_nothing(server: &mut Server<'_>) {
    server.run("set a v");
    let exclusive = server.0.node.data().keyspace().global_lock.exclusive();
    server
        .0
        .node
        .change_role(&exclusive, Some(HostPort::new("127.0.0.1", 1)), engine::role::Actor::Startup)
        .expect("a legal change");
    drop(exclusive);
    server.limit_to(MaxmemoryPolicy::AllkeysRandom, 1);
    assert!(server.exists("a"));
    assert_eq!(server.evicted(), 0);
}

/// Reads `keys` as a cache does, and returns the number of misses.
fn read_through(server: &mut Server<'_>, keys: impl Iterator<Item = u64>) -> usize {
    let value = value(2_000);
    let mut misses = |key: &u64| {
        server.run(&format!("touch {key}")) == ":0\r\n"
            && server.run(&format!("set {key} {value}")) == "+OK\r\n"
    };
    keys.filter(|key| misses(key)).count()
}

/// The cache holds about 1,600 keys.
fn tinylfu_resists_scans_and_follows_the_working_set(server: &mut Server<'_>) {
    server.limit(MaxmemoryPolicy::AllkeysTinylfu, HEADROOM_BYTES);
    let mut random = Random::from_seed(1);
    let mut working_set =
        |first: u64| (0..10_000).map(|_| first + random.below(1_000)).collect::<Vec<_>>();
    read_through(server, working_set(0).into_iter());
    read_through(server, 100_000..105_000);
    let lost = read_through(server, 0..1_000);
    assert!(lost < 50, "the scan has evicted {lost} keys of the working set");
    // Every key of the new set must miss once, and with LFU about half of all reads would.
    let misses = read_through(server, working_set(200_000).into_iter());
    assert!(misses < 2_500, "{misses} misses");
    server.unlimited();
}
