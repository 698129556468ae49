//! The basic cases of `redoubt doctor`.

use crate::support::active_active;
use crate::support::doctor::{doctor, start};
use crate::support::server::ask;

#[test]
fn a_group_is_discovered_from_any_server_and_a_misconfiguration_is_reported() {
    let primary = start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let replica = start(&["--replicaof", "127.0.0.1", &port]);
    primary.wait_for_info("connected_slaves", 1);
    let [first, second] = [&primary, &replica].map(|server| format!("127.0.0.1:{}", server.port));
    active_active::wait_for(&replica, "info replication", "master_link_status:up");
    let header = format!(
        "primary {first}, replica {second}\nchecked the status of 2 servers\nchecked {second} against {first}\n"
    );
    for start_address in [&first, &format!("redis://{second}")] {
        let (code, report) = doctor(&[start_address]);
        assert!(code == Some(0) && report.starts_with(&header), "{report}");
        assert!(report.ends_with(" equal\nno problems found\n"), "{report}");
    }
    replica.connect().set("replica-read-only", "no");
    let (code, report) = doctor(&[&first]);
    assert_eq!(code, Some(1), "{report}");
    let command = format!("-p {} CONFIG SET replica-read-only yes\n", replica.port);
    assert!(report.contains(&command) && report.ends_with("\n1 finding\n"), "{report}");
}

#[test]
fn documents_that_cannot_be_indexed_are_reported() {
    let server = start(&[]);
    let mut client = server.connect();
    let address = format!("127.0.0.1:{}", server.port);
    ask(&mut client, "ft.create books schema year numeric");
    ask(&mut client, "hset a year unknown");
    // A query applies all earlier writes to the index.
    ask(&mut client, "ft.search books *");
    let (_, report) = doctor(&["--json", &address]);
    assert!(report.contains("search-indexing-failures"), "{report}");
    for line in ["hset a year 1999", "ft.dropindex books", "ft.create books schema year numeric"] {
        ask(&mut client, line);
    }
    ask(&mut client, "ft.search books *");
    let (code, report) = doctor(&[&address]);
    assert_eq!(code, Some(0), "{report}");
}

#[test]
fn an_unreachable_server_is_distinguished_from_denied_access() {
    let closed = start(&["--requirepass", "secret"]);
    let address = format!("127.0.0.1:{}", closed.port);
    let (code, report) = doctor(&[&address]);
    assert!(code == Some(2) && report.contains("denies access"), "{report}");
    let (code, report) = doctor(&["--password", "secret", &address]);
    assert!(code == Some(0) && !report.contains("secret"), "{report}");
    drop(closed);
    let (code, report) = doctor(&["--json", &address]);
    assert!(code == Some(2) && report.contains("\"silent\":[\"127.0.0.1:"), "{report}");
}
