//! The workloads: ordinary situations in which a server needs much more memory than its data.

use super::load::{Load, value};
use super::stage::{Setup, Stage, key, set};
use super::{cold_values, queues, requests, write_commands};
use harness::failure::{Outcome, ensure};
use harness::wait;

/// The size of most values.
pub(super) const VALUE_BYTES: usize = 1000;
/// How long a server has to return freed memory.
const RELEASE_MS: u64 = 13_000;

pub(super) struct Workload {
    pub(super) name: &'static str,
    /// The share of its keys that a cache may lose, without and with tiered storage.
    pub(super) evicted_percent_max: usize,
    pub(super) tiered_evicted_percent_max: usize,
    /// The limit of the cgroup, if that is not the one of the other workloads.
    pub(super) megabytes: Option<usize>,
    pub(super) applies: fn(&Setup) -> bool,
    pub(super) run: fn(&mut Stage<'_>) -> Outcome,
}

/// Returns a workload that adds data.
const fn evicting(name: &'static str, run: fn(&mut Stage<'_>) -> Outcome) -> Workload {
    Workload {
        name,
        evicted_percent_max: 100,
        tiered_evicted_percent_max: 0,
        megabytes: None,
        applies: |_| true,
        run,
    }
}

/// Returns a workload for whose requests a cache makes room.
const fn displacing(name: &'static str, run: fn(&mut Stage<'_>) -> Outcome) -> Workload {
    Workload { evicted_percent_max: 40, ..evicting(name, run) }
}

/// Returns a workload of scripts or transactions, which get at most the memory that the limit leaves beyond `maxmemory`.
const fn rerunning(name: &'static str, run: fn(&mut Stage<'_>) -> Outcome) -> Workload {
    Workload { evicted_percent_max: 20, ..evicting(name, run) }
}

/// Returns a workload that may evict only for the small buffers that count toward `maxmemory`.
const fn retaining(name: &'static str, run: fn(&mut Stage<'_>) -> Outcome) -> Workload {
    Workload { evicted_percent_max: 5, ..evicting(name, run) }
}

/// Returns a workload that only Redoubt runs, and that adds data which cannot move to disk.
const fn resident(name: &'static str, run: fn(&mut Stage<'_>) -> Outcome) -> Workload {
    Workload { tiered_evicted_percent_max: 100, applies: Setup::is_redoubt, ..evicting(name, run) }
}

/// Returns a workload whose data exceeds the memory.
const fn tiered(name: &'static str, run: fn(&mut Stage<'_>) -> Outcome) -> Workload {
    Workload { applies: |setup| setup.is_tiered, ..evicting(name, run) }
}

pub(super) const WORKLOADS: &[Workload] = &[
    evicting("steady-eviction", steady_eviction),
    evicting("growing-values-lru", |stage| growing_values(stage, "allkeys-lru")),
    evicting("growing-values-lfu", |stage| growing_values(stage, "allkeys-lfu")),
    retaining("snapshot", snapshot),
    retaining("aof-rewrite", aof_rewrite),
    retaining("full-sync", full_sync),
    displacing("hash-snapshot", hash_snapshot),
    displacing("hash-restart", hash_restart),
    evicting("hash-reply", hash_reply),
    retaining("second-full-sync", second_full_sync),
    retaining("stalled-subscribers", stalled_subscribers),
    retaining("exempt-subscribers", exempt_subscribers),
    displacing("unread-replies", unread_replies),
    retaining("limited-subscribers", |stage| {
        limit_clients(stage).and_then(|()| stalled_subscribers(stage))
    }),
    displacing("limited-replies", |stage| {
        limit_clients(stage).and_then(|()| unread_replies(stage))
    }),
    retaining("unread-pipeline", unread_pipeline),
    displacing("connections", connections),
    retaining("many-scripts", many_scripts),
    rerunning("collecting-script", collecting_script),
    displacing("large-batches", requests::large_batches),
    displacing("large-strings", requests::large_strings),
    displacing("large-replies", requests::large_replies),
    rerunning("large-transactions", requests::large_transactions),
    // The loan can take 75% of `maxmemory`, and the stored values another 12%.
    Workload { evicted_percent_max: 87, ..evicting("atomic-writes", requests::atomic_writes) },
    Workload { evicted_percent_max: 75, ..evicting("many-writers", requests::many_writers) },
    rerunning("large-scripts", requests::large_scripts),
    displacing("write-pipeline", requests::write_pipeline),
    displacing("many-readers", requests::many_readers),
    retaining("broadcast", requests::broadcast),
    rerunning("json-script", requests::json_script),
    resident("vector-index", vector_index),
    resident("text-index", text_index),
    Workload {
        megabytes: Some(write_commands::MEGABYTES),
        ..resident("write-commands-lru", |stage| write_commands::run(stage, "allkeys-lru"))
    },
    Workload {
        megabytes: Some(write_commands::MEGABYTES),
        ..resident("write-commands-noeviction", |stage| write_commands::run(stage, "noeviction"))
    },
    retaining("after-deletions", after_deletions),
    retaining("after-flush", after_flush),
    retaining("empty", |stage| stage.call(&["PING"]).map(|_| _ = stage.restart_peak())),
    tiered("large-stream", queues::large_stream),
    tiered("large-hashes", cold_values::large_hashes),
    tiered("cold-transaction", cold_values::transaction),
];

