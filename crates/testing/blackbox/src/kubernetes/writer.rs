//! A client that writes during a scenario and tracks which writes were acknowledged.
//!
//! It writes 1, 2, 3 and so on, each to its own key, and retries a number until it is accepted, as an application that
//! must not lose data would. At the end it reads all keys back.
//!
//! A client with fallback credentials switches to them when it is first rejected. After a short transition, all servers
//! must accept them.

use super::login::{Login, accepted};
use base::{Millis, clock};
use client::Client;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::wait;
use harness::wire::ValueExt;
use harness::writer::{self, Attempt, Pace, Progress};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The maximum time for which servers may require different credentials during a change.
const TURN_MS_MAX: u64 = 4_000;
/// The time that Kubernetes adds to a write gap: the endpoint controller and kube-proxy react to a label within
/// seconds.
const CLUSTER_DELAY_MS: u64 = 4_000;
/// The pauses between two writes.
const PACE: Pace = Pace { acknowledged_ms: 10, failed_ms: 110 };
/// The timeout for the data to become readable.
const READ_MS: u64 = 30_000;
/// The errors for a missing password, a wrong password, and a password that the server does not require.
const REFUSALS: [&str; 3] = ["NOAUTH", "WRONGPASS", "ERR AUTH"];
/// The number of keys per MGET.
const READ_KEYS: u64 = 500;

/// How a client finds the primary.
#[derive(Clone, Debug)]
pub enum Route {
    /// Through a Service and port.
    Service(&'static str, u16),
    /// By querying the sentinels behind a Service for a group name.
    Sentinel(&'static str, &'static str),
}

/// A client that writes.
pub struct Writer {
    client: ClientConfig,
    writing: writer::Writer<Refusals>,
}

/// The period in which servers rejected the credentials.
#[derive(Default)]
struct Refusals {
    first: Option<Millis>,
    /// The time from the first rejection to the last.
    span_ms: u64,
}

/// The connection parameters of a client.
#[derive(Clone)]
struct ClientConfig {
    route: Route,
    namespace: String,
    /// The key prefix. It is a hash tag, so that one MGET can read many keys. It includes the password, because two
    /// clients may use the same route with different passwords.
    tag: String,
    login: Login,
    /// Whether the client has switched to the fallback credentials.
    is_later: Arc<AtomicBool>,
}

impl Writer {
    /// Starts a client in a namespace and waits for its first writes.
    ///
    /// # Errors
    /// Returns an error if no write is accepted in time.
    pub fn start(namespace: &str, route: Route, login: Login) -> Outcome<Writer> {
        let password = login.password.as_deref().unwrap_or_default();
        let tag = format!("{{{route:?} {password}}}");
        let namespace = namespace.to_owned();
        let client = ClientConfig { route, namespace, tag, login, is_later: Arc::default() };
        let config = client.clone();
        let mut connection = None;
        let writing =
            writer::Writer::with_state(Refusals::default(), PACE, move |refusals, count| {
                Ok(config.write(&mut connection, count + 1, refusals))
            });
        let writer = Writer { client, writing };
        writer.await_writes(READ_MS)?;
        Ok(writer)
    }

    /// Waits until a new write is accepted.
    ///
    /// # Errors
    /// Returns an error if no write is accepted within `limit_ms`.
    pub fn await_writes(&self, limit_ms: u64) -> Outcome {
        // The reply to an earlier write may still be in flight.
        self.writing.await_writes(2, limit_ms).during(|| format!("{:?}", self.client.route))
    }

    /// Returns a handle to the client's writes, including those until it is finished.
    pub fn written(&self) -> WriteLog {
        WriteLog { client: self.client.clone(), progress: Arc::clone(self.writing.progress()) }
    }

    /// Returns whether the client has switched to the fallback credentials.
    pub fn is_later(&self) -> bool {
        self.client.is_later.load(Ordering::Relaxed)
    }

