//! Observes the state of a group by querying Kubernetes, the agents and the servers.

use super::servers::{PodAddress, Servers};
use super::{Failure, Operator, agents, annotations, desired, orphans, pods};
use crate::facts::{BackupReport, IN_SERVICE_LABEL};
use crate::group::operations::ZONE_LABEL;
use crate::group::{Group, Labels, ROLE_LABEL, SHARD_LABEL};
use crate::objects;
use crate::plan::{PlannerState, Pod as ObservedPod, RestorePhase, RestorePod, Stage, View};
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{Namespace, Node, Pod};
use kube::api::{DynamicObject, ListParams, ObjectMeta};
use kube::{Api, ResourceExt};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pod annotation with the hash of the settings that the pod was created with.
pub const SETTINGS: &str = "redoubt.io/settings";
/// The pod annotation with the hash of the mounted config maps. The kubelet refreshes mounts once a minute, or
/// immediately when the pod changes, so updating this annotation triggers a refresh.
pub const MOUNTED: &str = "redoubt.io/mounted";
/// The pod annotation with [`desired::release`] at the time when the pod was created.
pub const RELEASE: &str = "redoubt.io/release";
/// The pod annotation that marks a witness.
pub const WITNESS: &str = "redoubt.io/witness";

/// The pods of a group and their addresses.
#[derive(Debug, Default)]
pub struct Pods {
    /// The observed state of each pod, for the planner.
    pub observed: BTreeMap<String, ObservedPod>,
    /// The address of each pod, for sending commands.
    pub addresses: BTreeMap<String, PodAddress>,
    /// The annotations of each pod.
    pub annotations: BTreeMap<String, BTreeMap<String, String>>,
    /// The config maps that the pods mount.
    pub config_maps: BTreeSet<String>,
    /// The pods without an owner.
    pub orphans: Vec<ObjectMeta>,
    /// The pods without [`IN_SERVICE_LABEL`].
    pub unlabelled: Vec<String>,
    /// Some pods were created by a release without the internal user.
    pub is_any_legacy: bool,
}

/// The state of a pod's node. The default is that of a pod without a node.
#[derive(Clone, Default)]
struct NodeState {
    unresponsive_for: Option<Duration>,
    is_draining: bool,
    is_dead: bool,
    zone: Option<String>,
}

/// Lists the pods of a group and fetches the status of each.
///
/// # Errors
/// Returns an error if the request to the API server fails.
pub async fn pods(
    operator: &Operator,
    group: &Group,
    servers: &Servers,
    object: &DynamicObject,
) -> Result<Pods, Failure> {
    let release = desired::release(group);
    let fenced = annotations::fenced(object);
    let restarted_at = annotations::restarted_at(object);
    let found = list_pods(operator, group).await?;
    let names: BTreeSet<String> = found.iter().filter_map(node_name).cloned().collect();
    let nodes = names.iter().map(|name| async move { (name, node(operator, name).await) });
    let asked = found.into_iter().map(|pod| async {
        let pod_address = pod_address(&pod, group);
        let report = agents::report(&pod_address.address);
        let view =
            async { if group.is_sharded() { view(servers, &pod_address).await } else { None } };
        let (report, view) = tokio::join!(report, view);
        (pod, pod_address.clone(), report, view)
    });
    let mut pods = Pods::default();
    let (asked, nodes) = tokio::join!(join_all(asked), join_all(nodes));
    let nodes = BTreeMap::from_iter(nodes);
    for (pod, pod_address, report, view) in asked {
        let node = node_name(&pod).and_then(|name| nodes.get(name)).cloned().unwrap_or_default();
        let name = pod.name_any();
        let is_fenced = fenced.contains(&name);
        let made = pod.creation_timestamp().map(|time| time.0);
        let is_old = restarted_at.is_some_and(|time| made.is_some_and(|made| made < time));
        let is_missing_primary_label =
            pod.labels().get(ROLE_LABEL) != group.primary_labels().get(ROLE_LABEL);
        let in_service = pod.labels().get(IN_SERVICE_LABEL);
        pods.unlabelled.extend(in_service.is_none().then(|| name.clone()));
        pods.orphans.extend(orphans::is_orphan(&pod.metadata).then(|| pod.metadata.clone()));
        pods.is_any_legacy |= !objects::has_internal_user(&pod);
        pods.config_maps.extend(objects::config_map(&pod));
        let observed = ObservedPod {
            is_of_this_release: pod.annotations().get(RELEASE) == Some(&release),
            is_old,
            is_missing_primary_label,
            is_out_of_service: in_service.is_some_and(|value| value != "true"),
            report,
            view,
            ..self::pod(operator, &pod, node, is_fenced).await
        };
        pods.observed.insert(name.clone(), observed);
        pods.annotations.insert(name.clone(), pod.annotations().clone());
        pods.addresses.insert(name, pod_address);
    }
    Ok(pods)
}

/// Lists the pods of a group.
///
/// # Errors
/// Returns an error if the request to the API server fails.
pub async fn list_pods(operator: &Operator, group: &Group) -> Result<Vec<Pod>, Failure> {
    let api: Api<Pod> = Api::namespaced(operator.writer.client.clone(), &group.owner.namespace);
    let found = api.list(&selected(&group.selector())).await?;
    Ok(found.items.into_iter().filter(|pod| is_of(pod, group)).collect())
}

pub(super) fn selected(labels: &Labels) -> ListParams {
    let labels: Vec<String> =
        labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    ListParams::default().labels(&labels.join(","))
}

