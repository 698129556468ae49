//! Summarizes a group's conditions in `Ready`, `Reconciling` and `Stalled`, which deployment tools wait for.
//!
//! `Ready` requires that the planner has found nothing to do for the current generation. It then stays true through steps
//! that clients do not notice, such as recording a failover.
//!
//! Source: the kstatus conventions of `kubernetes-sigs/cli-utils`.

use crate::plan::{Condition, ObservedState, Step};

/// The conditions that mean that a part of the manifest does not take effect until the user acts.
const STALLING: [&str; 6] = [
    "ChangeRefused",
    "RolloutStalled",
    "SettingsRefused",
    "VolumeMigrationFailed",
    "VolumeExpansionFailed",
    "VolumeShrinkRefused",
];

/// The state of the reconciliation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Ready,
    Reconciling,
    Stalled,
    Stopped,
}

/// Replaces [`Step::Idle`] while an agent has not applied the live changes of `generation`. Agents of earlier releases do
/// not report that.
pub(super) fn await_agents(step: Step, observed: &ObservedState, generation: Option<i64>) -> Step {
    let mut pods = observed
        .pods
        .iter()
        .filter(|(name, _)| step == Step::Idle && !observed.fenced.contains(*name));
    let outdated = pods.find(|(_, pod)| {
        pod.report.as_ref().is_some_and(|report| {
            report.is_password_pending
                || report.generation.is_some() && report.generation < generation
        })
    });
    outdated.map_or(step, |(name, _)| {
        Step::Wait(format!("{name} has not applied the configuration yet"))
    })
}

/// Returns the summary of `conditions`. `was_ready` is set if the group is already ready at its current generation.
pub(super) fn summary(conditions: &[Condition], step: &Step, was_ready: bool) -> [Condition; 3] {
    let find =
        |kind: &str, holds| conditions.iter().find(|one| one.kind == kind && one.holds == holds);
    if let Some(cause) = STALLING.iter().find_map(|kind| find(kind, true)) {
        return stalled(cause.kind, &cause.message);
    }
    let is_disruptive = matches!(step, Step::Evict { .. } | Step::Remove { .. });
    // A rejected step is retried, and often succeeds once a quota has been recalculated.
    match find("ReconcileFailed", true).or(find("Available", false)) {
        Some(cause) => {
            let phase = if cause.reason == "Stopped" && *step == Step::Idle {
                Phase::Stopped
            } else {
                Phase::Reconciling
            };
            of_phase(phase, cause.reason, &cause.message)
        }
        None if *step == Step::Idle || was_ready && !is_disruptive => {
            of_phase(Phase::Ready, "AllServe", "all pods are ready")
        }
        None => of_phase(Phase::Reconciling, "Progressing", &step.to_string()),
    }
}

/// Returns the summary of a group that needs the user to act.
pub(super) fn stalled(reason: &'static str, message: &str) -> [Condition; 3] {
    of_phase(Phase::Stalled, reason, message)
}

fn of_phase(phase: Phase, reason: &'static str, message: &str) -> [Condition; 3] {
    [("Ready", Phase::Ready), ("Reconciling", Phase::Reconciling), ("Stalled", Phase::Stalled)].map(
        |(kind, own)| {
            let (reason, message) = if own == phase || own == Phase::Ready {
                (reason, message)
            } else {
                ("AsItShouldBe", "")
            };
            Condition { kind, holds: own == phase, reason, message: message.to_owned() }
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Report;
    use crate::plan::{PlannerState, Pod};

    #[test]
    fn a_live_change_is_complete_once_the_agents_have_applied_it() {
        for (generation, is_password_pending, is_idle) in [
            (None, false, true),
            (Some(1), false, false),
            (Some(2), true, false),
            (Some(2), false, true),
        ] {
            let report = Report { generation, is_password_pending, ..Report::default() };
            let pod = Pod { report: Some(report), ..Pod::default() };
            let observed = ObservedState {
                pods: [("db-0".to_owned(), pod)].into(),
                ..ObservedState::default()
            };
            assert_eq!(await_agents(Step::Idle, &observed, Some(2)) == Step::Idle, is_idle);
        }
    }

    #[test]
    fn a_group_is_ready_only_if_it_runs_its_manifest() {
        let save = Step::SaveState(PlannerState::default());
        let evict = Step::Evict { pod: String::new(), uid: String::new(), why: String::new() };
        for ((kind, holds, reason), step, was_ready, expected) in [
            (("Available", true, ""), &Step::Idle, false, "Ready"),
            (("Available", true, ""), &save, false, "Reconciling"),
            (("Available", true, ""), &save, true, "Ready"),
            (("Available", true, ""), &evict, true, "Reconciling"),
            (("Available", false, ""), &Step::Idle, true, "Reconciling"),
            (("Available", false, "Stopped"), &Step::Idle, false, ""),
            (("MaintenancePending", true, ""), &Step::Idle, false, "Ready"),
            (("RolloutStalled", true, ""), &Step::Idle, true, "Stalled"),
            (("ChangeRefused", true, ""), &Step::Idle, true, "Stalled"),
        ] {
            let all = summary(
                &[Condition { kind, holds, reason, message: String::new() }],
                step,
                was_ready,
            );
            let found: String = all.iter().filter(|one| one.holds).map(|one| one.kind).collect();
            assert_eq!(found, expected, "{kind} {step}");
        }
    }
}
