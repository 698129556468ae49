//! `redoubt up`: nodes that die or fail to restart, a killed supervisor, ports and directories that are in use, and
//! restarts in another location or with other options.

use crate::support::server::{Client, Process, Server, wait_until};
use crate::support::up::{NODES, SENTINEL_OFFSET, Up, next_port};
use resp::value::Value;
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

fn has(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|part| part == text.as_bytes())
}

#[test]
fn a_node_is_restarted_although_the_binary_was_replaced() {
    let up = Up::start();
    fs::remove_file(up.dir.path().join("redoubt")).unwrap();
    up.kill(1);
    up.wait_for_restart(1);
}

#[test]
fn only_a_new_group_enables_the_fence() {
    let mut up = Up::start();
    up.check_settings(&[("fence-isolated-primary", "yes")]);
    up.stop();
    for index in 0..NODES {
        let path = up.node(index).join("redoubt.conf");
        let text = fs::read_to_string(&path).unwrap();
        fs::write(path, text.replace("fence-isolated-primary yes\n", "")).unwrap();
    }
    up.restart(&["--nodes", "3"]);
    up.check_settings(&[("fence-isolated-primary", "no")]);
    let added = fs::read_to_string(up.node(2).join("redoubt.conf")).unwrap();
    assert!(!added.contains("fence-isolated-primary"), "{added}");
}

#[test]
fn a_roll_restarts_the_nodes_one_at_a_time() {
    let mut up = Up::start();
    let directory = up.dir.path().to_owned();
    let roll = || {
        let mut command = Command::new(Server::program());
        command.args(["up", "--roll", "--dir", "group"]).current_dir(&directory);
        let output = command.output().unwrap();
        let output_text = String::from_utf8(output.stderr).unwrap();
        (output.status.success(), output_text + &String::from_utf8(output.stdout).unwrap())
    };
    let before = [0, 1].map(|index| up.process(index));
    let primary = up.primary();
    assert!(up.ask_at(primary, &["set", "k", "v"]).is_status("OK"));
    let (is_done, output_text) = roll();
    assert!(is_done, "{output_text} {}", up.output_text());
    assert!([0, 1].iter().all(|&index| up.process(index) != before[usize::from(index)]));
    for index in 0..NODES {
        // The supervisor is a copy; the nodes now run the binary of the roll.
        let binary = fs::read_link(format!("/proc/{}/exe", up.process(index))).unwrap();
        assert_eq!(binary, Path::new(Server::program()).canonicalize().unwrap());
    }
    let new = up.primary();
    assert_ne!(new, primary);
    let cli = format!("redoubt cli -h 127.0.0.1 -p {new}\n");
    wait_until(|| up.output_text().contains(&cli), || up.output_text());
    assert_eq!(up.ask_at(new, &["get", "k"]), Value::Bulk(b"v".to_vec()));
    up.stop();
    let (is_done, output_text) = roll();
    assert!(!is_done && output_text.contains("`up` is not running"), "{output_text}");
}

#[test]
fn a_failed_restart_does_not_affect_other_nodes() {
    let mut up = Up::start();
    let first = up.process(0);
    // A directory in place of the log file makes the restart fail.
    let log = up.node(1).join("redoubt.log");
    fs::rename(&log, up.node(1).join("kept.log")).unwrap();
    fs::create_dir(&log).unwrap();
    up.kill(1);
    base::poll::until(|| {
        assert!(up.supervisor.0.try_wait().unwrap().is_none(), "{}", up.output_text());
        up.output_text().contains("cannot start node-1: Is a directory")
    });
    fs::remove_dir(&log).unwrap();
    up.wait_for_restart(1);
    assert_eq!(up.process(0), first);
}

#[test]
fn orphans_of_a_killed_up_are_adopted() {
    let mut up = Up::start_with(&["--nodes", "2", "--down-after", "1000"], |_| ());
    let mut second = Command::new(Server::program());
    let second = second.args(["up", "--dir", "group"]).current_dir(up.dir.path()).output();
    let output_text = String::from_utf8(second.unwrap().stderr).unwrap();
    let expected = format!("is already running (process {})\n", up.supervisor.0.id());
    assert!(output_text.ends_with(&expected), "{output_text}");
    let before = [up.process(0), up.process(1)];
    up.kill_supervisor();
    up.restart(&[]);
    assert_eq!([up.process(0), up.process(1)], before);
    // The supervisor detects their exits although they are not its children.
    up.kill(1);
    up.wait_for_restart(1);
    up.kill_supervisor();
    up.kill(0);
    let second = up.process(1);
    up.restart(&[]);
    assert_eq!(up.process(1), second);
    up.stop();
}

