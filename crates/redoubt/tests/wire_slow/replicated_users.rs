//! `acl-replication`: users follow a group and a cluster.

use crate::support::replicated_users::{
    ENABLED, accepts, ok, replicate, start, wait_for_same_users,
};
use crate::support::server::{Client, Process, Server, ask, wait_until};
use crate::support::{backup, cluster};
use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};

#[test]
fn a_backup_restores_the_users_to_an_rdb_file() {
    let server = start(&[]);
    let store = tempfile::tempdir().unwrap();
    ok(&server, "acl setuser early on >pw");
    let address = format!("127.0.0.1:{}", server.port);
    let mut run = backup::command(&["run", &address], store.path());
    let _run = Process(run.stdout(Stdio::null()).spawn().unwrap());
    let mut client = server.connect();
    for line in ["set k v", "acl setuser late on >pw", "acl setuser default -save"] {
        assert_eq!(ask(&mut client, line), "OK");
        backup::wait_until_stored(&mut client);
    }
    let files = tempfile::tempdir().unwrap();
    backup::backup(&["restore", files.path().join("dump.rdb").to_str().unwrap()], store.path());
    wait_for_same_users(&server, &Server::start_in(files, &ENABLED).unwrap());
}

#[test]
fn the_acl_file_changes_a_replicated_user_only_when_its_line_changes() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "user app on >file\n").unwrap();
    let options = ["--aclfile", file.path().to_str().unwrap()];
    let primary = start(&options);
    let replica = start(&options);
    replicate(&replica, &primary);
    for line in ["acl setuser app resetpass >command", "acl setuser extra on >pw", "acl load"] {
        ok(&primary, line);
    }
    assert!(accepts(&primary, "app command") && accepts(&primary, "extra pw"));
    fs::write(&file, "user app on >edited\n").unwrap();
    ok(&replica, "acl load");
    ok(&primary, "acl load");
    wait_for_same_users(&primary, &replica);
    assert!(accepts(&replica, "app edited") && accepts(&replica, "extra pw"));
    ok(&primary, "acl save");
    fs::write(&file, "user app on >edited\n").unwrap();
    ok(&primary, "acl load");
    wait_for_same_users(&primary, &replica);
    assert!(!accepts(&replica, "extra pw"));
}

#[test]
fn config_rewrite_leaves_no_line_that_restores_a_deleted_user() {
    let directory = tempfile::tempdir().unwrap();
    let port = ports::free(1).unwrap();
    let path = directory.path().join("redoubt.conf");
    let users = "user changed on nopass\nuser deleted on nopass\n";
    fs::write(&path, format!("port {port}\nbind 127.0.0.1\nacl-replication yes\n{users}")).unwrap();
    let mut command = Command::new(Server::program());
    command.arg("server").arg(&path).current_dir(&directory).stdout(Stdio::null());
    let _server = Process(command.spawn().unwrap());
    let connect = || TcpStream::connect(("127.0.0.1", port)).map(Client::new);
    let is_loaded = || connect().is_ok_and(|mut client| ask(&mut client, "dbsize") == "Integer(0)");
    wait_until(is_loaded, || "the server does not start".to_owned());
    let mut client = connect().unwrap();
    assert_eq!(ask(&mut client, "acl deluser deleted"), "Integer(1)");
    for line in ["acl setuser created on", "acl setuser changed off", "acl setuser deleted on"] {
        assert_eq!(ask(&mut client, "config rewrite"), "OK");
        assert_eq!(ask(&mut client, line), "OK");
    }
    assert_eq!(ask(&mut client, "config rewrite"), "OK");
    let text = fs::read_to_string(&path).unwrap();
    let lines: Vec<_> = text.lines().filter(|line| line.starts_with("user ")).collect();
    assert!(lines.len() == 1 && lines[0].starts_with("user changed off "), "{text}");
}

