//! A command of an endpoint client that runs on several nodes, whose replies are merged.
//!
//! A shard that reports a transient error is queried again, for the slots that no reply has covered yet. A write is preceded by
//! a round that checks that all nodes can be reached, because it cannot be undone on the others.

use super::join;
use super::operation::{Operation, Round, Step};
use super::part::{Destination, LinkKind, PROBE, Part, Reply, Route, Shape};
use crate::budget::reply_later;
use crate::connections::fan_out::slots_by_owner;
use crate::node::Node;
use cluster::{Member, SlotSet};
use resp::Value;
use spec::ReplyJoin;

/// The nodes that run a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The primary of this node's shard, or another one if that has no slots.
    AnyPrimary,
    /// The owners of all slots. Each is restricted to the slots that it must cover, with CLIENT FANOUT.
    AllSlots,
    /// All primaries, including those without slots.
    AllPrimaries,
    /// All nodes that are running.
    RunningNodes,
    /// Like `RunningNodes`, without this node. A node that returns an error or is slow to reply is skipped.
    OtherNodes,
    /// All nodes.
    AllNodes,
}

/// Produces the client's reply from those of the nodes.
pub(crate) type Merge = Box<dyn FnMut(Vec<Reply>) -> Value + Send>;

pub(crate) struct Gather {
    reach: Reach,
    request: Vec<u8>,
    writes: bool,
    /// This round only checks the links.
    is_probing: bool,
    /// The merge receives errors too, and nothing is retried.
    merges_errors: bool,
    merge: Merge,
    /// The slots whose owner has yet to reply.
    pending: Box<SlotSet>,
    /// The nodes that have yet to be queried, in addition to those owners.
    nodes: Vec<Member>,
    /// The slots of each part of this round. They are empty for one of `nodes`.
    sent: Vec<SlotSet>,
    replies: Vec<Reply>,
}

impl Gather {
    /// Plans to send the encoded `request`, which only reads. `merge` also receives errors.
    pub(crate) fn new(node: &Node, reach: Reach, request: Vec<u8>, merge: Merge) -> Gather {
        let routes = node.data().slots().routes();
        let mut nodes = node.cluster_members();
        nodes.retain(|member| match reach {
            Reach::AnyPrimary | Reach::AllSlots => false,
            Reach::AllPrimaries => member.is_primary && !member.has_slots && !member.is_failing,
            Reach::RunningNodes => !member.is_failing,
            Reach::OtherNodes => !member.is_failing && !member.is_self,
            Reach::AllNodes => true,
        });
        let pending = Box::new(match reach {
            Reach::AnyPrimary => [routes.own_shard_slot().unwrap_or(0)].into_iter().collect(),
            Reach::AllSlots | Reach::AllPrimaries => SlotSet::all(),
            Reach::RunningNodes | Reach::OtherNodes | Reach::AllNodes => SlotSet::default(),
        });
        let sent = Vec::new();
        let replies = Vec::new();
        Gather {
            reach,
            request,
            writes: false,
            is_probing: false,
            merges_errors: true,
            merge,
            pending,
            nodes,
            sent,
            replies,
        }
    }

    /// Like [`Gather::new`], for a command whose row declares how its replies are merged.
    pub(crate) fn by_row(
        node: &Node,
        reach: Reach,
        how: ReplyJoin,
        request: Vec<u8>,
        writes: bool,
    ) -> Gather {
        let gather =
            Gather::new(node, reach, request, Box::new(move |replies| join::join(how, replies)));
        let merges_errors = how == ReplyJoin::AnySuccess;
        let is_probing = writes && !merges_errors && reach != Reach::AnyPrimary;
        Gather { writes, is_probing, merges_errors, ..gather }
    }

    /// Adds to the `error` of one node that a write has run on others, if it has.
    fn with_effects(&self, error: Reply) -> Reply {
        let has_run = self.writes && !self.replies.is_empty() && !error.has_unknown_outcome();
        if has_run { error.with_remark("Other nodes have run the command") } else { error }
    }

    fn part(&self, destination: Destination, slots: &SlotSet) -> Part {
        let mut route = Route::new(destination, LinkKind::Private).needing_forwarder();
        if self.is_probing {
            return Part { route, request: resp::command(&PROBE) };
        }
        route.writes = self.writes;
        let mut request = Vec::new();
        if self.reach == Reach::AllSlots {
            resp::command_into(&mut request, &[&b"CLIENT"[..], b"FANOUT", &slots.to_bytes()]);
            route.shape = Shape::Prefixed;
        }
        if self.reach == Reach::OtherNodes {
            route.link = LinkKind::Optional;
        }
        request.extend_from_slice(&self.request);
        Part { route, request }
    }
}

impl Operation for Gather {
    fn parts(&mut self, round: &Round<'_>) -> Vec<Part> {
        let mut planned: Vec<(Destination, SlotSet)> = Vec::new();
        if !self.pending.is_empty() {
            for (_, owned) in slots_by_owner(&round.node.data().slots().routes()) {
                let slots = owned.and(&self.pending);
                let first = slots.iter().next();
                planned.extend(first.map(|slot| (Destination::Shard(slot), slots)));
            }
        }
        let nodes = self.nodes.iter().map(|node| Destination::Node(Box::new(node.address.clone())));
        planned.extend(nodes.map(|destination| (destination, SlotSet::default())));
        let parts = planned.iter().map(|(to, slots)| self.part(to.clone(), slots)).collect();
        self.sent = planned.into_iter().map(|(_, slots)| slots).collect();
        parts
    }

    fn combine(&mut self, round: &Round<'_>, replies: Vec<Reply>) -> Step {
        let mut transient = None;
        let mut failure = None;
        for (slots, reply) in std::mem::take(&mut self.sent).into_iter().zip(replies) {
            let is_skipped = match self.reach {
                Reach::OtherNodes => reply.is_error(),
                Reach::RunningNodes | Reach::AllPrimaries => {
                    slots.is_empty() && reply.is_link_failure()
                }
                Reach::AnyPrimary | Reach::AllSlots | Reach::AllNodes => false,
            };
            if is_skipped {
                continue;
            }
            if reply.is_error() && !self.merges_errors {
                // Only slots can be retried, because their owner may change. A part for a named node is sent once.
                let is_retried = !slots.is_empty() && reply.is_transient();
                if is_retried { &mut transient } else { &mut failure }.get_or_insert(reply);
            } else if !self.is_probing {
                *self.pending = self.pending.without(&slots);
                self.replies.push(reply);
            }
        }
        if !self.is_probing {
            self.nodes.clear();
        }
        match (failure, transient) {
            (Some(error), _) => return Step::Done(self.with_effects(error)),
            (None, Some(error)) => return Step::Retry(self.with_effects(error)),
            (None, None) if std::mem::take(&mut self.is_probing) => return Step::Again,
            (None, None) => {}
        }
        let value = (self.merge)(std::mem::take(&mut self.replies));
        Step::Done(Reply(reply_later(round.node, round.waiting, |_, out| {
            out.value(&value);
            Ok(())
        })))
    }
}
