//! `RedoubtCluster`, the native kind. Its defaults are the safe ones.

use super::api::{self, Reclaim, Spec};
use super::fields::Fields;
use super::settings::{self, Settings};
use super::{
    ManifestError, RelatedObjects, backups, claims, exporter, operations, shared_settings,
};
use crate::facts::Upstream;
use crate::group::{
    Group, Naming, Owner, Policy, SERVER_CONTAINER, SecretKey, Shape, Tls, Users, sizes,
};
use client::Login;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PodSpec};
use kube::api::ObjectMeta;
use serde_json::Value;

/// Parses the manifest. `shared`, if given, replaces the settings in the config maps of `settingsFrom`.
pub(super) fn read(
    fields: &mut Fields,
    owner: Owner,
    related: &RelatedObjects,
    shared: Option<&Settings>,
) -> Result<Group, ManifestError> {
    let mut spec: Spec = fields.take_all()?;
    let sources = spec.settings_from.take().unwrap_or_default();
    let shared =
        shared.cloned().map_or_else(|| shared_settings::read(fields, &sources, related), Ok)?;
    let mut settings = read_settings(fields, "settings", spec.settings.as_ref())?;
    let has_tier = [&settings, &shared].iter().any(|one| settings::has(one, "storage-provider"));
    check_modes(fields, &spec, has_tier)?;
    let region = super::cross_region::read(fields, &mut spec, &mut settings)?;
    let mut operations = operations::take(fields, &mut spec, &mut settings)?;
    let settings = shared_settings::overridden(shared.clone(), settings);
    operations.shared_settings = shared;
    let sentinel_settings =
        read_settings(fields, "sentinelSettings", spec.sentinel_settings.as_ref())?;
    let (metadata, pod) = pod(&mut spec);
    let service = spec.service.take().unwrap_or_default();
    let allows_plaintext = spec.tls.as_ref().is_some_and(|tls| tls.allow_plaintext == Some(true));
    let mut group = Group {
        sentinel_service: format!("{}-sentinel", owner.name),
        naming: Naming::Own,
        shape: shape(fields, &spec, &settings)?,
        settings,
        sentinel_settings: settings::for_sentinels(fields, "sentinelSettings", sentinel_settings)?,
        image: given(spec.image),
        image_pull_policy: given(spec.image_pull_policy),
        resources: spec.resources.unwrap_or_default(),
        policy: policy(spec.network_policy.unwrap_or_default(), &pod),
        pod,
        pod_labels: metadata.labels.unwrap_or_default(),
        pod_annotations: metadata.annotations.unwrap_or_default(),
        deletes_claims: spec
            .storage
            .as_ref()
            .is_some_and(|storage| storage.reclaim == Some(Reclaim::Delete)),
        claim: spec.storage.map(|storage| claim(fields, storage)).transpose()?,
        exporter: spec.exporter.and_then(|exporter| exporter::container(exporter, "metrics")),
        password: password(spec.password.unwrap_or_default(), &owner),
        users: spec.users.map(|api::Users { secret, key }| {
            Users::Secret(secret_key(api::SecretKey { secret, key }, "users.acl"))
        }),
        tls: tls(spec.tls.unwrap_or_default(), &owner),
        follows: spec.replica_of.map(|other| upstream(fields, other)).transpose()?,
        region,
        restore: spec
            .restore
            .map(|restore| backups::restore(fields, restore, &owner))
            .transpose()?,
        backups: spec.backup.map(|backup| backups::backups(fields, backup, &owner)).transpose()?,
        service_type: service.kind,
        service_annotations: service.annotations.unwrap_or_default(),
        is_stopped: spec.stopped.unwrap_or(false),
        is_lossless: spec.lossless.unwrap_or(false),
        operations,
        owner,
        ..Group::default()
    };
    allows_plaintext.then(|| allow_plaintext(fields, &mut group)).transpose()?;
    shared_settings::reserve_memory(fields, &mut group)?;
    add_defaults(&mut group);
    spec.flash.map(|flash| add_flash(fields, flash, &mut group)).transpose()?;
    operations::check_autoscaling(fields, &group)?;
    super::lossless::check(fields, &group)?;
    Ok(group)
}

