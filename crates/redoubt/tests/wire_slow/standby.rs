//! Active-passive replication between single servers and small clusters. `cargo xtask regions` covers failovers.

use crate::support::cluster;
use crate::support::server::{Server, wait_until};
use crate::support::standby::{OPTIONS, address, assert_refused, pair, query, run, wait};
use base::clock;

fn restart(server: Server) -> Server {
    let port = server.port.to_string();
    Server::start_in(server.kill(), &[OPTIONS, &["--port", &port]].concat()).expect("a server")
}

#[test]
fn a_switchover_waits_for_a_link_that_is_reconnecting() {
    let (berlin, paris) = pair();
    assert_eq!(query(&berlin, "acl setuser default -psync"), "OK");
    query(&paris, "client kill type master");
    paris.wait_for_info("standby_link_up", 0);
    assert_refused("region switchover --timeout 100", &[&paris], "is not ready");
    let queries = || {
        query(&paris, "info commandstats")
            .lines()
            .find(|line| line.contains("standby|state"))
            .map(str::to_owned)
    };
    std::thread::scope(|scope| {
        let mut seen = std::collections::BTreeSet::from([queries()]);
        let switchover = scope.spawn(|| run("region switchover --timeout 60000", &[&paris]));
        // Repeated queries show that the first check has failed.
        let is_waiting = || {
            seen.insert(queries());
            seen.len() > 4 || switchover.is_finished()
        };
        wait_until(is_waiting, String::new);
        assert_eq!(query(&berlin, "acl setuser default +psync"), "OK");
        switchover.join().unwrap().unwrap();
    });
    assert_eq!(query(&paris, "incr k"), "Integer(2)");
}

#[test]
fn an_interrupted_switchover_is_completed_by_the_next() {
    let (berlin, paris) = pair();
    query(&berlin, &format!("standby of {}", address(&paris)));
    assert!(query(&berlin, "incr k").contains("READONLY"));
    run("region switchover --timeout 60000", &[&paris]).unwrap();
    assert_eq!(query(&paris, "incr k"), "Integer(2)");
}

/// Returns an active server and two passive ones.
fn three_regions() -> [Server; 3] {
    let (berlin, paris) = pair();
    let rome = Server::start(OPTIONS);
    run("region replicate", &[&rome, &berlin]).unwrap();
    [berlin, paris, rome]
}

fn writable<const N: usize>(servers: [&Server; N]) -> [bool; N] {
    servers.map(|server| query(server, "set probe 1") == "OK")
}

#[test]
fn a_switchover_is_refused_unless_its_source_is_the_active_region() {
    let [berlin, paris, rome] = three_regions();
    assert_refused("region switchover", &[&rome, &paris], "not the active region");
    run("region switchover --timeout 60000", &[&paris]).unwrap();
    assert_refused("region switchover", &[&rome], "not the active region");
    assert_eq!(writable([&berlin, &paris, &rome]), [false, true, false]);
    run("region replicate", &[&rome, &paris]).unwrap();
    run("region promote --force", &[&berlin]).unwrap();
    paris.wait_for_info("standby_fenced", 1);
    assert_refused("region switchover", &[&rome], "it is fenced");
    assert_eq!(writable([&berlin, &paris, &rome]), [true, false, false]);
}

#[test]
fn the_lag_behind_a_passive_source_includes_that_of_the_source() {
    let [_berlin, paris, rome] = three_regions();
    run("region switchover --timeout 60000", &[&paris]).unwrap();
    // The switchover cuts the link of the third region, which returns to a passive source only for new writes. A lag
    // that is shorter than the age of such a write shows that it has returned.
    assert_eq!(query(&paris, "incr k"), "Integer(2)");
    let written = clock::monotonic();
    let has_returned = || {
        query(&paris, "incr k");
        clock::monotonic().since(written).0 > rome.info("standby_lag_ms")
    };
    wait_until(has_returned, || query(&rome, "info replication"));
    drop(paris);
    rome.wait_for_info_that("standby_lag_ms", |lag| lag > 3_000);
    assert_eq!(rome.info("standby_link_up"), 1);
}

