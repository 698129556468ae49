//! Tiered storage. The expected replies are those of a server without it.

use crate::support::backup;
use crate::support::server::{Server, ask, request, wait_until};
use crate::support::tier::{
    ALL_COLD, MAXMEMORY, SMALL_MEMORY, VALUE_BYTES, compare, corrupt, each_key, options, start,
    tier_files, value,
};
use resp::value::Value;
use std::ops::Range;
use std::{fs, thread};

/// The number of keys whose values need about 3 times `maxmemory`.
const KEYS: usize = 6_000;

fn write(server: &Server, keys: Range<usize>, version: usize) {
    let set = |key: usize| request(&["set", &key.to_string(), &value(key, version)]);
    each_key(server, keys, set, |_, reply| assert_eq!(reply.as_error(), None));
}

fn verify(server: &Server, keys: Range<usize>, version: impl Fn(usize) -> usize) {
    let get = |key: usize| request(&["get", &key.to_string()]);
    each_key(server, keys, get, |key, reply| {
        assert!(reply.as_bytes() == Some(value(key, version(key)).as_bytes()), "key {key}");
    });
}

#[track_caller]
fn assert_within_memory(server: &Server) {
    let [peak, on_disk] = server.infos(["used_memory_peak", "tier_keys"]);
    assert!(
        peak < MAXMEMORY * 5 / 2 && on_disk > KEYS as u64 / 2,
        "{peak} bytes, {on_disk} on disk"
    );
}

#[test]
fn a_dataset_larger_than_memory_is_complete_and_its_files_are_bounded() {
    let server = start(&format!("{SMALL_MEMORY} --maxmemory-policy allkeys-lru"));
    write(&server, 0..KEYS, 0);
    for command in
        ["exists K", "type K", "expire K 9999", "ttl K", "persist K", "touch K", "set K x nx"]
    {
        let line =
            |key: usize| format!("{}\r\n", command.replace('K', &key.to_string())).into_bytes();
        each_key(&server, 0..KEYS, line, |_, reply| assert_eq!(reply.as_error(), None));
    }
    assert_eq!(server.infos(["tier_loaded_values", "tier_reads"]), [0, 0]);
    verify(&server, 0..KEYS, |_| 0);
    let [loaded, blocking] = server.infos(["tier_loaded_values", "tier_blocking_reads"]);
    assert!(loaded > KEYS as u64 / 2 && blocking < loaded / 2, "{blocking} of {loaded}");
    // Overwriting 90% of the keys leaves every file sparse, and none empty.
    for version in 1..=2 {
        (0..KEYS).step_by(20).for_each(|key| write(&server, key + 2..key + 20, version));
    }
    let sizes = || server.infos(["tier_disk_bytes", "tier_live_bytes", "tier_compacted_bytes"]);
    wait_until(
        || matches!(sizes(), [disk, live, compacted] if compacted > 0 && disk < 2 * live),
        || format!("{:?}", sizes()),
    );
    verify(&server, 0..KEYS, |key| if key % 20 < 2 { 0 } else { 2 });
    assert_within_memory(&server);
    assert_eq!(server.info("evicted_keys"), 0);
    assert_eq!(ask(&mut server.connect(), "flushall async"), "OK");
    server.wait_for_info("tier_disk_bytes", 0);
}

#[test]
fn a_transaction_reads_more_than_fits_into_memory() {
    let server = start(SMALL_MEMORY);
    write(&server, 0..KEYS, 0);
    let mut client = server.connect();
    ask(&mut client, "multi");
    for key in 0..KEYS {
        ask(&mut client, &format!("getrange {key} 0 8"));
    }
    ask(&mut client, "append 0 !");
    ask(&mut client, "strlen 0");
    let replies = client.call(&["exec"]);
    for (key, reply) in replies.as_array().unwrap()[..KEYS].iter().enumerate() {
        assert_eq!(reply.as_bytes(), Some(format!("{key:09}").as_bytes()));
    }
    assert_within_memory(&server);
    assert_eq!(ask(&mut client, "getrange 0 -1 -1"), "!");
}

