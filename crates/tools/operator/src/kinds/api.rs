//! The API of `RedoubtCluster`. The schema of the CRD is derived from these types, and their doc comments are what
//! `kubectl explain` shows.
//!
//! Types that Kubernetes defines appear in the schema as free-form objects, because their schemas would exceed the size that
//! `kubectl apply` can store. The API server validates them when the operator creates a pod.

#![allow(clippy::doc_markdown, reason = "kubectl shows the descriptions as plain text")]

use k8s_openapi::api::core::v1::{
    Affinity, EnvVar, LocalObjectReference, PodTemplateSpec, ResourceRequirements, SecurityContext,
    Toleration, TopologySpreadConstraint,
};
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The desired state of the group. An empty spec gives a primary and two replicas with a generated password and no volumes.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Spec {
    /// The number of servers in each shard: one primary and its replicas.
    #[schemars(range(min = 1, max = 1000), extend("default" = 3))]
    pub servers: Option<u16>,
    /// The number of shards. 1, the default, is a replicated group with Sentinel. 3 or more is a Redis Cluster.
    #[schemars(range(min = 1, max = 1000))]
    pub shards: Option<u16>,
    /// A persistent volume for each server. It also enables the append-only file. Without it, data is lost with the last pod.
    pub storage: Option<Storage>,
    /// Tiered storage: a volume for each server that holds the values that do not fit into maxmemory. It is deleted with the pod.
    pub flash: Option<Flash>,
    /// Settings of redis.conf by name, such as "maxmemory-policy: allkeys-lru". A list repeats a setting. maxmemory defaults to
    /// three quarters of the memory limit.
    #[schemars(with = "Option<BTreeMap<String, Any>>")]
    pub settings: Option<Value>,
    /// ConfigMaps with settings that several groups share. Each key is the name of a setting. Later ConfigMaps override
    /// earlier ones, and the settings field overrides them all.
    pub settings_from: Option<Vec<SettingsSource>>,
    /// Sentinel's settings for this group by name, such as "down-after-milliseconds: 1000".
    #[schemars(with = "Option<BTreeMap<String, Any>>")]
    pub sentinel_settings: Option<Value>,
    /// The CPU and memory requests and limits of each server.
    #[schemars(with = "Option<Object>")]
    pub resources: Option<ResourceRequirements>,
    /// The password of the default user. The operator generates one unless a secret is named.
    pub password: Option<Password>,
    /// ACL users. If they include the default user, that definition replaces the password.
    pub users: Option<Users>,
    /// Encrypts all connections. The operator generates a CA and a certificate unless a secret is named.
    pub tls: Option<Tls>,
    /// Encrypts the data files of the servers with the keys in a secret, one per line. The default key of the secret is
    /// "keys".
    pub encryption: Option<SecretKey>,
    /// The availability zones over which the servers of each shard, and the primaries of a cluster, are spread.
    pub zones: Option<Zones>,
    /// Restricts rolling updates and automatic scale-downs to a recurring period.
    pub maintenance: Option<Maintenance>,
    /// Adds and removes shards according to memory use. The shards field is the minimum.
    pub autoscaling: Option<Autoscaling>,
    /// The log format of all containers, and the logging of slow commands.
    pub logging: Option<Logging>,
    /// The Service that has the name of the group and routes to the primary.
    pub service: Option<Service>,
    /// Makes the group a read-only replica of another group. Remove the field to promote the group.
    pub replica_of: Option<ReplicaOf>,
    /// Makes the group one of several regions that all accept writes.
    pub active_active: Option<ActiveActive>,
    /// Continuous backup, with point-in-time recovery.
    pub backup: Option<Backup>,
    /// The backup that a new group starts from.
    pub restore: Option<Restore>,
    /// A NetworkPolicy that allows the connections that the group needs, and no others.
    pub network_policy: Option<NetworkPolicy>,
    /// A Prometheus exporter in the pod of each server.
    pub exporter: Option<Exporter>,
    /// The image of the pods. The default is the operator's image, so upgrading the operator upgrades the group.
    pub image: Option<String>,
    /// The pull policy of the image: Always, IfNotPresent or Never.
    pub image_pull_policy: Option<String>,
    /// Secrets in this namespace for pulling images.
    #[schemars(with = "Option<Vec<Object>>")]
    pub image_pull_secrets: Option<Vec<LocalObjectReference>>,
    /// The affinity of the pods. By default, the servers of a shard prefer different nodes and zones.
    #[schemars(with = "Option<Object>")]
    pub affinity: Option<Affinity>,
    /// The tolerations of the pods.
    #[schemars(with = "Option<Vec<Object>>")]
    pub tolerations: Option<Vec<Toleration>>,
    /// The labels that a node needs to run the pods.
    pub node_selector: Option<BTreeMap<String, String>>,
    /// The topology spread constraints of the pods.
    #[schemars(with = "Option<Vec<Object>>")]
    pub topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// The priority class of the pods.
    pub priority_class_name: Option<String>,
    /// The service account of the pods. The operator creates one by default, and binds the agents' role to it in either case.
    pub service_account_name: Option<String>,
    /// Labels, annotations and spec fields to add to the pods. A container named redis configures the server's container.
    #[schemars(with = "Option<Object>")]
    pub pod_template: Option<PodTemplateSpec>,
    /// Enables lossless mode: a write is acknowledged only when it is on the volumes of a majority of the servers.
    /// Requires storage, and 3 or 5 servers. Can be changed while the group serves clients.
    pub lossless: Option<bool>,
    /// Deletes all pods and keeps the volumes.
    pub stopped: Option<bool>,
}

