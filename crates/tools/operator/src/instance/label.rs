//! Publishes the primary to Kubernetes through the lease and through the pod labels that Services select.
//!
//! The sentinels choose the primary, so this module demotes one in only one case: the lease is held by a pod that was
//! elected in a later epoch and is the primary. This server was then isolated during that election, and becomes a
//! replica of the new primary.
//!
//! While a primary is isolated, it renews the lease often, and [extends](isolation) the time for which its fence allows
//! writes if the other pods cannot elect a successor.

use super::Agent;
use super::connector::{Connector, call, refusal};
use super::control::with_server;
use super::isolation;
use super::lease::{Kubernetes, LeaseState};
use super::lost_pods;
use super::observation::Observation;
use super::sentinels::Sentinels;
use super::shared::ServerStart;
use crate::facts::{IN_SERVICE_LABEL, Role};
use crate::group::Labels;
use base::{HostPort, Millis};
use std::thread;
use std::time::Duration;

/// The interval for polling the watcher's observation.
const PERIOD: Duration = Duration::from_millis(25);
/// The interval at which an unchanged lease and labels are rewritten.
const RENEW: Millis = Millis(10_000);
/// The renewal interval while the other sentinels are unreachable.
const RENEW_ISOLATED: Millis = Millis(250);
/// The retry interval after a failed request.
const RETRY: Millis = Millis(500);
/// How long a former primary leaves its label to the new one, which labels itself first. A Service without a pod would
/// refuse connections.
const SUCCESSOR_WAIT: Millis = Millis(2_000);
/// The timeout for a server's reply.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The role to publish, and the server start that it applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RoleUpdate {
    leads: bool,
    epoch: u64,
    number: u64,
}

/// The ownership of the lease from a primary's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseOwner {
    /// This pod holds the lease or may acquire it.
    ThisPod,
    /// Another pod was elected in a later epoch.
    OtherPod,
}

fn lease_owner(held: &LeaseState, pod: &str, epoch: u64) -> LeaseOwner {
    let is_own = held.holder.is_empty() || held.holder == pod || held.epoch <= epoch;
    if is_own { LeaseOwner::ThisPod } else { LeaseOwner::OtherPod }
}

/// Returns the role to publish, or `None` while it is undetermined.
fn role_update(observed: &Observation, is_sharded: bool, number: u64) -> Option<RoleUpdate> {
    let leads = if is_sharded { observed.role == Role::Primary } else { observed.leads() };
    let is_clear = leads || observed.role == Role::Replica;
    is_clear.then_some(RoleUpdate { leads, epoch: observed.epoch, number })
}

/// Publishes the role for the life of the process.
pub(super) fn run(agent: &Agent) {
    let Some(kubernetes) = &agent.kubernetes else { return };
    let mut published = None;
    let mut tried = Millis(0);
    let mut last_error = String::new();
    let mut held = None;
    let mut demoted = None;
    loop {
        thread::sleep(PERIOD);
        let Some(started) = agent.shared.running().filter(|started| !started.is_witness) else {
            continue;
        };
        let is_sharded = started.mounted.facts.is_sharded;
        let observed = agent.shared.observed();
        let Some(role_update) = role_update(&observed, is_sharded, started.number) else {
            continue;
        };
        let now = base::clock::monotonic();
        let was_primary = |last: &RoleUpdate| last.leads && last.number == started.number;
        let is_demoted =
            !is_sharded && !role_update.leads && published.as_ref().is_some_and(was_primary);
        demoted = demoted.or(Some(now)).filter(|_| is_demoted);
        if demoted.is_some_and(|at| now.since(at) < SUCCESSOR_WAIT) {
            continue;
        }
        let is_isolated = role_update.leads && is_isolated(agent, &observed);
        let is_new = published.as_ref() != Some(&role_update);
        let period = match () {
            () if !last_error.is_empty() => RETRY,
            () if is_new => Millis(0),
            () if is_isolated => RENEW_ISOLATED,
            () => RENEW,
        };
        if now.since(tried) < period {
            continue;
        }
        let result = publish_role(agent, kubernetes, &started, &role_update, &mut held, is_new);
        tried = base::clock::monotonic();
        let error =
            result.err().map(|error| format!("cannot label the pod with its role: {error}"));
        agent.shared.set_label(role_update.leads, error.clone());
        let text = error.unwrap_or_default();
        if text.is_empty() {
            published = Some(role_update);
        } else {
            held = None;
        }
        if text != last_error && !text.is_empty() {
            super::log(&text);
        }
        last_error = text;
    }
}

