//! What is done to a primary.

use crate::process::Process;
use crate::writes::Writer;
use base::clock;
use resp::Value;
use rustix::process::Signal;
use std::thread;
use std::time::Duration;
use wireclient::{Group, Way, info};

/// Reads that wait in the sockets of a server that stands still.
const READS: usize = 100;
/// How long it may take to answer them when it goes on.
const ANSWER: Duration = Duration::from_secs(10);
/// How long a manual failover of a shard may take. The nodes abort it after 5 s.
const SHARD_FAILOVER_MAX_MS: u64 = 15_000;
/// The time between two checks of the replica's role.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// FAILOVER. Gives the number of stale reads, as the others do: there can be none.
pub(crate) fn hand_over(way: &Way, group: &Group) -> Result<u64, String> {
    way.ask(&group.primary, &["FAILOVER"]).map(|_| 0)
}

/// Sends CLUSTER FAILOVER to a replica and waits for its promotion. There can be no stale reads.
pub(crate) fn fail_over_shard(way: &Way, group: &Group) -> Result<u64, String> {
    let replica = group.replicas.first().ok_or("the shard has no replica")?;
    way.ask(replica, &["CLUSTER", "FAILOVER"])?;
    let started = clock::monotonic();
    while !Group::find(way, replica, None).is_ok_and(|group| group.primary == *replica) {
        if clock::monotonic().since(started).0 > SHARD_FAILOVER_MAX_MS {
            return Err(format!("CLUSTER FAILOVER did not promote {replica}; see its log"));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(0)
}

/// The primary's process, which must be one of this machine.
fn process(way: &Way, group: &Group) -> Result<Process, String> {
    let told = way.ask(&group.primary, &["INFO", "server"])?;
    let text = told.as_text().unwrap_or_default();
    Process::serving(&group.primary, info::field(&text, "process_id").unwrap_or_default())
}

/// `kill -9`.
pub(crate) fn kill(way: &Way, group: &Group) -> Result<u64, String> {
    process(way, group)?.signal(Signal::KILL).map(|()| 0)
}

/// Stops the process for `span`. Gives how many of the reads that wait for it meanwhile it answers with what had been
/// replaced by then.
pub(crate) fn pause(
    way: &Way,
    group: &Group,
    writer: &Writer,
    span: Duration,
) -> Result<u64, String> {
    let process = process(way, group)?;
    let mut client = way.connect(&group.primary, ANSWER).map_err(|error| error.to_string())?;
    let stopped = Stopped::new(process)?;
    for _ in 0..READS {
        client.send(&["GET", &writer.key]).map_err(|error| error.to_string())?;
    }
    client.flush().map_err(|error| error.to_string())?;
    thread::sleep(span);
    let told = writer.told();
    drop(stopped);
    let mut stale = 0;
    for answer in (0..READS).map_while(|_| client.receive().ok()) {
        let number = answer.as_text().and_then(|text| text.parse::<u64>().ok());
        stale += u64::from(matches!(answer, Value::Bulk(_)) && number.is_some_and(|n| n < told));
    }
    Ok(stale)
}

/// A process that stands still until this is dropped.
struct Stopped(Process);

impl Stopped {
    fn new(process: Process) -> Result<Stopped, String> {
        process.signal(Signal::STOP).map(|()| Stopped(process))
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        // Whoever has killed it meanwhile needs no signal.
        let _ = self.0.signal(Signal::CONT);
    }
}
