//! Passes commands on to the nodes that serve their keys, and brings the answers back (`cluster-forward`).
//!
//! One thread speaks to all of them. To each node there is one connection for each protocol, on which requests follow each
//! other without waiting for answers; a command that may wait for long has one for itself. Where a node sends the request
//! elsewhere, it goes there: the client never hears of it.

mod link;

use super::Shared;
use crate::wake::{self, Wake, Watch};
use base::lock::{Mutex, Rank};
use base::{HostPort, Millis, Offset, clock};
use engine::forward::{Forward, Part};
use engine::mailbox::Answer;
use link::{Awaited, Heard, Link};
use resp::Value;
use resp::reply::Protocol;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

/// How often a request may be sent elsewhere.
const HOPS_MAX: u32 = 16;
/// So long a request is repeated whose keys are about to change their node.
const PATIENCE: Millis = Millis(5_000);
/// Before it is repeated.
const PAUSE: Millis = Millis(10);
/// The longest sleep.
const SLEEP_MAX: Millis = Millis(100);
/// A connection that nobody has used for so long is closed.
const KEPT: Millis = Millis(60_000);

/// The way to the thread, which is there once it is needed.
pub(super) struct Forwarder {
    shared: Arc<Shared>,
    inbox: Mutex<Option<Arc<Inbox>>>,
}

struct Inbox {
    forwards: Mutex<VecDeque<Forward>>,
    wake: Wake,
}

impl Forwarder {
    pub(super) fn new(shared: &Arc<Shared>) -> Forwarder {
        Forwarder { shared: Arc::clone(shared), inbox: Mutex::new(Rank::Mailbox, None) }
    }

    /// Passes a request on.
    ///
    /// # Errors
    /// The request, if there is no thread for it.
    pub(super) fn send(&self, forward: Forward) -> Result<(), Forward> {
        let mut inbox = self.inbox.lock();
        if inbox.is_none() {
            *inbox = start(&self.shared)
                .inspect_err(|error| tracing::error!("Commands cannot be passed on: {error}"))
                .ok();
        }
        let Some(inbox) = inbox.clone() else { return Err(forward) };
        inbox.forwards.lock().push_back(forward);
        inbox.wake.wake();
        Ok(())
    }

    /// Lets the thread see that the server stops.
    pub(super) fn stop(&self) {
        if let Some(inbox) = &*self.inbox.lock() {
            inbox.wake.wake();
        }
    }
}

fn start(shared: &Arc<Shared>) -> io::Result<Arc<Inbox>> {
    let forwards = Mutex::new(Rank::Leaf, VecDeque::new());
    let inbox = Arc::new(Inbox { forwards, wake: Wake::new()? });
    let (shared, of_thread) = (Arc::clone(shared), Arc::clone(&inbox));
    let body = move || {
        let mut relay = Relay {
            shared: &shared,
            inbox: &of_thread,
            links: BTreeMap::new(),
            jobs: BTreeMap::new(),
            again: Vec::new(),
            last_job: 0,
        };
        while !shared.stopping.load(Ordering::Acquire) {
            relay.turn();
        }
    };
    thread::Builder::new().name("forward".into()).spawn(body)?;
    Ok(inbox)
}

/// Names a connection: where, by which protocol, in which database, and for which job alone if it has one to itself.
type LinkName = (HostPort, bool, u32, u64);

/// A request of a client.
struct Job {
    forward: Forward,
    answers: Vec<Option<Value>>,
    hops: u32,
    began: Millis,
}

/// One part of a job, to be sent.
#[derive(Clone, Debug)]
struct Errand {
    job: u64,
    part: usize,
    /// Who is to be asked, if not the owner of its slot.
    to: Option<HostPort>,
    /// The slot is on its way there.
    asks: bool,
}

struct Relay<'s> {
    shared: &'s Shared,
    inbox: &'s Inbox,
    links: BTreeMap<LinkName, Link>,
    jobs: BTreeMap<u64, Job>,
    /// What is to be repeated, and when.
    again: Vec<(Millis, Errand)>,
    last_job: u64,
}

