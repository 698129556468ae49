//! Detects running pods that block a group: pods of a previous operator that have the names of the group's pods, and
//! any pods behind Services that have the names of the group's Services.
//!
//! The operator never modifies these pods, because Services route to them and one of them may hold the only copy of the
//! latest writes. It reports the command that the user should run once they can be deleted.

use super::observe::pod_address;
use super::ownership::MANAGED_BY;
use super::servers::Servers;
use super::writer::MANAGER;
use super::{Failure, Operator, list, pods};
use crate::consent::{Consent, DATA_LOSS};
use crate::group::{Group, Member};
use crate::kinds::{self, RelatedObjects};
use crate::objects;
use crate::plan::{PreviousServers, Stage};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// The objects that block a group, in `kubectl` notation: `statefulset/rfr-shop`.
#[derive(Debug, Default)]
struct Blockers {
    /// Objects that the previous operator created for the same manifest.
    made: Vec<String>,
    /// Objects that belong to a different owner.
    foreign: Vec<String>,
    /// Terminating pods.
    ending: Vec<String>,
    /// Pods that do not mount the PVC from which their successors would start.
    volatile: Vec<String>,
}

/// Looks for objects that block the group.
///
/// # Errors
/// Returns an error if the request to the API server fails.
pub async fn detect(
    operator: &Operator,
    group: &Group,
    servers: &Servers,
    related: &RelatedObjects,
    has_begun: bool,
    consent: &Consent,
) -> Result<Option<PreviousServers>, Failure> {
    let mut manifests = vec![group.owner.uid.clone()];
    manifests.extend(kinds::of_group(group, related).filter_map(ResourceExt::uid));
    let members = group.members();
    let is_member = |pod: &Pod| members.iter().any(|member| pod.name_any() == member.name);
    let pods = all(operator, group, is_member).await?;
    if has_begun && pods.is_empty() {
        // Any other leftover objects have not prevented the group from starting.
        return Ok(None);
    }
    // The names of these objects contain that of the manifest.
    let is_related =
        |set: &StatefulSet| is_made(set, &manifests) || set.name_any().contains(&group.owner.name);
    let sets = all(operator, group, is_related).await?;
    let budgets =
        all(operator, group, |budget: &PodDisruptionBudget| is_made(budget, &manifests)).await?;
    // Only spotahome's operator creates a Deployment, for the sentinels.
    let api: Api<Deployment> =
        Api::namespaced(operator.writer.client.clone(), &group.owner.namespace);
    let deployments = Vec::from_iter(api.get_opt(&group.sentinel_service).await?);
    let blockers = blockers(&manifests, &members, &pods, &sets, &deployments, &budgets);
    let Some(request) = request(group, &blockers, consent) else {
        let names = objects::service_names(group);
        let services =
            all(operator, group, |service: &Service| names.contains(&service.name_any())).await?;
        let is_routed = |pod: &Pod| taken(group, &services, std::slice::from_ref(pod)).is_some();
        let request = taken(group, &services, &all(operator, group, is_routed).await?);
        return Ok(request.map(|request| PreviousServers {
            request,
            is_foreign: true,
            ..PreviousServers::default()
        }));
    };
    let is_foreign = !blockers.foreign.is_empty();
    let takes = |set: &&StatefulSet| {
        let policy = set.spec.as_ref().and_then(|spec| {
            spec.persistent_volume_claim_retention_policy.as_ref()?.when_deleted.as_deref()
        });
        policy == Some("Delete") && is_made(*set, &manifests)
    };
    let takes_claims = sets.iter().filter(takes).map(ResourceExt::name_any).collect();
    let primary = if is_foreign { None } else { primary(servers, &pods, group).await };
    Ok(Some(PreviousServers { primary, takes_claims, request, is_foreign }))
}

