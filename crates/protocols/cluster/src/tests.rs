//! Scenario tests that run real state machines on a simulated network.

mod addresses;
mod brief;
mod bus_input;
mod commands;
mod dialects;
mod disputes;
mod fast_failover;
mod files;
mod net;
mod newest_data;
mod one_way;
mod open_grants;
mod repair;
mod rules;
mod stale_epoch;
mod stale_keys;
mod standby;
mod transfers;

use net::Net;

fn agree(net: &mut Net, hosts: &[usize]) -> bool {
    let map = |net: &mut Net, host| {
        let machine = net.machine(host);
        let mut map: Vec<_> = machine
            .nodes()
            .filter(|node| !node.slots.is_empty())
            .map(|node| (node.id, node.slots.to_string()))
            .collect();
        map.sort();
        map
    };
    let first = map(net, hosts[0]);
    hosts.iter().all(|&host| map(net, host) == first && net.machine(host).is_up())
}

#[test]
fn three_nodes_meet_and_share_the_slots() {
    let mut net = Net::cluster(3, 0);
    for host in 0..3 {
        for (field, expected) in [
            ("cluster_state", "ok"),
            ("cluster_slots_ok", "16384"),
            ("cluster_known_nodes", "3"),
            ("cluster_size", "3"),
            ("cluster_current_epoch", "3"),
        ] {
            assert_eq!(net.info(host, field), expected, "{field} at {host}");
        }
    }
    assert!(agree(&mut net, &[0, 1, 2]));
}

#[test]
fn epoch_collisions_are_resolved() {
    let mut net = Net::new(3);
    for (host, range) in ["0 5000", "5001 10000", "10001 16383"].iter().enumerate() {
        net.ok(host, &format!("addslotsrange {range}"));
    }
    net.ok(1, "meet 127.0.0.1 7000");
    net.ok(2, "meet 127.0.0.1 7000");
    // Once the cluster is up, scripts interpret a higher epoch as a failover.
    net.wait(10_000, |net| agree(net, &[0, 1, 2]));
    let mut epochs: Vec<String> = (0..3).map(|host| net.info(host, "cluster_my_epoch")).collect();
    epochs.sort();
    epochs.dedup();
    assert_eq!(epochs.len(), 3);
}

#[test]
fn rejoining_primary_does_not_bump_its_epoch_before_serving() {
    let has_lease = |net: &mut Net| {
        let now = net.now;
        net.machine(0).has_lease(now)
    };
    let holds_back = |net: &mut Net| {
        net.wait(1_000, has_lease);
        let now = net.now;
        !net.machine(0).is_up() && net.machine(0).may_be_replaced(now)
    };
    let mut net = Net::cluster(3, 0);
    net.kill(0);
    net.start(0);
    assert!(holds_back(&mut net));

    // The same applies if the cluster has never been up because slots are unassigned.
    let mut net = Net::new(4);
    for host in 0..3 {
        net.ok(host, &format!("addslots {host}"));
        net.ok(host + 1, "meet 127.0.0.1 7000");
    }
    net.run(5_000);
    let primary = net.id(0);
    net.ok(3, &format!("replicate {primary}"));
    net.run(1_000);
    net.cut.extend([(0, 1), (0, 2)]);
    net.wait(1_000, |net| !has_lease(net));
    net.run(100);
    net.cut.clear();
    assert!(holds_back(&mut net));
}

#[test]
fn replica_replaces_a_failed_primary() {
    let mut net = Net::cluster(3, 3);
    net.kill(0);
    // Limit L2 of the reference: two timeouts, the election delay and a margin.
    let took = net.wait(2 * 1_000 + 1_200, |net| net.machine(3).is_primary());
    assert!(took > 1_000);
    net.run(1_000);
    assert!(agree(&mut net, &[1, 2, 3, 4, 5]));
    net.start(0);
    net.run(3_000);
    assert!(agree(&mut net, &[0, 1, 2, 3, 4, 5]));
    let primary = net.machine(0).followed().expect("the node replicates from its successor");
    assert_eq!(primary.port, 7003);
}

