//! Imports slots from Valkey 9. All messages are subcommands of `CLUSTER SYNCSLOTS` on one connection:
//!
//! | Source | Target |
//! |---|---|
//! | `ESTABLISH SOURCE id NAME name SLOTSRANGE first last ...` | `+OK`, the only reply |
//! | `ACK`, the keys as commands, `SNAPSHOT-EOF` | `ACK` from now on; `REQUEST-PAUSE` |
//! | Later writes, `PAUSED` | `REQUEST-FAILOVER` |
//! | `FAILOVER-GRANTED` | Claims the slots on the cluster bus |
//!
//! Either side reports a failure by closing the connection.
//!
//! Source: behavior observed with Valkey 9.1.

use super::Channel;
use super::import::Import;
use crate::cluster::error::MigrationError;
use crate::cluster::shared::Shared;
use base::RunId;
use engine::pipeline::Worker;
use engine::{Request, Session};

/// Runs the import that `request`, an ESTABLISH, announces.
pub(super) fn import(
    shared: &Shared,
    worker: &mut Worker<'_>,
    session: Session,
    mut channel: Channel,
    request: Request<'_>,
) {
    let Some((name, source_and_ranges)) = parse_establish(request) else {
        return channel.refuse(&MigrationError::Syntax);
    };
    match Import::start(shared, worker, session, name, &source_and_ranges) {
        Ok(import) => import.run(|import| receive(import, &mut channel)),
        Err(why) => channel.refuse(&why),
    }
}

fn receive(import: &mut Import<'_, '_>, channel: &mut Channel) -> Result<(), MigrationError> {
    channel.reply("OK")?;
    // The source would take an earlier ACK for a part of the reply.
    import.apply_until(channel, "ack", None)?;
    import.apply_until(channel, "snapshot-eof", Some(acknowledge))?;
    import.end_snapshot()?;
    channel.signal(&["REQUEST-PAUSE"])?;
    import.apply_until(channel, "paused", Some(acknowledge))?;
    channel.signal(&["REQUEST-FAILOVER"])?;
    import.apply_until(channel, "failover-granted", Some(acknowledge))?;
    // The source closes the connection when it resumes writes.
    import.claim(|| if channel.is_closed() { Err(MigrationError::PauseEnded) } else { Ok(()) })
}

fn acknowledge(channel: &mut Channel) -> Result<(), MigrationError> {
    channel.signal(&["ACK"])
}

/// Returns the name of the migration, and the source's ID followed by the slot ranges. The options have no fixed order.
fn parse_establish(request: Request<'_>) -> Option<(RunId, Vec<String>)> {
    let text = |argument: &[u8]| String::from_utf8_lossy(argument).into_owned();
    let mut name = None;
    let mut source = None;
    let mut ranges = Vec::new();
    let mut arguments = request.arguments().into_iter().skip(3).peekable();
    while let Some(option) = arguments.next() {
        match option.to_ascii_lowercase().as_slice() {
            b"name" if name.is_none() => name = Some(RunId::parse(arguments.next()?)?),
            b"source" if source.is_none() => source = Some(text(arguments.next()?)),
            b"slotsrange" if ranges.is_empty() => {
                while let Some(slot) = arguments.next_if(|next| next.iter().all(u8::is_ascii_digit))
                {
                    ranges.push(text(slot));
                }
            }
            _ => return None,
        }
    }
    ranges.insert(0, source?);
    Some((name?, ranges))
}
