//! A single-threaded load generator. Each connection sends a batch, reads the replies, and sends the next batch
//! immediately or on a schedule.
//!
//! Replies are only counted, and an error or a null aborts the run. The latency of a batch is measured from just before its
//! write, or from its scheduled time, to its last reply.

use super::report::Sample;
use super::workload::{Data, Requests, Template, Workload};
use base::clock;
use benchmark::connections::Connections;
use harness::failure::{Failure, Outcome, ensure};
use harness::wait;
use rustix::io::ioctl_fionbio;
use rustix::thread::set_current_timer_slack;
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use transport::tls::Connector;
use transport::{Address, Socket};

/// Latencies below this value are counted in a histogram.
const HISTOGRAM_US: usize = 1_000_000;
/// The maximum sleep between two polls.
const SLEEP_MAX_US: u64 = 100_000;
/// The number of commands per batch when populating a server.
const FILL_BATCH: u64 = 500;

/// The parameters of a generated load.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The requests to send.
    pub workload: Workload,
    /// The number of connections.
    pub connections: usize,
    /// The pipeline depth.
    pub pipeline: usize,
    /// The number of keys of each kind.
    pub keys: u64,
    /// The seed for random key selection.
    pub seed: u64,
}

/// How a paced generator waits for the time of its next batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pause {
    /// Polls continuously, which occupies a CPU.
    Spin,
    /// Waits in `epoll_wait`, which rounds its timeout up to 1 ms.
    Poll,
    /// Like `Poll`, but sleeps for the exact time if no reply is outstanding.
    Sleep,
}

impl Pause {
    fn new(sleeps: bool) -> Pause {
        if sleeps { Pause::Poll } else { Pause::Spin }
    }
}

/// The load generator and its connections.
pub struct Generator {
    connections: Connections,
    requests: Requests,
    pipeline: usize,
    /// Whether a null reply is expected.
    allows_misses: bool,
    /// An encoded request that ends each batch, or empty.
    trailer: Vec<u8>,
    batch: Vec<u8>,
    replies: u64,
    /// The number of batches with each latency, in microseconds.
    latencies: Vec<u32>,
    /// The latencies beyond that histogram.
    long_latencies: Vec<u64>,
}

impl Generator {
    /// Connects to the server at `port`, over TLS if `tls` is set.
    ///
    /// # Errors
    /// Returns an error if a connection fails.
    pub fn connect(port: u16, tls: Option<&Connector>, load: &Load) -> Outcome<Generator> {
        let requests = Requests::new(&load.workload, load.keys, load.seed);
        let mut generator = Generator::new(requests, load.pipeline)?;
        generator.open(load.connections, port, tls, None)?;
        Ok(generator)
    }

    /// Creates a generator without connections.
    ///
    /// # Errors
    /// Returns an error if the process has no free descriptor.
    pub fn new(requests: Requests, pipeline: usize) -> Outcome<Generator> {
        Ok(Generator {
            connections: Connections::new()?,
            requests,
            pipeline,
            allows_misses: false,
            trailer: Vec::new(),
            batch: Vec::new(),
            replies: 0,
            latencies: vec![0; HISTOGRAM_US],
            long_latencies: Vec::new(),
        })
    }

    /// Opens `count` connections. Each sends the request `login`, if any, before its first batch.
    ///
    /// # Errors
    /// Returns an error if a connection fails.
    pub fn open(
        &mut self,
        count: usize,
        port: u16,
        tls: Option<&Connector>,
        login: Option<&str>,
    ) -> Outcome {
        let mut setup = Vec::new();
        let setup_replies = u64::from(login.is_some());
        if let Some(login) = login {
            Template::new(login).append(&mut setup, || 0);
        }
        for at in 0..count {
            self.connections.open(at, connect(port, tls)?, setup.clone(), setup_replies, false)?;
        }
        Ok(())
    }

    /// Accepts null replies, which otherwise abort a run.
    pub fn allow_misses(&mut self) {
        self.allows_misses = true;
    }

    /// Ends each batch with `request`, whose reply is awaited but does not count as an operation.
    pub fn end_batches_with(&mut self, request: &str) {
        Template::new(request).append(&mut self.trailer, || 0);
    }

