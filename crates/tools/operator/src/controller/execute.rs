//! Executes the step that the planner has chosen.

use super::observe::{MOUNTED, Pods, RELEASE, SETTINGS, WITNESS};
use super::servers::{PodAddress, Servers};
use super::stored_state::StoredState;
use super::volumes::{TURN, record_patch};
use super::{Failure, KubeWriter, claims, desired, voters};
use crate::annotations::{DEAD_NODES, PROMOTE};
use crate::group::{Group, Member, SHARD_LABEL};
use crate::objects;
use crate::plan::{ClusterOperation, Step, assigned_claim};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{ApiResource, DynamicObject};
use serde_json::json;

/// The context needed to execute a step.
pub struct StepContext<'a> {
    /// Makes changes in Kubernetes.
    pub writer: &'a KubeWriter,
    /// Sends commands to the servers.
    pub servers: &'a Servers,
    /// The pods of the group and their addresses.
    pub pods: &'a Pods,
    /// The group that the current manifest describes.
    pub group: &'a Group,
    /// The group that the last known good manifest describes.
    pub former: Option<&'a Group>,
    /// See [`MOUNTED`].
    pub mounted: &'a str,
    /// The pod that starts as the primary of a new group.
    pub first: Option<&'a str>,
    /// The group's custom resource.
    pub object: &'a DynamicObject,
    /// The API resource of `object`.
    pub resource: &'a ApiResource,
}

