//! The secret with the password appears in a manifest, and goes again, while clients write.
//!
//! A group that has had no password gets one, and loses it. Whoever writes is told the other login at the first refusal: that is all
//! that happens to it, beside the usual wait while pods are replaced. A database of Redis Enterprise always has a password; there
//! the old one is taken for long.

use super::login::Login;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer};
use crate::failure::{Outcome, ensure};
use crate::wait;

/// How long clients may wait when all pods are replaced, the primary's among them.
const REPLACED_GAP_MS_MAX: u64 = 2_000;
/// By which one sees that a pod is another one.
const PODS: &str = "{.items[*].metadata.uid}";

/// How a kind of manifest is told of a password.
struct Kind<'a> {
    manifest: &'a str,
    /// The object that is changed.
    object: [&'a str; 2],
    /// What changes it.
    on: &'a str,
    off: &'a str,
    /// Its secret.
    secret: &'a str,
    /// Its servers.
    labels: &'a str,
    count: usize,
    /// Where clients write.
    service: &'static str,
}

/// A `RedoubtCluster`, on volumes and without: there new pods do not know what the old ones went by.
///
/// # Errors
/// As all here: when something is lost, or a client has to wait or is refused for long.
pub fn own(space: &Space) -> Outcome {
    let without = Space::new(&format!("{}-anew", space.name), space.patience)?;
    for (space, storage) in [(space, ", storage: {size: 1Gi}"), (&without, "")] {
        let manifest = format!(
            "{{apiVersion: redoubt.io/v1, kind: RedoubtCluster, metadata: {{name: shop}}, \
             spec: {{password: {{enabled: false}}{storage}}}}}"
        );
        let kind = Kind {
            manifest: &manifest,
            object: ["redoubt", "shop"],
            on: r#"{"spec":{"password":{"enabled":true}}}"#,
            off: r#"{"spec":{"password":{"enabled":false}}}"#,
            secret: "shop-password",
            labels: "redoubt.io/group=shop",
            count: 3,
            service: "shop",
        };
        switch(space, &kind)?;
    }
    Ok(())
}

/// A `RedisFailover`, whose sentinels have pods of their own.
///
/// # Errors
/// See [`own`].
pub fn failover(space: &Space) -> Outcome {
    let kind = Kind {
        manifest: include_str!("manifests/failover.yaml"),
        object: ["redisfailover", "redis-ha"],
        on: r#"{"spec":{"auth":{"secretPath":"login"}}}"#,
        off: r#"{"spec":{"auth":null}}"#,
        secret: "login",
        labels: "app.kubernetes.io/component=redis",
        count: 3,
        service: "rfrm-redis-ha",
    };
    switch(space, &kind)
}

/// A `RedisCluster` of three leaders with a follower each.
///
/// # Errors
/// See [`own`].
pub fn cluster(space: &Space) -> Outcome {
    let kind = Kind {
        manifest: include_str!("manifests/cluster.yaml"),
        object: ["rediscluster", "redis-cluster"],
        on: r#"{"spec":{"kubernetesConfig":{"redisSecret":{"name":"login","key":"password"}}}}"#,
        off: r#"{"spec":{"kubernetesConfig":{"redisSecret":null}}}"#,
        secret: "login",
        labels: "redis_setup_type=cluster",
        count: 6,
        service: "redis-cluster-leader",
    };
    switch(space, &kind)
}

/// A `RedisEnterpriseDatabase`, whose password is made by the operator until the manifest names one.
///
/// # Errors
/// See [`own`].
pub fn enterprise(space: &Space) -> Outcome {
    let kind = Kind {
        manifest: include_str!("manifests/enterprise.yaml"),
        object: ["redisenterprisedatabase", "redis-ha-db"],
        on: r#"{"spec":{"databaseSecretName":"login"}}"#,
        off: r#"{"spec":{"databaseSecretName":null}}"#,
        secret: "login",
        labels: "redoubt.io/group=redis-ha-db",
        count: 6,
        service: "redis-ha-db",
    };
    begin(space, &kind)?;
    let authority = space.file("ca.crt", &space.secret("redis-ha-db-tls", "ca.crt")?)?;
    let login = |secret: &str| -> Outcome<Login> {
        let password = Some(space.secret(secret, "password")?);
        let authority = Some(authority.clone());
        Ok(Login { password, authority, is_anew: true, ..Login::default() })
    };
    let made = login("redb-redis-ha-db")?;
    let writer = Writer::start(&space.name, Way::Service(kind.service, 6379), made)?;
    replace(space, &kind, kind.on, || Ok(()))?;
    let host = format!("{}.{}.svc.cluster.local", kind.service, space.name);
    login("login")?.ask(&host, &["DBSIZE"])?;
    writer.finish(REPLACED_GAP_MS_MAX * space.patience).map(drop)
}

fn switch(space: &Space, kind: &Kind) -> Outcome {
    begin(space, kind)?;
    let host = format!("{}.{}.svc.cluster.local", kind.service, space.name);
    let login = |password: Option<&str>| Login {
        password: password.map(str::to_owned),
        is_anew: true,
        ..Login::default()
    };
    for is_on in [true, false] {
        let change = if is_on { kind.on } else { kind.off };
        let (first, later, writer) = replace(space, kind, change, || {
            let secret = wait::until("the secret", READY_MS, || {
                space.secret(kind.secret, "password").ok().filter(|secret| !secret.is_empty())
            })?;
            let (open, closed) = (login(None), login(Some(&secret)));
            let (first, later) = if is_on { (open, closed) } else { (closed, open) };
            let known = Login { later: Some(Box::new(later.clone())), ..first.clone() };
            let writer = Writer::start(&space.name, Way::Service(kind.service, 6379), known)?;
            Ok((first, later, writer))
        })?;
        wait::until("another login", READY_MS, || writer.is_later().then_some(()))?;
        writer.goes_on(READY_MS)?;
        space.ready(kind.labels, kind.count, READY_MS)?;
        writer.finish(REPLACED_GAP_MS_MAX * space.patience)?;
        let is_refused = first.ask(&host, &["DBSIZE"]).is_err();
        ensure(is_refused, || "the first login is taken still".to_owned())?;
        later.ask(&host, &["DBSIZE"])?;
    }
    Ok(())
}

fn begin(space: &Space, kind: &Kind) -> Outcome {
    if kind.secret == "login" {
        space.kubectl(&["create", "secret", "generic", "login", "--from-literal=password=new"])?;
    }
    space.apply(kind.manifest)?;
    space.ready(kind.labels, kind.count, READY_MS)
}

/// Changes the manifest, does something then, and waits until other pods serve.
fn replace<T>(
    space: &Space,
    kind: &Kind,
    change: &str,
    then: impl FnOnce() -> Outcome<T>,
) -> Outcome<T> {
    let before = pods(space, kind);
    let patch = ["patch", kind.object[0], kind.object[1], "--type=merge", "--patch", change];
    space.kubectl(&patch)?;
    let done = then()?;
    wait::until("other pods", READY_MS, || {
        let now = pods(space, kind);
        (now.len() == kind.count && before.iter().all(|pod| !now.contains(pod))).then_some(())
    })?;
    space.ready(kind.labels, kind.count, READY_MS)?;
    Ok(done)
}

/// The servers' pods.
fn pods(space: &Space, kind: &Kind) -> Vec<String> {
    let path = format!("-o=jsonpath={PODS}");
    let found = space.kubectl(&["get", "pods", "--selector", kind.labels, &path]);
    found.unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}
