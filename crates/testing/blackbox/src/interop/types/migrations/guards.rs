//! `redoubt migrate` names every difference, and refuses the steps that would lose data.

use super::super::words;
use super::sides::Side;
use super::tool::{Run, Tool};
use super::{CUTOVER, CaseContext, LIBRARY, MANAGED};
use harness::failure::{Outcome, ensure};
use harness::wire::shown;
use rustix::process::Signal;

pub fn differences(context: &CaseContext) -> Outcome {
    differences_among(context, 5_000)
}

pub fn differences_among_a_million(context: &CaseContext) -> Outcome {
    differences_among(context, 1_000_000)
}

fn differences_among(context: &CaseContext, count: u64) -> Outcome {
    let mut source = Side::single(context, "", &[])?;
    let target = Side::redoubt(context, &[&[0]])?;
    source.fill(count)?;
    let fields: Vec<String> = (0..600).map(|number| format!("f{number} {number}")).collect();
    let hash = format!("HSET hash {}", fields.join(" "));
    run(&source, &[&hash, "SET session v PXAT 9999999999999", "SELECT 3", "SET other v"])?;
    let tool = Tool::new(context, &source, &target);
    let mut copy = tool.start("copy", &[])?;
    let verified = tool.run("verify", &[])?.require(0, "verified")?;
    ensure(verified["keys"] == count + 3, || verified.to_string())?;

    // The copy must not notice these writes, so that only the comparison finds them.
    let damage = [
        "CLIENT IMPORT-SOURCE ON",
        "HSET hash f77 78",
        "DEL {2}static:2345",
        "PEXPIREAT session 9999999999998",
        "SELECT 5",
        "SET extra v",
        "CONFIG RESETSTAT",
    ];
    copy.signal(Signal::STOP);
    target.wire()?.ok(&["PING"])?;
    run(&target, &damage)?;
    copy.signal(Signal::CONT);
    let verify = tool.run("verify", &[])?;
    verify.require(1, "verified")?;
    require_named(&verify, &["0 hash", "0 session", "0 {2}static:2345", "5 extra"])?;
    tool.run("cutover", &CUTOVER)?.require_error("verification has not passed")?;
    tool.run("verify", &[])?.require(0, "verified")?;
    target.require_filled(count)?;

    // A flush names no keys.
    run(&source, &["SELECT 3", "FLUSHDB"])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    require_reply(&target, &["SELECT 3", "DBSIZE"], ":0")?;

    source.restart_empty()?;
    copy.finish()?.require_error("may have lost its data")?;
    target.require_filled(count)
}

/// An application changes `notify-keyspace-events` after the verification.
pub fn lost_notifications(context: &CaseContext) -> Outcome {
    let source =
        Side::single(context, &format!("{MANAGED} -client"), &["notify-keyspace-events KA"])?;
    let target = Side::redoubt(context, &[&[0]])?;
    let tool = Tool::new(context, &source, &target);
    let _copy = tool.start("copy", &[])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    run(&source, &["CONFIG SET notify-keyspace-events Egx", "SET k v"])?;
    tool.run("cutover", &CUTOVER)?.require_error("Set notify-keyspace-events to EA")
}

/// An administrator's mistakes, and a rollback of data that Redis 7.0 cannot hold.
pub fn mistakes(context: &CaseContext) -> Outcome {
    let source = Side::single(context, "", &[])?;
    let target = Side::redoubt(context, &[&[0]])?;
    run(&source, &["SET k old", "SET document old", "CONFIG SET maxmemory-policy allkeys-lfu"])?;
    run(&target, &["SET own v"])?;
    let mut tool = Tool::new(context, &source, &target);
    tool.arguments.swap(0, 1);
    tool.run("copy", &[])?.require_error("does not run Redoubt")?;
    tool.arguments.swap(0, 1);
    source.wire()?.ok(&["FUNCTION", "LOAD", LIBRARY])?;
    run(&source, &["ACL SETUSER migrator -function"])?;
    tool.run("check", &[])?.require(1, "checked")?;
    run(&source, &["ACL SETUSER migrator +function"])?;
    tool.run("copy", &[])?.require_error("the target has 1 keys")?;
    tool.run("rollback", &[])?.require_error("records no cutover")?;
    let mut copy = tool.start("copy", &["--replace"])?;
    copy.await_event("in_sync")?;
    tool.run("copy", &[])?.require_error("already running")?;
    run(&source, &["ACL DELUSER app"])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    for _ in 0..2 {
        tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    }
    copy.finish()?.require(0, "cut_over")?;
    require_reply(&target, &["MGET k own"], r#"["old", null]"#)?;
    require_reply(&target, &["ACL GETUSER app"], "null")?;
    require_reply(
        &target,
        &["CONFIG GET maxmemory-policy"],
        r#"["maxmemory-policy", "allkeys-lfu"]"#,
    )?;
    require_reply(&target, &["CONFIG GET import-mode"], r#"["import-mode", "no"]"#)?;
    tool.run("copy", &["--dir", "another"])?.require_error("retired by a cutover")?;

    run(
        &target,
        &["SET k new", "DEL document", "JSON.SET document $ 1", "ACL SETUSER later on >secret"],
    )?;
    let rollback = tool.run("rollback", &CUTOVER)?;
    rollback.require_error("cannot hold")?;
    require_named(&rollback, &["0 document"])?;
    require_reply(&source, &["GET document"], r#""old""#)?;
    require_reply(&source, &["SET k late"], "-NOREPLICAS Not enough good replicas to write.")?;
    run(&target, &["SET k newer", "DEL document"])?;
    tool.run("rollback", &CUTOVER)?.require(0, "cut_over")?;
    require_reply(&source, &["APPEND k !", "GET k", "AUTH later secret"], "+OK")?;
    require_reply(&source, &["GET k"], r#""newer!""#)?;

    run(&target, &["CONFIG SET min-replicas-to-write 0", "SET k late"])?;
    tool.run("copy", &[])?.require_error("1 write commands since the cutover")?;

    let mut copy = tool.start("copy", &["--replace"])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    copy.finish()?;
    tool.run("rollback", &["--discard-writes"])?.require(0, "note")?;
    require_reply(&source, &["SET k again"], "+OK")?;
    tool.run("rollback", &[])?.require_error("without the writes made on the target")?;
    tool.run("copy", &[])?.require_error("the last rollback discarded")
}

pub(super) fn run(side: &Side, lines: &[&str]) -> Outcome {
    side.wire()?.pipeline(&lines.iter().copied().map(words).collect::<Vec<_>>()).map(drop)
}

/// Requires the reply `expected` to the last of `lines`.
pub(super) fn require_reply(side: &Side, lines: &[&str], expected: &str) -> Outcome {
    let mut wire = side.wire()?;
    let mut reply = String::new();
    for line in lines {
        reply = shown(&wire.call(&line.split(' ').collect::<Vec<_>>())?);
    }
    ensure(reply == expected, || format!("{lines:?} returned {reply} instead of {expected}"))
}

/// Requires that `run` has named exactly the keys in `expected`, each after its database.
pub(super) fn require_named(run: &Run, expected: &[&str]) -> Outcome {
    let differences = run.events()?.into_iter().filter(|event| event["event"] == "difference");
    let name = |event: serde_json::Value| {
        format!("{} {}", event["db"], event["key"].as_str().unwrap_or_default())
    };
    let mut named: Vec<String> = differences.map(name).collect();
    named.sort();
    ensure(named == expected, || format!("the differences are {named:?} instead of {expected:?}"))
}
