//! One reconciliation round for a group: observe, plan, execute one step, and update the status.

use super::execute::StepContext;
use super::observe::Pods;
use super::servers::Servers;
use super::status::Outcome;
use super::stored_state::StoredState;
use super::{
    Failure, Operator, annotations, desired, key_file, observe, readiness, secrets, status,
    takeover, volumes,
};
use crate::consent::{Consent, DATA_LOSS};
use crate::group::Group;
use crate::kinds::{Kind, RelatedObjects};
use crate::objects;
use crate::plan::{
    DesiredState, ObservedState, PlannerState, Step, awaits_backup, first_primary, may_be_split,
    next, pressure, stopped,
};
use kube::api::DynamicObject;

impl Operator {
    /// Executes the next step for the group that `object` describes.
    ///
    /// # Errors
    /// Returns an error if the next step cannot be planned or executed.
    pub(super) async fn round(&self, kind: &Kind, object: &DynamicObject) -> Result<Step, Failure> {
        self.leader.check()?;
        if let Some(other_operator) = self.conflicts.of(kind.group).await {
            return Err(Failure::Manifest(format!(
                "the operator {other_operator} also manages this kind; uninstall it or scale it to zero"
            )));
        }
        let related = self.related(kind, object).await?;
        let (mut group, mut good, stored) = Box::pin(self.admit(object, &related)).await?;
        secrets::retain_password(&self.writer, &mut group).await?;
        let servers = secrets::servers(&self.writer, &group, good.as_ref()).await?;
        let pods = observe::pods(self, &group, &servers, object).await?;
        for group in good.iter_mut().chain([&mut group]) {
            group.has_pods_without_internal_user = pods.is_any_legacy;
        }
        self.check_password(&mut group, good.is_some(), &pods, &servers, object).await?;
        key_file::update_copy(&self.writer, &mut group, &servers, &pods).await?;
        self.retain_config_maps(&mut group, good.as_ref(), &pods).await?;
        let mut observed =
            self.observed(object, &group, &related, &servers, &pods, &stored.memory).await?;
        let desired = desired::desired_state(&group, good.as_ref(), &stored.memory.roster);
        observed.pressure_since = self.pressure_since(&group, &desired, &observed).await;
        add_observations(&mut group, &desired, &observed);
        group.backup_credentials = secrets::backup_credentials(&self.writer, &group).await?;
        let first = first_primary(&desired, &observed);
        let shared = objects::shared(&group, first.as_deref());
        let mounted = desired::mounted(&shared);
        let mut obstacle = None;
        // Services keep routing to the previous operator's servers while those exist.
        if !observed.is_paused && observed.former.is_none() {
            self.adopt(kind, &group, &pods, &stored).await?;
            self.admit_pods(&group, &pods).await?;
            obstacle = self.apply(shared, &group, &related).await?;
            self.record_mounts(&group, &pods, &mounted).await?;
            // An obstacle may be a disruption budget that could not be applied.
            self.permit_evictions(&group, &pods, obstacle.is_none()).await?;
        }
        let step = match &obstacle {
            Some(obstacle) if pods.observed.is_empty() => Step::Wait(obstacle.to_string()),
            _ => next(&desired, &observed, &self.timeouts),
        };
        let step = readiness::await_agents(step, &observed, group.owner.generation);
        let context = StepContext {
            writer: &self.writer,
            servers: &servers,
            pods: &pods,
            group: &group,
            former: good.as_ref(),
            mounted: &mounted,
            first: first.as_deref().filter(|_| stored.memory.may_restore()),
            object,
            resource: &kind.resource(),
        };
        let taken = context.take(&step, stored.clone()).await;
        let rejection = taken.as_ref().err().filter(|failure| failure.reason().is_some());
        self.roll_back_if_rejected(&step, rejection.is_some(), &group, &desired, stored).await?;
        let shown = shown_step(&step, taken.as_ref().err());
        let backups = observe::backups(self, &group).await?;
        let outcome = Outcome { step: &shown, obstacle: obstacle.as_ref(), rejection };
        let status = status::of(&group, &desired, &observed, &outcome, backups.as_ref(), object);
        self.update_status(kind, object, status).await?;
        taken.map_err(Failure::reported)?;
        self.note(kind, object, &step).await;
        if step == Step::Idle && obstacle.is_none() {
            // Leftover objects are harmless, so a failure is only logged.
            let dropped = self.drop_obsolete(kind, object, &group, good.as_ref()).await;
            dropped.unwrap_or_else(|error| tracing::warn!("{}: {error}", group.owner.name));
        }
        Ok(step)
    }

