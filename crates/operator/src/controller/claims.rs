//! What would take a claim with it when it is deleted itself.
//!
//! Kubernetes deletes what belongs to an object together with it. Other operators let claims belong to the manifest; stateful
//! sets tie them to themselves or to a pod, if their policy says so.

use super::{Failure, Operator, list};
use crate::group::{Group, Owner};
use crate::kinds::{self, Kind};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::DynamicObject;
use kube::{Api, ResourceExt};

/// Finalizers of `OpsTree`'s operator. Its end leaves them on the objects that it served, which then stay for ever.
const FINALIZERS: [&str; 4] = [
    "redisFinalizer",
    "redisClusterFinalizer",
    "redisReplicationFinalizer",
    "redisSentinelFinalizer",
];

/// Whether a claim of the group that belongs to `owner` should not. A later object of the group's name is meant as well.
pub fn is_tie(group: &Group, owner: &OwnerReference) -> bool {
    matches!(owner.kind.as_str(), "StatefulSet" | "Pod")
        || (!group.deletes_claims && is_named(&group.owner, owner))
}

fn is_named(one: &Owner, reference: &OwnerReference) -> bool {
    one.kind == reference.kind && one.name == reference.name
}

impl Operator {
    /// Lets an object go that is being deleted, if only an operator holds it that is gone. Its claims stay, unless the manifest
    /// wants it otherwise.
    pub(super) async fn release(&self, kind: &Kind, object: &DynamicObject) -> Result<(), Failure> {
        let (theirs, others) = sorted(object.finalizers());
        if theirs.is_empty() || self.rivals.of(kind.group).await.is_some() {
            return Ok(());
        }
        let beside = self.beside(kind, object).await?;
        // Of a manifest that cannot be read the claims stay.
        let group = kinds::read(object, &beside).unwrap_or_else(|_| {
            let (kind, name) = (kind.name.to_owned(), object.name_any());
            Group { owner: Owner { kind, name, ..Owner::default() }, ..Group::default() }
        });
        let namespace = object.namespace().unwrap_or_default();
        let api: Api<PersistentVolumeClaim> =
            Api::namespaced(self.hands.client.clone(), &namespace);
        let is_tie =
            |owner: &OwnerReference| !group.deletes_claims && is_named(&group.owner, owner);
        for claim in
            list::filtered(&api, |claim| claim.owner_references().iter().any(is_tie)).await?
        {
            self.hands.free_claim(&namespace, &claim.name_any(), is_tie).await?;
        }
        self.hands.keep_finalizers(object, &kind.resource(), &others).await?;
        self.tell_release(kind, object, &theirs).await;
        Ok(())
    }
}

/// Those that are known, and all others.
fn sorted(finalizers: &[String]) -> (Vec<String>, Vec<String>) {
    finalizers.iter().cloned().partition(|name| FINALIZERS.contains(&name.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{FAILOVER, read};

    #[test]
    fn a_claim_is_tied_to_its_manifest_unless_that_wants_it() {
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
    fn only_known_finalizers_are_taken_off() {
        let all = ["redisClusterFinalizer", "example.com/backup", "foregroundDeletion"];
        let (theirs, others) = sorted(&all.map(str::to_owned));
        assert_eq!(theirs, ["redisClusterFinalizer"]);
        assert_eq!(others, ["example.com/backup", "foregroundDeletion"]);
    }
}
