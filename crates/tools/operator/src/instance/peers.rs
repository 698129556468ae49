//! Queries the other pods of the group on behalf of a pod whose role is not known yet.

use super::Agent;
use super::boot::{GroupHistory, JoiningPod, PeerState};
use super::connector::Connector;
use super::files::MountedFiles;
use super::observation::named;
use crate::facts::{AGENT_PORT, Peer, Report};
use base::HostPort;
use client::{Address, Client};
use std::time::Duration;

/// The timeout for each query.
const TIMEOUT: Duration = Duration::from_millis(300);
/// The maximum size of another agent's response.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Queries `peers` about the primary of `group`, and returns the replies by pod name.
pub(super) fn query<'m>(
    peers: impl Iterator<Item = &'m Peer>,
    group: &str,
    connector: &Connector,
) -> Vec<(&'m str, PeerState)> {
    peers.map(|peer| (peer.name.as_str(), query_one(peer, group, connector))).collect()
}

fn query_one(peer: &Peer, group: &str, connector: &Connector) -> PeerState {
    let sentinel = connector.sentinel(&peer.host, TIMEOUT);
    let response = sentinel.and_then(|mut it| it.call(&["SENTINEL", "MASTER", group]).ok());
    if let Some((primary, epoch)) = response.as_ref().and_then(named) {
        return PeerState::ReportsPrimary(primary, epoch);
    }
    match report(&peer.host) {
        Some(report) if report.awaits_primary => PeerState::AwaitsPrimary,
        Some(report) if report.is_waiting => PeerState::Waiting { is_empty: report.is_empty },
        _ => PeerState::Unreachable,
    }
}

/// Returns whether any server of the group other than `own` requires no password.
pub(super) fn is_open(mounted: &MountedFiles, connector: &Connector, own: &str) -> bool {
    let mut others = mounted.facts.servers.iter().filter(|peer| peer.name != own);
    others.any(|peer| connector.accepts(&peer.host, "", TIMEOUT) == Some(true))
}

/// Fetches the report of the agent at `host`.
pub(super) fn report(host: &str) -> Option<Report> {
    let address = Address::Tcp(HostPort::new(host, AGENT_PORT));
    let mut client = Client::connect(&address, TIMEOUT).ok()?;
    client.send_raw(b"GET /status HTTP/1.1\r\nHost: pod\r\n\r\n").ok()?;
    let response = client.read_until_closed(RESPONSE_BYTES_MAX).ok()?;
    let response = String::from_utf8(response).ok()?;
    let (_, body) = response.split_once("\r\n\r\n")?;
    serde_json::from_str(body).ok()
}

/// Reads the group's history from the lease.
pub(super) fn history(agent: &Agent, mounted: &MountedFiles) -> GroupHistory {
    let lease = agent.kubernetes.as_ref().and_then(|api| api.lease(&mounted.facts).ok());
    match lease {
        Some(held) if held.holder.is_empty() => GroupHistory::New,
        Some(held) => GroupHistory::HadPrimary(held.epoch),
        None => GroupHistory::Unknown,
    }
}

/// Requests a failover from the sentinels that regard this pod as the primary. A forced failover needs no majority.
pub(super) fn request_failover(
    mounted: &MountedFiles,
    connector: &Connector,
    own: &JoiningPod<'_>,
) {
    let facts = &mounted.facts;
    let others = facts.servers.iter().chain(&facts.witnesses).filter(|peer| peer.name != own.name);
    for peer in others {
        let sentinel = connector.sentinel(&peer.host, TIMEOUT);
        let response =
            sentinel.and_then(|mut it| it.call(&["SENTINEL", "FAILOVER", &facts.name]).ok());
        if response.is_some_and(|response| response.is_status("OK")) {
            return;
        }
    }
}
