//! Rules that check whether the sentinels could fail over if the primary failed now.

use super::{Finding, Step, set};
use crate::doctor::topology::{Server, Topology};
use std::collections::BTreeMap;

/// With 2 sentinels, losing one makes failover impossible.
const SENTINELS_MIN: usize = 3;

/// Reports groups whose sentinels cannot reach the quorum.
pub(super) fn no_quorum(topology: &Topology, findings: &mut Vec<Finding>) {
    for (name, views) in topology.groups() {
        let no_quorum_view =
            views.iter().find_map(|view| Some((view, view.1.quorum_error.as_ref()?)));
        let Some(((sentinel, group), text)) = no_quorum_view else { continue };
        let known = group.sentinels.len() + 1;
        let mut fix =
            vec![Step::manual("restart the failed sentinels, or let them reach each other")];
        if known < 3 {
            // A quorum of 1 would hide the cause, and allow a split brain.
            fix.push(Step::manual("run at least 3 sentinels, and check that they announce addresses at which they reach each other (sentinel announce-ip)"));
        } else if group.quorum > known as u64 {
            let most = known / 2 + 1;
            let steps = views.iter().map(|(sentinel, _)| {
                let description = format!("lower the quorum to {most} of {known}");
                Step::run(description, sentinel.at(), format!("SENTINEL SET {name} quorum {most}"))
            });
            fix = steps.collect();
        }
        findings.push(Finding {
            name: "no-quorum",
            cause: format!("the sentinels of {name} have no quorum for a failover"),
            evidence: vec![
                format!("{} reports: {text}", sentinel.at()),
                format!("quorum is {}, and {known} sentinels are known", group.quorum),
            ],
            fix,
        });
    }
}

/// Reports groups whose sentinels disagree on the primary.
pub(super) fn disagreement(topology: &Topology, findings: &mut Vec<Finding>) {
    for (name, views) in topology.groups() {
        let mut votes: BTreeMap<_, usize> = BTreeMap::new();
        for (_, group) in &views {
            *votes.entry((group.epoch, &group.primary)).or_default() += 1;
        }
        // The configuration with the highest epoch wins as soon as the sentinels can communicate.
        let Some(((epoch, Some(primary)), _)) = votes.iter().next_back() else { continue };
        let stale = views.iter().filter(|(_, group)| group.primary.as_ref() != Some(primary));
        let stale: Vec<_> = stale.collect();
        let Some((_, group)) = stale.first() else { continue };
        let reports = stale.iter().map(|(sentinel, group)| {
            let named = group.primary.as_ref().map(ToString::to_string).unwrap_or_default();
            format!("{} reports {named}, in epoch {}", sentinel.at(), group.epoch)
        });
        let fix = stale.iter().flat_map(|(sentinel, _)| {
            let watch = format!("SENTINEL MONITOR {name} {} {}", primary.words(), group.quorum);
            [
                Step::run(
                    "remove the stale group",
                    sentinel.at(),
                    format!("SENTINEL REMOVE {name}"),
                ),
                Step::run("monitor the current primary", sentinel.at(), watch),
            ]
        });
        findings.push(Finding {
            name: "sentinels-disagree",
            cause: format!("not all sentinels of {name} report {primary} as the primary"),
            evidence: reports.chain([format!("the others report it, in epoch {epoch}")]).collect(),
            fix: fix.collect(),
        });
    }
}

/// Reports groups with fewer than 3 sentinels.
pub(super) fn too_few(topology: &Topology, findings: &mut Vec<Finding>) {
    for (name, views) in topology.groups() {
        let known = views.iter().map(|(_, group)| group.sentinels.len() + 1).max().unwrap_or(0);
        if known >= SENTINELS_MIN {
            continue;
        }
        let (_, group) = views[0];
        let Some(primary) = &group.primary else { continue };
        let line = format!("sentinel monitor {name} {} 2", primary.words());
        findings.push(Finding {
            name: "too-few-sentinels",
            cause: format!("{name} has {known} of {SENTINELS_MIN} sentinels"),
            evidence: vec!["if the host of one sentinel fails, failover is impossible".to_owned()],
            fix: vec![Step::manual(format!(
                "start another sentinel on a separate host, with: {line}"
            ))],
        });
    }
}

/// Reports groups in which every replica has priority 0.
pub(super) fn no_promotable_replica(topology: &Topology, findings: &mut Vec<Finding>) {
    for (name, views) in topology.groups() {
        let Some(primary) = views[0].1.primary.as_ref().and_then(|at| topology.server(at)) else {
            continue;
        };
        let replicas = topology.replicas_of(primary);
        // A replica also reports 0 during its first full sync, along with its configured priority.
        let is_barred = |replica: &&Server| {
            replica.text("slave_priority") == "0"
                && ["", "0"].contains(&replica.text("slave_priority_once_synced"))
        };
        // Sentinels promote no server of a lossless group.
        if primary.lossless().is_some() || replicas.is_empty() || !replicas.iter().all(is_barred) {
            continue;
        }
        findings.push(Finding {
            name: "nobody-to-promote",
            cause: format!("no replica of {name} can be promoted to replace {}", primary.at()),
            evidence: vec!["all have replica-priority 0".to_owned()],
            fix: set("allow their promotion", replicas, "replica-priority", "100"),
        });
    }
}

