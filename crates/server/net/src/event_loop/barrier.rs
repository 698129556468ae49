//! Applies the reply barrier (`engine::role::barrier`) to the output of connections and to pushed messages.

use super::LoopState;
use crate::connection::Connection;
use base::{HELLO_CHANNEL, Millis};
use engine::Node;
use engine::connections::client::Class;
use engine::connections::mailbox::{Push, Urgency, Via};
use engine::role::barrier::{Hold, Release};

/// The size of the messages that one event loop holds. Subscribers are disconnected instead of exceeding it.
const HELD_PUSH_BYTES_MAX: usize = 64 << 20;

/// Decides about the connection's output. `end` is the result of [`Node::hold_for_reads`], after its commands have run.
#[inline]
pub(super) fn release(
    connection: &mut Connection,
    node: &Node,
    end: Option<&Hold>,
    now: Millis,
) -> Release {
    let offset = connection.session.last_write;
    // The fast path applies if reads need not wait and no reply is held yet: a held reply needs the full check, which
    // detects a full sync during its wait. The output is then free if the client has not written since its last reply
    // passed, or if the replica and the AOF already have its write.
    if end.is_none()
        && connection.held.is_none()
        && (offset == connection.passed || !node.must_hold(offset, now))
    {
        connection.passed = offset;
        return Release::Send;
    }
    check(connection, node, end, now)
}

/// Decides about the output of a connection that leaves its event loop.
pub(super) fn release_now(connection: &mut Connection, node: &Node) -> Release {
    check(connection, node, node.hold_for_reads().as_ref(), base::clock::monotonic())
}

#[inline(never)]
fn check(connection: &mut Connection, node: &Node, end: Option<&Hold>, now: Millis) -> Release {
    let hold = hold_of(connection, node, end);
    // Without a new write or a commit to wait for, the barrier is skipped. While the fsync is overdue it holds every
    // offset, and would stop the replies to reads too.
    let has_passed = hold.tenure.is_none() && hold.offset == connection.passed;
    match if has_passed { Release::Send } else { node.check_hold(hold, now) } {
        Release::Send => connection.passed = connection.session.last_write,
        // A killed connection is freed at the end of this iteration, so it cannot wait.
        _ if connection.dead => return Release::Drop,
        Release::Wait => {
            connection.held = Some(hold);
            return Release::Wait;
        }
        // A full sync has started a new generation during this write phase. These replies were never held and
        // acknowledge no write, so nothing in them depends on the discarded history, and they are sent.
        Release::Drop
            if hold.tenure.is_none()
                && connection.held.is_none()
                && connection.passed == connection.session.last_write => {}
        // The commit will never come, but no reply is at stake: none is buffered or due from another node, as for a
        // client that is still blocked. Unless the connection is closing anyway, it stays open, and the late reply is
        // checked when the wait ends.
        Release::Drop
            if hold.tenure.is_some()
                && connection.unsent() == 0
                && !connection.closing
                && !connection.is_pipelining() => {}
        // The outcome of the commands is unknown. Any reply could be wrong, so the client gets a disconnect, as after a
        // crash.
        Release::Drop => {
            if hold.tenure.is_some() {
                node.role().barrier().count_dropped();
            }
            connection.drop_output();
            return Release::Drop;
        }
    }
    connection.held = None;
    // The tenure stays recorded while the client is blocked, because the reply of that command is still to come.
    if hold.tenure.is_some() && connection.session.blocked.is_none() {
        connection.session.info.release_replies();
    }
    Release::Send
}

/// Returns what the output waits for. If that is the end of the log, the connection stalls, so that the offset is fixed.
fn hold_of(connection: &mut Connection, node: &Node, end: Option<&Hold>) -> Hold {
    let barrier = node.role().barrier();
    let tenure = connection.session.info.held_tenure();
    // The output depends on the writes of other clients too if a command has accessed data on an elected primary, or if
    // reads wait for the fsync. Otherwise it depends only on the client's own last write.
    let current = match end.filter(|_| tenure.is_some() || barrier.orders_reads()) {
        Some(end) => {
            let was_stalled = std::mem::replace(&mut connection.is_stalled, true);
            // A stalled connection has run nothing since its hold was taken, so that hold still covers its output.
            // Taking the new end of the log at each check would hold it for as long as other clients write.
            let held = connection.held.filter(|held| was_stalled && held.tenure == tenure);
            // If the commands have only read known shards, the last write to those shards suffices.
            let offset = || connection.session.info.held_offset().unwrap_or(end.offset);
            held.unwrap_or_else(|| Hold { offset: offset(), ..*end })
        }
        None => barrier.hold(connection.session.last_write),
    };
    // Held output retains its first generation, so that offsets reused after a full sync cannot release it.
    Hold { tenure, generation: connection.held.unwrap_or(current).generation, ..current }
}

