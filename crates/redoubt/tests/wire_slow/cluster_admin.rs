//! Administering a cluster: announced names, plaintext and TLS ports, and the repair of interrupted migrations.

use crate::support::cluster::{Node, cluster, start_with};
use crate::support::server::{Client, Process, Server, ask, wait_until};
use harness::topology::Topology;
use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use transport::tls::authority::{Authority, Lifetime};

/// Runs `redoubt cli` with these arguments and requires it to succeed. Returns its output.
fn cli(line: &str) -> String {
    let mut command = Command::new(Server::program());
    let output = command.arg("cli").args(line.split(' ')).stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{line}: {text}");
    text
}

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.server.port)
}

fn start(options: &[&str]) -> Node {
    start_with(tempfile::tempdir().unwrap(), options).expect("a node")
}

#[test]
fn nodes_that_announce_host_names_form_a_cluster_and_replicate() {
    // The CLI creates the cluster, because CLUSTER MEET accepts only addresses. One node announces no name.
    let names = ["localhost", "LOCALHOST", "", "localhost"];
    let nodes = names.map(|name| start(&["--cluster-announce-ip", name]));
    let [first, second, third, replica] = nodes.each_ref().map(address);
    cli(&format!("--cluster create {first} {second} {third} --cluster-yes"));
    // Slot 866, of the first node.
    let moved = format!("MOVED 866 localhost:{}", nodes[0].server.port);
    nodes[2].wait("get hello", |text| text == moved);
    nodes[0].wait("set hello world", |text| text == "OK");
    let id = nodes[0].ask("cluster myid");
    cli(&format!("--cluster add-node {replica} {first} --cluster-slave --cluster-master-id {id}"));
    nodes[3].wait("dbsize", |text| text == "Integer(1)");
    nodes[2].ok("config set cluster-announce-ip localhost");
    // Slot 12182, of the third node.
    let moved = format!("MOVED 12182 localhost:{}", nodes[2].server.port);
    nodes[0].wait("get foo", |text| text == moved);
}

#[test]
fn announced_values_that_the_bus_or_the_file_cannot_hold_are_refused() {
    let node = start(&[]);
    let mut client = node.server.connect();
    let longest = "a".repeat(45);
    let too_long = "a".repeat(46);
    for (name, value, is_valid) in [
        ("ip", "redis_1.internal", true),
        ("ip", "fe80::1%eth0", true),
        ("ip", &longest, true),
        ("ip", &too_long, false),
        ("ip", "10.1.131.239:6380", false),
        ("ip", "a b", false),
        ("human-nodename", "cache-1", true),
        ("human-nodename", "cache 1", false),
    ] {
        let reply = client.call(&["config", "set", &format!("cluster-announce-{name}"), value]);
        assert_eq!(reply.as_error().is_none(), is_valid, "{name} {value}");
    }
}

#[test]
fn clients_of_both_connection_types_can_reshard_whatever_the_bus_uses() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("test").unwrap();
    let issued = authority.issue("node", &["localhost", "127.0.0.1"], Lifetime::Unlimited).unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let ca = path("ca.crt");
    let certificate = path("node.crt");
    let key = path("node.key");
    fs::write(&ca, authority.certificate()).unwrap();
    fs::write(&certificate, &issued.certificate).unwrap();
    fs::write(&key, &issued.key).unwrap();
    let tls = format!("--tls --cacert {ca} --cert {certificate} --key {key}");
    for tls_cluster in ["yes", "no"] {
        let tls_ports = [(); 2].map(|()| ports::free(1).unwrap().to_string());
        let nodes = tls_ports.each_ref().map(|port| {
            let files = ["--tls-ca-cert-file", &ca, "--tls-cert-file", &certificate];
            let more = ["--tls-key-file", &key, "--tls-port", port, "--tls-cluster", tls_cluster];
            start(&[&files[..], &more].concat())
        });
        Topology::cluster(nodes.iter().map(|node| node.server.port)).form().unwrap();
        let plain = nodes[0].ask("cluster nodes");
        let encrypted = cli(&format!("{tls} -p {} cluster nodes", tls_ports[0]));
        for (node, tls_port) in nodes.iter().zip(&tls_ports) {
            assert!(plain.contains(&format!(":{}@", node.server.port)), "{plain}");
            assert!(encrypted.contains(&format!(":{tls_port}@")), "{encrypted}");
        }
        // The tool passes the ports of its own connection type to MIGRATE.
        interrupt(&nodes[0], &nodes[1], "hello", 0);
        if tls_cluster == "yes" {
            cli(&format!("--cluster fix {}", address(&nodes[0])));
        } else {
            cli(&format!("{tls} --cluster fix 127.0.0.1:{}", tls_ports[0]));
        }
        assert_eq!(nodes[1].ask("dbsize"), "Integer(10)");
    }
}

