//! Submits requests to the operator and waits for them to complete.

use super::handle::{GroupHandle, Member, error_message, fenced};
use crate::annotations::{FENCED, PROMOTE, RESTARTED_AT};
use crate::facts::Role;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use std::time::Duration;

/// How long to wait for the operator to complete a request.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The maximum number of attempts at an update that conflicts with concurrent changes.
const TRIES: usize = 10;
/// The polling interval.
const PAUSE: Duration = Duration::from_millis(500);

/// Requests the promotion of `pod` and waits until it is the primary.
///
/// # Errors
/// Returns a message if the pod cannot be promoted or the request times out.
pub(super) async fn promote(found: &GroupHandle, pod: &str) -> Result<String, String> {
    let name = found.object.name_any();
    let member = member(found, pod).await?;
    match member.report.map_err(|reason| format!("cannot get the status of {pod}: {reason}"))? {
        report if report.role == Role::Primary => {
            return Ok(format!("{pod} is the primary of {name}\n"));
        }
        report if report.role != Role::Replica => {
            return Err(format!("cannot promote {pod}: it is not a replica"));
        }
        report if !report.is_in_sync => {
            return Err(format!(
                "cannot promote {pod}: it is not in sync with the primary, so writes would be lost"
            ));
        }
        _ => {}
    }
    annotate(found, PROMOTE, json!(pod)).await?;
    let leads =
        |member: &Member| member.report.as_ref().is_ok_and(|report| report.role == Role::Primary);
    if until(found, pod, leads).await? {
        return Ok(format!("{pod} is the primary of {name}\n"));
    }
    // Withdraw the request, or it could be executed unexpectedly later.
    annotate(found, PROMOTE, Value::Null).await?;
    Err(timeout_message(found, &format!("{pod} was not promoted")))
}

/// Requests a rolling restart of all pods.
///
/// # Errors
/// Returns an error if the request to the API server fails.
pub(super) async fn restart(found: &GroupHandle) -> Result<String, String> {
    let now = Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    annotate(found, RESTARTED_AT, json!(now)).await?;
    let name = found.object.name_any();
    Ok(format!("the pods of {name} will be replaced one at a time, the primary last\n"))
}

/// Requests that the server of `pod` be stopped, or started again if `is_off` is set, and waits for the change.
///
/// # Errors
/// Returns a message if the request fails or times out.
pub(super) async fn fence(found: &GroupHandle, pod: &str, is_off: bool) -> Result<String, String> {
    member(found, pod).await?;
    list(found, pod, !is_off).await?;
    let state =
        if is_off { "is running again" } else { "is stopped; its pod and data are retained" };
    let has_followed = |member: &Member| {
        member.report.as_ref().is_ok_and(|report| (report.role == Role::Unknown) != is_off)
    };
    if until(found, pod, has_followed).await? {
        Ok(format!("the server of {pod} {state}\n"))
    } else {
        Err(timeout_message(found, &format!("{pod} did not apply the change")))
    }
}

/// Adds `pod` to the list of fenced pods or removes it, and retries after a concurrent update.
async fn list(found: &GroupHandle, pod: &str, is_fenced: bool) -> Result<(), String> {
    let objects = found.objects();
    let name = found.object.name_any();
    for _ in 0..TRIES {
        let object = objects.get(&name).await.map_err(error_message)?;
        let mut fenced = fenced(&object);
        fenced.retain(|known| known != pod);
        fenced.extend(is_fenced.then(|| pod.to_owned()));
        let value = if fenced.is_empty() { Value::Null } else { json!(fenced.join(",")) };
        let change = Patch::Merge(json!({ "metadata": {
            "annotations": { FENCED: value }, "resourceVersion": object.resource_version(),
        }}));
        match objects.patch(&name, &PatchParams::default(), &change).await {
            Err(kube::Error::Api(status)) if status.is_conflict() => {}
            patched => return patched.map(drop).map_err(error_message),
        }
    }
    Err(format!("cannot update {name}: too many conflicting updates; try again"))
}

/// Sets or removes an annotation on the custom resource.
async fn annotate(found: &GroupHandle, name: &str, value: Value) -> Result<(), String> {
    let change = Patch::Merge(json!({ "metadata": { "annotations": { name: value } } }));
    let object = found.object.name_any();
    let patched = found.objects().patch(&object, &PatchParams::default(), &change).await;
    patched.map(drop).map_err(error_message)
}

async fn member(found: &GroupHandle, pod: &str) -> Result<Member, String> {
    let members = found.members().await?;
    let names: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
    let member = members.into_iter().find(|member| member.name == pod);
    member.ok_or_else(|| {
        format!("{} has no pod {pod}; its pods are: {}", found.object.name_any(), names.join(", "))
    })
}

/// Waits until `holds` is true for a pod. Returns false on timeout.
async fn until(
    found: &GroupHandle,
    pod: &str,
    holds: impl Fn(&Member) -> bool,
) -> Result<bool, String> {
    let poll = async {
        loop {
            if found.members().await?.iter().any(|member| member.name == pod && holds(member)) {
                return Ok(true);
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::time::timeout(TIMEOUT, poll).await.unwrap_or(Ok(false))
}

fn timeout_message(found: &GroupHandle, what: &str) -> String {
    let kind = &found.kind.kind;
    let name = found.object.name_any();
    format!(
        "{what} within {} s; check that the operator is running, and see `kubectl describe {kind} {name} -n {}`",
        TIMEOUT.as_secs(),
        found.namespace
    )
}
