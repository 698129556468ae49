//! Cluster rules: uncovered slots, CLUSTERDOWN, unfinished slot migrations, and primaries without a replica.

use super::{Finding, Step};
use crate::doctor::topology::{Server, Topology};
use client::slots::{SLOTS, Slots};
use std::collections::BTreeSet;

/// With fewer primaries, the failure of one leaves no majority.
const PRIMARIES_MIN: usize = 3;

/// Reports uncovered slots, nodes that return CLUSTERDOWN for another reason, differing placement rules, and open slots.
pub(super) fn slots(topology: &Topology, findings: &mut Vec<Finding>) {
    let nodes: Vec<&Server> =
        topology.servers.iter().filter(|server| server.is_cluster_node()).collect();
    let Some(first) = nodes.first() else { return };
    // Other nodes list a lossless primary as the owner of the slots that it has released, until another one claims them.
    let lossless = nodes.iter().filter(|node| node.lossless().is_some());
    let own_entries = lossless.flat_map(|node| &node.members).filter(|member| member.is_myself());
    let first_hand: BTreeSet<&str> = own_entries.map(|member| member.id.as_str()).collect();
    let served: Slots = topology
        .members()
        .filter(|member| member.is_myself() || !first_hand.contains(member.id.as_str()))
        .filter(|member| !member.has_flag("fail") && !member.has_flag("noaddr"))
        .flat_map(|member| member.slots.iter())
        .collect();
    let free: Slots = (0..SLOTS).filter(|slot| !served.contains(*slot)).collect();
    // The slots of a shard without a quorum have their own finding, and cannot be reassigned.
    let has_quorums = !super::lossless::lacks_quorum(topology);
    if has_quorums && free.is_empty() {
        findings.extend(cluster_down(&nodes));
    } else if has_quorums {
        findings.push(Finding {
            name: "slots-without-node",
            cause: format!("no node serves {} of {SLOTS} slots", free.len()),
            evidence: vec![format!("slots {free}")],
            fix: vec![
                Step::manual("restart the failed nodes to restore their slots and data"),
                fix_step("or, if their data is lost, reassign the slots to the other nodes", first),
            ],
        });
    }
    findings.extend(unfinished_rules(&nodes));
    let open: Slots = topology
        .members()
        .flat_map(|member| member.migrating.iter().chain(&member.importing))
        .map(|(slot, _)| *slot)
        .collect();
    if !open.is_empty() {
        findings.push(Finding {
            name: "slots-between-nodes",
            cause: format!("{} slots are in the migrating or importing state", open.len()),
            evidence: vec![format!("slots {open}")],
            fix: vec![fix_step("if no migration is running, close the slots", first)],
        });
    }
}

/// Describes the `nodes` that report the cluster as down, although all slots have an owner.
fn cluster_down(nodes: &[&Server]) -> Option<Finding> {
    let down = nodes.iter().filter(|node| node.is_cluster_down);
    let evidence: Vec<String> = down
        .map(|node| {
            let members = node.members.iter();
            let unreachable =
                members.filter(|it| it.has_flag("fail?") || it.has_flag("fail")).count();
            format!(
                "{} reports cluster_state:fail; nodes that it cannot reach: {unreachable}",
                node.at()
            )
        })
        .collect();
    (!evidence.is_empty()).then(|| Finding {
        name: "cluster-down",
        cause: format!("{} of {} nodes reject commands with CLUSTERDOWN", evidence.len(), nodes.len()),
        evidence,
        fix: vec![
            Step::manual("restart the failed nodes, and check that the nodes can reach each other's cluster bus port"),
            Step::manual("if the nodes are starting, run doctor again; otherwise check their logs"),
        ],
    })
}

/// Describes a change of the placement rules that only some of the `nodes` have made.
fn unfinished_rules(nodes: &[&Server]) -> Option<Finding> {
    const RULES: &str = "cluster_placement_rules";
    let first = nodes.first()?;
    let other = nodes.iter().find(|node| node.text(RULES) != first.text(RULES))?;
    Some(Finding {
        name: "placement-rules-differ",
        cause: "a change of the placement rules has reached only some nodes, so the keys that it affects are not served".to_owned(),
        evidence: [first, other].map(|node| format!("{} has '{}'", node.at(), node.text(RULES))).into(),
        fix: vec![Step::manage(
            "if no change is running, set the new or the previous rules on all nodes",
            format!("set-placement {} RULE...", first.at()),
        )],
    })
}

fn fix_step(description: &str, node: &Server) -> Step {
    Step::manage(description, format!("fix {}", node.at()))
}

/// Reports primaries that own slots but have no replica, if other primaries have replicas.
pub(super) fn primaries_without_replicas(topology: &Topology, findings: &mut Vec<Finding>) {
    let Some(node) = topology.servers.iter().find(|server| !server.members.is_empty()) else {
        return;
    };
    let is_up = |id: &str| {
        let member = node.members.iter().find(|member| member.id == id);
        member.is_some_and(|member| !member.has_flag("fail"))
    };
    let replicas_of = |id: &str| {
        let all = node.members.iter().filter(|member| member.primary.as_deref() == Some(id));
        all.filter(|member| is_up(&member.id)).collect::<Vec<_>>()
    };
    let primaries: Vec<_> = node
        .members
        .iter()
        .filter(|member| !member.slots.is_empty() && is_up(&member.id))
        .collect();
    let most_replicas = primaries.iter().map(|member| replicas_of(&member.id)).max_by_key(Vec::len);
    let Some(most_replicas) = most_replicas.filter(|replicas| !replicas.is_empty()) else { return };
    for bare in primaries.iter().filter(|member| replicas_of(&member.id).is_empty()) {
        let host = &bare.host;
        let port = bare.port;
        let mut fix = vec![Step::manual("restart its replica")];
        if let [spare, _, ..] = most_replicas[..] {
            let to = base::HostPort::new(&spare.host, spare.port);
            let description = "or move a replica from a primary that has several";
            fix.push(Step::run(description, &to, format!("CLUSTER REPLICATE {}", bare.id)));
        }
        findings.push(Finding {
            name: "primary-without-replica",
            cause: format!("{host}:{port} has no replica, so its slots cannot fail over"),
            evidence: vec![format!("it serves {} slots", bare.slots.len())],
            fix,
        });
    }
}

