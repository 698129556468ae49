//! Looks at everything that belongs to a group: in Kubernetes, at its agents and at its servers.

use super::servers::{Servers, Spot};
use super::{Failure, Operator, agents, claims, intent, list, pods, wishes};
use crate::facts::BackupReport;
use crate::group::{Group, Labels, Member, ROLE_LABEL};
use crate::objects;
use crate::plan::{Claim, Memory, Pod as Seen, Restorer, Restoring, Stage, View};
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{Namespace, Node, PersistentVolumeClaim, Pod};
use kube::api::{DynamicObject, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use std::collections::BTreeMap;
use std::time::Duration;

/// On a pod: the settings that it was made with.
pub const SETTINGS: &str = "redoubt.io/settings";
/// On a pod: what its config maps say. A kubelet brings them up to date once a minute, and at once when something of the pod
/// changes, such as this.
pub const MOUNTED: &str = "redoubt.io/mounted";
/// On a pod without data.
pub const WITNESS: &str = "redoubt.io/witness";
/// On a claim: see [`Claim::turn`].
pub const TURN: &str = "redoubt.io/turn";

/// The pods of a group, and where they are.
#[derive(Debug, Default)]
pub struct Pods {
    /// For the planner.
    pub seen: BTreeMap<String, Seen>,
    /// For those who speak with them.
    pub spots: BTreeMap<String, Spot>,
    /// Their [`MOUNTED`].
    pub mounted: BTreeMap<String, String>,
    /// Some were created by a release without the internal user.
    pub some_lack_internal_user: bool,
}

/// Finds a group's pods, and asks each how it fares.
///
/// # Errors
/// The API server does not tell.
pub async fn pods(
    operator: &Operator,
    group: &Group,
    servers: &Servers,
    object: &DynamicObject,
) -> Result<Pods, Failure> {
    let api: Api<Pod> = Api::namespaced(operator.hands.client.clone(), &group.owner.namespace);
    let (fenced, restarted_at) = (wishes::fenced(object), wishes::restarted_at(object));
    let found = api.list(&selected(&group.selector())).await?;
    let ours = found.items.into_iter().filter(|pod| is_of(pod, group));
    let asked = ours.map(|pod| async {
        let spot = spot(&pod, group);
        let report = agents::report(&spot.address);
        let view = async { if group.is_sharded() { view(servers, &spot).await } else { None } };
        let (report, view) = tokio::join!(report, view);
        (pod, spot.clone(), report, view)
    });
    let mut pods = Pods::default();
    for (pod, spot, report, view) in join_all(asked).await {
        let name = pod.name_any();
        let is_fenced = fenced.contains(&name);
        let made = pod.creation_timestamp().map(|time| time.0);
        let is_old = restarted_at.is_some_and(|time| made.is_some_and(|made| made < time));
        let lacks_primary_label =
            pod.labels().get(ROLE_LABEL) != group.primary_labels().get(ROLE_LABEL);
        pods.some_lack_internal_user |= !objects::has_internal_user(&pod);
        let seen = Seen {
            is_old,
            lacks_primary_label,
            report,
            view,
            ..self::pod(operator, &pod, is_fenced).await
        };
        pods.seen.insert(name.clone(), seen);
        let mounted = pod.annotations().get(MOUNTED).cloned().unwrap_or_default();
        pods.mounted.insert(name.clone(), mounted);
        pods.spots.insert(name, spot);
    }
    Ok(pods)
}

fn selected(labels: &Labels) -> ListParams {
    let labels: Vec<String> =
        labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    ListParams::default().labels(&labels.join(","))
}

/// What the pod says that keeps the backups of a group, if the manifest wants them.
///
/// # Errors
/// The API server does not tell.
pub async fn backups(operator: &Operator, group: &Group) -> Result<Option<BackupReport>, Failure> {
    if group.backups.is_none() {
        return Ok(None);
    }
    let api: Api<Pod> = Api::namespaced(operator.hands.client.clone(), &group.owner.namespace);
    let found = api.list(&selected(&objects::keeper_labels(group))).await?;
    for pod in &found.items {
        if let Some(report) = agents::report(&spot(pod, group).address).await {
            return Ok(Some(report));
        }
    }
    Ok(Some(BackupReport::default()))
}

/// The pod that restores a backup into a new cluster, if there is one.
///
/// # Errors
/// The API server does not tell.
pub async fn restorer(
    operator: &Operator,
    group: &Group,
    memory: &Memory,
) -> Result<Option<Restorer>, Failure> {
    if memory.restoring == Restoring::NotYet {
        return Ok(None);
    }
    let api: Api<Pod> = Api::namespaced(operator.hands.client.clone(), &group.owner.namespace);
    let found = api.get_opt(&objects::restorer_name(group)).await?;
    Ok(found.filter(|pod| is_of(pod, group)).as_ref().map(pods::restorer))
}

/// Whether a pod was made for this very object.
fn is_of(pod: &Pod, group: &Group) -> bool {
    pod.owner_references().iter().any(|owner| owner.uid == group.owner.uid)
}

/// Where a pod is.
pub fn spot(pod: &Pod, group: &Group) -> Spot {
    let address = pod.status.as_ref().and_then(|status| status.pod_ip.clone()).unwrap_or_default();
    let domain = pod.spec.as_ref().and_then(|spec| spec.subdomain.clone()).unwrap_or_default();
    let host = format!("{}.{}", pod.name_any(), group.service_host(&domain));
    Spot { address, host }
}

async fn view(servers: &Servers, spot: &Spot) -> Option<View> {
    if spot.address.is_empty() {
        return None;
    }
    let (servers, spot) = (servers.clone(), spot.clone());
    tokio::task::spawn_blocking(move || servers.view(&spot)).await.ok()?
}

/// What Kubernetes says of a pod.
async fn pod(operator: &Operator, pod: &Pod, is_fenced: bool) -> Seen {
    let uid = pod.uid().unwrap_or_default();
    let stage = pods::stage(pod);
    let kind = match &stage {
        // It does not serve because nobody wants it to.
        _ if is_fenced => "fenced",
        Stage::Starting => "starts",
        Stage::Stuck(_) => "stuck",
        Stage::Ready => "ready",
        Stage::Ending | Stage::Ended => "ends",
    };
    let since = operator.sightings.since(&uid, kind).await;
    let annotation = |name: &str| pod.annotations().get(name).cloned().unwrap_or_default();
    let (node_silent, is_leaving_node) =
        match pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()) {
            Some(node) => self::node(operator, node).await,
            None => (None, false),
        };
    Seen {
        template: intent::template(pod),
        settings: annotation(SETTINGS),
        is_witness: pod.annotations().contains_key(WITNESS),
        uid,
        stage,
        since,
        node_silent,
        is_leaving_node,
        ..Seen::default()
    }
}

