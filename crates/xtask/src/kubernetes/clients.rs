//! Clients write through the Service while the primary moves.

use super::space::{READY_MS, Space, kubectl};
use super::writer::{Way, Writer};
use super::{drills, operator};
use crate::drill::writers;
use crate::failure::{Outcome, ensure};
use crate::setup::clients;
use crate::wait;
use std::time::Duration;

const SHOP: &str = "redoubt/shop";
const PODS: &str = "redoubt.io/group=shop";
const PRIMARY: &str = "redoubt.io/group=shop,redoubt.io/role=primary";
/// A client that waits for longer counts as stuck.
const GAP_MS_MAX: u64 = 15_000;
/// Longer than a former primary forwards writes.
const FORWARDING: Duration = Duration::from_secs(65);

/// redis-py 5 and 8, ioredis and go-redis with their default settings, through a switchover, a drain and an upgrade.
///
/// # Errors
/// When a write is lost, or a client gets stuck or receives `READONLY`.
pub fn through_service(space: &Space) -> Outcome {
    space.group("shop", "storage: {size: 1Gi}")?;
    space.condition(SHOP, "Progressing", "False")?;
    let password = space.secret("shop-password", "password")?;
    let current =
        clients::present()?.into_iter().map(|client| (client.library(), client.command()));
    let mut running = Vec::new();
    for (name, mut command) in current.chain([("redis-py-5", clients::redis_py_5()?)]) {
        command.args([
            "--server",
            &format!("{}:6379", space.host("shop")),
            "--password",
            &password,
        ]);
        command.args(["--label", name, "--pause-ms", "10"]);
        let mut writer = writers::Writer::of(command, &space.file(name, "")?)?;
        writer.ready()?;
        running.push((name, writer));
    }
    space.kubectl(&["annotate", SHOP, "redoubt.io/promote=shop-1"])?;
    wait::until("a switchover", READY_MS, || {
        space.pod(PRIMARY).ok().filter(|pod| pod == "shop-1")
    })?;
    wait::pause(FORWARDING);
    let node = space.field("pod/shop-1", "{.spec.nodeName}");
    let drained = kubectl(&["drain", &node, "--delete-emptydir-data", "--timeout=3m"]);
    kubectl(&["uncordon", &node])?;
    drained?;
    space.ready(PODS, 3, READY_MS)?;
    let upgraded = roll_to(space, "next", 3);
    let reports: Vec<_> =
        running.into_iter().map(|(name, writer)| (name, writer.finish(READY_MS))).collect();
    operator::install()?;
    upgraded?;
    for (name, report) in reports {
        let report = report?;
        println!("  {name}: {report:?}");
        let is_good = report.lost == 0 && report.longest_gap_ms <= GAP_MS_MAX;
        ensure(is_good && !report.errors.contains("read only"), || format!("{name}: {report:?}"))?;
    }
    Ok(())
}

/// Groups that the operator of `--previous-image` created keep their clients and data through an upgrade.
///
/// # Errors
/// When a write is lost, or a group does not fail over afterwards.
pub fn upgrade(space: &Space) -> Outcome {
    operator::deploy("previous")?;
    space.group("shop", "servers: 2, storage: {size: 1Gi}")?;
    space.group("shards", "shards: 3, servers: 2, storage: {size: 1Gi}")?;
    let mut writers = Vec::new();
    for (group, way) in [
        ("shop", Way::Service("shop", 6379)),
        ("shop", Way::Sentinel("shop-sentinel", "mymaster")),
        ("shards", Way::Service("shards", 6379)),
    ] {
        space.condition(&format!("redoubt/{group}"), "Progressing", "False")?;
        writers.push(Writer::start(&space.name, way, space.login(group)?)?);
    }
    roll_to(space, env!("CARGO_PKG_VERSION"), 9)?;
    drills::kill(space, &space.pod(PRIMARY)?)?;
    for writer in writers {
        writer.goes_on(READY_MS)?;
        space.ready(PODS, 3, READY_MS)?;
        writer.finish(GAP_MS_MAX)?;
    }
    Ok(())
}

/// Upgrades the operator, and waits until all `count` pods run its image.
fn roll_to(space: &Space, tag: &str, count: usize) -> Outcome {
    operator::deploy(tag)?;
    let image = format!("redoubt:{tag}");
    space.until(
        "upgraded pods",
        2 * READY_MS,
        "pods",
        "{.items[*].spec.containers[0].image}",
        |images| images.split(' ').filter(|found| *found == image).count() == count,
    )?;
    space.ready("redoubt.io/group", count, READY_MS)
}
