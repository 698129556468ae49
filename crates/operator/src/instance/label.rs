//! Tells the cluster who is the primary: by the lease, and by labels, which services go by.
//!
//! The sentinels have decided that. So nothing here stops a primary, but for one case: the lease is somebody else's
//! since a later election, who does lead. Then this one was cut off when that was held, and follows the new one.

use super::Agent;
use super::board::Started;
use super::lease::{Held, Kubernetes};
use super::reach::{Reach, call, refusal};
use super::seen::Seen;
use crate::facts::Role;
use base::{HostPort, Millis};
use std::thread;
use std::time::Duration;

/// Between two looks at what the watcher has seen.
const PERIOD: Duration = Duration::from_millis(25);
/// A lease and labels that hold are written again after so long.
const RENEW: Millis = Millis(10_000);
/// The same while the other sentinels are gone, when only the lease lets a primary go on.
const RENEW_ALONE: Millis = Millis(250);
/// After a call that failed.
const RETRY: Millis = Millis(500);
/// How long the pod's own server may take to answer.
const PATIENCE: Duration = Duration::from_millis(500);

/// What is to be told, and by whom.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct News {
    leads: bool,
    epoch: u64,
    number: u64,
}

/// What the lease means for a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    /// It is this one's already, or may be taken.
    Ours,
    /// Another was elected later.
    Theirs,
}

fn weigh(held: &Held, pod: &str, epoch: u64) -> Claim {
    let is_ours = held.holder.is_empty() || held.holder == pod || held.epoch <= epoch;
    if is_ours { Claim::Ours } else { Claim::Theirs }
}

/// What a pod has to tell; `None` while it is not clear.
fn news(seen: &Seen, is_sharded: bool, number: u64) -> Option<News> {
    let leads = if is_sharded { seen.role == Role::Primary } else { seen.leads() };
    let is_clear = leads || seen.role == Role::Replica;
    is_clear.then_some(News { leads, epoch: seen.epoch, number })
}

/// Tells it for as long as the process lives.
pub(super) fn run(agent: &Agent) {
    let Some(kubernetes) = &agent.kubernetes else { return };
    let (mut told, mut tried) = (None, Millis(0));
    let mut complaint = String::new();
    let mut held = None;
    loop {
        thread::sleep(PERIOD);
        let Some(started) = agent.board.running().filter(|started| !started.is_witness) else {
            continue;
        };
        let is_sharded = started.mounted.facts.is_sharded;
        let Some(news) = news(&agent.board.seen(), is_sharded, started.number) else { continue };
        let is_new = told.as_ref() != Some(&news);
        let period = match () {
            () if !complaint.is_empty() => RETRY,
            () if is_new => Millis(0),
            () if agent.board.is_alone() => RENEW_ALONE,
            () => RENEW,
        };
        if base::clock::monotonic().since(tried) < period {
            continue;
        }
        let result = tell(agent, kubernetes, &started, &news, &mut held, is_new);
        tried = base::clock::monotonic();
        let error =
            result.err().map(|error| format!("cannot label the pod with its role: {error}"));
        agent.board.set_label(news.leads, error.clone());
        let text = error.unwrap_or_default();
        if text.is_empty() {
            told = Some(news);
        } else {
            held = None;
        }
        if text != complaint && !text.is_empty() {
            super::tell(&text);
        }
        complaint = text;
    }
}

fn tell(
    agent: &Agent,
    kubernetes: &Kubernetes,
    started: &Started,
    news: &News,
    held: &mut Option<Held>,
    is_new: bool,
) -> Result<(), String> {
    let (facts, pod) = (&started.mounted.facts, agent.options.pod.as_str());
    if !news.leads {
        *held = None;
        return kubernetes.label(pod, [(pod, &facts.replica_labels)]);
    }
    if !facts.is_sharded && !take_lease(agent, kubernetes, started, news.epoch, held)? {
        return Ok(());
    }
    // Whoever led takes no writes any more, or passes them on: its label does not have to go first.
    let loses = |name: &str| is_new && !facts.is_sharded && name != pod;
    let others = facts.servers.iter().filter(|peer| loses(&peer.name));
    let others = others.map(|peer| (peer.name.as_str(), &facts.replica_labels));
    // Clients wait for this one, and the first goes over the connection that is open.
    kubernetes.label(pod, [(pod, &facts.primary_labels)].into_iter().chain(others))
}

