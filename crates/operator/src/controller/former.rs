//! Pods that another operator has left, which are called as this group's would be, and serve; and pods of anybody to which
//! services lead that are called as this group's would be.
//!
//! Nothing is done to them: the services lead to them, and one of them may have the only copy of the last writes. The user is
//! told what to run once they may go.

use super::hands::MANAGER;
use super::look::spot;
use super::ownership::MANAGED_BY;
use super::servers::Servers;
use super::{Failure, Operator, list, pods};
use crate::group::{Group, Member};
use crate::kinds::{self, Beside};
use crate::objects;
use crate::plan::{Former, Stage};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// What stands in the way of a group, in the words of `kubectl`: `statefulset/rfr-shop`.
#[derive(Debug, Default)]
struct Left {
    /// Made for the same manifest by its former operator.
    made: Vec<String>,
    /// Somebody else's.
    foreign: Vec<String>,
    /// Pods that end.
    ending: Vec<String>,
}

/// Looks for them.
///
/// # Errors
/// The API server does not tell.
pub async fn look(
    operator: &Operator,
    group: &Group,
    servers: &Servers,
    beside: &Beside,
    has_begun: bool,
) -> Result<Option<Former>, Failure> {
    let mut manifests = vec![group.owner.uid.clone()];
    manifests.extend(kinds::of_group(group, beside).filter_map(ResourceExt::uid));
    let members = group.members();
    let is_member = |pod: &Pod| members.iter().any(|member| pod.name_any() == member.name);
    let pods = all(operator, group, is_member).await?;
    if has_begun && pods.is_empty() {
        // What is left besides has not kept the group from serving.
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
        Api::namespaced(operator.hands.client.clone(), &group.owner.namespace);
    let deployments = Vec::from_iter(api.get_opt(&group.sentinel_service).await?);
    let left = left(&manifests, &members, &pods, &sets, &deployments, &budgets);
    let Some(request) = request(group, &left) else {
        let names = objects::service_names(group);
        let services =
            all(operator, group, |service: &Service| names.contains(&service.name_any())).await?;
        let is_routed = |pod: &Pod| taken(group, &services, std::slice::from_ref(pod)).is_some();
        let request = taken(group, &services, &all(operator, group, is_routed).await?);
        return Ok(request.map(|request| Former {
            request,
            is_foreign: true,
            ..Former::default()
        }));
    };
    let is_foreign = !left.foreign.is_empty();
    let takes = |set: &&StatefulSet| {
        let policy = set.spec.as_ref().and_then(|spec| {
            spec.persistent_volume_claim_retention_policy.as_ref()?.when_deleted.as_deref()
        });
        policy == Some("Delete") && is_made(*set, &manifests)
    };
    let takes_claims = sets.iter().filter(takes).map(ResourceExt::name_any).collect();
    let primary = if is_foreign { None } else { primary(servers, &pods, group).await };
    Ok(Some(Former { primary, takes_claims, request, is_foreign }))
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
    let api: Api<K> = Api::namespaced(operator.hands.client.clone(), &group.owner.namespace);
    match list::filtered(&api, keep).await {
        Ok(found) => Ok(found),
        // Its rights are those of another version. Pods tell enough not to harm them.
        Err(kube::Error::Api(status)) if status.is_forbidden() => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}

/// Whether somebody else made it for one of these objects.
fn is_made(object: &impl ResourceExt, manifests: &[String]) -> bool {
    let maker = object.labels().get(MANAGED_BY);
    let is_ours = maker.is_some_and(|maker| maker == MANAGER);
    !is_ours && object.owner_references().iter().any(|owner| manifests.contains(&owner.uid))
}

fn left(
    manifests: &[String],
    members: &[Member],
    pods: &[Pod],
    sets: &[StatefulSet],
    deployments: &[Deployment],
    budgets: &[PodDisruptionBudget],
) -> Left {
    let mut left = Left::default();
    let made = |kind: &str, name: String| format!("{kind}/{name}");
    for one in deployments.iter().filter(|one| is_made(*one, manifests)) {
        left.made.push(made("deployment", one.name_any()));
    }
    for one in budgets.iter().filter(|one| is_made(*one, manifests)) {
        left.made.push(made("poddisruptionbudget", one.name_any()));
    }
    for set in sets {
        let name = set.name_any();
        let has_names = members
            .iter()
            .any(|member| member.name.rsplit_once('-').is_some_and(|(set, _)| set == name));
        if is_made(set, manifests) {
            left.made.push(made("statefulset", name));
        } else if has_names {
            left.foreign.push(made("statefulset", name));
        }
    }
    for pod in pods {
        let owner = pod.owner_references().iter().find(|owner| owner.controller == Some(true));
        let is_kept = |owner: &str| sets.iter().any(|set| set.uid().as_deref() == Some(owner));
        match owner {
            Some(owner) if is_kept(&owner.uid) => {}
            None if pod.metadata.deletion_timestamp.is_none() => {
                left.foreign.push(made("pod", pod.name_any()));
            }
            _ => left.ending.push(pod.name_any()),
        }
    }
    left
}

/// What has to happen before the group can begin; `None` if nothing.
fn request(group: &Group, left: &Left) -> Option<String> {
    let namespace = &group.owner.namespace;
    if !left.foreign.is_empty() {
        let which = left.foreign.join(", ");
        return Some(format!(
            "{which} in {namespace} has names that this group's pods need, and does not belong to it; the group begins when that \
             is gone"
        ));
    }
    if !left.made.is_empty() {
        let data = match group.claim {
            Some(_) => "the volumes stay",
            None => "THE DATA GO WITH THEM, since they are in the pods",
        };
        return Some(format!(
            "the pods of the former operator serve; once clients have stopped writing, replace them ({data}) with: kubectl delete \
             --namespace {namespace} {}",
            left.made.join(" ")
        ));
    }
    (!left.ending.is_empty()).then(|| format!("{} of before ends", left.ending.join(", ")))
}

/// A service that this group's would replace, though it leads to somebody who serves: clients would find an empty group.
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
        let (service, pod, namespace) =
            (service.name_any(), pod.name_any(), &group.owner.namespace);
        Some(format!(
            "service/{service} in {namespace} leads to pod/{pod}, which serves and does not belong to this group; the group has \
             none of its data, and begins when nobody serves there any more"
        ))
    })
}

