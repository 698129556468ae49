//! Lossless clusters: failover and slot migration between shards.

use crate::support::active_active::shown;
use crate::support::cluster::{Node, sharded, start_with};
use crate::support::endpoint::open_endpoint;
use crate::support::lossless::{TIMEOUTS, elected, limit_files, wait_for};
use crate::support::server::{Client, request, wait_until};
use harness::topology::Topology;

/// `hello` is in this slot, which belongs to the first shard.
const SLOT: u16 = 866;

/// Starts a cluster of two shards with 3 nodes each. The first node of each is its primary.
fn shards() -> [Vec<Node>; 2] {
    let mut first = sharded(&[&[0, 1, 2], &[3, 4, 5]], &TIMEOUTS);
    let second = first.split_off(3);
    [first, second]
}

fn lossless_shards() -> [Vec<Node>; 2] {
    let shards = shards();
    for shard in &shards {
        shard[0].ok("lossless bootstrap");
    }
    let ports = shards.iter().map(|shard| shard.iter().map(|node| node.server.port).collect());
    Topology { is_lossless: true, ..Topology::sharded(ports.collect()) }.agree().unwrap();
    shards
}

fn primary(shard: &[Node]) -> &Node {
    &shard[elected(shard.iter().map(|node| &node.server))]
}

/// Removes the last voter from `shard`, once it has all writes of the first.
fn take_survivor(shard: &mut Vec<Node>) -> Node {
    let survivor = shard.remove(2);
    let end = shard[0].server.info("master_repl_offset");
    survivor.server.wait_for_info_that("master_repl_offset", |offset| offset >= end);
    survivor
}

/// Kills `node`, and returns a function that starts it again with the same ports and the given options.
fn stop(node: Node) -> impl FnOnce(&[&str]) -> Node {
    let port = node.server.port.to_string();
    let bus = node.bus;
    let dir = node.server.kill();
    move |options| {
        let ports = ["--port", &port, "--cluster-port", &bus];
        start_with(dir, &[&ports[..], options].concat()).expect("a node")
    }
}

fn migrate(from: &Node, to: &Node) {
    from.ok(&format!(
        "cluster migrateslots slotsrange {SLOT} {SLOT} node {}",
        to.ask("cluster myid")
    ));
}

/// Waits until every node either has the value or redirects to the node that has it.
fn wait_for_owner(nodes: &[&[Node]], owner: &Node, value: &str) {
    owner.wait("get hello", |reply| reply == value);
    let moved = format!("MOVED {SLOT} 127.0.0.1:{}", owner.server.port);
    for node in nodes.iter().copied().flatten().filter(|node| node.server.port != owner.server.port)
    {
        node.wait("get hello", |reply| reply == moved);
    }
}

#[test]
fn the_elected_voter_takes_over_the_slots() {
    let [mut first, second] = lossless_shards();
    first[0].wait("set hello world", |reply| reply == "OK");
    // Clients of the endpoint continue to wait on the new primary.
    let mut poppers = [&first[0], &second[0]].map(|node| {
        let mut client = Client::connect("127.0.0.1", open_endpoint(&node.server));
        client.send(&request(&["blpop", "{hello}jobs", "0"]));
        client
    });
    first[0].server.wait_for_info_that("blocked_clients", |count| count == 2);
    second[0].server.wait_for_info_that("blocked_clients", |count| count == 1);
    first[1].ok("cluster failover");
    wait_for(&first[1].server, "state", "primary");
    wait_for_owner(&[&first, &second], &first[1], "world");
    first[1].ask("rpush {hello}jobs a a");
    assert_eq!(poppers.each_mut().map(|client| shown(&client.reply())), ["{hello}jobs a"; 2]);
    assert!(first[2].ask("cluster failover takeover").contains("only with a majority"));
    first[1].ok("set hello again");
    drop(first.remove(1));
    wait_for_owner(&[&first, &second], primary(&first), "again");
}

#[test]
fn a_voter_that_shuts_down_delivers_the_messages_that_wait_for_a_commit() {
    let [first, second] = lossless_shards();
    let mut subscribers = [&first[0], &second[0]].map(|node| node.server.connect());
    for subscriber in &mut subscribers {
        subscriber.call(&["subscribe", "room"]);
    }
    let mut client = first[0].server.connect();
    client.set("debug-switchover-scale", "1000");
    client.set("shutdown-timeout", "1");
    first[1..].iter().for_each(|node| node.server.freeze());
    client.send(b"multi\r\nset hello world\r\npublish room last\r\nexec\r\n");
    wait_until(|| first[0].ask("info commandstats").contains("cmdstat_exec"), String::new);
    let mut administrator = first[0].server.connect();
    administrator.send(b"shutdown nosave\r\n");
    first[0].server.wait_for_log("Lagging replica");
    first[1..].iter().for_each(|node| node.server.signal("CONT"));
    for subscriber in &mut subscribers {
        subscriber.expect(&request(&["message", "room", "last"]));
    }
}

