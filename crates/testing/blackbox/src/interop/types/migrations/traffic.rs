//! A client that writes continuously, and repeats a command that a read-only side has rejected.

use super::super::families::{Family, TAGS};
use super::super::writer::{Router, expand};
use super::LIMIT_MS;
use harness::failure::Outcome;
use harness::wait;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

/// The pause before each command, which limits the amount of data.
const PACE: Duration = Duration::from_millis(1);
/// The port while the client must not write.
const HELD: u16 = 0;

pub struct Traffic {
    /// The port that the client is to use, and the one that it uses.
    wanted_port: AtomicU16,
    port: AtomicU16,
    /// The number of complete rounds of writes.
    written: AtomicU64,
    is_stopped: AtomicBool,
}

impl Traffic {
    pub fn new(port: u16) -> Traffic {
        Traffic {
            wanted_port: port.into(),
            port: port.into(),
            written: 0.into(),
            is_stopped: false.into(),
        }
    }

    /// Writes until it is stopped, and returns the number of rounds.
    pub fn write(&self, families: &[&Family]) -> Outcome<u64> {
        let result = self.write_rounds(families);
        self.stop();
        result.map(|()| self.written.load(SeqCst))
    }

    fn write_rounds(&self, families: &[&Family]) -> Outcome {
        let mut router = Router::new(self.port.load(SeqCst));
        while !self.is_stopped.load(SeqCst) {
            let number = self.written.load(SeqCst) + 1;
            for tag in TAGS {
                for line in families.iter().flat_map(|family| family.write) {
                    self.send(&mut router, &[expand(line, tag, number)])?;
                }
            }
            self.written.store(number, SeqCst);
        }
        Ok(())
    }

    fn send(&self, router: &mut Router, command: &[Vec<String>]) -> Outcome {
        loop {
            wait::pause(PACE);
            let port = self.wanted_port.load(SeqCst);
            let may_retry = !self.is_stopped.load(SeqCst);
            if self.port.swap(port, SeqCst) != port {
                *router = Router::new(port);
            }
            if port == HELD && may_retry {
                continue;
            }
            match router.send(command) {
                Err(failure) if failure.to_string().contains("NOREPLICAS") && may_retry => {}
                result => return result.map(drop),
            }
        }
    }

    /// Runs `change` while no command is in flight, and then writes to the port that it returns.
    pub fn hold(&self, change: impl FnOnce() -> Outcome<u16>) -> Outcome {
        self.wanted_port.store(HELD, SeqCst);
        self.await_writer("the writer to stop", || self.port.load(SeqCst) == HELD)?;
        self.wanted_port.store(change()?, SeqCst);
        self.await_writes()
    }

    /// Waits for a complete round of writes.
    pub fn await_writes(&self) -> Outcome {
        let end = self.written.load(SeqCst) + 2;
        self.await_writer("acknowledged writes", || self.written.load(SeqCst) >= end)
    }

    /// Waits for `is_done`, or for a failure of the writer, which it reports itself.
    fn await_writer(&self, what: &str, is_done: impl Fn() -> bool) -> Outcome {
        wait::until(what, LIMIT_MS, || (is_done() || self.is_stopped.load(SeqCst)).then_some(()))
    }

    pub fn stop(&self) {
        self.is_stopped.store(true, SeqCst);
    }
}
