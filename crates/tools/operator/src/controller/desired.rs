//! Converts a group into the desired state that the planner uses.

use crate::group::{Group, Member, Shape, sizes};
use crate::objects::{self, digest, template};
use crate::plan::{DesiredState, Policies, Templates, WindowState, with_assigned_claims};
use k8s_openapi::jiff::Timestamp;
use kube::api::DynamicObject;

/// Returns the desired state for the current manifest. `former` is the last known good group, and `roster` lists the
/// recorded members, including those that the manifest no longer specifies.
pub fn desired_state(group: &Group, former: Option<&Group>, roster: &[Member]) -> DesiredState {
    let members = with_assigned_claims(group.members(), roster);
    let leaving =
        roster.iter().filter(|member| !members.iter().any(|desired| desired.name == member.name));
    let all: Vec<Member> = members.iter().chain(leaving).cloned().collect();
    let (shards, replicas) = match group.shape {
        Shape::Replicated { servers, .. } => (None, servers.saturating_sub(1)),
        Shape::Sharded { shards, replicas, .. } => (Some(shards), replicas),
    };
    DesiredState {
        members,
        shards,
        replicas,
        follows: group.follows.as_ref().map(|upstream| upstream.addresses.join(", ")),
        is_lossless: group.is_lossless,
        is_stopped: group.is_stopped,
        templates: templates(group, &all),
        former: former.map(|former| templates(former, &all)),
        settings: settings(group),
        claim_bytes: group.claim.as_ref().and_then(sizes::of_claim),
        volumes: super::volumes::spec(group, former, &all),
        restore: objects::restorer(group).as_ref().map(template),
        policies: policies(group, former),
    }
}

fn policies(group: &Group, former: Option<&Group>) -> Policies {
    let operations = &group.operations;
    let window =
        match operations.window.map(|window| window.closed_until(Timestamp::now().as_second())) {
            None => WindowState::Unrestricted,
            Some(None) => WindowState::Open,
            Some(Some(second)) => WindowState::ClosedUntil(
                Timestamp::from_second(second).unwrap_or_default().to_string(),
            ),
        };
    let access = |group: &Group| {
        (group.password.clone(), group.users.clone(), group.tls.clone(), group.bridge.clone())
    };
    Policies {
        has_zones: operations.zones.is_some(),
        window,
        is_urgent: former.is_some_and(|former| access(former) != access(group)),
        needs_replica: former.is_some_and(|former| {
            !group.loads_data_of(former) || former.tls_stage() != group.tls_stage()
        }),
        is_volatile: former.into_iter().chain([group]).any(|one| !one.loads_data_of(one)),
        unreachable_nodes: group.environment.unreachable_nodes,
        is_held: group.is_rollout_held,
        autoscaling: operations.autoscaling,
        shared_settings: operations.shared_settings.clone(),
        shared_refusal: operations.shared_refusal.clone(),
    }
}

fn templates(group: &Group, members: &[Member]) -> Templates {
    let of = |member: &Member| template(&objects::pod(group, member));
    Templates {
        version: objects::version(group),
        of: members.iter().map(|member| (member.name.clone(), of(member))).collect(),
    }
}

/// Returns a hash of what the operator contributes to every template.
pub fn release(group: &Group) -> String {
    let default = Group { environment: group.environment.clone(), ..Group::default() };
    template(&objects::pod(&default, &Member::default()))
}

/// Returns a hash of the group's settings.
pub fn settings(group: &Group) -> String {
    digest(&format!("{:?} {:?}", group.settings, group.replica_settings))
}

/// Returns a hash of the config maps among `objects`, which the pods mount.
pub fn mounted(objects: &[DynamicObject]) -> String {
    let is_map = |object: &&DynamicObject| {
        object.types.as_ref().is_some_and(|types| types.kind == "ConfigMap")
    };
    let maps = objects.iter().filter(is_map).map(|map| map.data.to_string());
    digest(&maps.collect::<String>())
}
