//! Compares the estimates of `redoubt plan` with servers that contain the planned data.

use crate::support::cluster;
use crate::support::endpoint::open_endpoint;
use crate::support::server::{Server, request, wait_until};
use std::process::Command;

/// Returns the output of `redoubt plan`.
fn plan(arguments: &[&str]) -> String {
    let output = Command::new(Server::program()).arg("plan").args(arguments).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Returns the estimated data size in the plan for `args`.
fn data(args: &[&str]) -> u64 {
    let report = plan(&[&["--json"], args].concat());
    let size = report.strip_prefix("{\"data\":").and_then(|rest| rest.split(',').next());
    size.unwrap_or_else(|| panic!("{report}")).parse().unwrap()
}

/// Waits until the estimate is within 10% of the memory `used`. The buffers of a load or a save are freed a little later.
#[track_caller]
fn await_close(planned: u64, used: impl Fn() -> u64, what: &str) {
    let is_close = || {
        let used = used();
        planned.abs_diff(used) < used / 10
    };
    wait_until(is_close, || format!("{what}: {planned} instead of {}", used()));
}

#[test]
fn the_memory_estimate_matches_a_filled_server() {
    const ELEMENTS: usize = 200_000;
    /// The number of elements that are sent before their replies are read. An event loop retains the buffers of its largest
    /// request batch, which would count as data.
    const ELEMENTS_AHEAD: usize = 600;
    // Generates a unique string for each number.
    let word = |number: usize, bytes: usize| format!("{number:x>bytes$}");
    for (kind, command, elements, bytes) in [
        ("string", "set", 1, 64),
        ("string", "set", 1, 700),
        ("hash", "hset", 10, 16),
        ("zset", "zadd", 10, 16),
        ("set", "sadd", 200, 19),
        ("list", "rpush", 300, 40),
    ] {
        // The buffers of further event loops would count as data.
        let loops = ["--io-threads", "2"];
        let server = Server::start(&loops);
        let mut client = server.connect();
        let empty = server.info("used_memory");
        let keys = ELEMENTS / elements;
        let ahead = (ELEMENTS_AHEAD / elements).min(100);
        for number in 0..keys {
            let mut args = vec![command.to_owned(), word(number, 20)];
            for element in 0..elements {
                match kind {
                    "hash" => args.push(word(element, 10)),
                    "zset" => args.push(element.to_string()),
                    _ => {}
                }
                args.push(word(element, bytes));
            }
            client.send(&request(&args.iter().map(String::as_str).collect::<Vec<_>>()));
            if number >= ahead {
                client.reply();
            }
        }
        (0..ahead).for_each(|_| drop(client.reply()));
        server.connect().call(&["save"]);
        let used = || server.info("used_memory") - empty;
        let keys = keys.to_string();
        let elements = elements.to_string();
        let shape = ["--type", kind, "--keys", &keys, "--elements", &elements];
        let sizes =
            ["--key-bytes", "20", "--value-bytes", &bytes.to_string(), "--field-bytes", "10"];
        await_close(data(&[shape, sizes].concat()), used, kind);
        await_close(
            data(&[&format!("127.0.0.1:{}", server.port)]),
            used,
            &format!("a live {kind}"),
        );
        // Loaded values have no spare capacity.
        let dir = server.kill();
        let snapshot = data(&[dir.path().join("dump.rdb").to_str().unwrap()]);
        let loaded = Server::start_in(dir, &loops).ok().unwrap();
        await_close(snapshot, || loaded.info("used_memory") - empty, &format!("a loaded {kind}"));
    }
}

#[test]
fn the_recommended_settings_keep_a_replica_connected() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let _replica = Server::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let mut client = primary.connect();
    let idle = format!("127.0.0.1:{}", primary.port);
    let value = "v".repeat(3 << 20);
    client.call(&["set", "key", &value]);
    for arguments in [&["--data", "20gb"][..], &["--keys", "1000", "--ops", "1"], &[&idle]] {
        assert_eq!(client.call(&["wait", "1", "0"]).as_integer(), Some(1));
        let report = plan(arguments);
        for name in ["repl-backlog-size", "client-output-buffer-limit"] {
            let value = report.lines().find_map(|line| line.trim().strip_prefix(name));
            client.set(name, value.unwrap_or_else(|| panic!("{report}")).trim());
        }
        client.call(&["set", "key", &value]);
        assert_eq!(client.call(&["wait", "1", "0"]).as_integer(), Some(1));
        assert_eq!(primary.infos(["sync_full", "sync_partial_ok"]), [1, 0], "{report}");
    }
}

#[test]
fn a_cluster_is_planned_with_all_its_shards() {
    let nodes = cluster::cluster();
    // Slots 866, 9842 and 12182: one key in each shard.
    for (node, key) in nodes.iter().zip(["hello", "1", "foo"]) {
        node.ok(&format!("set {key} {}", "v".repeat(1 << 20)));
    }
    let report = plan(&[&format!("127.0.0.1:{}", nodes[3].server.port)]);
    assert!(report.contains(" in 3 keys") && !report.contains("sentinel"), "{report}");
    assert!(report.contains("hosts: 6, a cluster of 3 primaries"), "{report}");
    let node = &nodes[0].server;
    let refusal = plan(&[&format!("127.0.0.1:{}", open_endpoint(node))]);
    assert!(refusal.contains(&format!("use the node's port, {}", node.port)), "{refusal}");
}

#[test]
fn the_tiering_estimate_matches_a_server_whose_values_are_on_disk() {
    let report = plan(&["--json", "--keys", "20000", "--key-bytes", "9", "--value-bytes", "1100"]);
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    let offloadable = report["tiering"]["offloadable"].as_u64().unwrap();
    let server =
        Server::start(&["--storage-provider", "flash", "tier", "--enable-debug-command", "yes"]);
    let mut client = server.connect();
    client.call(&["debug", "populate", "20000", "key", "1100"]);
    let before = server.info("used_memory");
    client.set("tier-offload-all", "yes");
    // The offloading itself uses memory for a moment.
    let is_near = |used: u64| before.saturating_sub(used).abs_diff(offloadable) < offloadable / 10;
    server.wait_for_info_that("used_memory", is_near);
    assert!(plan(&["--keys", "1m", "--value-bytes", "64"]).contains("saves no memory"));
}
