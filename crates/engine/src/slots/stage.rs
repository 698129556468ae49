//! Where keys stand that have come with slots which are still another node's.
//!
//! A node that is to have slots gets their keys first, and perhaps in vain. Until the slots are its own, the keys stand in a
//! database of their own, a *stage*, which no client of a cluster can choose: so nobody finds them, and replicas and files have
//! them as they have everything else. Nothing expires or is evicted there by itself; the other node says when.
//!
//! Where clients have one database, its stage is the second, so that Redis loads the files. Where they have more, the stages lie
//! behind all that they can have. The two kinds of nodes are never in one cluster.

use crate::node::Node;
use crate::session::Session;
use base::RunId;
use keyspace::{Slot, first_stage};
use std::sync::atomic::Ordering;

/// How many keys a slot has, in all databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeysOfSlot {
    /// Where clients find them.
    pub found: usize,
    /// In stages.
    pub staged: usize,
}

impl Node {
    /// How many databases clients can choose among.
    pub fn databases(&self) -> u32 {
        let settings = &self.settings;
        let count =
            if self.slots.is_on() { &settings.cluster_databases } else { &settings.databases };
        u32::try_from(count.get()).unwrap_or(u32::MAX)
    }

    /// Whether this is a node of a cluster whose clients have several databases.
    pub fn has_cluster_databases(&self) -> bool {
        self.slots.is_on() && self.databases() > 1
    }

    /// How many databases a stream or a file may name.
    pub fn stored_databases(&self) -> u32 {
        let alone = u32::try_from(self.settings.databases.get()).unwrap_or(u32::MAX);
        if self.slots.is_on() { alone.max(self.first_stage() + self.databases()) } else { alone }
    }

    fn first_stage(&self) -> u32 {
        first_stage(self.settings.cluster_databases.get() > 1)
    }

    /// Whether `db` is where keys stand whose slots are not this node's yet.
    #[inline]
    pub fn is_stage(&self, db: u32) -> bool {
        self.slots.is_on() && db.wrapping_sub(self.first_stage()) < self.databases()
    }

    /// The stage of `db`, if clients have that.
    pub fn stage_of(&self, db: u32) -> Option<u32> {
        (db < self.databases()).then(|| self.first_stage() + db)
    }

    /// The database whose stage `stage` is.
    pub(crate) fn staged_for(&self, stage: u32) -> u32 {
        stage.saturating_sub(self.first_stage())
    }

    /// Counts the keys of `slot`, under the lock of its shard.
    pub fn keys_of_slot(&self, slot: Slot) -> KeysOfSlot {
        let (shard, mut keys) = (self.keyspace.lock(slot.shard()), KeysOfSlot::default());
        for (db, _) in shard.dbs() {
            let count = if self.is_stage(db) { &mut keys.staged } else { &mut keys.found };
            *count += shard.count_in_slot(db, slot);
        }
        keys
    }

    /// What `session` sends from here on belongs to slots that another node is about to hand over.
    pub fn begin_import(&self, session: &mut Session, name: RunId) {
        session.imports = Some(name);
        session.follows = true;
        session.db = self.first_stage();
        session.info.db.store(session.db, Ordering::Relaxed);
    }
}
