//! Runs the failure scenarios of the high availability guide. Its CLI commands must print what the guide describes, and
//! its remedies must work.

use super::CaseContext;
use harness::deployment::{Deployment, Options};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::proxy::Proxy;
use harness::{run, wait};
use std::fs;

/// The password in the guide's commands.
const PASSWORD: &str = "password";
/// The timeout for an expected state.
const SHOWN_MS: u64 = 30_000;
/// The failover events in a sentinel's log, as listed in the guide.
const LOGGED: [&str; 8] = [
    "+sdown",
    "+odown",
    "+try-failover",
    "+elected-leader",
    "+failover-state-select-slave",
    "+selected-slave",
    "+failover-state-send-slaveof-noone",
    "+failover-end",
];

/// Runs `line` with the CLI against the server on `port`, and returns the output.
fn typed(context: &CaseContext, port: u16, line: &str) -> Outcome<String> {
    let client = context.redoubt.client();
    let mut client = client.ok_or_else(|| Failure::new("cannot find the CLI").missing())?;
    client.args(["-p", &port.to_string()]).args(line.split(' '));
    run::output(&mut client).during(|| line.to_owned())
}

/// Returns the field `name` from the CLI's output of `INFO section`.
fn shown(context: &CaseContext, port: u16, section: &str, name: &str) -> Outcome<u64> {
    let text = typed(context, port, &format!("-a {PASSWORD} INFO {section}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("{name}:")));
    line.unwrap_or_default().trim().parse().during(|| format!("{name} in {text}"))
}

/// Runs the first scenario: the primary fails and a replica is promoted.
pub fn primary_fails(context: &CaseContext) -> Outcome {
    // No replica is eligible yet, so that the state before the failover can be inspected.
    let settings = vec!["replica-priority 0".to_owned()];
    let options = Options { settings, ..Options::default() };
    let mut group = Deployment::start(&context.redoubt, &context.directory, &options)?;
    let sentinel = group.sentinel_port + 1;
    group.kill(0)?;
    wait::until("the flags s_down and o_down", SHOWN_MS, || {
        let text = typed(context, sentinel, "SENTINEL master mymaster").ok()?;
        let flags = text.lines().skip_while(|line| *line != "flags").nth(1)?;
        (flags.contains("s_down") && flags.contains("o_down")).then_some(())
    })?;
    for at in 1..3 {
        group.server(at)?.ok(&["CONFIG", "SET", "replica-priority", "100"])?;
    }
    let successor = group.successor()?;
    let address = typed(context, sentinel, "SENTINEL get-master-addr-by-name mymaster")?;
    let expected = format!("127.0.0.1\n{successor}\n");
    ensure(address == expected, || format!("the address is {address}"))?;
    wait::until("the end of the failover in a log", SHOWN_MS, || {
        let nodes = group.nodes.iter().chain(&group.sentinel_nodes);
        let logs: Vec<String> = nodes.map(Node::log).flat_map(fs::read_to_string).collect();
        logs.iter().any(|log| LOGGED.iter().all(|event| log.contains(event))).then_some(())
    })
}

/// Runs the second scenario: a split brain, in which one primary has missed the other's writes.
pub fn split_brain(context: &CaseContext) -> Outcome {
    let settings = [format!("requirepass {PASSWORD}"), format!("masterauth {PASSWORD}")];
    let start = |name: &str| {
        Node::server(&context.redoubt, &context.directory.join(name), ports::free(1)?, &settings)
    };
    let right = start("right")?;
    let stale = start("stale")?;
    stale.follow(right.port)?;
    let secret = |line: &str| format!("-a {PASSWORD} {line}");
    for (name, value) in [("min-replicas-to-write", "1"), ("min-replicas-max-lag", "10")] {
        typed(context, right.port, &secret(&format!("CONFIG SET {name} {value}")))?;
        let reply = typed(context, right.port, &secret(&format!("CONFIG GET {name}")))?;
        ensure(reply == format!("{name}\n{value}\n"), || {
            format!("CONFIG GET {name} shows {reply}")
        })?;
    }
    wait::until("a write with a replica", SHOWN_MS, || {
        let reply = typed(context, right.port, &secret("SET shared value")).ok()?;
        (reply == "OK\n").then_some(())
    })?;
    stale.query(&["REPLICAOF", "NO", "ONE"])?;
    // The prevention: a primary that has lost its replica rejects writes.
    wait::until("a rejected write", SHOWN_MS, || {
        let reply = typed(context, right.port, &secret("SET lone value")).ok()?;
        reply.starts_with("NOREPLICAS").then_some(())
    })?;
    typed(context, right.port, &secret("CONFIG SET min-replicas-to-write 0"))?;
    for number in 0..10 {
        right.query(&["SET", &format!("right:{number}"), "value"])?;
    }
    stale.query(&["SET", "stale", "value"])?;
    let offset = |port| shown(context, port, "replication", "master_repl_offset");
    let offsets = (offset(right.port)?, offset(stale.port)?);
    ensure(offsets.0 > offsets.1, || format!("the offsets are {offsets:?}"))?;
    let order = format!("REPLICAOF 127.0.0.1 {}", right.port);
    let reply = typed(context, stale.port, &secret(&order))?;
    ensure(reply == "OK\n", || format!("REPLICAOF returned {reply}"))?;
    wait::until("the data of the correct primary", SHOWN_MS, || {
        let size = stale.query(&["DBSIZE"]).ok()?;
        let is_gone = stale.query(&["EXISTS", "stale"]).ok()? == "0";
        (size == right.query(&["DBSIZE"]).ok()? && is_gone).then_some(())
    })
}

/// Runs the third scenario: disconnected replicas all need a full sync at once, unless the backlog is large enough.
pub fn resync_storm(context: &CaseContext) -> Outcome {
    let settings = |size: &str| {
        let password = [format!("requirepass {PASSWORD}"), format!("masterauth {PASSWORD}")];
        [password.to_vec(), vec![format!("repl-backlog-size {size}"), "repl-timeout 60".into()]]
            .concat()
    };
    let directory = |name: &str| context.directory.join(name);
    let primary =
        Node::server(&context.redoubt, &directory("primary"), ports::free(1)?, &settings("16kb"))?;
    let mut replicas = Vec::new();
    for name in ["one", "two"] {
        let proxy = Proxy::start(primary.port)?;
        let replica =
            Node::server(&context.redoubt, &directory(name), ports::free(1)?, &settings("16kb"))?;
        replica.follow(proxy.port)?;
        replicas.push((replica, proxy));
    }
    let stats = |name: &str| shown(context, primary.port, "stats", name);
    let fulls = stats("sync_full")?;
    let partition = || -> Outcome<u64> {
        let mut left = 0;
        for (replica, proxy) in &replicas {
            proxy.cut(true);
            left = shown(context, replica.port, "replication", "slave_repl_offset")?;
        }
        let value = "x".repeat(10_000);
        for number in 0..20 {
            primary.query(&["SET", &format!("key:{number}"), &value])?;
        }
        Ok(left)
    };
    let heal = || -> Outcome {
        for (_, proxy) in &replicas {
            proxy.cut(false);
        }
        replicas.iter().try_for_each(|(replica, _)| replica.linked())
    };
    let left = partition()?;
    let first = shown(context, primary.port, "replication", "repl_backlog_first_byte_offset")?;
    ensure(first > left + 1, || {
        format!("the backlog begins at {first}, the replica is at {left}")
    })?;
    heal()?;
    let more = stats("sync_full")? - fulls;
    let refused = stats("sync_partial_err")?;
    ensure(more == 2 && refused >= 2, || {
        format!("{more} full syncs, {refused} rejected partial syncs")
    })?;
    // Apply the remedy.
    typed(context, primary.port, &format!("-a {PASSWORD} CONFIG SET repl-backlog-size 512mb"))?;
    let continued = stats("sync_partial_ok")?;
    partition()?;
    heal()?;
    let more = (stats("sync_full")? - fulls, stats("sync_partial_ok")? - continued);
    ensure(more == (2, 2), || format!("after the remedy: full and partial syncs {more:?}"))
}
