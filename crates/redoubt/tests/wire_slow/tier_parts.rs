//! Tiered storage of large values, and of requests whose cold values exceed the free memory.

use crate::support::budget::peak_bytes;
use crate::support::server::{Client, Server, ask, request, wait_until};
use crate::support::tier::{ALL_COLD, compare, corrupt, each_key, options, start, value};
use resp::value::Value;
use std::net::TcpStream;

/// A cache in a container of 96 MB.
const LIMITED: &str = "--storage-provider flash tier 1 --maxmemory-process 96mb --maxmemory 80mb \
                       --maxmemory-policy allkeys-lru --io-threads 2";

/// Creates the keys `hash`, `set`, `zset` and `text`, with 1 to 2 MB each.
fn create_large_values(client: &mut Client<TcpStream>) {
    let script = "for i = 1, 4000 do
        local member = i .. ('m'):rep(i % 600)
        redis.call('hset', 'hash', i, member)
        redis.call('sadd', 'set', member)
        redis.call('zadd', 'zset', i / 7, member)
        redis.call('append', 'text', member)
    end";
    assert_eq!(client.call(&["eval", script, "0"]).as_error(), None);
}

/// Starts a server whose large values are on disk between commands.
fn start_cold() -> Server {
    let server = start("--storage-provider flash tier");
    let mut client = server.connect();
    create_large_values(&mut client);
    client.set("tier-offload-all", "yes");
    server.wait_for_info("tier_keys", 4);
    server
}

/// Stores `count` sets, whose keys are numbers, with `members` of 8 KB each.
fn store_sets(server: &Server, count: usize, members: usize) {
    let add = |at: usize| request(&["sadd", &(at / members).to_string(), &value(at, 0)]);
    each_key(server, 0..count * members, add, |_, reply| assert_eq!(reply.as_error(), None));
}

#[test]
fn values_in_parts_behave_like_values_in_memory() {
    let servers = [start_cold(), start("")];
    let mut clients = servers.each_ref().map(Server::connect);
    create_large_values(&mut clients[1]);
    compare(
        &mut clients,
        "type hash; object encoding set; hget hash 255; zrange zset 100 102 withscores; getrange text 262140 262150
         hset hash 1 new; srem set 1m; zadd zset -inf 2mm; setrange text 300000 new; expire set 9999; rename zset other
         eval redis.call('del','hash')redis.call('keys','x') 0; copy set hash; swapdb 0 1; swapdb 0 1; debug digest
         config set rdbcompression yes; debug reload; debug digest; flushall",
    );
    servers[0].wait_for_info("tier_disk_bytes", 0);
}

#[test]
fn a_hash_in_parts_retains_the_expiries_of_its_fields() {
    let servers = [start_cold(), start("")];
    let mut clients = servers.each_ref().map(Server::connect);
    create_large_values(&mut clients[1]);
    compare(
        &mut clients,
        "hexpireat hash 9000000000 fields 2 7 8; hexpireat hash 8000000000 fields 1 9",
    );
    for format in ["redis", "valkey"] {
        servers[0].wait_for_info("tier_keys", 4);
        compare(
            &mut clients,
            &format!(
                "config set rdb-format {format}; debug reload; hexpiretime hash fields 4 7 8 9 10; debug digest"
            ),
        );
    }
}

#[test]
fn a_cache_moves_large_hashes_whose_fields_then_expire() {
    const HASHES: usize = 12;
    const FIELDS: usize = 1_200;
    let server = start(LIMITED);
    let mut client = server.connect();
    ask(&mut client, "debug set-active-expire 0");
    for key in (0..HASHES).map(|key| key.to_string()) {
        let set = |field: usize| request(&["hset", &key, &field.to_string(), &value(field, 0)]);
        each_key(&server, 0..FIELDS, set, |_, reply| assert_eq!(reply.as_error(), None));
        assert_eq!(client.call(&["hpexpire", &key, "1", "fields", "1", "0"]).as_error(), None);
    }
    let loaded = server.info("tier_blocking_reads");
    ask(&mut client, "debug set-active-expire 1");
    let expired = format!("expired_subkeys:{HASHES}");
    base::poll::until(|| ask(&mut client, "info stats").contains(&expired));
    assert_eq!(server.infos(["evicted_keys", "tier_blocking_reads"]), [0, loaded]);
    assert_eq!(ask(&mut client, "hlen 0"), format!("Integer({})", FIELDS - 1));
}

#[test]
fn indexes_and_sort_read_fields_without_loading_the_hash() {
    let server = start_cold();
    let mut client = server.connect();
    ask(&mut client, "hset hash kind large price 17");
    ask(&mut client, "expire hash 9999");
    ask(&mut client, "rpush names hash set absent");
    let field = |text: &str| Value::Bulk(text.as_bytes().to_vec());
    let sorted = client.call(&["sort", "names", "by", "nosort", "get", "*->price"]);
    assert_eq!(sorted.as_array().unwrap()[0], field("17"));
    assert!(sorted.as_array().unwrap()[1..].iter().all(|value| value.as_bytes().is_none()));
    let loaded = server.info("tier_loaded_values");
    assert_eq!(
        ask(&mut client, "ft.create index filter @kind=='large' schema price numeric"),
        "OK"
    );
    let found = client.call(&["ft.search", "index", "@price:[17 17]", "nocontent"]);
    assert_eq!(found.as_array().unwrap(), [Value::Integer(1), field("hash")]);
    assert_eq!(server.info("tier_loaded_values"), loaded);
}

