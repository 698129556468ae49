//! Tests the group state against mock servers with canned replies.

use super::*;
use crate::service::tests::server;
use client::{Address, Client};
use std::time::Duration;

fn connection(address: &HostPort) -> Result<Connection, String> {
    let client = Client::connect(&Address::Tcp(address.clone()), Duration::from_secs(5));
    client.map(Connection::new).map_err(|error| error.to_string())
}

#[test]
fn unreachable_node_is_shown() {
    let gone = ports::free(1).unwrap();
    let info = format!(
        "# Server\r\nrun_id:a\r\n# Replication\r\nrole:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:{gone}\r\n"
    );
    let slow = "*1\r\n*4\r\n:3\r\n:1700000000\r\n:25000\r\n*2\r\n$4\r\nKEYS\r\n$8\r\n<script>\r\n";
    let answers = vec![
        ("INFO".to_owned(), format!("${}\r\n{info}\r\n", info.len())),
        ("SLOWLOG".to_owned(), slow.to_owned()),
    ];
    let own = server(answers);
    let own = HostPort::new(own.ip().to_string(), own.port());
    let query = |options| {
        state(
            &mut connection(&own).unwrap(),
            None,
            &|address, _| connection(address),
            &Timeline::default(),
            &options,
        )
        .unwrap()
        .0
    };
    let state = query(StateOptions::default());
    let restricted = query(StateOptions { hides_arguments: true, ..StateOptions::default() });
    assert_eq!(restricted["nodes"][0]["slow"][0]["text"], "KEYS");
    assert_eq!(state["nodes"][0]["role"], "slave");
    assert_eq!(state["nodes"][0]["slow"][0]["text"], "KEYS <script>");
    assert_eq!(state["nodes"][1]["up"], false);
    assert_eq!(state["nodes"][1]["address"], format!("127.0.0.1:{gone}"));
}

#[test]
fn every_node_of_a_large_cluster_is_shown_with_its_slots() {
    let start = |info: &str, nodes: &str| {
        let bulk = |text: &str| format!("${}\r\n{text}\r\n", text.len());
        let replies = [("INFO", bulk(info)), ("CLUSTER NODES", bulk(nodes))];
        let address = server(replies.map(|(request, reply)| (request.to_owned(), reply)).into());
        HostPort::new("127.0.0.1", address.port())
    };
    let line = |port: u16| format!("n{port} h:{port}@1 master - 0 0 1 connected {port}\n");
    let own = start("run_id:a\r\ncluster_enabled:1\r\n", &(1..=200).map(line).collect::<String>());
    let peer = start("run_id:b\r\ncluster_enabled:1\r\n", "");
    let mut own = connection(&own).unwrap();
    let options = StateOptions::default();
    let (state, _) =
        state(&mut own, None, &|_, _| connection(&peer), &Timeline::default(), &options).unwrap();
    let nodes = state["nodes"].as_array().unwrap();
    assert_eq!(nodes.iter().filter(|node| node["slots"] == 1).count(), 200);
}

#[test]
fn the_totals_count_primaries_only() {
    let start = |id: &str, replication: &str, number: u32| {
        let info = format!(
            "run_id:{id}\r\nused_memory:{number}\r\ninstantaneous_ops_per_sec:{number}\r\n\
             # Replication\r\n{replication}\r\n# Keyspace\r\ndb0:keys={number},expires=0\r\n"
        );
        server(vec![("INFO".to_owned(), format!("${}\r\n{info}\r\n", info.len()))]).port()
    };
    let primary = start("a", "role:master", 162);
    let replica =
        start("b", &format!("role:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:{primary}"), 150);
    let mut own = connection(&HostPort::new("127.0.0.1", replica)).unwrap();
    let (state, _) = state(
        &mut own,
        None,
        &|address, _| connection(address),
        &Timeline::default(),
        &StateOptions::default(),
    )
    .unwrap();
    assert_eq!(state["nodes"].as_array().unwrap().len(), 2);
    for field in ["ops", "memory", "keys"] {
        assert_eq!(state["totals"][field], 162.0, "{field}");
    }
}

#[test]
fn an_untrusted_node_cannot_confirm_an_address() {
    let start = |lines: String| {
        let info = format!("# Replication\r\n{lines}\r\n");
        server(vec![("INFO".to_owned(), format!("${}\r\n{info}\r\n", info.len()))]).port()
    };
    let row =
        |number, port| format!("slave{number}:ip=127.0.0.1,port={port},state=online,offset=0\r\n");
    let trusted = start(String::new());
    let named = start(String::new());
    let untrusted = start(row(0, named));
    let own = start(row(0, trusted) + &row(1, untrusted) + "redoubt_untrusted_replicas:1");
    let at = |port| HostPort::new("127.0.0.1", port);
    let mut own = connection(&at(own)).unwrap();
    let (_, known) = state(
        &mut own,
        None,
        &|address, _| connection(address),
        &Timeline::default(),
        &StateOptions::default(),
    )
    .unwrap();
    assert_eq!([trusted, untrusted, named].map(|port| known[&at(port)]), [true, false, false]);
}
