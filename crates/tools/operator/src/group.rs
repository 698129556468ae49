//! The desired configuration of a group, independent of the kind of manifest.
//!
//! Every kind is parsed into a [`Group`]. Pods, Services and the next step are derived only from that value.

mod names;
pub mod operations;
mod settings;
pub(crate) mod sizes;
mod tls_stage;
pub mod topology;
pub mod window;

use crate::consent::Refusal;
use crate::facts::{CrossRegionLink, Upstream};
use k8s_openapi::api::core::v1::{Container, PersistentVolumeClaim, PodSpec, ResourceRequirements};
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
pub use names::{Labels, ROLE_LABEL, SHARD_LABEL, endpoint_setting, service_name};
use operations::Operations;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
pub use tls_stage::TlsStage;
use topology::Topology;

/// The name of the container that runs the agent and the server.
pub const SERVER_CONTAINER: &str = "redis";
/// The name of the container that exports the metrics of a pod's sentinel.
pub const SENTINEL_EXPORTER: &str = "sentinel-exporter";

/// The custom resource that defines a group and owns all objects created for it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Owner {
    /// The API version, such as `databases.spotahome.com/v1`.
    pub api_version: String,
    /// The kind, such as `RedisFailover`.
    pub kind: String,
    /// The namespace of the resource and of all its objects.
    pub namespace: String,
    /// The name of the resource.
    pub name: String,
    /// The UID, which distinguishes the resource from an earlier one with the same name.
    pub uid: String,
    /// The generation of the resource, which each change of its spec increments.
    pub generation: Option<i64>,
}

impl Owner {
    /// Returns an owner reference, which makes Kubernetes delete an object together with this resource.
    pub fn reference(&self) -> OwnerReference {
        OwnerReference {
            api_version: self.api_version.clone(),
            kind: self.kind.clone(),
            name: self.name.clone(),
            uid: self.uid.clone(),
            controller: Some(true),
            block_owner_deletion: Some(true),
        }
    }
}

/// The naming scheme for a group's objects and labels. It matches the original operator of the kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Naming {
    /// `RedoubtCluster`.
    Own,
    /// `RedisFailover` of spotahome's operator.
    Failover,
    /// `Redis`, `RedisReplication` and `RedisCluster` of `OpsTree`'s operator.
    OpsTree,
    /// `RedisEnterpriseDatabase`.
    Enterprise,
}

/// The topology of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A primary and its replicas, each with an embedded sentinel. Witnesses are added so that a group of two servers
    /// also has a majority after a failure.
    Replicated {
        /// The number of servers with data.
        servers: u16,
        /// The number of sentinels without data.
        witnesses: u16,
    },
    /// A Redis Cluster.
    Sharded {
        /// The number of primaries.
        shards: u16,
        /// The number of replicas of each primary.
        replicas: u16,
        /// Every node accepts commands for any key, so clients do not need to be cluster-aware.
        forwards: bool,
    },
}

/// A key of a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretKey {
    /// The secret's name.
    pub secret: String,
    /// The key in the secret.
    pub key: String,
    /// The operator generates the secret if it does not exist.
    pub is_made: bool,
}

/// The source of the TLS certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tls {
    /// The secret that contains the certificates.
    pub secret: String,
    /// The secret's keys for the certificate, the private key and the CA certificate.
    pub keys: [String; 3],
    /// The operator generates the secret, with a dedicated CA for the group, if it does not exist.
    pub is_made: bool,
}

/// A Google credentials file.
#[derive(Clone, Debug, PartialEq)]
pub struct GoogleCredentials {
    /// The key of a secret that contains the file.
    pub file: SecretKey,
    /// The audience of the service account token to which the file refers, if it does.
    pub token_audience: Option<String>,
}