#[test]
fn client_list_reports_a_command_only_after_its_values_are_loaded() {
    let server = start(&format!("{ALL_COLD} --io-threads 1"));
    let mut client = server.connect();
    let mut observer = server.connect();
    let list = ["client", "list", "id", &client.id()];
    for round in 0..20 {
        ask(&mut observer, "set key old");
        let (setup, command, reply) = match round % 2 {
            0 => (&["multi", "get key"][..], &["exec"][..], &b"*1\r\n$3\r\nold\r\n"[..]),
            _ => (&["ping"][..], &["get", "key"][..], &b"$3\r\nold\r\n"[..]),
        };
        for line in setup {
            ask(&mut client, line);
        }
        client.send(&request(command));
        let shown = format!(" cmd={} ", command[0]);
        let is_shown = || observer.call(&list).as_text().is_some_and(|text| text.contains(&shown));
        wait_until(is_shown, || format!("no{shown}"));
        ask(&mut observer, "set key new");
        client.expect(reply);
    }
}

#[test]
fn a_script_reads_and_writes_more_than_fits_into_memory() {
    let server = start(SMALL_MEMORY);
    let mut client = server.connect();
    for command in ["'setrange', key, 199999, '!'", "'strlen', key", "'setrange', key, 0, '?'"] {
        let script = format!(
            "for key = 1, 250 do assert(redis.call({command}) == 200000) end
             return tonumber(redis.call('info', 'memory'):match('used_memory:(%d+)'))"
        );
        let reply = client.call(&["eval", &script, "0"]);
        let is_bounded =
            matches!(reply, Value::Integer(used) if used.unsigned_abs() < 2 * MAXMEMORY);
        assert!(is_bounded, "{command}: {reply:?}");
    }
    assert_eq!(ask(&mut client, "getrange 1 0 0"), "?");
}

#[test]
fn the_effects_of_a_large_script_are_replayed_within_the_limit() {
    let line = format!("{SMALL_MEMORY} --appendonly yes --auto-aof-rewrite-percentage 0");
    let primary = start(&line);
    let replica = start(SMALL_MEMORY);
    ask(&mut replica.connect(), &format!("replicaof 127.0.0.1 {}", primary.port));
    let mut client = primary.connect();
    let mut reader = replica.connect();
    primary.wait_for_info("connected_slaves", 1);
    ask(&mut client, "set before 1");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    let script = "for key = 1, 300 do redis.call('setrange', key, 199999, '!') end";
    assert_eq!(client.call(&["eval", script, "0"]).as_error(), None);
    wait_until(
        || match ask(&mut reader, "exists 1 300").as_str() {
            "Integer(0)" => false,
            reply => reply == "Integer(2)" || panic!("the transaction is not atomic: {reply}"),
        },
        || "the script is not replicated".to_owned(),
    );
    let restarted = Server::start_in(primary.kill(), &options(&line)).unwrap();
    for server in [&replica, &restarted] {
        assert_eq!(ask(&mut server.connect(), "getrange 300 -1 -1"), "!");
        let peak = server.info("used_memory_peak");
        assert!(peak < MAXMEMORY * 5 / 2, "{peak} bytes");
    }
}

#[test]
fn a_snapshot_has_the_values_of_its_instant_and_loads_within_the_limit() {
    let server = start(SMALL_MEMORY);
    write(&server, 0..KEYS, 0);
    let mut client = server.connect();
    client.set("rdb-key-save-delay", "1000000");
    assert_eq!(ask(&mut client, "bgsave"), "Background saving started");
    write(&server, 0..KEYS / 2, 1);
    verify(&server, KEYS / 2..KEYS * 3 / 4, |_| 0);
    assert_eq!(server.info("rdb_bgsave_in_progress"), 1);
    client.set("rdb-key-save-delay", "0");
    server.wait_for_info("rdb_bgsave_in_progress", 0);
    let server = Server::start_in(server.kill(), &options(SMALL_MEMORY)).unwrap();
    verify(&server, 0..KEYS, |_| 0);
    assert_within_memory(&server);
}

