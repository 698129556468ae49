//! Forwarded requests run with the rights of their user, and share no connection state with other clients.

use crate::support::cluster::{Node, cluster_with};
use crate::support::failover::SCALE;
use crate::support::forward_rights::{forwarding_replica_of, login, replica_of};
use crate::support::server::{Client, Server, ask, wait_until};
use resp::value::Value;
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};

const MANUAL: &str = include_str!("../../../../docs/security/authentication.md");
const FORWARDING: &[&str] = &["--cluster-forward", "yes"];
const READONLY: &str = "READONLY You can't write against a read only replica.";
const APP: &str = "acl setuser app reset on >pw ~app:* +@all -@dangerous +sort";
const READ_SECRET: &str = "eval return(redis.call('get','secret:{foo}')) 1 app:{foo}";

fn primary(options: &[&str]) -> Server {
    Server::start(&[&["--repl-diskless-sync-delay", "0"], options].concat())
}

/// Checks that each reply contains the expected text.
#[track_caller]
fn check(client: &mut Client<TcpStream>, steps: &[(&str, &str)]) {
    for (line, expected) in steps {
        let reply = ask(client, line);
        assert!(reply.contains(expected), "{line}: {reply}, expected {expected}");
    }
}

/// Returns the rules that the manual lists for `masteruser` in the table row that starts with `purpose`.
fn documented_rules(purpose: &str) -> &'static str {
    let row = MANUAL.lines().find(|line| line.starts_with(&format!("| {purpose}"))).unwrap();
    row.split(" | `").nth(1).unwrap().split('`').next().unwrap()
}

/// Makes all nodes log in to each other as a user with the documented rules for `purposes`.
fn set_masteruser(nodes: &[Node], purposes: &[&str]) {
    let rules: Vec<_> = purposes.iter().map(|purpose| documented_rules(purpose)).collect();
    for node in nodes {
        node.ok(&format!(
            "acl setuser node reset on >secret {}",
            rules.join(" ").replace('\\', "")
        ));
        node.ok("config set masteruser node masterauth secret");
    }
}

#[test]
fn the_rules_of_both_nodes_apply() {
    let primary = primary(&["--io-threads", "1"]);
    let replica = forwarding_replica_of(&primary);
    let mut admin = primary.connect();
    let library = "#!lua name=l\nredis.register_function('f', function() return redis.call('get', 'secret:{foo}') end)";
    admin.call(&["function", "load", library]);
    check(&mut admin, &[("set secret:{foo} 98000", "OK"), ("wait 1 0", "Integer(1)")]);
    check(&mut replica.connect(), &[(APP, "OK")]);
    for definition in
        ["acl setuser other", "acl setuser app on >other", "acl setuser app >pw ~* +@all"]
    {
        check(&mut admin, &[(definition, "OK"), ("client kill type normal", "Integer")]);
        // CLIENT KILL replies before the sockets are closed. The only event loop closes them within two more rounds.
        check(&mut admin, &[("ping", "PONG"), ("ping", "PONG")]);
        check(
            &mut login(&replica, "app"),
            &[
                ("rpush app:list x", "Integer"),
                ("eval return(redis.call('del',KEYS[1])) 1 app:list", "Integer(1)"),
                (READ_SECRET, "No permissions to access"),
                ("fcall f 0", "No permissions to access"),
                ("eval return(redis.call('flushall')) 0", "no permissions to run"),
                ("sort app:list by nosort get secret:*", "insufficient ACL permissions"),
            ],
        );
    }
    check(&mut admin, &[("acl setuser app -incr", "OK")]);
    let mut app = login(&replica, "app");
    check(
        &mut app,
        &[("incr app:n", "NOPERM"), ("decr app:n", "Integer(-1)"), ("get app:n", "-1")],
    );
    // A change on the replica applies to the next request.
    check(&mut replica.connect(), &[("acl setuser app ~secret:*", "OK")]);
    check(&mut app, &[(READ_SECRET, "98000")]);
    check(&mut replica.connect(), &[("acl setuser app resetkeys ~app:*", "OK")]);
    check(&mut app, &[(READ_SECRET, "No permissions to access")]);
}

#[test]
fn rules_pass_through_a_chain_of_replicas() {
    let primary = primary(&[]);
    let middle = forwarding_replica_of(&primary);
    let last = forwarding_replica_of(&middle);
    check(&mut last.connect(), &[(APP, "OK")]);
    check(
        &mut login(&last, "app"),
        &[("incr app:n", "Integer(1)"), (READ_SECRET, "No permissions to access")],
    );
    check(&mut primary.connect(), &[("get app:n", "1")]);
}

