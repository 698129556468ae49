//! Discovers replicas through embedded sentinels and the other sentinels, if the primary cannot list them.
//!
//! A primary can fail after its first replicas have synced, but before a sentinel has polled it. Without a failover, they
//! would copy its dataset if it returns empty. Each embedded sentinel therefore adds its own server, and learns the others.
//! It does that only as a last resort, because behind NAT, the primary lists the server under a better address.
//!
//! A sentinel that has lost its disk together with the primary knows only replicas that are empty too, because the others
//! refuse to sync. Its restart guard would have nothing to compare, and the other sentinels may not reach the quorum alone.
//!
//! It asks only if the primary may have failed, and accepts only running replicas of that primary, so
//! that the servers that `SENTINEL RESET` has removed stay removed.

use crate::action::Reply;
use crate::group::{Group, Reboot};
use crate::instance::{InstanceId, Purpose};
use crate::machine::{OwnReplica, Sentinel};
use crate::start::replies::{Row, address_of, field, rows};
use base::host_port::parse_port;
use base::{HostPort, Millis};

/// How long a sentinel that has found its first replica this way looks for others, before it starts an election.
const EXCHANGE_TIME: Millis = Millis(500);

impl Sentinel {
    /// Sets the state of the server in which this sentinel is embedded; `None` if it is not such a replica.
    pub fn set_own_replica(&mut self, replica: Option<OwnReplica>) {
        if let Some(replica) = &replica {
            self.learn_name(&replica.primary.host);
        }
        self.own_replica = replica;
    }

    /// Looks for replicas that the primary has not listed, now that it has restarted or a sentinel sees it as down.
    pub(crate) fn discover_unlisted_replicas(&mut self, name: &str, now: Millis) {
        if let Some(address) = self.unlisted_own_address(name) {
            self.discover_unlisted(name, &address, now);
        }
        let is_learning = |group: &Group| {
            // If the primary seems healthy, another sentinel may know the only replica that has its lost data.
            let seems_healthy = self.at(group.primary).down_since.is_none();
            seems_healthy || group.replicas.is_empty() || now < group.learns_replicas_until
        };
        if self.groups.get(name).is_some_and(is_learning) {
            self.query_replicas(name);
        }
    }

    /// Handles the first report of a primary. If that lists no replica although this sentinel's server has synced with it,
    /// the primary may have restarted unnoticed, because `SENTINEL RESET` has removed its run ID.
    pub(crate) fn discover_after_reset(&mut self, name: &str, now: Millis) {
        if self.unlisted_own_address(name).is_some() {
            self.discover_unlisted_replicas(name, now);
        }
    }

    /// Monitors a replica that the primary has not listed, and compares the two.
    fn discover_unlisted(&mut self, name: &str, address: &HostPort, now: Millis) {
        let known = self.replicas_of(name).len();
        self.discover_replica(name, address, now);
        let Some(group) = self.groups.get_mut(name).filter(|group| group.replicas.len() > known)
        else {
            return;
        };
        group.reboot.get_or_insert(Reboot::Checking(now));
        if known == 0 {
            // Another sentinel may be about to find a replica with more data.
            group.learns_replicas_until = now + EXCHANGE_TIME;
            group.not_before = group.not_before.max(group.learns_replicas_until);
        }
    }

    /// Returns the address of this sentinel's server, if it is a replica in the group and no replica is known.
    fn unlisted_own_address(&self, name: &str) -> Option<HostPort> {
        let own = self.own_replica.as_ref()?;
        let group = self.groups.get(name).filter(|group| group.replicas.is_empty())?;
        let primary = self.at(group.primary);
        if self.is_lossless(name) || !self.is_same(&own.primary, &primary.address) {
            return None;
        }
        // After `SENTINEL RESET`, only the links to other sentinels may have been connected.
        let links = [primary].into_iter().chain(group.sentinels.values().map(|id| self.at(*id)));
        let mut local_hosts = links.map(|instance| &instance.command.local_host);
        let host =
            own.announced_host.as_ref().or_else(|| local_hosts.find(|host| !host.is_empty()))?;
        Some(HostPort::new(host.clone(), own.port))
    }

    /// Asks the other sentinels for the replicas of a group.
    fn query_replicas(&mut self, name: &str) {
        let Some(group) = self.groups.get(name) else { return };
        let is_idle =
            |&id: &InstanceId| !self.at(id).command.pending.contains(&Purpose::QueryReplicas);
        let peers: Vec<InstanceId> = group.sentinels.values().copied().filter(is_idle).collect();
        for peer in peers {
            self.send(
                peer,
                Purpose::QueryReplicas,
                ["SENTINEL", "REPLICAS", name].map(Into::into).into(),
            );
        }
    }

    /// Monitors the replicas that the sentinel `id` has listed, and compares them with the primary.
    pub(crate) fn replicas_reply_arrived(&mut self, id: InstanceId, reply: &Reply, now: Millis) {
        let name = self.at(id).group.clone();
        let Some(group) = self.groups.get(&name) else { return };
        let primary = &self.at(group.primary).address;
        let mut listed = rows(reply).unwrap_or_default();
        listed.retain(|row| {
            followed_by(row).is_some_and(|followed| self.is_same(&followed, primary))
        });
        for address in listed.iter().filter_map(address_of) {
            self.discover_unlisted(&name, &address, now);
        }
    }
}

/// Returns the primary of the server in `row`, if that is a reachable replica.
fn followed_by(row: &Row) -> Option<HostPort> {
    if field(row, "flags")? != "slave" || field(row, "role-reported")? != "slave" {
        return None;
    }
    Some(HostPort::new(
        field(row, "master-host")?,
        parse_port(field(row, "master-port")?.as_bytes())?,
    ))
}
