//! Manifests of other operators, as people have them: each is accepted as it stands, and clients can write.

use super::cluster;
use super::login::Login;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer};
use crate::failure::{Outcome, ensure};
use crate::{run, wait, workspace};
use rustix::process::Signal;
use std::fs;
use std::process::Command;

/// Nothing happens to these groups.
const GAP_MS_MAX: u64 = 1_000;

/// The first group of the manual. It keeps its data when all three containers are killed at once.
///
/// # Errors
/// When a step of the manual fails, or data is lost.
pub fn quick_start(space: &Space) -> Outcome {
    let manual = fs::read_to_string(workspace::root().join("docs/kubernetes.md"))?;
    space.apply(manual.split("```").nth(1).unwrap_or_default().trim_start_matches("yaml"))?;
    space.condition("redoubt/shop", "Ready", "True")?;
    let login = space.login("shop")?;
    let writer = Writer::start(&space.name, Way::Service("shop", 6379), login.clone())?;
    let written = writer.written();
    writer.finish(GAP_MS_MAX * space.patience)?;
    let saved = space.kubectl(&["exec", "shop-0", "--", "redis-cli", "save"])?;
    let copy = space.file("dump.rdb", "")?;
    space.kubectl(&["cp", "shop-0:/data/dump.rdb", &copy.display().to_string()])?;
    ensure(fs::read(&copy)?.starts_with(b"REDIS"), || {
        format!("kubectl cp gave no snapshot; SAVE replied {saved}")
    })?;
    login.ask(&space.host("shop"), &["SET", "after-snapshot", "1"])?;
    for signal in [Signal::STOP, Signal::KILL] {
        (0..3).try_for_each(|at| {
            cluster::signal_pod(&space.name, &format!("shop-{at}"), "", signal)
        })?;
    }
    written.is_at(Way::Service("shop", 6379), login.clone(), READY_MS)?;
    let found = wait::until("a reply", READY_MS, || {
        login.ask(&space.host("shop"), &["EXISTS", "after-snapshot"]).ok()
    })?;
    ensure(found.contains('1'), || "a write after the snapshot was lost".to_owned())
}

/// The chart `redoubt` with the guide's values.
///
/// # Errors
/// See [`failover`].
pub fn chart(space: &Space) -> Outcome {
    let mut helm = Command::new("helm");
    helm.args(["install", "redis-ha", "deploy/helm/redoubt", "--namespace", &space.name]);
    run::output(
        helm.args(["--values", "deploy/kubernetes/values-redis-ha.yaml"])
            .current_dir(workspace::root()),
    )?;
    space.condition("redisfailover/redis-ha", "Ready", "True")?;
    writes(space, Way::Service("rfrm-redis-ha", 6379), &Login::default())
}

/// A `RedisFailover`, by the service of its primary and by its sentinels.
///
/// # Errors
/// As all here: when the manifest is refused, or does not serve.
pub fn failover(space: &Space) -> Outcome {
    space.apply(include_str!("manifests/failover.yaml"))?;
    space.ready("app.kubernetes.io/component=redis", 3, READY_MS)?;
    let ways = [
        Way::Service("rfrm-redis-ha", 6379),
        Way::Service("redis-ha-master", 6379),
        Way::Sentinel("rfs-redis-ha", "mymaster"),
    ];
    ways.into_iter().try_for_each(|way| writes(space, way, &Login::default()))
}

/// A `RedisCluster` of three leaders with a follower each.
///
/// # Errors
/// See [`failover`].
pub fn cluster(space: &Space) -> Outcome {
    space.apply(include_str!("manifests/cluster.yaml"))?;
    space.ready("redis_setup_type=cluster", 6, READY_MS)?;
    writes(space, Way::Service("redis-cluster-leader", 6379), &Login::default())
}

/// A `RedisEnterpriseDatabase` of three shards, which is encrypted and one server to its clients.
///
/// # Errors
/// See [`failover`].
pub fn enterprise(space: &Space) -> Outcome {
    space.apply(include_str!("manifests/enterprise.yaml"))?;
    space.ready("redoubt.io/group=redis-ha-db", 6, READY_MS)?;
    let authority = space.file("ca.crt", &space.secret("redis-ha-db-tls", "ca.crt")?)?;
    let password = Some(space.secret("redb-redis-ha-db", "password")?);
    let login = Login { password, authority: Some(authority), ..Login::default() };
    writes(space, Way::Service("redis-ha-db", 6379), &login)
}

fn writes(space: &Space, way: Way, login: &Login) -> Outcome {
    let writer = Writer::start(&space.name, way, login.clone())?;
    writer.finish(GAP_MS_MAX * space.patience).map(drop)
}
