//! The order of writes, and what happens when the backlog is on disk, overflows or is not needed any more.

use crate::support::active_active::{
    UNREACHABLE, connect, expect, partition, regions, run, run_all, shown, start, start_in,
    synchronize, synchronize_fully, wait_for,
};
use crate::support::server::{Server, request, wait_until};

const JOBS: usize = 300;

/// Stores the data of each job before its ID, and counts the jobs in two keys at once.
fn produce(server: &Server) {
    let mut client = server.connect();
    let data = "x".repeat(1_000);
    for job in 0..JOBS {
        client.call(&["set", &format!("job:{job}"), &data]);
        for command in
            [&["multi"][..], &["rpush", "queue", &job.to_string()], &["incr", "jobs"], &["exec"]]
        {
            client.call(command);
        }
    }
}

/// Checks each state that `server` shows until it has all jobs.
fn observe(server: &Server) {
    let script = "local len = redis.call('llen', 'queue') \
        local has_data = len == 0 or redis.call('exists', 'job:' .. (len - 1)) == 1 \
        return has_data and tonumber(redis.call('get', 'jobs') or 0) == len and len or -1";
    let mut client = server.connect();
    let all = JOBS.to_string();
    let has_all = || {
        let len = shown(&client.call(&["eval_ro", script, "0"]));
        assert_ne!(len, "-1", "a write is visible before an earlier one");
        len == all
    };
    wait_until(has_all, || "the jobs do not arrive".to_owned());
}

#[test]
fn a_backlog_on_disk_is_delivered_in_order() {
    let servers = [start("a", &["--region-backlog-size", "2mb"]), start("b", &[])];
    synchronize(&servers);
    partition(&servers);
    let mut client = servers[0].connect();
    client.call(&["set", "padding", &"x".repeat(1_900_000)]);
    produce(&servers[0]);
    servers[0].wait_for_info_that("region_backlog_disk_bytes", |bytes| bytes > 0);
    connect(&servers);
    observe(&servers[1]);
    servers[0].wait_for_info("region_backlog_disk_bytes", 0);
    assert_eq!(servers[1].info("region_full_syncs"), 0);
}

#[test]
fn a_backlog_on_disk_outlasts_a_restart() {
    // An eighth of `maxmemory` is in memory.
    let limits = ["--maxmemory", "32mb", "--region-catch-up-timeout", "0"];
    for (append_only, save) in [("no", "save"), ("yes", "bgrewriteaof"), ("yes", "ping")] {
        let listed = format!("{UNREACHABLE}=127.0.0.1:1");
        let options =
            [&limits[..], &["--appendonly", append_only, "--region-peers", &listed]].concat();
        let servers = ["a", "b"].map(|name| start(name, &options));
        run_all(&servers[0], "setbit bits 0 1; ts.add series 1 1");
        synchronize_fully(&servers);
        partition(&servers);
        for (server, at) in servers.iter().zip([2, 3]) {
            run_all(server, &format!("setbit bits {at} 1; ts.add series {at} {at}"));
            let mut client = server.connect();
            for _ in 0..60 {
                client.call(&["set", "padding", &"x".repeat(100_000)]);
            }
            server.wait_for_info_that("region_backlog_disk_bytes", |bytes| bytes > 0);
            run(server, save);
            server.wait_for_info("aof_rewrite_in_progress", 0);
        }
        let mut names = ["a", "b"].into_iter();
        let servers = servers.map(|one| start_in(one.kill(), names.next().unwrap(), &options));
        synchronize_fully(&servers);
        for server in &servers {
            expect(server, "bitcount bits", "3");
            expect(server, "ts.range series - +", "1 1 2 2 3 3");
            assert_eq!(server.info("region_full_syncs"), 0, "{append_only} {save}");
        }
    }
}

