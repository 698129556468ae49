//! The usual mistakes of configuration, and what follows from them.

use super::{Finding, Step, group, memory, set};
use crate::seen::{Seen, Server};
use wireclient::bytes;

/// So many connections are as good as all.
const CONNECTIONS_PERCENT: u64 = 90;

/// A primary that wants more replicas than it has refuses every write.
pub(super) fn unwritable_primary(seen: &Seen, findings: &mut Vec<Finding>) {
    for primary in seen.primaries() {
        let wanted: u64 = primary.setting("min-replicas-to-write").parse().unwrap_or(0);
        let lag: u64 = primary.setting("min-replicas-max-lag").parse().unwrap_or(0);
        let Ok(good) = primary.text("min_slaves_good_slaves").parse::<u64>() else { continue };
        if lag == 0 || good >= wanted {
            continue;
        }
        let mut mend = vec![Step::by_hand("start the replicas that are lost")];
        let what = "or take writes without them meanwhile";
        mend.extend(set(what, [primary], "min-replicas-to-write", &good.to_string()));
        findings.push(Finding {
            name: "too-few-replicas",
            cause: format!("{} refuses all writes with NOREPLICAS", primary.at()),
            evidence: vec![format!(
                "min-replicas-to-write is {wanted}, and {good} replicas keep up"
            )],
            mend,
        });
    }
}

/// What was written last is not on the disk, and writes may be refused for it.
pub(super) fn failed_saves(seen: &Seen, findings: &mut Vec<Finding>) {
    for server in &seen.servers {
        for (field, what, command) in [
            ("rdb_last_bgsave_status", "snapshot", "BGSAVE"),
            ("aof_last_write_status", "append-only file", "BGREWRITEAOF"),
        ] {
            if server.text(field) != "err" {
                continue;
            }
            let mut evidence = vec![format!("{field} is err")];
            if !server.setting("dir").is_empty() {
                evidence.push(format!("its folder is {}", server.setting("dir")));
            }
            findings.push(Finding {
                name: "save-failed",
                cause: format!("{} could not write its {what}", server.at()),
                evidence,
                mend: vec![
                    Step::by_hand("make room there, or let it write there; its log says which"),
                    Step::ask("then save again", server.at(), command),
                ],
            });
        }
    }
}

/// A server that will have to log in at another, and does not know how. At a primary that shows after a failover.
pub(super) fn missing_password(seen: &Seen, findings: &mut Vec<Finding>) {
    for primary in seen.primaries() {
        let servers = group(seen, primary);
        for server in &servers {
            let others = servers.iter().filter(|other| other.at() != server.at());
            let mut guarded = others.filter(|other| !other.setting("requirepass").is_empty());
            let lacks = !server.settings.is_empty() && server.setting("masterauth").is_empty();
            let Some(other) = guarded.next().filter(|_| lacks) else { continue };
            let (at, other) = (server.at(), other.at());
            let words = "masterauth";
            findings.push(Finding {
                name: "no-masterauth",
                cause: if server.is_primary() {
                    format!("{at} cannot follow another primary once it was replaced")
                } else {
                    format!("{at} cannot log in at {other}")
                },
                evidence: vec![format!("{other} has requirepass, and masterauth of {at} is empty")],
                mend: set("tell it the password", [*server], words, "\"$REDISCLI_AUTH\""),
            });
        }
    }
}

/// What clients write there is lost at the next full sync.
pub(super) fn writable_replica(seen: &Seen, findings: &mut Vec<Finding>) {
    let is_writable =
        |server: &&Server| server.text("slave_read_only") == "0" && !server.is_primary();
    for server in seen.servers.iter().filter(is_writable) {
        findings.push(Finding {
            name: "writable-replica",
            cause: format!("{} takes writes that no other server will see", server.at()),
            evidence: vec!["replica-read-only is no".to_owned()],
            mend: set("refuse them", [server], "replica-read-only", "yes"),
        });
    }
}

/// A replica that could not hold the data once it is the primary.
pub(super) fn smaller_replica(seen: &Seen, findings: &mut Vec<Finding>) {
    for primary in seen.primaries() {
        let (used, primary_limit) = (primary.counted_memory(), primary.number("maxmemory"));
        for replica in seen.followers(primary) {
            let limit = replica.number("maxmemory");
            // A full primary is briefly above its own limit, so usage alone does not make a replica smaller.
            if limit == 0 || limit >= used || (1..=limit).contains(&primary_limit) {
                continue;
            }
            let wanted = memory::proposed_limit(primary).to_string();
            findings.push(Finding {
                name: "smaller-replica",
                cause: format!("{} could not take the place of {}", replica.at(), primary.at()),
                evidence: vec![format!(
                    "its maxmemory is {}, and {} are used",
                    bytes(limit),
                    bytes(used)
                )],
                mend: set("give it as much", [replica], "maxmemory", &wanted),
            });
        }
    }
}

/// Clients are turned away, or soon will be.
pub(super) fn connections(seen: &Seen, findings: &mut Vec<Finding>) {
    for server in &seen.servers {
        let (now, most) = (server.number("connected_clients"), server.number("maxclients"));
        if most == 0 || now * 100 < most * CONNECTIONS_PERCENT {
            continue;
        }
        let rejected = server.text("rejected_connections");
        let mut mend = set("allow more", [server], "maxclients", &(most * 2).to_string());
        mend.push(Step::ask("see whose they are", server.at(), "CLIENT LIST"));
        findings.push(Finding {
            name: "connections-full",
            cause: format!("{} has no connections left", server.at()),
            evidence: vec![format!("{now} of {most} are taken, and {rejected} were refused")],
            mend,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, names, words};
    use super::*;
    use crate::seen::tests::{group, primary};

    fn with(index: usize, settings: &[(&str, &str)], fields: &str) -> Seen {
        let mut seen = group();
        let server = &mut seen.servers[index];
        let own = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        server.settings = own.collect();
        server.info = format!("{fields}\r\n{}", server.info);
        seen
    }

    #[test]
    fn each_mistake_is_told_with_what_undoes_it() {
        let wants = [("min-replicas-to-write", "3"), ("min-replicas-max-lag", "10")];
        let all: [(super::super::Rule, Seen, &str); 7] = [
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
                    let mut seen = with(0, &[("requirepass", "x"), ("masterauth", "x")], "");
                    seen.servers[1].settings = [("masterauth".to_owned(), String::new())].into();
                    seen
                },
                "2: CONFIG SET masterauth \"$REDISCLI_AUTH\"",
            ),
            (
                smaller_replica,
                {
                    let mut seen = with(1, &[], "maxmemory:50");
                    seen.servers[0] = primary(1, "maxmemory:100\r\nused_memory:60", &[2, 3]);
                    seen
                },
                "2: CONFIG SET maxmemory 100",
            ),
        ];
        for (rule, seen, expected) in all {
            let findings = found(rule, &seen);
            assert_eq!(findings.len(), 1, "{expected}");
            assert_eq!(words(&findings[0])[0], expected);
            assert_eq!(names(rule, &group()), [""; 0], "{expected}");
        }
    }
}