/// The location of backups.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Store {
    /// A URL for `redoubt backup`, such as `s3://backups/shop`, or a directory on the PVC.
    pub place: String,
    /// The PVC that contains the directory.
    pub claim: Option<String>,
    /// The secret whose keys become environment variables with the store's credentials.
    pub access: Option<String>,
    /// The credentials file for Google Cloud Storage.
    pub google: Option<GoogleCredentials>,
    /// The CA certificate of the object store.
    pub authority: Option<SecretKey>,
    /// The passphrase that encrypts the backups.
    pub passphrase: Option<SecretKey>,
    /// The service account of the pod that accesses the store, for workload identity.
    pub service_account: Option<String>,
    /// Additional labels of that pod.
    pub pod_labels: BTreeMap<String, String>,
    /// The resources of its container.
    pub resources: Option<ResourceRequirements>,
}

impl Store {
    /// Returns the files that the backup process reads only at its start, to connect to the store.
    pub fn credential_files(&self) -> impl Iterator<Item = &SecretKey> {
        self.authority.iter().chain(self.google.iter().map(|google| &google.file))
    }

    /// Returns the URL, or the PVC and its directory.
    pub fn location(&self) -> String {
        self.claim.iter().fold(self.place.clone(), |path, claim| format!("pvc/{claim}/{path}"))
    }
}

/// The source of the user's ACL users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Users {
    /// A key of a secret.
    Secret(SecretKey),
    /// A file on a volume that the pods mount anyway, by its absolute path.
    File(String),
    /// A file on a PVC that all pods share.
    Claim {
        /// The name of the PVC.
        claim: String,
        /// The path of the file on the PVC.
        file: String,
    },
}

/// The network policy of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Policy {
    /// The clients that may connect. If empty, all clients may connect.
    pub clients: Vec<NetworkPolicyPeer>,
    /// The policy also covers outgoing connections.
    pub has_egress: bool,
}

/// The default `cluster-node-timeout` of a new cluster.
const NODE_TIMEOUT_MS: u64 = 2_000;
/// The default `down-after-milliseconds` of a new group.
const DOWN_AFTER_MS: u64 = 2_000;

/// What the primary of an asynchronous group does when most other pods are on unreachable nodes. Those may have stopped, or
/// may have elected another primary behind a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UnreachableNodes {
    /// It pauses writes until the nodes return or are declared dead.
    #[default]
    Wait,
    /// It resumes writes once Kubernetes reports the nodes as not ready.
    AssumeStopped,
    /// Like `AssumeStopped`, in a group of an earlier release whose user has not chosen yet.
    Inherited,
}

/// The inputs to a group's objects other than its manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Environment {
    /// The operator's own image, which pods use unless the manifest specifies a Redoubt image.
    pub image: String,
    /// The pull secrets for that image.
    pub pull_secrets: Vec<String>,
    /// The DNS domain of the Kubernetes cluster. `None` for a group of format version 2, which keeps its names: its host
    /// names end in `.svc`, and its config map, lease and RBAC objects have the name of the group.
    pub domain: Option<String>,
    /// The default `cluster-node-timeout`, which a group retains for life. `None` for a group of an earlier release, which
    /// uses the server's default.
    pub node_timeout_ms: Option<u64>,
    /// The `cluster-initial-databases` of a cluster with an endpoint. `None` for a group of an earlier release.
    pub cluster_databases: Option<u64>,
    /// The default `down-after-milliseconds`, which a group retains for life. `None` for a group of an earlier release,
    /// which uses the agent's default.
    pub down_after_ms: Option<u64>,
    /// The policy for unreachable nodes.
    pub unreachable_nodes: UnreachableNodes,
    /// The platform assigns user and group IDs, as `OpenShift` does.
    pub assigns_ids: bool,
}

impl Default for Environment {
    fn default() -> Environment {
        Environment {
            image: concat!("redoubt:", env!("CARGO_PKG_VERSION")).into(),
            pull_secrets: Vec::new(),
            domain: Some("cluster.local".into()),
            node_timeout_ms: Some(NODE_TIMEOUT_MS),
            cluster_databases: Some(16),
            down_after_ms: Some(DOWN_AFTER_MS),
            unreachable_nodes: UnreachableNodes::Wait,
            assigns_ids: false,
        }
    }
}