/// Writes the lease; false if it is somebody else's.
fn take_lease(
    agent: &Agent,
    kubernetes: &Kubernetes,
    started: &Started,
    epoch: u64,
    held: &mut Option<Held>,
) -> Result<bool, String> {
    let (facts, pod) = (&started.mounted.facts, agent.options.pod.as_str());
    loop {
        let known = match held.take() {
            Some(known) => known,
            None => kubernetes.lease(facts)?,
        };
        if weigh(&known, pod, epoch) == Claim::Theirs && yields_to(agent, started, &known)? {
            return Ok(false);
        }
        // Somebody was quicker: what does it say now?
        *held = kubernetes.give(&known, facts, pod, epoch)?;
        if held.is_some() {
            agent.board.renew(base::clock::monotonic());
            return Ok(true);
        }
    }
}

/// Makes this server a replica of the pod that was elected later. False if that does not lead: its group may have lost
/// what it knew of elections, and counts them anew.
fn yields_to(agent: &Agent, started: &Started, held: &Held) -> Result<bool, String> {
    let servers = &started.mounted.facts.servers;
    let Some(holder) = servers.iter().find(|peer| peer.name == held.holder) else {
        return Ok(false);
    };
    let reach = Reach::new(&started.mounted, &agent.board.passwords(), &agent.paths);
    let ask = |host: &str, words: &[&str]| {
        let mut server = reach.server(host, PATIENCE);
        call(&mut server, words).ok_or_else(|| format!("the server at {host} does not answer"))
    };
    let mut seen = Seen::default();
    let answer = ask(&holder.host, &["INFO", "replication"])?;
    seen.read_info(&answer.as_text().unwrap_or_default(), &holder.host);
    if seen.role != Role::Primary {
        return Ok(false);
    }
    super::tell(&format!(
        "{} was elected later, in epoch {}: following it",
        held.holder, held.epoch
    ));
    let HostPort { host, port } = reach.server_at(&holder.host);
    let own = agent.options.server_host();
    refusal(&ask(&own, &["REPLICAOF", &host, &port.to_string()])?)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_election_takes_the_role_away() {
        for (holder, held_epoch, epoch, expected) in [
            ("", 0, 0, Claim::Ours),
            ("a", 9, 3, Claim::Ours),
            ("b", 2, 3, Claim::Ours),
            ("b", 3, 3, Claim::Ours),
            ("b", 4, 3, Claim::Theirs),
        ] {
            let mut held = Held::default();
            (held.holder, held.epoch) = (holder.to_owned(), held_epoch);
            assert_eq!(weigh(&held, "a", epoch), expected, "{holder} {held_epoch} {epoch}");
        }
    }

    #[test]
    fn nothing_is_told_before_the_sentinel_agrees() {
        let seen = |role, named: Option<&str>| Seen {
            role,
            primary: "a.x".to_owned(),
            named: named.map(|host| HostPort::new(host, 6379)),
            epoch: 4,
            ..Seen::default()
        };
        let leads = |seen: &Seen, is_sharded| news(seen, is_sharded, 1).map(|news| news.leads);
        assert_eq!(leads(&seen(Role::Primary, None), false), None);
        assert_eq!(leads(&seen(Role::Primary, Some("b.x")), false), None);
        assert_eq!(leads(&seen(Role::Primary, Some("a.x")), false), Some(true));
        assert_eq!(leads(&seen(Role::Primary, None), true), Some(true));
        assert_eq!(leads(&seen(Role::Replica, Some("a.x")), false), Some(false));
        assert_eq!(leads(&seen(Role::Unknown, Some("a.x")), false), None);
    }
}
