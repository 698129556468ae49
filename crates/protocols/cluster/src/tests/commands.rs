//! Replies of CLUSTER subcommands, compared with those of Redis 7.0.15.

use super::net::Net;
use crate::{Client, Facts, SlotSet};
use base::Millis;
use resp::Value;

#[test]
fn errors_match_redis() {
    let mut net = Net::cluster(3, 1);
    let me = net.id(0);
    let other = net.id(1);
    let replica = net.id(3);
    let unknown = "f".repeat(40);
    for (line, expected) in [
        ("meet 127.0.0.1 x", "Invalid TCP base port specified: x".to_owned()),
        ("meet localhost 7000", "Invalid node address specified: localhost:7000".to_owned()),
        ("meet 127.0.0.1 70000", "Invalid node address specified: 127.0.0.1:70000".to_owned()),
        ("addslots 1", "Slot 1 is already busy".to_owned()),
        ("addslots x", "Invalid or out of range slot".to_owned()),
        ("addslots 16384", "Invalid or out of range slot".to_owned()),
        ("delslots 1 1", "Slot 1 specified multiple times".to_owned()),
        ("delslotsrange 5 2", "start slot number 5 is greater than end slot number 2".to_owned()),
        (
            "delslotsrange 5",
            "wrong number of arguments for 'cluster|delslotsrange' command".to_owned(),
        ),
        (
            &format!("setslot 16000 migrating {other}"),
            "I'm not the owner of hash slot 16000".to_owned(),
        ),
        (
            &format!("setslot 1 importing {other}"),
            "I'm already the owner of hash slot 1".to_owned(),
        ),
        (&format!("setslot 1 migrating {unknown}"), format!("I don't know about node {unknown}")),
        (&format!("setslot 1 node {unknown}"), format!("Unknown node {unknown}")),
        (&format!("setslot 1 migrating {replica}"), "Target node is not a master".to_owned()),
        (
            "setslot 1 foo",
            "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP".to_owned(),
        ),
        (&format!("replicate {me}"), "Can't replicate myself".to_owned()),
        (
            &format!("replicate {replica}"),
            "I can only replicate a master, not a replica.".to_owned(),
        ),
        (
            &format!("replicate {other}"),
            "To set a master the node must be empty and without assigned slots.".to_owned(),
        ),
        (&format!("replicate {unknown}"), format!("Unknown node {unknown}")),
        ("failover", "You should send CLUSTER FAILOVER to a replica".to_owned()),
        ("failover foo", "syntax error".to_owned()),
        (&format!("forget {unknown}"), format!("Unknown node {unknown}")),
        (&format!("forget {me}"), "I tried hard but I can't forget myself...".to_owned()),
        (&format!("replicas {replica}"), "The specified node is not a master".to_owned()),
        (
            "set-config-epoch 5",
            "The user can assign a config epoch only when the node does not know any other node."
                .to_owned(),
        ),
        ("set-config-epoch -5", "Invalid config epoch specified: -5".to_owned()),
        ("reset foo", "syntax error".to_owned()),
    ] {
        assert_eq!(net.answer(0, line), format!("ERR {expected}"), "{line}");
    }
    let primary = net.id(0);
    for (line, expected) in [
        (format!("forget {primary}"), "Can't forget my master!"),
        ("setslot 1 stable".to_owned(), "Please use SETSLOT only with masters."),
    ] {
        assert_eq!(net.answer(3, &line), format!("ERR {expected}"), "{line}");
    }
}

#[test]
fn node_cannot_release_slots_that_have_keys() {
    let mut net = Net::cluster(3, 1);
    let other = net.id(1);
    net.hosts[0].keys.insert(7, 2);
    for (line, expected) in [
        (
            format!("setslot 7 node {other}"),
            "Can't assign hashslot 7 to a different node while I still hold keys for this hash slot.",
        ),
        ("flushslots".to_owned(), "DB must be empty to perform CLUSTER FLUSHSLOTS."),
        ("reset".to_owned(), "CLUSTER RESET can't be called with master nodes containing keys"),
    ] {
        assert_eq!(net.answer(0, &line), format!("ERR {expected}"), "{line}");
    }
    assert!(net.command(3, "reset").drops_data);
}

#[test]
fn slots_are_added_all_or_none() {
    let mut net = Net::new(1);
    net.ok(0, "addslots 5");
    assert_eq!(net.answer(0, "addslots 3 4 5"), "ERR Slot 5 is already busy");
    assert_eq!(net.info(0, "cluster_slots_assigned"), "1");
    assert_eq!(net.answer(0, "delslotsrange 4 5"), "ERR Slot 4 is already unassigned");
    net.ok(0, "delslots 5");
    net.ok(0, "addslotsrange 0 10 12 16383");
    assert_eq!(net.info(0, "cluster_slots_assigned"), "16383");
}

