//! The endpoint, on which a cluster or a group appears as a single server.

mod changes;
mod messages;
mod one_server;
mod placement;
mod transactions;

use crate::support::active_active::shown;
use crate::support::endpoint::{
    TAGS, check, check_watch, cluster, connect, fill, open_endpoint, run, send, words,
};
use crate::support::forward_rights::forwarding_replica_of;
use crate::support::server::{Server, request};

#[test]
fn an_unreachable_node_fails_changes_of_all_nodes_but_not_info() {
    let (mut nodes, ports) = cluster(&[]);
    nodes.remove(2).server.kill();
    let mut client = connect(ports[0]);
    check(
        &mut client,
        &[("config set timeout 77", "IOERR..."), ("config get timeout", "timeout 0")],
    );
    check(&mut client, &[("info keyspace", "IOERR...")]);
    assert!(run(&mut client, "info").contains("# Keyspace\r\nkeyspace_error:IOERR"));
}

#[test]
fn large_replies_do_not_break_a_shared_link() {
    let (_nodes, ports) = cluster(&["--client-output-buffer-limit", "normal 4mb 0 0"]);
    let mut clients: Vec<_> = (0..8).map(|_| connect(ports[0])).collect();
    check(&mut clients[0], &[("setrange {foo} 499999 x", "500000")]);
    for client in &mut clients {
        client.send(&request(&["get", "{foo}"]).repeat(6));
    }
    for client in &mut clients {
        assert!(
            (0..6).all(|_| client.reply().as_bytes().is_some_and(|value| value.len() == 500_000))
        );
    }
}

#[test]
fn the_password_can_change_without_masterauth() {
    let (_nodes, ports) = cluster(&["--masterauth", "old"]);
    check(&mut connect(ports[0]), &[("config set requirepass new", "OK")]);
    check(&mut connect(ports[1]), &[("auth new", "OK"), ("set {foo} 1", "OK"), ("dbsize", "1")]);
}

#[test]
fn scripts_and_functions_are_available_on_all_shards() {
    let (_nodes, ports) = cluster(&[]);
    let mut client = connect(ports[3]);
    let mut other = connect(ports[1]);
    let library =
        "#!lua name=l\nredis.register_function('f', function(keys) return keys[1] or 7 end)";
    assert_eq!(shown(&client.call(&["function", "load", library])), "l");
    let sha = run(&mut client, "script load return(KEYS[1])");
    for tag in TAGS {
        check(
            &mut other,
            &[(&format!("fcall f 1 {tag}"), tag), (&format!("evalsha {sha} 1 {tag}"), tag)],
        );
    }
    check(
        &mut client,
        &[
            ("fcall f 0", "7"),
            ("function list", "library_name l..."),
            ("script kill", "NOTBUSY..."),
        ],
    );
    check(&mut client, &[("function flush", "OK"), ("script flush", "OK")]);
    check(
        &mut other,
        &[("fcall f 1 {foo}", "ERR Function not found"), (&format!("script exists {sha}"), "0")],
    );
    // As on one server, EVAL caches the script for all keys.
    check(
        &mut other,
        &[
            ("eval return(KEYS[1]) 1 {foo}", "{foo}"),
            (&format!("evalsha {sha} 1 {{hello}}"), "{hello}"),
        ],
    );
}

#[test]
fn transactions_and_scripts_never_see_a_single_shard() {
    let (_nodes, ports) = cluster(&[]);
    let mut client = connect(ports[0]);
    for command in ["dbsize", "flushall", "keys *", "scan 0"] {
        let error = format!("ERR '{}' involves other nodes...", command.split(' ').next().unwrap());
        check(&mut client, &[("multi", "OK"), (command, &error), ("exec", "EXECABORT...")]);
        for tag in TAGS {
            check(
                &mut client,
                &[(&format!("eval return(redis.call(unpack(ARGV))) 1 {tag} {command}"), &error)],
            );
        }
    }
    let error = run(&mut client, "rename {c} {foo}");
    assert!(error.starts_with("CROSSSLOT") && error.contains("hash tag"), "{error}");
}

#[test]
fn reads_across_slots_equal_those_of_one_server() {
    let (_nodes, ports) = cluster(&[]);
    let single = Server::start(&[]);
    for protocol in ["2", "3"] {
        let mut clients = [connect(ports[0]), single.connect()];
        for line in [
            "flushall",
            "sadd {hello}s 1 2 3",
            "sadd {c}s 2 3 4",
            "zadd {foo}z 1.5 2 7 x",
            "pfadd {c}p a b",
            "pfadd {foo}p b c",
            "xadd {c}x 1-1 a 1",
            "xadd {foo}x 2-1 b 2",
            "mset {c}t ohmytext {foo}t mynewtext",
            "json.set {foo}j $ 1",
            "rpush {foo}l a b",
            "sunion {hello}s {c}s {foo}none",
            "sinter {hello}s {c}s",
            "sdiff {hello}s {c}s",
            "sintercard 2 {hello}s {c}s limit 1",
            "sunion {hello}s {foo}z",
            "zunion 2 {c}s {foo}z weights 2 3 withscores",
            "zinter 2 {c}s {foo}z aggregate max withscores",
            "pfcount {c}p {foo}p",
            "lcs {c}t {foo}t idx",
            "json.mget {c}j {foo}j $",
            "xread count 1 streams {foo}x {hello}x {c}x 0 0 0",
            "xread streams {foo}x {c}x $ $",
            "xread block 10 streams {foo}x {c}x $ $",
            "lmpop 2 {c}l {foo}l right",
            "blpop {c}l {foo}l 0",
            "blpop {c}l {foo}l 0.01",
            "blpop {c}l {foo}z 0",
            "blpop {c}l {foo}l x",
            "bzmpop 0 2 {c}z {foo}z max count 5",
            "mset {c}t 1 {foo}t",
        ] {
            let [endpoint, expected] = clients.each_mut().map(|client| {
                client.call(&["hello", protocol]);
                client.call(&line.split(' ').collect::<Vec<_>>())
            });
            assert_eq!(endpoint, expected, "RESP{protocol}: {line}");
        }
    }
}