/// A source of shared settings.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SettingsSource {
    /// A ConfigMap in this namespace.
    pub config_map_ref: ConfigMapRef,
}

/// A reference to a ConfigMap.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct ConfigMapRef {
    /// The name of the ConfigMap.
    pub name: String,
}

/// The placement of pods in availability zones.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Zones {
    /// At least 3 values of the node label topology.kubernetes.io/zone. Pods are assigned to them in turn.
    #[schemars(length(min = 3, max = 100))]
    pub names: Vec<String>,
    /// Whether a pod must run in its zone, or may run in another one if it cannot. The default is Required.
    #[schemars(extend("enum" = ["Required", "Preferred"]))]
    pub spread: Option<String>,
}

/// The maintenance window.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Maintenance {
    /// The period in UTC: weekly, such as sun:05:00-sun:07:00, or daily, such as 03:00-05:00.
    pub window: String,
}

/// Autoscaling of shards.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Autoscaling {
    /// The maximum number of shards.
    #[schemars(range(min = 3, max = 1000))]
    pub max_shards: u16,
    /// A shard is added while the primaries together use more than this share of their maxmemory. The default is 70.
    #[schemars(range(min = 1, max = 99))]
    pub memory_threshold_percent: Option<u8>,
    /// How long memory use must exceed the threshold before a shard is added. The default is 300.
    pub scale_up_after_seconds: Option<u32>,
    /// How long the data must fit in one shard fewer, at 2/3 of the threshold, before a shard is removed. The default is
    /// 3600.
    pub scale_down_after_seconds: Option<u32>,
}

/// The logs of the group.
#[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Logging {
    /// The format of log lines. The default is legacy, the format of Redis.
    #[schemars(extend("enum" = ["legacy", "logfmt", "json"]))]
    pub format: Option<String>,
    /// Writes each entry of the slow log as a log line. The default is false.
    pub slow_log: Option<bool>,
}

/// The volume of each server.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// The size of each volume, such as 10Gi. It can be increased if the storage class allows expansion.
    pub size: String,
    /// The storage class. The default is the cluster's default class. A change moves the servers to new volumes.
    pub storage_class_name: Option<String>,
    /// What happens to the volumes when this object is deleted. The default is Retain.
    pub reclaim: Option<Reclaim>,
}

/// The volume for the tiered storage of each server.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Flash {
    /// The size of each volume, such as 100Gi. Allow 2.5 times the size of the values. A change replaces the pods.
    pub size: String,
    /// The storage class, preferably of local SSDs. The default is the cluster's default class.
    pub storage_class_name: Option<String>,
}

/// A retention policy for volumes.
#[derive(Debug, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
#[allow(
    missing_docs,
    reason = "a description of each variant would make the schema non-structural"
)]
pub enum Reclaim {
    Retain,
    Delete,
}

/// The password of the default user.
#[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
pub struct Password {
    /// Set to false to let clients connect without a password. The default is true.
    pub enabled: Option<bool>,
    /// The secret that contains the password. The default is a generated secret, NAME-password.
    pub secret: Option<String>,
    /// The key of the password in the secret. The default is "password".
    pub key: Option<String>,
}

/// An ACL file in a secret.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Users {
    /// The secret that contains the ACL file. Changes apply without a restart.
    pub secret: String,
    /// The key of the file in the secret. The default is "users.acl".
    pub key: Option<String>,
}

