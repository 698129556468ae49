//! Tests the passwords, certificates, users and initial data that a manifest specifies, in the fields of each operator.

use super::drills;
use super::login::{Login, accepted};
use super::namespace::{Namespace, READY_MS};
use super::writer::{Route, Writer};
use client::tls::authority::{Authority, Lifetime};
use harness::failure::{Outcome, ensure};
use harness::wait;
use serde_json::json;

const OPS_TREE: &str = "redis.redis.opstreelabs.in/v1beta2";
const VOLUME: &str =
    "storage: {volumeClaimTemplate: {spec: {resources: {requests: {storage: 1Gi}}}}}";
const RESTRICTED: &str =
    "securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}";
/// How long a failover may take with the default `down-after-milliseconds`.
const GAP_MS_MAX: u64 = 15_000;

/// `user default off` is added to a running group, which then still fails over. No sentinel accepts anonymous changes.
///
/// # Errors
/// Returns an error if a write is lost, or a protection is missing.
pub fn default_user_off(namespace: &Namespace) -> Outcome {
    let users = |default: &str| {
        let file =
            format!(r#"stringData: {{users.acl: "{default}user app on >secret ~* &* +@all"}}"#);
        namespace.object("v1", "Secret", "users", &file)
    };
    users("")?;
    namespace.group("shop", "servers: 2, users: {secret: users}")?;
    namespace.condition("redoubt/shop", "Ready", "True")?;
    let default = namespace.login("shop")?;
    let app = Login { user: Some("app"), password: Some("secret".into()), ..Login::default() };
    let writer = Writer::start(&namespace.name, Route::Sentinel("shop-sentinel", "mymaster"), app)?;
    users(r"user default off\n")?;
    for pod in ["shop-0", "shop-1"] {
        let address = namespace.field(&format!("pod/{pod}"), "{.status.podIP}");
        wait::until("a disabled default user", READY_MS, || {
            default
                .query(&address, &["PING"])
                .err()
                .filter(|why| why.to_string().starts_with("WRONGPASS"))
        })?;
    }
    every_sentinel_refuses(namespace, &["SENTINEL", "REMOVE", "mymaster"])?;
    drills::kill(namespace, "shop-0")?;
    wait::until("a failover", READY_MS, || {
        namespace.pod("redoubt.io/role=primary").ok().filter(|pod| pod == "shop-1")
    })?;
    namespace.ready("redoubt.io/group=shop", 3, READY_MS)?;
    writer.finish(GAP_MS_MAX * namespace.gap_factor).map(drop)
}

/// A `RedisSentinel` with a password requires it for discovery too, and its group fails over.
///
/// # Errors
/// See [`default_user_off`].
pub fn sentinel_password(namespace: &Namespace) -> Outcome {
    const CONFIG: &str =
        "kubernetesConfig: {image: redis, redisSecret: {name: login, key: password}}";
    namespace.object("v1", "Secret", "login", "stringData: {password: secret}")?;
    let monitored = "redisSentinelConfig: {redisReplicationName: shop}";
    namespace.object(
        OPS_TREE,
        "RedisSentinel",
        "guard",
        &format!("spec: {{clusterSize: 3, {CONFIG}, {monitored}}}"),
    )?;
    namespace.object(
        OPS_TREE,
        "RedisReplication",
        "shop",
        &format!("spec: {{clusterSize: 2, {CONFIG}, {VOLUME}}}"),
    )?;
    namespace.condition("redisreplication/shop", "Ready", "True")?;
    every_sentinel_refuses(namespace, &["SENTINEL", "MASTERS"])?;
    let login = Login { password: Some("secret".into()), ..Login::default() };
    let writer =
        Writer::start(&namespace.name, Route::Service("shop-master", 6379), login.clone())?;
    namespace.kubectl(&["delete", "pod", "shop-0"])?;
    namespace.ready("redoubt.io/group=shop", 3, READY_MS)?;
    for address in addresses(namespace) {
        wait::until("a sentinel that names the new primary", READY_MS, || {
            let reply = login
                .enter(&address, 26379)
                .ok()?
                .call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "myMaster"])
                .ok()?;
            reply.as_array()?.first()?.as_text()?.starts_with("shop-1.").then_some(())
        })?;
    }
    writer.finish(GAP_MS_MAX * namespace.gap_factor).map(drop)
}

