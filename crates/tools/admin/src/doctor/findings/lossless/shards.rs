//! Rules for the lossless shards of a cluster.

use super::group::Member;
use super::{Finding, Step};
use crate::doctor::topology::{Server, Topology};
use base::HostPort;
use std::collections::BTreeSet;

/// Reports a shard whose slots the cluster assigns to another voter than the elected `primary`. `owners` has the IDs
/// of the nodes that own slots in any view.
pub(super) fn misrouted(
    topology: &Topology,
    primary: &HostPort,
    group: &[Member<'_>],
    owners: &BTreeSet<&str>,
) -> Option<Finding> {
    let elected = topology.server(primary)?;
    let replicas = group.iter().map(|(server, _)| *server).filter(|server| !server.is_primary());
    let (owner, witness) = replicas.into_iter().find_map(|replica| {
        let id = &replica.members.iter().find(|it| it.is_myself())?.id;
        // The search for a witness reads every view, so it runs only if there is one.
        owners.contains(id.as_str()).then_some(())?;
        let routes =
            |node: &&Server| node.members.iter().any(|it| it.id == *id && !it.slots.is_empty());
        Some((replica, topology.servers.iter().find(routes)?))
    })?;
    let meet = format!("CLUSTER MEET {}", elected.at().words());
    Some(Finding {
        name: "lossless-wrong-slot-owner",
        cause: format!(
            "clients are sent to {}, but the primary of its shard is {primary}",
            owner.at()
        ),
        evidence: vec![format!(
            "{} lists {} as the owner of the shard's slots",
            witness.at(),
            owner.at()
        )],
        fix: vec![Step::run(
            "if this persists after the election, introduce the primary again",
            witness.at(),
            meet,
        )],
    })
}

/// Reports a cluster in which only some shards are in lossless mode.
pub(in super::super) fn mixed_shards(topology: &Topology, findings: &mut Vec<Finding>) {
    let has_slots =
        |server: &&Server| server.members.iter().any(|it| it.is_myself() && !it.slots.is_empty());
    let (lossless, others): (Vec<&Server>, Vec<&Server>) =
        topology.primaries().filter(has_slots).partition(|server| server.lossless().is_some());
    if lossless.is_empty() || others.is_empty() {
        return;
    }
    let convert = |server: &&Server| {
        Step::run("convert the shard; it needs 2 or 4 replicas", server.at(), "LOSSLESS BOOTSTRAP")
    };
    findings.push(Finding {
        name: "lossless-mixed-shards",
        cause: format!(
            "lossless mode is off in {} of {} shards, which can lose writes",
            others.len(),
            others.len() + lossless.len()
        ),
        evidence: vec!["slots cannot migrate between shards in different modes".to_owned()],
        fix: others.iter().map(convert).collect(),
    });
}

/// Reports the slots that lossless primaries do not serve, because another shard claims them too.
pub(in super::super) fn contested_slots(topology: &Topology, findings: &mut Vec<Finding>) {
    let all =
        topology.primaries().map(|server| (server.at(), server.text("lossless_contested_slots")));
    let contests: Vec<_> = all.filter(|(_, slots)| !slots.is_empty()).collect();
    let Some(&(at, slots)) = contests.first() else { return };
    let fix = if contests.len() == 1 {
        Step::run(
            "only on the shard whose keys are outdated: give the slots up, which deletes their keys",
            at,
            format!("CLUSTER DELSLOTSRANGE {}", slots.replace([',', '-'], " ")),
        )
    } else {
        // A command for each of them would delete both copies.
        Step::manual(
            "decide which shard has the outdated keys, and run CLUSTER DELSLOTSRANGE with the slots on that primary only, which \
             deletes its keys",
        )
    };
    let describe = |(at, slots): &(&HostPort, &str)| {
        format!("{at} retains the keys of the slots {slots}, but does not serve them")
    };
    findings.push(Finding {
        name: "lossless-contested-slots",
        cause: format!("{at} and another shard both own the slots {slots}"),
        evidence: contests.iter().map(describe).collect(),
        fix: vec![fix],
    });
}
