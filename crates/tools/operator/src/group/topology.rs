//! The mapping between members, PVCs and shards, and the parts of it that the manifest does not determine.
//!
//! The first PVC of a server has the name that a stateful set would give it. Later ones have the suffix `-v2`, `-v3` and
//! so on, which cannot collide with the PVC of another group, because pod names end in a number.

use super::{Group, Member, Naming, Shape};
use std::collections::BTreeMap;

/// The planner's decisions that affect a group's objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// The manifest specifies no replicas, but each server has one while its volume changes.
    pub has_temporary_replicas: bool,
    /// The shard of each pod that serves another shard than its name implies.
    pub shards: BTreeMap<String, u16>,
    /// The ID of the data, which a group that is recreated from its PVCs retains.
    pub dataset: String,
    /// The IDs of the datasets whose backups this group may supersede.
    pub superseded: Vec<String>,
}

/// Splits the name of a PVC into that of the server's first PVC and a generation, which starts at 1.
pub fn split_generation(claim: &str) -> (&str, u32) {
    let later =
        claim.rsplit_once("-v").and_then(|(first, number)| Some((first, number.parse().ok()?)));
    later.unwrap_or((claim, 1))
}

impl Group {
    /// Gives each server a replica, unless the manifest specifies replicas.
    ///
    /// There is no witness: removing 2 of 3 sentinels afterwards would end the primary's lease.
    pub fn add_temporary_replicas(&mut self) {
        if let Shape::Replicated { servers: count @ 1, .. }
        | Shape::Sharded { replicas: count @ 0, .. } = &mut self.shape
        {
            *count += 1;
            self.topology.has_temporary_replicas = true;
        }
    }

    /// Returns the shard that a member serves.
    pub fn shard_of(&self, member: &Member) -> u16 {
        self.topology.shards.get(&member.name).copied().unwrap_or(member.shard)
    }

    /// Returns the name of a member's first PVC, if the manifest gives it one.
    pub fn claim_of(&self, member: &Member) -> Option<String> {
        (self.claim.is_some() && !member.is_witness)
            .then(|| format!("{}-{}", self.data_volume(member), member.name))
    }

    /// Returns the storage class that the manifest specifies.
    pub fn storage_class(&self) -> Option<&String> {
        self.claim.as_ref()?.spec.as_ref()?.storage_class_name.as_ref()
    }

    /// Returns the server whose name the name of a PVC ends with. It may exceed the desired number of servers or shards.
    pub fn member_of_claim(&self, claim: &str) -> Option<Member> {
        let (set, number) = split_generation(claim).0.rsplit_once('-')?;
        let number = number.parse::<u16>().ok()?;
        let of = self.prefix();
        let (prefix, shard, place) = match (self.shape, set.rsplit('-').next()?) {
            (Shape::Replicated { .. }, _) => (of, 0, number),
            (Shape::Sharded { shards, .. }, last) => {
                let (shard, place) = match (self.naming, last) {
                    (Naming::OpsTree, "leader") => (number, 0),
                    (Naming::OpsTree, "follower") => {
                        (number.checked_rem(shards)?, (number / shards).checked_add(1)?)
                    }
                    (Naming::OpsTree, _) => return None,
                    _ => (last.parse().ok()?, number),
                };
                (format!("{of}-{last}"), shard, place)
            }
        };
        let member =
            Member { claim: Some(claim.to_owned()), ..self.server(&prefix, number, shard, place) };
        set.ends_with(&format!("-{prefix}")).then_some(member)
    }
}

#[cfg(test)]
mod tests {
    use crate::samples::{CLUSTER, FAILOVER, own, read};

    #[test]
    fn the_name_of_a_claim_identifies_its_member() {
        let native = |shards| own(&format!("{{shards: {shards}, storage: {{size: 1Gi}}}}"));
        let foreign = [CLUSTER, FAILOVER].into_iter().map(read);
        for group in foreign.chain([1, 3].into_iter().map(native)).map(Result::unwrap) {
            for member in group.members().into_iter().filter(|member| !member.is_witness) {
                let claim = group.claim_of(&member).unwrap();
                assert_eq!(
                    group.member_of_claim(&format!("{claim}-v2")).unwrap().name,
                    member.name
                );
                assert_eq!(group.member_of_claim(&claim), Some(member));
            }
        }
        for claim in ["data-shop-0-0", "data-shop-x", "data-shops-0", "shop-0-flash", "backups"] {
            assert_eq!(native(1).unwrap().member_of_claim(claim), None, "{claim}");
        }
    }
}
