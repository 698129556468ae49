//! The properties that the simulation checks against its own state, which the planner cannot see.

use super::world::World;
use crate::group::Shape;
use crate::plan::Condition;

impl World {
    /// Returns the pods whose servers are primaries, or would be if they ran.
    pub fn primaries(&self) -> Vec<&String> {
        let has_slots = |name: &String| {
            let node = self.disk(name).id.as_ref().and_then(|id| self.nodes.get(id));
            node.is_some_and(|node| !node.slots.is_empty())
        };
        let names = self.pods.keys();
        names.filter(|name| self.primary.as_ref() == Some(name) || has_slots(name)).collect()
    }

    /// Returns the running servers that have all writes of `primary`.
    fn replicas(&self, primary: &str) -> Vec<&String> {
        let follows = |name: &String| match &self.disk(name).id {
            Some(id) => {
                self.nodes.get(id).is_some_and(|node| node.primary == self.disk(primary).id)
            }
            None => self.primary.is_some() && self.is_in_sync(name),
        };
        let servers = self.pods.iter().filter(|(name, pod)| *name != primary && !pod.is_witness);
        servers.map(|(name, _)| name).filter(|name| self.runs(name) && follows(name)).collect()
    }

    /// Returns whether a write through the Service would succeed if the pod were a primary.
    fn accepts_writes(&self, name: &str) -> bool {
        self.is_ready(name) && !self.disk(name).is_full && !self.is_partitioned
    }

    /// Returns the replicas of `primary` that would serve the clients in its place.
    fn successors(&self, primary: &str) -> Vec<&String> {
        let mut replicas = self.replicas(primary);
        replicas.retain(|name| self.accepts_writes(name) && !self.fenced.contains(*name));
        replicas
    }

    /// Checks that `Available` means that a write succeeds, and `NodeRedundant` that a failover would.
    pub(super) fn check_conditions(&self, conditions: &[Condition]) {
        let holds = |kind| conditions.iter().any(|one| one.kind == kind && one.holds);
        let primaries = self.primaries();
        if holds("Available") || holds("PrimaryAvailable") {
            let is_served = primaries.iter().all(|name| self.accepts_writes(name));
            assert!(is_served && !primaries.is_empty(), "a write fails: {conditions:#?}");
        }
        if holds("NodeRedundant") {
            let mut running = primaries.iter().filter(|name| self.runs(name));
            let is_redundant = running.all(|name| !self.successors(name).is_empty());
            assert!(is_redundant, "a failover fails: {conditions:#?}");
        }
        let is_full = self.pods.keys().any(|name| self.runs(name) && self.disk(name).is_full);
        assert_eq!(holds("VolumeFull"), is_full);
    }

    /// Checks that another pod or a volume has the data of a pod that is being removed. Stopping a group needs consent.
    pub(super) fn check_copies(&self, name: &str, uid: &str) {
        let Some(pod) = self.pods.get(name).filter(|pod| pod.uid.to_string() == uid) else {
            return;
        };
        if self.is_stopped || pod.ends || pod.is_witness || self.claims.contains_key(&pod.disk) {
            return;
        }
        let has_copy = match self.shape {
            Shape::Replicated { .. } => {
                let writes = self.disk(name).writes;
                let mut others =
                    self.pods.iter().filter(|(other, pod)| *other != name && !pod.ends);
                writes == 0 || others.any(|(other, _)| self.disk(other).writes >= writes)
            }
            Shape::Sharded { .. } => {
                !self.primaries().contains(&&name.to_owned()) || !self.replicas(name).is_empty()
            }
        };
        assert!(has_copy, "{name} had the last copy of its data");
    }

    /// Checks that clients reach every running primary that has a successor. The operator must have had time to act.
    pub(super) fn check_reachability(&self) {
        let desired = self.desired().members;
        let is_desired = |name: &&String| desired.iter().any(|member| member.name == **name);
        for name in self.primaries() {
            let is_cut_off = self.runs(name) && !self.is_ready(name) && !self.fenced.contains(name);
            let has_successor = self.successors(name).iter().any(is_desired);
            assert!(!(is_cut_off && has_successor), "clients cannot reach the primary {name}");
        }
    }
}