/// Redis, Valkey and older versions of Redoubt have no CLIENT RESTRICT either.
#[test]
fn a_primary_without_restrictions_receives_only_fully_checked_requests() {
    let primary = primary(&["--rename-command", "CLIENT", ""]);
    let replica = forwarding_replica_of(&primary);
    let write = "eval return(redis.call('incr',KEYS[1])) 1 app:n";
    check(&mut replica.connect(), &[(APP, "OK"), (write, "Integer(1)")]);
    // Without CLIENT, the replica cannot wait for the replication of a forwarded write.
    check(&mut primary.connect(), &[("set later 1", "OK"), ("wait 1 0", "Integer(1)")]);
    check(
        &mut login(&replica, "app"),
        &[
            ("eval return(redis.call('get',KEYS[1])) 1 app:n", "1"),
            (READ_SECRET, "No permissions to access"),
            (write, READONLY),
            ("sort app:list by nosort get secret:*", READONLY),
            ("sort app:list store app:sorted", "Integer(0)"),
            ("multi", "OK"),
            ("incr app:n", "QUEUED"),
            (write, "QUEUED"),
            ("exec", "EXECABORT"),
            ("incr app:n", "Integer(2)"),
        ],
    );
}

#[test]
fn a_restriction_cannot_add_rights_or_be_removed() {
    let server = primary(&["--requirepass", "pw"]);
    let everything = "client restrict ~* &* +@all";
    check(&mut server.connect(), &[(everything, "NOAUTH"), ("client writeoffset", "NOAUTH")]);
    let mut admin = login(&server, "default");
    check(&mut admin, &[(APP, "OK")]);
    check(&mut login(&server, "app"), &[(everything, "OK"), ("get secret", "NOPERM")]);
    check(
        &mut admin,
        &[("client restrict +nosuch|x|y ~", "ERR"), ("client restrict ~a +get", "OK")],
    );
    for line in [everything, "auth pw", "hello 2 auth default pw", "reset"] {
        ask(&mut admin, line);
        check(
            &mut admin,
            &[("auth pw", "OK"), ("get a", "Null"), ("get b", "NOPERM"), ("del a", "NOPERM")],
        );
    }
    let replies: Vec<String> = (0..10).map(|_| ask(&mut admin, everything)).collect();
    assert!(replies[9].contains("too many restrictions"), "{replies:?}");
}

/// Runs transactions that change the state of their connection on `front`, while another client uses the same node.
fn check_isolation(front: &Server, back: &Server, refusal: &str) {
    let mut other = front.connect();
    let mut count = 0;
    let mut check_other = || {
        count += 1;
        check(&mut other, &[("incr {foo}other", &format!("Integer({count})"))]);
        assert_eq!(ask(&mut back.connect(), "get {foo}other"), count.to_string());
    };
    check_other();
    let mut client = front.connect();
    check(&mut client, &[("multi", "OK"), ("select 1", "QUEUED"), ("incr {foo}n", "QUEUED")]);
    check(&mut client, &[("exec", "Integer(1)")]);
    check_other();
    check(&mut client, &[("client info", " db=1 "), ("incr {foo}n", "Integer(2)")]);
    for line in [
        "subscribe done",
        "hello 3",
        "client reply off",
        "client tracking on",
        "auth default x",
        "script debug yes",
        "config set maxmemory 1",
    ] {
        check(&mut client, &[("multi", "OK"), ("incr {foo}n", "QUEUED"), (line, "QUEUED")]);
        check(&mut client, &[("exec", refusal)]);
        check_other();
    }
    check(&mut client, &[("incr {foo}n", "Integer(3)")]);
}

#[test]
fn clients_of_a_replica_share_no_connection_state() {
    let primary = primary(&[]);
    check_isolation(&forwarding_replica_of(&primary), &primary, READONLY);
}

#[test]
fn clients_of_a_cluster_share_no_connection_state() {
    let nodes = cluster_with(&[FORWARDING, &["--cluster-databases", "2"]].concat());
    check_isolation(&nodes[0].server, &nodes[2].server, "MOVED 12182");
}

