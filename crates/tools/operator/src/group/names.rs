//! The names of a group's objects and the labels of its pods.
//!
//! Names and labels match those of the kind's original operator, which users rely on in scripts, monitoring and network
//! policies. Redoubt adds `redoubt.io/kind`, `/group`, `/shard` and `/role`, which have the same meaning for all kinds.

use super::{Group, Member, Naming, SecretKey, Shape};
use crate::facts::IN_SERVICE_LABEL;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The labels of a pod, or a label selector.
pub type Labels = BTreeMap<String, String>;

/// The label that identifies the primary. Only the group's agents set it.
pub const ROLE_LABEL: &str = "redoubt.io/role";
/// The label with the shard that a pod serves.
pub const SHARD_LABEL: &str = "redoubt.io/shard";
/// The maximum length of a DNS label, and therefore of a Service's name.
const LABEL_BYTES_MAX: usize = 63;
/// The length of the longest suffix, `-follower-additional`, which a shortened name retains.
const SUFFIX_BYTES_MAX: usize = 20;
const PRIMARY: &str = "primary";
const REPLICA: &str = "replica";

pub(crate) fn labels<const N: usize>(pairs: [(&str, &str); N]) -> Labels {
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Returns `name` if a Service can have it. In a longer name, a hash replaces the middle.
pub fn service_name(name: String) -> String {
    if name.len() <= LABEL_BYTES_MAX {
        return name;
    }
    let hash = Sha256::digest(&name).first_chunk().copied().unwrap_or_default();
    let hash = format!("-{:08x}", u32::from_be_bytes(hash));
    let start = name.floor_char_boundary(LABEL_BYTES_MAX - SUFFIX_BYTES_MAX - hash.len());
    let end = name.ceil_char_boundary(name.len() - SUFFIX_BYTES_MAX);
    format!("{}{hash}{}", &name[..start], &name[end..])
}

/// Returns the setting for the port of the endpoint.
pub fn endpoint_setting(is_encrypted: bool) -> &'static str {
    if is_encrypted { "endpoint-tls-port" } else { "endpoint-port" }
}

impl Group {
    /// Returns the name prefix of the group's objects.
    pub fn prefix(&self) -> String {
        match self.naming {
            Naming::Failover => format!("rfr-{}", self.owner.name),
            _ => self.owner.name.clone(),
        }
    }

    /// Returns the name of the group's config map, lease, service account, role, role binding and network policy. An
    /// application often already has such objects under the name of the group.
    pub fn base(&self) -> String {
        match self.environment.domain {
            Some(_) if self.naming != Naming::Failover => format!("{}-redoubt", self.owner.name),
            _ => self.prefix(),
        }
    }

    /// Returns the secret with the password of the internal user.
    pub fn internal_secret(&self) -> SecretKey {
        let secret = format!("{}-redoubt-internal", self.prefix());
        SecretKey { secret, key: "password".into(), is_made: true }
    }

    /// Returns the name of the secret with the last valid ACL file.
    pub fn users_copy(&self) -> String {
        format!("{}-redoubt-valid-users", self.prefix())
    }

    /// Returns the name of the secret with the last valid certificates.
    pub fn tls_copy(&self) -> String {
        format!("{}-redoubt-valid-tls", self.prefix())
    }

    /// Returns the name of the secret with the last password that was not empty.
    pub fn password_copy(&self) -> String {
        format!("{}-redoubt-valid-password", self.prefix())
    }

    /// Returns the names of those secrets, as far as the group has their originals.
    pub fn secret_copies(&self) -> Vec<String> {
        let users = matches!(self.users, Some(super::Users::Secret(_))).then(|| self.users_copy());
        let password = self.password.as_ref().map(|_| self.password_copy());
        users
            .into_iter()
            .chain(password)
            .chain(self.certificates().map(|_| self.tls_copy()))
            .collect()
    }

    /// Returns the name of the secret with the encryption keys that the servers need.
    pub fn keys_copy(&self) -> String {
        format!("{}-redoubt-valid-keys", self.prefix())
    }

    /// Returns the DNS name of a Service. It is fully qualified, because musl ignores the search domains if `ndots` is
    /// low.
    pub fn service_host(&self, service: &str) -> String {
        let name = format!("{service}.{}.svc", self.owner.namespace);
        self.environment.domain.iter().fold(name, |name, domain| format!("{name}.{domain}"))
    }

    /// Returns the headless Service that provides a pod's DNS name.
    pub fn subdomain(&self, member: &Member) -> String {
        match self.naming {
            Naming::Failover => self.prefix(),
            Naming::OpsTree if self.is_sharded() => {
                service_name(format!("{}-headless", set(&member.name)))
            }
            _ => format!("{}-headless", self.owner.name),
        }
    }

