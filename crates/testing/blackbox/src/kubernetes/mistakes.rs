//! Mistaken edits, which must leave the group running, and the status that deployment tools wait for.

use super::login::Login;
use super::namespace::{Namespace, POLL_INTERVAL, READY_MS};
use super::workload::{OPEN, SHOP, STORAGE, Workload, await_ready, change, expect, replace_pod};
use client::tls::authority::{Authority, Lifetime};
use harness::failure::{Outcome, ensure};
use harness::{run, wait, workspace};
use serde_json::json;
use std::process::Command;

const LIMITS: &str = "{.items[*].spec.containers[0].resources.limits.memory}";

/// `helm install --wait` returns only when the group serves clients.
pub fn helm_waits(namespace: &Namespace) -> Outcome {
    let mut helm = Command::new("helm");
    helm.args(["install", "redis-ha", "deploy/helm/redoubt", "--namespace", &namespace.name]);
    helm.args(["--wait", "--values", "deploy/kubernetes/values-redis-ha.yaml"]);
    run::output(helm.current_dir(workspace::root()))?;
    ensure(namespace.is_ready("app.kubernetes.io/component=redis", 3), || {
        "Helm returned before the pods were ready".into()
    })?;
    Workload::start(namespace, "rfrm-redis-ha", Login::default())?.finish()
}

/// `kubectl wait` returns only when a change is complete, and not after a rollback.
pub fn kubectl_waits(namespace: &Namespace) -> Outcome {
    let workload = Workload::create(namespace, STORAGE)?;
    change(namespace, "resources: {limits: {memory: 512Mi}}")?;
    expect(namespace, "pods", LIMITS, "512Mi 512Mi 512Mi")?;
    expect(namespace, SHOP, "{.status.observedGeneration}", "2")?;
    namespace.patch(SHOP, "{spec: {image: 'redoubt:broken'}}")?;
    namespace.condition(SHOP, "RolloutStalled", "True")?;
    namespace.condition(SHOP, "Available", "True")?;
    expect(namespace, SHOP, "{.status.conditions[?(@.type=='Ready')].status}", "False")?;
    change(namespace, "image: null")?;
    workload.finish()
}

/// A limit below the size of the data, an empty or missing password and added shards have no effect, even on a new pod.
pub fn refused_edits(namespace: &Namespace) -> Outcome {
    let set_password = |word| {
        namespace.object("v1", "Secret", "login", &format!("stringData: {{password: '{word}'}}"))
    };
    let limit = |size| format!("resources: {{limits: {{memory: {size}}}}}");
    let login = Login { password: Some("word".into()), ..Login::default() };
    let rest = "password: {secret: login}, settings: {maxmemory-policy: allkeys-lru}";
    set_password("word")?;
    namespace.group("shop", &format!("{STORAGE}, {}, {rest}", limit("400Mi")))?;
    await_ready(namespace, SHOP)?;
    let workload = Workload::start(namespace, "shop", login.clone())?;
    for key in 0..10 {
        login
            .query(&namespace.host("shop"), &["SETRANGE", &format!("key:{key}"), "999999", "x"])?;
    }
    ensure(namespace.patch(SHOP, "{spec: {shards: 3}}").is_err(), || "shards were added".into())?;
    namespace.patch(SHOP, &format!("{{spec: {{{}}}}}", limit("8Mi")))?;
    namespace.condition(SHOP, "ChangeRefused", "memory=")?;
    replace_pod(namespace, "shop-2")?;
    expect(namespace, "pods", LIMITS, "400Mi 400Mi 400Mi")?;
    change(namespace, &limit("400Mi"))?;
    set_password("")?;
    namespace.condition(SHOP, "Stalled", "True")?;
    replace_pod(namespace, "shop-2")?;
    namespace.kubectl(&["delete", "secret/login"])?;
    namespace.condition(SHOP, "Stalled", "secret login not found")?;
    replace_pod(namespace, "shop-1")?;
    let addresses = namespace.field("pods", "{.items[*].status.podIP}");
    for address in addresses.split(' ') {
        ensure(Login::default().query(address, &["DBSIZE"]).is_err(), || {
            format!("{address} requires no password")
        })?;
    }
    set_password("word")?;
    await_ready(namespace, SHOP)?;
    workload.finish()?;
    // The pod that started without the Secret must follow later changes too.
    set_password("next")?;
    let login = Login { password: Some("next".into()), ..login };
    addresses.split(' ').try_for_each(|address| {
        wait::until(&format!("the new password at {address}"), READY_MS, || {
            wait::pause(POLL_INTERVAL);
            login.query(address, &["DBSIZE"]).ok().map(drop)
        })
    })
}

/// Pods without volumes are replaced while the ACL file has an error and the certificate has the wrong key.
pub fn invalid_secrets(namespace: &Namespace) -> Outcome {
    let authority = Authority::new("drill")?;
    let issue =
        || authority.issue("drill", &[&namespace.host("*.shop-headless")], Lifetime::Unlimited);
    let issued = issue()?;
    let other = issue()?;
    let write = |key: &str, rule: &str| {
        let files = json!({
            "tls.crt": issued.certificate, "tls.key": key, "ca.crt": authority.certificate(),
            "users.acl": format!("user app on >word ~* {rule}"),
        });
        namespace.object("v1", "Secret", "files", &format!("stringData: {files}"))
    };
    write(&issued.key, "+@all")?;
    namespace
        .group("shop", &format!("tls: {{secret: files}}, users: {{secret: files}}, {OPEN}"))?;
    await_ready(namespace, SHOP)?;
    let ca = Some(namespace.file("ca.crt", authority.certificate())?);
    let login = Login {
        user: Some("app"),
        password: Some("word".into()),
        authority: ca,
        ..Login::default()
    };
    let workload = Workload::start(namespace, "shop", login)?;
    write(&other.key, "+@al")?;
    for pod in ["shop-2", "shop-0"] {
        replace_pod(namespace, pod)?;
    }
    for cause in ["'+@al'", "tls: Failed to load private key"] {
        namespace.condition(SHOP, "SettingsRefused", cause)?;
    }
    write(&issued.key, "+@all")?;
    namespace.ready("redoubt.io/group=shop", 3, READY_MS)?;
    workload.finish()
}