#[test]
fn the_append_only_file_restores_a_large_dataset_after_a_kill() {
    let line = format!("{SMALL_MEMORY} --appendonly yes --auto-aof-rewrite-percentage 0");
    let server = start(&line);
    write(&server, 0..KEYS, 0);
    ask(&mut server.connect(), "bgrewriteaof");
    server.wait_for_info("aof_rewrite_in_progress", 0);
    write(&server, KEYS / 2..KEYS * 3 / 2, 1);
    let server = Server::start_in(server.kill(), &options(&line)).unwrap();
    verify(&server, 0..KEYS * 3 / 2, |key| usize::from(key >= KEYS / 2));
    assert_within_memory(&server);
}

#[test]
fn the_base_file_counts_toward_the_limit_while_later_writes_are_loaded() {
    let line = "--storage-provider flash tier 1 --maxmemory 64mb --appendonly yes --auto-aof-rewrite-percentage 0";
    let server = start(line);
    write(&server, 0..KEYS, 0);
    ask(&mut server.connect(), "bgrewriteaof");
    server.wait_for_info("aof_rewrite_in_progress", 0);
    write(&server, KEYS..KEYS * 5 / 2, 0);
    let server = Server::start_in(server.kill(), &options(line)).unwrap();
    let peak = server.info("used_memory_peak");
    assert!(peak < 80 << 20, "{peak} bytes");
}

#[test]
fn a_replica_replaces_a_large_dataset_and_applies_writes_to_cold_values() {
    let primary = start(SMALL_MEMORY);
    let replica = start(SMALL_MEMORY);
    write(&primary, 0..KEYS, 0);
    write(&replica, 0..KEYS / 2, 9);
    ask(&mut replica.connect(), &format!("replicaof 127.0.0.1 {}", primary.port));
    write(&primary, 0..KEYS / 4, 1);
    let edit = |key: usize| request(&["setrange", &key.to_string(), "0", "0"]);
    each_key(&primary, KEYS / 2..KEYS, edit, |_, reply| assert_eq!(reply.as_error(), None));
    let mut client = primary.connect();
    ask(&mut client, "incr last");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    verify(&replica, 0..KEYS, |key| usize::from(key < KEYS / 4));
    assert_within_memory(&replica);
}

#[test]
fn a_full_sync_offloads_the_old_values_of_a_replica_whose_memory_is_full() {
    let primary = start("");
    let replica = start(SMALL_MEMORY);
    write(&primary, 0..1000, 0);
    write(&replica, 0..KEYS / 2, 9);
    let mut client = primary.connect();
    client.set("rdb-key-save-delay", "1000000");
    ask(&mut replica.connect(), &format!("replicaof 127.0.0.1 {}", primary.port));
    replica.wait_for_info_that("tier_keys", |cold| cold >= KEYS as u64 / 2);
    client.set("rdb-key-save-delay", "0");
    ask(&mut client, "incr last");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    verify(&replica, 0..1000, |_| 0);
}

#[test]
fn a_backup_is_taken_and_verified_with_little_memory() {
    let server = start(SMALL_MEMORY);
    let store = tempfile::tempdir().unwrap();
    write(&server, 0..KEYS / 2, 0);
    backup::backup(&["run", &format!("127.0.0.1:{}", server.port), "--once"], store.path());
    let mut verify = backup::command(&["verify"], store.path());
    let output = verify.env("REDOUBT_RESTORE_MAXMEMORY", "16mb").output().unwrap();
    let expected =
        format!("{} keys, digest {}", KEYS / 2, ask(&mut server.connect(), "debug digest"));
    assert!(String::from_utf8_lossy(&output.stdout).contains(&expected), "{output:?}");
}

/// Sends `command` with each key and its value until one is rejected, and returns the number of keys.
fn fill_disk(server: &Server, command: &str) -> usize {
    let mut client = server.connect();
    let is_rejected = |key: &usize| {
        let line = command.replace('K', &key.to_string()).replace('V', &value(*key, 0));
        ask(&mut client, &line).contains("OOM")
    };
    (0..8 * KEYS).find(is_rejected).expect("an OOM error")
}