#[test]
fn a_late_header_does_not_undo_a_promotion() {
    for command in ["failover", "failover force", "failover takeover"] {
        let mut net = Net::cluster(3, 3);
        let promoted = net.id(3);
        let as_replica = net.machine(3).header();
        net.ok(3, command);
        net.wait(4_000, |net| !net.machine(0).is_primary());
        net.run(1_000);
        let now = net.now;
        for host in [0, 1] {
            net.machine(host).process_role(now, promoted, &as_replica);
        }
        assert!(agree(&mut net, &[3, 0, 1]), "{command}");
    }
}

#[test]
fn replica_that_missed_the_last_epoch_can_fail_over() {
    let mut net = Net::cluster(3, 3);
    net.cut.insert((0, 3));
    assert!(net.answer(0, "bumpepoch").starts_with("BUMPED"));
    net.run(100);
    net.kill(0);
    net.wait(4_000, |net| net.machine(3).is_primary());
}

/// Returns a cluster whose first primary has just crashed and lost its data.
fn with_an_emptied_primary(replicas: usize) -> Net {
    let mut net = Net::cluster(3, replicas);
    net.hosts[0].offset = 1_000;
    net.run(100);
    net.kill(0);
    net.hosts[0].offset = 0;
    net.run(300);
    net
}

#[test]
fn primary_that_restarts_empty_is_replaced_immediately() {
    let mut net = with_an_emptied_primary(3);
    net.start(0);
    net.wait(300, |net| net.machine(3).is_primary());
    net.wait(300, |net| !net.machine(0).is_primary());
    assert_eq!(net.hosts[3].offset, 1_000);
}

#[test]
fn empty_primary_is_replaced_if_the_bus_reconnects_before_the_stream_is_found_dead() {
    let mut net = with_an_emptied_primary(3);
    net.hosts[3].is_link_broken = true;
    net.start(0);
    let primary = net.id(0);
    net.wait(300, |net| net.machine(3).peers[&primary].inbound.is_some());
    net.wait(300, |net| {
        let machine = net.machine(3);
        machine.peers[&primary].outbound.is_some_and(|link| machine.links[&link].is_open)
    });
    // After a partition, the server notices the end of the stream only now.
    net.hosts[3].silence = Some(net.now);
    net.wait(1_000, |net| net.machine(3).is_primary());
}

#[test]
fn restarted_replica_replaces_an_empty_primary() {
    let mut net = with_an_emptied_primary(3);
    net.kill(3);
    (net.hosts[3].data_of, net.hosts[3].is_link_broken) = (None, true);
    net.start(3);
    net.start(0);
    net.wait(1_000, |net| net.machine(3).is_primary());
}

#[test]
fn replica_retains_its_data_until_it_can_reach_the_voters() {
    let mut net = with_an_emptied_primary(3);
    net.cut.extend([(3, 1), (3, 2)]);
    net.start(0);
    net.run(12_000);
    assert_eq!(net.hosts[3].offset, 1_000);
    net.cut.clear();
    net.wait(10_000, |net| net.machine(3).is_primary());
}

#[test]
fn empty_primary_is_replaced_by_the_second_replica_if_the_first_cannot_reach_the_voters() {
    for (partitioned, other) in [(3, 6), (6, 3)] {
        let mut net = with_an_emptied_primary(4);
        net.cut.extend([(partitioned, 1), (partitioned, 2)]);
        net.start(0);
        // The empty primary would serve after 2 s.
        net.wait(1_900, |net| net.machine(other).is_primary());
        assert_eq!(net.hosts[other].offset, 1_000);
    }
}

#[test]
fn empty_primary_at_a_new_address_does_not_erase_replicas() {
    let mut net = with_an_emptied_primary(3);
    net.start_at(0, "127.0.0.9");
    net.wait(500, |net| net.machine(3).is_primary());
    assert_eq!(net.hosts[3].offset, 1_000);
    net.wait(300, |net| !net.machine(0).is_primary());
}