/// The backup configuration of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Backups {
    /// The location of the backups.
    pub store: Store,
    /// The interval between full snapshots, such as `24h`.
    pub every: Option<String>,
    /// The time of day at which full snapshots start, such as `03:00`.
    pub time: Option<String>,
    /// The retention period.
    pub keep: Option<String>,
}

/// The backup that a new group starts from.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Restore {
    /// The location of the backup.
    pub store: Store,
    /// The point in time to restore, or `None` for the latest.
    pub to: Option<String>,
}

/// A group of servers.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Group {
    /// The custom resource that defines the group.
    pub owner: Owner,
    /// The naming scheme of the group's objects.
    pub naming: Naming,
    /// The topology.
    pub shape: Shape,
    /// The servers of each group or shard are the voters of a lossless group.
    pub is_lossless: bool,
    /// New servers start in lossless mode; see [`crate::plan::PlannerState::is_lossless`].
    pub starts_lossless: bool,
    /// The master name that Sentinel clients query.
    pub sentinel_name: String,
    /// The port of the servers.
    pub port: u16,
    /// Lines of `redis.conf`, as `("maxmemory", "6gb")`, in the user's order; replicas of a cluster may have their own.
    pub settings: Vec<(String, String)>,
    /// Additional settings for the replicas of a cluster, applied after `settings`.
    pub replica_settings: Vec<(String, String)>,
    /// Sentinel settings, without the `sentinel` prefix and the master name: `("down-after-milliseconds", "5000")`.
    pub sentinel_settings: Vec<(String, String)>,
    /// The image of the pods, if the manifest specifies a Redoubt image.
    pub image: Option<String>,
    /// The configuration that the operator adds to the manifest.
    pub environment: Environment,
    /// The image pull policy.
    pub image_pull_policy: Option<String>,
    /// The resource requests and limits of the server container.
    pub resources: ResourceRequirements,
    /// The user's other pod settings, such as affinity, tolerations and sidecars. A container named `redis` configures
    /// the server container.
    pub pod: PodSpec,
    /// The pod settings for witnesses or cluster followers, if the manifest configures them separately.
    pub other_pod: Option<PodSpec>,
    /// Additional labels of the pods.
    pub pod_labels: BTreeMap<String, String>,
    /// Additional annotations of the pods.
    pub pod_annotations: BTreeMap<String, String>,
    /// The PVC template of each server. Without one, data is stored in the pod.
    pub claim: Option<PersistentVolumeClaim>,
    /// The PVC template for the tiered storage of each server. Such a PVC is deleted with its pod.
    pub flash: Option<PersistentVolumeClaim>,
    /// The PVCs are deleted together with the custom resource. This requires an explicit opt-in.
    pub deletes_claims: bool,
    /// The exporter sidecar of each server, as specified in the manifest.
    pub exporter: Option<Container>,
    /// The password of the default user.
    pub password: Option<SecretKey>,
    /// The copy that replaces the password while its secret or key is missing.
    pub password_fallback: Option<SecretKey>,
    /// The copy of the encryption key file, which new pods mount instead of the original.
    pub mounted_keys: Option<SecretKey>,
    /// Users, in the syntax of an ACL file.
    pub users: Option<Users>,
    /// The TLS configuration for all links.
    pub tls: Option<Tls>,
    /// The certificates with which the agents accept both plaintext and TLS; see [`TlsStage`].
    pub bridge: Option<Tls>,
    /// Replacing pods would destroy data, and the user has not consented.
    pub is_rollout_held: bool,
    /// An empty password Secret disables authentication.
    pub allows_empty_password: bool,
    /// The files of the other revisions' config maps that are still needed, by name.
    pub retained_maps: BTreeMap<String, BTreeMap<String, String>>,
    /// The upstream group that this group replicates from.
    pub follows: Option<Upstream>,
    /// The connection to other regions.
    pub region: Option<CrossRegionLink>,
    /// The backup to restore into a new group.
    pub restore: Option<Restore>,
    /// The backup configuration.
    pub backups: Option<Backups>,
    /// The hash of the secrets that the backup pod reads only at its start.
    pub backup_credentials: Option<String>,
    /// The network policy, if the manifest enables one.
    pub policy: Option<Policy>,
    /// The zones, the maintenance window and other policies.
    pub operations: Operations,
    /// The parts of the topology that the planner determines.
    pub topology: Topology,
    /// The availability zone of each pod whose node has one.
    pub pod_zones: BTreeMap<String, String>,
    /// The name of the Service for Sentinel clients.
    pub sentinel_service: String,
    /// The type of the Service for external clients, such as `LoadBalancer` or `NodePort`.
    pub service_type: Option<String>,
    /// The annotations of that Service, such as those for `MetalLB`.
    pub service_annotations: BTreeMap<String, String>,
    /// The paths of unsupported fields in the manifest. They are reported in a condition.
    pub unserved: Vec<String>,
    /// The non-Redoubt images in the manifest, which Redoubt's image replaces.
    pub replaced_images: Vec<String>,
    /// Some pods are from a release without the internal user.
    pub has_pods_without_internal_user: bool,
    /// The group runs no pods. Its PVCs are retained.
    pub is_stopped: bool,
    /// The recorded members. A pod that the manifest no longer specifies remains in the group, and is recreated if
    /// necessary, until the planner removes it from this list.
    pub roster: Vec<Member>,
    /// Pods behind a partition may have elected a primary, so no member may be added.
    pub may_be_split: bool,
    /// The pods whose servers must currently be stopped.
    pub fenced: Vec<String>,
    /// A backup must be restored before Services route clients to the group.
    pub awaits_backup: bool,
    /// The requested changes that are not applied.
    pub refusals: Vec<Refusal>,
}

