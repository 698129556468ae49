//! Converts the Kubernetes status of pods and nodes into the planner's types.

use crate::group::SERVER_CONTAINER;
use crate::objects;
use crate::plan::{RestorePod, Stage};
use k8s_openapi::api::core::v1::{ContainerStatus, Node, Pod};

/// Container waiting reasons that are not expected to resolve by themselves.
const STUCK: [&str; 9] = [
    "CrashLoopBackOff",
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "PostStartHookError",
    "RunContainerError",
];

/// The taint with which an administrator declares that a node is shut down.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// Taints of nodes that are being drained or are about to be.
const LEAVING: [&str; 5] = [
    "DeletionCandidateOfClusterAutoscaler",
    "ToBeDeletedByClusterAutoscaler",
    "karpenter.sh/disrupted",
    OUT_OF_SERVICE,
    "node.kubernetes.io/unschedulable",
];

/// Returns the lifecycle stage of a pod.
pub fn stage(pod: &Pod) -> Stage {
    if pod.metadata.deletion_timestamp.is_some() {
        return Stage::Terminating;
    }
    let Some(status) = &pod.status else { return Stage::Starting };
    if matches!(status.phase.as_deref(), Some("Failed" | "Succeeded")) {
        return Stage::Terminated;
    }
    if has_condition(pod, "Ready") {
        return Stage::Ready;
    }
    let containers =
        status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    containers.into_iter().find_map(stuck).map_or(Stage::Starting, Stage::Stuck)
}

/// Returns whether the server's container has run.
pub fn has_started(pod: &Pod) -> bool {
    let containers =
        pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let states = containers
        .filter(|container| container.name == SERVER_CONTAINER)
        .flat_map(|container| container.state.iter().chain(&container.last_state));
    states.into_iter().any(|state| state.running.is_some() || state.terminated.is_some())
}

/// Returns the state of the pod that restores a backup.
pub fn restorer(pod: &Pod) -> RestorePod {
    let status = pod.status.as_ref();
    let stage = stage(pod);
    let container = status.and_then(|status| status.container_statuses.as_ref()?.first());
    let stuck = if let Stage::Stuck(reason) = &stage { Some(reason.clone()) } else { None };
    RestorePod {
        name: pod.metadata.name.clone().unwrap_or_default(),
        uid: pod.metadata.uid.clone().unwrap_or_default(),
        template: objects::template(pod),
        stage,
        is_done: status.is_some_and(|status| status.phase.as_deref() == Some("Succeeded")),
        failure_message: container.and_then(failure_message).or(stuck),
    }
}

/// Returns the scheduler's reason why no node can run a pod.
pub fn unschedulable(pod: &Pod) -> Option<String> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    conditions
        .find(|condition| condition.type_ == "PodScheduled" && condition.status == "False")?
        .message
        .clone()
}

/// Returns a container that was last terminated by an OOM kill.
pub fn oom_killed(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let mut containers =
        status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    containers.find_map(|container| {
        let mut states = [&container.state, &container.last_state].into_iter().flatten();
        let reason = states.find_map(|state| state.terminated.as_ref())?.reason.as_ref()?;
        (reason == "OOMKilled").then(|| container.name.clone())
    })
}

fn has_condition(pod: &Pod, kind: &str) -> bool {
    let conditions = pod.status.iter().filter_map(|status| status.conditions.as_ref()).flatten();
    conditions.into_iter().any(|condition| condition.type_ == kind && condition.status == "True")
}

fn stuck(container: &ContainerStatus) -> Option<String> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let reason = waiting.reason.as_deref().filter(|reason| STUCK.contains(reason))?;
    // The container's own termination message is more informative.
    let reported = failure_message(container);
    let message = reported.as_deref().or(waiting.message.as_deref()).unwrap_or_default();
    Some(format!("{}: {reason} {message}", container.name).trim_end().to_owned())
}

/// Returns the termination message of a container's last failure, or else its termination reason.
fn failure_message(container: &ContainerStatus) -> Option<String> {
    let states = [&container.state, &container.last_state].into_iter().flatten();
    let mut ends = states.filter_map(|state| state.terminated.as_ref());
    let end = ends.find(|end| end.exit_code != 0)?;
    let reported = end.message.as_deref().map(str::trim).filter(|reported| !reported.is_empty());
    reported.map(str::to_owned).or(end.reason.clone())
}

