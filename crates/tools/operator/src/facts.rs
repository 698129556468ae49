//! The data that the operator and the agents exchange.
//!
//! The operator writes [`Facts`] to the config map of each revision, which its pods mount. Each pod serves a [`Report`] at
//! `/status` on [`AGENT_PORT`].
//!
//! Pods outlive operator versions, so a field that the other side does not send yet takes its default value.

use admin::doctor::Obstacles;
use client::lossless::Status;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The mount path of the config map, which contains [`FACTS_FILE`] and [`SETTINGS_FILE`].
pub const GROUP_DIR: &str = "/etc/redoubt/group";
/// The [`Facts`], as JSON.
pub const FACTS_FILE: &str = "group.json";
/// The user's settings, in the syntax of `redis.conf`.
pub const SETTINGS_FILE: &str = "redis.conf";
/// The mount path of the password secret, which contains the file `password`.
pub const PASSWORD_DIR: &str = "/etc/redoubt/password";
/// The file in that directory with the previous password, present while pods created before the password change may
/// exist.
pub const FORMER_PASSWORD: &str = "former";
/// The mount path of the ACL secret, which contains the file `users.acl`.
pub const USERS_DIR: &str = "/etc/redoubt/users";
/// The mount path of the secret with the password of [`INTERNAL_USER`], which contains the file `password`.
pub const INTERNAL_DIR: &str = "/etc/redoubt/internal";
/// The user as which replicas, sentinels, agents, backups and the operator authenticate.
pub const INTERNAL_USER: &str = "redoubt-internal";
/// The environment variable with the memory limit of the server's container, in bytes.
pub const MEMORY_LIMIT_VARIABLE: &str = "REDOUBT_MEMORY_LIMIT";
/// The start of the comment in [`SETTINGS_FILE`] that states the memory limit for which `maxmemory` was chosen.
pub const MEMORY_LIMIT_COMMENT: &str = "# memory limit: ";
/// The mount path of the certificates: `tls.crt`, `tls.key` and `ca.crt`.
pub const TLS_DIR: &str = "/etc/redoubt/tls";
/// The files in [`TLS_DIR`]: the certificate, its key and the CA certificates.
pub const TLS_FILES: [&str; 3] = ["tls.crt", "tls.key", "ca.crt"];
/// The ACL file in [`USERS_DIR`].
pub const USERS_FILE: &str = "users.acl";
/// The directory with the operator's copies of the last valid [`USERS_FILE`] and [`TLS_FILES`].
pub const LAST_VALID_DIR: &str = "/etc/redoubt/last-valid";
/// The mount path of the encryption secret, which contains [`KEY_FILE`].
pub const ENCRYPTION_DIR: &str = "/etc/redoubt/encryption";
/// The keys that encrypt the data files.
pub const KEY_FILE: &str = "keys";
/// The data directory.
pub const DATA_DIR: &str = "/data";
/// The directory of tiered storage. It is within [`DATA_DIR`], so a pod that does not have its volume yet can restart.
/// The prefix of its name marks it as not containing data.
pub const FLASH_DIR: &str = "/data/redoubt.flash";
/// The HTTP port of the agent.
pub const AGENT_PORT: u16 = 8181;
/// The offset of the cluster bus port from the client port.
pub const BUS_PORT_OFFSET: u16 = 10_000;
/// The port of a pod's sentinel.
pub const SENTINEL_PORT: u16 = 26379;
/// The pod label that every Service with a cluster IP selects. A new primary sets it to `false` on the pods that do not
/// respond, because Kubernetes needs about a minute to notice the loss of a node.
pub const IN_SERVICE_LABEL: &str = "redoubt.io/in-service";

/// Another pod of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Peer {
    /// The name of the pod.
    pub name: String,
    /// The DNS name of the pod, which is stable when its address changes.
    pub host: String,
}

/// Another group that this group replicates from, for example at another site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upstream {
    /// Servers or sentinels of the upstream group, as `HOST:PORT`. The first one that responds is queried for the
    /// primary.
    pub addresses: Vec<String>,
    /// The name of the upstream group in its sentinels, if they monitor several groups.
    pub name: Option<String>,
    /// The name of a secret in this namespace, and the key that holds the upstream group's password.
    pub password: Option<(String, String)>,
    /// Replicate from the first address itself, even if that server is a replica.
    pub is_direct: bool,
}

/// The connection to other regions, for active-passive or active-active replication.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CrossRegionLink {
    /// The comma-separated servers of the source if this group is passive, or else an empty string.
    pub standby_of: String,
    /// A sync may replace data that the source does not have.
    pub discards: bool,
    /// The secret and the key with the password of the other regions. The default is the group's own password.
    pub password: Option<(String, String)>,
}

