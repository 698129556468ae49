//! Restores a backup into a new Redis Cluster.
//!
//! The servers cannot load the backup from their data directories, because key ownership is known only after the
//! cluster has formed. The cluster is therefore created empty, a pod restores the backup into it, and Services route to
//! the group once that is complete.
//!
//! The state is persisted before the pod is created and again when the pod has finished. In between, all data comes
//! from the backup and may be flushed, which is why a restore never starts if data already exists. Two restore pods
//! never run at the same time, because an unresponsive one is not force-deleted.

use super::{
    DesiredState, ObservedState, PlanContext, PlannerState, RestorePhase, RestorePod, Stage, Step,
};

impl PlannerState {
    /// Returns whether the group is new, and its volumes are not known to have the backup already.
    pub fn may_restore(&self) -> bool {
        !self.has_begun && self.restoring == RestorePhase::NotYet
    }
}

/// Returns whether clients must wait for the backup to be restored.
pub fn awaits_backup(desired: &DesiredState, observed: &ObservedState) -> bool {
    let is_due = match observed.memory.restoring {
        RestorePhase::NotYet => !observed.memory.has_begun,
        RestorePhase::Begun => true,
        RestorePhase::Done => false,
    };
    let is_written = observed.restorer.as_ref().is_some_and(|restorer| !restorer.is_done);
    is_due && desired.restore.is_some() || is_written
}

/// Returns the reason why the backup cannot be restored.
pub(super) fn obstacle(cx: &PlanContext<'_>) -> Option<String> {
    let PlanContext { desired, observed, .. } = cx;
    if !awaits_backup(desired, observed) {
        return None;
    }
    let has_keys =
        || observed.pods.values().filter_map(|pod| pod.view.as_ref()).any(|view| view.keys > 0);
    if observed.memory.restoring == RestorePhase::NotYet && has_keys() {
        let reason = "the volumes already contain data; remove `restore` to use that data, or delete the PVCs to restore the backup";
        return Some(reason.to_owned());
    }
    observed.restorer.as_ref()?.failure_message.clone()
}

/// Deletes the restore pod when it has finished or no longer matches the manifest.
pub(super) fn end(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let desired = &cx.desired.restore;
    let restorer = cx.observed.restorer.as_ref();
    let has_begun = memory.restoring == RestorePhase::Begun;
    let is_over = match restorer {
        Some(restorer) => restorer.is_done,
        None => desired.is_none(),
    };
    if has_begun && is_over {
        return Some(Step::SaveState(PlannerState {
            restoring: RestorePhase::Done,
            ..memory.clone()
        }));
    }
    let RestorePod { name, uid, template, stage, .. } = restorer?;
    let why = match () {
        () if *stage == Stage::Terminating => return None,
        () if !has_begun => "the restore is complete",
        () if cx.desired.is_stopped => "the group is stopped",
        () if *stage == Stage::Terminated => "the pod has terminated",
        () if desired.as_ref() != Some(template) => "the restore settings have changed",
        () => return None,
    };
    let pod = name.clone();
    let uid = uid.clone();
    Some(Step::Remove { pod, uid, why: why.to_owned(), is_forced: false })
}

/// Deletes the first pod of an unsharded group if its init container restores other settings than the manifest has.
pub(super) fn restart(cx: &PlanContext<'_>) -> Option<Step> {
    let (name, pod) = cx.observed.pods.iter().find(|(_, pod)| {
        matches!(pod.stage, Stage::Starting | Stage::Stuck(_))
            && pod.report.is_none()
            && pod.restore_settings.is_some()
            && pod.restore_settings != cx.desired.volumes.restore_settings
    })?;
    (!cx.observed.memory.has_begun)
        .then(|| super::pods::remove(name, pod, "the restore settings have changed", false))
}

/// Creates the restore pod once all servers are ready.
pub(super) fn begin(cx: &PlanContext<'_>) -> Option<Step> {
    let is_due =
        cx.observed.memory.restoring == RestorePhase::Begun && cx.observed.restorer.is_none();
    (is_due && cx.unhealthy_reason(None).is_none()).then_some(Step::Restore)
}

/// Waits for the restore. This rule is last because the restore may depend on the other rules.
pub(super) fn wait(cx: &PlanContext<'_>) -> Option<Step> {
    let is_under_way = cx.observed.memory.restoring == RestorePhase::Begun;
    is_under_way.then(|| Step::Wait("the backup is being restored".to_owned()))
}
