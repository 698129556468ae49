//! The ACL roles, compressed files and settings of Valkey 9.2 and Redis 8.10. The expected results follow their documentation.

use crate::support::forward_rights::{login, replica_of};
use crate::support::server::{Client, Server, ask, wait_until};
use resp::value::Value;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

const SAMPLES: [&[u8]; 2] = [
    include_bytes!("../../../storage/rdb/samples/lz4.rdb"),
    include_bytes!("../../../storage/rdb/samples/zstd.rdb"),
];
const STREAMS: [&[u8]; 2] = [
    include_bytes!("../../../protocols/psync/samples/stream.lz4"),
    include_bytes!("../../../protocols/psync/samples/stream.zstd"),
];
/// The length of each stream after decompression.
const STREAM_BYTES: usize = 3_075_049;
const REPLICATED: [&str; 4] = ["--acl-replication", "yes", "--repl-diskless-sync-delay", "0"];

/// Checks that each reply contains the expected text.
#[track_caller]
fn check(client: &mut Client<TcpStream>, steps: &[(&str, &str)]) {
    for (line, expected) in steps {
        let reply = ask(client, line);
        assert!(reply.contains(expected), "{line}: {reply}, expected {expected}");
    }
}

fn start_in(dir: tempfile::TempDir, options: &[&str]) -> Server {
    Server::start_in(dir, options).unwrap_or_else(|(_, output)| panic!("{output}"))
}

#[test]
fn changes_of_a_role_apply_to_open_connections() {
    for options in [&[][..], &REPLICATED] {
        let server = Server::start(options);
        let mut admin = server.connect();
        check(
            &mut admin,
            &[
                ("acl setuser app on >pw role=r", "role does not exist"),
                ("acl setrole r ~app:* &news +get +subscribe", "OK"),
                ("acl setrole r +set on", "ERR Error in ACL SETROLE modifier 'on': Syntax error"),
                ("acl setuser app on >pw role=r", "OK"),
                ("acl delrole r", "ERR Role 'r' is assigned to one or more users"),
            ],
        );
        admin.send(b"acl roles\r\nacl getrole other\r\nacl getrole r\r\n");
        admin.expect(
            b"*1\r\n$1\r\nr\r\n$-1\r\n*12\r\n$8\r\ncommands\r\n$21\r\n-@all +get +subscribe\r\n$4\r\nkeys\r\n$6\r\n~app:*\r\n\
              $8\r\nchannels\r\n$5\r\n&news\r\n$9\r\ndatabases\r\n$6\r\nalldbs\r\n$9\r\nselectors\r\n*0\r\n\
              $5\r\nusers\r\n*1\r\n$3\r\napp\r\n",
        );
        let Value::Array(fields) = admin.call(&["acl", "getuser", "app"]) else { panic!() };
        assert_eq!(
            fields[12..],
            [Value::Bulk("roles".into()), Value::Array(vec![Value::Bulk("r".into())])]
        );
        let mut app = login(&server, "app");
        let mut subscriber = login(&server, "app");
        subscriber.call(&["subscribe", "news"]);
        check(&mut app, &[("get app:1", "Null"), ("set app:1 x", "NOPERM")]);
        check(&mut admin, &[("acl setrole r resetchannels -get +set", "OK")]);
        check(&mut app, &[("get app:1", "NOPERM"), ("set app:1 x", "OK")]);
        assert!(subscriber.rest().is_empty());
        check(
            &mut admin,
            &[("acl setuser app resetroles", "OK"), ("acl delrole r other", "Integer(1)")],
        );
        check(&mut app, &[("set app:1 x", "NOPERM")]);
    }
}

#[test]
fn roles_survive_config_rewrite_and_acl_save() {
    let definitions = "user app on >pw role=reader\nrole reader ~app:* +get\nrole unused\n";
    for (conf, save) in [(definitions, "config rewrite"), ("aclfile users.acl\n", "acl save")] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("valkey.conf"), conf).unwrap();
        fs::write(dir.path().join("users.acl"), definitions).unwrap();
        let server = start_in(dir, &["valkey.conf"]);
        let mut admin = server.connect();
        check(
            &mut admin,
            &[
                ("acl setrole writer ~app:* +set", "OK"),
                ("acl setuser app role=reader,writer", "OK"),
                ("acl delrole unused", "Integer(1)"),
                (save, "OK"),
            ],
        );
        let before = admin.call(&["acl", "list"]);
        let server = start_in(server.kill(), &["valkey.conf"]);
        assert_eq!(server.connect().call(&["acl", "list"]), before);
        check(
            &mut login(&server, "app"),
            &[("set app:1 x", "OK"), ("get app:1", "x"), ("del app:1", "NOPERM")],
        );
    }
}

#[test]
fn roles_are_replicated_in_a_full_sync_and_in_the_stream() {
    let primary = Server::start(&REPLICATED);
    let mut admin = primary.connect();
    check(&mut admin, &[("acl setrole r ~* +get", "OK"), ("acl setuser app on >pw role=r", "OK")]);
    let replica = replica_of(&primary, &REPLICATED[..2]);
    let mut app = login(&replica, "app");
    check(&mut app, &[("get k", "Null"), ("strlen k", "NOPERM")]);
    check(&mut admin, &[("acl setrole r -get +strlen", "OK"), ("wait 1 0", "Integer(1)")]);
    check(&mut app, &[("get k", "NOPERM"), ("strlen k", "Integer(0)")]);
    check(&mut admin, &[("acl deluser app", "Integer(1)"), ("acl delrole r", "Integer(1)")]);
    let mut client = replica.connect();
    let is_deleted = || client.call(&["acl", "roles"]) == Value::Array(Vec::new());
    wait_until(is_deleted, || "the replica still has the role".to_owned());
}

