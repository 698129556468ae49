//! ACL users from configuration and ACL files, across restarts and between servers.

use crate::support::server::{Client, Server, wait_until};
use resp::value::Value;
use std::fs;
use std::net::TcpStream;

/// The guide's users, as `redis.conf` directives.
const GUIDE: &str = "user default off # Disable the default user
user admin on >strong_admin_pass ~* +@all
user appuser on >app_pass ~app:* ~session:* ~cache:* +@read +@write +@connection -@admin -@dangerous
user readonly on >readonly_pass ~* +@read +@connection -@write -@admin
user replicator on >repl_pass +psync +replconf +ping
";

fn ok() -> Value {
    Value::Simple("OK".into())
}

/// Starts a server in a directory with `files`, and includes the first of them.
fn start(files: &[(&str, &str)], options: &[&str]) -> Result<Server, String> {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(dir.path().join(name), text).unwrap();
    }
    let options = [&["--include", files[0].0], options].concat();
    Server::start_in(dir, &options).map_err(|(_, output_text)| output_text)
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
fn user_directives_and_an_acl_file_can_be_combined() {
    let file =
        "\u{feff}user appuser on >other_pass ~app:* +@read\r\nuser extra on nopass +ping\r\n";
    let conf = format!("{GUIDE}aclfile users.acl\n");
    let files = [("users.conf", conf.as_str()), ("users.acl", file)];
    let server = start(&files, &["--logfile", "log"]).unwrap();
    let log = fs::read_to_string(server.dir.path().join("log")).unwrap();
    assert_eq!(log.matches("in the ACL file 'users.acl': if both").count(), 1, "{log}");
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
    // An invalid line is reported and leaves the users unchanged.
    fs::write(server.dir.path().join("users.acl"), "user admin on\nuser extra on +nosuch\n")
        .unwrap();
    let response = error(&admin.call(&["acl", "load"]));
    assert!(
        response.starts_with("ERR users.acl:2: Error in applying operation '+nosuch'"),
        "{response}"
    );
    assert_eq!(admin.call(&["acl", "whoami"]), Value::Bulk("admin".into()));
    fs::write(server.dir.path().join("users.acl"), saved).unwrap();
    drop(log_in(&server, "readonly", "readonly_pass"));
    let dir = server.kill();
    let server = Server::start_in(dir, &["--include", "users.conf"]);
    let server = server.unwrap_or_else(|(_, output_text)| panic!("{output_text}"));
    drop(log_in(&server, "appuser", "other_pass"));
    assert!(error(&server.connect().call(&["auth", "extra", "x"])).starts_with("WRONGPASS "));
}

#[test]
fn invalid_users_fail_startup_and_are_reported() {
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
        let Err(output_text) = start(&[("users.conf", conf), ("users.acl", file)], &[]) else {
            panic!("{conf} starts")
        };
        assert!(output_text.contains(expected), "{conf}: {output_text}");
    }
}

#[test]
fn replicas_authenticate_as_a_dedicated_user() {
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
    wait_until(
        || reader.call(&["get", "k"]) == Value::Bulk("v".into()),
        || "the write is not replicated".to_owned(),
    );
    // Deleting a user closes its connections, including those of replicas.
    let mut listener = log_in(&primary, "readonly", "readonly_pass");
    assert_eq!(admin.call(&["acl", "deluser", "readonly", "replicator"]), Value::Integer(2));
    assert_eq!(listener.try_reply().unwrap(), None);
    wait_for_no_replicas(&mut admin);
}

#[test]
fn a_denial_in_a_restarted_script_is_counted_once() {
    let server = start(&[("users.conf", "user app on nopass ~a +eval +get +keys")], &[]).unwrap();
    // KEYS needs exclusive access, which ends the speculative execution on the event loop.
    let script = "redis.pcall('get', 'b') return redis.call('keys', '*')";
    assert_eq!(log_in(&server, "app", "").call(&["eval", script, "0"]), Value::Array(vec![]));
    let Value::Bulk(stats) = server.connect().call(&["info", "stats"]) else { panic!("INFO") };
    let stats = String::from_utf8(stats).unwrap();
    assert!(stats.contains("acl_access_denied_key:1\r\n"), "{stats}");
}

fn wait_for_no_replicas(admin: &mut Client<TcpStream>) {
    let has_none = || {
        let Value::Bulk(text) = admin.call(&["info", "replication"]) else { panic!("INFO") };
        String::from_utf8(text).unwrap().contains("connected_slaves:0")
    };
    wait_until(has_none, || "the replica is still connected".to_owned());
}
