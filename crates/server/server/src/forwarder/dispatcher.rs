//! The forwarder's event loop: turns jobs into tasks, runs them, follows redirections and completes the jobs.

use super::exchange::{Exchange, PartResult, Response, Task, connection_failure};
use super::handshake::Profile;
use super::pool::Pool;
use super::router::{Redirection, Router};
use base::{HostPort, Millis, Offset, clock};
use engine::Node;
use engine::connections::forward::{Destination, Failure, Forward, Reply};
use net::wake::{self, Wake};
use std::collections::{BTreeMap, VecDeque};

/// Tasks in progress per node; further tasks are queued. Blocking commands are exempt.
const ACTIVE_MAX: usize = 64;
/// Redirections per part that are followed without a delay.
const HOPS_MAX: usize = 16;
/// Time for which a request is redirected or retried.
const RETRY_TIMEOUT: Millis = Millis(5_000);
/// Delay before a retry.
const RETRY_DELAY: Millis = Millis(10);
/// After this time, a request fails if its node is no longer the primary, or the owner of the slot.
const REPLY_TIMEOUT: Millis = Millis(2_000);
/// The longest that a reply waits for its write to be replicated to this node.
const REPLICATION_TIMEOUT: Millis = Millis(100);
/// Interval of the checks for timeouts, disconnected clients and revoked permissions.
const CHECK_INTERVAL: Millis = Millis(50);
/// The longest sleep without any job.
const IDLE_SLEEP: Millis = Millis(1_000);
/// The shortest interval between two log lines.
const LOG_INTERVAL: Millis = Millis(1_000);

/// A request in progress.
struct Job {
    forward: Forward,
    replies: Vec<Option<Reply>>,
    hops: usize,
    started_at: Millis,
}

/// A request whose result is held back.
struct Completion {
    forward: Forward,
    result: Result<Vec<Reply>, Failure>,
    /// The client's next read on this node must see its write, so the reply waits for this offset until `deadline`.
    offset: Offset,
    deadline: Millis,
}

/// The tasks for one node.
#[derive(Default)]
struct Backlog {
    queued: VecDeque<Task>,
    active: usize,
}

/// The state of the forwarder thread.
pub(super) struct Dispatcher<'n> {
    node: &'n Node,
    router: Router<'n>,
    pool: Pool,
    jobs: BTreeMap<u64, Job>,
    last_job: u64,
    backlogs: BTreeMap<HostPort, Backlog>,
    /// Exchanges in progress, and whether each counts towards [`ACTIVE_MAX`].
    exchanges: Vec<(Exchange, bool)>,
    /// Parts to send again: the time, the job, the part, and whether to send ASKING.
    retries: VecDeque<(Millis, u64, usize, bool)>,
    /// Fan-outs to start again, and when.
    restarts: Vec<(Millis, Job)>,
    completions: Vec<Completion>,
    next_check: Millis,
    next_log: Millis,
}