#[test]
fn a_change_is_admitted_like_a_write() {
    let server = start(&[]);
    let mut client = server.connect();
    ok(&server, "client pause 600000 write");
    client.send(b"ACL SETUSER app on >pw +@all -acl|setuser\r\n");
    server.wait_for_info("blocked_clients", 1);
    assert!(!accepts(&server, "app pw"));
    ok(&server, "client unpause");
    client.expect(b"+OK\r\n");
    ok(&server, "acl setuser default on");
    assert!(ask(&mut client, "config set requirepass pw").contains("ACL SETUSER default"));
    assert!(ask(&mut client, "acl merge app x on").starts_with("ERR syntax"));
    client.set("min-replicas-to-write", "1");
    assert!(ask(&mut client, "acl deluser app").starts_with("NOREPLICAS"));
    ask(&mut client, "auth app pw");
    assert!(ask(&mut client, "acl merge other 1 on").starts_with("NOPERM"));
}

#[test]
fn users_reach_every_node_of_a_cluster() {
    let mut nodes = cluster::cluster_with(&ENABLED[..2]);
    nodes[1].ok("acl setuser app on >pw");
    nodes[2].ok("acl setuser app >second");
    assert!(
        nodes[..3]
            .iter()
            .all(|node| accepts(&node.server, "app pw") && accepts(&node.server, "app second"))
    );
    wait_for_same_users(&nodes[0].server, &nodes[3].server);
    let new = cluster::start_with(tempfile::tempdir().unwrap(), &ENABLED[..2]).unwrap();
    new.meet(&nodes[0]);
    wait_for_same_users(&nodes[0].server, &new.server);
    let directory = nodes.remove(2).server.kill();
    assert!(nodes[0].ask("acl deluser app").starts_with("ERR Cannot send the users to all shards"));
    assert!(!accepts(&nodes[1].server, "app pw"));
    nodes[0].ask("acl setuser later on >pw");
    let back = cluster::start_with(directory, &ENABLED[..2]).unwrap();
    wait_for_same_users(&nodes[0].server, &back.server);
    assert!(accepts(&back.server, "later pw"));
}

fn log_in(server: &Server, login: &str) -> Client<TcpStream> {
    let mut client = server.connect();
    assert_eq!(ask(&mut client, &format!("auth {login}")), "OK");
    client
}

#[track_caller]
fn assert_reply(client: &mut Client<TcpStream>, line: &str, part: &str) {
    let reply = ask(client, line);
    assert!(reply.contains(part), "{line}: {reply}");
}

fn connect(port: u16) -> Client<TcpStream> {
    let connect = || TcpStream::connect(("127.0.0.1", port));
    wait_until(|| connect().is_ok(), || format!("port {port} is closed"));
    let stream = connect().unwrap();
    stream.set_read_timeout(Some(crate::support::server::TIMEOUT)).unwrap();
    Client::new(stream)
}

#[test]
fn a_loading_server_and_its_sentinel_serve_only_health_checks() {
    let server = start(&[]);
    server.connect().fill(1000);
    ok(&server, "acl setuser default >pw");
    assert_reply(&mut log_in(&server, "pw"), "save", "OK");
    let directory = server.kill();
    let [port, sentinel] = [(); 2].map(|()| ports::free(1).unwrap());
    let options = format!(
        "server --bind 127.0.0.1 --port {port} --sentinel-port {sentinel} --key-load-delay 1000000"
    );
    let mut command = Command::new(Server::program());
    command.args(options.split(' ')).args(ENABLED).current_dir(&directory).stdout(Stdio::null());
    let _server = Process(command.spawn().unwrap());
    let mut client = connect(port);
    for line in ["config get *", "monitor", "subscribe news", "acl list", "shutdown", "auth app pw"]
    {
        assert_reply(&mut client, line, "LOADING");
    }
    assert_reply(&mut client, "info persistence", "loading:1");
    assert_reply(&mut connect(sentinel), "sentinel flushconfig", "LOADING");
    assert_reply(&mut connect(sentinel), "ping", "PONG");
}

