//! The supported kinds of manifests, each of which is parsed into a [`Group`].
//!
//! Manifests written for other operators are accepted unchanged. Unsupported fields are collected in
//! [`Group::unserved`]. A field that protects data or access is either enforced or causes the object to be rejected.

pub mod api;
mod backups;
mod claims;
pub mod classes;
mod cluster;
mod cross_region;
pub mod definitions;
mod enterprise;
mod exporter;
mod failover;
mod fields;
mod lossless;
mod operations;
mod opstree;
mod protection;
mod scheduling;
mod schema;
mod settings;
pub mod shared_settings;

use crate::annotations::PLACEMENT_RULES;
use crate::group::{Group, Naming, Owner};
use fields::Fields;
use kube::ResourceExt;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
pub use opstree::is_tool_annotation;
use serde::{Deserialize, Serialize};
pub use settings::check_renames;
use std::collections::BTreeMap;
use thiserror::Error;

/// The reason why a manifest is rejected.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{path}: {reason}")]
pub struct ManifestError {
    /// The path of the invalid field.
    pub path: String,
    /// A description of the problem.
    pub reason: String,
}

/// A kind of manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The API group.
    pub group: &'static str,
    /// The API versions, starting with the storage version.
    pub versions: &'static [&'static str],
    /// The name of the kind, such as `RedisFailover`.
    pub name: &'static str,
    /// The plural name, as used in API paths.
    pub plural: &'static str,
    /// If set, this kind defines no group of its own, but configures groups of the named kind in its namespace.
    pub belongs_to: Option<&'static str>,
}

const OPS_TREE: &str = "redis.redis.opstreelabs.in";
const ENTERPRISE: &str = "app.redislabs.com";

/// All supported kinds.
pub const KINDS: [Kind; 8] = [
    kind("redoubt.io", &["v1"], "RedoubtCluster", "redoubtclusters", None),
    kind("databases.spotahome.com", &["v1"], "RedisFailover", "redisfailovers", None),
    kind(OPS_TREE, &["v1beta2"], "Redis", "redis", None),
    kind(OPS_TREE, &["v1beta2"], "RedisReplication", "redisreplications", None),
    kind(OPS_TREE, &["v1beta2"], "RedisSentinel", "redissentinels", Some("RedisReplication")),
    kind(OPS_TREE, &["v1beta2"], "RedisCluster", "redisclusters", None),
    kind(
        ENTERPRISE,
        &["v1", "v1alpha1"],
        "RedisEnterpriseCluster",
        "redisenterpriseclusters",
        Some("RedisEnterpriseDatabase"),
    ),
    kind(ENTERPRISE, &["v1alpha1"], "RedisEnterpriseDatabase", "redisenterprisedatabases", None),
];

const fn kind(
    group: &'static str,
    versions: &'static [&'static str],
    name: &'static str,
    plural: &'static str,
    belongs_to: Option<&'static str>,
) -> Kind {
    Kind { group, versions, name, plural, belongs_to }
}

impl Kind {
    /// Returns the API resource for this kind.
    pub fn resource(&self) -> ApiResource {
        let named = GroupVersionKind::gvk(self.group, self.versions[0], self.name);
        ApiResource::from_gvk_with_plural(&named, self.plural)
    }
}

/// The other objects in a namespace that contribute to a group's configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RelatedObjects {
    /// Objects of the kinds that belong to this one: see [`Kind::belongs_to`].
    pub objects: Vec<DynamicObject>,
    /// The data of the config maps that [`config_maps`] returns.
    pub config_maps: BTreeMap<String, BTreeMap<String, String>>,
    /// The shared settings that a running group accepted last. It retains them while its config maps are invalid.
    pub accepted_settings: Option<Vec<(String, String)>>,
}

/// Returns the related objects that apply only to this group.
pub fn of_group<'a>(
    group: &'a Group,
    related: &'a RelatedObjects,
) -> impl Iterator<Item = &'a DynamicObject> {
    related.objects.iter().filter(|object| monitored(object) == Some(&group.owner.name))
}

/// Returns the name of the `RedisReplication` that a `RedisSentinel` monitors, which is empty if unset. Returns `None`
/// for other kinds.
pub fn monitored(object: &DynamicObject) -> Option<&str> {
    object.types.as_ref().filter(|types| types.kind == "RedisSentinel")?;
    let name = object.data.pointer("/spec/redisSentinelConfig/redisReplicationName");
    Some(name.and_then(|name| name.as_str()).unwrap_or_default())
}

/// Returns the names of the config maps from which an object and its sentinels among `others` read settings.
pub fn config_maps(object: &DynamicObject, others: &[DynamicObject]) -> Vec<String> {
    let name = object.metadata.name.as_deref();
    let sentinels = others.iter().filter(|other| monitored(other) == name);
    sentinels
        .chain([object])
        .flat_map(opstree::config_maps)
        .chain(shared_settings::config_maps(object))
        .collect()
}

