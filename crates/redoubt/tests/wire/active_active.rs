//! The basic cases of active-active regions.

use crate::support::active_active::{
    expect, partition, regions, run, shown, start, start_in, synchronize, synchronize_fully,
};
use crate::support::server::{Server, wait_until};
use resp::value::Value;

#[test]
fn the_pair_of_the_guide_accepts_writes_on_both_sides() {
    let ports = [ports::free(1).unwrap().to_string(), ports::free(1).unwrap().to_string()];
    let pair = [0, 1].map(|own| {
        let login = ["--requirepass", "secret", "--masterauth", "secret"];
        let peer = [
            "--active-replica",
            "yes",
            "--replicaof",
            "127.0.0.1",
            &ports[1 - own],
            "--port",
            &ports[own],
        ];
        Server::start(&[&login[..], &peer].concat())
    });
    let mut clients = [pair[0].connect(), pair[1].connect()];
    for client in &mut clients {
        client.call(&["auth", "secret"]);
        assert!(shown(&client.call(&["role"])).starts_with("master"));
        wait_until(|| client.call(&["incrby", "visits", "21"]).as_error().is_none(), String::new);
    }
    for client in &mut clients {
        assert_eq!(client.call(&["region", "wait", "1", "0"]), Value::Integer(1));
    }
    for client in &mut clients {
        assert_eq!(shown(&client.call(&["get", "visits"])), "42");
    }
}

#[test]
fn unsent_writes_survive_a_restart_with_an_append_only_file() {
    let options = ["--appendonly", "yes"];
    let mut servers = vec![start("a", &[]), start("b", &options)];
    run(&servers[0], "mset kept 1 doomed 1");
    synchronize_fully(&servers);
    partition(&servers);
    for line in ["del doomed", "incr kept", "lpush list x"] {
        run(&servers[1], line);
    }
    let dir = servers.pop().unwrap().kill();
    servers.push(start_in(dir, "b", &options));
    run(&servers[0], "incr kept");
    synchronize_fully(&servers);
    expect(&servers[0], "mget kept doomed", "3 nil");
    expect(&servers[0], "lrange list 0 -1", "x");
    assert_eq!(servers[1].info("region_full_syncs"), 0);
}

#[test]
fn writes_of_another_region_wake_clients_and_reach_indexes() {
    let servers = regions(2);
    synchronize(&servers);
    expect(&servers[1], "ft.create index schema tag tag", "OK");
    run(&servers[1], "config set notify-keyspace-events Kh");
    let mut blocked = servers[1].connect();
    let mut subscriber = servers[1].connect();
    subscriber.call(&["subscribe", "__keyspace@0__:item"]);
    blocked.send(b"BLPOP jobs 0\r\n");
    servers[1].wait_for_parked(1);
    run(&servers[0], "hset item tag red");
    run(&servers[0], "rpush jobs one");
    assert_eq!(shown(&blocked.reply()), "jobs one");
    assert_eq!(shown(&subscriber.reply()), "message __keyspace@0__:item hset");
    synchronize(&servers);
    expect(&servers[0], "exists jobs", "0");
    expect(&servers[1], "ft.search index @tag:{red} nocontent", "1 item");
}