/// 8 connections take turns to write twice `maxmemory`.
fn steady_eviction(stage: &mut Stage<'_>) -> Outcome {
    let mut loads = (0..8).map(|_| Load::open(stage.port())).collect::<Outcome<Vec<_>>>()?;
    let per_turn = stage.setup.maxmemory / VALUE_BYTES / 8;
    for turn in 0..16 {
        let load = &mut loads[turn % 8];
        (0..per_turn).try_for_each(|number| set(load, turn * per_turn + number, VALUE_BYTES))?;
        load.finish()?;
    }
    Ok(())
}

/// Values of 10 KB displace those of 300 bytes, whose pages they cannot reuse.
fn growing_values(stage: &mut Stage<'_>, policy: &str) -> Outcome {
    stage.set_policy(policy)?;
    let mut load = Load::open(stage.port())?;
    let small = stage.setup.maxmemory / 300;
    (0..small).try_for_each(|number| set(&mut load, number, 300))?;
    (0..stage.setup.maxmemory / 5_000)
        .try_for_each(|number| set(&mut load, small + number, 10_000))?;
    load.finish()
}

/// Fills the cache, and returns a function that overwrites some of its strings with each call.
fn overwriter(stage: &mut Stage<'_>) -> Outcome<impl FnMut() -> Outcome + use<>> {
    let count = stage.fill(VALUE_BYTES)?;
    let mut load = Load::open(stage.port())?;
    let mut next = 0;
    Ok(move || {
        next += 2_000;
        (next..next + 2_000).try_for_each(|number| set(&mut load, number % count, VALUE_BYTES))?;
        load.finish()
    })
}

pub(super) fn save(stage: &Stage<'_>, meanwhile: impl FnMut() -> Outcome) -> Outcome {
    stage.call(&["BGSAVE"])?;
    stage.await_field(0, "rdb_bgsave_in_progress", "0", meanwhile)?;
    ensure(stage.field(0, "rdb_last_bgsave_status")? == "ok", || {
        "the snapshot has failed".to_owned()
    })
}

fn snapshot(stage: &mut Stage<'_>) -> Outcome {
    let overwrite = overwriter(stage)?;
    save(stage, overwrite)
}

fn aof_rewrite(stage: &mut Stage<'_>) -> Outcome {
    let overwrite = overwriter(stage)?;
    stage.call(&["CONFIG", "SET", "appendonly", "yes"])?;
    stage.await_field(0, "aof_rewrite_scheduled", "0", || Ok(()))?;
    stage.await_field(0, "aof_rewrite_in_progress", "0", overwrite)?;
    ensure(stage.field(0, "aof_last_bgrewrite_status")? == "ok", || {
        "the rewrite has failed".to_owned()
    })
}

/// Makes the second server a replica of the first.
pub(super) fn sync(stage: &Stage<'_>, meanwhile: impl FnMut() -> Outcome) -> Outcome {
    stage.wire(1)?.ok(&["REPLICAOF", "127.0.0.1", &stage.port().to_string()])?;
    stage.await_field(1, "master_link_status", "up", meanwhile)
}

fn full_sync(stage: &mut Stage<'_>) -> Outcome {
    let overwrite = overwriter(stage)?;
    stage.add_server()?;
    sync(stage, overwrite)
}

