//! Protection of credentials and of the embedded sentinel.

use crate::support::server::{Client, Process, Server, ask, wait_until};
use resp::value::Value;
use std::fs;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::{Command, Stdio};
use std::time::Duration;

const NOAUTH: &str = "NOAUTH Authentication required.";

/// Starts a server whose embedded sentinel monitors it as `g`, and returns the sentinel's port as well.
fn embedded(settings: &str) -> (Server, u16) {
    let dir = tempfile::tempdir().unwrap();
    let [port, sentinel] = [(); 2].map(|()| ports::free(1).unwrap());
    let group = format!("sentinel-port {sentinel}\nsentinel monitor g 127.0.0.1 {port} 2");
    fs::write(dir.path().join("group.conf"), format!("{group}\n{settings}\n")).unwrap();
    let server = Server::start_in(dir, &["--port", &port.to_string(), "--include", "group.conf"]);
    (server.unwrap_or_else(|(_, output)| panic!("{output}")), sentinel)
}

fn stream(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(Duration::from_mins(1))).unwrap();
    stream.set_write_timeout(Some(Duration::from_mins(1))).unwrap();
    stream
}

fn connect(port: u16) -> Client<TcpStream> {
    Client::new(stream(port))
}

#[test]
fn an_embedded_sentinel_requires_the_servers_password_for_changes() {
    let admin = "user admin on >pw ~* &* +@all";
    for (settings, login) in [
        ("requirepass pw".to_owned(), "auth pw"),
        ("user default on >pw ~* &* +@all".to_owned(), "auth default pw"),
        (format!("user default off\n{admin}"), "auth admin pw"),
        (format!("user default on nopass +ping\n{admin}"), "auth admin pw"),
    ] {
        let (server, port) = embedded(&settings);
        let state = || fs::read(server.dir.path().join(format!("sentinel-{port}.conf"))).unwrap();
        let before = state();
        let mut client = connect(port);
        let id = "a".repeat(40);
        // rueidis does not start without this.
        assert_eq!(ask(&mut client, "client tracking on optin"), "OK");
        assert!(ask(&mut client, "client pause 1").starts_with("NOAUTH"));
        // redis-py 8 sends the first of these when it connects.
        for optional in ["maint_notifications on", "capa redirect"] {
            let reply = ask(&mut client, &format!("client {optional}"));
            assert!(reply.contains("unknown subcommand"), "{reply}");
        }
        let hello =
            format!("publish __sentinel__:hello 127.0.0.1,{port},{id},9,g,127.0.0.1,{port},9");
        let changes = "sentinel remove g;SENTINEL Reset *;sentinel set g quorum 1;sentinel failover g;\
                       sentinel config set announce-port 1;sentinel config get *;sentinel debug ping-period 1;\
                       sentinel simulate-failure help;sentinel flushconfig;sentinel info-cache g;shutdown;\
                       client kill type normal;acl setuser x on;acl log";
        for request in changes.split(';').chain([hello.as_str()]) {
            assert_eq!(ask(&mut client, request), NOAUTH, "{settings}: {request}");
        }
        let vote = format!("sentinel is-master-down-by-addr 127.0.0.1 {} 9 {id}", server.port);
        assert!(ask(&mut client, &vote).ends_with("Integer(0)])"), "{settings}");
        let discovery = "ping;hello 2;role;info;client setname c;sentinel masters;sentinel replicas g;\
                         sentinel sentinels g;SENTINEL GET-MASTER-ADDR-BY-NAME g;subscribe +switch-master;reset";
        for request in discovery.split(';') {
            let reply = client.call(&request.split(' ').collect::<Vec<_>>());
            assert_eq!(reply.as_error(), None, "{settings}: {request}");
        }
        assert_eq!(state(), before, "{settings}");
        assert!(ask(&mut client, "auth admin wrong").starts_with("WRONGPASS"));
        assert_eq!(ask(&mut client, login), "OK", "{settings}");
        assert!(ask(&mut client, &vote).ends_with("Integer(9)])"), "{settings}");
        assert_eq!(ask(&mut client, "sentinel set g quorum 3"), "OK", "{settings}");
        assert_eq!(ask(&mut client, "reset"), "RESET");
        assert_eq!(ask(&mut client, "sentinel remove g"), NOAUTH, "{settings}");
    }
}

