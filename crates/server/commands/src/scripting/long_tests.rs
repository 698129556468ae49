//! Tests of long-running scripts: what they block, how they are killed, and which effects remain. The expected messages
//! are those of Redis 7.0.15.

use crate::harness::Server;
use engine::Session;
use engine::context::Outcome;

const BUSY: &str =
    "-BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.\r\n";
const BUSY_FUNCTION: &str =
    "-BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.\r\n";
const ABORTED: &str = "-EXECABORT Transaction discarded because of: BUSY Redis is busy running a script. You can only \
                       call SCRIPT KILL or SHUTDOWN NOSAVE.\r\n";

/// Starts a script that does not finish on its own, waits until it is running, and returns its session.
fn begin(server: &mut Server, words: &[&str]) -> Session {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    assert!(matches!(server.begin(&words).1, Outcome::Blocked), "{words:?}");
    base::poll::until(|| server.node().scripts().long_scripts().running().is_some());
    let next = server.other_session();
    std::mem::replace(&mut server.session, next)
}

fn wait_until_late(server: &Server) {
    base::poll::until(|| server.node().scripts().long_scripts().refusal().is_some());
}

/// Waits for the script of `session` and returns its reply.
fn end(server: &mut Server, session: Session) -> String {
    server.session = session;
    String::from_utf8_lossy(&server.end().0).into_owned()
}

#[test]
fn other_commands_run_and_reserved_keys_are_busy() {
    let mut server = Server::new();
    server.node().settings().busy_reply_threshold.set(0);
    server.check("set other 1", "+OK\r\n");
    let spins = "redis.call('get', KEYS[1]) while true do end";
    let session = begin(&mut server, &["eval", spins, "1", "k"]);
    let run = |server: &mut Server, line: &str| {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (reply, outcome) = server.begin(&words);
        (String::from_utf8_lossy(&reply).into_owned(), matches!(outcome, Outcome::Parked))
    };
    for (line, reply) in [
        ("ping", "+PONG\r\n"),
        ("get other", "$1\r\n1\r\n"),
        ("set other 2", "+OK\r\n"),
        ("dbsize", ":1\r\n"),
        ("watch k", "+OK\r\n"),
        ("unwatch", "+OK\r\n"),
        ("eval return(1) 0", ":1\r\n"),
        // Without a threshold, commands wait instead of failing with BUSY.
        ("get k", ""),
        ("del other k", ""),
        ("keys *", ""),
        ("flushall", ""),
    ] {
        assert_eq!(run(&mut server, line), (reply.to_owned(), reply.is_empty()), "{line}");
    }
    server.check("script kill", "+OK\r\n");
    let response = end(&mut server, session);
    assert!(response.starts_with("-ERR Script killed by user with SCRIPT KILL..."), "{response}");
    server.check("get k", "$-1\r\n");

    server.node().settings().busy_reply_threshold.set(1);
    let session = begin(&mut server, &["eval", spins, "1", "k"]);
    wait_until_late(&server);
    for line in
        ["get k", "keys *", "eval return(redis.call('get','k')) 0", "function stats", "shutdown"]
    {
        assert_eq!(run(&mut server, line).0, BUSY, "{line}");
    }
    server.check("get other", "$1\r\n2\r\n");
    server.check("multi", "+OK\r\n");
    server.check("get k", "+QUEUED\r\n");
    server.check("exec", ABORTED);
    server.check("function kill", BUSY);
    server.check("script kill", "+OK\r\n");
    end(&mut server, session);
    server.check("script kill", "-NOTBUSY No scripts in execution right now.\r\n");
    server.check("function kill", "-NOTBUSY No scripts in execution right now.\r\n");
}

/// Sentinels must not have to wait for a client to kill the script.
#[test]
fn a_role_change_kills_a_read_only_script() {
    let mut server = Server::new();
    let started = base::clock::monotonic();
    let session = begin(&mut server, &["eval", "while true do end", "0"]);
    server.line("multi");
    server.line("replicaof 127.0.0.1 1");
    base::poll::until(|| !matches!(server.begin(&[b"exec"]).1, Outcome::Parked));
    assert!(server.node().role().is_replica());
    let waited = base::clock::monotonic().since(started).0;
    assert!(
        waited >= 500,
        "a short script must not fail, but this one was killed after {waited} ms"
    );
    let response = end(&mut server, session);
    assert!(response.starts_with("-ERR Script killed by user with SCRIPT KILL..."), "{response}");
}

