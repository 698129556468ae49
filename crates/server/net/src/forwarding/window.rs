//! The calls of one client that are in progress, and the order of their replies.
//!
//! A window fills until a limit, and starts again when all its calls have a reply. The replies to the calls of one iteration are
//! delivered together, so that they cost one write. The replies of commands that ran on this node meanwhile, and pushes, wait
//! at their position.

use super::redirection::Redirection;
use base::{Millis, Offset};
use engine::Node;
use engine::budget::Uncounted;
use engine::forwarding::{Destination, Reply, Route, WrittenSlots};
use engine::role::failover;
use std::ops::Range;

/// The limits at which a client waits for its calls.
const CALLS_MAX: usize = 512;
const BYTES_MAX: usize = 1 << 20;
/// The number of calls that a client may have in progress while the size of its replies is unknown.
const CALLS_FIRST: usize = 16;
/// The capacity of a buffer that is retained for the next calls. Larger replies do not cause evictions.
pub(super) const RETAINED_BYTES_MAX: usize = 64 << 10;
/// Redirections per call that are followed without a delay.
const HOPS_MAX: usize = 16;
/// The shortest and the longest delay before a retry.
const RETRY_DELAY_MIN: u64 = 10;
const RETRY_DELAY_MAX: u64 = 100;
/// The longest that a reply waits for its write to be replicated to this node.
const REPLICATION_TIMEOUT: Millis = Millis(100);

/// Returns the delay before the next attempt, after attempts have failed for `elapsed`.
pub(super) fn retry_delay(elapsed: Millis) -> Millis {
    Millis((RETRY_DELAY_MIN + elapsed.0 / 16).min(RETRY_DELAY_MAX))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallState {
    Sent,
    /// The call has not run, and is sent again.
    Refused,
    /// The call has a reply, but has not run.
    Failed,
    /// The call has a reply, and may have run.
    Done,
}

/// A request to one node.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) route: Route,
    pub(super) state: CallState,
    pub(super) redirection: Option<Box<Redirection>>,
    /// The number of links that have failed after the call was sent.
    pub(super) losses: u8,
    request: Range<usize>,
    reply: Range<usize>,
    /// The length of the local output that precedes the reply.
    local_len: usize,
    /// The index of the first call of the same iteration.
    group: usize,
}

impl Call {
    /// Returns the slot that the call was planned for.
    pub(super) fn slot(&self) -> u16 {
        match self.route.destination {
            Destination::Slot(slot)
            | Destination::Shard(slot)
            | Destination::ShardReader { slot, .. } => slot,
            Destination::Primary | Destination::Node(_) => 0,
        }
    }

    /// Returns whether the call only brings a link up to date, so that the client does not receive its reply.
    fn is_internal(&self) -> bool {
        matches!(self.route.destination, Destination::Node(_))
    }
}

#[derive(Debug, Default)]
pub(super) struct Window {
    /// Distinguishes the replies for these calls from those for earlier ones that were abandoned.
    pub(super) serial: u64,
    pub(super) calls: Vec<Call>,
    /// The limit for `calls`, as derived from the size of the previous replies.
    calls_max: Option<usize>,
    /// The calls are the parts of a job, which receives their replies.
    pub(super) is_for_job: bool,
    pub(super) requests: Vec<u8>,
    replies: Vec<u8>,
    /// Output of this node that follows a call, or the reply of a job.
    pub(super) local: Vec<u8>,
    /// The number of calls, and the length of `local`, that have been delivered.
    delivered: (usize, usize),
    /// The number of leading calls that have a reply.
    ready: usize,
    /// The number of sent calls, plus that of the write positions that links have yet to report.
    pub(super) in_flight: usize,
    pub(super) refused: usize,
    pub(super) written: WrittenSlots,
    /// A call has been sent to this node. The later ones for its slots must follow on the same link.
    pub(super) has_own_call: bool,
    /// The first call after which the connection is closed.
    fatal: Option<usize>,
    /// The iteration in which the last call was added.
    iteration: u64,
    hops: usize,
    /// The time of the first refusal.
    pub(super) failing_since: Option<Millis>,
    /// The time at which refused calls are sent again.
    pub(super) retry_at: Millis,
    /// The offset of the last write on the primary, and the time until which this replica waits for it.
    replication: (Offset, Millis),
    uncounted: Option<Uncounted>,
}

