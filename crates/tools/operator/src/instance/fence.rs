//! Pauses writes on an isolated primary before the other sentinels can elect a new one.
//!
//! An election is possible if the primary cannot reach more than half of all sentinels. The primary may still continue
//! while it renews its lease, because a new primary first acquires that lease. It is therefore isolated once it has
//! neither reached enough sentinels nor renewed the lease for half of `down-after-milliseconds`. All times are measured
//! on the local monotonic clock.

use super::Agent;
use super::connector::{Connector, call};
use super::sentinels::Sentinels;
use super::shared::ServerStart;
use crate::facts::Role;
use base::Millis;
use client::Client;
use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

/// The maximum interval between two rounds of pings.
const PERIOD_MAX_MS: u64 = 500;
/// The duration of each write pause. It expires unless renewed, so a crashed agent does not leave its server paused.
const PAUSE_MS: &str = "5000";
/// The interval at which the pause is renewed.
const AGAIN_AFTER: Millis = Millis(1_000);

/// The connection to another sentinel, and the time of its last reply.
#[derive(Debug, Default)]
struct SentinelLink {
    client: Option<Client>,
    last_reply: Option<Millis>,
}

/// The reachability of the other sentinels, and the state of the write pause.
#[derive(Debug, Default)]
struct Fence {
    others: BTreeMap<String, SentinelLink>,
    server: Option<Client>,
    leads_since: Option<Millis>,
    /// When writes were last paused.
    paused: Option<Millis>,
}

/// Runs the isolation check for the life of the process.
pub(super) fn run(agent: &Agent) {
    let mut fence = Fence::default();
    loop {
        let running = agent.shared.running().filter(|started| !started.is_witness);
        let running = running.filter(|started| !started.mounted.facts.is_sharded);
        let Some(started) = running else {
            fence = Fence::default();
            thread::sleep(Duration::from_millis(PERIOD_MAX_MS));
            continue;
        };
        let down_after = Sentinels::read(&started.mounted.facts).down_after();
        fence.ping_sentinels(agent, &started, down_after);
        fence.update(agent, &started, down_after);
        thread::sleep(Duration::from_millis((down_after.0 / 20).min(PERIOD_MAX_MS)));
    }
}

/// Returns the last time at which enough of `others` had replied that the rest could not elect a primary without this
/// pod.
fn last_quorum_contact(others: &[Option<Millis>], now: Millis) -> Option<Millis> {
    let voters = others.len() + 1;
    // The rest must not be a majority, so it may be at most half of all voters.
    let Some(last) = others.len().saturating_sub(voters / 2).checked_sub(1) else {
        return Some(now);
    };
    let mut last_reply: Vec<_> = others.to_vec();
    last_reply.sort_unstable_by(|one, other| other.cmp(one));
    last_reply.get(last).copied().flatten()
}

/// Returns whether a server that became the primary at `since` is isolated.
fn is_isolated(
    now: Millis,
    since: Millis,
    last_reply: Option<Millis>,
    renewed: Option<Millis>,
    down_after: Millis,
) -> bool {
    let last = [Some(since), last_reply, renewed].into_iter().flatten().max().unwrap_or(since);
    now.since(last) >= Millis(down_after.0 / 2)
}

impl Fence {
    /// Pings every other sentinel.
    fn ping_sentinels(&mut self, agent: &Agent, started: &ServerStart, down_after: Millis) {
        let facts = &started.mounted.facts;
        let members = facts.servers.iter().chain(&facts.witnesses);
        let hosts: Vec<&str> = members
            .filter(|peer| peer.name != agent.options.pod)
            .map(|peer| peer.host.as_str())
            .collect();
        self.others.retain(|host, _| hosts.contains(&host.as_str()));
        let connector = Connector::new(&started.mounted, &agent.shared.passwords(), &agent.paths);
        // Even if all sentinels time out, the round must finish before the fence is due.
        let timeout = down_after.0 / 4 / (hosts.len() as u64 + 1);
        let timeout = Duration::from_millis(timeout.clamp(20, PERIOD_MAX_MS));
        for host in hosts {
            let link = self.others.entry(host.to_owned()).or_default();
            if link.client.is_none() {
                link.client = connector.sentinel(host, timeout);
            }
            if call(&mut link.client, &["PING"]).is_some() {
                link.last_reply = Some(base::clock::monotonic());
            }
        }
    }

