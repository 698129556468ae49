//! The basic cases of search.

use crate::support::search::{CREATE, fill, flat};
use crate::support::server::{Server, ask, wait_until};
use std::fs;

const REDIS_8: &[u8] = include_bytes!("../../../extensions/search/samples/search-8.8.rdb");
const SEARCH_2: &[u8] = include_bytes!("../../../extensions/search/samples/search-2.10.rdb");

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
