//! The responses to the limit of the process. `cargo xtask memory` tests them against the kernel.

use crate::support::budget::peak_bytes;
use crate::support::server::{Server, ask, request};
use std::thread;

const MEGABYTE: u64 = 1 << 20;

fn start(options: &str) -> Server {
    // The sizes of the requests leave no room for the memory of further event loops.
    let common = "--io-threads 2 --maxmemory-process 96mb --enable-debug-command yes";
    Server::start(&common.split(' ').chain(options.split_whitespace()).collect::<Vec<_>>())
}

/// Writes up to 200 MB, and returns the first error.
fn overfill(server: &Server) -> Option<String> {
    let mut client = server.connect();
    let value = "x".repeat(20_000);
    (0..10_000).find_map(|key| {
        Some(client.call(&["set", &key.to_string(), &value]).as_error()?.into_owned())
    })
}

#[test]
fn without_maxmemory_writes_are_refused_at_the_limit() {
    let server = start("--maxmemory-policy allkeys-lru");
    let mut client = server.connect();
    assert!(overfill(&server).is_some_and(|error| error.starts_with("OOM")));
    assert!(server.info("used_memory_process") < 96 * MEGABYTE);
    assert_eq!(server.info("evicted_keys"), 0);
    assert_eq!(ask(&mut client, "flushall sync"), "OK");
    base::poll::until(|| ask(&mut client, "set key value") == "OK");
}

#[test]
fn debug_populate_stops_at_the_limit() {
    for arguments in ["10000 key 20000", "3 key 50000000"] {
        let server = start("");
        assert!(
            ask(&mut server.connect(), &format!("debug populate {arguments}")).starts_with("OOM")
        );
        assert!(server.info("used_memory_process") < 96 * MEGABYTE, "{arguments}");
    }
}

#[test]
fn a_maxmemory_above_the_limit_is_lowered() {
    let server = start("--maxmemory 1gb --maxmemory-policy allkeys-lru");
    assert_eq!(overfill(&server), None);
    assert_eq!(server.info("maxmemory_effective"), 87 * MEGABYTE);
    assert!(server.info("used_memory_process") < 96 * MEGABYTE);
}

#[test]
fn a_script_gets_the_free_memory_and_evicts_no_key() {
    let server = start("--maxmemory 32mb --maxmemory-policy allkeys-lru");
    let mut client = server.connect();
    let mut other = server.connect();
    ask(&mut client, "debug populate 1000 key 20000");
    let hold = "local all = {} for i = 1, ARGV[1] do all[i] = string.rep('x', 2^20) .. i end";
    let reply = client.call(&["eval", hold, "0", "200"]);
    assert!(reply.as_error().is_some_and(|error| error.contains("not enough memory")), "{reply:?}");
    client.send(&request(&["eval", &format!("{hold} while true do end"), "0", "18"]));
    server.wait_for_info_that("used_memory", |bytes| bytes > 38 * MEGABYTE);
    assert_eq!(ask(&mut other, "set other 1"), "OK");
    base::poll::until(|| ask(&mut other, "script kill") == "OK");
    assert!(client.reply().as_error().is_some());
    assert_eq!(ask(&mut other, "set other 2"), "OK");
    assert_eq!(server.info("evicted_keys"), 0);
}

/// Starts a server with `maxmemory` at 85% of its limit, and fills that.
fn full(options: &str) -> Server {
    let server = start(&format!("--maxmemory 81mb {options}"));
    let keys = (81 * MEGABYTE - server.info("used_memory")) / 20_600;
    ask(&mut server.connect(), &format!("debug populate {keys} key 20000"));
    server
}

#[test]
fn a_request_that_cannot_fit_gets_an_error_and_evicts_little() {
    for backend in ["auto", "epoll"] {
        let server = full(&format!("--maxmemory-policy allkeys-lru --io-backend {backend}"));
        let mut client = server.connect();
        ask(&mut client, "multi");
        assert!(
            client
                .call(&["set", "key", &"x".repeat(70 << 20)])
                .as_error()
                .unwrap()
                .starts_with("OOM")
        );
        assert!(ask(&mut client, "exec").starts_with("EXECABORT"));
        client.call(&["set", "key", &"x".repeat(100_000)]);
        client.send(
            &[request(&[&["mget"][..], &["key"].repeat(2_000)].concat()), request(&["ping"])]
                .concat(),
        );
        assert!(client.reply().as_error().unwrap().starts_with("OOM"));
        assert!(client.reply().is_status("PONG"));
        assert!(server.info("evicted_keys") < 200);
    }
}

