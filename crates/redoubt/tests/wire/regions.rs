//! Active-active replication between real servers. A partition is a period in which a region lists no reachable peers.

mod backlog;
mod backups;
mod conflicts;
mod declarations;
mod definitions;
mod eviction;
mod keydb;
mod random_conflicts;
mod refusals;
mod restarts;
mod topologies;

use crate::server::{Process, Server, wait_until};
use resp::value::Value;
use std::process::Stdio;
use tempfile::TempDir;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const UNREACHABLE: &str = "unreachable";

/// Formats a reply: the items of an array are separated by spaces.
pub(crate) fn shown(value: &Value) -> String {
    match value {
        Value::Integer(number) => number.to_string(),
        Value::Null => "nil".to_owned(),
        Value::Array(items) | Value::Push(items) => {
            items.iter().map(shown).collect::<Vec<_>>().join(" ")
        }
        other => other.as_error().or(other.as_text()).unwrap_or_default().into_owned(),
    }
}

fn attempt(server: &Server, line: &str) -> String {
    shown(&server.connect().call(&line.split(' ').collect::<Vec<_>>()))
}

/// Runs a command, and repeats it while the server is catching up.
pub(crate) fn run(server: &Server, line: &str) -> String {
    let mut reply = String::new();
    let is_served = || {
        reply = attempt(server, line);
        !reply.starts_with("LOADING")
    };
    wait_until(is_served, || format!("{line}: LOADING"));
    reply
}

#[track_caller]
pub(crate) fn expect(server: &Server, line: &str, expected: &str) {
    assert_eq!(run(server, line), expected, "{line}");
}

#[track_caller]
pub(crate) fn wait_for(server: &Server, line: &str, expected: &str) {
    wait_until(
        || run(server, line).contains(expected),
        || format!("{line}: {}", run(server, line)),
    );
}

fn start_in(dir: TempDir, name: &str, more: &[&str]) -> Server {
    let options =
        ["--region-name", name, "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"];
    Server::start_in(dir, &[&options, more].concat()).unwrap_or_else(|(_, text)| panic!("{text}"))
}

fn start(name: &str, more: &[&str]) -> Server {
    start_in(tempfile::tempdir().unwrap(), name, more)
}

/// Starts `count` regions of one server each, which do not list each other yet.
fn regions(count: usize) -> Vec<Server> {
    NAMES[..count].iter().map(|name| start(name, &[])).collect()
}

/// Makes each server list all the others.
fn connect(servers: &[Server]) {
    for (own, server) in servers.iter().enumerate() {
        let others = servers.iter().zip(NAMES).enumerate().filter(|(index, _)| *index != own);
        let peers: Vec<_> =
            others.map(|(_, (other, name))| format!("{name}=127.0.0.1:{}", other.port)).collect();
        server.connect().set("region-peers", &peers.join(" "));
    }
}

/// Makes each server list only a region that it cannot reach, and waits until its links are closed.
fn partition(servers: &[Server]) {
    for server in servers {
        server.connect().set("region-peers", &format!("{UNREACHABLE}=127.0.0.1:1"));
    }
    for server in servers {
        wait_for(server, "info region", &format!("name={UNREACHABLE}"));
    }
}

/// Connects the servers, and waits until they have each other's writes and equal data.
fn synchronize(servers: &[Server]) {
    connect(servers);
    let others = (servers.len() - 1).to_string();
    for server in servers {
        expect(server, &format!("region wait {others} 0"), &others);
    }
    let digests = || servers.iter().map(|server| run(server, "debug digest")).collect::<Vec<_>>();
    wait_until(
        || digests().windows(2).all(|pair| pair[0] == pair[1]),
        || format!("{:?}", digests()),
    );
}

/// Synchronizes the servers, and waits until they have deleted their records.
pub(crate) fn synchronize_fully(servers: &[Server]) {
    synchronize(servers);
    // The number is published periodically. In the first pass, it is up to date only on the servers that have written.
    for server in servers.iter().chain(servers) {
        server.wait_for_info("region_records", 0);
    }
}

#[test]
fn the_pair_of_the_guide_accepts_writes_on_both_sides() {
    let ports = [ports::free(1).unwrap().to_string(), ports::free(1).unwrap().to_string()];
    let pair = [0, 1].map(|own| {
        let login = ["--requirepass", "secret", "--masterauth", "secret"];
        let peer = [
            "--active-replica",
            "yes",
            "--replicaof",
            "127.0.0.1",
            &ports[1 - own],
            "--port",
            &ports[own],
        ];
        Server::start(&[&login[..], &peer].concat())
    });
    let mut clients = [pair[0].connect(), pair[1].connect()];
    for client in &mut clients {
        client.call(&["auth", "secret"]);
        assert!(shown(&client.call(&["role"])).starts_with("master"));
        wait_until(|| client.call(&["incrby", "visits", "21"]).as_error().is_none(), String::new);
    }
    for client in &mut clients {
        assert_eq!(client.call(&["region", "wait", "1", "0"]), Value::Integer(1));
    }
    for client in &mut clients {
        assert_eq!(shown(&client.call(&["get", "visits"])), "42");
    }
}

