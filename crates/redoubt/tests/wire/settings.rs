//! `CONFIG SET` on a running server: changes that depend on the operating system, and their rollback on failure.

use crate::support::server::{Client, Server, wait_until};
use resp::value::Value;
use std::net::{TcpListener, TcpStream};

fn ok() -> Value {
    Value::Simple("OK".into())
}

fn get(client: &mut Client<TcpStream>, name: &str) -> String {
    match client.call(&["config", "get", name]) {
        Value::Array(args) => String::from_utf8(args[1].as_bytes().unwrap().to_vec()).unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_directory_change_is_applied_or_rolled_back() {
    let server = Server::start(&["--enable-protected-configs", "yes"]);
    let mut client = server.connect();
    let home = server.dir.path().canonicalize().unwrap();
    assert_eq!(get(&mut client, "dir"), home.to_str().unwrap());
    std::fs::create_dir(home.join("sub")).unwrap();
    let absent =
        "ERR CONFIG SET failed (possibly related to argument 'dir') - No such file or directory";
    assert_eq!(client.call(&["config", "set", "dir", "absent"]), Value::Error(absent.into()));
    // An applied change is rolled back if a later one fails.
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = busy.local_addr().unwrap().port().to_string();
    let both = ["config", "set", "dir", "sub", "port", &port];
    let refused = "ERR CONFIG SET failed (possibly related to argument 'port') - Unable to listen on \
                   this port. Check server logs.";
    assert_eq!(client.call(&both), Value::Error(refused.into()));
    assert_eq!(get(&mut client, "dir"), home.to_str().unwrap());
    assert_eq!(client.call(&["save"]), ok());
    server.wait_for_file("dump.rdb", true);
    assert_eq!(client.call(&["config", "set", "dir", "sub"]), ok());
    assert_eq!(get(&mut client, "dir"), home.join("sub").to_str().unwrap());
    assert_eq!(client.call(&["save"]), ok());
    assert!(home.join("sub/dump.rdb").exists());
}

#[test]
fn more_clients_than_there_are_descriptors_are_refused() {
    let server = Server::start(&["--maxclients", "100"]);
    let mut client = server.connect();
    let reply = client.call(&["config", "set", "maxclients", "4000000000"]);
    let Value::Error(text) = reply else { panic!("{reply:?}") };
    let text = String::from_utf8(text).unwrap();
    let head = "ERR CONFIG SET failed (possibly related to argument 'maxclients') - The operating \
                system is not able to handle the specified number of clients, try with ";
    let most: u64 = text.strip_prefix(head).expect(&text).parse().unwrap();
    assert_eq!(get(&mut client, "maxclients"), "100");
    assert_eq!(client.call(&["config", "set", "maxclients", &most.to_string()]), ok());
}

#[test]
fn aof_can_be_enabled_during_a_rewrite() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.call(&["set", "k", "v"]);
    client.set("rdb-key-save-delay", "100000000");
    client.call(&["bgrewriteaof"]);
    assert_eq!(server.info("aof_rewrite_in_progress"), 1);
    assert_eq!(client.call(&["config", "set", "appendonly", "yes"]), ok());
    client.set("rdb-key-save-delay", "0");
    assert_eq!(client.call(&["incr", "n"]), Value::Integer(1));
    let there = Value::Array(vec![Value::Integer(1), Value::Integer(0)]);
    assert_eq!(client.call(&["waitaof", "1", "0", "0"]), there);
}

#[test]
fn a_scheduled_rewrite_stays_scheduled_when_other_settings_change() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.call(&["set", "k", "v"]);
    client.set("rdb-key-save-delay", "100000000");
    client.call(&["bgsave"]);
    client.call(&["bgrewriteaof"]);
    assert_eq!(server.info("aof_rewrite_scheduled"), 1);
    client.set("appendfsync", "no");
    assert_eq!(server.info("aof_rewrite_scheduled"), 1);
    client.set("rdb-key-save-delay", "0");
    server.wait_for_info("aof_rewrites", 1);
}

#[test]
fn a_node_keeps_its_id_when_its_data_directory_changes() {
    let server = Server::start(&["--enable-protected-configs", "yes"]);
    let elsewhere = tempfile::tempdir().unwrap();
    let mut client = server.connect();
    client.call(&["config", "set", "dir", elsewhere.path().to_str().unwrap()]);
    // A promotion starts a new epoch, which the node persists.
    client.call(&["replicaof", "127.0.0.1", &server.port.to_string()]);
    client.call(&["replicaof", "no", "one"]);
    let noted = || std::fs::read_to_string(server.dir.path().join("redoubt.id")).unwrap();
    wait_until(|| noted().contains("\nepoch 1\n"), noted);
    assert!(!elsewhere.path().join("redoubt.id").exists());
}
