//! What the role, the pauses and the fence together mean for commands and clients. Three properties are separate:
//!
//! - The node is a replica ([`super::Role::is_replica`]). It reports this to clients and rejects their writes.
//! - Commands emit effects ([`Node::originates`]). They do not on a replica or a staging node ([`Node::staging_node`]),
//!   because the source of the commands has already emitted them.
//! - The node expires and evicts keys on its own ([`Node::removes_keys`]). This also requires that the log may grow.

use crate::connections::client::{Class, ClientInfo};
use crate::connections::mailbox::Message;
use crate::connections::maintenance::Notice;
use crate::gates;
use crate::node::Node;
use crate::role::fence::PAUSE_MIN;
use base::Millis;
use std::sync::Arc;

/// The states in which the replication log must not grow.
const LOG_FROZEN: u32 = gates::MUTE
    | gates::PAUSED
    | gates::PAUSED_WRITES
    | gates::LOADING
    | gates::FAILED
    | gates::NO_PRIMARY
    | gates::FENCED;

impl Node {
    /// Returns whether commands emit effects. Costs one load.
    #[inline]
    pub fn originates(&self) -> bool {
        self.active_gates() & gates::MUTE == 0
    }

    /// Returns whether a lookup removes an expired key. With a change listener it does not, because another
    /// primary may have extended the expiry. Costs one load.
    #[inline]
    pub fn expires(&self) -> bool {
        self.active_gates() & (LOG_FROZEN | gates::IMPORT_MODE | gates::RECORDING) == 0
    }

    /// Returns whether the node expires and evicts keys. It does not while the log must not grow: while writes are
    /// paused or rejected, data is loading, or the primary is fenced. Nor does it in import mode, or while it catches up
    /// with other primaries. Costs one load.
    #[inline]
    pub fn removes_keys(&self) -> bool {
        self.active_gates() & (LOG_FROZEN | gates::IMPORT_MODE | gates::CATCHING_UP) == 0
    }

    /// Returns whether this is a primary with `import-mode yes`. Costs one load.
    #[inline]
    pub fn is_in_import_mode(&self) -> bool {
        self.active_gates() & gates::IMPORT_MODE != 0
    }

    /// Returns whether the replicas thread may append a `PING` or a request for acknowledgments. `is_for_shutdown` is
    /// set for the request that a shutdown waits for.
    pub fn may_extend_log(&self, is_for_shutdown: bool) -> bool {
        let pause = &self.role().pause;
        // A shutdown needs a final offset. The only exception is its own request, while it still waits for the
        // replicas.
        let is_stopped =
            pause.is_stopping() && !(is_for_shutdown && pause.stop_deadline().is_some());
        // A switchover waits for a replica to reach the end of the log, which must not move. After a process pause,
        // this node may have been replaced, and even a PING would make its log diverge from that of its successor.
        self.originates()
            && !pause.is_failing_over()
            && !is_stopped
            && !self.role().fence.holds(base::clock::monotonic())
    }

    /// Returns whether writes wait for a time that their clients may give up on: during a pause or an election, or
    /// without a lease.
    pub fn is_paused(&self, now: Millis) -> bool {
        let is_fenced = self.active_gates() & gates::FENCED != 0;
        self.role().pause.is_running(now)
            || self.awaits_election(now)
            || is_fenced && self.role().fence.has_lease_ended(now)
    }

    /// Returns whether a write that has to wait may end up running on another node: a switchover is in progress or
    /// complete.
    pub(crate) fn is_changing_role(&self) -> bool {
        self.role().pause.is_failing_over() || self.role().is_replica()
    }

    /// Sends a maintenance notification to the clients that requested them. Does nothing in cluster mode, where clients
    /// track several primaries and follow redirections.
    pub fn notify_clients(&self, notice: Notice<'_>) {
        if !self.data().slots().is_on() {
            self.connections().maintenance().notify(
                self.connections().clients(),
                self.connections().loops(),
                self.settings(),
                notice,
            );
        }
    }

    /// Returns whether a client that is about to be closed may be served once more, because it could not have
    /// discovered the new primary earlier. Behind an address that tracks the primary, a client never can.
    pub fn allows_last_request(&self, client: &ClientInfo) -> bool {
        // Sentinel may learn of the promotion before this node does.
        let is_demoted = self.role().pause.is_forwarding(base::clock::monotonic())
            || self.role().pause.is_failing_over() && self.role().is_replica();
        // A parked EXEC is flagged as blocked, but still gets a reply (`pipeline/switchover.rs`).
        let is_blocked = client.is_blocked() && client.watching() == 0;
        // With these settings, a replica forwards writes at any time, so the last request still reaches the primary.
        let forwards = self.settings().replica_forward.get()
            && self.disconnects_writers()
            && self.role().is_replica();
        (is_demoted || forwards) && client.class() == Class::Normal && !is_blocked
    }

    /// Closes the connection of a subscriber. After a switchover, it first receives the messages in its output buffer.
    pub fn close_subscriber(&self, client: &ClientInfo) {
        if self.is_switching_over(client) {
            client.mark_leaving();
            self.connections().loops().send(client, Message::Close(client.id, true));
        } else {
            self.close_client(client);
        }
    }

    /// Connects the fence to this node, so that its changes take effect immediately.
    pub fn attach_fence(self: &Arc<Node>) {
        let node = Arc::downgrade(self);
        self.role().fence.set_waker(Box::new(move || {
            if let Some(node) = node.upgrade() {
                node.derive_gates();
                node.connections().loops().wake();
            }
        }));
    }

    /// Closes the fence if the lease has ended, or if the process was paused between the previous event loop iteration
    /// at `before` and this one at `now`. Called before any command runs.
    #[inline]
    pub fn check_fence(&self, before: Millis, now: Millis) {
        // A lease ends without any event, so each iteration checks the time. That is needless if the fence is already
        // closed, on a replica (`MUTE`), and on a lossless primary (`COMMIT`), whose barrier has its own lease.
        if now.since(before) > PAUSE_MIN {
            self.handle_process_pause(now, now.since(before).0);
        } else if self.role().fence.has_lease_ended(now)
            && self.active_gates() & (gates::FENCED | gates::MUTE | gates::COMMIT) == 0
        {
            self.derive_gates();
        }
    }

    #[cold]
    fn handle_process_pause(&self, now: Millis, paused_ms: u64) {
        if self.role().needs_fence() && self.role().fence.begin(now) {
            let until = if self.settings().cluster_enabled.get() {
                "a majority of the cluster's primaries have responded"
            } else {
                "Sentinel confirms that this node is still the primary"
            };
            tracing::warn!("Process was paused for {paused_ms} ms; blocking clients until {until}");
        }
        // The lease may have ended meanwhile.
        self.derive_gates();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::pause::Extent;
    use base::HostPort;
    use conf::Settings;

    #[test]
    fn role_properties_are_independent() {
        let node = Node::new(Arc::new(Settings::default()), &[], 1);
        let properties =
            |node: &Node| (node.role().is_replica(), node.originates(), node.expires());
        assert_eq!(properties(&node), (false, true, true), "a primary");
        assert_eq!(properties(&node.staging_node()), (false, false, false), "a staging node");
        node.pause_clients(Millis(u64::MAX), Extent::Writes);
        assert_eq!(properties(&node), (false, true, false), "a paused primary");
        let primary = HostPort::new("127.0.0.1", 1);
        node.change_role(
            &node.data().keyspace().global_lock.exclusive(),
            Some(primary),
            crate::role::Actor::Sentinel,
        )
        .unwrap();
        assert_eq!(properties(&node), (true, false, false), "a replica");
    }
}
