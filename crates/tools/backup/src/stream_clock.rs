//! Relates offsets of the replication stream to wall-clock time.
//!
//! The stream has no timestamps, and what arrives now may be old: after a reconnect, after a pause of this process, or when the
//! server writes faster than it is read. So the server is queried for its offset on a second connection. Once the stream is
//! received, or stored, up to that offset, so is every change that was made before the query.

use crate::pool;
use base::{HostPort, Millis, Offset, clock};
use client::{ConnectionConfig, info};
use std::collections::VecDeque;
use std::time::Duration;

/// How long the server may take to reply. The stream is not read meanwhile.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes that may be older than this when they arrive count as delayed.
const DELAY_MAX: Millis = Millis(2_000);
/// The number of marks that wait for the store. During a longer outage the newest one is replaced.
const MARKS_MAX: usize = 64;

/// A Unix time, and an offset that the server had not passed at that time.
type Mark = (Millis, Offset);

pub(crate) struct StreamClock {
    /// The server that sends the stream.
    server: Option<HostPort>,
    /// The mark that the stream has not reached yet.
    pending: Option<Mark>,
    /// The marks that the stream has reached and the store has not.
    received: VecDeque<Mark>,
    /// Every change before this Unix time has been received.
    received_until: Millis,
    /// Whether the stream may still contain changes from before the connection was made.
    is_catching_up: bool,
    /// The monotonic time since which the server, a replica, has been disconnected from its primary.
    link_down_since: Option<Millis>,
}

impl StreamClock {
    /// A clock for a log that is complete until the Unix time `until`.
    pub(crate) fn new(until: Millis) -> StreamClock {
        let received = VecDeque::new();
        StreamClock {
            server: None,
            pending: None,
            received,
            received_until: until,
            is_catching_up: true,
            link_down_since: None,
        }
    }

    /// Changes the server that sends the stream.
    pub(crate) fn set_server(&mut self, server: Option<HostPort>) {
        self.link_down_since = None;
        (self.server, self.pending, self.is_catching_up) = (server, None, true);
    }

    /// Queries the server, unless the stream has yet to reach the previous mark.
    pub(crate) fn query(&mut self, connector: &ConnectionConfig) {
        if self.pending.is_none() {
            let time = clock::unix();
            self.pending = self.server_offset(connector).map(|offset| (time, offset));
        }
    }

    /// Whether the server has been without its primary for so long that another server should be tried.
    pub(crate) fn is_server_stale(&self) -> bool {
        self.link_down_since.is_some_and(|since| clock::monotonic().since(since) > DELAY_MAX)
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// If bytes that arrive at the Unix time `now` are delayed, returns the time after which they were produced.
    pub(crate) fn late_since(&self, now: Millis) -> Option<Millis> {
        (self.is_catching_up || now.since(self.received_until) > DELAY_MAX)
            .then_some(self.received_until)
    }

    /// Records that the stream has been received up to `end`.
    pub(crate) fn receive(&mut self, end: Offset) {
        if let Some(mark) = self.pending.take_if(|(_, offset)| *offset <= end) {
            (self.received_until, self.is_catching_up) = (mark.0, false);
            self.received.truncate(MARKS_MAX - 1);
            // Without INFO the offset is unknown, and what has been received stands in for it.
            self.received.push_back((mark.0, if mark.1 == Offset(0) { end } else { mark.1 }));
        }
    }

    /// Records that the stream has been stored up to `end`. Returns the new recovery point, if there is one.
    pub(crate) fn store(&mut self, end: Offset) -> Option<Millis> {
        let passed =
            std::iter::from_fn(|| self.received.pop_front_if(|(_, offset)| *offset <= end));
        passed.last().map(|(time, _)| time)
    }

    fn server_offset(&mut self, connector: &ConnectionConfig) -> Option<Offset> {
        let request = ["INFO", "replication"];
        let reply = pool::call(connector, self.server.as_ref()?, &request, TIMEOUT).ok()?;
        let is_forbidden =
            |text: &str| text.starts_with("NOPERM") || text.starts_with("ERR unknown");
        if reply.as_error().is_some_and(|text| is_forbidden(&text)) {
            return Some(Offset(0));
        }
        let text = reply.as_text()?;
        // The offset of a replica that has lost its primary does not show the primary's changes.
        if info::field(&text, "master_link_status") == Some("down") {
            self.link_down_since.get_or_insert(clock::monotonic());
            return None;
        }
        self.link_down_since = None;
        info::field(&text, "master_repl_offset")?.parse().ok().map(Offset)
    }
}
