//! Upgrades of two regions from the release that `--previous` names.
//!
//! Each case runs with `region-name` and append-only files, and with `active-replica` and snapshots.

use super::deployment::{ActiveActiveRegions, LIMIT_MS, expect, send_all};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::{Node, REPLY_MS};
use harness::program::Program;
use harness::wire::{ValueExt, Wire};
use harness::writer::{self, Attempt, Pace, Writer};
use std::collections::BTreeSet;

/// The confirmed writes, the unconfirmed writes of each region, a query, and its result after the upgrade.
const MERGES: &[[&str; 5]] = &[
    ["SET s old", "SET s first", "SET s second", "GET s", "second"],
    ["SET a x", "APPEND a y", "", "GET a", "xy"],
    ["MSET d0 1 d1 1", "DEL d0", "DEL d1", "EXISTS d0 d1", "0"],
    ["", "SET brief 1; DEL brief", "", "EXISTS brief", "0"],
    ["INCRBY n 10", "INCRBY n 5; DECR n", "INCRBY n 100", "GET n", "114"],
    ["INCRBY reset 10", "DEL reset", "INCR reset", "GET reset", "1"],
    ["INCRBYFLOAT f 1", "INCRBYFLOAT f 0.5", "INCRBYFLOAT f 0.25", "GET f", "1.75"],
    ["SET e v", "", "EXPIREAT e 9000000000", "EXPIRETIME e", "9000000000"],
    ["SET p v EX 9000", "PERSIST p", "", "TTL p", "-1"],
    ["SET from v", "RENAME from to", "", "MGET from to", " v"],
    [
        "HSET h a 1 n 1",
        "HDEL h a; HINCRBY h n 2",
        "HSET h b 2; HINCRBY h n 4",
        "HMGET h a b n",
        " 2 7",
    ],
    [
        "HSET he f v",
        "HEXPIREAT he 9000000000 FIELDS 1 f",
        "",
        "HEXPIRETIME he FIELDS 1 f",
        "9000000000",
    ],
    ["SADD set a b", "SREM set a; SADD set c", "SADD set d", "SORT set ALPHA", "b c d"],
    ["SADD gone a b", "DEL gone", "SADD gone c", "SMEMBERS gone", "c"],
    [
        "ZADD z 1 a 2 b",
        "ZREM z a; ZINCRBY z 1 b",
        "ZINCRBY z 2 b; ZADD z 9 c",
        "ZRANGE z 0 -1 WITHSCORES",
        "b 5 c 9",
    ],
    ["RPUSH l a b", "LPOP l; RPUSH l c", "RPUSH l d", "LRANGE l 0 -1", "b c d"],
    [
        "XADD x 1-1 f a",
        "XADD x 3-1 f c; XDEL x 1-1",
        "XADD x 2-1 f b",
        "XRANGE x - +",
        "2-1 f b 3-1 f c",
    ],
    ["XADD g 1-1 f a", "", "XGROUP CREATE g readers 0", "XINFO CONSUMERS g readers", ""],
    ["PFADD hll a", "PFADD hll b", "PFADD hll c", "PFCOUNT hll", "3"],
    ["SETBIT bits 1 1", "", "SETBIT bits 100 1", "BITCOUNT bits", "2"],
    ["", "GEOADD geo 2 48 paris", "GEOADD geo 139 35 tokyo", "ZCARD geo", "2"],
    [
        r#"JSON.SET j $ {"a":1,"b":1}"#,
        "JSON.SET j $.a 2",
        "JSON.SET j $.b 3",
        "JSON.GET j $.*",
        "[2,3]",
    ],
    ["TS.ADD ts 1 1", "TS.ADD ts 2 2", "", "TS.RANGE ts - +", "1 1 2 2"],
    ["BF.ADD bf a", "", "BF.ADD bf b", "BF.MEXISTS bf a b", "1 1"],
    ["", "CF.ADD cf a", "", "CF.EXISTS cf a", "1"],
    ["CMS.INITBYDIM cms 10 2", "", "CMS.INCRBY cms a 3", "CMS.QUERY cms a", "3"],
    ["TOPK.RESERVE top 2", "TOPK.ADD top a", "", "TOPK.LIST top", "a"],
    ["TDIGEST.CREATE td", "", "TDIGEST.ADD td 4", "TDIGEST.MAX td", "4"],
    ["", "VADD v VALUES 2 1 0 a", "", "VCARD v", "1"],
    ["", "", "ARSET array 3 a", "ARGET array 3", "a"],
    [
        "",
        "SELECT 3; SET moved v",
        "SELECT 3; INCR other",
        "EVAL redis.call('SELECT',3);return(redis.call('DBSIZE')) 0",
        "2",
    ],
];

/// One write of a rolling upgrade. Its arguments are its name and that of the writer's last acknowledged write.
const WRITE: &str = "redis.call('INCR', 'count') redis.call('RPUSH', 'list', ARGV[1]) redis.call('SADD', 'set', ARGV[1]) \
    redis.call('SET', 'latest:' .. ARGV[1], 1) return redis.call('DEL', 'latest:' .. ARGV[2])";
/// The number of writes that each region accepts before, between and after the restarts.
const STAGE_WRITES: u64 = 300;