#[test]
fn replicas_reconnect_to_an_intact_primary_at_a_new_address() {
    let mut net = Net::cluster(3, 3);
    net.kill(0);
    net.run(300);
    net.start_at(0, "127.0.0.9");
    net.wait(500, |net| net.machine(3).followed().is_some_and(|at| at.host == "127.0.0.9"));
    net.run(5_000);
    assert!(net.machine(0).is_primary());
}

#[test]
fn primary_that_restarts_intact_remains_primary() {
    let mut net = Net::cluster(3, 3);
    net.kill(0);
    net.run(300);
    net.start(0);
    net.run(5_000);
    assert!(net.machine(0).is_primary());
}

#[test]
fn standby_primary_that_syncs_to_a_lower_offset_remains_primary() {
    let mut net = Net::cluster(3, 3);
    net.hosts[0].offset = 1_000;
    net.run(100);
    (net.hosts[0].offset, net.hosts[3].is_link_broken) = (10, true);
    net.run(3_000);
    assert!(net.machine(0).is_primary());
    assert!(net.machine(3).followed().is_some());
}

#[test]
fn stale_heartbeat_after_a_pause_does_not_trigger_a_failover() {
    let mut net = Net::cluster(3, 3);
    let stale_heartbeat = net.first_ping(0);
    net.hosts[0].offset = 1_000;
    net.run(100);
    assert_eq!(net.hosts[3].offset, 1_000);
    net.cut.insert((0, 3));
    net.run(200);
    net.accept(3, stale_heartbeat);
    net.cut.clear();
    net.run(2_000);
    assert!(net.machine(0).is_primary());
    assert!(!net.machine(3).is_primary());
}

#[test]
fn divergent_writes_do_not_restore_a_replaced_primary() {
    let mut net = Net::cluster(3, 3);
    // Each of the two has been a replica of the other before.
    net.ok(3, "failover");
    net.wait(1_000, |net| !net.machine(0).is_primary());
    net.run(1_000);
    net.cut.extend([0, 1, 2, 4, 5].map(|other| (3, other)));
    net.hosts[3].offset += 1_000;
    net.wait(4_000, |net| net.machine(0).is_primary());
    // The full sync takes some time.
    net.hosts[0].started = net.now + base::Millis(2_000);
    net.cut.clear();
    net.run(3_000);
    assert!(net.machine(0).is_primary());
    assert!(!net.machine(3).is_primary());
}

#[test]
fn minority_cannot_elect_a_primary() {
    let mut net = Net::cluster(3, 3);
    // The third primary is partitioned together with only its own replica.
    for inside in [2, 5] {
        for outside in [0, 1, 3, 4] {
            net.cut.insert((inside, outside));
        }
    }
    net.run(1_000 * 4);
    assert_eq!(net.info(2, "cluster_state"), "fail");
    assert_eq!(net.info(0, "cluster_state"), "fail");
    net.kill(2);
    net.run(10_000);
    assert!(!net.machine(5).is_primary());
    net.cut.clear();
    net.wait(10_000, |net| net.machine(5).is_primary());
    net.run(3_000);
    assert!(agree(&mut net, &[0, 1, 3, 4, 5]));
}

#[test]
fn manual_failover_waits_for_the_last_write() {
    let mut net = Net::cluster(3, 3);
    net.hosts[0].offset = 1_000;
    net.ok(3, "failover");
    let took = net.wait(1_000, |net| net.machine(3).is_primary());
    assert!(took < 300, "{took}");
    net.wait(100, |net| !net.machine(0).is_primary());
    assert!(!net.machine(0).holds_writes());
    net.run(1_000);
    assert!(agree(&mut net, &[0, 1, 2, 3, 4, 5]));
}