#[test]
fn nodes_that_still_run_cannot_be_given_other_settings() {
    let options = ["--nodes", "2", "--password", "word", "--conf", "extra.conf"];
    let file = |dir: &Path, text| fs::write(dir.join("extra.conf"), text).unwrap();
    let mut up = Up::start_with(&options, |dir| file(dir, "hz 20\n"));
    up.password = "word";
    up.kill_supervisor();
    let still_run = "its nodes are still running";
    for other in [["--down-after", "5000"], ["--bind", "127.0.0.1 127.0.0.2"], ["--nodes", "4"]] {
        up.refuses(&other, still_run);
    }
    file(up.dir.path(), "hz 30\n");
    up.refuses(&options, still_run);
    // Repeating the same options is not a change.
    file(up.dir.path(), "hz 20\n");
    let before = up.process(0);
    up.restart(&options);
    assert_eq!(up.process(0), before);
}

#[test]
fn a_node_whose_final_save_fails_is_not_killed() {
    let mut up = Up::start();
    up.ask(0, &["set", "k", "v"]);
    // The snapshot cannot replace a directory.
    let snapshot = up.node(0).join("dump.rdb");
    fs::create_dir(&snapshot).unwrap();
    up.supervisor.signal("INT");
    let is_reported =
        || up.output_text().contains("node-0 is still saving its data, or the save failed");
    wait_until(is_reported, || format!("the failed save is not reported: {}", up.output_text()));
    fs::remove_dir(&snapshot).unwrap();
    up.ends();
    assert!(fs::read(&snapshot).unwrap().starts_with(b"REDIS"), "{}", up.output_text());
}

#[test]
fn the_error_for_a_port_in_use_names_the_option() {
    let mut up = Up::start();
    up.stop();
    for (taken, option) in [(0, "--port"), (1, "--port"), (SENTINEL_OFFSET, "--sentinel-port")] {
        let Ok(_other) = TcpListener::bind(("127.0.0.1", up.port + taken)) else { continue };
        up.refuses(&[], &format!("choose other ports with {option}, such as {option} "));
    }
}

#[test]
fn the_error_for_an_unusable_directory_names_the_option() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file"), "").unwrap();
    fs::create_dir_all(dir.path().join("group/up.lock")).unwrap();
    for directory in ["file", "file/below", "group"] {
        let up = Command::new(Server::program())
            .args(["up", "--dir", directory])
            .current_dir(dir.path())
            .output()
            .unwrap();
        let output_text = String::from_utf8(up.stderr).unwrap();
        assert!(output_text.ends_with("; choose another directory with --dir\n"), "{output_text}");
        assert_eq!((up.status.code(), output_text.lines().count()), (Some(1), 1));
    }
}

#[test]
fn a_group_can_move_to_another_directory_and_other_ports() {
    let mut up = Up::start();
    up.ask(0, &["set", "k", "v"]);
    // This writes the node's absolute directory, as the rewrite after each failover does.
    assert!(up.ask(1, &["config", "rewrite"]).is_status("OK"));
    up.stop();
    let here = up.dir.path().to_str().unwrap().to_owned();
    for (path, bytes) in up.files() {
        let has_match = path.extension().is_none_or(|name| name != "log") && has(&bytes, &here);
        assert!(!has_match, "{} contains the absolute directory", path.display());
    }
    let elsewhere = tempfile::tempdir().unwrap();
    for name in ["group", "redoubt"] {
        fs::rename(up.dir.path().join(name), elsewhere.path().join(name)).unwrap();
    }
    up.dir = elsewhere;
    up.port = next_port();
    up.restart(&[]);
    assert_eq!(up.ask(0, &["get", "k"]).as_bytes(), Some(&b"v"[..]));
    assert_eq!(up.primary(), up.port);
    up.wait_for_replication();
}

