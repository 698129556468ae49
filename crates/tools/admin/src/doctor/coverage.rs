//! Lists which nodes reported their status, and formats all checks for the text report.

use crate::doctor::checks::{Check, Outcome, Topic};
use crate::doctor::topology::{FailureCause, Topology};
use base::HostPort;
use std::fmt::Write;

/// Returns a check for each node, and one for each query that a node has rejected.
pub(crate) fn statuses(topology: &Topology) -> Vec<Check> {
    let mut checks = Vec::new();
    let mut add = |node: &HostPort, outcome| {
        checks.push(Check { topic: Topic::Status, node: node.clone(), primary: None, outcome });
    };
    let servers = topology.servers.iter().map(|it| (it.at(), "server", &it.rejections));
    let sentinels = topology.sentinels.iter().map(|it| (it.at(), "sentinel", &it.rejections));
    for (at, kind, rejections) in servers.chain(sentinels) {
        add(at, Outcome::Passed(kind.to_owned()));
        for rejection in rejections {
            add(at, Outcome::Skipped(rejection.clone()));
        }
    }
    for failed in &topology.failed {
        let reason = match &failed.cause {
            FailureCause::Rejected(reply) => format!("it replies: {reply}"),
            _ => "it cannot be queried".to_owned(),
        };
        add(&failed.at, Outcome::Skipped(reason));
    }
    let monitored = topology.servers.iter().find(|server| server.sentinels > 0);
    if let Some(server) =
        monitored.filter(|_| topology.sentinels.is_empty() && topology.announced.is_empty())
    {
        let reason = "its sentinels were not discovered; specify the address of one";
        add(server.at(), Outcome::Skipped(reason.to_owned()));
    }
    checks
}

/// Formats the checks. The evidence of a failed check is left to its finding.
pub(crate) fn text(topology: &Topology) -> String {
    let mut out = String::new();
    let counted =
        |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    // Writing to a string cannot fail.
    let _ = match (topology.servers.len(), topology.sentinels.len()) {
        (0, 0) => Ok(()),
        (servers, 0) => writeln!(out, "checked the status of {}", counted(servers, "server")),
        (servers, sentinels) => {
            let servers = counted(servers, "server");
            let sentinels = counted(sentinels, "sentinel");
            writeln!(out, "checked the status of {servers} and {sentinels}")
        }
    };
    let is_same_subject =
        |one: &Check, next: &Check| (&one.node, &one.primary) == (&next.node, &next.primary);
    for checks in topology.checks.chunk_by(is_same_subject) {
        let Some(Check { node, primary: Some(primary), .. }) = checks.first() else { continue };
        let _ = writeln!(out, "checked {node} against {primary}");
        for Check { topic, outcome, .. } in checks {
            let _ = match outcome {
                Outcome::Passed(detail) => writeln!(out, "  {:<10}{detail}", topic.name()),
                Outcome::Failed(_) => writeln!(out, "  {:<10}FAILED", topic.name()),
                Outcome::Skipped(reason) => {
                    writeln!(out, "  {:<10}not checked: {reason}", topic.name())
                }
            };
        }
    }
    for Check { node, primary, outcome, .. } in &topology.checks {
        if let (None, Outcome::Skipped(reason)) = (primary, outcome) {
            let _ = writeln!(out, "not checked on {node}: {reason}");
        }
    }
    out
}

/// Returns the number of checks that were not possible.
pub(crate) fn skipped(topology: &Topology) -> usize {
    topology.checks.iter().filter(|check| matches!(check.outcome, Outcome::Skipped(_))).count()
}
