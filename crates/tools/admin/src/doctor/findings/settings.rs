//! Rules for common configuration mistakes and their consequences.

use super::{Finding, Step, group, set};
use crate::doctor::topology::{Server, Topology};

/// The share of `maxclients` from which a server counts as full.
const CONNECTIONS_PERCENT: u64 = 90;
/// The remaining time from which a pause is reported.
const PAUSE_MS_MIN: u64 = 10_000;

/// Reports primaries that reject all writes because of `min-replicas-to-write`.
pub(super) fn unwritable_primary(topology: &Topology, findings: &mut Vec<Finding>) {
    for primary in topology.primaries() {
        let required: u64 = primary.setting("min-replicas-to-write").parse().unwrap_or(0);
        let lag: u64 = primary.setting("min-replicas-max-lag").parse().unwrap_or(0);
        let Ok(good) = primary.text("min_slaves_good_slaves").parse::<u64>() else { continue };
        if lag == 0 || good >= required {
            continue;
        }
        let mut fix = vec![Step::manual("restart the failed replicas")];
        let description = "or accept writes without them for now";
        fix.extend(set(
            description,
            group(topology, primary),
            "min-replicas-to-write",
            &good.to_string(),
        ));
        findings.push(Finding {
            name: "too-few-replicas",
            cause: format!("{} rejects all writes with NOREPLICAS", primary.at()),
            evidence: vec![format!(
                "min-replicas-to-write is {required}, and {good} replicas are in sync"
            )],
            fix,
        });
    }
}

/// Reports failed snapshots and AOF writes. Recent writes are not on disk, and new ones may be rejected.
pub(super) fn failed_saves(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        for (field, description, command) in [
            ("rdb_last_bgsave_status", "snapshot", "BGSAVE"),
            ("aof_last_write_status", "append-only file", "BGREWRITEAOF"),
        ] {
            if server.text(field) != "err" {
                continue;
            }
            let mut evidence = vec![format!("{field} is err")];
            if !server.setting("dir").is_empty() {
                evidence.push(format!("its data directory is {}", server.setting("dir")));
            }
            if server.number("tier_disk_bytes") > 0 {
                evidence.push(format!("tiered storage uses {} in unnamed files; if they are on the same volume, lower the size in storage-provider", client::bytes(server.number("tier_disk_bytes"))));
            }
            findings.push(Finding {
                name: "save-failed",
                cause: format!("{} could not write its {description}", server.at()),
                evidence,
                fix: vec![
                    Step::manual("free disk space or fix the permissions; its log shows the cause"),
                    Step::run("then save again", server.at(), command),
                ],
            });
        }
    }
}

/// Returns whether a server cannot write a file that its settings require. A failed manual snapshot does not count.
pub(super) fn cannot_persist(server: &Server) -> bool {
    server.text("aof_last_write_status") == "err"
        || server.text("rdb_last_bgsave_status") == "err" && !server.setting("save").is_empty()
        || server.number("lossless_short_of_space") == 1
}

/// Returns whether a primary replies to writes with MISCONF.
pub(super) fn stops_writes(server: &Server) -> bool {
    server.text("aof_last_write_status") == "err"
        || cannot_persist(server) && server.setting("stop-writes-on-bgsave-error") == "yes"
}

/// Reports servers that need `masterauth` but have none. On a primary, the problem appears only after a failover.
pub(super) fn missing_password(topology: &Topology, findings: &mut Vec<Finding>) {
    for primary in topology.primaries() {
        let servers = group(topology, primary);
        for server in &servers {
            let others = servers.iter().filter(|other| other.at() != server.at());
            let mut guarded = others.filter(|other| !other.setting("requirepass").is_empty());
            let is_missing = !server.settings.is_empty() && server.setting("masterauth").is_empty();
            let Some(other) = guarded.next().filter(|_| is_missing) else { continue };
            let at = server.at();
            let other = other.at();
            let words = "masterauth";
            findings.push(Finding {
                name: "no-masterauth",
                cause: if server.is_primary() {
                    format!("{at} cannot replicate from a new primary after a failover")
                } else {
                    format!("{at} cannot authenticate to {other}")
                },
                evidence: vec![format!("{other} has requirepass, and masterauth of {at} is empty")],
                fix: set("set the password", [*server], words, "\"$REDISCLI_AUTH\""),
            });
        }
    }
}

/// Reports writable replicas, whose local writes are lost at the next full sync.
pub(super) fn writable_replica(topology: &Topology, findings: &mut Vec<Finding>) {
    let is_writable =
        |server: &&Server| server.text("slave_read_only") == "0" && !server.is_primary();
    for server in topology.servers.iter().filter(is_writable) {
        findings.push(Finding {
            name: "writable-replica",
            cause: format!("{} accepts writes that are not replicated", server.at()),
            evidence: vec!["replica-read-only is no".to_owned()],
            fix: set("make it read-only", [server], "replica-read-only", "yes"),
        });
    }
}

/// Reports primaries that are in import mode without a running import, as after a killed `redoubt migrate copy`.
pub(super) fn import_mode(topology: &Topology, findings: &mut Vec<Finding>) {
    for primary in topology.primaries() {
        if primary.setting("import-mode") != "yes" || primary.has_import_source {
            continue;
        }
        let mut fix = vec![Step::manual(
            "finish the migration: run redoubt migrate copy again, and then redoubt migrate cutover",
        )];
        fix.extend(set("or, if no import is running, end it", [primary], "import-mode", "no"));
        findings.push(Finding {
            name: "import-mode",
            cause: format!("{} expires and evicts no keys", primary.at()),
            evidence: vec!["import-mode is yes, and no import source is connected".to_owned()],
            fix,
        });
    }
}

