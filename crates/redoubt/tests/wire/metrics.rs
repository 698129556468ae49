//! The basic cases of the metrics and the console.

use crate::support::metrics::{GUEST, get, start};
use crate::support::server::Server;

/// The Base64 credentials of the users `default` and `guest`, both with the password `secret`.
const DEFAULT: &str = "ZGVmYXVsdDpzZWNyZXQ=";

#[test]
fn search_indexes_have_metrics() {
    let (server, port) = start(&[]);
    let mut client = server.connect();
    client.call(&["ft.create", "books", "schema", "title", "text"]);
    client.call(&["hset", "a", "title", "car"]);
    client.call(&["ft.search", "books", "car"]);
    let (_, page) = get(port, "/metrics", "");
    for line in [
        "redis_search_number_of_indexes 1",
        "redis_search_total_num_docs_in_indexes 1",
        "redis_search_backlog_bytes 0",
        "redis_search_unlinked_vectors 0",
        "redis_search_query_timeouts_total 0",
        "redis_search_incomplete_results_total 0",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
}

#[test]
fn the_endpoints_enforce_the_users_permissions() {
    let (server, port) = start(&["--requirepass", "secret"]);
    let mut client = server.connect();
    client.call(&["auth", "secret"]);
    client.call(&["acl", "setuser", "guest", "on", ">secret", "+ping"]);
    for path in ["/", "/metrics", "/state"] {
        assert_eq!(get(port, path, "").0, 401, "{path}");
        assert_eq!(get(port, path, "eDp5").0, 401, "{path}");
        assert_eq!(get(port, path, DEFAULT).0, 200, "{path}");
    }
    assert_eq!(get(port, "/metrics", GUEST).0, 403);
    assert_eq!(get(port, "/state", GUEST).0, 403);
}

#[test]
fn downloads_and_the_largest_keys_enforce_the_users_permissions() {
    let (server, port) = start(&["--requirepass", "secret"]);
    let mut client = server.connect();
    client.call(&["auth", "secret"]);
    client.call(&["acl", "setuser", "guest", "on", ">secret", "~a", "+@read", "+@connection"]);
    client.call(&["mset", "a", "mine", "b", "classified"]);
    for path in ["/download?key=61", "/largest"] {
        assert_eq!(get(port, path, "").0, 401, "{path}");
    }
    assert_eq!(get(port, "/download?key=61", GUEST), (200, "mine".to_owned()));
    assert_eq!(get(port, "/download?key=62", GUEST).0, 403);
    let largest = get(port, "/largest", GUEST).1;
    assert!(largest.contains(r#""name":"a""#) && !largest.contains(r#""name":"b""#), "{largest}");
    client.call(&["acl", "setuser", "guest", "-get", "-memory|usage"]);
    for path in ["/download?key=61", "/largest"] {
        assert_eq!(get(port, path, GUEST).0, 403, "{path}");
    }
}

#[test]
fn the_state_follows_a_replica_that_is_killed() {
    let (server, port) = start(&[]);
    let replica = Server::start(&["--replicaof", "127.0.0.1", &server.port.to_string()]);
    server.wait_for_info("connected_slaves", 1);
    let address = format!("\"address\":\"127.0.0.1:{}\"", replica.port);
    let state = get(port, "/state", "").1;
    assert!(state.contains(&address) && state.contains("\"role\":\"slave\""), "{state}");
    let dir = replica.kill();
    let state = get(port, "/state", "").1;
    assert!(!state.contains("\"role\":\"slave\""), "{state}");
    drop(dir);
}
