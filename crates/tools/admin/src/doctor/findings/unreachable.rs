//! Rules for known servers and sentinels that cannot be queried.

use super::{Finding, Step};
use crate::doctor::topology::{
    FailedNode, FailureCause, MonitoredGroup, Sentinel, Server, Topology,
};

/// Reports each node that could not be queried.
pub(super) fn failed_nodes(topology: &Topology, findings: &mut Vec<Finding>) {
    let members: Vec<_> = topology.members().collect();
    for failed in
        topology.failed.iter().filter(|failed| !super::lossless::is_lost_voter(topology, failed))
    {
        let Some(evidence) = evidence(&failed.cause) else { continue };
        let mut finding = Finding { evidence: vec![evidence], ..Finding::default() };
        let views = views(topology, failed);
        let member = members
            .iter()
            .find(|member| member.host == failed.at.host && member.port == failed.at.port);
        if let FailureCause::Rejected(reply) = &failed.cause {
            closed(topology, failed, reply, &mut finding);
        } else if let FailureCause::Endpoint(_) = failed.cause {
            endpoint(failed, &mut finding);
        } else if let FailureCause::Dropped(_) = failed.cause {
            dropped(failed, &mut finding);
        } else if failed.cause == FailureCause::Busy {
            busy(failed, &mut finding);
        } else if topology.has_sentinel(&failed.at) {
            sentinel(topology, failed, &mut finding);
        } else if let Some(member) = member {
            finding.name = "node-lost";
            finding.cause = format!("cluster node {} is unreachable", failed.at);
            finding.fix.push(restart("it rejoins the cluster with its data"));
            finding.fix.push(Step::manage(
                "or, if it is permanently gone, remove it from the cluster",
                format!("call {} CLUSTER FORGET {}", any_node(topology), member.id),
            ));
        } else if let Some(groups) = views.primary {
            lost_primary(failed, &groups, &mut finding);
        } else if let Some(groups) = views.replica {
            lost_replica(topology, failed, &groups, &mut finding);
        } else {
            unmonitored(topology, failed, &mut finding);
        }
        if ["server-lost", "primary-lost", "node-lost"].contains(&finding.name)
            && let Some(warning) = super::lossless::restart_warning(topology)
        {
            finding.fix.insert(0, warning);
        }
        findings.push(finding);
    }
}

/// Returns `None` for TLS problems, which have their own rule.
fn evidence(cause: &FailureCause) -> Option<String> {
    Some(match cause {
        FailureCause::Refused => "connection refused: the process has exited".to_owned(),
        FailureCause::Unreachable(text) => format!("cannot connect: {text}"),
        FailureCause::Timeout => {
            "it accepts connections but does not reply: the process is stalled".to_owned()
        }
        FailureCause::Busy => {
            "it is running a script and replies BUSY to other commands".to_owned()
        }
        FailureCause::Rejected(text) => format!("it replies: {text}"),
        FailureCause::Dropped(error) => {
            format!("the port is open, but the request failed: {error}")
        }
        FailureCause::Endpoint(text) => text.clone(),
        FailureCause::Tls(_) => return None,
    })
}

type SentinelView<'s> = (&'s Sentinel, &'s MonitoredGroup);

/// The sentinels that list an unreachable server, grouped by the role they report for it.
struct SentinelViews<'s> {
    primary: Option<Vec<SentinelView<'s>>>,
    replica: Option<Vec<SentinelView<'s>>>,
}

fn views<'s>(topology: &'s Topology, failed: &FailedNode) -> SentinelViews<'s> {
    let matching = |predicate: &dyn Fn(&MonitoredGroup) -> bool| {
        let all = topology.groups().into_values().flatten();
        let words: Vec<SentinelView> = all.filter(|(_, group)| predicate(group)).collect();
        (!words.is_empty()).then_some(words)
    };
    // A sentinel can lag behind a lossless group that has another primary, and must not fail that one over.
    let is_outdated = |group: &MonitoredGroup| {
        let mut servers = group.replicas.iter().filter_map(|at| topology.server(at)?.lossless());
        servers.any(|status| status.is_serving_primary())
    };
    SentinelViews {
        primary: matching(&|group| {
            group.primary.as_ref() == Some(&failed.at) && !is_outdated(group)
        }),
        replica: matching(&|group| group.replicas.contains(&failed.at)),
    }
}

fn restart(then: &str) -> Step {
    Step::manual(format!("restart it: {then}"))
}

/// Returns the address of any reachable cluster node.
fn any_node(topology: &Topology) -> String {
    topology.servers.first().map(|server| server.at().to_string()).unwrap_or_default()
}

fn dropped(failed: &FailedNode, finding: &mut Finding) {
    finding.name = "connection-closed";
    finding.cause = format!("{} accepts connections but sends no valid reply", failed.at);
    finding.fix = vec![
        Step::manual(
            "if the port uses TLS, check --tls, --cacert, --cert and --key; the server logs the cause",
        ),
        Step::manual(
            "if the address is a proxy or a forwarded port, check that its server is running",
        ),
    ];
}