/// `group-with-paths` was written by an earlier version in `/srv/group`, after a failover.
#[test]
fn a_moved_group_with_absolute_paths_restarts_intact() {
    let up = Up::start_with(&[], |dir| {
        let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire/group-with-paths");
        let copied = Command::new("cp").args(["-r", sample]).arg(dir.join("group")).status();
        assert!(copied.unwrap().success());
    });
    assert_eq!(up.primary(), up.port + 1);
    for index in 0..3 {
        assert_eq!(up.ask(index, &["get", "kept"]).as_bytes(), Some(&b"since 0.1"[..]));
    }
    up.wait_for_replication();
}

#[test]
fn an_external_replica_is_not_treated_as_a_node() {
    let mut up = Up::start();
    let primary = up.port.to_string();
    let port = (up.port + NODES).to_string();
    let mut replica = Command::new(Server::program());
    replica.args(["server", "--bind", "127.0.0.1", "--port", &port, "--save", ""]);
    replica.args(["--replicaof", "127.0.0.1", &primary]).stdout(Stdio::null());
    let replica = Process(replica.current_dir(up.dir.path()).spawn().unwrap());
    let is_known = || {
        let sentinels = [up.port, up.port + 1].map(|port| port + SENTINEL_OFFSET);
        let knows = |port| up.ask_at(port, &["sentinel", "replicas", "mymaster"]);
        sentinels.iter().all(|&port| knows(port).as_array().is_some_and(|all| all.len() == 2))
    };
    wait_until(is_known, || "the sentinels have not discovered the replica".to_owned());
    up.stop();
    drop(replica);
    up.restart(&[]);
    assert!(!up.node(NODES).exists(), "{}", up.output_text());
}

#[test]
fn ports_end_at_65535() {
    let dir = tempfile::tempdir().unwrap();
    let node = dir.path().join("group/node-0");
    fs::create_dir_all(&node).unwrap();
    fs::write(node.join("redoubt.conf"), "port 65535\nsentinel-port 26379\n").unwrap();
    let up = Command::new(Server::program())
        .args(["up", "--dir", "group", "--nodes", "2"])
        .current_dir(dir.path())
        .output()
        .unwrap();
    let output_text = String::from_utf8(up.stderr).unwrap();
    assert!(
        output_text.contains("the ports of all nodes must be between 1 and 65535"),
        "{output_text}"
    );
}

#[test]
fn a_password_is_enforced_and_never_exposed() {
    let password = "pa ss#\"w\\ord";
    let mut up = Up::start_with(&["--nodes", "2", "--password", password], |_| ());
    for port in [up.port, up.port + 1, up.port + SENTINEL_OFFSET] {
        let response = up.ask_at(port, &["role"]);
        assert!(response.as_error().is_some_and(|text| text.starts_with("NOAUTH")), "{response:?}");
    }
    up.password = password;
    up.wait_for_replication();
    for process in [up.process(0), up.process(1), up.supervisor.0.id().to_string()] {
        let line = fs::read(format!("/proc/{process}/cmdline")).unwrap();
        assert!(!has(&line, password), "the command line of {process}");
    }
    for (path, bytes) in up.files() {
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        // Search for the plain and the quoted form.
        let has_match = has(&bytes, password) || has(&bytes, "pa ss#");
        assert!(!has_match || mode.trailing_zeros() >= 6, "{} {mode:o}", path.display());
    }
    assert!(!up.output_text().contains("pa ss"), "{}", up.output_text());
    up.stop();
    up.restart(&[]);
    up.wait_for_replication();
    up.stop();
    up.restart(&["--password", "other"]);
    up.password = "other";
    up.wait_for_replication();
}