/// Fetches the report of the group's backup pod, if the manifest enables backups.
///
/// # Errors
/// Returns an error if the request to the API server fails.
pub async fn backups(operator: &Operator, group: &Group) -> Result<Option<BackupReport>, Failure> {
    if group.backups.is_none() {
        return Ok(None);
    }
    let api: Api<Pod> = Api::namespaced(operator.writer.client.clone(), &group.owner.namespace);
    let found = api.list(&selected(&objects::backup_labels(group))).await?;
    for pod in &found.items {
        if let Some(report) = agents::report(&pod_address(pod, group).address).await {
            return Ok(Some(report));
        }
    }
    Ok(Some(BackupReport::default()))
}

/// Returns the pod that restores a backup into a new cluster, if it exists.
///
/// # Errors
/// Returns an error if the request to the API server fails.
pub async fn restorer(
    operator: &Operator,
    group: &Group,
    memory: &PlannerState,
) -> Result<Option<RestorePod>, Failure> {
    if memory.restoring == RestorePhase::NotYet {
        return Ok(None);
    }
    let api: Api<Pod> = Api::namespaced(operator.writer.client.clone(), &group.owner.namespace);
    let found = api.get_opt(&objects::restorer_name(group)).await?;
    Ok(found.filter(|pod| is_of(pod, group)).as_ref().map(pods::restorer))
}

/// Returns whether the operator has created the pod for the group.
fn is_of(pod: &Pod, group: &Group) -> bool {
    orphans::belongs_to(&pod.metadata, &group.owner) && !objects::template(pod).is_empty()
}

/// Returns the IP address and DNS name of a pod.
pub fn pod_address(pod: &Pod, group: &Group) -> PodAddress {
    let address = pod.status.as_ref().and_then(|status| status.pod_ip.clone()).unwrap_or_default();
    let domain = pod.spec.as_ref().and_then(|spec| spec.subdomain.clone()).unwrap_or_default();
    let host = format!("{}.{}", pod.name_any(), group.service_host(&domain));
    PodAddress { address, host }
}

async fn view(servers: &Servers, pod_address: &PodAddress) -> Option<View> {
    if pod_address.address.is_empty() {
        return None;
    }
    let servers = servers.clone();
    let pod_address = pod_address.clone();
    tokio::task::spawn_blocking(move || servers.view(&pod_address)).await.ok()?
}

/// Returns the state of a pod according to Kubernetes.
async fn pod(operator: &Operator, pod: &Pod, node: NodeState, is_fenced: bool) -> ObservedPod {
    let uid = pod.uid().unwrap_or_default();
    let stage = pods::stage(pod);
    let kind = match &stage {
        // A fenced pod is intentionally not ready.
        _ if is_fenced => "fenced",
        Stage::Starting => "starts",
        Stage::Stuck(_) => "stuck",
        Stage::Ready => "ready",
        Stage::Terminating | Stage::Terminated => "ends",
    };
    let since = operator.timers.since(&uid, kind).await;
    let annotation = |name: &str| pod.annotations().get(name).cloned().unwrap_or_default();
    // If the operator may not read nodes, the zone that the pod requires is known anyway.
    let required = || pod.spec.as_ref()?.node_selector.as_ref()?.get(ZONE_LABEL).cloned();
    ObservedPod {
        template: objects::template(pod),
        settings: annotation(SETTINGS),
        is_witness: pod.annotations().contains_key(WITNESS),
        uid,
        stage,
        since,
        node_silent: node.unresponsive_for,
        is_node_dead: node.is_dead,
        is_leaving_node: node.is_draining,
        has_started: pods::has_started(pod),
        node: node_name(pod).cloned(),
        shard: pod.labels().get(SHARD_LABEL).and_then(|shard| shard.parse().ok()).unwrap_or(0),
        claim: objects::data_claim(pod).cloned(),
        restore_settings: objects::pod_restore_settings(pod),
        oom_killed: pods::oom_killed(pod),
        zone: node.zone.or_else(required),
        unschedulable: pods::unschedulable(pod),
        ..ObservedPod::default()
    }
}

fn node_name(pod: &Pod) -> Option<&String> {
    pod.spec.as_ref()?.node_name.as_ref()
}

/// Returns the state of a node. If the operator may not read nodes, it assumes that they are healthy.
async fn node(operator: &Operator, name: &str) -> NodeState {
    let api: Api<Node> = Api::all(operator.writer.client.clone());
    let (is_node_ready, state) = match api.get_opt(name).await {
        Ok(Some(node)) => {
            let state = NodeState {
                unresponsive_for: None,
                is_draining: pods::is_draining(&node),
                is_dead: pods::is_out_of_service(&node),
                zone: node.labels().get(ZONE_LABEL).cloned(),
            };
            (pods::is_node_ready(&node), state)
        }
        Ok(None) => (false, NodeState { is_draining: true, ..NodeState::default() }),
        Err(_) => (true, NodeState::default()),
    };
    let since = operator
        .timers
        .since(&format!("node {name}"), if is_node_ready { "heard" } else { "silent" })
        .await;
    NodeState { unresponsive_for: (!is_node_ready).then_some(since), ..state }
}

/// Returns whether the platform assigns the user IDs of a namespace.
///
/// # Errors
/// Returns the error of the API server.
pub async fn assigns_ids(operator: &Operator, namespace: &str) -> Result<bool, Failure> {
    let api: Api<Namespace> = Api::all(operator.writer.client.clone());
    match api.get_metadata(namespace).await {
        Ok(found) => Ok(found.annotations().contains_key("openshift.io/sa.scc.uid-range")),
        // The operator's role is from an earlier chart, or limited to one namespace.
        Err(kube::Error::Api(status)) if status.is_forbidden() => Ok(false),
        Err(error) => Err(error.into()),
    }
}