#[test]
fn a_full_sync_replaces_an_overflowed_backlog_without_a_loss() {
    let servers = ["a", "b"].map(|name| start(name, &["--region-backlog-size", "16kb"]));
    for line in ["mset doomed 1 count 10", "sadd tags old stale", r#"json.set doc $ {"x":1,"y":1}"#]
    {
        run(&servers[0], line);
    }
    let replica = start("b", &["--replicaof", "127.0.0.1", &servers[1].port.to_string()]);
    synchronize_fully(&servers);
    partition(&servers);
    for (server, lines) in servers.iter().zip([
        [
            "del doomed",
            "incr count",
            "srem tags old",
            "sadd tags a",
            "pfadd users a",
            "json.set doc $.x 2",
        ],
        [
            "set own 1",
            "incr count",
            "srem tags stale",
            "sadd tags b",
            "pfadd users b",
            "json.set doc $.y 2",
        ],
    ]) {
        for line in &lines {
            drop(run(server, line));
        }
        server.connect().call(&["set", "padding", &"x".repeat(100_000)]);
    }
    produce(&servers[0]);
    connect(&servers);
    observe(&servers[1]);
    synchronize_fully(&servers);
    for server in servers.iter().chain([&replica]) {
        wait_for(server, "debug digest", &run(&servers[0], "debug digest"));
        expect(server, "mget doomed own count", "nil 1 12");
        expect(server, "sort_ro tags alpha", "a b");
        expect(server, "pfcount users", "2");
        expect(server, "json.get doc", r#"{"x":2,"y":2}"#);
    }
    assert!(servers.iter().all(|server| server.info("region_full_syncs") > 0));
}

#[test]
fn a_full_sync_waits_for_a_running_script() {
    let servers = [
        start("a", &["--region-backlog-size", "16kb"]),
        start("b", &["--busy-reply-threshold", "1", "--busy-reply-to-all", "no"]),
    ];
    synchronize_fully(&servers);
    partition(&servers);
    produce(&servers[0]);
    servers[0].wait_for_log("The backlog for other regions is full");
    let mut client = servers[1].connect();
    client.set("region-peers", &format!("a=127.0.0.1:{}", servers[0].port));
    wait_for(&servers[1], "info region", "name=a,");
    client.send(&request(&["eval_ro", "while true do end", "0"]));
    servers[1].wait_for_log("Slow script detected");
    servers[0].connect().set("region-peers", &format!("b=127.0.0.1:{}", servers[1].port));
    servers[1].wait_for_log("Replying LOADING");
    assert!(!run(&servers[1], "info keyspace").contains("db0"));
    run(&servers[1], "script kill");
    assert!(client.reply().is_error());
    synchronize(&servers);
    observe(&servers[1]);
}

#[test]
fn the_link_and_the_append_only_file_carry_only_the_change() {
    let servers = ["a", "b"].map(|name| start(name, &["--appendonly", "yes"]));
    let document = format!(r#"{{"n":0,"text":"{}"}}"#, "x".repeat(100_000));
    for line in [
        "setbit bits 8000000 1",
        "bf.reserve filter 0.01 100000",
        &format!("json.set doc $ {document}"),
    ] {
        run(&servers[0], line);
    }
    synchronize(&servers);
    let sizes = || servers.each_ref().map(|server| server.info("aof_current_size"));
    let before = sizes();
    for line in ["setbit bits 1 1", "bf.add filter x", "json.numincrby doc $.n 1"] {
        run(&servers[0], line);
    }
    synchronize(&servers);
    assert!(
        sizes().iter().zip(before).all(|(after, before)| after - before < 10_000),
        "{before:?} {:?}",
        sizes()
    );
}

#[test]
fn a_script_that_is_rolled_back_is_sent_once() {
    let servers = regions(2);
    synchronize(&servers);
    // The loop exceeds the time for speculative execution, so the script starts again on its own thread.
    let script = "redis.call('incr', KEYS[1]) for i = 1, 3000000 do end return redis.call('rpush', KEYS[2], 'x')";
    servers[0].connect().call(&["eval", script, "2", "count", "list"]);
    synchronize_fully(&servers);
    expect(&servers[1], "get count", "1");
    expect(&servers[1], "lrange list 0 -1", "x");
}

#[test]
fn existing_keys_need_no_records() {
    let plain = Server::start(&[]);
    plain.connect().fill(5_000);
    for line in ["rpush list 1 2 3", "save"] {
        run(&plain, line);
    }
    let servers = [start_in(plain.kill(), "a", &[]), start("b", &[])];
    servers[0].wait_for_info("region_records", 0);
    synchronize(&servers);
    partition(&servers);
    run(&servers[0], "lrem list 1 2");
    run(&servers[1], "linsert list before 3 x");
    synchronize(&servers);
    expect(&servers[1], "lrange list 0 -1", "1 x 3");
    expect(&servers[1], "dbsize", "5001");
}

#[test]
fn removing_a_region_frees_what_was_retained_for_it() {
    let mut servers = regions(3);
    synchronize(&servers);
    drop(servers.pop());
    run(&servers[0], "sadd tags a b c");
    wait_for(&servers[1], "scard tags", "3");
    servers[1].wait_for_info_that("region_backlog_memory_bytes", |bytes| bytes > 0);
    connect(&servers);
    for server in &servers {
        server.wait_for_info("region_backlog_memory_bytes", 0);
    }
}

#[test]
fn messages_follow_the_writes_if_that_is_enabled() {
    let servers = [start("a", &["--region-pubsub", "yes"]), start("b", &[])];
    synchronize(&servers);
    let mut subscribers = servers.each_ref().map(Server::connect);
    for subscriber in &mut subscribers {
        subscriber.call(&["subscribe", "news"]);
    }
    run(&servers[1], "publish news local");
    assert_eq!(shown(&subscribers[1].reply()), "message news local");
    synchronize(&servers);
    run(&servers[0], "set article 1");
    run(&servers[0], "publish news shared");
    for subscriber in &mut subscribers {
        assert_eq!(shown(&subscriber.reply()), "message news shared");
    }
    expect(&servers[1], "get article", "1");
}
