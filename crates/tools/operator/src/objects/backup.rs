//! The workloads that run `redoubt backup`: a backup pod, an init container that restores a backup before the first
//! server of a new group starts, and a pod that restores a backup once a new cluster has formed.
//!
//! The backup and restore pods are not members of the group, so Services and disruption budgets do not select them.

use super::pod::{
    TEMPLATE, confined, hash, image, internal_volume, log_variable, probe, pull_secrets,
    secret_variable, small_resources, tls_volume, user,
};
use super::{metadata, object};
use crate::facts::{AGENT_PORT, DATA_DIR, INTERNAL_DIR, INTERNAL_USER, SENTINEL_PORT, TLS_DIR};
use crate::group::{GoogleCredentials, Group, Labels, SecretKey, Store};
use k8s_openapi::api::core::v1::{
    Container, ContainerPort, EmptyDirVolumeSource, EnvFromSource, EnvVar, KeyToPath,
    PersistentVolumeClaimVolumeSource, Pod, PodSpec, ProjectedVolumeSource, ResourceRequirements,
    SecretEnvSource, SecretVolumeSource, ServiceAccountTokenProjection, Volume, VolumeMount,
    VolumeProjection,
};
use kube::ResourceExt;
use kube::core::DynamicObject;
use serde_json::json;
use sha2::{Digest, Sha256};

/// The annotation of the backup pod with [`Group::backup_credentials`]. A new value makes the Deployment replace the pod.
pub const CREDENTIALS: &str = "redoubt.io/credentials";
/// The mount path of a PVC with backups.
const BACKUP_DIR: &str = "/backups";
/// The directory of the service account token for federation, as in Google's instructions.
const TOKEN_DIR: &str = "/var/run/service-account";
/// The directory in which a backup is unpacked.
const SCRATCH: &str = "/tmp";
/// The annotation with the [`restore_settings`] of a pod whose init container restores a backup.
const RESTORE_SETTINGS: &str = "redoubt.io/restore";
/// The start of that init container's command.
const RESTORE_COMMAND: [&str; 2] = ["redoubt-operator", "restore"];

/// Returns the labels of the group's backup pod.
pub fn backup_labels(group: &Group) -> Labels {
    workload_labels("backup", group)
}

/// Returns the labels of the group's restore pod.
pub(super) fn restorer_labels(group: &Group) -> Labels {
    workload_labels("restore", group)
}

fn workload_labels(what: &str, group: &Group) -> Labels {
    let of = [("kind", &group.owner.kind), ("of", &group.owner.name)];
    of.into_iter()
        .map(|(name, value)| (format!("redoubt.io/{what}-{name}"), value.clone()))
        .collect()
}

/// Returns the backup Deployment, if the manifest enables backups.
pub(super) fn backup_deployment(group: &Group) -> Option<DynamicObject> {
    let backups = group.backups.as_ref()?;
    let mut args = vec!["redoubt".to_owned(), "backup".into(), "run".into()];
    let (mut container, mut volumes) = store_container(group, &backups.store, &mut args);
    args.push(servers(group));
    args.extend(["--listen".to_owned(), AGENT_PORT.to_string()]);
    for (option, value) in
        [("--every", &backups.every), ("--snapshot-time", &backups.time), ("--keep", &backups.keep)]
    {
        args.extend(value.iter().flat_map(|value| [option.to_owned(), value.clone()]));
    }
    log_in(group, &mut container, &mut volumes, &mut args);
    container.env.get_or_insert_default().extend(owner_variables(group));
    container.name = "backup".into();
    container.command = Some(args);
    container.ports = Some(vec![ContainerPort {
        name: Some("agent".into()),
        container_port: AGENT_PORT.into(),
        ..ContainerPort::default()
    }]);
    // The container buffers parts of a snapshot, so it gets the limits of a server.
    let default = small_resources(group)
        .map(|small| ResourceRequirements { limits: group.resources.limits.clone(), ..small });
    container.resources = container.resources.or(default);
    // A container that has received nothing from the servers for minutes is restarted.
    container.liveness_probe = Some(probe("/live", 30, 10));
    container.readiness_probe = Some(probe("/ready", 2, 3));
    let spec = spec(group, &backups.store, container, volumes);
    let labels = backup_labels(group);
    let mut pod_labels = backups.store.pod_labels.clone();
    pod_labels.extend(labels.clone());
    // A backup made before the restore completes would become the newest backup.
    let is_desired = !group.is_stopped && !group.awaits_backup;
    let mut body = json!({ "spec": {
        // Two pods would write to the same location.
        "replicas": usize::from(is_desired),
        "strategy": { "type": "Recreate" },
        "selector": { "matchLabels": labels },
        "template": { "metadata": { "labels": pod_labels }, "spec": spec },
    }});
    if let Some(hash) = &group.backup_credentials {
        body["spec"]["template"]["metadata"]["annotations"] = json!({ CREDENTIALS: hash });
    }
    Some(object(group, "apps/v1", "Deployment", &backup_name(group), body))
}