/// A pod of a group. Its name never changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    /// The name of the pod, which is also its host name.
    pub name: String,
    /// The name of the PVC; `None` for a witness.
    pub claim: Option<String>,
    /// The zero-based index of the shard.
    pub shard: u16,
    /// The index within the shard. Member 0 is the initial primary.
    pub place: u16,
    /// A sentinel without data.
    pub is_witness: bool,
}

/// An unnamed `RedoubtCluster` with three servers.
impl Default for Group {
    fn default() -> Group {
        Group {
            owner: Owner::default(),
            naming: Naming::Own,
            shape: Shape::Replicated { servers: 3, witnesses: 0 },
            is_lossless: false,
            starts_lossless: false,
            sentinel_name: "mymaster".into(),
            port: 6379,
            settings: Vec::new(),
            replica_settings: Vec::new(),
            sentinel_settings: Vec::new(),
            image: None,
            environment: Environment::default(),
            image_pull_policy: None,
            resources: ResourceRequirements::default(),
            pod: PodSpec::default(),
            other_pod: None,
            pod_labels: BTreeMap::new(),
            pod_annotations: BTreeMap::new(),
            claim: None,
            flash: None,
            deletes_claims: false,
            exporter: None,
            password: None,
            password_fallback: None,
            mounted_keys: None,
            users: None,
            tls: None,
            bridge: None,
            is_rollout_held: false,
            allows_empty_password: false,
            retained_maps: BTreeMap::new(),
            follows: None,
            region: None,
            restore: None,
            backups: None,
            backup_credentials: None,
            policy: None,
            operations: Operations::default(),
            topology: Topology::default(),
            pod_zones: BTreeMap::new(),
            sentinel_service: String::new(),
            service_type: None,
            service_annotations: BTreeMap::new(),
            unserved: Vec::new(),
            replaced_images: Vec::new(),
            has_pods_without_internal_user: false,
            is_stopped: false,
            roster: Vec::new(),
            may_be_split: false,
            fenced: Vec::new(),
            awaits_backup: false,
            refusals: Vec::new(),
        }
    }
}

