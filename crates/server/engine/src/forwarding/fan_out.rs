//! The rounds of a [fan-out](crate::connections::fan_out) on the client's node.

use super::operation::{Operation, Round, Step};
use super::part::{Destination, LinkKind, Needs, Part, Reply, Route, Shape, take_error};
use crate::budget::reply_later;
use crate::connections::fan_out::{Merged, Merger, slots_by_owner};
use cluster::{Owner, SlotSet};
use std::sync::Arc;

/// The number of times that a [`Merger`] can query the shards for one request.
const ROUNDS_MAX: usize = 8;

const TOO_MANY_ROUNDS: &str = "TRYAGAIN Cannot query all shards: their results keep changing";

pub(crate) struct FanOut {
    merger: Arc<dyn Merger>,
    /// The number of rounds that have ended.
    rounds: usize,
    /// Selects the replica of each shard, the same in every round. `None` if only primaries may reply.
    turn: Option<u64>,
    /// The current round may use replicas.
    uses_replicas: bool,
}

impl FanOut {
    pub(crate) fn new(merger: Arc<dyn Merger>, turn: Option<u64>) -> FanOut {
        FanOut { merger, rounds: 0, turn, uses_replicas: false }
    }
}

impl Operation for FanOut {
    fn parts(&mut self, round: &Round<'_>) -> Vec<Part> {
        let arguments = round.waiting.request.request().arguments();
        let arguments = self.merger.arguments(arguments.into_iter().map(<[u8]>::to_vec).collect());
        let turn = self.turn.filter(|_| !self.merger.needs_primaries());
        self.uses_replicas = turn.is_some();
        // The command reads keys that it does not name.
        let needs =
            Needs { restriction: !round.waiting.client.login.is_free(), ..Needs::default() };
        let part = |(_, slots): (Owner, SlotSet)| {
            let bitmap = slots.to_bytes();
            let mut prefix = vec![&b"CLIENT"[..], b"FANOUT", &bitmap];
            prefix.extend(turn.map(|_| &b"REPLICA"[..]));
            let mut request = resp::command(&prefix);
            resp::command_into(&mut request, &arguments);
            let slot = slots.iter().next().unwrap_or(0);
            let destination = turn
                .map_or(Destination::Shard(slot), |turn| Destination::ShardReader { slot, turn });
            let route = Route::new(destination, LinkKind::Private);
            Part { route: Route { shape: Shape::Prefixed, needs, ..route }, request }
        };
        slots_by_owner(&round.node.data().slots().routes()).into_iter().map(part).collect()
    }

    fn combine(&mut self, round: &Round<'_>, mut replies: Vec<Reply>) -> Step {
        // The error may be that of a replica, so only an attempt on the primaries decides the reply.
        if replies.iter().any(Reply::is_error) {
            self.turn = None;
            if self.uses_replicas {
                return Step::Again;
            }
        }
        if let Some(at) = replies.iter().position(Reply::is_transient) {
            return Step::Retry(replies.swap_remove(at));
        }
        self.rounds += 1;
        let may_repeat = self.rounds < ROUNDS_MAX;
        let mut errors = replies.iter().filter_map(Reply::error_text);
        if may_repeat
            && errors.any(|text| self.merger.recovers_from(&String::from_utf8_lossy(text)))
        {
            return Step::Again;
        }
        if let Some(error) = take_error(&mut replies) {
            return Step::Done(error);
        }
        let parts = replies.into_iter().map(|reply| reply.value()).collect();
        let mut merged = Merged::Done;
        let reply = reply_later(round.node, round.waiting, |budget, out| {
            merged = self.merger.merge(parts, round.waiting.request.request(), budget, out)?;
            Ok(())
        });
        match merged {
            Merged::Done => Step::Done(Reply(reply)),
            Merged::Again if may_repeat => Step::Again,
            Merged::Again => Step::Done(Reply::error(TOO_MANY_ROUNDS)),
        }
    }
}
