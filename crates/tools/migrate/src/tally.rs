//! Detects the writes of other clients on a primary of the destination, before the copy overwrites them.
//!
//! The primary counts all write commands, and the workers count their own. The difference is known only within bounds, because the
//! primary has run at least the writes that have a reply, and at most those that were sent.

use crate::connection::Connection;
use crate::deployment::Side;
use crate::effect;
use crate::error::{Error, Result};
use crate::servers::{Servers, Writes};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

/// The writes of one session to one primary.
pub(crate) struct Tally {
    side: Side,
    run_id: String,
    sent: AtomicI64,
    replied: AtomicI64,
    /// An upper bound of the primary's count without the writes of this session, unless another client has written.
    baseline: AtomicI64,
}

impl Tally {
    /// Starts to count for each primary of `destination`. `expected` is the result of the previous session, if that is known.
    pub(crate) fn start(destination: &mut Servers, expected: &Writes) -> Result<Vec<Arc<Tally>>> {
        let side = destination.side;
        let run_ids = destination.field("server", "run_id")?;
        let start = |(run_id, primary): (String, &mut Connection)| {
            let baseline = match expected.get(&run_id) {
                Some(writes) => writes.cast_signed(),
                None => count_writes(primary)?,
            };
            let tally = Tally::new(side, run_id, baseline);
            tally.require_no_other_writer(primary)?;
            Ok(Arc::new(tally))
        };
        run_ids.into_iter().zip(&mut destination.primaries).map(start).collect()
    }

    fn new(side: Side, run_id: String, baseline: i64) -> Tally {
        Tally { side, run_id, sent: 0.into(), replied: 0.into(), baseline: baseline.into() }
    }

    /// Counts a write. Call it before the write is sent.
    pub(crate) fn note_request(&self) {
        self.sent.fetch_add(1, SeqCst);
    }

    pub(crate) fn note_reply(&self) {
        self.replied.fetch_add(1, SeqCst);
    }

    /// Returns the run ID of the primary, and the most writes that it can have counted without another client.
    pub(crate) fn expected(&self) -> (String, u64) {
        let writes = self.baseline.load(SeqCst) + self.sent.load(SeqCst);
        (self.run_id.clone(), writes.max(0).unsigned_abs())
    }

    /// Fails if another client has certainly written to `primary`. The check is exact if no write is in flight.
    pub(crate) fn require_no_other_writer(&self, primary: &mut Connection) -> Result<()> {
        if !self.has_other_writes(|| count_writes(primary))? {
            return Ok(());
        }
        Err(Error::Fatal(format!(
            "another client has written to {}, and the copy would overwrite those writes. Stop that client, and save what it has \
             written. To overwrite the {}, use --replace",
            primary.address, self.side
        )))
    }

    fn has_other_writes(&self, count: impl FnOnce() -> Result<i64>) -> Result<bool> {
        // The bounds hold only in this order of the loads.
        let baseline = self.baseline.load(SeqCst);
        let replied = self.replied.load(SeqCst);
        let writes = count()?;
        let sent = self.sent.load(SeqCst);
        // Rejected commands and `CONFIG RESETSTAT` lower the count, and would otherwise hide as many writes.
        self.baseline.fetch_min(writes - replied, SeqCst);
        Ok(writes - sent > baseline)
    }
}

fn count_writes(primary: &mut Connection) -> Result<i64> {
    let writes = primary.calls()?.into_iter().filter(|(name, _)| effect::is_client_write(name));
    Ok(writes.map(|(_, calls)| calls.cast_signed()).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_beyond_those_in_flight_are_foreign() {
        let tally = Tally::new(Side::Target, String::new(), 100);
        let is_foreign = |writes| tally.has_other_writes(|| Ok(writes)).unwrap();
        (0..3).for_each(|_| tally.note_request());
        tally.note_reply();
        assert_eq!([101, 103, 104].map(is_foreign), [false, false, true]);
        (0..2).for_each(|_| tally.note_reply());
        assert_eq!(tally.expected().1, 103);
        // The statistics are reset.
        assert_eq!([0, 0, 1].map(is_foreign), [false, false, true]);
    }
}
