//! All writes of the operator to Kubernetes. Each write first checks that this operator is still the leader.

use super::{Failure, Leader};
use crate::group::Owner;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, EvictParams, GroupVersionKind, ObjectMeta, Patch,
    PatchParams, PostParams, Preconditions,
};
use kube::core::gvk::ParseGroupVersionError;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fmt::Debug;
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The field manager for server-side apply.
pub const MANAGER: &str = "redoubt-operator";

/// A Kubernetes client that writes only while this operator is the leader.
#[derive(Clone)]
pub struct KubeWriter {
    /// The underlying client, for reads.
    pub client: Client,
    /// For tests: the process exits after this many changes.
    pub end_after: Option<u64>,
    made: Arc<AtomicU64>,
    leader: Arc<Leader>,
}

impl KubeWriter {
    /// Creates a writer that is guarded by `leader`.
    pub fn new(client: Client, leader: Arc<Leader>) -> KubeWriter {
        KubeWriter { client, end_after: None, made: Arc::default(), leader }
    }

    /// Makes a change in Kubernetes or on a server, if this operator is the leader.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or `change` fails.
    pub async fn change<T, E>(
        &self,
        change: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure>
    where
        Failure: From<E>,
    {
        self.leader.check()?;
        let changed = change.await?;
        let made = self.made.fetch_add(1, Ordering::Relaxed) + 1;
        if self.end_after.is_some_and(|last| made >= last) {
            process::exit(0);
        }
        Ok(changed)
    }

    /// Creates or updates an object with server-side apply.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn apply(&self, object: &DynamicObject) -> Result<(), Failure> {
        let api = self.api_of(object)?;
        let how = PatchParams::apply(MANAGER).force();
        self.change(api.patch(&object.name_any(), &how, &Patch::Apply(object))).await.map(drop)
    }

    /// Returns the API for the kind and namespace of an object.
    ///
    /// # Errors
    /// Returns an error if the object has no valid API version.
    pub fn api_of(&self, object: &DynamicObject) -> Result<Api<DynamicObject>, Failure> {
        let types = object.types.clone().unwrap_or_default();
        let kind = GroupVersionKind::try_from(&types)
            .map_err(|error: ParseGroupVersionError| Failure::Manifest(error.to_string()))?;
        let namespace = object.namespace().unwrap_or_default();
        Ok(Api::namespaced_with(self.client.clone(), &namespace, &ApiResource::from_gvk(&kind)))
    }