/// Returns whether a node has the `Ready` condition.
pub fn is_node_ready(node: &Node) -> bool {
    let conditions = node.status.iter().filter_map(|status| status.conditions.as_ref()).flatten();
    conditions.into_iter().any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Returns whether a node is declared to be shut down. Like Kubernetes, this ignores the taint while the node is ready.
pub fn is_out_of_service(node: &Node) -> bool {
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    !is_node_ready(node) && taints.any(|taint| taint.key == OUT_OF_SERVICE)
}

/// Returns whether a node is being drained.
pub fn is_draining(node: &Node) -> bool {
    let Some(spec) = &node.spec else { return false };
    let mut taints = spec.taints.iter().flatten();
    spec.unschedulable == Some(true) || taints.any(|taint| LEAVING.contains(&taint.key.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn check(pod: Value, expected: &Stage) {
        let pod: Pod = serde_json::from_value(pod).unwrap();
        assert_eq!(stage(&pod), *expected, "{pod:?}");
    }

    #[test]
    fn an_oom_kill_is_found_after_the_container_has_restarted() {
        for (reason, expected) in [("OOMKilled", Some("redis")), ("Error", None)] {
            let pod = json!({ "status": { "containerStatuses": [{
                "name": "redis", "state": { "running": {} },
                "lastState": { "terminated": { "exitCode": 137, "reason": reason } },
            }] } });
            assert_eq!(oom_killed(&serde_json::from_value(pod).unwrap()).as_deref(), expected);
        }
    }

    #[test]
    fn the_stage_of_a_pod_follows_from_its_status() {
        let waiting = |reason: &str| {
            json!({ "status": { "phase": "Pending", "containerStatuses": [{
                "name": "redis", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": { "waiting": { "reason": reason, "message": "back-off" } },
            }] } })
        };
        check(json!({}), &Stage::Starting);
        check(waiting("ContainerCreating"), &Stage::Starting);
        check(
            waiting("ImagePullBackOff"),
            &Stage::Stuck("redis: ImagePullBackOff back-off".to_owned()),
        );
        let mut failed = waiting("CrashLoopBackOff");
        let end =
            json!({ "terminated": { "exitCode": 1, "reason": "Error", "message": "no backup\n" } });
        failed["status"]["containerStatuses"][0]["lastState"] = end;
        check(failed, &Stage::Stuck("redis: CrashLoopBackOff no backup".to_owned()));
        let ready = json!([{ "type": "Ready", "status": "True" }]);
        check(json!({ "status": { "phase": "Running", "conditions": ready } }), &Stage::Ready);
        check(json!({ "status": { "phase": "Failed" } }), &Stage::Terminated);
        let ending = json!({ "deletionTimestamp": "2026-01-01T00:00:00Z" });
        check(
            json!({ "metadata": ending, "status": { "conditions": ready } }),
            &Stage::Terminating,
        );
    }

    #[test]
    fn restore_pod_reports_its_failure() {
        let end =
            |code: i32| json!({ "terminated": { "exitCode": code, "message": "no backup\n" } });
        let wait = json!({ "waiting": { "reason": "CrashLoopBackOff" } });
        let run = json!({ "running": {} });
        for (phase, state, last, expected) in [
            ("Running", run.clone(), json!({}), (false, None)),
            ("Running", wait, end(1), (false, Some("no backup"))),
            ("Running", run, end(1), (false, Some("no backup"))),
            ("Succeeded", end(0), json!({}), (true, None)),
        ] {
            let status = json!({ "phase": phase, "containerStatuses": [{
                "name": "restore", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": state, "lastState": last,
            }] });
            let pod: Pod = serde_json::from_value(json!({ "status": status })).unwrap();
            let RestorePod { is_done, failure_message, .. } = restorer(&pod);
            assert_eq!((is_done, failure_message.as_deref()), expected, "{status}");
        }
    }

    #[test]
    fn cordoned_node_counts_as_draining() {
        let node = |spec: Value| serde_json::from_value::<Node>(json!({ "spec": spec })).unwrap();
        assert!(is_draining(&node(json!({ "unschedulable": true }))));
        let taint = json!([{ "key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule" }]);
        assert!(is_draining(&node(json!({ "taints": taint }))));
        assert!(!is_draining(&node(json!({}))) && !is_node_ready(&node(json!({}))));
    }
}
