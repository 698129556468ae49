//! A single-threaded load generator. Each connection sends a batch, reads the replies, and sends the next batch
//! immediately or on a schedule.
//!
//! Replies are only counted, and an error reply aborts the run. The latency of a batch is measured from just before its
//! write, or from its scheduled time, to its last reply.

use super::report::Sample;
use super::workload::{Data, Requests, Template, Workload};
use base::clock;
use harness::failure::{Failure, Outcome, ensure};
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use rustix::io::{ioctl_fionbio, retry_on_intr};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use transport::tls::Connector;
use transport::{Address, Read, Socket};

/// The size of the read buffer.
const READ_BYTES: usize = 64 << 10;
/// The maximum number of events per `epoll_wait`.
const EVENTS: usize = 64;
/// Latencies are clamped to this value.
const LATENCY_MAX_US: usize = 1_000_000;
/// The maximum sleep between two polls.
const SLEEP_MAX_US: u64 = 100_000;
/// The number of commands per batch when populating a server.
const FILL_BATCH: u64 = 500;
/// The maximum nesting depth of array replies.
const DEPTH_MAX: usize = 4;

struct Connection {
    socket: Socket,
    unread: Vec<u8>,
    awaited: usize,
    sent_us: u64,
}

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

/// The load generator and its connections.
pub struct Generator {
    connections: Vec<Connection>,
    epoll: rustix::fd::OwnedFd,
    requests: Requests,
    pipeline: usize,
    buffer: Vec<u8>,
    batch: Vec<u8>,
    replies: u64,
    latencies: Vec<u32>,
}