    /// Creates a pod. An existing pod is not modified.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn make_pod(&self, namespace: &str, pod: &Pod) -> Result<(), Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        self.change(api.create(&post(), pod)).await.map(drop)
    }

    /// Creates a PVC. An existing PVC is not modified.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn make_claim(
        &self,
        namespace: &str,
        claim: &PersistentVolumeClaim,
    ) -> Result<(), Failure> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        self.change(api.create(&post(), claim)).await.map(drop)
    }

    /// Patches a PVC.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn change_claim(
        &self,
        namespace: &str,
        name: &str,
        change: &Value,
    ) -> Result<(), Failure> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        self.change(api.patch(name, &PatchParams::default(), &Patch::Merge(change))).await.map(drop)
    }

    /// Changes the owner references of a PVC, which determine when Kubernetes deletes it.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader, the PVC was modified concurrently, or the API server
    /// rejects the request.
    pub async fn change_claim_owners(
        &self,
        namespace: &str,
        name: &str,
        change: impl FnOnce(&mut Vec<OwnerReference>),
    ) -> Result<(), Failure> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        let found = api.get_metadata(name).await?.metadata;
        let mut owners = found.owner_references.unwrap_or_default();
        change(&mut owners);
        // The resource version turns a concurrent update into a conflict.
        let metadata =
            json!({ "resourceVersion": found.resource_version, "ownerReferences": owners });
        self.change_claim(namespace, name, &json!({ "metadata": metadata })).await
    }

    /// Makes `owner` the owner of an object that has none.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader, the object was modified concurrently, or the API server
    /// rejects the request.
    pub async fn adopt<K>(&self, object: &ObjectMeta, owner: &Owner) -> Result<(), Failure>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
        K: Clone + DeserializeOwned + Debug,
    {
        let api: Api<K> = Api::namespaced(self.client.clone(), &owner.namespace);
        let metadata = json!({
            "resourceVersion": object.resource_version, "ownerReferences": [owner.reference()],
        });
        let name = object.name.clone().unwrap_or_default();
        let how = PatchParams::default();
        let change = Patch::Merge(json!({ "metadata": metadata }));
        self.change(api.patch_metadata(&name, &how, &change)).await.map(drop)
    }

    /// Configures a stateful set to retain its PVCs when it is deleted or scaled down.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn spare_claims(&self, namespace: &str, set: &str) -> Result<(), Failure> {
        let api: Api<StatefulSet> = Api::namespaced(self.client.clone(), namespace);
        let policy = json!({ "whenDeleted": "Retain", "whenScaled": "Retain" });
        let change =
            Patch::Merge(json!({ "spec": { "persistentVolumeClaimRetentionPolicy": policy } }));
        self.change(api.patch(set, &PatchParams::default(), &change)).await.map(drop)
    }

    /// Replaces the finalizers of an object.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader, the object was modified concurrently, or the API server
    /// rejects the request.
    pub async fn keep_finalizers(
        &self,
        object: &DynamicObject,
        resource: &ApiResource,
        finalizers: &[String],
    ) -> Result<(), Failure> {
        let namespace = object.namespace().unwrap_or_default();
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), &namespace, resource);
        let metadata =
            json!({ "resourceVersion": object.resource_version(), "finalizers": finalizers });
        let change = Patch::Merge(json!({ "metadata": metadata }));
        self.change(api.patch(&object.name_any(), &PatchParams::default(), &change)).await.map(drop)
    }

    /// Deletes a shared object of a group.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn delete(
        &self,
        namespace: &str,
        resource: &ApiResource,
        name: &str,
        uid: &str,
    ) -> Result<(), Failure> {
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), namespace, resource);
        self.change(api.delete(name, &only(uid))).await.map(drop)
    }

    /// Applies a merge patch to the annotations of a pod.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn annotate_pod(
        &self,
        namespace: &str,
        pod: &str,
        changes: &Value,
    ) -> Result<(), Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let change = Patch::Merge(json!({ "metadata": { "annotations": changes } }));
        self.change(api.patch_metadata(pod, &PatchParams::default(), &change)).await.map(drop)
    }

    /// Sets a label on a pod.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn label_pod(
        &self,
        namespace: &str,
        pod: &str,
        name: &str,
        value: &str,
    ) -> Result<(), Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let change = Patch::Merge(json!({ "metadata": { "labels": { name: value } } }));
        self.change(api.patch_metadata(pod, &PatchParams::default(), &change)).await.map(drop)
    }

    /// Evicts a pod, subject to its disruption budget.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn evict(&self, namespace: &str, name: &str, uid: &str) -> Result<(), Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let how = EvictParams { delete_options: Some(only(uid)), ..EvictParams::default() };
        self.change(api.evict(name, &how)).await.map(drop)
    }

    /// Deletes a pod. If `is_forced` is set, does not wait for confirmation from its node.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn remove(
        &self,
        namespace: &str,
        name: &str,
        uid: &str,
        is_forced: bool,
    ) -> Result<(), Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let grace_period_seconds = is_forced.then_some(0);
        self.change(api.delete_opt(name, &DeleteParams { grace_period_seconds, ..only(uid) }))
            .await
            .map(drop)
    }

    /// Writes a config map, unless it was modified after it was read.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn write(&self, namespace: &str, map: &ConfigMap) -> Result<(), Failure> {
        let api: Api<ConfigMap> = Api::namespaced(self.client.clone(), namespace);
        match &map.metadata.resource_version {
            Some(version) => {
                // The resource version turns a concurrent update into a conflict.
                let metadata = json!({ "resourceVersion": version });
                let change = Patch::Merge(json!({ "metadata": metadata, "data": map.data }));
                let name = map.name_any();
                let how = PatchParams::default();
                self.change(api.patch(&name, &how, &change)).await.map(drop)
            }
            None => self.change(api.create(&post(), map)).await.map(drop),
        }
    }

    /// Creates a secret. An existing secret is not modified.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn make_secret(&self, secret: &Secret) -> Result<(), Failure> {
        let api: Api<Secret> =
            Api::namespaced(self.client.clone(), &secret.namespace().unwrap_or_default());
        match self.change(api.create(&post(), secret)).await {
            Err(failure) if failure.is_conflict() => Ok(()),
            other => other.map(drop),
        }
    }

    /// Sets or removes an annotation on an object.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn annotate(
        &self,
        object: &DynamicObject,
        resource: &ApiResource,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), Failure> {
        let namespace = object.namespace().unwrap_or_default();
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), &namespace, resource);
        let change = Patch::Merge(json!({ "metadata": { "annotations": { name: value } } }));
        self.change(api.patch(&object.name_any(), &PatchParams::default(), &change)).await.map(drop)
    }

    /// Patches the status of an object.
    ///
    /// # Errors
    /// Returns an error if this operator is not the leader or the API server rejects the request.
    pub async fn update_status(
        &self,
        object: &DynamicObject,
        resource: &ApiResource,
        status: &Value,
    ) -> Result<(), Failure> {
        let namespace = object.namespace().unwrap_or_default();
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), &namespace, resource);
        let change = Patch::Merge(json!({ "status": status }));
        self.change(api.patch_status(&object.name_any(), &PatchParams::default(), &change))
            .await
            .map(drop)
    }
}

fn post() -> PostParams {
    PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() }
}

/// Returns delete parameters that match only this UID, not a later object with the same name.
fn only(uid: &str) -> DeleteParams {
    let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() }
}
