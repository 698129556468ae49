//! Elections with sentinels that have not authenticated.
//!
//! A sentinel can answer discovery queries without a password and still require one for changes. Redis sentinels and
//! older Redoubt sentinels send no password unless they are configured with one, but they need votes.
//!
//! ```text
//! candidate -> voter   is-master-down-by-addr ip port EPOCH candidate   unauthenticated: casts no vote
//! voter -> candidate   is-master-down-by-addr ip port 0 candidate       epoch 0 only reads the candidate's own vote
//! candidate -> voter   [1, candidate, EPOCH]                            the voter votes
//! candidate -> voter   is-master-down-by-addr ip port EPOCH candidate   the periodic retry returns that vote
//! ```
//!
//! Invariant: no value from an unauthenticated request reaches the state. The candidate's address comes from hello
//! messages on the password-protected servers, and the epoch comes from the candidate's reply on the voter's own link.

use crate::action::{Action, ClientId, Reply};
use crate::instance::{InstanceId, Purpose};
use crate::machine::Sentinel;
use base::{Millis, RunId};

impl Sentinel {
    /// Handles `SENTINEL IS-MASTER-DOWN-BY-ADDR` from an unauthenticated client. `args` are its four arguments.
    /// The reply, an [`Action::Reply`], reports the current vote.
    pub fn handle_unverified_vote(&mut self, client: ClientId, args: &[Vec<u8>; 4]) {
        let reply = self.is_primary_down(args, |sentinel, name, epoch, candidate| {
            sentinel.verify_candidate(name, epoch, candidate);
            let group = sentinel.groups.get(name).filter(|_| !sentinel.is_unsaved());
            group.map_or((None, 0), |group| (group.leader, group.leader_epoch))
        });
        let reply = reply.unwrap_or_else(Reply::Error);
        self.actions.push_back(Action::Reply { client, reply, needs_persist: true });
    }

    /// Queries a known sentinel for its own vote, if the vote of `epoch` is still available.
    fn verify_candidate(&mut self, name: &str, epoch: u64, candidate: RunId) {
        let Some(group) = self.groups.get(name) else { return };
        // An unknown candidate retries, and becomes known through its next hello message on a server.
        let Some(&peer) = group.sentinels.get(&candidate) else { return };
        let is_available = epoch > group.leader_epoch && epoch >= self.current_epoch;
        if !is_available || self.at(peer).command.pending.contains(&Purpose::VerifyCandidate) {
            return;
        }
        let primary = self.announced_address_of(group.primary);
        let port = primary.port.to_string();
        let args =
            ["SENTINEL", "is-master-down-by-addr", &primary.host, &port, "0", candidate.as_str()];
        self.send(peer, Purpose::VerifyCandidate, args.map(Into::into).into());
    }

    /// Votes for the sentinel `id` if it reports that the primary is down and that it has voted for itself.
    pub(crate) fn candidate_replied(&mut self, id: InstanceId, reply: &Reply, now: Millis) {
        let Reply::Array(items) = reply else { return };
        let [Reply::Integer(1), leader, Reply::Integer(epoch)] = items.as_slice() else { return };
        let name = self.at(id).group.clone();
        let is_sender = |leader: &RunId| {
            self.groups.get(&name).and_then(|group| group.sentinels.get(leader)) == Some(&id)
        };
        let candidate = leader.as_bytes().and_then(RunId::parse).filter(is_sender);
        if let (Some(candidate), Ok(epoch)) = (candidate, u64::try_from(*epoch)) {
            self.vote(&name, epoch, candidate, now);
        }
    }
}
