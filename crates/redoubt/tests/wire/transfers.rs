//! The basic cases of atomic slot migration.

use crate::support::cluster::{Node, cluster};
use crate::support::server::wait_until;
use crate::support::transfers::{KEYS, MOVING, with_writers};

#[test]
fn slots_migrate_under_writes_without_client_errors() {
    let nodes = cluster();
    let moves = with_writers(&nodes, || {
        // This includes a migration back to the node that has a replica.
        for (from, to) in [(0, 1), (1, 0), (0, 2)] {
            nodes[from].start_migration(MOVING, &nodes[to].ask("cluster myid"));
            nodes[from].wait_for_transfer("success");
            nodes[to].wait_for_transfer("success");
        }
    });
    // The keys of the three writers each moved a few times, without redirection loops.
    assert!(moves < 3 * KEYS as u64 * 8, "{moves}");
    let count = |text: String| text.trim_matches(|c: char| !c.is_ascii_digit()).parse::<usize>();
    let total =
        |nodes: &[Node]| -> usize { nodes.iter().map(|node| count(node.dbsize()).unwrap()).sum() };
    wait_until(|| total(&nodes[..3]) == 3 * KEYS, || format!("{} keys", total(&nodes[..3])));
    nodes[3].wait("dbsize", |text| text == nodes[0].dbsize());
}
