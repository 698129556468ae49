//! The faults that a drill injects into a primary.

use crate::drill::process::Process;
use crate::drill::writes::Writer;
use base::clock;
use client::lossless::Status;
use client::{ConnectionConfig, Group, info};
use resp::Value;
use rustix::process::Signal;
use std::thread;
use std::time::Duration;

/// The number of reads queued in the socket of a paused server, at even intervals.
const READS: u32 = 100;
/// The timeout for their replies after the server resumes.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a manual failover of a shard may take. The nodes abort it after 5 s.
const SHARD_FAILOVER_MAX_MS: u64 = 15_000;
/// The time between two checks of the replica's role.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Sends FAILOVER. Like the other faults, returns the number of stale reads, which is always 0 here.
pub(crate) fn switch_over(connector: &ConnectionConfig, group: &Group) -> Result<u64, String> {
    let term = || Status::query(connector, &group.primary).map(|status| status.map(|it| it.term));
    let before = term()?;
    let started = clock::monotonic();
    connector.query(&group.primary, &["FAILOVER"])?;
    // A lossless primary may still acknowledge writes after it has replied, and closes connections when it steps down.
    while before.is_some() && !term().is_ok_and(|term| term != before) {
        if clock::monotonic().since(started).0 > SHARD_FAILOVER_MAX_MS {
            return Err(format!("FAILOVER did not replace {}; see its log", group.primary));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(0)
}

/// Sends CLUSTER FAILOVER to a replica and waits for its promotion. There can be no stale reads.
pub(crate) fn fail_over_shard(connector: &ConnectionConfig, group: &Group) -> Result<u64, String> {
    let replica = group.replicas.first().ok_or("the shard has no replica")?;
    connector.query(replica, &["CLUSTER", "FAILOVER"])?;
    let started = clock::monotonic();
    while !Group::find(connector, replica, None).is_ok_and(|group| group.primary == *replica) {
        if clock::monotonic().since(started).0 > SHARD_FAILOVER_MAX_MS {
            return Err(format!("CLUSTER FAILOVER did not promote {replica}; see its log"));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(0)
}

/// Returns the primary's process, which must run on this host.
fn process(connector: &ConnectionConfig, group: &Group) -> Result<Process, String> {
    let reply = connector.query(&group.primary, &["INFO", "server"])?;
    let text = reply.as_text().unwrap_or_default();
    Process::serving(&group.primary, info::field(&text, "process_id").unwrap_or_default())
}

/// Kills the primary with SIGKILL.
pub(crate) fn kill(connector: &ConnectionConfig, group: &Group) -> Result<u64, String> {
    process(connector, group)?.signal(Signal::KILL).map(|()| 0)
}

/// Pauses the primary for `span`. Returns the number of queued reads that returned an outdated value after it resumed.
pub(crate) fn pause(
    connector: &ConnectionConfig,
    group: &Group,
    writer: &Writer,
    span: Duration,
) -> Result<u64, String> {
    let process = process(connector, group)?;
    let mut client =
        connector.connect(&group.primary, REPLY_TIMEOUT).map_err(|error| error.to_string())?;
    let stopped = PauseGuard::new(process)?;
    let mut floors = Vec::new();
    let started = clock::monotonic();
    for sent in 1..=READS {
        // Some threads can still reply after the signal was sent, so each read is judged by its own start.
        let floor = writer.last_value();
        // A server that closes the connection returns no stale value.
        if client.send(&["GET", &writer.key]).and_then(|()| client.flush()).is_ok() {
            floors.push(floor);
        }
        let elapsed = Duration::from_millis(clock::monotonic().since(started).0);
        thread::sleep((span * sent / READS).saturating_sub(elapsed));
    }
    drop(stopped);
    Ok(count_stale(&floors, std::iter::from_fn(|| client.receive().ok())))
}

/// Counts the replies below their floor, which is the last value that was acknowledged before the read was sent.
fn count_stale(floors: &[u64], replies: impl Iterator<Item = Value>) -> u64 {
    let is_stale = |(floor, reply): (&u64, Value)| {
        let number = reply.as_text().and_then(|text| text.parse::<u64>().ok());
        matches!(reply, Value::Bulk(_)) && number.is_some_and(|number| number < *floor)
    };
    floors.iter().zip(replies).map(|read| u64::from(is_stale(read))).sum()
}

/// A guard that keeps a process stopped until it is dropped.
struct PauseGuard(Process);

impl PauseGuard {
    fn new(process: Process) -> Result<PauseGuard, String> {
        process.signal(Signal::STOP).map(|()| PauseGuard(process))
    }
}

impl Drop for PauseGuard {
    fn drop(&mut self) {
        // This fails only if the process was killed in the meantime.
        let _ = self.0.signal(Signal::CONT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_stale_only_if_it_misses_an_earlier_write() {
        let value = |number: &str| Value::Bulk(number.into());
        let replies =
            [value("7"), value("7"), value("7"), Value::Error("READONLY".into()), value("9")];
        assert_eq!(count_stale(&[6, 7, 8, 9, 9], replies.into_iter()), 1);
    }
}
