//! The replication history of a node, and the decision between a partial and a full resync.
//!
//! A replication ID identifies a history, and `(id, offset)` identifies its first `offset` bytes. A promoted replica
//! generates a new ID and retains the previous one as its secondary ID, valid up to the offset of the promotion. The
//! other replicas of the old primary can then resync partially:
//!
//! ```text
//! id A:  0 ......................... 500 | A may continue on another node
//! id B:                              500 ............ 900        replid B, replid2 A up to 500
//! ```
//!
//! Offsets in this crate count bytes, whereas PSYNC sends the 1-based number of the *next* byte. A replica that has 500
//! bytes requests 501. The INFO fields `second_repl_offset` (501 above) and `repl_backlog_first_byte_offset` are also
//! 1-based.
//!
//! Source: Redis documentation, "Replication"; behavior observed with Redis 7.0.15.

use crate::encode::integer;
use base::{Offset, RunId};

/// The range of the replication stream that the backlog retains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The number of stream bytes before the first retained byte.
    pub first: Offset,
    /// The end of the stream.
    pub end: Offset,
}

/// The replication IDs of a node's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History {
    /// The ID of the history that this node writes or replicates.
    pub replid: RunId,
    /// The ID that the node had before its promotion, or all zeros if there is none.
    pub replid2: RunId,
    /// The number of bytes that the history of `replid2` shares with the current history.
    pub second_offset: Option<Offset>,
    /// Whether `replid` was generated when data was loaded from a file at startup, rather than at a promotion.
    pub is_reloaded: bool,
}

/// The PSYNC request of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// `PSYNC ? -1`: the replica has no replication history to resume.
    Anything,
    /// The replica has the bytes of `replid` before `from`.
    Continue {
        /// The replica's replication ID.
        replid: RunId,
        /// The offset of the first byte that the replica needs.
        from: Offset,
    },
}

/// The kind of resync that a replica receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// A partial resync: the stream starting at `from`, under the ID `replid`.
    Continue {
        /// The primary's current ID, which may be newer than the requested one.
        replid: RunId,
        /// The first byte to be sent.
        from: Offset,
    },
    /// A snapshot, then the stream.
    FullResync(FullReason),
}

/// The reason why a replica needs a full resync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FullReason {
    /// The replica requested a full resync.
    #[error("the replica has no replication history")]
    Requested,
    /// The replica's history is unknown, or continued past the point where this node's history branched off.
    #[error("the replica has a different replication history")]
    UnknownHistory,
    /// The replica has different bytes for the same ID and offset.
    #[error("the replica has different data for the same replication ID and offset")]
    Diverged,
    /// The requested offset is no longer in the backlog, or is beyond its end.
    #[error("the requested offset is not in the backlog")]
    OutOfBacklog,
}

impl History {
    /// Creates the history of a node that has no data, or has loaded a complete dataset from a full sync or a file.
    pub const fn new(replid: RunId) -> History {
        History { replid, replid2: RunId::zero(), second_offset: None, is_reloaded: false }
    }

    /// Ends the current history at `at` and starts the history `replid`. Until something is written to the new history,
    /// a replica requests a partial resync with the old ID ([`History::resumable`]).
    pub fn shift(&mut self, at: Offset, replid: RunId) {
        *self =
            History { replid, replid2: self.replid, second_offset: Some(at), is_reloaded: false };
    }

    /// Like [`History::shift`], but for a startup with data from a file, which may be missing writes after `at`.
    pub fn reload(&mut self, at: Offset, replid: RunId) {
        self.shift(at, replid);
        self.is_reloaded = true;
    }

    /// Records that the primary continues this node's data from `end` under the ID `replid`.
    pub fn continue_as(&mut self, end: Offset, replid: RunId) {
        if self.replid == replid {
            return;
        }
        // Discard a history that this node started but never wrote to.
        *self = History::new(self.resumable(end));
        if self.replid != replid {
            self.shift(end, replid);
        }
    }

    /// Returns the ID under which a primary may recognize this node's data up to `end`. A history that started exactly
    /// at `end` adds nothing to the previous one, so the previous ID is used.
    pub fn resumable(&self, end: Offset) -> RunId {
        if self.second_offset == Some(end) { self.replid2 } else { self.replid }
    }

    /// Returns `second_repl_offset` for INFO: the 1-based number of the first byte that is not shared with `replid2`,
    /// or -1 if there is no secondary ID.
    pub fn second_repl_offset(&self) -> i64 {
        self.second_offset
            .map_or(-1, |at| i64::try_from(at.0).unwrap_or(i64::MAX).saturating_add(1))
    }

    /// Decides whether a replica can resync partially instead of receiving a snapshot. O(1).
    ///
    /// `window` is the range in the backlog, or `None` if there is no backlog.
    pub fn decide(&self, request: Request, window: Option<Window>) -> Decision {
        let Request::Continue { replid, from } = request else {
            return Decision::FullResync(FullReason::Requested);
        };
        // The secondary ID is valid only up to the branch point. A replica beyond it has writes that this node never
        // received.
        let shared = self.second_offset.is_some_and(|at| from <= at) && replid == self.replid2;
        if replid != self.replid && !shared {
            return Decision::FullResync(FullReason::UnknownHistory);
        }
        match window {
            Some(window) if window.first <= from && from <= window.end => {
                Decision::Continue { replid: self.replid, from }
            }
            _ => Decision::FullResync(FullReason::OutOfBacklog),
        }
    }
}

