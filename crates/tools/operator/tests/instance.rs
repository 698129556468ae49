//! Tests agents with real servers, without an operator or an API server.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "instance/group.rs"]
mod group;

use base::HostPort;
use client::{Address, Client};
use group::{Group, wait};
use operator::facts::TlsFacts;
use rustix::process::{Signal, kill_process};
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use transport::tls::authority::{Authority, Lifetime};
use transport::tls::{ClientTlsOptions, Connector};

/// Stops a writer when dropped, even if the test fails.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes numbered keys to any server that accepts them until `is_over` is set. Returns the number of acknowledged
/// writes.
fn write(group: &Group, is_over: &AtomicBool) -> u32 {
    let mut number = 0;
    let mut at = 0;
    while !is_over.load(Ordering::Relaxed) {
        base::poll::pause();
        let Ok(mut client) = group.connect(at, "old") else {
            at = (at + 1) % 3;
            continue;
        };
        while !is_over.load(Ordering::Relaxed) {
            let reply = client.call(&["SET", &format!("key:{number}"), "x"]);
            if !reply.is_ok_and(|reply| reply.is_status("OK")) {
                at = (at + 1) % 3;
                break;
            }
            number += 1;
        }
    }
    number
}

#[test]
fn nothing_acknowledged_is_lost_with_a_primary_or_with_its_disk() {
    let group = Group::start("save \"\"\n");
    let is_over = AtomicBool::new(false);
    let (written, leader) = thread::scope(|scope| {
        let writer = scope.spawn(|| write(&group, &is_over));
        let end = End(&is_over);
        let mut leader = group.wait_healthy();
        for loses_its_disk in [false, true] {
            let server = group.process(leader);
            if loses_its_disk {
                fs::remove_dir_all(group.data(leader)).unwrap();
            }
            kill_process(server, Signal::KILL).unwrap();
            let before = leader;
            leader = wait("a new primary with replicas", || {
                group.leader().filter(|leader| *leader != before)
            });
        }
        drop(end);
        (writer.join().unwrap(), leader)
    });
    assert!(written > 0);
    let mut client = group.connect(leader, "old").unwrap();
    for number in 0..written {
        let found = client.call(&["EXISTS", &format!("key:{number}")]).unwrap();
        assert_eq!(found.as_integer(), Some(1), "key:{number} of {written}");
    }
}

#[test]
fn a_password_changes_and_no_client_is_refused() {
    let group = Group::start("");
    let takes = |password| (0..3).filter(|&at| group.connect(at, password).is_ok()).count();
    assert_eq!((takes("old"), takes("new")), (3, 0));
    group.mount(0, "password/password", "new");
    wait("the first server accepts the new password", || group.connect(0, "new").ok());
    assert_eq!(takes("old"), 3);
    // No node uses the new password until all accept it, because the other nodes would reject their replicas.
    let presented = |at| {
        group.send_command(at, &["CONFIG", "GET", "masterauth"]).as_array().unwrap()[1].clone()
    };
    assert_eq!(presented(0).as_bytes(), Some(&b"old"[..]));
    for at in [1, 2] {
        group.mount(at, "password/password", "new");
    }
    wait("all accept the new password", || {
        assert!(takes("old") == 3 || takes("new") == 3);
        (takes("new") == 3).then_some(())
    });
    wait("the old password is removed", || (takes("old") == 0).then_some(()));
    // A failover shows that nodes authenticate to each other with the new password.
    let leader = group.wait_healthy();
    kill_process(group.process(leader), Signal::KILL).unwrap();
    wait("another primary", || group.leader().filter(|other| *other != leader));
}

#[test]
fn password_is_disabled_and_enabled_on_all_nodes_at_once() {
    let group = Group::start("");
    // A server without a password rejects `AUTH`.
    let send_command = || (0..3).filter(|&at| group.connect(at, "old").is_ok()).count();
    for (desired, before, after) in [("", 3, 0), ("old", 0, 3)] {
        for at in [0, 1] {
            group.mount(at, "password/password", desired);
            let wants = || group.report(at).wants_password == Some(!desired.is_empty());
            wait("a pod that wants the change", || wants().then_some(()));
        }
        assert_eq!(send_command(), before, "one pod has not received the change");
        group.mount(2, "password/password", desired);
        wait("all with the change", || (send_command() == after).then_some(()));
        let leader = group.wait_healthy();
        kill_process(group.process(leader), Signal::KILL).unwrap();
        wait("another primary", || group.leader().filter(|other| *other != leader));
    }
}