fn endpoint(failed: &FailedNode, finding: &mut Finding) {
    finding.name = "no-access";
    finding.cause = format!("{} is not the port of a node", failed.at);
    finding.fix.push(Step::manual("run doctor with the normal port of any node"));
}

fn closed(topology: &Topology, failed: &FailedNode, reply: &str, finding: &mut Finding) {
    if reply.starts_with("ERR max number of clients") {
        finding.name = "connections-full";
        finding.cause = format!("{} has reached its connection limit", failed.at);
        finding.fix.push(Step::manual("close idle clients, or raise maxclients"));
        return;
    }
    if reply == client::ConnectionConfig::UNTRUSTED {
        finding.name = "untrusted-replica";
        finding.cause = format!("the console has not queried {}", failed.at);
        finding.evidence = vec![reply.to_owned()];
        finding.fix.push(Step::manual(
            "if it belongs to the group, set the same masteruser on all nodes, and check its replication link",
        ));
        return;
    }
    finding.name = "no-access";
    finding.cause = format!("{} denies access", failed.at);
    let description = if topology.has_sentinel(&failed.at) {
        "specify the password of the sentinels with REDOUBT_SENTINEL_AUTH or --sentinel-password, and their user with \
         --sentinel-user"
    } else if topology.servers.is_empty() && topology.sentinels.is_empty() {
        // A node reports whether it is a sentinel only after the login.
        "specify the password with REDISCLI_AUTH or --password, and the user with --user; for a sentinel with its own \
         login, use --sentinel-password and --sentinel-user"
    } else {
        "specify the password with REDISCLI_AUTH or --password, and the user with --user"
    };
    finding.fix.push(Step::manual(description));
}

fn busy(failed: &FailedNode, finding: &mut Finding) {
    finding.name = "script-blocks";
    finding.cause = format!("a script is blocking {}", failed.at);
    finding.fix.push(Step::run("kill it, unless it has written", &failed.at, "SCRIPT KILL"));
}

fn sentinel(topology: &Topology, failed: &FailedNode, finding: &mut Finding) {
    finding.name = "sentinel-lost";
    finding.cause = format!("sentinel {} is unreachable", failed.at);
    finding.fix.push(restart("it reconnects to the other sentinels"));
    for (sentinel, group) in topology.groups().into_values().flatten() {
        if group.sentinels.contains(&failed.at) {
            finding.fix.extend(forget(topology, sentinel, group));
        }
    }
}

/// Returns the step that removes a node from a sentinel, which never happens automatically.
fn forget(topology: &Topology, sentinel: &Sentinel, group: &MonitoredGroup) -> Option<Step> {
    // A sentinel finds the replicas again only through the primary, and cannot promote one without them.
    topology.server(group.primary.as_ref()?)?;
    let description = "or, if it is permanently gone, remove it from the sentinels";
    Some(Step::run(description, sentinel.at(), format!("SENTINEL RESET {}", group.name)))
}