/// Reports shards whose replicas would not be elected.
pub(super) fn no_election(topology: &Topology, findings: &mut Vec<Finding>) {
    let Some(node) = topology.servers.iter().find(|server| !server.members.is_empty()) else {
        return;
    };
    let voters = node.members.iter().filter(|member| !member.slots.is_empty()).count();
    let has_replicas = node.members.iter().any(|member| member.primary.is_some());
    if has_replicas && (1..PRIMARIES_MIN).contains(&voters) {
        findings.push(Finding {
            name: "too-few-primaries",
            cause: format!("the cluster has {voters} of {PRIMARIES_MIN} primaries, and cannot fail over"),
            evidence: vec![
                "without the failed primary, the others are no majority that could elect its replica"
                    .to_owned(),
            ],
            fix: vec![Step::manual("add a shard, and move slots to it")],
        });
    }
    for primary in topology.primaries().filter(|primary| primary.is_cluster_node()) {
        let replicas = topology.replicas_of(primary);
        if replicas.is_empty() || replicas.iter().any(|replica| replica.is_promotable()) {
            continue;
        }
        findings.push(Finding {
            name: "nobody-to-promote",
            cause: format!("no replica can be promoted to replace {}", primary.at()),
            evidence: vec!["all have cluster-replica-no-failover yes".to_owned()],
            fix: super::set("allow their promotion", replicas, "cluster-replica-no-failover", "no"),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, names, words};
    use super::*;
    use crate::doctor::topology::tests::primary;
    use crate::doctor::topology::tests::view;

    fn cluster(lines: &str) -> Topology {
        let mut server = primary(1, "cluster_enabled:1", &[]);
        server.members = view(lines);
        Topology { servers: vec![server], ..Topology::default() }
    }

    #[test]
    fn slots_that_a_lossless_primary_has_given_up_are_uncovered() {
        let views = [
            "a h:1@2 myself,master - 0 0 1 connected\nb h:2@2 master - 0 0 2 connected 0-16383",
            "a h:1@2 master - 0 0 1 connected\nb h:2@2 myself,master - 0 0 2 connected",
        ];
        let fields =
            "cluster_enabled:1\nlossless_enabled:1\nlossless_state:primary\nlossless_has_quorum:1";
        let server = |(port, text)| Server { members: view(text), ..primary(port, fields, &[]) };
        let topology =
            Topology { servers: (1..).zip(views).map(server).collect(), ..Topology::default() };
        assert_eq!(names(slots, &topology), ["slots-without-node"]);
    }

    #[test]
    fn clusterdown_is_reported_unless_uncovered_slots_explain_it() {
        let down = |lines: &str| {
            let mut topology = cluster(lines);
            topology.servers[0].is_cluster_down = true;
            topology
        };
        let lines = "a h:1@2 myself,master - 0 0 1 connected 0-8191\n\
                     b h:2@2 master,fail? - 0 0 2 connected 8192-16383\n\
                     c h:3@2 slave,fail b 0 0 2 connected\n";
        let evidence = &found(slots, &down(lines))[0].evidence;
        assert_eq!(
            evidence,
            &["10.0.0.1:1 reports cluster_state:fail; nodes that it cannot reach: 2"]
        );
        assert_eq!(names(slots, &down(&lines.replace("fail?", "fail"))), ["slots-without-node"]);
    }

    #[test]
    fn every_slot_needs_an_owner_and_every_primary_a_replica() {
        let healthy = "a 10.0.0.1:1@2 myself,master - 0 0 1 connected 0-8191\n\
                     b 10.0.0.1:2@2 master - 0 0 2 connected 8192-16383\n\
                     c 10.0.0.1:3@2 slave a 0 0 1 connected\nd 10.0.0.1:4@2 slave b 0 0 2 connected\n";
        for (lines, expected) in [
            (healthy.to_owned(), &[][..]),
            (healthy.replace("16383", "16382"), &["slots-without-node"]),
            (healthy.replace("0-8191", "0-8191 [7->-b]"), &["slots-between-nodes"]),
            (healthy.replace(":2@2 master", ":2@2 master,fail"), &["slots-without-node"]),
        ] {
            assert_eq!(names(slots, &cluster(&lines)), expected, "{lines}");
            assert_eq!(names(primaries_without_replicas, &cluster(&lines)), [""; 0], "{lines}");
        }
        let moved = cluster(&healthy.replace("slave b", "slave a"));
        let findings = found(primaries_without_replicas, &moved);
        assert_eq!(findings[0].cause, "10.0.0.1:2 has no replica, so its slots cannot fail over");
        assert_eq!(words(&findings[0]), ["3: CLUSTER REPLICATE b"]);
        let lone = healthy.lines().take(2).collect::<Vec<_>>().join("\n");
        assert_eq!(
            names(primaries_without_replicas, &cluster(&lone)),
            [""; 0],
            "no primary has a replica"
        );
    }
}
