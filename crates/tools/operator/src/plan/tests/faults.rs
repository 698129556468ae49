//! The faults of the simulation that leave the servers running.

use super::world::World;

impl World {
    /// Hangs the kubelet of the pod at index `place`.
    pub fn hang_kubelet(&mut self, place: usize) {
        if let Some(pod) = self.pods.values_mut().nth(place) {
            pod.hung.get_or_insert(self.turn);
        }
    }

    /// Fails a sidecar of the pod at index `place`.
    pub fn fail_sidecar(&mut self, place: usize) {
        if let Some(pod) = self.pods.values_mut().nth(place) {
            pod.has_failing_sidecar = true;
        }
    }

    /// Fills the volume of the server at index `place`.
    pub fn fill_volume(&mut self, place: usize) {
        if let Some(pod) = self.pods.values().nth(place).filter(|pod| !pod.is_witness) {
            self.disks.get_mut(&pod.disk).unwrap().is_full = true;
        }
    }

    /// Cuts off all other pods from a running primary and the operator, if they are a majority.
    pub fn partition(&mut self) {
        let Some(primary) = self.primary.clone().filter(|name| self.runs(name)) else { return };
        if self.pods.len() >= 3 && self.pods.len() == self.desired().members.len() {
            self.is_partitioned = true;
            for (_, pod) in self.pods.iter_mut().filter(|(name, _)| **name != primary) {
                pod.silent.get_or_insert(self.turn);
            }
        }
    }

    /// Ends the faults of kubelets, sidecars, volumes and the network.
    pub fn heal(&mut self) {
        for pod in self.pods.values_mut() {
            (pod.hung, pod.has_failing_sidecar) = (None, false);
            pod.silent.take_if(|_| self.is_partitioned);
        }
        self.disks.values_mut().for_each(|disk| disk.is_full = false);
        self.broken_sidecars.clear();
        self.is_partitioned = false;
    }
}