#[test]
fn epochs_are_bumped_only_if_another_is_higher() {
    let mut net = Net::new(1);
    assert_eq!(net.answer(0, "bumpepoch"), "BUMPED 1");
    assert_eq!(net.answer(0, "bumpepoch"), "STILL 1");
}

#[test]
fn nodes_are_lines_that_older_clients_read() {
    let mut net = Net::cluster(3, 1);
    let me = net.id(0);
    let replica = net.id(3);
    let text = net.answer(0, "nodes");
    assert!(text.ends_with('\n') && text.lines().count() == 4);
    let own = text.lines().find(|line| line.contains("myself")).unwrap();
    assert_eq!(own, format!("{me} 127.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-5460"));
    let other = text.lines().find(|line| line.starts_with(replica.as_str())).unwrap();
    let words: Vec<&str> = other.split(' ').collect();
    assert_eq!(words[1..4], ["127.0.0.1:7003@17003", "slave", me.as_str()]);
    assert_eq!(words[6..], ["1", "connected"]);
    assert!(!text.contains("shard-id"));
}

#[test]
fn the_state_is_ok_only_once_the_server_serves_the_client() {
    let mut net = Net::cluster(3, 0);
    let now = net.now;
    for (sees_outage, expected) in [(true, "cluster_state:fail"), (false, "cluster_state:ok")] {
        let client = Client { sees_outage, ..Client::default() };
        let reply = net.machine(0).handle_command(now, &[b"info"], &SlotCounts, &client).reply;
        assert!(reply.as_text().unwrap().starts_with(expected), "{reply:?}");
    }
}

#[test]
fn slots_name_the_primary_first_and_the_address_that_the_client_knows() {
    let mut net = Net::new(1);
    net.ok(0, "addslotsrange 0 9 11 11");
    let id = net.id(0).to_string();
    let client = Client { reached: "10.0.0.1".to_owned(), ..Client::default() };
    let now = net.now;
    let reply = net.machine(0).handle_command(now, &[b"slots"], &SlotCounts, &client).reply;
    let text = |text: &str| Value::Bulk(text.into());
    let node = |from, to| {
        let own = vec![text("10.0.0.1"), Value::Integer(7000), text(&id), Value::Map(vec![])];
        Value::Array(vec![Value::Integer(from), Value::Integer(to), Value::Array(own)])
    };
    assert_eq!(reply, Value::Array(vec![node(0, 9), node(11, 11)]));
}

struct SlotCounts;

impl crate::KeyCounts for SlotCounts {
    fn count(&self, _: u16) -> usize {
        0
    }

    fn is_empty(&self) -> bool {
        true
    }
}

#[test]
fn shards_fields_match_redis_in_order() {
    let mut net = Net::cluster(3, 1);
    let reply = net.command(0, "shards").reply;
    let shards = reply.as_array().unwrap();
    assert_eq!(shards.len(), 3);
    let mut shards = shards.iter().map(|shard| shard.as_pairs().unwrap());
    let own = shards.find(|shard| slots_of(shard) == [0, 5460]).unwrap();
    let nodes = own[1].1.as_array().unwrap();
    let names = |node: &Value| -> Vec<String> {
        let pairs = node.as_pairs().unwrap();
        pairs.iter().map(|(name, _)| name.as_text().unwrap().into_owned()).collect()
    };
    let expected = ["id", "port", "ip", "endpoint", "role", "replication-offset", "health"];
    assert_eq!(names(&nodes[0]), expected);
    let value =
        |node: &Value, at: usize| node.as_pairs().unwrap()[at].1.as_text().unwrap().into_owned();
    assert_eq!((value(&nodes[0], 4), value(&nodes[1], 4)), ("master".into(), "replica".into()));
    assert_eq!(value(&nodes[1], 6), "online");
}

fn slots_of(shard: &[(&Value, &Value)]) -> Vec<i64> {
    shard[0].1.as_array().unwrap().iter().filter_map(Value::as_integer).collect()
}

/// This matches Redis 7.2 and later.
#[test]
fn a_dead_primary_stays_in_the_shard_of_its_successor() {
    let mut net = Net::cluster(3, 3);
    let dead = net.id(0).to_string();
    net.kill(0);
    net.wait(5_000, |net| net.machine(3).is_primary());
    net.run(1_000);
    let reply = net.command(1, "shards").reply;
    let mut shards = reply.as_array().unwrap().iter().map(|shard| shard.as_pairs().unwrap());
    let own = shards.find(|shard| slots_of(shard) == [0, 5460]).unwrap();
    let ids =
        own[1].1.as_array().unwrap().iter().map(|node| node.as_pairs().unwrap()[0].1.as_text());
    let ids: Vec<String> = ids.map(|id| id.unwrap().into_owned()).collect();
    assert_eq!(ids, [net.id(3).to_string(), dead]);
}

