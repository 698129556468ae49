//! Fan-out: a read-only command without keys that covers the whole cluster, such as TS.MRANGE.
//!
//! The node that receives the command sends it to the primary of each shard, preceded by `CLIENT FANOUT` with the slots
//! that the shard must cover, and merges the partial replies. The forwarder ([`super::forward`]) does the I/O, so the
//! connections have the client's ACL rules, database and protocol.
//!
//! Invariants:
//! - The slot sets of one attempt partition all slots, and a reply is merged only with replies of the same attempt.
//! - A shard replies only if it owns its slots before and after it reads them, and none of them is migrating key by key
//!   or changing owner. Otherwise it returns TRYAGAIN, and the forwarder starts a new attempt.

use crate::args::Request;
use crate::budget::Budget;
use crate::error::{CommandError, CommandResult};
use cluster::{OpenSlot, Owner, Redirect, Routes, SlotSet};
use keyspace::Slot;
use resp::Value;
use resp::reply::Writer;
use std::fmt;
use std::sync::Arc;

/// Writes the client's reply, given the partial reply of each shard. Runs on the forwarder thread.
pub type Merge = fn(Vec<Value>, Request<'_>, &Budget<'_>, &mut Writer<'_>) -> CommandResult;

type MergeClosure =
    dyn Fn(Vec<Value>, Request<'_>, &Budget<'_>, &mut Writer<'_>) -> CommandResult + Send + Sync;

/// A [`Merge`] function, or a closure of the same form.
#[derive(Clone)]
pub(crate) struct Merger(pub(crate) Arc<MergeClosure>);

impl fmt::Debug for Merger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Merger")
    }
}

/// The keys that one execution of a fan-out command covers.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// The slots of a partial reply, or `None` if the reply is final.
    pub(crate) slots: Option<Box<SlotSet>>,
}

impl Coverage {
    /// Returns whether the reply is passed to the [`Merge`] function instead of the client.
    pub fn is_partial(&self) -> bool {
        self.slots.is_some()
    }

    /// Returns whether the reply must include `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.contains(Slot::of(key).0))
    }
}

/// Groups all slots by owner. Unassigned slots form a group, too.
pub(crate) fn slots_by_owner(routes: &Routes) -> Vec<(Owner, SlotSet)> {
    let mut groups: Vec<(Owner, SlotSet)> = Vec::new();
    let mut start = 0;
    for run in routes.owners.chunk_by(|one, other| one == other) {
        let owner = routes.owner(start);
        let end = start + u16::try_from(run.len()).unwrap_or(0);
        match groups.iter_mut().find(|(known, _)| *known == owner) {
            Some((_, slots)) => (start..end).for_each(|slot| slots.insert(slot)),
            None => groups.push((owner, (start..end).collect())),
        }
        start = end;
    }
    groups
}

/// Checks that this node has every key of `slots`.
pub(crate) fn check_ownership(routes: &Routes, slots: &SlotSet) -> CommandResult {
    let is_migrating = |(slot, open): &(&u16, &OpenSlot)| {
        slots.contains(**slot) && matches!(open, OpenSlot::MigratingTo(_))
    };
    if let Some((slot, _)) = routes.open.iter().find(is_migrating) {
        return Err(CommandError::Text(format!(
            "TRYAGAIN Cannot query all shards while slot {slot} is migrating key by key. If the migration was interrupted, \
             finish it with `redoubt cli --cluster fix`"
        )));
    }
    if slots.iter().any(|slot| routes.owner(slot) != Owner::Me) || routes.held.meets(slots) {
        return Err(CommandError::text(
            "TRYAGAIN Cannot query all shards while a slot is migrating or changing owner",
        ));
    }
    Ok(())
}

/// Checks that the cluster serves reads.
pub(crate) fn check_state(routes: &Routes, reads_when_down: bool) -> CommandResult {
    if routes.is_down && !reads_when_down {
        return Err(CommandError::Redirect(Redirect::Down));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes() -> Routes {
        let mut routes = Routes::default();
        routes.owners[..10_000].fill(Owner::Me);
        routes.owners[100..200].fill(Owner::Other(0));
        routes
    }

    #[test]
    fn the_groups_partition_the_slots() {
        let groups = slots_by_owner(&routes());
        let shown: Vec<_> = groups.iter().map(|(_, slots)| slots.to_string()).collect();
        assert_eq!(shown, ["0-99 200-9999", "100-199", "10000-16383"]);
    }

    #[test]
    fn only_stable_own_slots_are_covered() {
        let mut routes = routes();
        routes.held.insert(1);
        routes.open.insert(2, OpenSlot::MigratingTo(0));
        let is_covered =
            |slot: u16| check_ownership(&routes, &[0, slot].into_iter().collect()).is_ok();
        assert_eq!([3, 1, 2, 100, 10_000].map(is_covered), [true, false, false, false, false]);
    }
}
