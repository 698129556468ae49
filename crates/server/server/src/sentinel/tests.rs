//! Tests of the driver over real sockets, with one sentinel, its state file and plain RESP clients.

mod commands;

use super::{Config, Exit, Handle, Options, StartError, start};
use base::poll::{TIMEOUT, wait_until};
use conf::TlsClientUser;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use tempfile::TempDir;
use transport::Read;
use transport::tls::authority::{Authority, Lifetime};
use transport::tls::{
    Acceptor, Authorities, ClientTlsOptions, Connector, Pair, ServerTlsOptions, TlsContexts,
};

/// A test fixture: a directory, and a server to monitor that listens but never replies.
struct Fixture {
    dir: TempDir,
    server: TcpListener,
}

impl Fixture {
    fn new() -> Fixture {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        Fixture { dir: tempfile::tempdir().unwrap(), server }
    }

    fn port(&self) -> u16 {
        self.server.local_addr().unwrap().port()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the `monitor` line for the server under the group name `name`.
    fn monitor(&self, name: &str, quorum: u32) -> String {
        format!("monitor {name} 127.0.0.1 {} {quorum}", self.port())
    }

    fn options(&self, lines: &[&str]) -> Options {
        let mut options = Options::embedded(self.dir.path(), 0, config(lines));
        options.bind = vec!["127.0.0.1".to_owned()];
        options
    }

    /// Returns the options for a sentinel that monitors the server as `m`.
    fn watching(&self) -> Options {
        self.options(&[&self.monitor("m", 2)])
    }
}

/// Parses configuration lines that omit the `sentinel` prefix.
pub(crate) fn config(lines: &[&str]) -> Config {
    let words = |line: &&str| {
        let words = std::iter::once("sentinel").chain(line.split(' '));
        words.map(|word| word.as_bytes().to_vec()).collect()
    };
    Config::parse(&lines.iter().map(words).collect::<Vec<_>>()).unwrap()
}

struct TestClient(BufReader<TcpStream>);

impl TestClient {
    fn to(address: SocketAddr) -> TestClient {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        TestClient(BufReader::new(stream))
    }

    fn with(handle: &Handle) -> TestClient {
        TestClient::to(handle.addresses()[0])
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// Sends inline commands at once and reads `lines` lines.
    fn call(&mut self, text: &str, lines: usize) -> Vec<String> {
        self.0.get_mut().write_all(format!("{text}\r\n").as_bytes()).unwrap();
        (0..lines).map(|_| self.line()).collect()
    }
}

#[test]
fn it_replies_in_order_and_stops() {
    let fixture = Fixture::new();
    let handle = start(fixture.watching()).unwrap();
    let mut connection = TestClient::with(&handle);
    let port = fixture.port().to_string();
    assert_eq!(
        connection.call("PING\r\nCLIENT GETNAME\r\nSENTINEL get-master-addr-by-name m\r\nPING", 8),
        ["+PONG", "$-1", "*2", "$9", "127.0.0.1", &format!("${}", port.len()), &port, "+PONG"]
    );
    assert_eq!(connection.call("SENTINEL myid", 2)[0], "$40");
    assert_eq!(connection.call("*1\r\n+x", 1), ["-ERR Protocol error: expected '$', got '+'"]);
    assert_eq!(connection.line(), "", "closed after a protocol error");
    assert!(!handle.is_finished());
    assert_eq!(handle.stop(), Exit::Stopped);
}

#[test]
fn its_state_outlives_it_and_overrides_the_configuration() {
    let fixture = Fixture::new();
    let first = start(fixture.watching()).unwrap();
    let mut connection = TestClient::with(&first);
    let id = connection.call("SENTINEL myid", 2);
    assert_eq!(connection.call("SENTINEL set m quorum 5", 1), ["+OK"]);
    let plea = |id: &str| {
        format!("SENTINEL is-master-down-by-addr 127.0.0.1 {} 7 {}", fixture.port(), id.repeat(40))
    };
    assert_eq!(
        connection.call(&plea("a"), 5)[2..],
        ["$40".to_owned(), "a".repeat(40), ":7".to_owned()]
    );
    // A second vote request in the same epoch returns the first vote, even after a restart.
    assert_eq!(connection.call("SHUTDOWN", 1), [""]);
    assert_eq!(first.wait(), Exit::Shutdown);
    let again =
        start(fixture.options(&[&fixture.monitor("m", 2), &fixture.monitor("other", 1)])).unwrap();
    let mut connection = TestClient::with(&again);
    assert_eq!(connection.call("SENTINEL myid", 2), id);
    assert_eq!(connection.call(&plea("b"), 5)[2..], ["$1", "*", ":7"]);
    let info = connection.call("INFO sentinel", 10);
    assert!(info.iter().any(|line| line.starts_with("master1:name=other")), "{info:?}");
    again.stop();
    let file = std::fs::read_to_string(fixture.file("sentinel-0.conf")).unwrap();
    assert!(file.contains(&format!("sentinel {}\n", fixture.monitor("m", 5))), "{file}");
}

#[test]
fn a_requested_save_writes_the_file_or_returns_an_error() {
    let fixture = Fixture::new();
    let path = fixture.file("sentinel-0.conf");
    let handle = start(fixture.watching()).unwrap();
    let mut connection = TestClient::with(&handle);
    let written = std::fs::read_to_string(&path).unwrap();
    for spoiled in [None, Some("unrelated notes")] {
        match spoiled {
            None => std::fs::remove_file(&path).unwrap(),
            Some(text) => std::fs::write(&path, text).unwrap(),
        }
        assert_eq!(connection.call("SENTINEL flushconfig", 1), ["+OK"]);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), written);
    }
    std::fs::remove_dir_all(fixture.dir.path()).unwrap();
    let refused = ["-ERR Failed to save config file. Check server logs."];
    assert_eq!(connection.call("SENTINEL flushconfig", 1), refused);
    assert_eq!(connection.call("SENTINEL set m quorum 1", 1), refused);
    handle.stop();
}

