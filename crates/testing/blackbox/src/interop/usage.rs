//! Checks that LRU idle times and LFU counters survive snapshots and full syncs between Redoubt and Redis, in both
//! directions.

use super::CaseContext;
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wire::ValueExt;
use resp::Value;
use std::fs;

/// The number of fields of the large value, which is saved in fragments.
const LARGE_FIELDS: u32 = 5_000;
/// The tolerance for idle times.
const PASSED_S: i64 = 600;

/// An eviction policy, with the matching option of RESTORE and subcommand of OBJECT.
const POLICIES: [(&str, &str, &str); 2] =
    [("allkeys-lru", "IDLETIME", "IDLETIME"), ("volatile-lfu", "FREQ", "FREQ")];

/// Checks that Redis reads the access statistics of Redoubt.
pub fn to_redis(context: &CaseContext) -> Outcome {
    moves(context, &context.redoubt, &context.redis)
}

/// Checks that Redoubt reads the access statistics of Redis.
pub fn from_redis(context: &CaseContext) -> Outcome {
    moves(context, &context.redis, &context.redoubt)
}

fn moves(context: &CaseContext, from: &Program, to: &Program) -> Outcome {
    for (policy, option, question) in POLICIES {
        let settings = [format!("maxmemory-policy {policy}"), "lfu-decay-time 0".to_owned()];
        let place = |name: &str| context.directory.join(format!("{policy}-{name}"));
        let server = |program: &Program, name: &str| {
            Node::server(program, &place(name), ports::free(1)?, &settings)
        };
        let from = server(from, "from")?;
        let keys = fill(&from, option)?;
        from.query(&["SAVE"])?;
        fs::create_dir_all(place("to"))?;
        fs::copy(from.directory.join("dump.rdb"), place("to").join("dump.rdb"))?;
        let loaded = server(to, "to")?;
        check_usage(&loaded, question, &keys)?;
        let replica = server(to, "replica")?;
        replica.follow(from.port)?;
        check_usage(&replica, question, &keys)?;
    }
    Ok(())
}

/// Creates small and large keys with distinct access statistics.
fn fill(node: &Node, option: &str) -> Outcome<Vec<(String, i64)>> {
    let mut wire = node.wire()?;
    wire.ok(&["SET", "small", "value"])?;
    let fields = (0..LARGE_FIELDS).flat_map(|field| [format!("field:{field}"), "v".to_owned()]);
    let arguments: Vec<String> =
        ["HSET", "large"].map(str::to_owned).into_iter().chain(fields).collect();
    wire.pipeline(&[arguments])?;
    let mut keys = Vec::new();
    for from in ["small", "large"] {
        let payload = wire.ok(&["DUMP", from])?;
        let payload = payload.as_bytes().unwrap_or_default().to_vec();
        for used in [0_u8, 3, 100, 255] {
            let key = format!("{from}:{used}");
            let amount = i64::from(used) * step(option);
            let arguments = ["RESTORE", &key, "0"].map(|word| word.as_bytes().to_vec());
            let tail = [payload.clone(), option.into(), amount.to_string().into_bytes()];
            let reply = wire.bytes(&[&arguments[..], &tail[..]].concat())?;
            ensure(reply == Value::Simple("OK".into()), || format!("RESTORE: {reply:?}"))?;
            keys.push((key, amount));
        }
    }
    Ok(keys)
}

/// Returns the spacing of the values. Idle times are far enough apart that a slow test cannot confuse them.
fn step(option: &str) -> i64 {
    if option == "IDLETIME" { 2 * PASSED_S } else { 1 }
}

/// Checks that the keys have the expected access statistics.
fn check_usage(node: &Node, question: &str, keys: &[(String, i64)]) -> Outcome {
    let mut wire = node.wire()?;
    let passed = if question == "IDLETIME" { PASSED_S } else { 0 };
    for (key, amount) in keys {
        let found = wire.ok(&["OBJECT", question, key])?.text().parse().unwrap_or(-1);
        ensure((*amount..=amount + passed).contains(&found), || {
            format!("OBJECT {question} {key} is {found}, not {amount}")
        })?;
    }
    Ok(())
}
