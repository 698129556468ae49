//! `RedisEnterpriseDatabase` and its `RedisEnterpriseCluster`.
//!
//! In Redis Enterprise, a database is a set of shards on shared nodes behind a proxy. In Redoubt, each database is a
//! separate group whose nodes forward commands for other shards, so clients still use a single endpoint. Only the pod
//! and volume settings of the cluster's manifest apply.

use super::fields::Fields;
use super::{ENTERPRISE, ManifestError, RelatedObjects, claims};
use crate::group::{Group, Naming, Owner, SecretKey, Shape, Tls, endpoint_setting, sizes};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PodSpec, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::core::DynamicObject;
use serde_json::Value;
use std::collections::BTreeMap;

/// The names in `modulesList` of the modules that every server has.
const BUILT_IN_MODULES: [&str; 8] =
    ["ReJSON", "json", "search", "searchlight", "timeseries", "bf", "bloom", "vectorset"];

const MIB: u64 = 1024 * 1024;
const GIB: u64 = 1024 * MIB;
/// The port of the pods to which the Service of a sharded database leads.
const ENDPOINT_PORT: u16 = 6378;

/// Unsupported fields that cause a rejection, because clients would rely on a feature that the database does not have.
const NEEDED: [(&str, &str); 6] = [
    ("backup", "scheduled backups are not supported here; use a RedoubtCluster with `backup`"),
    ("replicaSources", "replication from another database is not supported"),
    ("activeActive", "active-active databases are not supported"),
    ("rolesPermissions", "roles are not supported; use a RedoubtCluster with `users`"),
    ("clientAuthenticationCertificates", "client certificate authentication is not supported"),
    ("memcachedSaslSecretName", "memcached is not supported"),
];

/// Fields of a cluster that protect only its management console and API, which Redoubt does not have.
const CONSOLE: [&str; 10] = [
    "certificates.apiCertificateSecretName",
    "certificates.cmCertificateSecretName",
    "certificates.metricsExporterCertificateSecretName",
    "clusterCredentialSecretName",
    "clusterCredentialSecretRole",
    "clusterCredentialSecretType",
    "encryptPkeys",
    "ldap",
    "licenseSecretName",
    "vaultCASecret",
];

pub(super) fn read(
    fields: &mut Fields,
    owner: Owner,
    related: &RelatedObjects,
) -> Result<Group, ManifestError> {
    for (path, reason) in NEEDED {
        if fields.has(path) {
            return Err(fields.refused(path, reason));
        }
    }
    if fields.text("type")?.is_some_and(|kind| kind != "redis") {
        return Err(fields.refused("type", "only the type redis is supported"));
    }
    if fields.flag("defaultUser")? == Some(false) {
        return Err(fields
            .refused("defaultUser", "cannot be disabled, because no client could authenticate"));
    }
    let cluster = cluster(fields, related)?;
    let shape = shape(fields)?;
    let pods = match shape {
        Shape::Replicated { servers, .. } => servers,
        Shape::Sharded { shards, replicas, .. } => shards * (replicas + 1),
    };
    let total = memory(fields)?;
    let ram = ram(fields, total)?;
    let data = total / u64::from(pods);
    let memory = ram.unwrap_or(total) / u64::from(pods);
    let mut group = Group {
        sentinel_service: format!("{}-sentinel", owner.name),
        naming: Naming::Enterprise,
        shape,
        port: fields.count("databasePort")?.unwrap_or(6379),
        settings: settings(fields, memory)?,
        resources: resources(memory),
        password: Some(password(fields, &owner)?),
        tls: tls(fields, &owner)?,
        owner,
        ..Group::default()
    };
    if matches!(shape, Shape::Sharded { forwards: true, .. }) {
        let port = if group.port == ENDPOINT_PORT { ENDPOINT_PORT - 1 } else { ENDPOINT_PORT };
        group.settings.push((endpoint_setting(group.tls.is_some()).to_owned(), port.to_string()));
    }
    fields.agrees("databaseServicePort", group.port);
    fields.agrees("resp3", true);
    fields.agrees("dataInternodeEncryption", group.tls.is_some());
    for module in fields.part::<Vec<BTreeMap<String, Value>>>("modulesList")?.unwrap_or_default() {
        let name = module.get("name").and_then(Value::as_str).unwrap_or_default();
        if !BUILT_IN_MODULES.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            fields.unserved(&format!("modulesList.{name}"));
        } else if module.get("config").and_then(Value::as_str).is_some_and(|text| !text.is_empty())
        {
            fields.unserved(&format!("modulesList.{name}.config"));
        }
    }
    of_cluster(&cluster, &mut group, data, ram.is_some())?;
    Ok(group)
}

