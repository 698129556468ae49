//! Tests cross-site replication and the promotion of the standby site.

use super::drills;
use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::writer::{Route, Writer};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::wait;

/// The maximum write gap during a failover.
const GAP_MS_MAX: u64 = 10_000;

/// Specs that the API server must reject, with part of the expected message.
const REFUSED: [(&str, &str); 4] = [
    ("{shards: 3, replicaOf: {standby: false, addresses: ['a:1']}}", "needs standby"),
    ("{backup: {store: 's3://a/b', claim: a}}", "either a store or a persistentVolumeClaim"),
    ("{restore: {claim: a}, replicaOf: {addresses: ['a:1']}}", "mutually exclusive"),
    ("{replicaOf: {addresses: [berlin]}}", "addresses"),
];

/// `paris` replicates from `berlin` through a failover in `berlin`. When `replicaOf` is removed, `paris` must have all
/// data, accept writes and fail over by itself.
///
/// # Errors
/// Returns an error if a step times out or a write is lost.
pub fn followed(namespace: &Namespace) -> Outcome {
    for (spec, why) in REFUSED {
        let head = "apiVersion: redoubt.io/v1\nkind: RedoubtCluster\nmetadata: {name: refused}\n";
        is_refused(namespace.apply(&format!("{head}spec: {spec}\n")), why)?;
    }
    namespace.apply(include_str!("manifests/sites.yaml"))?;
    for site in ["berlin", "paris"] {
        namespace.ready(&format!("redoubt.io/group={site}"), 3, READY_MS)?;
    }
    let berlin = Login { password: Some("berlin".to_owned()), ..Login::default() };
    let written = Writer::start(&namespace.name, Route::Service("berlin", 6379), berlin.clone())?;
    drills::kill(namespace, &primary(namespace, "berlin")?)?;
    namespace.ready("redoubt.io/group=berlin", 3, READY_MS)?;
    written.await_writes(READY_MS)?;
    written.finish(GAP_MS_MAX * namespace.gap_factor)?;
    let paris = Login {
        password: Some(namespace.secret("paris-password", "password")?),
        ..Login::default()
    };
    let count = |login: &Login, service: &str| {
        login.query(&format!("{service}.{}.svc.cluster.local", namespace.name), &["DBSIZE"])
    };
    let all = count(&berlin, "berlin")?;
    let mut last = String::new();
    let followed = wait::until("all keys in paris", READY_MS, || {
        last = count(&paris, "paris-replicas").unwrap_or_default();
        (last == all).then_some(())
    });
    followed.map_err(|failure| Failure::new(format!("{failure}: {last} of {all}")))?;
    let alone = r#"{"spec":{"replicaOf":null}}"#;
    namespace.kubectl(&["patch", "redoubt", "paris", "--type=merge", "--patch", alone])?;
    wait::until("a primary in paris", READY_MS, || primary(namespace, "paris").ok())?;
    let again = r#"{"spec":{"replicaOf":{"addresses":["berlin:6379"]}}}"#;
    let refused =
        namespace.kubectl(&["patch", "redoubt", "paris", "--type=merge", "--patch", again]);
    is_refused(refused.map(drop), "cannot be added to an existing group")?;
    let written = Writer::start(&namespace.name, Route::Service("paris", 6379), paris.clone())?;
    namespace.ready("redoubt.io/group=paris", 3, READY_MS)?;
    drills::kill(namespace, &primary(namespace, "paris")?)?;
    namespace.ready("redoubt.io/group=paris", 3, READY_MS)?;
    written.await_writes(READY_MS)?;
    written.finish(GAP_MS_MAX * namespace.gap_factor).map(drop)
}

/// A `RedisFailover` with `bootstrapNode` copies the data of a Redis server, and accepts writes once that field is
/// removed.
///
/// # Errors
/// Returns an error if data is missing.
pub fn bootstrapped(namespace: &Namespace) -> Outcome {
    namespace.apply(include_str!("manifests/stranger.yaml"))?;
    namespace.ready("app=redis-enterprise", 1, READY_MS)?;
    let writer =
        Writer::start(&namespace.name, Route::Service("redis-ha-db", 6379), Login::default())?;
    let spec = format!("spec: {{bootstrapNode: {{host: {}}}}}", namespace.host("redis-ha-db"));
    namespace.object("databases.spotahome.com/v1", "RedisFailover", "copy", &spec)?;
    namespace.condition("redisfailover/copy", "Ready", "True")?;
    let written = writer.written();
    writer.finish(GAP_MS_MAX)?;
    namespace.patch("redisfailover/copy", "{spec: {bootstrapNode: null}}")?;
    written.verify_at(Route::Service("rfrm-copy", 6379), Login::default(), READY_MS)?;
    Writer::start(&namespace.name, Route::Sentinel("rfs-copy", "mymaster"), Login::default())?
        .finish(GAP_MS_MAX)
        .map(drop)
}

