//! The maintenance window. Outside it, no rolling update starts on another pod, and a missing pod is recreated with the
//! template that it had.

use super::condition::{Condition, condition_if};
use super::{PlanContext, PlannerState, Step, WindowState, rollout};

/// Returns the time until which rolling updates wait, if they do. Rollbacks and urgent changes never wait.
pub(super) fn deferred_until<'a>(cx: &PlanContext<'a>) -> Option<&'a str> {
    let policies = &cx.desired.policies;
    match &policies.window {
        WindowState::ClosedUntil(time) if !policies.is_urgent && !cx.is_refused() => Some(time),
        _ => None,
    }
}

/// Returns whether a new pod of the member `name` must use the last known good template.
pub(super) fn retains_template(cx: &PlanContext<'_>, name: &str) -> bool {
    cx.desired.policies.is_held || deferred_until(cx).is_some() && awaits_update(cx, name)
}

/// Records that the member `name` gets the current template, before its pod is removed or created for that purpose. The
/// update of that pod is then completed even if the window closes.
pub(super) fn record_update(cx: &PlanContext<'_>, name: &str) -> Option<Step> {
    if cx.desired.policies.window == WindowState::Unrestricted
        || cx.is_refused()
        || !awaits_update(cx, name)
    {
        return None;
    }
    let memory = &cx.observed.memory;
    let version = &cx.desired.templates.version;
    let earlier = memory.updated.1.iter().filter(|_| memory.updated.0 == *version);
    let updated = (version.clone(), earlier.cloned().chain([name.to_owned()]).collect());
    Some(Step::SaveState(PlannerState { updated, ..memory.clone() }))
}

fn awaits_update(cx: &PlanContext<'_>, name: &str) -> bool {
    let templates = &cx.desired.templates;
    let (version, names) = &cx.observed.memory.updated;
    let has_changed = cx
        .desired
        .former
        .as_ref()
        .is_some_and(|former| former.of.get(name) != templates.of.get(name));
    has_changed && !(*version == templates.version && names.contains(name))
}

/// Returns the `MaintenancePending` condition.
pub(super) fn condition(cx: &PlanContext<'_>) -> Condition {
    let deferred = rollout::deferred(cx);
    let message = deferred_until(cx).zip(deferred.first()).map(|(time, (name, why))| {
        format!(
            "the maintenance window opens at {time}; pods to replace: {}, such as {name} because {why}. Run `kubectl \
             redoubt restart` to replace them now",
            deferred.len()
        )
    });
    condition_if("MaintenancePending", "WindowClosed", message)
}
