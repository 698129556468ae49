//! Short random sequences of concurrent writes, each on a key of its own so that no later write hides a divergence.

use crate::support::active_active::{connect, partition, regions, shown, synchronize_fully};
use crate::support::server::{Server, wait_until};
use base::random::Random;

const KEYS_PER_FAMILY: usize = 150;
const WRITES_MAX: u64 = 6;

/// The commands that can meet in one key, which is `K`.
#[rustfmt::skip]
const FAMILIES: [&str; 9] = [
    "append K 1; setbit K 7 1; del K; incr K; incrbyfloat K 0.1; set K 5; set K 7 keepttl; expire K 1000; persist K",
    r#"json.set K $ {"a":1}; del K; json.set K $.a 2; json.del K $.a; json.numincrby K $.a 1; json.set K $.b []; json.arrappend K $.b 1; json.del K $.b; expire K 1000"#,
    "pfadd K a; pfadd K b; pfadd K c; del K; expire K 1000",
    "ts.add K 1 1; ts.add K 1 2; ts.add K 50 3; ts.del K 0 9; del K; ts.create K; ts.create K2; ts.createrule K K2 aggregation sum 10; ts.deleterule K K2; del K2",
    "hset K a 1; hincrby K a 2; hdel K a; hset K b 1; del K; hexpire K 1000 fields 1 a; hpersist K fields 1 a; expire K 1000",
    "zadd K 1 a; zadd K gt 5 a; zadd K gt 9 a; zadd K lt 0 a; zincrby K 0.1 a; zrem K a; del K",
    "rpush K a; lpush K b; lpop K; lset K 0 c; linsert K before a d; del K; lmove K K left right",
    "xadd K * a 1; xadd K maxlen 1 * a 2; xadd K 1-1 a 3; xgroup create K g 0 mkstream; xgroup destroy K g; xtrim K maxlen 0; del K",
    "set K 1; sadd K a; srem K a; rpush K a; lpop K; hset K a 1; json.set K $ {}; json.set K $.a 1; bf.add K a; del K; incr K; expire K 1000",
];

/// Returns what all regions must agree on.
fn state(server: &Server, keys: &[String]) -> Vec<String> {
    let mut client = server.connect();
    let mut read = |key: &str| {
        let groups = client.call(&["xinfo", "groups", key]).as_array().map(<[_]>::len);
        let digest = shown(&client.call(&["debug", "digest-value", key, &format!("{key}2")]));
        format!("{digest} {groups:?} {}", shown(&client.call(&["pexpiretime", key])))
    };
    keys.iter().map(|key| read(key)).collect()
}

#[test]
fn regions_converge_after_any_concurrent_writes() {
    let servers = regions(3);
    let mut random = Random::from_seed(1);
    let mut clients: Vec<_> = servers.iter().map(Server::connect).collect();
    let keys: Vec<_> = (0..FAMILIES.len() * KEYS_PER_FAMILY).map(|at| format!("{at}:")).collect();
    let mut histories = vec![String::new(); keys.len()];
    for writers in [1, servers.len()] {
        synchronize_fully(&servers);
        partition(&servers);
        for (at, (key, history)) in keys.iter().zip(&mut histories).enumerate() {
            let commands: Vec<_> = FAMILIES[at % FAMILIES.len()].split("; ").collect();
            for _ in 0..random.below(WRITES_MAX + 1) {
                let mut below = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
                let region = below(writers);
                let command = commands[below(commands.len())];
                let line = command.replace('K', key);
                clients[region].call(&line.split(' ').collect::<Vec<_>>());
                history.extend([&region.to_string(), ": ", command, "; "]);
            }
            history.push_str("sync; ");
        }
    }
    connect(&servers);
    let diverged = || {
        let states: Vec<_> = servers.iter().map(|server| state(server, &keys)).collect();
        let differs = |at: &usize| states.iter().any(|other| other[*at] != states[0][*at]);
        (0..keys.len()).filter(differs).map(|at| &histories[at][..]).collect::<Vec<_>>()
    };
    for server in servers.iter().chain(&servers) {
        crate::support::active_active::expect(server, "region wait 2 0", "2");
        server.wait_for_info("region_records", 0);
    }
    wait_until(|| diverged().is_empty(), || diverged().join("\n"));
}
