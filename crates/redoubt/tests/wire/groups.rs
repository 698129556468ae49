//! The basic cases of groups with embedded sentinels.

use crate::support::failover::{count_up, number};
use crate::support::groups::{detect_failures, group, group_with, is_primary, query_sentinel};
use crate::support::server::{Server, ask, request, wait_until};
use resp::value::Value;
use std::sync::atomic::AtomicBool;
use std::thread;

#[test]
fn a_primary_replaced_while_paused_acknowledges_nothing_when_it_resumes() {
    let [old, second, third] = group();
    let mut client = old.connect();
    assert_eq!(client.call(&["set", "k", "v"]), Value::Simple("OK".into()));
    detect_failures(&old);
    old.freeze();
    detect_failures(&second);
    detect_failures(&third);
    client.send(&request(&["set", "k", "lost"]).repeat(1_000));
    let mut others = [old.connect(), old.connect()];
    others[0].send(&request(&["publish", "__sentinel__:hello", "x"]));
    others[1].send(&request(&["publish", "news", "x"]));
    wait_until(|| is_primary(&second) || is_primary(&third), || "no failover".to_owned());
    old.signal("CONT");
    let answers = client.rest();
    assert!(!answers.contains(&b'+'), "{}", String::from_utf8_lossy(&answers));
    wait_until(|| !is_primary(&old), || "the old primary is not demoted".to_owned());
    // The old primary has no writes that the new one is missing.
    let new = if is_primary(&second) { &second } else { &third };
    new.wait_for_info("connected_slaves", 2);
    assert_eq!(new.info("sync_full"), 0);
}

#[test]
fn an_isolated_primary_holds_writes_until_it_has_a_lease_again() {
    let [primary, second, third] = group_with(&["--fence-isolated-primary", "yes"]);
    let mut writer = primary.connect();
    let mut other = primary.connect();
    assert_eq!(ask(&mut writer, "set k 1"), "OK");
    second.freeze();
    third.freeze();
    detect_failures(&primary);
    primary.wait_for_info("redoubt_lease_ms", 0);
    writer.send(&request(&["set", "k", "2"]));
    primary.wait_for_parked(1);
    assert_eq!(ask(&mut other, "get k"), "1");
    let end = base::clock::unix().0 + 600_000;
    assert_eq!(ask(&mut other, &format!("extendlease {end}")), "OK");
    writer.expect(b"+OK\r\n");
    assert_eq!(ask(&mut other, "extendlease 0"), "OK");
    writer.send(&request(&["set", "k", "3"]));
    primary.wait_for_parked(1);
    second.signal("CONT");
    writer.expect(b"+OK\r\n");
}

#[test]
fn an_isolated_primary_confirms_no_write_even_after_a_reset() {
    let [primary, second, third] = group_with(&["--fence-isolated-primary", "yes"]);
    let mut writer = primary.connect();
    assert_eq!(ask(&mut writer, "set k 1"), "OK");
    assert_eq!(ask(&mut writer, "wait 2 0"), "Integer(2)");
    second.freeze();
    third.freeze();
    detect_failures(&primary);
    primary.wait_for_info("redoubt_lease_ms", 0);
    assert_eq!(query_sentinel(&primary, "sentinel reset g"), "Integer(1)");
    assert!(query_sentinel(&primary, "info sentinel").contains("sentinels=3"));
    assert_eq!(ask(&mut writer, "wait 1 1"), "Integer(0)");
    writer.send(&request(&["wait", "2", "0"]));
    primary.wait_for_info("blocked_clients", 1);
    second.signal("CONT");
    third.signal("CONT");
    writer.expect(b":2\r\n");
}

#[test]
fn a_fence_without_an_embedded_sentinel_is_refused() {
    let options = ["--fence-isolated-primary", "yes"];
    let (_, log) = Server::start_in(tempfile::tempdir().unwrap(), &options).err().unwrap();
    assert!(log.contains("requires an embedded sentinel; set sentinel-port"), "{log}");
}

#[test]
fn a_primary_switches_over_before_it_shuts_down() {
    let [mut old, second, third] = group();
    let acknowledged = thread::scope(|scope| {
        let writer = scope.spawn(|| count_up(&old, &AtomicBool::new(false)));
        old.wait_for_info_that("master_repl_offset", |offset| offset > 5_000);
        old.signal("TERM");
        writer.join().unwrap()
    });
    assert_eq!(old.code(), Some(0));
    let new = [second, third].into_iter().find(is_primary).expect("a new primary by then");
    assert_eq!(number(&mut new.connect()), acknowledged);
}