#[test]
fn five_regions_converge() {
    let servers = regions(5);
    for (server, name) in servers.iter().zip(NAMES) {
        run(server, "incr count");
        run(server, &format!("rpush order {name}"));
        run(server, "xadd log * n 1");
    }
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "get count", "5");
        expect(server, "lrange order 0 -1", "a b c d e");
        expect(server, "dbsize", "3");
        assert_eq!(run(server, "info keyspace").matches("keys=").count(), 1);
    }
}

#[test]
fn a_region_that_restarts_with_older_data_or_none_catches_up() {
    let mut servers = regions(2);
    for line in
        ["set doomed 1", "sadd tags old", "incrby count 10", "rpush queue 1", "set hash string"]
    {
        run(&servers[0], line);
    }
    synchronize_fully(&servers);
    expect(&servers[1], "save", "OK");
    for line in
        ["del doomed hash", "hset hash f v", "sadd tags newer", "incrby count 5", "rpush queue 2"]
    {
        run(&servers[1], line);
    }
    synchronize_fully(&servers);
    for (is_empty, count, tags) in [(false, "16", "3"), (true, "17", "4")] {
        let dir = servers.pop().unwrap().kill();
        servers.push(start_in(if is_empty { tempfile::tempdir().unwrap() } else { dir }, "b", &[]));
        expect(&servers[1], "exists doomed", if is_empty { "0" } else { "1" });
        // These writes precede the full sync.
        for line in ["incr count", &format!("sadd tags {count}"), &format!("rpush queue {count}")] {
            run(&servers[1], line);
        }
        synchronize_fully(&servers);
        assert_eq!(servers[1].info("region_full_syncs"), 1);
        for server in &servers {
            expect(server, "exists doomed", "0");
            expect(server, "get count", count);
            expect(server, "scard tags", tags);
            expect(server, "hget hash f", "v");
        }
    }
    expect(&servers[0], "lrange queue 0 -1", "1 2 16 17");
}

#[test]
fn unsent_writes_survive_a_restart_with_an_append_only_file() {
    let options = ["--appendonly", "yes"];
    let mut servers = vec![start("a", &[]), start("b", &options)];
    run(&servers[0], "mset kept 1 doomed 1");
    synchronize_fully(&servers);
    partition(&servers);
    for line in ["del doomed", "incr kept", "lpush list x"] {
        run(&servers[1], line);
    }
    let dir = servers.pop().unwrap().kill();
    servers.push(start_in(dir, "b", &options));
    run(&servers[0], "incr kept");
    synchronize_fully(&servers);
    expect(&servers[0], "mget kept doomed", "3 nil");
    expect(&servers[0], "lrange list 0 -1", "x");
    assert_eq!(servers[1].info("region_full_syncs"), 0);
}

#[test]
fn existing_keys_of_a_new_region_count_as_its_writes() {
    let mut servers = regions(2);
    run(&servers[0], "sadd tags a");
    synchronize_fully(&servers);
    let plain = Server::start(&[]);
    for line in
        ["sadd tags c", "rpush list 1 2", r#"json.set doc $ {"x":1}"#, "set own v ex 1000", "save"]
    {
        run(&plain, line);
    }
    servers.push(start_in(plain.kill(), "c", &[]));
    synchronize_fully(&servers);
    expect(&servers[1], "sort tags alpha", "a c");
    expect(&servers[1], "lrange list 0 -1", "1 2");
    expect(&servers[1], "json.get doc", r#"{"x":1}"#);
    assert_eq!(run(&servers[1], "pexpiretime own"), run(&servers[2], "pexpiretime own"));
}

#[test]
fn an_expired_key_stays_until_the_other_region_could_have_extended_it() {
    let servers = regions(2);
    run(&servers[0], "mset extended 1 expired 1");
    synchronize_fully(&servers);
    partition(&servers);
    // The first region waits for a peer that does not list it.
    servers[0].connect().set("region-peers", &format!("b=127.0.0.1:{}", servers[1].port));
    wait_for(&servers[0], "info region", "does not list");
    for line in ["pexpire extended 50", "pexpire expired 50"] {
        run(&servers[0], line);
    }
    run(&servers[1], "expire extended 1000");
    wait_for(&servers[0], "mget extended expired", "nil nil");
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "get extended", "1");
        wait_for(server, "dbsize", "1");
    }
}

#[test]
fn flushes_and_evictions_delete_in_every_region() {
    let servers = regions(2);
    run(&servers[0], "incrby count 5");
    run(&servers[0], "rpush list a");
    synchronize(&servers);
    partition(&servers);
    expect(&servers[0], "flushall", "OK");
    run(&servers[1], "incr count");
    synchronize_fully(&servers);
    expect(&servers[1], "keys *", "count");
    expect(&servers[1], "get count", "1");
    run(&servers[0], "config set maxmemory-policy allkeys-random maxmemory 1");
    wait_for(&servers[1], "dbsize", "0");
}

