//! Detects owner references that would cause a PVC to be garbage-collected.
//!
//! Kubernetes deletes dependents together with their owner. Other operators make the custom resource the owner of the
//! PVCs. Depending on its retention policy, a stateful set makes itself or a pod the owner.

use super::{Failure, Operator, list};
use crate::group::{Group, Owner};
use crate::kinds::{self, Kind};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::DynamicObject;
use kube::{Api, ResourceExt};

/// The finalizers of `OpsTree`'s operator. They remain after that operator is uninstalled, and then block deletion
/// forever.
const FINALIZERS: [&str; 4] = [
    "redisFinalizer",
    "redisClusterFinalizer",
    "redisReplicationFinalizer",
    "redisSentinelFinalizer",
];

/// Returns whether `owner` should be removed from a PVC of the group. Owners match by name, which covers a recreated
/// group.
pub fn is_tie(group: &Group, owner: &OwnerReference) -> bool {
    matches!(owner.kind.as_str(), "StatefulSet" | "Pod")
        || (!group.deletes_claims && is_named(&group.owner, owner))
}

fn is_named(one: &Owner, reference: &OwnerReference) -> bool {
    one.kind == reference.kind && one.name == reference.name
}

impl Operator {
    /// Removes the finalizers of an uninstalled operator from an object that is being deleted. The PVCs are retained
    /// unless the manifest requests their deletion.
    pub(super) async fn release(&self, kind: &Kind, object: &DynamicObject) -> Result<(), Failure> {
        let (theirs, others) = sorted(object.finalizers());
        if theirs.is_empty() || self.conflicts.of(kind.group).await.is_some() {
            return Ok(());
        }
        let related = self.related(kind, object).await?;
        // If the manifest is invalid, retain the PVCs.
        let group = kinds::read(object, &related).unwrap_or_else(|_| {
            let kind = kind.name.to_owned();
            let name = object.name_any();
            Group { owner: Owner { kind, name, ..Owner::default() }, ..Group::default() }
        });
        let namespace = object.namespace().unwrap_or_default();
        let api: Api<PersistentVolumeClaim> =
            Api::namespaced(self.writer.client.clone(), &namespace);
        let is_tie =
            |owner: &OwnerReference| !group.deletes_claims && is_named(&group.owner, owner);
        for claim in
            list::filtered(&api, |claim| claim.owner_references().iter().any(is_tie)).await?
        {
            let change = |owners: &mut Vec<_>| owners.retain(|owner| !is_tie(owner));
            self.writer.change_claim_owners(&namespace, &claim.name_any(), change).await?;
        }
        self.writer.keep_finalizers(object, &kind.resource(), &others).await?;
        self.report_release(kind, object, &theirs).await;
        Ok(())
    }
}

/// Splits finalizers into known and unknown ones.
fn sorted(finalizers: &[String]) -> (Vec<String>, Vec<String>) {
    finalizers.iter().cloned().partition(|name| FINALIZERS.contains(&name.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{FAILOVER, read};

    #[test]
    fn pvc_owner_is_removed_unless_the_manifest_requests_deletion() {
        let mut group = read(FAILOVER).unwrap();
        let owner = |kind: &str, name: &str| OwnerReference {
            kind: kind.to_owned(),
            name: name.to_owned(),
            ..OwnerReference::default()
        };
        let mine = owner("RedisFailover", &group.owner.name);
        let set = owner("StatefulSet", "rfr-shop");
        let backup = owner("Backup", &group.owner.name);
        assert!(is_tie(&group, &mine) && is_tie(&group, &set) && !is_tie(&group, &backup));
        group.deletes_claims = true;
        assert!(!is_tie(&group, &mine) && is_tie(&group, &set));
    }

    #[test]
    fn only_known_finalizers_are_removed() {
        let all = ["redisClusterFinalizer", "example.com/backup", "foregroundDeletion"];
        let (theirs, others) = sorted(&all.map(str::to_owned));
        assert_eq!(theirs, ["redisClusterFinalizer"]);
        assert_eq!(others, ["example.com/backup", "foregroundDeletion"]);
    }
}