#[test]
fn the_sentinel_has_its_own_password() {
    let fixture = Fixture::new();
    let mut options = fixture.watching();
    options.users.password = b"secret".to_vec();
    let handle = start(options).unwrap();
    let mut connection = TestClient::with(&handle);
    assert_eq!(
        connection.call("PING\r\nAUTH secret\r\nPING", 3),
        ["-NOAUTH Authentication required.", "+OK", "+PONG"]
    );
    handle.stop();
}

#[test]
fn a_certificate_names_a_user() {
    let fixture = Fixture::new();
    let authority = Authority::new("ca").unwrap();
    std::fs::write(fixture.file("ca.crt"), authority.certificate()).unwrap();
    let pair = |name: &str| {
        let issued = authority.issue(name, &[], Lifetime::Unlimited).unwrap();
        let certificate = fixture.file(&format!("{name}.crt"));
        let key = fixture.file(&format!("{name}.key"));
        std::fs::write(&certificate, issued.certificate).unwrap();
        std::fs::write(&key, issued.key).unwrap();
        Pair { certificate, key, password: Vec::new() }
    };
    let authorities = Authorities { file: Some(fixture.file("ca.crt")), directory: None };
    let rules = ServerTlsOptions {
        pair: pair("server"),
        authorities: authorities.clone(),
        ..Default::default()
    };
    let mut options = fixture.watching();
    options
        .tls
        .replace(Some(TlsContexts { acceptor: Acceptor::new(&rules).unwrap(), connector: None }));
    (options.is_encrypted, options.users_by) = (true, TlsClientUser::Cn);
    let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    options.users.lines.users = vec![words("default off"), words("ops on +acl|whoami")];
    let handle = start(options).unwrap();
    for (name, expected) in
        [("ops", "$3\r\nops\r\n"), ("other", "-NOAUTH Authentication required.\r\n")]
    {
        let authorities = Some(authorities.clone());
        let rules = ClientTlsOptions { pair: Some(pair(name)), authorities, ..Default::default() };
        let stream = TcpStream::connect(handle.addresses()[0]).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let socket =
            Connector::new(&rules).unwrap().connect(OwnedFd::from(stream).into(), None).unwrap();
        socket.write(b"ACL WHOAMI\r\n").unwrap();
        let mut reply = Vec::new();
        while reply.len() < expected.len() && matches!(socket.read(&mut reply), Ok(Read::Some(_))) {
        }
        assert_eq!(String::from_utf8(reply).unwrap(), expected);
    }
    handle.stop();
}

#[test]
fn events_reach_subscribers_of_both_protocols() {
    let fixture = Fixture::new();
    let handle = start(fixture.options(&[])).unwrap();
    let (mut old, mut new) = (TestClient::with(&handle), TestClient::with(&handle));
    assert_eq!(old.call("PSUBSCRIBE +*", 6)[..3], ["*3", "$10", "psubscribe"]);
    assert_eq!(new.call("HELLO 3", 1), ["%6"]);
    while new.line() != "modules" {}
    assert_eq!(new.call("SUBSCRIBE +monitor", 7)[1..3], [">3", "$9"]);
    let mut other = TestClient::with(&handle);
    assert_eq!(other.call(&format!("SENTINEL {}", fixture.monitor("m", 2)), 1), ["+OK"]);
    let text = format!("master m 127.0.0.1 {} quorum 2", fixture.port());
    let length = format!("${}", text.len());
    let heard: Vec<String> = (0..9).map(|_| old.line()).collect();
    assert_eq!(heard, ["*4", "$8", "pmessage", "$2", "+*", "$8", "+monitor", &length, &text]);
    let heard: Vec<String> = (0..7).map(|_| new.line()).collect();
    assert_eq!(heard, [">3", "$7", "message", "$8", "+monitor", &length, &text]);
    handle.stop();
}

