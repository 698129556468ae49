//! Tests of the lossless rules, which run all rules so that they also detect conflicting advice.

use crate::doctor::findings::{Finding, all, tests::words};
use crate::doctor::topology::tests::{at, primary, replica, view, watched};
use crate::doctor::topology::{
    FailedNode, FailureCause, MonitoredGroup, Sentinel, Server, Topology,
};
use std::fmt::Write;

/// Returns a server whose primary is on port 1. The voter on port N has the state `voters[N - 1]`.
fn server(port: u16, state: &str, has_quorum: bool, voters: &[&str]) -> Server {
    let role = if port == 1 { "master" } else { "slave\nmaster_host:10.0.0.1\nmaster_port:1" };
    let mut info = format!(
        "role:{role}\nlossless_enabled:1\nlossless_state:{state}\nlossless_id:{port}\nlossless_primary:10.0.0.1:1\nlossless_has_quorum:{}\n",
        u8::from(has_quorum)
    );
    for (port, state) in (1..).zip(voters) {
        writeln!(info, "lossless_voter{port}:id={port},address={},state={state}", at(port))
            .unwrap();
    }
    Server { addresses: vec![at(port)], info: info.into(), ..Server::default() }
}

fn group(voters: &[&str]) -> Topology {
    let mut topology = Topology::default();
    for (port, state) in (1..).zip(voters) {
        match *state {
            "unreachable" => {
                topology.failed.push(FailedNode { at: at(port), cause: FailureCause::Refused });
            }
            "replaced" => topology.servers.push(server(port, "new", false, &[])),
            "primary" => topology.servers.push(server(port, "primary", true, voters)),
            _ => topology.servers.push(server(port, "replica", true, voters)),
        }
    }
    // These sentinels could not fail over an asynchronous group.
    let quorum_error = Some("NOQUORUM".to_owned());
    let groups =
        vec![MonitoredGroup { primary: Some(at(1)), quorum_error, ..MonitoredGroup::default() }];
    topology.sentinels.push(Sentinel { addresses: vec![at(9)], groups, ..Sentinel::default() });
    topology
}

/// Returns each finding's name and commands.
fn report(topology: &Topology) -> String {
    let line = |finding: &Finding| format!("{} {:?}", finding.name, words(finding));
    all(topology).iter().map(line).collect::<Vec<_>>().join("; ")
}