#[test]
fn a_write_does_not_run_after_a_rejected_select_or_multi() {
    let primary = primary(&["--databases", "1"]);
    let replica = forwarding_replica_of(&primary);
    let mut client = replica.connect();
    check(&mut client, &[("select 1", "OK")]);
    assert!(client.raw(b"SET k v\r\n").is_empty());
    check(&mut primary.connect(), &[("acl setuser default -multi", "OK")]);
    check(&mut replica.connect(), &[("multi", "OK"), ("set k v", "QUEUED"), ("exec", "NOPERM")]);
    check(&mut primary.connect(), &[("dbsize", "Integer(0)")]);
}

#[test]
fn masteruser_needs_only_the_documented_permissions() {
    let nodes = cluster_with(FORWARDING);
    set_masteruser(&nodes, &["Replication"]);
    for node in &nodes {
        node.ok(APP);
    }
    assert_eq!(nodes[3].ask("client kill type master"), "Integer(1)");
    nodes[0].wait("client list type replica", |text| text.contains(" user=node "));
    let steps = [
        ("set app:{foo} 1", "OK"),
        ("eval return(redis.call('incr',KEYS[1])) 1 app:{foo}", "Integer(2)"),
    ];
    check(&mut login(&nodes[1].server, "app"), &steps);

    // The owner of the slot does not have the user.
    assert_eq!(nodes[2].ask("acl deluser app"), "Integer(1)");
    // Another event loop may still have to close the user's pooled connection.
    let reply = || ask(&mut login(&nodes[1].server, "app"), "get app:{foo}");
    wait_until(|| !reply().starts_with("IOERR"), reply);
    check(&mut login(&nodes[1].server, "app"), &[("get app:{foo}", "NOPERM")]);
    set_masteruser(&nodes, &["Forwarding for other users"]);
    check(
        &mut login(&nodes[1].server, "app"),
        &[steps[0], steps[1], (READ_SECRET, "No permissions to access")],
    );

    // The target has a replica, so the source also sends INFO and WAIT.
    let migrate = format!(
        "cluster migrateslots slotsrange 12182 12182 node {}",
        nodes[0].ask("cluster myid")
    );
    set_masteruser(&nodes, &["Replication", "Slot migration"]);
    nodes[2].ok(&migrate);
    nodes[2].wait_for_transfer("success");
    nodes[0].wait_for_transfer("success");
    nodes[0].wait("cluster countkeysinslot 12182", |text| text == "Integer(1)");
    // In the other direction, the target starts the migration.
    nodes[2].wait("cluster countkeysinslot 12182", |text| text == "Integer(0)");
    nodes[2].ask("cluster migration import 12182 12182");
    nodes[2].wait("cluster countkeysinslot 12182", |text| text == "Integer(1)");
}

#[test]
fn search_in_a_cluster_needs_only_the_documented_permissions() {
    let nodes = cluster_with(FORWARDING);
    set_masteruser(&nodes, &["Replication", "Search in a cluster"]);
    nodes[1].ok("ft.create books schema title text");
    assert_eq!(nodes[2].ask("hset foo title car"), "Integer(1)");
    assert_eq!(nodes[0].ask("ft.search books car limit 0 0"), "Array([Integer(1)])");
    nodes[1].ok("ft.dropindex books dd");
    assert_eq!(nodes[2].ask("exists foo"), "Integer(0)");
}

#[test]
fn a_replica_with_a_minimal_masteruser_forwards_for_users_of_the_primary() {
    let primary = primary(&[]);
    let masteruser = format!("acl setuser node on >secret {}", documented_rules("Replication"));
    check(
        &mut primary.connect(),
        &[(&masteruser, "OK"), (APP, "OK"), ("acl setuser default off", "OK")],
    );
    let options = ["--replica-forward", "yes", "--masteruser", "node", "--masterauth", "secret"];
    let replica = replica_of(&primary, &options);
    check(&mut replica.connect(), &[(APP, "OK"), ("set app:k v", "NOPERM")]);
    check(&mut login(&replica, "app"), &[("select 1", "OK"), ("set app:k v", "OK")]);
}

