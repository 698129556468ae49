//! What a pod and the operator tell each other.
//!
//! The operator writes [`Facts`] into the group's config map, which is mounted into each pod; the pod answers with a
//! [`Report`] at `/status` of its port [`AGENT_PORT`].
//!
//! Pods outlive versions of the operator: what one of the two does not say yet is as if nothing had been said.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Where the config map is mounted: [`FACTS_FILE`] and [`SETTINGS_FILE`] lie there.
pub const GROUP_FOLDER: &str = "/etc/redoubt/group";
/// The [`Facts`], as JSON.
pub const FACTS_FILE: &str = "group.json";
/// The user's settings, in the syntax of `redis.conf`.
pub const SETTINGS_FILE: &str = "redis.conf";
/// Where the secret with the password is mounted, in the file `password`.
pub const PASSWORD_FOLDER: &str = "/etc/redoubt/password";
/// The file there with the password of pods that were made before the manifest named another one, while there may be any.
pub const FORMER_PASSWORD: &str = "former";
/// Where the secret with the users is mounted, in the file `users.acl`.
pub const USERS_FOLDER: &str = "/etc/redoubt/users";
/// Where the secret with the password of [`INTERNAL_USER`] is mounted, in the file `password`.
pub const INTERNAL_FOLDER: &str = "/etc/redoubt/internal";
/// The user as which replicas, sentinels, agents, backups and the operator authenticate.
pub const INTERNAL_USER: &str = "redoubt-internal";
/// The environment variable with the memory limit of the server's container, in bytes.
pub const MEMORY_LIMIT_VARIABLE: &str = "REDOUBT_MEMORY_LIMIT";
/// The start of the comment in [`SETTINGS_FILE`] that states the memory limit for which `maxmemory` was chosen.
pub const MEMORY_LIMIT_COMMENT: &str = "# memory limit: ";
/// Where the certificates are mounted, as `tls.crt`, `tls.key` and `ca.crt`.
pub const TLS_FOLDER: &str = "/etc/redoubt/tls";
/// Where the data lie.
pub const DATA_FOLDER: &str = "/data";
/// Where a pod answers for itself.
pub const AGENT_PORT: u16 = 8181;
/// Where a pod's own sentinel listens.
pub const SENTINEL_PORT: u16 = 26379;

/// Another pod of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Peer {
    /// Its pod's name.
    pub name: String,
    /// Its name in DNS, which stays when its address changes.
    pub host: String,
}

/// Another group that this one follows, such as that of another site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upstream {
    /// Servers or sentinels of it, as `HOST:PORT`. The first one that answers says who its primary is.
    pub addresses: Vec<String>,
    /// The name by which its sentinels know it, if they know several.
    pub name: Option<String>,
    /// A secret of this namespace, and the key there with its password.
    pub password: Option<(String, String)>,
    /// Replicate from the first address itself, even if that server is a replica.
    pub is_direct: bool,
}

/// What a pod has to know of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// The name that sentinel clients ask for.
    pub name: String,
    /// Tells the group from any other, a later one of the same name included.
    pub uid: String,
    /// A Redis Cluster, which has no sentinels.
    pub is_sharded: bool,
    /// The servers, this pod's own among them.
    pub servers: Vec<Peer>,
    /// Sentinels without data.
    pub witnesses: Vec<Peer>,
    /// The port of the servers.
    pub port: u16,
    /// Sentinels that must agree that a primary is down.
    pub quorum: u16,
    /// Settings of the sentinels: `("down-after-milliseconds", "5000")`.
    pub sentinel_settings: Vec<(String, String)>,
    /// Who begins as the primary of a new group. `None` as soon as the group has had one: from then on nobody makes
    /// itself primary.
    pub first_primary: Option<String>,
    /// The labels that a primary's pod bears, for the services to find it.
    pub primary_labels: BTreeMap<String, String>,
    /// And those of a replica.
    pub replica_labels: BTreeMap<String, String>,
    /// Pods whose servers stand still for now.
    pub fenced: Vec<String>,
    /// The lease that says who was made primary last, and in which epoch.
    pub lease: String,
    /// All servers follow this group, and none takes writes.
    pub follows: Option<Upstream>,
    /// All links are encrypted, and plain ones served beside them or not.
    pub tls: Option<TlsFacts>,
    /// Every pod has [`INTERNAL_USER`]. Until then, during an upgrade, nodes authenticate to each other as `default`.
    pub has_internal_user: bool,
    /// The path of an ACL file on a writable volume. It replaces the file in [`USERS_FOLDER`].
    pub acl_file: Option<String>,
}

/// How a group is encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsFacts {
    /// Plain connections are served as well, at this port.
    pub plain_port: Option<u16>,
}

/// What the pod that keeps backups says of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupReport {
    /// The newest one that is whole.
    pub backup: String,
    /// Every change is kept until then, in Unix seconds.
    pub kept_until: u64,
}

/// What a server is to its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It does not answer yet, or not any more.
    #[default]
    Unknown,
    /// It takes writes.
    Primary,
    /// It follows one that does.
    Replica,
    /// A sentinel without data.
    Witness,
}

/// What a pod says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::struct_excessive_bools, reason = "each says something of its own")]
pub struct Report {
    /// What its server is.
    pub role: Role,
    /// It has not started its server: nobody tells it who the primary is, and it may not be that by itself.
    pub is_waiting: bool,
    /// It had no data when it started.
    pub is_empty: bool,
    /// The epoch of the election that made the primary it knows.
    pub epoch: u64,
    /// The host of the primary it knows.
    pub primary: String,
    /// How much of the stream it has.
    pub offset: u64,
    /// It has had the primary's data since it was started, and may have lost its link since.
    pub has_data: bool,
    /// It has the primary's data and follows it; a primary is always so.
    pub is_in_sync: bool,
    /// Seconds since it heard from the primary.
    pub lag: u64,
    /// Settings that were changed and need a restart.
    pub needs_restart: Vec<String>,
    /// Settings that the server refuses, with its reasons.
    pub refused: Vec<String>,
    /// The version of the server.
    pub version: String,
    /// Whether clients are to be asked for a password, once all pods want the same.
    pub wants_password: Option<bool>,
    /// The pod's DNS name does not resolve to its address yet, so other nodes and Sentinel clients cannot reach it.
    pub has_stale_name: bool,
    /// Why the agent cannot start its server or cannot label its pod.
    pub problem: Option<String>,
}