#[test]
fn a_full_cache_makes_room_for_a_request_and_for_a_reply() {
    let value = "x".repeat(20_000);
    let mset = [&["mset"][..], &["key", &value].repeat(350)].concat();
    let mget = [&["mget"][..], &["key"; 500]].concat();
    for words in [mset, mget] {
        let server = full("--maxmemory-policy allkeys-lru");
        let mut client = server.connect();
        client.call(&["set", "key", &value]);
        assert_eq!(client.call(&words).as_error(), None, "{}", words[0]);
        assert!(server.info("evicted_keys") < 1_200);
        assert_eq!(server.info("maxmemory_effective"), 81 * MEGABYTE);
    }
}

/// Starts a full cache in which every key can be evicted, except for `key`, which has 20 KB.
fn full_around_one_key() -> Server {
    let server = start("--maxmemory 81mb --maxmemory-policy volatile-lru");
    let mut client = server.connect();
    let value = "x".repeat(20_000);
    for key in (0..).take_while(|key| key % 50 != 0 || server.info("evicted_keys") == 0) {
        assert!(client.call(&["set", &format!("key:{key}"), &value, "ex", "1000"]).is_status("OK"));
    }
    assert!(client.call(&["set", "key", &value]).is_status("OK"));
    server
}

#[test]
fn a_full_cache_makes_room_for_a_transaction() {
    // A script moves the transaction to the script thread.
    for last in [&["del", "key"][..], &["eval", "return redis.call('del', 'key')", "0"]] {
        let server = full_around_one_key();
        let mut client = server.connect();
        ask(&mut client, "watch key");
        ask(&mut client, "multi");
        for _ in 0..500 {
            ask(&mut client, "get key");
        }
        client.call(last);
        let reply = client.call(&["exec"]);
        let replies = reply.as_array().unwrap_or_else(|| panic!("{reply:?}"));
        assert!(
            replies[..500]
                .iter()
                .all(|one| one.as_bytes().is_some_and(|text| text.len() == 20_000))
        );
        assert_eq!(replies[500].as_integer(), Some(1));
        assert_eq!(server.info("watching_clients"), 0);
        assert!(server.info("evicted_keys") < 1_200);
    }
}