    /// Saturates all connections for `span_ms`, then waits for outstanding replies. Returns the elapsed microseconds.
    ///
    /// # Errors
    /// Returns an error if a connection fails or the server replies with an error.
    pub fn run(&mut self, span_ms: u64) -> Outcome<u64> {
        let start = clock::monotonic_us();
        let end = start + span_ms * 1000;
        self.run_while(|| clock::monotonic_us() < end)?;
        Ok(clock::monotonic_us() - start)
    }

    /// Sends `batches` batches in total over all connections, and waits for the replies.
    ///
    /// # Errors
    /// See [`Generator::run`].
    pub fn run_batches(&mut self, batches: u64) -> Outcome {
        let mut left = batches.saturating_sub(u64::try_from(self.connections.count())?);
        self.run_while(|| {
            let more = left > 0;
            left = left.saturating_sub(1);
            more
        })
    }

    fn run_while(&mut self, mut sends_more: impl FnMut() -> bool) -> Outcome {
        for at in 0..self.connections.count() {
            self.send(at, clock::monotonic_us())?;
        }
        let mut busy = self.connections.count();
        while busy > 0 {
            match self.receive(SLEEP_MAX_US)? {
                Some(at) if sends_more() => self.send(at, clock::monotonic_us())?,
                Some(_) => busy -= 1,
                None => {}
            }
        }
        Ok(())
    }

    /// Sends `rate` evenly spaced batches per second for `span_ms`, and returns the elapsed microseconds.
    ///
    /// Each batch uses an idle connection; the wait for one counts as latency. The generator yields its CPU between batches.
    ///
    /// # Errors
    /// See [`Generator::run`].
    pub fn run_paced(&mut self, span_ms: u64, rate: u64) -> Outcome<u64> {
        let total = rate * span_ms / 1000;
        self.run_paced_while(rate, Pause::Poll, |sent| sent < total)
    }

    /// Measures the latency of `rate` batches per second for `span_ms`, on CPUs that the generator shares with servers.
    ///
    /// # Errors
    /// See [`Generator::run`].
    pub fn measure_latency(&mut self, span_ms: u64, rate: u64) -> Outcome<Sample> {
        self.measure_latency_while(rate, |sent| sent * 1000 < rate * span_ms)
    }

    /// Like [`Generator::measure_latency`], while `sends_more` returns true for the number of batches sent.
    ///
    /// # Errors
    /// See [`Generator::run`].
    pub fn measure_latency_while(
        &mut self,
        rate: u64,
        sends_more: impl Fn(u64) -> bool,
    ) -> Outcome<Sample> {
        self.reset();
        // By default, the kernel ends a sleep up to 50 µs late.
        set_current_timer_slack(Some(NonZeroU64::MIN))?;
        let elapsed_us = self.run_paced_while(rate, Pause::Sleep, sends_more);
        set_current_timer_slack(None)?;
        Ok(self.sample(elapsed_us?, 0))
    }

    /// Like [`Generator::run_paced`], on a separate thread until `work` returns. Without `sleeps`, the generator
    /// spins between batches.
    ///
    /// # Errors
    /// Returns an error if the load or `work` fails.
    pub fn run_during<T>(
        &mut self,
        rate: u64,
        sleeps: bool,
        work: impl FnOnce() -> Outcome<T>,
    ) -> Outcome<T> {
        let over = AtomicBool::new(false);
        thread::scope(|scope| {
            let continues = |_| !over.load(Ordering::Acquire);
            let loading =
                scope.spawn(move || self.run_paced_while(rate, Pause::new(sleeps), continues));
            let worked = work();
            over.store(true, Ordering::Release);
            loading.join().map_err(|_| Failure::new("a thread panicked"))?.and(worked)
        })
    }

    /// Sends batches on a fixed schedule while `sends_more` returns true for the number of batches sent.
    fn run_paced_while(
        &mut self,
        rate: u64,
        pause: Pause,
        sends_more: impl Fn(u64) -> bool,
    ) -> Outcome<u64> {
        let start = clock::monotonic_us();
        let due = |number: u64| start + number * 1_000_000 / rate.max(1);
        let mut free: Vec<usize> = (0..self.connections.count()).collect();
        let mut sent = 0;
        let mut answered = 0;
        while answered < sent || sends_more(sent) {
            while sends_more(sent) && due(sent) <= clock::monotonic_us() {
                let Some(at) = free.pop() else { break };
                self.send(at, due(sent))?;
                sent += 1;
            }
            let next_us = if sends_more(sent) && !free.is_empty() { due(sent) } else { u64::MAX };
            let rest_us = next_us.saturating_sub(clock::monotonic_us()).min(SLEEP_MAX_US);
            if pause == Pause::Sleep && answered == sent {
                wait::pause(Duration::from_micros(rest_us));
            } else if let Some(at) = self.receive(if pause == Pause::Spin { 0 } else { rest_us })? {
                free.push(at);
                answered += 1;
            }
        }
        Ok(clock::monotonic_us() - start)
    }