#[test]
fn every_node_has_the_shared_settings_except_managed_ones() {
    let mut up = Up::start_with(&["--nodes", "2", "--conf", "extra.conf"], |dir| {
        fs::write(dir.join("more.conf"), "hz 33 # often\nreplicaof 127.0.0.1 1\n").unwrap();
        let text = "port 1\nmaxmemory 50mb\ninclude more.conf\ndaemonize yes\n";
        fs::write(dir.join("extra.conf"), text).unwrap();
    });
    up.check_settings(&[("maxmemory", "52428800"), ("hz", "33"), ("daemonize", "no")]);
    let note = "extra.conf: `up` manages port, replicaof, daemonize; not taken over";
    assert!(up.output_text().contains(note), "{}", up.output_text());
    up.wait_for_replication();
    assert!(up.ask(1, &["config", "set", "maxmemory", "60mb"]).is_status("OK"));
    assert!(up.ask(1, &["config", "rewrite"]).is_status("OK"));
    up.stop();
    fs::write(up.dir.path().join("extra.conf"), "maxmemory 70mb\n").unwrap();
    for options in [&["--conf", "extra.conf"][..], &[]] {
        up.restart(options);
        up.check_settings(&[("maxmemory", "73400320"), ("hz", "10")]);
        up.stop();
    }
}

#[test]
fn the_group_listens_on_the_bind_address() {
    let mut up = Up::start();
    up.stop();
    up.restart(&["--bind", "127.0.0.2"]);
    up.host = "127.0.0.2";
    up.wait_for_replication();
    up.stop();
    for (options, expected) in [
        (["--bind", "198.51.100.1"], "--password"),
        (["--name", "other"], "is named mymaster"),
        (["--nodes", "1"], "the group has 2 nodes"),
    ] {
        up.refuses(&options, expected);
    }
}

#[test]
fn systemd_is_notified_when_a_group_is_ready_and_when_it_stops() {
    let manager = std::cell::RefCell::new(None);
    let mut up = Up::start_with(&["--nodes", "2"], |dir| {
        let socket = UnixDatagram::bind(dir.join("notify")).unwrap();
        socket.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
        *manager.borrow_mut() = Some(socket);
    });
    let manager = manager.into_inner().unwrap();
    let wait_for_notification = |expected: &str| {
        let mut received = String::new();
        while !received.lines().any(|line| line == expected) {
            let mut bytes = [0; 4096];
            let len = manager.recv(&mut bytes).unwrap_or_else(|_| panic!("{expected}: {received}"));
            received.push_str(std::str::from_utf8(&bytes[..len]).unwrap());
        }
    };
    wait_for_notification("READY=1");
    up.stop();
    wait_for_notification("STOPPING=1");
}

#[test]
fn a_cluster_is_created_and_keeps_its_slots_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let port = next_port();
    let run = |options: &[&str]| {
        let output = fs::File::create(dir.path().join("output")).unwrap();
        let mut command = Command::new(Server::program());
        command.args(["up", "--cluster"]).args(options).current_dir(dir.path());
        Process(command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap())
    };
    let output_text = || fs::read_to_string(dir.path().join("output")).unwrap();
    let ask = |node: u16, args: &[&str]| {
        let mut client = Client::new(TcpStream::connect(("127.0.0.1", port + node)).unwrap());
        client.call(args)
    };
    let endpoint = ports::free(3).unwrap();
    let first =
        ["--replicas", "0", "--port", &port.to_string(), "--endpoint-port", &endpoint.to_string()];
    for options in [&first[..], &[]] {
        let mut supervisor = run(options);
        wait_until(|| output_text().contains("cluster ready: 3 shards, 3 nodes"), output_text);
        // Slot 12182 belongs to the last node.
        let moved = ask(0, &["get", "foo"]);
        let expected = format!("MOVED 12182 127.0.0.1:{}", port + 2);
        assert_eq!(moved.as_error().as_deref(), Some(expected.as_str()));
        // Each node gets a key that takes 1 s to load; during that time, no node reports its slots.
        for (node, key) in (0..).zip(["b", "c", "foo"]) {
            let before = ask(node, &["getset", key, "v"]);
            assert_eq!(before.as_text().as_deref(), options.is_empty().then_some("v"));
            let file = dir.path().join(format!("redoubt-cluster/node-{node}/redoubt.conf"));
            fs::write(&file, fs::read_to_string(&file).unwrap() + "key-load-delay 1000000\n")
                .unwrap();
        }
        assert!(output_text().contains(&format!("  endpoint  127.0.0.1:{endpoint},")));
        assert_eq!(
            Client::connect("127.0.0.1", endpoint + 1).call(&["dbsize"]).as_integer(),
            Some(3)
        );
        supervisor.signal("INT");
        assert!(supervisor.0.wait().unwrap().success(), "{}", output_text());
        TcpStream::connect(("127.0.0.1", port)).unwrap_err();
    }
}