impl StepContext<'_> {
    /// Executes the step.
    ///
    /// # Errors
    /// Returns an error if the step failed or was only partly executed. In both cases it is safe to retry.
    pub async fn take(&self, step: &Step, stored: StoredState) -> Result<(), Failure> {
        let writer = self.writer;
        let namespace = &self.group.owner.namespace;
        match step {
            Step::SaveState(memory) => stored.write(writer, memory).await,
            Step::CreateClaim(member) => match self.claim(member) {
                Some(claim) => writer.make_claim(namespace, &claim).await,
                None => Ok(()),
            },
            Step::ExpandClaim { claim, bytes } => self.expand(claim, *bytes).await,
            Step::RecordClaim { claim, record } => {
                writer.change_claim(namespace, claim, &record_patch(self.group, record)).await
            }
            Step::LabelShard { pod, shard } => {
                writer.label_pod(namespace, pod, SHARD_LABEL, &shard.to_string()).await
            }
            Step::DisownClaim(claim) => {
                let is_tie = |owner: &OwnerReference| claims::is_tie(self.group, owner);
                let change = |owners: &mut Vec<_>| owners.retain(|owner| !is_tie(owner));
                writer.change_claim_owners(namespace, claim, change).await
            }
            Step::AdoptClaim(claim) => {
                let change = |owners: &mut Vec<_>| owners.push(self.group.owner.reference());
                writer.change_claim_owners(namespace, claim, change).await
            }
            Step::RetainClaims(set) => writer.spare_claims(namespace, set).await,
            Step::MarkClaim { claim, turn } => {
                let annotations = json!({ TURN: turn.to_string() });
                writer
                    .change_claim(
                        namespace,
                        claim,
                        &json!({ "metadata": { "annotations": annotations } }),
                    )
                    .await
            }
            Step::CreatePod { member, is_former } => {
                let group = self.former.filter(|_| *is_former).unwrap_or(self.group);
                writer.make_pod(namespace, &self.pod(group, member)).await
            }
            Step::Evict { pod, uid, .. } => writer.evict(namespace, pod, uid).await,
            Step::Remove { pod, uid, is_forced, .. } => {
                writer.remove(namespace, pod, uid, *is_forced).await
            }
            Step::Switchover { from, to, .. } => self.switch_over(from, to).await,
            Step::Cluster(order) => self.order(order).await,
            Step::Lossless(operation) => {
                let servers = self.servers.clone();
                let operation = operation.clone();
                let addresses = self.pods.addresses.clone();
                writer
                    .change(run_blocking(move || voters::change(&servers, &operation, &addresses)))
                    .await
            }
            Step::Restore => match objects::restorer(self.group) {
                Some(pod) => writer.make_pod(namespace, &pod).await,
                None => Ok(()),
            },
            Step::ReportPromotion(_) => {
                writer.annotate(self.object, self.resource, PROMOTE, None).await
            }
            Step::ReportDeadNodes(_) => {
                writer.annotate(self.object, self.resource, DEAD_NODES, None).await
            }
            Step::Wait(_) | Step::Idle => Ok(()),
        }
    }

    /// Returns the PVC of a member. While storage is being removed, a rollback still needs one.
    fn claim(&self, member: &Member) -> Option<PersistentVolumeClaim> {
        objects::claim(self.group, member).or_else(|| objects::claim(self.former?, member))
    }

    async fn expand(&self, claim: &str, bytes: u64) -> Result<(), Failure> {
        // Use the quantity as written in the manifest, if available.
        let desired =
            self.group.claim.as_ref().and_then(|claim| claim.spec.as_ref()?.resources.as_ref());
        let storage =
            desired.and_then(|desired| desired.requests.as_ref()?.get("storage").cloned());
        let storage = storage.map_or_else(|| bytes.to_string(), |storage| storage.0);
        let resources = json!({ "requests": { "storage": storage } });
        self.writer
            .change_claim(
                &self.group.owner.namespace,
                claim,
                &json!({ "spec": { "resources": resources } }),
            )
            .await
    }

    fn pod(&self, group: &Group, member: &Member) -> Pod {
        let mut pod = objects::pod(group, member);
        if let (Some(missing), Some(copy)) = (&self.group.password, &self.group.password_fallback) {
            objects::replace_secret_key(&mut pod, missing, copy);
        }
        if let Some(keys) = self.group.mounted_keys.as_ref().filter(|_| !member.is_witness) {
            objects::mount_keys(&mut pod, keys);
        }
        if let Some(former) = group.former_password(self.former) {
            objects::mount_former_password(&mut pod, former);
        }
        if let Some((first, assigned)) =
            group.claim_of(member).zip(assigned_claim(&self.group.roster, &member.name))
        {
            objects::mount_claim(&mut pod, &first, assigned);
        }
        if self.first == Some(member.name.as_str()) {
            objects::restore_into(&mut pod, group);
        }
        let annotations = pod.metadata.annotations.get_or_insert_default();
        annotations.insert(SETTINGS.to_owned(), desired::settings(self.group));
        annotations.insert(MOUNTED.to_owned(), self.mounted.to_owned());
        annotations.insert(RELEASE.to_owned(), desired::release(group));
        if member.is_witness {
            annotations.insert(WITNESS.to_owned(), "true".to_owned());
        }
        pod
    }

    fn pod_address(&self, pod: &str) -> Result<PodAddress, Failure> {
        let pod_address = self.pods.addresses.get(pod).cloned();
        pod_address.ok_or_else(|| Failure::Server(format!("pod {pod} has no IP address")))
    }

    async fn switch_over(&self, from: &str, to: &str) -> Result<(), Failure> {
        let servers = self.servers.clone();
        let from = self.pod_address(from)?;
        let to = self.pod_address(to)?;
        let is_sharded = self.group.is_sharded();
        let commands = move || {
            if is_sharded { servers.take_over(&to) } else { servers.switch_over(&from, &to) }
        };
        self.writer.change(run_blocking(commands)).await
    }

    async fn order(&self, order: &ClusterOperation) -> Result<(), Failure> {
        let servers = self.servers.clone();
        let order = order.clone();
        let addresses = self.pods.addresses.clone();
        let commands = move || servers.execute(&order, |pod| addresses.get(pod).cloned());
        self.writer.change(run_blocking(commands)).await
    }
}

/// Runs blocking server commands without blocking other tasks.
async fn run_blocking(
    commands: impl FnOnce() -> Result<(), Failure> + Send + 'static,
) -> Result<(), Failure> {
    let result = tokio::task::spawn_blocking(commands).await;
    result.unwrap_or_else(|error| Err(Failure::Server(error.to_string())))
}