/// TLS in a `RedisCluster` and a `RedisFailover`, with a certificate that names only DNS names.
///
/// # Errors
/// Returns an error if a client cannot verify a node, or plaintext is served.
pub fn foreign_tls(namespace: &Namespace) -> Outcome {
    let authority = Authority::new("test")?;
    let hosts = ["*.shop-leader-headless", "shop-leader", "*.rfr-pair", "rfrm-pair"]
        .map(|name| namespace.host(name));
    let issued =
        authority.issue("shop", &hosts.each_ref().map(String::as_str), Lifetime::Unlimited)?;
    let files = json!({ "tls.crt": issued.certificate, "tls.key": issued.key, "ca.crt": authority.certificate() });
    namespace.object("v1", "Secret", "certs", &format!("stringData: {files}"))?;
    let cluster = "clusterSize: 3, redisFollower: {replicas: 0}, kubernetesConfig: {image: redis}";
    namespace.object(
        OPS_TREE,
        "RedisCluster",
        "shop",
        &format!("spec: {{{cluster}, TLS: {{secret: {{secretName: certs}}}}}}"),
    )?;
    let pair = "spec: {redis: {replicas: 2}, tls: {enabled: true, certificateSecret: {secretName: certs}}}";
    namespace.object("databases.spotahome.com/v1", "RedisFailover", "pair", pair)?;
    namespace.condition("rediscluster/shop", "Ready", "True")?;
    namespace.condition("redisfailover/pair", "Ready", "True")?;
    let authority = Some(namespace.file("ca.crt", authority.certificate())?);
    for service in ["shop-leader", "rfrm-pair"] {
        let login = Login {
            authority: authority.clone(),
            name: Some(namespace.host(service)),
            ..Login::default()
        };
        Writer::start(&namespace.name, Route::Service(service, 6379), login.clone())?
            .finish(GAP_MS_MAX)?;
        ensure(Login::default().query(&namespace.host(service), &["PING"]).is_err(), || {
            format!("{service} serves plaintext")
        })?;
    }
    let slots = Login { authority, ..Login::default() }
        .query(&namespace.host("shop-leader"), &["CLUSTER", "SLOTS"])?;
    ensure(
        slots.matches(&namespace.host("shop-leader-headless")).count() == 3 && slots.contains("ip"),
        || slots,
    )
}

/// An init container restores a snapshot as in `OpsTree`'s manual, and the ACL file on a PVC survives `ACL SAVE` and a
/// restart.
///
/// # Errors
/// Returns an error if the key or a user is missing.
pub fn volume_contents(namespace: &Namespace) -> Outcome {
    let claim = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";
    namespace.object("v1", "PersistentVolumeClaim", "acl", claim)?;
    let script = "test -e /data/dump.rdb && exit; redis-server --dir /data --port 7000 & \
                  until redis-cli -p 7000 set restored yes; do sleep 1; done; redis-cli -p 7000 shutdown save; wait";
    let init = format!(
        "initContainer: {{enabled: true, image: 'redis:7.0', command: [sh, -c, '{script}'], {RESTRICTED}}}"
    );
    let spec = format!(
        "spec: {{kubernetesConfig: {{image: redis}}, acl: {{persistentVolumeClaim: acl}}, {VOLUME}, {init}}}"
    );
    namespace.object(OPS_TREE, "Redis", "shop", &spec)?;
    namespace.condition("redis/shop", "Ready", "user.acl")?;
    let file = namespace.file("user.acl", "user default off\nuser app on >secret ~* &* +@all\n")?;
    namespace.kubectl(&[
        "cp",
        &file.display().to_string(),
        "shop-0:/etc/redoubt/users/user.acl",
    ])?;
    let query = |user, arguments: &[&str]| {
        let login = Login { user: Some(user), password: Some("secret".into()), ..Login::default() };
        wait::until(&format!("{arguments:?} as {user}"), READY_MS, || {
            login.query(&namespace.host("shop"), arguments).ok()
        })
    };
    query("app", &["ACL", "SETUSER", "added", "on", ">secret", "~*", "+get"])?;
    query("app", &["ACL", "SAVE"])?;
    namespace.kubectl(&["delete", "pod", "shop-0"])?;
    let value = query("added", &["GET", "restored"])?;
    ensure(value.contains("yes"), || format!("the restored key is {value}"))
}

fn addresses(namespace: &Namespace) -> Vec<String> {
    namespace.field("pods", "{.items[*].status.podIP}").split(' ').map(str::to_owned).collect()
}

fn every_sentinel_refuses(namespace: &Namespace, request: &[&str]) -> Outcome {
    addresses(namespace).iter().try_for_each(|address| {
        let reply = accepted(Login::default().open(address, 26379)?.call(request)?);
        let is_refused = reply.as_ref().is_err_and(|why| why.to_string().starts_with("NOAUTH"));
        ensure(is_refused, || format!("{address} replies {reply:?} to {request:?}"))
    })
}