#[test]
fn nodes_that_deny_access_stop_up_until_a_user_is_given() {
    let admin = "user admin on >s3cret ~* &* +@all\n";
    let mut up = Up::start();
    up.stop();
    for (default, error) in
        [("off", "NOAUTH"), ("on >other +@all", "NOAUTH"), ("on nopass +ping", "NOPERM")]
    {
        fs::write(up.dir.path().join("users.conf"), format!("user default {default}\n{admin}"))
            .unwrap();
        up.supervisor = Up::run(up.dir.path(), up.port, &["--conf", "users.conf"]);
        assert!(!up.becomes_ready());
        assert_eq!(up.supervisor.0.wait().unwrap().code(), Some(1));
        let output = up.output_text();
        let last = output.lines().last().unwrap();
        assert!(last.contains(error) && last.contains("pass --user and --password"), "{output}");
    }
    fs::write(up.dir.path().join("users.conf"), format!("user default off\n{admin}")).unwrap();
    // The second start uses the stored options, and files that now define the users twice.
    for options in [&["--conf", "users.conf", "--user", "admin", "--password", "s3cret"][..], &[]] {
        up.restart(options);
        let mut client = Client::new(TcpStream::connect((up.host, up.port)).unwrap());
        assert!(client.call(&["auth", "s3cret"]).is_error());
        assert!(client.call(&["auth", "admin", "s3cret"]).is_status("OK"));
        assert_eq!(client.call(&["set", "k", "v"]).as_error(), None, "{}", up.output_text());
        assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
        assert!(client.call(&["config", "rewrite"]).is_status("OK"));
        up.stop();
    }
    // A user that is removed from the file does not survive in a rewritten one.
    fs::write(up.dir.path().join("users.conf"), "user root on >new ~* &* +@all\n").unwrap();
    up.restart(&["--conf", "users.conf", "--user", "root", "--password", "new"]);
    assert!(up.ask(0, &["auth", "admin", "s3cret"]).is_error());
}

#[test]
fn a_primary_that_rejects_writes_is_reported() {
    let up = Up::start_with(&["--nodes", "2", "--conf", "extra.conf"], |dir| {
        fs::write(dir.join("extra.conf"), "min-replicas-to-write 2\n").unwrap();
    });
    wait_until(
        || up.output_text().contains("node-0 rejects writes: NOREPLICAS"),
        || up.output_text(),
    );
    assert!(up.ask(0, &["config", "set", "min-replicas-to-write", "1"]).is_status("OK"));
    wait_until(
        || up.output_text().contains("node-0 no longer rejects writes"),
        || up.output_text(),
    );
}

/// A cluster in the directory `cluster`, which is stopped at the end of the test.
struct UpCluster {
    supervisor: Process,
    dir: TempDir,
}

impl UpCluster {
    fn start(conf: &str, options: &[&str]) -> UpCluster {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("extra.conf"), conf).unwrap();
        let port = next_port().to_string();
        let options = [&["--conf", "extra.conf", "--port", &port], options].concat();
        let cluster = UpCluster { supervisor: UpCluster::spawn(dir.path(), &options), dir };
        cluster.wait_until_ready();
        cluster
    }

    fn command(dir: &Path, options: &[&str]) -> Command {
        let mut command = Command::new(Server::program());
        command
            .args(["up", "--cluster", "--endpoint-port", "0", "--dir", "cluster"])
            .args(options)
            .current_dir(dir);
        command
    }

    fn spawn(dir: &Path, options: &[&str]) -> Process {
        let output = fs::File::create(dir.join("output")).unwrap();
        let mut command = UpCluster::command(dir, options);
        Process(command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap())
    }

    fn wait_until_ready(&self) {
        wait_until(|| self.output().contains("cluster ready: "), || self.output());
    }

    fn output(&self) -> String {
        fs::read_to_string(self.dir.path().join("output")).unwrap()
    }

    /// Runs the `cli` command that `up` has printed.
    fn cli(&self, arguments: &[&str]) -> String {
        let output = self.output();
        let line = output.lines().find(|line| line.contains("redoubt cli ")).unwrap();
        let mut command = Command::new(Server::program());
        let reply = command.args(line.split_whitespace().skip(2)).args(arguments).output().unwrap();
        String::from_utf8(reply.stdout).unwrap()
    }

    fn processes(&self, nodes: usize) -> Vec<String> {
        let path = |index| self.dir.path().join(format!("cluster/node-{index}/redoubt.pid"));
        (0..nodes).map(|index| fs::read_to_string(path(index)).unwrap()).collect()
    }

    fn stop(&mut self) {
        if self.supervisor.0.try_wait().unwrap().is_none() {
            self.supervisor.signal("INT");
            self.supervisor.0.wait().unwrap();
        }
    }
}

