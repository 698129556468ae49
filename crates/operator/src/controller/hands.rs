//! All changes that the operator makes in Kubernetes. Each asks first whether this operator still leads.

use super::{Failure, Leader};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, EvictParams, GroupVersionKind, Patch, PatchParams,
    PostParams, Preconditions,
};
use kube::core::gvk::ParseGroupVersionError;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Who changes fields, as server-side apply has it.
pub const MANAGER: &str = "redoubt-operator";

/// Changes things.
#[derive(Clone)]
pub struct Hands {
    /// For those who look.
    pub client: Client,
    /// The process ends behind so many changes: for tests.
    pub end_after: Option<u64>,
    made: Arc<AtomicU64>,
    leader: Arc<Leader>,
}

impl Hands {
    /// Those of an operator that leads or does not.
    pub fn new(client: Client, leader: Arc<Leader>) -> Hands {
        Hands { client, end_after: None, made: Arc::default(), leader }
    }

    /// Makes a change here or at a server, if this operator may.
    ///
    /// # Errors
    /// This operator does not lead, or `change` has failed.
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

    /// Makes an object as it is given, or changes what of it is ours.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn apply(&self, object: &DynamicObject) -> Result<(), Failure> {
        let (api, how) = (self.api_of(object)?, PatchParams::apply(MANAGER).force());
        self.change(api.patch(&object.name_any(), &how, &Patch::Apply(object))).await.map(drop)
    }

    /// The API for the kind and namespace of an object.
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

    /// Makes a pod; one that is there already stays as it is.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn make_pod(&self, namespace: &str, pod: &Pod) -> Result<(), Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        self.change(api.create(&post(), pod)).await.map(drop)
    }

    /// Makes a claim; one that is there already stays as it is.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn make_claim(
        &self,
        namespace: &str,
        claim: &PersistentVolumeClaim,
    ) -> Result<(), Failure> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        self.change(api.create(&post(), claim)).await.map(drop)
    }

    /// Changes fields of a claim.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn change_claim(
        &self,
        namespace: &str,
        name: &str,
        change: &Value,
    ) -> Result<(), Failure> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        self.change(api.patch(name, &PatchParams::default(), &Patch::Merge(change))).await.map(drop)
    }

    /// Lets a claim stay when those owners go for which `is_tie` holds.
    ///
    /// # Errors
    /// This operator does not lead, somebody else has changed the claim, or the API server refuses.
    pub async fn free_claim(
        &self,
        namespace: &str,
        name: &str,
        is_tie: impl Fn(&OwnerReference) -> bool,
    ) -> Result<(), Failure> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        let found = api.get_metadata(name).await?.metadata;
        let mut owners = found.owner_references.unwrap_or_default();
        owners.retain(|owner| !is_tie(owner));
        // Another version is a conflict.
        let metadata =
            json!({ "resourceVersion": found.resource_version, "ownerReferences": owners });
        self.change_claim(namespace, name, &json!({ "metadata": metadata })).await
    }

    /// Lets a stateful set leave its claims when it goes.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn spare_claims(&self, namespace: &str, set: &str) -> Result<(), Failure> {
        let api: Api<StatefulSet> = Api::namespaced(self.client.clone(), namespace);
        let policy = json!({ "whenDeleted": "Retain", "whenScaled": "Retain" });
        let change =
            Patch::Merge(json!({ "spec": { "persistentVolumeClaimRetentionPolicy": policy } }));
        self.change(api.patch(set, &PatchParams::default(), &change)).await.map(drop)
    }

    /// Leaves an object these finalizers, and no others.
    ///
    /// # Errors
    /// This operator does not lead, somebody else has changed the object, or the API server refuses.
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

    /// Deletes an object that a group shares.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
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

    /// Sets an annotation of a pod.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn mark_pod(
        &self,
        namespace: &str,
        pod: &str,
        name: &str,
        value: &str,
    ) -> Result<(), Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let change = Patch::Merge(json!({ "metadata": { "annotations": { name: value } } }));
        self.change(api.patch_metadata(pod, &PatchParams::default(), &change)).await.map(drop)
    }

    /// Takes a pod away as its disruption budget allows it.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn evict(&self, namespace: &str, name: &str, uid: &str) -> Result<(), Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let how = EvictParams { delete_options: Some(only(uid)), ..EvictParams::default() };
        self.change(api.evict(name, &how)).await.map(drop)
    }

    /// Deletes a pod, and does not wait for its node if that is gone.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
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

    /// Writes a config map if nobody has since it was read.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn write(&self, namespace: &str, map: &ConfigMap) -> Result<(), Failure> {
        let api: Api<ConfigMap> = Api::namespaced(self.client.clone(), namespace);
        match &map.metadata.resource_version {
            Some(version) => {
                // Another version is a conflict.
                let metadata = json!({ "resourceVersion": version });
                let change = Patch::Merge(json!({ "metadata": metadata, "data": map.data }));
                let (name, how) = (map.name_any(), PatchParams::default());
                self.change(api.patch(&name, &how, &change)).await.map(drop)
            }
            None => self.change(api.create(&post(), map)).await.map(drop),
        }
    }

    /// Makes a secret; one that is there already stays as it is.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn make_secret(&self, secret: &Secret) -> Result<(), Failure> {
        let api: Api<Secret> =
            Api::namespaced(self.client.clone(), &secret.namespace().unwrap_or_default());
        match self.change(api.create(&post(), secret)).await {
            Err(failure) if failure.is_conflict() => Ok(()),
            other => other.map(drop),
        }
    }

    /// Sets an annotation of an object, or takes it off.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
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

    /// Tells how an object fares.
    ///
    /// # Errors
    /// This operator does not lead, or the API server refuses.
    pub async fn tell(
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

/// Not another one of that name.
fn only(uid: &str) -> DeleteParams {
    let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() }
}