#[test]
fn a_primary_can_request_a_switchover() {
    let mut net = Net::cluster(3, 1);
    let now = net.now;
    assert_eq!(net.machine(1).request_switchover(now), None, "the primary has no replica");
    assert!(net.machine(0).request_switchover(now).is_some());
    net.perform(0);
    net.wait(1_000, |net| !net.machine(0).is_primary());
    assert!(net.machine(3).is_primary());
}

#[test]
fn setslot_with_a_timeout_waits_for_the_replica() {
    for is_reachable in [true, false] {
        let mut net = Net::cluster(3, 3);
        if !is_reachable {
            net.cut.insert((0, 3));
        }
        let line = format!("setslot 0 migrating {} timeout 200", net.id(1));
        let change = net.command(0, &line).confirmation.unwrap();
        let result = |net: &mut Net| {
            let now = net.now;
            net.machine(0).is_confirmed(now, &change)
        };
        assert_eq!(result(&mut net), None);
        net.wait(500, |net| result(net).is_some());
        assert_eq!(result(&mut net), Some(is_reachable));
        assert_eq!(net.machine(3).moves.contains_key(&0), is_reachable);
    }
}

#[test]
fn manual_failover_works_before_the_primary_knows_the_replica() {
    let mut net = Net::cluster(3, 3);
    let primary = net.id(1);
    net.ok(3, &format!("replicate {primary}"));
    net.ok(3, "failover");
    net.wait(2_000, |net| net.machine(3).is_primary());
}

#[test]
fn votes_from_an_earlier_election_are_not_reused() {
    let mut net = Net::cluster(3, 3);
    for (host, former) in [(3, 0), (0, 3)] {
        net.ok(host, "failover");
        net.wait(1_000, |net| net.machine(host).is_primary());
        net.wait(1_000, |net| !net.machine(former).is_primary());
    }
    net.cut.extend([(3, 1), (3, 2)]);
    net.ok(3, "failover");
    net.run(500);
    assert!(!net.machine(3).is_primary());
    assert!(net.machine(0).is_primary());
}

#[test]
fn manual_failovers_of_a_shard_can_follow_each_other_at_once() {
    let mut net = Net::cluster(3, 4);
    for host in [3, 0, 6, 0, 3] {
        net.ok(host, "failover");
        net.wait(300, |net| net.machine(host).is_primary() && agree(net, &[0, 1, 2, 3, 4, 5, 6]));
        net.run(50);
    }
}

#[test]
fn an_orphaned_primary_gets_a_replica() {
    let mut net = Net::cluster(3, 4);
    // The first primary has two replicas, 3 and 6.
    net.kill(4);
    net.wait(10_000, |net| {
        [3, 6].iter().any(|&host| net.machine(host).followed().is_some_and(|at| at.port == 7001))
    });
    net.run(2_000);
    let moved = [3, 6].iter().filter(|&&host| {
        net.hosts[host].machine.as_ref().unwrap().followed().unwrap().port == 7001
    });
    assert_eq!(moved.count(), 1);
}

#[test]
fn unsaved_vote_is_not_sent() {
    let mut net = Net::cluster(3, 3);
    net.hosts[1].disk_fails = true;
    net.hosts[2].disk_fails = true;
    net.kill(0);
    net.run(4_000);
    for voter in [1, 2] {
        assert!(!net.hosts[voter].sent.contains(&6), "a vote was sent before it was durable");
    }
    assert!(!net.machine(3).is_primary());
    net.hosts[1].disk_fails = false;
    net.hosts[2].disk_fails = false;
    net.wait(15_000, |net| net.machine(3).is_primary());
}

/// The primary's new epoch is never announced.
#[test]
fn a_primary_whose_disk_was_full_does_not_outbid_its_successor() {
    for primary in 0..3 {
        let mut net = Net::cluster(3, 3);
        net.hosts[primary].disk_fails = true;
        let now = net.now;
        net.machine(primary).raise_epoch(now);
        net.perform(primary);
        net.wait(10_000, |net| net.machine(primary + 3).myself.is_primary());
        net.hosts[primary].disk_fails = false;
        net.run(5_000);
        let successor = net.id(primary + 3);
        assert!(net.machine(primary).myself.follows(successor), "{primary}");
    }
}

