//! Slow operations on all keys of a slot.
//!
//! One thread performs them in the requested order, so keys that return with a slot are never mistaken for keys that
//! had to be deleted.

use super::shared::Shared;
use ::cluster::{SlotSet, StagedKeyWork};
use base::thread::{self, OnPanic};
use engine::pipeline::Worker;
use engine::process::placement::{Slices, Yielder};
use keyspace::Slot;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// The number of staged keys that are made visible before the clients of their slots resume.
const PUBLISHED_AT_ONCE: usize = 4_096;

/// An operation on the keys of slots.
enum SlotTask {
    /// Deletes the keys of slots that other nodes now own.
    Delete(SlotSet),
    /// Publishes or discards the keys of imported slots.
    Arrived(StagedKeyWork),
}

/// The handle of the thread, which is started on first use.
pub(super) struct SlotKeys {
    shared: Arc<Shared>,
    tasks: Option<Sender<SlotTask>>,
}

impl SlotKeys {
    pub(super) fn new(shared: &Arc<Shared>) -> SlotKeys {
        SlotKeys { shared: Arc::clone(shared), tasks: None }
    }

    /// Queues the operations that the state machine requires.
    pub(super) fn poll(&mut self) {
        let routes = self.shared.node.data().slots().routes();
        let mut machine = self.shared.machine.lock();
        let lost = machine.take_lost(|slot| routes.retains_keys(slot));
        let arrivals = machine.take_staged_work();
        drop(machine);
        if !lost.is_empty() {
            self.send(SlotTask::Delete(lost));
        }
        if arrivals != StagedKeyWork::default() {
            self.send(SlotTask::Arrived(arrivals));
        }
    }

    fn send(&mut self, task: SlotTask) {
        let tasks = self.tasks.get_or_insert_with(|| {
            let (sender, receiver) = channel();
            let shared = Arc::clone(&self.shared);
            let body = move || run(&shared, &receiver);
            if let Err(error) = thread::spawn("slot-keys", OnPanic::ExitProcess, body) {
                tracing::error!(
                    "Cannot start the thread that processes the keys of migrated slots: {error}"
                );
            }
            sender
        });
        if tasks.send(task).is_err() {
            // The next operation tries to start the thread again.
            self.tasks = None;
        }
    }
}

fn run(shared: &Shared, tasks: &Receiver<SlotTask>) {
    let Some(mut worker) = Worker::new(&shared.node) else {
        tracing::error!(
            "Cannot process the keys of migrated slots: all worker slots are in use. \
             This is a bug; please report it."
        );
        return;
    };
    while let Ok(task) = tasks.recv() {
        match task {
            SlotTask::Delete(slots) => delete(shared, &mut worker, &slots),
            SlotTask::Arrived(StagedKeyWork { publish, drop }) => {
                if !drop.is_empty() {
                    worker.drop_staged(&drop);
                    shared.machine.lock().handle_dropped();
                }
                publish_all(shared, &mut worker, &publish);
            }
        }
    }
}

/// Saves a kept file if the new owners of the `lost` slots have not received their keys.
fn keep_seized(shared: &Shared, lost: &SlotSet) {
    let node = &shared.node;
    let seized = shared.machine.lock().take_seized(lost);
    // A replica deletes nothing, and a lossless primary preserves its log instead.
    if node.originates()
        && !node.role().is_lossless()
        && seized.iter().any(|slot| node.keys_of_slot(Slot(slot)).found > 0)
    {
        let reason =
            format!("another node has taken over {} slots without their keys", seized.len());
        persist::kept::save(node, &reason, 0);
    }
}

fn delete(shared: &Shared, worker: &mut Worker<'_>, lost: &SlotSet) {
    keep_seized(shared, lost);
    net::take_slices(Slices::Background);
    let mut yielder = Yielder::default();
    let mut deleted = 0;
    for slot in lost.iter() {
        let keys = worker.drop_slots([Slot(slot)]);
        deleted += keys;
        yielder.after(keys);
    }
    shared.machine.lock().handle_deleted();
    if deleted > 0 {
        tracing::warn!("Deleted {deleted} keys of {} slots that another node now owns", lost.len());
    }
}

/// Moves the staged keys of `slots` to their databases. Clients of the slots are waiting for this.
fn publish_all(shared: &Shared, worker: &mut Worker<'_>, slots: &SlotSet) {
    let mut published = SlotSet::default();
    let mut keys = 0;
    net::take_slices(Slices::Background);
    let mut yielder = Yielder::default();
    for slot in slots.iter() {
        let of_slot = worker.publish_slots([Slot(slot)]);
        keys += of_slot;
        yielder.after(of_slot);
        published.insert(slot);
        if keys >= PUBLISHED_AT_ONCE {
            shared.published(&published);
            (published, keys) = (SlotSet::default(), 0);
        }
    }
    if !published.is_empty() {
        shared.published(&published);
    }
}

impl Shared {
    fn published(&self, slots: &SlotSet) {
        // A lossless node may have lost and regained its role meanwhile, and then repeats the work.
        let is_done = |slot: &u16| {
            !self.node.role().is_voter() || self.node.keys_of_slot(Slot(*slot)).staged == 0
        };
        let slots: SlotSet = slots.iter().filter(is_done).collect();
        self.machine.lock().handle_published(&slots);
        self.try_apply_role();
    }
}