#[test]
fn writes_wait_while_most_sentinels_are_gone() {
    let group = Group::start("");
    let leader = group.wait_healthy();
    group.wait_for_sentinels(leader);
    let others: Vec<_> = (0..3).filter(|at| *at != leader).map(|at| group.process(at)).collect();
    let mut client = group.connect(leader, "old").unwrap();
    assert!(client.call(&["SET", "a", "0"]).unwrap().is_status("OK"));
    for other in &others {
        kill_process(*other, Signal::STOP).unwrap();
    }
    wait("a paused write", || {
        client.send(&["SET", "a", "1"]).and_then(|()| client.flush()).unwrap();
        let clients = group.send_command(leader, &["CLIENT", "LIST"]);
        clients.as_text().unwrap().contains(" flags=b ").then_some(())
    });
    assert!(group.send_command(leader, &["GET", "a"]).as_bytes().is_some(), "reads continue");
    assert_eq!(group.page(leader, "/ready").unwrap().0, 200);
    for other in &others {
        kill_process(*other, Signal::CONT).unwrap();
    }
    let whole = group.wait_healthy();
    assert!(group.send_command(whole, &["SET", "a", "2"]).is_status("OK"));
}

#[test]
fn settings_apply_at_run_time_and_survive_a_restart() {
    let mut group = Group::start("appendonly yes\nmaxmemory 100mb\n");
    let leader = group.wait_healthy();
    assert!(group.send_command(leader, &["SET", "a", "1"]).is_status("OK"));
    let value = |group: &Group, name| {
        let reply = group.send_command(leader, &["CONFIG", "GET", name]);
        reply.as_array().unwrap()[1].as_text().unwrap().into_owned()
    };
    let settings = "appendonly yes\nhz 20\nappendfilename x\nmaxmemory-policy foo\n";
    group.mount(leader, "group/redis.conf", settings);
    let report = wait("settings that need a restart", || {
        Some(group.report(leader)).filter(|report| !report.needs_restart.is_empty())
    });
    assert_eq!(report.needs_restart, ["appendfilename"]);
    // The error message of Redis 7.0.15.
    let refused = "maxmemory-policy: argument(s) must be one of the following: volatile-lru";
    assert!(report.refused[0].starts_with(refused), "{:?}", report.refused);
    assert_eq!((value(&group, "hz"), value(&group, "maxmemory")), ("20".into(), "0".into()));
    group.stop();
    group.start_again();
    assert_eq!(value(&group, "hz"), "20");
    let holder = group.wait_healthy();
    assert_eq!(group.send_command(holder, &["GET", "a"]).as_bytes(), Some(&b"1"[..]));
}

#[test]
fn invalid_users_prevent_neither_a_password_change_nor_a_restart() {
    let mut group = Group::start("");
    let has_user = |group: &Group| group.connect(0, "").ok()?.auth(Some("app"), "word").ok();
    group.mount(0, "users/users.acl", "user app on >word +@read\n");
    wait("the user", || has_user(&group));
    group.mount(0, "users/users.acl", "user app on >word +@reads\n");
    group.mount(0, "password/password", "new");
    wait("the new password", || group.connect(0, "new").ok());
    group.stop();
    group.start_again();
    assert!(has_user(&group).is_some());
    assert!(group.report(0).refused.concat().contains("'+@reads'"));
}

#[test]
fn a_server_at_maxclients_applies_settings() {
    let group = Group::start("");
    let mut client = group.connect(0, "old").unwrap();
    for limit in ["1", "500"] {
        group.mount(0, "group/redis.conf", &format!("maxclients {limit}\n"));
        wait("the new limit", || {
            let reply = client.call(&["CONFIG", "GET", "maxclients"]).unwrap();
            (reply.as_array()?[1].as_text()? == limit).then_some(())
        });
    }
}

