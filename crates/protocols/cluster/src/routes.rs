//! The routing table: one node's slot map, and the redirection rules for commands.
//!
//! A table is immutable once built, so routing decisions and topology replies see a consistent state of the cluster. An
//! *open* slot is being migrated key by key. Routing in such a slot depends on which keys exist locally, which must be
//! checked under their locks. A command is therefore checked twice: by [`Routes::route`] before locking, and by
//! [`PendingRoute::resolve`] with the locks held.
//!
//! Source: Redis cluster specification, "MOVED Redirection", "ASK redirection" and "Multi-key operations". The
//! precedence and the texts of the errors are those of Redis 7.0.15.

use crate::slots::SlotSet;
use base::HostPort;
use placement::Rules;
use std::collections::BTreeMap;
use thiserror::Error;

/// The number of hash slots.
pub const SLOT_COUNT: usize = 16384;

/// The index of another node in [`Routes::nodes`].
pub type NodeIndex = u16;

/// The address at which clients reach a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// The IP address or host name reported to clients. It is `?` if a host name is required but unknown, and empty if
    /// clients should reuse the host that they are connected to.
    pub host: String,
    /// The port without TLS; 0 if there is none.
    pub port: u16,
    /// The port with TLS; 0 if there is none.
    pub tls_port: u16,
}

impl Endpoint {
    /// Returns the TLS or plaintext port. Falls back to the other port if the node has only one.
    fn port_for(&self, encrypted: bool) -> u16 {
        let (preferred, other) =
            if encrypted { (self.tls_port, self.port) } else { (self.port, self.tls_port) };
        if preferred == 0 { other } else { preferred }
    }
}

/// The owner of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Owner {
    /// The slot is unassigned.
    #[default]
    Unassigned,
    /// This node.
    Me,
    /// Another node.
    Other(NodeIndex),
}

/// The migration state of an open slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenSlot {
    /// The slot's keys are migrating to another node.
    MigratingTo(NodeIndex),
    /// The slot's keys are being imported from another node.
    ImportingFrom(NodeIndex),
}

/// The routing table, which maps slots to nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routes {
    /// The owner of each slot.
    pub owners: Box<[Owner]>,
    /// The slots that this node is migrating or importing key by key.
    pub open: BTreeMap<u16, OpenSlot>,
    /// This node's slots whose clients are blocked during the final step of an atomic migration.
    pub held: SlotSet,
    /// The other nodes.
    pub nodes: Vec<Endpoint>,
    /// The hosts reported to IPv6 clients, where they differ from those in `nodes`.
    pub ipv6_hosts: BTreeMap<NodeIndex, String>,
    /// For each node with a plaintext and a TLS port: its address with the port that nodes do not use, and the port that
    /// they do use. A tool passes the ports of its own connection type to MIGRATE, which connects like the bus.
    pub migrate_ports: BTreeMap<HostPort, u16>,
    /// This node's primary; `None` if this node is a primary.
    pub primary: Option<NodeIndex>,
    /// Whether the cluster is down, so that it serves no keys, or only reads.
    pub is_down: bool,
    /// The placement rules.
    pub rules: Rules,
    /// The rules that other nodes may still have. No key is served whose slot differs under them.
    pub previous_rules: Option<Rules>,
}

/// How a command accesses its keys or channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The command reads keys.
    Read,
    /// The command may write keys.
    Write,
    /// The command is MIGRATE, which sends keys to another server.
    Migrate,
    /// The command uses shard channels, which map to slots like keys.
    Channels,
}

/// The properties of a command that affect routing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandAccess {
    /// The type of access.
    pub kind: Kind,
    /// Whether the command may run while the cluster is down, provided that it does not write.
    pub runs_when_down: bool,
}

/// The properties of a client connection that affect routing.
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientFlags {
    /// Whether the client has sent ASKING after an ASK redirection.
    pub is_asking: bool,
    /// Whether the client has enabled replica reads with READONLY.
    pub reads_replicas: bool,
    /// Whether the client uses TLS.
    pub is_encrypted: bool,
    /// Whether the client is connected over IPv6.
    pub comes_by_ipv6: bool,
}

