//! `create`: forms a cluster from empty nodes.

use super::check::{self, CheckOptions};
use super::manager::{LogLevel, Manager};
use super::nodes::{self, Cluster, NodeIndex};
use super::placement::{self, AntiAffinity, Plan};
use super::{arguments, join};
use crate::session::CliError;
use client::member::Member;
use client::slots::Slots;

pub(super) fn run(manager: &mut Manager, addresses: &[Vec<u8>]) -> Result<(), CliError> {
    let mut cluster = Cluster::of(Vec::new());
    for address in addresses {
        let Some((host, port)) = arguments::address(address) else {
            let address = String::from_utf8_lossy(address);
            manager.console.print_error(format!("Invalid address format: {address}"));
            return Err(CliError::Failed);
        };
        let mut node = manager.connect(&host, port)?;
        nodes::require_cluster_mode(manager, &mut node)?;
        let members = nodes::members(manager, &mut node)?;
        node.member = members.into_iter().find(Member::is_myself).unwrap_or_default();
        // A node cannot determine its own address until it meets another node.
        node.member.host.clear();
        nodes::require_empty(manager, &mut node)?;
        cluster.add(node);
    }
    let plan = plan(manager, &cluster)?;
    show(manager, &mut cluster, &plan)?;
    let question = "Can I set the above configuration? (type 'yes' to accept): ";
    if !manager.flags.assumes_yes && !manager.confirm(question)? {
        return Ok(());
    }
    apply(manager, &mut cluster, &plan)?;
    let (host, port) = arguments::address(&addresses[0]).unwrap_or_default();
    let mut cluster = Cluster::find(manager, &host, port)?;
    check::run(manager, &mut cluster, CheckOptions::default()).map(drop)
}

fn plan(manager: &mut Manager, cluster: &Cluster) -> Result<Plan, CliError> {
    let hosts: Vec<String> = cluster.iter().map(|node| node.host().to_owned()).collect();
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let (count, replicas) = (hosts.len(), manager.flags.replicas);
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
        let (replica, primary) = (&cluster[*replica], &cluster[*primary]);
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
                let (id, primary) = (&node.member.id, &cluster[*primary].member.id);
                format!("S: {id} {node}\n   replicates {primary}")
            }
        };
        manager.print(format!("{text}\n"))?;
    }
    Ok(())
}

fn apply(manager: &mut Manager, cluster: &mut Cluster, plan: &Plan) -> Result<(), CliError> {
    for (node_index, first, last) in &plan.primaries {
        let slots = (*first..=*last).map(|slot| slot.to_string());
        let request: Vec<String> =
            ["CLUSTER", "ADDSLOTS"].into_iter().map(str::to_owned).chain(slots).collect();
        manager.query(&mut cluster[*node_index], &request)?;
    }
    manager.log(LogLevel::Step, ">>> Nodes configuration updated")?;
    manager.log(LogLevel::Step, ">>> Assign a different config epoch to each node")?;
    for node_index in cluster.indexes() {
        let epoch = (node_index + 1).to_string();
        // A node that already has an epoch keeps it. Epochs only need to differ, and the nodes resolve collisions.
        let _ = cluster[node_index].query(&["CLUSTER", "SET-CONFIG-EPOCH", &epoch]);
    }
    manager.log(LogLevel::Step, ">>> Sending CLUSTER MEET messages to join the cluster")?;
    let others: Vec<NodeIndex> = cluster.indexes().skip(1).collect();
    for node_index in others {
        let (first, newcomer) = cluster.first_and(node_index);
        join::meet(manager, newcomer, first)?;
    }
    join::wait(manager, cluster)?;
    for (replica, primary) in &plan.replicas {
        let primary = cluster[*primary].member.id.clone();
        join::replicate(manager, &mut cluster[*replica], &primary)?;
    }
    join::wait_until_served(cluster);
    Ok(())
}