/// Returns the cluster that the database references, or the only cluster in the namespace.
fn cluster(fields: &mut Fields, related: &RelatedObjects) -> Result<DynamicObject, ManifestError> {
    let path = "redisEnterpriseCluster.name";
    let named = fields.text(path)?;
    let of_kind = |object: &&DynamicObject| {
        let types = object.types.as_ref();
        types.is_some_and(|types| {
            types.kind == "RedisEnterpriseCluster" && types.api_version.starts_with(ENTERPRISE)
        })
    };
    let mut clusters = related.objects.iter().filter(of_kind);
    let found = match &named {
        Some(_) => clusters.find(|cluster| cluster.metadata.name == named),
        None => clusters.next().filter(|_| clusters.next().is_none()),
    };
    found.cloned().ok_or_else(|| {
        let reason =
            "must name a RedisEnterpriseCluster in this namespace; it can be omitted if there is exactly one";
        fields.refused(path, reason)
    })
}

/// Returns the topology. Two shards become three, because two primaries have no majority after a failure, and the
/// number is invisible to clients.
fn shape(fields: &mut Fields) -> Result<Shape, ManifestError> {
    let shards = fields.count("shardCount")?.unwrap_or(1);
    let replicas = u16::from(fields.flag("replication")?.unwrap_or(false));
    let is_open = fields.flag("ossCluster")?.unwrap_or(false);
    Ok(match shards {
        0 | 1 if !is_open => Shape::replicated(1 + replicas, 0),
        _ => Shape::Sharded { shards: shards.max(3), replicas, forwards: !is_open },
    })
}

/// Returns the total memory of all shards and their replicas.
fn memory(fields: &mut Fields) -> Result<u64, ManifestError> {
    let Some(text) = fields.text("memorySize")? else { return Ok(100 * MIB) };
    let bytes = sizes::of_memory(&text).filter(|bytes| *bytes >= 100 * MIB);
    bytes.ok_or_else(|| {
        fields.refused("memorySize", format!("`{text}` is not a size of at least 100MB"))
    })
}

/// Returns the part of `total` that is in memory, if the database uses Auto Tiering.
fn ram(fields: &mut Fields, total: u64) -> Result<Option<u64>, ManifestError> {
    let text = fields.text("rofRamSize")?;
    if fields.flag("isRof")? != Some(true) {
        return Ok(None);
    }
    let Some(text) = text else { return Ok(Some(total / 5)) };
    let bytes = sizes::of_memory(&text).filter(|bytes| (total / 10..=total).contains(bytes));
    let reason = format!("`{text}` is not a size between 10% and 100% of memorySize");
    bytes.map(Some).ok_or_else(|| fields.refused("rofRamSize", reason))
}

/// Adds a volume for the tiered storage of `data` bytes, with space for a full sync and limited to a node's flash size.
fn flash(fields: &mut Fields, group: &mut Group, data: u64) -> Result<(), ManifestError> {
    if fields.flag("redisOnFlashSpec.enabled")? != Some(true) {
        return Err(
            fields.refused("redisOnFlashSpec.enabled", "must be true for a database with isRof")
        );
    }
    let mut bytes = (data / 2 * 5).next_multiple_of(GIB);
    if let Some(text) = fields.text("redisOnFlashSpec.flashDiskSize")? {
        let most = sizes::of_quantity(&text).filter(|most| *most >= data.max(16 * MIB));
        let reason = format!("`{text}` is not a size that holds one shard of the database");
        bytes = bytes
            .min(most.ok_or_else(|| fields.refused("redisOnFlashSpec.flashDiskSize", reason))?);
    }
    claims::add_flash(group, bytes, fields.text("redisOnFlashSpec.storageClassName")?);
    // Redoubt has a single storage engine.
    fields.take("redisOnFlashSpec.bigStoreDriver");
    fields.take("redisOnFlashSpec.flashStorageEngine");
    Ok(())
}

fn settings(fields: &mut Fields, memory: u64) -> Result<Vec<(String, String)>, ManifestError> {
    let policy = fields.text("evictionPolicy")?.unwrap_or_else(|| "volatile-lru".into());
    let (save, append, sync) = match fields.text("persistence")?.as_deref() {
        None | Some("disabled") => ("", "no", "everysec"),
        Some("aofEverySecond") => ("", "yes", "everysec"),
        Some("aofAlways") => ("", "yes", "always"),
        Some("snapshotEvery1Hour") => ("3600 1", "no", "everysec"),
        Some("snapshotEvery6Hour") => ("21600 1", "no", "everysec"),
        Some("snapshotEvery12Hour") => ("43200 1", "no", "everysec"),
        Some(other) => {
            return Err(
                fields.refused("persistence", format!("unknown persistence policy `{other}`"))
            );
        }
    };
    let pairs = [
        ("maxmemory", memory.to_string()),
        ("maxmemory-policy", policy),
        ("save", save.to_owned()),
        ("appendonly", append.to_owned()),
        ("appendfsync", sync.to_owned()),
    ];
    Ok(pairs.map(|(name, value)| (name.to_owned(), value)).to_vec())
}