#[test]
fn a_full_cache_makes_room_for_a_script() {
    let server = full_around_one_key();
    let script = "local all = {} for i = 1, 450 do all[i] = redis.call('get', 'key') .. i end
                  return redis.call('incrby', 'count', #all)";
    let reply = server.connect().call(&["eval", script, "0"]);
    assert_eq!(reply.as_integer(), Some(450), "{reply:?}");
    assert!(server.info("evicted_keys") < 1_200);
}

#[test]
fn a_full_cache_makes_room_for_a_search() {
    let server = start("--maxmemory 81mb --maxmemory-policy allkeys-lru");
    let mut client = server.connect();
    assert_eq!(ask(&mut client, "ft.create index schema number numeric"), "OK");
    let value = "x".repeat(20_000);
    for key in (0..).take_while(|key| key % 50 != 0 || server.info("evicted_keys") == 0) {
        let key = key.to_string();
        assert_eq!(client.call(&["hset", &key, "number", &key, "body", &value]).as_error(), None);
    }
    let reply = client.call(&["ft.search", "index", "*", "limit", "0", "200"]);
    assert_eq!(reply.as_error(), None);
    assert_eq!(reply.as_array().unwrap().len(), 1 + 2 * 200);
    assert!(server.info("evicted_keys") < 1_200);
}

#[test]
fn a_full_cache_stores_all_values_of_a_transaction_or_script() {
    let value = "x".repeat(100_000);
    let store = "for i = 1, #ARGV do redis.call('set', 'new:' .. i, ARGV[i]) end";
    let script = request(&[&["eval", store, "0"][..], &[&value[..]; 60]].concat());
    let writes = (0..120).flat_map(|key| request(&["set", &format!("new:{key}"), &value]));
    let transaction = [request(&["multi"]), writes.collect(), request(&["exec"])].concat();
    for (requests, replies, keys) in [(script, 1, 60), (transaction, 122, 120)] {
        let server = full_around_one_key();
        let mut client = server.connect();
        client.send(&requests);
        (0..replies).for_each(|_| assert_eq!(client.reply().as_error(), None));
        assert_eq!(client.call(&["keys", "new:*"]).as_array().unwrap().len(), keys);
    }
}

#[test]
fn a_transaction_that_cannot_fit_is_discarded_on_an_open_connection() {
    let server = full_around_one_key();
    let mut client = server.connect();
    let write = request(&["set", "new", &"x".repeat(100_000)]);
    client.send(&[request(&["multi"]), write.repeat(1_000), request(&["exec"])].concat());
    let errors: Vec<_> =
        (0..1_002).filter_map(|_| Some(client.reply().as_error()?.into_owned())).collect();
    assert!(errors[0].starts_with("OOM"), "{errors:?}");
    assert!(errors[errors.len() - 1].starts_with("EXECABORT"), "{errors:?}");
    assert_eq!(client.call(&["exists", "new", "key"]).as_integer(), Some(1));
}

#[test]
fn many_writers_wait_for_room() {
    let server = full("--maxmemory-policy allkeys-lru");
    let write = request(&["set", "key", &"x".repeat(200_000)]);
    thread::scope(|scope| {
        for mut client in [(); 100].map(|()| server.connect()) {
            let (start, rest) = write.split_at(1_000);
            client.send(start);
            scope.spawn(move || {
                client.send(rest);
                client.expect(b"+OK\r\n");
            });
        }
    });
}

#[test]
fn an_index_definition_is_not_copied_beyond_the_limit() {
    let server = full("--maxmemory-policy allkeys-lru");
    let mut client = server.connect();
    assert_eq!(ask(&mut client, "ft.create index prefix 1 none: schema body text"), "OK");
    let mut aliases = (0..100).map(|number| format!("{number}{}", "x".repeat(200_000)));
    let error = aliases.find_map(|alias| {
        Some(client.call(&["ft.aliasadd", &alias, "index"]).as_error()?.into_owned())
    });
    assert!(error.is_some_and(|error| error.starts_with("OOM")));
    assert_eq!(ask(&mut client, "ft.dropindex index"), "OK");
}

#[test]
fn a_dictionary_is_not_copied_beyond_the_limit() {
    let server = start("--rdb-key-save-delay 1000000");
    let mut client = server.connect();
    for term in 0..600 {
        client.call(&["ft.dictadd", "terms", &format!("{term}{}", "x".repeat(100_000))]);
    }
    ask(&mut client, "debug populate 1000");
    ask(&mut client, "bgsave");
    assert!(ask(&mut client, "ft.dictadd terms new").starts_with("OOM"));
}

#[test]
fn an_edit_of_a_dictionary_does_not_copy_the_names_of_the_others() {
    let server = start("");
    let mut client = server.connect();
    for number in 0..300 {
        let name = format!("{number}{}", "x".repeat(200_000));
        assert_eq!(client.call(&["ft.dictadd", &name, "term"]).as_integer(), Some(1));
    }
    assert!(peak_bytes(&server).unwrap() < 130 * MEGABYTE);
}

#[test]
fn a_script_that_has_written_runs_only_once() {
    let server = full_around_one_key();
    let mut client = server.connect();
    let script = "redis.call('incr', 'count')
                  local all = {} for i = 1, 5000 do all[i] = redis.call('get', 'key') .. i end";
    assert!(client.call(&["eval", script, "0"]).is_error());
    assert_eq!(ask(&mut client, "incrby count 0"), "Integer(1)");
}

#[test]
fn a_transaction_does_not_delete_what_it_cannot_return() {
    let server = full_around_one_key();
    let mut client = server.connect();
    ask(&mut client, "multi");
    client.call(&[&["mget"][..], &["key"].repeat(2_000)].concat());
    ask(&mut client, "del key");
    assert!(
        ask(&mut client, "exec").starts_with("EXECABORT Transaction discarded because of: OOM")
    );
    assert_eq!(ask(&mut client, "exists key"), "Integer(1)");
    assert!(server.info("evicted_keys") < 200);
}

#[test]
fn subscribers_share_a_large_message() {
    let server = full("");
    let mut subscribers: Vec<_> = (0..100).map(|_| server.connect()).collect();
    for subscriber in &mut subscribers {
        ask(subscriber, "subscribe events");
    }
    let messages = ["first", &"x".repeat(300_000), "last"];
    let mut publisher = server.connect();
    for message in messages {
        assert_eq!(publisher.call(&["publish", "events", message]).as_integer(), Some(100));
    }
    for subscriber in &mut subscribers {
        for message in messages {
            subscriber.expect(&request(&["message", "events", message]));
        }
    }
}

#[test]
fn no_evict_does_not_let_a_subscriber_fill_the_process() {
    let server = full("");
    let [mut subscriber, mut publisher] = [(); 2].map(|()| server.connect());
    publisher.set("client-output-buffer-limit", "pubsub 0 0 0");
    ask(&mut subscriber, "client no-evict on");
    ask(&mut subscriber, "subscribe events");
    let message = "x".repeat(10_000);
    let is_unheard = |_| publisher.call(&["publish", "events", &message]).as_integer() == Some(0);
    assert!((0..10_000).any(is_unheard));
    assert_eq!(server.info("evicted_clients"), 1);
}

#[test]
fn clients_that_do_not_read_cannot_empty_a_full_cache() {
    let server = full("--maxmemory-policy allkeys-lru");
    let mut client = server.connect();
    client.call(&["set", "key", &"x".repeat(20_000)]);
    let mget = request(&[&["mget"][..], &["key"; 20]].concat());
    let mut jobs: Vec<_> = (0..100).map(|_| server.connect()).collect();
    for job in &mut jobs {
        job.send(&mget.repeat(3));
    }
    server.wait_for_info_that("evicted_clients", |count| count > 0);
    assert!(server.info("evicted_keys") < 2_000);
}

#[test]
fn at_the_limit_only_writes_that_free_memory_run() {
    let server = start("");
    let mut client = server.connect();
    ask(&mut client, "xgroup create stream group 0 mkstream");
    ask(&mut client, "debug populate 1500 key 20000");
    client.set("maxmemory-process", "24mb");
    base::poll::until(|| ask(&mut client, "expire key:0 1000").starts_with("OOM"));
    for line in ["xreadgroup group group a streams stream >", "xautoclaim stream group a 0 0"] {
        assert!(ask(&mut client, line).starts_with("OOM"), "{line}");
    }
    for line in ["expire key:2 0", "pexpire key:3 -1", "expireat key:4 1700000000"] {
        assert_eq!(ask(&mut client, line), "Integer(1)", "{line}");
    }
    assert!(ask(&mut client, "pexpireat key:5 9000000000000").starts_with("OOM"));
    for line in ["xack stream group 1", "del key:1", "json.del document", "lpop list", "flushall"] {
        assert!(!ask(&mut client, line).starts_with("OOM"), "{line}");
    }
}

#[test]
fn pipelines_of_deletions_run_at_the_limit_and_take_little_memory() {
    let server = start("--io-threads 4 --io-threads-always-active yes");
    let mut clients = [(); 4].map(|()| server.connect());
    assert!(overfill(&server).is_some());
    for client in &mut clients {
        assert_eq!(ask(client, "ping"), "PONG");
    }
    let before = peak_bytes(&server).unwrap();
    let pipeline = request(&["del", &"x".repeat(8_000)]).repeat(1_000);
    thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(|| {
                client.send(&pipeline);
                client.expect(&b":0\r\n".repeat(1_000));
            });
        }
    });
    let grown = peak_bytes(&server).unwrap() - before;
    assert!(grown < 3 * MEGABYTE, "{grown}");
}