    /// Stops the client and reads all its writes back. Returns the number of errors and disconnects.
    ///
    /// # Errors
    /// Returns an error if a write was lost or a write gap exceeded `gap_ms_max`.
    pub fn finish(self, gap_ms_max: u64) -> Outcome<u64> {
        let writes = self.writing.stop()?;
        let all = writes.acknowledged();
        let lost = self.client.lost(all)?;
        let gap = writes.longest_gap_ms();
        let ClientConfig { namespace, route, .. } = &self.client;
        println!("  {namespace}, {route:?}: {all} writes, {lost} lost, longest gap {gap} ms");
        for (error, count) in &writes.errors {
            println!("    {count} x {error}");
        }
        ensure(lost == 0, || format!("{lost} of {all} acknowledged writes were lost"))?;
        let gap_ms_max = gap_ms_max + CLUSTER_DELAY_MS;
        let text = || format!("no write for {gap} ms, {gap_ms_max} ms were allowed");
        ensure(gap <= gap_ms_max, text)?;
        let refused = writes.state.span_ms;
        ensure(refused <= TURN_MS_MAX, || {
            format!("servers required different credentials for {refused} ms")
        })?;
        Ok(writes.errors.values().sum())
    }
}

/// The writes of a client, which can be verified on another group.
pub struct WriteLog {
    client: ClientConfig,
    progress: Arc<Progress>,
}

impl WriteLog {
    /// Waits until another group accepts clients, and checks that it has all writes from the first read on.
    ///
    /// # Errors
    /// Returns an error if the group accepts no client within `limit_ms`, or a write is missing.
    pub fn verify_at(&self, route: Route, login: Login, limit_ms: u64) -> Outcome {
        let there = ClientConfig { route, login, ..self.client.clone() };
        let count = self.progress.acknowledged();
        let mut why = String::new();
        let first = wait::until("a successful read", limit_ms, || {
            let read = there.connect().and_then(|mut client| {
                Ok(accepted(client.call(&["GET".to_owned(), there.key(count)])?)?.text())
            });
            read.map_err(|failure| why = failure.to_string()).ok()
        });
        let first = first.map_err(|failure| Failure::new(format!("{failure}: {why}")))?;
        ensure(first == count.to_string(), || {
            format!("clients were admitted too early and read {first:?}")
        })?;
        let lost = there.lost(count)?;
        println!("  {count} writes checked at {:?}, {lost} missing", there.route);
        ensure(lost == 0, || format!("{lost} of {count} writes are missing"))
    }
}

impl ClientConfig {
    /// Makes one attempt to write `number`. The connection is closed after a failure.
    fn write(
        &self,
        connection: &mut Option<Client>,
        number: u64,
        refusals: &mut Refusals,
    ) -> Attempt {
        let set = ["SET".to_owned(), self.key(number), number.to_string()];
        let client = connection.take().map_or_else(|| self.connect(), Ok);
        match client.and_then(|mut client| accepted(client.call(&set)?).map(|_| client)) {
            Ok(client) => {
                *connection = (!self.login.reconnects).then_some(client);
                Attempt::Acknowledged
            }
            Err(failure) => {
                let why = failure.to_string();
                let is_refused = REFUSALS.iter().any(|start| why.starts_with(start));
                if is_refused && self.login.later.is_some() {
                    self.is_later.store(true, Ordering::Relaxed);
                    let now = clock::monotonic();
                    refusals.span_ms = now.since(*refusals.first.get_or_insert(now)).0;
                }
                Attempt::Failed(why)
            }
        }
    }

    /// Counts the missing keys among the first `all` numbers.
    fn lost(&self, all: u64) -> Outcome<usize> {
        let mut lost = 0;
        for first in (1..=all).step_by(usize::try_from(READ_KEYS)?) {
            let numbers = first..=all.min(first + READ_KEYS - 1);
            let keys = numbers.clone().map(|number| self.key(number));
            let get: Vec<String> = std::iter::once("MGET".to_owned()).chain(keys).collect();
            let mut why = String::new();
            let read = wait::until("the written keys", READ_MS, || {
                let read = self.connect().and_then(|mut client| accepted(client.call(&get)?));
                read.map_err(|failure| why = failure.to_string()).ok()
            });
            let found = read.map_err(|failure| Failure::new(format!("{failure}: {why}")))?;
            lost += found
                .items()
                .iter()
                .zip(numbers)
                .filter(|(value, n)| value.text() != n.to_string())
                .count();
        }
        Ok(lost)
    }

    fn key(&self, number: u64) -> String {
        format!("{}:{number}", self.tag)
    }

    fn login(&self) -> &Login {
        let is_later = self.is_later.load(Ordering::Relaxed);
        self.login.later.as_deref().filter(|_| is_later).unwrap_or(&self.login)
    }

    fn connect(&self) -> Outcome<Client> {
        let login = self.login();
        let (host, port) = match self.route {
            Route::Service(service, port) => (self.host(service), port),
            Route::Sentinel(service, group) => {
                let mut sentinel = login.open(&self.host(service), 26379)?;
                let reply = sentinel.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", group])?;
                let address = accepted(reply)?;
                let [host, port] = address.items() else {
                    return Err(Failure::new(format!("the sentinels do not monitor {group}")));
                };
                (host.text(), port.text().parse()?)
            }
        };
        let mut client = login.enter(&host, port)?;
        // A cluster redirects to the node that owns the keys.
        match accepted(client.call(&["EXISTS".to_owned(), self.key(0)])?) {
            Ok(_) => Ok(client),
            Err(refused) => {
                let text = refused.to_string();
                let moved = text.strip_prefix("MOVED ").and_then(|to| to.split_once(' '));
                let node = moved.and_then(|(_, node)| node.rsplit_once(':'));
                let (host, port) = node.ok_or(refused)?;
                login.enter(host, port.parse()?)
            }
        }
    }

    fn host(&self, service: &str) -> String {
        format!("{service}.{}.svc.cluster.local", self.namespace)
    }
}