#[test]
fn links_go_both_ways() {
    let mut net = Net::cluster(3, 0);
    let reply = net.command(0, "links").reply;
    let links = reply.as_array().unwrap();
    assert_eq!(links.len(), 4);
    let direction = |link: &Value| link.as_pairs().unwrap()[0].1.as_text().unwrap().into_owned();
    assert_eq!(links.iter().filter(|link| direction(link) == "to").count(), 2);
}

#[test]
fn hard_reset_changes_the_node_id() {
    let mut net = Net::cluster(3, 0);
    let before = net.id(2);
    net.ok(2, "flushslots");
    net.ok(2, "reset hard");
    assert_ne!(net.id(2), before);
    for (field, expected) in
        [("cluster_known_nodes", "1"), ("cluster_current_epoch", "0"), ("cluster_my_epoch", "0")]
    {
        assert_eq!(net.info(2, field), expected);
    }
    assert_eq!(SlotSet::default(), net.machine(2).myself.slots);
}

#[test]
fn loaded_keys_are_reconciled_with_the_slot_map() {
    let mut net = Net::cluster(3, 0);
    let id = net.id(1);
    net.ok(0, "delslots 7");
    let with_keys: SlotSet = [7, 100, 6_000].into_iter().collect();
    net.machine(0).handle_loaded(&with_keys);
    let text = net.answer(0, "nodes");
    let own = text.lines().find(|line| line.contains("myself")).unwrap();
    assert!(own.ends_with(&format!(" 0-5460 [6000-<-{id}]")), "{own}");
}

#[test]
fn keys_of_lost_slots_are_deleted() {
    let mut net = Net::cluster(3, 0);
    let id = net.id(1);
    assert!(net.machine(0).take_lost(|_| false).is_empty());
    net.ok(1, &format!("setslot 7 node {id}"));
    assert_eq!(net.answer(1, "bumpepoch"), "BUMPED 4");
    net.run(1_000);
    assert_eq!(net.machine(0).take_lost(|_| false).to_string(), "7");
    assert!(net.machine(0).take_lost(|_| false).is_empty());
}

/// The data predates the migration, or the node crashed before it deleted the keys.
#[test]
fn a_node_that_starts_with_keys_of_a_slot_it_has_left_deletes_them() {
    let mut net = Net::cluster(3, 0);
    let (from, to) = (net.id(0), net.id(1));
    for slot in [7, 8] {
        net.ok(1, &format!("setslot {slot} importing {from}"));
        net.ok(1, &format!("setslot {slot} node {to}"));
        net.ok(0, &format!("setslot {slot} node {to}"));
    }
    net.run(1_000);
    // The slot is migrated back key by key, so those keys are not stale.
    net.ok(0, &format!("setslot 8 importing {to}"));
    net.kill(0);
    net.start(0);
    net.machine(0).handle_loaded(&[7, 8, 100, 12_000].into_iter().collect());
    assert_eq!(net.machine(0).take_lost(|_| false).to_string(), "7");
    let text = net.answer(0, "nodes");
    let other = net.id(2);
    let own = text.lines().find(|line| line.contains("myself")).unwrap();
    let open = format!(" 0-6 9-5460 [8-<-{to}] [12000-<-{other}]");
    assert!(own.ends_with(&open), "{own}");
}

#[test]
fn all_nodes_list_slots_alike() {
    let mut net = Net::cluster(1, 2);
    let replies: Vec<Value> = (0..3).map(|node| net.command(node, "slots").reply).collect();
    assert!(replies.iter().all(|reply| *reply == replies[0]), "{replies:#?}");
}

#[test]
fn reported_timestamps_are_stable() {
    let mut net = Net::cluster(3, 0);
    let mut replies = Vec::new();
    for late in [0, 1, 2, 1] {
        let now = net.now;
        let machine = net.machine(0);
        let unix = machine.facts.unix + Millis(late);
        machine.update_facts(now, Facts { unix, ..machine.facts });
        let reply = machine.handle_command(now, &[b"nodes"], &SlotCounts, &Client::default()).reply;
        replies.push(reply);
    }
    assert!(replies.iter().all(|reply| *reply == replies[0]), "{replies:#?}");
}

#[test]
fn takeover_succeeds_on_a_replica_that_an_earlier_takeover_got_elected() {
    let mut net = Net::cluster(3, 3);
    net.kill(0);
    net.kill(1);
    net.run(3_000);
    net.ok(3, "failover takeover");
    net.wait(5_000, |net| net.machine(4).is_primary());
    let epoch = net.machine(4).myself.epoch;
    net.ok(4, "failover takeover");
    assert_eq!(net.machine(4).myself.epoch, epoch);
    net.run(6_000);
    assert_eq!(
        net.answer(4, "failover takeover"),
        "ERR You should send CLUSTER FAILOVER to a replica"
    );
}