/// The routing decision for a command that is not rejected outright.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// The command runs on this node.
    Here,
    /// The decision depends on which of the command's keys exist locally.
    Depends(PendingRoute),
}

/// The pending routing decision for a command in an open slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PendingRoute {
    /// The slot is migrating. If none of the keys exist locally, the client gets this redirection.
    Leaving(Redirect),
    /// The slot is being imported.
    Arriving,
}

/// The numbers of a command's keys that do and do not exist locally.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyPresence {
    /// The number of keys that exist.
    pub present: usize,
    /// The number of keys that do not exist.
    pub missing: usize,
    /// Whether the command has more than one distinct key.
    pub are_several: bool,
}

/// The reason why a command does not run on this node. Cluster clients parse these error texts.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Redirect {
    /// Another node owns the slot.
    #[error("MOVED {slot} {host}:{port}")]
    Moved {
        /// The slot.
        slot: u16,
        /// The other node's host.
        host: String,
        /// The other node's port.
        port: u16,
    },
    /// The keys may already be on another node. The client should retry there, for this command only.
    #[error("ASK {slot} {host}:{port}")]
    Ask {
        /// The slot.
        slot: u16,
        /// The other node's host.
        host: String,
        /// The other node's port.
        port: u16,
    },
    /// Only some of the keys exist on this node.
    #[error("TRYAGAIN Multiple keys request during rehashing of slot")]
    TryAgain,
    /// A redirection of a key whose slot the client computes differently.
    #[error("{}{}", resp::PLACEMENT_ERROR, .0)]
    Placed(Box<Redirect>),
    /// The nodes may disagree about the slot of a key.
    #[error(
        "TRYAGAIN The placement rules for this key are changing, and not all nodes have the new ones yet"
    )]
    RulesChanging,
    /// The keys belong to different slots.
    #[error("CROSSSLOT Keys in request don't hash to the same slot")]
    CrossSlot,
    /// The slot is unassigned.
    #[error("CLUSTERDOWN Hash slot not served")]
    NotServed,
    /// The cluster is down.
    #[error("CLUSTERDOWN The cluster is down")]
    Down,
    /// The cluster is down and serves only reads.
    #[error("CLUSTERDOWN The cluster is down and only accepts read commands")]
    OnlyReads,
}

impl Default for Routes {
    /// Returns the table of a node without peers or slots, for which the cluster is down.
    fn default() -> Routes {
        Routes {
            owners: vec![Owner::Unassigned; SLOT_COUNT].into_boxed_slice(),
            open: BTreeMap::new(),
            held: SlotSet::default(),
            nodes: Vec::new(),
            ipv6_hosts: BTreeMap::new(),
            migrate_ports: BTreeMap::new(),
            primary: None,
            is_down: true,
            rules: Rules::default(),
            previous_rules: None,
        }
    }
}

impl Routes {
    /// Returns the owner of `slot`.
    #[inline]
    pub fn owner(&self, slot: u16) -> Owner {
        self.owners.get(usize::from(slot)).copied().unwrap_or_default()
    }

    /// Returns whether this node or its primary owns `slot`.
    #[inline]
    pub fn is_in_own_shard(&self, slot: u16) -> bool {
        match self.owner(slot) {
            Owner::Me => true,
            Owner::Other(node) => self.primary == Some(node),
            Owner::Unassigned => false,
        }
    }

    /// Returns the first slot that this node or its primary owns.
    pub fn own_shard_slot(&self) -> Option<u16> {
        (0..).take(SLOT_COUNT).find(|slot| self.is_in_own_shard(*slot))
    }

    /// Returns whether the keys of `slot` belong on this node, because its shard owns or is importing the slot.
    pub fn retains_keys(&self, slot: u16) -> bool {
        self.is_in_own_shard(slot) || self.open.contains_key(&slot)
    }

