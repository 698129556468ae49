//! Data that came from Redis or Valkey and that Redoubt dropped, cannot serve or cannot replicate.
//!
//! Most rules read INFO fields that only Redoubt reports.

use super::{Finding, Step, set};
use crate::doctor::topology::{Server, Topology};

/// How long an apply error is reported after the replica has recovered, in seconds. An application that sent an
/// unsupported command is likely to send it again.
const APPLY_ERROR_RECENT_S: u64 = 300;
/// The number of full syncs after the first one that indicates a loop.
const REPEATED_FULL_SYNCS_MIN: u64 = 2;

/// Full syncs that are further apart on average are not a loop, but restarts or backups. In seconds.
const FULL_SYNC_INTERVAL_MAX_S: u64 = 3600;

/// A replica could not apply a command from its primary.
pub(super) fn apply_errors(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.servers.iter().filter(|server| has_apply_errors(server)) {
        let is_incomplete = server.number("replica_data_incomplete") == 1;
        let mut evidence = vec![format!(
            "{} commands failed, and each one requires a full sync; the last one {} s ago: {}",
            server.number("replica_apply_errors"),
            server.number("replica_last_apply_error_seconds_ago"),
            server.text("replica_last_apply_error")
        )];
        evidence.extend(is_incomplete.then(|| {
            "later writes are missing, so the replica refuses promotion until a full sync completes"
                .to_owned()
        }));
        findings.push(Finding {
            name: "replica-apply-error",
            cause: format!("{} cannot apply commands from its primary", server.at()),
            evidence,
            fix: vec![Step::manual(format!(
                "stop the application from sending that command, and switch over only after \
                 {APPLY_ERROR_RECENT_S} s without an error"
            ))],
        });
    }
}

fn has_apply_errors(server: &Server) -> bool {
    let is_current = server.number("replica_data_incomplete") == 1
        || server.number("replica_last_apply_error_seconds_ago") < APPLY_ERROR_RECENT_S;
    !server.is_primary() && server.number("replica_apply_errors") > 0 && is_current
}

/// A replica copies all data repeatedly, and its link does not stay up.
pub(super) fn repeated_full_syncs(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let repeated = server.number("master_link_repeated_full_syncs");
        // The finding about apply errors counts their full syncs.
        if repeated < REPEATED_FULL_SYNCS_MIN || has_apply_errors(server) {
            continue;
        }
        let mut evidence =
            vec![format!("{} full syncs, and the link never stayed up for 60 s", repeated + 1)];
        let error = server.text("master_link_last_error");
        evidence.extend((!error.is_empty()).then(|| format!("the last error: {error}")));
        findings.push(Finding {
            name: "repeated-full-syncs",
            cause: format!("{} repeatedly copies all data from its primary", server.at()),
            evidence,
            fix: vec![Step::manual(
                "fix the error that the logs of the replica and the primary report",
            )],
        });
    }
}

/// A Redis or Valkey primary served repeated full syncs to a replica that was not found. Without sentinels or a
/// cluster, a replica is found only while it is connected, which a replica in a sync loop rarely is.
pub(super) fn full_syncs_of_absent_replica(topology: &Topology, findings: &mut Vec<Finding>) {
    let is_standalone_redis = |server: &&Server| {
        server.text("redoubt_version").is_empty()
            && topology.sentinels.is_empty()
            && !server.is_cluster_node()
    };
    for primary in topology.primaries().filter(is_standalone_redis) {
        let full = primary.number("sync_full");
        let connected = primary.number("connected_slaves");
        // Each replica needs one full sync, and `full-resyncs` covers failed partial syncs.
        let unexplained = full.saturating_sub(connected + primary.number("sync_partial_err"));
        let is_frequent =
            primary.number("uptime_in_seconds") / FULL_SYNC_INTERVAL_MAX_S < unexplained;
        let is_replica_found = topology.replicas_of(primary).iter().any(|replica| {
            has_apply_errors(replica) || replica.number("master_link_repeated_full_syncs") > 0
        });
        if unexplained <= REPEATED_FULL_SYNCS_MIN || !is_frequent || is_replica_found {
            continue;
        }
        findings.push(Finding {
            name: "repeated-full-syncs",
            cause: format!(
                "{} serves full syncs to replicas that do not stay connected",
                primary.at()
            ),
            evidence: vec![format!(
                "{full} full syncs, and {connected} replicas are connected now"
            )],
            fix: vec![
                Step::manual("run doctor with the address of every replica to find the cause"),
                Step::run("then reset the counters", primary.at(), "CONFIG RESETSTAT"),
            ],
        });
    }
}

