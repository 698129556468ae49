//! The limits of search that need a server: measured memory, eviction, shards, and snapshots in newer formats.

use crate::support::cluster::primaries;
use crate::support::server::{Client, Server, ask};
use std::fs;
use std::net::TcpStream;

/// Writes `count` documents of 10 KB, in the first of 2 shards.
fn fill(client: &mut Client<TcpStream>, count: usize) {
    let script = "for i = 1, ARGV[1] do redis.call('hset', '{b}' .. i, 'n', i, 'body', string.rep('x', 10000) .. i) end";
    assert!(client.call(&["eval", script, "1", "{b}", &count.to_string()]).as_error().is_none());
}

#[track_caller]
fn check(client: &mut Client<TcpStream>, line: &str, expected: &str) {
    let reply = ask(client, line);
    assert!(reply.contains(expected), "{line:.100}: {reply:.200}");
}

/// Returns `count` copies of `part`, each with its number in place of `#`.
fn numbered(part: &str, count: usize) -> String {
    (0..count).map(|number| part.replace('#', &number.to_string())).collect()
}

#[test]
fn queries_that_multiply_their_input_exceed_the_budget() {
    let server = Server::start(&["--maxmemory-request", "4mb"]);
    let mut client = server.connect();
    let long = "x".repeat(100_000);
    for line in [
        "ft.create i schema t text g tag",
        "ft.create j on json schema $.n as n numeric",
        &format!(
            "hmset d t {} body {long} list {}",
            "hello,a1,a2,a3,a4,a5,a6,a7,a8,a9,".repeat(200),
            numbered("#,", 100)
        ),
        &format!("json.set e $ [\"{long}\"]"),
    ] {
        check(&mut client, line, "OK");
    }
    let aggregate = |steps: &str| format!("ft.aggregate i * load 2 body list{steps} groupby 0");
    for line in [
        format!("ft.mget i{}", " d".repeat(200)),
        format!("ft.search i hello highlight tags {long} >"),
        format!("ft.search i hello summarize frags 200 separator {long}"),
        format!("ft.search i * return 600{}", numbered(" body as a#", 200)),
        format!("ft.search i @g:{{a{}}} params 2 p {long} dialect 2", "|$p".repeat(200)),
        format!("ft.search j * return 1 $[0{}] dialect 3", ",0".repeat(200)),
        format!("ft.explain i {}", "x|".repeat(100_000)),
        format!("ft.create k filter 1{} schema t text", "+1".repeat(100_000)),
        aggregate(&numbered(" apply format('%s%s',@body,@body) as a#", 100)),
        aggregate(&" groupby 0 reduce collect 4 fields 2 @list @list as list".repeat(32)),
        aggregate(" apply split(@list) as a apply @a as b apply @a as c groupby 3 @a @b @c"),
    ] {
        check(&mut client, &line, "maxmemory-request");
    }
    check(&mut client, "ft.search i hello highlight", "Integer(1)");
}

#[test]
fn building_an_index_is_not_charged_to_a_query() {
    let server = Server::start(&["--maxmemory-request", "2mb"]);
    let mut client = server.connect();
    fill(&mut client, 300);
    for line in [
        "multi",
        "ft.create i schema body tag casesensitive sortable unf",
        "ft.search i * limit 0 0",
    ] {
        ask(&mut client, line);
    }
    check(&mut client, "exec", "Integer(300)");
}

#[test]
fn an_index_that_does_not_fit_waits_for_memory_or_evicts_keys() {
    for (name, value) in [("maxmemory", "0"), ("maxmemory-policy", "allkeys-lru")] {
        let server = Server::start(&[]);
        let mut client = server.connect();
        fill(&mut client, 2_000);
        let maxmemory = server.info("used_memory") + (1 << 20);
        client.set("maxmemory", &maxmemory.to_string());
        check(&mut client, "ft.create i schema body tag casesensitive sortable unf", "OK");
        let paused =
            || ask(&mut client, "ft.search i * limit 0 0").contains("waits for free memory");
        base::poll::until(paused);
        assert!(server.info("used_memory") < maxmemory * 5 / 4);
        client.set(name, value);
        base::poll::until(|| {
            let found = client.call(&["ft.search", "i", "*", "limit", "0", "0"]);
            found.as_array().is_some_and(|found| found[0] == client.call(&["dbsize"]))
        });
        assert!(client.call(&["dbsize"]).as_integer() > Some(100), "eviction leaves documents");
    }
}

#[test]
fn an_existing_index_is_rebuilt_above_maxmemory() {
    let server = Server::start(&["--enable-debug-command", "yes"]);
    let mut client = server.connect();
    check(&mut client, "ft.create i schema body tag casesensitive sortable unf", "OK");
    fill(&mut client, 1_500);
    let is_complete = |client: &mut Client<TcpStream>| {
        ask(client, "ft.search i * limit 0 0").contains("Integer(1500)")
    };
    base::poll::until(|| is_complete(&mut client));
    client.set("maxmemory", "1mb");
    for lines in [&["debug reload"][..], &["swapdb 0 1", "swapdb 0 1"]] {
        for line in lines {
            check(&mut client, line, "OK");
        }
        base::poll::until(|| is_complete(&mut client));
    }
    let restarted = Server::start_in(server.kill(), &["--maxmemory", "1mb"]).unwrap();
    assert!(is_complete(&mut restarted.connect()));
}

