//! Builds a pod: the agent, which runs the server, and the user's additions.

mod containers;
mod volumes;

use super::{digest, metadata};
use crate::group::operations::{ZONE_LABEL, Zones};
use crate::group::{Group, Labels, Member, SHARD_LABEL, TlsStage};
pub(super) use containers::{
    confined, image, log_variable, probe, secret_variable, small_resources,
};
use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, NodeSelectorRequirement, NodeSelectorTerm, Pod,
    PodAffinityTerm, PodAntiAffinity, PodSecurityContext, PodSpec, PreferredSchedulingTerm,
    SeccompProfile, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt;
pub use volumes::{
    config_map, data_claim, has_internal_user, mount_claim, mount_former_password, mount_keys,
    replace_secret_key,
};
pub(super) use volumes::{internal_volume, tls_volume};

/// The annotation with the hash of a pod's template. A pod with a different hash must be replaced.
pub const TEMPLATE: &str = "redoubt.io/template";
/// The annotation with all zones of the group, which makes them part of every template.
const ZONES: &str = "redoubt.io/zones";
/// The annotation with the [`TlsStage`] of a pod that accepts both protocols.
const TLS_STAGE: &str = "redoubt.io/tls-stage";
/// The time that a primary has to perform a switchover and save its data.
const GRACE_SECONDS: i64 = 60;
/// The user ID of the pod. It matches that of the other operators whose volumes may be reused.
const USER: i64 = 1000;

/// Returns the pod of a member.
pub fn pod(group: &Group, member: &Member) -> Pod {
    let mut spec = group.pod_spec(member).clone();
    containers::fill(group, member, &mut spec);
    volumes::fill(group, member, &mut spec);
    place(group, member, &mut spec);
    let mut metadata = metadata(group, &member.name);
    metadata.labels = Some(group.labels(member));
    metadata.annotations = Some(group.pod_annotations.clone());
    if let Some(zones) = &group.operations.zones {
        assign_zone(zones, member, &mut spec);
        metadata.annotations.get_or_insert_default().insert(ZONES.into(), zones.names.join(","));
    }
    if group.bridge.is_some() {
        let stage = format!("{:?}", group.tls_stage());
        metadata.annotations.get_or_insert_default().insert(TLS_STAGE.into(), stage);
    }
    let mut pod = Pod { metadata, spec: Some(spec), status: None };
    let template = hash(&pod);
    pod.metadata.annotations.get_or_insert_default().insert(TEMPLATE.into(), template);
    pod
}

/// Returns the template hash of a pod.
pub fn template(pod: &Pod) -> String {
    pod.annotations().get(TEMPLATE).cloned().unwrap_or_default()
}

/// Returns an identifier of a group's templates. It hashes placeholder members, so it does not depend on the number of pods.
pub fn version(group: &Group) -> String {
    let typical = |is_witness, place| {
        template(&pod(group, &Member { place, is_witness, ..Member::default() }))
    };
    [typical(false, 0), typical(false, 1), typical(true, 0)].join("-")
}

/// Returns the stage that a pod was created for.
pub fn tls_stage(pod: &Pod) -> TlsStage {
    let is_named =
        |stage: &TlsStage| pod.annotations().get(TLS_STAGE) == Some(&format!("{stage:?}"));
    let unnamed = if volumes::has_certificates(pod) { TlsStage::Required } else { TlsStage::Off };
    TlsStage::ALL.into_iter().find(is_named).unwrap_or(unnamed)
}

/// Sets the pod's scheduling, host names and identity.
fn place(group: &Group, member: &Member, spec: &mut PodSpec) {
    spec.hostname = Some(member.name.clone());
    spec.subdomain = Some(group.subdomain(member));
    spec.service_account_name.get_or_insert_with(|| group.base());
    spec.termination_grace_period_seconds.get_or_insert(GRACE_SECONDS);
    spec.affinity.get_or_insert_with(|| anti_affinity(group, member));
    if spec.host_network == Some(true) {
        spec.dns_policy.get_or_insert_with(|| "ClusterFirstWithHostNet".into());
    }
    spec.security_context.get_or_insert_with(|| user(group));
    // The agent labels the pod, also if the service account mounts no token by default.
    spec.automount_service_account_token.get_or_insert(true);
    spec.image_pull_secrets = pull_secrets(group, spec);
}

/// Makes the pod require or prefer the zone of its member.
fn assign_zone(zones: &Zones, member: &Member, spec: &mut PodSpec) {
    let key = ZONE_LABEL.to_owned();
    let zone = zones.of(member).to_owned();
    if zones.is_required {
        spec.node_selector.get_or_insert_default().insert(key, zone);
        return;
    }
    let requirement =
        NodeSelectorRequirement { key, operator: "In".into(), values: Some(vec![zone]) };
    let preference =
        NodeSelectorTerm { match_expressions: Some(vec![requirement]), match_fields: None };
    let affinity = spec.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    let terms =
        affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
    terms.push(PreferredSchedulingTerm { weight: 100, preference });
}

/// Returns the pull secrets of `spec`, and those of the operator if the pods run its image.
pub(super) fn pull_secrets(group: &Group, spec: &PodSpec) -> Option<Vec<LocalObjectReference>> {
    let mut all = spec.image_pull_secrets.clone().unwrap_or_default();
    for name in group.environment.pull_secrets.iter().filter(|_| group.image.is_none()) {
        if all.iter().all(|secret| secret.name != *name) {
            all.push(LocalObjectReference { name: name.clone() });
        }
    }
    Some(all).filter(|all| !all.is_empty())
}

/// Returns the default security context of the pods.
pub(super) fn user(group: &Group) -> PodSecurityContext {
    let id = (!group.environment.assigns_ids).then_some(USER);
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: id,
        run_as_group: id,
        fs_group: id,
        fs_group_change_policy: Some("OnRootMismatch".into()),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".into(),
            localhost_profile: None,
        }),
        ..PodSecurityContext::default()
    }
}

/// Returns an anti-affinity that spreads the pods of a shard across nodes and zones where possible.
fn anti_affinity(group: &Group, member: &Member) -> Affinity {
    let mut others = group.selector();
    if group.is_sharded() {
        others.insert(SHARD_LABEL.into(), member.shard.to_string());
    }
    let term = |weight: i32, topology: &str, others: &Labels| WeightedPodAffinityTerm {
        weight,
        pod_affinity_term: PodAffinityTerm {
            topology_key: topology.into(),
            label_selector: Some(LabelSelector {
                match_labels: Some(others.clone()),
                match_expressions: None,
            }),
            ..PodAffinityTerm::default()
        },
    };
    let node = "kubernetes.io/hostname";
    let mut terms = vec![term(100, node, &others), term(50, ZONE_LABEL, &others)];
    // Switchovers can spread the primaries only over nodes that have pods.
    terms.extend(group.is_sharded().then(|| term(10, node, &group.selector())));
    Affinity {
        pod_anti_affinity: Some(PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(terms),
            ..PodAntiAffinity::default()
        }),
        ..Affinity::default()
    }
}

/// Returns the hash of a pod's template. It omits the owner, which may have been recreated, and the labels, which need
/// no new pod.
pub(super) fn hash(pod: &Pod) -> String {
    let mut pod = pod.clone();
    pod.metadata.owner_references = None;
    pod.metadata.labels = None;
    digest(&serde_json::to_string(&pod).unwrap_or_default())
}