impl Window {
    /// Returns whether no call is in progress.
    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        self.calls.is_empty()
    }

    /// Returns whether the client waits for the reply to a pipelined call.
    #[inline]
    pub(super) fn has_undelivered(&self) -> bool {
        self.delivered.0 < self.calls.len() && !self.is_for_job
    }

    /// Returns whether all calls have their final reply.
    pub(super) fn is_settled(&self) -> bool {
        self.in_flight == 0 && self.refused == 0
    }

    fn is_for_primary(&self) -> bool {
        self.calls.first().is_some_and(|call| call.route.destination == Destination::Primary)
    }

    /// Returns whether another request may start in `iteration`. A primary's replies are delivered all at once.
    #[inline]
    pub(super) fn has_capacity(&self, iteration: u64) -> bool {
        // A new request would overtake a refused call, and must not run after a call that closes the connection.
        self.calls.len() < self.calls_max.unwrap_or(CALLS_FIRST)
            && self.requests.len() + self.replies.len() + self.local.len() < BYTES_MAX
            && self.refused == 0
            && self.fatal.is_none()
            && (self.iteration == iteration || !self.is_for_primary())
    }

    /// Adds a call whose request is the end of `requests`, from `start`. Returns its index. The caller sends it.
    #[inline]
    pub(super) fn add(&mut self, route: Route, start: usize, iteration: u64) -> usize {
        let index = self.calls.len();
        let last = self.calls.last().filter(|_| self.iteration == iteration);
        self.calls.push(Call {
            route,
            state: CallState::Sent,
            redirection: None,
            losses: 0,
            request: start..self.requests.len(),
            reply: 0..0,
            local_len: self.local.len(),
            group: last.map_or(index, |last| last.group),
        });
        self.iteration = iteration;
        self.in_flight += 1;
        index
    }

    pub(super) fn request(&self, call: &Call) -> &[u8] {
        &self.requests[call.request.clone()]
    }

    /// Records the reply to a sent call.
    #[inline]
    pub(super) fn complete(&mut self, index: usize, state: CallState, reply: &[u8]) {
        let call = &mut self.calls[index];
        let start = self.replies.len();
        let is_internal = call.is_internal() && !self.is_for_job;
        let is_dropped = is_internal && !reply.starts_with(b"-");
        self.replies.extend_from_slice(if is_dropped { &[] } else { reply });
        (call.state, call.reply) = (state, start..self.replies.len());
        self.in_flight -= 1;
        if is_internal && !call.reply.is_empty() {
            // The client must not believe that it receives the messages or invalidations of that node.
            self.close_after(index);
        }
    }

    /// Completes a sent call with an error of this node. The client is disconnected instead if it writes to the primary,
    /// or if the call may have run: client libraries handle that like the crash of a single server.
    pub(super) fn fail(&mut self, index: usize, state: CallState, error: &Reply) {
        if (self.is_for_primary() || state == CallState::Done) && !self.is_for_job {
            self.complete(index, state, &[]);
            self.close_after(index);
        } else {
            self.complete(index, state, &error.0);
        }
    }

    fn close_after(&mut self, index: usize) {
        self.fatal = Some(self.fatal.map_or(index, |other| other.min(index)));
    }

    /// Schedules a sent call that has not run for another attempt, or fails it with `error` after `timeout`.
    pub(super) fn refuse(
        &mut self,
        index: usize,
        to: Redirection,
        error: &Reply,
        now: Millis,
        timeout: Millis,
    ) {
        let elapsed = now.since(*self.failing_since.get_or_insert(now));
        if elapsed >= timeout {
            return self.fail(index, CallState::Failed, error);
        }
        self.hops += 1;
        // Without a new address the node needs time to recover, and many hops mean that nodes redirect to each other.
        if to.address.is_none() || self.hops > HOPS_MAX * self.calls.len() {
            self.retry_at = now + retry_delay(elapsed);
        }
        self.in_flight -= 1;
        self.refused += 1;
        let call = &mut self.calls[index];
        (call.state, call.redirection) = (CallState::Refused, Some(Box::new(to)));
    }

    /// Makes a refused call count as sent.
    pub(super) fn resume(&mut self, index: usize) {
        self.calls[index].state = CallState::Sent;
        self.refused -= 1;
        self.in_flight += 1;
    }

    /// Keeps large replies from causing evictions, before one of `more_bytes` is added.
    #[inline]
    pub(super) fn exempt(&mut self, node: &Node, more_bytes: usize) {
        let bytes = self.replies.len() + more_bytes;
        if bytes > RETAINED_BYTES_MAX {
            // The buffer grows by doubling, and the replies are copied once more.
            self.uncounted.get_or_insert_with(|| Uncounted::new(node, 0)).raise(4 * bytes);
        }
    }

    /// Returns the size of the replies so far.
    pub(super) fn reply_bytes(&self) -> usize {
        self.replies.len()
    }

    /// Records that the calls have written up to `offset` on the primary.
    pub(super) fn note_primary_offset(&mut self, node: &Node, offset: Offset, now: Millis) {
        let deadline = now + failover::scaled(node, REPLICATION_TIMEOUT);
        self.replication = (self.replication.0.max(offset), deadline);
    }

    /// Returns whether the replies wait, so that the next read can run on this node, on any connection of a pool.
    pub(super) fn awaits_replication(&self, node: &Node, now: Millis) -> bool {
        let (offset, deadline) = self.replication;
        now < deadline && node.role().log().end() < offset && node.role().is_replica()
    }

    /// Appends the output that is due to `out`. Returns whether the connection must then be closed.
    pub(super) fn deliver(&mut self, out: &mut Vec<u8>) -> bool {
        if self.is_for_primary() && self.in_flight > 0 {
            return false;
        }
        let has_reply = |call: &Call| matches!(call.state, CallState::Failed | CallState::Done);
        self.ready += self.calls[self.ready..].iter().take_while(|call| has_reply(call)).count();
        // Delivery ends with the fatal call, if all before it have a reply. Otherwise it stops before the first group
        // that is incomplete, so that the replies of one iteration go out in one write.
        let fatal = self.fatal.filter(|index| *index < self.ready);
        let next = self.calls.get(self.ready);
        let end =
            fatal.map_or_else(|| next.map_or(self.ready, |call| call.group), |index| index + 1);
        let (start, mut local_len) = self.delivered;
        for call in self.calls.get(start..end).unwrap_or_default() {
            if call.local_len > local_len {
                out.extend_from_slice(&self.local[local_len..call.local_len]);
                local_len = call.local_len;
            }
            out.extend_from_slice(&self.replies[call.reply.clone()]);
        }
        if fatal.is_some() {
            self.local.clear();
            self.reset();
            return true;
        }
        if next.is_none() {
            out.extend_from_slice(&self.local[std::mem::take(&mut local_len)..]);
            self.local.clear();
        }
        self.delivered = (start.max(end), local_len);
        false
    }

    /// Returns the replies to the parts of a job, which must be settled.
    pub(super) fn take_replies(&mut self) -> Vec<Reply> {
        let replies = self
            .calls
            .iter()
            .map(|call| Reply(self.replies[call.reply.clone()].to_vec()))
            .collect();
        self.reset();
        replies
    }

    /// Forgets all calls, and ignores the replies that are still to come. The local output is retained.
    pub(super) fn reset(&mut self) {
        // A reply cannot be refused once its request is sent. So the window grows with its use, and shrinks for large replies.
        let grown =
            self.calls_max.unwrap_or(0).max(4 * self.calls.len()).clamp(CALLS_FIRST, CALLS_MAX);
        let fitting = BYTES_MAX * self.calls.len() / self.replies.len().max(1);
        let calls_max = Some(fitting.clamp(1, grown));
        let Window { mut calls, mut requests, mut replies, mut local, .. } = std::mem::take(self);
        calls.clear();
        calls.shrink_to(CALLS_MAX);
        requests.clear();
        replies.clear();
        for buffer in [&mut requests, &mut replies, &mut local] {
            buffer.shrink_to(RETAINED_BYTES_MAX);
        }
        *self = Window { calls, calls_max, requests, replies, local, ..Window::default() };
    }

    /// Returns the memory of the buffers, in bytes.
    pub(super) fn memory(&self) -> usize {
        let buffers = self.requests.capacity() + self.replies.capacity() + self.local.capacity();
        buffers + self.calls.capacity() * size_of::<Call>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::forwarding::LinkKind;

    fn add(window: &mut Window, destination: Destination, iteration: u64) -> usize {
        window.add(Route::new(destination, LinkKind::Shared), 0, iteration)
    }

    fn delivered(window: &mut Window) -> (String, bool) {
        let mut out = Vec::new();
        let closes = window.deliver(&mut out);
        (String::from_utf8_lossy(&out).into_owned(), closes)
    }

    #[test]
    fn replies_leave_in_order_and_by_iteration() {
        let mut window = Window::default();
        let first = add(&mut window, Destination::Slot(1), 1);
        window.local.extend_from_slice(b"b");
        let second = add(&mut window, Destination::Slot(2), 1);
        let third = add(&mut window, Destination::Slot(1), 2);
        window.local.extend_from_slice(b"e");
        window.complete(first, CallState::Done, b"a");
        assert_eq!(delivered(&mut window).0, "");
        window.complete(second, CallState::Done, b"c");
        assert_eq!(delivered(&mut window).0, "abc");
        window.complete(third, CallState::Done, b"d");
        assert_eq!(delivered(&mut window).0, "de");
        assert!(window.is_settled() && !window.has_undelivered());
    }

    #[test]
    fn the_window_grows_for_small_replies_and_shrinks_for_large_ones() {
        let mut window = Window::default();
        let mut fill = |reply: &[u8]| {
            while window.has_capacity(1) {
                add(&mut window, Destination::Slot(1), 1);
            }
            let count = window.calls.len();
            (0..count).for_each(|call| window.complete(call, CallState::Done, reply));
            window.reset();
            count
        };
        let large = vec![0; BYTES_MAX / 2];
        let counts = [&large[..], &large, b"a", b"a", b"a", b"a", b"a"].map(&mut fill);
        assert_eq!(counts, [CALLS_FIRST, 2, 2, CALLS_FIRST, 64, 256, CALLS_MAX]);
    }

    #[test]
    fn a_failed_setup_replaces_the_reply_and_closes_the_connection() {
        let mut window = Window::default();
        let address = Box::new(base::HostPort::new("a", 1));
        let call = add(&mut window, Destination::Node(address), 1);
        window.local.extend_from_slice(b"+OK\r\n");
        window.fail(call, CallState::Failed, &Reply::error("ERR no"));
        assert_eq!(delivered(&mut window), ("-ERR no\r\n".to_owned(), true));
    }

    #[test]
    fn a_failure_on_the_primary_closes_the_connection_after_the_earlier_replies() {
        let mut window = Window::default();
        let calls = [1, 1, 1].map(|iteration| add(&mut window, Destination::Primary, iteration));
        window.complete(calls[0], CallState::Done, b"a");
        window.fail(calls[1], CallState::Done, &Reply::unsupported());
        window.fail(calls[2], CallState::Failed, &Reply::unsupported());
        assert_eq!(delivered(&mut window), ("a".to_owned(), true));
    }
}