impl Shape {
    /// Returns the topology of a replicated group. Two servers get a witness so that a majority remains when one of
    /// them fails. More witnesses are added if `sentinels` exceeds the number of servers.
    pub fn replicated(servers: u16, sentinels: u16) -> Shape {
        let witnesses = if servers < 2 { 0 } else { sentinels.max(3).saturating_sub(servers) };
        Shape::Replicated { servers, witnesses }
    }
}

impl Group {
    /// Returns all desired pods, starting with the initial primaries of the shards.
    pub fn members(&self) -> Vec<Member> {
        let of = &self.owner.name;
        match self.shape {
            Shape::Replicated { servers, witnesses } => {
                let (server, witness) = match self.naming {
                    Naming::Failover => (format!("rfr-{of}"), format!("rfs-{of}")),
                    _ => (of.clone(), format!("{of}-sentinel")),
                };
                let servers = (0..servers).map(|place| self.server(&server, place, 0, place));
                let witnesses = (0..witnesses).map(|place| Member {
                    name: format!("{witness}-{place}"),
                    claim: None,
                    shard: 0,
                    place,
                    is_witness: true,
                });
                servers.chain(witnesses).collect()
            }
            Shape::Sharded { shards, replicas, .. } => {
                let places =
                    (0..=replicas).flat_map(|place| (0..shards).map(move |at| (at, place)));
                let server = |(shard, place): (u16, u16)| match self.naming {
                    Naming::OpsTree if place == 0 => {
                        self.server(&format!("{of}-leader"), shard, shard, place)
                    }
                    // Followers are numbered consecutively, starting with the first follower of each leader.
                    Naming::OpsTree => {
                        let number = (place - 1) * shards + shard;
                        self.server(&format!("{of}-follower"), number, shard, place)
                    }
                    _ => self.server(&format!("{of}-{shard}"), place, shard, place),
                };
                places.map(server).collect()
            }
        }
    }

    /// Returns the password of the servers created from `former`, if the password has since been changed or removed.
    pub fn former_password<'f>(&self, former: Option<&'f Group>) -> Option<&'f SecretKey> {
        let place = |at: &SecretKey| (at.secret.clone(), at.key.clone());
        let former = former?.password.as_ref()?;
        (self.password.as_ref().map(place) != Some(place(former))).then_some(former)
    }

    /// Returns the user's pod specification for a member.
    pub fn pod_spec(&self, member: &Member) -> &PodSpec {
        let is_other = member.is_witness || (self.is_sharded() && member.place > 0);
        self.other_pod.as_ref().filter(|_| is_other).unwrap_or(&self.pod)
    }

    /// Returns the memory limit, in bytes, of the servers at index `place` of a shard.
    pub fn memory_limit(&self, place: u16) -> Option<u64> {
        let mut containers =
            self.pod_spec(&Member { place, ..Member::default() }).containers.iter();
        let own = containers.find(|container| container.name == SERVER_CONTAINER);
        let resources = own.and_then(|own| own.resources.as_ref()).unwrap_or(&self.resources);
        sizes::of_quantity(&resources.limits.as_ref()?.get("memory")?.0)
    }

    /// Returns the desired members and those that have not been removed yet.
    pub fn all_members(&self) -> Vec<Member> {
        if self.may_be_split {
            return self.roster.clone();
        }
        let mut all = self.members();
        for member in &self.roster {
            if all.iter().all(|known| known.name != member.name) {
                all.push(member.clone());
            }
        }
        all
    }

    fn server(&self, prefix: &str, number: u16, shard: u16, place: u16) -> Member {
        let name = format!("{prefix}-{number}");
        let member = Member { name, claim: None, shard, place, is_witness: false };
        Member { claim: self.claim_of(&member), ..member }
    }
}