    /// Annotates the pods with the hash of the files that they mount, which makes their kubelets refresh those.
    async fn record_mounts(&self, group: &Group, pods: &Pods, hash: &str) -> Result<(), Failure> {
        for (pod, annotations) in &pods.annotations {
            if annotations.get(observe::MOUNTED).is_none_or(|known| known != hash) {
                let changes = serde_json::json!({ observe::MOUNTED: hash });
                self.writer.annotate_pod(&group.owner.namespace, pod, &changes).await?;
            }
        }
        Ok(())
    }

    /// Returns how long the group has had its current number of shards and memory pressure.
    async fn pressure_since(
        &self,
        group: &Group,
        desired: &DesiredState,
        observed: &ObservedState,
    ) -> std::time::Duration {
        let state = format!("{:?} {:?}", desired.shards, pressure(desired, observed));
        self.timers.since(&format!("{} memory", group.owner.uid), &state).await
    }

    /// Returns to the last manifest that worked if the API server keeps rejecting the pods of the current one. A quota rejects
    /// a pod briefly until the deletion of its predecessor is counted.
    async fn roll_back_if_rejected(
        &self,
        step: &Step,
        is_rejected: bool,
        group: &Group,
        desired: &DesiredState,
        stored: StoredState,
    ) -> Result<(), Failure> {
        let Step::CreatePod { member, is_former: false } = step else { return Ok(()) };
        let version = &desired.templates.version;
        let key = format!("{} {} {version}", group.owner.uid, member.name);
        let since = self.timers.since(&key, if is_rejected { "rejected" } else { "created" }).await;
        let is_new = desired.former.as_ref().is_some_and(|former| former.version != *version);
        if !is_rejected || !is_new || since < self.timeouts.stuck {
            return Ok(());
        }
        let memory = PlannerState { refused: Some(version.clone()), ..stored.memory.clone() };
        stored.write(&self.writer, &memory).await
    }

    /// Collects the observed state for the planner.
    async fn observed(
        &self,
        object: &DynamicObject,
        group: &Group,
        related: &RelatedObjects,
        servers: &Servers,
        pods: &Pods,
        memory: &PlannerState,
    ) -> Result<ObservedState, Failure> {
        let has_pods = !pods.observed.is_empty();
        let consent = Consent::of(object);
        Ok(ObservedState {
            pods: pods.observed.clone(),
            claims: volumes::observe(self, group, memory).await?,
            memory: memory.clone(),
            is_paused: annotations::is_paused(object),
            fenced: annotations::fenced(object),
            promoted: annotations::promoted(object),
            dead_nodes: annotations::dead_nodes(object),
            allows_data_loss: consent.allows(DATA_LOSS),
            former: if has_pods {
                None
            } else {
                takeover::detect(self, group, servers, related, memory.has_begun, &consent).await?
            },
            restorer: observe::restorer(self, group, memory).await?,
            ..ObservedState::default()
        })
    }
}

/// Returns the step to report in the status, which is a wait if a disruption budget has blocked it.
fn shown_step(step: &Step, failure: Option<&Failure>) -> Step {
    if failure.is_some_and(Failure::is_over_budget) {
        return Step::Wait(format!("{step}, as soon as a disruption budget allows it"));
    }
    step.clone()
}

/// Adds the parts of the observed state from which the group's shared objects are derived.
fn add_observations(group: &mut Group, desired: &DesiredState, observed: &ObservedState) {
    group.fenced = stopped(desired, observed);
    group.starts_lossless = observed.memory.is_lossless;
    group.roster.clone_from(&observed.memory.roster);
    group.may_be_split = may_be_split(desired, observed);
    group.awaits_backup = awaits_backup(desired, observed);
    group.pod_zones = observed
        .pods
        .iter()
        .filter_map(|(name, pod)| Some((name.clone(), pod.zone.clone()?)))
        .collect();
}
