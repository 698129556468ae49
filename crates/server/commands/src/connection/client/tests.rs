//! Tests of CLIENT. The expected messages are those of Redis 7.0.15.

use crate::harness::Server;
use engine::connections::client::Origin;
use engine::context::Outcome;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

fn add(server: &Server, address: &str) -> std::sync::Arc<engine::connections::client::ClientInfo> {
    let origin = Origin {
        address: address.into(),
        local_address: "127.0.0.1:6379".into(),
        fd: 9,
        ..Origin::default()
    };
    server.node().connections().connect(origin)
}

#[test]
fn names() {
    let mut server = Server::new();
    let bad = "-ERR Client names cannot contain spaces, newlines or special characters.\r\n";
    let rows = [
        ("client getname", "$-1\r\n"),
        ("client setname", "-ERR wrong number of arguments for 'client|setname' command\r\n"),
        ("client setname \"a b\"", bad),
        ("client setname \"a\\n\"", bad),
        ("client setname ab", "+OK\r\n"),
        ("client getname", "$2\r\nab\r\n"),
        ("client setname \"\"", "+OK\r\n"),
        ("client getname", "$-1\r\n"),
        ("client id", ":1\r\n"),
        ("client setinfo lib-name redis-py", "+OK\r\n"),
        ("client setinfo LIB-VER 5.0", "+OK\r\n"),
        (
            "client setinfo lib-ver \"5 0\"",
            "-ERR lib-ver cannot contain spaces, newlines or special characters.\r\n",
        ),
        ("client setinfo foo x", "-ERR Unrecognized option 'foo'\r\n"),
        ("client foo", "-ERR unknown subcommand 'foo'. Try CLIENT HELP.\r\n"),
        ("client", "-ERR wrong number of arguments for 'client' command\r\n"),
    ];
    for (line, expected) in rows {
        server.check(line, expected);
    }
    assert!(
        server.line("client info").contains(" resp=2 lib-name=redis-py lib-ver=5.0 io-thread=")
    );
}

#[test]
fn list_filters() {
    let mut server = Server::new();
    add(&server, "10.0.0.1:1");
    let rows = [
        ("client list type x", "-ERR Unknown client type 'x'\r\n"),
        ("client list id a", "-ERR Invalid client ID\r\n"),
        ("client list id 0", "$0\r\n\r\n"),
        ("client list id 99999", "$0\r\n\r\n"),
        ("client list foo bar", "-ERR syntax error\r\n"),
        ("client list type pubsub", "$0\r\n\r\n"),
    ];
    for (line, expected) in rows {
        server.check(line, expected);
    }
    let filters = [
        ("client list id 1 2 type normal", "1 2"),
        ("client list not-id 1", "2"),
        ("client list addr 10.0.0.1:1", "2"),
        ("client list ip 10.0.0.1 laddr 127.0.0.1:6379", "2"),
        ("client list not-ip 10.0.0.1", "1"),
        ("client list skipme yes", "2"),
        ("client list user default not-user default", ""),
        ("client list flags N db 0 not-flags x", "1 2"),
        ("client list flags P", ""),
        ("client list not-db 0", ""),
        ("client list name x", ""),
        ("client list not-name x not-lib-name y not-lib-ver z", "1 2"),
        ("client list maxage 100", ""),
        ("client list idle 100", ""),
    ];
    for (line, expected) in filters {
        let text = server.line(line);
        let lines = text.lines().filter_map(|line| line.strip_prefix("id="));
        let ids: Vec<&str> = lines.filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(ids.join(" "), expected, "{line}");
    }
    let flags = "-ERR Unknown flags found in the provided filter: xy\r\n";
    server.check("client list flags xy", flags);
    server.check("client list maxage x", "-ERR value is not an integer or out of range\r\n");
    server.check("client list idle 0", "-ERR idle should be greater than 0\r\n");
    let one = server.line("client list id 2 7");
    let line = one.lines().nth(1).expect("a line");
    let expected = "id=2 addr=10.0.0.1:1 laddr=127.0.0.1:6379 fd=9 name= age=0 idle=0 flags=N db=0 \
        sub=0 psub=0 ssub=0 multi=-1 watch=0 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 \
        oll=0 omem=0 omem-shared=0 omem-unshared=0 tot-mem=0 events=r cmd=NULL user=default redir=-1 resp=2 \
        lib-name= lib-ver= io-thread=0 tot-net-in=0 tot-net-out=0 tot-cmds=0 read-events=0 \
        avg-pipeline-len-sum=0 avg-pipeline-len-cnt=0";
    assert_eq!(line, expected);
    server.line("hello 3");
    server.line("subscribe a");
    let text = server.line("client list type pubsub");
    assert!(text.contains(" flags=P db=0 sub=1 psub=0 "), "{text}");
    assert!(text.contains(" cmd=client|list user=default redir=-1 resp=3 "), "{text}");
}

