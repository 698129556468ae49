//! The Redis Cluster part of the simulation: the nodes' views and their slots.

use super::world::World;
use crate::plan::{ClusterOperation, View};
use client::member::Member as Known;
use client::slots::{SLOTS, Slots};
use std::collections::{BTreeMap, BTreeSet};

/// A Redis Cluster node.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub slots: Slots,
    pub primary: Option<String>,
    pub knows: BTreeSet<String>,
}

impl World {
    /// Returns the entry that the cluster's nodes report for each node.
    pub(super) fn known(&self) -> BTreeMap<&String, Known> {
        let running: BTreeSet<&String> = self
            .pods
            .keys()
            .filter(|pod| self.runs(pod))
            .filter_map(|pod| self.disk(pod).id.as_ref())
            .collect();
        let know = |(id, node): (&String, &Node)| {
            let runs = running.contains(id);
            let role = if node.primary.is_some() { "slave" } else { "master" };
            let failed = (!runs).then_some("fail");
            Known {
                id: id.clone(),
                flags: [role].into_iter().chain(failed).map(str::to_owned).collect(),
                primary: node.primary.clone(),
                is_linked: runs,
                slots: node.slots.clone(),
                ..Known::default()
            }
        };
        self.nodes.iter().map(|node| (node.0, know(node))).collect()
    }

    pub(super) fn view(&self, known: &BTreeMap<&String, Known>, pod: &str) -> Option<View> {
        let id = self.disk(pod).id.as_ref()?;
        let others = self.nodes.get(id)?.knows.iter().filter(|other| *other != id);
        let others = others.filter_map(|other| known.get(other).cloned()).collect();
        Some(View {
            is_down: false,
            me: known.get(id)?.clone(),
            others,
            is_moving: false,
            keys: self.keys,
            memory: (self.usage.0 << 20, 100 << 20),
        })
    }

    pub(super) fn promote(&mut self, from: &str, to: &str) {
        if self.nodes[to].primary.as_deref() != Some(from) {
            return;
        }
        let slots = std::mem::take(&mut self.nodes.get_mut(from).unwrap().slots);
        for node in self.nodes.values_mut() {
            if node.primary.as_deref() == Some(from) {
                node.primary = Some(to.to_owned());
            }
        }
        self.nodes.get_mut(from).unwrap().primary = Some(to.to_owned());
        let failover_target = self.nodes.get_mut(to).unwrap();
        (failover_target.slots, failover_target.primary) = (slots, None);
    }

    /// Makes the node `id` and its replicas replicate from `primary`.
    fn follow(&mut self, id: &str, primary: &str) {
        for (own, node) in &mut self.nodes {
            if own == id || node.primary.as_deref() == Some(id) {
                node.primary = Some(primary.to_owned());
            }
        }
    }

    /// Returns whether these pods cover all slots.
    pub(super) fn is_served(&self, running: &[String]) -> bool {
        let nodes = running.iter().filter_map(|pod| self.nodes.get(self.disk(pod).id.as_ref()?));
        nodes.map(|node| node.slots.len()).sum::<usize>() == usize::from(SLOTS)
    }

    pub(super) fn id(&self, pod: &str) -> String {
        self.disk(pod).id.clone().unwrap()
    }

