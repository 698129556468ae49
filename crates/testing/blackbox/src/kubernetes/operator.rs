//! Installs, stops and restarts the operator.

use super::namespace::{READY_MS, kubectl};
use harness::failure::Outcome;
use harness::{run, wait, workspace};
use std::process::Command;

/// The `kubectl` option that selects the operator's namespace.
const SPACE: &str = "--namespace=redoubt-system";
const NAME: &str = "redoubt-operator";
/// The number of operator pods: a leader and a standby.
const PODS: usize = 2;

/// Installs the operator with Helm and waits until it is ready.
///
/// # Errors
/// Returns an error if the chart is rejected or the pods do not start.
pub fn install() -> Outcome {
    deploy(env!("CARGO_PKG_VERSION"))
}

/// Installs or upgrades the operator with the image tag `tag`.
///
/// # Errors
/// See [`install`].
pub fn deploy(tag: &str) -> Outcome {
    let mut helm = Command::new("helm");
    helm.args(["upgrade", "--install", NAME, SPACE, "--create-namespace", "--force-conflicts"]);
    helm.args(["--set", &format!("image.tag={tag}")]);
    // A development build needs more CPU time than the chart requests.
    helm.args(["--set", "resources.requests.cpu=1"]);
    run::output(helm.arg(workspace::root().join("deploy/helm/redoubt-operator")))?;
    kubectl(&[SPACE, "rollout", "status", "deployment", NAME, "--timeout=4m"])?;
    running(PODS)
}

/// Returns the restart counts of the operator's pods.
///
/// # Errors
/// Returns an error if the API server does not respond.
pub fn restarts() -> Outcome<String> {
    kubectl(&[
        SPACE,
        "get",
        "pods",
        "-o=jsonpath={.items[*].status.containerStatuses[*].restartCount}",
    ])
}

/// Returns the node of the operator's leader.
///
/// # Errors
/// Returns an error if the API server does not respond.
pub fn leader_node() -> Outcome<String> {
    let pod = kubectl(&[SPACE, "get", "leases", "-o=jsonpath={.items[0].spec.holderIdentity}"])?;
    kubectl(&[SPACE, "get", "pod", &pod, "-o=jsonpath={.spec.nodeName}"])
}

/// Scales the operator to zero.
///
/// # Errors
/// Returns an error if the pods do not terminate in time.
pub fn stop() -> Outcome {
    scale(0)
}

/// Scales the operator back up.
///
/// # Errors
/// Returns an error if the pods do not become ready in time.
pub fn restart() -> Outcome {
    scale(PODS)
}

/// Deletes the operator's pods and waits for their replacements.
///
/// # Errors
/// Returns an error if the new pods do not become ready in time.
pub fn replace_pods() -> Outcome {
    kubectl(&[SPACE, "delete", "pods", "--all"])?;
    running(PODS)
}

fn scale(count: usize) -> Outcome {
    kubectl(&[SPACE, "scale", "deployment", NAME, &format!("--replicas={count}")])?;
    running(count)
}

fn running(count: usize) -> Outcome {
    let path = "-o=jsonpath={.items[*].status.containerStatuses[*].ready}";
    wait::until("the operator's pods", READY_MS, || {
        let found = kubectl(&[SPACE, "get", "pods", path]).ok()?;
        let ready = found.split_whitespace().filter(|word| *word == "true").count();
        (ready == count && found.split_whitespace().count() == count).then_some(())
    })
}
