//! Rules for replicas that differ from their primary.

use super::split_brain::back_up;
use super::{Finding, Step, set};
use crate::doctor::checks::{Outcome, Problem, SettingDifference};
use crate::doctor::topology::{Server, Topology};
use base::HostPort;
use client::shell_word;

/// Reports each failed comparison of a replica with its primary.
pub(super) fn differences(topology: &Topology, findings: &mut Vec<Finding>) {
    for check in &topology.checks {
        let (Outcome::Failed(problem), Some(primary)) = (&check.outcome, &check.primary) else {
            continue;
        };
        let at = &check.node;
        let (name, state, fix) = match problem {
            // The rules for links report this with its cause.
            Problem::LinkDown => continue,
            Problem::Diverged(_) => {
                ("replica-history-differs", "has a different history than", resync(topology, at))
            }
            Problem::Stalled(_) => {
                let description = "check the network, and the replica's log, disk and CPU";
                let unpause = Step::run("if its clients are paused", at, "CLIENT UNPAUSE");
                let fix = vec![Step::manual(description), unpause];
                ("replica-stalled", "does not apply the writes of", fix)
            }
            Problem::Data(_) => {
                ("replica-data-differs", "has different data than", resync(topology, at))
            }
            Problem::Users(_) => {
                let fix = vec![
                    Step::run("list the users", primary, "ACL LIST"),
                    Step::run("list the users", at, "ACL LIST"),
                    Step::manual(
                        "make them equal with ACL SETUSER and DELUSER, or SETROLE and DELROLE, and persist them with ACL SAVE or CONFIG REWRITE",
                    ),
                ];
                ("replica-users-differ", "has different users than", fix)
            }
            Problem::Settings(differences) => {
                let fix = differences.iter().flat_map(|it| adopt(topology, at, it)).collect();
                ("replica-settings-differ", "has different settings than", fix)
            }
        };
        let cause = format!("{at} {state} its primary {primary}");
        findings.push(Finding { name, cause, evidence: problem.evidence(), fix });
    }
}

/// Reports Redis and Valkey replicas that have skipped commands, which they do without closing the link.
pub(super) fn skipped_commands(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.servers.iter().filter(|server| !server.is_primary()) {
        let skipped = server.number("unexpected_error_replies");
        if skipped == 0 {
            continue;
        }
        let mut fix = vec![Step::manual(
            "do not promote it; its log names the commands. Stop the application from sending them, and delete \
             the keys of types that the replica does not have",
        )];
        fix.extend(resync(topology, server.at()));
        fix.push(Step::run("then reset the counter", server.at(), "CONFIG RESETSTAT"));
        findings.push(Finding {
            name: "replica-skipped-commands",
            cause: format!("{} has skipped commands from its primary", server.at()),
            evidence: vec![format!("unexpected_error_replies is {skipped}")],
            fix,
        });
    }
}

/// Returns the steps that replace the data of a replica with that of its primary.
fn resync(topology: &Topology, at: &HostPort) -> Vec<Step> {
    let server = topology.server(at);
    let skipped = server
        .and_then(|server| topology.upstream(server).pop())
        .map_or(0, |top| top.number("unexpected_error_replies"));
    let mut fix = Vec::new();
    if skipped > 0 {
        fix.push(Step::manual(format!(
            "the primary skipped {skipped} commands while it was a replica, so this replica may have the only correct \
             data; consider a switchover to it instead of the next steps"
        )));
    }
    fix.push(back_up("back up the replica, whose data the next step discards", at));
    fix.push(Step::manual(if server.is_none_or(Server::is_primary) {
        "force a full sync: stop this standby primary and its replicas, remove their snapshots and AOFs, and start them again"
    } else {
        "force a full sync: stop the replica, remove its snapshot and AOF, and start it again"
    }));
    fix
}

/// Returns the steps that give the replica at `at` the primary's value of a setting.
fn adopt(topology: &Topology, at: &HostPort, difference: &SettingDifference) -> Vec<Step> {
    let name = difference.name;
    let value = shell_word(&difference.on_primary);
    let description = "use the primary's value";
    match topology.server(at) {
        _ if difference.needs_restart => {
            vec![Step::manual(format!("restart the replica with {name} {value}"))]
        }
        Some(server) => set(description, [server], name, &value),
        None => vec![Step::run(description, at, format!("CONFIG SET {name} {value}"))],
    }
}

#[cfg(test)]
mod tests {
    use super::super::all;
    use super::*;
    use crate::doctor::checks::{Check, Topic};
    use crate::doctor::topology::tests::{at, primary, replica};

    fn group(on_primary: &str, on_replica: &str) -> Topology {
        let servers = vec![primary(1, on_primary, &[2]), replica(2, on_replica, 1)];
        Topology { servers, ..Topology::default() }
    }

    #[test]
    fn only_a_replica_is_reported_for_skipped_commands() {
        let skipped = "unexpected_error_replies:3";
        assert_eq!(all(&group("", skipped))[0].name, "replica-skipped-commands");
        assert_eq!(all(&group(skipped, "unexpected_error_replies:0")), []);
    }

    #[test]
    fn the_fix_warns_if_the_primary_is_the_incomplete_copy() {
        for (skipped, expected) in [(0, "back up the replica"), (3, "the primary skipped 3")] {
            let mut topology = group(&format!("unexpected_error_replies:{skipped}"), "");
            let outcome = Outcome::Failed(Problem::Data(Vec::new()));
            topology.checks.push(Check {
                topic: Topic::Data,
                node: at(2),
                primary: Some(at(1)),
                outcome,
            });
            assert!(all(&topology)[0].fix[0].description.starts_with(expected), "{skipped}");
        }
    }
}
