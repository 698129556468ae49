//! Decides how long a primary may accept writes while its sentinel does not reach the others.
//!
//! The sentinels elect a primary without Kubernetes, so access to the API server does not rule out a failover. The agent
//! therefore looks for other evidence that a pod is not voting for one, and counts it as a [lease](lineage::lease) from
//! that pod: its sentinel is not running, or its server replicates from this one.
//!
//! A node that Kubernetes cannot reach may still run its pods, so that is evidence only if the user has chosen so.

use super::lease::Kubernetes;
use super::observation::Observation;
use crate::facts::{Facts, Peer, SENTINEL_PORT};
use base::Millis;
use k8s_openapi::api::core::v1::Pod;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

/// How long to wait for a pod to refuse a connection.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// Returns the Unix time until which the pods other than `own` cannot elect a primary, if that is in the future.
///
/// # Errors
/// Returns an error if a request to the API server fails.
pub(super) fn lease_end(
    kubernetes: &Kubernetes,
    facts: &Facts,
    own: &str,
    observed: &Observation,
    duration: Millis,
) -> Result<Option<Millis>, String> {
    let now = base::clock::unix();
    let start = |peer: &Peer| {
        if !kubernetes.pod(&peer.name)?.as_ref().is_some_and(|pod| may_vote(pod, facts)) {
            return Ok(Some(now));
        }
        Ok(observed.last_ack(&peer.host))
    };
    let others = facts.servers.iter().chain(&facts.witnesses).filter(|peer| peer.name != own);
    let starts = others.map(start).collect::<Result<Vec<_>, String>>()?;
    // Those without a lease must be at most half of all pods.
    let needed = starts.len() / 2;
    let end = lineage::lease::end(starts.into_iter(), needed, duration).unwrap_or(now + duration);
    Ok((end > now).then_some(end))
}

/// Returns false if the pod's sentinel is known not to be running. Connects by address, because DNS may be stale.
fn may_vote(pod: &Pod, facts: &Facts) -> bool {
    running_address(pod, facts).is_some_and(|address| {
        let sentinel = SocketAddr::new(address, SENTINEL_PORT);
        !TcpStream::connect_timeout(&sentinel, PROBE_TIMEOUT)
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    })
}

/// Returns the address of a pod, unless it has not started, has ended, or is assumed to have stopped with its node.
fn running_address(pod: &Pod, facts: &Facts) -> Option<IpAddr> {
    let status = pod.status.as_ref()?;
    let condition = |kind: &str| status.conditions.iter().flatten().find(|one| one.type_ == kind);
    // The node controller changes only `Ready`, and gives no reason. The kubelet always gives one.
    let is_lost = !facts.waits_for_nodes
        && condition("Ready").is_some_and(|one| one.status != "True" && one.reason.is_none());
    let has_ended = matches!(status.phase.as_deref(), Some("Failed" | "Succeeded"));
    status.pod_ip.as_ref().filter(|_| !is_lost && !has_ended)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_that_is_not_ready_is_running_unless_its_node_is_assumed_to_have_stopped() {
        for (phase, ready, reason, waits_for_nodes, is_running) in [
            ("Running", "True", None, false, true),
            ("Running", "False", Some("ContainersNotReady"), false, true),
            ("Pending", "False", Some("ContainersNotReady"), false, true),
            ("Running", "False", None, false, false),
            ("Running", "False", None, true, true),
            ("Failed", "False", Some("PodFailed"), true, false),
        ] {
            let conditions = [json!({ "type": "Ready", "status": ready, "reason": reason })];
            let status = json!({ "phase": phase, "podIP": "10.0.0.7", "conditions": conditions });
            let pod = serde_json::from_value(json!({ "status": status })).unwrap();
            let facts = Facts { waits_for_nodes, ..Facts::default() };
            assert_eq!(running_address(&pod, &facts).is_some(), is_running, "{status}");
        }
        assert_eq!(running_address(&Pod::default(), &Facts::default()), None);
    }
}
