//! Resolves hostnames, and selects the form in which addresses are announced.
//!
//! With `resolve-hostnames yes`, instances may be identified by hostname. The driver resolves hostnames, and the last
//! successful result stays valid while lookups fail. Two addresses are equal if they are spelled the same or resolve to
//! the same IP address, so a server that is reported both by hostname and by IP address is listed once.
//!
//! As in Redis, IP addresses are announced to clients, servers and other sentinels. Hostnames are announced with
//! `announce-hostnames yes`, or if they are not resolved.

use crate::action::{Action, Level};
use crate::instance::InstanceId;
use crate::machine::Sentinel;
use base::{HostPort, Millis};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The maximum number of cached hostnames. Others are compared by spelling.
pub const NAMES_MAX: usize = 4_096;

/// The resolution state of a hostname.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolution {
    /// The lookup is pending.
    Pending,
    /// The hostname could not be resolved.
    Failed,
    Number(IpAddr),
}

/// The hostnames that have been looked up, in lowercase.
pub(crate) type Names = BTreeMap<String, Resolution>;

/// Builds the cache from hostnames that were resolved before startup.
pub(crate) fn known(names: Vec<(String, IpAddr)>) -> Names {
    let known =
        |(name, number): (String, IpAddr)| (name.to_ascii_lowercase(), Resolution::Number(number));
    names.into_iter().take(NAMES_MAX).map(known).collect()
}

impl Sentinel {
    /// Requests a lookup if `host` is a new hostname and `resolve-hostnames` is enabled.
    pub(crate) fn learn_name(&mut self, host: &str) {
        let name = host.to_ascii_lowercase();
        let is_new = self.settings.resolve_hostnames
            && !name.is_empty()
            && name.parse::<IpAddr>().is_err()
            && !self.names.contains_key(&name);
        if is_new && self.names.len() < NAMES_MAX {
            self.names.insert(name, Resolution::Pending);
            self.actions.push_back(Action::Resolve(host.to_owned()));
        }
    }

    /// Returns whether the lookup of `host` is pending.
    pub(crate) fn is_resolving(&self, host: &str) -> bool {
        self.names.get(&host.to_ascii_lowercase()) == Some(&Resolution::Pending)
    }

    /// Handles the result of a lookup, made either for `Resolve` or for a connection.
    pub fn handle_resolved(&mut self, now: Millis, host: &str, number: Option<IpAddr>) {
        let name = host.to_ascii_lowercase();
        if self.names.len() >= NAMES_MAX && !self.names.contains_key(&name) {
            return;
        }
        let known = self.names.entry(name).or_insert(Resolution::Pending);
        let before = *known;
        *known = match number {
            Some(number) => Resolution::Number(number),
            None if before == Resolution::Pending => Resolution::Failed,
            None => before,
        };
        if *known == before {
            return;
        }
        if *known == Resolution::Failed {
            self.log(Level::Warning, format!("Failed to resolve hostname '{host}'"));
        }
        let groups: Vec<String> = self.groups.keys().cloned().collect();
        for name in groups {
            self.merge_members(&name);
            // Replicas that the primary lists under this hostname can now be added.
            if let Some(primary) = self.groups.get(&name).map(|group| group.primary) {
                self.request_info(primary, now);
            }
        }
    }

    fn number_of(&self, host: &str) -> Option<IpAddr> {
        host.parse().ok().or_else(|| match self.names.get(&host.to_ascii_lowercase()) {
            Some(Resolution::Number(number)) => Some(*number),
            _ => None,
        })
    }

    /// Returns whether two addresses refer to the same process.
    pub(crate) fn is_same(&self, one: &HostPort, other: &HostPort) -> bool {
        one.port == other.port
            && (one.host.eq_ignore_ascii_case(&other.host)
                || self
                    .number_of(&one.host)
                    .is_some_and(|number| self.number_of(&other.host) == Some(number)))
    }

    /// Returns an address in the form in which it is announced.
    pub(crate) fn announced_address(&self, address: &HostPort) -> HostPort {
        let number = self.number_of(&address.host).filter(|_| !self.settings.announce_hostnames);
        let host = number.map_or_else(|| address.host.clone(), |number| number.to_string());
        HostPort::new(host, address.port)
    }

    /// Returns the announced address of an instance.
    pub(crate) fn announced_address_of(&self, id: InstanceId) -> HostPort {
        self.announced_address(&self.at(id).address)
    }

    /// Returns the replica of a group at `address`, in any spelling. O(replicas).
    pub(crate) fn replica_at(&self, name: &str, address: &HostPort) -> Option<InstanceId> {
        let replicas = &self.groups.get(name)?.replicas;
        let found = replicas.get(address);
        found
            .or_else(|| replicas.values().find(|&&id| self.is_same(&self.at(id).address, address)))
            .copied()
    }

    /// Removes replicas that are aliases of another replica or of the primary. A replica that is being promoted is
    /// retained, because the failover refers to it.
    pub(crate) fn merge_members(&mut self, name: &str) {
        let Some(group) = self.groups.get(name) else { return };
        let address_key = |id: InstanceId| {
            let HostPort { host, port } = &self.at(id).address;
            let number = self.number_of(host).map(|number| number.to_string());
            (number.unwrap_or_else(|| host.to_ascii_lowercase()), *port)
        };
        let mut taken = BTreeSet::from([address_key(group.primary)]);
        // Prefer the replica that is being promoted, then reachable ones.
        let rank = |id: &InstanceId| (!group.is_promoted(*id), !self.at(*id).command.up);
        let mut replicas: Vec<InstanceId> = group.replicas.values().copied().collect();
        replicas.sort_by_key(rank);
        let is_twin = |&id: &InstanceId| !taken.insert(address_key(id)) && !group.is_promoted(id);
        let twins: BTreeSet<InstanceId> = replicas.into_iter().filter(is_twin).collect();
        if twins.is_empty() {
            return;
        }
        if let Some(group) = self.groups.get_mut(name) {
            group.replicas.retain(|_, id| !twins.contains(id));
        }
        for twin in twins {
            self.remove_instance(twin);
        }
        self.persist();
    }
}
