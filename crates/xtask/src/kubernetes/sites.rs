//! A group that follows that of another site, and takes its place.

use super::drills;
use super::login::Login;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer};
use crate::failure::{Failure, Outcome};
use crate::wait;

/// How long clients may wait when a primary dies.
const GAP_MS_MAX: u64 = 10_000;

/// Manifests that the API server refuses, and why.
const REFUSED: [(&str, &str); 4] = [
    ("{shards: 3, replicaOf: {addresses: ['a:1']}}", "not supported for a group with shards"),
    ("{backup: {store: 's3://a/b', claim: a}}", "either a store or a claim"),
    ("{restore: {claim: a}, replicaOf: {addresses: ['a:1']}}", "mutually exclusive"),
    ("{replicaOf: {addresses: [berlin]}}", "addresses"),
];

/// `paris` follows `berlin` through a failover there. When its manifest does not want that any more it has everything, takes
/// writes, and elects another primary by itself.
///
/// # Errors
/// When it does not come so far, or something is lost.
pub fn followed(space: &Space) -> Outcome {
    for (spec, why) in REFUSED {
        let head = "apiVersion: redoubt.io/v1\nkind: RedoubtCluster\nmetadata: {name: refused}\n";
        is_refused(space.apply(&format!("{head}spec: {spec}\n")), why)?;
    }
    space.apply(include_str!("manifests/sites.yaml"))?;
    for site in ["berlin", "paris"] {
        space.ready(&format!("redoubt.io/group={site}"), 3, READY_MS)?;
    }
    let berlin = Login { password: Some("berlin".to_owned()), ..Login::default() };
    let written = Writer::start(&space.name, Way::Service("berlin", 6379), berlin.clone())?;
    drills::kill(space, &primary(space, "berlin")?)?;
    space.ready("redoubt.io/group=berlin", 3, READY_MS)?;
    written.goes_on(READY_MS)?;
    written.finish(GAP_MS_MAX * space.patience)?;
    let paris =
        Login { password: Some(space.secret("paris-password", "password")?), ..Login::default() };
    let count = |login: &Login, service: &str| {
        login.ask(&format!("{service}.{}.svc.cluster.local", space.name), &["DBSIZE"])
    };
    let all = count(&berlin, "berlin")?;
    let mut last = String::new();
    let followed = wait::until("all keys in paris", READY_MS, || {
        last = count(&paris, "paris-replicas").unwrap_or_default();
        (last == all).then_some(())
    });
    followed.map_err(|failure| Failure::new(format!("{failure}: {last} of {all}")))?;
    let alone = r#"{"spec":{"replicaOf":null}}"#;
    space.kubectl(&["patch", "redoubt", "paris", "--type=merge", "--patch", alone])?;
    wait::until("a primary in paris", READY_MS, || primary(space, "paris").ok())?;
    let again = r#"{"spec":{"replicaOf":{"addresses":["berlin:6379"]}}}"#;
    let refused = space.kubectl(&["patch", "redoubt", "paris", "--type=merge", "--patch", again]);
    is_refused(refused.map(drop), "cannot be added to an existing group")?;
    let written = Writer::start(&space.name, Way::Service("paris", 6379), paris.clone())?;
    space.ready("redoubt.io/group=paris", 3, READY_MS)?;
    drills::kill(space, &primary(space, "paris")?)?;
    space.ready("redoubt.io/group=paris", 3, READY_MS)?;
    written.goes_on(READY_MS)?;
    written.finish(GAP_MS_MAX * space.patience).map(drop)
}

/// A `RedisFailover` with `bootstrapNode` copies the data of a Redis server, and takes writes once that field is removed.
///
/// # Errors
/// When data is missing.
pub fn bootstrapped(space: &Space) -> Outcome {
    space.apply(include_str!("manifests/stranger.yaml"))?;
    space.ready("app=redis-enterprise", 1, READY_MS)?;
    let writer = Writer::start(&space.name, Way::Service("redis-ha-db", 6379), Login::default())?;
    let spec = format!("spec: {{bootstrapNode: {{host: {}}}}}", space.host("redis-ha-db"));
    space.object("databases.spotahome.com/v1", "RedisFailover", "copy", &spec)?;
    space.condition("redisfailover/copy", "Ready", "True")?;
    let written = writer.written();
    writer.finish(GAP_MS_MAX)?;
    space.patch("redisfailover/copy", "{spec: {bootstrapNode: null}}")?;
    written.is_at(Way::Service("rfrm-copy", 6379), Login::default(), READY_MS)?;
    Writer::start(&space.name, Way::Sentinel("rfs-copy", "mymaster"), Login::default())?
        .finish(GAP_MS_MAX)
        .map(drop)
}

fn is_refused(answer: Outcome, why: &str) -> Outcome {
    match answer {
        Err(failure) if failure.to_string().contains(why) => Ok(()),
        other => Err(Failure::new(format!("the API server should say '{why}': {other:?}"))),
    }
}

fn primary(space: &Space, site: &str) -> Outcome<String> {
    space.pod(&format!("redoubt.io/group={site},redoubt.io/role=primary"))
}