    /// Routes a command. `slots` yields the slot of each of its keys or channels.
    ///
    /// # Errors
    /// Returns the error for the client if the command cannot run on this node, regardless of which keys exist.
    pub fn route(
        &self,
        slots: impl IntoIterator<Item = u16>,
        access: CommandAccess,
        client: ClientFlags,
    ) -> Result<Route, Redirect> {
        let mut slots = slots.into_iter();
        let Some(slot) = slots.next() else { return Ok(Route::Here) };
        let owner = self.owner(slot);
        if owner == Owner::Unassigned {
            return Err(Redirect::NotServed);
        }
        if slots.any(|other| other != slot) {
            return Err(Redirect::CrossSlot);
        }
        if self.is_down {
            match access.kind {
                _ if !access.runs_when_down => return Err(Redirect::Down),
                Kind::Write | Kind::Migrate => return Err(Redirect::OnlyReads),
                Kind::Read | Kind::Channels => {}
            }
        }
        let reads_here = match owner {
            Owner::Other(node) => self.primary == Some(node) && client.reads_replicas,
            Owner::Me | Owner::Unassigned => false,
        } && access.kind == Kind::Read;
        let is_open = |open: &&OpenSlot| match open {
            // A slot can still be marked as migrating after its migration has finished.
            OpenSlot::MigratingTo(_) => owner == Owner::Me || reads_here,
            OpenSlot::ImportingFrom(_) => {
                // A replica tracks the imports of its primary, but serves only reads of READONLY clients from them.
                self.primary.is_none() || access.kind == Kind::Read && client.reads_replicas
            }
        };
        // Shard channels stay on the owner until the migration finishes.
        let has_keys = access.kind != Kind::Channels;
        match self.open.get(&slot).filter(is_open) {
            // As in Redis, MIGRATE is never redirected in an open slot, so that tools can move keys in either
            // direction.
            Some(_) if access.kind == Kind::Migrate => return Ok(Route::Here),
            Some(OpenSlot::MigratingTo(node)) if has_keys => {
                let (host, port) = self.redirect_address(*node, client);
                return Ok(Route::Depends(PendingRoute::Leaving(Redirect::Ask {
                    slot,
                    host,
                    port,
                })));
            }
            Some(OpenSlot::ImportingFrom(_)) if client.is_asking => {
                return Ok(if has_keys {
                    Route::Depends(PendingRoute::Arriving)
                } else {
                    Route::Here
                });
            }
            _ => {}
        }
        let Owner::Other(node) = owner else { return Ok(Route::Here) };
        let is_shared = access.kind == Kind::Channels && self.primary == Some(node);
        if reads_here || is_shared {
            return Ok(Route::Here);
        }
        let (host, port) = self.redirect_address(node, client);
        Err(Redirect::Moved { slot, host, port })
    }

    /// Returns the host and port of `node` as they are reported to `client`.
    fn redirect_address(&self, node: NodeIndex, client: ClientFlags) -> (String, u16) {
        let endpoint = self.nodes.get(usize::from(node)).cloned().unwrap_or_default();
        let port = endpoint.port_for(client.is_encrypted);
        let other = self.ipv6_hosts.get(&node).filter(|_| client.comes_by_ipv6);
        (other.cloned().unwrap_or(endpoint.host), port)
    }
}

impl PendingRoute {
    /// Completes the routing decision while the keys are locked.
    ///
    /// # Errors
    /// Returns the error for the client if the command cannot run on this node.
    pub fn resolve(self, keys: KeyPresence) -> Result<(), Redirect> {
        match self {
            _ if keys.missing == 0 => Ok(()),
            PendingRoute::Leaving(ask) if keys.present == 0 => Err(ask),
            PendingRoute::Arriving if !keys.are_several => Ok(()),
            PendingRoute::Leaving(_) | PendingRoute::Arriving => Err(Redirect::TryAgain),
        }
    }
}

#[cfg(test)]
mod tests;