/// The one with most replicas, of several that say they lead; then the one that has written most.
async fn primary(servers: &Servers, pods: &[Pod], group: &Group) -> Option<String> {
    let spots: Vec<_> = pods.iter().map(|pod| (pod.name_any(), spot(pod, group))).collect();
    let servers = servers.clone();
    let asked = tokio::task::spawn_blocking(move || {
        let reached = spots.into_iter().filter(|(_, spot)| !spot.address.is_empty());
        let leading = reached.filter_map(|(name, spot)| Some((servers.leads(&spot)?, name)));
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
    fn the_user_is_told_the_command_that_takes_the_former_servers_away() {
        let group = read(FAILOVER).unwrap();
        let (members, mine) = (group.members(), owned(&group.owner.uid));
        let manifests = [group.owner.uid.clone()];
        let set = members[0].name.rsplit_once('-').unwrap().0;
        let asked = |pods: &[Pod], sets: &[StatefulSet], deployments: &[Deployment]| {
            request(&group, &left(&manifests, &members, pods, sets, deployments, &[]))
        };
        let pod = [made(&members[0].name, &owned(set))];
        let sentinels = [made("rfs-x", &mine)];
        let told = asked(&pod, &[made(set, &mine)], &sentinels).unwrap();
        let command = format!(
            "kubectl delete --namespace {} deployment/rfs-x statefulset/{set}",
            group.owner.namespace
        );
        assert!(told.ends_with(&command), "{told}");
        // That is gone, its pods are not yet.
        assert_eq!(asked(&pod, &[], &[]), Some(format!("{} of before ends", members[0].name)));
        assert_eq!(asked(&[], &[], &[made("web", &json!([]))]), None);
        // Nobody is asked to delete what is not this group's.
        let told = asked(&pod, &[made(set, &json!([]))], &[]).unwrap();
        assert!(told.contains("does not belong to it") && !told.contains("kubectl"), "{told}");
    }

    #[test]
    fn a_service_that_leads_to_others_is_left_to_them() {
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
        let told = taken(&group, &[theirs()], &[pod(true)]).unwrap();
        assert!(told.contains(&format!("service/{name} ")) && told.contains("pod/rec-0"), "{told}");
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