impl Request {
    /// Parses the arguments of PSYNC. A malformed ID is treated as an unknown ID, and an offset below 1 matches no
    /// byte.
    ///
    /// Returns `None` if the offset is not an integer.
    pub fn parse(replid: &[u8], offset: &[u8]) -> Option<Request> {
        let number = integer(offset)?;
        let from = u64::try_from(number).ok().and_then(|number| number.checked_sub(1)).map(Offset);
        Some(match (RunId::parse(&replid.to_ascii_lowercase()), from) {
            (Some(replid), Some(from)) => Request::Continue { replid, from },
            (None, _) if replid == b"?" => Request::Anything,
            // A partial resync request with an ID or offset that can never match.
            (replid, _) => Request::Continue {
                replid: replid.unwrap_or(RunId::zero()),
                from: Offset(u64::MAX),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(digit: u8) -> RunId {
        RunId::parse(&[digit; 40]).unwrap()
    }

    #[test]
    fn decides_as_redis_does() {
        let mut history = History::new(id(b'a'));
        history.shift(Offset(500), id(b'b'));
        assert_eq!(history.second_repl_offset(), 501);
        let window = Some(Window { first: Offset(400), end: Offset(900) });
        let go = |from| Decision::Continue { replid: id(b'b'), from: Offset(from) };
        let full = Decision::FullResync;
        // Offsets are as on the wire: one more than the number of bytes that the replica has.
        let rows: &[(u8, &str, Option<Window>, Decision)] = &[
            (b'b', "401", window, go(400)),
            (b'b', "400", window, full(FullReason::OutOfBacklog)),
            (b'b', "901", window, go(900)),
            (b'b', "902", window, full(FullReason::OutOfBacklog)),
            (b'b', "901", None, full(FullReason::OutOfBacklog)),
            (b'a', "501", window, go(500)),
            (b'a', "502", window, full(FullReason::UnknownHistory)),
            (b'a', "399", window, full(FullReason::OutOfBacklog)),
            (b'c', "501", window, full(FullReason::UnknownHistory)),
            (b'0', "1", window, full(FullReason::UnknownHistory)),
            (b'b', "0", window, full(FullReason::OutOfBacklog)),
            (b'b', "-5", window, full(FullReason::OutOfBacklog)),
            (b'b', "9223372036854775807", window, full(FullReason::OutOfBacklog)),
        ];
        for (digit, number, window, expected) in rows {
            let request = Request::parse(&[*digit; 40], number.as_bytes()).unwrap();
            assert_eq!(history.decide(request, *window), *expected, "{digit} {number}");
        }
    }

    #[test]
    fn reads_requests() {
        assert_eq!(Request::parse(b"?", b"-1"), Some(Request::Anything));
        assert_eq!(Request::parse(b"?", b"x"), None);
        assert_eq!(Request::parse(&[b'a'; 40], b""), None);
        let upper = Request::parse(&[b'A'; 40], b"1");
        assert_eq!(upper, Some(Request::Continue { replid: id(b'a'), from: Offset(0) }));
        let history = History::new(id(b'a'));
        let window = Some(Window { first: Offset(0), end: Offset(0) });
        for replid in [&b""[..], b"short", &[b'z'; 40], &[b'a'; 41]] {
            let request = Request::parse(replid, b"1").unwrap();
            let decision = history.decide(request, window);
            assert_eq!(decision, Decision::FullResync(FullReason::UnknownHistory));
        }
    }

    #[test]
    fn a_new_history_has_no_second_id() {
        let history = History::new(id(b'a'));
        assert_eq!(history.second_repl_offset(), -1);
        let request = Request::Continue { replid: RunId::zero(), from: Offset(0) };
        let window = Some(Window { first: Offset(0), end: Offset(0) });
        let decision = history.decide(request, window);
        assert_eq!(decision, Decision::FullResync(FullReason::UnknownHistory));
    }

    #[test]
    fn empty_history_resumes_with_the_previous_id() {
        let mut history = History::new(id(b'a'));
        assert_eq!(history.resumable(Offset(5)), id(b'a'));
        history.shift(Offset(5), id(b'b'));
        assert_eq!(history.resumable(Offset(5)), id(b'a'));
        assert_eq!(history.resumable(Offset(6)), id(b'b'));
    }

    #[test]
    fn partial_resync_adopts_the_id_of_the_primary() {
        let promoted = |at| {
            let mut history = History::new(id(b'a'));
            history.shift(Offset(at), id(b'b'));
            history
        };
        // Columns: the history up to offset 9, the primary's ID, and the expected secondary ID.
        for (mut history, name, before) in [
            (History::new(id(b'a')), b'a', None),
            (History::new(id(b'a')), b'c', Some(b'a')),
            (promoted(5), b'c', Some(b'b')),
            // Nothing has been written since the promotion.
            (promoted(9), b'a', None),
            (promoted(9), b'c', Some(b'a')),
        ] {
            history.continue_as(Offset(9), id(name));
            assert_eq!(history.replid, id(name));
            assert_eq!(history.second_offset, before.map(|_| Offset(9)));
            assert_eq!(history.replid2, before.map_or(RunId::zero(), id));
        }
    }
}
