//! Requests that a demoted primary cannot forward: blocking commands, and transactions that watch keys.
//!
//! They are parked until the sentinels report the new primary. Then the connection is closed, and the client library
//! queries Sentinel. A watching transaction is first aborted as if a key had changed, which every such client handles by
//! retrying. Without that reply, redis-py reconnects to this node for `UNWATCH` and never queries Sentinel again.

use super::worker::Worker;
use crate::command::CommandEntry;
use crate::connections::session::Session;
use crate::connections::transaction;
use crate::context::Outcome;
use crate::role::failover::forwarding_grace;
use resp::reply::Writer;
use spec::Flag;

impl Worker<'_> {
    /// Ends the connection of a request that has to wait, if it cannot be forwarded and the new primary is announced.
    #[cold]
    pub(super) fn dismiss(
        &mut self,
        session: &mut Session,
        command: &CommandEntry,
        out: &mut Vec<u8>,
    ) -> Option<Outcome> {
        let node = self.node;
        let now = base::clock::monotonic();
        let is_watching = command.flags.has(Flag::RunsQueued) && session.watched.is_some();
        // Either a sentinel has disconnected the client, or forwarding is in its final grace period, which starts when
        // a sentinel confirms the new primary. Any earlier, the client would be sent back to this node.
        let is_announced = session.info.is_leaving()
            || node.role().pause().is_forwarding(now)
                && !node.role().pause().is_forwarding(now + forwarding_grace(node));
        if !is_announced || !(is_watching || command.flags.has(Flag::Blocking)) {
            return None;
        }
        if is_watching {
            transaction::take_queue(session);
            transaction::unwatch(node, session);
            Writer::new(out, session.protocol).null_array();
        }
        session.info.mark_leaving();
        Some(Outcome::Close)
    }
}