fn second_full_sync(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    stage.add_server()?;
    sync(stage, || Ok(()))?;
    stage.wire(1)?.ok(&["REPLICAOF", "NO", "ONE"])?;
    stage.wire(1)?.ok(&["SET", &key(0), "other"])?;
    sync(stage, || Ok(()))?;
    ensure(stage.number(0, "sync_full")? == 2, || "the second sync was partial".to_owned())
}

fn set_field(load: &mut Load, number: usize) -> Outcome {
    load.push(&[b"HSET", b"hash", format!("field:{number}").as_bytes(), value(number, 300)])
}

/// Fills most of the cache with one hash, and the rest with strings. Returns the number of fields.
fn fill_with_hash(stage: &mut Stage<'_>) -> Outcome<usize> {
    stage.set_policy("volatile-lru")?;
    let count = stage.grow(75, 400, set_field)?;
    stage.fill(VALUE_BYTES).map(|_| count)
}

fn hash_snapshot(stage: &mut Stage<'_>) -> Outcome {
    let count = fill_with_hash(stage)?;
    let mut load = Load::open(stage.port())?;
    let mut next = 0;
    save(stage, || {
        next += 2_000;
        (next..next + 2_000).try_for_each(|number| set_field(&mut load, number % count))?;
        load.finish()
    })
}

fn hash_restart(stage: &mut Stage<'_>) -> Outcome {
    let count = fill_with_hash(stage)?;
    save(stage, || Ok(()))?;
    stage.restart()?;
    ensure(stage.call(&["HLEN", "hash"])? == count.to_string(), || "fields are missing".to_owned())
}

fn hash_reply(stage: &mut Stage<'_>) -> Outcome {
    fill_with_hash(stage)?;
    requests::attempt(stage, "HGETALL", &[b"HGETALL", b"hash"])
}

fn limit_clients(stage: &Stage<'_>) -> Outcome {
    stage.call(&["CONFIG", "SET", "maxmemory-clients", "5%"]).map(drop)
}

/// Opens a connection that sends `words` and does not read the reply.
fn stall(stage: &Stage<'_>, words: &[&[u8]]) -> Outcome<Load> {
    let mut load = Load::open(stage.port())?;
    load.queue(words)?;
    load.send()?;
    load.peek();
    Ok(load)
}

/// 20 subscribers do not read 40 MB of messages each.
fn stalled_subscribers(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    let _subscribers =
        (0..20).map(|_| stall(stage, &[b"SUBSCRIBE", b"news"])).collect::<Outcome<Vec<_>>>()?;
    publish_news(stage)
}

/// The same with `CLIENT NO-EVICT`.
fn exempt_subscribers(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    let mut subscribers = (0..20).map(|_| Load::open(stage.port())).collect::<Outcome<Vec<_>>>()?;
    for subscriber in &mut subscribers {
        subscriber.queue(&[b"CLIENT", b"NO-EVICT", b"ON"])?;
        subscriber.queue(&[b"SUBSCRIBE", b"news"])?;
        subscriber.finish()?;
    }
    publish_news(stage)
}

fn publish_news(stage: &Stage<'_>) -> Outcome {
    let mut load = Load::open(stage.port())?;
    (0..40_000)
        .try_for_each(|number| load.push(&[b"PUBLISH", b"news", value(number, VALUE_BYTES)]))?;
    load.finish()
}

/// 40 clients do not read a reply of 10 MB each, or less with a limit below 1 GB.
fn unread_replies(stage: &mut Stage<'_>) -> Outcome {
    stage.set_policy("volatile-lru")?;
    let mut load = Load::open(stage.port())?;
    let elements = (stage.setup.limit_bytes / 100).min(10 << 20) / VALUE_BYTES;
    (0..elements)
        .try_for_each(|number| load.push(&[b"RPUSH", b"list", value(number, VALUE_BYTES)]))?;
    load.finish()?;
    stage.fill(VALUE_BYTES)?;
    let mut clients = (0..40).map(|_| Load::open(stage.port())).collect::<Outcome<Vec<_>>>()?;
    for client in &mut clients {
        client.queue(&[b"LRANGE", b"list", b"0", b"-1"])?;
        client.send()?;
    }
    for client in &mut clients {
        client.peek();
    }
    stage.call(&["PING"]).map(drop)
}