#[test]
fn deleting_a_tenth_of_the_keys_frees_a_full_disk() {
    let server = start("--storage-provider flash tier 48mb --maxmemory 16mb");
    let stored = fill_disk(&server, "set K V");
    let delete = |key: usize| request(&["del", &(10 * key).to_string()]);
    each_key(&server, 0..stored / 10, delete, |_, reply| assert_eq!(reply, Value::Integer(1)));
    server.wait_for_info_that("used_memory", |used| used < MAXMEMORY * 9 / 10);
    write(&server, stored..stored + stored / 16, 0);
}

#[test]
fn values_that_shrink_on_a_full_disk_wait_for_its_compaction() {
    let server = start("--storage-provider flash tier 64mb --maxmemory 16mb");
    let stored = fill_disk(&server, "hset K a V b V c 1");
    let mut highest = 0;
    // A stride spreads the dead records over all files.
    let delete = |key: usize| request(&["hdel", &(key * 7919 % stored).to_string(), "c"]);
    each_key(&server, 0..stored / 4, delete, |key, reply| {
        assert_eq!(reply, Value::Integer(1));
        if key % 20 == 0 {
            highest = server.info("used_memory").max(highest);
        }
    });
    assert!(highest < MAXMEMORY * 3 / 2, "{highest}");
}

#[test]
fn large_collections_are_loaded_one_at_a_time() {
    const SETS: usize = 24;
    let server = start(SMALL_MEMORY);
    let members: Vec<_> = (0..15_000).map(|at| format!("{at} member:{at:020}")).collect();
    let mut client = server.connect();
    for part in members.chunks(1000) {
        ask(&mut client, &format!("zadd 0 {}", part.join(" ")));
    }
    for key in 1..SETS {
        assert_eq!(ask(&mut client, &format!("copy 0 {key}")), "Integer(1)");
    }
    let mut clients: Vec<_> = (0..SETS).map(|_| server.connect()).collect();
    for (key, client) in clients.iter_mut().enumerate() {
        client.send(&request(&["zcard", &key.to_string()]));
    }
    for client in &mut clients {
        client.expect(b":15000\r\n");
    }
    let peak = server.info("used_memory_peak");
    assert!(peak < MAXMEMORY * 3 / 2, "{peak}");
}

#[test]
fn a_full_disk_falls_back_to_the_eviction_policy() {
    const READERS: usize = 8;
    let server = start("--storage-provider flash tier 16mb --maxmemory 16mb");
    let mut client = server.connect();
    let stored = fill_disk(&server, "set K V");
    assert!(stored * VALUE_BYTES > 20 << 20, "{stored}");
    let info = || ask(&mut server.connect(), "info tier");
    wait_until(|| info().contains("tier_status:disk_full"), info);
    // Concurrent reads empty the files faster than the values return to them.
    thread::scope(|scope| {
        for reader in 0..READERS {
            let server = &server;
            let keys = stored * reader / READERS..stored * (reader + 1) / READERS;
            scope.spawn(move || (0..2).for_each(|_| verify(server, keys.clone(), |_| 0)));
        }
    });
    server.wait_for_info_that("used_memory", |used| used < MAXMEMORY * 5 / 4);
    client.set("maxmemory-policy", "allkeys-lru");
    write(&server, stored..KEYS, 0);
    let [evicted, disk] = server.infos(["evicted_keys", "tier_disk_bytes"]);
    assert!(evicted > 0 && disk <= 16 << 20, "{evicted} keys, {disk} bytes");
}