/// The TLS configuration.
#[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// Enables TLS. The default is true if a secret is named, and false otherwise.
    pub enabled: Option<bool>,
    /// A secret with tls.crt, tls.key and ca.crt. The default is a generated secret, NAME-tls.
    pub secret: Option<String>,
    /// Also accepts plaintext connections on the same ports, so that clients can switch one at a time. The default is false.
    pub allow_plaintext: Option<bool>,
}

/// The Service of the primary.
#[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
pub struct Service {
    /// The type of the Service. The default is ClusterIP.
    #[serde(rename = "type")]
    #[schemars(extend("enum" = ["ClusterIP", "NodePort", "LoadBalancer"]))]
    pub kind: Option<String>,
    /// The annotations of the Service.
    pub annotations: Option<BTreeMap<String, String>>,
}

/// The group to replicate from.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaOf {
    /// Servers or sentinels of the other group, as HOST:PORT. The first one that responds is queried for the primary.
    #[schemars(length(min = 1, max = 100), inner(pattern("^[^/ ]+:[0-9]+$")))]
    pub addresses: Vec<String>,
    /// The name of the other group in its sentinels. Required if they monitor several groups.
    pub master_name: Option<String>,
    /// The password of the other group. The default key is "password".
    pub password: Option<SecretKey>,
    /// Makes the group a passive region with its own failover, which supports switchover and failback. The source must be
    /// Redoubt, and `addresses` must list servers. The default is true with shards, and false otherwise.
    pub standby: Option<bool>,
    /// With `standby`, replaces data that the source does not have, after saving a snapshot. Remove it after the sync.
    pub discard: Option<bool>,
}

/// The regions of an active-active deployment.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct ActiveActive {
    /// The name of this region. It must be unique, and cannot be changed.
    #[schemars(pattern("^[A-Za-z0-9._-]+$"), length(max = 64))]
    pub region: String,
    /// The other regions.
    #[schemars(length(max = 4))]
    pub peers: Vec<RegionPeer>,
    /// The password of the default user in the other regions. The default is this group's password.
    pub password: Option<SecretKey>,
}

/// Another region of an active-active deployment.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct RegionPeer {
    /// The name of the region.
    #[schemars(pattern("^[A-Za-z0-9._-]+$"))]
    pub name: String,
    /// Services or servers of the region, as HOST:PORT.
    #[schemars(length(min = 1, max = 32), inner(pattern("^[^/ ]+:[0-9]+$")))]
    pub addresses: Vec<String>,
}

/// A key of a secret.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct SecretKey {
    /// The name of a secret in this namespace.
    pub secret: String,
    /// The key in the secret.
    pub key: Option<String>,
}

/// A Google credentials file in a secret.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GoogleCredentials {
    /// The name of a secret in this namespace.
    pub secret: String,
    /// The key in the secret. The default is "credentials.json".
    pub key: Option<String>,
    /// Mounts a token of the pod's service account with this audience at /var/run/service-account/token, for federation.
    pub token_audience: Option<String>,
}

/// The location of backups, and the pod that accesses it.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Store {
    /// An object store location that no other group uses: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX.
    #[schemars(pattern("^(s3|az|gs)://.+"))]
    pub store: Option<String>,
    /// A PersistentVolumeClaim to use instead of an object store.
    pub persistent_volume_claim: Option<String>,
    /// A deprecated name of persistentVolumeClaim.
    pub claim: Option<String>,
    /// The directory on the claim. The default is the name of the group.
    pub path: Option<String>,
    /// A deprecated name of path.
    pub folder: Option<String>,
    /// A secret whose keys become environment variables for the object store, such as AWS_ACCESS_KEY_ID.
    pub credentials_secret: Option<String>,
    /// A deprecated name of credentialsSecret.
    pub access: Option<String>,
    /// A credentials file for Google Cloud Storage, such as the configuration of workload identity federation.
    pub google_credentials: Option<GoogleCredentials>,
    /// The CA certificates for the object store. Required for HTTPS, because the image has none. The default key is "ca.crt".
    pub ca_secret: Option<SecretKey>,
    /// A deprecated name of caSecret.
    pub authority: Option<SecretKey>,
    /// The passphrase or age identity that encrypts the backups. The default key is "passphrase".
    pub passphrase: Option<SecretKey>,
    /// The service account of the pod that accesses the store, for workload identity.
    pub service_account_name: Option<String>,
    /// Additional labels of that pod, such as "azure.workload.identity/use".
    pub pod_labels: Option<BTreeMap<String, String>>,
    /// The CPU and memory requests and limits of the container that accesses the store.
    #[schemars(with = "Option<Object>")]
    pub resources: Option<ResourceRequirements>,
}

