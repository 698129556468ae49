//! A client that sends random operations and records its history, one line of JSON per operation.
//!
//! An error reply means that the operation did not run, so it is not recorded; the checker detects it if it did run. A
//! closed connection or a timeout means that the outcome is unknown. The client does not ask which server is the primary:
//! it tries servers at random and trusts any that replies.

use super::deployment::Servers;
use super::objects::{Command, KINDS, Objects, Operation, TAGS};
use base::clock::monotonic_us;
use base::random::Random;
use harness::failure::{Failure, Outcome};
use harness::wait;
use harness::wire::{ValueExt, Wire};
use resp::Value;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

/// The number of concurrent clients.
pub const COUNT: usize = 16;
/// The address of the 2 clients that only read. Partitions can isolate them with a primary.
pub const READERS: Ipv4Addr = Ipv4Addr::new(127, 0, 2, 1);
/// The address of 3 clients that partitions can isolate with a primary.
pub const WRITERS: Ipv4Addr = Ipv4Addr::new(127, 0, 2, 2);
/// The address of the other clients.
pub const OTHERS: Ipv4Addr = Ipv4Addr::new(127, 0, 2, 3);
/// The timeout of the clients that reach a new primary soon after its election.
const SHORT_TIMEOUT_MS: u64 = 400;
/// The timeout of the clients that still wait for a reply when their primary steps down.
const LONG_TIMEOUT_MS: u64 = 4_000;
/// The maximum pause between two operations.
const PAUSE_MAX_US: u64 = 8_000;
/// The timeout for each read at the end.
const LAST_READ_MS: u64 = 60_000;
/// The error codes that faults and slot migrations may cause.
const EXPECTED_ERRORS: [&str; 7] =
    ["CLUSTERDOWN", "EXECABORT", "LOADING", "MASTERDOWN", "MOVED", "READONLY", "UNBLOCKED"];

/// The state that the clients share with the fault injector.
#[derive(Default)]
pub struct Progress {
    /// The number of acknowledged writes of the clients at [`OTHERS`].
    pub writes: AtomicU64,
    /// Whether the clients must stop.
    pub is_over: AtomicBool,
}

/// The outcomes of operations.
#[derive(Default)]
pub struct Tally {
    /// The number of acknowledged writes for each of [`KINDS`].
    pub writes: [u64; KINDS.len()],
    /// The number of writes with an unknown outcome.
    pub unknown: u64,
    /// The number of error replies by code.
    pub errors: BTreeMap<String, u64>,
    /// The error replies whose code is not in [`EXPECTED_ERRORS`].
    pub unexpected_errors: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Acknowledged,
    Rejected,
    Unknown,
}

/// A client with at most one connection to each server.
pub struct Client<'a> {
    number: usize,
    address: Ipv4Addr,
    timeout_ms: u64,
    servers: Servers,
    wires: Vec<Option<Wire>>,
    /// The server to try next for each hash tag.
    routes: [usize; TAGS],
    history: BufWriter<File>,
    progress: &'a Progress,
    tally: Tally,
}

