//! `redoubt drill` on a temporary group and on a cluster.

use crate::support::cluster;
use crate::support::server::{Process, Server};
use std::io::Read;
use std::process::{Command, Stdio};

#[test]
fn a_drill_fails_over_and_kills_the_primary_of_a_shard() {
    let mut nodes = cluster::cluster();
    let addresses: Vec<_> =
        nodes.iter().map(|node| format!("127.0.0.1:{}", node.server.port)).collect();
    // Only the first shard has a replica, so the drill has to find it from another shard.
    let mut command = Command::new(Server::program());
    command.args(["drill", "--json", "--fault", "handover,kill", "--count", "2", &addresses[1]]);
    let mut drill = Process(command.stdout(Stdio::piped()).spawn().unwrap());

    let mut killed = nodes.remove(3).server;
    assert_eq!(killed.code(), None);
    cluster::detect_failures(&nodes);
    let has_failed = |text: &str| {
        text.lines().any(|line| line.contains(&addresses[3]) && line.contains("master,fail "))
    };
    nodes[0].wait("cluster nodes", has_failed);
    nodes[0].wait("info replication", |text| text.contains("role:master"));
    let _restarted = cluster::start_in(killed.kill());

    let mut report = String::new();
    drill.0.stdout.take().unwrap().read_to_string(&mut report).unwrap();
    assert!(drill.0.wait().unwrap().success(), "{report}");
    for (from, to) in [(0, 3), (3, 0)] {
        let round = format!("\"from\":\"{}\",\"to\":\"{}\"", addresses[from], addresses[to]);
        assert!(report.contains(&round), "{report}");
    }
    assert!(report.ends_with("\"lost\":0}\n"), "{report}");
    assert_eq!(nodes[0].ask("dbsize"), "Integer(0)");
}