#[test]
fn only_one_of_two_concurrent_switchovers_succeeds() {
    let [berlin, paris, rome] = three_regions();
    let successes = std::thread::scope(|scope| {
        let runs = [&paris, &rome]
            .map(|target| scope.spawn(move || run("region switchover --timeout 60000", &[target])));
        runs.map(|run| run.join().unwrap().is_ok())
    });
    assert_ne!(successes[0], successes[1]);
    assert_eq!(writable([&paris, &rome]), successes);
    let loser = address(if successes[0] { &rome } else { &paris });
    let state = query(&berlin, &format!("standby of {loser} ifactive"));
    assert!(state.contains("passive:1") && !state.contains(&format!("peers:{loser}")), "{state}");
}

#[test]
fn a_forced_promotion_fences_the_region_that_its_source_has_switched_over_to() {
    for misses_switchover in [false, true] {
        let [berlin, paris, rome] = three_regions();
        if misses_switchover {
            assert_eq!(query(&rome, "config set region-user absent region-auth wrong"), "OK");
            let is_cut_off = || {
                query(&berlin, "client kill type normal");
                query(&rome, "info replication").contains("WRONGPASS")
            };
            wait_until(is_cut_off, || query(&rome, "info replication"));
        }
        run("region switchover --timeout 60000", &[&paris]).unwrap();
        run("region promote --force", &[&rome]).unwrap();
        rome.connect().set("region-auth", "");
        paris.wait_for_info("standby_fenced", 1);
        assert_eq!(writable([&berlin, &paris, &rome]), [false, false, true]);
    }
}

#[test]
fn a_region_that_cannot_save_its_state_is_fenced_and_saves_it_later() {
    let (berlin, paris) = pair();
    let file = berlin.dir.path().join("redoubt.region");
    let obstacle = file.with_added_extension("tmp");
    std::fs::create_dir(&obstacle).unwrap();
    run("region promote --force", &[&paris]).unwrap();
    wait(&berlin, "incr k", "READONLY");
    std::fs::remove_dir(obstacle).unwrap();
    let saved = || std::fs::read_to_string(&file).unwrap();
    wait_until(|| saved().contains("passive:1"), saved);
}

