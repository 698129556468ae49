//! Migrates slots between two lossless shards. The keys are copied as usual; the ownership moves through the ledgers of
//! the two shards (`cluster::Ledger`).

use super::target::{Pipeline, Reply};
use super::{Mover, RETRY_DELAY, begin};
use crate::cluster::error::MigrationError;
use crate::cluster::shared::Shared;
use ::cluster::{Export, Ledger, MigrationTask, Phase};
use base::RunId;
use engine::role::barrier::TenureId;
use rdb::Dialect;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

/// How often a forgotten target is queried, in addition to twice per primary, before its slots are taken back.
const FORGOTTEN_ATTEMPTS: usize = 50;

/// Runs a migration, or concludes one whose slots an earlier primary has released.
pub(super) fn migrate(shared: &Shared, task: MigrationTask) -> Result<(), MigrationError> {
    let name = task.name;
    let tenure = shared.node.role().barrier().tenure();
    if ledger(shared, tenure)?.export(name).is_some() {
        return conclude(shared, tenure, name, None);
    }
    let mut target = Pipeline::connect(shared, name)?;
    let shard = target.begin_lossless()?;
    begin(shared, &task, &mut target)?;
    let mut mover = Mover::new(shared, task, target, Dialect::Redis);
    mover.copy()?;
    mover.follow()?;
    mover.hold()?;
    let exclusive = shared.node.data().keyspace().global_lock.exclusive();
    mover.carry_on(Phase::Holding)?;
    let released =
        ledger(shared, tenure)?.released(name, shard, mover.task.target, &mover.task.slots);
    let released = released.ok_or(MigrationError::SlotsLost)?;
    shared.advance(name, Phase::Granted)?;
    shared.node.append_ledger(&exclusive, &released);
    drop(exclusive);
    conclude(shared, tenure, name, Some(mover.target.sink))
}

/// Returns the ledger, if this node is still the primary that it was in `tenure`.
fn ledger(shared: &Shared, tenure: Option<TenureId>) -> Result<Arc<Ledger>, MigrationError> {
    let is_current =
        shared.node.role().barrier().tenure() == tenure && !shared.stopping.load(Ordering::Acquire);
    shared.node.own_ledger().filter(|_| is_current).ok_or(MigrationError::Deposed)
}

/// Queries the target until it has decided about the released slots, and records that. Only `first`, the connection that
/// has carried the keys, can make it acquire them.
fn conclude(
    shared: &Shared,
    tenure: Option<TenureId>,
    name: RunId,
    mut first: Option<Pipeline>,
) -> Result<(), MigrationError> {
    let mut attempts = 0;
    let log_wait = |cause: &dyn Display| {
        tracing::warn!("Slot migration {name}: waiting for the target's decision: {cause}");
    };
    // The attempts since the target's shard has looked lost.
    let mut unanswered = 0;
    let (export, refusal) = loop {
        let ledger = ledger(shared, tenure)?;
        let export = ledger.export(name).ok_or(MigrationError::Deposed)?.clone();
        // A release that is not committed could be undone after the target has acquired the slots.
        if shared.node.await_commit(tenure) {
            let target = first.take().map_or_else(|| connect(shared, name, attempts), Ok);
            match target.and_then(|mut target| target.call(&question(&ledger, &export))) {
                Ok(Reply::Done) => break (export, None),
                Ok(Reply::Refused(text)) if text.starts_with("NOTTAKEN") => {
                    break (export, Some(text));
                }
                Ok(Reply::Refused(text)) if attempts == 0 => log_wait(&text),
                Err(error) if attempts == 0 => log_wait(&error),
                _ => {}
            }
            attempts += 1;
            let machine = shared.machine.lock();
            unanswered = if machine.is_shard_forgotten(base::clock::monotonic(), export.node) {
                unanswered + 1
            } else {
                0
            };
            if unanswered > 2 * machine.other_primaries().len() + FORGOTTEN_ATTEMPTS {
                drop(machine);
                return seize(shared, tenure, &export);
            }
        }
        thread::sleep(RETRY_DELAY);
    };
    let exclusive = shared.node.data().keyspace().global_lock.exclusive();
    let concluded = ledger(shared, tenure)?.concluded(name, refusal.is_none());
    if refusal.is_none() {
        shared.machine.lock().handle_exported(name, &export.slots);
    }
    shared.node.append_ledger(&exclusive, &concluded);
    drop(exclusive);
    shared.node.flush_log();
    refusal.map_or(Ok(()), |text| Err(MigrationError::TargetRefused(text)))
}

/// Takes back the slots of an export whose target was forgotten, and has no successor among the primaries.
fn seize(shared: &Shared, tenure: Option<TenureId>, export: &Export) -> Result<(), MigrationError> {
    let exclusive = shared.node.data().keyspace().global_lock.exclusive();
    let concluded = ledger(shared, tenure)?.concluded(export.name, false);
    shared
        .node
        .append_ledger(&exclusive, &crate::cluster::lossless::seized(&concluded, &export.slots));
    drop(exclusive);
    shared.node.flush_log();
    Err(MigrationError::TargetRefused("The shard of the target has been forgotten".to_owned()))
}

/// Connects to the presumed primary of the target. Every other attempt tries another primary, in case that is its
/// successor. Only the shard that the question names answers it.
fn connect(shared: &Shared, name: RunId, attempt: usize) -> Result<Pipeline, MigrationError> {
    let others = shared.machine.lock().other_primaries();
    match (attempt / 2).checked_rem(others.len()).and_then(|at| others.get(at)) {
        Some(address) if attempt % 2 == 1 => Pipeline::connect_to(shared, address),
        _ => Pipeline::connect(shared, name),
    }
}

fn question(ledger: &Ledger, export: &Export) -> Vec<String> {
    let ids = [export.target, export.name, ledger.id].map(|id| id.to_string());
    let numbers = [export.sequence, ledger.concluded_below()].map(|number| number.to_string());
    ["LOSSLESS".to_owned(), "ACQUIRE".to_owned()].into_iter().chain(ids).chain(numbers).collect()
}