#[test]
fn writes_of_another_region_wake_clients_and_reach_indexes() {
    let servers = regions(2);
    synchronize(&servers);
    expect(&servers[1], "ft.create index schema tag tag", "OK");
    run(&servers[1], "config set notify-keyspace-events Kh");
    let (mut blocked, mut subscriber) = (servers[1].connect(), servers[1].connect());
    subscriber.call(&["subscribe", "__keyspace@0__:item"]);
    blocked.send(b"BLPOP jobs 0\r\n");
    servers[1].wait_for_parked(1);
    run(&servers[0], "hset item tag red");
    run(&servers[0], "rpush jobs one");
    assert_eq!(shown(&blocked.reply()), "jobs one");
    assert_eq!(shown(&subscriber.reply()), "message __keyspace@0__:item hset");
    synchronize(&servers);
    expect(&servers[0], "exists jobs", "0");
    expect(&servers[1], "ft.search index @tag:{red} nocontent", "1 item");
}

#[test]
fn regions_that_start_from_the_same_snapshot_do_not_multiply_its_data() {
    let start_with_copy = |name: &str| {
        let plain = Server::start(&[]);
        for line in ["rpush list 1 2 1", "incrby count 5", "xadd log 1-1 f v", "save"] {
            run(&plain, line);
        }
        start_in(plain.kill(), name, &[])
    };
    let servers = [start_with_copy("a"), start_with_copy("b")];
    run(&servers[1], "rpush list 3");
    synchronize(&servers);
    expect(&servers[0], "lrange list 0 -1", "1 2 1 3");
    expect(&servers[0], "get count", "5");
    expect(&servers[0], "xlen log", "1");
}

#[test]
fn a_region_that_receives_the_deletion_of_an_expired_key_reports_an_expiry() {
    let servers = regions(2);
    run(&servers[1], "debug set-active-expire 0");
    run(&servers[1], "config set notify-keyspace-events Exg");
    let mut subscriber = servers[1].connect();
    subscriber.call(&["subscribe", "__keyevent@0__:expired"]);
    subscriber.call(&["subscribe", "__keyevent@0__:del"]);
    run(&servers[0], "debug set-active-expire 0");
    run(&servers[0], "set session v px 1");
    synchronize(&servers);
    run(&servers[0], "debug set-active-expire 1");
    assert_eq!(shown(&subscriber.reply()), "message __keyevent@0__:expired session");
}

#[test]
fn evictions_do_not_cause_more_evictions() {
    let servers = regions(2);
    // Only the first region evicts, so only its records and buffers matter.
    let (mut client, value) = (servers[0].connect(), "v".repeat(10_000));
    for key in 0..600 {
        client.call(&["set", &key.to_string(), &value]);
    }
    synchronize_fully(&servers);
    let limit = servers[0].info("used_memory") - 1_500_000;
    client.set("maxmemory-policy", "allkeys-lru");
    client.set("maxmemory", &limit.to_string());
    servers[0].wait_for_info_that("evicted_keys", |count| count > 0);
    synchronize_fully(&servers);
    let remaining: u64 = run(&servers[1], "dbsize").parse().unwrap();
    assert!(remaining > 200, "{remaining} keys remain");
}

#[test]
fn a_backup_of_one_region_is_restored_into_all() {
    let servers = regions(2);
    for line in ["incrby count 2", "rpush list a", "hset hash a 1", r#"json.set doc $ {"x":1}"#] {
        run(&servers[0], line);
    }
    synchronize_fully(&servers);
    let store = tempfile::tempdir().unwrap();
    let address = |server: &Server| format!("127.0.0.1:{}", server.port);
    let mut command = crate::backup::command(&["run", &address(&servers[0])], store.path());
    let process = Process(command.stdout(Stdio::null()).spawn().unwrap());
    let mut client = servers[0].connect();
    let mut write_and_wait = |value: &str| {
        client.call(&["set", "text", value]);
        crate::backup::wait_until_stored(&mut client);
    };
    write_and_wait("early");
    // The log has these writes as patches.
    for line in ["incrby count 3", "rpush list b", "hset hash b 2", "xadd log 1-1 f v"] {
        run(&servers[1], line);
    }
    synchronize(&servers);
    write_and_wait("late");
    drop(process);
    let digest = run(&servers[0], "debug digest");
    for line in ["del hash log doc", "incr count", "lpop list", "set text wrong"] {
        run(&servers[0], line);
    }
    synchronize(&servers);
    let plain = Server::start(&["--enable-debug-command", "yes"]);
    for target in [&servers[1], &plain] {
        crate::backup::backup(&["restore", &address(target)], store.path());
    }
    synchronize(&servers);
    for server in servers.iter().chain([&plain]) {
        expect(server, "mget count text", "5 late");
        expect(server, "lrange list 0 -1", "a b");
        expect(server, "debug digest", &digest);
    }
    // The restored values merge like any others.
    for server in &servers {
        run(server, "incr count");
    }
    synchronize(&servers);
    expect(&servers[0], "get count", "7");
}

#[test]
fn a_pattern_finds_the_settings_of_regions() {
    let server = start("a", &[]);
    assert!(run(&server, "config get region*").contains("region-name a region-peers"));
    assert!(!run(&server, "config get re*").contains("region-name"));
}
