//! Search in running servers: concurrent clients, restarts, replicas, Redis's files and clusters.

use crate::support::cluster::{Node, sharded, start_in};
use crate::support::search::{CREATE, QUERIES, during, fill, flat, indexed_cluster};
use crate::support::server::{Client, FEW_LOOPS, Server, ask, wait_until};
use resp::value::Value;
use std::collections::BTreeSet;
use std::net::TcpStream;
use std::thread;

#[test]
fn queries_see_transactions_and_scripts_whole() {
    let server = Server::start(&["--search-timeout", "0"]);
    let mut reader = server.connect();
    let mut writer = server.connect();
    let mut turn = 0;
    fill(&mut reader, 2_000);
    assert_eq!(ask(&mut reader, CREATE), "OK");
    // A query in a script fails if the initial scan does not finish soon.
    wait_until(
        || flat(&mut reader, "ft.search i * limit 0 0") == "2000",
        || "still scanning".into(),
    );
    let transfer = || {
        turn += 1;
        let [from, to] = [turn % 50, turn * 7 % 2_000].map(|n| format!("d:{n}"));
        if turn % 2 == 0 {
            for line in
                ["multi", &format!("hincrby {from} n -5"), &format!("hincrby {to} n 5"), "exec"]
            {
                ask(&mut writer, line);
            }
        } else {
            // The query moves the script to its own thread, and applies the first write.
            let script = "redis.call('hincrby', KEYS[1], 'n', -5) redis.call('ft.search', 'i', '@n:[1 1]') return redis.call('hincrby', KEYS[2], 'n', 5)";
            let reply = writer.call(&["eval", script, "2", &from, &to]);
            assert!(matches!(reply, Value::Integer(_)), "{reply:?}");
        }
    };
    during(transfer, || {
        for _ in 0..30 {
            let sum = flat(
                &mut reader,
                "ft.aggregate i * groupby 0 reduce sum 1 n as sum reduce count 0 as count",
            );
            assert_eq!(sum, format!("1 sum {} count 2000", 1_999 * 2_000 / 2));
        }
    });
}

#[test]
fn a_query_on_a_worker_thread_reaches_the_slow_log() {
    let server = Server::start(&["--search-timeout", "0"]);
    let mut client = server.connect();
    fill(&mut client, 2_000);
    assert_eq!(ask(&mut client, CREATE), "OK");
    client.set("slowlog-log-slower-than", "0");
    flat(&mut client, "ft.aggregate i * groupby 1 @g");
    // One entry is the attempt on the event loop.
    assert_eq!(flat(&mut client, "slowlog get").matches("ft.aggregate").count(), 2);
}

#[test]
fn eviction_counts_the_index_memory_of_evicted_keys() {
    let server = Server::start(&[["--maxmemory-policy", "allkeys-lru"], FEW_LOOPS].concat());
    let mut client = server.connect();
    assert_eq!(ask(&mut client, "ft.create i schema t text nostem"), "OK");
    let empty = server.info("used_memory");
    // With more than 1,024 documents, a merge would shrink the index at an unknown time.
    for n in 0..1_000 {
        let text = (0..20).map(|word| format!("w{n}x{word}")).collect::<Vec<_>>().join(" ");
        assert_eq!(client.call(&["hset", &n.to_string(), "t", &text]), Value::Integer(1));
    }
    server.wait_for_info("search_total_num_docs_in_indexes", 1_000);
    // The indexer frees a batch after it has published the count, but before it starts the next one.
    assert_eq!(ask(&mut client, "hset last t word"), "Integer(1)");
    server.wait_for_info("search_total_num_docs_in_indexes", 1_001);
    // Most of the memory is that of the index. The keys alone would free a fifth only after 600 evictions.
    let full = server.info("used_memory");
    client.set("maxmemory", &(full - (full - empty) / 5).to_string());
    wait_until(
        || ask(&mut client, "set other 1") == "OK" && server.info("evicted_keys") > 0,
        || "no eviction".into(),
    );
    assert!(server.info("evicted_keys") < 400, "{}", server.info("evicted_keys"));
}

/// Checks that each reply is correct, or says that the cluster cannot answer. Returns whether all were correct.
fn check(client: &mut Client<TcpStream>, expected: &[String]) -> bool {
    let is_correct = |(query, expected): (&&str, &String)| {
        let reply = flat(client, query);
        let is_refusal =
            ["TRYAGAIN", "CLUSTERDOWN", "IOERR"].iter().any(|code| reply.starts_with(code));
        assert!(is_refusal || reply == *expected, "{query}: {reply} instead of {expected}");
        !is_refusal
    };
    QUERIES.iter().zip(expected).map(is_correct).filter(|&holds| holds).count() == QUERIES.len()
}