#[test]
fn a_switchover_disconnects_a_client_that_the_new_primary_does_not_authorize() {
    let old = primary(&[]);
    let masteruser = ["--masteruser", "node", "--masterauth", "secret"];
    let definition = format!("acl setuser node on >secret {}", documented_rules("Replication"));
    let mut sentinel = old.connect();
    check(&mut sentinel, &[(&definition, "OK"), (APP, "OK")]);
    check(&mut sentinel, &[("config set masteruser node masterauth secret", "OK")]);
    let new = replica_of(&old, &masteruser);
    check(&mut new.connect(), &[(&definition, "OK")]);
    let mut hello = old.connect();
    let mut app = login(&old, "app");
    hello.call(&["subscribe", "__sentinel__:hello"]);
    wait_until(|| ask(&mut sentinel, "failover") == "OK", || "FAILOVER is rejected".to_owned());
    // The client has the permission, so it must not receive the NOPERM that masteruser receives.
    assert_eq!(String::from_utf8_lossy(&app.raw(b"SET app:k v\r\n")), "");
    check(&mut new.connect(), &[("info replication", "role:master"), ("dbsize", "Integer(0)")]);
}

#[test]
fn redirections_are_followed_only_within_the_cluster() {
    let nodes = cluster_with(FORWARDING);
    let source = &nodes[2];
    let target = &nodes[1];
    let outsider = TcpListener::bind("127.0.0.1:0").unwrap();
    outsider.set_nonblocking(true).unwrap();
    let mut client = nodes[0].server.connect();
    for kind in ["MOVED", "ASK"] {
        // A repeated script would return 7.
        let error = format!("{kind} 12182 {}", outsider.local_addr().unwrap());
        let script = "if redis.call('incr', KEYS[1]) == 1 then return {err = ARGV[1]} end return 7";
        assert_eq!(
            client.call(&["eval", script, "1", &format!("{{foo}}{kind}"), &error]),
            Value::Error(error.clone().into_bytes())
        );
        assert_eq!(outsider.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
    target.ok(&format!("cluster setslot 12182 importing {}", source.ask("cluster myid")));
    source.ok(&format!("cluster setslot 12182 migrating {}", target.ask("cluster myid")));
    check(
        &mut client,
        &[("incr {foo}new", "Integer(1)"), ("multi", "OK"), ("incr {foo}new", "QUEUED")],
    );
    check(&mut client, &[("exec", "Array([Integer(2)])")]);
    assert_eq!(source.ask("incr {foo}new"), "Integer(3)");
    assert_eq!(target.ask("cluster countkeysinslot 12182"), "Integer(1)");
}

#[test]
fn a_forwarded_wait_ends_with_its_permission_or_its_connection() {
    let nodes = cluster_with(FORWARDING);
    nodes[0].ok(APP);
    let mut client = login(&nodes[0].server, "app");
    client.send(b"BLPOP app:{foo} 0\r\n");
    nodes[2].server.wait_for_parked(1);
    nodes[0].ok("acl setuser app -blpop");
    assert!(client.reply().as_error().unwrap().starts_with("NOPERM"));
    nodes[2].server.wait_for_parked(0);
    client.send(b"BRPOP app:{foo} 0\r\n");
    nodes[2].server.wait_for_parked(1);
    drop(client);
    nodes[2].server.wait_for_parked(0);
}

#[test]
fn a_replica_can_disconnect_a_client_whose_write_it_cannot_forward() {
    let primary = primary(&[]);
    let options = ["--replica-forward", "yes", "--replica-forward-disconnect", "yes"];
    let replica = replica_of(&primary, &options);
    replica.connect().set(SCALE, "1000");
    for (before, write) in [("ping", "brpop jobs 0"), ("watch k", "incr k")] {
        let mut client = replica.connect();
        check(&mut client, &[("set k 1", "OK"), ("get k", "1")]);
        ask(&mut client, before);
        client.send(format!("{write}\r\n").as_bytes());
        assert_eq!(client.rest(), b"", "{write}");
    }
    check(&mut primary.connect(), &[("get k", "1")]);
}

#[test]
fn a_forwarding_replica_sends_the_pending_reply_before_it_disconnects_a_client() {
    let primary = primary(&[]);
    let options = ["--replica-forward", "yes", "--replica-forward-disconnect", "yes"];
    let replica = replica_of(&primary, &options);
    let mut client = replica.connect();
    let mut admin = primary.connect();
    let kill = format!("client kill id {}", client.id());
    check(&mut admin, &[("client pause 600000 write", "OK")]);
    client.send(b"incr k\r\n");
    primary.wait_for_parked(1);
    check(&mut replica.connect(), &[("multi", "OK"), (&kill, "QUEUED"), ("exec", "Integer(1)")]);
    check(&mut admin, &[("client unpause", "OK")]);
    assert_eq!(client.rest(), b":1\r\n");
}