impl Generator {
    /// Connects to the server at `port`, over TLS if `tls` is set.
    ///
    /// # Errors
    /// Returns an error if a connection fails.
    pub fn connect(port: u16, tls: Option<&Connector>, load: &Load) -> Outcome<Generator> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut connections = Vec::with_capacity(load.connections);
        for number in 0..load.connections {
            let mut socket = Socket::connect(&Address::tcp("127.0.0.1", port), None)?;
            if let Some(connector) = tls {
                socket = connector.connect(socket, None)?;
            }
            ioctl_fionbio(&socket, true)?;
            let data = epoll::EventData::new_u64(u64::try_from(number)?);
            epoll::add(&epoll, &socket, data, epoll::EventFlags::IN)?;
            connections.push(Connection { socket, unread: Vec::new(), awaited: 0, sent_us: 0 });
        }
        Ok(Generator {
            connections,
            epoll,
            requests: Requests::new(&load.workload, load.keys, load.seed),
            pipeline: load.pipeline,
            buffer: Vec::with_capacity(READ_BYTES),
            batch: Vec::new(),
            replies: 0,
            latencies: vec![0; LATENCY_MAX_US + 1],
        })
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
        let mut left = batches.saturating_sub(u64::try_from(self.connections.len())?);
        self.run_while(|| {
            let more = left > 0;
            left = left.saturating_sub(1);
            more
        })
    }

    fn run_while(&mut self, mut sends_more: impl FnMut() -> bool) -> Outcome {
        for at in 0..self.connections.len() {
            self.send(at, clock::monotonic_us())?;
        }
        let mut busy = self.connections.len();
        let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS);
        while busy > 0 {
            events.clear();
            retry_on_intr(|| epoll::wait(&self.epoll, spare_capacity(&mut events), None))?;
            for event in &events {
                let at = usize::try_from(event.data.u64())?;
                if self.receive(at)? {
                    if sends_more() {
                        self.send(at, clock::monotonic_us())?;
                    } else {
                        busy -= 1;
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends `rate` evenly spaced batches per second for `span_ms`, and returns the elapsed microseconds.
    ///
    /// Each batch uses an idle connection; the wait for one counts as latency. With `sleeps`, the generator yields its
    /// CPU between batches instead of spinning.
    ///
    /// # Errors
    /// See [`Generator::run`].
    pub fn run_paced(&mut self, span_ms: u64, rate: u64, sleeps: bool) -> Outcome<u64> {
        let total = rate * span_ms / 1000;
        self.run_paced_while(rate, sleeps, |sent| sent < total)
    }

    /// Like [`Generator::run_paced`], on a separate thread until `work` returns.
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
            let loading = scope.spawn(move || self.run_paced_while(rate, sleeps, continues));
            let worked = work();
            over.store(true, Ordering::Release);
            loading.join().map_err(|_| Failure::new("a thread panicked"))?.and(worked)
        })
    }

    /// Sends batches on a fixed schedule while `sends_more` returns true for the number of batches sent.
    fn run_paced_while(
        &mut self,
        rate: u64,
        sleeps: bool,
        sends_more: impl Fn(u64) -> bool,
    ) -> Outcome<u64> {
        let start = clock::monotonic_us();
        let due = |number: u64| start + number * 1_000_000 / rate.max(1);
        let mut free: Vec<usize> = (0..self.connections.len()).collect();
        let (mut sent, mut answered) = (0, 0);
        let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS);
        while answered < sent || sends_more(sent) {
            while sends_more(sent) && due(sent) <= clock::monotonic_us() {
                let Some(at) = free.pop() else { break };
                self.send(at, due(sent))?;
                sent += 1;
            }
            events.clear();
            let next_us = if sends_more(sent) && !free.is_empty() { due(sent) } else { u64::MAX };
            let rest_us = next_us.saturating_sub(clock::monotonic_us()).min(SLEEP_MAX_US);
            let rest_ns = if sleeps { i64::try_from(rest_us * 1000)? } else { 0 };
            let rest = Timespec { tv_sec: 0, tv_nsec: rest_ns };
            retry_on_intr(|| epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&rest)))?;
            for event in &events {
                let at = usize::try_from(event.data.u64())?;
                if self.receive(at)? {
                    free.push(at);
                    answered += 1;
                }
            }
        }
        Ok(clock::monotonic_us() - start)
    }

    /// Resets the reply count and the latency histogram.
    pub fn reset(&mut self) {
        self.replies = 0;
        self.latencies.fill(0);
    }

    /// Returns the measurements since [`Generator::reset`].
    pub fn sample(&self, elapsed_us: u64, cpu_ns: u64) -> Sample {
        Sample {
            operations: self.replies,
            elapsed_us,
            cpu_ns,
            p50_us: self.percentile(50),
            p99_us: self.percentile(99),
        }
    }

    fn percentile(&self, percent: u64) -> u64 {
        let all: u64 = self.latencies.iter().map(|&count| u64::from(count)).sum();
        let mut seen = 0;
        for (us, &count) in (0..).zip(&self.latencies) {
            seen += u64::from(count);
            if seen * 100 >= all * percent {
                return us;
            }
        }
        0
    }

    fn send(&mut self, at: usize, due_us: u64) -> Outcome {
        self.batch.clear();
        self.requests.append(&mut self.batch, self.pipeline);
        let connection = &mut self.connections[at];
        connection.awaited = self.pipeline;
        connection.sent_us = due_us;
        // A batch is much smaller than the socket buffer, and no other data is in flight.
        let count = connection.socket.write(&self.batch)?;
        let is_sent = count == self.batch.len() && connection.socket.pending_tls_bytes() == 0;
        ensure(is_sent, || "a batch does not fit in the socket buffer".to_owned())
    }

    /// Reads the available replies. Returns whether the batch is complete.
    fn receive(&mut self, at: usize) -> Outcome<bool> {
        let connection = &mut self.connections[at];
        self.buffer.clear();
        match connection.socket.read(&mut self.buffer)? {
            Read::End => return Err(Failure::new("the server closed a connection")),
            Read::Nothing => return Ok(false),
            Read::Some(_) => {}
        }
        let fresh = &self.buffer[..];
        let answered = if connection.unread.is_empty() {
            let (answered, used) = count_replies(fresh)?;
            connection.unread.extend_from_slice(&fresh[used..]);
            answered
        } else {
            connection.unread.extend_from_slice(fresh);
            let (answered, used) = count_replies(&connection.unread)?;
            connection.unread.drain(..used);
            answered
        };
        ensure(answered <= connection.awaited, || "more replies than requests".to_owned())?;
        connection.awaited -= answered;
        self.replies += u64::try_from(answered)?;
        if connection.awaited > 0 {
            return Ok(false);
        }
        let took = clock::monotonic_us().saturating_sub(connection.sent_us);
        let took = usize::try_from(took)?.min(LATENCY_MAX_US);
        self.latencies[took] += 1;
        Ok(true)
    }
}

