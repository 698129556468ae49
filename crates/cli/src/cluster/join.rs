//! Brings nodes together, and waits until they know each other.

use super::manager::{Manager, Tone};
use super::node::Node;
use super::nodes::Cluster;
use crate::session::Ended;
use base::clock;
use resp::Value;
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;
use wireclient::info;

/// Between two looks at how far they are.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Looks between two dots.
const LOOKS_PER_DOT: u32 = 10;
/// Dots after which nodes without links are named.
const DOTS_UNTIL_TOLD: u32 = 20;
/// How much higher than its port a node's bus port is, unless it says otherwise.
const BUS_OFFSET: u16 = 10_000;
/// How long nodes may take until they serve requests.
const SERVES_WITHIN_MS: u64 = 10_000;
/// How long a node may take to know the primary that it is to follow.
const FOLLOWS_WITHIN_MS: u64 = 10_000;

/// Has `newcomer` introduce itself to a node of the cluster.
pub(super) fn meet(manager: &mut Manager, newcomer: &mut Node, known: &Node) -> Result<(), Ended> {
    let (host, port) = (known.ip_for_others(), known.port());
    let bus_port = known.member.bus_port;
    let (port_text, bus_text) = (port.to_string(), bus_port.to_string());
    let mut request = vec!["CLUSTER", "MEET", &host, &port_text];
    // Servers before 4.0 know no third argument.
    if bus_port != 0 && Some(bus_port) != port.checked_add(BUS_OFFSET) {
        request.push(&bus_text);
    }
    manager.ask(newcomer, &request).map(drop)
}

/// Waits until all nodes know who has which slots, newcomers too. After a while it says who cannot be reached; the user
/// ends it if that does not change.
pub(super) fn wait(manager: &mut Manager, cluster: &mut Cluster) -> Result<(), Ended> {
    manager.print("Waiting for the cluster to join\n")?;
    let (mut looks, mut dots) = (0, 0);
    while !cluster.agrees() {
        sleep(LOOK_EVERY);
        looks += 1;
        if looks % LOOKS_PER_DOT == 0 {
            manager.print(".")?;
            dots += 1;
            if dots % DOTS_UNTIL_TOLD == 0 {
                tell_missing_links(manager, cluster)?;
            }
        }
    }
    Ok(manager.print("\n")?)
}

fn tell_missing_links(manager: &mut Manager, cluster: &mut Cluster) -> Result<(), Ended> {
    let mut missing: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let views = cluster.views().unwrap_or_default();
    for (node, view) in cluster.iter().zip(views) {
        for member in view.iter().filter(|member| !member.is_myself()) {
            if !member.is_linked || member.has_flag("handshake") {
                let bus = format!("{}:{}", member.host, member.bus_port);
                missing.entry(bus).or_default().push(node.to_string());
            }
        }
    }
    manager.print("\n")?;
    for (bus, from) in missing {
        let told = format!("Warning: {bus} does not answer {}", from.join(", "));
        manager.say(Tone::Bad, told)?;
    }
    let told = "Every node must reach the port of every other one's cluster bus, which is not the clients' port.";
    Ok(manager.say(Tone::Bad, told)?)
}

/// Makes a node follow the primary with this id. A node that has just joined may not know it at once.
pub(super) fn follow(manager: &mut Manager, node: &mut Node, primary: &str) -> Result<(), Ended> {
    let began = clock::monotonic();
    loop {
        match node.ask(&["CLUSTER", "REPLICATE", primary]) {
            Ok(_) => return Ok(()),
            Err(refusal) => {
                let is_early = refusal.to_string().contains("Unknown node");
                if !is_early || clock::monotonic().since(began).0 > FOLLOWS_WITHIN_MS {
                    return Err(manager.refused(node, &refusal));
                }
                sleep(LOOK_EVERY);
            }
        }
    }
}

/// Waits until all nodes serve requests, which a new one does some two seconds after it has joined: who goes on to fill
/// or reshard the cluster at once would be refused. Nodes of a cluster that lacks slots never do, and are left at that.
pub(super) fn wait_until_served(cluster: &mut Cluster) {
    let began = clock::monotonic();
    let serves = |node: &mut Node| {
        let state = node.ask(&["CLUSTER", "INFO"]);
        let state = state.as_ref().ok().and_then(Value::as_text).unwrap_or_default();
        info::field(&state, "cluster_state") == Some("ok")
    };
    while !cluster.places().all(|place| serves(&mut cluster[place]))
        && clock::monotonic().since(began).0 < SERVES_WITHIN_MS
    {
        sleep(LOOK_EVERY);
    }
}