#[test]
fn workers_on_several_queues_receive_every_element_once() {
    const JOBS: usize = 150;
    let (_nodes, ports) = cluster(&[]);
    let pop = format!("brpop {} 0", TAGS.join(" "));
    let mut received: Vec<String> = std::thread::scope(|scope| {
        let work = |port: &u16| {
            let mut client = connect(*port);
            let pop = &pop;
            scope.spawn(move || {
                let next = || Some(run(&mut client, pop).split_once(' ')?.1.to_owned());
                std::iter::from_fn(next).take_while(|job| job != "stop").collect::<Vec<_>>()
            })
        };
        let workers: Vec<_> = ports.iter().map(work).collect();
        let mut producer = connect(ports[0]);
        for job in 0..JOBS {
            run(&mut producer, &format!("lpush {} {job}", TAGS[job % 3]));
        }
        // The queues are tried in their order, so the last one is emptied last.
        run(&mut producer, &format!("lpush {} stop stop stop stop", TAGS[2]));
        let mut received: Vec<_> =
            workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect();
        // A worker may have passed a queue just before its last job arrived.
        for tag in TAGS {
            received.extend(words(&run(&mut producer, &format!("lrange {tag} 0 -1"))));
        }
        received
    });
    received.sort_by_key(|job| job.parse::<usize>().unwrap());
    assert_eq!(received, (0..JOBS).map(|job| job.to_string()).collect::<Vec<_>>());
}

#[test]
fn a_pipeline_travels_in_batches_and_keeps_its_order() {
    let (nodes, ports) = cluster(&[]);
    let mut client = connect(ports[0]);
    let large = "x".repeat(300_000);
    let before = nodes[2].server.info("total_reads_processed");
    fill(&mut client, "{foo}", 1_000);
    assert!(nodes[2].server.info("total_reads_processed") - before <= 250);
    let mut steps = Vec::new();
    for number in 0..600 {
        let tag = TAGS[number % 3];
        let count = number / 3 + 1;
        steps.push((format!("incr {tag}n"), count.to_string()));
        match number % 100 {
            10..=12 => steps.extend([
                (format!("set {tag}big {large}"), "OK".to_owned()),
                (format!("get {tag}big"), large.clone()),
            ]),
            20 => steps.push(("mget {c}none {foo}0".to_owned(), "nil v".to_owned())),
            30 => steps.push((format!("echo {number}"), number.to_string())),
            40 => steps.push((
                "get".to_owned(),
                "ERR wrong number of arguments for 'get' command".to_owned(),
            )),
            // The loop moves the script to the script thread.
            50..=52 => steps
                .push((format!("eval for\ti=1,1e6\tdo\tend\treturn(1) 1 {tag}"), "1".to_owned())),
            _ => {}
        }
    }
    client.send(
        &steps
            .iter()
            .flat_map(|(line, _)| request(&line.split(' ').collect::<Vec<_>>()))
            .collect::<Vec<_>>(),
    );
    client.end_sending();
    for (at, (line, expected)) in steps.iter().enumerate() {
        assert!(shown(&client.reply()) == *expected, "request {at}: {line:.40}");
    }
    assert_eq!(client.rest(), b"");
}

#[test]
fn wait_counts_the_replicas_of_the_shards_that_have_the_writes() {
    let (nodes, ports) = cluster(&["--cluster-forward", "yes", "--appendonly", "yes"]);
    for mut client in [connect(ports[1]), connect(ports[3]), nodes[0].server.connect()] {
        check(&mut client, &[("set {hello} 1", "OK"), ("wait 1 0", "1"), ("waitaof 1 1 0", "1 1")]);
        check(&mut client, &[("set {foo} 1", "OK"), ("wait 1 50", "0"), ("waitaof 1 0 0", "1 0")]);
        check(
            &mut client,
            &[
                ("multi", "OK"),
                ("wait 1 0", "QUEUED"),
                ("exec", "ERR 'wait' involves other nodes..."),
            ],
        );
    }
    let mut client = connect(ports[1]);
    nodes[3].server.freeze();
    check(&mut client, &[("set {hello} 2", "OK"), ("wait 1 50", "0")]);
    nodes[3].server.signal("CONT");
    check(&mut client, &[("wait 1 0", "1")]);
}

#[test]
fn a_replica_retains_the_state_of_its_clients_on_the_primary() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let replica = forwarding_replica_of(&primary);
    let port = open_endpoint(&replica);
    for mut client in [replica.connect(), connect(port)] {
        check_watch(&mut client, &mut primary.connect(), "stock");
        check(&mut client, &[("set order 1", "OK"), ("wait 1 0", "1"), ("wait 2 20", "1")]);
        send(&mut client, "blpop jobs 0");
        primary.wait_for_parked(1);
        run(&mut primary.connect(), "rpush jobs 1");
        assert_eq!(shown(&client.reply()), "jobs 1");
        fill(&mut client, "key", 1_000);
        check(&mut client, &[("dbsize", "1002")]);
    }
    let mut client = connect(port);
    let mut subscriber = primary.connect();
    assert!(run(&mut client, "info replication").contains("role:master"));
    run(&mut subscriber, "subscribe news");
    check(&mut client, &[("publish news x", "1")]);
}