#[test]
fn an_embedded_sentinel_follows_changes_of_the_servers_users() {
    let (server, port) = embedded("user app on >pw ~* +@all -@dangerous");
    let mut admin = server.connect();
    let change = "sentinel set g quorum 3";
    assert_eq!(ask(&mut connect(port), change), "OK");
    admin.set("requirepass", "first");
    assert_eq!(ask(&mut connect(port), change), NOAUTH);
    admin.set("requirepass", "second");
    assert!(ask(&mut connect(port), "auth first").starts_with("WRONGPASS"));
    let mut app = connect(port);
    assert_eq!(ask(&mut app, "auth app pw"), "OK");
    assert_eq!(ask(&mut app, "acl whoami"), "app");
    for request in [change, "shutdown", "publish __sentinel__:hello x"] {
        assert!(ask(&mut app, request).starts_with("NOPERM"), "{request}");
    }
    assert_eq!(ask(&mut admin, "acl setuser app +slaveof"), "OK");
    assert_eq!(ask(&mut app, change), "OK");
    assert_eq!(admin.call(&["acl", "deluser", "app"]), Value::Integer(1));
    assert_eq!(ask(&mut app, change), NOAUTH);
    assert_eq!(ask(&mut app, "auth second"), "OK");
    for (count, expected) in [("10", 4), ("1", 1), ("0", 0)] {
        assert_eq!(app.call(&["acl", "log", count]).as_array().unwrap().len(), expected);
    }
    assert_eq!(ask(&mut app, "acl log x"), "ERR value is not an integer or out of range");
}

#[test]
fn an_unauthenticated_sentinel_client_cannot_hold_much_memory() {
    for (settings, request) in [
        ("sentinel-requirepass pw", "HELLO\r\n"),
        ("requirepass pw", "HELLO\r\n"),
        ("requirepass pw", "COMMAND DOCS\r\n"),
    ] {
        let (_server, port) = embedded(settings);
        let mut observer = connect(port);
        let mut flooder = stream(port);
        assert_eq!(ask(&mut observer, "auth pw"), "OK");
        let mut clients = || ask(&mut observer, "client list").lines().count();
        wait_until(|| clients() == 2, || "the client was not accepted".to_owned());
        // The replies exceed the socket buffers, but not the limit for authenticated clients.
        let mut sample = connect(port);
        sample.send(format!("{request}QUIT\r\n").as_bytes());
        let count = (24 << 20) / sample.rest().len();
        // The sentinel may close the connection before it has received everything.
        let _ = flooder.write_all(request.repeat(count).as_bytes());
        wait_until(|| clients() == 1, || format!("{settings}: {request} is still connected"));
    }
    let (_server, port) = embedded("requirepass pw");
    let mut client = connect(port);
    assert!(client.call(&["subscribe", &"a".repeat(40_000)]).as_error().is_none());
    assert!(client.call(&["psubscribe", &"b".repeat(40_000)]).as_error().is_some());
}

#[test]
fn saved_files_retain_their_mode_and_symbolic_link() {
    for mode in [0o600, 0o640, 0o400] {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("users.acl");
        let file = dir.path().join("target.acl");
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
        symlink(&file, &link).unwrap();
        let sentinel = ports::free(1).unwrap().to_string();
        let server =
            Server::start_in(dir, &["--aclfile", "users.acl", "--sentinel-port", &sentinel]);
        let server = server.unwrap_or_else(|(_, output)| panic!("{output}"));
        assert_eq!(ask(&mut server.connect(), "acl save"), "OK");
        assert!(
            link.is_symlink() && fs::read_to_string(&file).unwrap().starts_with("user default")
        );
        let state = server.dir.path().join(format!("sentinel-{sentinel}.conf"));
        let modes =
            [file, state].map(|path| fs::metadata(path).unwrap().permissions().mode() & 0o777);
        assert_eq!(modes, [mode, 0o600]);
    }
}

#[test]
fn a_selector_whose_pattern_ends_with_a_parenthesis_is_saved_and_loaded() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("users.acl"), "").unwrap();
    let server = Server::start_in(dir, &["--aclfile", "users.acl"]).ok().unwrap();
    let mut client = server.connect();
    let rules = ["acl", "setuser", "u", "(+get ~cache:(eu))", "(+set ~a) &b))", "(+del ~c)", "~d)"];
    assert_eq!(client.call(&rules).as_error(), None);
    let before = client.call(&["acl", "getuser", "u"]);
    assert_eq!(
        (ask(&mut client, "acl save"), ask(&mut client, "acl load")),
        ("OK".into(), "OK".into())
    );
    assert_eq!(client.call(&["acl", "getuser", "u"]), before);
}

#[test]
fn tools_mask_passwords_in_their_command_line() {
    // The tools wait for a reply that never comes.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let dir = tempfile::tempdir().unwrap();
    for line in [
        format!("cli -p {port} -a s3cret ping"),
        format!("cli -u redis://app:s3cret@127.0.0.1:{port} ping"),
        format!("backup run store 127.0.0.1:{port} --password s3cret"),
        format!(
            "exporter --web.listen-address=127.0.0.1:0 --redis.addr=127.0.0.1:{port} --redis.password=s3cret"
        ),
    ] {
        let mut command = Command::new(Server::program());
        command
            .args(line.split(' '))
            .current_dir(dir.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let process = Process(command.spawn().unwrap());
        let shown = || fs::read_to_string(format!("/proc/{}/cmdline", process.0.id())).unwrap();
        wait_until(|| shown().contains("******"), || format!("{line}: {}", shown()));
        assert!(!shown().contains("s3cret") && shown().contains(&port.to_string()), "{}", shown());
    }
}
