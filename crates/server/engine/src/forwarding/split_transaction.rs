//! A transaction across slots with `endpoint-split-transactions`, which runs as one transaction per slot.
//!
//! Clients use such transactions as pipelines, and often write data before they announce it with a push or a message. So the
//! transactions run in rounds, and an error ends them:
//!
//! 1. All slots without a push, concurrently.
//! 2. Each slot with a push, in the order of their last pushes.
//! 3. The commands without keys, such as PUBLISH.

use super::encoding;
use super::operation::{Operation, Round, Step};
use super::part::{Destination, Part, Reply, Route, Shape, take_error};
use super::per_slot::PerSlot;
use crate::data::slots::named;
use crate::error::CommandError;
use crate::gates::Admission;
use keyspace::Slot;
use spec::{Flag, Forwarding};
use std::collections::{BTreeMap, VecDeque};

/// The slot of a transaction, or `None` for that of the commands without keys.
type Target = Option<u16>;

/// The transaction of one target.
#[derive(Default)]
struct Transaction {
    /// The encoded commands, and their number.
    commands: Vec<u8>,
    queued: usize,
    writes: bool,
    /// The position of its last push in the client's transaction.
    last_push: Option<usize>,
    /// The replies that have not been used yet.
    replies: VecDeque<Reply>,
}

/// A command of the client's transaction.
struct Queued {
    targets: Vec<Target>,
    /// Joins the replies of a command with keys in several slots.
    split: Option<PerSlot>,
}

pub(crate) struct SplitTransaction {
    route: Route,
    /// The slot whose owner runs the commands without keys.
    any_slot: u16,
    queued: Vec<Queued>,
    transactions: BTreeMap<Target, Transaction>,
    /// The targets of the current round and the later ones.
    rounds: VecDeque<Vec<Target>>,
    has_written: bool,
}

impl SplitTransaction {
    /// Divides the transaction that the `EXEC` of `case` runs.
    ///
    /// # Errors
    /// Returns an error if one of its commands cannot be divided.
    pub(crate) fn new(case: &Admission<'_>) -> Result<SplitTransaction, CommandError> {
        let mut transactions: BTreeMap<Target, Transaction> = BTreeMap::new();
        let mut queued = Vec::new();
        for (at, (command, request)) in
            case.node.queued_commands(case.session, case.command).enumerate()
        {
            if command.selected_database(request).is_some() {
                return Err(CommandError::text(
                    "CROSSSLOT A transaction with SELECT cannot span slots",
                ));
            }
            let mut slots = named(command, request).map(|(key, _)| Slot::of(key).0);
            let first = slots.next();
            let mut split = match command.command.spec.forwarding {
                Forwarding::PerSlot(join) if slots.any(|slot| Some(slot) != first) => Some(
                    PerSlot::new(case, command, request, join)
                        .ok_or_else(|| CommandError::Arity(command.full_name.clone()))?,
                ),
                _ => None,
            };
            let commands: Vec<(Target, Vec<u8>)> = if let Some(split) = &mut split {
                split.take_commands().into_iter().map(|(slot, bytes)| (Some(slot), bytes)).collect()
            } else {
                let mut bytes = Vec::new();
                encoding::encode(case, command, request, &mut bytes);
                vec![(first, bytes)]
            };
            for (target, bytes) in &commands {
                let transaction = transactions.entry(*target).or_default();
                transaction.commands.extend_from_slice(bytes);
                transaction.queued += 1;
                transaction.writes |=
                    command.flags.has(Flag::Write) || command.flags.has(Flag::MayReplicate);
                transaction.last_push = command.is_push.then_some(at).or(transaction.last_push);
            }
            queued.push(Queued {
                targets: commands.into_iter().map(|(target, _)| target).collect(),
                split,
            });
        }
        Ok(SplitTransaction {
            route: encoding::route(case, Destination::Primary),
            any_slot: transactions.keys().find_map(|target| *target).unwrap_or(0),
            queued,
            rounds: plan_rounds(&transactions),
            transactions,
            has_written: false,
        })
    }

    /// Returns the reply to the client's EXEC.
    fn join(&mut self, round: &Round<'_>) -> Reply {
        let mut bytes = format!("*{}\r\n", self.queued.len()).into_bytes();
        for Queued { targets, split } in &self.queued {
            let next = |target| self.transactions.get_mut(target)?.replies.pop_front();
            let mut replies: Vec<Reply> = targets.iter().filter_map(next).collect();
            let reply = match split {
                Some(split) => split.join(round, replies),
                None => replies.pop().unwrap_or_else(|| Reply(CommandError::Internal.reply())),
            };
            bytes.extend_from_slice(&reply.0);
        }
        Reply(bytes)
    }
}

fn plan_rounds(transactions: &BTreeMap<Target, Transaction>) -> VecDeque<Vec<Target>> {
    let mut rounds: BTreeMap<(bool, Option<usize>), Vec<Target>> = BTreeMap::new();
    for (target, transaction) in transactions {
        rounds.entry((target.is_none(), transaction.last_push)).or_default().push(*target);
    }
    rounds.into_values().collect()
}

impl Operation for SplitTransaction {
    fn parts(&mut self, _round: &Round<'_>) -> Vec<Part> {
        let part = |target: &Target| {
            let transaction = self.transactions.get_mut(target)?;
            let mut request = std::mem::take(&mut transaction.commands);
            resp::command_into(&mut request, &["EXEC"]);
            let route = Route {
                destination: Destination::Slot(target.unwrap_or(self.any_slot)),
                shape: Shape::Transaction {
                    queued: transaction.queued,
                    is_watched: false,
                    selects: false,
                },
                writes: transaction.writes,
                ..self.route.clone()
            };
            Some(Part { route, request })
        };
        self.rounds.front().into_iter().flatten().filter_map(part).collect()
    }

    fn combine(&mut self, round: &Round<'_>, mut replies: Vec<Reply>) -> Step {
        let targets = self.rounds.pop_front().unwrap_or_default();
        for (target, reply) in targets.iter().zip(&replies).filter(|(_, reply)| !reply.is_error()) {
            let Some(transaction) = self.transactions.get_mut(target) else { continue };
            self.has_written |= transaction.writes;
            transaction.replies = reply.elements().into();
        }
        match take_error(&mut replies) {
            Some(error) if self.has_written && !error.has_unknown_outcome() => {
                // EXECABORT would promise that nothing has run.
                let cause =
                    String::from_utf8_lossy(error.error_text().unwrap_or_default()).into_owned();
                let cause =
                    cause.trim_start_matches("EXECABORT Transaction discarded because of: ");
                Step::Done(Reply::error(&format!(
                    "ERR The transaction has run in part, for some of its slots. Another slot has failed: {cause}"
                )))
            }
            Some(error) => Step::Done(error),
            None if self.rounds.is_empty() => Step::Done(self.join(round)),
            None => Step::Again,
        }
    }
}
