//! Applies the transactions of a session in batches, each under the locks of all its keys.

use super::{Now, Rejection, Site};
use crate::entry::{Entry, EntryKind, entries, first_transaction, select};
use crate::journal::Update;
use crate::key::{self, Outcome, Precedents, Receiver};
use crate::operation::{Change, KeyId, Operation};
use crate::slot_map::SlotMap;
use crate::store::{Access, Locked, Store, Unavailable};

/// The time without a confirmation after which some region is assumed to be absent.
const STALL_US: u64 = 2_000_000;

/// An entry that has to be applied, and its operation unless it is a message.
type NewEntry<'a> = (Entry<'a>, Option<Operation<'a>>);

/// Returns the database and the commands of the edit of `operation`, if it has one.
pub(super) fn edit_of<'a>(operation: &'a Operation<'_>) -> Option<(u32, &'a [u8])> {
    match &operation.first {
        Some((_, Change::Edit(edit))) => Some((operation.id.db, &edit.commands)),
        _ => None,
    }
}

impl Site {
    /// Applies the first transactions of `input` in a session for `slots`, and returns their size. A transaction waits for
    /// the operations that it depends on.
    pub(super) fn apply_batch<S: Store>(
        &mut self,
        store: &mut S,
        slots: &SlotMap<bool>,
        input: &[u8],
        now: Now,
    ) -> Result<usize, Rejection> {
        self.journal.prefetch(entries(input).take(self.batch_entries).map(|one| one.header.slot));
        let mut new = Vec::with_capacity(self.batch_entries);
        let mut len = 0;
        while new.len() < self.batch_entries && len < input.len() {
            let transaction = first_transaction(&input[len..]);
            let before = new.len();
            match self.collect(store, slots, transaction, &mut new) {
                Ok(()) => len += transaction.len(),
                // The transaction may depend on an earlier one of this batch, which counts as seen only once it is
                // applied.
                Err(Rejection::Unavailable(_)) if len > 0 => {
                    new.truncate(before);
                    break;
                }
                Err(rejection) => return Err(rejection),
            }
        }
        if !new.is_empty() {
            self.apply_new(store, &input[..len], &new, now)?;
        }
        Ok(len)
    }

    /// Appends the entries of `transaction` that have not been applied yet to `new`.
    fn collect<'a, S: Store>(
        &mut self,
        store: &mut S,
        slots: &SlotMap<bool>,
        transaction: &'a [u8],
        new: &mut Vec<NewEntry<'a>>,
    ) -> Result<(), Rejection> {
        for entry in entries(transaction) {
            match entry.header.kind {
                _ if !slots.get(entry.header.slot) => return Err(Rejection::Malformed),
                EntryKind::Message => new.push((entry, None)),
                EntryKind::Operation => {
                    let operation = Operation::decode(&entry)?;
                    if self.is_new(store, &operation)? {
                        new.push((entry, Some(operation)));
                    }
                }
                _ => return Err(Rejection::Malformed),
            }
        }
        if transaction.is_empty() { Err(Rejection::Malformed) } else { Ok(()) }
    }

    /// Applies `new`, which is a part of `batch`.
    fn apply_new<S: Store>(
        &self,
        store: &mut S,
        batch: &[u8],
        new: &[NewEntry<'_>],
        now: Now,
    ) -> Result<(), Unavailable> {
        let operations = || new.iter().filter_map(|(_, operation)| operation.as_ref());
        let locked: Vec<u16> = operations().map(|one| one.id.slot).collect();
        let edits: Vec<_> = operations().filter_map(edit_of).collect();
        store.lock(&locked, Access::Write, &edits, |keys| {
            keys.prefetch(&mut operations().map(|one| one.id));
            let mut precedents = Precedents::default();
            for (entry, operation) in new {
                let Some(operation @ Operation { id, origin, .. }) = operation else {
                    keys.deliver(entry.body);
                    continue;
                };
                // This precedes the merge, because a correction that the merge makes must have the operation in its
                // context.
                self.journal.see(id.slot, origin.stamp);
                let receiver = self.receiver(self.stable_of(id.slot), now);
                let outcome = key::apply(keys, operation, receiver, true, &mut precedents);
                self.conclude(keys, *id, outcome);
            }
            self.relay(batch, new);
        })
    }

    /// Appends the operations among `new`, which is a part of `batch`, to the backlog.
    fn relay(&self, batch: &[u8], new: &[NewEntry<'_>]) {
        let operations = || new.iter().filter(|(_, operation)| operation.is_some());
        if operations().map(|(entry, _)| entry.bytes.len()).sum::<usize>() == batch.len() {
            return self.journal.relay(batch);
        }
        let mut left = operations().peekable();
        let mut selected = Vec::new();
        select(batch, &mut selected, |entry| {
            left.next_if(|(next, _)| std::ptr::eq(next.bytes, entry.bytes)).is_some()
        });
        self.journal.relay(&selected);
    }

    /// Returns whether `operation` has to be applied, or an error if it cannot be applied yet.
    fn is_new<S: Store>(
        &mut self,
        store: &mut S,
        operation: &Operation<'_>,
    ) -> Result<bool, Rejection> {
        let slot = operation.id.slot;
        let origin = &operation.origin;
        let own = self.journal.coverage(slot);
        if own.covers(origin.stamp) {
            return Ok(false);
        }
        let complete = self.progress.get(slot).as_ref().map_or(0, |own| own.marks.complete);
        // The marks state that this node has all writes up to `complete`, so this one comes from a replaced primary.
        // They move back before it is applied, and the sessions restart because their reports rest on the old marks.
        if origin.stamp.time <= complete {
            self.change_progress(store, &self.slots(), Update::default(), |own| {
                own.retreat(origin.stamp.time);
            })?;
            self.end_sessions(&SlotMap::all(true));
            return Err(Rejection::NoSession);
        }
        // The context can arrive in the session of another region. The driver passes the frame again later.
        let is_ready = origin.context.seen.stamps().all(|stamp| own.covers(stamp));
        if is_ready { Ok(true) } else { Err(Unavailable.into()) }
    }

    pub(super) fn stable_of(&self, slot: u16) -> u64 {
        self.progress.get(slot).as_ref().map_or(0, |own| own.marks.stable)
    }

    pub(super) fn receiver(&self, stable: u64, now: Now) -> Receiver<'_> {
        Receiver {
            writer: self.writer,
            senders: &self.senders,
            now_ms: now.wall_us / 1000,
            stable,
            is_stalled: now.monotonic_us >= self.confirmed_at_us + STALL_US,
        }
    }

    pub(super) fn conclude(&self, keys: &mut dyn Locked, id: KeyId<'_>, outcome: Outcome) {
        if outcome.conflicts > 0 {
            keys.report_conflicts(id, outcome.conflicts);
        }
        if outcome.has_dispute {
            self.journal.note_dispute(id.slot);
        }
    }
}