impl<'n> Dispatcher<'n> {
    pub(super) fn new(node: &'n Node, router: Router<'n>) -> Dispatcher<'n> {
        Dispatcher {
            node,
            router,
            pool: Pool::default(),
            jobs: BTreeMap::new(),
            last_job: 0,
            backlogs: BTreeMap::new(),
            exchanges: Vec::new(),
            retries: VecDeque::new(),
            restarts: Vec::new(),
            completions: Vec::new(),
            next_check: Millis(0),
            next_log: Millis(0),
        }
    }

    /// Accepts `requests`, starts the tasks that are due, and waits for an event.
    pub(super) fn run_once(&mut self, requests: Vec<Forward>, wake: &Wake) {
        let now = clock::monotonic();
        if now >= self.next_check {
            self.next_check = now + CHECK_INTERVAL;
            self.check_jobs(now);
            self.pool.expire(now);
        }
        for forward in requests {
            self.add_job(forward, now);
        }
        let due: Vec<_> = self.restarts.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, Job { mut forward, started_at, .. }) in due {
            self.node.replan_fan_out(&mut forward);
            self.add_job(forward, started_at);
        }
        while let Some(&(at, job, part, asks)) = self.retries.front()
            && at <= now
        {
            self.retries.pop_front();
            self.route(job, [part], &Redirection { address: None, asks });
        }
        self.start_queued();
        self.deliver(now);
        self.poll(wake);
    }

    fn add_job(&mut self, forward: Forward, started_at: Millis) {
        self.last_job += 1;
        let count = forward.parts.len();
        let job = Job { forward, replies: vec![None; count], hops: 0, started_at };
        self.jobs.insert(self.last_job, job);
        self.route(self.last_job, 0..count, &Redirection::default());
    }

    /// Groups `parts` of a job by node, and queues a task for each node.
    fn route(&mut self, id: u64, parts: impl IntoIterator<Item = usize>, to: &Redirection) {
        // The job may have failed in another of its parts.
        let Some(Job { forward, .. }) = self.jobs.get(&id) else { return };
        let is_blocking = forward.is_blocking;
        let mut tasks: BTreeMap<HostPort, Task> = BTreeMap::new();
        for at in parts {
            let Some(part) = forward.parts.get(at) else { continue };
            let owner = self.router.resolve(part.destination);
            let Some(address) = to.address.clone().or_else(|| owner.clone()) else {
                let result = match part.destination {
                    // This node has been promoted.
                    Destination::Primary => Err(Failure::Refused),
                    Destination::Slot(_)
                    | Destination::Shard(_)
                    | Destination::ShardReader { .. } => {
                        Ok(vec![Reply::error("CLUSTERDOWN Hash slot not served")])
                    }
                };
                return self.finish(id, result, Offset(0));
            };
            let task = Task { job: id, parts: Vec::new(), asks: to.asks, owner };
            tasks.entry(address).or_insert(task).parts.push(at);
        }
        for (address, task) in tasks {
            if is_blocking {
                self.start(address, task, false);
            } else {
                self.backlogs.entry(address).or_default().queued.push_back(task);
            }
        }
    }

    fn start_queued(&mut self) {
        let mut backlogs = std::mem::take(&mut self.backlogs);
        for (address, backlog) in &mut backlogs {
            while backlog.active < ACTIVE_MAX
                && let Some(task) = backlog.queued.pop_front()
            {
                backlog.active += usize::from(self.start(address.clone(), task, true));
            }
        }
        backlogs.retain(|_, backlog| backlog.active > 0);
        self.backlogs = backlogs;
    }

    /// Starts a task. Returns whether it is in progress.
    fn start(&mut self, address: HostPort, task: Task, is_counted: bool) -> bool {
        let id = task.job;
        let Some(Job { forward, .. }) = self.jobs.get(&id) else { return false };
        let profile = Profile::new(self.node, forward, address);
        let idle = self.pool.take(&profile);
        let started = Exchange::start(self.node, forward, task, profile, idle);
        let is_started = started.is_ok();
        match started {
            Ok(exchange) => self.exchanges.push((exchange, is_counted)),
            Err(failure) => self.finish(id, Err(failure), Offset(0)),
        }
        is_started
    }

    fn poll(&mut self, wake: &Wake) {
        let sleep = if self.completions.iter().any(|completion| completion.result.is_ok()) {
            Millis(1)
        } else if !self.retries.is_empty()
            || !self.restarts.is_empty()
            || !self.completions.is_empty()
        {
            RETRY_DELAY
        } else if self.jobs.is_empty() {
            IDLE_SLEEP
        } else {
            CHECK_INTERVAL
        };
        let watches: Vec<_> =
            self.exchanges.iter().map(|(exchange, _)| exchange.connection.link.watch()).collect();
        let events = wake::wait(Some(wake), &watches, sleep);
        let exchanges = std::mem::take(&mut self.exchanges);
        for ((mut exchange, is_counted), ready) in exchanges.into_iter().zip(events) {
            let job = self.jobs.get(&exchange.task.job);
            let progress = job.map(|job| exchange.advance(self.node, &job.forward, ready));
            if matches!(progress, Some(Ok(None))) {
                self.exchanges.push((exchange, is_counted));
                continue;
            }
            if let Some(backlog) = self.backlogs.get_mut(&exchange.connection.profile.address) {
                backlog.active -= usize::from(is_counted);
            }
            match progress {
                Some(Ok(Some(response))) => self.accept(exchange, response),
                Some(Err(failure)) => self.finish(exchange.task.job, Err(failure), Offset(0)),
                // The job has ended, so its connection is closed.
                _ => {}
            }
        }
    }

    /// Records the replies to a task, and sends redirected parts again.
    fn accept(&mut self, Exchange { task, connection, .. }: Exchange, response: Response) {
        let is_client_login = connection.access.is_client_login;
        if response.is_reusable {
            self.pool.put(connection);
        }
        let now = clock::monotonic();
        for (at, PartResult { reply, cause }) in task.parts.into_iter().zip(response.results) {
            let Some(job) = self.jobs.get_mut(&task.job) else { return };
            let cause = cause.unwrap_or_default();
            // The node's login lacks the permission, but the client will have it once it connects to the new primary.
            let is_denied = cause.starts_with("NOPERM ") || cause.starts_with("NOAUTH ");
            if is_denied && !is_client_login && job.forward.is_for_switchover() {
                return self.finish(task.job, Err(Failure::Refused), Offset(0));
            }
            let may_retry = job.forward.is_blocking || now.since(job.started_at) < RETRY_TIMEOUT;
            let part = job.forward.parts.get(at).filter(|_| may_retry);
            match part.and_then(|part| self.router.redirection(part.destination, &cause)) {
                Some(to) if to.address.is_some() && job.hops < HOPS_MAX * job.replies.len() => {
                    job.hops += 1;
                    self.route(task.job, [at], &to);
                }
                Some(to) if to.address.is_none() && now.since(job.started_at) < RETRY_TIMEOUT => {
                    self.retries.push_back((now + RETRY_DELAY, task.job, at, to.asks));
                }
                _ => {
                    if let Some(entry) = job.replies.get_mut(at) {
                        *entry = Some(reply);
                    }
                }
            }
        }
        if let Some(job) = self.jobs.get_mut(&task.job)
            && job.replies.iter().all(Option::is_some)
        {
            let replies = job.replies.drain(..).flatten().collect();
            self.finish(task.job, Ok(replies), response.offset);
        }
    }

    /// Ends jobs that will not receive a useful reply.
    fn check_jobs(&mut self, now: Millis) {
        let mut ended = Vec::new();
        for (id, Job { forward, started_at, .. }) in &self.jobs {
            // A write runs even if its client disconnects without waiting for the reply.
            let may_cancel = forward.is_blocking || now.since(*started_at) >= RETRY_TIMEOUT;
            if may_cancel && !forward.waiting.is_waiting() {
                ended.push((*id, Ok(Vec::new())));
            } else if forward.is_blocking {
                ended.extend(self.node.revocation(forward).map(|error| (*id, Ok(vec![error]))));
            }
        }
        for (Exchange { task, connection, started_at, .. }, is_counted) in &self.exchanges {
            let job = self.jobs.get(&task.job);
            let part = job.and_then(|job| job.forward.parts.get(*task.parts.first()?));
            if *is_counted
                && now.since(*started_at) >= REPLY_TIMEOUT
                && part.is_some_and(|part| {
                    !self.router.is_current(part.destination, task.owner.as_ref())
                })
            {
                let failure = connection_failure(&connection.profile.address, "no reply in time");
                ended.push((task.job, Err(failure)));
            }
        }
        for (id, result) in ended {
            self.finish(id, result, Offset(0));
        }
        // Close their connections first, so that an abandoned BLPOP cannot consume an element after its client has the error.
        let jobs = &self.jobs;
        self.exchanges
            .retain(|(exchange, is_counted)| *is_counted || jobs.contains_key(&exchange.task.job));
        for backlog in self.backlogs.values_mut() {
            backlog.queued.retain(|task| jobs.contains_key(&task.job));
        }
    }

    fn finish(&mut self, id: u64, result: Result<Vec<Reply>, Failure>, offset: Offset) {
        // Several tasks of a job can fail.
        let Some(mut job) = self.jobs.remove(&id) else { return };
        let now = clock::monotonic();
        let is_error = |reply: &Reply| reply.value.is_error();
        let has_failed = result.as_ref().map_or(true, |replies| replies.iter().any(is_error));
        if has_failed && job.forward.exclude_replicas() {
            self.restarts.push((now, Job { started_at: now, ..job }));
            return;
        }
        let elapsed = now.since(job.started_at);
        if job.forward.is_fan_out() && elapsed < RETRY_TIMEOUT && is_transient(&result) {
            // Every attempt queries all shards, so the delay grows.
            self.restarts.push((now + RETRY_DELAY + Millis(elapsed.0 / 16), job));
            return;
        }
        let forward = job.forward;
        if let Err(Failure::Connection(text)) = &result
            && now >= self.next_log
        {
            self.next_log = now + LOG_INTERVAL;
            tracing::warn!("{text}");
        }
        let deadline = now + REPLICATION_TIMEOUT;
        self.completions.push(Completion { forward, result, offset, deadline });
    }

    /// Returns the results that are due to their clients.
    fn deliver(&mut self, now: Millis) {
        let node = self.node;
        let is_due = |completion: &mut Completion| match completion.result {
            Ok(_) => {
                node.role().log().end() >= completion.offset
                    || now >= completion.deadline
                    || !node.role().is_replica()
            }
            Err(_) => !node.delays_disconnect(&completion.forward),
        };
        for Completion { forward, result, .. } in self.completions.extract_if(.., is_due) {
            node.complete_forward(forward, result);
        }
    }
}

/// Returns whether a fan-out has failed for a reason that ends with a slot migration, a failover or a restart.
fn is_transient(result: &Result<Vec<Reply>, Failure>) -> bool {
    let codes = ["TRYAGAIN ", "LOADING ", "MASTERDOWN ", "CLUSTERDOWN "];
    match result {
        Ok(replies) => replies
            .iter()
            .filter_map(|reply| reply.value.as_error())
            .any(|error| codes.iter().any(|code| error.starts_with(code))),
        Err(failure) => matches!(failure, Failure::Connection(_)),
    }
}