#[test]
fn a_cache_evicts_by_disk_bytes_and_its_replica_syncs_within_memory() {
    const CACHE: &str =
        "--storage-provider flash tier 32mb --maxmemory 16mb --maxmemory-policy allkeys-lru";
    let primary = start(CACHE);
    let replica = start(CACHE);
    write(&replica, 0..KEYS / 2, 9);
    let keys = || primary.connect().call(&["dbsize"]).as_integer().unwrap();
    write(&primary, 0..KEYS, 0);
    for first in (KEYS..KEYS * 3 / 2).step_by(200) {
        write(&primary, first..first + 200, 0);
        // The values fill more than half of both the disk and the memory.
        assert!(keys() > 3_300, "{} keys", keys());
    }
    assert!(primary.info("evicted_keys") > 0);
    ask(&mut replica.connect(), &format!("replicaof 127.0.0.1 {}", primary.port));
    let mut client = primary.connect();
    ask(&mut client, "incr last");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    assert!(replica.info("used_memory") < MAXMEMORY * 5 / 4);
}

#[test]
fn sort_and_mget_do_not_keep_the_values_that_they_read() {
    let server = start(SMALL_MEMORY);
    let hset = |key: usize| {
        request(&["hset", &key.to_string(), "rank", &key.to_string(), "body", &value(key, 0)])
    };
    each_key(&server, 0..KEYS, hset, |_, reply| assert_eq!(reply.as_error(), None));
    let mut client = server.connect();
    let keys = (0..KEYS).map(|key| key.to_string()).collect::<Vec<_>>();
    let keys = keys.join(" ");
    ask(&mut client, &format!("sadd all {keys}"));
    // INFO follows in a pipeline, because a transaction would unload the values of MGET itself.
    for (line, expected) in [
        ("sort_ro all by *->rank desc limit 0 1".to_owned(), Some("5999")),
        (format!("mget {keys}"), None),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        client.send(&[request(&words), request(&["info", "memory"])].concat());
        let first = client.reply();
        let info = client.reply();
        assert_eq!(first.as_array().unwrap()[0].as_text().as_deref(), expected);
        let used = client::info::number(&info.as_text().unwrap(), "used_memory").unwrap();
        assert!(used.unsigned_abs() < MAXMEMORY * 3 / 2, "{used} bytes after {line:.7}");
    }
}

#[test]
fn values_that_cannot_be_offloaded_do_not_evict_the_cold_keys() {
    let server =
        start(&format!("{SMALL_MEMORY} --maxmemory-policy allkeys-lru --tier-max-size 10kb"));
    write(&server, 0..KEYS / 2, 0);
    let mut client = server.connect();
    let large = "x".repeat(100_000);
    for number in 0..250 {
        assert_eq!(client.call(&["set", &format!("large:{number}"), &large]).as_error(), None);
    }
    let [evicted, on_disk] = server.infos(["evicted_keys", "tier_keys"]);
    assert!(evicted > 0 && on_disk > KEYS as u64 * 2 / 5, "{evicted} evicted, {on_disk} on disk");
}

#[test]
fn an_index_that_lacks_an_unreadable_document_fails_its_queries() {
    let server = start(ALL_COLD);
    let mut client = server.connect();
    ask(&mut client, "hset bad text precious");
    ask(&mut client, "ping");
    assert!(corrupt(&server, b"precious") > 0);
    assert_eq!(ask(&mut client, "ft.create index schema text text"), "OK");
    let search = || ask(&mut server.connect(), "ft.search index * nocontent");
    wait_until(|| search().starts_with("IOERR "), search);
}

#[test]
fn the_files_are_encrypted_with_encryption_at_rest() {
    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key, "7".repeat(64)).unwrap();
    let server = start(&format!("{ALL_COLD} --encryption-key-file {}", key.path().display()));
    write(&server, 0..5, 0);
    assert_eq!(server.info("tier_keys"), 5);
    let sizes = tier_files(&server).into_iter().map(|path| fs::metadata(path).unwrap().len());
    assert!(sizes.sum::<u64>() >= 5 * VALUE_BYTES as u64);
    assert_eq!(corrupt(&server, b"000000003:000000000;"), 0, "plaintext");
    verify(&server, 0..5, |_| 0);
}