/// Reports servers on which the sentinels may not run the commands of a failover. Only a failover would show that.
pub(super) fn missing_permissions(topology: &Topology, findings: &mut Vec<Finding>) {
    for sentinel in topology.sentinels.iter().filter(|sentinel| !sentinel.groups.is_empty()) {
        for user in &sentinel.users_without_votes {
            let rule = "+sentinel|is-master-down-by-addr";
            let words = format!("ACL SETUSER {} '{rule}'", client::shell_word(user));
            findings.push(Finding {
                name: "sentinel-not-permitted",
                cause: format!("the other sentinels cannot ask {} for its vote", sentinel.at()),
                evidence: vec![format!("their user {user} lacks {rule}")],
                fix: vec![Step::run("grant the permission", sentinel.at(), words)],
            });
        }
    }
    for server in &topology.servers {
        let missing = &server.rejected_logins.missing_permissions;
        if missing.is_empty() {
            continue;
        }
        let mut finding = Finding {
            name: "sentinel-not-permitted",
            cause: format!("the sentinels cannot change the role of {}", server.at()),
            ..Finding::default()
        };
        for (user, rule) in missing {
            finding.evidence.push(format!("their user {user} lacks {rule}"));
            let command = format!("ACL SETUSER {} {rule}", client::shell_word(user));
            finding.fix.push(Step::run("grant the permission", server.at(), command));
        }
        finding.fix.push(Step::manual("persist the user with ACL SAVE or CONFIG REWRITE"));
        findings.push(finding);
    }
}

/// Reports sentinels that get no valid reply from a reachable server, or would not after they reconnect.
pub(super) fn rejected_logins(topology: &Topology, findings: &mut Vec<Finding>) {
    for (sentinel, group) in topology.groups().into_values().flatten() {
        let silent = group.silent.iter().filter(|(at, _)| topology.server(at).is_some());
        let mut evidence: Vec<String> = silent
            .map(|(at, ms)| format!("it has had no valid reply from {at} for {} s", ms / 1_000))
            .collect();
        let login = (sentinel.at().clone(), group.name.clone());
        let rejecting = topology.servers.iter();
        let rejecting = rejecting.filter(|it| it.rejected_logins.sentinels.contains(&login));
        evidence.extend(rejecting.map(|it| format!("{} no longer has its auth-pass", it.at())));
        if evidence.is_empty() {
            continue;
        }
        let name = client::shell_word(&group.name);
        findings.push(Finding {
            name: "sentinel-cut-off",
            cause: format!("sentinel {} cannot log in to every server of {name}", sentinel.at()),
            evidence,
            fix: vec![Step::manual(format!(
                "check its network and its TLS settings, and give it the current login with SENTINEL SET {name} auth-user \
                 and auth-pass"
            ))],
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, names, words};
    use super::*;
    use crate::doctor::topology::tests::{at, watched};

    #[test]
    fn obstacles_to_failover_are_reported() {
        let mut topology = watched();
        for sentinel in &mut topology.sentinels {
            sentinel.groups[0].quorum = 5;
            sentinel.groups[0].quorum_error = Some("NOQUORUM 3 usable Sentinels.".to_owned());
        }
        let expected = [11, 12, 13].map(|port| format!("{port}: SENTINEL SET g quorum 2"));
        assert_eq!(words(&found(no_quorum, &topology)[0]), expected);
        for sentinel in &mut topology.sentinels {
            sentinel.groups[0].sentinels.clear();
        }
        let isolated = format!("{:?}", found(no_quorum, &topology));
        assert!(
            isolated.contains("announce-ip") && !isolated.contains("SENTINEL SET"),
            "{isolated}"
        );
        let mut topology = watched();
        for server in &mut topology.servers {
            server.info.push_str("slave_priority:0\r\n");
        }
        let expected = [2, 3].map(|port| format!("{port}: CONFIG SET replica-priority 100"));
        assert_eq!(words(&found(no_promotable_replica, &topology)[0]), expected);
        let mut topology = watched();
        topology.sentinels.truncate(1);
        assert_eq!(names(too_few, &topology), [""; 0], "it has met the other sentinels");
        topology.sentinels[0].groups[0].sentinels.clear();
        assert_eq!(names(too_few, &topology), ["too-few-sentinels"]);
    }

    #[test]
    fn stale_sentinel_configuration_is_reported() {
        let mut topology = watched();
        for sentinel in &mut topology.sentinels[..2] {
            (sentinel.groups[0].primary, sentinel.groups[0].epoch) = (Some(at(2)), 1);
        }
        let expected = ["13: SENTINEL REMOVE g", "13: SENTINEL MONITOR g 10.0.0.1 2 2"];
        assert_eq!(words(&found(disagreement, &topology)[0]), expected);
    }
}