#[test]
fn queries_and_cursors_evict_no_keys() {
    let options = ["--maxmemory-policy", "allkeys-lru"];
    check_no_eviction(&Server::start(&options));
    check_no_eviction(&primaries(2, &options)[0].server);
}

fn check_no_eviction(server: &Server) {
    let mut client = server.connect();
    let mut writer = server.connect();
    check(&mut client, "ft.create i schema n numeric", "OK");
    fill(&mut client, 3_000);
    server.wait_for_info("search_total_num_docs_in_indexes", 3_000);
    client.set("maxmemory", &(server.info("used_memory") + (3 << 20)).to_string());
    let queries = std::thread::spawn(move || {
        let grouping = "ft.aggregate i * load 1 body groupby 1 @body withcursor count 1";
        check(&mut client, grouping, "quarter of maxmemory");
        assert!(client.call(&["ft.search", "i", "*", "limit", "0", "1000"]).as_array().is_some());
        ask(&mut client, "ft.aggregate i * load * limit 0 600 withcursor count 1");
    });
    while !queries.is_finished() {
        check(&mut writer, "incr b", "Integer");
        base::poll::pause();
    }
    queries.join().unwrap();
    check(&mut writer, "incr b", "Integer");
    assert_eq!(server.infos(["search_global_total_user", "evicted_keys"]), [1, 0]);
}

#[test]
fn limits_and_permissions_apply_across_shards() {
    let nodes = primaries(2, &["--maxmemory-request", "4mb", "--cluster-forward", "yes"]);
    let mut client = nodes[1].server.connect();
    check(&mut client, "ft.create i prefix 1 hr: schema n numeric", "OK");
    check(&mut client, &format!("hmset hr:1 n 1 list {}", "x,".repeat(5_000)), "OK");
    let merged = "ft.aggregate i * load 1 list limit 0 1";
    let grouping = "apply split(@list) as a apply @a as b apply @a as c groupby 3 @a @b @c";
    client.set("request-work-limit", "0");
    check(&mut client, &format!("{merged} {grouping} timeout 50"), "SEARCH_TIMEOUT");
    let copies = numbered(" apply to_str(@list) as a#", 1_000);
    check(&mut client, &format!("{merged}{copies} groupby 0"), "maxmemory-request");

    nodes[0].ok("acl setuser app on >x ~app:* +@all");
    nodes[1].ok("acl setuser app on >x ~app:* %R~hr:* +@all");
    check(&mut client, "auth app x", "OK");
    check(&mut client, "ft.create all schema t text", "NOPERM");
    check(&mut client, "ft.create i schema t text", "already exists");
    for line in ["ft.alter i schema add list numeric", "ft.dropindex i", "ft.aliasadd a i"] {
        // The node that receives the command no longer has the definition.
        nodes[1].ok("flushall");
        check(&mut client, line, "NOPERM");
    }
    for line in
        ["ft.create own prefix 1 app: schema t text", "ft.dropindex own dd", "ft._dropindexifx own"]
    {
        check(&mut client, line, "OK");
    }
}

#[test]
fn a_newer_index_format_is_loaded_or_reported() {
    // The module type `ft_index0`, with the version in the last byte.
    let id = |version| [0x7e, 0xdf, 0xe2, 0x9d, 0xd7, 0xb1, 0xd0, version];
    let server = Server::start(&[]);
    for line in ["ft.create i schema t text", "save"] {
        check(&mut server.connect(), line, "OK");
    }
    let mut file = fs::read(server.kill().path().join("dump.rdb")).unwrap();
    let at = file.windows(8).position(|window| window == id(26)).unwrap();
    // A checksum of 0 is not verified.
    *file.last_chunk_mut().unwrap() = [0; 8];
    for (version, is_loaded) in [(27, true), (99, false)] {
        let dir = tempfile::tempdir().unwrap();
        file[at..at + 8].copy_from_slice(&id(version));
        fs::write(dir.path().join("dump.rdb"), &file).unwrap();
        let server = Server::start_in(dir, &["--logfile", "log"]).unwrap();
        assert_eq!(server.info("search_number_of_indexes"), u64::from(is_loaded));
        let log = || fs::read_to_string(server.dir.path().join("log")).unwrap();
        crate::support::server::wait_until(
            || log().contains("Cannot load the search definitions") != is_loaded,
            log,
        );
    }
}

#[test]
fn an_empty_index_takes_little_memory_in_a_cluster() {
    let nodes = primaries(2, &[]);
    let before = nodes[0].server.info("used_memory");
    nodes[0].ok("ft.create i schema t text");
    let growth = nodes[0].server.info("used_memory").saturating_sub(before);
    assert!(growth < 2 << 20, "{growth}");
}