#[test]
fn output_beyond_the_reply_buffer_is_listed() {
    let mut server = Server::new();
    let client = add(&server, "10.0.0.1:1");
    let rows = [
        (5_000, " obl=5000 oll=0 omem=0 "),
        (16_384, " obl=16384 oll=0 omem=0 "),
        (16_385, " obl=16384 oll=1 omem=1 "),
    ];
    for (bytes, expected) in rows {
        client.report_output(bytes, 0);
        let text = server.line("client list id 2");
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn kill_refuses_as_redis_does() {
    let mut server = Server::new();
    let positive = "-ERR client-id should be greater than 0\r\n";
    let rows = [
        ("client kill 1.2.3.4:5", "-ERR No such client\r\n"),
        ("client kill id x", positive),
        ("client kill id 0", positive),
        ("client kill id -1", positive),
        ("client kill id 9999", ":0\r\n"),
        ("client kill user nobody", "-ERR No such user 'nobody'\r\n"),
        ("client kill type x", "-ERR Unknown client type 'x'\r\n"),
        ("client kill skipme maybe", "-ERR syntax error\r\n"),
        ("client kill addr 1:2 laddr", "-ERR syntax error\r\n"),
        ("client kill foo bar", "-ERR syntax error\r\n"),
        ("client kill type normal", ":0\r\n"),
    ];
    for (line, expected) in rows {
        server.check(line, expected);
    }
}

#[test]
fn kill_filters_and_spares_the_caller() {
    let mut server = Server::new();
    add(&server, "10.0.0.1:1");
    add(&server, "10.0.0.2:1");
    add(&server, "10.0.0.3:1");
    server.check("client kill 10.0.0.1:1", "+OK\r\n");
    // Its event loop has not closed it yet, but it is no longer visible.
    server.check("client kill 10.0.0.1:1", "-ERR No such client\r\n");
    server.check("client list id 2", "$0\r\n\r\n");
    server.check("client unblock 2", ":0\r\n");
    server.check("client kill addr 10.0.0.2:1 laddr 127.0.0.1:1", ":0\r\n");
    server.check("client kill addr 10.0.0.2:1 laddr 127.0.0.1:6379 type normal", ":1\r\n");
    server.check("client kill user default", ":1\r\n");
    server.check("client kill maxage 1000", ":0\r\n");
    server.check("client kill id 1", ":0\r\n");
    let (reply, outcome) = server.run(&[b"client", b"kill", b"id", b"1", b"skipme", b"no"]);
    assert_eq!(reply, b":1\r\n");
    assert!(matches!(outcome, Outcome::Close), "the reply is sent first");
}

/// Follows the documentation of Valkey 9.
#[test]
fn kill_takes_several_ids_and_capabilities() {
    for (line, expected) in [
        ("client kill id 2 3", ":2\r\n"),
        ("client kill id 2 9999 3 4 skipme yes", ":3\r\n"),
        ("client kill not-id 2 3", ":2\r\n"),
        ("client kill not-maxage 0", "-ERR syntax error\r\n"),
        ("client kill not-skipme no", "-ERR syntax error\r\n"),
        ("client kill not-id 2 9999 id 2 3", ":1\r\n"),
        ("client kill id 2 id 3", ":2\r\n"),
        ("client kill id 2 0", "-ERR client-id should be greater than 0\r\n"),
        ("client kill id 2 x", "-ERR syntax error\r\n"),
        // No client has declared a capability.
        ("client kill capa r", ":0\r\n"),
        ("client kill not-capa r", ":4\r\n"),
        ("client kill not-capa r id 2 3", ":2\r\n"),
        ("client kill type normal capa", "-ERR syntax error\r\n"),
        ("client list capa r", "$0\r\n\r\n"),
    ] {
        let mut server = Server::new();
        for port in 1..=4 {
            add(&server, &format!("10.0.0.1:{port}"));
        }
        server.check(line, expected);
    }
}

#[test]
fn pause_suspends_and_unpause_resumes() {
    let mut server = Server::new();
    let rows = [
        ("client pause x", "-ERR timeout is not an integer or out of range\r\n"),
        ("client pause -1", "-ERR timeout is negative\r\n"),
        ("client pause 1 foo", "-ERR CLIENT PAUSE mode must be WRITE or ALL\r\n"),
        ("client pause 100000 write", "+OK\r\n"),
        ("get k", "$-1\r\n"),
    ];
    for (line, expected) in rows {
        server.check(line, expected);
    }
    assert!(matches!(server.run(&[b"append", b"k", b"v"]).1, Outcome::Parked));
    assert!(server.session.info.is_blocked());
    server.check("client unpause", "+OK\r\n");
    assert!(!server.session.info.is_blocked());
    server.check("append k v", ":1\r\n");
    server.check("client pause 100000", "+OK\r\n");
    for words in [&[&b"get"[..], b"k"][..], &[b"client", b"unpause"]] {
        assert!(matches!(server.run(words).1, Outcome::Parked), "all commands wait, as in Redis");
    }
}

/// Waits until a TTL of 1 ms has elapsed.
fn wait_for_expiry() {
    let ended = base::clock::unix() + base::Millis(2);
    base::poll::until(|| base::clock::unix() >= ended);
}

/// A transaction that starts a pause can still write during it, so expirations must be replicated too.
#[test]
fn a_write_during_a_pause_logs_the_expiry_of_the_old_key() {
    let mut server = Server::new();
    for write in ["incr k", "set k v"] {
        server.line("set k 5 px 1");
        wait_for_expiry();
        for line in ["multi", "client pause 100000 write", write] {
            server.line(line);
        }
        server.check_log("exec", &["MULTI", "DEL k", write, "EXEC"]);
        server.check("client unpause", "+OK\r\n");
    }
    for line in ["hset h f 5 g 6", "hpexpire h 1 fields 1 f"] {
        server.line(line);
    }
    wait_for_expiry();
    for line in ["multi", "client pause 100000 write", "hincrby h f 1"] {
        server.line(line);
    }
    server.check_log("exec", &["MULTI", "HDEL h f", "hincrby h f 1", "EXEC"]);
}

/// The replication offset does not advance after CLIENT PAUSE has replied.
#[test]
fn a_pause_waits_for_running_commands() {
    let mut server = Server::new();
    let node = server.node();
    let writer =
        node.data().keyspace().global_lock.reader_slot().expect("a reader slot for another thread");
    writer.enter();
    let has_replied = AtomicBool::new(false);
    thread::scope(|scope| {
        let writing = scope.spawn(|| {
            base::poll::until(|| {
                node.data().keyspace().global_lock.is_closed()
                    || has_replied.load(Ordering::Acquire)
            });
            let is_early = node.role().pause().is_running(base::clock::monotonic());
            writer.leave();
            is_early
        });
        server.check("client pause 100000 write", "+OK\r\n");
        has_replied.store(true, Ordering::Release);
        let is_early = writing.join().expect("no panic");
        assert!(!is_early && node.role().pause().is_running(base::clock::monotonic()));
    });
}

#[test]
fn replies_can_be_switched_off() {
    let mut server = Server::new();
    let rows = [
        ("client reply foo", "-ERR syntax error\r\n"),
        ("client reply off", ""),
        ("ping", ""),
        ("client reply skip", ""),
        ("ping", ""),
        ("client reply on", "+OK\r\n"),
        ("client reply skip", ""),
        ("ping", ""),
        ("ping", "+PONG\r\n"),
        ("client no-evict x", "-ERR syntax error\r\n"),
        ("client no-evict on", "+OK\r\n"),
        ("client no-touch on", "+OK\r\n"),
    ];
    for (line, expected) in rows {
        server.check(line, expected);
    }
    assert!(server.session.no_touch);
    assert!(server.line("client info").contains(" flags=eT "));
}

#[test]
fn a_capable_client_is_redirected_to_the_primary() {
    let mut server = Server::new();
    let sent = "-REDIRECT 127.0.0.1:6380\r\n";
    let rows = [
        ("client capa redirect what-comes-later", "+OK\r\n"),
        ("set k v", "+OK\r\n"),
        ("multi", "+OK\r\n"),
        ("get k", "+QUEUED\r\n"),
        ("replicaof 127.0.0.1 6380", "+QUEUED\r\n"),
        ("exec", "*2\r\n$1\r\nv\r\n+OK\r\n"),
        ("get k", sent),
        ("set k w", sent),
        ("ping", "+PONG\r\n"),
        ("multi", "+OK\r\n"),
        ("set k w", sent),
        ("exec", "-EXECABORT Transaction discarded because of previous errors.\r\n"),
        ("readonly", "+OK\r\n"),
        ("get k", "$1\r\nv\r\n"),
        ("set k w", sent),
        ("client kill not-capa r skipme no", ":0\r\n"),
        ("reset", "+RESET\r\n"),
        ("set k w", "-READONLY You can't write against a read only replica.\r\n"),
    ];
    for (line, expected) in rows {
        server.check(line, expected);
    }
}

#[test]
fn help_lists_the_subcommands() {
    let mut server = Server::new();
    let text = server.line("client help");
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[0], format!("*{}", lines.len() - 1));
    assert_eq!(lines[1], "+CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    assert!(lines.contains(&"+PAUSE <timeout> [WRITE | ALL]"), "{text}");
    assert_eq!(lines[lines.len() - 2..], ["+HELP", "+    Prints this help."]);
}

/// Matches Valkey 9.1 with `import-mode no`.
#[test]
fn an_import_source_requires_import_mode() {
    crate::harness::Server::new().table(&[
        ("client import-source on", "-ERR Server is not in import mode"),
        ("client import-source off", "OK"),
    ]);
}

/// Matches Valkey 9.1.
#[test]
fn import_mode_retains_expired_keys_for_the_import_source() {
    let mut server = crate::harness::Server::new();
    server.table(&[
        ("config set import-mode yes", "OK"),
        ("client import-source foo", "-ERR syntax error"),
        ("mset n 5 c 5", "OK"),
        ("pexpireat n 1", "1"),
        ("expire c -1", "1"),
        ("hset h f 1 g 2", "2"),
        ("hpexpireat h 1 fields 1 f", "[1]"),
        ("get n", "nil"),
        ("keys n", "[]"),
        ("scan 0 match n count 100", r#"["0", []]"#),
        ("hgetall h", r#"["g", "2"]"#),
    ]);
    server.expire();
    server.table(&[
        ("dbsize", "3"),
        ("incr c", "1"),
        ("client import-source on", "OK"),
        ("incr n", "6"),
        ("ttl n", "0"),
        ("pexpiretime n", "1"),
        ("keys n", r#"["n"]"#),
        ("scan 0 match n count 100", r#"["0", ["n"]]"#),
        ("hget h f", r#""1""#),
        ("httl h fields 1 f", "[0]"),
        ("eval \"return redis.call('get', KEYS[1])\" 1 n", r#""6""#),
        ("setrange n 536870912 x", "-ERR string exceeds maximum allowed size (proto-max-bulk-len)"),
    ]);
    assert!(server.show("client list flags I").contains(" flags=I "));
    server.check_replica();
    server.table(&[("config set import-mode no", "OK"), ("get n", "nil"), ("dbsize", "2")]);
}

#[test]
fn an_exclusive_import_refuses_the_writes_of_other_clients() {
    let refusal =
        "-LOADING A migration is filling this server, which accepts writes after the cutover";
    let mut server = crate::harness::Server::new();
    server.table(&[
        ("set k old", "OK"),
        ("config set import-mode yes import-exclusive yes", "OK"),
        ("set k other", refusal),
        ("del k", refusal),
        ("blpop queue 0", refusal),
        ("multi", "OK"),
        ("set k other", refusal),
        ("exec", "-EXECABORT Transaction discarded because of previous errors."),
    ]);
    let script = server.show("eval \"return redis.call('set', 'k', 'other')\" 0");
    assert!(script.starts_with(refusal), "{script}");
    server.table(&[
        ("get k", r#""old""#),
        ("client import-source on", "OK"),
        ("append k er", "5"),
        ("client import-source off", "OK"),
        ("config set import-mode no", "OK"),
        ("set k other", refusal),
        ("config set import-exclusive no", "OK"),
        ("set k other", "OK"),
    ]);
}

/// Matches Valkey 9.1.
#[test]
fn import_mode_refuses_writes_instead_of_evicting() {
    crate::harness::Server::new().table(&[
        ("set k v", "OK"),
        ("config set import-mode yes maxmemory-policy allkeys-lru maxmemory 1", "OK"),
        ("set other v", "-OOM command not allowed when used memory > 'maxmemory'."),
        ("dbsize", "1"),
    ]);
}
