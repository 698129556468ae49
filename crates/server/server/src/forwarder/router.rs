//! Finds the node for a forwarded request, and interprets cluster redirections.

use crate::cluster;
use base::HostPort;
use engine::Node;
use engine::connections::forward::Destination;
use std::sync::{Arc, OnceLock};

/// This node's view of its primary and of the cluster.
pub(super) struct Router<'n> {
    pub(super) node: &'n Node,
    pub(super) cluster: &'n OnceLock<Arc<cluster::Handle>>,
}

/// Where a part is sent next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Redirection {
    /// The node, or `None` for the slot's owner according to this node.
    pub(super) address: Option<HostPort>,
    /// The request must be preceded by ASKING.
    pub(super) asks: bool,
}

impl Router<'_> {
    /// Returns the current address of `destination`.
    pub(super) fn resolve(&self, destination: Destination) -> Option<HostPort> {
        match destination {
            Destination::Primary => self.node.role().upstream(),
            Destination::Slot(slot) | Destination::Shard(slot) => {
                self.cluster.get()?.server_of(slot)
            }
            Destination::ShardReader { slot, turn } => self.cluster.get()?.reader_of(slot, turn),
        }
    }

    /// Returns whether a reply from `destination`, which was at `address`, is still worth waiting for.
    pub(super) fn is_current(&self, destination: Destination, address: Option<&HostPort>) -> bool {
        let is_up = match destination {
            Destination::Primary => self.node.role().replication().is_link_up(),
            Destination::Slot(_) => true,
            Destination::Shard(_) | Destination::ShardReader { .. } => {
                !self.node.data().slots().routes().is_down
            }
        };
        is_up && self.resolve(destination).as_ref() == address
    }

    /// Returns the redirection in an error reply, if it is one.
    pub(super) fn redirection(&self, destination: Destination, error: &str) -> Option<Redirection> {
        let Destination::Slot(slot) = destination else { return None };
        let Redirection { address, asks } = parse(error, slot)?;
        // A script can return any error text. Its address must not receive this node's credentials.
        let address = address.and_then(|at| self.cluster.get()?.server_announced_as(&at));
        Some(Redirection { address, asks })
    }
}

fn parse(error: &str, slot: u16) -> Option<Redirection> {
    let mut words = error.split(' ');
    let asks = match words.next()? {
        "TRYAGAIN" => return Some(Redirection::default()),
        "MOVED" => false,
        "ASK" => true,
        _ => return None,
    };
    if words.next()?.parse() != Ok(slot) {
        return None;
    }
    let (host, port) = words.next()?.rsplit_once(':')?;
    let port = port.parse().ok().filter(|_| !host.is_empty() && host != "?");
    Some(Redirection { address: port.map(|port| HostPort::new(host, port)), asks })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirections_are_parsed() {
        for (error, expected) in [
            ("MOVED 3999 127.0.0.1:6381", Some((Some("127.0.0.1"), false))),
            ("ASK 3999 ::1:6381", Some((Some("::1"), true))),
            ("MOVED 3999 ?:6381", Some((None, false))),
            ("ASK 3999 :6381", Some((None, true))),
            ("TRYAGAIN Multiple keys request during rehashing of slot", Some((None, false))),
            ("MOVED 4000 127.0.0.1:6381", None),
            ("ERR syntax error", None),
            ("MOVED", None),
        ] {
            let expected = expected.map(|(host, asks)| Redirection {
                address: host.map(|host| HostPort::new(host, 6381)),
                asks,
            });
            assert_eq!(parse(error, 3999), expected, "{error}");
        }
    }
}
