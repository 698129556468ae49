//! The operator, installed as a user does, and sent away.

use super::space::{READY_MS, kubectl};
use crate::failure::Outcome;
use crate::{run, wait, workspace};
use std::process::Command;

/// Where it is, and what it is called there.
const SPACE: &str = "--namespace=redoubt-system";
const NAME: &str = "redoubt-operator";
/// One works, the other waits.
const PODS: usize = 2;

/// Installs it with Helm, and waits until it is there.
///
/// # Errors
/// When the chart is refused, or its pods do not start.
pub fn install() -> Outcome {
    deploy(env!("CARGO_PKG_VERSION"))
}

/// Installs or upgrades it with the image of this tag.
///
/// # Errors
/// See [`install`].
pub fn deploy(tag: &str) -> Outcome {
    let mut helm = Command::new("helm");
    helm.args(["upgrade", "--install", NAME, SPACE, "--create-namespace", "--force-conflicts"]);
    helm.args(["--set", &format!("image.tag={tag}")]);
    run::output(helm.arg(workspace::root().join("deploy/helm/redoubt-operator")))?;
    kubectl(&[SPACE, "rollout", "status", "deployment", NAME, "--timeout=4m"])?;
    running(PODS)
}

/// The restart counts of its pods.
///
/// # Errors
/// When the API server does not answer.
pub fn restarts() -> Outcome<String> {
    kubectl(&[
        SPACE,
        "get",
        "pods",
        "-o=jsonpath={.items[*].status.containerStatuses[*].restartCount}",
    ])
}

/// Ends all of its pods.
///
/// # Errors
/// When they stay.
pub fn send_away() -> Outcome {
    scale(0)
}

/// Starts them again.
///
/// # Errors
/// When they do not come.
pub fn bring_back() -> Outcome {
    scale(PODS)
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