#[test]
fn the_old_region_is_fenced_and_rejoins_only_with_a_snapshot_of_its_writes() {
    let (berlin, paris) = pair();
    // The source becomes unreachable for the standby primary, and accepts a write.
    assert_eq!(query(&paris, "config set region-user absent region-auth wrong"), "OK");
    query(&berlin, "client kill type normal");
    query(&paris, "client kill type master");
    paris.wait_for_info("standby_link_up", 0);
    assert_eq!(query(&berlin, "set unreplicated 1"), "OK");
    assert_refused("region status", &[&paris], "is not replicating");
    assert!(run("region promote", &[&paris]).unwrap().contains("has all writes up to"));
    assert_eq!(query(&paris, "incr k"), "Integer(2)");
    assert_eq!(paris.connect().call(&["config", "set", "region-auth", ""]).as_error(), None);
    berlin.wait_for_info("standby_fenced", 1);
    assert_eq!(query(&berlin, "save"), "OK");
    let berlin = restart(berlin);
    assert!(query(&berlin, "incr k").contains("READONLY"));
    assert_refused("region promote", &[&berlin], "was fenced");
    assert_refused("region replicate", &[&berlin, &paris], "--discard");
    run("region replicate --discard", &[&berlin, &paris]).unwrap();
    assert_eq!(query(&berlin, "get k"), "2");
    assert_eq!(query(&berlin, "exists unreplicated"), "Integer(0)");
    let saved = berlin.names().into_iter().find(|name| name.starts_with("discarded-")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    std::fs::copy(berlin.dir.path().join(saved), dir.path().join("dump.rdb")).unwrap();
    assert_eq!(query(&Server::start_in(dir, &[]).expect("a server"), "get unreplicated"), "1");
}

#[test]
fn a_source_that_restarts_empty_does_not_erase_the_passive_region() {
    let (berlin, paris) = pair();
    let berlin = restart(berlin);
    wait(&paris, "info replication", "restarted with less data");
    // A new replica gets the data and the region state without the source.
    let replica = Server::start(&["--replicaof", "127.0.0.1", &paris.port.to_string()]);
    wait(&replica, "get k", "1");
    wait(&replica, "info replication", "standby_mode:passive");
    run("region promote", &[&paris]).unwrap();
    run("region replicate", &[&berlin, &paris]).unwrap();
    assert_eq!(query(&berlin, "get k"), "1");
}

#[test]
fn a_passive_region_that_restarts_empty_is_promoted_only_with_force() {
    let (berlin, paris) = pair();
    let dir = paris.kill();
    drop(berlin);
    let _ = std::fs::remove_file(dir.path().join("dump.rdb"));
    let paris = Server::start_in(dir, OPTIONS).expect("a server");
    assert_refused("region status", &[&paris], "no keys and not synced");
    assert_refused("region promote", &[&paris], "--force to promote it empty");
    run("region promote --force", &[&paris]).unwrap();
    assert_eq!(query(&paris, "incr k"), "Integer(1)");
}

#[test]
fn a_detached_copy_does_not_fence_its_source() {
    let berlin = Server::start(OPTIONS);
    let paris = Server::start(&["--standby-of", &address(&berlin)]);
    assert!(query(&paris, "set k 2").contains("READONLY"));
    assert_eq!(query(&berlin, "set k 1"), "OK");
    wait(&paris, "get k", "1");
    run("region detach", &[&paris]).unwrap();
    let paris =
        Server::start_in(paris.kill(), &["--standby-of", &address(&berlin)]).expect("a server");
    assert_eq!([&berlin, &paris].map(|server| query(server, "set k 2")), ["OK", "OK"]);
}

#[test]
fn misconfigurations_are_refused_and_change_nothing() {
    let one = Server::start(OPTIONS);
    let other = Server::start(OPTIONS);
    let three = cluster::cluster();
    let single = cluster::start_in(tempfile::tempdir().unwrap());
    single.ok("cluster addslotsrange 0 16383");
    assert_eq!(query(&one, "set k 1"), "OK");
    assert_refused("region replicate", &[&one, &other], "--discard");
    assert_refused("region replicate", &[&one, &one], "belongs to this region");
    assert_refused("region replicate", &[&one, &single.server], "only one of the regions");
    assert_refused("region replicate", &[&single.server, &three[0].server], "it has 3 shards");
    assert_refused("region promote", &[&one], "does not replicate");
    let smaller = Server::start(&["--databases", "2"]);
    assert_refused(
        "region replicate",
        &[&smaller, &one],
        "it has 16 databases and this region has 2",
    );
    let smaller = Server::start(&["--databases", "2", "--standby-of", &address(&one)]);
    wait(&smaller, "info replication", "it has 16 databases and this region has 2");
    assert_eq!(query(&smaller, "dbsize"), "Integer(0)");
    let active_active = Server::start(&["--region-name", "tokyo"]);
    assert_refused("region replicate", &[&other, &active_active], "active-active region");
    assert_refused("region replicate", &[&active_active, &other], "active-active region");
    assert!(query(&one, "standby of nowhere").contains("expected HOST:PORT"));
    assert_eq!(query(&one, "incr k"), "Integer(2)");
    // The server applies the same rules without the tool.
    query(&one, &format!("standby of {}", address(&other)));
    wait(&one, "info replication", "has data that the source does not have");
    assert_eq!(query(&one, "get k"), "2");
}

#[test]
fn a_passive_cluster_adopts_and_follows_the_slots_of_its_source() {
    let berlin = cluster::cluster();
    let paris = cluster::cluster();
    let migrate = |from: usize, range: &str, to: usize| {
        let id = berlin[to].ask("cluster myid");
        berlin[from].ok(&format!("cluster migrateslots slotsrange {range} node {id}"));
    };
    // Slot 866 belongs to the first node.
    berlin[0].ok("set hello world");
    migrate(0, "0 999", 1);
    berlin[1].wait("get hello", |text| text == "world");
    run("region replicate", &[&paris[0].server, &berlin[0].server]).unwrap();
    paris[1].wait("get hello", |text| text == "world");
    migrate(1, "800 899", 2);
    paris[2].wait("get hello", |text| text == "world");
    paris[1].wait("dbsize", |text| text == "Integer(0)");
    let id = paris[0].ask("cluster myid");
    let refused = paris[2].ask(&format!("cluster migrateslots slotsrange 866 866 node {id}"));
    assert!(refused.contains("follow the active region"), "{refused}");
    let id = berlin[0].ask("cluster myid");
    assert!(berlin[2].ask(&format!("cluster setslot 866 migrating {id}")).contains("Key-by-key"));
    run("region switchover --timeout 60000", &[&paris[0].server]).unwrap();
    paris[2].ok("set hello again");
    berlin[2].wait("get hello", |text| text == "again");
}