#[test]
fn writes_after_a_flush_wait_until_its_memory_is_freed() {
    for policy in ["noeviction", "allkeys-lru"] {
        let server = start(&format!("--maxmemory-policy {policy}"));
        let mut client = server.connect();
        ask(&mut client, "debug populate 100 kept");
        ask(&mut client, "select 1");
        ask(&mut client, "debug populate 300000 flushed 100");
        client.send(
            b"multi\r\nconfig set maxmemory 20mb\r\nflushdb sync\r\nexec\r\nset new value\r\n",
        );
        client.expect(b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n+OK\r\n");
        assert_eq!(server.info("evicted_keys"), 0, "{policy}");
    }
}

#[test]
fn short_writes_in_a_transaction_stop_at_the_limit() {
    let server = start("");
    let mut client = server.connect();
    ask(&mut client, "multi");
    for key in 0..400 {
        ask(&mut client, &format!("setrange {key} 500000 x"));
    }
    assert!(client.call(&["exec"]).as_array().unwrap()[399].is_error());
    assert!(server.info("used_memory_process") < 100 * MEGABYTE);
}

#[test]
fn the_codecs_of_scripts_stop_at_the_limit() {
    let server = full("");
    let before = peak_bytes(&server).unwrap();
    for call in [
        "cjson.encode(parts)",
        "cmsgpack.pack(parts)",
        "struct.pack(('c0'):rep(999), unpack(parts))",
        "redis.call('exists', unpack(parts))",
        "cmsgpack.unpack(string.char(0xdd, 0, 12, 0, 0) .. string.char(0x90):rep(12 * 2^16))",
    ] {
        let script = format!(
            "local parts = {{('x'):rep(2^16)}} for i = 2, 999 do parts[i] = parts[1] end return #{call}"
        );
        let reply = server.connect().call(&["eval", &script, "0"]);
        assert!(reply.as_error().unwrap().contains("not enough memory"), "{call}: {reply:?}");
        assert!(peak_bytes(&server).unwrap() < before + 32 * MEGABYTE, "{call}");
    }
}

#[test]
fn a_command_that_would_allocate_beyond_the_limit_changes_nothing() {
    let server = start("--maxmemory 80mb");
    let mut client = server.connect();
    let fill = "for i = 1, 1000 do
                  local member = string.rep('x', 4000) .. ARGV[1] .. ':' .. i
                  redis.call('zadd', 'members', i, member)
                end";
    for part in 0..14 {
        assert_eq!(client.call(&["eval", fill, "0", &part.to_string()]).as_error(), None);
    }
    for line in [
        "setrange new 400000000 x",
        "setbit new 4000000000 1",
        "bitfield new set u8 4000000000 1",
        "copy members new",
        "zunionstore new 1 members",
        "zinterstore new 1 members",
        "zrangestore new members 0 -1",
        "sort members alpha store new",
    ] {
        assert!(ask(&mut client, line).starts_with("OOM "), "{line}");
    }
    assert_eq!(ask(&mut client, "dbsize"), "Integer(1)");
    assert_eq!(ask(&mut client, "zrangestore new members 0 9"), "Integer(10)");
}

#[test]
fn the_writes_of_a_script_stop_at_the_limit() {
    let server = start("");
    let mut client = server.connect();
    let fill = "for i = 1, 10000 do redis.call('set', i, string.rep('x', 20000)) end";
    let reply = client.call(&["eval", fill, "0"]);
    assert!(reply.as_error().is_some_and(|error| error.contains("OOM")), "{reply:?}");
    assert!(server.info("used_memory_peak") < 96 * MEGABYTE);
}

#[test]
fn a_limit_without_its_unit_is_refused() {
    let server = start("");
    let reply = server.connect().call(&["config", "set", "maxmemory-process", "512"]);
    assert!(reply.as_error().is_some_and(|error| error.contains("at least 16mb")), "{reply:?}");
}

#[test]
fn a_large_document_is_saved_without_a_copy() {
    let server = start("");
    let mut client = server.connect();
    let item = format!(r#"{{"text":"{}\n","list":[1,2.5,null]}}"#, "x".repeat(10_000));
    ask(&mut client, "json.set document $ []");
    for _ in 0..2_000 {
        assert_eq!(client.call(&["json.arrappend", "document", "$", &item]).as_error(), None);
    }
    assert_eq!(ask(&mut client, "save"), "OK");
    let peak = server.info("used_memory_peak");
    assert!(peak < server.info("used_memory") + 10 * MEGABYTE, "{peak} bytes");
    let restarted = Server::start_in(server.kill(), &[]).unwrap();
    let text = restarted.connect().call(&["json.get", "document"]);
    assert!(text.as_bytes() == Some(format!("[{}]", vec![item; 2_000].join(",")).as_bytes()));
}
