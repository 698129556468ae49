//! Rules for a lossless group that rejects writes.

use super::group::Group;
use super::{Finding, Step};
use crate::doctor::topology::Topology;
use client::lossless::State;

/// Returns the reason why `group` has no quorum.
pub(super) fn missing(topology: &Topology, group: &Group<'_>) -> Finding {
    stranded(topology, group)
        .or_else(|| interrupted_disable(topology, group))
        .unwrap_or_else(|| no_quorum(topology, group))
}

/// Reports a primary that serves only reads.
pub(super) fn read_only(group: &Group<'_>) -> Option<Finding> {
    let primary = group
        .servers()
        .find(|server| server.is_primary() && server.number("lossless_read_only") == 1)?;
    let full = group.servers().filter(|server| server.text("aof_last_write_status") == "err");
    let mut evidence = vec!["its primary cannot commit, and rejects writes".to_owned()];
    evidence.extend(
        full.map(|server| format!("voter {} cannot write its append-only file", server.at())),
    );
    Some(Finding {
        name: "lossless-read-only",
        cause: format!("the lossless group of {} is read-only", primary.at()),
        evidence,
        fix: vec![Step::manual(
            "free disk space on a majority of the voters, or wait for their disks and full syncs; writes then resume",
        )],
    })
}

/// Reports voters whose disks have no room for more data.
pub(super) fn short_of_space(group: &Group<'_>) -> Option<Finding> {
    let short: Vec<_> =
        group.servers().filter(|server| server.number("lossless_short_of_space") == 1).collect();
    let cause = match short.iter().find(|server| server.is_primary()) {
        Some(primary) => format!("the lossless group of {} rejects new data", primary.at()),
        None => format!("the voter {} has no disk space for more data", short.first()?.at()),
    };
    let evidence = short.iter().map(|server| {
        let bytes = server.number("aof_current_size");
        format!("{} reports lossless_short_of_space, with an AOF of {bytes} bytes", server.at())
    });
    Some(Finding {
        name: "lossless-short-of-space",
        cause,
        evidence: evidence.collect(),
        fix: vec![Step::manual(
            "delete keys, or enlarge the voters' disks to 4 times the dataset; AOF rewrites need the free space",
        )],
    })
}

/// Reports voters whose group has left lossless mode without them. A recovery would create a second primary.
fn stranded(topology: &Topology, group: &Group<'_>) -> Option<Finding> {
    let mut others = group.voters().iter().filter_map(|voter| topology.server(&voter.address));
    let primary = others.find(|server| server.is_primary() && server.lossless().is_none())?.at();
    let mut fix =
        vec![Step::manual(format!("if {primary} has lost its data, stop it and run doctor again"))];
    for server in group.servers() {
        let description = format!(
            "otherwise the group has left lossless mode; make the voter a replica, which discards writes that {primary} does not have"
        );
        // In this order, the voter is never an asynchronous primary.
        let commands = [
            Some("LOSSLESS RESET".to_owned()),
            (!server.is_cluster_node()).then(|| format!("REPLICAOF {}", primary.words())),
            Some("LOSSLESS DISABLE".to_owned()),
        ];
        let step = |command| Step::run(&description, server.at(), command);
        fix.extend(commands.into_iter().flatten().map(step));
    }
    Some(Finding {
        name: "lossless-stranded-voter",
        cause: format!("{} is still a voter and rejects commands", group.newest.0.at()),
        evidence: vec![format!(
            "its former voter {primary} is a primary that is not in lossless mode"
        )],
        fix,
    })
}

/// Reports voters that cannot elect a primary without the absent one that ran `LOSSLESS DISABLE`.
fn interrupted_disable(topology: &Topology, group: &Group<'_>) -> Option<Finding> {
    let awaited = group.members.iter().find_map(|(_, status)| status.disabling_primary.as_ref())?;
    if group.servers().any(|server| server.addresses.contains(awaited)) {
        return None;
    }
    let mut evidence = vec![format!(
        "the voters elect no primary without {awaited}, because it may have left lossless mode"
    )];
    evidence.extend(absent(topology, group));
    Some(Finding {
        name: "lossless-disable-interrupted",
        cause: format!(
            "LOSSLESS DISABLE was interrupted, and the group of {} rejects commands",
            group.newest.0.at()
        ),
        evidence,
        fix: vec![
            Step::manual(format!("start {awaited} with its data; no acknowledged write is lost")),
            recover(group),
        ],
    })
}

fn no_quorum(topology: &Topology, group: &Group<'_>) -> Finding {
    let damaged = group.members.iter().filter(|(_, status)| status.state == State::Recovering);
    let damaged: Vec<String> = damaged
        .map(|(server, _)| {
            format!("voter {} has lost a part of its log, and abstains", server.at())
        })
        .collect();
    let available = group.members.len() - damaged.len();
    let count = group.voters().len();
    let majority = count / 2 + 1;
    let mut evidence =
        vec![format!("voters available: {available} of {count}; required: {majority}")];
    evidence.extend(absent(topology, group));
    evidence.extend(damaged);
    let fix = if available >= majority {
        vec![Step::manual(
            "if no election ends within seconds, check the voters' logs for the cause: the network, TLS, masterauth or a disk",
        )]
    } else {
        vec![
            Step::manual(
                "unless one of them has run LOSSLESS RECOVER FORCE, restart the failed voters with their data; no \
                 acknowledged write is lost",
            ),
            recover(group),
        ]
    };
    let at = group.newest.0.at();
    let cause = format!("the lossless group of {at} has no quorum and rejects commands");
    Finding { name: "lossless-no-quorum", cause, evidence, fix }
}

/// Describes each voter that is not a reachable member.
fn absent(topology: &Topology, group: &Group<'_>) -> Vec<String> {
    let voters = group.voters().iter();
    let absent = voters.filter(|voter| group.members.iter().all(|(_, it)| it.id != voter.id));
    let descriptions = absent.map(|voter| {
        let state = match topology.server(&voter.address) {
            Some(server) if server.number("loading") == 1 => "is loading its data",
            Some(_) => "has lost its data or left the group",
            None => "is unreachable",
        };
        format!("voter {} {state}", voter.address)
    });
    descriptions.collect()
}

fn recover(group: &Group<'_>) -> Step {
    Step::run(
        "or, if the data is gone, show which writes a recovery may lose; FORCE performs it, and creates a second primary \
         unless the missing voters stay down",
        group.newest.0.at(),
        "LOSSLESS RECOVER",
    )
}
