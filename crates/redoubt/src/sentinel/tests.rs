//! The driver over real sockets: one sentinel, its file, and clients that speak plain RESP.

use super::{Config, Exit, Handle, Options, StartError, start};
use conf::TlsClientUser;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;
use transport::Read;
use transport::tls::authority::{Authority, Term};
use transport::tls::{Acceptor, Authorities, ClientRules, Connector, Pair, ServerRules, Sides};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// What a sentinel needs: a folder, and a server to watch. That one is there, and never says anything.
struct Place {
    dir: TempDir,
    server: TcpListener,
}

impl Place {
    fn new() -> Place {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        Place { dir: tempfile::tempdir().unwrap(), server }
    }

    fn port(&self) -> u16 {
        self.server.local_addr().unwrap().port()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The line for the group `name` of that server.
    fn monitor(&self, name: &str, quorum: u32) -> String {
        format!("monitor {name} 127.0.0.1 {} {quorum}", self.port())
    }

    fn options(&self, lines: &[&str]) -> Options {
        let mut options = Options::embedded(self.dir.path(), 0, config(lines));
        options.bind = vec!["127.0.0.1".to_owned()];
        options
    }

    /// The options for a sentinel that watches the server as `m`.
    fn watching(&self) -> Options {
        self.options(&[&self.monitor("m", 2)])
    }
}

/// What these lines say; each lacks the word `sentinel`.
pub(crate) fn config(lines: &[&str]) -> Config {
    let words = |line: &&str| {
        let words = std::iter::once("sentinel").chain(line.split(' '));
        words.map(|word| word.as_bytes().to_vec()).collect()
    };
    Config::parse(&lines.iter().map(words).collect::<Vec<_>>()).unwrap()
}

struct Talk(BufReader<TcpStream>);

impl Talk {
    fn to(address: SocketAddr) -> Talk {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(ANSWER_WITHIN)).unwrap();
        Talk(BufReader::new(stream))
    }

    fn with(handle: &Handle) -> Talk {
        Talk::to(handle.addresses()[0])
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// Sends inline commands at once and reads `lines` lines.
    fn say(&mut self, text: &str, lines: usize) -> Vec<String> {
        self.0.get_mut().write_all(format!("{text}\r\n").as_bytes()).unwrap();
        (0..lines).map(|_| self.line()).collect()
    }
}

#[test]
fn it_answers_in_order_and_stops() {
    let place = Place::new();
    let handle = start(place.watching()).unwrap();
    let mut talk = Talk::with(&handle);
    let port = place.port().to_string();
    assert_eq!(
        talk.say("PING\r\nCLIENT GETNAME\r\nSENTINEL get-master-addr-by-name m\r\nPING", 8),
        ["+PONG", "$-1", "*2", "$9", "127.0.0.1", &format!("${}", port.len()), &port, "+PONG"]
    );
    assert_eq!(talk.say("SENTINEL myid", 2)[0], "$40");
    assert_eq!(talk.say("*1\r\n+x", 1), ["-ERR Protocol error: expected '$', got '+'"]);
    assert_eq!(talk.line(), "", "closed after a protocol error");
    assert!(!handle.is_finished());
    assert_eq!(handle.stop(), Exit::Stopped);
}

#[test]
fn its_state_outlives_it_and_overrides_the_configuration() {
    let place = Place::new();
    let first = start(place.watching()).unwrap();
    let mut talk = Talk::with(&first);
    let id = talk.say("SENTINEL myid", 2);
    assert_eq!(talk.say("SENTINEL set m quorum 5", 1), ["+OK"]);
    let plea = |id: &str| {
        format!("SENTINEL is-master-down-by-addr 127.0.0.1 {} 7 {}", place.port(), id.repeat(40))
    };
    assert_eq!(talk.say(&plea("a"), 5)[2..], ["$40".to_owned(), "a".repeat(40), ":7".to_owned()]);
    // A second plea in the epoch gets the first vote, also from the next process.
    assert_eq!(talk.say("SHUTDOWN", 1), [""]);
    assert_eq!(first.wait(), Exit::Shutdown);
    let again =
        start(place.options(&[&place.monitor("m", 2), &place.monitor("other", 1)])).unwrap();
    let mut talk = Talk::with(&again);
    assert_eq!(talk.say("SENTINEL myid", 2), id);
    assert_eq!(talk.say(&plea("b"), 5)[2..], ["$1", "*", ":7"]);
    let info = talk.say("INFO sentinel", 10);
    assert!(info.iter().any(|line| line.starts_with("master1:name=other")), "{info:?}");
    again.stop();
    let file = std::fs::read_to_string(place.file("sentinel-0.conf")).unwrap();
    assert!(file.contains(&format!("sentinel {}\n", place.monitor("m", 5))), "{file}");
}

#[test]
fn whoever_asks_for_the_file_gets_it_or_an_error() {
    let place = Place::new();
    let path = place.file("sentinel-0.conf");
    let handle = start(place.watching()).unwrap();
    let mut talk = Talk::with(&handle);
    let written = std::fs::read_to_string(&path).unwrap();
    for spoiled in [None, Some("somebody's notes")] {
        match spoiled {
            None => std::fs::remove_file(&path).unwrap(),
            Some(text) => std::fs::write(&path, text).unwrap(),
        }
        assert_eq!(talk.say("SENTINEL flushconfig", 1), ["+OK"]);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), written);
    }
    std::fs::remove_dir_all(place.dir.path()).unwrap();
    let refused = ["-ERR Failed to save config file. Check server logs."];
    assert_eq!(talk.say("SENTINEL flushconfig", 1), refused);
    assert_eq!(talk.say("SENTINEL set m quorum 1", 1), refused);
    handle.stop();
}