/// For how long a node has been silent, and whether somebody empties it. An operator that may not look at nodes takes all for
/// well.
async fn node(operator: &Operator, name: &str) -> (Option<Duration>, bool) {
    let api: Api<Node> = Api::all(operator.hands.client.clone());
    let (is_heard, is_emptied) = match api.get_opt(name).await {
        Ok(Some(node)) => (pods::is_heard(&node), pods::is_emptied(&node)),
        Ok(None) => (false, true),
        Err(_) => (true, false),
    };
    let since = operator
        .sightings
        .since(&format!("node {name}"), if is_heard { "heard" } else { "silent" })
        .await;
    ((!is_heard).then_some(since), is_emptied)
}

/// The claims of a group, and those that an earlier one of its name has left.
///
/// # Errors
/// The API server does not tell.
pub async fn claims(
    operator: &Operator,
    group: &Group,
    memory: &Memory,
) -> Result<BTreeMap<String, Claim>, Failure> {
    let api: Api<PersistentVolumeClaim> =
        Api::namespaced(operator.hands.client.clone(), &group.owner.namespace);
    let members: Vec<Member> = group.members().into_iter().chain(memory.crew.clone()).collect();
    let wanted = group.claim.as_ref().and_then(intent::bytes).unwrap_or(0);
    let mut all = BTreeMap::new();
    for claim in list::filtered(&api, |claim| server(&claim.name_any(), &members).is_some()).await?
    {
        let name = claim.name_any();
        let (Some(server), Some(bytes)) = (server(&name, &members), intent::bytes(&claim)) else {
            continue;
        };
        let conditions = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
        let mut conditions = conditions.filter(|condition| condition.status == "True");
        let needs_restart = conditions.clone().any(|one| one.type_ == "FileSystemResizePending");
        let growth_error = if bytes < wanted && members.iter().any(|member| member.name == server) {
            rejection_of_growth(&api, &name, wanted).await
        } else {
            conditions
                .find(|one| one.type_.ends_with("ResizeError"))
                .and_then(|one| one.message.clone())
        };
        let turn = claim.annotations().get(TURN).and_then(|turn| turn.parse().ok());
        let is_tied = claim.owner_references().iter().any(|owner| claims::is_tie(group, owner));
        all.insert(name, Claim { bytes, server, turn, needs_restart, is_tied, growth_error });
    }
    Ok(all)
}

/// Why the API server would reject a larger size for a claim, found by a dry run.
async fn rejection_of_growth(
    api: &Api<PersistentVolumeClaim>,
    name: &str,
    bytes: u64,
) -> Option<String> {
    let requests = serde_json::json!({ "storage": bytes.to_string() });
    let patch =
        Patch::Merge(serde_json::json!({ "spec": { "resources": { "requests": requests } } }));
    let failure =
        Failure::from(api.patch(name, &PatchParams::default().dry_run(), &patch).await.err()?);
    failure.reason().map(|_| failure.to_string())
}

/// Whether the platform assigns the user IDs of a namespace.
///
/// # Errors
/// Returns the error of the API server.
pub async fn assigns_ids(operator: &Operator, namespace: &str) -> Result<bool, Failure> {
    let api: Api<Namespace> = Api::all(operator.hands.client.clone());
    match api.get_metadata(namespace).await {
        Ok(found) => Ok(found.annotations().contains_key("openshift.io/sa.scc.uid-range")),
        // The operator's role is from an earlier chart, or limited to one namespace.
        Err(kube::Error::Api(status)) if status.is_forbidden() => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Whose claim it is: that of a member, or of another one that would only have another number.
fn server(claim: &str, members: &[Member]) -> Option<String> {
    members.iter().find_map(|member| {
        let prefix = member.claim.as_ref()?.strip_suffix(&member.name)?;
        let server = claim.strip_prefix(prefix)?;
        let (base, number) = server.rsplit_once('-')?;
        let is_kin = member.name.rsplit_once('-')?.0 == base && number.parse::<u16>().is_ok();
        is_kin.then(|| server.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_belongs_to_the_pod_whose_name_it_ends_with() {
        let member = Member {
            name: "db-0".to_owned(),
            claim: Some("data-db-0".to_owned()),
            ..Member::default()
        };
        for (claim, expected) in [
            ("data-db-0", Some("db-0")),
            ("data-db-7", Some("db-7")),
            ("data-db-0-0", None),
            ("data-db-x", None),
            ("other-db-0", None),
            ("data-dbs-0", None),
        ] {
            assert_eq!(
                server(claim, std::slice::from_ref(&member)).as_deref(),
                expected,
                "{claim}"
            );
        }
    }
}
