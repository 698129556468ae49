//! `redoubt migrate` harms neither side: it causes no eviction, and overwrites no write or user of another client.

use super::guards::{require_named, require_reply, run};
use super::sides::Side;
use super::tool::Tool;
use super::{CUTOVER, CaseContext, MANAGED};
use harness::failure::{Outcome, ensure};
use harness::wait;
use rustix::process::Signal;

const REFUSAL: &str =
    "-LOADING A migration is filling this server, which accepts writes after the cutover";

/// A cache at 70% of `maxmemory` has small values before large ones, and one that is larger than its free memory.
pub fn cache(context: &CaseContext) -> Outcome {
    let settings = ["maxmemory 60mb", "maxmemory-policy allkeys-lru", "rdbcompression no"];
    let source = Side::single(context, "", &settings)?;
    let target = Side::redoubt(context, &[&[0]])?;
    source.fill(3_000)?;
    let mut wire = source.wire()?;
    wire.ok(&["SELECT", "1"])?;
    let page = "x".repeat(100_000);
    for number in 0..200 {
        wire.ok(&["SET", &format!("page:{number}"), &page])?;
        wire.ok(&["RPUSH", "archive", &page])?;
    }
    let tool = Tool::new(context, &source, &target);
    let _copy = tool.start("copy", &[])?;
    let verify = tool.run("verify", &[])?;
    verify.require(1, "verified")?;
    require_named(&verify, &["1 archive"])?;
    wire.ok(&["CONFIG", "SET", "maxmemory", "120mb"])?;
    let verified = tool.run("verify", &[])?.require(0, "verified")?;
    let evicted = wire.info("stats", "evicted_keys")?;
    ensure(verified["keys"] == 3_201 && evicted == "0", || format!("{evicted} evicted: {verified}"))
}

/// Clients move too early: to a target, which refuses them, and to the source of a rollback, which cannot.
pub fn early_clients(context: &CaseContext) -> Outcome {
    let source = Side::single(context, "", &[])?;
    let target = Side::redoubt(context, &[&[0]])?;
    let tool = Tool::new(context, &source, &target);
    source.fill(1_000)?;
    let mut copy = tool.start("copy", &[])?;
    copy.await_event("in_sync")?;
    require_reply(&target, &["SET early v"], REFUSAL)?;
    copy.kill();
    require_reply(&target, &["SET early v"], REFUSAL)?;

    // A signal abandons the migration.
    copy = tool.start("copy", &[])?;
    copy.await_event("in_sync")?;
    copy.signal(Signal::TERM);
    copy.finish()?;
    run(&target, &["SET early v"])?;
    tool.run("copy", &[])?.require_error("another client has written")?;
    require_reply(&target, &["GET early"], r#""v""#)?;

    copy = tool.start("copy", &["--replace"])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    copy.finish()?;
    target.fill(20_000)?;

    // The load limit makes the rollback last.
    let mut rollback = tool.start("rollback", &["--max-load", "1"])?;
    rollback.await_event("copying")?;
    run(&source, &["SET stray v"])?;
    rollback.finish()?.require_error("another client has written")?;
    tool.run("rollback", &CUTOVER)?.require_error("another client has written")?;
    require_reply(&source, &["GET stray"], r#""v""#)
}

/// The source lists its users without passwords, and both sides have a user `sentinel`.
pub fn users(context: &CaseContext) -> Outcome {
    let source = Side::single(context, MANAGED, &[])?;
    let target = Side::redoubt(context, &[&[0, 1]])?;
    run(&source, &["ACL SETUSER app resetpass", "ACL SETUSER migrator nopass"])?;
    run(&source, &["ACL SETUSER sentinel on nopass +ping"])?;
    run(&target, &["ACL SETUSER sentinel on >own allchannels +@all"])?;
    let tool = Tool::new(context, &source, &target);
    tool.run("check", &[])?.require(1, "checked")?;
    tool.run("copy", &[])?.require_error("nothing was copied")?;

    // The administrator forgets the replica.
    run(&target, &["ACL SETUSER app on >app-secret ~* +@read +ping"])?;
    let _copy = tool.start("copy", &[])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    run(&source, &["ACL DELUSER sentinel"])?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    target.require_user()?;
    require_reply(&target, &["AUTH sentinel own", "PUBLISH channel text"], ":0")
}

/// Redis 8 and Valkey count a blocked command when it ends, which is during the cutover.
pub fn blocked_workers(context: &CaseContext) -> Outcome {
    let source = Side::single(context, "", &[])?;
    let target = Side::redoubt(context, &[&[0]])?;
    let tool = Tool::new(context, &source, &target);
    let mut copy = tool.start("copy", &[])?;
    tool.run("verify", &[])?.require(0, "verified")?;
    let mut worker = source.wire()?;
    worker.send(&["BLPOP", "queue", "0"])?;
    wait::retry("a blocked client", || require_blocked(&source))?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    copy.finish()?;
    ensure(worker.receive()?.is_error(), || "the worker has received no error".to_owned())?;
    run(&target, &["RPUSH queue job"])?;
    tool.run("cutover", &CUTOVER)?.require(0, "cut_over")?;
    tool.run("rollback", &CUTOVER)?.require(0, "cut_over")?;
    require_reply(&source, &["LPOP queue"], r#""job""#)
}

fn require_blocked(side: &Side) -> Outcome {
    let blocked = side.wire()?.info("clients", "blocked_clients")?;
    ensure(blocked == "1", || format!("{blocked} clients are blocked"))
}
