//! Lossless groups: what clients see, and the commands that change the voters. The expected replies are those of the
//! manual. `cargo xtask lossless` checks histories under faults.

mod availability;
mod catch_up;
mod damage;
mod disasters;
mod non_voters;
mod uncommitted;

use crate::support::lossless::{
    address, assert_refused, bootstrap, count_during, elected, field, group, restart, say, start,
    wait_for,
};
use crate::support::server::{Server, ask, request, wait_until};
use resp::value::Value;
use std::fs;

#[test]
fn replicas_serve_reads_only_on_request() {
    let servers = group(3);
    assert_eq!(say(&servers[0], "set k v"), "OK");
    let mut client = servers[1].connect();
    assert!(ask(&mut client, "get k").starts_with("READONLY"));
    assert!(ask(&mut client, "set k w").starts_with("READONLY"));
    assert_eq!(ask(&mut client, "readonly"), "OK");
    wait_until(|| ask(&mut client, "get k") == "v", || "the replica lacks the key".to_owned());
    servers[2].connect().set("replica-forward", "yes");
    assert_eq!(say(&servers[2], "get k"), "v");
}

#[test]
fn a_replica_announces_only_committed_writes() {
    let servers = group(5);
    let mut subscriber = servers[1].connect();
    let mut reader = servers[1].connect();
    reader.set("notify-keyspace-events", "E$");
    reader.call(&["readonly"]);
    subscriber.call(&["subscribe", "__keyevent@0__:set"]);
    servers[2..].iter().for_each(Server::freeze);
    let mut writer = servers[0].connect();
    writer.send(&request(&["set", "k", "v"]));
    wait_until(|| ask(&mut reader, "get k") == "v", || "the replica lacks the key".to_owned());
    subscriber.send(&request(&["ping"]));
    subscriber.expect(&request(&["pong", ""]));
    servers[2].signal("CONT");
    subscriber.expect(&request(&["message", "__keyevent@0__:set", "k"]));
}