/// Returns the name of the backup Deployment.
pub fn backup_name(group: &Group) -> String {
    format!("{}-backup", group.prefix())
}

/// Returns the variables with which the backup process refuses the store of another dataset.
fn owner_variables(group: &Group) -> [EnvVar; 2] {
    let topology = &group.topology;
    // The planner records the ID after the first objects have been applied.
    let id = if topology.dataset.is_empty() { &group.owner.uid } else { &topology.dataset };
    [
        ("REDOUBT_BACKUP_OWNER", id.clone()),
        ("REDOUBT_BACKUP_REPLACES", topology.superseded.join(",")),
    ]
    .map(|(name, value)| EnvVar { name: name.into(), value: Some(value), value_from: None })
}

/// Returns the hash of the restore settings, if the manifest has any.
pub fn restore_settings(group: &Group) -> Option<String> {
    // Earlier releases lack this field. A different hash would restart a restore that one of them has started.
    let settings = format!("{:?}", group.restore.as_ref()?).replace(" google: None,", "");
    let digest = Sha256::digest(settings);
    Some(format!("{:016x}", u64::from_be_bytes(*digest.first_chunk()?)))
}

/// Returns the [`restore_settings`] of a pod whose init container has yet to restore a backup. They are empty in a pod of an
/// earlier release.
pub fn pod_restore_settings(pod: &Pod) -> Option<String> {
    let mut containers = pod.spec.as_ref()?.init_containers.iter().flatten();
    let container = containers
        .find(|container| container.command.iter().flatten().take(2).eq(RESTORE_COMMAND))?;
    let mut statuses =
        pod.status.iter().flat_map(|status| status.init_container_statuses.iter().flatten());
    let is_done = statuses.any(|status| status.name == container.name && status.ready);
    (!is_done).then(|| pod.annotations().get(RESTORE_SETTINGS).cloned().unwrap_or_default())
}

/// Returns the name of the pod that restores a backup into a new cluster.
pub fn restorer_name(group: &Group) -> String {
    format!("{}-restore", group.prefix())
}

/// Returns the restore pod, if the manifest specifies a restore into a cluster.
pub fn restorer(group: &Group) -> Option<Pod> {
    let restore = group.restore.as_ref().filter(|_| group.is_sharded())?;
    let mut args = ["redoubt", "backup", "restore"].map(str::to_owned).to_vec();
    let (mut container, mut volumes) = store_container(group, &restore.store, &mut args);
    // Any existing data is from a failed attempt.
    args.extend([servers(group), "--flush".to_owned()]);
    args.extend(restore.to.iter().flat_map(|time| ["--to".to_owned(), time.clone()]));
    log_in(group, &mut container, &mut volumes, &mut args);
    let scratch = Volume {
        name: "scratch".to_owned(),
        empty_dir: Some(EmptyDirVolumeSource::default()),
        ..Volume::default()
    };
    mount(&mut container, &mut volumes, scratch, SCRATCH);
    container.name = "restore".into();
    container.command = Some(args);
    // The container needs memory for one shard of the backup, which may be larger than this group's shards.
    let requests = group.resources.requests.clone();
    container
        .resources
        .get_or_insert(ResourceRequirements { requests, ..ResourceRequirements::default() });
    container.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
    let mut spec = spec(group, &restore.store, container, volumes);
    spec.restart_policy = Some("OnFailure".to_owned());
    // The next pod restarts the restore from the beginning.
    spec.termination_grace_period_seconds = Some(1);
    let mut metadata = metadata(group, &restorer_name(group));
    metadata.labels =
        Some(restore.store.pod_labels.clone().into_iter().chain(restorer_labels(group)).collect());
    let mut pod = Pod { metadata, spec: Some(spec), status: None };
    let template = hash(&pod);
    pod.metadata.annotations.get_or_insert_default().insert(TEMPLATE.into(), template);
    Some(pod)
}

