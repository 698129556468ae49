//! A client that writes while something happens to the servers, and knows what was acknowledged.
//!
//! It writes 1, 2, 3 and so on, each under a key of its own, and tries a number again until it is accepted, as programs
//! do that must not lose anything. At the end it reads everything back.
//!
//! One that knows another login takes that at the first refusal, as its user would have it do. From then on all servers want
//! that one, but for a moment.

use super::login::{Login, accepted};
use crate::failure::{During, Failure, Outcome, ensure};
use crate::wait;
use crate::wire::Reading;
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use wireclient::Client;

/// How long servers may differ about the login that they want, when that changes.
const TURN_MS_MAX: u64 = 4_000;
/// What the cluster adds to a gap: the endpoint controller and kube-proxy follow a label within seconds.
const CLUSTER_DELAY_MS: u64 = 4_000;
/// Between two writes, and before it tries again.
const PAUSE: Duration = Duration::from_millis(10);
/// How long it may take until everything can be read again.
const READ_MS: u64 = 30_000;
/// How servers refuse whoever gives no password, a wrong one, or one although they ask for none.
const REFUSALS: [&str; 3] = ["NOAUTH", "WRONGPASS", "ERR AUTH"];
/// Keys that are read at once.
const READ_KEYS: u64 = 500;

/// How it finds the server that takes writes.
#[derive(Clone, Debug)]
pub enum Way {
    /// At a service.
    Service(&'static str, u16),
    /// By asking a sentinel at this service for the group of that name.
    Sentinel(&'static str, &'static str),
}

/// A client that writes.
pub struct Writer {
    client: Knowing,
    shared: Arc<Shared>,
    writing: JoinHandle<Told>,
}

/// What is known while it writes.
#[derive(Debug)]
struct Shared {
    acknowledged: AtomicU64,
    is_over: AtomicBool,
    last_error: Mutex<String>,
}

/// What it was told.
#[derive(Debug, Default)]
struct Told {
    longest_gap_ms: u64,
    /// When its login was first refused, and for how long some server did so.
    first_refusal: Option<Millis>,
    refused_ms: u64,
    errors: BTreeMap<String, u64>,
}

/// What it takes to connect.
#[derive(Clone)]
struct Knowing {
    way: Way,
    namespace: String,
    /// What its keys begin with: all lie in one slot, so that they can be read at once. Another one may write the same way with
    /// another password.
    tag: String,
    login: Login,
    /// It goes by the other login.
    is_later: Arc<AtomicBool>,
}

impl Writer {
    /// Starts one in a namespace, and waits for its first write.
    ///
    /// # Errors
    /// When nothing is accepted for a minute.
    pub fn start(namespace: &str, way: Way, login: Login) -> Outcome<Writer> {
        let password = login.password.as_deref().unwrap_or_default();
        let tag = format!("{{{way:?} {password}}}");
        let namespace = namespace.to_owned();
        let client = Knowing { way, namespace, tag, login, is_later: Arc::default() };
        let shared = Arc::new(Shared {
            acknowledged: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
            last_error: Mutex::new(Rank::Leaf, String::new()),
        });
        let (known, seen) = (client.clone(), shared.clone());
        let writing = thread::spawn(move || known.write(&seen));
        let writer = Writer { client, shared, writing };
        writer.goes_on(READ_MS)?;
        Ok(writer)
    }

    /// Waits until writes are accepted from now on.
    ///
    /// # Errors
    /// When none is, for so long.
    pub fn goes_on(&self, limit_ms: u64) -> Outcome {
        let acknowledged = || self.shared.acknowledged.load(Ordering::Relaxed);
        // One may have been accepted before, and its reply be on its way.
        let wanted = acknowledged() + 2;
        let what = format!("writes by {:?}", self.client.way);
        let waited = wait::until(&what, limit_ms, || (acknowledged() >= wanted).then_some(()));
        waited.during(|| self.shared.last_error.lock().clone())
    }

    /// What it writes until it is finished.
    pub fn written(&self) -> Written {
        Written { client: self.client.clone(), shared: self.shared.clone() }
    }

    /// Whether servers have refused its first login.
    pub fn is_later(&self) -> bool {
        self.client.is_later.load(Ordering::Relaxed)
    }