impl Drop for UpCluster {
    fn drop(&mut self) {
        self.stop();
    }
}

#[test]
fn a_tls_cluster_is_rolled_without_losing_a_write() {
    let conf = "save \"\"\ncluster-node-timeout 15000\ncluster-port 1\n";
    let cluster = UpCluster::start(conf, &["--tls"]);
    let timeout = cluster.cli(&["config", "get", "cluster-node-timeout"]);
    assert_eq!(timeout, "cluster-node-timeout\n15000\n");
    let fast = cluster.cli(&["config", "get", "cluster-fast-failover"]);
    assert_eq!(fast, "cluster-fast-failover\nyes\n");
    assert!(cluster.output().contains("`up` manages cluster-port"), "{}", cluster.output());
    let before = cluster.processes(6);
    let mut roll = UpCluster::command(cluster.dir.path(), &["--roll"]);
    let mut roll = Process(roll.stdout(Stdio::null()).spawn().unwrap());
    // One key for each shard. A reply may be missing, but an acknowledged value must never be returned again.
    let mut counters = [("b", 0), ("c", 0), ("foo", 0)];
    let mut increment = || {
        let increment = |(key, last): &mut (&str, u64)| {
            let Ok(value) = cluster.cli(&["incr", key]).trim().parse() else { return false };
            assert!(value > *last, "{key}: {value} after {last}");
            *last = value;
            true
        };
        counters.iter_mut().map(increment).filter(|is_done| *is_done).count()
    };
    assert_eq!(increment(), 3);
    while roll.0.try_wait().unwrap().is_none() {
        increment();
    }
    assert!(roll.0.wait().unwrap().success(), "{}", cluster.output());
    assert_eq!(increment(), 3);
    assert!(cluster.processes(6).iter().all(|process| !before.contains(process)));
}

#[test]
fn an_existing_cluster_takes_new_settings_only_when_it_is_stopped() {
    let mut cluster = UpCluster::start("save \"\"\n", &["--replicas", "0"]);
    let error = |cluster: &UpCluster, options: &[&str]| {
        let output = UpCluster::command(cluster.dir.path(), options).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8(output.stderr).unwrap()
    };
    fs::write(cluster.dir.path().join("extra.conf"), "maxmemory 50mb\n").unwrap();
    for (options, expected) in [
        (&["--roll"][..], "without losing its data"),
        (&["--roll", "--tls"], "cannot change --tls"),
        (&["--roll", "--conf", "extra.conf"], "cannot change --conf"),
    ] {
        let error = error(&cluster, options);
        assert!(error.contains(expected), "{error}");
    }
    cluster.stop();
    for options in [["--port", "1234"], ["--replicas", "2"], ["--bind", "127.0.0.2"]] {
        let error = error(&cluster, &options);
        assert!(error.contains("of the existing cluster"), "{error}");
    }
    let options = ["--replicas", "0", "--tls", "--conf", "extra.conf"];
    cluster.supervisor = UpCluster::spawn(cluster.dir.path(), &options);
    cluster.wait_until_ready();
    assert_eq!(cluster.cli(&["config", "get", "maxmemory"]), "maxmemory\n52428800\n");
    assert_eq!(cluster.cli(&["config", "get", "port"]), "port\n0\n");
    wait_until(|| cluster.cli(&["set", "foo", "v"]) == "OK\n", || cluster.output());
}