/// Returns the spec of a backup or restore pod.
fn spec(group: &Group, store: &Store, container: Container, volumes: Vec<Volume>) -> PodSpec {
    PodSpec {
        containers: vec![container],
        volumes: Some(volumes),
        automount_service_account_token: Some(false),
        service_account_name: store.service_account.clone(),
        security_context: Some(user(group)),
        image_pull_secrets: pull_secrets(group, &group.pod),
        node_selector: group.pod.node_selector.clone(),
        tolerations: group.pod.tolerations.clone(),
        priority_class_name: group.pod.priority_class_name.clone(),
        ..PodSpec::default()
    }
}

/// Returns the address for discovering the servers: a sentinel, or any node of a cluster.
fn servers(group: &Group) -> String {
    match group.members().first().filter(|_| group.is_sharded()) {
        Some(node) => format!("{}:{}", group.service_host(&group.subdomain(node)), group.port),
        None => format!("{}:{SENTINEL_PORT}", group.service_host(&group.sentinel_service)),
    }
}

/// Configures a container to authenticate to the servers.
fn log_in(
    group: &Group,
    container: &mut Container,
    volumes: &mut Vec<Volume>,
    args: &mut Vec<String>,
) {
    if let Some(tls) = &group.tls {
        args.push("--tls".to_owned());
        for (option, file) in [("--cacert", "ca.crt"), ("--cert", "tls.crt"), ("--key", "tls.key")]
        {
            args.extend([option.to_owned(), format!("{TLS_DIR}/{file}")]);
        }
        // Cluster nodes are reached by IP address, which the certificate does not contain. All nodes share one
        // certificate.
        let node = group.members().into_iter().next().filter(|_| group.is_sharded());
        args.extend(node.iter().flat_map(|node| ["--sni".to_owned(), group.host(node)]));
        mount(container, volumes, tls_volume(tls), TLS_DIR);
    }
    if group.has_pods_without_internal_user {
        let password =
            group.password.as_ref().map(|at| secret_variable("REDISCLI_AUTH", at, false));
        container.env.get_or_insert_default().extend(password);
    } else {
        let file = format!("{INTERNAL_DIR}/password");
        args.extend(["--user".to_owned(), INTERNAL_USER.into(), "--password-file".into(), file]);
        mount(container, volumes, internal_volume(group), INTERNAL_DIR);
    }
}

/// Adds an init container that restores a backup to the first pod of a new group. The pod's template hash does not
/// change.
pub fn restore_into(pod: &mut Pod, group: &Group) {
    let Some(restore) = &group.restore else { return };
    let Some(spec) = &mut pod.spec else { return };
    let Some(server) = spec.containers.first() else { return };
    let mounts = server.volume_mounts.iter().flatten();
    let data = mounts.into_iter().find(|mount| mount.mount_path == DATA_DIR).cloned();
    let named = group.settings.iter().find(|(name, _)| name == "dbfilename");
    let file = named.map_or("dump.rdb", |(_, file)| file.as_str());
    let mut args = RESTORE_COMMAND.map(str::to_owned).to_vec();
    args.extend([group.owner.uid.clone(), file.to_owned()]);
    let resources = server.resources.clone();
    let (mut container, volumes) = store_container(group, &restore.store, &mut args);
    args.extend(restore.to.iter().flat_map(|time| ["--to".to_owned(), time.clone()]));
    container.name = "restore".into();
    container.command = Some(args);
    container.resources = container.resources.or(resources);
    container.volume_mounts.get_or_insert_default().extend(data);
    // Show the error in the pod's status.
    container.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
    spec.init_containers.get_or_insert_default().insert(0, container);
    spec.volumes.get_or_insert_default().extend(volumes);
    if restore.store.service_account.is_some() {
        spec.service_account_name.clone_from(&restore.store.service_account);
    }
    pod.annotations_mut()
        .extend(restore_settings(group).map(|hash| (RESTORE_SETTINGS.into(), hash)));
    let labels = pod.metadata.labels.take().unwrap_or_default();
    pod.metadata.labels =
        Some(restore.store.pod_labels.clone().into_iter().chain(labels).collect());
}

