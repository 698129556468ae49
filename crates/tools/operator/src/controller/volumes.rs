//! Converts between PVCs and the planner's types, and applies the stored topology to a group.

use super::{Failure, Operator, claims, list};
use crate::group::topology::split_generation;
use crate::group::{Group, Member, Naming, Shape, sizes};
use crate::objects::{self, REQUESTED_CLASS};
use crate::plan::{Claim, ClaimRecord, ClaimUse, PlannerState, VolumeSpec, assigned_claim};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The PVC annotation that stores [`Claim::turn`].
pub const TURN: &str = "redoubt.io/turn";
/// The PVC label that stores [`ClaimRecord::usage`].
pub(super) const USAGE: &str = "redoubt.io/volume";
/// The PVC annotation that stores [`ClaimRecord::dataset`].
const DATASET: &str = "redoubt.io/dataset";
/// The PVC annotation that stores [`ClaimRecord::restored_from`].
const RESTORED_FROM: &str = "redoubt.io/restored-from";
/// Argo CD can track objects by the label `app.kubernetes.io/instance`, and would then prune the PVCs, which have no owner.
const NO_PRUNING: [(&str, &str); 2] = [
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
];

/// Adds the planner's decisions to the group that a manifest describes.
pub fn apply_state(group: &mut Group, memory: &PlannerState) {
    // Enabling autoscaling does not remove shards that the cluster already has.
    let PlannerState { autoscaled_shards, shards, .. } = *memory;
    group.scale_to(if autoscaled_shards > 0 { autoscaled_shards } else { shards });
    if memory.volumes.has_temporary_replicas {
        group.add_temporary_replicas();
    }
    group.topology.shards.clone_from(&memory.placement.shards);
    group.topology.dataset.clone_from(&memory.volumes.dataset);
}

/// Returns the desired volumes of `members`. They need PVCs for as long as a rollback to `former` would.
pub fn spec(group: &Group, former: Option<&Group>, members: &[Member]) -> VolumeSpec {
    let name = |member: &Member| {
        Some((member.name.clone(), group.claim_of(member).or_else(|| former?.claim_of(member))?))
    };
    VolumeSpec {
        names: members.iter().filter_map(name).collect(),
        class: group.storage_class().cloned(),
        has_temporary_replicas: group.topology.has_temporary_replicas,
        uid: group.owner.uid.clone(),
        restore_source: group.restore.as_ref().map(|restore| {
            format!("{}@{}", restore.store.location(), restore.to.as_deref().unwrap_or("latest"))
        }),
        restore_settings: objects::restore_settings(group),
        backup_store: group.backups.as_ref().map(|backups| backups.store.location()),
    }
}

/// Returns the merge patch that stores a record on a PVC. A PVC of another operator also gets the group's labels.
pub fn record_patch(group: &Group, record: &ClaimRecord) -> Value {
    let mut labels = group.selector();
    labels.insert(USAGE.to_owned(), record.usage.label().to_owned());
    let mut annotations = json!({ DATASET: record.dataset, RESTORED_FROM: record.restored_from });
    for (name, value) in NO_PRUNING {
        let requested = group.claim.as_ref().and_then(|claim| claim.annotations().get(name));
        annotations[name] = json!(requested.map_or(value, String::as_str));
    }
    json!({ "metadata": { "labels": labels, "annotations": annotations } })
}

