//! Rules for replicas whose chain of primaries leads to no server that accepts writes.

use super::{Finding, Step};
use crate::doctor::checks::{Check, Outcome};
use crate::doctor::topology::{Server, Topology};

/// Reports asynchronous servers that replicate from each other.
pub(super) fn cycles(topology: &Topology, findings: &mut Vec<Finding>) {
    // Voters elect their primary, and refuse REPLICAOF.
    let is_voter = |server: &&Server| server.lossless().is_some_and(|status| status.is_voter());
    for cycle in topology.cycles().iter().filter(|cycle| !cycle.iter().any(is_voter)) {
        let Some(best) = cycle.iter().max_by_key(|it| it.number("master_repl_offset")) else {
            continue;
        };
        let names: Vec<String> = cycle.iter().map(|server| server.at().to_string()).collect();
        let command =
            if best.is_cluster_node() { "CLUSTER FAILOVER TAKEOVER" } else { "REPLICAOF NO ONE" };
        let mut fix = vec![
            Step::manual(
                "check that no other server has become the primary; otherwise the next step creates a second one",
            ),
            Step::run(
                "promote the server with the highest offset; the others discard any writes that it does not have",
                best.at(),
                command,
            ),
        ];
        if !best.text("config_file").is_empty() {
            fix.push(Step::run("remove replicaof from its file", best.at(), "CONFIG REWRITE"));
        }
        findings.push(Finding {
            name: "no-primary",
            cause: format!(
                "no server accepts writes, because replication forms a cycle: {}",
                names.join(", ")
            ),
            evidence: cycle.iter().map(|server| describe(server)).collect(),
            fix,
        });
    }
}

/// Reports replicas without a primary or a link if no other rule has found a cause, so that they never appear healthy.
pub(super) fn unexplained(topology: &Topology, findings: &mut Vec<Finding>) {
    if !findings.is_empty() {
        return;
    }
    let mut failed = topology.checks.iter().filter(|it| matches!(it.outcome, Outcome::Failed(_)));
    let accepts_writes = |server: &&Server| {
        server.is_primary() && server.lossless().is_none_or(|status| status.is_serving_primary())
    };
    let lacks_primary = |server: &&Server| !topology.upstream(server).iter().any(accepts_writes);
    let orphans: Vec<&Server> = topology.servers.iter().filter(lacks_primary).collect();
    let Some(first) = orphans.first() else {
        return findings.extend(failed.next().map(link_down));
    };
    findings.push(Finding {
        name: "no-primary",
        cause: format!("{} has no primary that accepts writes", first.at()),
        evidence: orphans.iter().map(|server| describe(server)).collect(),
        fix: vec![Step::manual(
            "if the servers are starting or failing over, run doctor again; otherwise check their logs",
        )],
    });
}

/// Describes a link that is down, of a voter or a standby primary that has reported no error yet.
fn link_down(check: &Check) -> Finding {
    Finding {
        name: "replica-cut-off",
        cause: format!("{} is disconnected from its primary", check.node),
        evidence: vec!["the link is down".to_owned()],
        fix: vec![Step::manual(
            "if it is starting or in a full sync, run doctor again; otherwise check its log",
        )],
    }
}

fn describe(server: &Server) -> String {
    let at = server.at();
    let offset = server.number("master_repl_offset");
    match (server.primary(), server.lossless().and_then(|status| status.outage())) {
        (_, Some(outage)) => format!("{at}: {outage}"),
        (Some(primary), None) => format!("{at} is a replica of {primary}, at offset {offset}"),
        (None, None) => format!("{at} reports no primary"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::all;
    use super::super::tests::words;
    use super::*;
    use crate::doctor::topology::tests::{group, replica};

    #[test]
    fn a_cycle_is_broken_at_its_highest_offset() {
        // The links have been down for long, but reconnecting cannot help.
        let fields = |offset: u64| {
            format!(
                "master_link_status:down\r\nmaster_link_down_since_seconds:60\r\nmaster_repl_offset:{offset}"
            )
        };
        let servers =
            vec![replica(3, &fields(9), 2), replica(1, &fields(5), 2), replica(2, &fields(9), 1)];
        let findings = all(&Topology { servers, ..Topology::default() });
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert_eq!(findings[0].name, "no-primary");
        assert_eq!(words(&findings[0]), ["2: REPLICAOF NO ONE"]);
    }

    #[test]
    fn a_chained_replica_has_a_primary() {
        let mut topology = group();
        topology.servers.push(replica(4, "", 3));
        assert_eq!(all(&topology), []);
    }
}