#[test]
fn each_problem_of_the_voters_has_one_finding() {
    for (others, expected) in [
        (&["in-sync", "in-sync"][..], ""),
        (&["in-sync", "replaced"], r#"lossless-voter-replaced ["1: LOSSLESS ADD 10.0.0.1:3"]"#),
        (
            &["in-sync", "unreachable"],
            r#"lossless-voter-unreachable ["1: LOSSLESS ADD 10.0.0.1:3"]"#,
        ),
        (&["in-sync", "syncing"], r#"lossless-voter-lagging ["1: LOSSLESS STATUS"]"#),
        (&["in-sync"], "lossless-voter-count []"),
        (&["in-sync"; 3], r#"lossless-voter-count ["1: LOSSLESS REMOVE 2"]"#),
    ] {
        assert_eq!(report(&group(&[&["primary"], others].concat())), expected);
    }
}

#[test]
fn a_lost_majority_is_never_fixed_by_a_promotion() {
    let mut topology = group(&["unreachable", "unknown", "unreachable"]);
    topology.servers = vec![server(2, "candidate", false, &["unknown"; 3])];
    assert_eq!(report(&topology), r#"lossless-no-quorum ["2: LOSSLESS RECOVER"]"#);
}

#[test]
fn a_voter_that_has_missed_the_conversion_back_is_never_recovered() {
    let primary = Server {
        addresses: vec![at(1)],
        info: "role:master".to_owned().into(),
        ..Server::default()
    };
    let servers = vec![primary, server(2, "candidate", false, &["unknown"; 3])];
    assert_eq!(
        report(&Topology { servers, ..Topology::default() }),
        r#"lossless-stranded-voter ["2: LOSSLESS RESET", "2: REPLICAOF 10.0.0.1 1", "2: LOSSLESS DISABLE"]"#
    );
}

#[test]
fn slots_of_a_voter_that_is_not_the_primary_are_reported() {
    let mut topology = group(&["primary", "in-sync", "in-sync"]);
    topology.servers[1].members = view("b h:2@2 myself,master - 0 0 1 connected 5");
    assert_eq!(report(&topology), r#"lossless-wrong-slot-owner ["2: CLUSTER MEET 10.0.0.1 1"]"#);
}

#[test]
fn a_wrong_password_is_not_reported_as_lag() {
    let mut topology = group(&["primary", "in-sync", "syncing"]);
    for (server, password) in topology.servers.iter_mut().zip(["right", "right", "wrong"]) {
        server.settings = [("requirepass", "right"), ("masterauth", password)]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
    }
    topology.servers[2].info.push_str("master_link_status:down\n");
    assert!(report(&topology).contains("3: CONFIG SET masterauth"), "{}", report(&topology));
}

#[test]
fn servers_that_are_not_voters_are_reported() {
    let servers = (1..=3).map(|port| server(port, "new", false, &[])).collect();
    let topology = Topology { servers, ..Topology::default() };
    assert_eq!(
        report(&topology),
        r#"lossless-not-bootstrapped ["1: LOSSLESS BOOTSTRAP", "1: LOSSLESS DISABLE", "2: LOSSLESS DISABLE", "3: LOSSLESS DISABLE"]"#
    );
    let mut topology = group(&["primary", "in-sync", "in-sync"]);
    topology.servers.push(server(4, "new", false, &[]));
    assert_eq!(report(&topology), r#"lossless-not-a-voter ["1: LOSSLESS ADD 10.0.0.1:4"]"#);
}

#[test]
fn shards_in_different_modes_are_reported() {
    let mut topology = group(&["primary", "in-sync", "in-sync"]);
    let info = "role:master".to_owned();
    topology
        .servers
        .insert(1, Server { addresses: vec![at(7)], info: info.into(), ..Server::default() });
    for (server, slot) in topology.servers.iter_mut().zip(0..2) {
        server.members = view(&format!("a h:1@2 myself,master - 0 0 1 connected {slot}"));
    }
    assert_eq!(report(&topology), r#"lossless-mixed-shards ["7: LOSSLESS BOOTSTRAP"]"#);
}

/// Returns a server of the group `id` with voters at the given ports. Only a primary has a quorum.
fn voter(port: u16, id: &str, state: &str, voters: &[u16]) -> Server {
    let is_primary = state == "primary";
    let mut info = format!(
        "role:{}\nlossless_enabled:1\nlossless_state:{state}\nlossless_group:{id}\nlossless_id:{id}{port}\nlossless_has_quorum:{}\n",
        if is_primary { "master" } else { "slave" },
        u8::from(is_primary)
    );
    for port in voters {
        writeln!(info, "lossless_voter{port}:id={id}{port},address={},state=in-sync", at(*port))
            .unwrap();
    }
    Server { addresses: vec![at(port)], info: info.into(), ..Server::default() }
}

/// Returns a topology of `servers`, in which the servers at the ports in `down` have exited.
fn deployment(servers: Vec<Server>, down: &[u16]) -> Topology {
    let failed = down.iter().map(|port| FailedNode { at: at(*port), cause: FailureCause::Refused });
    Topology { servers, failed: failed.collect(), ..Topology::default() }
}

/// Returns a primary with data that has run `LOSSLESS RESET`.
fn reset(port: u16) -> Server {
    primary(port, "lossless_enabled:1\r\nlossless_state:new\r\ndb0:keys=5,expires=0", &[])
}

#[track_caller]
fn assert_mentions(topology: &Topology, texts: &[&str]) {
    let first = format!("{:?}", all(topology)[0]);
    assert!(texts.iter().all(|text| first.contains(text)), "{first}");
}

#[test]
fn a_voter_of_the_group_before_a_recovery_is_never_revived() {
    let servers = vec![voter(1, "old", "candidate", &[1, 2, 3]), voter(3, "new", "primary", &[3])];
    let topology = deployment(servers, &[2]);
    assert_eq!(
        report(&topology),
        r#"lossless-old-group ["1: LOSSLESS RESET", "3: LOSSLESS ADD 10.0.0.1:1"]; lossless-voter-count []"#
    );
    assert_mentions(&topology, &["second primary", "discards"]);
}

#[test]
fn two_writable_groups_are_a_split_brain() {
    let mut old = voter(3, "old", "primary", &[1, 2, 3]);
    old.info.push_str("lossless_term:9\n");
    let servers =
        vec![voter(1, "new", "primary", &[1]), voter(2, "old", "replica", &[1, 2, 3]), old];
    let topology = deployment(servers, &[]);
    assert_eq!(
        report(&topology),
        concat!(
            r#"two-primaries ["3: --rdb only-10.0.0.1-3.rdb", "2: LOSSLESS RESET", "1: LOSSLESS ADD 10.0.0.1:2", "#,
            r#""3: LOSSLESS RESET", "1: LOSSLESS ADD 10.0.0.1:3"]; lossless-voter-count []"#
        )
    );
    assert_mentions(&topology, &["discards"]);
}

#[test]
fn two_recoveries_of_one_group_are_a_split_brain() {
    let mut topology =
        deployment(vec![voter(1, "a", "primary", &[1]), voter(2, "b", "primary", &[2])], &[]);
    assert!(!report(&topology).contains("two-primaries"), "the groups are unrelated");
    topology.sentinels = watched().sentinels;
    assert!(report(&topology).starts_with("two-primaries"), "{}", report(&topology));
    topology.sentinels.clear();
    topology.servers.push(voter(3, "old", "candidate", &[1, 2, 3]));
    assert!(report(&topology).starts_with("two-primaries"), "{}", report(&topology));
}

#[test]
fn a_recovered_group_without_a_quorum_is_not_reset() {
    let servers =
        vec![voter(1, "new", "candidate", &[1, 4, 5]), voter(2, "old", "primary", &[1, 2, 3])];
    let topology = deployment(servers, &[3, 4, 5]);
    assert_eq!(
        report(&topology),
        r#"lossless-old-group ["2: --rdb only-10.0.0.1-2.rdb"]; lossless-no-quorum ["1: LOSSLESS RECOVER"]"#
    );
    assert!(all(&topology)[1].fix[0].description.contains("second primary"));
}

#[test]
fn independent_groups_have_no_findings() {
    let servers = vec![voter(1, "a", "primary", &[1, 2, 3]), voter(4, "b", "primary", &[4, 5, 6])];
    assert_eq!(report(&deployment(servers, &[])), "");
}

#[test]
fn an_asynchronous_primary_at_the_address_of_a_voter_is_a_split_brain() {
    let mut topology = group(&["primary", "in-sync", "replaced"]);
    topology.servers[2] = primary(3, "db0:keys=5,expires=0", &[]);
    assert!(report(&topology).starts_with("two-primaries"), "{}", report(&topology));
    assert_mentions(&topology, &["discards"]);
}

#[test]
fn restarting_a_server_that_may_be_an_old_voter_has_a_warning() {
    let mut topology = deployment(vec![voter(1, "new", "primary", &[1])], &[2]);
    topology.sentinels = watched().sentinels;
    let findings = all(&topology);
    let lost = findings.iter().find(|finding| finding.name == "server-lost").unwrap();
    assert!(lost.fix[0].description.contains("second primary"), "{lost:?}");
}

#[test]
fn a_server_that_was_reset_rejoins_its_group() {
    let expected =
        r#"lossless-voter-count []; lossless-not-a-voter ["3: LOSSLESS ADD 10.0.0.1:1"]"#;
    let mut topology = deployment(vec![reset(1), voter(3, "new", "primary", &[3])], &[]);
    topology.sentinels = watched().sentinels;
    assert_eq!(report(&topology), expected);

    topology.sentinels.clear();
    topology.servers.push(voter(4, "other", "primary", &[4, 5, 6]));
    for (server, slots) in topology.servers.iter_mut().zip(["", " 0-99", " 100-16383"]) {
        server.info.push_str("cluster_enabled:1\n");
        let line = format!("n{} h:1@2 myself,master - 0 0 1 connected{slots}", server.at().port);
        server.members = view(&line);
    }
    assert_eq!(report(&topology), expected);
    // No shard lacks a voter, so only the operator knows where the server belongs.
    topology.servers[1].info = voter(3, "new", "primary", &[3, 7, 8]).info;
    topology.servers[1].info.push_str("cluster_enabled:1\n");
    assert_eq!(report(&topology), "lossless-not-a-voter []");
    // An empty node is a new shard.
    topology.servers[0].info = topology.servers[0].info.replace("keys=5", "keys=0").into();
    assert_eq!(
        report(&topology),
        r#"lossless-not-bootstrapped ["1: LOSSLESS BOOTSTRAP", "1: LOSSLESS DISABLE"]"#
    );
    assert_mentions(&topology, &["second primary"]);
}

#[test]
fn a_new_server_that_replicates_from_a_voter_is_added_on_the_primary() {
    let mut topology = group(&["primary", "in-sync", "in-sync"]);
    topology.servers.push(replica(4, "lossless_enabled:1\r\nlossless_state:new", 2));
    assert_eq!(report(&topology), r#"lossless-not-a-voter ["1: LOSSLESS ADD 10.0.0.1:4"]"#);
}

#[test]
fn an_interrupted_conversion_back_names_the_server_that_the_voters_wait_for() {
    let mut topology =
        deployment([2, 3].map(|port| voter(port, "g", "candidate", &[1, 2, 3])).into(), &[1]);
    assert_eq!(report(&topology), "lossless-no-quorum []");
    topology.servers[1].info.push_str("lossless_disabling_primary:10.0.0.1:1\n");
    assert_eq!(report(&topology), r#"lossless-disable-interrupted ["3: LOSSLESS RECOVER"]"#);
    assert_mentions(&topology, &["start 10.0.0.1:1", "second primary"]);
}

#[test]
fn a_group_without_a_primary_is_never_healthy() {
    for (servers, down) in [
        (vec![replica(1, "", 2), replica(2, "", 1), replica(3, "", 2)], &[][..]),
        (vec![voter(1, "g", "loading", &[])], &[]),
        (vec![voter(1, "", "new", &[])], &[]),
        (vec![voter(4, "g", "learner", &[1, 2, 3])], &[1, 2, 3]),
        (vec![server(2, "replica", true, &["unknown"; 3])], &[]),
    ] {
        let topology = deployment(servers, down);
        assert_ne!(report(&topology), "", "{topology:?}");
    }
}

#[test]
fn a_voter_that_was_removed_while_it_was_down_is_reported() {
    let servers =
        vec![voter(4, "g", "candidate", &[1, 2, 3, 4]), voter(1, "g", "primary", &[1, 2, 3])];
    assert_eq!(
        report(&deployment(servers, &[])),
        r#"lossless-not-a-voter ["4: LOSSLESS RESET", "1: LOSSLESS ADD 10.0.0.1:4"]"#
    );
}

#[test]
fn a_learner_is_reported_only_if_no_group_is_adding_it() {
    let learner = || replica(4, "lossless_enabled:1\r\nlossless_state:learner", 1);
    let topology = deployment(vec![primary(1, "", &[4]), learner()], &[]);
    assert_eq!(report(&topology), "lossless-not-a-voter []");
    let mut topology = group(&["primary", "in-sync", "in-sync"]);
    topology.servers.push(learner());
    assert_eq!(report(&topology), "");
}

#[test]
fn a_sentinel_that_reports_the_old_primary_causes_no_failover() {
    let mut topology = deployment(vec![voter(3, "new", "primary", &[3])], &[1]);
    topology.sentinels = watched().sentinels;
    assert_eq!(report(&topology), "lossless-voter-count []; server-lost []");
}

#[test]
fn a_read_only_group_is_reported() {
    let mut topology = group(&["primary", "in-sync", "in-sync"]);
    topology.servers[0].info.push_str("lossless_read_only:1\n");
    assert_eq!(report(&topology), "lossless-read-only []");
}

#[test]
fn a_shortage_of_disk_space_is_reported_on_any_voter() {
    for index in [0, 2] {
        let mut topology = group(&["primary", "in-sync", "in-sync"]);
        topology.servers[index].info.push_str("lossless_short_of_space:1\n");
        assert_eq!(report(&topology), "lossless-short-of-space []");
    }
}

#[test]
fn no_command_is_proposed_for_both_sides_of_a_contest() {
    let contesting = |port| primary(port, "lossless_contested_slots:0-9", &[]);
    let mut topology = Topology { servers: vec![contesting(1)], ..Topology::default() };
    assert!(report(&topology).contains("1: CLUSTER DELSLOTSRANGE 0 9"));
    topology.servers.push(contesting(2));
    assert!(report(&topology).contains("lossless-contested-slots []"));
    assert!(!report(&topology).contains("DELSLOTSRANGE"));
}