/// Parses `object` into a group.
///
/// # Errors
/// Returns an error, addressed to the manifest's author, if the manifest is invalid or cannot be supported.
pub fn read(object: &DynamicObject, related: &RelatedObjects) -> Result<Group, ManifestError> {
    read_with(object, related, None).or_else(|error| {
        let accepted = related
            .accepted_settings
            .as_ref()
            .filter(|_| !shared_settings::config_maps(object).is_empty());
        // If the manifest is invalid with the accepted settings as well, the config maps are not the cause.
        let Some(Ok(mut group)) =
            accepted.map(|accepted| read_with(object, related, Some(accepted)))
        else {
            return Err(error);
        };
        group.operations.shared_refusal = Some(error.to_string());
        Ok(group)
    })
}

fn read_with(
    object: &DynamicObject,
    related: &RelatedObjects,
    shared: Option<&settings::Settings>,
) -> Result<Group, ManifestError> {
    let owner = owner(object)?;
    let mut fields = Fields::of(object, "spec");
    let mut group = match owner.kind.as_str() {
        "RedoubtCluster" => cluster::read(&mut fields, owner, related, shared),
        "RedisFailover" => failover::read(&mut fields, owner),
        "Redis" | "RedisReplication" | "RedisCluster" => {
            opstree::read(&mut fields, owner, object.annotations(), related)
        }
        "RedisEnterpriseDatabase" => enterprise::read(&mut fields, owner, related),
        other => Err(ManifestError {
            path: "kind".into(),
            reason: format!("{other} does not define a group"),
        }),
    }?;
    read_placement_rules(object, &mut group)?;
    protection::check_data_directory(&fields, &group)?;
    fields.finish(&mut group)?;
    protection::check_tls_settings(&group)?;
    let files = [&mut group.settings, &mut group.replica_settings].map(settings::take_acl_file);
    for file in files.into_iter().flatten() {
        if *group.users.get_or_insert_with(|| file.clone()) != file {
            let reason = "the manifest names two sources of ACL users; remove one".into();
            return Err(ManifestError { path: "setting aclfile".into(), reason });
        }
    }
    if matches!(group.naming, Naming::Failover | Naming::OpsTree) {
        // These kinds have no field for pod labels.
        group.pod_labels = object.metadata.labels.clone().unwrap_or_default();
    }
    Ok(group)
}

/// Turns the annotation with placement rules into a setting. Without shards, all keys are together anyway.
fn read_placement_rules(object: &DynamicObject, group: &mut Group) -> Result<(), ManifestError> {
    let Some(text) = object.annotations().get(PLACEMENT_RULES) else { return Ok(()) };
    let rules = placement::Rules::parse(text).map_err(|error| ManifestError {
        path: format!("annotation {PLACEMENT_RULES}"),
        reason: error.to_string(),
    })?;
    if group.is_sharded() && !rules.is_empty() {
        let words = conf::line(&rules.as_str().split(' ').collect::<Vec<_>>());
        group.settings.push((PLACEMENT_SETTING.to_owned(), words));
    }
    Ok(())
}

/// The setting with the placement rules of new pods.
pub const PLACEMENT_SETTING: &str = "cluster-initial-placement-rules";

/// The maximum name length. Pod names add up to 15 characters; a longer name of a Service is shortened.
const NAME_MAX: usize = 48;

/// Returns the identity of `object`.
///
/// # Errors
/// Returns an error if its name cannot be used in host names.
pub fn owner(object: &DynamicObject) -> Result<Owner, ManifestError> {
    let refused =
        |path: &str, reason: &str| ManifestError { path: path.into(), reason: reason.into() };
    let types = object.types.clone().ok_or_else(|| refused("kind", "is missing"))?;
    let metadata = &object.metadata;
    let name = metadata.name.clone().unwrap_or_default();
    if name.len() > NAME_MAX || name.contains('.') {
        let reason =
            "must have at most 48 characters and no dots, because it is used in host names";
        return Err(refused("metadata.name", reason));
    }
    Ok(Owner {
        api_version: types.api_version,
        kind: types.kind,
        generation: metadata.generation,
        namespace: metadata.namespace.clone().unwrap_or_else(|| "default".into()),
        name,
        uid: metadata.uid.clone().unwrap_or_default(),
    })
}

/// Returns the image at `path` if it is a Redoubt image. Any other is replaced by the operator's, and the user is
/// notified.
fn image(fields: &mut Fields, path: &str) -> Result<Option<String>, ManifestError> {
    let Some(image) = fields.text(path)? else { return Ok(None) };
    if image.to_ascii_lowercase().contains("redoubt") {
        return Ok(Some(image));
    }
    fields.replaced_images.push(image);
    Ok(None)
}

#[cfg(test)]
mod operations_tests;
#[cfg(test)]
mod tests;
