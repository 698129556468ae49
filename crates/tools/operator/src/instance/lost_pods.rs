//! Finds the pods that a new primary removes from the Services, because their servers do not respond.

use super::Agent;
use super::connector::{Connector, call};
use super::control::with_server;
use super::shared::ServerStart;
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
    reply.ok().and_then(|reply| Some(failed(&reply.as_text()?))).unwrap_or_default()
}

/// Returns the host names of the nodes that are disconnected or flagged as failing, from the reply to `CLUSTER NODES`:
/// `ID HOST:PORT@BUS,NAME FLAGS PRIMARY PING PONG EPOCH LINK SLOTS...`
fn failed(text: &str) -> Vec<String> {
    let host = |line: &str| {
        let fields: Vec<&str> = line.split(' ').collect();
        let [_, address, flags, _, _, _, _, link, ..] = fields[..] else { return None };
        let has_failed = link != "connected" || flags.split(',').any(|one| one.starts_with("fail"));
        address.split(',').nth(1).filter(|_| has_failed).map(str::to_owned)
    };
    text.lines().filter_map(host).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_failed_if_it_is_flagged_or_disconnected() {
        let text = "a 10.0.0.1:6379@16379,db-0 myself,master - 0 0 4 connected 0-99\n\
                    b 10.0.0.2:6379@16379,db-1 master,fail - 1 0 1 connected\n\
                    c 10.0.0.3:6379@16379,db-2,shard-id=1 slave a 0 0 4 disconnected\n\
                    d 10.0.0.4:6379@16379,db-3 slave,nofailover a 0 0 4 connected\n";
        assert_eq!(failed(text), ["db-1", "db-2"]);
    }
}
