//! The state that the tasks of an active-active deployment share, in addition to the [`World`].

use super::ledger::Ledger;
use super::order::Chain;
use crate::deployment::world::World;
use std::cell::{Cell, RefCell};
use std::ops::Deref;

/// What the faults of a round can do to a region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Risk {
    /// The region can lose writes that it has acknowledged and not yet delivered.
    pub(super) may_lose_writes: bool,
    /// A primary can serve clients without all confirmed writes. Its overwrites are then concurrent with those.
    pub(super) may_be_stale: bool,
    /// The region can lose confirmed writes and then serve clients, whose removals a full sync undoes. A failover cannot cause that.
    pub(super) may_undo_removals: bool,
}

/// The shared state. No task retains a borrow while it waits.
pub(super) struct ActiveWorld<'a> {
    world: &'a World<'a>,
    pub(super) ledger: RefCell<Ledger>,
    pub(super) chains: RefCell<Vec<Chain>>,
    /// The risk of each region in the current round.
    pub(super) risks: RefCell<Vec<Risk>>,
    /// The number of clients that are connected for writing.
    pub(super) writers: Cell<usize>,
}

impl<'a> ActiveWorld<'a> {
    pub(super) fn new(world: &'a World<'a>) -> ActiveWorld<'a> {
        ActiveWorld {
            world,
            ledger: RefCell::default(),
            chains: RefCell::default(),
            risks: RefCell::default(),
            writers: Cell::new(0),
        }
    }
}

impl<'a> Deref for ActiveWorld<'a> {
    type Target = World<'a>;

    fn deref(&self) -> &World<'a> {
        self.world
    }
}
