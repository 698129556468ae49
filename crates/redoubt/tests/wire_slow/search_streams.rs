//! Search work that is divided into steps: the pages of cursors, the rounds between shards and the batches of deletions.

use crate::support::search::{CREATE, during, fill, flat, indexed_cluster};
use crate::support::server::{Client, Server, ask, wait_until};
use resp::value::Value;
use std::net::TcpStream;

/// Returns the first value of each row of a page, and the ID of its cursor.
fn page(client: &mut Client<TcpStream>, line: &str) -> (Vec<usize>, i64) {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    let Some([Value::Array(rows), Value::Integer(id)]) = reply.as_array() else {
        panic!("{reply:?}")
    };
    let first = |row: &Value| row.as_array().unwrap()[1].as_text().unwrap().parse().unwrap();
    (rows[1..].iter().map(first).collect(), *id)
}

/// Checks that a cursor returns the numbers below `count`, although the documents are deleted after its first page.
fn check_export(client: &mut Client<TcpStream>, count: usize) {
    let (mut numbers, mut id) = page(client, "ft.aggregate i * load 2 n v withcursor count 40");
    assert_eq!(numbers.len(), 40);
    (0..count).for_each(|n| assert_eq!(flat(client, &format!("del d:{n}")), "1"));
    while id != 0 {
        let (rows, next) = page(client, &format!("ft.cursor read i {id}"));
        assert!(rows.len() <= 40);
        numbers.extend(rows);
        id = next;
    }
    numbers.sort_unstable();
    assert_eq!(numbers, (0..count).collect::<Vec<_>>());
}

#[test]
fn a_cursor_returns_the_documents_as_they_were() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    assert_eq!(ask(&mut client, CREATE), "OK");
    fill(&mut client, 300);
    check_export(&mut client, 300);
}

#[test]
fn shards_send_pages_and_contents_on_demand() {
    let (nodes, _) = indexed_cluster();
    let mut client = nodes[0].server.connect();
    let rows = "d:250 v 9250 d:251 v 9287";
    assert_eq!(
        flat(&mut client, "ft.search i * sortby n return 1 v limit 250 2"),
        format!("300 {rows}")
    );
    let reply = flat(&mut client, "ft.aggregate i * load 1 v sortby 1 @n limit 250 2");
    assert_eq!(reply, "300 v 9250 n 250 v 9287 n 251");
    assert!(
        flat(&mut client, "search.clusterinfo")
            .starts_with("num_partitions 3 cluster_type redis_oss")
    );

    let (_, id) = page(&mut client, "ft.aggregate i * load 1 n withcursor count 1");
    assert_eq!(ask(&mut client, &format!("ft.cursor del i {id}")), "OK");
    assert!(ask(&mut client, &format!("ft.cursor read i {id}")).contains("Cursor not found"));
    // A script cannot reach the other shards, so its reads would return empty pages forever.
    let (_, id) = page(&mut client, "ft.aggregate i * load 1 n withcursor count 1");
    let script = format!("return redis.call('ft.cursor', 'read', 'i', '{id}')");
    let reply = client.call(&["eval", &script, "0"]);
    assert!(reply.as_error().is_some_and(|error| error.contains("multi sharded")), "{reply:?}");
    check_export(&mut client, 300);

    fill(&mut client, 300);
    assert_eq!(ask(&mut client, "ft.dropindex i dd"), "OK");
    assert!(nodes[..3].iter().all(|node| node.ask("dbsize") == "Integer(0)"));
}

#[test]
fn an_index_is_altered_and_dropped_while_clients_are_served() {
    let server = Server::start(&["--appendonly", "yes"]);
    let mut admin = server.connect();
    let mut reader = server.connect();
    assert_eq!(ask(&mut admin, "ft.create i prefix 1 d: schema g tag"), "OK");
    fill(&mut admin, 7_000);
    assert_eq!(ask(&mut admin, "set other 1"), "OK");
    let count = || assert_eq!(flat(&mut reader, "ft.search i @g:{g1} limit 0 0"), "1000");
    during(count, || {
        assert_eq!(ask(&mut admin, "ft.alter i schema add n numeric"), "OK");
        let is_indexed = || flat(&mut admin, "ft.search i * filter n 1 99 limit 0 0") == "99";
        wait_until(is_indexed, || "still scanning".into());
    });
    assert_eq!(ask(&mut admin, "ft.dropindex i dd"), "OK");
    assert_eq!([flat(&mut admin, "dbsize"), flat(&mut admin, "ft._list")], ["1", ""]);
}