    /// Stops it, and reads everything back. It may not have waited for longer than `gap_ms_max` between two writes. Gives
    /// how often it was refused, or lost its connection.
    ///
    /// # Errors
    /// When something was lost, or a gap was longer.
    pub fn finish(self, gap_ms_max: u64) -> Outcome<u64> {
        self.shared.is_over.store(true, Ordering::Relaxed);
        let told = self.writing.join().map_err(|_| Failure::new("the writer panicked"))?;
        let all = self.shared.acknowledged.load(Ordering::Relaxed);
        let lost = self.client.lost(all)?;
        let gap = told.longest_gap_ms;
        println!("  {:?}: {all} writes, {lost} lost, longest gap {gap} ms", self.client.way);
        for (error, count) in &told.errors {
            println!("    {count} x {error}");
        }
        ensure(lost == 0, || format!("{lost} of {all} acknowledged writes were lost"))?;
        let gap_ms_max = gap_ms_max + CLUSTER_DELAY_MS;
        let text = || format!("no write for {gap} ms, {gap_ms_max} ms were allowed");
        ensure(gap <= gap_ms_max, text)?;
        let refused = told.refused_ms;
        ensure(refused <= TURN_MS_MAX, || format!("servers were of two minds for {refused} ms"))?;
        Ok(told.errors.values().sum())
    }
}

/// What somebody has written, to be looked for elsewhere.
pub struct Written {
    client: Knowing,
    shared: Arc<Shared>,
}

impl Written {
    /// Waits until another group lets clients in, and finds everything there at once.
    ///
    /// # Errors
    /// When it lets nobody in for so long, or something is missing.
    pub fn is_at(&self, way: Way, login: Login, limit_ms: u64) -> Outcome {
        let there = Knowing { way, login, ..self.client.clone() };
        let (count, mut why) = (self.shared.acknowledged.load(Ordering::Relaxed), String::new());
        let first = wait::until("a way in", limit_ms, || {
            let read = there.connect().and_then(|mut client| {
                Ok(accepted(client.call(&["GET".to_owned(), there.key(count)])?)?.text())
            });
            read.map_err(|failure| why = failure.to_string()).ok()
        });
        let first = first.map_err(|failure| Failure::new(format!("{failure}: {why}")))?;
        ensure(first == count.to_string(), || {
            format!("clients come too early, and find {first:?}")
        })?;
        let lost = there.lost(count)?;
        println!("  {count} writes are at {:?}, {lost} are not", there.way);
        ensure(lost == 0, || format!("{lost} of {count} writes are not there"))
    }
}

impl Knowing {
    fn write(&self, shared: &Shared) -> Told {
        let mut told = Told::default();
        let (mut connection, mut last) = (None, None);
        while !shared.is_over.load(Ordering::Relaxed) {
            let number = shared.acknowledged.load(Ordering::Relaxed) + 1;
            let set = ["SET".to_owned(), self.key(number), number.to_string()];
            let mut written = || -> Outcome {
                let client = match &mut connection {
                    Some(client) => client,
                    none => none.insert(self.connect()?),
                };
                accepted(client.call(&set)?).map(drop)
            };
            if let Err(failure) = written() {
                let why = failure.to_string();
                shared.last_error.lock().clone_from(&why);
                let is_refused = REFUSALS.iter().any(|start| why.starts_with(start));
                if is_refused && self.login.later.is_some() {
                    self.is_later.store(true, Ordering::Relaxed);
                    let now = clock::monotonic();
                    let first = *told.first_refusal.get_or_insert(now);
                    told.refused_ms = now.since(first).0;
                }
                *told.errors.entry(why).or_default() += 1;
                connection = None;
                wait::pause(PAUSE * 10);
            } else {
                shared.acknowledged.store(number, Ordering::Relaxed);
                let now = clock::monotonic();
                let gap = last.map_or(0, |last| now.since(last).0);
                told.longest_gap_ms = told.longest_gap_ms.max(gap);
                last = Some(now);
                if self.login.is_anew {
                    connection = None;
                }
            }
            wait::pause(PAUSE);
        }
        told
    }

    /// Counts those of the first `all` numbers that are not there.
    fn lost(&self, all: u64) -> Outcome<usize> {
        let mut lost = 0;
        for first in (1..=all).step_by(usize::try_from(READ_KEYS)?) {
            let numbers = first..=all.min(first + READ_KEYS - 1);
            let keys = numbers.clone().map(|number| self.key(number));
            let get: Vec<String> = std::iter::once("MGET".to_owned()).chain(keys).collect();
            let mut why = String::new();
            let read = wait::until("what was written", READ_MS, || {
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
        let (host, port) = match self.way {
            Way::Service(service, port) => (self.host(service), port),
            Way::Sentinel(service, group) => {
                let mut sentinel = login.open(&self.host(service), 26379)?;
                let asked = sentinel.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", group])?;
                let told = accepted(asked)?;
                let [host, port] = told.items() else {
                    return Err(Failure::new(format!("sentinels do not know {group}")));
                };
                (host.text(), port.text().parse()?)
            }
        };
        let mut client = login.enter(&host, port)?;
        // A cluster says which of its nodes has the keys.
        match accepted(client.call(&["EXISTS".to_owned(), self.key(0)])?) {
            Ok(_) => Ok(client),
            Err(refused) => {
                let told = refused.to_string();
                let moved = told.strip_prefix("MOVED ").and_then(|to| to.split_once(' '));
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