/// Either node may have the smaller ID.
#[test]
fn a_primary_whose_disk_is_full_takes_no_epoch_for_a_collision() {
    for (primary, other) in [(0, 1), (1, 0)] {
        let mut net = Net::cluster(3, 3);
        net.hosts[primary].disk_fails = true;
        for host in [primary, other] {
            let now = net.now;
            net.machine(host).raise_epoch(now);
            net.perform(host);
        }
        let taken = net.machine(primary).myself.epoch;
        net.run(500);
        assert_eq!(net.machine(primary).myself.epoch, taken, "{primary}");
    }
}

#[test]
fn replaced_primary_gets_an_update_on_its_own_connection() {
    let mut net = Net::cluster(3, 3);
    let old = net.id(0);
    let header = net.machine(0).header();
    let successor = net.id(3);
    let slots = net.machine(0).own_slots();
    let now = net.now;
    let voter = net.machine(1);
    voter.process_update(now, successor, 99, &slots);
    let outbound = voter.peers[&old].outbound.expect("a connection");
    voter.close(outbound);
    let inbound = voter.peers[&old].inbound.expect("a connection");
    voter.correct(old, &header);
    voter.finish();
    let mut actions = std::iter::from_fn(|| voter.poll_action());
    assert!(
        actions.any(|action| matches!(action, crate::Action::Send(link, ..) if link == inbound))
    );
}

#[test]
fn successor_serves_once_its_promotion_is_saved() {
    let mut net = Net::cluster(3, 3);
    net.hosts[3].disk_fails = true;
    let now = net.now;
    let epoch = net.machine(3).current_epoch + 1;
    net.set_current_epoch(3, epoch);
    net.machine(3).promote_self(now, epoch);
    net.machine(3).finish();
    net.perform(3);
    assert!(net.machine(3).desired_role().routes.is_down);
    net.hosts[3].disk_fails = false;
    net.wait(5_000, |net| net.machine(3).is_up());
    assert!(!net.machine(0).is_primary());
}

#[test]
fn inbound_links_are_reset_after_the_disk_recovers() {
    let mut net = Net::cluster(3, 0);
    let now = net.now;
    let link = net.machine(0).handle_accepted(now, "127.0.0.1", "127.0.0.1");
    net.hosts[0].disk_fails = true;
    let next = net.machine(1).current_epoch + 1;
    net.set_current_epoch(1, next);
    net.wait(5_000, |net| net.machine(0).is_silent);
    assert!(net.machine(0).links.contains_key(&link));
    net.hosts[0].disk_fails = false;
    net.wait(5_000, |net| !net.machine(0).links.contains_key(&link));
}

#[test]
fn link_opened_while_sending_is_suspended_is_used_later() {
    let mut net = Net::cluster(3, 1);
    net.hosts[3].disk_fails = true;
    let next = net.machine(1).current_epoch + 1;
    net.set_current_epoch(1, next);
    net.wait(5_000, |net| net.machine(3).is_silent);
    let links: Vec<_> = net.machine(3).peers.values().filter_map(|peer| peer.outbound).collect();
    for link in links {
        net.machine(3).close(link);
    }
    net.run(300);
    assert!(net.machine(3).is_silent);
    net.hosts[3].disk_fails = false;
    net.wait(2_000, |net| !net.machine(3).is_silent);
    let healed = net.now;
    net.run(200);
    assert!(net.machine(3).peers.values().all(|peer| peer.last_pong > Some(healed)));
}

#[test]
fn meet_is_repeated_if_the_reply_is_lost() {
    let mut net = Net::new(2);
    net.ok(0, "meet 127.0.0.1 7001");
    // The other node receives the MEET, but cannot connect back before its handshake times out.
    net.wait(1_000, |net| !net.machine(1).handshakes.is_empty());
    net.machine(1).handshakes.clear();
    net.run(5_000);
    assert_eq!(net.info(0, "cluster_known_nodes"), "2");
    assert_eq!(net.info(1, "cluster_known_nodes"), "2");
}