    /// Returns the stable DNS name of a pod.
    pub fn host(&self, member: &Member) -> String {
        format!("{}.{}", member.name, self.service_host(&self.subdomain(member)))
    }

    /// Returns the name of the data volume, which is that of the PVC template, for a set of pods such as `rfr-shop`.
    fn volume(&self, set: &str) -> String {
        let named = self.claim.as_ref().and_then(|claim| claim.metadata.name.clone());
        match self.naming {
            Naming::Own | Naming::Enterprise => "data".into(),
            Naming::Failover => named.unwrap_or_else(|| "redis-data".into()),
            Naming::OpsTree => set.to_owned(),
        }
    }

    /// Returns the name of a pod's data volume.
    pub fn data_volume(&self, member: &Member) -> String {
        self.volume(set(&member.name))
    }

    /// Returns whether the group is a Redis Cluster.
    pub fn is_sharded(&self) -> bool {
        matches!(self.shape, Shape::Sharded { .. })
    }

    /// Returns the port on which a cluster appears as a single server, if it has one. The main Service leads there.
    pub fn endpoint_port(&self) -> Option<u16> {
        let name = endpoint_setting(self.tls.is_some());
        let (_, port) = self
            .settings
            .iter()
            .rfind(|(setting, _)| setting == name)
            .filter(|_| self.is_sharded())?;
        port.parse().ok().filter(|port| *port > 0)
    }

    /// Returns the selector that matches exactly the pods of the group.
    pub fn selector(&self) -> Labels {
        labels([("redoubt.io/kind", &self.owner.kind), ("redoubt.io/group", &self.owner.name)])
    }

    /// Returns the name of the Lease that records the most recently elected primary.
    pub fn lease(&self) -> String {
        self.base()
    }

    /// Returns the labels of a new pod, which has no role yet.
    pub fn labels(&self, member: &Member) -> Labels {
        let component = if member.is_witness { "sentinel" } else { "redis" };
        let mut all = self.pod_labels.clone();
        all.extend(self.shared_labels());
        all.extend(labels([
            (SHARD_LABEL, &self.shard_of(member).to_string()),
            (IN_SERVICE_LABEL, "true"),
            ("app.kubernetes.io/component", component),
        ]));
        if !self.is_sharded() {
            all.extend(labels([("redoubt.io/sentinel", "true")]));
        }
        if self.naming == Naming::OpsTree {
            let (setup, role) = self.ops_tree_role(member);
            all.extend(labels([
                ("app", set(&member.name)),
                ("redis_setup_type", setup),
                ("role", role),
            ]));
        }
        all
    }

    /// Returns the labels of all objects of the group.
    pub fn shared_labels(&self) -> Labels {
        let of = self.owner.name.as_str();
        let mut all = self.selector();
        all.extend(labels([("app.kubernetes.io/managed-by", "redoubt-operator")]));
        all.extend(match self.naming {
            Naming::Own => {
                labels([("app.kubernetes.io/name", "redoubt"), ("app.kubernetes.io/instance", of)])
            }
            Naming::Failover => labels([
                ("app.kubernetes.io/name", of),
                ("app.kubernetes.io/part-of", "redis-failover"),
                ("redisfailovers.databases.spotahome.com/name", of),
            ]),
            Naming::OpsTree => labels([("cluster", of)]),
            Naming::Enterprise => {
                labels([("app", "redis-enterprise"), ("app.kubernetes.io/name", of)])
            }
        });
        all
    }

    fn ops_tree_role(&self, member: &Member) -> (&'static str, &'static str) {
        match (self.owner.kind.as_str(), member.place) {
            _ if member.is_witness => ("sentinel", "sentinel"),
            ("Redis", _) => ("standalone", "standalone"),
            ("RedisReplication", _) => ("replication", "replication"),
            (_, 0) => ("cluster", "leader"),
            _ => ("cluster", "follower"),
        }
    }

    /// Returns the additional labels of a primary's pod.
    pub fn primary_labels(&self) -> Labels {
        self.role(PRIMARY, "master")
    }

    /// Returns the additional labels of a replica's pod.
    pub fn replica_labels(&self) -> Labels {
        self.role(REPLICA, "slave")
    }

    fn role(&self, native: &str, original: &str) -> Labels {
        let mut role = labels([(ROLE_LABEL, native)]);
        role.extend(match self.naming {
            Naming::Failover => labels([("redisfailovers-role", original)]),
            Naming::OpsTree => labels([("redis-role", original)]),
            Naming::Own | Naming::Enterprise => Labels::new(),
        });
        role
    }
}

/// Returns a pod name without its ordinal: `rfr-shop` for `rfr-shop-0`.
fn set(pod: &str) -> &str {
    pod.rsplit_once('-').map_or(pod, |(set, _)| set)
}
