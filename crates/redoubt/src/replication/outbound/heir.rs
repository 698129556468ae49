//! `PSYNC id offset FAILOVER`: the primary asks this node, its replica, to take over.
//!
//! The node becomes the primary first and then answers PSYNC as one. What the old primary has written may still be on
//! its way over the link to it; that is waited for, so that nothing is lost and the old one can continue.

use super::{Message, Outbound};
use base::Millis;
use engine::replication::State;
use psync::failover::{Successor, TakeOver};
use transport::Socket;

/// How long what is on its way is waited for.
const ARRIVAL_MAX: Millis = Millis(5_000);

/// The request to take over.
#[derive(Default)]
pub(super) struct Heir {
    /// Those who have asked and wait for the rest of the stream.
    pub(super) waiting: Vec<Message>,
    /// Since when.
    since: Option<Millis>,
}

/// Whether these are the words of PSYNC with FAILOVER.
pub(super) fn asks_to_take_over(request: &[Vec<u8>]) -> bool {
    request.get(3).is_some_and(|word| word.eq_ignore_ascii_case(b"failover"))
}

impl Outbound<'_> {
    /// Becomes the primary if `request`, which came over `socket`, asks for that and it can be; [`TakeOver::Now`]
    /// means that the request can be answered.
    pub(super) fn take_over(
        &mut self,
        now: Millis,
        client: u64,
        request: &[Vec<u8>],
        socket: &Socket,
    ) -> TakeOver {
        let [_, replid, next, ..] = request else { return TakeOver::Now };
        if !asks_to_take_over(request) {
            return TakeOver::Now;
        }
        if self.heir.since.is_none() {
            let replid = String::from_utf8_lossy(replid).replace(char::is_control, "?");
            tracing::warn!("Failover request received for replid {replid}.");
        }
        let since = *self.heir.since.get_or_insert(now);
        if socket.has_ended() {
            // FAILOVER ABORT: it is the primary again. Nobody reads this.
            self.heir.since = None;
            return TakeOver::Refused("ERR The request has been withdrawn.");
        }
        let decided = self.successor().decide(replid, next);
        if decided == TakeOver::Later && now.since(since) < ARRIVAL_MAX {
            return TakeOver::Later;
        }
        self.heir.since = None;
        if self.node.failure.is_there() {
            return TakeOver::Refused("ERR The data here may be half changed.");
        }
        if let TakeOver::Refused(_) = decided {
            return decided;
        }
        // While a program runs for long, nothing changes hands.
        let Some(alone) = self.node.keyspace.gate.try_exclusive() else {
            self.heir.since = Some(since);
            return TakeOver::Later;
        };
        if let refused @ TakeOver::Refused(_) = self.successor().decide(replid, next) {
            // Its role has changed meanwhile.
            return refused;
        }
        if let Err(error) = self.node.prepare_promotion(&alone) {
            tracing::error!("{error}. Rejecting the failover request");
            return TakeOver::Refused("ERR Cannot save the new epoch; see the log of the replica.");
        }
        self.node.change_role(&alone, None);
        drop(alone);
        let from = self.node.clients.get(client).map(|info| info.address.clone());
        let from = from.unwrap_or_default();
        tracing::info!("MASTER MODE enabled (failover request from 'id={client} addr={from}')");
        TakeOver::Now
    }

    fn successor(&self) -> Successor {
        let State { history, .. } = *self.node.replication.state();
        Successor {
            is_replica: self.node.replication.is_replica(),
            history,
            end: self.node.log.end(),
        }
    }
}