#[test]
fn meet_is_repeated_if_the_reverse_handshake_times_out() {
    let mut net = Net::new(2);
    net.ok(0, "meet 127.0.0.1 7001");
    net.wait(1_000, |net| net.machine(0).peers.values().any(|peer| peer.inbound.is_some()));
    let names: Vec<_> = net.machine(1).handshakes.keys().copied().collect();
    for name in names {
        net.machine(1).remove_handshake(name);
    }
    assert!(net.machine(1).peers.is_empty());
    net.run(5_000);
    assert_eq!(net.info(0, "cluster_known_nodes"), "2");
    assert_eq!(net.info(1, "cluster_known_nodes"), "2");
}

#[test]
fn a_node_that_abandoned_its_own_meet_is_met_in_return() {
    let mut net = Net::new(2);
    net.ok(1, "meet 127.0.0.1 7000");
    // The MEET arrives, and its sender times out before it reads the reply.
    net.wait(100, |net| !net.machine(0).handshakes.is_empty());
    let name = *net.machine(1).handshakes.keys().next().unwrap();
    net.machine(1).remove_handshake(name);
    net.wait(5_000, |net| (0..2).all(|host| net.machine(host).peers.len() == 1));
}

#[test]
fn a_forgotten_node_stays_out_for_a_minute() {
    let mut net = Net::cluster(3, 1);
    let id = net.id(3);
    for host in 0..3 {
        net.ok(host, &format!("forget {id}"));
    }
    net.ok(3, "reset");
    net.run(50_000);
    assert!((0..3).all(|host| net.info(host, "cluster_known_nodes") == "3"));
    assert_eq!(net.info(3, "cluster_known_nodes"), "1");
}

#[test]
fn a_moved_slot_has_one_owner_everywhere() {
    let mut net = Net::cluster(3, 3);
    let source = net.id(0);
    let target = net.id(1);
    net.ok(1, &format!("setslot 7 importing {source}"));
    net.ok(0, &format!("setslot 7 migrating {target}"));
    net.ok(1, &format!("setslot 7 node {target}"));
    net.run(1_000);
    assert!(agree(&mut net, &[0, 1, 2, 3, 4, 5]));
    let owner = net.machine(2).nodes().find(|node| node.slots.contains(7)).map(|node| node.id);
    assert_eq!(owner, Some(target));
    net.ok(0, &format!("setslot 7 node {target}"));
}

#[test]
fn uninvolved_node_saves_once_per_second_during_migrations() {
    let mut net = Net::cluster(3, 0);
    let source = net.id(0);
    let target = net.id(1);
    let before = net.hosts[2].saves;
    for slot in 0..50 {
        net.ok(1, &format!("setslot {slot} importing {source}"));
        net.ok(0, &format!("setslot {slot} migrating {target}"));
        net.ok(1, &format!("setslot {slot} node {target}"));
        net.run(20);
    }
    // One extra save is for the epoch of the first migration.
    let saves = net.hosts[2].saves - before;
    assert!(saves <= 3, "{saves} writes in a second");
    net.run(1_500);
    let disk = net.hosts[2].disk.clone().unwrap();
    let owner = disk.lines().find(|line| line.starts_with(target.as_str())).unwrap();
    assert!(owner.contains(" 0-49 "), "{owner}");
}

#[test]
fn the_failover_of_a_source_leaves_the_target_up() {
    let mut net = Net::cluster(3, 3);
    let source = net.id(0);
    let target = net.id(1);
    net.ok(1, &format!("setslot 7 importing {source}"));
    net.ok(0, &format!("setslot 7 migrating {target}"));
    net.ok(3, "failover");
    net.wait(1_000, |net| net.machine(3).is_primary());
    let successor = net.id(3);
    for _ in 0..50 {
        net.run(50);
        assert_eq!(net.info(1, "cluster_state"), "ok");
    }
    assert!(agree(&mut net, &[0, 1, 2, 3, 4, 5]));
    assert!(net.answer(1, "nodes").contains(&format!("[7-<-{successor}]")));
}

