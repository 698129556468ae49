//! How the objects of a group are called, and which labels find its pods.
//!
//! Names and labels are those that users of a kind of manifest have in their scripts, monitors and network policies. Ours
//! stand beside them: `redoubt.io/kind`, `/group`, `/shard` and `/role` find the same in all kinds.

use super::{Group, Member, Naming, SecretKey, Shape};
use std::collections::BTreeMap;

/// Labels of a pod, or those that find some.
pub type Labels = BTreeMap<String, String>;

/// The label that says who takes writes. Only a group's own agents set it.
pub const ROLE_LABEL: &str = "redoubt.io/role";
const PRIMARY: &str = "primary";
const REPLICA: &str = "replica";

pub(crate) fn labels<const N: usize>(pairs: [(&str, &str); N]) -> Labels {
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

impl Group {
    /// The start of the names of the group's objects.
    pub fn prefix(&self) -> String {
        match self.naming {
            Naming::Failover => format!("rfr-{}", self.owner.name),
            _ => self.owner.name.clone(),
        }
    }

    /// The name of its config map, lease, service account, role, role binding and network policy. An application often has
    /// such objects under the name of the group.
    pub fn base(&self) -> String {
        match self.environment.domain {
            Some(_) if self.naming != Naming::Failover => format!("{}-redoubt", self.owner.name),
            _ => self.prefix(),
        }
    }

    /// The secret with the password of the internal user.
    pub fn internal_secret(&self) -> SecretKey {
        let secret = format!("{}-redoubt-internal", self.prefix());
        SecretKey { secret, key: "password".into(), is_made: true }
    }

    /// The DNS name of a service. It is fully qualified, because musl ignores the search domains if `ndots` is low.
    pub fn service_host(&self, service: &str) -> String {
        let name = format!("{service}.{}.svc", self.owner.namespace);
        self.environment.domain.iter().fold(name, |name, domain| format!("{name}.{domain}"))
    }

    /// The service that gives a pod its name in DNS.
    pub fn subdomain(&self, member: &Member) -> String {
        match self.naming {
            Naming::Failover => self.prefix(),
            Naming::OpsTree if self.is_sharded() => format!("{}-headless", set(&member.name)),
            _ => format!("{}-headless", self.owner.name),
        }
    }

    /// The name by which others reach a pod, whatever its address is.
    pub fn host(&self, member: &Member) -> String {
        format!("{}.{}", member.name, self.service_host(&self.subdomain(member)))
    }

    /// The name of the volume with the data, as the claims' template is called, for a set of pods such as `rfr-shop`.
    pub(super) fn volume(&self, set: &str) -> String {
        let named = self.claim.as_ref().and_then(|claim| claim.metadata.name.clone());
        match self.naming {
            Naming::Own | Naming::Enterprise => "data".into(),
            Naming::Failover => named.unwrap_or_else(|| "redis-data".into()),
            Naming::OpsTree => set.to_owned(),
        }
    }

    /// The name of a pod's volume with the data.
    pub fn data_volume(&self, member: &Member) -> String {
        self.volume(set(&member.name))
    }

    /// A Redis Cluster.
    pub fn is_sharded(&self) -> bool {
        matches!(self.shape, Shape::Sharded { .. })
    }

    /// What finds all pods of the group, and no others.
    pub fn selector(&self) -> Labels {
        labels([("redoubt.io/kind", &self.owner.kind), ("redoubt.io/group", &self.owner.name)])
    }

    /// The lease that says who was made primary last.
    pub fn lease(&self) -> String {
        self.base()
    }

    /// The labels of a pod when it is made. It has no role yet.
    pub fn labels(&self, member: &Member) -> Labels {
        let component = if member.is_witness { "sentinel" } else { "redis" };
        let mut all = self.pod_labels.clone();
        all.extend(self.shared_labels());
        all.extend(labels([
            ("redoubt.io/shard", &member.shard.to_string()),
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

    /// The labels of everything that belongs to the group.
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

    /// What the pod of a primary bears beside its labels.
    pub fn primary_labels(&self) -> Labels {
        self.role(PRIMARY, "master")
    }

    /// And that of a replica.
    pub fn replica_labels(&self) -> Labels {
        self.role(REPLICA, "slave")
    }

    fn role(&self, ours: &str, theirs: &str) -> Labels {
        let mut role = labels([(ROLE_LABEL, ours)]);
        role.extend(match self.naming {
            Naming::Failover => labels([("redisfailovers-role", theirs)]),
            Naming::OpsTree => labels([("redis-role", theirs)]),
            Naming::Own | Naming::Enterprise => Labels::new(),
        });
        role
    }
}

/// The pods that are counted through together: `rfr-shop` of `rfr-shop-0`.
fn set(pod: &str) -> &str {
    pod.rsplit_once('-').map_or(pod, |(set, _)| set)
}
