//! The outcomes of concurrent writes. The scenarios include those in the Active-Active documentation of Redis
//! Enterprise; where the result differs from the one documented there, the name says so and the manual lists it.
//!
//! A step is `region: command`, optionally followed by `=> reply`. The region `*` stands for all. `sync` exchanges the
//! writes so far. `K` is a key of the scenario's own.

use crate::support::active_active::{
    connect, expect, partition, regions, run, synchronize, synchronize_fully, wait_for,
};

#[rustfmt::skip]
const SCENARIOS: &[(&str, &str)] = &[
    ("the later string wins", "a: set K a; b: set K b; sync; *: get K => b; a: set K c; sync; *: get K => c; b: set K d; sync; *: get K => d"),
    ("counters add up", "a: incrby K 7; b: incrby K 3; a: get K => 7; sync; *: get K => 10; a: decrby K 3; b: incrby K 6; sync; *: get K => 13"),
    ("floats add up", "a: incrbyfloat K 1.5; b: incrbyfloat K 0.25; sync; *: get K => 1.75"),
    ("a deletion resets the increments that it has seen", "a: incrby K 10; sync; a: incr K; b: del K; sync; *: get K => 1"),
    ("a sum beyond 64 bits saturates", "a: incrby K 9223372036854775807; b: incrby K 5; sync; *: get K => 9223372036854775807"),
    ("a sum of floats saturates", "a: incrbyfloat K 1e308; b: incrbyfloat K 1e308; sync; *: getrange K 0 5 => 179769"),
    ("an update wins over a deletion", "a: set K a; sync; a: append K b; b: del K; sync; *: get K => ab"),
    ("the later expiry wins", "a: set K v; sync; b: expireat K 4000000050; a: expireat K 4000000010; sync; *: expiretime K => 4000000050"),
    ("PERSIST wins over expiries", "a: set K v; sync; c: persist K; a: expire K 1000; b: expire K 5000; sync; *: ttl K => -1"),
    ("an expiry does not outlive its key", "a: sadd K x; sync; a: expire K 1000; b: del K; sync; c: sadd K y; sync; *: ttl K => -1"),
    ("hash fields merge", "a: hset K f1 a; b: hset K f2 b; sync; *: hmget K f1 f2 => a b"),
    ("hash counters add up", "a: hset K n 1; sync; a: hincrby K n 2; b: hincrby K n 3; sync; *: hget K n => 6"),
    ("a field update wins over its removal", "a: hset K f 1 g 1; sync; a: hset K f 2; b: hdel K f g; sync; *: hgetall K => f 2"),
    ("the later field expiry wins", "a: hset K f 1; sync; a: hexpireat K 4000000050 fields 1 f; b: hexpireat K 4000000010 fields 1 f; sync; *: hexpiretime K fields 1 f => 4000000050"),
    ("sets unite, and a removal affects what it has seen", "a: sadd K a; b: sadd K b; sync; *: sort K alpha => a b; a: srem K a; b: sadd K c; a: srem K c; sync; *: sort K alpha => b c"),
    ("an add wins over a removal", "a: sadd K x; sync; a: sadd K x; b: srem K x; sync; *: smembers K => x"),
    ("a new member survives the deletion of its set", "a: sadd K e1; sync; a: sadd K e2; b: del K; sync; *: smembers K => e2"),
    ("sequential sorted set adds", "a: zadd K 1.1 x; sync; b: zadd K 1.2 y; sync; *: zrange K 0 -1 => x y"),
    ("the later score wins", "a: zadd K 1.1 x; b: zadd K 2.1 x; a: zscore K x => 1.1; sync; *: zscore K x => 2.1"),
    ("a rejected ZADD writes nothing", "a: zadd K 1 m; sync; b: zadd K 5 m; a: zadd K nan m => ERR value is not a valid float; sync; *: zscore K m => 5"),
    ("ZADD of the same score wins over a removal", "a: zadd K 1 m; sync; b: zrem K m; a: zadd K 1 m; sync; *: zscore K m => 1"),
    ("ZADD CH of the same score wins over a removal", "a: zadd K 1 m; sync; b: zrem K m; a: zadd K ch 1 m; sync; *: zscore K m => 1"),
    ("ZADD XX of the same score wins over a removal", "a: zadd K 1 m; sync; b: zrem K m; a: zadd K xx 1 m; sync; *: zscore K m => 1"),
    ("GEOADD of the same position wins over a removal", "a: geoadd K 13 38 m; sync; b: zrem K m; a: geoadd K 13 38 m; sync; *: zrange K 0 -1 => m"),
    ("HSETEX of the same value wins over a removal", "a: hset K f 1; sync; b: hdel K f; a: hsetex K fields 1 f 1; sync; *: hget K f => 1"),
    ("SMOVE of an existing member wins over a removal", "a: sadd K x; a: sadd K2 x; sync; b: srem K x; a: smove K2 K x; sync; *: smembers K => x"),
    ("an unmet condition writes nothing", "a: zadd K 1 m; sync; b: zrem K m; a: zadd K nx 2 m; a: zadd K gt 1 m; sync; *: exists K => 0"),
    ("GETEX PERSIST wins over an expiry", "a: set K v; sync; a: getex K persist; b: expire K 1000; sync; *: ttl K => -1"),
    ("LREM removes the elements that it has found", "a: rpush K x 1 x 2 x 3 x 4 x; sync; a: lrem K 2 x; b: lrem K -2 x; sync; *: lrange K 0 -1 => 1 2 x 3 4"),
    ("scores add up", "a: zadd K 1.1 x; sync; a: zincrby K 1.0 x; b: zincrby K 1.0 x; sync; *: zscore K x => 3.1"),
    ("a removal takes the score that it has seen", "a: zadd K 4.1 x; sync; a: zrem K x; b: zincrby K 2.0 x => 6.1; sync; *: zscore K x => 2"),
    ("a range removal affects what it has seen", "a: zadd K 1 x 3 z; sync; a: zremrangebyscore K 0 2; b: zadd K 2 y; sync; *: zrange K 0 -1 => y z"),
    ("sequential pushes", "a: lpush K hello; sync; b: lpush K world; sync; *: lrange K 0 -1 => world hello"),
    ("concurrent pushes", "a: rpush K m; sync; a: rpush K r1; b: rpush K r2; a: lpush K l1; b: lpush K l2; sync; *: lrange K 0 -1 => l2 l1 m r1 r2"),
    ("concurrent insertions", "a: lpush K x; sync; a: linsert K after x y1; b: linsert K after x y2; sync; *: lrange K 0 -1 => x y1 y2"),
    ("a push survives the deletion of its list", "a: lpush K x; sync; a: lpush K y; b: del K; sync; *: lrange K 0 -1 => y"),
    ("concurrent pops return the same element", "a: lpush K x y z; sync; b: rpop K => x; sync; a: rpop K => y; sync; a: rpop K => z; b: rpop K => z; sync; *: exists K => 0"),
    ("sequential HyperLogLog adds", "a: pfadd K x; sync; b: pfadd K y; sync; *: pfcount K => 2"),
    ("HyperLogLogs unite", "a: pfadd K x; b: pfadd K y; b: pfcount K => 1; sync; *: pfcount K => 2"),
    ("difference: PFADD wins over a deletion", "a: pfadd K e1 e2 e3; sync; a: pfadd K e4; b: del K; sync; *: pfcount K => 1"),
    ("streams unite", "a: xadd K * text hello; b: xadd K * text goodbye; sync; *: xlen K => 2"),
    ("generated IDs differ within one millisecond", "a: xadd K 9000000000000-0 f v; sync; *: xadd K * f v; *: xadd K * f v; sync; *: xlen K => 7"),
    ("an entry survives the deletion of its stream", "a: xadd K 1-1 text hello; sync; a: del K; b: xadd K 2-1 text goodbye; sync; *: xrange K - + => 2-1 text goodbye"),
    ("difference: equal IDs leave one entry", "a: xadd K 100-1 f a; b: xadd K 100-1 f b; sync; *: xrange K - + => 100-1 f b"),
    ("XREAD can skip an entry", "a: xadd K 110-1 f v; b: xadd K 115-2 f v; a: xadd K 120-1 f v; a: xadd K 130-1 f v; sync; a: xread streams K 120-1 => K 130-1 f v; *: xrange K - 120 => 110-1 f v 115-2 f v 120-1 f v"),
    ("a group receives an entry that arrives late", "a: xadd K 1-1 f v; a: xgroup create K g 0; sync; a: xadd K 3-1 f v; a: xreadgroup group g c noack streams K >; b: xadd K 2-1 f late; sync; b: xreadgroup group g c streams K > => K 2-1 f late; a: xreadgroup group g c noack streams K > => K 2-1 f late; sync; c: xreadgroup group g c streams K > => nil"),
    ("groups unite", "a: xadd K 1-1 f v; sync; a: xgroup create K g1 0; b: xgroup create K g2 0; sync; *: xgroup createconsumer K g1 c => 1; *: xgroup createconsumer K g2 c => 1"),
    ("a deletion wins over a new group", "a: xgroup create K g1 0 mkstream; sync; a: del K; b: xgroup create K g2 0; sync; *: exists K => 0"),
    ("difference: a new group wins over XGROUP DESTROY", "a: xgroup create K g 0 mkstream; sync; b: xgroup destroy K g; c: xgroup destroy K g; c: xgroup create K g 0; sync; *: xgroup createconsumer K g c => 1"),
    ("consumers and pending entries stay in their region", "a: xadd K 110-1 t v; a: xgroup create K g 0; a: xreadgroup group g alice streams K >; sync; a: xpending K g => 1 110-1 110-1 alice 1; b: xpending K g => 0 nil nil nil; b: xinfo consumers K g => "),
    ("acknowledgments replicate without gaps", "a: xadd K 110-0 f v; a: xadd K 120-0 f v; a: xadd K 130-0 f v; a: xgroup create K g 0; a: xreadgroup group g alice streams K >; a: xack K g 110-0 130-0; sync; b: xreadgroup group g bob count 1 streams K > => K 120-0 f v; a: xack K g 120-0; sync; c: xreadgroup group g carol streams K > => nil"),
    ("trimming affects what it has seen", "a: xadd K 1-1 f v; a: xadd K 5-1 f v; b: xadd K 2-1 f v; a: xtrim K maxlen 1; sync; *: xrange K - + => 2-1 f v 5-1 f v"),
    ("top-level JSON members merge", r#"a: json.set K $ {"x":1,"y":1}; sync; a: json.set K $.x 2; a: json.set K $.p 1; b: json.del K $.y; b: json.set K $.q 1; sync; *: json.get K => {"x":2,"p":1,"q":1}"#),
    ("a JSON deletion wins over an update", r#"a: json.set K $ {"f":1}; sync; a: json.del K; b: json.set K $.f [1]; sync; *: exists K => 0"#),
    ("a new document wins over a deletion", r#"a: json.set K $ {"f":1}; sync; b: json.set K $ {"f":2}; a: json.del K; sync; *: json.get K => {"f":2}"#),
    ("difference: the later JSON member wins", r#"a: json.set K $ {"f":"a"}; sync; a: json.set K $.f {}; b: json.set K $.f ["z"]; sync; *: json.get K => {"f":["z"]}"#),
    ("difference: the later new document wins", r#"a: json.set K $ {"f":"a"}; b: json.set K $ {"f":"b"}; sync; *: json.get K => {"f":"b"}"#),
    ("difference: an update survives a new document", r#"a: json.set K $ {"f1":1}; sync; a: json.set K $ {"f2":2}; b: json.set K $.f1 3; sync; *: json.get K => {"f2":2,"f1":3}"#),
    ("a later empty object replaces a member", r#"a: json.set K $ {"c":{"blue":1}}; sync; a: json.set K $.c.red 1; b: json.set K $.c {}; b: json.set K $.c.green 1; sync; *: json.get K => {"c":{"green":1}}"#),
    ("elements of a JSON array are united", r#"a: json.set K $ {"g":[]}; sync; a: json.arrappend K $.g 1; b: json.arrappend K $.g 2; sync; *: json.get K => {"g":[1,2]}"#),
    ("edits of a JSON array run in order", "a: json.set K $ [1,2]; sync; a: json.arrpop K $ 1; b: json.arrinsert K $ 0 0; sync; *: json.get K => [0,1]"),
    ("items of a filter are united", "a: bf.add K x; b: bf.add K y; sync; *: bf.mexists K x y => 1 1; a: bf.add K z; c: bf.add K w; sync; *: bf.mexists K z w => 1 1"),
    ("samples are united", "a: ts.add K 2 20; b: ts.add K 1 10; c: ts.add K 3 30; sync; a: ts.madd K 4 40 K 6 60; b: ts.add K 5 50; sync; *: ts.range K - + => 1 10 2 20 3 30 4 40 5 50 6 60"),
    ("a compaction rule runs once in each region", "a: ts.create K; a: ts.create K2; a: ts.createrule K K2 aggregation sum 10; sync; a: ts.add K 1 1; a: ts.add K 2 2; a: ts.add K 11 4; sync; *: ts.range K2 - + => 0 3"),
    ("a rule that two regions create retains all samples", "a: ts.create K; a: ts.create K2; sync; a: ts.createrule K K2 aggregation sum 10; b: ts.createrule K K2 aggregation sum 10; a: ts.add K 1 1; b: ts.add K 2 2; sync; *: ts.range K - + => 1 1 2 2"),
    ("a new rule covers concurrent samples", "a: ts.create K; a: ts.create K2; sync; a: ts.createrule K K2 aggregation sum 10; b: ts.add K 1 1; b: ts.add K 11 2; sync; *: ts.range K2 - + => 0 1"),
    ("a sample retains the destination of its rule", "a: ts.create K; a: ts.create K2; a: ts.createrule K K2 aggregation sum 10; a: ts.add K 1 1; sync; a: del K2; b: ts.add K 11 2; sync; a: ts.add K 21 4; sync; *: ts.range K2 - + => 0 1 10 2"),
    ("an edit survives a temporary value", "b: append K 1; a: set K 5; a: set K 6; a: del K; sync; *: get K => 1"),
    ("an addition survives removals that together empty a value", r#"a: json.set K $ {"a":1,"b":1}; sync; a: json.del K $.a; b: json.del K $.b; a: json.set K $.c 1; sync; *: json.get K => {"c":1}"#),
    ("removing the last member removes no other", r#"a: json.set K $ {"a":1}; sync; a: json.del K $.a; b: json.set K $.c 1; sync; *: json.get K => {"c":1}"#),
    ("removing the last vector removes no other", "a: vadd K values 2 1 0 x; sync; a: vrem K x; b: vadd K values 2 0 1 y; sync; *: vrandmember K 9 => y"),
    ("an increment is added to a concurrent value", "a: incr K; b: set K 100; sync; *: get K => 101"),
    ("a deletion removes a new group from the next stream too", "a: xadd K 1-1 f v; sync; a: xgroup create K g 0; b: del K; b: xadd K 2-1 f v; sync; *: xinfo groups K => "),
    ("bits are united", "a: setbit K 1 1; b: setbit K 9 1; sync; a: setbit K 2 1; c: setbit K 100 1; sync; *: bitcount K => 4"),
    ("the later value of one bit wins", "a: set K @; sync; a: setbit K 7 1; b: setbit K 7 1; b: setbit K 7 0; sync; *: get K => @"),
    ("appended texts are ordered by time", "a: set K x; sync; b: append K 1; a: append K 2; sync; *: get K => x12"),
    ("a later string replaces an edit", "a: set K x; sync; a: append K y; b: set K z; sync; *: get K => z"),
    ("a later edit applies to a new string", "a: set K x; sync; b: set K z; a: append K y; sync; *: get K => zy"),
    ("counts of a sketch add up", "a: cms.initbydim K 20 2; sync; a: cms.incrby K x 2; b: cms.incrby K x 3; sync; *: cms.query K x => 5"),
    ("JSON numbers add up", r#"a: json.set K $ {"n":0}; sync; a: json.numincrby K $.n 1; b: json.numincrby K $.n 2; sync; *: json.get K => {"n":3}"#),
    ("ZADD GT retains the greater score", "a: zadd K gt 100 m; b: zadd K gt 50 m; sync; *: zscore K m => 100"),
    ("ZADD LT retains the lower score", "a: zadd K lt 50 m; b: zadd K lt 100 m; sync; *: zscore K m => 50"),
    ("sums of floats have no rounding error", "a: incrbyfloat K 0.1; sync; a: incrbyfloat K 0.1; b: incrbyfloat K 0.1; sync; *: get K => 0.3"),
    ("the same rename does not double a list", "a: rpush K x y x; sync; a: rename K K2; b: rename K K2; sync; *: lrange K2 0 -1 => x y x"),
    ("a surviving increment retains its expiry", "a: incr K; a: expireat K 4000000000; sync; a: del K; b: incr K; sync; *: expiretime K => 4000000000"),
    ("a surviving field retains the expiry of its key", "a: hset K f 1; a: expireat K 4000000000; sync; a: del K; b: hset K g 2; sync; *: expiretime K => 4000000000; *: hkeys K => g"),
    ("a surviving field retains its own expiry", "a: hset K f 1 g 1; a: hexpireat K 4000000000 fields 1 f; sync; a: hdel K f; b: hincrby K f 1; sync; *: hexpiretime K fields 1 f => 4000000000"),
    ("a collection wins over a string", "a: sadd K x; b: set K v; sync; *: smembers K => x"),
    ("a rename is a deletion and a new key", "a: sadd K x; sync; a: rename K K2; b: sadd K y; sync; *: smembers K => y; *: smembers K2 => x"),
];

#[test]
fn concurrent_writes_merge() {
    let servers = regions(3);
    let mut phases: Vec<_> = SCENARIOS.iter().map(|(_, steps)| steps.split("; sync; ")).collect();
    let mut failures = Vec::new();
    // All scenarios advance together, so that they share their synchronizations.
    let count = phases.iter().map(|steps| steps.clone().count()).max().unwrap();
    for _ in 0..count {
        let current = phases.iter_mut().map(Iterator::next);
        partition(&servers);
        for (index, steps) in current.enumerate() {
            for step in steps.into_iter().flat_map(|steps| steps.split("; ")) {
                let step = step.replace('K', &format!("key:{index}:"));
                let (region, rest) = step.split_once(": ").unwrap();
                let (line, expected) = rest
                    .split_once(" => ")
                    .map_or((rest, None), |(line, reply)| (line, Some(reply)));
                for (server, name) in servers
                    .iter()
                    .zip(crate::support::active_active::NAMES)
                    .filter(|(_, name)| ["*", name].contains(&region))
                {
                    let reply = run(server, line);
                    if expected
                        .map_or(reply.contains("ERR") || reply.contains("WRONGTYPE"), |expected| {
                            reply != expected
                        })
                    {
                        failures.push(format!(
                            "{}: {step}: region {name} returned {reply:?}",
                            SCENARIOS[index].0
                        ));
                    }
                }
            }
        }
        // Regions agree on the order of edits only once they are confirmed.
        synchronize_fully(&servers);
    }
    assert!(failures.is_empty(), "{failures:#?}");
    assert!(servers.iter().map(|server| server.info("region_conflicts")).sum::<u64>() > 0);
}

#[test]
fn a_region_with_pending_entries_relays_the_progress_of_another() {
    let servers = regions(3);
    let [a, b, c] = &servers[..] else { unreachable!() };
    for line in ["xadd log 1-0 f v", "xadd log 2-0 f v", "xgroup create log g 0"] {
        run(a, line);
    }
    synchronize(&servers);
    partition(&servers);
    run(b, "xreadgroup group g bob count 1 streams log >");
    run(a, "xreadgroup group g alice streams log >");
    expect(a, "xack log g 1-0 2-0", "2");
    connect(&servers[..2]);
    wait_for(b, "xinfo groups log", "last-delivered-id 2-0");
    partition(&servers);
    b.connect().set("region-peers", &format!("c=127.0.0.1:{}", c.port));
    c.connect().set("region-peers", &format!("b=127.0.0.1:{}", b.port));
    wait_for(c, "xinfo groups log", "last-delivered-id 2-0");
}
