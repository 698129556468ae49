//! The return to asynchronous replication: `LOSSLESS DISABLE`.
//!
//! It is a change by joint consensus, from the voters to their primary alone. The *final* marker is the joint
//! configuration: a candidate whose log ends with it needs the vote of its author in addition to a majority. Once the
//! marker is committed, no primary can be elected without that vote, so the author leaves the mode, and then instructs
//! the others to follow. No other voter leaves before that. An election that comes first cancels the change.

use crate::change::ChangeError;
use crate::error::SaveError;
use crate::host::{Facts, Host};
use crate::machine::Quorum;
use crate::marker::{Marker, Voter};
use crate::message::{Primary, Request, RequestBody, Response, ResponseBody};
use crate::vote::VoteFile;
use base::Millis;
use std::sync::Arc;

/// The state of a primary that has left the mode, until all other voters have. Its vote file has the final marker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Departure {
    /// The voters that have not confirmed that they have left.
    remaining: Vec<Voter>,
    since: Millis,
    pub(crate) notify_at: Millis,
}

impl Departure {
    /// Returns the error that names the remaining voters.
    pub(crate) fn stranded(&self) -> ChangeError {
        let addresses: Vec<_> = self.remaining.iter().map(|one| one.address.to_string()).collect();
        ChangeError::Stranded(addresses.join(", "))
    }
}

impl Quorum {
    /// Leaves the mode as the primary, which has committed its final `marker`. Returns whether it has left. A
    /// failed save may have replaced the file, but this server cannot vote without replacing that again.
    pub(crate) fn depart(&mut self, host: &mut impl Host, marker: &Arc<Marker>) -> bool {
        if let Err(error) = self.disable(host, &VoteFile::Disabled(Arc::clone(marker))) {
            host.log(format!("Cannot disable lossless mode: {error}"));
            return false;
        }
        self.begin_departure(host, marker);
        true
    }

    /// Starts to notify the other voters of `marker`, after this server has left the mode or restarted since.
    pub(crate) fn begin_departure(&mut self, host: &impl Host, marker: &Marker) {
        let Some(Voter { id, address }) = marker.author().cloned() else { return };
        let primary = Primary { id, address, node: self.settings.node, term: marker.term };
        let remaining = marker.others(id).cloned().collect();
        let now = host.now();
        self.disabled = Some((marker.group, primary));
        self.departure = Some(Departure { remaining, since: now, notify_at: now });
    }

    /// Notifies the remaining voters, or removes the vote file if there are none.
    pub(crate) fn advance_departure(&mut self, host: &mut impl Host, facts: &Facts) {
        let (Some(departure), Some((group, primary))) = (&mut self.departure, &self.disabled)
        else {
            return;
        };
        let now = host.now();
        let is_complete = departure.remaining.is_empty();
        if now >= departure.notify_at {
            departure.notify_at = now + self.settings.heartbeat_period();
            for Voter { id: to, address } in &departure.remaining {
                let from = primary.id;
                let term = primary.term;
                let body = RequestBody::Disable(primary.clone());
                host.send(address, Request { group: *group, from, to: *to, term, body });
            }
        }
        // After a failover, the file must not make this server start as a primary.
        if (is_complete || !facts.is_primary)
            && let Err(error) = self.end_departure(host)
        {
            host.log(format!("Cannot complete LOSSLESS DISABLE: {error}"));
        }
    }

    /// Stops waiting for the remaining voters, if this server does.
    pub(crate) fn end_departure(&mut self, host: &mut impl Host) -> Result<(), SaveError> {
        let Some(departure) = &self.departure else { return Ok(()) };
        let result =
            if departure.remaining.is_empty() { Ok(()) } else { Err(departure.stranded()) };
        host.save(&VoteFile::Absent)?;
        self.departure = None;
        self.end_change(host, result);
        Ok(())
    }

    /// Returns the error for a `LOSSLESS DISABLE` that has waited too long for the other voters.
    pub(crate) fn check_departure(&self, now: Millis) -> Result<(), ChangeError> {
        let is_overdue = |one: &&Departure| now.since(one.since) > self.settings.stall_timeout();
        self.departure.as_ref().filter(is_overdue).map_or(Ok(()), |one| Err(one.stranded()))
    }

    /// Handles a response that may confirm that a voter has left.
    pub(crate) fn note_departed(&mut self, host: &mut impl Host, response: &Response) {
        // A voter that has just left responds with `Unknown`, and to later requests with `Disabled`.
        if let (Some(departure), Some((group, _))) = (&mut self.departure, &self.disabled)
            && *group == response.group
            && matches!(response.body, ResponseBody::Unknown | ResponseBody::Disabled(_))
        {
            departure.remaining.retain(|voter| voter.id != response.from);
            self.advance_departure(host, &host.facts());
        }
    }

    /// Leaves a group whose `primary` has left the mode, and replicates from it. The term does not matter, because the
    /// group has had no later primary.
    pub(crate) fn handle_disable(
        &mut self,
        host: &mut impl Host,
        primary: &Primary,
    ) -> ResponseBody {
        let Some(vote) = self.vote else { return ResponseBody::Nothing };
        // No heartbeat follows, so a voter that has lost this primary must be pointed to it before it leaves the mode.
        if self.follower.primary.as_ref() != Some(primary) {
            self.fence(host, "the group has returned to asynchronous replication");
            host.follow(Some(primary));
        }
        if let Err(error) = self.disable(host, &VoteFile::Absent) {
            return ResponseBody::Refused(error.to_string());
        }
        self.disabled = Some((vote.group, primary.clone()));
        ResponseBody::Unknown
    }

    /// Saves `file`, and returns to asynchronous replication.
    pub(crate) fn disable(
        &mut self,
        host: &mut impl Host,
        file: &VoteFile,
    ) -> Result<(), SaveError> {
        host.save(file)?;
        host.log("Lossless mode is disabled; this server now replicates asynchronously".to_owned());
        self.is_required = false;
        self.leave(host);
        Ok(())
    }
}
