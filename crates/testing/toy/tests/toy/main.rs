//! Tests the extension interface through a server process with the toy extension.
#![allow(clippy::unwrap_used, reason = "tests")]

mod fan_out;
mod index;
mod server;

use resp::Value;
use server::{Server, text};

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

#[test]
fn generic_commands_handle_the_type() {
    let mut server = Server::start("");
    server.check(&[
        ("toy.append a re", "2"),
        ("copy a b", "1"),
        ("toy.append a d", "3"),
        ("toy.get a", "red"),
        ("toy.get b", "re"),
        ("type a", "toy-label"),
        ("set s v", "OK"),
        ("toy.get s", WRONG_TYPE),
        ("toy.append s x", WRONG_TYPE),
        ("get a", WRONG_TYPE),
        ("del b", "1"),
        ("scan 0 type toy-label count 100000", "0,a"),
    ]);
    let Value::Bulk(dump) = server.client.call(&["dump", "a"]).unwrap() else { panic!("DUMP") };
    let restored = server.client.call(&[b"restore", &b"c"[..], b"0", &dump]).unwrap();
    assert_eq!((text(&restored).as_str(), server.run("toy.get c").as_str()), ("OK", "red"));
    assert_eq!(server.run("debug digest-value a"), server.run("debug digest-value c"));
    server.run("toy.append c x");
    assert_ne!(server.run("debug digest-value a"), server.run("debug digest-value c"));
    assert_eq!(server.info("opaque_keys"), 0);
}

#[test]
fn a_script_that_is_rolled_back_edits_a_value_once() {
    let mut server = Server::start("");
    server.check(&[("toy.append small x", "1")]);
    server.run(&format!("toy.append large {}", "x".repeat(20_000)));
    let script = "redis.call('toy.append',KEYS[1],'y');redis.call('toy.append',KEYS[2],'y')";
    server.check(&[(&format!("eval {script} 2 small large"), "nil"), ("toy.get small", "xy")]);
}

#[test]
fn the_setting_is_loaded_changed_and_rewritten() {
    let mut server = Server::start("TOY-max-label-size 2\n");
    server.check(&[
        ("toy.append a red", "ERR label exceeds toy-max-label-size"),
        ("config set toy-max-label-size 1kb", "OK"),
        ("toy.append a red", "3"),
        ("config rewrite", "OK"),
    ]);
    assert!(server.run("config set toy-max-label-size 0").starts_with("ERR CONFIG SET failed"));
    let file = std::fs::read_to_string(server.dir.path().join("toy.conf")).unwrap();
    assert_eq!(file.to_lowercase().matches("toy-max-label-size").count(), 1, "{file}");
    server.restart().check(&[("config get toy-*", "toy-max-label-size,1024")]);
}

#[test]
fn acl_rules_name_the_commands_and_their_category() {
    let mut server = Server::start("user reader on >secret ~* +@toy -toy.append\n");
    assert!(server.run("acl cat").ends_with(",scripting,toy"));
    server.check(&[
        ("acl cat toy", "toy.append,toy.get,toy.create,toy.postings,toy.keys"),
        ("auth reader secret", "OK"),
        ("toy.get a", "nil"),
    ]);
    assert!(server.run("toy.append a x").starts_with("NOPERM"));
    assert!(server.run("get a").starts_with("NOPERM"));
}

#[test]
fn clients_see_a_module() {
    let mut server = Server::start("notify-keyspace-events Ed\n");
    server.check(&[
        ("module list", "name,toy,ver,1,path,,args,"),
        ("command list filterby module toy", "toy.append,toy.get,toy.create,toy.postings,toy.keys"),
        ("toy.create a", "OK"),
        ("toy.append a x", "1"),
        ("info toy", "# toy\r\ntoy_indexed_keys:1\r\n"),
    ]);
    assert!(server.run("hello").ends_with("modules,name,toy,ver,1,path,,args,"));
    assert!(server.run("info").contains("module:name=toy,ver=1,"));
    assert!(!server.run("info").contains("toy_indexed_keys"));
    let address = client::Address::tcp("127.0.0.1", server.port);
    let mut listener = client::Client::connect(&address, server::TIMEOUT).unwrap();
    listener.call(&["subscribe", "__keyevent@0__:toy.append"]).unwrap();
    server.run("toy.append a y");
    assert_eq!(text(&listener.receive().unwrap()), "message,__keyevent@0__:toy.append,a");
}

#[test]
fn values_and_the_index_survive_a_restart_from_every_kind_of_file() {
    let large = "x".repeat(500_000);
    for (config, save) in [
        ("", "save"),
        ("rdb-keep-unknown-modules no\n", "save"),
        ("appendonly yes\n", "ping"),
        ("appendonly yes\n", "bgrewriteaof"),
        ("appendonly yes\naof-use-rdb-preamble no\n", "bgrewriteaof"),
    ] {
        let mut server = Server::start(config);
        server.wait_for_info("aof_rewrite_in_progress:0");
        server.check(&[
            ("toy.append in:a red", "3"),
            ("toy.create in:", "OK"),
            ("hset in:b label blue", "1"),
            (&format!("toy.append large {large}"), "500000"),
        ]);
        assert!(!server.run(save).starts_with("ERR"), "{config}");
        server.wait_for_info("aof_rewrite_in_progress:0");
        let mut server = server.restart();
        assert_eq!(server.run("toy.postings"), "0 in:b blue 1,0 in:a red 1", "{config}");
        assert!(server.run("toy.get large") == large, "{config}");
    }
}

#[test]
fn an_aof_in_command_format_has_the_values() {
    let mut server = Server::start("appendonly yes\naof-use-rdb-preamble no\n");
    server.wait_for_info("aof_rewrite_in_progress:0");
    server.check(&[("toy.append a red", "3")]);
    assert!(!server.run("bgrewriteaof").starts_with("ERR"));
    server.wait_for_info("aof_rewrite_in_progress:0");
    server.restart().check(&[("toy.get a", "red")]);
}