    /// Pauses or resumes writes.
    fn update(&mut self, agent: &Agent, started: &ServerStart, down_after: Millis) {
        let now = base::clock::monotonic();
        if agent.shared.seen().role != Role::Primary {
            self.leads_since = None;
        } else if self.leads_since.is_none() {
            self.leads_since = Some(now);
        }
        let last_reply: Vec<_> = self.others.values().map(|link| link.last_reply).collect();
        let last_reply = last_quorum_contact(&last_reply, now);
        let is_near = |at: Option<Millis>| at.is_some_and(|at| now.since(at).0 < down_after.0 / 4);
        agent.shared.set_alone(self.leads_since.is_some() && !is_near(last_reply));
        let renewed = agent.shared.renewed();
        let is_isolated = self
            .leads_since
            .is_some_and(|since| is_isolated(now, since, last_reply, renewed, down_after));
        let is_due = match self.paused {
            Some(at) => !is_isolated || now.since(at) >= AGAIN_AFTER,
            None => is_isolated,
        };
        if !is_due {
            return;
        }
        if self.server.is_none() {
            let connector =
                Connector::new(&started.mounted, &agent.shared.passwords(), &agent.paths);
            let timeout = Duration::from_millis(PERIOD_MAX_MS);
            self.server = connector.server(&agent.options.server_host(), timeout);
        }
        let args: &[&str] = if is_isolated {
            &["CLIENT", "PAUSE", PAUSE_MS, "WRITE"]
        } else {
            &["CLIENT", "UNPAUSE"]
        };
        if call(&mut self.server, args).is_none() {
            return;
        }
        if is_isolated != self.paused.is_some() {
            super::log(if is_isolated {
                "this primary cannot reach a majority of sentinels or the API server; pausing writes"
            } else {
                "this primary is no longer isolated; resuming writes"
            });
        }
        self.paused = is_isolated.then_some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_must_not_be_a_majority() {
        let now = Millis(100);
        for (others, expected) in [
            (&[][..], Some(100)),
            // The other sentinel cannot win an election alone.
            (&[None], Some(100)),
            (&[None, None], None),
            (&[Some(40), None], Some(40)),
            (&[Some(40), Some(90)], Some(90)),
            (&[Some(40), Some(90), None], Some(90)),
            (&[Some(40), None, None, Some(90)], Some(40)),
            (&[None, None, None, Some(90)], None),
        ] {
            let others: Vec<_> = others.iter().map(|at| at.map(Millis)).collect();
            assert_eq!(last_quorum_contact(&others, now), expected.map(Millis), "{others:?}");
        }
    }

    #[test]
    fn writes_pause_after_half_of_down_after() {
        for (now, since, last_reply, renewed, expected) in [
            (1000, 0, Some(900), None, false),
            (1000, 0, Some(500), None, true),
            (1000, 0, Some(501), None, false),
            // Either a reply or a lease renewal is enough.
            (1000, 0, None, Some(900), false),
            (1000, 0, Some(900), Some(10), false),
            (1000, 0, None, None, true),
            // The time before the server became the primary does not count.
            (1000, 800, None, None, false),
        ] {
            let found = is_isolated(
                Millis(now),
                Millis(since),
                last_reply.map(Millis),
                renewed.map(Millis),
                Millis(1000),
            );
            assert_eq!(found, expected, "{now} {since} {last_reply:?} {renewed:?}");
        }
    }
}
