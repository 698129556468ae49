//! Adopts the objects of a group that have no owner: after `kubectl delete --cascade=orphan`, or a restore by a tool such as
//! Velero, which drops owner references.
//!
//! Only the stored state and the pods need this. Shared objects get their owner when they are applied, and copies of Secrets
//! when they are updated.

use super::observe::Pods;
use super::stored_state::StoredState;
use super::{Failure, Operator};
use crate::group::{Group, Owner};
use crate::kinds::Kind;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{DynamicObject, ObjectMeta};
use kube::{Api, ResourceExt};

/// Returns whether an object has no owner.
pub(super) fn is_orphan(metadata: &ObjectMeta) -> bool {
    metadata.owner_references.as_ref().is_none_or(Vec::is_empty)
}

/// Returns whether an object with a name of the group belongs to `owner`, or is to be adopted. Any other one is that of a
/// deleted group, which Kubernetes is about to remove.
pub(super) fn belongs_to(metadata: &ObjectMeta, owner: &Owner) -> bool {
    let mut references = metadata.owner_references.iter().flatten();
    is_orphan(metadata) || references.any(|reference| reference.uid == owner.uid)
}

impl Operator {
    /// Makes the group's resource the owner of its orphans.
    pub(super) async fn adopt(
        &self,
        kind: &Kind,
        group: &Group,
        pods: &Pods,
        stored: &StoredState,
    ) -> Result<(), Failure> {
        if pods.orphans.is_empty() && stored.orphan().is_none() {
            return Ok(());
        }
        // The cache may not show yet that the resource is being deleted. Kubernetes would delete what it adopts.
        let owner = &group.owner;
        let client = self.writer.client.clone();
        let api: Api<DynamicObject> =
            Api::namespaced_with(client, &owner.namespace, &kind.resource());
        let exists = api.get_opt(&owner.name).await?.is_some_and(|object| {
            object.uid().as_ref() == Some(&owner.uid)
                && object.metadata.deletion_timestamp.is_none()
        });
        if !exists {
            return Err(Failure::Server("the resource is being deleted".to_owned()));
        }
        for pod in &pods.orphans {
            self.writer.adopt::<Pod>(pod, owner).await?;
        }
        match stored.orphan() {
            Some(map) => self.writer.adopt::<ConfigMap>(map, owner).await,
            None => Ok(()),
        }
    }
}