/// Returns a container with access to a store, and the volumes that it needs. Appends the store's location to `args`.
fn store_container(
    group: &Group,
    store: &Store,
    args: &mut Vec<String>,
) -> (Container, Vec<Volume>) {
    let access = store.access.as_ref().map(|secret| EnvFromSource {
        secret_ref: Some(SecretEnvSource { name: secret.clone(), optional: None }),
        ..EnvFromSource::default()
    });
    let mut container = Container {
        image: Some(image(group)),
        image_pull_policy: group.image_pull_policy.clone(),
        env: log_variable(group).map(|variable| vec![variable]),
        env_from: access.map(|access| vec![access]),
        security_context: Some(confined()),
        resources: store.resources.clone(),
        ..Container::default()
    };
    let mut volumes = Vec::new();
    if let Some(claim) = &store.claim {
        let claim_name = claim.clone();
        let claim = PersistentVolumeClaimVolumeSource { claim_name, read_only: None };
        let name = "backups".to_owned();
        let volume = Volume { name, persistent_volume_claim: Some(claim), ..Volume::default() };
        mount(&mut container, &mut volumes, volume, BACKUP_DIR);
        args.push(format!("{BACKUP_DIR}/{}", store.place));
    } else {
        args.push(store.place.clone());
    }
    if let Some(key) = &store.passphrase {
        let path = mount_key(&mut container, &mut volumes, key, "passphrase");
        args.extend(["--key-file".to_owned(), path]);
    }
    if let Some(key) = &store.authority {
        let path = mount_key(&mut container, &mut volumes, key, "authority");
        let variable = EnvVar { name: "SSL_CERT_FILE".into(), value: Some(path), value_from: None };
        container.env.get_or_insert_default().push(variable);
    }
    if let Some(google) = &store.google {
        mount_google(&mut container, &mut volumes, google);
    }
    (container, volumes)
}

/// Mounts a Google credentials file, and the token that it exchanges. The kubelet rotates the token.
fn mount_google(container: &mut Container, volumes: &mut Vec<Volume>, google: &GoogleCredentials) {
    let path = mount_key(container, volumes, &google.file, "google-credentials");
    let name = "GOOGLE_APPLICATION_CREDENTIALS".to_owned();
    container.env.get_or_insert_default().push(EnvVar {
        name,
        value: Some(path),
        value_from: None,
    });
    if let Some(audience) = &google.token_audience {
        let token = ServiceAccountTokenProjection {
            audience: Some(audience.clone()),
            path: "token".to_owned(),
            expiration_seconds: None,
        };
        let source =
            VolumeProjection { service_account_token: Some(token), ..VolumeProjection::default() };
        let projected = ProjectedVolumeSource {
            sources: Some(vec![source]),
            ..ProjectedVolumeSource::default()
        };
        let name = "google-token".to_owned();
        let volume = Volume { name, projected: Some(projected), ..Volume::default() };
        mount(container, volumes, volume, TOKEN_DIR);
    }
}

/// Mounts a key of a secret and returns the path of the file.
fn mount_key(
    container: &mut Container,
    volumes: &mut Vec<Volume>,
    SecretKey { secret, key, .. }: &SecretKey,
    name: &str,
) -> String {
    let items = vec![KeyToPath { key: key.clone(), path: name.to_owned(), mode: None }];
    let source = SecretVolumeSource {
        secret_name: Some(secret.clone()),
        items: Some(items),
        ..SecretVolumeSource::default()
    };
    let volume = Volume { name: name.to_owned(), secret: Some(source), ..Volume::default() };
    let directory = format!("/etc/redoubt/{name}");
    mount(container, volumes, volume, &directory);
    format!("{directory}/{name}")
}

fn mount(container: &mut Container, volumes: &mut Vec<Volume>, volume: Volume, directory: &str) {
    let name = volume.name.clone();
    let mount_path = directory.to_owned();
    let mount = VolumeMount { name, mount_path, ..VolumeMount::default() };
    container.volume_mounts.get_or_insert_default().push(mount);
    volumes.push(volume);
}