#[test]
fn a_password_is_its_own() {
    let place = Place::new();
    let mut options = place.watching();
    options.users.password = b"secret".to_vec();
    let handle = start(options).unwrap();
    let mut talk = Talk::with(&handle);
    assert_eq!(
        talk.say("PING\r\nAUTH secret\r\nPING", 3),
        ["-NOAUTH Authentication required.", "+OK", "+PONG"]
    );
    handle.stop();
}

#[test]
fn a_certificate_names_a_user() {
    let place = Place::new();
    let authority = Authority::new("ca").unwrap();
    std::fs::write(place.file("ca.crt"), authority.certificate()).unwrap();
    let pair = |name: &str| {
        let issued = authority.issue(name, &[], Term::Open).unwrap();
        let (certificate, key) =
            (place.file(&format!("{name}.crt")), place.file(&format!("{name}.key")));
        std::fs::write(&certificate, issued.certificate).unwrap();
        std::fs::write(&key, issued.key).unwrap();
        Pair { certificate, key, password: Vec::new() }
    };
    let authorities = Authorities { file: Some(place.file("ca.crt")), directory: None };
    let rules = ServerRules {
        pair: pair("server"),
        authorities: authorities.clone(),
        ..Default::default()
    };
    let mut options = place.watching();
    options.tls.replace(Some(Sides { acceptor: Acceptor::new(&rules).unwrap(), connector: None }));
    (options.is_encrypted, options.users_by) = (true, TlsClientUser::Cn);
    let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    options.users.lines = vec![words("default off"), words("ops on +acl|whoami")];
    let handle = start(options).unwrap();
    for (name, expected) in
        [("ops", "$3\r\nops\r\n"), ("other", "-NOAUTH Authentication required.\r\n")]
    {
        let authorities = Some(authorities.clone());
        let rules = ClientRules { pair: Some(pair(name)), authorities, ..Default::default() };
        let stream = TcpStream::connect(handle.addresses()[0]).unwrap();
        stream.set_read_timeout(Some(ANSWER_WITHIN)).unwrap();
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
    let place = Place::new();
    let handle = start(place.options(&[])).unwrap();
    let (mut old, mut new) = (Talk::with(&handle), Talk::with(&handle));
    assert_eq!(old.say("PSUBSCRIBE +*", 6)[..3], ["*3", "$10", "psubscribe"]);
    assert_eq!(new.say("HELLO 3", 1), ["%6"]);
    while new.line() != "modules" {}
    assert_eq!(new.say("SUBSCRIBE +monitor", 7)[1..3], [">3", "$9"]);
    let mut other = Talk::with(&handle);
    assert_eq!(other.say(&format!("SENTINEL {}", place.monitor("m", 2)), 1), ["+OK"]);
    let text = format!("master m 127.0.0.1 {} quorum 2", place.port());
    let length = format!("${}", text.len());
    let heard: Vec<String> = (0..9).map(|_| old.line()).collect();
    assert_eq!(heard, ["*4", "$8", "pmessage", "$2", "+*", "$8", "+monitor", &length, &text]);
    let heard: Vec<String> = (0..7).map(|_| new.line()).collect();
    assert_eq!(heard, [">3", "$7", "message", "$8", "+monitor", &length, &text]);
    handle.stop();
}

#[test]
fn clients_never_take_the_descriptors_of_links() {
    let place = Place::new();
    let mut options = place.watching();
    // Two of them for the links to the primary.
    options.descriptors = 5;
    let handle = start(options).unwrap();
    let mut inside: Vec<Talk> = (0..3).map(|_| Talk::with(&handle)).collect();
    assert_eq!(inside[2].say("PING", 1), ["+PONG"]);
    assert_eq!(Talk::with(&handle).line(), "-ERR max number of clients reached");
    // Another group needs two more: the two clients that were idle longest make room.
    assert_eq!(inside[2].say(&format!("SENTINEL {}", place.monitor("other", 1)), 1), ["+OK"]);
    assert_eq!((inside[0].line(), inside[1].line()), (String::new(), String::new()));
    assert_eq!(inside[2].say("PING", 1), ["+PONG"]);
    handle.stop();
}

#[test]
fn idle_clients_are_closed_but_not_subscribers() {
    let place = Place::new();
    let mut options = place.options(&[]);
    (options.timeout_s, options.keepalive_s) = (1, 100);
    let handle = start(options).unwrap();
    let (mut listener, mut idle) = (Talk::with(&handle), Talk::with(&handle));
    assert_eq!(listener.say("SUBSCRIBE +monitor", 6)[5], ":1");
    assert_eq!(idle.say("PING", 1), ["+PONG"]);
    assert!(is_kept_alive(&idle));
    assert_eq!(idle.line(), "");
    assert_eq!(listener.say("PING", 5)[0], "*2");
    handle.stop();
}

/// True if the other end of a connection has a keepalive timer, as /proc shows it.
fn is_kept_alive(talk: &Talk) -> bool {
    let port = |address: SocketAddr| format!(":{:04X}", address.port());
    let stream = talk.0.get_ref();
    let ends = [port(stream.peer_addr().unwrap()), port(stream.local_addr().unwrap())];
    let table = std::fs::read_to_string("/proc/self/net/tcp").unwrap();
    table.lines().any(|row| {
        let fields: Vec<&str> = row.split_whitespace().collect();
        fields[1].ends_with(&ends[0])
            && fields[2].ends_with(&ends[1])
            && fields[5].starts_with("02")
    })
}

/// What a sentinel of stock 7.0.15 answers, without the statistics, whose names `facts.rs` lists.
const STOCK_INFO: &str = "Server redis_version redis_git_sha1 redis_git_dirty redis_build_id redis_mode os \
    arch_bits monotonic_clock multiplexing_api atomicvar_api gcc_version process_id process_supervised run_id \
    tcp_port server_time_usec uptime_in_seconds uptime_in_days hz configured_hz lru_clock executable \
    config_file io_threads_active Clients connected_clients cluster_connections maxclients \
    client_recent_max_input_buffer client_recent_max_output_buffer blocked_clients tracking_clients \
    clients_in_timeout_table Stats CPU used_cpu_sys used_cpu_user used_cpu_sys_children \
    used_cpu_user_children used_cpu_sys_main_thread used_cpu_user_main_thread Sentinel sentinel_masters \
    sentinel_tilt sentinel_tilt_since_seconds sentinel_running_scripts sentinel_scripts_queue_length \
    sentinel_simulate_failure_flags master0";

#[test]
fn info_has_stocks_fields_with_what_has_happened() {
    let place = Place::new();
    let mut options = place.watching();
    options.clients_max = 7;
    let handle = start(options).unwrap();
    let (mut listener, mut talk) = (Talk::with(&handle), Talk::with(&handle));
    listener.say("SUBSCRIBE a b", 12);
    assert!(talk.say("NONSENSE", 1)[0].starts_with("-ERR unknown command"));
    let mut lines = talk.say("INFO", 1);
    while !lines.last().is_some_and(|line| line.starts_with("master0:")) {
        lines.push(talk.line());
    }
    let names: Vec<&str> =
        lines.iter().map(|line| line.trim_start_matches("# ").split(':').next().unwrap()).collect();
    let mut rest = names.iter();
    for name in STOCK_INFO.split_whitespace() {
        assert!(
            rest.any(|found| *found == name),
            "{name} is missing, or stands elsewhere: {names:?}"
        );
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
fn a_script_gets_its_words_as_they_are() {
    let place = Place::new();
    let script = place.file("notify.sh");
    // Written by a process of its own: a file that is open for writing here could not be run.
    let text = "printf '#!/bin/sh\\nprintf \"%%s\\\\n\" \"$@\" >> \"$0.calls\"\\n' > \"$0\"; chmod +x \"$0\"";
    let written = std::process::Command::new("sh").arg("-c").arg(text).arg(&script).status();
    assert!(written.unwrap().success());
    let name = "$(id);`id`|'\"";
    let notify = format!("notification-script {name} {}", script.display());
    let handle = start(place.options(&[&place.monitor(name, 2), &notify])).unwrap();
    let calls = place.file("notify.sh.calls");
    let expected = format!("+monitor\nmaster {name} 127.0.0.1 {} quorum 2\n", place.port());
    let began = base::clock::monotonic();
    let read = || std::fs::read_to_string(&calls).unwrap_or_default();
    while !read().starts_with(&expected) {
        let waited = base::clock::monotonic().since(began).0;
        assert!(waited < ANSWER_WITHIN.as_secs() * 1_000, "{}", read());
        std::thread::yield_now();
    }
    handle.stop();
}

/// The texts are stock's.
#[test]
fn no_script_is_set_that_cannot_be_run() {
    let place = Place::new();
    let lines = [&place.monitor("g", 2), "deny-scripts-reconfig no"];
    let handle = start(place.options(&lines)).unwrap();
    let mut talk = Talk::with(&handle);
    let plain = place.file("plain");
    std::fs::write(&plain, "").unwrap();
    for (option, purpose) in [
        ("notification-script", "Notification"),
        ("client-reconfig-script", "Client reconfiguration"),
    ] {
        let mut set = |path: &str| talk.say(&format!("SENTINEL SET g {option} {path}"), 1);
        let refusal = [format!("-ERR {purpose} script seems non existing or non executable")];
        assert_eq!(set(&place.file("missing").display().to_string()), refusal);
        assert_eq!(set(&plain.display().to_string()), refusal);
        assert_eq!(set("/bin/true"), ["+OK"]);
        assert_eq!(set("\"\""), ["+OK"]);
    }
    handle.stop();
}

#[test]
fn it_listens_on_every_address_of_a_name() {
    let place = Place::new();
    for (bind, expected) in [
        (&["localhost"][..], "127.0.0.1"),
        // Of TEST-NET-1, which no machine has.
        (&["-192.0.2.1", "127.0.0.2"], "127.0.0.2"),
    ] {
        let bind = bind.iter().map(|&word| word.to_owned()).collect();
        let handle = start(Options { bind, ..place.watching() }).unwrap();
        let at = |address: &&SocketAddr| address.ip().to_string() == expected;
        let address = *handle.addresses().iter().find(at).expect(expected);
        assert_eq!(Talk::to(address).say("PING", 1), ["+PONG"]);
        handle.stop();
    }
}

#[test]
fn it_reaches_instances_and_greets_them() {
    let place = Place::new();
    let handle = start(place.options(&[&place.monitor("m", 1), "auth-pass m pw"])).unwrap();
    let mut seen = Vec::new();
    for _ in 0..2 {
        let (stream, _) = place.server.accept().unwrap();
        stream.set_read_timeout(Some(ANSWER_WITHIN)).unwrap();
        let mut talk = Talk(BufReader::new(stream));
        let words: Vec<String> = (0..15).map(|_| talk.line()).collect();
        assert_eq!(words[..5], ["*2", "$4", "AUTH", "$2", "pw"]);
        assert_eq!(words[5..10], ["*3", "$6", "CLIENT", "$7", "SETNAME"]);
        seen.push(words[14].clone());
    }
    seen.sort();
    assert_eq!(seen, ["PING", "SUBSCRIBE"]);
    handle.stop();
}

#[test]
fn what_is_wrong_is_said_before_anything_runs() {
    let place = Place::new();
    let mut options = place.watching();
    options.port = place.port();
    assert!(matches!(start(options), Err(StartError::Listen { .. })));
    let mut options = place.watching();
    options.state = place.file("missing/sentinel.conf");
    assert!(matches!(start(options), Err(StartError::File { .. })));
    std::fs::write(place.file("sentinel-0.conf"), "# x\nsentinel myid 12\n").unwrap();
    let refused = start(place.watching());
    assert!(matches!(refused, Err(StartError::State { line_number: 2, .. })));
}
