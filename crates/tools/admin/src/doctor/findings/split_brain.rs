//! The rule for split brain: two primaries in one group, each accepting writes that the other never receives.
//!
//! A promoted server records its previous replication ID in `master_replid2` and the point of divergence in
//! `second_repl_offset`. The server that still uses the previous ID is the stale one, regardless of which offset is
//! higher.

use super::{Finding, Step};
use crate::doctor::topology::{Server, Topology};
use base::HostPort;
use client::{bytes, shell_word};

/// Reports each pair of primaries that belong to the same group.
pub(super) fn two_primaries(topology: &Topology, findings: &mut Vec<Finding>) {
    let primaries: Vec<&Server> =
        topology.primaries().filter(|one| !one.is_cluster_node()).collect();
    for (index, first) in primaries.iter().enumerate() {
        for second in &primaries[index + 1..] {
            if belong_together(topology, first, second) {
                let (right, stale) = if claim(topology, second) > claim(topology, first) {
                    (second, first)
                } else {
                    (first, second)
                };
                findings.push(finding(topology, right, stale));
            }
        }
    }
}

/// Returns whether `new` branched off the replication history that `old` still uses.
fn branched_from(new: &Server, old: &Server) -> bool {
    let id = new.text("master_replid2");
    !id.trim_matches('0').is_empty() && id == old.text("master_replid")
}

/// Returns whether two servers share a replication history, or a sentinel lists them in one group.
pub(super) fn belong_together(topology: &Topology, first: &Server, second: &Server) -> bool {
    let both_left = branched_from(first, second) || branched_from(second, first) || {
        let id = first.text("master_replid2");
        !id.trim_matches('0').is_empty() && id == second.text("master_replid2")
    };
    let is_listed = |server: &Server, known: &[HostPort]| {
        server.addresses.iter().any(|address| known.contains(address))
    };
    let mut groups = topology.sentinels.iter().flat_map(|sentinel| &sentinel.groups);
    both_left
        || groups.any(|group| {
            let all: Vec<_> = group.primary.iter().chain(&group.replicas).cloned().collect();
            is_listed(first, &all) && is_listed(second, &all)
        })
}

/// Ranks a server's claim to be the primary: by sentinel votes, then by replica count, then by whether it was promoted.
fn claim(topology: &Topology, server: &Server) -> (usize, u64, bool) {
    let groups = topology.sentinels.iter().flat_map(|sentinel| &sentinel.groups);
    let named = groups.filter(|group| {
        group.primary.as_ref().is_some_and(|primary| server.addresses.contains(primary))
    });
    let is_successor = topology.primaries().any(|other| branched_from(server, other));
    (named.count(), server.number("connected_slaves"), is_successor)
}

/// Returns the bytes of writes that `server` has accepted since the two servers diverged.
fn divergent_bytes(server: &Server, other: &Server) -> Option<u64> {
    let diverged =
        [(server, other), (other, server)].into_iter().find(|(new, old)| branched_from(new, old));
    let diverged = diverged?.0.number("second_repl_offset");
    Some((server.number("master_repl_offset") + 1).saturating_sub(diverged))
}

/// Returns the step that saves the data of a primary before it is discarded.
pub(super) fn back_up(description: &str, at: &HostPort) -> Step {
    let file = shell_word(&format!("only-{}-{}.rdb", at.host, at.port));
    Step::run(description, at, format!("--rdb {file}"))
}

fn finding(topology: &Topology, right: &Server, stale: &Server) -> Finding {
    let mut evidence = Vec::new();
    if let (Some(lost), Some(retained)) =
        (divergent_bytes(stale, right), divergent_bytes(right, stale))
    {
        let lost = bytes(lost);
        let retained = bytes(retained);
        let right = right.at();
        let stale = stale.at();
        evidence
            .push(format!("writes since they diverged: {lost} on {stale}, {retained} on {right}"));
    }
    let votes = claim(topology, right).0;
    if votes > 0 {
        evidence.push(format!("{votes} sentinels report {} as the primary", right.at()));
    }
    evidence.push(format!(
        "{} has {} replicas, {} has {}",
        right.at(),
        right.text("connected_slaves"),
        stale.at(),
        stale.text("connected_slaves")
    ));
    let mut fix = vec![
        back_up("back up the stale primary", stale.at()),
        Step::run(
            "make it a replica, which discards the writes that only it has",
            stale.at(),
            format!("REPLICAOF {}", right.at().words()),
        ),
    ];
    // With this setting, a primary that is isolated from the replicas stops accepting writes.
    if right.number("connected_slaves") > 0 && right.setting("min-replicas-to-write") == "0" {
        let description = "make an isolated primary reject writes in the future";
        fix.extend(super::set(description, [right, stale], "min-replicas-to-write", "1"));
    }
    let cause = format!("{} accepts writes in addition to {}, the primary", stale.at(), right.at());
    Finding { name: "two-primaries", cause, evidence, fix }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, words};
    use super::*;
    use crate::doctor::topology::tests::{at, primary, watched};

    /// Returns a primary promoted at offset 101 and the old primary, which has a higher offset.
    fn diverged() -> Topology {
        let new = "master_replid:b\r\nmaster_replid2:a\r\nsecond_repl_offset:101\r\nmaster_repl_offset:150";
        let old = "master_replid:a\r\nmaster_replid2:0000\r\nsecond_repl_offset:-1\r\nmaster_repl_offset:1124";
        Topology {
            servers: vec![primary(1, old, &[]), primary(2, new, &[])],
            ..Topology::default()
        }
    }

    #[test]
    fn stale_primary_is_reported_regardless_of_offset() {
        let findings = found(two_primaries, &diverged());
        assert_eq!(findings.len(), 1);
        assert_eq!(
            findings[0].cause,
            "10.0.0.1:1 accepts writes in addition to 10.0.0.1:2, the primary"
        );
        let diverged = "writes since they diverged: 1 KB on 10.0.0.1:1, 50 bytes on 10.0.0.1:2";
        assert_eq!(findings[0].evidence[0], diverged);
        let expected = ["1: --rdb only-10.0.0.1-1.rdb", "1: REPLICAOF 10.0.0.1 2"];
        assert_eq!(words(&findings[0]), expected);
    }

    #[test]
    fn sentinels_decide_and_unrelated_primaries_are_ignored() {
        let mut topology = Topology { sentinels: watched().sentinels, ..diverged() };
        // The sentinels still report the old primary.
        let findings = found(two_primaries, &topology);
        assert_eq!(
            findings[0].cause,
            "10.0.0.1:2 accepts writes in addition to 10.0.0.1:1, the primary"
        );
        topology.sentinels.clear();
        topology.servers[0] = primary(1, "master_replid:c", &[]);
        assert_eq!(found(two_primaries, &topology), []);
        assert_eq!(topology.servers[0].at(), &at(1));
    }
}
