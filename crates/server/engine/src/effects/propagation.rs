//! The propagation targets of effects, which a script can restrict with `redis.set_repl`.

use keyspace::DbId;
use oplog::{AofOverrides, Batch, Mark};
use scripting::Targets;

/// The propagation targets of a script's effects.
#[derive(Debug, Default)]
pub(super) struct Propagation {
    /// The targets of subsequent commands, if they are restricted.
    chosen: Option<Targets>,
    /// The parts in which the append-only file differs from the replication log.
    detours: AofOverrides,
}

impl Propagation {
    /// Sets the targets of subsequent commands.
    pub(super) fn choose(&mut self, targets: Targets) {
        self.chosen = Some(targets).filter(|targets| !(targets.file && targets.replicas));
    }

    /// Propagates subsequent commands to all targets.
    pub(super) fn choose_all(&mut self) {
        self.chosen = None;
    }

    /// Marks the start of the next command in `batch`, if the targets are restricted.
    pub(super) fn mark(&self, batch: &mut Batch, db: DbId) -> Option<(Targets, Mark)> {
        self.chosen.map(|targets| (targets, batch.mark(db.number())))
    }

    /// Restricts the commands added since the mark to the chosen targets.
    pub(super) fn part(&mut self, batch: &mut Batch, targets: Targets, mark: Mark) {
        batch.propagate_only_to(mark, targets.file, targets.replicas, &mut self.detours);
    }

    /// Takes the differences for the append-only file, if any.
    pub(super) fn take_detours(&mut self) -> Option<AofOverrides> {
        (!self.detours.is_empty()).then(|| std::mem::take(&mut self.detours))
    }
}
