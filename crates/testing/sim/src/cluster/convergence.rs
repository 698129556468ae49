//! The conditions under which a cluster has recovered.

use super::machine::Machine;
use super::world::World;
use cluster::SlotSet;

impl World {
    /// Returns whether some node accepts writes for every slot.
    pub(super) fn serves_all_slots(&mut self) -> bool {
        let writable = (0..self.hosts.len()).map(|host| self.writable(host));
        writable.fold(SlotSet::default(), |all, slots| all.or(&slots)) == SlotSet::all()
    }

    /// Returns whether all nodes are running, consider the cluster up and have the same slot map.
    pub(super) fn is_converged(&mut self) -> bool {
        if !self.hosts.iter().all(|host| host.machine.as_ref().is_some_and(Machine::is_up)) {
            return false;
        }
        let first = self.map(0);
        let mut epochs: Vec<&String> = first.iter().map(|(_, epoch, _)| epoch).collect();
        epochs.sort();
        epochs.dedup();
        epochs.len() == first.len() && (1..self.hosts.len()).all(|host| self.map(host) == first)
    }

    /// Returns whether every node lists each shard with one primary and all its replicas, none of which is failing.
    pub(super) fn is_whole(&mut self) -> bool {
        let replicas = self.shape.primaries * self.shape.replicas;
        (0..self.hosts.len()).all(|host| {
            let text = self.command(host, "nodes");
            let is_replica = |line: &&str| line.contains("slave ") && !line.contains("slave - ");
            text.lines().filter(is_replica).count() == replicas && !text.contains("fail")
        }) && self.is_converged()
    }

    /// Returns the ID, epoch and slots of each slot owner, from CLUSTER NODES on a node.
    fn map(&mut self, host: usize) -> Vec<(String, String, Vec<String>)> {
        let text = self.command(host, "nodes");
        let owner = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            (words.len() > 8).then(|| (words[0].clone(), words[6].clone(), words[8..].to_vec()))
        };
        let mut map: Vec<_> = text.lines().filter_map(owner).collect();
        map.sort();
        map
    }

    /// Describes the state of the cluster for a violation report.
    pub(super) fn describe(&mut self) -> String {
        let nodes = (0..self.hosts.len()).map(|host| {
            let is_up = self.hosts[host].machine.as_ref().is_some_and(Machine::is_up);
            format!("{host}, up {is_up}:\n{}", self.command(host, "nodes"))
        });
        nodes.collect::<Vec<String>>().concat()
    }
}
