//! Data and a writing client for scenarios that change a group.
//!
//! No key may be lost. The client must be served within the time of a failover: throughout a change, and as soon as a new
//! or recreated group is `Ready`.

use super::login::{Login, accepted};
use super::namespace::{Namespace, READY_MS};
use super::writer::{Route, Writer};
use client::Client;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::wait;
use harness::wire::ValueExt;
use std::collections::btree_map::{BTreeMap, Entry};

/// The resource that most scenarios use.
pub const SHOP: &str = "redoubt/shop";
/// The field that disables the password.
pub const OPEN: &str = "password: {enabled: false}";
/// The field that gives each server a volume.
pub const STORAGE: &str = "storage: {size: 1Gi}";
/// The number of keys that are spread over all slots.
const KEYS: u32 = 300;
/// The maximum write gap of a switchover.
const SWITCHOVER_MS: u64 = 2_000;
/// The time of a failover, including failure detection.
pub const FAILOVER_MS: u64 = 10_000;

/// The data and the client of one group.
pub struct Workload<'a> {
    namespace: &'a Namespace,
    service: &'static str,
    login: Login,
    writer: Writer,
}

impl<'a> Workload<'a> {
    /// Creates the group `shop` without a password, and starts its workload.
    pub fn create(namespace: &'a Namespace, fields: &str) -> Outcome<Workload<'a>> {
        namespace.group("shop", &format!("{fields}, {OPEN}"))?;
        await_ready(namespace, SHOP)?;
        Workload::start(namespace, "shop", Login::default())
    }

    /// Writes the data through a Service, and starts the client.
    pub fn start(
        namespace: &'a Namespace,
        service: &'static str,
        login: Login,
    ) -> Outcome<Workload<'a>> {
        each_key(&namespace.host(service), &login, "SET", &["value"])?;
        Workload::resume(namespace, service, login)
    }

    /// Checks that a group has the data, and starts the client.
    pub fn resume(
        namespace: &'a Namespace,
        service: &'static str,
        login: Login,
    ) -> Outcome<Workload<'a>> {
        verify(&namespace.host(service), &login)?;
        let writer = Writer::start(&namespace.name, Route::Service(service, 6379), login.clone())?;
        Ok(Workload { namespace, service, login, writer })
    }

    /// Checks that all shards serve their keys.
    pub fn verify(&self) -> Outcome {
        verify(&self.namespace.host(self.service), &self.login)
    }

    /// Continues with another login.
    pub fn switch(self, login: Login) -> Outcome<Workload<'a>> {
        let Workload { namespace, service, .. } = self;
        self.finish()?;
        Workload::resume(namespace, service, login)
    }

    /// Deletes the group `shop` without its volumes, creates it again, and continues.
    pub fn recreate(self, fields: &str) -> Outcome<Workload<'a>> {
        self.recreate_after(fields, || Ok(()))
    }

    /// Recreates the group like [`Self::recreate`], and runs `mistakes` while only its volumes exist.
    pub fn recreate_after(
        self,
        fields: &str,
        mistakes: impl FnOnce() -> Outcome,
    ) -> Outcome<Workload<'a>> {
        let namespace = self.namespace;
        let written = self.writer.written();
        self.finish()?;
        namespace.kubectl(&["delete", SHOP])?;
        await_no_pods(namespace)?;
        mistakes()?;
        namespace.group("shop", &format!("{fields}, {OPEN}"))?;
        await_ready(namespace, SHOP)?;
        written.verify_at(Route::Service("shop", 6379), Login::default(), FAILOVER_MS)?;
        Workload::resume(namespace, "shop", Login::default())
    }

    /// Stops a client that has seen only switchovers, and checks all data.
    pub fn finish(self) -> Outcome {
        self.finish_within(SWITCHOVER_MS)
    }

    /// Stops the client, and checks its longest gap and all data.
    pub fn finish_within(self, gap_ms_max: u64) -> Outcome {
        self.writer.await_writes(FAILOVER_MS)?;
        self.verify()?;
        self.writer.finish(gap_ms_max * self.namespace.gap_factor).map(drop)
    }
}

/// Waits for the current generation of a resource, as a deployment pipeline does.
pub fn await_ready(namespace: &Namespace, object: &str) -> Outcome {
    let timeout = format!("--timeout={}ms", 3 * READY_MS);
    namespace.kubectl(&["wait", object, "--for=condition=Ready", &timeout]).map(drop)
}

/// Changes fields of `shop`, and waits until it is ready.
pub fn change(namespace: &Namespace, fields: &str) -> Outcome {
    namespace.patch(SHOP, &format!("{{spec: {{{fields}}}}}"))?;
    await_ready(namespace, SHOP).during(|| fields.to_owned())
}

/// Waits until all pods are gone.
pub fn await_no_pods(namespace: &Namespace) -> Outcome {
    namespace.until("no pods", READY_MS, "pods", "{.items[*].metadata.name}", str::is_empty)
}

/// Deletes a pod, and waits until its replacement is ready.
pub fn replace_pod(namespace: &Namespace, pod: &str) -> Outcome {
    let pod = format!("pod/{pod}");
    let uid = namespace.field(&pod, "{.metadata.uid}");
    namespace.kubectl(&["delete", &pod, "--wait=false"])?;
    let path = "{.metadata.uid} {.status.conditions[?(@.type=='Ready')].status}";
    namespace.until("a new pod", READY_MS, &pod, path, |found| {
        !found.starts_with(&uid) && found.ends_with("True")
    })
}

/// Checks the current value of a field.
pub fn expect(namespace: &Namespace, object: &str, path: &str, expected: &str) -> Outcome {
    let found = namespace.field(object, path);
    ensure(found == expected, || format!("{object} {path} is {found:?}, not {expected:?}"))
}

fn verify(host: &str, login: &Login) -> Outcome {
    let lost = each_key(host, login, "GET", &[])?.iter().filter(|value| *value != "value").count();
    ensure(lost == 0, || format!("{lost} of {KEYS} keys are missing at {host}"))
}

/// Sends a command for each key, with redirects and retries, and returns the replies.
fn each_key(host: &str, login: &Login, command: &str, rest: &[&str]) -> Outcome<Vec<String>> {
    let mut connections = BTreeMap::<String, Client>::new();
    let mut send = |host: &str, arguments: &[&str]| {
        let client = match connections.entry(host.to_owned()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(login.enter(host, 6379)?),
        };
        accepted(client.call(arguments).inspect_err(|_| drop(connections.remove(host)))?)
    };
    let reply = |number| {
        let key = format!("data:{number}");
        let mut cause = String::new();
        let arguments = [&[command, &key], rest].concat();
        let reply = wait::until(&format!("{command} {key}"), FAILOVER_MS, || {
            let reply = send(host, &arguments).or_else(|failure: Failure| {
                let text = failure.to_string();
                let node = text.strip_prefix("MOVED ").and_then(|to| to.split([' ', ':']).nth(1));
                send(node.ok_or(failure)?, &arguments)
            });
            reply.map_err(|failure| cause = failure.to_string()).ok()
        });
        Ok(reply.during(|| cause)?.text())
    };
    (0..KEYS).map(reply).collect()
}