#[test]
fn slots_move_only_between_lossless_shards() {
    let [first, second] = shards();
    first[0].ok("lossless bootstrap");
    first[0].wait("set hello world", |reply| reply == "OK");
    assert!(first[0].ask(&format!("cluster delslots {SLOT}")).contains("lossless"));
    migrate(&first[0], &second[0]);
    first[0]
        .wait("cluster migration status all", |text| text.contains(&format!("{:?}", b"failed")));
    second[0].ok("lossless bootstrap");
    migrate(&first[0], &second[0]);
    wait_for_owner(&[&first, &second], &second[0], "world");
    first[0].wait("dbsize", |reply| reply == "Integer(0)");
}

#[test]
fn a_forgotten_voter_is_met_again_when_it_is_elected() {
    let [first, second] = lossless_shards();
    first[0].wait("set hello world", |reply| reply == "OK");
    let id = first[1].ask("cluster myid");
    assert!(first[0].ask(&format!("cluster forget {id}")).contains("LOSSLESS REMOVE"));
    // Another shard does not know the voters, and its FORGET spreads.
    second[0].ok("config set cluster-blacklist-ttl 2");
    second[0].ok(&format!("cluster forget {id}"));
    first[0].wait("cluster nodes", |text| !text.contains(&id));
    first[1].ok("cluster failover");
    wait_for_owner(&[&first, &second], &first[1], "world");
}

#[test]
fn the_old_voters_rejoin_a_recovered_shard() {
    let [mut first, second] = lossless_shards();
    first[0].wait("set hello world", |reply| reply == "OK");
    let survivor = take_survivor(&mut first);
    let stopped: Vec<_> = first.into_iter().map(stop).collect();
    survivor.wait("lossless recover force", |reply| reply.starts_with("This server has the log"));
    survivor.wait("set hello again", |reply| reply == "OK");
    let mut returned = Vec::new();
    // The old replica returns first, and then the old primary.
    for restart in stopped.into_iter().rev() {
        let node = restart(&TIMEOUTS);
        let port = node.server.port;
        node.ok("lossless reset");
        survivor.wait(&format!("lossless add 127.0.0.1:{port}"), |reply| reply == "OK");
        returned.push(node);
    }
    wait_for_owner(&[&returned, &second], &survivor, "again");
    drop(survivor);
    wait_for_owner(&[&returned, &second], primary(&returned), "again");
}

/// Kills the primaries of both shards after the source has released the slot. The target cannot commit its decision.
#[test]
fn a_migration_is_concluded_by_the_next_primaries() {
    let [mut first, mut second] = lossless_shards();
    first[0].wait("set hello world", |reply| reply == "OK");
    // The source cannot commit the release, so it waits before it queries the target.
    first[1..].iter().for_each(|node| node.server.freeze());
    migrate(&first[0], &second[0]);
    first[0]
        .wait("cluster migration status all", |text| text.contains(&format!("{:?}", b"handoff")));
    second[1..].iter().for_each(|node| node.server.freeze());
    first[1..].iter().for_each(|node| node.server.signal("CONT"));
    second[0]
        .wait("cluster migration status all", |text| text.contains(&format!("{:?}", b"completed")));
    drop((first.remove(0), second.remove(0)));
    for node in &second {
        node.server.signal("CONT");
    }
    // Whether the target's record has reached its replicas decides who owns the slot.
    let primaries = [primary(&first), primary(&second)];
    let counts = || primaries.map(|node| node.ask(&format!("cluster countkeysinslot {SLOT}")));
    let owner = || primaries.into_iter().find(|node| node.ask("get hello") == "world");
    wait_until(|| owner().is_some(), || "no shard serves the slot".to_owned());
    wait_for_owner(&[&first, &second], owner().unwrap(), "world");
    wait_until(
        || counts().contains(&"Integer(0)".to_owned()),
        || format!("both shards have the key: {:?}", counts()),
    );
}

#[test]
fn the_next_primary_deletes_the_keys_of_a_migrated_slot() {
    let [mut first, second] = lossless_shards();
    first[0].wait("set hello world", |reply| reply == "OK");
    // The pause delays the deletion.
    first[0].ok("client pause 600000 write");
    migrate(&first[0], &second[0]);
    wait_for_owner(&[&first, &second], &second[0], "world");
    assert_eq!(second[0].ask("del hello"), "Integer(1)");
    assert_eq!(first[0].ask("dbsize"), "Integer(1)");
    drop(first.remove(0));
    let successor = primary(&first);
    successor.wait("dbsize", |reply| reply == "Integer(0)");
    // `bar` is in another slot of the first shard.
    second[0].wait("get bar", |reply| reply.ends_with(&format!(":{}", successor.server.port)));
    migrate(&second[0], successor);
    successor.wait("exists hello", |reply| reply == "Integer(0)");
}