#[test]
fn a_second_password_change_revokes_no_password_early() {
    let mut group = Group::with_grace_period("", 3_600);
    for password in ["second", "new"] {
        (0..3).for_each(|at| group.mount(at, "password/password", password));
        wait("the password in use", || {
            let reply =
                group.connect(0, password).ok()?.call(&["CONFIG", "GET", "masterauth"]).ok()?;
            (reply.as_array()?[1].as_text()? == password).then_some(())
        });
    }
    group.stop();
    group.start_again();
    for password in ["old", "second", "new"] {
        assert!(group.connect(0, password).is_ok(), "{password}");
    }
}

/// Argo CD and the server both run Lua 5.1.
#[test]
fn the_argo_cd_health_check_follows_the_conditions() {
    let patch = include_str!("../../../../deploy/kubernetes/argocd-health.yaml");
    let patch: serde_json::Value = serde_saphyr::from_str(patch).unwrap();
    let check =
        patch["data"]["resource.customizations.health.redoubt.io_RedoubtCluster"].as_str().unwrap();
    let script =
        format!("local obj = cjson.decode(ARGV[1]) return (function() {check} end)().status");
    let group = Group::start("");
    let primary = group.wait_healthy();
    for (generation, holding, expected) in [
        (1, "Ready", "Progressing"),
        (2, "Ready", "Healthy"),
        (2, "Ready Degraded", "Degraded"),
        (2, "Reconciling Degraded", "Progressing"),
        (2, "Stalled", "Degraded"),
        (2, "", "Suspended"),
    ] {
        let conditions = ["Ready", "Reconciling", "Stalled", "Degraded"].map(|kind| {
            let status = if holding.contains(kind) { "True" } else { "False" };
            serde_json::json!({ "type": kind, "status": status })
        });
        let status =
            serde_json::json!({ "observedGeneration": generation, "conditions": conditions });
        let object = serde_json::json!({ "metadata": { "generation": 2 }, "status": status });
        let health = group.send_command(primary, &["EVAL", &script, "0", &object.to_string()]);
        assert_eq!(health.as_text().as_deref(), Some(expected), "{object}");
    }
}

#[test]
fn pods_of_adjacent_tls_stages_replicate_and_serve_both_protocols() {
    let mut group = Group::start("");
    let authority = Authority::new("db").unwrap();
    let hosts = [0, 1, 2].map(|at| group.host(at));
    let issued =
        authority.issue("db", &hosts.each_ref().map(String::as_str), Lifetime::Unlimited).unwrap();
    let connector = Connector::new(&ClientTlsOptions::default()).unwrap();
    // The value exceeds the socket buffers.
    let value = "x".repeat(8 << 20);
    let echoes = |at: u8, is_encrypted: bool| {
        let address = Address::Tcp(HostPort::new(&hosts[usize::from(at)], 6379));
        let tls = is_encrypted.then_some((&connector, None));
        let mut client = Client::connect_over(&address, base::poll::TIMEOUT, tls).ok()?;
        client.auth(None, "old").ok()?;
        assert!(client.call(&["ECHO", &value]).unwrap().as_bytes() == Some(value.as_bytes()));
        client.call(&["EXISTS", "key"]).unwrap().as_integer()
    };
    assert!(group.send_command(group.wait_healthy(), &["SET", "key", "1"]).is_status("OK"));
    for (is_encrypted, has_bridge) in [(false, true), (true, true), (true, false)] {
        for at in [2, 1, 0] {
            group.mount(at, "tls/tls.crt", &issued.certificate);
            group.mount(at, "tls/tls.key", &issued.key);
            group.mount(at, "tls/ca.crt", authority.certificate());
            group.replace(at, |facts| {
                (facts.tls, facts.has_bridge) = (is_encrypted.then(TlsFacts::default), has_bridge);
            });
        }
        assert_eq!((echoes(1, true), echoes(1, false)), (Some(1), has_bridge.then_some(1)));
    }
}
