//! Manifests for tests: those in `tests/manifests`, and short inline ones.

use crate::group::Group;
use crate::kinds::{self, ManifestError, RelatedObjects};
use kube::core::DynamicObject;

pub(crate) const FAILOVER: &str = include_str!("../tests/manifests/failover.yaml");
pub(crate) const CLUSTER: &str = include_str!("../tests/manifests/cluster.yaml");
pub(crate) const ENTERPRISE: &str = include_str!("../tests/manifests/enterprise-cluster.yaml");
pub(crate) const DATABASE: &str = include_str!("../tests/manifests/enterprise-database.yaml");
pub(crate) const OWN: &str = include_str!("../tests/manifests/own.yaml");

/// Parses an object and assigns it a UID, as the API server would.
pub(crate) fn object(yaml: &str) -> DynamicObject {
    let value: serde_json::Value = serde_saphyr::from_str(yaml).unwrap();
    let mut object: DynamicObject = serde_json::from_value(value).unwrap();
    object.metadata.uid = Some("3b1c7f2e-0000-4000-8000-000000000001".into());
    object
}

pub(crate) fn read(yaml: &str) -> Result<Group, ManifestError> {
    read_with_related(yaml, &[])
}

pub(crate) fn read_with_related(yaml: &str, others: &[&str]) -> Result<Group, ManifestError> {
    let objects = others.iter().map(|other| object(other)).collect();
    kinds::read(&object(yaml), &RelatedObjects { objects, ..RelatedObjects::default() })
}

/// Parses a `RedoubtCluster` named `shop` with the given spec in JSON.
pub(crate) fn own(spec: &str) -> Result<Group, ManifestError> {
    of_kind("redoubt.io/v1", "RedoubtCluster", spec)
}

pub(crate) fn of_kind(api_version: &str, kind: &str, spec: &str) -> Result<Group, ManifestError> {
    read(&format!(
        "{{apiVersion: {api_version}, kind: {kind}, metadata: {{name: shop, namespace: a}}, spec: {spec}}}"
    ))
}