impl<'a> Client<'a> {
    /// Creates a client and its history file.
    pub fn new(
        number: usize,
        servers: &Servers,
        directory: &Path,
        progress: &'a Progress,
    ) -> Outcome<Client<'a>> {
        let (address, timeout_ms) = match number {
            0..2 => (READERS, SHORT_TIMEOUT_MS),
            2..5 => (WRITERS, LONG_TIMEOUT_MS),
            5..12 => (OTHERS, SHORT_TIMEOUT_MS),
            _ => (OTHERS, LONG_TIMEOUT_MS),
        };
        Ok(Client {
            number,
            address,
            timeout_ms,
            servers: *servers,
            wires: servers.all().map(|_| None).collect(),
            routes: [0; TAGS],
            history: BufWriter::new(File::create(directory.join(format!("{number}.jsonl")))?),
            progress,
            tally: Tally::default(),
        })
    }

    /// Sends random operations until the run is over.
    pub fn run(&mut self, objects: &Objects, mut random: Random) -> Outcome {
        let mut value = self.number as u64;
        while !self.progress.is_over.load(SeqCst) {
            wait::pause(Duration::from_micros(random.below(PAUSE_MAX_US)));
            let tag = usize::try_from(random.below(TAGS as u64))?;
            let writes = self.address != READERS && !random.one_in(3);
            let Some(object) = writes.then(|| objects.start_write(tag)).flatten() else {
                let read = objects.for_read(tag, &mut random).read(&mut random);
                self.perform(&read, false, &mut random)?;
                continue;
            };
            value += COUNT as u64;
            let attempt = self.perform(&object.write(value, &mut random), true, &mut random)?;
            let is_acknowledged = attempt == Attempt::Acknowledged;
            let is_unknown = attempt == Attempt::Unknown;
            objects.finish_write(object, is_acknowledged, is_unknown);
            self.tally.writes[object.kind_index()] += u64::from(is_acknowledged);
            self.tally.unknown += u64::from(is_unknown);
            self.progress
                .writes
                .fetch_add((is_acknowledged && self.address == OTHERS).into(), SeqCst);
        }
        Ok(())
    }

    /// Reads every object once.
    pub fn read_all(&mut self, objects: &Objects) -> Outcome {
        let mut random = Random::from_seed(0);
        objects.all().into_iter().try_for_each(|object| {
            wait::until(&format!("a read of {}", object.name()), LAST_READ_MS, || {
                match self.perform(&object.read(&mut random), false, &mut random) {
                    Ok(Attempt::Rejected | Attempt::Unknown) => None,
                    done => Some(done.map(drop)),
                }
            })?
        })
    }

    /// Completes the history file, and adds the client's outcomes to `total`.
    pub fn finish(mut self, total: &mut Tally) -> Outcome {
        total.writes.iter_mut().zip(self.tally.writes).for_each(|(sum, count)| *sum += count);
        total.unknown += self.tally.unknown;
        for (code, count) in self.tally.errors {
            *total.errors.entry(code).or_default() += count;
        }
        total.unexpected_errors.append(&mut self.tally.unexpected_errors);
        Ok(self.history.flush()?)
    }

    /// Sends an operation once, and records it unless it had no effect.
    fn perform(
        &mut self,
        operation: &Operation,
        is_write: bool,
        random: &mut Random,
    ) -> Outcome<Attempt> {
        let server = self.routes[operation.object.tag];
        let Some(mut wire) = self.wires[server].take().or_else(|| self.connect(server)) else {
            self.avoid(server, random)?;
            return Ok(Attempt::Rejected);
        };
        let call_us = monotonic_us();
        let replies = exchange(&mut wire, &operation.requests);
        let return_us = monotonic_us();
        let Ok(replies) = replies else {
            if is_write {
                self.record(operation, server, call_us, return_us, None)?;
            }
            // A reader retries the same server, so that a paused primary has recent reads to serve when it resumes.
            if self.address != READERS {
                self.avoid(server, random)?;
            }
            return Ok(Attempt::Unknown);
        };
        let result = replies.last().ok_or_else(|| Failure::new("an operation has no request"))?;
        if !result.is_error() {
            self.wires[server] = Some(wire);
            self.record(operation, server, call_us, return_us, Some(result))?;
            return Ok(Attempt::Acknowledged);
        }
        // In a transaction, the first error has the cause.
        let error = replies.iter().find_map(Value::as_error).unwrap_or_default();
        if let Some(creation) = operation.object.creation(&error) {
            self.wires[server] = exchange(&mut wire, &[creation]).is_ok().then_some(wire);
        } else {
            self.wires[server] = Some(wire);
            self.redirect(operation.object.tag, &error, random)?;
        }
        Ok(Attempt::Rejected)
    }

    fn connect(&self, server: usize) -> Option<Wire> {
        let address = self.servers.address(server);
        let mut wire = Wire::open_from(self.address, address, self.timeout_ms).ok()?;
        // The replicas of an asynchronous group serve stale reads by design, which must not be why its history is rejected.
        let layout = self.servers.layout;
        let is_usable = layout.is_lossless
            || layout.is_cluster
            || wire.info("replication", "role").ok()? == "master";
        is_usable.then_some(wire)
    }

    /// Counts an error reply, and selects the next server for the hash tag.
    fn redirect(&mut self, tag: usize, error: &str, random: &mut Random) -> Outcome {
        let code = error.split(' ').next().unwrap_or_default();
        *self.tally.errors.entry(code.to_owned()).or_default() += 1;
        if !EXPECTED_ERRORS.contains(&code) {
            self.tally.unexpected_errors.insert(error.to_owned());
        }
        let is_named = |server: &usize| error.ends_with(&self.servers.address(*server).to_string());
        match self.servers.all().find(is_named).filter(|_| code == "MOVED") {
            Some(owner) => self.routes[tag] = owner,
            None => self.avoid(self.routes[tag], random)?,
        }
        Ok(())
    }

    /// Routes the hash tags of `server` to a random server.
    fn avoid(&mut self, server: usize, random: &mut Random) -> Outcome {
        let next = usize::try_from(random.below(self.wires.len() as u64))?;
        self.routes.iter_mut().filter(|route| **route == server).for_each(|route| *route = next);
        Ok(())
    }

    fn record(
        &mut self,
        operation: &Operation,
        server: usize,
        call_us: u64,
        return_us: u64,
        result: Option<&Value>,
    ) -> Outcome {
        let replies = result.map(|result| match operation.commands.len() {
            1 => vec![scalars(result)],
            count => {
                let mut replies: Vec<_> = result.items().iter().map(scalars).collect();
                replies.resize(count, vec!["missing reply".to_owned()]);
                replies
            }
        });
        let line = json!({
            "object": operation.object.name(),
            "client": self.number,
            "server": server,
            "call_us": call_us,
            "return_us": return_us,
            "commands": operation.commands,
            "replies": replies,
        });
        Ok(writeln!(self.history, "{line}")?)
    }
}

fn exchange(wire: &mut Wire, requests: &[Command]) -> Outcome<Vec<Value>> {
    let bytes = |request: &Command| request.iter().map(|word| word.clone().into_bytes()).collect();
    wire.replies(requests.iter().map(bytes).collect::<Vec<Vec<Vec<u8>>>>().iter())
}

/// Returns the strings and numbers in a reply.
fn scalars(reply: &Value) -> Vec<String> {
    match reply {
        Value::Null => Vec::new(),
        Value::Array(items) => items.iter().flat_map(scalars).collect(),
        Value::Error(text) => vec![format!("-{}", String::from_utf8_lossy(text))],
        scalar => vec![scalar.text()],
    }
}
