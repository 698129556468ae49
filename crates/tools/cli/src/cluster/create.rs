//! `create`: forms a cluster from empty nodes.

use super::check::{self, CheckOptions};
use super::dialer::Dialer;
use super::manager::{LogLevel, Manager};
use super::node::{Failure, Node};
use super::nodes::{self, Cluster, NodeIndex};
use super::placement::{self, AntiAffinity, Plan};
use super::{arguments, join, rules};
use crate::session::CliError;
use client::slots::Slots;
use client::{PARALLEL_MAX, Progress};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn run(manager: &mut Manager, addresses: &[Vec<u8>]) -> Result<(), CliError> {
    let requested = manager.flags.placement.clone();
    let requested = requested.map(|text| rules::parse(manager, &[text])).transpose()?;
    let nodes = connect(&manager.dialer, addresses).map_err(|failure| manager.report(failure))?;
    let mut cluster = Cluster::of(nodes);
    let plan = plan(manager, &cluster)?;
    show(manager, &mut cluster, &plan)?;
    // Nodes with different rules would never meet, so those of the first node apply unless the option names others.
    let rules = requested.unwrap_or_else(|| rules::of(&mut cluster[0]).current);
    if !rules.is_empty() {
        manager.print(format!("Placement rules: {rules}\n"))?;
    }
    let question = "Can I set the above configuration? (type 'yes' to accept): ";
    if !manager.flags.assumes_yes && !manager.confirm(question)? {
        return Ok(());
    }
    let all = cluster.indexes();
    cluster.try_each(manager, "Assigning rules", all, |_, node| rules::assign(node, &rules))?;
    apply(manager, &mut cluster, &plan)?;
    // Its connections are not needed next to those of the check.
    drop(cluster);
    let (host, port) = arguments::address(&addresses[0]).unwrap_or_default();
    let mut cluster = Cluster::find(manager, &host, port)?;
    check::run(manager, &mut cluster, CheckOptions::default()).map(drop)
}

/// Connects to the nodes, and checks that they are empty.
fn connect(dialer: &Arc<Dialer>, addresses: &[Vec<u8>]) -> Result<Vec<Node>, Failure> {
    let progress = Progress::counter("Querying nodes", addresses.len());
    let addresses = addresses.iter().enumerate();
    base::thread::try_map("node-query", PARALLEL_MAX, addresses, |(node_index, address)| {
        let (host, port) = arguments::address(address).ok_or_else(|| {
            Failure::Stderr(format!("Invalid address format: {}", arguments::text(address)))
        })?;
        let mut node = Node::connect(dialer, &host, port)?;
        nodes::require_new(&mut node)?;
        // A node cannot determine its own address until it meets another node.
        node.member.host.clear();
        nodes::release(node_index, &mut node);
        Ok(progress.count(node))
    })
}

fn plan(manager: &mut Manager, cluster: &Cluster) -> Result<Plan, CliError> {
    let hosts: Vec<String> = cluster.iter().map(|node| node.host().to_owned()).collect();
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let count = hosts.len();
    let replicas = manager.flags.replicas;
    let Some(mut plan) = placement::plan(&hosts, replicas) else {
        return Err(manager.fail(format!(
            "*** ERROR: Invalid configuration for cluster creation.\n*** Redis Cluster requires at least 3 master \
             nodes.\n*** This is not possible with {count} nodes and {replicas} replicas per node.\n*** At least {} \
             nodes are required.",
            replicas.saturating_add(1).saturating_mul(3)
        )));
    };
    let message = format!(">>> Performing hash slots allocation on {count} nodes...");
    manager.log(LogLevel::Step, message)?;
    for (index, (_, first, last)) in plan.primaries.iter().enumerate() {
        manager.print(format!("Master[{index}] -> Slots {first} - {last}\n"))?;
    }
    let planned = plan.replicas.len() - plan.extra;
    for (index, (replica, primary)) in plan.replicas.iter().enumerate() {
        if index == planned {
            manager.print("Adding extra replicas...\n")?;
        }
        let replica = &cluster[*replica];
        let primary = &cluster[*primary];
        manager.print(format!("Adding replica {replica} to {primary}\n"))?;
    }
    if plan.anti_affinity(&hosts) != AntiAffinity::Perfect {
        let message = ">>> Trying to optimize slaves allocation for anti-affinity";
        manager.log(LogLevel::Step, message)?;
        plan.improve(&hosts);
        let (tone, message) = match plan.anti_affinity(&hosts) {
            AntiAffinity::Perfect => (LogLevel::Good, "[OK] Perfect anti-affinity obtained!"),
            AntiAffinity::ReplicasTogether => {
                (LogLevel::Warning, "[WARNING] Some slaves of the same master are in the same host")
            }
            AntiAffinity::WithPrimary => {
                (LogLevel::Warning, "[WARNING] Some slaves are in the same host as their master")
            }
        };
        manager.log(tone, message)?;
    }
    Ok(plan)
}

/// Prints the planned role of each node, in command-line order.
fn show(manager: &mut Manager, cluster: &mut Cluster, plan: &Plan) -> Result<(), CliError> {
    for (node_index, first, last) in &plan.primaries {
        cluster[*node_index].member.slots = (*first..=*last).collect::<Slots>();
    }
    for node_index in cluster.indexes() {
        let node = &cluster[node_index];
        let text = match plan.replicas.iter().find(|(replica, _)| *replica == node_index) {
            None => node.description(""),
            Some((_, primary)) => {
                let id = &node.member.id;
                let primary = &cluster[*primary].member.id;
                format!("S: {id} {node}\n   replicates {primary}")
            }
        };
        manager.print(format!("{text}\n"))?;
    }
    Ok(())
}

fn apply(manager: &mut Manager, cluster: &mut Cluster, plan: &Plan) -> Result<(), CliError> {
    let primaries = plan.primaries.iter().map(|(node_index, ..)| *node_index);
    cluster.try_each(manager, "Assigning slots", primaries, |_, node| {
        let slots = node.member.slots.iter().map(|slot| slot.to_string());
        let request: Vec<String> =
            ["CLUSTER", "ADDSLOTS"].into_iter().map(str::to_owned).chain(slots).collect();
        node.query(&request)
    })?;
    manager.log(LogLevel::Step, ">>> Nodes configuration updated")?;
    manager.log(LogLevel::Step, ">>> Assign a different config epoch to each node")?;
    // A node that already has an epoch keeps it. Epochs only need to differ, and the nodes resolve collisions.
    cluster.each(cluster.indexes(), |node_index, node| {
        node.query(&["CLUSTER", "SET-CONFIG-EPOCH", &(node_index + 1).to_string()])
    });
    manager.log(LogLevel::Step, ">>> Sending CLUSTER MEET messages to join the cluster")?;
    let meet = join::meet_request(&cluster[0]);
    let others = cluster.indexes().skip(1);
    cluster.try_each(manager, "Introducing nodes", others, |_, node| node.query(&meet))?;
    join::wait(manager, cluster)?;
    let id = |(replica, primary): &(NodeIndex, NodeIndex)| {
        (*replica, cluster[*primary].member.id.clone())
    };
    let primaries: BTreeMap<_, _> = plan.replicas.iter().map(id).collect();
    cluster.try_each(
        manager,
        "Assigning replicas",
        primaries.keys().copied(),
        |replica, node| join::replicate(node, &primaries[&replica]),
    )?;
    join::wait_until_served(cluster);
    Ok(())
}