    /// Resets the reply count and the latency histogram.
    pub fn reset(&mut self) {
        self.replies = 0;
        self.latencies.fill(0);
        self.long_latencies.clear();
    }

    /// Returns the measurements since [`Generator::reset`].
    pub fn sample(&self, elapsed_us: u64, cpu_ns: u64) -> Sample {
        Sample {
            operations: self.replies,
            elapsed_us,
            cpu_ns,
            p50_us: self.latency_us(500),
            p99_us: self.latency_us(990),
        }
    }

    /// Returns the latency that `permille` thousandths of the batches have not exceeded.
    pub fn latency_us(&self, permille: u64) -> u64 {
        let mut long = self.long_latencies.clone();
        long.sort_unstable();
        let short = (0..).zip(self.latencies.iter().map(|&count| u64::from(count)));
        let counts = short.chain(long.iter().map(|&us| (us, 1)));
        let all: u64 = counts.clone().map(|(_, count)| count).sum();
        let mut seen = 0;
        for (us, count) in counts {
            seen += count;
            if seen * 1000 >= all * permille {
                return us;
            }
        }
        0
    }

    fn send(&mut self, at: usize, due_us: u64) -> Outcome {
        self.batch.clear();
        self.requests.append(&mut self.batch, self.pipeline);
        self.batch.extend_from_slice(&self.trailer);
        let requests = self.pipeline + usize::from(!self.trailer.is_empty());
        Ok(self.connections.send(at, &self.batch, u64::try_from(requests)?, due_us)?)
    }

    /// Waits for replies for at most `timeout_us`. Returns the connection whose batch they complete, if any.
    fn receive(&mut self, timeout_us: u64) -> Outcome<Option<usize>> {
        let Some(replies) = self.connections.poll(Duration::from_micros(timeout_us))? else {
            return Ok(None);
        };
        ensure(self.allows_misses || !replies.has_null, || {
            "a key that should exist is missing".to_owned()
        })?;
        self.replies += replies.count;
        if replies.is_complete {
            self.replies -= u64::from(!self.trailer.is_empty());
            match self.latencies.get_mut(usize::try_from(replies.latency_us)?) {
                Some(count) => *count += 1,
                None => self.long_latencies.push(replies.latency_us),
            }
        }
        Ok(replies.is_complete.then_some(replies.at))
    }
}

/// Sends the request of `data` once for each number below its count, which defaults to `keys`.
///
/// # Errors
/// Returns an error if the server rejects a request.
pub fn fill(port: u16, data: Data, keys: u64) -> Outcome {
    let template = Template::new(data.request);
    fill_with(port, &template, data.count.unwrap_or(keys))
}

/// Sends the request of `template` once for each number below `count`.
///
/// # Errors
/// Returns an error if the server rejects a request.
pub fn fill_with(port: u16, template: &Template, count: u64) -> Outcome {
    let mut connections = Connections::new()?;
    connections.open(0, connect(port, None)?, Vec::new(), 0, false)?;
    let mut batch = Vec::new();
    let mut next = 0;
    while next < count {
        batch.clear();
        let end = count.min(next + FILL_BATCH);
        (next..end).for_each(|number| template.append(&mut batch, || number));
        connections.send(0, &batch, end - next, 0)?;
        let timeout = Duration::from_micros(SLEEP_MAX_US);
        while !connections.poll(timeout)?.is_some_and(|replies| replies.is_complete) {}
        next = end;
    }
    Ok(())
}

/// Returns a non-blocking connection to the server at `port`.
///
/// # Errors
/// Returns an error if the connection fails.
pub fn connect(port: u16, tls: Option<&Connector>) -> Outcome<Socket> {
    let mut socket = Socket::connect(&Address::tcp("127.0.0.1", port), None)?;
    if let Some(connector) = tls {
        socket = connector.connect(socket, None)?;
    }
    ioctl_fionbio(&socket, true)?;
    Ok(socket)
}