#[test]
fn clients_never_take_the_descriptors_of_links() {
    let fixture = Fixture::new();
    let mut options = fixture.watching();
    // Two descriptors are for the links to the primary.
    options.descriptors = 5;
    let handle = start(options).unwrap();
    let mut inside: Vec<TestClient> = (0..3).map(|_| TestClient::with(&handle)).collect();
    assert_eq!(inside[2].call("PING", 1), ["+PONG"]);
    assert_eq!(TestClient::with(&handle).line(), "-ERR max number of clients reached");
    // Another group needs two more, so the two longest-idle clients are disconnected.
    assert_eq!(inside[2].call(&format!("SENTINEL {}", fixture.monitor("other", 1)), 1), ["+OK"]);
    assert_eq!((inside[0].line(), inside[1].line()), (String::new(), String::new()));
    assert_eq!(inside[2].call("PING", 1), ["+PONG"]);
    handle.stop();
}

#[test]
fn idle_clients_are_closed_but_not_subscribers() {
    let fixture = Fixture::new();
    let mut options = fixture.options(&[]);
    (options.timeout_s, options.keepalive_s) = (1, 100);
    let handle = start(options).unwrap();
    let mut listener = TestClient::with(&handle);
    assert_eq!(listener.call("SUBSCRIBE +monitor", 6)[5], ":1");
    let mut idle = TestClient::with(&handle);
    assert_eq!(idle.call("PING", 1), ["+PONG"]);
    // Until the client acknowledges the reply, /proc shows the retransmission timer instead.
    wait_until(|| is_kept_alive(&listener), || "no keepalive timer".to_owned());
    assert_eq!(idle.line(), "");
    assert_eq!(listener.call("PING", 5)[0], "*2");
    handle.stop();
}

/// Returns whether /proc shows a keepalive timer on the other end of a connection.
fn is_kept_alive(connection: &TestClient) -> bool {
    let port = |address: SocketAddr| format!(":{:04X}", address.port());
    let stream = connection.0.get_ref();
    let ends = [port(stream.peer_addr().unwrap()), port(stream.local_addr().unwrap())];
    let table = std::fs::read_to_string("/proc/self/net/tcp").unwrap();
    table.lines().any(|row| {
        let fields: Vec<&str> = row.split_whitespace().collect();
        fields[1].ends_with(&ends[0])
            && fields[2].ends_with(&ends[1])
            && fields[5].starts_with("02")
    })
}

/// The INFO fields of Redis Sentinel 7.0.15, without the statistics, whose names `facts.rs` lists.
const REDIS_INFO: &str = "Server redis_version redis_git_sha1 redis_git_dirty redis_build_id redis_mode os \
    arch_bits monotonic_clock multiplexing_api atomicvar_api gcc_version process_id process_supervised run_id \
    tcp_port server_time_usec uptime_in_seconds uptime_in_days hz configured_hz lru_clock executable \
    config_file io_threads_active Clients connected_clients cluster_connections maxclients \
    client_recent_max_input_buffer client_recent_max_output_buffer blocked_clients tracking_clients \
    clients_in_timeout_table Stats CPU used_cpu_sys used_cpu_user used_cpu_sys_children \
    used_cpu_user_children used_cpu_sys_main_thread used_cpu_user_main_thread Sentinel sentinel_masters \
    sentinel_tilt sentinel_tilt_since_seconds sentinel_running_scripts sentinel_scripts_queue_length \
    sentinel_simulate_failure_flags master0";

#[test]
fn info_has_the_redis_fields_with_current_values() {
    let fixture = Fixture::new();
    let mut options = fixture.watching();
    options.clients_max = 7;
    let handle = start(options).unwrap();
    let mut listener = TestClient::with(&handle);
    let mut connection = TestClient::with(&handle);
    listener.call("SUBSCRIBE a b", 12);
    assert!(connection.call("NONSENSE", 1)[0].starts_with("-ERR unknown command"));
    let mut lines = connection.call("INFO", 1);
    while !lines.last().is_some_and(|line| line.starts_with("master0:")) {
        lines.push(connection.line());
    }
    let names: Vec<&str> =
        lines.iter().map(|line| line.trim_start_matches("# ").split(':').next().unwrap()).collect();
    let mut rest = names.iter();
    for name in REDIS_INFO.split_whitespace() {
        assert!(rest.any(|found| *found == name), "{name} is missing or out of order: {names:?}");
    }
    for expected in [
        "redis_mode:sentinel",
        "connected_clients:2",
        "maxclients:7",
        "total_connections_received:2",
        "total_commands_processed:3",
        "total_error_replies:1",
        "pubsub_channels:2",
        "pubsub_patterns:0",
        "rejected_connections:0",
    ] {
        assert!(lines.iter().any(|line| line == expected), "{expected}: {lines:?}");
    }
    handle.stop();
}

