//! A pop from the first of several queues in different slots, such as BRPOP.
//!
//! The slots are tried one after the other, in the order of the keys, so at most one pop is in progress and nothing has to be
//! put back. If all queues are empty, a blocking command waits until a node [wakes](crate::connections::pollers) it for one
//! of them, and then tries only that one.

use super::encoding;
use super::key_list::KeyList;
use super::operation::{Operation, Round, Step};
use super::part::{Destination, LinkKind, Part, Reply, Route};
use crate::gates::Admission;
use base::{Millis, clock};
use spec::Flag;
use std::collections::BTreeSet;

pub(crate) struct FirstReady {
    attempts: Vec<Part>,
    /// The indexes of the attempts to make before the next wait.
    due: BTreeSet<usize>,
    /// The reply for empty queues, as the last attempt has returned it.
    null: Option<Reply>,
    /// The monotonic time at which the client receives the null reply, or `None` to wait forever.
    deadline: Option<Millis>,
}

impl FirstReady {
    pub(crate) fn new(case: &Admission<'_>) -> Option<FirstReady> {
        let keys = KeyList::of(case.command, case.request)?;
        let request = case.request;
        // An attempt with fewer keys would report a missing option as a wrong number of arguments.
        if !case.command.fits(request.len() + 1 - keys.positions().len()) {
            return None;
        }
        let mut route = encoding::route(case, Destination::Primary);
        let mut deadline = Some(Millis(0));
        if case.command.flags.has(Flag::Blocking) {
            route = Route { link: LinkKind::Poll, ..route.needing_forwarder() };
            let at = keys.count_at.map_or(request.len() - 1, |count_at| count_at - 1);
            deadline = deadline_after(request.argument(at));
        }
        let attempt = |(slot, indexes)| Part {
            route: Route { destination: Destination::Slot(slot), ..route.clone() },
            request: keys.encode(indexes),
        };
        let attempts: Vec<Part> = keys.runs().into_iter().map(attempt).collect();
        Some(FirstReady { due: (0..attempts.len()).collect(), attempts, null: None, deadline })
    }
}

/// Returns the end of a timeout in seconds. The first attempt reports an invalid one.
fn deadline_after(seconds: &[u8]) -> Option<Millis> {
    let seconds: f64 = std::str::from_utf8(seconds).ok()?.parse().ok()?;
    let timeout = std::time::Duration::try_from_secs_f64(seconds).ok()?;
    let timeout_ms = u64::try_from(timeout.as_micros().div_ceil(1_000)).ok()?;
    (timeout_ms > 0).then(|| Millis(clock::monotonic().0.saturating_add(timeout_ms)))
}

impl Operation for FirstReady {
    fn parts(&mut self, _round: &Round<'_>) -> Vec<Part> {
        self.due.pop_first().and_then(|at| self.attempts.get(at)).cloned().into_iter().collect()
    }

    fn combine(&mut self, _round: &Round<'_>, mut replies: Vec<Reply>) -> Step {
        match replies.pop() {
            Some(reply) if !reply.is_null() => return Step::Done(reply),
            reply => self.null = reply.or(self.null.take()),
        }
        if !self.due.is_empty() {
            Step::Again
        } else if self.deadline.is_some_and(|at| at <= clock::monotonic()) {
            self.null.take().map_or(Step::Disconnect, Step::Done)
        } else {
            Step::Poll(self.deadline)
        }
    }

    fn resume(&mut self, changed: Option<&[u16]>) {
        let has_changed = |part: &Part| match (changed, &part.route.destination) {
            (Some(slots), Destination::Slot(slot)) => slots.contains(slot),
            _ => true,
        };
        let attempts = self.attempts.iter().enumerate();
        self.due = attempts.filter(|(_, part)| has_changed(part)).map(|(at, _)| at).collect();
    }
}
