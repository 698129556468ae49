//! Runs the same commands on two servers, and collects the differences in everything that a client can observe.

use super::generator::Step;
use super::{BATCH, replies, state};
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::wire::{ValueExt, Wire, shown};
use resp::Value;

/// All classes of keyspace events, on all kinds of channels.
const EVENT_CLASSES: &str = "AKEmnocSTIV";
/// A message on this channel separates the events of one group of commands from those of the next.
const SEPARATOR: &str = "__separator";

/// What differs between the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Aspect {
    /// Both servers refuse a command, with different texts.
    Error,
    Reply,
    /// Only one server aborts a transaction that watches the keys of a command.
    Watch,
    Events,
    Data,
    Encoding,
}

/// One observed difference.
pub struct Difference {
    pub aspect: Aspect,
    /// Equal for differences that probably have the same cause.
    pub cause: String,
    pub description: String,
}

impl Difference {
    fn new(aspect: Aspect, step: &Step, found: &str, expected: &str) -> Difference {
        let mut cause = format!("{aspect:?} {}", String::from_utf8_lossy(&step.arguments[0]));
        for reply in [found, expected].into_iter().filter(|reply| reply.starts_with('-')) {
            cause.extend(reply.chars().take(30));
        }
        let line = step.shown();
        let description =
            format!("{aspect:?} of {line}\n    found     {found}\n    expected  {expected}");
        Difference { aspect, cause, description }
    }
}

/// A server with a connection for commands, and a subscriber to its keyspace events.
struct Observed {
    wire: Wire,
    subscriber: Wire,
}

/// What one server did for a command or a transaction.
struct Observation {
    replies: Vec<Value>,
    is_watch_aborted: bool,
    events: Vec<String>,
}

impl Observed {
    fn open(node: &Node) -> Outcome<Observed> {
        let mut subscriber = node.wire()?;
        subscriber.ok(&["CONFIG", "SET", "notify-keyspace-events", EVENT_CLASSES])?;
        subscriber.ok(&["PSUBSCRIBE", "__*"])?;
        Ok(Observed { wire: node.wire()?, subscriber })
    }

    fn reset(&mut self, protocol: &str) -> Outcome {
        for arguments in [&["RESET"][..], &["HELLO", protocol], &["FLUSHALL"]] {
            self.wire.ok(arguments)?;
        }
        self.wire.ok(&["PUBLISH", SEPARATOR, ""])?;
        self.events().map(drop)
    }

    fn run(&mut self, groups: &[Vec<Step>]) -> Outcome<Vec<Observation>> {
        let probes = [&["MULTI"][..], &["EXEC"], &["PUBLISH", SEPARATOR, ""]].map(Step::new);
        let mut steps = Vec::new();
        for group in groups {
            // A client's own write aborts its transaction too, so one connection is enough.
            let mut watch = Step::new(&["WATCH", "none"]);
            watch.arguments.extend(group.iter().flat_map(Step::keys).cloned());
            steps.push(watch);
            steps.extend(group.iter().chain(&probes).cloned());
        }
        let replies = self.wire.replies(steps.iter().map(|step| &step.arguments)).during(|| {
            groups.iter().flatten().map(Step::shown).collect::<Vec<_>>().join("\n    ")
        })?;
        let mut rest = replies.as_slice();
        let mut observations = Vec::new();
        for group in groups {
            let (own, later) = rest.split_at(1 + group.len() + probes.len());
            rest = later;
            ensure(own[own.len() - probes.len()].is_status("OK"), || {
                let lines: Vec<_> = group.iter().map(Step::shown).collect();
                format!("wrong number of replies to {}", lines.join("; "))
            })?;
            observations.push(Observation {
                replies: own[1..=group.len()].to_vec(),
                is_watch_aborted: own[own.len() - 2] == Value::Null,
                events: self.events()?,
            });
        }
        Ok(observations)
    }

    /// Returns the events up to the next separator.
    fn events(&mut self) -> Outcome<Vec<String>> {
        let mut events = Vec::new();
        loop {
            match self.subscriber.receive()?.items() {
                [_, _, channel, message] if channel.text() != SEPARATOR => {
                    events.push(format!("{} {}", channel.text(), message.text()));
                }
                _ => break,
            }
        }
        // How often and in which order a command looks up its missing keys is not specified.
        let is_miss = |event: &String| event.contains("keymiss");
        for run in events.chunk_by_mut(|one, next| is_miss(one) && is_miss(next)) {
            run.sort();
        }
        events.dedup_by(|one, next| is_miss(one) && one == next);
        Ok(events)
    }
}

/// The server under test and its reference.
pub struct Pair {
    subject: Observed,
    reference: Observed,
}

impl Pair {
    /// Connects to both servers, and enables their keyspace events.
    ///
    /// # Errors
    /// Returns an error if a connection fails.
    pub fn open(subject: &Node, reference: &Node) -> Outcome<Pair> {
        Ok(Pair { subject: Observed::open(subject)?, reference: Observed::open(reference)? })
    }

    /// Runs `groups` on empty servers with the RESP version `protocol`. Stops at the first difference in a reply, after
    /// which the data may differ.
    ///
    /// # Errors
    /// Returns an error if a connection fails.
    pub fn execute(&mut self, groups: &[Vec<Step>], protocol: &str) -> Outcome<Vec<Difference>> {
        self.subject.reset(protocol)?;
        self.reference.reset(protocol)?;
        let mut differences = Vec::new();
        for batch in groups.chunks(BATCH) {
            let expected = self.reference.run(batch).during(|| "the reference".to_owned())?;
            let found = self.subject.run(batch)?;
            for ((group, found), expected) in batch.iter().zip(&found).zip(&expected) {
                compare(group, found, expected, &mut differences);
                if differences.last().is_some_and(|last| last.aspect == Aspect::Reply) {
                    return Ok(differences);
                }
            }
        }
        let subject = &mut self.subject.wire;
        let reference = &mut self.reference.wire;
        subject.ok(&["RESET"])?;
        reference.ok(&["RESET"])?;
        differences.extend(state::differences(subject, reference)?);
        Ok(differences)
    }
}

fn compare(
    group: &[Step],
    found: &Observation,
    expected: &Observation,
    differences: &mut Vec<Difference>,
) {
    for ((step, found), expected) in group.iter().zip(&found.replies).zip(&expected.replies) {
        if replies::are_alike(found, expected, step.mark) {
            continue;
        }
        let are_errors = found.is_error() && expected.is_error();
        let aspect = if are_errors { Aspect::Error } else { Aspect::Reply };
        differences.push(Difference::new(aspect, step, &shown(found), &shown(expected)));
        if !are_errors {
            return;
        }
    }
    let Some(step) = group.last() else { return };
    // Redis lets a BITFIELD whose writes all overflow extend the string without aborting a transaction.
    let may_overflow = |step: &Step| step.arguments.iter().any(|word| word == b"FAIL");
    let is_stricter = found.is_watch_aborted && group.iter().any(may_overflow);
    if found.is_watch_aborted != expected.is_watch_aborted && !is_stricter {
        let [found, expected] = [found, expected]
            .map(|seen| if seen.is_watch_aborted { "aborted" } else { "executed" });
        differences.push(Difference::new(Aspect::Watch, step, found, expected));
    }
    if found.events != expected.events {
        let [found, expected] = [found, expected].map(|seen| format!("{:?}", seen.events));
        differences.push(Difference::new(Aspect::Events, step, &found, &expected));
    }
}
