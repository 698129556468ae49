//! The cost of an idle bus, and what still has to cross it.

use super::net::Net;
use base::Millis;

const NODES: usize = 20;

fn idle_cluster() -> Net {
    let mut net = Net::cluster(NODES / 2 - 1, NODES / 2 + 1);
    net.configure(|settings| settings.node_timeout = Millis(4_000));
    net.run(10_000);
    net
}

#[test]
fn idle_nodes_send_no_headers_and_no_gossip() {
    let mut net = idle_cluster();
    for host in &mut net.hosts {
        (host.sent, host.sent_bytes) = (Vec::new(), 0);
    }
    net.run(4_000);
    for host in &net.hosts {
        // The size that `wire.rs` documents.
        assert_eq!(host.sent_bytes, host.sent.len() * 48);
    }
    // Without summaries, each node would ping each other node twice.
    let pings = net.hosts[NODES - 1].sent.iter().filter(|&&kind| kind == 0).count();
    assert!((1..NODES).contains(&pings), "{pings}");
}

#[test]
fn a_change_that_is_not_broadcast_reaches_all_nodes_within_the_node_timeout() {
    let mut net = idle_cluster();
    net.configure(|settings| settings.announced.host_name = "renamed".to_owned());
    let knows =
        |net: &mut Net, host| net.machine(host).nodes().all(|node| node.host_name == "renamed");
    net.wait(4_000, |net| (0..NODES).all(|host| knows(net, host)));
}

#[test]
fn a_lost_replica_is_marked_as_failed_although_few_nodes_ping_it() {
    let mut net = idle_cluster();
    let lost = NODES - 1;
    let id = net.id(NODES - 1);
    net.cut.extend((0..lost).map(|other| (other, lost)));
    net.wait(6_500, |net| (0..lost).all(|host| net.machine(host).peers[&id].has_failed()));
    net.wait(500, |net| !net.machine(lost).is_up());
}

#[test]
fn a_heartbeat_is_not_completed_from_the_wrong_baseline() {
    let mut net = idle_cluster();
    let replica = NODES / 2 - 1;
    let id = net.id(0);
    net.configure(|settings| settings.announced.host_name = "renamed".to_owned());
    // This network drops what is sent during a partition, here the full heartbeat with the new name.
    net.cut.insert((0, replica));
    net.broadcast_state(0);
    net.cut.clear();
    let rejects =
        |net: &Net| net.hosts[replica].log.iter().any(|line| line.contains("has not arrived"));
    net.wait(4_000, |net| rejects(net) && net.machine(replica).peers[&id].host_name == "renamed");
}
