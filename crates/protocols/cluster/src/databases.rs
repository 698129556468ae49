//! Whether the nodes have one database or several. They must agree, because with a single database, database 1 is reserved
//! for the keys of incoming slots.
//!
//! Unless `cluster-databases` asks for several, the number is part of the node's state: a new node starts with
//! `cluster-initial-databases`, and an empty one follows the cluster that it joins.

use crate::action::Level;
use crate::layout_state::Databases;
use crate::machine::{Cluster, UnsavedChanges};
use crate::wire::{Header, MessageFlags};

impl Cluster {
    /// Returns the number of databases that replaces a `cluster-databases` of 1.
    pub fn implicit_databases(&self) -> Option<u32> {
        self.databases.implicit
    }

    /// Returns whether the server should switch between one database and several, to join a cluster.
    pub fn must_switch_databases(&self) -> bool {
        self.databases.must_switch && self.is_alone()
    }

    /// Records that the server has `count` databases from now on, which may be as many as before.
    pub fn switch_databases(&mut self, count: u32) {
        self.databases = Databases::new(Some(count));
        self.settings.has_databases = count > 1;
        self.changed(UnsavedChanges::Critical);
        self.finish();
    }

    /// Returns whether the databases of an unknown node permit its handshake. `can_follow` is set if this node may adapt to it.
    pub(crate) fn admit_databases(&mut self, header: &Header, can_follow: bool) -> bool {
        let has_databases = self.settings.has_databases;
        if header.marks.has(MessageFlags::DATABASES) == has_databases
            || !header.marks.has(MessageFlags::MOVES)
        {
            return true;
        }
        if can_follow && (!has_databases || self.databases.implicit.is_some()) {
            self.databases.must_switch = true;
        } else {
            let text = format!(
                "Node {} cannot be in this cluster: cluster-databases is 1 on one node and greater than 1 on the other. A new \
                 node without that setting adapts when it tries again",
                header.sender
            );
            self.log(Level::Warning, text);
        }
        false
    }
}