/// Returns the PVCs of a group, including those left by a deleted group with the same name.
///
/// # Errors
/// Returns an error if the request to the API server fails, or if a new group cannot use the data on its PVCs.
pub(super) async fn observe(
    operator: &Operator,
    group: &Group,
    memory: &PlannerState,
) -> Result<BTreeMap<String, Claim>, Failure> {
    let api: Api<PersistentVolumeClaim> =
        Api::namespaced(operator.writer.client.clone(), &group.owner.namespace);
    let desired = group.claim.as_ref().and_then(sizes::of_claim).unwrap_or(0);
    if memory.roster.is_empty()
        && let Some(object) =
            list::filtered(&api, |object| has_other_shape(object, group)).await?.first()
    {
        return Err(Failure::Manifest(format!(
            "cannot recreate the group: PVC {} has its data, which cannot be converted between a sharded and an unsharded \
             group. Delete this resource and apply it with the previous number of shards or another name, or delete the PVCs",
            object.name_any()
        )));
    }
    let mut all = BTreeMap::new();
    for object in
        list::filtered(&api, |object| parse(object, group, &memory.roster).is_some()).await?
    {
        let (name, Some(mut claim)) = (object.name_any(), parse(&object, group, &memory.roster))
        else {
            continue;
        };
        if claim.is_expandable_to(desired)
            && assigned_claim(&memory.roster, &claim.server) == Some(&name)
        {
            claim.growth_error = rejection_of_growth(&api, &name, desired).await;
        }
        all.insert(name, claim);
    }
    Ok(all)
}

/// Returns the state of a PVC, if it has the group's labels or the name that the group would give it.
fn parse(object: &PersistentVolumeClaim, group: &Group, roster: &[Member]) -> Option<Claim> {
    let name = object.name_any();
    let spec = object.spec.as_ref()?;
    let assigned = roster.iter().find(|member| member.claim.as_ref() == Some(&name));
    let member = assigned.cloned().or_else(|| group.member_of_claim(&name))?;
    let is_labelled = has_labels(object, group);
    // The PVC `data-shop-7-0` may belong to an unrelated stateful set `shop-7`.
    let is_in_range = !matches!(group.shape, Shape::Sharded { shards, .. } if member.shard >= shards)
        || group.naming == Naming::OpsTree;
    let is_named =
        is_in_range && group.claim_of(&member).as_deref() == Some(split_generation(&name).0);
    if assigned.is_none() && !is_labelled && !is_named {
        return None;
    }
    let conditions = object.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut conditions = conditions.filter(|condition| condition.status == "True");
    let is_blank = spec.volume_name.as_ref().is_none_or(String::is_empty)
        && spec.selector.is_none()
        && spec.data_source.is_none()
        && spec.data_source_ref.is_none();
    let requested = object.annotations().get(REQUESTED_CLASS);
    let has_other_class = match group.storage_class() {
        Some(class) => ![spec.storage_class_name.as_ref(), requested].contains(&Some(class)),
        None => group.claim.is_some() && is_blank && requested.is_some(),
    };
    Some(Claim {
        bytes: sizes::of_claim(object)?,
        server: member.name.clone(),
        turn: object.annotations().get(TURN).and_then(|turn| turn.parse().ok()),
        needs_restart: conditions.clone().any(|one| one.type_ == "FileSystemResizePending"),
        is_tied: object.owner_references().iter().any(|owner| claims::is_tie(group, owner)),
        needs_owner: group.deletes_claims
            && is_labelled
            && object.owner_references().is_empty()
            && object.metadata.deletion_timestamp.is_none(),
        growth_error: conditions
            .find(|one| one.type_.ends_with("ResizeError"))
            .and_then(|one| one.message.clone()),
        member: (is_labelled || is_named && record(object).is_some()).then_some(member),
        record: record(object),
        has_other_class,
        is_blank,
        is_deleted: object.metadata.deletion_timestamp.is_some(),
    })
}

fn has_labels(object: &PersistentVolumeClaim, group: &Group) -> bool {
    group.selector().iter().all(|(label, value)| object.labels().get(label) == Some(value))
}

/// Returns whether a PVC has data of the group, but no server that the manifest could have.
fn has_other_shape(object: &PersistentVolumeClaim, group: &Group) -> bool {
    has_labels(object, group)
        && record(object).is_some_and(|record| record.usage == ClaimUse::Active)
        && object.metadata.deletion_timestamp.is_none()
        && group.member_of_claim(&object.name_any()).is_none()
}

fn record(object: &PersistentVolumeClaim) -> Option<ClaimRecord> {
    let label = object.labels().get(USAGE)?;
    let mut uses = [ClaimUse::Active, ClaimUse::Removed, ClaimUse::Replaced].into_iter();
    Some(ClaimRecord {
        usage: uses.find(|usage| usage.label() == label)?,
        dataset: object.annotations().get(DATASET).filter(|id| !id.is_empty())?.clone(),
        restored_from: object.annotations().get(RESTORED_FROM).cloned(),
    })
}

