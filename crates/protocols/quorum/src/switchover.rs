//! Switchover, which Raft calls leadership transfer.
//!
//! The primary pauses its clients until the target has the entire log, and until a majority has confirmed a time after
//! the pause began. All held replies can then be sent. It resigns, which ends its lease, and instructs the target to
//! start an election that does not wait for that lease.

use crate::host::{Facts, Host};
use crate::leader::acked;
use crate::machine::{Quorum, Role};
use crate::marker::Voter;
use crate::message::{RequestBody, ResponseBody};
use crate::status::VoterState;
use base::{HostPort, Millis, RunId};

/// How long the target may take to catch up, unless the user sets a timeout.
const TIMEOUT: Millis = Millis(5_000);

/// A switchover in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Switchover {
    target: Voter,
    paused_at: Millis,
    deadline: Millis,
}

/// The reason why a switchover cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwitchoverError {
    /// The server is not the primary.
    #[error("FAILOVER is not valid when server is a replica.")]
    NotPrimary,
    /// The group has no primary that could hand its role over.
    #[error("Cannot switch over: the lossless group has no primary")]
    NoPrimary,
    /// A switchover is in progress.
    #[error("FAILOVER already in progress.")]
    InProgress,
    /// There is no switchover to abort.
    #[error("No failover in progress.")]
    NotInProgress,
    /// The voters are changing.
    #[error("Cannot switch over while the voters of the lossless group are changing")]
    Changing,
    /// The group cannot commit, so a successor could not even serve reads.
    #[error(
        "Cannot switch over: the lossless group cannot commit, and is read-only. Free disk space on a majority of its voters"
    )]
    ReadOnly,
    /// The target is not another voter.
    #[error("FAILOVER target HOST and PORT is not a replica.")]
    UnknownTarget,
    /// The target, or every other voter, is unreachable or behind.
    #[error("Cannot switch over: no eligible voter is in sync; see LOSSLESS STATUS")]
    NotInSync,
}

impl Quorum {
    /// Starts a switchover to the voter at `target`, or to the most up-to-date one.
    ///
    /// # Errors
    /// Returns the reason why it cannot start.
    pub fn begin_switchover(
        &mut self,
        host: &mut impl Host,
        target: Option<&HostPort>,
        timeout: Option<Millis>,
    ) -> Result<(), SwitchoverError> {
        let now = host.now();
        let facts = host.facts();
        let (Role::Leader(leader), Some(marker)) = (&self.role, self.marker(&facts)) else {
            return Err(SwitchoverError::NotPrimary);
        };
        if leader.switchover.is_some() {
            return Err(SwitchoverError::InProgress);
        }
        if self.change.is_some() || marker.is_final {
            return Err(SwitchoverError::Changing);
        }
        if self.is_read_only(host, &marker) {
            return Err(SwitchoverError::ReadOnly);
        }
        let state = |voter: &Voter| self.voter_state(now, &facts, voter.id);
        let target = match target {
            Some(address) => {
                let mut others =
                    marker.voters.iter().filter(|voter| state(voter) != VoterState::Primary);
                let voter = others.find(|voter| voter.address == *address);
                Some(voter.ok_or(SwitchoverError::UnknownTarget)?.clone())
            }
            None => self.best_successor(now, &facts),
        };
        let target = target.filter(|voter| state(voter) == VoterState::InSync);
        let target = target.ok_or(SwitchoverError::NotInSync)?;
        host.log(format!("Switching over to {}", target.address));
        host.pause(true);
        // The time is read after the pause has taken effect, so that a lease beyond it covers every command that has
        // run.
        let paused_at = host.now();
        let deadline = Millis(paused_at.0.saturating_add(timeout.unwrap_or(TIMEOUT).0));
        if let Role::Leader(leader) = &mut self.role {
            leader.switchover = Some(Switchover { target, paused_at, deadline });
        }
        self.request_confirmation(paused_at);
        Ok(())
    }

    /// Aborts the switchover, unless the primary has already resigned.
    ///
    /// # Errors
    /// Returns an error if there is none.
    pub fn abort_switchover(&mut self, host: &mut impl Host) -> Result<(), SwitchoverError> {
        let Role::Leader(leader) = &mut self.role else {
            return Err(SwitchoverError::NotInProgress);
        };
        leader.switchover.take().ok_or(SwitchoverError::NotInProgress)?;
        host.pause(false);
        Ok(())
    }

    /// Requests that the primary hand its role over to this replica.
    ///
    /// # Errors
    /// Returns an error if there is no primary.
    pub fn request_switchover(&mut self, host: &mut impl Host) -> Result<(), SwitchoverError> {
        let primary = self.follower.primary.clone().ok_or(SwitchoverError::NoPrimary)?;
        let to = Voter { id: primary.id, address: primary.address };
        self.send(host, &to, self.term(), RequestBody::Switchover);
        Ok(())
    }

    pub(crate) fn handle_switchover_request(
        &mut self,
        host: &mut impl Host,
        from: RunId,
    ) -> ResponseBody {
        let marker = self.marker(&host.facts());
        if let Some(Voter { address, .. }) = marker.as_ref().and_then(|marker| marker.voter(from))
            && let Err(error) = self.begin_switchover(host, Some(address), None)
        {
            host.log(format!("Ignoring the switchover request of {address}: {error}"));
        }
        ResponseBody::Nothing
    }

    /// Returns the voter in sync that has the longest log, preferably one without a fault.
    pub(crate) fn best_successor(&self, now: Millis, facts: &Facts) -> Option<Voter> {
        let marker = self.marker(facts)?;
        let is_in_sync =
            |voter: &&Voter| self.voter_state(now, facts, voter.id) == VoterState::InSync;
        marker
            .voters
            .iter()
            .filter(is_in_sync)
            .max_by_key(|voter| (self.is_faultless(voter), acked(facts, voter.id)))
            .cloned()
    }

    pub(crate) fn advance_switchover(&mut self, host: &mut impl Host, facts: &Facts) {
        let Role::Leader(leader) = &self.role else { return };
        let Some(Switchover { target, paused_at, deadline }) = leader.switchover.clone() else {
            return;
        };
        // With the entire log committed and the lease confirmed, no held reply is dropped. With the entire log on the
        // target, no voter refuses it because of its position.
        let is_complete = facts.commit >= facts.end && acked(facts, target.id) >= Some(facts.end);
        if is_complete && leader.confirmed > paused_at {
            // The resignation precedes the request, because the target's election does not wait for this primary's
            // lease.
            self.resign(host, true);
            self.paused_until = Some(host.now() + self.settings.stall_timeout());
            self.send(host, &target, self.term(), RequestBody::TakeOver);
        } else if host.now() >= deadline && self.abort_switchover(host).is_ok() {
            host.log(format!(
                "Aborted the switchover: {} has not caught up in time",
                target.address
            ));
        }
    }
}
