//! Append-only files in both directions, with a base in RDB format and with a base of commands.

use super::CaseContext;
use super::{compare, load};
use base::random::Random;
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::wait;
use harness::wire::{ValueExt, shown};
use std::fs;

/// The deadline of a rewrite.
const REWRITE_MS: u64 = 60_000;
/// Batches of random string commands before and after the rewrite.
const BATCHES: u32 = 5;

/// Commands for every type; `@` is replaced with a key prefix. Many are logged as other commands.
const WRITES: &[&str] = &[
    "RPUSH @list a b 3 d",
    "BLMOVE @list @list LEFT RIGHT 1",
    "SADD @set only",
    "SPOP @set",
    "SADD @set 1 2 3",
    "HSET @hash f v n 1",
    "HINCRBYFLOAT @hash n 0.5",
    "ZADD @zset 1 a 2.5 b -inf c",
    "BZPOPMAX @zset 1",
    "PEXPIRE @zset 9000000",
    "PFADD @hll a b c",
    "XADD @stream 1-1 f v",
    "XADD @stream MAXLEN ~ 100 * f w",
    "XADD @stream * f x",
    "XGROUP CREATE @stream group 0",
    "XREADGROUP GROUP group consumer COUNT 2 STREAMS @stream >",
    "XACK @stream group 1-1",
    "XDEL @stream 1-1",
    "EVAL redis.call('incr',KEYS[1])redis.call('incr',KEYS[1]) 1 @counter",
];
const READS: &[&str] = &[
    "LRANGE @list 0 -1",
    "SORT @set",
    "HMGET @hash f n",
    "ZRANGE @zset 0 -1 WITHSCORES",
    "PEXPIRETIME @zset",
    "PFCOUNT @hll",
    "XRANGE @stream - +",
    "XPENDING @stream group",
    "GET @counter",
];
/// Hash field expiry, which Redis 7.0 does not have.
const FIELD_WRITES: &[&str] = &[
    "HSET @fields a 1 b 2 c 3",
    "HEXPIRE @fields 9000 FIELDS 2 a b",
    "HPERSIST @fields FIELDS 1 b",
    "HSETEX @fields EX 9000 FIELDS 1 d 4",
    "HGETEX @fields PX 9000000 FIELDS 1 c",
];
const FIELD_READS: &[&str] = &["HPEXPIRETIME @fields FIELDS 4 a b c d", "HMGET @fields a b c d"];
/// Key prefixes of the data in the base and in the incremental file.
const PREFIXES: [&str; 2] = ["base:", "incr:"];

/// Checks that the peer loads the files of Redoubt.
pub fn to_peer(context: &CaseContext) -> Outcome {
    let format = (context.peer == Peer::Valkey9).then(|| "rdb-format valkey".to_owned());
    moves(context, &context.redoubt, format.as_slice(), &context.redis)
}

/// Checks that Redoubt loads the files of the peer.
pub fn from_peer(context: &CaseContext) -> Outcome {
    moves(context, &context.redis, &[], &context.redoubt)
}

fn moves(context: &CaseContext, from: &Program, extra: &[String], to: &Program) -> Outcome {
    let (writes, reads) = match context.peer {
        Peer::Redis7 => (WRITES.to_vec(), READS.to_vec()),
        _ => ([WRITES, FIELD_WRITES].concat(), [READS, FIELD_READS].concat()),
    };
    for preamble in ["yes", "no"] {
        let directory = |name: &str| context.directory.join(format!("preamble-{preamble}-{name}"));
        let settings = ["appendonly yes".to_owned(), format!("aof-use-rdb-preamble {preamble}")];
        let source =
            Node::server(from, &directory("from"), ports::free(1)?, &[&settings, extra].concat())?;
        fill(&source, &writes)?;
        let files = directory("to").join("appendonlydir");
        fs::create_dir_all(&files)?;
        for entry in fs::read_dir(source.directory.join("appendonlydir"))? {
            let entry = entry?;
            // The source deletes the files from before the rewrite in the background.
            if let Err(error) = fs::copy(entry.path(), files.join(entry.file_name())) {
                ensure(!entry.path().exists(), || error.to_string())?;
            }
        }
        let target = Node::server(to, &directory("to"), ports::free(1)?, &settings)?;
        for prefix in PREFIXES {
            let expected = run(&source, &reads, prefix)?;
            let found = run(&target, &reads, prefix)?;
            ensure(expected == found, || {
                format!("preamble {preamble}: {expected:?} became {found:?}")
            })?;
        }
        compare::same(&mut source.wire()?, &mut target.wire()?)
            .during(|| format!("preamble {preamble}"))?;
    }
    Ok(())
}

/// Writes data, rewrites the file, and writes more. `compare` reads only strings, so other types go to database 2.
fn fill(server: &Node, writes: &[&str]) -> Outcome {
    let mut wire = server.wire()?;
    let mut random = Random::from_seed(8);
    let rewritten = || {
        wait::until("the end of the rewrite", REWRITE_MS, || {
            let fields = ["aof_rewrite_in_progress", "aof_rewrite_scheduled"];
            fields.iter().all(|name| server.info("persistence", name) == "0").then_some(())
        })
    };
    for prefix in PREFIXES {
        rewritten()?;
        run(server, writes, prefix)?;
        (0..BATCHES).try_for_each(|_| load::write(&mut wire, &mut random))?;
        if prefix == PREFIXES[0] {
            wire.ok(&["BGREWRITEAOF"])?;
        }
    }
    // Keys that are about to expire would differ between the two servers.
    for key in wire.ok(&["KEYS", "short:*"])?.items() {
        wire.ok(&["DEL", &key.text()])?;
    }
    Ok(())
}

fn run(server: &Node, lines: &[&str], prefix: &str) -> Outcome<Vec<String>> {
    let mut wire = server.wire()?;
    wire.ok(&["SELECT", "2"])?;
    let run = |line: &&str| {
        let line = line.replace('@', prefix);
        Ok(shown(&wire.ok(&line.split(' ').collect::<Vec<_>>())?))
    };
    lines.iter().map(run).collect()
}
