//! Scripts and functions over real replication links: their writes reach the replica and the append-only file.

use crate::support::server::{Client, Server, request};
use resp::value::Value;
use std::net::TcpStream;

/// Scripts that modify a declared key, an undeclared key and a large key. The last script ends with an error.
const SCRIPTS: [&str; 3] = [
    "redis.call('incr', KEYS[1]) return redis.call('append', ARGV[1], redis.call('time')[2])",
    "for i = 1, 300 do redis.call('zadd', KEYS[1] .. 'z', math.random(), i) end return 1",
    "redis.call('sadd', KEYS[1] .. 's', 1, 2, 3) redis.call('spop', KEYS[1] .. 's') return redis.call('incr', KEYS[1] .. 's')",
];

fn run(client: &mut Client<TcpStream>) {
    for round in 0..20 {
        for script in SCRIPTS {
            client.call(&["eval", script, "1", &format!("k{}", round % 7), &format!("l{round}")]);
        }
    }
}

#[test]
fn replicas_and_the_file_agree() {
    let options = ["--appendonly", "yes", "--appendfsync", "always", "--io-threads", "2"];
    let options = [&options[..], &["--enable-debug-command", "yes"]].concat();
    let primary = Server::start(&options);
    let replica = Server::start(&options);
    replica.connect().call(&["replicaof", "127.0.0.1", &primary.port.to_string()]);
    let mut client = primary.connect();
    let library = "#!lua name=a\nredis.register_function('f', function(keys) return redis.call('incr', keys[1]) end)";
    client.call(&["function", "load", library]);
    client.call(&["fcall", "f", "1", "counted"]);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    std::thread::scope(|scope| {
        (0..3).for_each(|_| drop(scope.spawn(|| run(&mut primary.connect()))));
    });
    run(&mut client);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    let digest = |server: &Server| {
        let mut client = server.connect();
        [client.call(&["debug", "digest"]), client.call(&["function", "dump"])]
    };
    let expected = digest(&primary);
    assert_eq!(digest(&replica), expected);
    drop(client);
    let restarted = Server::start_in(primary.kill(), &options).unwrap();
    assert_eq!(digest(&restarted), expected);
}

/// The rate limiter from the guide, unchanged. It allows `ARGV[1]` requests in `ARGV[2]` seconds.
const LIMITER: &str = "\
    local current = redis.call('INCR', KEYS[1]) \
    if current == 1 then redis.call('EXPIRE', KEYS[1], ARGV[2]) end \
    if current > tonumber(ARGV[1]) then return 0 end \
    return 1";

#[test]
fn a_rate_limiter_enforces_its_limit() {
    let server = Server::start(&["--io-threads", "2"]);
    let port = server.port.to_string();
    let args = ["1", "ratelimit:user:123", "100", "60"];
    let mut cli = std::process::Command::new(Server::program());
    let output_text = cli.args(["cli", "-p", &port, "EVAL", LIMITER]).args(args).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output_text.stdout), "1\n");
    let passed = || {
        let mut client = server.connect();
        let passes = |_: &i32| {
            let asked = [&["eval", LIMITER][..], &args].concat();
            client.call(&asked) == Value::Integer(1)
        };
        (0..10).filter(passes).count()
    };
    let passed: usize = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..50).map(|_| scope.spawn(passed)).collect();
        clients.into_iter().map(|client| client.join().unwrap()).sum()
    });
    assert_eq!(passed, 99);
    let left = server.connect().call(&["ttl", args[1]]);
    assert!(matches!(left, Value::Integer(1..=60)), "{left:?}");
}

/// Source: the documentation of `redis.set_repl`.
#[test]
fn a_script_selects_its_propagation_targets() {
    let options =
        ["--appendonly", "yes", "--appendfsync", "always", "--enable-debug-command", "yes"];
    let options = [&options[..], &["--repl-ping-replica-period", "3600"]].concat();
    let primary = Server::start(&options);
    let replica = Server::start(&options);
    replica.connect().call(&["replicaof", "127.0.0.1", &primary.port.to_string()]);
    let mut client = primary.connect();
    let script = "redis.call('set', 'all', 1)
        redis.set_repl(redis.REPL_NONE) redis.call('set', 'none', 1)
        redis.set_repl(redis.REPL_AOF) redis.call('set', 'file', 1)
        redis.set_repl(redis.REPL_REPLICA) redis.call('set', 'replica', 1)
        redis.set_repl(redis.REPL_ALL) redis.call('set', 'last', 1)";
    let keys = ["all", "none", "file", "replica", "last"];
    let has = |client: &mut Client<TcpStream>, expected: [i64; 5]| {
        let found = keys.map(|key| client.call(&["exists", key]));
        assert_eq!(found, expected.map(Value::Integer), "{keys:?}");
    };
    client.call(&["set", "before", "1"]);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    client.call(&["eval", script, "0"]);
    // The next script starts with propagation to all targets again.
    client.call(&["eval", "redis.call('set', 'later', 1)", "0"]);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    has(&mut client, [1; 5]);
    has(&mut replica.connect(), [1, 0, 0, 1, 1]);
    assert_eq!(replica.connect().call(&["exists", "later"]), Value::Integer(1));
    let offset = primary.info("master_repl_offset");
    drop(client);
    let restarted = Server::start_in(primary.kill(), &options).unwrap();
    has(&mut restarted.connect(), [1, 0, 1, 0, 1]);
    assert_eq!(restarted.info("master_repl_offset"), offset);
}

