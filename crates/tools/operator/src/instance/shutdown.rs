//! The graceful shutdown of a pod.
//!
//! A primary that receives SIGTERM switches over and exits before Services and cluster clients have followed, so their
//! connections are refused. The agent therefore requests the switchover itself, and signals the server only after it has
//! forwarded or redirected those clients. kube-proxy routes to a terminating pod as long as a Service has no other.

use super::Agent;
use super::connector::{Connector, call};
use super::control::with_server;
use super::observation::Observation;
use super::shared::ServerStart;
use crate::facts::Role;
use base::Millis;
use client::member;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_millis(500);
/// The interval between switchover requests, until one is accepted.
const RETRY_INTERVAL: Millis = Millis(250);
/// How long a switchover may take, including the reconnection to the new primary.
const SWITCHOVER_MAX: Millis = Millis(5_000);
/// How long a former primary of a cluster redirects clients.
const REDIRECT_TIME: Millis = Millis(5_000);
/// How long a former primary may postpone its shutdown; see [`super::forwarding`].
const DRAIN_MAX: Millis = Millis(15_000);

/// A shutdown that has been requested, before the server is signalled.
#[derive(Debug)]
pub(super) struct Shutdown {
    start: Millis,
    /// When to request a switchover; `None` once a request has been accepted.
    next_request: Option<Millis>,
    /// When the server was last observed as a primary.
    last_primary: Option<Millis>,
}

impl Shutdown {
    pub(super) fn new(now: Millis) -> Shutdown {
        Shutdown { start: now, next_request: Some(now), last_primary: None }
    }

    /// Advances the shutdown. Returns whether the server is to be signalled now.
    pub(super) fn advance(&mut self, agent: &Agent, now: Millis) -> bool {
        // Outside of Kubernetes, there is no Service to wait for.
        let Some(started) = agent.shared.running().filter(|_| agent.kubernetes.is_some()) else {
            return true;
        };
        let observed = agent.shared.observed();
        let is_sharded = started.mounted.facts.is_sharded;
        let redirects =
            is_sharded && self.last_primary.is_some_and(|at| now.since(at) < REDIRECT_TIME);
        if !self.must_wait(&observed, redirects || agent.shared.is_routed(), now) {
            return true;
        }
        if observed.role == Role::Primary {
            self.last_primary = Some(now);
            if self.next_request.is_some_and(|at| now >= at) {
                let is_accepted = request_switchover(agent, &started) == Some(true);
                self.next_request = (!is_accepted).then_some(now + RETRY_INTERVAL);
            }
        }
        false
    }

    /// Returns whether the server should keep running. `is_routed` specifies whether it may still receive new clients.
    fn must_wait(&self, observed: &Observation, is_routed: bool, now: Millis) -> bool {
        let is_early = now.since(self.start) < SWITCHOVER_MAX;
        let is_switching = is_early && self.next_request.is_none();
        match observed.role {
            Role::Primary => is_switching || is_early && observed.replicas > 0,
            // Without a primary, as when the entire group is deleted, there is nothing to forward to.
            Role::Replica => {
                is_routed && now.since(self.start) < DRAIN_MAX && (is_early || observed.is_in_sync)
            }
            // A role change closes the watcher's connection.
            Role::Unknown => is_switching || is_routed && is_early,
            Role::Witness => false,
        }
    }
}

/// Returns whether the sentinel, or a replica in a cluster, has accepted a request for a switchover.
fn request_switchover(agent: &Agent, started: &ServerStart) -> Option<bool> {
    let facts = &started.mounted.facts;
    let connector = Connector::new(&started.mounted, &agent.shared.passwords(), &agent.paths);
    if !facts.is_sharded {
        let mut sentinel = connector.sentinel(&agent.options.server_host(), TIMEOUT);
        return Some(call(&mut sentinel, &["SENTINEL", "FAILOVER", &facts.name])?.is_status("OK"));
    }
    let nodes = with_server(agent, started, TIMEOUT, |server| {
        server.call(&["CLUSTER", "NODES"]).map_err(|error| error.to_string())
    });
    let nodes = member::read(&nodes.ok()?.as_text()?)?;
    let id = &nodes.iter().find(|node| node.is_myself())?.id;
    let mut replicas =
        nodes.iter().filter(|node| node.primary.as_ref() == Some(id) && node.is_reachable());
    Some(replicas.any(|node| {
        let reply = call(&mut connector.server(&node.host, TIMEOUT), &["CLUSTER", "FAILOVER"]);
        reply.is_some_and(|reply| reply.is_status("OK"))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_runs_until_its_clients_have_moved() {
        for (role, replicas, is_in_sync, is_routed, elapsed, expected) in [
            (Role::Primary, 2, true, true, Millis(0), true),
            (Role::Primary, 2, true, true, SWITCHOVER_MAX, false),
            (Role::Primary, 0, true, true, Millis(0), false),
            (Role::Unknown, 0, true, true, Millis(100), true),
            (Role::Replica, 0, false, true, Millis(100), true),
            (Role::Replica, 0, false, true, SWITCHOVER_MAX, false),
            (Role::Replica, 0, true, true, SWITCHOVER_MAX, true),
            (Role::Replica, 0, true, true, DRAIN_MAX, false),
            (Role::Replica, 0, true, false, Millis(0), false),
        ] {
            let observed = Observation { role, replicas, is_in_sync, ..Observation::default() };
            let waits = Shutdown::new(Millis(0)).must_wait(&observed, is_routed, elapsed);
            assert_eq!(waits, expected, "{observed:?} {is_routed} {elapsed}");
        }
    }
}
