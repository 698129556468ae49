//! Host names are looked up on a thread of their own, because a lookup may take seconds and the
//! sentinel or the cluster bus must go on. With numeric addresses, the default, the thread is never started.
//!
//! Of several addresses of a name the one counts that a connection was made to. Until there is one, the one
//! behind the last that failed is tried.

use base::{Millis, clock};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::time::Duration;

/// Lookups waiting at once; further ones fail and are tried again by the machine.
const LOOKUPS_MAX: usize = 1_024;

/// How long a start waits for names: they are needed to connect, not to listen.
const START_WAIT: Millis = Millis(2_000);

type Question<W> = (String, Option<W>);
type Found<W> = (String, Option<W>, Vec<IpAddr>);

/// What a lookup has given.
#[derive(Debug)]
pub(crate) struct Answer<W> {
    pub(crate) host: String,
    pub(crate) number: Option<IpAddr>,
    pub(crate) waiting: Option<W>,
}

/// Which address of a name is used.
#[derive(Clone, Copy, Debug)]
enum Choice {
    /// The one behind this, which was tried in vain.
    After(IpAddr),
    Works(IpAddr),
}

/// The lookups under way. `W` identifies what waits for a lookup, and is returned with its result.
pub(crate) struct Resolver<W> {
    thread_name: &'static str,
    /// Wakes the owner's thread when a result is ready.
    wake: Arc<dyn Fn() + Send + Sync>,
    questions: Option<SyncSender<Question<W>>>,
    found: Receiver<Found<W>>,
    find_for: Sender<Found<W>>,
    choices: BTreeMap<String, Choice>,
}

impl<W: Send + 'static> Resolver<W> {
    pub(crate) fn new(thread_name: &'static str, wake: impl Fn() + Send + Sync + 'static) -> Self {
        let (find_for, found) = channel();
        let wake = Arc::new(wake);
        Resolver { thread_name, wake, questions: None, found, find_for, choices: BTreeMap::new() }
    }

    /// Begins to look up a host. False if that cannot be done now.
    pub(crate) fn ask(&mut self, host: &str, waiting: Option<W>) -> bool {
        if self.questions.is_none() {
            self.questions = self.start();
        }
        let Some(questions) = &self.questions else { return false };
        questions.try_send((host.to_owned(), waiting)).is_ok()
    }

    /// The next lookup that is done.
    pub(crate) fn answer(&self) -> Option<Answer<W>> {
        self.found.try_recv().ok().map(|found| self.choose(found))
    }

    /// Looks up names before anything runs, for [`START_WAIT`] at most. Later answers come as usual.
    pub(crate) fn look_up(&mut self, names: &BTreeSet<String>) -> Vec<(String, IpAddr)> {
        let deadline = clock::monotonic() + START_WAIT;
        let asked = names.iter().filter(|name| self.ask(name, None)).count();
        let mut numbers = Vec::new();
        for _ in 0..asked {
            let left = Duration::from_millis(deadline.since(clock::monotonic()).0);
            let Ok(found) = self.found.recv_timeout(left) else { break };
            let Answer { host, number, .. } = self.choose(found);
            numbers.extend(number.map(|number| (host, number)));
        }
        numbers
    }

    /// A connection to this address of a name was made.
    pub(crate) fn works(&mut self, host: &str, number: IpAddr) {
        self.choices.insert(host.to_owned(), Choice::Works(number));
    }

    /// A connection to this address of a name could not be made. However many fail there, one step is taken:
    /// an instance has two.
    pub(crate) fn fails(&mut self, host: &str, number: IpAddr) {
        if !matches!(self.choices.get(host), Some(Choice::Works(_))) {
            self.choices.insert(host.to_owned(), Choice::After(number));
        }
    }

    fn choose(&self, (host, waiting, numbers): Found<W>) -> Answer<W> {
        let chosen = match self.choices.get(&host) {
            Some(Choice::Works(works)) => numbers.iter().find(|number| *number == works),
            // An address may be listed twice.
            Some(Choice::After(tried)) => {
                let is_other = |number: &&IpAddr| *number != tried;
                numbers.iter().skip_while(is_other).find(is_other)
            }
            None => None,
        };
        let number = chosen.or(numbers.first()).copied();
        Answer { host, number, waiting }
    }

    fn start(&self) -> Option<SyncSender<Question<W>>> {
        let (sender, questions) = sync_channel::<Question<W>>(LOOKUPS_MAX);
        let (find_for, wake) = (self.find_for.clone(), Arc::clone(&self.wake));
        let thread = std::thread::Builder::new().name(self.thread_name.to_owned());
        // The thread ends when the driver, and with it the sender, is gone.
        let started = thread.spawn(move || {
            for (host, waiting) in questions {
                let found = (host.as_str(), 0).to_socket_addrs();
                let numbers = found.map(|found| found.map(|at| at.ip()).collect());
                if find_for.send((host, waiting, numbers.unwrap_or_default())).is_err() {
                    return;
                }
                wake();
            }
        });
        started.ok().map(|_| sender)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_works_is_kept_and_one_that_does_not_is_passed_over() {
        let mut resolver = Resolver::new("dns", || ());
        let numbers: Vec<IpAddr> =
            ["::1", "127.0.0.1", "127.0.0.1", "127.0.0.2"].map(|text| text.parse().unwrap()).into();
        let chosen = |resolver: &Resolver<()>, numbers: &[IpAddr]| {
            resolver.choose(("h".to_owned(), None, numbers.to_vec())).number
        };
        assert_eq!(chosen(&resolver, &numbers), Some(numbers[0]));
        for (failed, next) in [(0, 1), (1, 3), (3, 0), (0, 1)] {
            for _ in 0..2 {
                resolver.fails("h", numbers[failed]);
            }
            assert_eq!(chosen(&resolver, &numbers), Some(numbers[next]));
        }
        resolver.works("h", numbers[1]);
        resolver.fails("h", numbers[1]);
        assert_eq!(chosen(&resolver, &numbers), Some(numbers[1]), "it is down, not moved");
        assert_eq!(chosen(&resolver, &numbers[..1]), Some(numbers[0]), "it has moved");
        assert_eq!(chosen(&resolver, &[]), None);
    }
}