fn publish_role(
    agent: &Agent,
    kubernetes: &Kubernetes,
    started: &ServerStart,
    role_update: &RoleUpdate,
    held: &mut Option<LeaseState>,
    is_new: bool,
) -> Result<(), String> {
    let facts = agent.shared.facts();
    let pod = agent.options.pod.as_str();
    if !role_update.leads {
        *held = None;
        return kubernetes.label(pod, [(pod, &in_service(&facts.replica_labels, true))]);
    }
    if !facts.is_sharded && !take_lease(agent, kubernetes, started, role_update.epoch, held)? {
        return Ok(());
    }
    // The old primary rejects or forwards writes, so its label does not have to be removed first.
    let loses = |name: &str| is_new && !facts.is_sharded && name != pod;
    let others = facts.servers.iter().filter(|peer| loses(&peer.name));
    let others = others.map(|peer| (peer.name.as_str(), &facts.replica_labels));
    // Label this pod first: clients are waiting for it, and the first request uses the open connection.
    let own = in_service(&facts.primary_labels, true);
    kubernetes.label(pod, [(pod, &own)].into_iter().chain(others))?;
    // A pod that is still running labels itself again.
    let lost = if is_new { lost_pods::find(agent, started, &facts) } else { Vec::new() };
    let labels = in_service(&facts.replica_labels, false);
    kubernetes.label(pod, lost.into_iter().map(|peer| (peer.name.as_str(), &labels)))
}

/// Returns the labels of a role, and the label that admits a pod to the Services or removes it from all of them.
fn in_service(role: &Labels, is_in_service: bool) -> Labels {
    let mut labels = role.clone();
    labels.insert(IN_SERVICE_LABEL.to_owned(), is_in_service.to_string());
    labels
}

/// Acquires or renews the lease. Returns false if it belongs to a newer primary.
fn take_lease(
    agent: &Agent,
    kubernetes: &Kubernetes,
    started: &ServerStart,
    epoch: u64,
    held: &mut Option<LeaseState>,
) -> Result<bool, String> {
    let facts = &started.mounted.facts;
    let pod = agent.options.pod.as_str();
    let observed = agent.shared.observed();
    // The voters have elected this server and fence it themselves, so the lease is only a record.
    let is_voter = observed.voter().is_some();
    loop {
        let known = match held.take() {
            Some(known) => known,
            None => kubernetes.lease(facts)?,
        };
        if !is_voter
            && lease_owner(&known, pod, epoch) == LeaseOwner::OtherPod
            && yields_to(agent, started, &known)?
        {
            return Ok(false);
        }
        // After a concurrent update, read the lease again.
        *held = kubernetes.give(&known, facts, pod, epoch)?;
        if held.is_some() {
            if is_isolated(agent, &observed) {
                extend_server_lease(agent, kubernetes, started);
            }
            return Ok(true);
        }
    }
}

/// Returns how long a primary may accept writes after it has reached the sentinels.
fn lease_duration(agent: &Agent) -> Millis {
    Millis(Sentinels::read(&agent.shared.facts()).down_after().0 / 2)
}

/// Returns whether the lease that the other sentinels have granted to a primary is running out.
fn is_isolated(agent: &Agent, observed: &Observation) -> bool {
    observed.voter().is_none()
        && observed.lease_ms.is_some_and(|left| left < lease_duration(agent).0 / 2)
}