/// Starts a script and waits until other clients receive `BUSY`.
fn start_busy_script(server: &Server, script: &str, keys: &[&str]) -> Client<TcpStream> {
    let mut runner = server.connect();
    let count = keys.len().to_string();
    runner.send(&request(&[&["eval", script, &count], keys].concat()));
    let mut client = server.connect();
    let is_busy = |reply: Value| matches!(reply, Value::Error(text) if text.starts_with(b"BUSY"));
    base::poll::until(|| is_busy(client.call(&["config", "set", "maxmemory-samples", "5"])));
    runner
}

const THRESHOLD: [&str; 4] = ["--busy-reply-threshold", "50", "--io-threads", "2"];

#[test]
fn a_server_shuts_down_during_an_endless_script() {
    let options = [&THRESHOLD[..], &["--appendonly", "yes"]].concat();
    let mut server = Server::start(&options);
    let mut client = server.connect();
    client.call(&["set", "k", "1"]);
    let _runner =
        start_busy_script(&server, "redis.call('incr', KEYS[1]) while true do end", &["k"]);
    let refused = client.call(&["shutdown"]);
    assert!(matches!(&refused, Value::Error(text) if text.starts_with(b"BUSY")), "{refused:?}");
    client.send(b"SHUTDOWN NOSAVE\r\n");
    assert_eq!(server.code(), Some(0));
    let restarted = Server::start_in(server.kill(), &options).unwrap();
    assert_eq!(restarted.connect().call(&["get", "k"]), Value::Bulk(b"1".to_vec()));
}

/// A shutdown by signal does not wait for a script that has not written.
#[test]
fn a_signal_stops_a_script_that_has_not_written() {
    let mut server = Server::start(&THRESHOLD);
    let _runner = start_busy_script(&server, "while true do end", &[]);
    server.signal("TERM");
    assert_eq!(server.code(), Some(0));
}

/// The replies of one connection are in order, whichever thread runs the commands.
#[test]
fn requests_after_a_long_script_wait_for_it() {
    let server = Server::start(&THRESHOLD);
    let mut client = server.connect();
    let spins = "redis.call('set', KEYS[1], 1) for i = 1, 3000000 do end return 'done'";
    let mut all = request(&["eval", spins, "1", "k"]);
    all.extend(request(&["get", "k"]));
    client.send(&all);
    client.expect(b"$4\r\ndone\r\n$1\r\n1\r\n");
}

/// Source: Redis 8.8 and Valkey 9.1, where TIME advances after `busy-reply-threshold`.
#[test]
fn a_script_that_polls_time_finishes() {
    let server = Server::start(&THRESHOLD);
    let mut client = server.connect();
    let polls = "local function now() local t = redis.call('time') return t[1] * 1e6 + t[2] end \
                 local deadline = now() + 20000 redis.call('incr', 'n') \
                 repeat until now() > deadline return 1";
    assert_eq!(client.call(&["eval", polls, "0"]), Value::Integer(1));
    let library = format!("#!lua name=l\nredis.register_function('f', function() {polls} end)");
    client.call(&["function", "load", &library]);
    assert_eq!(client.call(&["fcall", "f", "0"]), Value::Integer(1));
    client.send(&[b"MULTI\r\n", &request(&["eval", polls, "0"])[..], b"EXEC\r\n"].concat());
    client.expect(b"+OK\r\n+QUEUED\r\n*1\r\n:1\r\n");
    assert_eq!(client.call(&["get", "n"]), Value::Bulk(b"3".to_vec()));
}

#[test]
fn all_calls_of_a_function_see_one_copy_of_the_variables_of_its_library() {
    let library = "#!lua name=state
        local count, seen = 0, {}
        redis.register_function('count', function(_, args)
            count = count + 1
            for _ = 1, tonumber(args[1]) do end
            return count
        end)
        redis.register_function('remember', function() table.insert(seen, count) return #seen end)
        redis.register_function('peek', function() return count + #seen end)";
    let server = Server::start(&["--io-threads-always-active", "yes"]);
    let mut clients = [server.connect(), server.connect()];
    clients[0].call(&["function", "load", library]);
    assert_eq!(clients[1].call(&["fcall", "peek", "0"]), Value::Integer(0));
    // A million iterations take longer than a script may stay on an event loop.
    for (call, iterations) in (1..).zip(["0", "1000000", "0", "0", "1000000", "0"]) {
        clients.swap(0, 1);
        assert_eq!(clients[0].call(&["fcall", "count", "0", iterations]), Value::Integer(call));
        assert_eq!(clients[1].call(&["fcall", "remember", "0"]), Value::Integer(call));
        assert_eq!(clients[0].call(&["fcall", "peek", "0"]), Value::Integer(2 * call));
    }
}
