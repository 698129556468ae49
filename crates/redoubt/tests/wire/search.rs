//! Search in running servers: concurrent clients, restarts, replicas, Redis's files and clusters.

use crate::cluster::{Node, cluster, sharded, start_in};
use crate::server::{Client, Server, ask, request, wait_until};
use resp::value::Value;
use std::collections::BTreeSet;
use std::fs;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

const REDIS_8: &[u8] = include_bytes!("../../../extensions/search/samples/search-8.8.rdb");
const SEARCH_2: &[u8] = include_bytes!("../../../extensions/search/samples/search-2.10.rdb");

/// Runs a space-separated command, and returns the strings and numbers of its reply.
pub(crate) fn flat(client: &mut Client<TcpStream>, line: &str) -> String {
    fn texts(value: &Value) -> Vec<String> {
        match value {
            Value::Array(items) => items.iter().flat_map(texts).collect(),
            Value::Integer(number) => vec![number.to_string()],
            other => {
                vec![other.as_text().or_else(|| other.as_error()).unwrap_or_default().into_owned()]
            }
        }
    }
    texts(&client.call(&line.split(' ').collect::<Vec<_>>())).join(" ")
}

/// Writes documents with a group, a number and a vector of 4 bytes.
pub(crate) fn fill(client: &mut Client<TcpStream>, count: usize) {
    for n in 0..count {
        let (key, group, vector) =
            (format!("d:{n}"), format!("g{}", n % 7), format!("{:04}", n * 37 % 10_000));
        client.send(&request(&["hset", &key, "g", &group, "n", &n.to_string(), "v", &vector]));
    }
    (0..count).for_each(|_| assert_eq!(client.reply(), Value::Integer(3)));
}

pub(crate) const CREATE: &str = "ft.create i prefix 1 d: schema g tag n numeric v vector hnsw 8 type uint8 dim 4 distance_metric l2 ef_construction 20";

/// Runs `action` while `background` is repeated on another thread.
pub(crate) fn during(mut background: impl FnMut() + Send, action: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = Stop(&is_done);
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                background();
            }
        });
        action();
    });
}

#[test]
fn queries_see_transactions_and_scripts_whole() {
    let server = Server::start(&["--search-timeout", "0"]);
    let (mut reader, mut writer, mut turn) = (server.connect(), server.connect(), 0);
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
fn indexes_and_graphs_survive_a_kill_and_reach_replicas() {
    const KNN: &str =
        "ft.search i *=>[KNN\t1\t@v\t$q\tEF_RUNTIME\t100] params 2 q 0074 nocontent dialect 2";
    let options = [
        "--appendonly",
        "yes",
        "--appendfsync",
        "always",
        "--repl-diskless-sync-delay",
        "0",
        "--search-timeout",
        "0",
    ];
    let primary = Server::start(&options);
    let mut client = primary.connect();
    assert_eq!(ask(&mut client, "select 3"), "OK");
    assert_eq!(ask(&mut client, CREATE), "OK");
    fill(&mut client, 600);
    primary.wait_for_info("search_total_num_docs_in_indexes", 600);
    primary.wait_for_info("search_unlinked_vectors", 0);
    let replica = Server::start(&[
        "--replicaof",
        "127.0.0.1",
        &primary.port.to_string(),
        "--search-timeout",
        "0",
    ]);
    replica.wait_for_info("search_total_num_docs_in_indexes", 600);
    ask(&mut client, "bgrewriteaof");
    primary.wait_for_info("aof_rewrite_in_progress", 0);
    assert_eq!(ask(&mut client, "ft.aliasadd other i"), "OK");
    assert_eq!(ask(&mut client, "del d:0"), "Integer(1)");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    let dir = primary.kill();
    assert_eq!(ask(&mut replica.connect(), "replicaof no one"), "OK");
    let restarted = Server::start_in(dir, &options).unwrap();
    wait_until(
        || ask(&mut restarted.connect(), "dbsize") == "Integer(0)",
        || "still loading".into(),
    );
    assert_eq!(
        restarted.infos(["search_total_num_docs_in_indexes", "search_unlinked_vectors"]),
        [599, 0]
    );
    for server in [&replica, &restarted] {
        let mut client = server.connect();
        assert_eq!(ask(&mut client, "select 3"), "OK");
        assert_eq!(flat(&mut client, "ft.search other * limit 0 0"), "599");
        assert_eq!(flat(&mut client, KNN), "1 d:2");
    }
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
    let server = Server::start(&["--maxmemory-policy", "allkeys-lru"]);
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

/// The files hold the indexes `idx:users` and `all`, the alias `other`, a synonym, a dictionary and a suggestion.
#[test]
fn the_files_of_redis_are_loaded_and_their_definitions_are_saved_unchanged() {
    for file in [SEARCH_2, REDIS_8] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("dump.rdb"), file).unwrap();
        let server = Server::start_in(dir, &["--rdbcompression", "no"]).unwrap();
        let mut client = server.connect();
        wait_until(|| ask(&mut client, "dbsize") == "Integer(3)", || "still loading".into());
        for (line, expected) in [
            ("ft.search idx:users @name:Alice nocontent", "1 user:1001"),
            ("ft.search other heim\t@g:{X}\t@n:[1\t1]\t@at:[10\t60\t1\tkm] nocontent", "1 a:1"),
            ("ft.search all *=>[KNN\t1\t@f\t$q] params 2 q aaaabbbb nocontent dialect 2", "1 a:1"),
            ("ft.dictdump words", "bar foo"),
            ("ft.sugget sug he withpayloads", "hello p"),
            ("save", "OK"),
        ] {
            assert_eq!(flat(&mut client, line), expected, "{line}");
        }
        let saved = fs::read(server.kill().path().join("dump.rdb")).unwrap();
        // The definition of `idx:users` is the only one whose parts Redis saves in a defined order.
        let find =
            |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).position(|window| window == part);
        let start = find(REDIS_8, b"idx:users\0").unwrap();
        let end = start + find(&REDIS_8[start..], b"user:\0").unwrap() + 30;
        assert!(find(&saved, &REDIS_8[start..end]).is_some());
    }
}

const QUERIES: [&str; 5] = [
    "ft.search i @g:{g1|g2} sortby n desc limit 5 20 return 1 g",
    "ft.search i @g:{g3}=>[KNN\t1\t@v\t$q\tAS\td] params 2 q 0111 return 1 d dialect 2",
    "ft.aggregate i @n:[10\t250] groupby 1 @g reduce count 0 reduce avg 1 n reduce quantile 2 n 0.5 sortby 1 @g",
    "ft.aggregate i * filter @n%50==0 sortby 2 @n desc limit 1 3",
    "ft.tagvals i g",
];

/// Returns a cluster with an index, and the replies of a single server with the same documents.
pub(crate) fn indexed_cluster() -> (Vec<Node>, Vec<String>) {
    let (nodes, single) = (cluster(), Server::start(&["--search-timeout", "0"]));
    for node in &nodes {
        node.ok("config set cluster-forward yes search-timeout 0");
    }
    for mut client in [nodes[1].server.connect(), single.connect()] {
        assert_eq!(ask(&mut client, CREATE), "OK");
        fill(&mut client, 300);
    }
    (nodes, QUERIES.iter().map(|query| flat(&mut single.connect(), query)).collect())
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
            crate::cluster::detect_failures(&nodes);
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
