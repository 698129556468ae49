//! `--replica`: prints the replication stream as CSV.
//!
//! The initial snapshot is discarded. After a snapshot of unknown length, the server waits for an acknowledgment but
//! may not be ready for it immediately, so the client repeats it until the stream starts. The first command is a SELECT
//! or a PING. redis-cli mistakes it for a reply and does not print it, so this client omits it too.
//!
//! Source: Redis documentation, "Replication"; behavior observed with redis-cli 7.0.15.

use super::snapshot::{End, MARK_BYTES, SnapshotReader};
use super::{Failure, replconf};
use crate::console::Console;
use crate::format::{self, Delimiters, Output};
use crate::session::{CliError, Session};
use client::{Client, ClientError};
use resp::Value;
use std::time::Duration;

/// The interval between acknowledgments.
const ACK_INTERVAL: Duration = Duration::from_secs(1);

/// Prints the stream until the connection closes or the user interrupts.
pub(crate) fn run(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    session.connect(console)?;
    let result = replicate(session.client()?, console);
    result.map_err(|failure| failure.report(console))
}

fn replicate(client: &mut Client, console: &mut Console) -> Result<(), Failure> {
    replconf(client, console, ["capa", "eof"])?;
    // Request an empty snapshot, since it is discarded.
    replconf(client, console, ["rdb-filter-only", ""])?;
    let mut incoming = SnapshotReader::begin(client)?;
    console.print_error(match incoming.end {
        End::After(size) => {
            format!("SYNC with master, discarding {size} bytes of bulk transfer...")
        }
        End::Mark(_) => {
            "SYNC with master, discarding bytes of bulk transfer until EOF marker...".to_owned()
        }
    });
    while incoming.next_chunk()?.is_some() {}
    match incoming.end {
        End::After(_) => console.print_error("SYNC done. Logging commands from master."),
        End::Mark(_) => {
            // redis-cli includes the mark in the count.
            let bytes = incoming.bytes + MARK_BYTES as u64;
            let text = format!("SYNC done after {bytes} bytes. Logging commands from master.");
            console.print_error(text);
            console.print_error("sending REPLCONF ACK 0");
            begin(client)?;
        }
    }
    loop {
        show(console, &client.receive_next()?)?;
    }
}

/// Sends acknowledgments until the stream starts.
fn begin(client: &mut Client) -> Result<(), ClientError> {
    client.set_read_timeout(Some(ACK_INTERVAL))?;
    loop {
        client.send(&["REPLCONF", "ACK", "0"])?;
        match client.receive_next() {
            Err(ClientError::TimedOut) => {}
            other => {
                other?;
                break;
            }
        }
    }
    client.set_read_timeout(None)
}

fn show(console: &mut Console, change: &Value) -> Result<(), Failure> {
    Ok(console.print(format::reply(change, Output::Csv, false, &Delimiters::default()))?)
}