/// Returns the resources for a data set of `memory` bytes, plus one third for buffers.
fn resources(memory: u64) -> ResourceRequirements {
    let quantity = Quantity(format!("{}Mi", (memory / 3 * 4).max(128 * MIB).div_ceil(MIB)));
    let amounts = BTreeMap::from([("memory".to_owned(), quantity)]);
    ResourceRequirements {
        requests: Some(amounts.clone()),
        limits: Some(amounts),
        ..ResourceRequirements::default()
    }
}

fn password(fields: &mut Fields, owner: &Owner) -> Result<SecretKey, ManifestError> {
    let named = fields.text("databaseSecretName")?;
    let secret = named.unwrap_or_else(|| format!("redb-{}", owner.name));
    Ok(SecretKey { secret, key: "password".into(), is_made: true })
}

/// Reads `tlsMode`. `replica_ssl` encrypts only links between databases, which are not supported.
fn tls(fields: &mut Fields, owner: &Owner) -> Result<Option<Tls>, ManifestError> {
    match fields.text("tlsMode")?.as_deref() {
        None | Some("disabled" | "replica_ssl") => Ok(None),
        Some("enabled") => Ok(Some(Tls {
            secret: format!("{}-tls", owner.name),
            keys: ["tls.crt", "tls.key", "ca.crt"].map(str::to_owned),
            is_made: true,
        })),
        Some(other) => Err(fields.refused(
            "tlsMode",
            format!("unknown mode `{other}`; expected disabled, enabled or replica_ssl"),
        )),
    }
}

/// Applies the pod settings of the cluster's manifest to a database whose servers each hold `data` bytes.
fn of_cluster(
    cluster: &DynamicObject,
    group: &mut Group,
    data: u64,
    is_tiered: bool,
) -> Result<(), ManifestError> {
    let name = cluster.metadata.name.clone().unwrap_or_default();
    let mut fields = Fields::of(cluster, &format!("RedisEnterpriseCluster {name}: spec"));
    group.claim = claim(&mut fields, data)?;
    if is_tiered {
        flash(&mut fields, group, data)?;
    } else {
        // It applies to other databases.
        fields.take("redisOnFlashSpec");
    }
    group.pod = PodSpec {
        node_selector: fields.part("nodeSelector")?,
        tolerations: fields.part("podTolerations")?,
        priority_class_name: fields.text("priorityClassName")?,
        image_pull_secrets: fields.part("pullSecrets")?,
        ..PodSpec::default()
    };
    group.pod_annotations = fields.part("podAnnotations")?.unwrap_or_default();
    let services = fields.text("servicesRiggerSpec.databaseServiceType")?.unwrap_or_default();
    let services = services.to_ascii_lowercase().replace('_', "");
    if services.split(',').any(|service| service.trim() == "loadbalancer") {
        group.service_type = Some("LoadBalancer".into());
    }
    // Databases run directly on Kubernetes nodes with their own memory requests, and there is no separate console.
    fields.take("nodes");
    fields.take("redisEnterpriseNodeResources");
    fields.agrees("uiServiceType", "ClusterIP");
    fields.agrees("dataInternodeEncryption", group.tls.is_some());
    for path in CONSOLE {
        if fields.take(path).is_some() {
            fields.unserved(path);
        }
    }
    fields.finish(group)
}

/// Returns a PVC of 5 times the memory, as Redis Enterprise recommends for its nodes, limited to a node's volume size.
fn claim(fields: &mut Fields, memory: u64) -> Result<Option<PersistentVolumeClaim>, ManifestError> {
    let is_desired = fields.flag("persistentSpec.enabled")?.unwrap_or(true);
    let class = fields.text("persistentSpec.storageClassName")?;
    let mut size = (memory * 5).div_ceil(GIB);
    if let Some(text) = fields.text("persistentSpec.volumeSize")? {
        let most = sizes::of_quantity(&text);
        let most = most.ok_or_else(|| {
            fields.refused(
                "persistentSpec.volumeSize",
                format!("`{text}` is not a size such as 10Gi"),
            )
        })?;
        size = size.min((most / GIB).max(1));
    }
    Ok(is_desired.then(|| claims::of_size(format!("{size}Gi"), class)))
}