/// Describes an unreachable server that the sentinels still list as the primary.
fn lost_primary(failed: &FailedNode, groups: &[SentinelView<'_>], finding: &mut Finding) {
    let (sentinel, group) = groups[0];
    finding.name = "primary-lost";
    finding.cause = format!("{}, the primary of {}, is unreachable", failed.at, group.name);
    finding.evidence.push(format!("{} reports the flags {}", sentinel.at(), group.flags));
    match &group.quorum_error {
        Some(text) => {
            finding.evidence.push(format!("failover is not possible: {text}"));
            let description = "restart the failed sentinels so that they can promote a replica";
            finding.fix.push(Step::manual(description));
        }
        None => finding.fix.push(Step::run(
            "the sentinels fail over automatically; to fail over immediately",
            sentinel.at(),
            format!("SENTINEL FAILOVER {}", group.name),
        )),
    }
}

/// Describes an unreachable server that the sentinels list as a replica.
fn lost_replica(
    topology: &Topology,
    failed: &FailedNode,
    groups: &[SentinelView<'_>],
    finding: &mut Finding,
) {
    let group = groups[0].1;
    finding.name = "server-lost";
    finding.cause = format!("{} of {} is unreachable", failed.at, group.name);
    let primary = group.primary.as_ref().and_then(|at| topology.server(at));
    if let Some(primary) = primary {
        finding.cause = format!("{}, and {} is the primary", finding.cause, primary.at());
        finding.evidence.extend(promotion(primary, group));
    }
    finding.fix.push(restart("it rejoins as a replica"));
    finding
        .fix
        .extend(groups.iter().filter_map(|(sentinel, group)| forget(topology, sentinel, group)));
}

/// Returns evidence that `primary` was promoted, if it was.
fn promotion(primary: &Server, group: &MonitoredGroup) -> Option<String> {
    let was_promoted = !primary.text("master_replid2").trim_matches('0').is_empty();
    was_promoted.then(|| {
        let at = primary.at();
        let offset = primary.text("second_repl_offset");
        format!("{at} was promoted at offset {offset}, in epoch {}", group.epoch)
    })
}

/// Describes an unreachable server that no sentinel monitors, so there is no automatic failover.
fn unmonitored(topology: &Topology, failed: &FailedNode, finding: &mut Finding) {
    finding.name = "server-lost";
    finding.cause = format!("{} is unreachable", failed.at);
    finding.fix.push(restart("no sentinel monitors it"));
    let follows = |server: &&Server| server.primary().as_ref() == Some(&failed.at);
    let mut replicas: Vec<&Server> = topology.servers.iter().filter(follows).collect();
    replicas.sort_by_key(|server| server.number("slave_repl_offset"));
    let Some(best) = replicas.pop() else { return };
    finding.name = "primary-lost";
    finding.cause = format!("{}, a primary that no sentinel monitors, is unreachable", failed.at);
    let offset = best.text("slave_repl_offset");
    finding.evidence.push(format!("{} has the highest replication offset, {offset}", best.at()));
    let description = "or, if it does not recover soon, promote the most up-to-date replica";
    finding.fix.push(Step::run(description, best.at(), "REPLICAOF NO ONE"));
    for replica in replicas {
        let words = format!("REPLICAOF {}", best.at().words());
        finding.fix.push(Step::run("and point the other replicas to it", replica.at(), words));
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, words};
    use super::*;
    use crate::doctor::topology::tests::{at, group, primary, watched};

    /// Makes the node at `port` unreachable.
    fn without(mut topology: Topology, port: u16) -> Topology {
        topology.servers.retain(|server| *server.at() != at(port));
        topology.sentinels.retain(|sentinel| *sentinel.at() != at(port));
        topology.failed.push(FailedNode { at: at(port), cause: FailureCause::Refused });
        topology
    }

    #[test]
    fn unreachable_node_is_reported_by_role() {
        for (topology, port, name, expected) in [
            (watched(), 1, "primary-lost", &["11: SENTINEL FAILOVER g"][..]),
            (
                watched(),
                2,
                "server-lost",
                &["11: SENTINEL RESET g", "12: SENTINEL RESET g", "13: SENTINEL RESET g"],
            ),
            (watched(), 11, "sentinel-lost", &["12: SENTINEL RESET g", "13: SENTINEL RESET g"]),
            (group(), 1, "primary-lost", &["3: REPLICAOF NO ONE", "2: REPLICAOF 10.0.0.1 3"]),
            (group(), 3, "server-lost", &[]),
        ] {
            let findings = found(failed_nodes, &without(topology, port));
            assert_eq!(findings.len(), 1, "{port}");
            assert_eq!(findings[0].name, name, "{port}");
            assert_eq!(words(&findings[0]), expected, "{port}");
        }
    }

    #[test]
    fn no_reset_is_proposed_while_the_primary_is_down() {
        for port in [2, 11] {
            let findings = found(failed_nodes, &without(without(watched(), 1), port));
            let commands: Vec<_> = findings.iter().flat_map(words).collect();
            assert_eq!(findings.len(), 2);
            assert!(!commands.iter().any(|command| command.contains("RESET")), "{commands:?}");
        }
    }

    #[test]
    fn missing_quorum_for_failover_is_reported() {
        let mut topology = without(watched(), 1);
        for sentinel in &mut topology.sentinels {
            sentinel.groups[0].quorum_error = Some("NOQUORUM 1 usable Sentinels.".to_owned());
        }
        let findings = found(failed_nodes, &topology);
        assert!(findings[0].evidence.iter().any(|text| text.contains("NOQUORUM")), "{findings:?}");
        assert_eq!(words(&findings[0]), [""; 0]);
    }

    #[test]
    fn promoted_replica_is_reported() {
        let mut topology = without(watched(), 1);
        let promoted = "master_replid2:5cce5a0b\r\nsecond_repl_offset:4711";
        topology.servers[0] = primary(2, promoted, &[3]);
        for sentinel in &mut topology.sentinels {
            let group = &mut sentinel.groups[0];
            (group.primary, group.replicas, group.epoch) = (Some(at(2)), vec![at(1), at(3)], 1);
        }
        let findings = found(failed_nodes, &topology);
        assert_eq!(
            findings[0].cause,
            "10.0.0.1:1 of g is unreachable, and 10.0.0.1:2 is the primary"
        );
        let evidence = "10.0.0.1:2 was promoted at offset 4711, in epoch 1";
        assert_eq!(findings[0].evidence[1], evidence);
    }

    #[test]
    fn running_node_that_rejects_queries_is_not_unreachable() {
        for (cause, name, expected) in [
            (FailureCause::Busy, "script-blocks", &["1: SCRIPT KILL"][..]),
            (
                FailureCause::Rejected("NOAUTH Authentication required.".to_owned()),
                "no-access",
                &[],
            ),
            (
                FailureCause::Rejected("ERR max number of clients reached".to_owned()),
                "connections-full",
                &[],
            ),
            (
                FailureCause::Dropped("server closed the connection".to_owned()),
                "connection-closed",
                &[],
            ),
        ] {
            let mut topology = without(watched(), 1);
            topology.failed[0].cause = cause;
            let findings = found(failed_nodes, &topology);
            assert_eq!(findings[0].name, name);
            assert_eq!(words(&findings[0]), expected);
        }
    }
}
