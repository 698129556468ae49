//! A loopback TCP proxy that simulates network faults.
//!
//! `freeze` keeps the connections open but holds back all data, including buffered bytes and the end of the stream.
//! `cut` closes the connections and refuses new ones. `delay` delays every chunk, which also limits the throughput.
//! A proxy with a latency does not limit it. Each connection uses two threads, or four with a latency.

use crate::failure::Outcome;
use crate::wait;
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

/// The interval at which a reader polls the proxy's state.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The size of the copy buffer.
const CHUNK: usize = 64 << 10;

/// The maximum number of chunks that wait for their latency.
const IN_FLIGHT_CHUNKS_MAX: usize = 4_096;

/// The state that is shared with the proxy's threads.
struct State {
    target: u16,
    frozen: AtomicBool,
    cut: AtomicBool,
    closed: AtomicBool,
    delay_ms: AtomicU64,
    latency: Millis,
    accepted: AtomicU64,
    forwarded_bytes: AtomicU64,
    streams: Mutex<Vec<TcpStream>>,
}

/// A proxy; dropping it closes its connections.
pub struct Proxy {
    /// The port that the proxy listens on.
    pub port: u16,
    state: Arc<State>,
}

impl Proxy {
    /// Listens on an ephemeral port and forwards each connection to the port `target`.
    ///
    /// # Errors
    /// Returns an error if the listener cannot be created.
    pub fn start(target: u16) -> Outcome<Proxy> {
        Proxy::with_latency(target, 0)
    }

    /// Like [`Proxy::start`], for a link on which bytes take `latency_ms` in each direction.
    ///
    /// # Errors
    /// Returns an error if the listener cannot be created.
    pub fn with_latency(target: u16, latency_ms: u64) -> Outcome<Proxy> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(State {
            target,
            frozen: AtomicBool::new(false),
            cut: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            delay_ms: AtomicU64::new(0),
            latency: Millis(latency_ms),
            accepted: AtomicU64::new(0),
            forwarded_bytes: AtomicU64::new(0),
            streams: Mutex::new(Rank::Leaf, Vec::new()),
        });
        let shared = Arc::clone(&state);
        thread::spawn(move || accept(&listener, &shared));
        Ok(Proxy { port, state })
    }

    /// Suspends or resumes forwarding.
    pub fn freeze(&self, frozen: bool) {
        self.state.frozen.store(frozen, SeqCst);
    }

    /// Closes every connection and refuses new ones, or accepts them again.
    pub fn cut(&self, cut: bool) {
        self.state.cut.store(cut, SeqCst);
        if cut {
            self.state.shut();
        }
    }

    /// Delays every chunk by `ms` milliseconds.
    pub fn delay(&self, ms: u64) {
        self.state.delay_ms.store(ms, SeqCst);
    }

    /// Returns the number of bytes that have been forwarded, in both directions.
    pub fn forwarded_bytes(&self) -> u64 {
        self.state.forwarded_bytes.load(SeqCst)
    }

    /// Returns the number of connections that have been forwarded.
    pub fn accepted(&self) -> u64 {
        self.state.accepted.load(SeqCst)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.closed.store(true, SeqCst);
        self.state.shut();
        // Wake the listener thread so that it exits.
        let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
    }
}

impl State {
    fn shut(&self) {
        for stream in self.streams.lock().drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Waits while the proxy is frozen. Returns false if the connection must be closed.
    fn passable(&self) -> bool {
        while self.frozen.load(SeqCst) && !self.ends() {
            wait::pause(POLL_INTERVAL);
        }
        !self.ends()
    }

    fn ends(&self) -> bool {
        self.closed.load(SeqCst) || self.cut.load(SeqCst)
    }
}

fn accept(listener: &TcpListener, state: &Arc<State>) {
    for stream in listener.incoming().flatten() {
        if state.closed.load(SeqCst) {
            return;
        }
        if state.cut.load(SeqCst) {
            continue;
        }
        if connect(stream, state).is_ok() {
            state.accepted.fetch_add(1, SeqCst);
        }
    }
}

fn connect(near: TcpStream, state: &Arc<State>) -> Outcome {
    let far = TcpStream::connect((Ipv4Addr::LOCALHOST, state.target))?;
    for stream in [&near, &far] {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(POLL_INTERVAL))?;
        state.streams.lock().push(stream.try_clone()?);
    }
    for (from, to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
        let state = Arc::clone(state);
        if state.latency == Millis(0) {
            thread::spawn(move || pump(from, to, &state));
        } else {
            thread::spawn(move || pump_with_latency(from, to, &state));
        }
    }
    Ok(())
}

/// Reads ahead on a second thread, and writes each chunk when its latency has passed.
fn pump_with_latency(mut from: TcpStream, mut to: TcpStream, state: &State) {
    let (sender, chunks) = sync_channel(IN_FLIGHT_CHUNKS_MAX);
    let Ok(source) = from.try_clone() else { return };
    let latency = state.latency;
    thread::spawn(move || {
        let mut chunk = vec![0; CHUNK];
        let _ = from.set_read_timeout(None);
        while let Ok(length @ 1..) = from.read(&mut chunk) {
            if sender.send((clock::monotonic() + latency, chunk[..length].to_vec())).is_err() {
                return;
            }
        }
    });
    for (due, chunk) in chunks {
        wait::pause(Duration::from_millis(due.since(clock::monotonic()).0));
        if !state.passable() || to.write_all(&chunk).is_err() {
            break;
        }
        state.forwarded_bytes.fetch_add(chunk.len() as u64, SeqCst);
    }
    // A freeze also holds back the end of the stream.
    state.passable();
    let _ = source.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

fn pump(mut from: TcpStream, mut to: TcpStream, state: &State) {
    let mut chunk = vec![0; CHUNK];
    while state.passable() {
        let length = match from.read(&mut chunk) {
            Ok(length) => length,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                continue;
            }
            Err(_) => 0,
        };
        let delay_ms = state.delay_ms.load(SeqCst);
        if delay_ms > 0 {
            wait::pause(Duration::from_millis(delay_ms));
        }
        // The freeze also applies to bytes that were read before it.
        if !state.passable() || length == 0 || to.write_all(&chunk[..length]).is_err() {
            break;
        }
        state.forwarded_bytes.fetch_add(length as u64, SeqCst);
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_pass_are_held_and_are_cut() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let proxy = Proxy::start(listener.local_addr().unwrap().port()).ok().unwrap();
        let mut near = TcpStream::connect((Ipv4Addr::LOCALHOST, proxy.port)).unwrap();
        let (mut far, _) = listener.accept().unwrap();
        let mut byte = [0];
        near.write_all(b"a").unwrap();
        far.read_exact(&mut byte).unwrap();
        assert_eq!(byte, *b"a");

        proxy.freeze(true);
        near.write_all(b"b").unwrap();
        far.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        assert!(far.read(&mut byte).is_err(), "a frozen proxy lets nothing through");
        proxy.freeze(false);
        far.set_read_timeout(None).unwrap();
        far.read_exact(&mut byte).unwrap();
        assert_eq!(byte, *b"b");

        proxy.cut(true);
        assert_eq!(near.read(&mut byte).unwrap_or(0), 0, "a cut connection ends");
        assert_eq!(proxy.accepted(), 1);
    }
}