#[test]
fn a_forwarded_script_has_the_permissions_of_the_roles_on_the_first_node() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0", "--role", "r", "~*", "+@all"]);
    let replica =
        replica_of(&primary, &["--replica-forward", "yes", "--role", "r", "~app:*", "+@all"]);
    for server in [&primary, &replica] {
        check(&mut server.connect(), &[("acl setuser app on >pw role=r", "OK")]);
    }
    check(
        &mut login(&replica, "app"),
        &[
            ("eval return(redis.call('incr','app:n')) 0", "Integer(1)"),
            ("eval return(redis.call('incr','secret')) 0", "No permissions to access"),
        ],
    );
}

#[test]
fn a_compressed_snapshot_loads_as_dump_file_and_as_aof_base() {
    for (sample, is_aof) in
        [(SAMPLES[0], false), (SAMPLES[1], false), (SAMPLES[0], true), (SAMPLES[1], true)]
    {
        let dir = tempfile::tempdir().unwrap();
        let (tool, file) = if is_aof {
            let aof = dir.path().join("appendonlydir");
            fs::create_dir(&aof).unwrap();
            fs::write(aof.join("appendonly.aof.1.base.rdb"), sample).unwrap();
            fs::write(
                aof.join("appendonly.aof.1.incr.aof"),
                "*3\r\n$5\r\nRPUSH\r\n$4\r\nlist\r\n$1\r\nd\r\n",
            )
            .unwrap();
            let manifest = "file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n";
            fs::write(aof.join("appendonly.aof.manifest"), manifest).unwrap();
            ("check-aof", aof.join("appendonly.aof.manifest"))
        } else {
            fs::write(dir.path().join("dump.rdb"), sample).unwrap();
            ("check-rdb", dir.path().join("dump.rdb"))
        };
        let output = Command::new(Server::program()).arg(tool).arg(file).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("Checksum OK"), "{text}");
        let server = start_in(
            dir,
            &["--appendonly", if is_aof { "yes" } else { "no" }, "--rdbcompression", "lz4"],
        );
        check(
            &mut server.connect(),
            &[
                ("strlen long", "Integer(300000)"),
                ("hget hash field", "value"),
                ("llen list", if is_aof { "Integer(4)" } else { "Integer(3)" }),
            ],
        );
    }
}

/// Reads a request from a replica, and returns its arguments separated by spaces.
fn next_request(link: &mut BufReader<TcpStream>) -> String {
    let mut lines = link.lines().map(Result::unwrap);
    let count = lines.find_map(|line| line.strip_prefix('*')?.parse().ok()).unwrap();
    lines.skip(1).step_by(2).take(count).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_replica_requests_and_applies_a_compressed_sync() {
    for (setting, request, stream) in
        [("zstd", "capa lz4", STREAMS[0]), ("3", "REPLCONF compression 3", STREAMS[1])]
    {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let replica = Server::start(&["--repl-compression", setting]);
        let mut client = replica.connect();
        let port = listener.local_addr().unwrap().port();
        check(&mut client, &[(&format!("replicaof 127.0.0.1 {port}"), "OK")]);
        let mut link = BufReader::new(listener.accept().unwrap().0);
        let mut requests = String::new();
        link.get_ref().set_read_timeout(Some(base::poll::TIMEOUT)).unwrap();
        while !requests.contains("PSYNC") {
            link.get_mut().write_all(if requests.is_empty() { b"" } else { b"+OK\r\n" }).unwrap();
            requests += &next_request(&mut link);
        }
        assert!(requests.contains(request), "{requests}");
        let mark = "a".repeat(40);
        let header = format!("+FULLRESYNC {mark} 0\r\n$EOF:{mark}\r\n");
        link.get_mut()
            .write_all(&[header.as_bytes(), SAMPLES[0], mark.as_bytes()].concat())
            .unwrap();
        assert_eq!(next_request(&mut link), "REPLCONF ACK 0");
        link.get_mut().write_all(stream).unwrap();
        let is_applied = || next_request(&mut link) == format!("REPLCONF ACK {STREAM_BYTES}");
        wait_until(is_applied, || "the replica has not acknowledged the stream".to_owned());
        check(
            &mut client,
            &[
                ("hget hash field", "value"),
                ("get key:0", "429"),
                ("strlen long", "Integer(3000000)"),
            ],
        );
    }
}

#[test]
fn a_redoubt_primary_declines_compression() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0", "--repl-compression", "lz4"]);
    let replicas = ["lz4", "3"].map(|value| replica_of(&primary, &["--repl-compression", value]));
    check(&mut primary.connect(), &[("set k v", "OK"), ("wait 2 0", "Integer(2)")]);
    for replica in &replicas {
        check(&mut replica.connect(), &[("get k", "v")]);
    }
}

#[test]
fn the_protected_mode_of_the_cluster_bus_requires_tls() {
    let bus = ports::free(1).unwrap().to_string();
    let server = Server::start(&["--cluster-enabled", "yes", "--cluster-port", &bus]);
    check(
        &mut server.connect(),
        &[("config set cluster-bus-port-protected-mode yes", "requires tls-cluster yes")],
    );
}
