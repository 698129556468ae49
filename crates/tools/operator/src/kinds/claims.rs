//! PVC templates for kinds that specify only a volume size.

use crate::facts::FLASH_DIR;
use crate::group::Group;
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

/// Enables tiered storage on a volume of `bytes`.
pub(super) fn add_flash(group: &mut Group, bytes: u64, class: Option<String>) {
    let size_mib = bytes.div_ceil(1 << 20);
    group.flash = Some(of_size(format!("{size_mib}Mi"), class));
    group.settings.push(("storage-provider".to_owned(), format!("flash {FLASH_DIR} {size_mib}mb")));
}