fn await_answers(node: &Node, expected: &[String]) {
    wait_until(|| check(&mut node.server.connect(), expected), || "no complete answer".into());
}

#[test]
fn a_cluster_answers_like_one_server_during_resharding_and_failover() {
    let (mut nodes, expected) = indexed_cluster();
    for node in &nodes {
        await_answers(node, &expected);
    }
    let new = start_in(tempfile::tempdir().unwrap());
    new.ok("config set search-timeout 0");
    new.meet(&nodes[0]);
    let id = new.ask("cluster myid");
    for node in &nodes {
        node.wait("cluster nodes", |text| text.contains(&id));
    }
    new.wait("cluster info", |text| text.contains("cluster_state:ok\r\n"));
    let mut client = nodes[1].server.connect();
    during(
        || _ = check(&mut client, &expected),
        || {
            nodes[2].ok(&format!("cluster migrateslots slotsrange 12000 15000 node {id}"));
            new.wait("dbsize", |size| size != "Integer(0)");
            await_answers(&new, &expected);
            assert_eq!(nodes[0].ask("wait 1 0"), "Integer(1)");
            let offset = nodes[0].server.info("master_repl_offset");
            nodes[3].server.wait_for_info_that("master_repl_offset", |own| own >= offset);
            nodes.remove(0).server.kill();
            crate::support::cluster::detect_failures(&nodes);
            nodes[2].wait("info replication", |text| text.contains("role:master"));
            for node in &nodes {
                await_answers(node, &expected);
            }
        },
    );
}

#[test]
fn replicas_answer_after_readonly_and_primaries_replace_them() {
    let mut nodes = sharded(&[&[0, 2, 3], &[1]], &["--search-timeout", "0"]);
    nodes[0].ok("ft.create i schema g tag");
    nodes[0].ask("hset hello g x");
    nodes[1].ask("hset foo g x");
    for replica in &nodes[2..] {
        replica.wait("dbsize", |size| size == "Integer(1)");
    }
    nodes[1].wait("cluster shards", |text| {
        !text.contains(&format!("{:?}", Value::Bulk("loading".into())))
    });
    // Runs two queries, and returns the nodes that took part.
    let readers = |nodes: &[Node], at: usize, mode: &str| {
        let mut client = nodes[at].server.connect();
        assert_eq!(ask(&mut client, mode), "OK");
        for node in nodes {
            node.ok("config resetstat");
        }
        for _ in 0..2 {
            assert_eq!(flat(&mut client, "ft.search i @g:{x} limit 0 0"), "2");
        }
        let has_read = |at: &usize| nodes[*at].ask("info commandstats").contains("ft.search:");
        (0..nodes.len()).filter(has_read).collect::<Vec<_>>()
    };
    assert_eq!(readers(&nodes, 1, "readwrite"), [0, 1]);
    assert_eq!(readers(&nodes, 2, "readwrite"), [0, 1]);
    assert_eq!(readers(&nodes, 0, "readonly"), [0, 1]);
    assert_eq!(readers(&nodes, 1, "readonly"), [1, 2, 3]);
    assert_eq!(readers(&nodes, 2, "readonly"), [1, 2]);
    // One replica is dead, and the other cannot connect to its primary.
    nodes.remove(3).server.kill();
    nodes[2].ok("config set masteruser nobody masterauth wrong");
    nodes[0].ask("client kill type replica");
    nodes[2].wait("info replication", |text| text.contains("master_link_status:down"));
    assert_eq!(readers(&nodes, 1, "readonly"), [0, 1, 2]);
}

#[test]
fn concurrent_changes_of_a_definition_reach_every_node() {
    let (nodes, _) = indexed_cluster();
    thread::scope(|scope| {
        for (at, node) in nodes[..3].iter().enumerate() {
            scope.spawn(move || {
                (0..5).for_each(|turn| node.ok(&format!("ft.alter i schema add f{at}{turn} tag")));
            });
        }
    });
    let catalogs =
        || nodes.iter().map(|node| node.ask("ft._catalog none")).collect::<BTreeSet<_>>();
    wait_until(|| catalogs().len() == 1, || format!("{:?}", catalogs()));
    assert_eq!(catalogs().pop_first().unwrap().matches("TAG").count(), 16);
    // A flush of one shard does not drop the index of the others.
    nodes[2].ok("flushall");
    assert_eq!(
        nodes[2].ask("ft.create i schema x text"),
        "SEARCH_INDEX_EXISTS Index already exists"
    );
    nodes[1].ok("ft.dropindex i dd");
    for node in &nodes[..3] {
        assert_eq!([node.ask("dbsize"), node.ask("ft._list")], ["Integer(0)", "Array([])"]);
    }
}