#[test]
fn only_a_detached_non_voter_can_take_over_a_shard() {
    let mut nodes = sharded(&[&[0, 1, 2, 3], &[4], &[5]], &TIMEOUTS);
    let [one, other] = [1, 2].map(|at| nodes[at].server.port);
    nodes[0].ok(&format!("lossless bootstrap 127.0.0.1:{one} 127.0.0.1:{other}"));
    nodes[3].server.wait_for_info("slave_priority", 0);
    crate::support::cluster::detect_failures(&nodes);
    drop(nodes.drain(..3));
    for mode in ["", " force", " takeover"] {
        assert!(nodes[0].ask(&format!("cluster failover{mode}")).contains("not a voter"));
    }
    nodes[1].wait("cluster nodes", |text| text.contains("slave,nofailover"));
    // It now requests votes, as a Redis replica does.
    nodes[0].ok("lossless detach");
    nodes[0].ok("cluster failover force");
    for node in &nodes[1..] {
        node.wait("cluster info", |text| text.contains("auth-req_received"));
        assert!(!node.ask("cluster info").contains("auth-ack_sent"));
    }
    nodes[0].ok("cluster failover takeover");
    nodes[0].wait("set hello world", |reply| reply == "OK");
}

#[test]
fn a_recovered_shard_gives_up_a_slot_whose_migration_it_has_missed() {
    let [mut first, second] = lossless_shards();
    first[0].wait("set hello old", |reply| reply == "OK");
    first[2].wait("info keyspace", |text| text.contains("keys=1"));
    let node = first.remove(2);
    let port = node.server.port.to_string();
    let bus = node.bus;
    let dir = node.server.kill();
    migrate(&first[0], &second[0]);
    second[0].wait("set hello new", |reply| reply == "OK");
    drop(first);
    let survivor = start_with(dir, &["--port", &port, "--cluster-port", &bus]).expect("a node");
    survivor.wait("lossless recover force", |reply| reply.contains("have moved to other shards"));
    survivor.wait("dbsize", |reply| reply == "Integer(0)");
    wait_for_owner(&[&[survivor], &second], &second[0], "new");
}

#[test]
fn a_recovered_shard_serves_a_slot_whose_import_it_has_missed() {
    let [first, mut second] = lossless_shards();
    first[0].wait("set hello old", |reply| reply == "OK");
    let restart = stop(take_survivor(&mut second));
    migrate(&first[0], &second[0]);
    first[0].wait("dbsize", |reply| reply == "Integer(0)");
    drop(second);
    let survivor = [restart(&[])];
    survivor[0]
        .wait("lossless recover force", |reply| reply.starts_with("This server has the log"));
    survivor[0].wait("set hello new", |reply| reply == "OK");
    wait_for_owner(&[&first, &survivor], &survivor[0], "new");
}

#[test]
fn a_shard_that_returns_after_its_slots_were_reassigned_gives_them_up() {
    let [first, second] = lossless_shards();
    first[0].wait("set hello old", |reply| reply == "OK");
    let ids: Vec<_> = first.iter().map(|node| node.ask("cluster myid")).collect();
    let stopped: Vec<_> = first.into_iter().map(stop).collect();
    let add = format!("cluster addslots {SLOT}");
    assert!(second[0].ask(&add).contains("already busy"));
    for (node, id) in second.iter().flat_map(|node| ids.iter().map(move |id| (node, id))) {
        node.ask(&format!("cluster forget {id}"));
    }
    assert!(second[1].ask(&add).contains("not a primary"));
    second[0].ok("cluster addslotsrange 0 8191");
    second[0].wait("set hello new", |reply| reply == "OK");
    let returned: Vec<_> = stopped.into_iter().map(|restart| restart(&TIMEOUTS)).collect();
    wait_for_owner(&[&returned, &second], &second[0], "new");
    let former = primary(&returned);
    former.wait("dbsize", |reply| reply == "Integer(0)");
    assert!(former.server.names().iter().any(|name| name.starts_with("appendonlydir.kept-")));
}

