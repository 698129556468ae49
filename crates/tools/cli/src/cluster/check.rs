//! The cluster health check: all nodes agree, no slot is open, and every slot has exactly one owner.
//!
//! With `fix`, problems are repaired as they are found, and a repaired cluster counts as healthy.

use super::manager::{LogLevel, Manager};
use super::nodes::{Cluster, NodeIndex};
use super::{fix, lossless};
use crate::session::CliError;
use client::slots::{SLOTS, Slots};
use std::collections::BTreeSet;
use std::fmt::Write;

/// The options of a check.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CheckOptions {
    /// Omits the description of each node.
    pub(super) is_brief: bool,
    /// Repairs the problems found.
    pub(super) fixes: bool,
}

/// The result of a check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Findings {
    /// Whether the cluster is healthy, after any repairs.
    pub(super) is_healthy: bool,
    /// The number of problems reported, including repaired ones.
    pub(super) problems: usize,
}

impl Findings {
    /// Fails unless the cluster is healthy.
    pub(super) fn require_healthy(self) -> Result<(), CliError> {
        if self.is_healthy { Ok(()) } else { Err(CliError::Failed) }
    }

    fn add(&mut self, manager: &mut Manager, line: impl AsRef<str>) -> Result<(), CliError> {
        self.problems += 1;
        self.is_healthy = false;
        Ok(manager.log(LogLevel::Bad, line)?)
    }
}

/// Checks the cluster and prints the results.
pub(super) fn run(
    manager: &mut Manager,
    cluster: &mut Cluster,
    rules: CheckOptions,
) -> Result<Findings, CliError> {
    let mut findings = Findings { is_healthy: true, problems: 0 };
    manager
        .log(LogLevel::Step, format!(">>> Performing Cluster Check (using node {})", cluster[0]))?;
    if !rules.is_brief {
        show_nodes(manager, cluster)?;
    }
    for line in lossless::warnings(cluster) {
        manager.log(LogLevel::Warning, line)?;
    }
    if cluster.agrees_soon() {
        manager.log(LogLevel::Good, "[OK] All nodes agree about slots configuration.")?;
    } else {
        findings.add(manager, "[ERR] Nodes don't agree about configuration!")?;
    }
    if let Some(problem) = super::rules::disagreement(cluster) {
        findings.add(manager, problem)?;
    }
    open_slots(manager, cluster, rules, &mut findings)?;
    coverage(manager, cluster, rules, &mut findings)?;
    if manager.flags.searches_owners {
        owners(manager, cluster, rules, &mut findings)?;
    }
    Ok(findings)
}

/// Prints the description of each node.
pub(super) fn show_nodes(manager: &mut Manager, cluster: &Cluster) -> Result<(), CliError> {
    for node in cluster.iter() {
        manager.print(format!("{}\n", node.description("")))?;
    }
    Ok(())
}

/// Checks for slots in the migrating or importing state.
fn open_slots(
    manager: &mut Manager,
    cluster: &mut Cluster,
    rules: CheckOptions,
    findings: &mut Findings,
) -> Result<(), CliError> {
    manager.log(LogLevel::Step, ">>> Check for open slots...")?;
    let mut open = BTreeSet::new();
    for node in cluster.iter() {
        let member = &node.member;
        for (state, slots) in [("migrating", &member.migrating), ("importing", &member.importing)] {
            if slots.is_empty() {
                continue;
            }
            let slots: Vec<u16> = slots.iter().map(|(slot, _)| *slot).collect();
            let list = list(slots.iter());
            findings.add(
                manager,
                format!("[WARNING] Node {node} has slots in {state} state {list}."),
            )?;
            open.extend(slots);
        }
    }
    if open.is_empty() {
        return Ok(());
    }
    let list = list(open.iter());
    manager.log(LogLevel::Bad, format!("[WARNING] The following slots are open: {list}."))?;
    if rules.fixes {
        fix::require_all_primaries(manager, cluster)?;
        findings.is_healthy = true;
        for slot in open {
            if !fix::succeeded(fix::open::close(manager, cluster, slot))? {
                findings.is_healthy = false;
                break;
            }
        }
    }
    Ok(())
}

fn list<'a>(slots: impl Iterator<Item = &'a u16>) -> String {
    slots.map(u16::to_string).collect::<Vec<_>>().join(",")
}

/// Checks for slots without an owner.
fn coverage(
    manager: &mut Manager,
    cluster: &mut Cluster,
    rules: CheckOptions,
    findings: &mut Findings,
) -> Result<(), CliError> {
    manager.log(LogLevel::Step, ">>> Check slots coverage...")?;
    let covered: Slots = cluster.iter().flat_map(|node| node.member.slots.iter()).collect();
    let uncovered: Slots = (0..SLOTS).filter(|slot| !covered.contains(*slot)).collect();
    if uncovered.is_empty() {
        manager.log(LogLevel::Good, format!("[OK] All {SLOTS} slots covered."))?;
        return Ok(());
    }
    // Scripts expect the empty line after this message.
    findings.add(manager, format!("[ERR] Not all {SLOTS} slots are covered by nodes.\n"))?;
    if rules.fixes {
        fix::require_all_primaries(manager, cluster)?;
        let covered = fix::coverage::cover(manager, cluster, &uncovered);
        findings.is_healthy = fix::succeeded(covered)?;
    }
    Ok(())
}

/// Checks for slots that several primaries own or store keys of.
fn owners(
    manager: &mut Manager,
    cluster: &mut Cluster,
    rules: CheckOptions,
    findings: &mut Findings,
) -> Result<(), CliError> {
    manager.log(LogLevel::Step, ">>> Check for multiple slot owners...")?;
    let all: Vec<u16> = (0..SLOTS).collect();
    let mut owners: Vec<Vec<NodeIndex>> = vec![Vec::new(); all.len()];
    let claims = cluster.try_each(manager, "Counting keys", cluster.primaries(), |_, node| {
        let stored = node.slots_with_keys(&all)?;
        Ok(stored.iter().chain(node.member.slots.iter()).collect::<Slots>())
    })?;
    for (node_index, slots) in claims {
        slots.iter().for_each(|slot| owners[usize::from(slot)].push(node_index));
    }
    let mut left = 0;
    for (slot, owners) in all.into_iter().zip(owners).filter(|(_, owners)| owners.len() > 1) {
        findings.is_healthy = false;
        let mut text = format!("[WARNING] Slot {slot} has {} owners:", owners.len());
        for node_index in &owners {
            let _ = write!(text, "\n    {}", cluster[*node_index]);
        }
        manager.log(LogLevel::Bad, text)?;
        left += 1;
        if rules.fixes {
            findings.is_healthy =
                fix::succeeded(fix::owners::choose(manager, cluster, slot, &owners))?;
            if !findings.is_healthy {
                manager
                    .log(LogLevel::Bad, format!("Failed to fix multiple owners for slot {slot}"))?;
                break;
            }
            left -= 1;
        }
    }
    if left == 0 {
        manager.log(LogLevel::Good, "[OK] No multiple owners found.")?;
    }
    Ok(())
}
