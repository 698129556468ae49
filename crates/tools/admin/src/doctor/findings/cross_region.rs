//! Replication between regions: broken and lagging links, a fenced or partly promoted region, and frequent conflicts.

use super::{Finding, Step};
use crate::doctor::topology::{Server, Topology};
use exporter::{CrossRegionLink, Info};

/// The lag from which a link is reported.
const LAG_MS_MIN: f64 = 10_000.0;
/// The number, and the percentage of all commands, from which conflicts are reported.
const CONFLICTS_MIN: u64 = 100;
const CONFLICTS_PERCENT: u64 = 1;

/// Another region was promoted, or only some servers have followed a change of the region's mode.
pub(super) fn modes(topology: &Topology, findings: &mut Vec<Finding>) {
    let describe = |server: &Server| match server.text("standby_mode") {
        "" => format!("{} is active", server.at()),
        mode => {
            format!("{} is {mode} in generation {}", server.at(), server.text("standby_generation"))
        }
    };
    if let Some(server) = topology.primaries().find(|one| one.text("standby_mode") == "fenced") {
        let rejoin = format!("redoubt region replicate {} PROMOTED_HOST:PORT", server.at());
        return findings.push(Finding {
            name: "region-fenced",
            cause: "this region rejects writes, because another region was promoted".to_owned(),
            evidence: vec![describe(server)],
            fix: vec![
                Step::manual("point the applications at the promoted region"),
                Step::manual(format!("run {rejoin}, with --discard if it reports diverged data")),
            ],
        });
    }
    let is_passive = |server: &Server| server.number("standby_passive") == 1;
    for primary in topology.primaries() {
        let shards =
            topology.primaries().filter(|one| one.is_cluster_node() && primary.is_cluster_node());
        let mut members = topology.replicas_of(primary).into_iter().chain(shards);
        if let Some(other) = members.find(|other| is_passive(other) != is_passive(primary)) {
            return findings.push(Finding {
                name: "region-modes-differ",
                cause: "this region has both active and passive servers".to_owned(),
                evidence: vec![describe(primary), describe(other)],
                fix: vec![
                    Step::manual(
                        "run the last redoubt region command again; it completes the change",
                    ),
                    Step::manual("check that masteruser may run STANDBY on the replicas"),
                ],
            });
        }
    }
}

/// A link to another region is down or lags.
pub(super) fn links(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.servers.iter().filter(|one| one.text("standby_mode") != "fenced") {
        for link in CrossRegionLink::all(&Info::read(&server.info)) {
            let peer = if link.peer.is_empty() { "the active region" } else { link.peer };
            let lag = link.lag_ms.map(|lag| format!("the lag is {lag} ms"));
            let error = Some(link.error.to_owned()).filter(|error| !error.is_empty());
            let evidence = error.into_iter().chain(lag).collect();
            if link.state == "down" {
                let step = "resolve the reported error; if the connection or login fails, check \
                            the network, TLS, and region-auth or masterauth";
                let mut fix = vec![Step::manual(step)];
                let promote =
                    format!("if that region is lost, run redoubt region promote {}", server.at());
                fix.extend(link.is_standby.then(|| Step::manual(promote)));
                let cause = format!("the link from {} to {peer} is down", server.at());
                findings.push(Finding { name: "region-link-down", cause, evidence, fix });
            } else if link.lag_ms.is_some_and(|lag| lag >= LAG_MS_MIN) {
                let cause = format!("replication between {} and {peer} lags", server.at());
                let step =
                    "check the bandwidth between the regions, and the CPU of the receiving server";
                findings.push(Finding {
                    name: "region-lag",
                    cause,
                    evidence,
                    fix: vec![Step::manual(step)],
                });
            }
        }
    }
}

/// Many writes are discarded because several regions change the same values.
pub(super) fn conflicts(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.primaries() {
        let count = server.number("region_conflicts");
        let commands = server.number("total_commands_processed");
        if count >= CONFLICTS_MIN.max(commands / 100 * CONFLICTS_PERCENT) {
            findings.push(Finding {
                name: "region-conflicts",
                cause: format!("{} discards writes that conflict with other regions", server.at()),
                evidence: vec![format!("{count} conflicts in {commands} commands")],
                fix: vec![
                    Step::run("log the keys", server.at(), "CONFIG SET region-log-conflicts yes"),
                    Step::manual(
                        "write each of them in one region only, or use a type that merges",
                    ),
                ],
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::all;
    use super::*;
    use crate::doctor::topology::tests::{primary, replica};

    #[test]
    fn each_problem_is_reported_once() {
        let peer = |rest: &str| format!("region_peer0:name=a,addr=h:1,{rest},error=");
        let passive = |rest: &str| format!("standby_passive:1 standby_source:h:1 {rest}");
        for (on_primary, on_replica, expected) in [
            (passive("standby_link_up:1 standby_lag_ms:9999"), passive(""), None),
            (passive("standby_link_up:0"), passive(""), None),
            (passive("standby_link_up:1 standby_lag_ms:10000"), passive(""), Some("region-lag")),
            (
                passive("standby_link_up:0 standby_last_error:x"),
                passive(""),
                Some("region-link-down"),
            ),
            (passive("standby_link_up:1"), String::new(), Some("region-modes-differ")),
            (
                "standby_mode:fenced standby_link_up:0".to_owned(),
                passive(""),
                Some("region-fenced"),
            ),
            (peer("link=up,lag_ms=5"), String::new(), None),
            (peer("link=sync,lag_ms=10000"), String::new(), Some("region-lag")),
            (peer("link=down,lag_ms=0"), String::new(), Some("region-link-down")),
            ("region_conflicts:99".to_owned(), String::new(), None),
            ("region_conflicts:100".to_owned(), String::new(), Some("region-conflicts")),
            ("region_conflicts:100 total_commands_processed:20000".to_owned(), String::new(), None),
        ] {
            let lines = |fields: &str| fields.replace(' ', "\r\n");
            let servers =
                vec![primary(1, &lines(&on_primary), &[2]), replica(2, &lines(&on_replica), 1)];
            let found = all(&Topology { servers, ..Topology::default() });
            let names: Vec<&str> = found.iter().map(|finding| finding.name).collect();
            assert_eq!(names, expected.as_slice(), "{on_primary}; {on_replica}");
        }
    }
}
