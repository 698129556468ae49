//! Users of configurations and files, through restarts and between servers.

use crate::server::{Client, Server, wait_until};
use resp::value::Value;
use std::fs;
use std::net::TcpStream;

/// The users of the guide, in redis.conf.
const GUIDE: &str = "user default off # Disable the default user
user admin on >strong_admin_pass ~* +@all
user appuser on >app_pass ~app:* ~session:* ~cache:* +@read +@write +@connection -@admin -@dangerous
user readonly on >readonly_pass ~* +@read +@connection -@write -@admin
user replicator on >repl_pass +psync +replconf +ping
";

fn ok() -> Value {
    Value::Simple("OK".into())
}

/// A server whose folder has these files, the first of which it includes.
fn start(files: &[(&str, &str)], options: &[&str]) -> Result<Server, String> {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(dir.path().join(name), text).unwrap();
    }
    let options = [&["--include", files[0].0], options].concat();
    Server::start_in(dir, &options).map_err(|(_, said)| said)
}

fn log_in(server: &Server, user: &str, password: &str) -> Client<TcpStream> {
    let mut client = server.connect();
    assert_eq!(client.call(&["auth", user, password]), ok());
    client
}

fn error(reply: &Value) -> String {
    let Value::Error(text) = reply else { panic!("{reply:?}") };
    String::from_utf8_lossy(text).into_owned()
}

#[test]
fn the_guides_lines_and_file_go_together() {
    let file =
        "\u{feff}user appuser on >other_pass ~app:* +@read\r\nuser extra on nopass +ping\r\n";
    let conf = format!("{GUIDE}aclfile users.acl\n");
    let files = [("users.conf", conf.as_str()), ("users.acl", file)];
    let server = start(&files, &["--logfile", "log"]).unwrap();
    let log = fs::read_to_string(server.dir.path().join("log")).unwrap();
    assert_eq!(log.matches("in the ACL file 'users.acl': where both").count(), 1, "{log}");
    let mut stranger = server.connect();
    assert_eq!(error(&stranger.call(&["get", "app:1"])), "NOAUTH Authentication required.");
    assert!(error(&stranger.call(&["auth", "appuser", "app_pass"])).starts_with("WRONGPASS "));
    let mut app = log_in(&server, "appuser", "other_pass");
    assert_eq!(app.call(&["get", "app:1"]), Value::Null);
    assert!(error(&app.call(&["set", "app:1", "x"])).starts_with("NOPERM "));
    let mut admin = log_in(&server, "admin", "strong_admin_pass");
    assert_eq!(admin.call(&["acl", "setuser", "extra", "off"]), ok());
    assert_eq!(admin.call(&["acl", "save"]), ok());
    let saved = fs::read_to_string(server.dir.path().join("users.acl")).unwrap();
    let names: Vec<&str> = saved.lines().map(|line| line.split(' ').nth(1).unwrap()).collect();
    assert_eq!(names, ["admin", "appuser", "default", "extra", "readonly", "replicator"]);
    // A wrong line changes nothing, and is named.
    fs::write(server.dir.path().join("users.acl"), "user admin on\nuser extra on +nosuch\n")
        .unwrap();
    let told = error(&admin.call(&["acl", "load"]));
    assert!(told.starts_with("ERR users.acl:2: Error in applying operation '+nosuch'"), "{told}");
    assert_eq!(admin.call(&["acl", "whoami"]), Value::Bulk("admin".into()));
    fs::write(server.dir.path().join("users.acl"), saved).unwrap();
    drop(log_in(&server, "readonly", "readonly_pass"));
    let dir = server.kill();
    let server = Server::start_in(dir, &["--include", "users.conf"]);
    let server = server.unwrap_or_else(|(_, said)| panic!("{said}"));
    drop(log_in(&server, "appuser", "other_pass"));
    assert!(error(&server.connect().call(&["auth", "extra", "x"])).starts_with("WRONGPASS "));
}

#[test]
fn a_start_with_wrong_users_ends_and_names_them() {
    for (conf, file, expected) in [
        (
            "user a on +nosuch",
            "",
            ">>> 'user a ...'\nError in user declaration '+nosuch': Unknown command",
        ),
        ("user a on\nuser a off", "", "Duplicate user found. A user can only be defined once"),
        ("user a on (+get", "", "Unmatched parenthesis in acl selector starting at '(+get'."),
        ("aclfile users.acl", "user a\nb", "users.acl:2 should start with user keyword"),
        (
            "aclfile users.acl",
            "# a\nuser a alldb",
            "users.acl:2: Error in applying operation 'alldb'",
        ),
        ("user a on db=one", "", "Error in user declaration 'db=one': Syntax error"),
        ("aclfile absent.acl", "", "opening file 'absent.acl': No such file or directory"),
    ] {
        let Err(said) = start(&[("users.conf", conf), ("users.acl", file)], &[]) else {
            panic!("{conf} starts")
        };
        assert!(said.contains(expected), "{conf}: {said}");
    }
}

#[test]
fn replicas_follow_with_a_user_of_their_own() {
    let primary = start(&[("users.conf", GUIDE)], &[]).unwrap();
    let mut admin = log_in(&primary, "admin", "strong_admin_pass");
    assert_eq!(admin.call(&["set", "k", "v"]), ok());
    let port = primary.port.to_string();
    let replica = Server::start(&[
        "--replicaof",
        &format!("127.0.0.1 {port}"),
        "--masteruser",
        "replicator",
        "--masterauth",
        "repl_pass",
    ]);
    let mut reader = replica.connect();
    wait_until(|| reader.call(&["get", "k"]) == Value::Bulk("v".into()), || "no copy".to_owned());
    // The connections of a deleted user end, those of replicas as well.
    let mut listener = log_in(&primary, "readonly", "readonly_pass");
    assert_eq!(admin.call(&["acl", "deluser", "readonly", "replicator"]), Value::Integer(2));
    assert_eq!(listener.try_reply().unwrap(), None);
    primary_loses(&mut admin);
}

#[test]
fn a_script_that_begins_anew_is_refused_once() {
    let server = start(&[("users.conf", "user app on nopass ~a +eval +get +keys")], &[]).unwrap();
    // KEYS wants everything, which ends the trial on the client's loop.
    let script = "redis.pcall('get', 'b') return redis.call('keys', '*')";
    assert_eq!(log_in(&server, "app", "").call(&["eval", script, "0"]), Value::Array(vec![]));
    let Value::Bulk(stats) = server.connect().call(&["info", "stats"]) else { panic!("INFO") };
    let stats = String::from_utf8(stats).unwrap();
    assert!(stats.contains("acl_access_denied_key:1\r\n"), "{stats}");
}

fn primary_loses(admin: &mut Client<TcpStream>) {
    let has_none = || {
        let Value::Bulk(text) = admin.call(&["info", "replication"]) else { panic!("INFO") };
        String::from_utf8(text).unwrap().contains("connected_slaves:0")
    };
    wait_until(has_none, || "the replica stays".to_owned());
}
