//! Discovers replicas through the other sentinels, if the primary cannot list them.
//!
//! A sentinel that has lost its disk together with the primary knows no replica, and the replicas refuse to sync with the
//! empty primary. Its restart guard would have nothing to compare, and the other sentinels may not reach the quorum alone.
//!
//! It asks only while another sentinel sees the primary as down, and accepts only running replicas of that primary, so
//! that the servers that `SENTINEL RESET` has removed stay removed.

use crate::action::Reply;
use crate::group::Reboot;
use crate::instance::{InstanceId, Purpose};
use crate::machine::Sentinel;
use crate::start::replies::{Row, address_of, field, rows};
use base::host_port::parse_port;
use base::{HostPort, Millis};

impl Sentinel {
    /// Asks the other sentinels for the replicas of a group, unless this one knows any.
    pub(crate) fn query_replicas(&mut self, name: &str) {
        let Some(group) = self.groups.get(name).filter(|group| group.replicas.is_empty()) else {
            return;
        };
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
        let known = group.replicas.len();
        let primary = &self.at(group.primary).address;
        let mut listed = rows(reply).unwrap_or_default();
        listed.retain(|row| {
            followed_by(row).is_some_and(|followed| self.is_same(&followed, primary))
        });
        for address in listed.iter().filter_map(address_of) {
            self.discover_replica(&name, &address, now);
        }
        if let Some(group) = self.groups.get_mut(&name).filter(|group| group.replicas.len() > known)
        {
            group.reboot.get_or_insert(Reboot::Checking(now));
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
