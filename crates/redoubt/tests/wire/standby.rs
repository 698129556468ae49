//! The basic cases of passive regions.

use crate::support::standby::{assert_refused, pair, query, run, wait};

#[test]
fn a_standby_primary_is_a_read_only_primary_that_its_source_does_not_count() {
    let (berlin, paris) = pair();
    assert_eq!(query(&paris, "config set replica-read-only no replica-forward yes"), "OK");
    assert_eq!(query(&paris, "get k"), "1");
    assert!(query(&paris, "set k 2").contains("READONLY"));
    assert!(query(&paris, "replicaof no one").contains("redoubt region promote"));
    assert!(query(&paris, "info replication").contains("role:master\r\n"));
    assert_eq!(berlin.infos(["connected_slaves", "connected_standbys"]), [0, 1]);
    assert_eq!(query(&berlin, "wait 1 1"), "Integer(0)");
    assert!(query(&berlin, "failover").contains("requires connected replicas"));
    assert_eq!(query(&berlin, "config set min-replicas-to-write 1"), "OK");
    assert!(query(&berlin, "set k 2").contains("NOREPLICAS"));
}

#[test]
fn switchovers_lose_nothing_and_need_no_full_sync() {
    let (berlin, paris) = pair();
    assert_refused("region switchover", &[&berlin], "already active");
    let report = run("drill --json --fault region --count 2", &[&paris]).unwrap();
    assert_eq!(
        report.matches("\"lost\":0,\"stale_reads\":0,\"full_syncs\":0").count(),
        2,
        "{report}"
    );
    run("region switchover --timeout 60000", &[&paris]).unwrap();
    assert_eq!(query(&paris, "incr k"), "Integer(2)");
    assert!(query(&berlin, "incr k").contains("READONLY"));
    wait(&berlin, "get k", "2");
    assert_eq!((berlin.info("sync_full"), paris.info("sync_full")), (1, 0));
}