/// Returns the number and the total length of the complete replies at the start of `bytes`.
fn count_replies(bytes: &[u8]) -> Outcome<(usize, usize)> {
    let (mut count, mut used) = (0, 0);
    while let Some(length) = reply_length(&bytes[used..], DEPTH_MAX)? {
        count += 1;
        used += length;
    }
    Ok((count, used))
}

/// Returns the length of the reply at the start of `bytes`, or `None` if it is incomplete.
fn reply_length(bytes: &[u8], depth: usize) -> Outcome<Option<usize>> {
    let Some(line) = bytes.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
    let number = || {
        let digits = bytes[1..line].iter().filter(|byte| byte.is_ascii_digit());
        digits.fold(0, |sum, digit| sum * 10 + usize::from(digit - b'0'))
    };
    match bytes[0] {
        b'+' | b':' => Ok(Some(line + 1)),
        b'$' if bytes[1] != b'-' => {
            let total = line + 1 + number() + 2;
            Ok((bytes.len() >= total).then_some(total))
        }
        b'*' if bytes[1] != b'-' && depth > 0 => {
            let mut used = line + 1;
            for _ in 0..number() {
                let Some(length) = reply_length(&bytes[used..], depth - 1)? else {
                    return Ok(None);
                };
                used += length;
            }
            Ok(Some(used))
        }
        _ => Err(Failure::new(format!(
            "unexpected reply `{}`",
            String::from_utf8_lossy(&bytes[..line]).trim_end()
        ))),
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
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    let (mut batch, mut unread) = (Vec::new(), Vec::new());
    let mut buffer = vec![0; READ_BYTES];
    let mut next = 0;
    while next < count {
        batch.clear();
        let upto = count.min(next + FILL_BATCH);
        (next..upto).for_each(|number| template.append(&mut batch, || number));
        stream.write_all(&batch)?;
        let mut awaited = usize::try_from(upto - next)?;
        while awaited > 0 {
            let length = stream.read(&mut buffer)?;
            ensure(length > 0, || "the server closed the connection".to_owned())?;
            unread.extend_from_slice(&buffer[..length]);
            let (answered, used) = count_replies(&unread)?;
            unread.drain(..used);
            awaited = awaited.saturating_sub(answered);
        }
        next = upto;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_replies_are_counted() {
        let rows: [(&[u8], (usize, usize)); 7] = [
            (b"", (0, 0)),
            (b"+OK\r\n:12\r\n", (2, 10)),
            (b"$3\r\nabc\r\n$3\r\nab", (1, 9)),
            (b"$0\r\n\r\n+O", (1, 6)),
            (b"$6", (0, 0)),
            (b"*2\r\n$1\r\na\r\n:1\r\n*0\r\n+", (2, 19)),
            (b"*2\r\n$1\r\na\r\n:1", (0, 0)),
        ];
        for (bytes, expected) in rows {
            assert_eq!(count_replies(bytes).ok(), Some(expected));
        }
        assert!(count_replies(b"-ERR no\r\n").is_err());
        assert!(count_replies(b"$-1\r\n").is_err(), "a key that should exist is missing");
    }
}
