//! Selects the source of a standby primary from the reports of the active region's servers.

use super::calls::{CallError, Reply};
use base::HostPort;
use standby::{Refusal, Report, counterpart};
use std::collections::{BTreeMap, BTreeSet};

/// The reason why no server of the other region can be the source.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoSource<'a> {
    #[error("the other region: {0}")]
    Unpaired(Refusal),
    #[error("{0}: {1}")]
    Unreachable(&'a HostPort, &'a CallError),
    #[error("the other region: it has no primary")]
    NoPrimary,
}

/// The latest reply of each server of the other region.
pub(super) struct Discovery {
    /// The configured addresses. They are preferred to announced ones, which may be unreachable from this region.
    pub(super) seeds: Vec<HostPort>,
    pub(super) replies: BTreeMap<HostPort, Reply>,
    /// The announced addresses, which remain useful when all seeds have failed.
    announced: BTreeSet<HostPort>,
}

impl Discovery {
    pub(super) fn new(seeds: &[HostPort]) -> Discovery {
        Discovery { seeds: seeds.to_vec(), replies: BTreeMap::new(), announced: BTreeSet::new() }
    }

    /// Omits cluster nodes that know no slots: a node that was removed from its cluster retains its group ID.
    fn reports(&self) -> impl Iterator<Item = (&HostPort, &Report)> {
        self.replies
            .iter()
            .filter_map(|(address, reply)| Some((address, reply.as_ref().ok()?)))
            .filter(|(_, report)| report.shards.is_empty() || report.knows_slots())
    }

    /// Returns all addresses to query, and forgets those that no server lists any more.
    pub(super) fn addresses(&mut self) -> Vec<HostPort> {
        let listed = self.reports().flat_map(|(_, report)| report.members()).cloned().collect();
        if self.reports().any(|(_, report)| report.is_primary) {
            self.announced = listed;
        } else {
            self.announced.extend::<BTreeSet<_>>(listed);
        }
        let Discovery { seeds, replies, announced } = self;
        replies.retain(|address, _| seeds.contains(address) || announced.contains(address));
        seeds.iter().chain(announced.iter().filter(|one| !seeds.contains(one))).cloned().collect()
    }

    /// Returns the addresses that may belong to a successor of `source`.
    pub(super) fn successors(&mut self, source: &Report) -> Vec<HostPort> {
        let mut addresses = self.addresses();
        addresses.retain(|address| match self.replies.get(address) {
            Some(Ok(report)) => report.identity.group == source.identity.group,
            _ => true,
        });
        addresses
    }

    /// Returns the primary that `local` should replicate from.
    ///
    /// # Errors
    /// Returns the reason why there is none, or `None` if the first replies are still pending.
    pub(super) fn select(
        &self,
        local: &Report,
    ) -> Result<(&HostPort, &Report), Option<NoSource<'_>>> {
        let is_own_group = |report: &Report| report.identity.group == local.identity.group;
        let is_cluster = |report: &Report| !report.shards.is_empty();
        let topology = self.reports().map(|(_, report)| report).find(|report| is_cluster(report));
        // In a cluster, a shard that has synced before has the group ID of its source.
        let is_paired = self.reports().any(|(_, report)| is_own_group(report));
        let topology = topology.filter(|_| is_cluster(local));
        let shard = match topology.filter(|_| !is_paired) {
            Some(topology) => {
                let shard = counterpart(&local.shards, &topology.shards);
                let shard = shard.map_err(|refusal| Some(NoSource::Unpaired(refusal)))?;
                // A shard that has not replied may have this node's group ID.
                let has_replied = |id| self.reports().any(|(_, one)| own_shard(one) == Some(id));
                if !topology.shards.iter().all(|shard| has_replied(shard.id)) {
                    return Err(self.failure());
                }
                Some(shard.id)
            }
            None => None,
        };
        let is_candidate = |report: &Report| match shard {
            Some(id) => own_shard(report) == Some(id),
            None => topology.is_none() || is_own_group(report),
        };
        let route = |(address, report): &(&HostPort, &Report)| {
            // Fewer seeds than shards may be a load balancer, which routes each connection to any shard.
            let is_direct = if self.seeds.len() < report.shards.len() {
                self.announced.contains(*address)
            } else {
                self.seeds.contains(address)
            };
            (is_direct, local.link.source.as_ref() == Some(address))
        };
        let rank = |candidate @ (_, report): &(&HostPort, &Report)| {
            let has_slots = !report.slots.is_empty();
            let generation = report.state.generation.max(1);
            let epoch = report.identity.epoch;
            // A replica that was taken out of its group with `REPLICAOF NO ONE` has the highest epoch.
            let has_replicas = !report.neighbors.is_empty();
            (is_own_group(report), has_slots, generation, has_replicas, epoch, route(candidate))
        };
        let candidates = || self.reports().filter(|(_, one)| one.is_primary && is_candidate(one));
        let (_, best) = candidates().max_by_key(rank).ok_or_else(|| self.failure())?;
        // The reports from two addresses of one node can differ in age, which must not move the link.
        let same_node = candidates().filter(|(_, one)| one.identity.node == best.identity.node);
        same_node.max_by_key(route).ok_or_else(|| self.failure())
    }

    fn failure(&self) -> Option<NoSource<'_>> {
        let mut addresses = self.seeds.iter().chain(&self.announced);
        let failed = addresses.find_map(|one| Some((one, self.replies.get(one)?.as_ref().err()?)));
        let is_complete = || {
            let mut listed = self.reports().flat_map(|(_, report)| report.members());
            !self.replies.is_empty() && listed.all(|address| self.replies.contains_key(address))
        };
        match failed {
            Some((address, error)) => Some(NoSource::Unreachable(address, error)),
            None => is_complete().then_some(NoSource::NoPrimary),
        }
    }
}

fn own_shard(report: &Report) -> Option<base::NodeId> {
    report.shards.iter().find(|shard| shard.is_own).map(|shard| shard.id)
}
