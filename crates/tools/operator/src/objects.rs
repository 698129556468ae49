//! The Kubernetes objects of a [`Group`], derived only from that value.
//!
//! Every object has the labels of [`Group::selector`] and is owned by the group's custom resource, so Kubernetes
//! deletes them together. PVCs have that owner only if the manifest requests their deletion.

mod access;
mod backup;
mod budget;
mod config;
mod pod;
mod policy;
mod secrets;
mod services;

use crate::group::{Group, Member};
pub use backup::{
    CREDENTIALS, backup_labels, backup_name, pod_restore_settings, restore_into, restore_settings,
    restorer, restorer_name,
};
pub use config::files as config_files;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::DynamicObject;
pub use pod::{
    TEMPLATE, config_map, data_claim, has_internal_user, mount_claim, mount_former_password,
    mount_keys, pod, replace_secret_key, template, tls_stage, version,
};
pub use secrets::{SecretError, secrets};
use serde_json::{Value, json};
pub use services::names as service_names;
use sha2::{Digest, Sha256};

/// The PVC annotation with the storage class of the manifest, which an admission webhook may have replaced.
pub const REQUESTED_CLASS: &str = "redoubt.io/storage-class";

/// Returns the objects that all pods of a group share, in creation order. `first_primary` is the pod that starts as the
/// primary of a new group; see [`Facts::first_primary`](crate::facts::Facts::first_primary).
pub fn shared(group: &Group, first_primary: Option<&str>) -> Vec<DynamicObject> {
    let mut all = access::objects(group);
    all.extend(config::maps(group, first_primary));
    all.extend(services::objects(group));
    all.extend(budget::objects(group));
    all.extend(policy::objects(group));
    all.extend(backup::backup_deployment(group));
    all
}

/// Returns the PVC of a member, if it has one.
pub fn claim(group: &Group, member: &Member) -> Option<PersistentVolumeClaim> {
    let desired = group.claim.as_ref()?;
    let mut metadata = metadata(group, member.claim.as_ref()?);
    if !group.deletes_claims {
        metadata.owner_references = None;
    }
    let mut labels = desired.metadata.labels.clone().unwrap_or_default();
    labels.extend(group.labels(member));
    metadata.labels = Some(labels);
    metadata.annotations.clone_from(&desired.metadata.annotations);
    if let Some(class) = group.storage_class() {
        metadata.annotations.get_or_insert_default().insert(REQUESTED_CLASS.into(), class.clone());
    }
    let mut spec = desired.spec.clone().unwrap_or_default();
    spec.access_modes.get_or_insert_with(|| vec!["ReadWriteOnce".into()]);
    Some(PersistentVolumeClaim { metadata, spec: Some(spec), status: None })
}

/// Returns a short hash of `text`.
pub fn digest(text: &str) -> String {
    let beginning = Sha256::digest(text).first_chunk().copied().unwrap_or_default();
    format!("{:016x}", u64::from_be_bytes(beginning))
}

/// Returns the name, labels and owner of an object of the group.
pub(crate) fn metadata(group: &Group, name: &str) -> ObjectMeta {
    let owner = &group.owner;
    ObjectMeta {
        name: Some(name.to_owned()),
        namespace: Some(owner.namespace.clone()),
        labels: Some(group.shared_labels()),
        // An object that is only rendered has no owner.
        owner_references: (!owner.uid.is_empty()).then(|| vec![owner.reference()]),
        ..ObjectMeta::default()
    }
}

/// Returns an object of the group with the fields of `body`.
fn object(group: &Group, api_version: &str, kind: &str, name: &str, body: Value) -> DynamicObject {
    let head = json!({ "apiVersion": api_version, "kind": kind });
    let types = serde_json::from_value(head).ok();
    DynamicObject { types, metadata: metadata(group, name), data: body }
}

#[cfg(test)]
mod tests;
