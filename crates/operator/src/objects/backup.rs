//! Backups of a group, by `redoubt backup`: a pod that keeps them, and what restores one: before the first server of a new
//! group starts, or by a pod once a new cluster is formed.
//!
//! These pods are none of the group's own: neither services nor budgets count them.

use super::pod::{
    TEMPLATE, confined, hash, image, internal_volume, probe, pull_secrets, secret_variable,
    small_resources, tls_volume, user,
};
use super::{metadata, object};
use crate::facts::{
    AGENT_PORT, DATA_FOLDER, INTERNAL_FOLDER, INTERNAL_USER, SENTINEL_PORT, TLS_FOLDER,
};
use crate::group::{Group, Labels, SecretKey, Store};
use k8s_openapi::api::core::v1::{
    Container, ContainerPort, EmptyDirVolumeSource, EnvFromSource, EnvVar, KeyToPath,
    PersistentVolumeClaimVolumeSource, Pod, PodSpec, ResourceRequirements, SecretEnvSource,
    SecretVolumeSource, Volume, VolumeMount,
};
use kube::core::DynamicObject;
use serde_json::json;

/// Where a claim with backups is mounted.
const FOLDER: &str = "/backups";
/// Where a backup is unpacked.
const SCRATCH: &str = "/tmp";

/// The labels of the pod that keeps the backups of a group.
pub fn keeper_labels(group: &Group) -> Labels {
    beside("backup", group)
}

/// Those of the pod that restores one.
pub(super) fn restorer_labels(group: &Group) -> Labels {
    beside("restore", group)
}

fn beside(what: &str, group: &Group) -> Labels {
    let of = [("kind", &group.owner.kind), ("of", &group.owner.name)];
    of.into_iter()
        .map(|(name, value)| (format!("redoubt.io/{what}-{name}"), value.clone()))
        .collect()
}

/// What keeps backups, if the manifest wants them.
pub(super) fn keeper(group: &Group) -> Option<DynamicObject> {
    let backups = group.backups.as_ref()?;
    let mut words = vec!["redoubt".to_owned(), "backup".into(), "run".into()];
    let (mut container, mut volumes) = reaching(group, &backups.store, &mut words);
    words.push(servers(group));
    words.extend(["--listen".to_owned(), AGENT_PORT.to_string()]);
    for (option, value) in [("--every", &backups.every), ("--keep", &backups.keep)] {
        words.extend(value.iter().flat_map(|value| [option.to_owned(), value.clone()]));
    }
    log_in(group, &mut container, &mut volumes, &mut words);
    container.name = "backup".into();
    container.command = Some(words);
    container.ports = Some(vec![ContainerPort {
        name: Some("agent".into()),
        container_port: AGENT_PORT.into(),
        ..ContainerPort::default()
    }]);
    // It buffers parts of a snapshot, so it gets the limits of a server.
    let default = small_resources(group)
        .map(|small| ResourceRequirements { limits: group.resources.limits.clone(), ..small });
    container.resources = container.resources.or(default);
    // One that has stored nothing for minutes is restarted, which also picks up new credentials.
    container.liveness_probe = Some(probe("/live", 30, 10));
    container.readiness_probe = Some(probe("/ready", 2, 3));
    let spec = spec(group, &backups.store, container, volumes);
    let labels = keeper_labels(group);
    let mut pod_labels = backups.store.pod_labels.clone();
    pod_labels.extend(labels.clone());
    // What is there before the data are would be the newest backup.
    let is_wanted = !group.is_stopped && !group.awaits_backup;
    let body = json!({ "spec": {
        // Two would write into one place.
        "replicas": usize::from(is_wanted),
        "strategy": { "type": "Recreate" },
        "selector": { "matchLabels": labels },
        "template": { "metadata": { "labels": pod_labels }, "spec": spec },
    }});
    Some(object(group, "apps/v1", "Deployment", &format!("{}-backup", group.prefix()), body))
}

/// The name of the pod that restores a backup into a new cluster.
pub fn restorer_name(group: &Group) -> String {
    format!("{}-restore", group.prefix())
}

/// That pod, if the manifest wants it.
pub fn restorer(group: &Group) -> Option<Pod> {
    let restore = group.restore.as_ref().filter(|_| group.is_sharded())?;
    let mut words = ["redoubt", "backup", "restore"].map(str::to_owned).to_vec();
    let (mut container, mut volumes) = reaching(group, &restore.store, &mut words);
    // What is there is from an attempt that failed.
    words.extend([servers(group), "--flush".to_owned()]);
    words.extend(restore.to.iter().flat_map(|time| ["--to".to_owned(), time.clone()]));
    log_in(group, &mut container, &mut volumes, &mut words);
    let scratch = Volume {
        name: "scratch".to_owned(),
        empty_dir: Some(EmptyDirVolumeSource::default()),
        ..Volume::default()
    };
    mount(&mut container, &mut volumes, scratch, SCRATCH);
    container.name = "restore".into();
    container.command = Some(words);
    // It needs room for a shard of the backup, which may have been larger than those of this group.
    let requests = group.resources.requests.clone();
    container
        .resources
        .get_or_insert(ResourceRequirements { requests, ..ResourceRequirements::default() });
    container.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
    let mut spec = spec(group, &restore.store, container, volumes);
    spec.restart_policy = Some("OnFailure".to_owned());
    // Whoever comes next begins anew.
    spec.termination_grace_period_seconds = Some(1);
    let mut metadata = metadata(group, &restorer_name(group));
    metadata.labels =
        Some(restore.store.pod_labels.clone().into_iter().chain(restorer_labels(group)).collect());
    let mut pod = Pod { metadata, spec: Some(spec), status: None };
    let template = hash(&pod);
    pod.metadata.annotations.get_or_insert_default().insert(TEMPLATE.into(), template);
    Some(pod)
}