#[test]
fn a_forwarded_read_is_tracked() {
    let servers = group(3);
    let mut client = servers[1].connect();
    client.set("replica-forward", "yes");
    client.call(&["hello", "3"]);
    client.call(&["client", "tracking", "on"]);
    client.call(&["get", "k"]);
    assert_eq!(say(&servers[0], "set k v"), "OK");
    client.expect(b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n");
}

#[test]
fn commands_wait_for_an_election() {
    let mut servers = group(3);
    servers[2].freeze();
    drop(servers.remove(0).kill());
    wait_for(&servers[0], "primary", "");
    let mut client = servers[0].connect();
    client.send(&request(&["incr", "n"]));
    servers[0].wait_for_info("blocked_clients", 1);
    servers[0].connect().set("lossless-election-timeout", "100");
    assert!(client.reply().as_error().is_some_and(|error| error.starts_with("MASTERDOWN")));
}

#[test]
fn a_fenced_group_rejects_writes_and_retains_its_primary() {
    let servers = group(3);
    assert_eq!(say(&servers[0], "set k v"), "OK");
    let report = say(&servers[0], "standby state");
    let group = report.lines().find_map(|line| line.strip_prefix("group")).expect(&report);
    say(&servers[0], &format!("standby fence 1 {}", &group[1..]));
    assert_refused(&servers[0], "set k w", "READONLY");
    assert_eq!(say(&servers[0], "get k"), "v");
    assert_eq!(say(&servers[0], "lossless disable"), "OK");
    assert_refused(&servers[0], "set k w", "READONLY");
    say(&servers[0], "standby promote");
    assert_eq!(say(&servers[0], "set k w"), "OK");
}

#[test]
fn a_switchover_causes_no_error_and_no_full_sync() {
    let servers = group(3);
    let count = count_during(&servers[0], || {
        assert_eq!(say(&servers[0], &format!("failover to 127.0.0.1 {}", servers[2].port)), "OK");
        wait_for(&servers[2], "voters_in_sync", "3");
        wait_for(&servers[2], "state", "primary");
    });
    assert_eq!(say(&servers[2], "get n"), count.to_string());
    wait_for(&servers[2], "voters_in_sync", "3");
    assert_eq!(servers[2].info("sync_full"), 0);
    servers[2].signal("TERM");
    assert_eq!(say(&servers[elected(servers[..2].iter())], "get n"), count.to_string());
}

#[test]
fn a_primary_that_restarts_during_the_conversion_back_completes_it() {
    let mut servers = group(3);
    assert_eq!(say(&servers[0], "set k v"), "OK");
    // The primary considers this voter in sync for an election timeout.
    servers[2].freeze();
    let primary = servers.remove(0);
    let mut admin = primary.connect();
    admin.send(&request(&["lossless", "disable"]));
    wait_for(&servers[0], "enabled", "0");
    assert_eq!(say(&primary, "set k w"), "OK");
    let stopped = [primary, servers.remove(1)].map(|server| (server.port, server.kill()));
    let stale = servers[0].port.to_string();
    let [primary, voter] = stopped.map(|(port, dir)| {
        restart(dir, port, &["--lossless", "yes", "--replicaof", "127.0.0.1", &stale])
    });
    assert_eq!(say(&primary, "append k x"), "Integer(2)");
    for replica in [&servers[0], &voter] {
        wait_until(|| say(replica, "get k") == "wx", || say(replica, "get k"));
    }
    let file = primary.dir.path().join("redoubt.vote");
    wait_until(|| !file.exists(), || "the primary still waits for a voter".to_owned());
}

#[test]
fn a_voter_that_has_lost_its_data_does_not_vote_until_it_is_added() {
    let mut servers = group(3);
    servers[2].freeze();
    assert_eq!(say(&servers[0], "set k v"), "OK");
    let lost = servers.remove(1);
    let primary = servers.remove(0);
    let stopped = (primary.port, primary.kill());
    let port = lost.port;
    let dir = lost.kill();
    fs::remove_dir_all(dir.path().join("appendonlydir")).unwrap();
    let empty = restart(dir, port, &[]);
    servers[0].signal("CONT");
    assert_eq!(field(&empty, "state"), "new");
    wait_for(&servers[0], "state", "candidate");
    assert_refused(&servers[0], "get k", "MASTERDOWN");
    servers.push(restart(stopped.1, stopped.0, &[]));
    let primary = &servers[elected(servers.iter())];
    assert_eq!(say(primary, "get k"), "v");
    wait_until(
        || say(primary, "lossless status").contains("state=replaced"),
        || "not replaced".to_owned(),
    );
    assert_eq!(say(primary, &format!("lossless add {}", address(&empty))), "OK");
    assert_eq!(
        (field(primary, "voters"), field(&empty, "state")),
        ("3".to_owned(), "replica".to_owned())
    );
}

#[test]
fn a_group_grows_and_shrinks_one_voter_at_a_time() {
    let mut servers = group(3);
    for _ in 0..2 {
        let new = start(&[]);
        assert_eq!(say(&servers[0], &format!("lossless add {}", address(&new))), "OK");
        servers.push(new);
    }
    servers[1..3].iter().for_each(Server::freeze);
    assert_eq!(say(&servers[0], "set k v"), "OK", "the new voters count");
    servers[1..3].iter().for_each(|server| server.signal("CONT"));
    assert_refused(
        &servers[0],
        &format!("lossless remove {}", field(&servers[0], "id")),
        "switch over",
    );
    for removed in &servers[1..3] {
        wait_for(&servers[0], "voters_in_sync", &field(&servers[0], "voters"));
        assert_eq!(say(&servers[0], &format!("lossless remove {}", field(removed, "id"))), "OK");
        wait_for(removed, "state", "new");
        assert_eq!(removed.info("slave_priority"), 0, "a sentinel may promote a removed voter");
    }
    drop(servers.drain(..3));
    assert_eq!(say(&servers[elected(servers.iter())], "get k"), "v");
}

#[test]
fn a_recovery_says_what_may_be_lost_and_starts_a_new_group() {
    let mut servers = group(3);
    servers[1].freeze();
    assert_eq!(say(&servers[0], "set k v"), "OK");
    let survivor = servers.remove(2);
    let other = servers.remove(1);
    let lost = address(&servers[0]);
    let port = other.port;
    let dir = other.kill();
    drop(servers);
    wait_for(&survivor, "primary", "");
    wait_until(
        || !say(&survivor, "lossless recover").starts_with("TRYAGAIN"),
        || "the survivor is still querying the other voters".to_owned(),
    );
    let report = say(&survivor, "lossless recover");
    assert!(report.starts_with("ERR Nothing was changed") && report.contains(&lost), "{report}");
    assert_refused(&survivor, "get k", "MASTERDOWN");
    assert!(say(&survivor, "lossless recover force").starts_with("This server has the log"));
    assert_eq!(say(&survivor, "get k"), "v");
    let unrelated = group(3);
    let add = format!("lossless add {}", address(&unrelated[1]));
    assert_refused(&survivor, &add, "LOSSLESS RESET");
    // The old voter would leave its group as soon as it reaches the survivor.
    survivor.freeze();
    let old = restart(dir, port, &[]);
    assert_refused(&old, "lossless disable", "LOSSLESS RESET");
    assert_eq!(say(&old, "lossless reset"), "OK");
    survivor.signal("CONT");
    assert_eq!(say(&survivor, &format!("lossless add {}", address(&old))), "OK");
}

#[test]
fn a_former_voter_does_not_replicate_from_its_configured_primary() {
    let mut servers = group(3);
    let empty = start(&[]);
    assert_eq!(say(&servers[0], "set k v"), "OK");
    let port = servers[0].port;
    let dir = servers.remove(0).kill();
    drop(servers);
    let options = ["--replicaof", "127.0.0.1", &empty.port.to_string()];
    let survivor = restart(dir, port, &options);
    assert_eq!(say(&survivor, "lossless reset"), "OK");
    let survivor = restart(survivor.kill(), port, &options);
    assert_eq!(survivor.info("master_port"), 0);
    for line in ["replicaof no one", "lossless disable"] {
        assert_eq!(say(&survivor, line), "OK");
    }
    assert_eq!(say(&survivor, "get k"), "v");
}

#[test]
fn a_voter_refuses_a_restored_snapshot() {
    let mut servers = group(3);
    let other = start(&[]);
    assert_eq!(say(&other, "save"), "OK");
    let dir = servers.remove(2).kill();
    fs::copy(other.dir.path().join("dump.rdb"), dir.path().join("dump.rdb")).unwrap();
    let (_, output) = Server::start_in(dir, &[]).err().unwrap();
    assert!(output.contains("Cannot restore data on a voter"), "{output}");
}

#[test]
fn a_voter_does_not_start_with_a_changed_value_in_its_log() {
    let mut servers = group(3);
    for line in ["set k precious", "set later 1", "set later 2"] {
        assert_eq!(say(&servers[0], line), "OK");
    }
    let dir = servers.remove(0).kill();
    let path = dir.path().join("appendonlydir/appendonly.aof.1.incr.aof");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace("precious", "previous")).unwrap();
    let (_, output) = Server::start_in(dir, &[]).err().unwrap();
    assert!(output.contains("Bad file format"), "{output}");
}

