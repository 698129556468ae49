//! A deployment that the loss of one availability zone would stop.

use super::{Finding, Step, group};
use crate::doctor::topology::{Sentinel, Server, Topology};
use client::zones::Layout;

fn zone(server: &Server) -> &str {
    server.text("availability_zone")
}

/// Applies only if every server responds and reports its zone.
pub(super) fn not_redundant(topology: &Topology, findings: &mut Vec<Finding>) {
    let servers = &topology.servers;
    if servers.len() < 2
        || !topology.failed.is_empty()
        || servers.iter().any(|server| zone(server).is_empty())
    {
        return;
    }
    let owns_slots = |server: &&Server| {
        server.members.iter().any(|one| one.is_myself() && !one.slots.is_empty())
    };
    let is_cluster = servers.iter().any(Server::is_cluster_node);
    let primaries: Vec<&Server> =
        topology.primaries().filter(|server| !is_cluster || owns_slots(server)).collect();
    // A sentinel reports no zone. It is known if all servers on its host are in one zone.
    let of_sentinel = |sentinel: &Sentinel| {
        let is_on_host =
            |server: &&Server| server.addresses.iter().any(|at| at.host == sentinel.at().host);
        let mut zones = servers.iter().filter(is_on_host).map(zone);
        zones.next().filter(|first| zones.all(|other| other == *first))
    };
    let (voters, voter_noun) = if is_cluster {
        (primaries.iter().map(|primary| zone(primary)).collect(), "primaries")
    } else {
        (
            topology.sentinels.iter().map(of_sentinel).collect::<Option<_>>().unwrap_or_default(),
            "sentinels",
        )
    };
    let zones_of = |primary| group(topology, primary).into_iter().map(zone).collect();
    let shards =
        primaries.iter().map(|primary| (primary.at().to_string(), zones_of(primary))).collect();
    let Some(weakness) = (Layout { shards, voters, voter_noun }).weakness() else { return };
    let role = |server: &Server| if server.is_primary() { "primary" } else { "replica" };
    let mut fix = vec![Step::manual(
        "run the servers of each shard, and any sentinels, in 3 different zones",
    )];
    if is_cluster {
        fix.push(Step::manual("run CLUSTER FAILOVER on replicas until every zone has fewer than half of the primaries"));
    }
    findings.push(Finding {
        name: "zone-not-redundant",
        cause: format!("the loss of one availability zone would stop writes: {weakness}"),
        evidence: servers
            .iter()
            .map(|one| format!("{} {} is in zone {}", role(one), one.at(), zone(one)))
            .collect(),
        fix,
    });
}

#[cfg(test)]
mod tests {
    use super::super::tests::names;
    use super::*;
    use crate::doctor::topology::tests::{primary, replica, watched};

    #[test]
    fn a_group_in_one_zone_is_reported() {
        for (zones, count) in [(["a", "a", "a"], 1), (["a", "b", "c"], 0), (["a", "a", ""], 0)] {
            let [first, second, third] = zones.map(|zone| format!("availability_zone:{zone}"));
            let servers =
                vec![primary(1, &first, &[2, 3]), replica(2, &second, 1), replica(3, &third, 1)];
            assert_eq!(
                names(not_redundant, &Topology { servers, ..watched() }).len(),
                count,
                "{zones:?}"
            );
        }
    }

    #[test]
    fn a_cluster_with_most_primaries_in_one_zone_is_reported() {
        for (shards, count) in
            [([["a", "b"], ["b", "c"], ["c", "a"]], 0), ([["a", "b"], ["b", "c"], ["a", "c"]], 1)]
        {
            let shard = |(port, zones): (u16, [&str; 2])| {
                let [own, other] =
                    zones.map(|zone| format!("cluster_enabled:1\r\navailability_zone:{zone}"));
                let members = crate::doctor::topology::tests::view(&format!(
                    "a h:1@2 myself,master - 0 0 1 connected {port}"
                ));
                [Server { members, ..primary(port, &own, &[]) }, replica(port + 10, &other, port)]
            };
            let servers = (1..).zip(shards).flat_map(shard).collect();
            assert_eq!(
                names(not_redundant, &Topology { servers, ..Topology::default() }).len(),
                count
            );
        }
    }
}
