//! Serves a lossless voter from the AOF if the backlog does not have its position, as after a restart of this node.
//!
//! The group may be unable to commit until that voter has caught up, and a full sync also requires it to rewrite its AOF.
//! The reply to its PSYNC therefore waits for a search of the files. Other replicas are not served in this way, because
//! outside lossless mode, a script can write different commands to the AOF and to the stream.

use super::Outbound;
use super::aof_cursor::{AofCursor, Availability};
use super::source::Source;
use base::Millis;
use psync::primary::{PsyncOutcome, ReplicaId};
use psync::{Decision, FullReason, Request};
use std::sync::Arc;

/// A PSYNC that waits for the search.
pub(super) struct DeferredPsync {
    arguments: [Vec<u8>; 2],
    cursor: AofCursor,
    /// When a full sync starts instead, so that the replica does not time out.
    deadline: Millis,
}

impl Outbound<'_> {
    /// Starts a search for the position in the `arguments` of PSYNC, if that may avoid a full sync.
    pub(super) fn search_aof(
        &self,
        now: Millis,
        id: ReplicaId,
        arguments: &[&[u8]],
    ) -> Option<DeferredPsync> {
        let voter = self.machine.voter_of(id)?;
        self.node.role().lossless().records().marker?.voter(voter)?;
        let &[replid, offset] = arguments else { return None };
        let arguments = [replid.to_vec(), offset.to_vec()];
        let request @ Request::Continue { replid, from } = Request::parse(replid, offset)? else {
            return None;
        };
        let history = self.machine.history();
        let unconfirmed = match history.decide(request, self.window()) {
            _ if from >= self.node.role().log().end() => return None,
            Decision::FullResync(FullReason::OutOfBacklog) => None,
            // The node remembers only one former replication ID, but the files record all.
            Decision::FullResync(FullReason::UnknownHistory) if replid != history.replid2 => {
                Some(replid)
            }
            _ => return None,
        };
        let shared = Arc::clone(self.shared);
        let cursor =
            AofCursor::open(self.node, unconfirmed, from, move || shared.outbound.wake.wake())?;
        let timeout_ms = self.node.settings().repl_timeout.count().saturating_mul(1_000);
        Some(DeferredPsync { arguments, cursor, deadline: now + Millis(timeout_ms / 2) })
    }

    /// Replies to the requests whose search has finished.
    pub(super) fn finish_searches(&mut self, now: Millis) {
        for (client, mut psync) in std::mem::take(&mut self.deferred) {
            let id = ReplicaId(client);
            let availability = psync.cursor.poll();
            let mut links = self.links();
            // The connection may have closed, or sent another request.
            let Some(link) = links
                .by_client
                .get_mut(&client)
                .filter(|link| !link.closing && !self.machine.is_replica(id))
            else {
                continue;
            };
            if availability == Availability::Pending && now < psync.deadline {
                self.deferred.insert(client, psync);
                continue;
            }
            if availability == Availability::Ready {
                link.held = Some(Source::Aof(psync.cursor));
                self.machine.note_retained(id);
            }
            let ip = link.ip.clone();
            drop(links);
            let arguments = psync.arguments.each_ref().map(Vec::as_slice);
            let window = self.window();
            if let PsyncOutcome::Error(text) =
                self.machine.handle_psync(now, id, &ip, &arguments, window)
            {
                self.refuse(now, id, &text);
            }
        }
    }
}
