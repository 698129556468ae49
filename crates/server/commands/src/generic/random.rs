//! RANDOMKEY: returns a key with approximately uniform probability.
//!
//! It samples a shard, weighted by its key count, and then a key in that shard. The counts may be stale by then,
//! so sampling is retried if the shard is empty. It is also retried if the key has expired; a primary
//! removes that key.

use base::random::Random;
use engine::connections::fan_out::Coverage;
use engine::data::expiry;
use engine::{Command, CommandResult, Context};
use keyspace::{Shard, StoredEntry};
use spec::{CommandSpec, EndpointRoute, Flag, Group, ReplyJoin, ReplyShape};

/// The number of samples to try before falling back to the first unexpired key.
const SAMPLES_MAX: usize = 100;
/// The number of buckets examined before the shard lock is released.
const BUCKETS_PER_LOCK: usize = 64;

/// RANDOMKEY.
pub const RANDOMKEY: Command = Command {
    spec: CommandSpec {
        name: "randomkey",
        since: "1.0.0",
        group: Group::Generic,
        summary: "Returns a randomly chosen key of the selected database.",
        complexity: "O(1)",
        flags: &[Flag::ReadOnly, Flag::EntersShards],
        tips: &["request_policy:all_shards", "response_policy:special", "nondeterministic_output"],
        reply: &[ReplyShape::Bulk("The key."), ReplyShape::Null("The database is empty.")],
        endpoint: EndpointRoute::AllSlots(ReplyJoin::Random),
        ..CommandSpec::EMPTY
    },
    run: |cx, _| cx.covering(randomkey),
    subcommands: &[],
};

fn randomkey(cx: &mut Context<'_>, coverage: &Coverage) -> CommandResult {
    cx.keys.release();
    match sample_key(cx, coverage).or_else(|| first_live(cx, coverage)) {
        Some(key) => cx.reply.bulk(key),
        None => cx.reply.null(),
    }
    Ok(())
}

/// Returns the entry's key, as `Err` if it has expired.
fn key_of(cx: &Context<'_>, entry: StoredEntry<'_>) -> Result<Box<[u8]>, Box<[u8]>> {
    let is_live = entry.expire_at().is_none_or(|at| at > cx.keys.fields_now());
    if is_live { Ok(entry.key().into()) } else { Err(entry.key().into()) }
}

/// Removes expired keys, if this node is responsible for expiry.
fn remove_expired(cx: &mut Context<'_>, shard: &mut Shard, expired: &[Box<[u8]>]) {
    if cx.node.expires() {
        let at_once = !cx.session.executing;
        expiry::remove_expired(cx.node, cx.effects, shard, cx.keys.db, expired, at_once);
    }
}

fn sample_key(cx: &mut Context<'_>, coverage: &Coverage) -> Option<Box<[u8]>> {
    let keyspace = cx.node.data().keyspace();
    let db = cx.keys.db;
    let mut random = Random::for_sampling();
    for _ in 0..SAMPLES_MAX {
        let mut census = keyspace.census();
        let keys = Some(census.of(db).keys as u64).filter(|&keys| keys > 0)?;
        let index = census.shard_of_rank(db, usize::try_from(random.below(keys)).ok()?)?;
        drop(census);
        let mut shard = keyspace.lock(index);
        match shard.random(db, &mut random).map(|entry| key_of(cx, entry)) {
            Some(Ok(key)) if coverage.contains(&key) => return Some(key),
            Some(Err(expired)) => remove_expired(cx, &mut shard, &[expired]),
            Some(Ok(_)) | None => {}
        }
    }
    None
}

/// Returns the first unexpired key. Sampling finds none if nearly all keys have expired.
fn first_live(cx: &mut Context<'_>, coverage: &Coverage) -> Option<Box<[u8]>> {
    let db = cx.keys.db;
    let shards = cx.node.data().keyspace().census().shards_of(db);
    for index in shards {
        let mut cursor = 0;
        loop {
            let mut shard = cx.node.data().keyspace().lock(index);
            let mut live = None;
            let mut expired = Vec::new();
            for _ in 0..BUCKETS_PER_LOCK {
                cursor = shard.scan(db, cursor, |entry| match key_of(cx, entry) {
                    Ok(key) if coverage.contains(&key) => live = Some(key),
                    Ok(_) => {}
                    Err(key) => expired.push(key),
                });
                if cursor == 0 || live.is_some() {
                    break;
                }
            }
            remove_expired(cx, &mut shard, &expired);
            if live.is_some() {
                return live;
            }
            if cursor == 0 {
                break;
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use std::collections::BTreeMap;

    #[test]
    fn keys_are_sampled_uniformly() {
        let mut server = Server::new();
        server.check("randomkey", "$-1\r\n");
        server.check("mset {t}1 x {t}2 x {t}3 x {t}4 x {t}5 x {t}6 x lonely x", "+OK\r\n");
        let mut seen = BTreeMap::new();
        for _ in 0..1400 {
            *seen.entry(server.line("randomkey")).or_insert(0) += 1;
        }
        assert_eq!(seen.len(), 7);
        assert!(seen.values().all(|count| (100..400).contains(count)), "{seen:?}");
    }

    #[test]
    fn expired_keys_are_removed() {
        let mut server = Server::new();
        for number in 0..300 {
            server.line(&format!("set gone{number} v"));
            server.line(&format!("pexpire gone{number} 1"));
        }
        let written = base::clock::unix();
        base::poll::until(|| base::clock::unix() > written + base::Millis(1));
        server.logged();
        server.check("dbsize", ":300\r\n");
        server.check("randomkey", "$-1\r\n");
        server.check("dbsize", ":0\r\n");
        let logged = server.logged();
        assert_eq!(logged.iter().filter(|line| line.starts_with("DEL gone")).count(), 300);
        server.check("set live v", "+OK\r\n");
        server.check("randomkey", "$4\r\nlive\r\n");
    }
}
