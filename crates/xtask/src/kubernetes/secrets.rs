//! Secrets of a group change while clients write and replicas follow, and nobody is sent away.

use super::login::Login;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer};
use crate::failure::{Outcome, ensure};
use crate::wait;
use serde_json::json;
use wireclient::tls::authority::{Authority, Term};

/// All pods of the group.
const SERVERS: &str = "redoubt.io/group=shop";
/// Nothing stops here.
const GAP_MS_MAX: u64 = 1_000;
/// How long clients may wait when all pods are replaced, the primary's among them.
const REPLACED_GAP_MS_MAX: u64 = 2_000;

/// The password changes. Both are taken, until clients have had time to learn the new one.
///
/// # Errors
/// As all here: when somebody is sent away, or waits, or something is lost.
pub fn password(space: &Space) -> Outcome {
    let login = |password: &str| Login { password: Some(password.into()), ..Login::default() };
    let (old, new) = (login("old"), login("new"));
    space.apply(include_str!("manifests/password.yaml"))?;
    space.ready(SERVERS, 3, READY_MS)?;
    let before = writers(space, &old)?;
    let links = links(space, &old)?;
    let change = r#"{"stringData":{"password":"new"}}"#;
    space.kubectl(&["patch", "secret", "login", "--type=merge", "--patch", change])?;
    every_server(space, "takes the new password", |host| new.ask(host, &["PING"]).is_ok())?;
    let after = writers(space, &new)?;
    finish(before)?;
    every_server(space, "refuses the old password", |host| {
        old.ask(host, &["PING"]).is_err_and(|why| why.to_string().starts_with("WRONGPASS"))
    })?;
    finish(after)?;
    ensure(links == self::links(space, &new)?, || "replicas have lost their primary".to_owned())
}

/// The manifest names another secret, and wants a server more: that one follows others which do not know the new password yet.
///
/// # Errors
/// See [`password`].
pub fn another_password(space: &Space) -> Outcome {
    let login = |password: &str| Login { password: Some(password.into()), ..Login::default() };
    let (old, new) = (login("old"), login("new"));
    // The old password has to stay valid during the whole rolling update.
    space.apply(&include_str!("manifests/password.yaml").replace(r#""15""#, r#""900""#))?;
    space.ready(SERVERS, 3, READY_MS)?;
    let before = writers(space, &old)?;
    space.kubectl(&["create", "secret", "generic", "another", "--from-literal=password=new"])?;
    let change = r#"{"spec":{"servers":4,"password":{"secret":"another"}}}"#;
    space.kubectl(&["patch", "redoubt", "shop", "--type=merge", "--patch", change])?;
    let path = "{.items[*].spec.volumes[?(@.name=='password')]}";
    space.until("pods with the other secret", READY_MS, "pods", path, |volumes| {
        volumes.matches("another").count() == 4
    })?;
    space.ready(SERVERS, 4, READY_MS)?;
    let after = writers(space, &new)?;
    for writer in before.into_iter().chain(after) {
        writer.finish(REPLACED_GAP_MS_MAX * space.patience)?;
    }
    Ok(())
}

/// The certificate changes. Connections go on, and who comes later is shown the new one.
///
/// # Errors
/// See [`password`].
pub fn certificate(space: &Space) -> Outcome {
    let authority = Authority::new("drill")?;
    let file = space.file("ca.crt", authority.certificate())?;
    let issue = |name: &str| {
        let issued = authority.issue("drill", &[name], Term::Open)?;
        let files = json!({
            "tls.crt": issued.certificate, "tls.key": issued.key, "ca.crt": authority.certificate(),
        });
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "certificate" },
            "stringData": files,
        });
        space.apply(&secret.to_string())
    };
    issue("old")?;
    space.apply(include_str!("manifests/certificate.yaml"))?;
    space.ready(SERVERS, 3, READY_MS)?;
    let any = Login { authority: Some(file), ..Login::default() };
    let new = Login { name: Some("new".to_owned()), ..any.clone() };
    let before = writers(space, &any)?;
    let links = links(space, &any)?;
    issue("new")?;
    every_server(space, "shows the new certificate", |host| {
        new.ask(host, &["PING"]).is_ok() && new.open(host, 26379).is_ok()
    })?;
    finish(writers(space, &new)?)?;
    finish(before)?;
    ensure(links == self::links(space, &any)?, || "replicas have lost their primary".to_owned())
}

/// One client that keeps its connection, and one that comes anew for each write.
fn writers(space: &Space, login: &Login) -> Outcome<[Writer; 2]> {
    let anew = Login { is_anew: true, ..login.clone() };
    Ok([
        Writer::start(&space.name, Way::Service("shop", 6379), login.clone())?,
        Writer::start(&space.name, Way::Sentinel("shop-sentinel", "mymaster"), anew)?,
    ])
}

fn finish(writers: [Writer; 2]) -> Outcome {
    for writer in writers {
        let refusals = writer.finish(GAP_MS_MAX)?;
        ensure(refusals == 0, || format!("a client was sent away {refusals} times"))?;
    }
    Ok(())
}

/// Waits until `holds` for the address of each server.
fn every_server(space: &Space, what: &str, holds: impl Fn(&str) -> bool) -> Outcome {
    let found = space.kubectl(&[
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

/// How often replicas have begun to follow the primary.
fn links(space: &Space, login: &Login) -> Outcome<Vec<String>> {
    let told = login.ask(&format!("shop.{}.svc.cluster.local", space.name), &["INFO", "stats"])?;
    let fields = told.split("\\r\\n").filter(|field| field.starts_with("sync_"));
    let fields: Vec<String> = fields.map(ToOwned::to_owned).collect();
    ensure(fields.len() == 3, || format!("INFO says {told}"))?;
    Ok(fields)
}
