//! Detects when the pod's DNS name resolves to its address.
//!
//! DNS servers cache the address of a pod's predecessor, or its absence, typically for 30 s. The pod replicates meanwhile, but
//! cannot vote or take over as the primary. So the operator waits before it replaces the next pod.

use super::Agent;
use std::net::ToSocketAddrs;
use std::thread;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A cluster has several DNS servers, each with a cache of its own.
const CONFIRMATIONS: u32 = 3;

/// Returns once the name resolves.
pub(super) fn run(agent: &Agent) {
    let Some(ip) = agent.options.ip.filter(|_| agent.kubernetes.is_some()) else { return };
    agent.shared.set_stale_name(true);
    let mut confirmed = 0;
    while confirmed < CONFIRMATIONS {
        thread::sleep(POLL_INTERVAL);
        let Some(started) = agent.shared.running() else { continue };
        // The final dot bypasses /etc/hosts, where the kubelet lists the pod's own fully qualified name.
        let is_qualified = started.host.split('.').next_back() != Some("svc");
        let name = format!("{}{}", started.host, if is_qualified { "." } else { "" });
        let found = (name.as_str(), 0).to_socket_addrs();
        let is_current = found.is_ok_and(|mut all| all.any(|address| address.ip() == ip));
        confirmed = if is_current { confirmed + 1 } else { 0 };
    }
    agent.shared.set_stale_name(false);
}