#[test]
fn a_script_receives_its_arguments_unchanged() {
    let fixture = Fixture::new();
    // `TMPDIR` may be mounted with `noexec`, unlike the directory of this executable.
    let directory =
        tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
    let script = directory.path().join("notify.sh");
    // A separate process writes the script, because a file that this process has open for writing cannot be executed.
    let text = "printf '#!/bin/sh\\nprintf \"%%s\\\\n\" \"$@\" >> \"$0.calls\"\\n' > \"$0\"; chmod +x \"$0\"";
    let written = std::process::Command::new("sh").arg("-c").arg(text).arg(&script).status();
    assert!(written.unwrap().success());
    let name = "$(id);`id`|'\"";
    let notify = format!("notification-script {name} {}", script.display());
    let handle = start(fixture.options(&[&fixture.monitor(name, 2), &notify])).unwrap();
    let calls = directory.path().join("notify.sh.calls");
    let expected = format!("+monitor\nmaster {name} 127.0.0.1 {} quorum 2\n", fixture.port());
    let read = || std::fs::read_to_string(&calls).unwrap_or_default();
    wait_until(|| read().starts_with(&expected), read);
    handle.stop();
}

/// The error messages are those of Redis.
#[test]
fn no_script_is_set_that_cannot_be_run() {
    let fixture = Fixture::new();
    let lines = [&fixture.monitor("g", 2), "deny-scripts-reconfig no"];
    let handle = start(fixture.options(&lines)).unwrap();
    let mut connection = TestClient::with(&handle);
    let plain = fixture.file("plain");
    std::fs::write(&plain, "").unwrap();
    for (option, purpose) in [
        ("notification-script", "Notification"),
        ("client-reconfig-script", "Client reconfiguration"),
    ] {
        let mut set = |path: &str| connection.call(&format!("SENTINEL SET g {option} {path}"), 1);
        let refusal = [format!("-ERR {purpose} script seems non existing or non executable")];
        assert_eq!(set(&fixture.file("missing").display().to_string()), refusal);
        assert_eq!(set(&plain.display().to_string()), refusal);
        assert_eq!(set("/bin/true"), ["+OK"]);
        assert_eq!(set("\"\""), ["+OK"]);
    }
    handle.stop();
}

#[test]
fn it_listens_on_every_address_of_a_name() {
    let fixture = Fixture::new();
    for (bind, expected) in [
        (&["localhost"][..], "127.0.0.1"),
        // An address in TEST-NET-1, which no host has.
        (&["-192.0.2.1", "127.0.0.2"], "127.0.0.2"),
    ] {
        let bind = bind.iter().map(|&word| word.to_owned()).collect();
        let handle = start(Options { bind, ..fixture.watching() }).unwrap();
        let at = |address: &&SocketAddr| address.ip().to_string() == expected;
        let address = *handle.addresses().iter().find(at).expect(expected);
        assert_eq!(TestClient::to(address).call("PING", 1), ["+PONG"]);
        handle.stop();
    }
}

#[test]
fn it_connects_to_instances_and_sends_the_handshake() {
    let fixture = Fixture::new();
    let handle = start(fixture.options(&[&fixture.monitor("m", 1), "auth-pass m pw"])).unwrap();
    let mut seen = Vec::new();
    for _ in 0..2 {
        let (stream, _) = fixture.server.accept().unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut connection = TestClient(BufReader::new(stream));
        let words: Vec<String> = (0..15).map(|_| connection.line()).collect();
        assert_eq!(words[..5], ["*2", "$4", "AUTH", "$2", "pw"]);
        assert_eq!(words[5..10], ["*3", "$6", "CLIENT", "$7", "SETNAME"]);
        seen.push(words[14].clone());
    }
    seen.sort();
    assert_eq!(seen, ["PING", "SUBSCRIBE"]);
    handle.stop();
}

#[test]
fn errors_are_reported_before_startup() {
    let fixture = Fixture::new();
    let mut options = fixture.watching();
    options.port = fixture.port();
    assert!(matches!(start(options), Err(StartError::Listen { .. })));
    let mut options = fixture.watching();
    options.state = fixture.file("missing/sentinel.conf");
    assert!(matches!(start(options), Err(StartError::File { .. })));
    std::fs::write(fixture.file("sentinel-0.conf"), "# x\nsentinel myid 12\n").unwrap();
    let refused = start(fixture.watching());
    assert!(matches!(refused, Err(StartError::State { line_number: 2, .. })));
}