/// Kills both regions during a partition, and starts `program` on their data directories.
pub(super) fn files(program: &Program, previous: Option<&Program>) -> Outcome {
    with_each_pair(previous, "active-upgrade-files", |pair| {
        let write = |pair: &ActiveActiveRegions, region: usize, column: usize| {
            MERGES.iter().try_for_each(|row| send_all(pair.primary(region), row[column]))
        };
        write(pair, 0, 0)?;
        pair.wait_until_confirmed()?;
        pair.partition(true, |_, _| true);
        (0..2).try_for_each(|region| write(pair, region, 1 + region))?;
        for node in pair.regions.iter_mut().flat_map(|region| &mut region.group.nodes) {
            node.query(&["SAVE"])?;
            node.kill();
            node.set_program(program);
            node.start()?;
        }
        pair.wait_until_confirmed()?;
        for node in [pair.primary(0), pair.primary(1)] {
            MERGES.iter().try_for_each(|[.., query, result]| expect(node, query, result))?;
        }
        // The converted values merge like any others.
        pair.partition(true, |_, _| true);
        (0..2)
            .try_for_each(|region| send_all(pair.primary(region), "INCR n; LPOP l; RPUSH l e"))?;
        pair.heal()?;
        expect(pair.primary(0), "GET n", "116")?;
        expect(pair.primary(0), "LRANGE l 0 -1", "c d e e")
    })
}

/// Restarts one region after the other with `program`, while a client writes to each.
pub(super) fn rolling(program: &Program, previous: Option<&Program>) -> Outcome {
    with_each_pair(previous, "active-upgrade-rolling", |pair| {
        let writers: Vec<_> =
            (0..2).map(|region| start_writer(pair.primary(region).port)).collect();
        upgrade_in_turn(pair, program, &writers)?;
        let writes = writer::stop_all(writers)?;
        let acknowledged: Vec<_> = writes.into_iter().map(|writes| writes.state).collect();
        pair.wait_until_confirmed()?;
        check_writes(pair.primary(0), &acknowledged)
    })
}

fn with_each_pair(
    previous: Option<&Program>,
    name: &str,
    case: impl Fn(&mut ActiveActiveRegions) -> Outcome,
) -> Outcome {
    let missing =
        || Failure::new("pass the binary of an earlier release with --previous").missing();
    let previous = previous.ok_or_else(missing)?;
    case(&mut ActiveActiveRegions::named(
        previous,
        &format!("{name}-aof"),
        2,
        &["appendonly yes"],
    )?)
    .during(|| "with append-only files".to_owned())?;
    case(&mut ActiveActiveRegions::pair(previous, &format!("{name}-rdb"))?)
        .during(|| "with snapshots".to_owned())
}

fn upgrade_in_turn(
    pair: &mut ActiveActiveRegions,
    program: &Program,
    writers: &[Writer<Vec<String>>],
) -> Outcome {
    let wait_for_writes = || writer::await_all(writers, STAGE_WRITES, LIMIT_MS);
    for node in pair.regions.iter_mut().flat_map(|region| &mut region.group.nodes) {
        wait_for_writes()?;
        let mut wire = node.wire()?;
        wire.send(&["SHUTDOWN", "SAVE"])?;
        node.process().map(|process| process.wait(LIMIT_MS)).transpose()?;
        node.set_program(program);
        node.start()?;
    }
    wait_for_writes()
}

/// Writes to the server at `port` through its restart. The state is the names of the acknowledged writes, in order.
fn start_writer(port: u16) -> Writer<Vec<String>> {
    let mut wire = None;
    // A write without a reply may have taken effect, so its name is not used again.
    let mut number = 0_u64;
    Writer::with_state(Vec::<String>::new(), Pace::every(1), move |acknowledged, _| {
        number += 1;
        let name = format!("{port}:{number}");
        let last = acknowledged.last().map_or("", String::as_str);
        wire = wire.take().or_else(|| Wire::open(port, REPLY_MS, None).ok());
        wire.take_if(|wire| wire.ok(&["EVAL", WRITE, "0", &name, last]).is_err());
        if wire.is_none() {
            return Ok(Attempt::Failed(format!("port {port} did not accept the write")));
        }
        acknowledged.push(name);
        Ok(Attempt::Acknowledged)
    })
}

/// Checks that each acknowledged write took effect once. A write without a reply may have taken effect too.
fn check_writes(node: &Node, acknowledged: &[Vec<String>]) -> Outcome {
    let names = |arguments: &[&str]| -> Outcome<BTreeSet<String>> {
        Ok(node.wire()?.ok(arguments)?.items().iter().map(ValueExt::text).collect())
    };
    let listed = names(&["LRANGE", "list", "0", "-1"])?;
    let latest = names(&["KEYS", "latest:*"])?;
    let lost = acknowledged.iter().flatten().filter(|name| !listed.contains(*name)).count();
    ensure(lost == 0, || format!("{lost} acknowledged writes are lost"))?;
    for line in ["GET count", "LLEN list", "SCARD set"] {
        expect(node, line, &listed.len().to_string())?;
    }
    let deleted = acknowledged.iter().flat_map(|names| names.iter().rev().skip(1));
    let back = deleted.filter(|name| latest.contains(&format!("latest:{name}"))).count();
    ensure(back == 0, || format!("{back} deleted keys are back"))?;
    println!("{} writes, each applied once in both regions", listed.len());
    Ok(())
}