#[test]
fn a_replica_that_cannot_sync_can_be_repaired_and_then_checks_earlier_logins() {
    let primary = start(&[]);
    for line in ["set k v", "acl setuser app on >new +@all", "acl setuser default >pw"] {
        ok(&primary, line);
    }
    let sentinel = ports::free(1).unwrap();
    let options = format!(
        "--replicaof 127.0.0.1 {} --masterauth typo --sentinel-port {sentinel} --user app on >old +@all",
        primary.port
    );
    let replica = start(&options.split(' ').collect::<Vec<_>>());
    let mut anonymous = replica.connect();
    let mut early = log_in(&replica, "pw");
    for line in ["config get masterauth", "replicaof no one", "monitor", "get k"] {
        assert_reply(&mut anonymous, line, "LOADING");
        assert_reply(&mut early, line, "LOADING");
    }
    assert_reply(&mut anonymous, "ping", "PONG");
    let mut revoked = log_in(&replica, "app old");
    let mut of_sentinel = connect(sentinel);
    assert_reply(&mut revoked, "config resetstat", "OK");
    assert_reply(&mut of_sentinel, "sentinel flushconfig", "NOAUTH");
    assert_reply(&mut of_sentinel, "auth typo", "OK");
    assert_reply(&mut of_sentinel, "sentinel flushconfig", "OK");
    // This is how a sentinel logs in if `masteruser` is a replicated user.
    let mut peer = replica.connect();
    assert_reply(&mut peer, "auth node typo", "WRONGPASS");
    assert_reply(&mut peer, "config resetstat", "OK");
    log_in(&replica, "typo").set("masterauth", "pw");
    wait_until(|| ask(&mut early, "get k") == "v", || "the replica does not sync".into());
    assert!([anonymous, revoked, peer].iter_mut().all(|client| client.rest().is_empty()));
    assert_reply(&mut of_sentinel, "sentinel flushconfig", "NOAUTH");
}

#[test]
fn a_late_change_revokes_only_the_logins_that_followed_it() {
    let server = start(&["--user", "app", "on", ">old", "+@all"]);
    let mut before = log_in(&server, "app old");
    let changed = base::clock::unix();
    wait_until(|| base::clock::unix() > changed, String::new);
    let mut after = log_in(&server, "app old");
    server.connect().call(&["acl", "merge", "app", &changed.0.to_string(), "on >new +@all"]);
    assert!(after.rest().is_empty());
    assert_reply(&mut before, "ping", "PONG");
}

#[test]
fn a_promoted_replica_stops_waiting_for_users() {
    let absent = ports::free(1).unwrap().to_string();
    let server = start(&["--replicaof", "127.0.0.1", &absent, "--masterauth", "pw"]);
    assert_reply(&mut log_in(&server, "pw"), "replicaof no one", "OK");
    ok(&server, "set k v");
}

#[test]
fn a_new_cluster_node_forwards_nothing_for_a_client_without_the_password() {
    let options = [&ENABLED[..2], &["--masterauth", "pw", "--cluster-forward", "yes"]].concat();
    let [old, new] =
        [(); 2].map(|()| cluster::start_with(tempfile::tempdir().unwrap(), &options).unwrap());
    old.ok("cluster addslotsrange 0 16383");
    let mut anonymous = new.server.connect();
    let mut admin = old.server.connect();
    // The new node cannot fetch the users yet.
    assert_reply(&mut admin, "acl setuser default -acl|records", "OK");
    new.meet(&old);
    assert_reply(&mut admin, "acl setuser default >pw", "OK");
    wait_until(|| ask(&mut anonymous, "get k").starts_with("LOADING"), || "GET is admitted".into());
    assert_reply(&mut admin, "acl setuser default +@all", "OK");
    assert!(anonymous.rest().is_empty());
    assert_reply(&mut new.server.connect(), "get k", "NOAUTH");
}

#[test]
fn a_passive_region_retains_its_own_users() {
    let active = start(&[]);
    let passive = start(&["--masterauth", "paris"]);
    let replica = start(&["--masterauth", "paris"]);
    replicate(&replica, &passive);
    ok(&active, "set k v");
    ok(&active, "acl setuser app on >pw");
    ok(&passive, "acl setuser default >paris");
    wait_until(|| accepts(&replica, "paris"), || "the password is not replicated".into());
    assert_reply(
        &mut log_in(&passive, "paris"),
        &format!("standby of 127.0.0.1:{}", active.port),
        "passive",
    );
    for server in [&passive, &replica] {
        wait_until(|| accepts(server, "app pw"), || "the region does not sync".into());
        assert_reply(&mut server.connect(), "get k", "NOAUTH");
        assert_eq!(ask(&mut log_in(server, "paris"), "get k"), "v");
    }
}
