//! Reports the status of a backup to a server of its group or shard, which shows it in INFO and in the console.
//!
//! The report is `REPLCONF redoubt-backup RUNNING,SNAPSHOT,RECOVERY_POINT,VERIFIED`, with times in Unix seconds. It
//! requires no permission beyond those for the stream. Redis rejects it, and then receives no further reports.

use crate::run::{Job, wait};
use crate::source::Source;
use crate::status::ShardStatus;
use crate::{naming, pool};
use base::{HostPort, Millis};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The interval between two reports.
const PERIOD: Millis = Millis(5_000);
/// How long a server may take to reply.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Sends reports until `has_ended` is set, and then a last one.
pub(crate) fn run(mut source: Source, shard: &str, job: Job<'_>, has_ended: &AtomicBool) {
    let mut server: Option<HostPort> = None;
    loop {
        let is_running = !has_ended.load(Ordering::Acquire);
        if is_running && server.is_none() {
            // The stream's connection logs why no server is reachable.
            server = source.connect(job.connector).ok().map(|(server, _)| server);
        }
        let command = ["REPLCONF", "redoubt-backup", &encode(&job.status.of(shard), is_running)];
        match server.as_ref().map(|server| pool::call(job.connector, server, &command, TIMEOUT)) {
            Some(Ok(reply)) if reply.as_error().is_some_and(|text| text.starts_with("ERR")) => {
                return;
            }
            Some(Err(_)) => server = None,
            _ => {}
        }
        if !is_running {
            return;
        }
        wait(has_ended, PERIOD);
    }
}

fn encode(status: &ShardStatus, is_running: bool) -> String {
    let snapshot = naming::time_of(&status.name).unwrap_or_default();
    let [snapshot, until, verified] =
        [snapshot, status.until, status.verified].map(|at| at.0 / 1000);
    format!("{},{snapshot},{until},{verified}", u8::from(is_running))
}