/// A client requests every value before it reads any, and then receives them all.
fn unread_pipeline(stage: &mut Stage<'_>) -> Outcome {
    let count = stage.fill(20_000)?;
    let mut load = Load::open(stage.port())?;
    (0..count).try_for_each(|number| load.queue(&[b"GET", key(number).as_bytes()]))?;
    load.send()?;
    // The server has done all that it will once its memory stops changing.
    let mut before = 0;
    let mut equal = 0;
    wait::until("the pipeline to stop", super::load::TIMEOUT_MS, || {
        let megabytes = stage.number(0, "used_memory").unwrap_or(0) >> 20;
        equal = if std::mem::replace(&mut before, megabytes) == megabytes { equal + 1 } else { 0 };
        (equal == 10).then_some(())
    })?;
    load.finish()
}

fn connections(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    let _clients = (0..5_000)
        .map(|_| stall(stage, &[b"GET", key(1).as_bytes()]))
        .collect::<Outcome<Vec<_>>>()?;
    stage.call(&["PING"]).map(drop)
}

fn many_scripts(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    let mut load = Load::open(stage.port())?;
    (0..50_000).try_for_each(|number| {
        load.push(&[b"EVAL", format!("return {number}").as_bytes(), b"0"])
    })?;
    load.finish()
}

fn collecting_script(stage: &mut Stage<'_>) -> Outcome {
    let last = (stage.fill(VALUE_BYTES)? - 1).to_string();
    let script = b"local all = {} for i = 1, ARGV[1] do all[i] = (redis.call('GET', '{' .. i % 64 .. '}' .. i) or '') .. i end return #all";
    requests::attempt(stage, "EVAL", &[b"EVAL", script, b"0", last.as_bytes()])
}

/// Writes twice `maxmemory` of documents with a vector.
fn vector_index(stage: &mut Stage<'_>) -> Outcome {
    let create = "FT.CREATE vectors PREFIX 1 doc: SCHEMA v VECTOR HNSW 10 TYPE FLOAT32 DIM 256 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 8";
    stage.call(&create.split(' ').collect::<Vec<_>>())?;
    let mut load = Load::open(stage.port())?;
    for number in 0..stage.setup.maxmemory / 4_000 {
        let key = format!("doc:{number}");
        load.push(&[
            b"HSET",
            key.as_bytes(),
            b"v",
            value(number, 1024),
            b"text",
            value(number, 7_000),
        ])?;
    }
    load.finish()
}

/// Indexes texts of distinct words until the cache is full. The server then merges the segments of the index.
fn text_index(stage: &mut Stage<'_>) -> Outcome {
    stage.call(&[
        "FT.CREATE",
        "texts",
        "PREFIX",
        "1",
        "doc:",
        "SCHEMA",
        "body",
        "TEXT",
        "NOSTEM",
    ])?;
    let mut load = Load::open(stage.port())?;
    let mut random = base::random::Random::from_seed(1);
    while !stage.is_full()? {
        for _ in 0..200 {
            let words: Vec<_> = (0..250).map(|_| format!("{:x}", random.next_u64())).collect();
            load.push(&[
                b"HSET",
                format!("doc:{}", words[0]).as_bytes(),
                b"body",
                words.join(" ").as_bytes(),
            ])?;
        }
        load.finish()?;
    }
    Ok(())
}

/// Reports the memory once it has fallen below `percent` of the limit, or the time is up.
fn report_released(stage: &Stage<'_>, percent: u64) -> Outcome {
    let goal_bytes = stage.setup.limit_bytes as u64 / 100 * percent;
    let _whether_or_not = wait::until("less memory", RELEASE_MS, || {
        (stage.restart_peak() < goal_bytes).then_some(())
    });
    stage.call(&["PING"]).map(drop)
}

fn after_deletions(stage: &mut Stage<'_>) -> Outcome {
    let count = stage.fill(VALUE_BYTES)?;
    let mut load = Load::open(stage.port())?;
    let mut deleted = (0..count).filter(|number| number % 10 != 0);
    deleted.try_for_each(|number| load.push(&[b"DEL", key(number).as_bytes()]))?;
    load.finish()?;
    report_released(stage, 15)
}

fn after_flush(stage: &mut Stage<'_>) -> Outcome {
    stage.fill(VALUE_BYTES)?;
    stage.call(&["FLUSHALL"])?;
    report_released(stage, 3)
}
