//! Rotates the Secrets of a group while clients write. No client or replica may be disconnected.

use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::writer::{Route, Writer};
use client::tls::authority::{Authority, Lifetime};
use harness::failure::{Outcome, ensure};
use harness::wait;
use serde_json::json;

/// The label selector for all pods of the group.
const SERVERS: &str = "redoubt.io/group=shop";
/// The maximum write gap when no pod restarts.
const GAP_MS_MAX: u64 = 1_000;
/// The maximum write gap when all pods are replaced, including the primary.
const REPLACED_GAP_MS_MAX: u64 = 2_000;

/// Rotates the password. Both passwords are accepted during a grace period.
///
/// # Errors
/// Returns an error if a client is rejected or stalls, or a write is lost.
pub fn password(namespace: &Namespace) -> Outcome {
    let login = |password: &str| Login { password: Some(password.into()), ..Login::default() };
    let (old, new) = (login("old"), login("new"));
    namespace.apply(include_str!("manifests/password.yaml"))?;
    namespace.ready(SERVERS, 3, READY_MS)?;
    let before = writers(namespace, &old)?;
    let links = links(namespace, &old)?;
    let change = r#"{"stringData":{"password":"new"}}"#;
    namespace.kubectl(&["patch", "secret", "login", "--type=merge", "--patch", change])?;
    every_server(namespace, "to accept the new password", |host| {
        new.query(host, &["PING"]).is_ok()
    })?;
    let after = writers(namespace, &new)?;
    finish(before)?;
    every_server(namespace, "to reject the old password", |host| {
        old.query(host, &["PING"]).is_err_and(|why| why.to_string().starts_with("WRONGPASS"))
    })?;
    finish(after)?;
    ensure(links == self::links(namespace, &new)?, || {
        "a replication link was interrupted".to_owned()
    })
}

/// Switches to another Secret and adds a server at once. The new server must replicate from servers that do not have
/// the new password yet.
///
/// # Errors
/// See [`password`].
pub fn another_password(namespace: &Namespace) -> Outcome {
    let login = |password: &str| Login { password: Some(password.into()), ..Login::default() };
    let (old, new) = (login("old"), login("new"));
    // The old password has to stay valid during the whole rolling update.
    namespace.apply(&include_str!("manifests/password.yaml").replace(r#""15""#, r#""900""#))?;
    namespace.ready(SERVERS, 3, READY_MS)?;
    let before = writers(namespace, &old)?;
    namespace.kubectl(&[
        "create",
        "secret",
        "generic",
        "another",
        "--from-literal=password=new",
    ])?;
    let change = r#"{"spec":{"servers":4,"password":{"secret":"another"}}}"#;
    namespace.kubectl(&["patch", "redoubt", "shop", "--type=merge", "--patch", change])?;
    let path = "{.items[*].spec.volumes[?(@.name=='password')]}";
    namespace.until("pods with the other secret", READY_MS, "pods", path, |volumes| {
        volumes.matches("another").count() == 4
    })?;
    namespace.ready(SERVERS, 4, READY_MS)?;
    let after = writers(namespace, &new)?;
    for writer in before.into_iter().chain(after) {
        writer.finish(REPLACED_GAP_MS_MAX * namespace.gap_factor)?;
    }
    Ok(())
}

/// Rotates the certificate. Existing connections stay open, and new ones receive the new certificate.
///
/// # Errors
/// See [`password`].
pub fn certificate(namespace: &Namespace) -> Outcome {
    let authority = Authority::new("drill")?;
    let file = namespace.file("ca.crt", authority.certificate())?;
    let issue = |name: &str| {
        let issued = authority.issue("drill", &[name], Lifetime::Unlimited)?;
        let files = json!({
            "tls.crt": issued.certificate, "tls.key": issued.key, "ca.crt": authority.certificate(),
        });
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "certificate" },
            "stringData": files,
        });
        namespace.apply(&secret.to_string())
    };
    issue("old")?;
    namespace.apply(include_str!("manifests/certificate.yaml"))?;
    namespace.ready(SERVERS, 3, READY_MS)?;
    let any = Login { authority: Some(file), ..Login::default() };
    let new = Login { name: Some("new".to_owned()), ..any.clone() };
    let before = writers(namespace, &any)?;
    let links = links(namespace, &any)?;
    issue("new")?;
    every_server(namespace, "to present the new certificate", |host| {
        new.query(host, &["PING"]).is_ok() && new.open(host, 26379).is_ok()
    })?;
    finish(writers(namespace, &new)?)?;
    finish(before)?;
    ensure(links == self::links(namespace, &any)?, || {
        "a replication link was interrupted".to_owned()
    })
}

/// Starts one client with a persistent connection and one that reconnects for each write.
fn writers(namespace: &Namespace, login: &Login) -> Outcome<[Writer; 2]> {
    let reconnecting = Login { reconnects: true, ..login.clone() };
    Ok([
        Writer::start(&namespace.name, Route::Service("shop", 6379), login.clone())?,
        Writer::start(&namespace.name, Route::Sentinel("shop-sentinel", "mymaster"), reconnecting)?,
    ])
}

fn finish(writers: [Writer; 2]) -> Outcome {
    for writer in writers {
        let refusals = writer.finish(GAP_MS_MAX)?;
        ensure(refusals == 0, || {
            format!("a client was rejected or disconnected {refusals} times")
        })?;
    }
    Ok(())
}

/// Waits until `holds` returns true for the address of each server.
fn every_server(namespace: &Namespace, what: &str, holds: impl Fn(&str) -> bool) -> Outcome {
    let found = namespace.kubectl(&[
        "get",
        "pods",
        "--selector",
        SERVERS,
        "-o=jsonpath={.items[*].status.podIP}",
    ])?;
    found.split_whitespace().try_for_each(|host| {
        wait::until(&format!("{host} {what}"), READY_MS, || holds(host).then_some(()))
    })
}

/// Returns the primary's sync counters, which change when a replica reconnects.
fn links(namespace: &Namespace, login: &Login) -> Outcome<Vec<String>> {
    let reply =
        login.query(&format!("shop.{}.svc.cluster.local", namespace.name), &["INFO", "stats"])?;
    let fields = reply.split("\\r\\n").filter(|field| field.starts_with("sync_"));
    let fields: Vec<String> = fields.map(ToOwned::to_owned).collect();
    ensure(fields.len() == 3, || format!("unexpected INFO reply: {reply}"))?;
    Ok(fields)
}