/// The script's writes are logged only when it finishes.
#[test]
fn a_script_that_has_written_cannot_be_killed() {
    let mut server = Server::new();
    server.line("set free 0");
    server.logged();
    // The script runs until a client subscribes.
    let waits = "redis.call('set', KEYS[1], 'v') redis.call('incr', 'n') \
                 while redis.call('pubsub', 'numsub', 'c')[2] == 0 do end return redis.call('incr', 'n')";
    let session = begin(&mut server, &["eval", waits, "1", "k"]);
    let text = "-UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait \
                the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.\r\n";
    server.check("script kill", text);
    server.check("function kill", text);
    server.check("set free 1", "+OK\r\n");
    assert_eq!(server.logged(), ["set free 1"]);
    server.line("subscribe c");
    assert_eq!(end(&mut server, session), ":2\r\n");
    assert_eq!(server.logged(), ["MULTI", "set k v", "incr n", "incr n", "EXEC"]);
}

#[test]
fn functions_that_run_are_described() {
    let mut server = Server::new();
    server.node().settings().busy_reply_threshold.set(1);
    let library = "#!lua name=l\nredis.register_function('f', function() while true do end end)";
    server.run(&[b"function", b"load", library.as_bytes()]);
    let session = begin(&mut server, &["fcall", "f", "1", "kk", "arg one"]);
    wait_until_late(&server);
    let stats = server.line("function stats");
    let described = "*4\r\n$14\r\nrunning_script\r\n*6\r\n$4\r\nname\r\n$1\r\nf\r\n$7\r\ncommand\r\n*5\r\n\
                     $5\r\nfcall\r\n$1\r\nf\r\n$1\r\n1\r\n$2\r\nkk\r\n$7\r\narg one\r\n$11\r\nduration_ms\r\n:";
    assert!(stats.starts_with(described), "{stats}");
    server.check("get kk", BUSY_FUNCTION);
    server.check("script kill", BUSY_FUNCTION);
    server.check("function kill", "+OK\r\n");
    end(&mut server, session);
}

/// Scripts queued for the script thread have also exceeded the threshold.
#[test]
fn scripts_queued_after_a_long_one_are_refused() {
    let mut server = Server::new();
    server.node().settings().busy_reply_threshold.set(100);
    let session = begin(&mut server, &["eval", "while true do end", "0"]);
    server.line("multi");
    server.line("eval 'return 1' 0");
    server.check("exec", ABORTED);
    server.check("script kill", "+OK\r\n");
    end(&mut server, session);
}

/// Such transactions run like any other and modify their session.
#[test]
fn transactions_with_scripts_change_their_session() {
    let mut server = Server::new();
    server.check("select 3", "+OK\r\n");
    server.check("watch k", "+OK\r\n");
    for line in [
        "multi",
        "set k 1",
        "eval \"return redis.call('incr', KEYS[1])\" 1 k",
        "select 4",
        "subscribe c",
    ] {
        server.line(line);
    }
    let subscribed = "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n";
    server.check("exec", &format!("*4\r\n+OK\r\n:2\r\n+OK\r\n{subscribed}"));
    assert_eq!((server.session.db.number(), server.session.subscriptions.is_empty()), (4, false));
    server.session = server.other_session();
    server.line("watch k");
    server.line("multi");
    server.line("eval \"return redis.call('incr', KEYS[1])\" 1 k");
    let other = server.other_session();
    let own = std::mem::replace(&mut server.session, other);
    server.check("set k 5", "+OK\r\n");
    server.session = own;
    server.check("exec", "*-1\r\n");
}

/// A client blocked on a key that a script has reserved is served when the script finishes.
#[test]
fn blocked_clients_are_served_after_the_script() {
    let mut server = Server::new();
    assert!(matches!(server.run(&[b"blpop", b"{k}1", b"0"]).1, Outcome::Blocked));
    server.session = server.other_session();
    let pushes = "redis.call('lpush', KEYS[1], 'y') for i = 1, 2000000 do end return redis.call('lpush', KEYS[1], 'z')";
    server.run(&[b"eval", pushes.as_bytes(), b"1", b"{k}1"]);
    let served: Vec<_> = server.mail.iter().map(|message| format!("{message:?}")).collect();
    assert!(served.iter().any(|message| message.contains("Served")), "{served:?}");
    server.check("lrange {k}1 0 -1", "*1\r\n$1\r\ny\r\n");
}

/// An old primary replicates scripts verbatim; a script that fails on the replica also failed on the primary.
#[test]
fn a_stream_may_hold_scripts_that_fail() {
    let mut server = Server::new();
    server.follow("127.0.0.1", 1);
    let mut link = server.session_of_primary();
    let fails = "eval \"redis.call('incr', KEYS[1]) redis.call('nosuch')\" 1 k";
    server.apply(&mut link, fails);
    server.apply(&mut link, "eval \"redis.call('incr', KEYS[1])\" 1 k");
    server.check("get k", "$1\r\n2\r\n");
}
