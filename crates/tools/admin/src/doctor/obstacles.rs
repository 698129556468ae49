//! The findings that one server and its embedded sentinel have about themselves, sorted by what they prevent.
//!
//! The agent of each pod reports them to the Kubernetes operator. They need a few cheap queries and no other node, so the
//! agent can repeat them every second, also in a large cluster.

use super::findings::{self, Finding};
use super::topology::Topology;
use super::visit;
use base::HostPort;
use client::{Client, ClientError};
use serde::{Deserialize, Serialize};

/// What a server cannot do now. Each field has the cause and the remedy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Obstacles {
    /// The server is a primary, and rejects or delays writes.
    pub writes: Option<String>,
    /// The server cannot write its data files.
    pub storage: Option<String>,
    /// The server is a replica that a failover would not promote.
    pub promotion: Option<String>,
    /// The sentinel does not reach enough others for a failover.
    pub election: Option<String>,
}

impl Obstacles {
    /// Queries a server, a sentinel or both. `at` is their name in the messages.
    ///
    /// # Errors
    /// Returns an error if a connection fails. Neither connection may be used afterward.
    pub fn find(
        at: &HostPort,
        server: Option<&mut Client>,
        sentinel: Option<&mut Client>,
    ) -> Result<Obstacles, ClientError> {
        let server = server.map(|client| visit::server_status(client, at)).transpose()?;
        let sentinel = sentinel.map(|client| visit::sentinel_status(client, at)).transpose()?;
        let servers = Vec::from_iter(server);
        let sentinels = Vec::from_iter(sentinel);
        Ok(Obstacles::of(&Topology { servers, sentinels, ..Topology::default() }))
    }

    fn of(topology: &Topology) -> Obstacles {
        let first = |findings: Vec<Finding>| findings.first().map(describe);
        // The voters of a lossless group elect each other, and report their quorum themselves.
        let is_lossless = topology.servers.iter().any(|server| server.lossless().is_some());
        let barred = topology.servers.iter().find(|one| !one.is_primary() && !one.is_promotable());
        let promotion = first(findings::of_disk(topology)).or_else(|| {
            let barred = barred.filter(|_| !is_lossless)?;
            Some(format!("{} has replica-priority 0, or is unfit for a promotion", barred.at()))
        });
        Obstacles {
            writes: first(findings::of_writes(topology)),
            storage: first(findings::of_storage(topology)),
            promotion,
            election: first(findings::of_election(topology)).filter(|_| !is_lossless),
        }
    }
}

/// Returns the cause and the first remedy. The evidence is omitted, because its numbers change every second.
fn describe(finding: &Finding) -> String {
    match finding.fix.first() {
        Some(step) => format!("{}; {}", finding.cause, step.description),
        None => finding.cause.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::topology::tests::{primary, replica, watched};

    #[test]
    fn an_obstacle_is_a_finding_that_has_an_effect_now() {
        let full = "maxmemory:100\r\nmaxmemory_policy:noeviction\r\nused_memory:";
        let snapshot = "rdb_last_bgsave_status:err";
        // Whether the server is a primary, its INFO, `save`, `stop-writes-on-bgsave-error`, and the obstacles.
        for (is_primary, fields, save, stops, expected) in [
            (true, "", "", "yes", ""),
            (true, "aof_last_write_status:err", "", "no", "writes storage"),
            (true, snapshot, "60 1", "yes", "writes storage"),
            (true, snapshot, "60 1", "no", "storage"),
            (true, snapshot, "", "yes", ""),
            (true, &format!("{full}95"), "", "yes", ""),
            (true, &format!("{full}101"), "", "yes", "writes"),
            (true, "redoubt_writes_fenced:1", "", "yes", "writes"),
            (false, "aof_last_write_status:err", "", "yes", "storage"),
            (false, "slave_priority:0", "", "yes", "promotion"),
            (false, "disk_status:stalled", "", "yes", "promotion"),
        ] {
            let mut server =
                if is_primary { primary(1, fields, &[]) } else { replica(1, fields, 2) };
            server.settings.insert("save".into(), save.into());
            server.settings.insert("stop-writes-on-bgsave-error".into(), stops.into());
            let found = Obstacles::of(&Topology { servers: vec![server], ..Topology::default() });
            let all = [
                found.writes.map(|_| "writes"),
                found.storage.map(|_| "storage"),
                found.promotion.map(|_| "promotion"),
            ];
            assert_eq!(
                all.into_iter().flatten().collect::<Vec<_>>().join(" "),
                expected,
                "{fields}"
            );
        }
    }

    #[test]
    fn a_sentinel_without_a_quorum_prevents_an_election() {
        let mut topology = watched();
        topology.servers.truncate(1);
        topology.sentinels.truncate(1);
        assert_eq!(Obstacles::of(&topology), Obstacles::default());
        topology.sentinels[0].groups[0].quorum_error = Some("NOQUORUM".to_owned());
        assert!(Obstacles::of(&topology).election.unwrap().contains("no quorum"));
    }
}