#[test]
fn sort_deletes_an_expired_field_of_a_hash_in_parts() {
    let server = start_cold();
    let mut client = server.connect();
    ask(&mut client, "debug set-active-expire 0");
    ask(&mut client, "rpush names hash");
    ask(&mut client, "hpexpire hash 1 fields 1 7");
    let get = ["sort", "names", "by", "nosort", "get", "*->7"];
    base::poll::until(|| client.call(&get).as_array().unwrap()[0].as_bytes().is_none());
    assert_eq!(server.info("expired_subkeys"), 1);
}

#[test]
fn an_aof_rewrite_converts_no_large_value_to_commands() {
    let server = start_cold();
    let mut client = server.connect();
    client.set("aof-use-rdb-preamble", "no");
    client.set("appendonly", "yes");
    let base = format!("/proc/{}/cwd/appendonlydir/appendonly.aof.1.base.rdb", server.pid());
    wait_until(|| std::fs::exists(&base).unwrap(), || "the base file is no snapshot".to_owned());
}

#[test]
fn a_small_change_writes_only_its_part() {
    let server = start_cold();
    let mut client = server.connect();
    for line in ["hset hash N new", "sadd set N", "zadd zset N0 N", "setrange text N new"] {
        let before = server.info("tier_written_bytes");
        for round in 1..=5 {
            assert!(
                ask(&mut client, &line.replace('N', &round.to_string())).starts_with("Integer")
            );
        }
        let written = server.info("tier_written_bytes") - before;
        assert!(written < 4 << 20, "{line}: {written} bytes");
    }
}

#[test]
fn a_snapshot_retains_the_parts_of_deleted_values() {
    let server = start_cold();
    let mut client = server.connect();
    let digest = ask(&mut client, "debug digest");
    client.set("rdb-key-save-delay", "1000000");
    ask(&mut client, "bgsave");
    ask(&mut client, "del hash set zset text");
    client.set("rdb-key-save-delay", "0");
    server.wait_for_info("rdb_bgsave_in_progress", 0);
    server.wait_for_info("tier_live_bytes", 0);
    let server = Server::start_in(server.kill(), &options(ALL_COLD)).unwrap();
    assert_eq!(ask(&mut server.connect(), "debug digest"), digest);
}

#[test]
fn a_corrupt_part_is_an_error() {
    let server = start_cold();
    assert!(corrupt(&server, b"1234mmm") > 0);
    assert!(ask(&mut server.connect(), "hlen hash").starts_with("IOERR "));
}

#[test]
fn a_cache_moves_large_collections_instead_of_evicting_them() {
    let server = start(LIMITED);
    store_sets(&server, 5, 2_500);
    let mut client = server.connect();
    for key in 0..5 {
        assert_eq!(ask(&mut client, &format!("scard {key}")), "Integer(2500)");
    }
    assert_eq!(ask(&mut client, "smove 0 1 absent"), "Integer(0)");
    assert_eq!(ask(&mut client, "eval return(redis.call('scard',2)) 0"), "Integer(2500)");
    assert_eq!(server.info("evicted_keys"), 0);
}

#[test]
fn a_transaction_changes_more_than_fits_and_a_single_command_is_refused() {
    const KEYS: usize = 700;
    let server = start(LIMITED);
    let create = |key: usize| request(&["setrange", &key.to_string(), "199999", "!"]);
    each_key(&server, 0..KEYS, create, |_, reply| assert_eq!(reply.as_error(), None));
    let peak_before = peak_bytes(&server).unwrap();
    let mut client = server.connect();
    let keys: Vec<_> = (0..KEYS).map(|key| key.to_string()).collect();
    let reply = ask(&mut client, &format!("bitop xor 0 {}", keys.join(" ")));
    assert!(reply.starts_with("OOM "), "{reply}");
    ask(&mut client, "multi");
    for key in &keys {
        ask(&mut client, &format!("setbit {key} 0 1"));
    }
    let replies = client.call(&["exec"]);
    assert!(
        replies.as_array().unwrap().iter().all(|reply| reply.as_integer() == Some(0)),
        "{replies:?}"
    );
    assert_eq!(ask(&mut client, "bitcount 0"), "Integer(3)");
    let growth = peak_bytes(&server).unwrap().saturating_sub(peak_before);
    assert!(growth < 40 << 20, "{growth} bytes");
}

#[test]
fn a_tier_on_the_volume_of_dir_leaves_room_for_snapshots() {
    let server = start("--storage-provider flash tier --maxmemory 16mb");
    let mut client = server.connect();
    let share_percent = || {
        let volume = rustix::fs::statvfs(format!("/proc/{}/cwd", server.pid())).unwrap();
        server.info("tier_max_bytes") / (volume.f_bavail * volume.f_frsize / 100)
    };
    for (save, expected) in [("3600 1", 25..=33), ("", 90..=u64::MAX)] {
        client.set("save", save);
        wait_until(|| expected.contains(&share_percent()), || format!("{}%", share_percent()));
    }
}