/// Continuous backup.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// The location of the backups.
    #[serde(flatten)]
    pub store: Store,
    /// The interval between full snapshots, such as 30m, 12h or 7d. The default is 24h.
    #[schemars(pattern("^[0-9]+[smhd]$"))]
    pub snapshot_interval: Option<String>,
    /// A deprecated name of snapshotInterval.
    #[schemars(pattern("^[0-9]+[smhd]$"))]
    pub every: Option<String>,
    /// The time of day in UTC at which full snapshots start, such as 03:00.
    #[schemars(pattern("^([01][0-9]|2[0-3]):[0-5][0-9]$"))]
    pub snapshot_time: Option<String>,
    /// The retention period: how far back a restore can go. The default is 30d.
    #[schemars(pattern("^[0-9]+[smhd]$"))]
    pub retention: Option<String>,
    /// A deprecated name of retention.
    #[schemars(pattern("^[0-9]+[smhd]$"))]
    pub keep: Option<String>,
}

/// A restore into a new group.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub struct Restore {
    /// The location of the backups.
    #[serde(flatten)]
    pub store: Store,
    /// The point in time to restore, such as 2026-12-24T02:03:04Z. The default is the latest.
    pub to: Option<String>,
}

/// The network policy of a group.
#[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
pub struct NetworkPolicy {
    /// Creates the policy. The default is false.
    pub enabled: Option<bool>,
    /// The clients that may connect to servers and sentinels, as peers of a NetworkPolicy. The default is everyone.
    #[schemars(with = "Option<Vec<Object>>")]
    pub from: Option<Vec<NetworkPolicyPeer>>,
    /// Also covers outgoing connections, which a default-deny namespace requires. The default is true, unless podTemplate
    /// adds containers.
    pub egress: Option<bool>,
}

/// The exporter's container.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Exporter {
    /// Adds the exporter. The default is false.
    pub enabled: Option<bool>,
    /// The image of an exporter such as redis_exporter. The default is Redoubt's own exporter.
    pub image: Option<String>,
    /// The pull policy of the image: Always, IfNotPresent or Never.
    pub image_pull_policy: Option<String>,
    /// The port of the metrics. The default is 9121.
    #[schemars(range(min = 1))]
    pub port: Option<u16>,
    /// The command-line arguments of the exporter.
    pub args: Option<Vec<String>>,
    /// The environment variables of the exporter.
    #[schemars(with = "Option<Vec<Object>>")]
    pub env: Option<Vec<EnvVar>>,
    /// The CPU and memory requests and limits of the exporter.
    #[schemars(with = "Option<Object>")]
    pub resources: Option<ResourceRequirements>,
    /// The security context of the exporter.
    #[schemars(with = "Option<Object>")]
    pub security_context: Option<SecurityContext>,
}

/// The observed state of the group.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// The metadata.generation that this status describes, or -1 until the operator has seen the object.
    pub observed_generation: Option<i64>,
    /// The conditions of the group. Ready is true when the spec is in effect, all pods are ready and the Service routes to
    /// the primary.
    #[schemars(with = "Vec<Object>")]
    pub conditions: Vec<Value>,
    /// The number of ready servers and the desired number, such as 2/3.
    pub ready: String,
    /// The pod of the primary. For a Redis Cluster, the pods of all primaries, separated by commas.
    pub primary: String,
    /// The number of replicas that are in sync with their primary.
    pub in_sync: usize,
    /// The longest time, in seconds, since a replica was last in contact with its primary.
    pub lag: u64,
    /// When the primary last changed.
    pub last_failover: Option<String>,
    /// The name of the newest complete backup.
    pub last_backup: Option<String>,
    /// The version of the servers. During an upgrade, all their versions, separated by commas.
    pub version: String,
    /// The number of server pods in each shard, for kubectl scale.
    pub servers: usize,
    /// The number of shards that own slots.
    pub shards: u16,
    /// The label selector of the pods, for kubectl scale.
    pub selector: String,
}

/// The schema of an object with any fields.
struct Object;

impl JsonSchema for Object {
    fn schema_name() -> Cow<'static, str> {
        "Object".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
    }
}

/// The schema of any value.
struct Any;

impl JsonSchema for Any {
    fn schema_name() -> Cow<'static, str> {
        "Any".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "x-kubernetes-preserve-unknown-fields": true })
    }
}
