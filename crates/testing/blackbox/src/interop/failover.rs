//! Tests failover with combinations of Redis and Redoubt servers and sentinels. The primary's node is killed and
//! restarted.

use super::CaseContext;
use crate::drill::writers::Writer;
use client::{Address, Client};
use harness::deployment::{Deployment, NODES, Options};
use harness::failure::{Outcome, ensure};
use harness::program::Program;
use harness::setup::clients;
use harness::setup::peers::Peer;
use harness::wait;
use harness::wire::ValueExt;
use resp::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for the sentinels to agree on a new primary. Each split vote among Redis sentinels adds 20 s.
const FAILOVER_MS: u64 = 120_000;
/// The events of a failover, as listed in the guide's first scenario.
const EVENTS: [&str; 10] = [
    "+sdown",
    "+odown",
    "+new-epoch",
    "+try-failover",
    "+elected-leader",
    "+failover-state-select-slave",
    "+selected-slave",
    "+failover-state-send-slaveof-noone",
    "+failover-end",
    "+switch-master",
];
/// The timeout for the next event after the failover has completed.
const EVENT_WITHIN: Duration = Duration::from_millis(500);
/// The timeout for a client's report.
const REPORT_MS: u64 = 60_000;
/// The duration for which clients write.
const WRITE_FOR: Duration = Duration::from_millis(500);

/// Three Redis sentinels monitor Redoubt servers.
pub fn redis_sentinels(context: &CaseContext) -> Outcome {
    fail_over(context, &context.redoubt, [&context.redis; 3], &Options::default())
}

/// Three Redoubt sentinels monitor Redis servers.
pub fn redis_servers(context: &CaseContext) -> Outcome {
    fail_over(context, &context.redis, [&context.redoubt; 3], &Options::default())
}

/// Two Redoubt sentinels and one Redis sentinel monitor Redoubt servers. The killed node includes a Redoubt sentinel,
/// so the two remaining sentinels need each other's vote.
pub fn mixed_quorum(context: &CaseContext) -> Outcome {
    let sentinels = [&context.redoubt, &context.redoubt, &context.redis];
    fail_over(context, &context.redoubt, sentinels, &Options::default())
}

/// A planned failover of Redoubt servers on the peer's sentinels. Valkey's sentinels coordinate it with the primary.
pub fn planned_by_peer(context: &CaseContext) -> Outcome {
    let directory = context.directory.join("group");
    let options = Options::default();
    let group =
        Deployment::of_parts([&context.redoubt; 3], [&context.redis; 3], &directory, &options)?;
    let old = group.ready()?;
    let mut primary = group.server(old)?;
    primary.ok(&["SET", "key", "value"])?;
    primary.ok(&["WAIT", "2", "5000"])?;
    let mut command = vec!["SENTINEL", "FAILOVER", "mymaster"];
    command.extend((context.peer == Peer::Valkey9).then_some("COORDINATED"));
    group.sentinel(old)?.ok(&command)?;
    wait::until("the demotion of the primary", FAILOVER_MS, || {
        (group.server(old).ok()?.info("replication", "role").ok()? == "slave").then_some(())
    })?;
    let new = group.ready()?;
    let value = group.server(new)?.ok(&["GET", "key"])?.text();
    ensure(new != old && value == "value", || format!("node {new} is primary with \"{value}\""))
}

fn fail_over(
    context: &CaseContext,
    servers: &Program,
    sentinels: [&Program; 3],
    options: &Options,
) -> Outcome {
    let mut group =
        Deployment::of_parts([servers; 3], sentinels, &context.directory.join("group"), options)?;
    let old = group.ready()?;
    let mut wire = group.server(old)?;
    for number in 0..100 {
        wire.ok(&["SET", &format!("key:{number}"), "value"])?;
    }
    let copies = wire.ok(&["WAIT", "2", "5000"])?.text();
    ensure(copies == "2", || format!("WAIT 2 returned {copies}"))?;
    let mut listeners = listen(&group, old)?;
    group.kill(old)?;
    let others = (0..NODES).filter(|node| *node != old);
    for node in others {
        wait::until("another primary", FAILOVER_MS, || {
            let mut wire = group.sentinel(node).ok()?;
            let address = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"];
            let port = wire.ok(&address).ok()?.items().get(1)?.text();
            (port != (group.port + old).to_string()).then_some(())
        })?;
    }
    let new = group.heal(old)?;
    ensure(new != old, || "the old primary came back as primary".to_owned())?;
    for node in 0..NODES {
        let size = group.server(node)?.ok(&["DBSIZE"])?.text();
        ensure(size == "100", || format!("node {node} holds {size} of 100 keys"))?;
    }
    check_events(&mut listeners)
}

/// Subscribes to all events of the surviving sentinels.
fn listen(group: &Deployment, dying: u16) -> Outcome<Vec<Client>> {
    let mut listeners = Vec::new();
    for node in (0..NODES).filter(|node| *node != dying) {
        let address = Address::tcp("127.0.0.1", group.sentinel_port + node);
        let mut client = Client::connect(&address, EVENT_WITHIN)?;
        client.call(&["PSUBSCRIBE", "*"])?;
        listeners.push(client);
    }
    Ok(listeners)
}

/// Checks that some sentinel has published each failover event, in the format of Redis.
fn check_events(listeners: &mut [Client]) -> Outcome {
    let mut events = BTreeMap::new();
    for listener in listeners {
        while let Ok(message) = listener.receive_next() {
            let word = |at: usize| message.items().get(at).map(Value::text).unwrap_or_default();
            events.insert(word(2), word(3));
        }
    }
    let missing: Vec<_> = EVENTS.iter().filter(|event| !events.contains_key(**event)).collect();
    ensure(missing.is_empty(), || format!("events {missing:?} are missing of {events:?}"))?;
    let switch = events.get("+switch-master").cloned().unwrap_or_default();
    let arguments: Vec<&str> = switch.split(' ').collect();
    let fine = arguments.len() == 5 && arguments[0] == "mymaster" && arguments[2] != arguments[4];
    ensure(fine, || format!("unexpected +switch-master payload `{switch}`"))
}

/// Runs the guide's clients unchanged, with one password for the servers and another for the sentinels.
pub fn two_passwords(context: &CaseContext) -> Outcome {
    let passwords = Some(("strong_master_password".to_owned(), "sentinel_password".to_owned()));
    let options = Options { passwords, ..Options::default() };
    let directory = context.directory.join("group");
    let group =
        Deployment::of_parts([&context.redoubt; 3], [&context.redoubt; 3], &directory, &options)?;
    let mut writers = Vec::new();
    for client in clients::present()? {
        writers.push((client, Writer::start(client, &group, &context.directory)?));
    }
    for (_, writer) in &mut writers {
        writer.ready()?;
    }
    wait::pause(WRITE_FOR);
    for (client, writer) in writers {
        let report = writer.finish(REPORT_MS)?;
        let name = client.library();
        ensure(report.acknowledged > 0, || format!("{name} wrote nothing"))?;
        ensure(report.lost == 0, || format!("{name} lost {}", report.lost))?;
    }
    Ok(())
}