/// Lets the server accept writes for as long as a failover is ruled out. If that fails, it pauses them until the next renewal.
fn extend_server_lease(agent: &Agent, kubernetes: &Kubernetes, started: &ServerStart) {
    let facts = &*agent.shared.facts();
    let pod = agent.options.pod.as_str();
    let observed = agent.shared.observed();
    let extend = |end: Millis| send_to_server(agent, started, &["EXTENDLEASE", &end.0.to_string()]);
    let end = isolation::lease_end(kubernetes, facts, pod, &observed, lease_duration(agent));
    if let Err(reason) = end.and_then(|end| end.map_or(Ok(()), extend)) {
        super::log(&format!("cannot extend the server's lease: {reason}"));
    }
}

fn send_to_server(agent: &Agent, started: &ServerStart, args: &[&str]) -> Result<(), String> {
    with_server(agent, started, TIMEOUT, |server| {
        refusal(&server.call(args).map_err(|error| error.to_string())?)
    })
}

/// Makes this server a replica of the pod that was elected later. Returns false if that pod is not a primary: the group
/// may have lost its election state and restarted its epochs.
fn yields_to(agent: &Agent, started: &ServerStart, held: &LeaseState) -> Result<bool, String> {
    let facts = agent.shared.facts();
    let Some(holder) = facts.servers.iter().find(|peer| peer.name == held.holder) else {
        return Ok(false);
    };
    let connector = Connector::new(&started.mounted, &agent.shared.passwords(), &agent.paths);
    let reply = call(&mut connector.server(&holder.host, TIMEOUT), &["INFO", "replication"])
        .ok_or_else(|| format!("the server at {} does not respond", holder.host))?;
    let mut observed = Observation::default();
    observed.read_info(&reply.as_text().unwrap_or_default(), &holder.host);
    if observed.role != Role::Primary {
        return Ok(false);
    }
    super::log(&format!(
        "{} was elected primary in the later epoch {}; becoming its replica",
        held.holder, held.epoch
    ));
    let HostPort { host, port } = connector.server_at(&holder.host);
    send_to_server(agent, started, &["REPLICAOF", &host, &port.to_string()])?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_election_takes_the_role_away() {
        for (holder, held_epoch, epoch, expected) in [
            ("", 0, 0, LeaseOwner::ThisPod),
            ("a", 9, 3, LeaseOwner::ThisPod),
            ("b", 2, 3, LeaseOwner::ThisPod),
            ("b", 3, 3, LeaseOwner::ThisPod),
            ("b", 4, 3, LeaseOwner::OtherPod),
        ] {
            let mut held = LeaseState::default();
            (held.holder, held.epoch) = (holder.to_owned(), held_epoch);
            assert_eq!(lease_owner(&held, "a", epoch), expected, "{holder} {held_epoch} {epoch}");
        }
    }

    #[test]
    fn role_is_not_published_before_the_sentinel_agrees() {
        let observed = |role, named: Option<&str>| Observation {
            role,
            primary: "a.x".to_owned(),
            named: named.map(|host| HostPort::new(host, 6379)),
            epoch: 4,
            ..Observation::default()
        };
        let leads = |observed: &Observation, is_sharded| {
            role_update(observed, is_sharded, 1).map(|role_update| role_update.leads)
        };
        assert_eq!(leads(&observed(Role::Primary, None), false), None);
        assert_eq!(leads(&observed(Role::Primary, Some("b.x")), false), None);
        assert_eq!(leads(&observed(Role::Primary, Some("a.x")), false), Some(true));
        assert_eq!(leads(&observed(Role::Primary, None), true), Some(true));
        assert_eq!(leads(&observed(Role::Replica, Some("a.x")), false), Some(false));
        assert_eq!(leads(&observed(Role::Unknown, Some("a.x")), false), None);
    }
}
