//! Placement rules: their changes, and the nodes and tools that must apply them.

use crate::support::active_active::shown;
use crate::support::backup::backup;
use crate::support::cluster::{Node, agree, primaries, start_with};
use crate::support::endpoint::{check, cluster, connect, fill, open_endpoint, run, send, words};
use crate::support::server::{Process, Server};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// Rules that put `job:*` into slot 12182, of the third shard.
const RULES: [&str; 2] = ["--cluster-initial-placement-rules", "{foo}job:"];

/// Runs `redoubt` with these arguments, and returns whether it has succeeded, and its output.
fn redoubt(line: &str) -> (bool, String) {
    let mut command = Command::new(Server::program());
    let output = command.args(line.split(' ')).stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), text)
}

#[track_caller]
fn expect(line: &str, is_success: bool, text: &str) {
    let result = redoubt(line);
    assert!(result.0 == is_success && result.1.contains(text), "{line}: {result:?}");
}

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.server.port)
}

#[test]
fn rules_change_only_while_no_key_would_move() {
    let (mut nodes, ports) = cluster(&[]);
    let mut client = connect(ports[3]);
    check(&mut client, &[("set rq:a 1", "OK"), ("set other 1", "OK")]);
    let error = run(&mut client, "rename rq:a rq:b");
    assert!(error.starts_with("CROSSSLOT") && error.contains("'rq:a' and 'rq:b'"), "{error}");
    assert!(error.contains("preset 'rq'"), "{error}");
    let set = format!("cli --cluster set-placement {}", address(&nodes[3]));
    expect(&format!("{set} rqq"), false, "invalid placement rule 'rqq'");
    expect(&format!("{set} rq"), false, "the key 'rq:a' would move");
    assert!(nodes.iter().all(|node| !node.ask("info cluster").contains("placement_rules")));
    check(&mut client, &[("del rq:a", "1")]);
    for _ in 0..2 {
        expect(&format!("{set} rq"), true, "[OK]");
    }
    check(&mut client, &[("set rq:a 2", "OK"), ("rename rq:a rq:b", "OK"), ("get other", "1")]);
    expect(&format!("{set} arq"), false, "the key 'rq:b' would move");
    let restarted = start_with(nodes.remove(3).server.kill(), &[]).expect("a node");
    for node in nodes.iter().chain([&restarted]) {
        assert_eq!(node.ask("cluster keyslot rq:b"), node.ask("cluster keyslot {rq}"));
    }
}

#[test]
fn no_node_serves_an_affected_key_during_a_change() {
    let nodes = primaries(3, &[]);
    // Without rules, `hello` belongs to the first node.
    nodes[2].ok("cluster set-placement {foo}hello");
    assert!(nodes[2].ask("set hello 1").starts_with("TRYAGAIN"));
    nodes[2].ok("set foo 1");
    nodes[0].ok("set hello 2");
    assert!(nodes[0].ask("cluster set-placement {foo}hello").contains("would move"));
    expect(&format!("cli --cluster check {}", address(&nodes[0])), false, "Only some nodes");
    expect(&format!("doctor {}", address(&nodes[0])), false, "placement rules has reached only");
    nodes[2].ok("cluster set-placement");
    let mut client = connect(open_endpoint(&nodes[2].server));
    check(&mut client, &[("get hello", "2")]);
}

#[test]
fn a_waiting_worker_follows_its_queues_through_a_change() {
    let (nodes, ports) = cluster(&[]);
    let mut worker = connect(ports[1]);
    let mut producer = connect(ports[0]);
    // The queues are in several slots first, and then in one.
    for rules in ["{c}q:", ""] {
        send(&mut worker, "blpop q:1 q:2 q:3 0");
        nodes[1].wait("info clients", |text| !text.contains("blocked_clients:0\r\n"));
        expect(
            &format!("cli --cluster set-placement {} {rules}", address(&nodes[0])),
            true,
            "[OK]",
        );
        check(&mut producer, &[("rpush q:2 job", "1")]);
        assert_eq!(shown(&worker.reply()), "q:2 job");
    }
}