impl Relay<'_> {
    fn turn(&mut self) {
        let arrived = std::mem::take(&mut *self.inbox.forwards.lock());
        for forward in arrived {
            self.begin(forward);
        }
        let now = clock::monotonic();
        let again = std::mem::take(&mut self.again);
        let (due, later): (Vec<_>, Vec<_>) = again.into_iter().partition(|(at, _)| *at <= now);
        self.again.extend(later);
        for (_, errand) in due {
            self.send(&errand);
        }
        self.flush();
        self.wait();
        self.forget_idle();
    }

    fn begin(&mut self, forward: Forward) {
        self.last_job += 1;
        let (job, parts) = (self.last_job, forward.parts.len());
        let answers = vec![None; parts];
        let began = clock::monotonic();
        self.jobs.insert(job, Job { forward, answers, hops: 0, began });
        for part in 0..parts {
            self.send(&Errand { job, part, to: None, asks: false });
        }
    }

    /// Sends a part to whoever serves its slot.
    fn send(&mut self, errand: &Errand) {
        let Some(job) = self.jobs.get(&errand.job) else { return };
        let Some(Part { slot, request, skipped, blocks }) = job.forward.parts.get(errand.part)
        else {
            return;
        };
        let to = errand.to.clone().or_else(|| self.shared.machine.lock().server_of(*slot));
        let Some(to) = to else {
            return self.hear(errand, &refusal("CLUSTERDOWN Hash slot not served"));
        };
        let is_newer = job.forward.protocol() == Protocol::Resp3;
        let db = job.forward.waiting.db;
        let name = (to, is_newer, db, if *blocks { errand.job } else { 0 });
        if !self.links.contains_key(&name) {
            match Link::open(self.shared, &name.0, is_newer, db) {
                Ok(link) => drop(self.links.insert(name.clone(), link)),
                Err(error) => {
                    let text = unreachable_text(&name.0, &base::reason(&error));
                    return self.hear(errand, &refusal(&text));
                }
            }
        }
        if let Some(link) = self.links.get_mut(&name) {
            if errand.asks {
                link.ask(b"*1\r\n$6\r\nASKING\r\n", Awaited::Nothing);
            }
            (0..*skipped).for_each(|_| link.expect(Awaited::Nothing));
            link.ask(request, Awaited::Part(errand.job, errand.part));
        }
    }

    /// An answer to a part has come.
    fn hear(&mut self, errand: &Errand, answer: &Value) {
        let Some(job) = self.jobs.get_mut(&errand.job) else { return };
        let now = clock::monotonic();
        if let Some(text) = answer.as_error()
            && let Some((pause, next)) = elsewhere(&text, errand)
            && job.hops < HOPS_MAX
            && now.since(job.began) < PATIENCE
        {
            job.hops += u32::from(pause == Millis(0));
            self.again.push((now + pause, next));
            return;
        }
        if let Some(place) = job.answers.get_mut(errand.part) {
            *place = Some(answer.clone());
        }
        if job.answers.iter().all(Option::is_some)
            && let Some(Job { forward, answers, .. }) = self.jobs.remove(&errand.job)
            && forward.waiting.claim()
        {
            let reply = forward.answer(answers.into_iter().flatten().collect());
            let answer = Answer::Served(reply);
            self.shared.node.answer(Arc::clone(&forward.waiting), answer, Offset(0));
        }
    }

    fn flush(&mut self) {
        let broken: Vec<LinkName> = self
            .links
            .iter_mut()
            .filter_map(|(name, link)| link.flush().is_err().then(|| name.clone()))
            .collect();
        for name in broken {
            self.lose(&name, "it was closed");
        }
    }

    fn wait(&mut self) {
        let now = clock::monotonic();
        let due = self.again.iter().map(|(at, _)| at.since(now)).min();
        let (names, sockets): (Vec<_>, Vec<_>) =
            self.links.iter().map(|(name, link)| (name.clone(), link.watched())).unzip();
        let watches: Vec<Watch<'_>> = sockets
            .iter()
            .map(|(socket, wants_room)| Watch {
                fd: socket.as_fd(),
                read: true,
                write: *wants_room,
            })
            .collect();
        let sleep = due.unwrap_or(SLEEP_MAX).min(SLEEP_MAX);
        let ready = wake::wait(Some(&self.inbox.wake), &watches, sleep);
        drop(watches);
        for (name, ready) in names.into_iter().zip(ready) {
            let Some(link) = self.links.get_mut(&name) else { continue };
            if !ready.readable && !ready.writable {
                continue;
            }
            let (heard, is_over) = link.tend(ready);
            for Heard { job, part, answer } in heard {
                self.hear(&Errand { job, part, to: None, asks: false }, &answer);
            }
            if let Some(why) = is_over {
                self.lose(&name, &why);
            }
        }
    }

    /// A connection has ended: nobody knows what has become of the requests that were on it.
    fn lose(&mut self, name: &LinkName, why: &str) {
        let Some(link) = self.links.remove(name) else { return };
        let text = unreachable_text(&name.0, why);
        for (job, part) in link.parts() {
            self.hear(&Errand { job, part, to: None, asks: false }, &refusal(&text));
        }
    }

    /// Closes connections that nobody uses, and those whose clients have gone while they waited.
    fn forget_idle(&mut self) {
        let now = clock::monotonic();
        let jobs = &self.jobs;
        let waits = |job: &u64| jobs.get(job).is_some_and(|job| job.forward.waiting.is_waiting());
        self.links.retain(|(.., own), link| match own {
            0 => link.is_busy() || now.since(link.used_at()) < KEPT,
            own => waits(own),
        });
        self.jobs.retain(|_, job| job.forward.waiting.is_waiting());
    }
}

