//! What the guide on high availability has people do when something fails: its own commands, typed at the client, must
//! show what it says they show, and its remedies must help.

use super::Stage;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::node::Node;
use crate::proxy::Proxy;
use crate::trio::{Options, Trio};
use crate::{run, wait};
use std::fs;

/// The password of the guide's commands.
const PASSWORD: &str = "password";
/// How long a state may take to show.
const SHOWN_MS: u64 = 30_000;
/// What a sentinel's log tells of a failover, as the guide lists it.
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

/// What the client prints for `line` at the server on `port`.
fn typed(stage: &Stage, port: u16, line: &str) -> Outcome<String> {
    let client = stage.ours.client();
    let mut client = client.ok_or_else(|| Failure::new("there is no client").missing())?;
    client.args(["-p", &port.to_string()]).args(line.split(' '));
    run::output(&mut client).during(|| line.to_owned())
}

/// The value of `name` in what `INFO section` prints.
fn shown(stage: &Stage, port: u16, section: &str, name: &str) -> Outcome<u64> {
    let text = typed(stage, port, &format!("-a {PASSWORD} INFO {section}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("{name}:")));
    line.unwrap_or_default().trim().parse().during(|| format!("{name} in {text}"))
}

/// The first scenario: the primary fails, and a replica takes its place.
pub fn primary_fails(stage: &Stage) -> Outcome {
    // Nobody may be promoted for now, so that the state before the failover can be looked at.
    let none: &[&str] = &["replica-priority 0"];
    let options = Options { settings: [&[], none, none], ..Options::default() };
    let mut trio = Trio::start(&stage.ours, &stage.folder, &options)?;
    let sentinel = trio.sentinel_port + 1;
    trio.kill(0);
    wait::until("flags that say s_down and o_down", SHOWN_MS, || {
        let text = typed(stage, sentinel, "SENTINEL master mymaster").ok()?;
        let flags = text.lines().skip_while(|line| *line != "flags").nth(1)?;
        (flags.contains("s_down") && flags.contains("o_down")).then_some(())
    })?;
    for at in 1..3 {
        trio.wire(at)?.ok(&["CONFIG", "SET", "replica-priority", "100"])?;
    }
    let successor = trio.successor()?;
    let address = typed(stage, sentinel, "SENTINEL get-master-addr-by-name mymaster")?;
    let expected = format!("127.0.0.1\n{successor}\n");
    ensure(address == expected, || format!("the address is {address}"))?;
    wait::until("the end of the failover in a log", SHOWN_MS, || {
        let logs: Vec<String> = trio.logs().iter().flat_map(fs::read_to_string).collect();
        logs.iter().any(|log| LOGGED.iter().all(|event| log.contains(event))).then_some(())
    })
}

/// The second: two primaries, of which one has missed what the other was told.
pub fn split_brain(stage: &Stage) -> Outcome {
    let settings = [format!("requirepass {PASSWORD}"), format!("masterauth {PASSWORD}")];
    let start = |name: &str| {
        Node::server(&stage.ours, &stage.folder.join(name), ports::free(1)?, &settings)
    };
    let (right, stale) = (start("right")?, start("stale")?);
    stale.follow(right.port)?;
    let secret = |line: &str| format!("-a {PASSWORD} {line}");
    for (name, value) in [("min-replicas-to-write", "1"), ("min-replicas-max-lag", "10")] {
        typed(stage, right.port, &secret(&format!("CONFIG SET {name} {value}")))?;
        let told = typed(stage, right.port, &secret(&format!("CONFIG GET {name}")))?;
        ensure(told == format!("{name}\n{value}\n"), || format!("CONFIG GET {name} shows {told}"))?;
    }
    wait::until("a write with a replica", SHOWN_MS, || {
        let told = typed(stage, right.port, &secret("SET shared value")).ok()?;
        (told == "OK\n").then_some(())
    })?;
    stale.ask(&["REPLICAOF", "NO", "ONE"])?;
    // What prevents it: the one that lost its replica takes no more writes.
    wait::until("a write that is refused", SHOWN_MS, || {
        let told = typed(stage, right.port, &secret("SET lone value")).ok()?;
        told.starts_with("NOREPLICAS").then_some(())
    })?;
    typed(stage, right.port, &secret("CONFIG SET min-replicas-to-write 0"))?;
    for number in 0..10 {
        right.ask(&["SET", &format!("right:{number}"), "value"])?;
    }
    stale.ask(&["SET", "stale", "value"])?;
    let offset = |port| shown(stage, port, "replication", "master_repl_offset");
    let offsets = (offset(right.port)?, offset(stale.port)?);
    ensure(offsets.0 > offsets.1, || format!("the offsets are {offsets:?}"))?;
    let order = format!("REPLICAOF 127.0.0.1 {}", right.port);
    let told = typed(stage, stale.port, &secret(&order))?;
    ensure(told == "OK\n", || format!("REPLICAOF answers {told}"))?;
    wait::until("the data of the right one", SHOWN_MS, || {
        let size = stale.ask(&["DBSIZE"]).ok()?;
        let is_gone = stale.ask(&["EXISTS", "stale"]).ok()? == "0";
        (size == right.ask(&["DBSIZE"]).ok()? && is_gone).then_some(())
    })
}

/// The third: replicas that were cut off ask for everything at once, unless the backlog is large enough.
pub fn resync_storm(stage: &Stage) -> Outcome {
    let settings = |size: &str| {
        let password = [format!("requirepass {PASSWORD}"), format!("masterauth {PASSWORD}")];
        [password.to_vec(), vec![format!("repl-backlog-size {size}"), "repl-timeout 60".into()]]
            .concat()
    };
    let folder = |name: &str| stage.folder.join(name);
    let primary =
        Node::server(&stage.ours, &folder("primary"), ports::free(1)?, &settings("16kb"))?;
    let mut replicas = Vec::new();
    for name in ["one", "two"] {
        let proxy = Proxy::start(primary.port)?;
        let replica = Node::server(&stage.ours, &folder(name), ports::free(1)?, &settings("16kb"))?;
        replica.follow(proxy.port)?;
        replicas.push((replica, proxy));
    }
    let stats = |name: &str| shown(stage, primary.port, "stats", name);
    let fulls = stats("sync_full")?;
    let partition = || -> Outcome<u64> {
        let mut left = 0;
        for (replica, proxy) in &replicas {
            proxy.cut(true);
            left = shown(stage, replica.port, "replication", "slave_repl_offset")?;
        }
        let value = "x".repeat(10_000);
        for number in 0..20 {
            primary.ask(&["SET", &format!("key:{number}"), &value])?;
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
    let first = shown(stage, primary.port, "replication", "repl_backlog_first_byte_offset")?;
    ensure(first > left + 1, || {
        format!("the backlog begins at {first}, the replica is at {left}")
    })?;
    heal()?;
    let (more, refused) = (stats("sync_full")? - fulls, stats("sync_partial_err")?);
    ensure(more == 2 && refused >= 2, || format!("{more} full syncs, {refused} refused ones"))?;
    // The remedy.
    typed(stage, primary.port, &format!("-a {PASSWORD} CONFIG SET repl-backlog-size 512mb"))?;
    let continued = stats("sync_partial_ok")?;
    partition()?;
    heal()?;
    let more = (stats("sync_full")? - fulls, stats("sync_partial_ok")? - continued);
    ensure(more == (2, 2), || format!("after the remedy: full and partial syncs {more:?}"))
}