/// A pod beside those of the group.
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

/// Who tells where the servers are: a sentinel, or any node of a cluster.
fn servers(group: &Group) -> String {
    match group.members().first().filter(|_| group.is_sharded()) {
        Some(node) => format!("{}:{}", group.service_host(&group.subdomain(node)), group.port),
        None => format!("{}:{SENTINEL_PORT}", group.service_host(&group.sentinel_service)),
    }
}

/// Lets a container log in at the servers.
fn log_in(
    group: &Group,
    container: &mut Container,
    volumes: &mut Vec<Volume>,
    words: &mut Vec<String>,
) {
    if let Some(tls) = &group.tls {
        words.push("--tls".to_owned());
        for (option, file) in [("--cacert", "ca.crt"), ("--cert", "tls.crt"), ("--key", "tls.key")]
        {
            words.extend([option.to_owned(), format!("{TLS_FOLDER}/{file}")]);
        }
        // Nodes of a cluster are known by their addresses, which no certificate has. All of them show the same one.
        let node = group.members().into_iter().next().filter(|_| group.is_sharded());
        words.extend(node.iter().flat_map(|node| ["--sni".to_owned(), group.host(node)]));
        mount(container, volumes, tls_volume(tls), TLS_FOLDER);
    }
    if group.has_pods_without_internal_user {
        let password =
            group.password.as_ref().map(|at| secret_variable("REDISCLI_AUTH", at, false));
        container.env.get_or_insert_default().extend(password);
    } else {
        let file = format!("{INTERNAL_FOLDER}/password");
        words.extend(["--user".to_owned(), INTERNAL_USER.into(), "--password-file".into(), file]);
        mount(container, volumes, internal_volume(group), INTERNAL_FOLDER);
    }
}

/// Lets the first pod of a new group begin with a backup. What a pod was made from does not change by that.
pub fn restore_into(pod: &mut Pod, group: &Group) {
    let Some(restore) = &group.restore else { return };
    let Some(spec) = &mut pod.spec else { return };
    let Some(server) = spec.containers.first() else { return };
    let mounts = server.volume_mounts.iter().flatten();
    let data = mounts.into_iter().find(|mount| mount.mount_path == DATA_FOLDER).cloned();
    let named = group.settings.iter().find(|(name, _)| name == "dbfilename");
    let file = named.map_or("dump.rdb", |(_, file)| file.as_str());
    let mut words =
        ["redoubt-operator", "restore", &group.owner.uid, file].map(str::to_owned).to_vec();
    let resources = server.resources.clone();
    let (mut container, volumes) = reaching(group, &restore.store, &mut words);
    words.extend(restore.to.iter().flat_map(|time| ["--to".to_owned(), time.clone()]));
    container.name = "restore".into();
    container.command = Some(words);
    container.resources = container.resources.or(resources);
    container.volume_mounts.get_or_insert_default().extend(data);
    // What is wrong is seen where people look.
    container.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
    spec.init_containers.get_or_insert_default().insert(0, container);
    spec.volumes.get_or_insert_default().extend(volumes);
    if restore.store.service_account.is_some() {
        spec.service_account_name.clone_from(&restore.store.service_account);
    }
    let labels = pod.metadata.labels.take().unwrap_or_default();
    pod.metadata.labels =
        Some(restore.store.pod_labels.clone().into_iter().chain(labels).collect());
}

/// A container that reaches a store, with the volumes that it needs; `words` gets the store's place.
fn reaching(group: &Group, store: &Store, words: &mut Vec<String>) -> (Container, Vec<Volume>) {
    let access = store.access.as_ref().map(|secret| EnvFromSource {
        secret_ref: Some(SecretEnvSource { name: secret.clone(), optional: None }),
        ..EnvFromSource::default()
    });
    let mut container = Container {
        image: Some(image(group)),
        image_pull_policy: group.image_pull_policy.clone(),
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
        mount(&mut container, &mut volumes, volume, FOLDER);
        words.push(format!("{FOLDER}/{}", store.place));
    } else {
        words.push(store.place.clone());
    }
    if let Some(key) = &store.passphrase {
        let path = mount_key(&mut container, &mut volumes, key, "passphrase");
        words.extend(["--key-file".to_owned(), path]);
    }
    if let Some(key) = &store.authority {
        let path = mount_key(&mut container, &mut volumes, key, "authority");
        let variable = EnvVar { name: "SSL_CERT_FILE".into(), value: Some(path), value_from: None };
        container.env = Some(vec![variable]);
    }
    (container, volumes)
}

/// Mounts a key of a secret; gives the path of the file.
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
    let folder = format!("/etc/redoubt/{name}");
    mount(container, volumes, volume, &folder);
    format!("{folder}/{name}")
}

fn mount(container: &mut Container, volumes: &mut Vec<Volume>, volume: Volume, folder: &str) {
    let (name, mount_path) = (volume.name.clone(), folder.to_owned());
    let mount = VolumeMount { name, mount_path, ..VolumeMount::default() };
    container.volume_mounts.get_or_insert_default().push(mount);
    volumes.push(volume);
}