#[test]
fn a_failed_primary_steps_down() {
    let servers = group(3);
    assert_eq!(say(&servers[0], "set k old"), "OK");
    assert_eq!(say(&servers[0], "debug panic-on-change k"), "OK");
    let mut client = servers[0].connect();
    client.send(&request(&["set", "k", "new"]));
    assert!(!matches!(client.try_reply().unwrap(), Some(Value::Simple(_))));
    let primary = &servers[1 + elected(servers[1..].iter())];
    assert_eq!(say(primary, "get k"), "old");
    wait_for(primary, "voters_in_sync", "3");
}

#[test]
fn sentinels_report_the_elected_primary() {
    let ports = [(); 6].map(|()| ports::free(1).unwrap());
    let member = |at: usize| {
        let dir = tempfile::tempdir().unwrap();
        let lines = format!(
            "lossless yes\nsentinel-port {}\nsentinel monitor g 127.0.0.1 {} 2\n",
            ports[3 + at],
            ports[0]
        );
        fs::write(dir.path().join("group.conf"), lines).unwrap();
        restart(dir, ports[at], &["--include", "group.conf"])
    };
    let mut servers: Vec<Server> = (0..3).map(member).collect();
    bootstrap(&servers);
    let sentinel = || {
        crate::support::server::Client::new(
            std::net::TcpStream::connect(("127.0.0.1", ports[4])).unwrap(),
        )
    };
    let mut subscriber = sentinel();
    subscriber.call(&["subscribe", "+switch-master"]);
    let mut expect_switch = |from: u16, servers: &[Server]| {
        let Value::Array(message) = subscriber.reply() else { panic!("a message") };
        let others = || servers.iter().filter(|server| server.port != from);
        let to = others().nth(elected(others())).unwrap().port;
        assert_eq!(message[2].as_text().unwrap(), format!("g 127.0.0.1 {from} 127.0.0.1 {to}"));
        to
    };
    wait_until(
        || ask(&mut sentinel(), "sentinel failover g") == "OK",
        || "no switchover".to_owned(),
    );
    let mut primary = expect_switch(ports[0], &servers);
    if primary == ports[1] {
        wait_until(
            || say(&servers[1], &format!("failover to 127.0.0.1 {}", ports[2])) == "OK",
            || "no switchover".to_owned(),
        );
        primary = expect_switch(ports[1], &servers);
    }
    servers.retain(|server| server.port != primary);
    expect_switch(primary, &servers);
}

#[test]
fn a_subscriber_stays_on_the_event_loop_that_holds_its_message() {
    let servers = group(3);
    let (primary, replicas) = servers.split_first().unwrap();
    let mut subscribers = [(); 6].map(|()| primary.connect());
    for subscriber in &mut subscribers {
        subscriber.call(&["subscribe", "channel"]);
    }
    for replica in replicas {
        assert_eq!(say(replica, "debug aof-stall 1"), "OK");
    }
    let mut writer = primary.connect();
    writer.send(b"SET k v\r\nPUBLISH channel m\r\nCONFIG SET io-threads-always-active no\r\n");
    // An inactive event loop tries to move its connections every 100 ms.
    let uptime = primary.info("uptime_in_seconds");
    base::poll::until(|| primary.info("uptime_in_seconds") > uptime + 1);
    for replica in replicas {
        assert_eq!(say(replica, "debug aof-stall 0"), "OK");
    }
    for subscriber in &mut subscribers {
        assert!(matches!(subscriber.reply(), Value::Array(_)));
    }
}
