//! Slot checks for scripts and functions. A script runs on the node that serves its keys. It may access only one slot,
//! unless it declares `allow-cross-slot-keys` or declares no flags at all.

use super::rules::{quoted, remedy};
use super::{Slots, named};
use crate::args::Request;
use crate::command::CommandEntry;
use crate::error::CommandError;
use crate::gates::Admission;
use cluster::{Kind, Redirect};
use keyspace::Slot;
use scripting::Flags;

/// The slots that a script may access.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SlotScope {
    /// Any slot that this node serves.
    Any,
    /// Only this slot or, with `None`, the first one that the script accesses.
    One(Option<Slot>),
}

impl SlotScope {
    /// Returns the scope of a script with the given `keys` and declared flags.
    pub(crate) fn of(flags: Option<Flags>, keys: &[&[u8]]) -> SlotScope {
        match flags {
            Some(flags) if !flags.allow_cross_slot_keys => {
                SlotScope::One(keys.first().map(|key| Slot::of(key)))
            }
            _ => SlotScope::Any,
        }
    }

    /// Returns whether the scope includes the slot of a command that the script calls.
    pub(crate) fn includes(&mut self, command: &CommandEntry, request: Request<'_>) -> bool {
        let SlotScope::One(only) = self else { return true };
        let slot = named(command, request).next().map(|(key, _)| Slot::of(key));
        slot.is_none_or(|slot| *only.get_or_insert(slot) == slot)
    }

    /// Returns the script's only slot, if it is restricted to one and that is known.
    pub(crate) fn slot(self) -> Option<Slot> {
        match self {
            SlotScope::Any => None,
            SlotScope::One(slot) => slot,
        }
    }
}

impl Slots {
    /// Checks whether a script with the given flags may run on this node.
    pub(crate) fn admit_script(
        &self,
        case: &Admission<'_>,
        flags: Flags,
    ) -> Result<(), CommandError> {
        if flags.no_cluster {
            let text = "ERR Can not run script on cluster, 'no-cluster' flag is set.";
            return Err(CommandError::text(text));
        }
        let kind = if flags.no_writes { Kind::Read } else { Kind::Write };
        self.route_as(case, kind).map(|_| ())
    }

    /// Checks whether this node serves the keys of a command that a script calls, as far as that is known before they are locked.
    pub(crate) fn admit_call(&self, case: &Admission<'_>) -> Result<(), CommandError> {
        if self.is_served_locally(case) { Ok(()) } else { self.route(case).map(drop) }
    }
}

/// The error for a key that is not in the scope of its script.
pub(crate) const OUT_OF_SCOPE: &str =
    "ERR Script attempted to access keys that do not hash to the same slot";

/// Converts a redirection into the error that a script receives.
pub(crate) fn error_for_script(error: &CommandError) -> CommandError {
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

/// Returns the error for a client of the endpoint whose script was rolled back, because a command with these `keys` has caused
/// `redirect`. `declared` is the script's first key. After a temporary cause, the endpoint runs the script again.
pub(crate) fn error_after_rollback<'a>(
    redirect: &Redirect,
    declared: Option<&[u8]>,
    mut keys: impl Iterator<Item = &'a [u8]>,
) -> CommandError {
    let foreign =
        keys.find(|key| declared.is_none_or(|declared| Slot::of(key) != Slot::of(declared)));
    match (redirect, foreign) {
        (Redirect::Moved { .. } | Redirect::CrossSlot | Redirect::NotServed, Some(key)) => {
            CommandError::Text(format!(
                "CROSSSLOT The script was rolled back, because it has accessed the key '{}' in another slot without \
                 declaring it. {}",
                quoted(key),
                remedy(declared.into_iter().chain([key]))
            ))
        }
        _ => CommandError::Redirect(Redirect::TryAgain),
    }
}