/// The last load or full sync dropped keys.
pub(super) fn dropped_keys(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let dropped = server.number("rdb_last_load_keys_dropped");
        if dropped == 0 {
            continue;
        }
        findings.push(Finding {
            name: "keys-dropped",
            cause: format!("{} dropped {dropped} keys when it loaded its data", server.at()),
            evidence: vec![
                "their values are damaged, or belong to a module and rdb-keep-unknown-modules is no"
                    .to_owned(),
            ],
            fix: vec![
                Step::manual("list the keys: run redoubt check-rdb on the original snapshot"),
                Step::manual(
                    "load an intact snapshot with rdb-keep-unknown-modules yes; or, to accept the \
                     loss, run SAVE and restart the server",
                ),
            ],
        });
    }
}

/// Servers retain data that no command can read. One finding covers all servers.
pub(super) fn opaque_data(topology: &Topology, findings: &mut Vec<Finding>) {
    let having = |field: &str| -> Vec<&Server> {
        topology.servers.iter().filter(|server| server.number(field) > 0).collect()
    };
    let with_keys = having("opaque_keys");
    if !with_keys.is_empty() {
        let count = |server: &&Server| {
            let keys = server.number("opaque_keys");
            let types = server.text("opaque_types");
            format!("{} has {keys} opaque keys: {types}", server.at())
        };
        findings.push(Finding {
            name: "opaque-keys",
            cause: "Redoubt retains keys of types that it has no commands for".to_owned(),
            evidence: with_keys.iter().map(count).collect(),
            fix: vec![Step::manual(
                "if applications use these keys, serve them from Redis or Valkey; otherwise find \
                 them with SCAN 0 TYPE name and delete them on the primary",
            )],
        });
        // Discarding auxiliary data would also drop these keys at the next load.
        return;
    }
    let with_records = having("opaque_module_aux_records");
    if !with_records.is_empty() {
        let count = |server: &&Server| {
            format!("{} has {} records", server.at(), server.number("opaque_module_aux_records"))
        };
        let description = "discard the data, unless you may return to a server with these modules";
        findings.push(Finding {
            name: "opaque-module-data",
            cause:
                "Redoubt retains auxiliary data of modules that it does not have; Redis and Valkey \
                    load its snapshots only with those modules"
                    .to_owned(),
            evidence: with_records.iter().map(count).collect(),
            fix: set(description, with_records, "rdb-keep-unknown-modules", "no"),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::all;
    use super::super::tests::words;
    use super::*;
    use crate::doctor::topology::tests::{primary, replica};

    fn findings(on_primary: &str, on_replica: &str) -> Vec<Finding> {
        let fields = |list: &str| list.replace(' ', "\r\n");
        let servers =
            vec![primary(1, &fields(on_primary), &[2]), replica(2, &fields(on_replica), 1)];
        all(&Topology { servers, ..Topology::default() })
    }

    #[test]
    fn each_problem_is_reported_once() {
        let old = "replica_apply_errors:3 replica_last_apply_error_seconds_ago:300";
        let recent = "replica_apply_errors:3 replica_last_apply_error_seconds_ago:5";
        let looping = "master_link_repeated_full_syncs:2";
        for (on_primary, on_replica, expected) in [
            ("opaque_keys:0 opaque_module_aux_records:0 rdb_last_load_keys_dropped:0", "", &[][..]),
            ("", recent, &["replica-apply-error"]),
            ("", old, &[]),
            (recent, "", &[]),
            ("", &format!("{old} replica_data_incomplete:1"), &["replica-apply-error"]),
            ("", &format!("{recent} {looping}"), &["replica-apply-error"]),
            ("", looping, &["repeated-full-syncs"]),
            ("", "master_link_repeated_full_syncs:1", &[]),
            ("sync_full:4 uptime_in_seconds:60", "", &["repeated-full-syncs"]),
            ("sync_full:4 uptime_in_seconds:60", recent, &["replica-apply-error"]),
            ("sync_full:4 uptime_in_seconds:86400", "", &[]),
            ("sync_full:3 uptime_in_seconds:60", "", &[]),
            ("", "rdb_last_load_keys_dropped:9", &["keys-dropped"]),
            ("opaque_keys:2", "opaque_keys:2 opaque_module_aux_records:1", &["opaque-keys"]),
            ("", "opaque_module_aux_records:1", &["opaque-module-data"]),
        ] {
            let found = findings(on_primary, on_replica);
            let names: Vec<&str> = found.iter().map(|finding| finding.name).collect();
            assert_eq!(names, expected, "{on_primary}; {on_replica}");
        }
    }

    #[test]
    fn auxiliary_data_is_discarded_only_where_it_is() {
        let found = findings("", "opaque_module_aux_records:2");
        assert_eq!(words(&found[0]), ["2: CONFIG SET rdb-keep-unknown-modules no"]);
    }
}
