//! PVC templates for kinds that specify only a volume size.

use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use std::collections::BTreeMap;

/// Returns a PVC of `size`, with the given storage class or the cluster's default.
pub(super) fn of_size(size: String, class: Option<String>) -> PersistentVolumeClaim {
    let requests = Some(BTreeMap::from([("storage".to_owned(), Quantity(size))]));
    let spec = PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".into()]),
        storage_class_name: class,
        resources: Some(VolumeResourceRequirements { requests, limits: None }),
        ..PersistentVolumeClaimSpec::default()
    };
    PersistentVolumeClaim { spec: Some(spec), ..PersistentVolumeClaim::default() }
}