/// Writes 10 keys with hash tag `tag`, opens their slot and migrates `moved` of them. Returns the slot.
fn interrupt(source: &Node, target: &Node, tag: &str, moved: usize) -> u16 {
    let slot = keyspace::Slot::of(tag.as_bytes()).0;
    let keys: Vec<String> = (0..10).map(|number| format!("{{{tag}}}{number}")).collect();
    source.wait(&format!("mset {} 1", keys.join(" 1 ")), |text| text == "OK");
    target.ok(&format!("cluster setslot {slot} importing {}", source.ask("cluster myid")));
    source.ok(&format!("cluster setslot {slot} migrating {}", target.ask("cluster myid")));
    for key in &keys[..moved] {
        source.ok(&format!("migrate 127.0.0.1 {} {key} 0 30000", target.server.port));
    }
    slot
}

fn key_counts(nodes: &[Node], slot: u16) -> [String; 2] {
    [0, 1].map(|at| nodes[at].ask(&format!("cluster countkeysinslot {slot}")))
}

#[test]
fn one_run_of_fix_closes_an_interrupted_migration_with_all_keys() {
    let nodes = cluster();
    // Slots 866, 3300 and 3168, of the first node.
    for (tag, moved, expected) in [("hello", 7, [0, 10]), ("b", 3, [10, 0]), ("f", 10, [0, 10])] {
        let slot = interrupt(&nodes[0], &nodes[1], tag, moved);
        cli(&format!("--cluster fix {}", address(&nodes[0])));
        assert_eq!(key_counts(&nodes, slot), expected.map(|count| format!("Integer({count})")));
        assert!(nodes[..3].iter().all(|node| !node.ask("cluster nodes").contains('[')));
    }
}

#[test]
fn a_source_retains_its_keys_for_fix_when_the_target_takes_the_slot_early() {
    let nodes = cluster();
    let slot = interrupt(&nodes[0], &nodes[1], "hello", 7);
    let target = nodes[1].ask("cluster myid");
    nodes[1].ok(&format!("cluster setslot {slot} node {target}"));
    nodes[0].wait("cluster nodes", |text| text.contains(&format!("[{slot}-<-{target}]")));
    assert_eq!(key_counts(&nodes, slot), ["Integer(3)", "Integer(7)"]);
    cli(&format!("--cluster fix {}", address(&nodes[0])));
    assert_eq!(key_counts(&nodes, slot), ["Integer(0)", "Integer(10)"]);
}

/// The server is paused for longer than it delays clients during a long load, as can happen on a busy host.
#[test]
fn the_first_command_is_served_when_there_is_little_or_nothing_to_load() {
    let dir = tempfile::tempdir().unwrap();
    let bus = ports::free(1).unwrap();
    let node = format!("--appendonly yes --cluster-enabled yes --cluster-port {bus}");
    // The later starts find the files of the earlier ones.
    for options in [&*node, &node, "--appendonly yes", "--appendonly no"] {
        let port = ports::free(1).unwrap();
        let mut server = Command::new(Server::program());
        server.args(["server", "--bind", "127.0.0.1", "--port", &port.to_string()]);
        server.args(options.split(' ')).current_dir(dir.path()).stdout(Stdio::null());
        let server = Process(server.spawn().unwrap());
        let mut stream = None;
        let connects = || {
            stream = TcpStream::connect(("127.0.0.1", port)).ok();
            stream.is_some()
        };
        wait_until(connects, || "the server does not listen".to_owned());
        server.signal("STOP");
        let resume_at = base::clock::monotonic() + base::Millis(150);
        wait_until(|| base::clock::monotonic() >= resume_at, String::new);
        server.signal("CONT");
        let mut client = Client::new(stream.unwrap());
        assert_eq!(ask(&mut client, "dbsize"), "Integer(0)", "{options}");
        assert_eq!(ask(&mut client, "save"), "OK");
    }
}

