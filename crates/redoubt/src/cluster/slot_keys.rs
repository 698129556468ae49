//! What is to be done about the keys of whole slots, which may take a while.
//!
//! One thread does it, in the order in which it is wanted: so keys that come back with a slot are never taken for those
//! that had to go.

use super::Shared;
use super::pace::Pace;
use ::cluster::{Arrivals, SlotSet};
use engine::pipeline::Worker;
use keyspace::Slot;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

/// Keys that are brought to where clients find them before the clients of their slots go on.
const SETTLED_AT_ONCE: usize = 4_096;

/// Something to be done.
enum Chore {
    /// Other nodes have taken these slots over.
    Delete(SlotSet),
    /// Keys have come with slots.
    Arrived(Arrivals),
}

/// The way to the thread, which is there once it is needed.
pub(super) struct SlotKeys {
    shared: Arc<Shared>,
    chores: Option<Sender<Chore>>,
}

impl SlotKeys {
    pub(super) fn new(shared: &Arc<Shared>) -> SlotKeys {
        SlotKeys { shared: Arc::clone(shared), chores: None }
    }

    /// Has done what the machine wants to be done.
    pub(super) fn tend(&mut self) {
        let mut machine = self.shared.machine.lock();
        let (lost, arrivals) = (machine.take_lost(), machine.take_arrivals());
        drop(machine);
        if !lost.is_empty() {
            self.send(Chore::Delete(lost));
        }
        if arrivals != Arrivals::default() {
            self.send(Chore::Arrived(arrivals));
        }
    }

    fn send(&mut self, chore: Chore) {
        let chores = self.chores.get_or_insert_with(|| {
            let (sender, receiver) = channel();
            let shared = Arc::clone(&self.shared);
            let body = move || run(&shared, &receiver);
            if let Err(error) = thread::Builder::new().name("slot-keys".into()).spawn(body) {
                tracing::error!("The keys of slots that have moved stay where they are: {error}");
            }
            sender
        });
        if chores.send(chore).is_err() {
            // The next ones try again.
            self.chores = None;
        }
    }
}

fn run(shared: &Shared, chores: &Receiver<Chore>) {
    let Some(mut worker) = Worker::new(&shared.node) else {
        tracing::error!("no seat is left for who sees to the keys of slots");
        return;
    };
    while let Ok(chore) = chores.recv() {
        match chore {
            Chore::Delete(slots) => delete(shared, &mut worker, &slots),
            Chore::Arrived(Arrivals { settle, drop }) => {
                if !drop.is_empty() {
                    worker.drop_staged(drop.iter().map(Slot));
                    shared.machine.lock().handle_dropped();
                }
                settle_all(shared, &mut worker, &settle);
            }
        }
    }
}

fn delete(shared: &Shared, worker: &mut Worker<'_>, lost: &SlotSet) {
    let (mut deleted, mut pace) = (0, Pace::begin());
    for slot in lost.iter() {
        let routes = shared.node.slots.routes();
        // It may have come back meanwhile, or be on its way.
        let is_gone = !routes.is_ours(slot) && !routes.open.contains_key(&slot);
        let keys = if is_gone { worker.drop_slots([Slot(slot)]) } else { 0 };
        deleted += keys;
        pace.after(keys);
    }
    if deleted > 0 {
        tracing::warn!("Deleted {deleted} keys of {} slots that another node has", lost.len());
    }
}

/// Brings the keys of slots to where clients find them, who wait for it.
fn settle_all(shared: &Shared, worker: &mut Worker<'_>, slots: &SlotSet) {
    let (mut settled, mut keys) = (SlotSet::default(), 0);
    let mut pace = Pace::begin();
    for slot in slots.iter() {
        let of_slot = worker.settle_slots([Slot(slot)]);
        keys += of_slot;
        pace.after(of_slot);
        settled.insert(slot);
        if keys >= SETTLED_AT_ONCE {
            shared.settled(&settled);
            (settled, keys) = (SlotSet::default(), 0);
        }
    }
    if !settled.is_empty() {
        shared.settled(&settled);
    }
}

impl Shared {
    fn settled(&self, slots: &SlotSet) {
        self.machine.lock().handle_settled(slots);
        self.do_duty();
    }
}
