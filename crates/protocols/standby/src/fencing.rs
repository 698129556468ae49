//! How a promoted primary finds and fences the region that was active before it.
//!
//! That is normally its former source. But the source may have switched over to a third region, so a passive source is
//! watched until it replicates from this one. A region that has missed a promotion can also reuse its generation. The
//! later promotion then takes the next generation, which fences the earlier one.

use crate::decision::Refusal;
use crate::report::Report;
use crate::state::ActivePassiveState;
use std::cmp::Ordering;

/// The next request of a promoted primary to another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceRequest {
    /// `STANDBY FENCE`, to a server of a replaced region.
    Fence,
    /// `STANDBY STATE`, to a standby primary that does not replicate from this region yet.
    Watch,
    /// `STANDBY STATE`, to a source of such a standby primary. It may belong to this region, so it is not fenced blindly.
    Probe,
    /// `STANDBY ENROLL` with the next generation, to a primary that was promoted later to the same generation.
    Concede,
}

/// What a promoted primary does after a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FenceStep {
    /// The server needs no further request.
    Done,
    /// Sends another request to the server.
    Send(FenceRequest),
    /// Continues to watch the server, and probes its sources.
    ProbeSources,
    /// Changes the local state.
    Change(ActivePassiveState),
}

impl FenceRequest {
    /// Returns the step of the active primary `local` after `other` has replied to this request.
    pub fn next_step(self, local: &Report, other: &Report) -> FenceStep {
        let is_counterpart = other.identity.group == local.identity.group
            && other.identity.node != local.identity.node
            && other.state.is_regional();
        let is_follower = other.history.replid == local.history.replid;
        let is_probe = self == FenceRequest::Probe;
        // An unrelated server or this node itself needs no fence. Neither does a probed server with this node's
        // history, which is in this region or replicates from it.
        if !is_counterpart || is_probe && is_follower {
            return FenceStep::Done;
        }
        if is_probe && !other.is_primary {
            // A failover can make the replica of an active region its primary.
            return if other.state.is_passive { FenceStep::Done } else { FenceStep::Send(self) };
        }
        // The server has seen a later promotion, so it is this region that has been replaced.
        if other.state.highest > local.state.generation {
            return FenceStep::Change(local.state.fenced(other.state.highest));
        }
        if other.state.is_fenced() || is_follower {
            FenceStep::Done
        } else if other.state.is_passive {
            watch(other)
        } else if other.state.generation == local.state.generation {
            break_tie(&local.state, other)
        } else if is_probe {
            FenceStep::Send(FenceRequest::Fence)
        } else {
            // The server has been detached since it was passive.
            FenceStep::Done
        }
    }
}

fn watch(passive: &Report) -> FenceStep {
    // During a switchover to this region, the link is down without an error, or because both regions were passive.
    let is_unexpected = |error: &String| !error.ends_with(&Refusal::Passive.to_string());
    if passive.link.is_up || passive.link.error.as_ref().is_some_and(is_unexpected) {
        FenceStep::ProbeSources
    } else {
        FenceStep::Send(FenceRequest::Watch)
    }
}

fn break_tie(local: &ActivePassiveState, other: &Report) -> FenceStep {
    // Earlier releases store no time. Both regions compare the same two times, so clock errors cannot make both win.
    let order = local.promoted_at.zip(other.state.promoted_at).map(|(own, other)| own.cmp(&other));
    match order {
        None | Some(Ordering::Equal) => FenceStep::Done,
        Some(_) if !other.is_primary => FenceStep::Send(FenceRequest::Watch),
        Some(Ordering::Greater) => {
            FenceStep::Change(local.promoted(local.generation.saturating_add(1)))
        }
        Some(Ordering::Less) => FenceStep::Send(FenceRequest::Concede),
    }
}
