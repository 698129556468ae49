//! What a user wants, whichever kind of manifest said so.
//!
//! Every kind is read into a [`Group`]; what follows from it (pods, services, the next step) is made from that alone.

mod names;
pub(crate) mod sizes;

use crate::facts::Upstream;
use k8s_openapi::api::core::v1::{Container, PersistentVolumeClaim, PodSpec, ResourceRequirements};
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
pub use names::{Labels, ROLE_LABEL};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The name of the container that runs the agent and the server.
pub const SERVER_CONTAINER: &str = "redis";

/// The object that asks for the group. What is made for it belongs to it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Owner {
    /// Such as `databases.spotahome.com/v1`.
    pub api_version: String,
    /// Such as `RedisFailover`.
    pub kind: String,
    /// Where it and everything of it lives.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Tells it from an earlier object of the same name.
    pub uid: String,
}

impl Owner {
    /// What makes an object go with it.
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

/// How the names and labels of a group's objects are formed: as the users of that kind of manifest know them.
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

/// How the data lie on the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A primary and its replicas, which are their own sentinels. So many sentinels without data come besides, that
    /// two servers have a majority, too.
    Replicated {
        /// Servers with data.
        servers: u16,
        /// Sentinels without data.
        witnesses: u16,
    },
    /// A Redis Cluster.
    Sharded {
        /// Primaries.
        shards: u16,
        /// Replicas of each.
        replicas: u16,
        /// Any node serves any key, so that clients need not know of the cluster.
        forwards: bool,
    },
}

/// A key of a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretKey {
    /// The secret's name.
    pub secret: String,
    /// Its key.
    pub key: String,
    /// The operator makes the secret if it is not there.
    pub is_made: bool,
}

/// Where certificates come from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// The secret that holds them.
    pub secret: String,
    /// The keys of the certificate, of its private key and of the authority's certificate.
    pub keys: [String; 3],
    /// The operator makes the secret, with an authority of the group's own, if it is not there.
    pub is_made: bool,
}

/// Where backups lie.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Store {
    /// As `redoubt backup` takes it, such as `s3://backups/shop`; or a folder of the claim.
    pub place: String,
    /// The claim with that folder.
    pub claim: Option<String>,
    /// The secret whose keys are variables that open the place.
    pub access: Option<String>,
    /// The certificate of the authority that the place's is from.
    pub authority: Option<SecretKey>,
    /// The passphrase that encrypts what lies there.
    pub passphrase: Option<SecretKey>,
    /// The service account of the pod that accesses the store, for workload identity.
    pub service_account: Option<String>,
    /// Additional labels of that pod.
    pub pod_labels: BTreeMap<String, String>,
    /// The resources of its container.
    pub resources: Option<ResourceRequirements>,
}

/// The source of the user's ACL users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Users {
    /// A key of a secret.
    Secret(SecretKey),
    /// A file on a volume that the pods mount anyway, by its absolute path.
    File(String),
    /// A file on a claim that all pods share.
    Claim {
        /// The name of the claim.
        claim: String,
        /// The path of the file within it.
        file: String,
    },
}

/// The network policy of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Policy {
    /// The clients that may connect; everyone if empty.
    pub clients: Vec<NetworkPolicyPeer>,
    /// The policy also covers outgoing connections.
    pub has_egress: bool,
}

/// What a group's objects depend on besides its manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Environment {
    /// The image unless the manifest names one of Redoubt's: the operator's own.
    pub image: String,
    /// The pull secrets for that image.
    pub pull_secrets: Vec<String>,
    /// The DNS domain of the Kubernetes cluster. `None` for a group of format version 2, which keeps its names: its host
    /// names end in `.svc`, and its config map, lease and RBAC objects have the name of the group.
    pub domain: Option<String>,
    /// The platform assigns user and group IDs, as `OpenShift` does.
    pub assigns_ids: bool,
}

impl Default for Environment {
    fn default() -> Environment {
        Environment {
            image: concat!("redoubt:", env!("CARGO_PKG_VERSION")).into(),
            pull_secrets: Vec::new(),
            domain: Some("cluster.local".into()),
            assigns_ids: false,
        }
    }
}

/// The backups that are made of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Backups {
    /// Where.
    pub store: Store,
    /// How often a whole one, such as `24h`.
    pub every: Option<String>,
    /// How long they are kept.
    pub keep: Option<String>,
}

/// The backup that a new group begins with.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Restore {
    /// Where it lies.
    pub store: Store,
    /// As it was then; otherwise as late as there is.
    pub to: Option<String>,
}