#[test]
fn a_corrupt_value_is_an_error_and_stops_writes() {
    let server = start(ALL_COLD);
    let mut client = server.connect();
    ask(&mut client, "mset bad precious good intact");
    ask(&mut client, "sadd names bad");
    assert!(corrupt(&server, b"precious") > 0);
    for line in
        ["get bad", "mget good bad", "dump bad", "sort_ro names by nosort get *", "debug digest"]
    {
        assert!(ask(&mut client, line).starts_with("IOERR "), "{line}");
    }
    for line in ["eval_ro return(redis.pcall('get','bad')) 0", "save", "set other 1"] {
        assert!(client.call(&line.split(' ').collect::<Vec<_>>()).as_error().is_some(), "{line}");
    }
    assert_eq!(ask(&mut client, "get good"), "intact");
    assert!(server.info("tier_read_errors") > 0);
}

#[test]
fn a_replica_takes_over_after_a_failed_read() {
    let primary = start(ALL_COLD);
    let replica = start(&format!("{ALL_COLD} --replicaof 127.0.0.1 {}", primary.port));
    let mut client = primary.connect();
    ask(&mut client, "set key precious");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    assert!(corrupt(&primary, b"precious") > 0);
    assert!(ask(&mut client, "get key").starts_with("IOERR "));
    let role = || ask(&mut replica.connect(), "info replication");
    wait_until(|| role().contains("role:master"), role);
    assert_eq!(ask(&mut replica.connect(), "get key"), "precious");
}

