//! Checks that Redis function libraries survive replication to Redoubt and the way back to Redis.

use super::CaseContext;
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wait;
use std::fs;

/// The timeout for a change to reach a replica.
const REACH_MS: u64 = 10_000;

/// Loads libraries on a Redis primary, saves them in every format on a Redoubt replica, and checks that Redis loads
/// them.
pub fn carried(context: &CaseContext) -> Outcome {
    let server = |program: &Program, name: &str, settings: &[String]| {
        Node::server(program, &context.directory.join(name), ports::free(1)?, settings)
    };
    let primary = server(&context.redis, "primary", &[])?;
    primary.query(&["FUNCTION", "LOAD", &library("first", 1)])?;
    let replica = server(&context.redoubt, "replica", &[])?;
    replica.follow(primary.port)?;
    // These changes travel in the replication stream, and then in the full sync of a chained replica.
    primary.query(&["FUNCTION", "LOAD", &library("second", 2)])?;
    primary.query(&["FUNCTION", "LOAD", &library("third", 3)])?;
    primary.query(&["FUNCTION", "DELETE", "third"])?;
    primary.query(&["FUNCTION", "LOAD", "REPLACE", &library("second", 4)])?;
    let payload = primary.wire()?.ok(&["FUNCTION", "DUMP"])?;
    let payload = payload.as_bytes().unwrap_or_default().to_vec();
    let arguments = [&b"FUNCTION"[..], b"RESTORE", &payload, b"FLUSH"].map(<[u8]>::to_vec);
    primary.wire()?.bytes(&arguments)?;
    primary.query(&["SET", "last", "word"])?;
    wait::until("the last write", REACH_MS, || {
        replica.query(&["GET", "last"]).ok().filter(|text| text == "word")
    })?;
    let below = server(&context.redis, "below", &[])?;
    below.follow(replica.port)?;
    answers(&below)?;
    wait::until("the snapshot of the full sync to finish", REACH_MS, || {
        (replica.info("persistence", "rdb_bgsave_in_progress") == "0").then_some(())
    })?;
    replica.query(&["SAVE"])?;
    for name in ["snapshot", "base", "commands"] {
        let directory = context.directory.join(name);
        fs::create_dir_all(&directory)?;
        if name == "snapshot" {
            fs::copy(replica.directory.join("dump.rdb"), directory.join("dump.rdb"))?;
            answers(&server(&context.redis, name, &[])?)?;
            continue;
        }
        let preamble = if name == "base" { "yes" } else { "no" };
        let settings = [format!("aof-use-rdb-preamble {preamble}"), "appendonly yes".to_owned()];
        let mut from = server(&context.redoubt, &format!("{name}-from"), &settings)?;
        // A full sync triggers an AOF rewrite shortly after the data is loaded.
        let rewrites = || from.info("persistence", "aof_rewrites").parse().unwrap_or(0);
        let before: u64 = rewrites();
        from.follow(primary.port)?;
        wait::until("the rewrite", REACH_MS, || (rewrites() > before).then_some(()))?;
        from.kill();
        for entry in fs::read_dir(from.directory.join("appendonlydir"))? {
            let entry = entry?;
            fs::create_dir_all(directory.join("appendonlydir"))?;
            fs::copy(entry.path(), directory.join("appendonlydir").join(entry.file_name()))?;
        }
        answers(&server(&context.redis, name, &settings)?)?;
        // Redoubt must load its own files too.
        from.start()?;
        ensure(from.info("memory", "number_of_libraries") == "2", || {
            format!("the {name} was read without the libraries")
        })?;
    }
    Ok(())
}

/// Returns the source of a library with one function of the same name.
fn library(name: &str, answer: u32) -> String {
    format!(
        "#!lua name={name}\nredis.register_function{{function_name='{name}', flags={{'no-writes'}}, \
         callback=function() return {answer} end}}"
    )
}

/// Checks that a Redis server has the libraries and can run them.
fn answers(redis: &Node) -> Outcome {
    for (name, answer) in [("first", "1"), ("second", "4")] {
        let found = redis.query(&["FCALL_RO", name, "0"])?;
        ensure(found == answer, || format!("{name} returned {found}"))?;
    }
    ensure(redis.info("memory", "number_of_libraries") == "2", || "expected 2 libraries".to_owned())
}
