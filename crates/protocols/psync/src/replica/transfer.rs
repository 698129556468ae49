//! Receives a snapshot from the primary: the header line, then the payload.

use super::handshake::REFUSAL_MAX;
use super::{ACK_PERIOD, Action, Fault, FullSync, Phase, Replica, State, refused_transfer};
use crate::Level;
use crate::line::LineBuffer;
use crate::snapshot::Decoder;
use base::Millis;

impl Replica {
    /// Starts receiving the snapshot of `sync`, unless it should not replace the local data.
    pub(super) fn begin_full_sync(&mut self, now: Millis, sync: FullSync) -> Result<(), Fault> {
        let FullSync { replid, offset, peer } = sync;
        self.notice(format!("Full resync from master: {replid}:{offset}"));
        if self.holds_data
            && let Some(fault) = peer.and_then(|peer| self.reason_to_refuse(&peer, replid, offset))
        {
            if now.since(*self.refused_since.get_or_insert(now)) < REFUSAL_MAX {
                return Err(fault);
            }
            let text =
                "The primary has not changed; accepting its full sync and replacing the local data";
            self.actions.push_back(Action::Log(Level::Warning, text.to_owned()));
        }
        // The previous sync has worked, and the primary has received other data since, as in a passive region.
        if self.online_replid.take().is_some_and(|previous| previous != replid) {
            self.syncs = 0;
        }
        self.syncs = self.syncs.saturating_add(1);
        self.state = State::Transfer { sync, phase: Phase::Header(LineBuffer::default()) };
        Ok(())
    }

    pub(super) fn step_transfer(&mut self, now: Millis, input: &mut &[u8]) -> Result<(), Fault> {
        let State::Transfer { sync, phase } = &mut self.state else { return Ok(()) };
        let sync = *sync;
        let (total, read, ended) = match phase {
            Phase::Header(line) => {
                let line = line.take(input).map_err(|error| Fault::Protocol(error.to_string()))?;
                let Some(line) = line.filter(|line| !line.is_empty()) else { return Ok(()) };
                let decoder = Decoder::parse(&line).ok_or_else(|| refused_transfer(&line))?;
                let total = decoder.length();
                *phase = Phase::Payload { decoder, total, read: 0 };
                self.notice(match total {
                    Some(total) => {
                        format!("Full sync: receiving a snapshot of {total} bytes")
                    }
                    None => "Full sync: receiving a diskless snapshot of unknown size".to_owned(),
                });
                // The snapshot is loaded while it is being received.
                self.notice("Full sync: Loading DB in memory".to_owned());
                let FullSync { replid, offset, .. } = sync;
                self.actions.push_back(Action::StartSnapshot { replid, offset, length: total });
                (total, 0, total == Some(0))
            }
            Phase::Payload { decoder, total, read } => {
                let (bytes, ended) = decoder.take(input);
                *read += bytes.len() as u64;
                let progress = (*total, *read, ended);
                if !bytes.is_empty() {
                    self.actions.push_back(Action::SnapshotBytes(bytes));
                }
                progress
            }
        };
        if ended {
            self.actions.push_back(Action::EndSnapshot);
            let next_newline = now + ACK_PERIOD;
            let total = total.unwrap_or(read);
            self.state = State::Loading { sync, total, next_newline };
        }
        Ok(())
    }
}