#[test]
fn del_node_completes_although_a_node_does_not_list_the_deleted_one() {
    let [entry, other, deleted] = [(); 3].map(|()| start(&["--enable-debug-command", "yes"]));
    let join = |one: &Node, two: &Node| {
        one.meet(two);
        for node in [one, two] {
            node.wait("cluster nodes", |text| {
                text.matches(" connected").count() == 2 && !text.contains("handshake")
            });
        }
    };
    join(&entry, &other);
    // The entry node receives no more gossip: it drops PONG, and the other node forgets it and drops MEET.
    entry.ok("debug drop-cluster-packet-filter 1");
    other.ok("debug drop-cluster-packet-filter 2");
    other.ok("cluster reset soft");
    join(&other, &deleted);
    let id = deleted.ask("cluster myid");
    assert!(entry.ask(&format!("cluster forget {id}")).contains("Unknown node"));
    cli(&format!("--cluster del-node {} {id}", address(&entry)));
    assert!(!other.ask("cluster nodes").contains(&id));
    assert!(!deleted.ask("cluster nodes").contains(&other.ask("cluster myid")));
}

#[test]
fn del_node_refuses_the_target_of_an_interrupted_migration() {
    let [source, target] = [(); 2].map(|()| start(&[]));
    let [source_id, target_id] = [&source, &target].map(|node| node.ask("cluster myid"));
    source.ok("cluster addslotsrange 0 16383");
    source.meet(&target);
    source.wait("cluster nodes", |text| text.contains(&target_id));
    target.wait("get hello", |text| text.starts_with("MOVED"));
    source.wait("set hello world", |text| text == "OK");
    target.ok(&format!("cluster setslot 866 importing {source_id}"));
    source.ok(&format!("cluster setslot 866 migrating {target_id}"));
    source.ok(&format!("migrate 127.0.0.1 {} hello 0 600000", target.server.port));
    let arguments = ["cli", "--cluster", "del-node", &address(&source), &target_id];
    let output = Command::new(Server::program()).args(arguments).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(!output.status.success() && text.contains("importing slot 866"), "{text}");
    cli(&format!("--cluster fix {}", address(&source)));
    assert_eq!(target.ask("get hello"), "world");
}

#[test]
fn a_stale_key_does_not_reappear_when_its_slot_returns() {
    for event in ["unpause", "restart", "failover"] {
        let mut nodes = cluster();
        let mut source = nodes.remove(0);
        let migrate = |from: &Node, to: &Node| {
            from.ok(&format!(
                "cluster migrateslots slotsrange 866 866 node {}",
                to.ask("cluster myid")
            ));
            let moved = format!("MOVED 866 {}", address(to));
            from.wait("get hello", |reply| reply == moved);
        };
        source.ok("set hello world");
        source.ok("save");
        nodes[2].wait("dbsize", |reply| reply == "Integer(1)");
        // The pause delays the deletion.
        source.ok("client pause 600000 write");
        migrate(&source, &nodes[0]);
        nodes[0].wait("del hello", |reply| reply == "Integer(1)");
        let import = format!("cluster setslot 866 importing {}", nodes[0].ask("cluster myid"));
        assert_eq!(source.ask(&import), "TRYAGAIN Old keys of slot 866 are being deleted");
        match event {
            "unpause" => source.ok("client unpause"),
            "restart" => {
                drop(nodes.pop());
                let port = source.server.port.to_string();
                let bus = source.bus;
                source =
                    start_with(source.server.kill(), &["--port", &port, "--cluster-port", &bus])
                        .expect("a node");
            }
            _ => {
                let moved = format!("MOVED 866 {}", address(&nodes[0]));
                nodes[2].wait("get hello", |reply| reply == moved);
                source = nodes.remove(2);
                source.ok("cluster failover takeover");
            }
        }
        source.wait("dbsize", |reply| reply == "Integer(0)");
        source.wait("cluster info", |text| text.contains("cluster_state:ok"));
        let id = source.ask("cluster myid");
        nodes[0].wait("cluster nodes", |text| {
            text.lines().any(|line| line.starts_with(&id) && line.contains(" master "))
        });
        migrate(&nodes[0], &source);
        source.wait("exists hello", |reply| reply == "Integer(0)");
    }
}

#[test]
fn large_keys_are_found_on_a_replica() {
    let nodes = cluster();
    nodes[0].ok("set hello world");
    nodes[3].wait("dbsize", |size| size.contains('1'));
    for option in ["--bigkeys", "--memkeys", "--keystats"] {
        let report = cli(&format!("-p {} {option}", nodes[3].server.port));
        assert!(report.contains("hello"), "{option}: {report}");
    }
}
