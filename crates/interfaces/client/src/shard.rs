//! Discovers the shards of a cluster by querying one of its nodes.

use crate::QueryError;
use crate::member::{self, Member};
use crate::slots::Slots;
use crate::{ConnectionConfig, Group, discovery, info};
use base::HostPort;

/// A primary that owns slots, with its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The primary and its replicas, including those that have failed.
    pub group: Group,
    /// The slots that the primary owns.
    pub slots: Slots,
}

impl Shard {
    /// Returns the shards of the cluster that `node` belongs to, in slot order, or `None` if it is not a cluster node.
    ///
    /// # Errors
    /// Returns an error if the node cannot be queried or no slot is assigned.
    pub fn discover(
        config: &ConnectionConfig,
        node: &HostPort,
    ) -> Result<Option<Vec<Shard>>, QueryError> {
        let reply = match config.query(node, &["INFO"]) {
            // A sentinel can have its own login.
            Err(error) if error.is_rejected_login() && discovery::is_sentinel(config, node) => {
                return Ok(None);
            }
            reply => reply?,
        };
        let text = reply.as_text().unwrap_or_default();
        info::require_node(node, &text)?;
        if info::field(&text, "cluster_enabled") != Some("1") {
            return Ok(None);
        }
        let shards = shards(&members(config, node)?, node);
        if shards.is_empty() {
            return Err(QueryError::NoSlots(node.clone()));
        }
        Ok(Some(shards))
    }
}

/// Returns the members of the cluster according to `node`.
///
/// # Errors
/// Returns an error if the node cannot be queried or its reply is invalid.
pub fn members(config: &ConnectionConfig, node: &HostPort) -> Result<Vec<Member>, QueryError> {
    let reply = config.query(node, &["CLUSTER", "NODES"])?;
    let members = member::read(&reply.as_text().unwrap_or_default());
    members.ok_or_else(|| QueryError::InvalidNodes(node.clone()))
}

fn shards(members: &[Member], queried: &HostPort) -> Vec<Shard> {
    let address = |member: &Member| {
        // A node without peers does not report its own host.
        if member.is_myself() && member.host.is_empty() {
            return queried.clone();
        }
        HostPort::new(&member.host, member.port)
    };
    let shard = |primary: &Member| {
        let replicas = members.iter().filter(|member| member.primary.as_ref() == Some(&primary.id));
        let group = Group { primary: address(primary), replicas: replicas.map(address).collect() };
        Shard { group, slots: primary.slots.clone() }
    };
    let mut shards: Vec<Shard> =
        members.iter().filter(|member| !member.slots.is_empty()).map(shard).collect();
    shards.sort_by_key(|shard| shard.slots.iter().next());
    shards
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_a_primary_with_slots_and_its_replicas() {
        let text = "a :1@9 myself,master - 0 0 1 connected 100-16383\n\
                    b h:2@9 master - 0 0 2 connected 0-99\n\
                    c h:3@9 slave b 0 0 2 connected\n\
                    d h:4@9 master - 0 0 3 connected\n";
        let found = shards(&member::read(text).unwrap(), &HostPort::new("h", 1));
        let nodes: Vec<_> = found.iter().map(|shard| shard.group.nodes()).collect();
        let at = |port| HostPort::new("h", port);
        assert_eq!(nodes, [vec![at(2), at(3)], vec![at(1)]]);
        assert_eq!(found[0].slots.len(), 100);
    }
}
