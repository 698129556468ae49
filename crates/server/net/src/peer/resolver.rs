//! Resolves host names on `dns` threads, because a lookup can take seconds.
//!
//! A name has one lookup at a time, so a name that hangs occupies one thread and delays no other. The threads exit when
//! the queue is empty. Results are not cached, because a restarted peer may have a new address; only their order is.

use super::error::LinkError;
use base::lock::{Mutex, Rank};
use base::thread::{self, OnPanic};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock, OnceLock, Weak};

/// The maximum number of concurrent lookups.
const THREADS_MAX: usize = 16;
/// The maximum number of names that wait for a lookup, and of names with a preferred address.
const NAMES_MAX: usize = 4_096;

/// The resolver of the process.
pub(super) static SYSTEM: LazyLock<Resolver> =
    LazyLock::new(|| Resolver::new(|host| Ok(transport::resolve(host, 0)?.collect())));

type Query = fn(&str) -> io::Result<Vec<SocketAddr>>;

pub(super) struct Resolver {
    query: Query,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The names that no thread has taken yet.
    queue: VecDeque<String>,
    /// The requests for each name that is queued or being resolved.
    requests: BTreeMap<String, Vec<Weak<Request>>>,
    threads: usize,
    /// The address of each name that is tried first.
    preferred: BTreeMap<String, IpAddr>,
}

struct Request {
    result: OnceLock<Result<Vec<SocketAddr>, String>>,
    wake: Box<dyn Fn() + Send + Sync>,
}

/// A request for the addresses of a host. Dropping it discards the result.
pub struct Lookup(Arc<Request>);

impl Lookup {
    /// Starts resolving `host`. `wake` is called, on any thread, when the result is available.
    pub fn start(host: &str, wake: impl Fn() + Send + Sync + 'static) -> Lookup {
        SYSTEM.start(host, wake)
    }

    /// Returns the addresses with port 0, starting with the preferred one, or `None` while the lookup is in progress.
    pub fn result(&self) -> Option<Result<&[SocketAddr], LinkError>> {
        Some(self.0.result.get()?.as_deref().map_err(|cause| LinkError::Resolve(cause.clone())))
    }
}

impl Resolver {
    pub(super) fn new(query: Query) -> Resolver {
        Resolver { query, state: Mutex::new(Rank::Leaf, State::default()) }
    }

    pub(super) fn start(
        &'static self,
        host: &str,
        wake: impl Fn() + Send + Sync + 'static,
    ) -> Lookup {
        let request = Arc::new(Request { result: OnceLock::new(), wake: Box::new(wake) });
        if let Err(error) = self.enqueue(host, &request) {
            request.finish(Err(base::reason(&error)));
        }
        Lookup(request)
    }

    /// Makes `ip` the first address of `host`, for as long as the name has it.
    pub(super) fn prefer(&self, host: &str, ip: IpAddr) {
        let preferred = &mut self.state.lock().preferred;
        if preferred.len() >= NAMES_MAX {
            preferred.pop_first();
        }
        preferred.insert(host.to_owned(), ip);
    }

    fn enqueue(&'static self, host: &str, request: &Arc<Request>) -> io::Result<()> {
        let mut state = self.state.lock();
        if let Some(requests) = state.requests.get_mut(host) {
            requests.retain(|other| other.strong_count() > 0);
            requests.push(Arc::downgrade(request));
            return Ok(());
        }
        if state.queue.len() >= NAMES_MAX {
            return Err(io::Error::other("too many host names are being resolved"));
        }
        if state.threads < THREADS_MAX {
            thread::spawn("dns", OnPanic::ExitProcess, move || self.run())?;
            state.threads += 1;
        }
        state.queue.push_back(host.to_owned());
        state.requests.insert(host.to_owned(), vec![Arc::downgrade(request)]);
        Ok(())
    }

    fn run(&self) {
        loop {
            let mut state = self.state.lock();
            let Some(host) = state.queue.pop_front() else {
                // The count drops under the same lock that found the queue empty, so `enqueue` never relies on an
                // exiting thread.
                state.threads -= 1;
                return;
            };
            drop(state);
            let mut result = (self.query)(&host).map_err(|error| base::reason(&error));
            let mut state = self.state.lock();
            if let Ok(addresses) = &mut result {
                addresses.dedup();
                let preferred = state.preferred.get(&host);
                let first = addresses.iter().position(|address| Some(&address.ip()) == preferred);
                addresses.rotate_left(first.unwrap_or(0));
            }
            let requests = state.requests.remove(&host).unwrap_or_default();
            drop(state);
            for request in requests.iter().filter_map(Weak::upgrade) {
                request.finish(result.clone());
            }
        }
    }
}

impl Request {
    fn finish(&self, result: Result<Vec<SocketAddr>, String>) {
        // The result is set before the wake-up, so that the woken thread finds it. Each request is finished only once.
        let _only_here = self.result.set(result);
        (self.wake)();
    }
}
