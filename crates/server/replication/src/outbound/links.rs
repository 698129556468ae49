//! The connections of all replicas, and sending the log to them.
//!
//! An event loop sends its writes itself before it replies. Up to 1 MB, this is cheaper than waking the replicas
//! thread and being woken by it (docs/internals/design.md). The replicas thread handles larger amounts, data that a socket does
//! not accept, and all data while another thread is sending.
//!
//! Invariant: data read from the log is sent only after checking, after the read, that the replication history is still
//! the one announced to the replicas. In lossless mode, only members of the group are sent data that is not committed.

use super::link::{INLINE_ROUNDS_MAX, ReplicaLink};
use crate::disk_backlog::DiskBacklog;
use crate::settings::{limits, spill_bytes};
use crate::{Shared, spill};
use base::lock::{Mutex, MutexGuard, Rank};
use base::{Millis, Offset};
use conf::ClassLimit;
use engine::Node;
use engine::role::barrier::PropagationLimit;
use oplog::ReadError;
use psync::history::History;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};

/// State shared by the replicas thread and the other threads that send the log.
pub(crate) struct Replicas {
    links: Mutex<Links>,
    /// At least one replica is connected. `Relaxed` suffices, because the fence in `insert` pairs with the one that a
    /// writer issues between appending and `flush_log`.
    any: AtomicBool,
    /// The end of the log at the last send. Written while the links are locked, before the log is read, so that it
    /// never covers bytes that no send has considered. `Relaxed` suffices, because an outdated value only causes
    /// another send.
    seen: AtomicU64,
    /// The replicas thread has been requested to send the log, and has not started yet. A writer that finds it set
    /// skips the wake-up. Both sides use an `AcqRel` swap, so the thread that clears it sees that writer's data.
    is_send_requested: AtomicBool,
}

/// The replica connections.
pub(super) struct Links {
    /// The connections by client ID.
    pub(super) by_client: BTreeMap<u64, ReplicaLink>,
    /// The replication history announced to the replicas. It follows that of the state machine once the replicas are
    /// notified.
    pub(super) announced: History,
    disk: Arc<DiskBacklog>,
}

/// The result of writing the log to the sockets.
pub(super) enum SendResult {
    /// The replicas must first be notified of a new replication history; nothing was sent.
    HistoryChanged,
    /// The sockets were written to. Lists the links to close, and whether each fell too far behind.
    Sent(Vec<(u64, bool)>),
}

impl Replicas {
    pub(crate) fn new(announced: History, disk: Arc<DiskBacklog>) -> Replicas {
        Replicas {
            links: Mutex::new(
                Rank::Replicas,
                Links { by_client: BTreeMap::new(), announced, disk },
            ),
            any: AtomicBool::new(false),
            seen: AtomicU64::new(0),
            is_send_requested: AtomicBool::new(false),
        }
    }

    /// Locks the connections.
    pub(super) fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock()
    }

    /// Adds a connection.
    pub(super) fn insert(&self, client: u64, link: ReplicaLink) {
        self.links().by_client.insert(client, link);
        self.any.store(true, Ordering::Relaxed);
        // A writer that does not see this store has already appended, so later readers of the log see its data. Writers
        // have a fence between appending and checking.
        fence(Ordering::SeqCst);
    }

    /// Removes a connection. Replies no longer wait for it.
    pub(super) fn remove(&self, client: u64, node: &Node) -> Option<ReplicaLink> {
        let mut links = self.links();
        let link = links.by_client.remove(&client);
        self.any.store(!links.by_client.is_empty(), Ordering::Relaxed);
        links.publish(node, &[]);
        link
    }

    /// Closes all connections.
    pub(super) fn end(&self, node: &Node) {
        let mut links = self.links();
        links.by_client.clear();
        self.any.store(false, Ordering::Relaxed);
        links.publish(node, &[]);
    }

    /// Returns whether the replicas thread has been requested to send since the last call.
    pub(super) fn take_send_request(&self) -> bool {
        self.is_send_requested.swap(false, Ordering::AcqRel)
    }

    /// Writes the log to the sockets.
    pub(super) fn pump(&self, links: &mut Links, node: &Node, now: Millis) -> SendResult {
        self.seen.store(node.role().log().end().0, Ordering::Relaxed);
        let mut ended = links.fill(node);
        // The data just read may belong to a history that has not been announced to the replicas.
        if node.role().replication().state().history() != links.announced {
            return SendResult::HistoryChanged;
        }
        let (hard, limits) = limits(node);
        links.spill(node, now, hard, limits);
        links.send(node, now, hard, limits, &mut ended);
        links.publish(node, &ended);
        SendResult::Sent(ended)
    }

    /// Sends the log on the calling thread, if that is quick. Returns false if work remains for the replicas thread.
    fn send_inline(&self, node: &Node) -> bool {
        let Some(mut links) = self.links.try_lock() else { return false };
        for _ in 0..INLINE_ROUNDS_MAX {
            // The replicas thread must take over for a large or costly send, a new history, a link to close, or a full
            // socket that it does not poll yet.
            let is_sent = links.by_client.values().all(ReplicaLink::is_quick_to_send)
                && matches!(self.pump(&mut links, node, base::clock::monotonic()), SendResult::Sent(ended) if ended.is_empty())
                && !links.by_client.values().any(ReplicaLink::needs_watch);
            if !is_sent || !self.is_behind(&links) {
                return is_sent;
            }
        }
        false
    }

    /// Returns whether any link is ready for more of the data that was in the log at the last send.
    pub(super) fn is_behind(&self, links: &Links) -> bool {
        let seen = Offset(self.seen.load(Ordering::Relaxed));
        links.by_client.values().any(|link| link.is_ready_for(seen))
    }
}

