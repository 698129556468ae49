//! A primary and one of its replicas: their replication history, and waiting until the replica has caught up.

use super::session::Session;
use crate::doctor::checks::{Outcome, Problem};
use base::{HostPort, clock};
use client::{ConnectionConfig, bytes, info};
use std::thread;
use std::time::Duration;

/// The time that a replica gets to reach an offset of its primary.
const CATCH_UP_MAX_MS: u64 = 5_000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The time between two observations that must agree before a difference is reported.
pub(super) const CONFIRM_PAUSE: Duration = Duration::from_millis(200);

/// The position of a server in its replication history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    replid: String,
    offset: i64,
    is_link_down: bool,
}

impl Position {
    pub(super) fn of(session: &mut Session) -> Result<Position, String> {
        let text = session.text(&["INFO", "replication"])?;
        let field = |name| info::field(&text, name).unwrap_or_default();
        let offset = info::number(&text, "master_repl_offset");
        let offset = offset.ok_or_else(|| format!("{} reports no offset", session.at))?;
        let is_link_down = field("master_link_status") == "down" || field("standby_link_up") == "0";
        Ok(Position { replid: field("master_replid").to_owned(), offset, is_link_down })
    }
}

/// The progress of a replica toward the offset that its primary had at the start.
enum Progress {
    Reached,
    /// The replica is still this number of bytes behind.
    Behind {
        lag_bytes: u64,
        has_advanced: bool,
    },
}

pub(super) struct Pair {
    pub(super) primary: Session,
    pub(super) replica: Session,
    /// Whether the replica is the standby primary of a passive region.
    pub(super) is_cross_region: bool,
}

impl Pair {
    pub(super) fn open(
        connector: &ConnectionConfig,
        primary: &HostPort,
        replica: &HostPort,
        is_cross_region: bool,
    ) -> Result<Pair, String> {
        let primary = Session::open(connector, primary)?;
        let replica = Session::open(connector, replica)?;
        Ok(Pair { primary, replica, is_cross_region })
    }

    /// Checks that the replica has the primary's history, and applies its stream.
    pub(super) fn history(&mut self) -> Outcome {
        self.try_history().unwrap_or_else(Outcome::Skipped)
    }

    fn try_history(&mut self) -> Result<Outcome, String> {
        // During a failover, the IDs differ until the replica has noticed that its link is closed.
        if self.divergence()?.is_some() {
            thread::sleep(CONFIRM_PAUSE * 5);
            if let Some(evidence) = self.divergence()? {
                return Ok(Outcome::Failed(Problem::Diverged(evidence)));
            }
        }
        Ok(match self.advance()? {
            Progress::Reached => Outcome::Passed("same replication ID, in sync".to_owned()),
            Progress::Behind { lag_bytes, has_advanced: true } => {
                Outcome::Passed(format!("same replication ID, {} behind", bytes(lag_bytes)))
            }
            Progress::Behind { lag_bytes, has_advanced: false } => {
                Outcome::Failed(Problem::Stalled(format!(
                    "it is {} behind, and its offset has not changed for {} s",
                    bytes(lag_bytes),
                    CATCH_UP_MAX_MS / 1000
                )))
            }
        })
    }

    /// Describes how the histories contradict each other, if they do.
    fn divergence(&mut self) -> Result<Option<String>, String> {
        // The replica is read first, so that it cannot legitimately be ahead.
        let replica = self.linked_replica()?;
        let primary = Position::of(&mut self.primary)?;
        let differs = replica.replid != primary.replid || replica.offset > primary.offset;
        Ok(differs.then(|| {
            format!(
                "the replica is at offset {} of {}, and the primary at offset {} of {}",
                replica.offset, replica.replid, primary.offset, primary.replid
            )
        }))
    }

    fn linked_replica(&mut self) -> Result<Position, String> {
        let position = Position::of(&mut self.replica)?;
        if position.is_link_down { Err("the link is down".to_owned()) } else { Ok(position) }
    }

    /// Waits until the replica has applied every write that the primary has executed so far.
    pub(super) fn catch_up(&mut self) -> Result<(), String> {
        match self.advance()? {
            Progress::Reached => Ok(()),
            Progress::Behind { .. } => {
                Err(format!("the replica lags by more than {} s", CATCH_UP_MAX_MS / 1000))
            }
        }
    }

    fn advance(&mut self) -> Result<Progress, String> {
        let target = Position::of(&mut self.primary)?;
        let started = clock::monotonic();
        let mut first_offset = None;
        loop {
            let Position { replid, offset, .. } = self.linked_replica()?;
            if replid != target.replid {
                return Err("the replication ID changed during the check".to_owned());
            }
            if offset >= target.offset {
                return Ok(Progress::Reached);
            }
            let has_advanced = offset > *first_offset.get_or_insert(offset);
            if clock::monotonic().since(started).0 > CATCH_UP_MAX_MS {
                let lag_bytes = target.offset.abs_diff(offset);
                return Ok(Progress::Behind { lag_bytes, has_advanced });
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}