#[test]
fn queries_read_no_document_for_its_short_fields() {
    let servers = [start(ALL_COLD), start("")];
    let mut clients = servers.each_ref().map(Server::connect);
    compare(
        &mut clients,
        "ft.create h prefix 1 h: schema n numeric tag tag title text body text
         ft.create j on json prefix 1 j: schema $.n as n numeric $.tag as tag tag $.title as title text $.body as body text",
    );
    for at in 0..12 {
        let n = ["1.50", "2", "2.0", "-7"][at % 4];
        let body = format!("{at}").repeat(200);
        let tag = ["\"Red\"", "[\"a\",\"B\"]", "true", "[]"][at % 4];
        compare(
            &mut clients,
            &format!(
                "hset h:{at} n {n} tag {} title Title{at} body {body}
                 json.set j:{at} $ {{\"n\":{n},\"tag\":{tag},\"title\":\"Title{at}\",\"body\":\"{body}\"}}",
                ["Red", "a,B", "red"][at % 3]
            ),
        );
    }
    compare(
        &mut clients,
        "hdel h:1 n; json.del j:1 $.n; json.set j:2 $.n 2; json.set j:3 $.n [4,3]",
    );
    for (query, reads) in [
        ("ft.search I * sortby n nocontent withsortkeys limit 0 99", 0),
        ("ft.search I * sortby title desc return 2 n tag limit 0 99", 0),
        ("ft.aggregate I * load 3 n tag title limit 0 99", 0),
        (
            "ft.aggregate I * groupby 1 @tag reduce sum 1 @n as total sortby 4 @total asc @tag asc",
            0,
        ),
        ("ft.search I * sortby n limit 0 2", 2),
        ("ft.aggregate I * load 1 body sortby 2 @title asc limit 0 3", 3),
        ("ft.search I * sortby body nocontent limit 0 1", 13),
    ] {
        for (index, dialect) in [("h", 2), ("j", 2), ("j", 3)] {
            let before = servers[0].info("tier_reads");
            compare(&mut clients, &format!("{} dialect {dialect}", query.replace('I', index)));
            assert_eq!(servers[0].info("tier_reads") - before, reads, "{query} on {index}");
        }
    }
    compare(&mut clients, "json.set j:0 $.tag null");
    for client in &mut clients {
        let reply = ask(client, "ft.search j * inkeys 1 j:0 return 1 tag");
        assert!(reply.contains("Null"), "a null is not an absent field: {reply}");
    }
}

#[test]
fn the_expiry_of_a_cold_document_changes_without_a_read() {
    const COUNT: usize = 1_000;
    let server = start("--storage-provider flash tier");
    let mut client = server.connect();
    let mut check = |line: &str, expected: &str| assert_eq!(ask(&mut client, line), expected);
    let send = |line: &str, keys: Range<usize>| {
        let line = |key: usize| format!("{}\r\n", line.replace('#', &key.to_string())).into_bytes();
        each_key(&server, keys, line, |_, reply| assert_eq!(reply, Value::Integer(1)));
    };
    check("debug set-active-expire 0", "OK");
    check("ft.create index schema n numeric", "OK");
    send("hset # n #", 0..COUNT);
    check("config set tier-offload-all yes", "OK");
    server.wait_for_info("tier_keys", COUNT as u64);
    check("config set tier-offload-all no", "OK");
    send("expire # 9999", 0..COUNT);
    send("persist #", 0..10);
    send("pexpire # 1", 5..15);
    send("eval \"return redis.call('pexpire', '#', 1)\" 0", 15..20);
    let count = || ask(&mut server.connect(), "ft.search index * limit 0 0");
    wait_until(|| count() == "Array([Integer(985)])", count);
    assert_eq!(
        server.infos(["tier_reads", "tier_blocking_reads", "tier_keys"]),
        [0, 0, COUNT as u64]
    );
}

#[test]
fn every_read_that_delays_other_clients_is_counted() {
    let server = start(ALL_COLD);
    let mut client = server.connect();
    // A scan would run either in the command or on the indexer thread, whose reads do not count.
    ask(&mut client, "ft.create index skipinitialscan schema n numeric");
    ask(&mut client, "hset h n 1");
    for (lines, reads) in [
        ("ft.search index *", 0),
        ("multi; ft.search index *; exec", 1),
        ("eval return(redis.call('hlen','h')) 0", 1),
        ("debug digest", 1),
        ("debug object h", 1),
        ("save", 1),
    ] {
        let before = server.info("tier_blocking_reads");
        let replies: Vec<_> = lines.split("; ").map(|line| ask(&mut client, line)).collect();
        assert_eq!(server.info("tier_blocking_reads") - before, reads, "{lines}: {replies:?}");
    }
}

#[test]
fn the_directory_is_checked_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["CURRENT", "MANIFEST-000004"] {
        fs::write(dir.path().join(name), "").unwrap();
    }
    let Err((dir, output)) = Server::start_in(dir, &options("--storage-provider flash . 100"))
    else {
        panic!("started")
    };
    assert!(output.contains("RocksDB"), "{output}");
    let Err((_, output)) =
        Server::start_in(dir, &options("--storage-provider flash tier write_buffer_size=1"))
    else {
        panic!("started")
    };
    assert!(output.contains("number of gigabytes"), "{output}");
    let dragonfly = start("--tiered_prefix ssd/dragonfly");
    assert_eq!(dragonfly.info("tier_enabled"), 1);
    assert!(dragonfly.names().contains(&"ssd".to_owned()));
}

#[test]
fn unused_values_with_a_hash_tag_are_offloaded_first() {
    let server = start("--storage-provider flash tier 1 --maxmemory 1gb");
    write(&server, 0..1_000, 0);
    let mut client = server.connect();
    let dump = client.call(&["dump", "0"]);
    let restore = |key: usize| {
        let mut bytes = Vec::new();
        let mut writer = resp::Writer::new(&mut bytes, resp::Protocol::Resp2);
        writer.array(6);
        let name = format!("{{tag}}{key}");
        for word in
            [b"restore", name.as_bytes(), b"0", dump.as_bytes().unwrap(), b"idletime", b"9999"]
        {
            writer.bulk(word);
        }
        bytes
    };
    each_key(&server, 0..1_000, restore, |_, reply| assert_eq!(reply.as_error(), None));
    let limit = server.info("used_memory");
    assert_eq!(ask(&mut client, &format!("config set maxmemory {limit}")), "OK");
    server.wait_for_info_that("tier_keys", |keys| keys >= 200);
    assert_eq!(ask(&mut client, "config set maxmemory 1gb"), "OK");
    each_key(&server, 0..1_000, |key| request(&["del", &format!("{{tag}}{key}")]), |_, _| ());
    server.wait_for_info_that("tier_keys", |keys| keys < 100);
}
