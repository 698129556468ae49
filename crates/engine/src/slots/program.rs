//! Slots and programs: a script or function runs where its keys are, and touches those of one slot, unless it says
//! that it wants more or says nothing at all.

use super::{Slots, named};
use crate::args::Request;
use crate::command::Registered;
use crate::error::CommandError;
use crate::gates::Case;
use cluster::{Kind, Redirect};
use keyspace::Slot;
use scripting::Flags;

/// The slots that a program may touch.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reach {
    /// Any that is served here.
    Any,
    /// That one, or the first that it touches.
    One(Option<Slot>),
}

impl Reach {
    /// That of a program which is given `keys`, with what it says of itself if it does.
    pub(crate) fn of(flags: Option<Flags>, keys: &[&[u8]]) -> Reach {
        match flags {
            Some(flags) if !flags.allow_cross_slot_keys => {
                Reach::One(keys.first().map(|key| Slot::of(key)))
            }
            _ => Reach::Any,
        }
    }

    /// Whether it takes in the slot of a command that the program calls.
    pub(crate) fn takes(&mut self, command: &Registered, request: Request<'_>) -> bool {
        let Reach::One(only) = self else { return true };
        let slot = named(command, request).next().map(|(key, _)| Slot::of(key));
        slot.is_none_or(|slot| *only.get_or_insert(slot) == slot)
    }

    /// The only slot that the program may touch, if there is one and it has.
    pub(crate) fn slot(self) -> Option<Slot> {
        match self {
            Reach::Any => None,
            Reach::One(slot) => slot,
        }
    }
}

impl Slots {
    /// Whether a program that says so much of itself may run here, beyond what its keys say.
    pub(crate) fn admit_program(&self, case: &Case<'_>, flags: Flags) -> Result<(), CommandError> {
        if flags.no_cluster {
            let text = "ERR Can not run script on cluster, 'no-cluster' flag is set.";
            return Err(CommandError::text(text));
        }
        let kind = if flags.no_writes { Kind::Read } else { Kind::Write };
        self.route_as(case, kind).map(|_| ())
    }

    /// Whether a program may call a command, as far as that can be told before its keys are locked.
    pub(crate) fn admit_call(
        &self,
        case: &Case<'_>,
        reach: &mut Reach,
    ) -> Result<(), CommandError> {
        if !self.is_plainly_here(case) {
            self.route(case).map_err(|error| told_to_program(&error))?;
        }
        if !reach.takes(case.command, case.request) {
            let text = "ERR Script attempted to access keys that do not hash to the same slot";
            return Err(CommandError::text(text));
        }
        Ok(())
    }
}

/// What a program is told that calls a command whose client would be sent elsewhere.
pub(crate) fn told_to_program(error: &CommandError) -> CommandError {
    CommandError::text(match error {
        CommandError::Redirect(Redirect::OnlyReads) => {
            "ERR Script attempted to execute a write command while the cluster is down and readonly"
        }
        CommandError::Redirect(Redirect::Down) => {
            "ERR Script attempted to execute a command while the cluster is down"
        }
        _ => "ERR Script attempted to access a non local key in a cluster node",
    })
}