#[test]
fn cluster_clients_get_an_error_that_the_cli_follows() {
    let nodes = primaries(3, &RULES);
    let error = nodes[0].ask("set job:1 v");
    assert!(error.starts_with("PLACEMENT") && error.contains("MOVED 12182"), "{error}");
    assert!(nodes[0].ask("set job:{foo} v").starts_with("MOVED 12182"));
    expect(&format!("cli -c -p {} set job:1 v", nodes[0].server.port), true, "OK");
    assert_eq!(nodes[2].ask("cluster countkeysinslot 12182"), "Integer(1)");
}

#[test]
fn a_new_node_takes_the_rules_and_the_databases_of_the_cluster() {
    let nodes = primaries(3, &[&RULES[..], &["--cluster-initial-databases", "4"]].concat());
    let mut client = connect(open_endpoint(&nodes[0].server));
    check(&mut client, &[("select 1", "OK"), ("mset job:1 a job:2 b", "OK")]);
    let options = ["--appendonly", "yes", "--appendfsync", "always"];
    let new = start_with(tempfile::tempdir().unwrap(), &options).expect("a node");
    new.meet(&nodes[0]);
    agree(nodes.iter().chain([&new]));
    new.wait("info cluster", |text| !text.contains("previous"));
    let id = new.ask("cluster myid");
    let migrate = format!("cluster migrateslots slotsrange 12182 12182 node {id}");
    nodes[2].wait(&migrate, |text| text == "OK");
    new.wait("info keyspace", |text| text.contains("db1:keys=2,"));
    check(&mut client, &[("rename job:1 job:3", "OK")]);
    let new = start_with(new.server.kill(), &options).expect("a node");
    new.wait("cluster info", |text| text.contains("cluster_state:ok"));
    check(&mut new.server.connect(), &[("select 1", "OK"), ("mget job:2 job:3", "b a")]);
}

#[test]
fn a_backup_restores_all_keys_and_the_rules() {
    let nodes = primaries(3, &RULES);
    let mut client = connect(open_endpoint(&nodes[0].server));
    let mut keys = fill(&mut client, "job:", 100);
    keys.extend(fill(&mut client, "user:", 100));
    let store = tempfile::tempdir().unwrap();
    backup(&["run", &address(&nodes[0]), "--once"], store.path());
    for (options, message, slot) in [
        (&[][..], "Restored the placement rules", "Integer(12182)"),
        (&[RULES[0], "{hello}job:|user:1"], "does not get the placement rules", "Integer(866)"),
    ] {
        let target = primaries(2, options);
        let endpoint = open_endpoint(&target[0].server);
        let restore = format!("backup restore {} 127.0.0.1:{endpoint}", store.path().display());
        expect(&restore, false, "use the port of a node");
        let output = backup(&["restore", &address(&target[0])], store.path());
        assert!(output.contains(message) && output.contains("restored 200 keys"), "{output}");
        assert_eq!(target[1].ask("cluster keyslot job:1"), slot);
        assert_eq!(words(&run(&mut connect(endpoint), "keys *")), keys);
    }
}

#[test]
fn a_migration_suggests_presets_and_copies_between_different_rules() {
    let single = Server::start(&[]);
    fill(&mut single.connect(), "rq:job:", 3);
    let target = primaries(3, &[RULES[0], "{hello}user:"]);
    let advice = format!("set-placement {} '{{hello}}user:' rq", address(&target[0]));
    expect(
        &format!("migrate check 127.0.0.1:{} {}", single.port, address(&target[0])),
        true,
        &advice,
    );
    let source = primaries(3, &RULES);
    let mut client = connect(open_endpoint(&source[0].server));
    let mut keys = fill(&mut client, "job:", 100);
    keys.extend(fill(&mut client, "user:", 100));
    let state = tempfile::tempdir().unwrap();
    let sides = format!(
        "{} {} --dir {}/state",
        address(&source[0]),
        address(&target[0]),
        state.path().display()
    );
    let mut copy = Command::new(Server::program());
    copy.args(["migrate", "copy"]).args(sides.split(' ')).stdout(Stdio::piped());
    let mut copy = Process(copy.spawn().unwrap());
    let mut lines = BufReader::new(copy.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with("In sync")));
    assert_eq!(words(&run(&mut connect(open_endpoint(&target[1].server)), "keys *")), keys);
}
