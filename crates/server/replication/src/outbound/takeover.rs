//! `PSYNC id offset FAILOVER`: the primary requests that this node, its replica, take over.
//!
//! The node first becomes the primary, and then replies to PSYNC. Writes of the old primary may still be in transit on
//! the replication link. The node waits for them, so that nothing is lost and the old primary can do a partial resync.

use super::{Message, Outbound};
use base::Millis;
use psync::failover::{FailoverTarget, TakeoverDecision};
use transport::Socket;

/// Maximum wait for writes in transit.
const ARRIVAL_MAX: Millis = Millis(5_000);

/// The state of pending takeover requests.
#[derive(Default)]
pub(super) struct PendingTakeovers {
    /// Requests that are waiting for the rest of the stream.
    pub(super) waiting: Vec<Message>,
    /// When the wait started.
    since: Option<Millis>,
}

/// Returns whether `request` is a PSYNC with the FAILOVER argument.
pub(super) fn is_takeover_request(request: &[Vec<u8>]) -> bool {
    request.get(3).is_some_and(|word| word.eq_ignore_ascii_case(b"failover"))
}

impl Outbound<'_> {
    /// Promotes this node if `request`, received on `socket`, is a valid takeover request. [`TakeoverDecision::Now`] means that
    /// the caller can reply to the request.
    pub(super) fn take_over(
        &mut self,
        now: Millis,
        client: u64,
        request: &[Vec<u8>],
        socket: &Socket,
    ) -> TakeoverDecision {
        let [_, replid, next, ..] = request else { return TakeoverDecision::Now };
        if !is_takeover_request(request) {
            return TakeoverDecision::Now;
        }
        if self.takeover.since.is_none() {
            let replid = String::from_utf8_lossy(replid).replace(char::is_control, "?");
            tracing::warn!(
                "The primary requested a switchover to this node (replication ID {replid})"
            );
        }
        let since = *self.takeover.since.get_or_insert(now);
        if socket.has_ended() {
            // After FAILOVER ABORT, the sender is the primary again and does not read this reply.
            self.takeover.since = None;
            return TakeoverDecision::Refused("ERR The request has been withdrawn.");
        }
        let decided = self.successor().decide(replid, next);
        // After the timeout, the takeover proceeds without the writes that have not arrived.
        if decided == TakeoverDecision::Later && now.since(since) < ARRIVAL_MAX {
            return TakeoverDecision::Later;
        }
        self.takeover.since = None;
        if self.node.data().failure().has_failed() {
            return TakeoverDecision::Refused(
                "ERR The dataset of this replica may be inconsistent.",
            );
        }
        if self.node.is_non_voter() {
            return TakeoverDecision::Refused(
                "ERR Only an election promotes a replica of a lossless group.",
            );
        }
        if let TakeoverDecision::Refused(_) = decided {
            return decided;
        }
        // The role cannot change during a long-running script.
        let Some(exclusive) = self.node.data().keyspace().global_lock.try_exclusive() else {
            self.takeover.since = Some(since);
            return TakeoverDecision::Later;
        };
        if let refused @ TakeoverDecision::Refused(_) = self.successor().decide(replid, next) {
            // The role of this node has changed in the meantime.
            return refused;
        }
        if let Err(error) = self.node.prepare_promotion(&exclusive) {
            tracing::error!("{error}. Rejecting the failover request");
            return TakeoverDecision::Refused(
                "ERR Cannot save the new epoch; see the log of the replica.",
            );
        }
        if let Err(error) = self.node.change_role(&exclusive, None, engine::role::Actor::Switchover)
        {
            tracing::warn!("Rejecting the failover request: {error}");
            return TakeoverDecision::Refused("ERR This replica cannot be promoted; see its log.");
        }
        drop(exclusive);
        let from = self.node.connections().clients().get(client).map(|info| info.address.clone());
        let from = from.unwrap_or_default();
        tracing::info!(
            "MASTER MODE enabled by a switchover that client id={client} addr={from} requested"
        );
        TakeoverDecision::Now
    }

    fn successor(&self) -> FailoverTarget {
        let history = self.node.role().replication().state().history();
        FailoverTarget {
            is_replica: self.node.role().is_local_replica(),
            history,
            end: self.node.role().log().end(),
        }
    }
}