/// Refuses modes that the servers could not combine. `has_tier` is set if a setting enables tiered storage.
fn check_modes(
    fields: &Fields,
    spec: &super::api::Spec,
    has_tier: bool,
) -> Result<(), ManifestError> {
    let field = |mode| match mode {
        conf::Mode::Lossless => (spec.lossless == Some(true)).then_some("lossless"),
        conf::Mode::ActiveActive => spec.active_active.as_ref().map(|_| "activeActive"),
        conf::Mode::Passive => spec.replica_of.as_ref().map(|_| "replicaOf"),
        conf::Mode::Tiered if has_tier => Some("settings.storage-provider"),
        conf::Mode::Tiered => spec.flash.as_ref().map(|_| "flash"),
    };
    conf::Mode::check(|mode| field(mode).is_some()).map_err(|conflict| {
        let [first, second] =
            [conflict.first, conflict.second].map(|mode| field(mode).unwrap_or_default());
        fields.refused(first, format!("cannot be combined with {second}: {}", conflict.reason))
    })
}

/// Treats an empty string, which templates often produce, as an unset field.
pub(super) fn given(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}

/// Returns a reference to a key of an existing secret.
pub(super) fn secret_key(source: api::SecretKey, default_key: &str) -> SecretKey {
    let key = given(source.key).unwrap_or_else(|| default_key.into());
    SecretKey { secret: source.secret, key, is_made: false }
}

fn read_settings(
    fields: &mut Fields,
    path: &str,
    value: Option<&Value>,
) -> Result<Settings, ManifestError> {
    value.map_or(Ok(Settings::new()), |value| settings::of_value(fields, path, value))
}

fn shape(fields: &Fields, spec: &Spec, settings: &Settings) -> Result<Shape, ManifestError> {
    let forwards = settings.iter().any(|(name, value)| name == "cluster-forward" && value == "yes");
    match (spec.servers.unwrap_or(3), spec.shards.unwrap_or(1), spec.replica_of.is_some()) {
        (0, ..) => Err(fields.refused("servers", "must be at least 1")),
        (_, 0 | 2, _) => Err(fields
            .refused("shards", "must be 1 or at least 3, because two shards have no majority")),
        // A group that replicates from another group holds no elections.
        (servers, 1, true) => Ok(Shape::Replicated { servers, witnesses: 0 }),
        (servers, 1, false) => Ok(Shape::replicated(servers, 0)),
        (servers, shards, _) => Ok(Shape::Sharded { shards, replicas: servers - 1, forwards }),
    }
}

/// Returns the metadata and the spec of `podTemplate`. The top-level fields override the spec.
fn pod(spec: &mut Spec) -> (ObjectMeta, PodSpec) {
    let template = spec.pod_template.take().unwrap_or_default();
    let pod = template.spec.unwrap_or_default();
    let pod = PodSpec {
        affinity: spec.affinity.take().or(pod.affinity),
        tolerations: spec.tolerations.take().or(pod.tolerations),
        node_selector: spec.node_selector.take().or(pod.node_selector),
        topology_spread_constraints: spec
            .topology_spread_constraints
            .take()
            .or(pod.topology_spread_constraints),
        priority_class_name: given(spec.priority_class_name.take()).or(pod.priority_class_name),
        service_account_name: given(spec.service_account_name.take()).or(pod.service_account_name),
        image_pull_secrets: spec.image_pull_secrets.take().or(pod.image_pull_secrets),
        ..pod
    };
    (template.metadata.unwrap_or_default(), pod)
}