    pub(super) fn execute(&mut self, order: &ClusterOperation) {
        match order {
            ClusterOperation::AssignSlots { at, slots, .. } => {
                let slots: Slots = slots.iter().flat_map(|(first, last)| *first..=*last).collect();
                let id = self.id(at);
                let knows = &self.nodes[&id].knows;
                let others =
                    self.nodes.iter().filter(|(other, _)| **other != id && knows.contains(*other));
                let is_taken =
                    others.flat_map(|(_, node)| node.slots.iter()).any(|slot| slots.contains(slot));
                assert!(!is_taken, "{at} was assigned slots that another node owns");
                let own = &mut self.nodes.get_mut(&id).unwrap().slots;
                slots.iter().for_each(|slot| own.insert(slot));
            }
            ClusterOperation::Meet { at, whom } => {
                let mut all = self.nodes[&self.id(at)].knows.clone();
                all.insert(self.id(at));
                for pod in whom {
                    all.extend(self.nodes[&self.id(pod)].knows.clone());
                    all.insert(self.id(pod));
                }
                for id in &all {
                    self.nodes.get_mut(id).unwrap().knows.extend(all.clone());
                }
            }
            ClusterOperation::Replicate { at, primary } => {
                let id = self.id(at);
                assert!(self.nodes[&id].slots.is_empty() && self.nodes[primary].primary.is_none());
                self.follow(&id, primary);
            }
            ClusterOperation::Detach { at } => {
                let id = self.id(at);
                self.nodes.get_mut(&id).unwrap().primary = None;
            }
            ClusterOperation::MigrateSlots { from, to, slots } => {
                let id = self.id(from);
                for slot in slots.iter().flat_map(|(first, last)| *first..=*last) {
                    if self.nodes[&id].slots.contains(slot) {
                        self.nodes.get_mut(&id).unwrap().slots.remove(slot);
                        self.nodes.get_mut(to).unwrap().slots.insert(slot);
                    }
                }
                // Without slots, the node and its replicas replicate from the new owner.
                if self.nodes[&id].slots.is_empty() {
                    self.follow(&id, to);
                }
            }
            ClusterOperation::TakeOver { at } => self.take_over(at),
            ClusterOperation::Forget { at, id } => {
                assert!(!at.iter().any(|pod| self.id(pod) == *id), "{id} lives");
                for pod in at {
                    let knowing = self.id(pod);
                    self.nodes.get_mut(&knowing).unwrap().knows.remove(id);
                }
                let is_known =
                    self.nodes.iter().any(|(other, node)| other != id && node.knows.contains(id));
                if !is_known {
                    let primary = self.nodes.remove(id).and_then(|node| node.primary);
                    self.storage
                        .saved_primaries
                        .extend(primary.map(|primary| (id.clone(), primary)));
                }
            }
        }
    }

    fn take_over(&mut self, at: &str) {
        let id = self.id(at);
        let Some(primary) = self.nodes[&id].primary.clone() else { return };
        let mut pods = self.pods.keys().filter_map(|pod| self.disk(pod).id.as_ref());
        assert!(pods.all(|other| *other != primary), "the primary of {at} exists");
        self.promote(&primary, &id);
    }

    pub(super) fn elect(&mut self, running: &[String]) {
        for pod in running {
            let disk = self.pods[pod].disk.clone();
            let id = self.disks[&disk]
                .id
                .clone()
                .unwrap_or_else(|| format!("id-{}", self.pods[pod].uid));
            self.disks.get_mut(&disk).unwrap().id = Some(id.clone());
            // A returning replica follows the current primary of its shard.
            let saved = self.storage.saved_primaries.remove(&id);
            let primary = saved
                .map(|id| self.nodes.get(&id).and_then(|node| node.primary.clone()).unwrap_or(id));
            self.nodes.entry(id).or_insert(Node { primary, ..Node::default() });
        }
        let live: BTreeSet<String> = running.iter().map(|pod| self.id(pod)).collect();
        let owners = || self.nodes.iter().filter(|(_, node)| !node.slots.is_empty());
        let voters = owners().filter(|(id, _)| live.contains(*id)).count();
        if self.needs_majority && 2 * voters <= owners().count() {
            return;
        }
        let dead =
            self.nodes.iter().filter(|(id, node)| !node.slots.is_empty() && !live.contains(*id));
        for primary in dead.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            let mut nodes = self.nodes.iter().filter(|(id, _)| live.contains(*id));
            let failover_target = nodes.find(|(_, node)| node.primary.as_ref() == Some(&primary));
            if let Some(failover_target) = failover_target.map(|(id, _)| id.clone()) {
                self.promote(&primary, &failover_target);
            }
        }
    }
}