/// What is to be sent next, and after which pause, if an error says that another node has the keys.
fn elsewhere(text: &str, errand: &Errand) -> Option<(Millis, Errand)> {
    let again = |to: Option<HostPort>, asks| Errand { to, asks, ..errand.clone() };
    if text.starts_with("TRYAGAIN ") {
        return Some((PAUSE, again(None, false)));
    }
    let (rest, asks) = match text.strip_prefix("MOVED ") {
        Some(rest) => (rest, false),
        None => (text.strip_prefix("ASK ")?, true),
    };
    let (host, port) = rest.split_once(' ')?.1.rsplit_once(':')?;
    let is_known = !host.is_empty() && host != "?";
    let to = is_known.then(|| port.parse().ok()).flatten().map(|port| HostPort::new(host, port));
    // Without an address the owner is who this node knows, who may have yet to hear of it.
    let pause = if to.is_some() { Millis(0) } else { PAUSE };
    Some((pause, again(to, asks)))
}

fn unreachable_text(at: &HostPort, why: &str) -> String {
    format!("IOERR The node {at}, which serves the key, cannot be asked: {why}")
}

fn refusal(text: &str) -> Value {
    Value::Error(text.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_sent_elsewhere_goes_there() {
        let errand = Errand { job: 1, part: 0, to: None, asks: false };
        let next = |text: &str| {
            elsewhere(text, &errand).map(|(pause, next)| {
                (pause.0, next.to.map(|to| to.to_string()).unwrap_or_default(), next.asks)
            })
        };
        for (text, expected) in [
            ("MOVED 3999 127.0.0.1:6381", Some((0, "127.0.0.1:6381", false))),
            ("ASK 3999 ::1:6381", Some((0, "[::1]:6381", true))),
            ("MOVED 3999 ?:6381", Some((10, "", false))),
            ("TRYAGAIN Multiple keys request during rehashing of slot", Some((10, "", false))),
            ("ERR syntax error", None),
            ("MOVED", None),
        ] {
            let expected = expected.map(|(pause, to, asks)| (pause, to.to_owned(), asks));
            assert_eq!(next(text), expected, "{text}");
        }
    }
}
