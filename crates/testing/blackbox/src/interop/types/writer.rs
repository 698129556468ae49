//! Sends a numbered sequence of writes to a server or a cluster. Another writer can repeat the sequence elsewhere.

use super::families::{Family, TAGS};
use super::{connect, words};
use base::random::Random;
use harness::failure::{Failure, Outcome, ensure};
use harness::wait;
use harness::wire::Wire;
use resp::Value;
use std::collections::btree_map::{BTreeMap, Entry};
use std::thread;
use std::time::Duration;

/// The number of writes to each key before and after an event.
const WRITES: u64 = 20;
/// The pause between writes during an event, which limits the amount of data if the event is slow.
const PACE: Duration = Duration::from_millis(5);
/// The maximum number of redirections of one request.
const REDIRECTIONS_MAX: u32 = 1_000;

/// Sends commands for the keys of one slot, and follows `MOVED`.
pub struct Router {
    first_port: u16,
    wires: BTreeMap<u16, Wire>,
}

impl Router {
    /// Creates a router that tries the server at `first_port` first.
    pub fn new(first_port: u16) -> Router {
        Router { first_port, wires: BTreeMap::new() }
    }

    /// Pipelines commands and returns their replies. Any error reply other than `MOVED` is a failure.
    pub fn send(&mut self, commands: &[Vec<String>]) -> Outcome<Vec<Value>> {
        let encode = |command: &Vec<String>| command.iter().cloned().map(Vec::from).collect();
        let encoded: Vec<Vec<Vec<u8>>> = commands.iter().map(encode).collect();
        let mut port = self.first_port;
        let mut replies = Vec::new();
        for _ in 0..REDIRECTIONS_MAX {
            let wire = match self.wires.entry(port) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(connect(port)?),
            };
            let mut is_moved = false;
            for reply in wire.replies(encoded[replies.len()..].iter())? {
                let line = || commands[replies.len()].join(" ");
                if let Some(error) = reply.as_error() {
                    ensure(error.starts_with("MOVED "), || format!("{}: {error}", line()))?;
                    port = error.rsplit(':').next().unwrap_or_default().parse()?;
                    is_moved = true;
                } else {
                    ensure(!is_moved, || format!("a command after {} was not redirected", line()))?;
                    replies.push(reply);
                }
            }
            if !is_moved {
                return Ok(replies);
            }
            if port == self.first_port {
                wait::pause(PACE);
            }
        }
        Err(Failure::new(format!("more than {REDIRECTIONS_MAX} redirections")))
    }
}

/// A position in the sequence of writes, and the server that receives them.
#[derive(Clone)]
pub struct Writer<'a> {
    port: u16,
    families: &'a [&'a Family],
    written: u64,
}

impl<'a> Writer<'a> {
    /// Creates the keys of `families` on the server at `port`.
    pub fn create(port: u16, families: &'a [&'a Family]) -> Outcome<Writer<'a>> {
        let mut router = Router::new(port);
        for tag in TAGS {
            let lines = families.iter().flat_map(|family| family.create);
            router.send(&lines.map(|line| expand(line, tag, 0)).collect::<Vec<_>>())?;
        }
        Ok(Writer { port, families, written: 0 })
    }

    /// Returns the families that are written.
    pub fn families(&self) -> &'a [&'a Family] {
        self.families
    }

    /// Returns the number of acknowledged writes to each key.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Sends further writes to the server at `port`.
    pub fn redirect(&mut self, port: u16) {
        self.port = port;
    }

    /// Moves to the position of `other` without writing.
    pub fn skip_to(&mut self, other: &Writer<'_>) {
        self.written = other.written;
    }

    /// Writes until the position of `other`.
    pub fn catch_up(&mut self, other: &Writer<'_>) -> Outcome {
        self.write_until(other.written)
    }

    /// Sends a fixed number of writes.
    pub fn write_some(&mut self) -> Outcome {
        self.write_until(self.written + WRITES)
    }

    /// Writes before, while and after `event` runs.
    pub fn write_during(&mut self, event: impl FnOnce() -> Outcome + Send) -> Outcome {
        self.write_some()?;
        let mut router = Router::new(self.port);
        thread::scope(|scope| {
            let event = scope.spawn(event);
            while !event.is_finished() {
                self.write(&mut router)?;
                wait::pause(PACE);
            }
            event.join().map_err(|_| Failure::new("a thread panicked"))?
        })?;
        self.write_some()
    }

    /// Writes until `end` writes have been sent to each key.
    pub fn write_until(&mut self, end: u64) -> Outcome {
        let mut router = Router::new(self.port);
        (self.written..end).try_for_each(|_| self.write(&mut router))
    }

    fn write(&mut self, router: &mut Router) -> Outcome {
        self.written += 1;
        for tag in TAGS {
            let lines = self.families.iter().flat_map(|family| family.write);
            router.send(&lines.map(|line| expand(line, tag, self.written)).collect::<Vec<_>>())?;
        }
        Ok(())
    }
}

/// Replaces the placeholders of a command. Vector components are small integers, which survive quantization.
pub fn expand(line: &str, tag: &str, number: u64) -> Vec<String> {
    let mut random = Random::from_seed(number);
    let mut component = || {
        let sign = if random.one_in(2) { "-" } else { "" };
        format!("{sign}{}", 1 + random.below(9))
    };
    let vector = [(); 8].map(|()| component()).join(" ");
    words(
        &line
            .replace("{tag}", tag)
            .replace(" @", &format!(" {}", 9_000_000_000_000 + number))
            .replace('#', &number.to_string())
            .replace('%', &(number % 5).to_string())
            .replace("VECTOR", &format!("VALUES 8 {vector}")),
    )
}