/// Adds default settings. A volume enables the append-only file, and 25% of the memory limit is reserved for buffers.
fn add_defaults(group: &mut Group) {
    let maxmemory = group.memory_limit(0).map(|bytes| ("maxmemory", (bytes / 4 * 3).to_string()));
    let appendonly = group.claim.as_ref().map(|_| ("appendonly", "yes".to_owned()));
    for (name, value) in maxmemory.into_iter().chain(appendonly) {
        if !settings::has(&group.settings, name) {
            group.settings.insert(0, (name.to_owned(), value));
        }
    }
}

fn claim(fields: &Fields, storage: api::Storage) -> Result<PersistentVolumeClaim, ManifestError> {
    if sizes::of_quantity(&storage.size).is_none() {
        let reason = format!("`{}` is not a size such as 10Gi", storage.size);
        return Err(fields.refused("storage.size", reason));
    }
    Ok(claims::of_size(storage.size, given(storage.storage_class_name)))
}

fn add_flash(fields: &Fields, flash: api::Flash, group: &mut Group) -> Result<(), ManifestError> {
    let bytes =
        sizes::of_quantity(&flash.size).filter(|bytes| *bytes >= 16 << 20).ok_or_else(|| {
            fields.refused("flash.size", format!("`{}` is not a size of at least 16Mi", flash.size))
        })?;
    if !settings::has(&group.settings, "maxmemory") {
        return Err(
            fields.refused("flash", "requires resources.limits.memory or the setting maxmemory")
        );
    }
    if settings::has(&group.settings, "storage-provider") {
        return Err(fields.refused("flash", "cannot be combined with the setting storage-provider"));
    }
    claims::add_flash(group, bytes, given(flash.storage_class_name));
    Ok(())
}

fn password(password: api::Password, owner: &Owner) -> Option<SecretKey> {
    let named = given(password.secret);
    (password.enabled != Some(false)).then(|| SecretKey {
        is_made: named.is_none(),
        secret: named.unwrap_or_else(|| format!("{}-password", owner.name)),
        key: given(password.key).unwrap_or_else(|| "password".into()),
    })
}

fn upstream(fields: &Fields, other: api::ReplicaOf) -> Result<Upstream, ManifestError> {
    let is_address =
        |word: &String| !word.contains('/') && Login::default().take_address(word).is_ok();
    if other.addresses.is_empty() || !other.addresses.iter().all(is_address) {
        let reason = "must list servers or sentinels of the other group, as HOST:PORT";
        return Err(fields.refused("replicaOf.addresses", reason));
    }
    let password = other.password.map(|password| secret_key(password, "password"));
    Ok(Upstream {
        addresses: other.addresses,
        name: given(other.master_name),
        password: password.map(|password| (password.secret, password.key)),
        is_direct: false,
    })
}

fn policy(policy: api::NetworkPolicy, pod: &PodSpec) -> Option<Policy> {
    // The connections that the user's containers need are unknown.
    let mut containers = pod.containers.iter().chain(pod.init_containers.iter().flatten());
    let has_egress =
        policy.egress.unwrap_or_else(|| containers.all(|one| one.name == SERVER_CONTAINER));
    let clients = policy.from.unwrap_or_default();
    (policy.enabled == Some(true)).then_some(Policy { clients, has_egress })
}

fn tls(tls: api::Tls, owner: &Owner) -> Option<Tls> {
    let named = given(tls.secret);
    tls.enabled.unwrap_or(named.is_some()).then(|| Tls {
        is_made: named.is_none(),
        secret: named.unwrap_or_else(|| format!("{}-tls", owner.name)),
        keys: ["tls.crt", "tls.key", "ca.crt"].map(str::to_owned),
    })
}

fn allow_plaintext(fields: &Fields, group: &mut Group) -> Result<(), ManifestError> {
    if group.requires_client_certificates() {
        let reason = "conflicts with the setting tls-auth-clients, because a plaintext client has no certificate";
        return Err(fields.refused("tls.allowPlaintext", reason));
    }
    group.bridge.clone_from(&group.tls);
    Ok(())
}
