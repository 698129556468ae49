//! A command with independent keys in several slots, such as MGET. Each slot's part is atomic; the command is not.

use super::key_list::KeyList;
use super::operation::{Operation, Round, Step};
use super::part::{Destination, Part, Reply, Route, take_error};
use super::{encoding, join};
use crate::args::Request;
use crate::budget::reply_later;
use crate::command::CommandEntry;
use crate::gates::Admission;
use resp::Value;
use spec::{Flag, ReplyJoin};
use std::collections::BTreeMap;

pub(crate) struct PerSlot {
    route: Route,
    /// The slots, each with the encoded command for its keys.
    commands: Vec<(u16, Vec<u8>)>,
    /// The indexes of each slot's keys in the request.
    indexes: Vec<Vec<usize>>,
    join: ReplyJoin,
    writes: bool,
}

impl PerSlot {
    /// Divides the command of `case`, or a command of its transaction. Returns `None` if the last key has too few values.
    pub(crate) fn new(
        case: &Admission<'_>,
        command: &CommandEntry,
        request: Request<'_>,
        join: ReplyJoin,
    ) -> Option<PerSlot> {
        let keys = KeyList::of(command, request)?;
        let mut by_slot: BTreeMap<u16, Vec<usize>> = BTreeMap::new();
        for (index, slot) in keys.slots().enumerate() {
            by_slot.entry(slot).or_default().push(index);
        }
        let encode =
            |(slot, indexes): (&u16, &Vec<usize>)| (*slot, keys.encode(indexes.iter().copied()));
        Some(PerSlot {
            route: encoding::route(&Admission { command, request, ..*case }, Destination::Primary),
            commands: by_slot.iter().map(encode).collect(),
            indexes: by_slot.into_values().collect(),
            join,
            writes: command.flags.has(Flag::Write),
        })
    }

    /// Returns the slots, each with the encoded command for its keys.
    pub(super) fn take_commands(&mut self) -> Vec<(u16, Vec<u8>)> {
        std::mem::take(&mut self.commands)
    }

    /// Returns the reply of the command, given those of its slots.
    pub(super) fn join(&self, round: &Round<'_>, mut replies: Vec<Reply>) -> Reply {
        if let Some(error) = take_error(&mut replies) {
            let is_partial =
                self.writes && !error.has_unknown_outcome() && !replies.iter().all(Reply::is_error);
            return if is_partial {
                error.with_remark("The command has run in part, for the keys of other slots")
            } else {
                error
            };
        }
        let value = if self.join == ReplyJoin::PerKey {
            let mut elements = vec![Value::Null; self.indexes.iter().map(Vec::len).sum()];
            for (reply, indexes) in replies.into_iter().zip(&self.indexes) {
                let Value::Array(values) = reply.value() else { continue };
                for (value, &index) in values.into_iter().zip(indexes) {
                    if let Some(element) = elements.get_mut(index) {
                        *element = value;
                    }
                }
            }
            Value::Array(elements)
        } else {
            join::join(self.join, replies)
        };
        Reply(reply_later(round.node, round.waiting, |_, out| {
            out.value(&value);
            Ok(())
        }))
    }
}

impl Operation for PerSlot {
    fn parts(&mut self, _round: &Round<'_>) -> Vec<Part> {
        let commands = self.take_commands();
        let part = |(slot, request)| Part {
            route: Route { destination: Destination::Slot(slot), ..self.route.clone() },
            request,
        };
        commands.into_iter().map(part).collect()
    }

    fn combine(&mut self, round: &Round<'_>, replies: Vec<Reply>) -> Step {
        Step::Done(self.join(round, replies))
    }
}
