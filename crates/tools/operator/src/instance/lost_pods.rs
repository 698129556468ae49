//! Finds the pods that a new primary removes from the Services, because their servers do not respond.

use super::connector::{Connector, call};
use super::control::with_server;
use super::shared::ServerStart;
use super::{Agent, cluster};
use crate::facts::{Facts, Peer};
use client::PARALLEL_MAX;
use std::time::Duration;

/// The timeout for connecting and for each reply.
const TIMEOUT: Duration = Duration::from_millis(300);

/// Returns the other servers that do not respond.
pub(super) fn find<'f>(agent: &Agent, started: &ServerStart, facts: &'f Facts) -> Vec<&'f Peer> {
    // A cluster can have hundreds of nodes, so only those that have failed are probed.
    let failed = facts.is_sharded.then(|| failed_hosts(agent, started));
    let is_suspect = |peer: &&Peer| {
        peer.name != agent.options.pod
            && failed.as_ref().is_none_or(|hosts| hosts.contains(&peer.host))
    };
    let connector = Connector::new(&started.mounted, &agent.shared.passwords(), &agent.paths);
    let probe = |peer: &'f Peer| {
        call(&mut connector.server(&peer.host, TIMEOUT), &["PING"]).is_none().then_some(peer)
    };
    let suspects: Vec<&Peer> = facts.servers.iter().filter(is_suspect).collect();
    base::thread::map("probe", PARALLEL_MAX, suspects, probe).into_iter().flatten().collect()
}

fn failed_hosts(agent: &Agent, started: &ServerStart) -> Vec<String> {
    let reply = with_server(agent, started, TIMEOUT, |server| {
        server.call(&["CLUSTER", "NODES"]).map_err(|error| error.to_string())
    });
    let text = reply.ok().and_then(|reply| Some(reply.as_text()?.to_string())).unwrap_or_default();
    cluster::lost(&text).iter().map(|node| node.name.to_owned()).collect()
}