#[test]
fn published_message_reaches_every_node() {
    let mut net = Net::cluster(3, 1);
    let publication = crate::wire::Publication {
        is_sharded: false,
        channel: b"news".to_vec(),
        message: b"hello".to_vec(),
    };
    net.publish(0, publication.clone());
    let sharded = crate::wire::Publication { is_sharded: true, ..publication.clone() };
    net.publish(0, sharded.clone());
    net.run(10);
    assert_eq!(net.hosts[1].published, std::slice::from_ref(&publication));
    assert_eq!(net.hosts[3].published, [publication, sharded]);
}

/// Returns a node's migrating and importing slots in the format of CLUSTER NODES.
fn marks(net: &mut Net, host: usize) -> String {
    let lines = net.answer(host, "nodes");
    let own = lines.lines().find(|line| line.contains("myself")).expect("the node lists itself");
    own.split(' ').filter(|word| word.starts_with('[')).collect()
}

/// This matches Valkey 8. In Redis 7.0.15, a failover on either side ends the migration.
#[test]
fn migration_continues_after_a_failover_at_either_end() {
    let mut net = Net::cluster(3, 3);
    let [source, target, next_source, next_target] = [0, 1, 3, 4].map(|host| net.id(host));
    net.ok(0, &format!("setslot 7 migrating {target}"));
    net.ok(1, &format!("setslot 7 importing {source}"));
    net.run(100);
    for (host, expected) in [(3, format!("[7->-{target}]")), (4, format!("[7-<-{source}]"))] {
        assert_eq!(marks(&mut net, host), expected, "the replica has the migration state");
    }
    net.ok(4, "failover");
    net.run(3_000);
    net.ok(3, "failover");
    net.run(3_000);
    for (host, expected) in [
        (0, format!("[7->-{next_target}]")),
        (3, format!("[7->-{next_target}]")),
        (1, format!("[7-<-{next_source}]")),
        (4, format!("[7-<-{next_source}]")),
    ] {
        assert_eq!(marks(&mut net, host), expected, "{host}");
    }
    net.ok(4, &format!("setslot 7 node {next_target}"));
    net.run(1_000);
    assert_eq!([0, 1, 3, 4].map(|host| marks(&mut net, host)).concat(), "");
}

#[test]
fn target_claims_a_slot_that_the_source_releases_first() {
    let mut net = Net::cluster(3, 0);
    let source = net.id(0);
    let target = net.id(1);
    net.ok(1, &format!("setslot 7 importing {source}"));
    net.ok(0, &format!("setslot 7 migrating {target}"));
    net.ok(0, &format!("setslot 7 node {target}"));
    net.run(1_000);
    assert!(agree(&mut net, &[0, 1, 2]));
    assert!(net.machine(1).own_slots().contains(7));
    assert_eq!(marks(&mut net, 1), "");
}

#[test]
fn replica_with_the_highest_offset_wins_despite_deferred_votes() {
    let mut net = Net::cluster(3, 6);
    // One replica of the first primary has missed the last writes, and would win a tie by its smaller ID.
    let (behind, ahead) = if net.id(3) < net.id(6) { (3, 6) } else { (6, 3) };
    net.cut.insert((0, behind));
    net.hosts[0].offset += 1_000;
    net.run(400);
    net.kill(0);
    // The voters learn of the failure while the primary may still hold their leases.
    net.wait(10_000, |net| [3, 6].iter().any(|&host| net.machine(host).is_primary()));
    assert!(net.machine(ahead).is_primary());
}

#[test]
fn forget_propagates_to_all_nodes() {
    let mut net = Net::cluster(3, 1);
    let id = net.id(3);
    net.ok(3, "reset hard");
    net.ok(0, &format!("forget {id}"));
    net.run(100);
    assert!((0..3).all(|host| net.info(host, "cluster_known_nodes") == "3"));
}
