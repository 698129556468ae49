//! Reconnects the nodes of a cluster after all their IP addresses have changed.
//!
//! Nodes store each other's IP addresses. A single node that moves notifies the others, but if all have moved, none can
//! reach another. Their DNS names resolve to the new addresses, and `CLUSTER MEET` updates the address of a node that
//! is already known.

use super::Agent;
use super::connector::{Connector, call};
use base::HostPort;
use std::net::{IpAddr, ToSocketAddrs};
use std::thread;
use std::time::Duration;

/// The polling interval.
const PERIOD: Duration = Duration::from_secs(1);
/// The timeout for a reply from the local node.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Reconnects moved nodes for the life of the process.
pub(super) fn run(agent: &Agent) {
    let mut node = None;
    loop {
        thread::sleep(PERIOD);
        let running = agent.shared.running().filter(|started| started.mounted.facts.is_sharded);
        let Some(started) = running else {
            node = None;
            continue;
        };
        if node.is_none() {
            let connector =
                Connector::new(&started.mounted, &agent.shared.passwords(), &agent.paths);
            node = connector.server(&agent.options.server_host(), TIMEOUT);
        }
        let reply = call(&mut node, &["CLUSTER", "NODES"]);
        let Some(text) = reply.as_ref().and_then(resp::Value::as_text) else { continue };
        let port = started.mounted.facts.port;
        for lost in lost(&text) {
            let address = (lost.name, port).to_socket_addrs().ok().and_then(|mut all| all.next());
            if let Some(ip) = address.map(|address| address.ip()).filter(|ip| lost.ip != Some(*ip))
            {
                super::log(&format!(
                    "node {} has moved to {}; sending CLUSTER MEET",
                    lost.name,
                    HostPort::new(ip.to_string(), port)
                ));
                call(&mut node, &["CLUSTER", "MEET", &ip.to_string(), &port.to_string()]);
            }
        }
    }
}

/// A node that is unreachable at its last known address.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnreachableNode<'a> {
    pub(super) name: &'a str,
    ip: Option<IpAddr>,
}

/// Returns the disconnected or failing nodes that have announced a host name. `text` is the reply to `CLUSTER NODES`:
/// `ID HOST:PORT@BUS,NAME FLAGS PRIMARY PING PONG EPOCH LINK SLOTS...`
pub(super) fn lost(text: &str) -> Vec<UnreachableNode<'_>> {
    let lines = text.lines().filter_map(|line| {
        let mut words = line.split(' ').skip(1);
        let (address, name) = words.next()?.split_once(',')?;
        // Auxiliary fields may follow the host name.
        let name = name.split(',').next().filter(|name| !name.is_empty())?;
        // A link counts as connected while its connection is still being attempted.
        let is_failing = words.next()?.split(',').any(|flag| flag == "fail" || flag == "fail?");
        let is_linked = words.nth(4)? == "connected" && !is_failing;
        let ip = address.rsplit_once(':').and_then(|(ip, _)| ip.parse().ok());
        (!is_linked).then_some(UnreachableNode { name, ip })
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_nodes_without_a_link_are_looked_for() {
        // The format of Redis 7.0.15.
        let text = "\
            07c3 10.0.0.1:6379@16379,db-0.db myself,master - 0 0 1 connected 0-5460\n\
            e7d1 10.0.0.2:6379@16379,db-1.db master - 1426238316232 0 2 disconnected 5461-10922\n\
            824f 10.0.0.3:6379@16379 master - 1426238316232 0 3 disconnected\n\
            967a 10.0.0.4:6379@16379, slave e7d1 0 0 3 disconnected\n\
            5f3a 2001:db8::5:6379@16379,db-4.db slave e7d1 0 0 3 disconnected\n\
            11aa 10.0.0.6:6379@16379,db-5.db master,fail? - 0 0 4 connected\n\
            22bb 10.0.0.7:6379@16379,db-6.db slave,nofailover e7d1 0 0 3 connected\n\
            junk\n";
        let ip = |ip: &str| Some(ip.parse().unwrap());
        let expected = [
            UnreachableNode { name: "db-1.db", ip: ip("10.0.0.2") },
            UnreachableNode { name: "db-4.db", ip: ip("2001:db8::5") },
            UnreachableNode { name: "db-5.db", ip: ip("10.0.0.6") },
        ];
        assert_eq!(lost(text), expected);
    }
}