/// A group of servers.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Group {
    /// Who asks for it.
    pub owner: Owner,
    /// How its objects are called.
    pub naming: Naming,
    /// How its data lie.
    pub shape: Shape,
    /// The name that sentinel clients ask for.
    pub sentinel_name: String,
    /// The port of its servers.
    pub port: u16,
    /// Lines of `redis.conf`, as `("maxmemory", "6gb")`, in the user's order; replicas of a cluster may have their own.
    pub settings: Vec<(String, String)>,
    /// The same for the replicas of a cluster, after those above.
    pub replica_settings: Vec<(String, String)>,
    /// Settings of the sentinels, without their `sentinel` and the group's name: `("down-after-milliseconds", "5000")`.
    pub sentinel_settings: Vec<(String, String)>,
    /// The image of the pods, if the user names one of ours.
    pub image: Option<String>,
    /// What the operator adds to the manifest.
    pub environment: Environment,
    /// When to pull it.
    pub image_pull_policy: Option<String>,
    /// What a server's container may use.
    pub resources: ResourceRequirements,
    /// What the user wants of the pods beside that: affinity, tolerations, more containers. A container called `redis`
    /// says what is wanted of the server's own.
    pub pod: PodSpec,
    /// The same for pods of a second sort, where the manifest knows one: sentinels without data, followers of a cluster.
    pub other_pod: Option<PodSpec>,
    /// Labels and annotations of the pods beside ours.
    pub pod_labels: BTreeMap<String, String>,
    /// See above.
    pub pod_annotations: BTreeMap<String, String>,
    /// The claim of each server; none keeps the data in the pod.
    pub claim: Option<PersistentVolumeClaim>,
    /// Claims go with the object that asked for them. Never unless the user says so.
    pub deletes_claims: bool,
    /// The exporter beside each server, as the user wrote it.
    pub exporter: Option<Container>,
    /// The password of the default user.
    pub password: Option<SecretKey>,
    /// Users, in the syntax of an ACL file.
    pub users: Option<Users>,
    /// Encryption of all links.
    pub tls: Option<Tls>,
    /// Another group that this one follows.
    pub follows: Option<Upstream>,
    /// See there.
    pub restore: Option<Restore>,
    /// See there.
    pub backups: Option<Backups>,
    /// The network policy, if the manifest asks for one.
    pub policy: Option<Policy>,
    /// The service that sentinel clients ask.
    pub sentinel_service: String,
    /// How the service for clients outside is reached: `LoadBalancer`, `NodePort`.
    pub service_type: Option<String>,
    /// Its annotations, such as those of `MetalLB`.
    pub service_annotations: BTreeMap<String, String>,
    /// What the user wrote and we do not serve, by its path; it is told in a condition.
    pub unserved: Vec<String>,
    /// The images of other servers that the manifest names, and that Redoubt's replaces.
    pub replaced_images: Vec<String>,
    /// Some pods are from a release without the internal user.
    pub has_pods_without_internal_user: bool,
    /// No pods; the claims stay.
    pub is_stopped: bool,
    /// Pods that are there still, or come back, though the manifest does not want them any more: the group knows them
    /// until they are dismissed.
    pub crew: Vec<Member>,
    /// Pods whose servers stand still for now.
    pub fenced: Vec<String>,
    /// A backup has to be restored before clients may find the group.
    pub awaits_backup: bool,
}

/// A pod of a group. It keeps its name and its claim for life.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    /// The name of its pod, which is its host name, too.
    pub name: String,
    /// The name of its claim; none for a witness.
    pub claim: Option<String>,
    /// Its shard, from 0.
    pub shard: u16,
    /// Its place in the shard. 0 is the primary at first.
    pub place: u16,
    /// A sentinel without data.
    pub is_witness: bool,
}

/// Three servers of `RedoubtCluster`, without a name.
impl Default for Group {
    fn default() -> Group {
        Group {
            owner: Owner::default(),
            naming: Naming::Own,
            shape: Shape::Replicated { servers: 3, witnesses: 0 },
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
            deletes_claims: false,
            exporter: None,
            password: None,
            users: None,
            tls: None,
            follows: None,
            restore: None,
            backups: None,
            policy: None,
            sentinel_service: String::new(),
            service_type: None,
            service_annotations: BTreeMap::new(),
            unserved: Vec::new(),
            replaced_images: Vec::new(),
            has_pods_without_internal_user: false,
            is_stopped: false,
            crew: Vec::new(),
            fenced: Vec::new(),
            awaits_backup: false,
        }
    }
}

impl Shape {
    /// So many servers that stand in for each other. Two get a sentinel without data, to have a majority when one of them
    /// is gone; more sentinels come if the user wants more than there are servers.
    pub fn replicated(servers: u16, sentinels: u16) -> Shape {
        let witnesses = if servers < 2 { 0 } else { sentinels.max(3).saturating_sub(servers) };
        Shape::Replicated { servers, witnesses }
    }
}

impl Group {
    /// All pods that there should be, the first primaries of the shards first.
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
                    // Followers are counted through, the first one of each leader first.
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

    /// The password by which servers go that were made as `former` wanted it, if there is another one now, or none.
    pub fn former_password<'f>(&self, former: Option<&'f Group>) -> Option<&'f SecretKey> {
        let place = |at: &SecretKey| (at.secret.clone(), at.key.clone());
        let former = former?.password.as_ref()?;
        (self.password.as_ref().map(place) != Some(place(former))).then_some(former)
    }

    /// The user's pod specification for a member.
    pub fn pod_spec(&self, member: &Member) -> &PodSpec {
        let is_other = member.is_witness || (self.is_sharded() && member.place > 0);
        self.other_pod.as_ref().filter(|_| is_other).unwrap_or(&self.pod)
    }

    /// The memory limit in bytes of the servers at `place` of a shard.
    pub fn memory_limit(&self, place: u16) -> Option<u64> {
        let mut containers =
            self.pod_spec(&Member { place, ..Member::default() }).containers.iter();
        let own = containers.find(|container| container.name == SERVER_CONTAINER);
        let resources = own.and_then(|own| own.resources.as_ref()).unwrap_or(&self.resources);
        sizes::of_quantity(&resources.limits.as_ref()?.get("memory")?.0)
    }

    /// Those that there should be, and those that there are still.
    pub fn everybody(&self) -> Vec<Member> {
        let mut all = self.members();
        for member in &self.crew {
            if all.iter().all(|known| known.name != member.name) {
                all.push(member.clone());
            }
        }
        all
    }

    fn server(&self, prefix: &str, number: u16, shard: u16, place: u16) -> Member {
        let name = format!("{prefix}-{number}");
        let claim = self.claim.is_some().then(|| format!("{}-{name}", self.volume(prefix)));
        Member { name, claim, shard, place, is_witness: false }
    }
}
