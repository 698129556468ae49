//! The basic cases of lossless mode.

use crate::support::lossless::{
    address, assert_refused, count_during, elected, group, restart, say, start, wait_for,
};
use crate::support::server::{Server, ask, request, wait_until};
use resp::value::Value;

#[test]
fn a_server_serves_no_data_until_it_has_a_group() {
    let server = start(&["--lossless", "yes"]);
    let other = start(&[]);
    assert_refused(&server, "set k v", "MASTERDOWN This server belongs to no lossless group");
    assert_refused(&server, "get k", "MASTERDOWN");
    assert_eq!(say(&server, "ping"), "PONG");
    let mut subscriber = server.connect();
    subscriber.call(&["subscribe", "__sentinel__:hello"]);
    assert_eq!(say(&server, "publish __sentinel__:hello hi"), "Integer(1)");
    assert!(matches!(subscriber.reply(), Value::Array(_)), "sentinels can find each other");
    assert_refused(
        &server,
        &format!("lossless bootstrap {}", address(&other)),
        "3 or 5 voters, not 2",
    );
    let twice = format!("lossless bootstrap {0} {0}", address(&other));
    assert_refused(&server, &twice, "two voters would have the address");
    assert_eq!(say(&other, "set precious data"), "OK");
    let empty = start(&[]);
    let both = format!("lossless bootstrap {} {}", address(&other), address(&empty));
    assert_refused(&server, &both, "it has other data");
    assert_eq!(say(&other, "get precious"), "data");
}

#[test]
fn commands_that_would_break_the_guarantee_are_refused() {
    let servers = group(3);
    for line in [
        "replicaof no one",
        "config set appendonly no",
        "config set appendfsync everysec",
        "config set slave-read-only no",
        "config set no-appendfsync-on-rewrite yes",
        "eval redis.set_repl(redis.REPL_NONE) 0",
        "script debug sync",
        "debug populate 1",
        "debug reload nosave",
        "psync ? -1 failover",
        "standby of 127.0.0.1:1",
    ] {
        assert_refused(&servers[0], line, "lossless mode");
    }
    assert_refused(&servers[0], "lossless recover force", "the group has a primary");
    assert_refused(&servers[1], "lossless reset", "the group has a primary");
}

#[test]
fn nothing_is_visible_until_a_majority_has_it() {
    let servers = group(3);
    let mut subscriber = servers[0].connect();
    let mut worker = servers[0].connect();
    servers[0].connect().set("notify-keyspace-events", "El");
    subscriber.call(&["subscribe", "__keyevent@0__:rpush"]);
    worker.send(&request(&["blpop", "jobs", "0"]));
    servers[0].wait_for_info("blocked_clients", 1);
    servers[1..].iter().for_each(Server::freeze);
    let mut writer = servers[0].connect();
    let mut reader = servers[0].connect();
    writer.send(&request(&["rpush", "jobs", "a", "b"]));
    servers[0].wait_for_info("blocked_clients", 0);
    reader.send(&request(&["llen", "jobs"]));
    servers[0].connect().set("lossless-election-timeout", "100");
    for client in [&mut writer, &mut reader, &mut worker, &mut subscriber] {
        let rest = String::from_utf8(client.rest()).unwrap();
        assert!(rest.is_empty() || rest.starts_with("-MASTERDOWN"), "{rest}");
    }
    assert_refused(&servers[0], "get k", "MASTERDOWN The lossless group has no primary");
}

#[test]
fn acknowledged_writes_survive_the_loss_of_the_primary_and_of_all_servers() {
    let mut servers = group(3);
    let primary = servers.remove(0);
    let mut client = primary.connect();
    // This replica misses the writes, so it must not win.
    servers[0].freeze();
    assert_eq!(ask(&mut client, "eval return(redis.call('incr','n')) 1 n"), "Integer(1)");
    assert_eq!(ask(&mut client, "json.set doc $ 7"), "OK");
    let port = primary.port;
    let dir = primary.kill();
    servers[0].signal("CONT");
    assert_eq!(say(&servers[elected(servers.iter())], "incr n"), "Integer(2)");
    servers.push(restart(dir, port, &[]));
    wait_for(&servers[elected(servers.iter())], "voters_in_sync", "3");
    let stopped: Vec<_> = servers.into_iter().map(|server| (server.port, server.kill())).collect();
    let servers: Vec<Server> =
        stopped.into_iter().map(|(port, dir)| restart(dir, port, &[])).collect();
    let primary = &servers[elected(servers.iter())];
    assert_eq!(
        (say(primary, "get n"), say(primary, "json.get doc")),
        ("2".to_owned(), "7".to_owned())
    );
}

#[test]
fn a_serving_group_converts_and_converts_back() {
    let primary = start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let replicas = [(); 2].map(|()| start(&["--replicaof", "127.0.0.1", &port]));
    primary.wait_for_info("connected_slaves", 2);
    let count = count_during(&primary, || {
        assert_eq!(say(&primary, "lossless bootstrap"), "OK");
        assert!(replicas.iter().all(|one| one.dir.path().join("redoubt.vote").exists()));
        wait_until(
            || say(&primary, "lossless disable") == "OK",
            || "the mode is still on".to_owned(),
        );
    });
    assert_eq!(say(&primary, "incr n"), format!("Integer({})", count + 1));
    for replica in &replicas {
        wait_until(|| say(replica, "get n") == (count + 1).to_string(), || say(replica, "get n"));
        assert!(!replica.dir.path().join("redoubt.vote").exists());
    }
    assert_eq!(say(&primary, "lossless bootstrap"), "OK");
}