async fn all<K>(
    operator: &Operator,
    group: &Group,
    keep: impl Fn(&K) -> bool,
) -> Result<Vec<K>, Failure>
where
    K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
    K::DynamicType: Default,
{
    let api: Api<K> = Api::namespaced(operator.writer.client.clone(), &group.owner.namespace);
    match list::filtered(&api, keep).await {
        Ok(found) => Ok(found),
        // The operator has the RBAC rules of another version. The pods alone provide enough information to be safe.
        Err(kube::Error::Api(status)) if status.is_forbidden() => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether another operator created `object` for one of `manifests`.
fn is_made(object: &impl ResourceExt, manifests: &[String]) -> bool {
    let maker = object.labels().get(MANAGED_BY);
    let is_own = maker.is_some_and(|maker| maker == MANAGER);
    !is_own && object.owner_references().iter().any(|owner| manifests.contains(&owner.uid))
}

fn blockers(
    manifests: &[String],
    members: &[Member],
    pods: &[Pod],
    sets: &[StatefulSet],
    deployments: &[Deployment],
    budgets: &[PodDisruptionBudget],
) -> Blockers {
    let mut blockers = Blockers::default();
    let made = |kind: &str, name: String| format!("{kind}/{name}");
    for one in deployments.iter().filter(|one| is_made(*one, manifests)) {
        blockers.made.push(made("deployment", one.name_any()));
    }
    for one in budgets.iter().filter(|one| is_made(*one, manifests)) {
        blockers.made.push(made("poddisruptionbudget", one.name_any()));
    }
    for set in sets {
        let name = set.name_any();
        let has_names = members
            .iter()
            .any(|member| member.name.rsplit_once('-').is_some_and(|(set, _)| set == name));
        if is_made(set, manifests) {
            blockers.made.push(made("statefulset", name));
        } else if has_names {
            blockers.foreign.push(made("statefulset", name));
        }
    }
    for pod in pods {
        let member = members.iter().find(|member| member.name == pod.name_any());
        if member.is_some_and(|member| !member.is_witness && !mounts_claim(pod, member)) {
            blockers.volatile.push(pod.name_any());
        }
        let owner = pod.owner_references().iter().find(|owner| owner.controller == Some(true));
        let is_kept = |owner: &str| sets.iter().any(|set| set.uid().as_deref() == Some(owner));
        match owner {
            Some(owner) if is_kept(&owner.uid) => {}
            None if pod.metadata.deletion_timestamp.is_none() => {
                blockers.foreign.push(made("pod", pod.name_any()));
            }
            _ => blockers.ending.push(pod.name_any()),
        }
    }
    blockers
}

fn mounts_claim(pod: &Pod, member: &Member) -> bool {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let mut claims = volumes.filter_map(|volume| volume.persistent_volume_claim.as_ref());
    claims.any(|source| Some(&source.claim_name) == member.claim.as_ref())
}

/// Returns the action required before the group can start, or `None` if there is none.
fn request(group: &Group, blockers: &Blockers, consent: &Consent) -> Option<String> {
    let namespace = &group.owner.namespace;
    if !blockers.foreign.is_empty() {
        let which = blockers.foreign.join(", ");
        return Some(format!(
            "{which} in {namespace} uses pod names that this group needs, but does not belong to it; the group will start \
             once the conflict is removed"
        ));
    }
    if !blockers.made.is_empty() {
        let is_saved = blockers.volatile.is_empty() && group.loads_data_of(group);
        let consequence = "the pods of the previous operator do not save their data on volumes that this group would \
                           load, so replacing them erases it; copy it to a new group with `redoubt migrate`";
        if !is_saved && let Err(refusal) = consent.require(DATA_LOSS, consequence) {
            return Some(refusal.message);
        }
        let data = if is_saved { "the volumes are retained" } else { "ALL DATA WILL BE LOST" };
        return Some(format!(
            "the pods of the previous operator are still running; stop client writes, then replace the pods ({data}) with: \
             kubectl delete --namespace {namespace} {}",
            blockers.made.join(" ")
        ));
    }
    (!blockers.ending.is_empty())
        .then(|| format!("waiting for {} to terminate", blockers.ending.join(", ")))
}

/// Reports a Service that the group would replace although it routes to a ready pod. Its clients would find an empty
/// group.
fn taken(group: &Group, services: &[Service], pods: &[Pod]) -> Option<String> {
    let names = objects::service_names(group);
    let mut theirs = services.iter().filter(|service| {
        names.contains(&service.name_any())
            && service.labels().get(MANAGED_BY).is_none_or(|maker| maker != MANAGER)
    });
    theirs.find_map(|service| {
        let selector = service.spec.as_ref()?.selector.as_ref()?;
        let is_meant = |pod: &&Pod| {
            let labels = pod.labels();
            !selector.is_empty() && selector.iter().all(|(name, value)| labels.get(name) == Some(value))
        };
        let mut meant = pods.iter().filter(is_meant);
        let pod = meant.find(|pod| pods::stage(pod) == Stage::Ready)?;
        let service = service.name_any();
        let pod = pod.name_any();
        let namespace = &group.owner.namespace;
        Some(format!(
            "service/{service} in {namespace} routes to pod/{pod}, which is ready and does not belong to this group; the \
             group has none of its data, and will start once the Service has no ready pods"
        ))
    })
}

/// Returns the primary. If several servers report that role, prefers the most replicas, then the highest offset.
async fn primary(servers: &Servers, pods: &[Pod], group: &Group) -> Option<String> {
    let addresses: Vec<_> =
        pods.iter().map(|pod| (pod.name_any(), pod_address(pod, group))).collect();
    let servers = servers.clone();
    let asked = tokio::task::spawn_blocking(move || {
        let reached =
            addresses.into_iter().filter(|(_, pod_address)| !pod_address.address.is_empty());
        let leading = reached.filter_map(|(name, pod_address)| {
            Some((servers.primary_progress(&pod_address)?, name))
        });
        leading.max().map(|(_, name)| name)
    });
    asked.await.ok()?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{FAILOVER, read};
    use serde_json::{Value, json};

    fn made<K: DeserializeOwned>(name: &str, owner: &Value) -> K {
        let metadata = json!({ "name": name, "uid": name, "ownerReferences": owner });
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    }

    fn owned(uid: &str) -> Value {
        json!([{ "apiVersion": "v1", "kind": "K", "name": "n", "uid": uid, "controller": true }])
    }

    #[test]
    fn reports_the_command_that_deletes_the_previous_servers() {
        let group = read(FAILOVER).unwrap();
        let members = group.members();
        let mine = owned(&group.owner.uid);
        let manifests = [group.owner.uid.clone()];
        let set = members[0].name.rsplit_once('-').unwrap().0;
        let asked = |pods: &[Pod], sets: &[StatefulSet], deployments: &[Deployment]| {
            let blockers = blockers(&manifests, &members, pods, sets, deployments, &[]);
            request(&group, &blockers, &Consent::default())
        };
        let mut pod: [Pod; 1] = [made(&members[0].name, &owned(set))];
        let sentinels = [made("rfs-x", &mine)];
        // The manifest has storage, but the pod does not.
        let message = asked(&pod, &[made(set, &mine)], &sentinels).unwrap();
        assert!(message.contains("`data-loss`") && !message.contains("kubectl"), "{message}");
        let claim = json!({ "claimName": members[0].claim });
        let volumes = json!([{ "name": "data", "persistentVolumeClaim": claim }]);
        pod[0].spec = serde_json::from_value(json!({ "volumes": volumes })).unwrap();
        let message = asked(&pod, &[made(set, &mine)], &sentinels).unwrap();
        let command = format!(
            "kubectl delete --namespace {} deployment/rfs-x statefulset/{set}",
            group.owner.namespace
        );
        assert!(message.ends_with(&command), "{message}");
        // The stateful set is deleted, but its pods still exist.
        assert_eq!(
            asked(&pod, &[], &[]),
            Some(format!("waiting for {} to terminate", members[0].name))
        );
        assert_eq!(asked(&[], &[], &[made("web", &json!([]))]), None);
        // The user is never advised to delete an object of a different owner.
        let message = asked(&pod, &[made(set, &json!([]))], &[]).unwrap();
        assert!(
            message.contains("does not belong to it") && !message.contains("kubectl"),
            "{message}"
        );
    }

    #[test]
    fn service_that_routes_to_other_pods_is_not_replaced() {
        let group = read(FAILOVER).unwrap();
        let name = objects::service_names(&group).remove(0);
        let service = |selector: Value, labels: Value| -> Service {
            let metadata = json!({ "name": name, "labels": labels });
            let service = json!({ "metadata": metadata, "spec": { "selector": selector } });
            serde_json::from_value(service).unwrap()
        };
        let pod = |is_ready: bool| -> Pod {
            let ready =
                json!([{ "type": "Ready", "status": if is_ready { "True" } else { "False" } }]);
            let status = json!({ "phase": "Running", "conditions": ready });
            let metadata =
                json!({ "name": "rec-0", "labels": { "redis.io/bdb-1": "1", "app": "rec" } });
            serde_json::from_value(json!({ "metadata": metadata, "status": status })).unwrap()
        };
        let theirs = || service(json!({ "redis.io/bdb-1": "1" }), json!({}));
        let message = taken(&group, &[theirs()], &[pod(true)]).unwrap();
        assert!(
            message.contains(&format!("service/{name} ")) && message.contains("pod/rec-0"),
            "{message}"
        );
        let ours = service(json!({ "app": "rec" }), json!({ MANAGED_BY: MANAGER }));
        for (service, pod) in [
            (theirs(), pod(false)),
            (service(json!({ "redis.io/bdb-1": "2" }), json!({})), pod(true)),
            (service(json!({}), json!({})), pod(true)),
            (ours, pod(true)),
        ] {
            assert_eq!(taken(&group, &[service], &[pod]), None);
        }
    }
}
