//! Asks the other pods of the group, for one that does not know what it is to be.

use super::Agent;
use super::boot::{Newcomer, Past, Said};
use super::files::Mounted;
use super::reach::Reach;
use super::seen::named;
use crate::facts::{AGENT_PORT, Peer, Report};
use base::HostPort;
use std::time::Duration;
use wireclient::{Address, Client};

/// How long each may take to answer.
const PATIENCE: Duration = Duration::from_millis(300);
/// The longest answer of another agent.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// Queries `peers` about the primary of `group`, and returns the replies by pod name.
pub(super) fn ask<'m>(
    peers: impl Iterator<Item = &'m Peer>,
    group: &str,
    reach: &Reach,
) -> Vec<(&'m str, Said)> {
    peers.map(|peer| (peer.name.as_str(), ask_one(peer, group, reach))).collect()
}

fn ask_one(peer: &Peer, group: &str, reach: &Reach) -> Said {
    let sentinel = reach.sentinel(&peer.host, PATIENCE);
    let answer = sentinel.and_then(|mut it| it.call(&["SENTINEL", "MASTER", group]).ok());
    if let Some((primary, epoch)) = answer.as_ref().and_then(named) {
        return Said::Names(primary, epoch);
    }
    match report(&peer.host) {
        Some(report) if report.is_waiting => Said::Waits { is_empty: report.is_empty },
        _ => Said::Nothing,
    }
}

/// Whether a server of the group asks for no password: `own` is the name of one that is not asked.
pub(super) fn is_open(mounted: &Mounted, reach: &Reach, own: &str) -> bool {
    let mut others = mounted.facts.servers.iter().filter(|peer| peer.name != own);
    others.any(|peer| reach.takes(&peer.host, "", PATIENCE) == Some(true))
}

/// What the agent at `host` says of its pod.
pub(super) fn report(host: &str) -> Option<Report> {
    let address = Address::Tcp(HostPort::new(host, AGENT_PORT));
    let mut client = Client::connect(&address, PATIENCE).ok()?;
    client.send_raw(b"GET /status HTTP/1.1\r\nHost: pod\r\n\r\n").ok()?;
    let answer = client.read_until_closed(ANSWER_BYTES_MAX).ok()?;
    let answer = String::from_utf8(answer).ok()?;
    let (_, body) = answer.split_once("\r\n\r\n")?;
    serde_json::from_str(body).ok()
}

/// What the lease says of the group's past.
pub(super) fn past(agent: &Agent, mounted: &Mounted) -> Past {
    let lease = agent.kubernetes.as_ref().and_then(|api| api.lease(&mounted.facts).ok());
    match lease {
        Some(held) if held.holder.is_empty() => Past::New,
        Some(held) => Past::Led(held.epoch),
        None => Past::Unknown,
    }
}

/// Asks those who take this pod for the primary to elect another one. A majority is not needed for that.
pub(super) fn resign(mounted: &Mounted, reach: &Reach, own: &Newcomer<'_>) {
    let facts = &mounted.facts;
    let others = facts.servers.iter().chain(&facts.witnesses).filter(|peer| peer.name != own.name);
    for peer in others {
        let sentinel = reach.sentinel(&peer.host, PATIENCE);
        let answer =
            sentinel.and_then(|mut it| it.call(&["SENTINEL", "FAILOVER", &facts.name]).ok());
        if answer.is_some_and(|answer| answer.is_status("OK")) {
            return;
        }
    }
}