/// Reports servers that reject writes for an import that is not running, or would after their promotion.
pub(super) fn import_exclusive(topology: &Topology, findings: &mut Vec<Finding>) {
    let is_importing = topology.servers.iter().any(|server| server.has_import_source);
    let is_exclusive = |server: &&Server| server.setting("import-exclusive") == "yes";
    for server in topology.servers.iter().filter(|_| !is_importing).filter(is_exclusive) {
        let mut fix = vec![Step::manual(
            "finish the migration: run redoubt migrate copy again, and then redoubt migrate cutover",
        )];
        fix.extend(set(
            "or, if it is complete or abandoned, admit the clients",
            [server],
            "import-exclusive",
            "no",
        ));
        let condition = if server.is_primary() { "" } else { " if it is promoted" };
        findings.push(Finding {
            name: "import-exclusive",
            cause: format!("{} rejects all writes with LOADING{condition}", server.at()),
            evidence: vec!["import-exclusive is yes, and no import source is connected".to_owned()],
            fix,
        });
    }
}

/// Reports primaries that delay all writes for longer than a switchover or a cutover would.
pub(super) fn paused_writes(topology: &Topology, findings: &mut Vec<Finding>) {
    for primary in topology.primaries() {
        let remaining_ms = primary.number("paused_timeout_milliseconds");
        if primary.text("paused_reason") != "client_pause" || remaining_ms < PAUSE_MS_MIN {
            continue;
        }
        findings.push(Finding {
            name: "writes-paused",
            cause: format!("{} delays all writes", primary.at()),
            evidence: vec![format!("CLIENT PAUSE lasts for another {} s", remaining_ms / 1_000)],
            fix: vec![Step::run("unless it is intended, end it", primary.at(), "CLIENT UNPAUSE")],
        });
    }
}

/// Reports primaries that delay all writes, because they cannot rule out a failover.
pub(super) fn fenced_writes(topology: &Topology, findings: &mut Vec<Finding>) {
    for primary in topology.primaries().filter(|one| one.number("redoubt_writes_fenced") == 1) {
        findings.push(Finding {
            name: "primary-isolated",
            cause: format!("{} delays all writes, because it may have been replaced", primary.at()),
            evidence: vec!["redoubt_writes_fenced is 1".to_owned()],
            fix: vec![Step::manual("restore its connections to the other nodes, or start them")],
        });
    }
}

/// Reports servers that reject connections because of `maxclients`, or soon will.
pub(super) fn connections(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let now = server.number("connected_clients");
        let most = server.number("maxclients");
        if most == 0 || now * 100 < most * CONNECTIONS_PERCENT {
            continue;
        }
        let rejected = server.text("rejected_connections");
        let mut fix = set("raise the limit", [server], "maxclients", &(most * 2).to_string());
        fix.push(Step::run("list the clients", server.at(), "CLIENT LIST"));
        findings.push(Finding {
            name: "connections-full",
            cause: format!("{} is at or near its connection limit", server.at()),
            evidence: vec![format!(
                "{now} of {most} connections are in use, and {rejected} were rejected"
            )],
            fix,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, names, words};
    use super::*;
    use crate::doctor::topology::tests::group;

    fn with(index: usize, settings: &[(&str, &str)], fields: &str) -> Topology {
        let mut topology = group();
        let server = &mut topology.servers[index];
        let own = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        server.settings = own.collect();
        server.info = format!("{fields}\r\n{}", &*server.info).into();
        topology
    }

    #[test]
    fn each_mistake_is_reported_with_its_fix() {
        let wants = [("min-replicas-to-write", "3"), ("min-replicas-max-lag", "10")];
        let all: [(super::super::Rule, Topology, &str); 8] = [
            (
                import_exclusive,
                with(1, &[("import-exclusive", "yes")], ""),
                "2: CONFIG SET import-exclusive no",
            ),
            (
                unwritable_primary,
                with(0, &wants, "min_slaves_good_slaves:2"),
                "1: CONFIG SET min-replicas-to-write 2",
            ),
            (failed_saves, with(1, &[], "rdb_last_bgsave_status:err"), "2: BGSAVE"),
            (failed_saves, with(0, &[], "aof_last_write_status:err"), "1: BGREWRITEAOF"),
            (
                writable_replica,
                with(1, &[], "slave_read_only:0"),
                "2: CONFIG SET replica-read-only yes",
            ),
            (
                connections,
                with(0, &[], "connected_clients:9\r\nmaxclients:10"),
                "1: CONFIG SET maxclients 20",
            ),
            (
                missing_password,
                {
                    let mut topology = with(0, &[("requirepass", "x"), ("masterauth", "x")], "");
                    topology.servers[1].settings =
                        [("masterauth".to_owned(), String::new())].into();
                    topology
                },
                "2: CONFIG SET masterauth \"$REDISCLI_AUTH\"",
            ),
            (
                paused_writes,
                with(0, &[], "paused_reason:client_pause\r\npaused_timeout_milliseconds:60000"),
                "1: CLIENT UNPAUSE",
            ),
        ];
        for (rule, topology, expected) in all {
            let findings = found(rule, &topology);
            assert_eq!(findings.len(), 1, "{expected}");
            assert_eq!(words(&findings[0])[0], expected);
            assert_eq!(names(rule, &group()), [""; 0], "{expected}");
        }
    }
}