impl Shared {
    /// Sends new writes to the replicas, or wakes the replicas thread to do so. The caller must issue a fence after
    /// appending. Costs a few atomic loads if there are no replicas or no new writes.
    pub(crate) fn flush_log(&self) {
        let node = &*self.node;
        let replicas = &self.replicas;
        let any = replicas.any.load(Ordering::Relaxed);
        if !any || node.role().log().end().0 == replicas.seen.load(Ordering::Relaxed) {
            return;
        }
        if replicas.send_inline(node) {
            return;
        }
        if !replicas.is_send_requested.swap(true, Ordering::AcqRel) {
            self.outbound.wake.wake();
        }
    }
}

impl Links {
    /// Refills the output buffers from the log. Returns the links that cannot continue.
    fn fill(&mut self, node: &Node) -> Vec<(u64, bool)> {
        // Account for the buffers before they grow, so that they do not cause evictions.
        let buffers = self.by_client.values().map(ReplicaLink::output_buffer_bytes).sum();
        node.role().replication().set_output_buffer_bytes(buffers);
        let failed = |(&client, link): (&u64, &mut ReplicaLink)| {
            let error = link.fill(node).err()?;
            Some((client, error == ReadError::Lagged))
        };
        self.by_client.iter_mut().filter_map(failed).collect()
    }

    /// Spills the stream of lagging replicas to disk, unless writes are throttled for them.
    fn spill(&mut self, node: &Node, now: Millis, hard: u64, limits: ClassLimit) {
        let begins_at = spill::begins_at(spill_bytes(node), hard, &limits, node.buffer_bytes_max())
            .unwrap_or(u64::MAX);
        let throttles = node.settings().repl_throttle_writes.get();
        let is_far_behind = |link: &mut ReplicaLink| {
            link.behind() > begins_at && !(throttles && link.is_progressing(now))
        };
        let is_needed =
            self.by_client.values_mut().any(|link| link.is_on_disk() || is_far_behind(link));
        if !is_needed {
            return self.disk.keep_from(None);
        }
        // The files are reserved before any cursor moves to them, so that they cannot be deleted in between.
        self.disk.keep_from(self.by_client.values().filter_map(ReplicaLink::position).min());
        for link in self.by_client.values_mut() {
            if is_far_behind(link) && self.disk.has_room() {
                link.leave_memory(node.role().log(), &self.disk);
            }
        }
    }

    /// Writes as much as the sockets accept, and adds the links to close to `ended`.
    fn send(
        &mut self,
        node: &Node,
        now: Millis,
        hard: u64,
        limits: ClassLimit,
        ended: &mut Vec<(u64, bool)>,
    ) {
        let throttles = node.settings().repl_throttle_writes.get();
        let mut sent_bytes = 0;
        for (&client, link) in &mut self.by_client {
            let Ok(sent) = link.write() else {
                ended.push((client, false));
                continue;
            };
            sent_bytes += sent;
            let is_waited_for = throttles && link.is_progressing(now);
            let takes_too_much = link.exceeds(now, hard, &limits) && !is_waited_for;
            // A closing link ends once its output is sent and no other thread is writing a snapshot to it. Otherwise a
            // replica is dropped if the disk backlog has lost its position, or if it exceeds its memory limit and
            // cannot be moved to disk.
            if link.closing && link.snapshot_target.is_none() && link.unsent() == 0 {
                ended.push((client, false));
            } else if link.is_lost()
                || takes_too_much && !link.leave_memory(node.role().log(), &self.disk)
            {
                ended.push((client, true));
            }
        }
        node.telemetry().stats().repl_bytes_out.add(sent_bytes);
    }

    /// Publishes to the reply barrier the highest offset sent to a replica that is keeping up and is not in `ended`.
    fn publish(&self, node: &Node, ended: &[(u64, bool)]) {
        let lives = |client: &u64| !ended.iter().any(|(ended, _)| ended == client);
        let living = self.by_client.iter().filter(|(client, _)| lives(client));
        let handed = living.filter_map(|(_, link)| link.handed()).max();
        if node.role().barrier().publish(PropagationLimit::Handed, handed) {
            node.connections().loops().wake();
        }
    }

    /// Returns whether a snapshot is being sent.
    pub(super) fn is_sending_snapshot(&self) -> bool {
        self.by_client.values().any(|link| link.snapshot_target.is_some())
    }

    /// Returns whether any replica has not been sent all of the log.
    pub(super) fn owe(&self) -> bool {
        self.by_client.values().any(|link| link.unsent_bytes() > 0)
    }
}

#[cfg(test)]
mod tests;
