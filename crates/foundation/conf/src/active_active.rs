//! The regions of active-active replication, as listed in `region-peers`.

use crate::plain::ValueError;
use crate::{Loaded, Settings};
use base::HostPort;
use base::host_port::{parse_host, parse_port};
use std::sync::Arc;

/// The maximum number of other regions.
const PEERS_MAX: usize = 4;
/// The maximum length of a region's name.
const NAME_LEN_MAX: usize = 64;

/// Another region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionPeer {
    /// The name, or `None` for a server with `active-replica`.
    pub name: Option<String>,
    /// The addresses of some of its servers. Never empty.
    pub addresses: Vec<HostPort>,
}

impl RegionPeer {
    /// Parses `name=host:port[,host:port...]`, or `host:port`.
    pub fn parse(text: &[u8]) -> Option<RegionPeer> {
        let text = std::str::from_utf8(text).ok()?;
        let (name, list) =
            text.split_once('=').map_or((None, text), |(name, list)| (Some(name), list));
        let addresses = list.split(',').map(|address| {
            let (host, port) = address.rsplit_once(':')?;
            let host =
                host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
            Some(HostPort::new(parse_host(host.as_bytes(), true)?, parse_port(port.as_bytes())?))
        });
        let addresses = addresses.collect::<Option<Vec<_>>>()?;
        let is_valid =
            name.map_or(addresses.len() == 1, |name| !name.is_empty() && is_name(name.as_bytes()));
        is_valid.then(|| RegionPeer { name: name.map(str::to_owned), addresses })
    }
}

impl Loaded {
    /// Returns the addresses of all `replicaof` lines, in order.
    pub fn primaries(&self) -> Vec<HostPort> {
        let address = |words: &Vec<Vec<u8>>| {
            let line = String::from_utf8_lossy(&words.join(&b' ')).into_owned();
            let [name, host, port] = line.split_whitespace().collect::<Vec<_>>()[..] else {
                return None;
            };
            let is_primary = ["replicaof", "slaveof"].contains(&name.to_ascii_lowercase().as_str());
            parse_port(port.as_bytes()).filter(|_| is_primary).map(|port| HostPort::new(host, port))
        };
        self.directives.iter().filter_map(address).collect()
    }
}

impl Settings {
    /// Returns whether active-active replication is enabled.
    pub fn is_active_active(&self) -> bool {
        self.active_replica.get() || !self.region_name.is_empty()
    }

    /// Returns whether `replicaof` names another region instead of a primary.
    pub fn replicaof_names_a_region(&self) -> bool {
        self.active_replica.get() && self.region_name.is_empty()
    }

    /// Returns whether servers that this one does not list can become its peers.
    pub fn discovers_regions(&self) -> bool {
        let is_detached = self.active_replica_detached.get() && self.region_peers.get().is_empty();
        self.replicaof_names_a_region() && self.active_replica_discovery.get() && !is_detached
    }

    /// Returns the listed regions. Without `region-name`, they can include this server.
    pub fn peer_regions(&self) -> Vec<RegionPeer> {
        self.region_peers.get().iter().filter_map(|text| RegionPeer::parse(text)).collect()
    }

    /// Applies `replicaof` on a server with `active-replica`. `None` removes all regions.
    ///
    /// # Errors
    /// Returns an error if the address is invalid or there would be too many regions.
    pub fn set_active_replica_peer(&self, address: Option<&HostPort>) -> Result<(), ValueError> {
        let adds = address.is_some() && self.multi_master.get();
        let mut list = if adds { self.region_peers.get().to_vec() } else { Vec::new() };
        let new = address.map(|address| address.to_string().into_bytes());
        list.extend(new.filter(|new| !list.contains(new)));
        self.region_peers.set(Arc::new(peers(&list)?));
        self.active_replica_detached.set(address.is_none());
        Ok(())
    }

    /// Checks that the settings of active-active replication fit together.
    ///
    /// # Errors
    /// Returns the cause and the remedy.
    pub fn check_regions(&self) -> Result<(), &'static str> {
        let name = self.region_name.string();
        let peers = self.peer_regions();
        let is_clustered = self.cluster_enabled.get() || self.sentinel_port.get() != 0;
        let refusals = [
            (
                !self.is_active_active() && !peers.is_empty(),
                "region-peers requires region-name; set it in the configuration file and restart",
            ),
            (
                peers.iter().any(|peer| peer.name.as_ref() == Some(&name)),
                "region-peers lists this server's own region-name; each region needs a different name",
            ),
            (
                peers.iter().any(|peer| peer.name.is_none() != name.is_empty()),
                "either all regions have a name or none has; set region-name, and list each peer as name=host:port",
            ),
            (
                self.replicaof_names_a_region() && is_clustered,
                "active-replica is for single servers; in a group or cluster, set region-name and region-peers",
            ),
            (
                self.is_active_active()
                    && self.databases.get().max(self.cluster_databases.get()) > 1 << 28,
                "active-active replication supports at most 268435456 databases; lower the number of databases",
            ),
        ];
        refusals.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, text)| Err(text))
    }
}

fn is_name(text: &[u8]) -> bool {
    text.len() <= NAME_LEN_MAX
        && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte))
}

pub(crate) fn name(text: &[u8]) -> Result<Vec<u8>, ValueError> {
    is_name(text).then(|| text.to_vec()).ok_or(ValueError::RegionName)
}

pub(crate) fn peers(words: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, ValueError> {
    let words: Vec<Vec<u8>> = words.iter().filter(|word| !word.is_empty()).cloned().collect();
    let peers: Option<Vec<_>> = words.iter().map(|word| RegionPeer::parse(word)).collect();
    let peers = peers.ok_or(ValueError::RegionPeer)?;
    let is_repeated = |(at, peer): (usize, &RegionPeer)| {
        peers
            .iter()
            .take(at)
            .any(|other| other == peer || peer.name.is_some() && other.name == peer.name)
    };
    // A list of addresses without names can include the server's own.
    let count_max = PEERS_MAX + usize::from(peers.iter().all(|peer| peer.name.is_none()));
    if peers.len() > count_max || peers.iter().enumerate().any(is_repeated) {
        return Err(ValueError::RegionCount);
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(list: &str) -> Result<usize, ValueError> {
        let words: Vec<Vec<u8>> = list.split(' ').map(Vec::from).collect();
        peers(&words).map(|words| words.len())
    }

    #[test]
    fn peers_are_validated() {
        assert_eq!(check("a=h:1,[::1]:2 b=10.0.0.1:6379"), Ok(2));
        assert_eq!(check("h:1 h:2"), Ok(2));
        assert_eq!(check(""), Ok(0));
        assert_eq!(check("h:1 h:2 h:3 h:4 h:5"), Ok(5));
        assert_eq!(check("h:1 h:2 h:3 h:4 h:5 h:6"), Err(ValueError::RegionCount));
        for invalid in ["a", "a=", "=h:1", "a=h:0", "a=h:1,", "h:1,h:2", "a/b=h:1"] {
            assert_eq!(check(invalid), Err(ValueError::RegionPeer), "{invalid}");
        }
        assert_eq!(check("a=h:1 a=h:2"), Err(ValueError::RegionCount));
        assert_eq!(check("a=h:1 b=h:2 c=h:3 d=h:4 e=h:5"), Err(ValueError::RegionCount));
    }
}