/// Makes the output also wait for the reply of a blocked command, which may have started before the tenure.
pub(super) fn hold_late_reply(connection: &mut Connection, node: &Node, accesses_data: bool) {
    // This makes `hold_of` take a new hold, because an earlier one may end before the data in the late reply.
    connection.is_stalled = false;
    if accesses_data {
        node.hold_replies(&connection.session.info);
    }
}

/// What a voter's event loop does once the earlier writes are committed.
pub(super) enum Held {
    Push(Push),
    /// Close the connection of the subscriber with this ID.
    Close(u64),
}

fn held_bytes(push: &Push) -> usize {
    size_of::<(Hold, Held)>() + push.resp2.len() + size_of_val(push.clients.as_slice())
}

impl LoopState<'_> {
    /// Returns `push` if it can be delivered now. A message may announce a write, so it waits for the end of the log.
    #[inline]
    pub(super) fn hold_push(&mut self, push: Push) -> Option<Push> {
        // If the node has stopped holding messages, a new one still queues behind those that are held, to stay in
        // order.
        let hold =
            self.node.hold_for_message().or_else(|| self.held_pushes.back().map(|last| last.0));
        let Some(hold) = hold else { return Some(push) };
        // The empty arms are the messages that are held. Hello messages are exempt, because sentinels need them most
        // when nothing can be committed. An invalidation is held here only if its receiver's output cannot wait for the
        // commit.
        match &push.via {
            Via::Subscription(_, name) if **name != *HELLO_CHANNEL.as_bytes() => {}
            Via::Monitor => {}
            Via::Tracking(_, Urgency::AfterCommit) if !self.hold_as_reply(&push) => {}
            Via::Subscription(..) | Via::Tracking(..) | Via::Maintenance => return Some(push),
        }
        if self.held_push_bytes < HELD_PUSH_BYTES_MAX {
            self.held_push_bytes += held_bytes(&push);
            self.held_pushes.push_back((hold, Held::Push(push)));
            return None;
        }
        // The queue is full. The receivers are disconnected, because they would otherwise miss a message without
        // noticing. A client that is no longer listed has been closed already, and must not be logged and counted
        // again.
        for id in push.clients {
            if let Some(slot) =
                self.slot_of(id).filter(|_| self.node.connections().clients().get(id).is_some())
            {
                self.close_for_output(slot);
            }
        }
        None
    }

    /// Returns whether the client is a subscriber that must move, and is closed only after the messages that are held.
    pub(super) fn hold_close(&mut self, id: u64) -> bool {
        let Some(&(hold, _)) = self.held_pushes.back() else { return false };
        let client = self.node.connections().clients().get(id);
        let moves =
            client.is_some_and(|client| client.class() == Class::PubSub && client.is_leaving());
        self.held_pushes.extend(moves.then_some((hold, Held::Close(id))));
        moves
    }

    /// Makes the output of an invalidation's receiver wait for the commit, so that no later reply overtakes it. Returns false
    /// on a replica, and if the output already waits: moving its offset for each invalidation would hold it forever.
    fn hold_as_reply(&self, push: &Push) -> bool {
        let slot = push.clients.first().and_then(|&id| self.slot_of(id));
        let Some(connection) = slot.and_then(|slot| self.slots[slot].as_ref()) else {
            return false;
        };
        if connection.is_stalled
            || connection.session.blocked.is_some()
            || !self.node.commits_replies()
        {
            return false;
        }
        self.node.hold_replies(&connection.session.info);
        connection.session.info.held_tenure().is_some()
    }

    /// Delivers the messages that pass the barrier, and discards those that never will.
    #[inline(never)]
    pub(super) fn release_pushes(&mut self) {
        while let Some((hold, _)) = self.held_pushes.front() {
            let release = self.node.check_message(*hold);
            match self.held_pushes.pop_front_if(|_| release != Release::Wait) {
                None => return,
                Some((_, Held::Push(push))) => {
                    self.held_push_bytes -= held_bytes(&push);
                    if release == Release::Send {
                        // With the highest message number, the push is never placed before an existing reply.
                        self.deliver(&push, u64::MAX);
                    }
                }
                Some((_, Held::Close(id))) => {
                    if let Some(slot) = self.slot_of(id) {
                        self.close_on_demand(slot, true);
                    }
                }
            }
        }
    }
}
