//! Rules for lossless mode: the quorum, the voters, and servers that are not voters yet.
//!
//! Advice that can create a second primary or discard acknowledged writes must state that.

mod group;
mod outsiders;
mod quorum;
mod shards;
mod split;
mod voters;

pub(super) use outsiders::outsiders;
pub(super) use shards::{contested_slots, mixed_shards};
pub(super) use split::splits;

use super::{Finding, Step};
use crate::doctor::topology::{FailedNode, FailureCause, Topology};
use base::HostPort;
use group::{Family, Group, members};
use std::borrow::Cow;

fn is_listed(topology: &Topology, at: &HostPort) -> bool {
    let mut statuses = topology.servers.iter().filter_map(|server| server.info.lossless());
    statuses.any(|status| status.voters.iter().any(|voter| voter.address == *at))
}

/// Returns the topology without lossless servers and the sentinels' views of them.
pub(super) fn asynchronous(topology: &Topology) -> Cow<'_, Topology> {
    if members(topology).next().is_none() {
        return Cow::Borrowed(topology);
    }
    let is_lossless = |at: &HostPort| {
        is_listed(topology, at) || topology.server(at).is_some_and(|it| it.lossless().is_some())
    };
    let mut rest = topology.clone();
    rest.servers.retain(|server| server.lossless().is_none());
    for sentinel in &mut rest.sentinels {
        sentinel
            .groups
            .retain(|group| !group.primary.iter().chain(&group.replicas).any(is_lossless));
    }
    Cow::Owned(rest)
}

/// Returns whether [`groups`] reports this node. Other causes, such as a wrong password, have their own rule.
pub(super) fn is_lost_voter(topology: &Topology, failed: &FailedNode) -> bool {
    let is_down = matches!(
        failed.cause,
        FailureCause::Refused | FailureCause::Unreachable(_) | FailureCause::Timeout
    );
    is_down && is_listed(topology, &failed.at)
}

/// Returns whether any group or shard has no quorum.
pub(super) fn lacks_quorum(topology: &Topology) -> bool {
    Family::all(topology).iter().any(|family| family.current.primary().is_none())
}

/// Returns the warning that precedes the advice to restart a server that no lossless group lists.
pub(super) fn restart_warning(topology: &Topology) -> Option<Step> {
    (!Group::all(topology).is_empty()).then(|| {
        Step::manual(
            "if it was a voter before LOSSLESS RECOVER, start only one such server at a time, and run doctor again: \
             a majority of the old voters elects a second primary",
        )
    })
}

/// Reports groups and shards without a quorum, with a voter that is not in sync, or with a wrong number of voters.
/// Groups that another one has replaced are left to [`splits`], because they must not be repaired.
pub(super) fn groups(topology: &Topology, findings: &mut Vec<Finding>) {
    let owners = topology.members().filter(|member| !member.slots.is_empty());
    let owners = owners.map(|member| member.id.as_str()).collect();
    for Family { current, others } in Family::all(topology) {
        findings.extend(quorum::read_only(&current).or_else(|| quorum::short_of_space(&current)));
        let Some(primary) = current.primary() else {
            let mut finding = quorum::missing(topology, &current);
            if !others.is_empty() {
                let warning = "first stop the voters of the other group; otherwise these steps can create a second primary";
                finding.fix.insert(0, Step::manual(warning));
            }
            findings.push(finding);
            continue;
        };
        let listed = current.voters();
        findings
            .extend(listed.iter().filter_map(|voter| voters::degraded(topology, primary, voter)));
        findings.extend(shards::misrouted(topology, primary, &current.members, &owners));
        findings.extend(voters::count(primary, listed));
    }
}

/// Reports the groups whose primary rejects writes although it has a quorum.
pub(super) fn rejected_writes(topology: &Topology, findings: &mut Vec<Finding>) {
    let groups = Group::all(topology);
    let led = groups.iter().filter(|group| group.primary().is_some());
    findings.extend(
        led.filter_map(|group| quorum::read_only(group).or_else(|| quorum::short_of_space(group))),
    );
}

/// Reports the voters that need their free disk space for a rewrite.
pub(super) fn disk_space(topology: &Topology, findings: &mut Vec<Finding>) {
    findings.extend(Group::all(topology).iter().filter_map(quorum::short_of_space));
}

#[cfg(test)]
mod tests;
