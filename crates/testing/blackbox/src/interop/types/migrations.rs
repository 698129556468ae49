//! `redoubt migrate` moves a deployment to Redoubt and back, under writes of every type.
//!
//! The tool is killed in every step, and a source with replicas fails over during the copy. In the end the source must have
//! the same contents as a server that has received the same writes and has never moved.

pub mod guards;
pub mod harm;
mod sides;
pub mod sources;
mod tool;
mod traffic;

use super::contents::Contents;
use super::families::{CORE, EXPIRING_FIELDS, FAMILIES, Family};
use super::writer::Writer;
use super::{CaseContext, LIMIT_MS, connect, server};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::setup::peers;
use harness::wait;
use sides::Side;
use tool::{Run, Tool};
use traffic::Traffic;

const LIBRARY: &str = "#!lua name=app\nredis.register_function('bump', function(keys) return redis.call('INCR', keys[1]) end)";
/// The number of keys that are written once, which makes a scan take several batches.
const STATIC_KEYS: u64 = 3_000;
/// The options of a cutover that must succeed on an overloaded host.
const CUTOVER: [&str; 4] = ["--timeout", "60000", "--quiet-period", "1"];
/// The commands that managed services disable.
const MANAGED: &str = "-psync -sync -config -migrate -debug";

/// A Sentinel group with TLS and ACLs.
pub fn sentinel_group(context: &CaseContext) -> Outcome {
    let source = Side::group_with_tls(context)?;
    there_and_back(context, source, &Side::redoubt(context, &[&[0, 1]])?, "replication")
}

/// A cluster, into as many shards.
pub fn cluster(context: &CaseContext) -> Outcome {
    let target = Side::redoubt(context, &[&[0, 3], &[1], &[2]])?;
    there_and_back(context, Side::cluster(context, "")?, &target, "replication")
}

/// A cluster that permits neither replication nor a fence, from 3 shards into 4.
pub fn managed_cluster(context: &CaseContext) -> Outcome {
    let target = Side::redoubt(context, &[&[0], &[1], &[2], &[3]])?;
    there_and_back(context, Side::cluster(context, MANAGED)?, &target, "tracking")
}

/// A single server that does not permit CLIENT either.
pub fn with_notifications(context: &CaseContext) -> Outcome {
    let source =
        Side::single(context, &format!("{MANAGED} -client"), &["notify-keyspace-events EA"])?;
    there_and_back(context, source, &Side::redoubt(context, &[&[0]])?, "notifications")
}

/// The types of Redis's modules, which only Redoubt can provide here, into a group in lossless mode.
pub fn into_lossless(context: &CaseContext) -> Outcome {
    let context = &CaseContext { redis: context.redoubt.clone(), ..context.clone() };
    there_and_back(
        context,
        Side::single(context, "", &[])?,
        &Side::lossless(context)?,
        "replication",
    )
}

fn there_and_back(context: &CaseContext, mut source: Side, target: &Side, method: &str) -> Outcome {
    let reference = server(context, &context.redis, "reference", &[])?;
    let mut families: Vec<&Family> = Vec::new();
    for family in [&CORE, &EXPIRING_FIELDS].into_iter().chain(&FAMILIES) {
        if peers::has_command(&mut connect(reference.port)?, family.command)? {
            families.push(family);
        }
    }
    for port in source.primaries().into_iter().chain([reference.port]) {
        connect(port)?.ok(&["FUNCTION", "LOAD", LIBRARY])?;
    }
    source.fill(STATIC_KEYS)?;
    Writer::create(source.port(), &families)?;
    let tool = Tool::new(context, &source, target);
    let mut traffic = Traffic::start(source.port(), &families);
    let moved = move_in(&tool, &mut traffic, &mut source, target, method)
        .and_then(|()| move_back(&tool, &mut traffic, &source, target));
    let written = match (moved, traffic.finish()) {
        (Err(failure), Err(cause)) => Err(Failure::new(format!("{failure}; the writer: {cause}"))),
        (moved, written) => moved.and(written),
    }?;
    let mut repeated = Writer::create(reference.port, &families)?;
    repeated.write_until(written)?;
    let expected = Contents::read(reference.port, &families)?;
    expected.compare(&Contents::read(source.port(), &families)?)?;
    source.require_filled(STATIC_KEYS)
}

fn move_in(
    tool: &Tool,
    traffic: &mut Traffic,
    source: &mut Side,
    target: &Side,
    method: &str,
) -> Outcome {
    traffic.await_writes()?;
    let check = tool.run("check", &[])?;
    check.require(0, "checked")?;
    let mut copy = tool.start("copy", &[])?;
    let used = copy.await_event("copying")?;
    ensure(used["method"] == method, || format!("expected {method}: {used}"))?;
    copy.kill();

    copy = tool.start("copy", &[])?;
    copy.await_event("in_sync")?;
    tool.run("cutover", &CUTOVER)?.require_error("verification has not passed")?;
    let mut verify = tool.start("verify", &[])?;
    if source.has_replicas() {
        traffic.hold(|| source.fail_over().map(|()| source.port()))?;
        copy.await_event("rescan")?;
    }
    verify.kill();
    tool.run("verify", &[])?.require(0, "verified")?;

    // The copy dies at some point of a cutover, which may or may not be complete.
    let mut cutover = tool.start("cutover", &["--timeout", "2000", "--quiet-period", "600"])?;
    let is_draining = |event: &serde_json::Value| {
        event["event"] == "stop_writers" || event["message"] == "Copying the last changes"
    };
    wait::closely("the cutover to start", LIMIT_MS, || {
        (cutover.has_ended() || cutover.events().ok()?.iter().any(is_draining)).then_some(())
    })?;
    copy.kill();
    cutover.finish()?;
    copy = tool.start("copy", &[])?;
    let verify = tool.run("verify", &[])?;
    if verify.require_error("the cutover is complete").is_err() {
        verify.require(0, "verified")?;
    }
    cut_over(tool.start("cutover", &CUTOVER)?, traffic, target)?;
    copy.finish()?;
    target.require_filled(STATIC_KEYS)?;
    target.require_user()?;
    tool.run("copy", &[])?.require_error("the cutover is complete")
}

fn move_back(tool: &Tool, traffic: &mut Traffic, source: &Side, target: &Side) -> Outcome {
    let mut rollback = tool.start("rollback", &["--max-load", "1"])?;
    rollback.await_event("copying")?;
    rollback.kill();
    cut_over(tool.start("rollback", &CUTOVER)?, traffic, source)
        .during(|| "rollback".to_owned())?;
    let refusal = connect(target.primaries()[0])?.call(&["SET", "{b}late", "1"])?;
    let is_fenced = refusal.as_error().is_some_and(|text| text.starts_with("NOREPLICAS"));
    ensure(is_fenced, || format!("the target has no fence: {refusal:?}"))
}

/// Waits for a cutover to `next`, and moves the writer there. The writer stops in between only if the tool requests that.
fn cut_over(mut run: Run, traffic: &mut Traffic, next: &Side) -> Outcome {
    let must_stop = wait::closely("the cutover", LIMIT_MS, || {
        let must_stop = run.events().ok()?.iter().any(|event| event["event"] == "stop_writers");
        (must_stop || run.has_ended()).then_some(must_stop)
    })?;
    let mut finish = || run.finish().and_then(|run| run.require(0, "cut_over"));
    if must_stop {
        traffic.await_writes()?;
    } else {
        finish()?;
    }
    traffic.hold(|| finish().map(|_| next.port()))
}
