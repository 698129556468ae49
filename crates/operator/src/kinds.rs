//! The kinds of manifests, each read into a [`Group`].
//!
//! Manifests are taken as their authors wrote them for the operators that they come from. What is not served is collected in
//! [`Group::unserved`]; but what protects data or access is served, or the object is refused.

pub mod api;
mod backups;
mod claims;
mod cluster;
pub mod definitions;
mod enterprise;
mod exporter;
mod failover;
mod fields;
mod opstree;
mod protection;
mod scheduling;
mod schema;
mod settings;

use crate::group::{Group, Naming, Owner};
use fields::Fields;
use kube::ResourceExt;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use std::collections::BTreeMap;
use thiserror::Error;

/// Why an object cannot be served as it stands.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{path}: {reason}")]
pub struct Refused {
    /// The field that is at fault.
    pub path: String,
    /// What is wrong with it.
    pub reason: String,
}

/// A kind of manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// Its API group.
    pub group: &'static str,
    /// Its versions, the stored one first.
    pub versions: &'static [&'static str],
    /// Its name, such as `RedisFailover`.
    pub name: &'static str,
    /// Its name in addresses.
    pub plural: &'static str,
    /// It asks for no group, but says something of the groups of another kind in its namespace.
    pub belongs_to: Option<&'static str>,
}

const OPS_TREE: &str = "redis.redis.opstreelabs.in";
const ENTERPRISE: &str = "app.redislabs.com";

/// All kinds that are served.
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
    /// How the API server is asked for objects of this kind.
    pub fn resource(&self) -> ApiResource {
        let named = GroupVersionKind::gvk(self.group, self.versions[0], self.name);
        ApiResource::from_gvk_with_plural(&named, self.plural)
    }
}

/// What stands beside an object in its namespace and says something of it.
#[derive(Clone, Debug, Default)]
pub struct Beside {
    /// Objects of the kinds that belong to this one: see [`Kind::belongs_to`].
    pub objects: Vec<DynamicObject>,
    /// The data of the config maps that [`config_maps`] names.
    pub config_maps: BTreeMap<String, BTreeMap<String, String>>,
}

/// The objects beside a group's own that are there for it alone.
pub fn of_group<'a>(
    group: &'a Group,
    beside: &'a Beside,
) -> impl Iterator<Item = &'a DynamicObject> {
    beside.objects.iter().filter(|object| monitored(object) == Some(&group.owner.name))
}

/// The name of the `RedisReplication` that a `RedisSentinel` monitors; empty if it names none. `None` for other kinds.
pub fn monitored(object: &DynamicObject) -> Option<&str> {
    object.types.as_ref().filter(|types| types.kind == "RedisSentinel")?;
    let name = object.data.pointer("/spec/redisSentinelConfig/redisReplicationName");
    Some(name.and_then(|name| name.as_str()).unwrap_or_default())
}

/// The config maps from which an object and its sentinels among `others` take settings, by name.
pub fn config_maps(object: &DynamicObject, others: &[DynamicObject]) -> Vec<String> {
    let name = object.metadata.name.as_deref();
    let sentinels = others.iter().filter(|other| monitored(other) == name);
    sentinels.chain([object]).flat_map(opstree::config_maps).collect()
}

/// What the user wants who wrote `object`.
///
/// # Errors
/// The object cannot be served as it stands; the message is for its author.
pub fn read(object: &DynamicObject, beside: &Beside) -> Result<Group, Refused> {
    let owner = owner(object)?;
    let mut fields = Fields::of(object, "spec");
    let mut group = match owner.kind.as_str() {
        "RedoubtCluster" => cluster::read(&mut fields, owner),
        "RedisFailover" => failover::read(&mut fields, owner),
        "Redis" | "RedisReplication" | "RedisCluster" => {
            opstree::read(&mut fields, owner, object.annotations(), beside)
        }
        "RedisEnterpriseDatabase" => enterprise::read(&mut fields, owner, beside),
        other => Err(Refused { path: "kind".into(), reason: format!("{other} is no group") }),
    }?;
    protection::check_data_directory(&fields, &group)?;
    fields.finish(&mut group)?;
    protection::check_tls_settings(&group)?;
    let files = [&mut group.settings, &mut group.replica_settings].map(settings::take_acl_file);
    for file in files.into_iter().flatten() {
        if *group.users.get_or_insert_with(|| file.clone()) != file {
            let reason = "the manifest names two sources of ACL users; remove one".into();
            return Err(Refused { path: "setting aclfile".into(), reason });
        }
    }
    if matches!(group.naming, Naming::Failover | Naming::OpsTree) {
        // These manifests have no other place for labels of pods.
        group.pod_labels = object.metadata.labels.clone().unwrap_or_default();
    }
    Ok(group)
}

/// Names become names of hosts, with up to 15 letters more.
const NAME_MAX: usize = 48;

fn owner(object: &DynamicObject) -> Result<Owner, Refused> {
    let refused = |path: &str, reason: &str| Refused { path: path.into(), reason: reason.into() };
    let types = object.types.clone().ok_or_else(|| refused("kind", "is missing"))?;
    let metadata = &object.metadata;
    let name = metadata.name.clone().unwrap_or_default();
    if name.len() > NAME_MAX || name.contains('.') {
        let reason =
            "has to be a name of 48 letters at most, without dots, since hosts are called by it";
        return Err(refused("metadata.name", reason));
    }
    Ok(Owner {
        api_version: types.api_version,
        kind: types.kind,
        namespace: metadata.namespace.clone().unwrap_or_else(|| "default".into()),
        name,
        uid: metadata.uid.clone().unwrap_or_default(),
    })
}

/// The image at `path` if it is one of Redoubt's. Any other is replaced by the operator's, and the user is notified.
fn image(fields: &mut Fields, path: &str) -> Result<Option<String>, Refused> {
    let Some(image) = fields.text(path)? else { return Ok(None) };
    if image.to_ascii_lowercase().contains("redoubt") {
        return Ok(Some(image));
    }
    fields.replaced_images.push(image);
    Ok(None)
}

#[cfg(test)]
mod tests;
