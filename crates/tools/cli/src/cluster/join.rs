//! Joins nodes into a cluster and waits for the configuration to converge.

use super::manager::{LogLevel, Manager};
use super::node::{Node, NodeError};
use super::nodes::Cluster;
use crate::session::CliError;
use base::clock;
use client::info;
use resp::Value;
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

/// The interval between attempts of CLUSTER REPLICATE.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of checks per progress dot.
const POLLS_PER_DOT: u32 = 10;
/// The number of dots after which missing links are reported.
const DOTS_PER_WARNING: u32 = 20;
/// The default offset of the cluster bus port from the client port.
const BUS_OFFSET: u16 = 10_000;
/// The timeout for all nodes to start serving requests.
const READY_TIMEOUT_MS: u64 = 10_000;
/// The timeout for a node to learn about its designated primary.
const REPLICATE_TIMEOUT_MS: u64 = 10_000;

/// Returns the CLUSTER MEET request with the address of an existing node.
pub(super) fn meet_request(known: &Node) -> Vec<String> {
    let host = known.ip_for_others();
    let port = known.port();
    let bus_port = known.member.bus_port;
    let port_text = port.to_string();
    let bus_text = bus_port.to_string();
    let mut request = vec!["CLUSTER", "MEET", &host, &port_text];
    // Servers before 4.0 do not accept a third argument.
    if bus_port != 0 && Some(bus_port) != port.checked_add(BUS_OFFSET) {
        request.push(&bus_text);
    }
    request.into_iter().map(str::to_owned).collect()
}

/// Waits until all nodes, including new ones, agree on the slot owners. There is no timeout; unreachable nodes are
/// reported periodically.
pub(super) fn wait(manager: &mut Manager, cluster: &mut Cluster) -> Result<(), CliError> {
    manager.print("Waiting for the cluster to join\n")?;
    let mut polls = 0;
    let mut dots = 0;
    while !cluster.agrees() {
        sleep(cluster.poll_interval());
        polls += 1;
        if polls % POLLS_PER_DOT == 0 {
            manager.print(".")?;
            dots += 1;
            if dots % DOTS_PER_WARNING == 0 {
                report_missing_links(manager, cluster)?;
            }
        }
    }
    Ok(manager.print("\n")?)
}

fn report_missing_links(manager: &mut Manager, cluster: &mut Cluster) -> Result<(), CliError> {
    let mut missing: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let views = cluster.views();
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
        let message = format!("Warning: {bus} is unreachable from {}", from.join(", "));
        manager.log(LogLevel::Bad, message)?;
    }
    let message = "Every node must be able to reach the cluster bus port of every other node, not only its client port.";
    Ok(manager.log(LogLevel::Bad, message)?)
}

/// Makes a node a replica of the primary with the given ID. Retries while a node that has just joined does not
/// recognize the ID.
pub(super) fn replicate(node: &mut Node, primary: &str) -> Result<(), NodeError> {
    let began = clock::monotonic();
    loop {
        match node.query(&["CLUSTER", "REPLICATE", primary]) {
            Ok(_) => return Ok(()),
            Err(node_error) => {
                let is_early = node_error.to_string().contains("Unknown node");
                if !is_early || clock::monotonic().since(began).0 > REPLICATE_TIMEOUT_MS {
                    return Err(node_error);
                }
                sleep(POLL_INTERVAL);
            }
        }
    }
}

/// Waits until all nodes serve requests. A new node needs about 2 s after joining, during which writes and resharding
/// would fail. Gives up silently on timeout, because a cluster with uncovered slots never becomes ready.
pub(super) fn wait_until_served(cluster: &mut Cluster) {
    let began = clock::monotonic();
    let serves = |node: &mut Node| {
        let state = node.inspect(&["CLUSTER", "INFO"]);
        let state = state.as_ref().ok().and_then(Value::as_text).unwrap_or_default();
        info::field(&state, "cluster_state") == Some("ok")
    };
    while !cluster.all(serves) && clock::monotonic().since(began).0 < READY_TIMEOUT_MS {
        sleep(cluster.poll_interval());
    }
}