#[test]
fn a_recovered_shard_yields_a_slot_whose_new_owner_was_unreachable() {
    let [mut first, second] = lossless_shards();
    first[0].wait("set hello old", |reply| reply == "OK");
    let restart = stop(take_survivor(&mut first));
    migrate(&first[0], &second[0]);
    second[0].wait("set hello new", |reply| reply == "OK");
    drop(first);
    for node in &second {
        node.server.freeze();
    }
    let survivor = restart(&["--cluster-node-timeout", "500"]);
    survivor.wait("lossless recover force", |reply| reply.starts_with("This server has the log"));
    for node in &second {
        node.server.signal("CONT");
    }
    survivor.ok("config set cluster-node-timeout 15000");
    survivor.wait("dbsize", |reply| reply == "Integer(0)");
    wait_for_owner(&[&[survivor], &second], &second[0], "new");
}

#[test]
fn the_slots_of_a_running_shard_cannot_be_taken_by_forgetting_it() {
    let [first, second] = lossless_shards();
    for node in &first {
        second[0].ask(&format!("cluster forget {}", node.ask("cluster myid")));
    }
    // The primary reconnects. The refusal precedes the check that the slot is busy.
    second[0].wait("cluster addslots 16383", |reply| {
        reply.contains("is running, and its shard may own them")
    });
}

/// Waits until `node` reports these contested slots.
fn wait_for_contested(node: &Node, slots: &str) {
    wait_for(&node.server, "contested_slots", slots);
}

#[test]
fn a_shard_does_not_serve_slots_that_an_asynchronous_shard_has_taken() {
    let [first, second] = shards();
    first[0].ok("lossless bootstrap");
    first[0].wait("set hello old", |reply| reply == "OK");
    let ids: Vec<_> = first.iter().map(|node| node.ask("cluster myid")).collect();
    let stopped: Vec<_> = first.into_iter().map(stop).collect();
    for (node, id) in second.iter().flat_map(|node| ids.iter().map(move |id| (node, id))) {
        node.ask(&format!("cluster forget {id}"));
    }
    second[0].ok("cluster addslotsrange 0 8191");
    second[0].wait("set hello new", |reply| reply == "OK");
    let returned: Vec<_> = stopped.into_iter().map(|restart| restart(&TIMEOUTS)).collect();
    let former = primary(&returned);
    wait_for_contested(former, "0-8191");
    let doctor = std::process::Command::new(crate::support::server::Server::program())
        .args(["doctor", &format!("127.0.0.1:{}", former.server.port)])
        .output();
    let report = String::from_utf8(doctor.unwrap().stdout).unwrap();
    assert!(report.contains("DELSLOTSRANGE 0 8191"), "{report}");
    assert!(former.ask("cluster delslots 9000").contains("only slots that another shard contests"));
    assert_eq!(former.ask("dbsize"), "Integer(1)");
    former.ok("cluster delslotsrange 0 8191");
    assert!(former.ask("cluster delslots 0").contains("(now: none)"), "the ledger has changed");
    former.wait("dbsize", |reply| reply == "Integer(0)");
    assert!(former.server.names().iter().any(|name| name.starts_with("appendonlydir.kept-")));
    assert_eq!(second[0].ask("get hello"), "new");
}

#[test]
fn two_ledgers_without_versions_retain_their_keys_until_one_concedes() {
    let shards = ["one", "other"].map(|value| {
        let shard = sharded(&[&[0, 1, 2]], &TIMEOUTS);
        shard[0].ok("lossless bootstrap");
        shard[0].wait(&format!("set hello {value}"), |reply| reply == "OK");
        shard
    });
    let [first, second] = &shards;
    let meet = format!("cluster meet 127.0.0.1 {} {}", second[0].server.port, second[0].bus);
    first[0].ok(&meet);
    for shard in &shards {
        wait_for_contested(&shard[0], "0-16383");
        assert_eq!(shard[0].ask("dbsize"), "Integer(1)");
    }
    first[0].ok("cluster delslotsrange 0 16383");
    wait_for_owner(&[first, second], &second[0], "other");
}

#[test]
fn a_read_only_shard_refuses_failovers_and_migrations() {
    let shard = sharded(&[&[0, 1, 2]], &TIMEOUTS);
    shard[0].ok("lossless bootstrap");
    shard[0].wait("set hello world", |reply| reply == "OK");
    shard[0].ok(&format!("set padding {}", "x".repeat(200_000)));
    shard[1..].iter().for_each(|node| limit_files(&node.server, Some(200_000)));
    let mut writer = shard[0].server.connect();
    writer.send(b"set pending 1\r\n");
    wait_for(&shard[1].server, "read_only", "1");
    wait_for(&shard[0].server, "read_only", "1");
    let migrate =
        format!("cluster migrateslots slotsrange 0 9 node {}", shard[1].ask("cluster myid"));
    for (node, line) in [(&shard[1], "cluster failover"), (&shard[0], &migrate)] {
        assert!(node.ask(line).contains("is read-only. Free disk space"), "{line}");
    }
    assert_eq!(shard[0].ask("get hello"), "world");
}