/// The group configuration that each agent needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Facts {
    /// The master name that Sentinel clients query.
    pub name: String,
    /// The unique ID of the group, which differs for a recreated group with the same name.
    pub uid: String,
    /// The generation of the custom resource from which this configuration was derived.
    pub generation: Option<i64>,
    /// The group is a Redis Cluster, which has no sentinels.
    pub is_sharded: bool,
    /// Servers start in lossless mode, and reject data commands until they are voters.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lossless: bool,
    /// All servers, including the one in this pod.
    pub servers: Vec<Peer>,
    /// Sentinels without data.
    pub witnesses: Vec<Peer>,
    /// The port of the servers.
    pub port: u16,
    /// The number of sentinels that must agree that a primary is down.
    pub quorum: u16,
    /// Settings of the sentinels: `("down-after-milliseconds", "5000")`.
    pub sentinel_settings: Vec<(String, String)>,
    /// The pod that starts as the primary of a new group. `None` once the group has had a primary; after that, no pod
    /// promotes itself.
    pub first_primary: Option<String>,
    /// The labels of a primary's pod, which Services select.
    pub primary_labels: BTreeMap<String, String>,
    /// The labels of a replica's pod.
    pub replica_labels: BTreeMap<String, String>,
    /// The pods whose servers must currently be stopped.
    pub fenced: Vec<String>,
    /// The name of the Lease that records the most recently elected primary and its epoch.
    pub lease: String,
    /// An isolated primary does not assume that the pods on unreachable nodes have stopped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_nodes: bool,
    /// The upstream group that all servers replicate from. If set, no server accepts writes.
    pub follows: Option<Upstream>,
    /// The connection to other regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<CrossRegionLink>,
    /// The TLS configuration. If set, all links are encrypted; plaintext connections may also be accepted.
    pub tls: Option<TlsFacts>,
    /// The agent accepts both plaintext and TLS, and relays the connections to the server.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_bridge: bool,
    /// An empty password file disables authentication. Otherwise, the previous password stays in effect.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allows_empty_password: bool,
    /// Every pod has [`INTERNAL_USER`]. Until then, during an upgrade, nodes authenticate to each other as `default`.
    pub has_internal_user: bool,
    /// The path of an ACL file on a writable volume. It replaces the file in [`USERS_DIR`].
    pub acl_file: Option<String>,
    /// The availability zone of each pod whose node has one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub zones: BTreeMap<String, String>,
}

/// The TLS configuration of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsFacts {
    /// An additional port that accepts plaintext connections.
    pub plain_port: Option<u16>,
}

/// The status report of the backup pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupReport {
    /// The name of the newest complete backup.
    pub backup: String,
    /// The recovery point, in Unix seconds: all changes up to this time are backed up.
    pub kept_until: u64,
    /// The ID of another dataset whose backups are in the store. If it is set, the pod makes no backups.
    pub other_owner: Option<String>,
}

/// The role of a server in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The server does not respond, or has not started yet.
    #[default]
    Unknown,
    /// The server accepts writes.
    Primary,
    /// The server replicates from a primary.
    Replica,
    /// A sentinel without data.
    Witness,
}

/// The status report of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Report {
    /// The role of the pod's server.
    pub role: Role,
    /// The agent has not started its server, because it has found no primary and may not start as the primary itself.
    pub is_waiting: bool,
    /// The waiting server was a replica when the group stopped, and waits for its primary.
    pub awaits_primary: bool,
    /// The server had no data when it started.
    pub is_empty: bool,
    /// The epoch in which the known primary was elected.
    pub epoch: u64,
    /// The host of the known primary.
    pub primary: String,
    /// The replication offset.
    pub offset: u64,
    /// The server has been in sync at some point since it started. Its replication link may be down now.
    pub has_data: bool,
    /// The server has the primary's data and its replication link is up. Always true for a primary.
    pub is_in_sync: bool,
    /// Seconds since the last contact with the primary.
    pub lag: u64,
    /// The [`Facts::generation`] that the agent has applied last.
    pub generation: Option<i64>,
    /// Settings that were changed and need a restart.
    pub needs_restart: Vec<String>,
    /// The settings that the server rejected, with the reasons.
    pub refused: Vec<String>,
    /// The version of the server.
    pub version: String,
    /// Whether the desired configuration requires a client password. It takes effect once all pods agree.
    pub wants_password: Option<bool>,
    /// The server has yet to start or stop requiring a client password.
    pub is_password_pending: bool,
    /// The agent implements [`Facts::has_bridge`].
    pub can_bridge: bool,
    /// The agent implements [`Facts::waits_for_nodes`].
    pub can_wait_for_nodes: bool,
    /// The server has no AOF and cannot save a snapshot, so its volume does not have the latest data.
    pub is_unsaved: bool,
    /// What the server and its sentinel cannot do now.
    #[serde(flatten)]
    pub obstacles: Obstacles,
    /// The pod's DNS name does not resolve to its address yet, so other nodes and Sentinel clients cannot reach it.
    pub has_stale_name: bool,
    /// The server is the standby primary of a passive region.
    pub is_standby: bool,
    /// Why the standby primary does not replicate.
    pub standby_error: Option<String>,
    /// The regions of an active-active primary, each with the reason why its link is not up.
    pub region_links: BTreeMap<String, Option<String>>,
    /// The number of OOM kills since the container started.
    pub oom_kills: u64,
    /// Why the agent cannot start its server or cannot label its pod.
    pub problem: Option<String>,
    /// The server's `INFO lossless`. Empty if the server does not respond or does not support the mode.
    pub lossless_info: String,
}

impl Report {
    /// Returns the status of a server that is in lossless mode.
    pub fn lossless(&self) -> Option<Status> {
        Status::parse(&self.lossless_info)
    }
}