/// Uses a dry run to find out why the API server would reject the expansion of a PVC.
async fn rejection_of_growth(
    api: &Api<PersistentVolumeClaim>,
    name: &str,
    bytes: u64,
) -> Option<String> {
    let requests = json!({ "storage": bytes.to_string() });
    let patch = Patch::Merge(json!({ "spec": { "resources": { "requests": requests } } }));
    let failure =
        Failure::from(api.patch(name, &PatchParams::default().dry_run(), &patch).await.err()?);
    failure.reason().map(|_| failure.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::own;

    fn group(shards: u16, class: &str) -> Group {
        own(&format!("{{shards: {shards}, storage: {{size: 1Gi, storageClassName: {class}}}}}"))
            .unwrap()
    }

    #[test]
    fn a_recreated_group_cannot_add_or_remove_sharding() {
        for (before, after, expected) in [(1, 3, true), (3, 1, true), (4, 3, false), (1, 1, false)]
        {
            let created = group(before, "a");
            let mut object = objects::claim(&created, &created.members().pop().unwrap()).unwrap();
            object.labels_mut().insert(USAGE.into(), "active".into());
            object.annotations_mut().insert(DATASET.into(), "id".into());
            assert_eq!(has_other_shape(&object, &group(after, "a")), expected, "{before} {after}");
        }
    }

    #[test]
    fn the_claim_of_a_shard_beyond_the_manifest_is_found_by_its_labels() {
        let large = group(4, "a");
        let small = group(3, "a");
        let member = large.members().pop().unwrap();
        let mut object = objects::claim(&large, &member).unwrap();
        let record = ClaimRecord {
            usage: ClaimUse::Removed,
            dataset: "id".into(),
            restored_from: Some("s3://a".into()),
        };
        object.metadata =
            serde_json::from_value(record_patch(&large, &record)["metadata"].take()).unwrap();
        object.metadata.name.clone_from(&member.claim);
        let claim = parse(&object, &small, &[]).unwrap();
        assert_eq!((claim.member, claim.record), (Some(member), Some(record)));
        object.metadata.labels = None;
        assert_eq!(parse(&object, &small, &[]), None);
        assert_eq!(parse(&object, &large, &[]).unwrap().member, None);
    }

    #[test]
    fn a_retained_claim_gets_an_owner_when_the_manifest_requests_deletion() {
        let retaining = group(1, "a");
        let deleting = Group { deletes_claims: true, ..retaining.clone() };
        let claim = |group: &Group| objects::claim(group, &group.members()[0]).unwrap();
        let needs_owner = |object, group| parse(&object, group, &[]).unwrap().needs_owner;
        assert!(needs_owner(claim(&retaining), &deleting));
        assert!(!needs_owner(claim(&retaining), &retaining));
        assert!(!needs_owner(claim(&deleting), &deleting));
        let mut unrelated = claim(&retaining);
        unrelated.metadata.labels = None;
        assert!(!needs_owner(unrelated, &deleting));
    }

    #[test]
    fn a_class_that_admission_has_replaced_starts_no_migration() {
        let created = group(1, "requested");
        let mut object = objects::claim(&created, &created.members()[0]).unwrap();
        let spec = object.spec.as_mut().unwrap();
        (spec.storage_class_name, spec.volume_name) = (Some("actual".into()), Some("pv".into()));
        for (class, expected) in
            [("requested", false), ("actual", false), ("null", false), ("other", true)]
        {
            assert_eq!(
                parse(&object, &group(1, class), &[]).unwrap().has_other_class,
                expected,
                "{class}"
            );
        }
    }

    #[test]
    fn the_former_template_has_no_claim_when_storage_is_added() {
        let former = own("{}").unwrap();
        let group = group(1, "a");
        let pod = |of: &Group| objects::pod(&former, &of.members()[0]);
        assert_eq!(pod(&group), pod(&former));
    }
}
