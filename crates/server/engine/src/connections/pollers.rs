//! Pollers: the poll links that have found a queue empty, and wait for a notice instead of blocking on it.
//!
//! A change of a queue that exists wakes only its first poller, which then has the *turn*. A pop that leaves elements is a change
//! too, so the turn passes on until the queue is empty. A poller that no longer waits passes it on with CLIENT WAKE. In case one
//! has stopped without that, the next one is woken after 100 ms.

use super::blocking::DbKey;
use base::Millis;
use std::collections::{HashMap, VecDeque};

/// The interval at which a waiting client tries all its queues again, which renews its registrations.
pub const RENEWAL_INTERVAL: Millis = Millis(10_000);
/// A registration that has not been renewed for this time belongs to a client that no longer waits.
const LIFETIME: Millis = Millis(2 * RENEWAL_INTERVAL.0);

/// The pollers of all keys.
#[derive(Debug, Default)]
pub(super) struct Pollers(HashMap<DbKey, Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// The client ID of each link and the time of its last attempt, in the order of their arrival.
    links: VecDeque<(u64, Millis)>,
    /// A link has been woken, and the key has not been seen empty since.
    has_turn: bool,
}

impl Pollers {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn has(&self, key: &DbKey) -> bool {
        self.0.contains_key(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &DbKey> {
        self.0.keys()
    }

    /// Registers a link that has found `key` empty. It retains its position if it has one.
    pub(super) fn add(&mut self, key: DbKey, link: u64, now: Millis) {
        let queue = self.0.entry(key).or_default();
        queue.has_turn = false;
        match queue.links.iter_mut().find(|(id, _)| *id == link) {
            Some((_, tried_at)) => *tried_at = now,
            None => queue.links.push_back((link, now)),
        }
    }

    /// Removes and returns the first link of `key`.
    pub(super) fn take_first(&mut self, key: &DbKey) -> Option<u64> {
        let queue = self.0.get_mut(key)?;
        queue.has_turn = true;
        let first = queue.links.pop_front();
        if queue.links.is_empty() {
            self.0.remove(key);
        }
        first.map(|(id, _)| id)
    }

    /// Removes the expired registrations, and returns the keys whose turn may have been lost.
    pub(super) fn sweep(&mut self, now: Millis) -> Vec<DbKey> {
        let mut unfinished = Vec::new();
        self.0.retain(|key, queue| {
            while queue
                .links
                .pop_front_if(|(_, tried_at)| now.since(*tried_at) > LIFETIME)
                .is_some()
            {}
            if std::mem::take(&mut queue.has_turn) {
                unfinished.push(key.clone());
            }
            !queue.links.is_empty()
        });
        unfinished
    }
}