fn is_refused(answer: Outcome, why: &str) -> Outcome {
    match answer {
        Err(failure) if failure.to_string().contains(why) => Ok(()),
        other => Err(Failure::new(format!("expected the API server error '{why}': {other:?}"))),
    }
}

fn primary(namespace: &Namespace, site: &str) -> Outcome<String> {
    namespace.pod(&format!("redoubt.io/group={site},redoubt.io/role=primary"))
}

/// Two groups exchange their roles through their manifests, without losing a write.
///
/// # Errors
/// Returns an error if a step times out or a write is lost.
pub fn standby_group(namespace: &Namespace) -> Outcome {
    switch_over(namespace, "servers: 3")
}

/// Like [`standby_group`], for clusters.
///
/// # Errors
/// Returns an error if a step times out or a write is lost.
pub fn standby_cluster(namespace: &Namespace) -> Outcome {
    switch_over(namespace, "shards: 3, servers: 1, settings: {cluster-forward: 'yes'}")
}

fn switch_over(namespace: &Namespace, shape: &str) -> Outcome {
    let replica_of = |source: &str| {
        let host = namespace.host(source);
        let secret = format!("{source}-password");
        format!(
            "replicaOf: {{standby: true, addresses: ['{host}:6379'], password: {{secret: {secret}}}}}"
        )
    };
    namespace.group("berlin", shape)?;
    namespace.group("paris", &format!("{shape}, {}", replica_of("berlin")))?;
    namespace.condition("redoubt/berlin", "Ready", "True")?;
    let mut count = 0;
    for (active, passive) in [("berlin", "paris"), ("paris", "berlin")] {
        let (old, new) = (format!("redoubt/{active}"), format!("redoubt/{passive}"));
        namespace.condition(&new, "Replicating", "True")?;
        // The promotion must wait for the demotion, even if its change comes first.
        namespace.patch(&new, "{spec: {replicaOf: null}}")?;
        count = increment(namespace, active, count)?;
        namespace.patch(&old, &format!("{{spec: {{{}}}}}", replica_of(passive)))?;
        namespace.condition(&old, "PrimaryAvailable", "False")?;
        namespace.condition(&new, "PrimaryAvailable", "True")?;
        count = increment(namespace, passive, count)?;
    }
    namespace.condition("redoubt/paris", "Replicating", "True")
}

/// Two groups with `activeActive` accept writes, and converge before and after each has lost its primary.
///
/// # Errors
/// Returns an error if a step times out or an increment is lost.
pub fn active_active(namespace: &Namespace) -> Outcome {
    const SITES: [[&str; 2]; 2] = [["berlin", "paris"], ["paris", "berlin"]];
    for [own, other] in SITES {
        let peer = format!("{{name: {other}, addresses: ['{}:6379']}}", namespace.host(other));
        let password = format!("{{secret: {other}-password}}");
        namespace.group(
            own,
            &format!("activeActive: {{region: {own}, peers: [{peer}], password: {password}}}"),
        )?;
    }
    let mut count = 0;
    for victim in [None, Some("berlin"), Some("paris")] {
        if let Some(site) = victim {
            drills::kill(namespace, &primary(namespace, site)?)?;
        }
        for [site, _] in SITES {
            namespace.ready(&format!("redoubt.io/group={site}"), 3, READY_MS)?;
            namespace.condition(&format!("redoubt/{site}"), "Ready", "True")?;
            count = increment(namespace, site, count)?;
            let login = namespace.login(site)?;
            let host = namespace.host(site);
            let query = |arguments: &[&str]| login.query(&host, arguments).unwrap_or_default();
            wait::until("the other region to confirm the write", READY_MS, || {
                (query(&["REGION", "WAIT", "1", "500"]) == ":1").then_some(())
            })
            .during(|| query(&["REGION", "STATUS"]))?;
        }
    }
    Ok(())
}

/// Increments a counter in `group`, checks that it was `before`, and returns the new value.
fn increment(namespace: &Namespace, group: &str, before: u64) -> Outcome<u64> {
    let login = namespace.login(group)?;
    let host = namespace.host(group);
    let reply = wait::until("a write", READY_MS, || login.query(&host, &["INCR", "count"]).ok())?;
    ensure(reply.ends_with(&(before + 1).to_string()), || {
        format!("{group}: {reply} after {before}")
    })?;
    Ok(before + 1)
}
