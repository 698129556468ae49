//! Who serves which slot, as one node sees it, and where that sends a command.
//!
//! A table is made as a whole and then never changes: whoever decides by it, or tells clients of it, sees one state
//! of the cluster. A slot that is *open* is on its way from one node to another, key by key. There it depends on
//! which keys are here yet or still; so that this can be looked up under their locks, a command is asked about twice:
//! [`Routes::route`] before, [`Opening::settle`] with them.
//!
//! Source: Redis cluster specification, "MOVED Redirection", "ASK redirection" and "Multi-key operations"; the order
//! in which reasons are given, and their texts, are those of Redis 7.0.15.

use crate::slots::SlotSet;
use base::HostPort;
use std::collections::BTreeMap;
use thiserror::Error;

/// How many slots there are.
pub const SLOT_COUNT: usize = 16384;

/// Another node, by its place in [`Routes::nodes`].
pub type NodePlace = u16;

/// Where clients reach a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// An address or a name, as clients are to be told it: `?` if it has no name but is to be called by one, empty if
    /// clients are to take the host that they are connected to.
    pub host: String,
    /// The port without TLS; 0 if there is none.
    pub port: u16,
    /// The port with TLS; 0 if there is none.
    pub tls_port: u16,
}

impl Endpoint {
    /// The port for clients who speak TLS, or do not. The other one where a node has one alone.
    fn port_for(&self, encrypted: bool) -> u16 {
        let (wanted, other) =
            if encrypted { (self.tls_port, self.port) } else { (self.port, self.tls_port) };
        if wanted == 0 { other } else { wanted }
    }
}

/// Who owns a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Owner {
    /// Nobody.
    #[default]
    Nobody,
    /// This node.
    Me,
    /// Another one.
    Other(NodePlace),
}

/// What happens to a slot that is on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Its keys leave this node for another one.
    MigratingTo(NodePlace),
    /// Its keys come here from another node.
    ImportingFrom(NodePlace),
}

/// Which node serves which slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routes {
    /// The owner of each slot.
    pub owners: Box<[Owner]>,
    /// Slots that are on their way from here or to here.
    pub open: BTreeMap<u16, Open>,
    /// Slots of this node whose clients wait, since they are about to leave or have just come.
    pub held: SlotSet,
    /// The other nodes.
    pub nodes: Vec<Endpoint>,
    /// The hosts that clients are told who come by IPv6, where they are others.
    pub ipv6_hosts: BTreeMap<NodePlace, String>,
    /// For each node with a plaintext and a TLS port: its address with the port that nodes do not use, and the port that
    /// they do use. A tool passes the ports of its own connection type to MIGRATE, which connects like the bus.
    pub migrate_ports: BTreeMap<HostPort, u16>,
    /// The node whose replica this is; `None` for a primary.
    pub primary: Option<NodePlace>,
    /// Too much of the cluster is missing: it serves nobody, or reads alone.
    pub is_down: bool,
}

/// What a command does with what it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It reads keys.
    Read,
    /// It may write keys.
    Write,
    /// It sends keys to another server: MIGRATE.
    Migrate,
    /// It names shard channels, which have slots as keys have.
    Channels,
}

/// What a command wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// What it does.
    pub kind: Kind,
    /// It may run while the cluster is down, unless it writes.
    pub runs_when_down: bool,
}

/// What the connection has said and is.
#[allow(clippy::struct_excessive_bools, reason = "each is a fact of its own, not a state")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Asker {
    /// It has been sent here for a slot that is on its way (ASKING).
    pub is_asking: bool,
    /// It reads from replicas (READONLY).
    pub reads_replicas: bool,
    /// It speaks TLS.
    pub is_encrypted: bool,
    /// It has come by IPv6.
    pub comes_by_ipv6: bool,
}

/// Where a command runs, if it is not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// Here.
    Here,
    /// Here if the right ones of its keys are here.
    Depends(Opening),
}

/// What becomes of a command in an open slot, by its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Opening {
    /// Its keys leave: a client whose keys are all gone is sent after them.
    Leaving(Redirect),
    /// Its keys arrive.
    Arriving,
}

/// How many of a command's keys are here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    /// Those that are.
    pub present: usize,
    /// Those that are not.
    pub missing: usize,
    /// It names more than one key, the same one twice not counted.
    pub are_several: bool,
}

/// Why a command does not run here, in the words that clients of a cluster go by.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Redirect {
    /// Another node owns the slot.
    #[error("MOVED {slot} {host}:{port}")]
    Moved {
        /// The slot.
        slot: u16,
        /// The other node's host.
        host: String,
        /// Its port.
        port: u16,
    },
    /// The keys may be at another node already, which is asked for them this once.
    #[error("ASK {slot} {host}:{port}")]
    Ask {
        /// The slot.
        slot: u16,
        /// The other node's host.
        host: String,
        /// Its port.
        port: u16,
    },
    /// Some keys are here and some are not.
    #[error("TRYAGAIN Multiple keys request during rehashing of slot")]
    TryAgain,
    /// Keys of several slots.
    #[error("CROSSSLOT Keys in request don't hash to the same slot")]
    CrossSlot,
    /// Nobody owns the slot.
    #[error("CLUSTERDOWN Hash slot not served")]
    NotServed,
    /// The cluster serves nobody.
    #[error("CLUSTERDOWN The cluster is down")]
    Down,
    /// The cluster serves reads alone.
    #[error("CLUSTERDOWN The cluster is down and only accepts read commands")]
    OnlyReads,
}

impl Default for Routes {
    /// The table of a node that knows no other and owns nothing: the cluster is down.
    fn default() -> Routes {
        Routes {
            owners: vec![Owner::Nobody; SLOT_COUNT].into_boxed_slice(),
            open: BTreeMap::new(),
            held: SlotSet::default(),
            nodes: Vec::new(),
            ipv6_hosts: BTreeMap::new(),
            migrate_ports: BTreeMap::new(),
            primary: None,
            is_down: true,
        }
    }
}

impl Routes {
    /// The owner of `slot`.
    #[inline]
    pub fn owner(&self, slot: u16) -> Owner {
        self.owners.get(usize::from(slot)).copied().unwrap_or_default()
    }

    /// Whether this node owns `slot`, or its primary does.
    #[inline]
    pub fn is_ours(&self, slot: u16) -> bool {
        match self.owner(slot) {
            Owner::Me => true,
            Owner::Other(node) => self.primary == Some(node),
            Owner::Nobody => false,
        }
    }

    /// Where a command runs that names keys or channels of `slots`, one slot for each of them.
    ///
    /// # Errors
    /// What its client is told if it does not run here, whatever keys there are.
    pub fn route(
        &self,
        slots: impl IntoIterator<Item = u16>,
        wanted: Wanted,
        asker: Asker,
    ) -> Result<Route, Redirect> {
        let mut slots = slots.into_iter();
        let Some(slot) = slots.next() else { return Ok(Route::Here) };
        let owner = self.owner(slot);
        if owner == Owner::Nobody {
            return Err(Redirect::NotServed);
        }
        if slots.any(|other| other != slot) {
            return Err(Redirect::CrossSlot);
        }
        if self.is_down {
            match wanted.kind {
                _ if !wanted.runs_when_down => return Err(Redirect::Down),
                Kind::Write | Kind::Migrate => return Err(Redirect::OnlyReads),
                Kind::Read | Kind::Channels => {}
            }
        }
        let reads_here = match owner {
            Owner::Other(node) => self.primary == Some(node) && asker.reads_replicas,
            Owner::Me | Owner::Nobody => false,
        } && wanted.kind == Kind::Read;
        let is_open = |open: &&Open| match open {
            // The mark of a slot that has left for good may still be there.
            Open::MigratingTo(_) => owner == Owner::Me || reads_here,
            Open::ImportingFrom(_) => {
                self.primary.is_none() || wanted.kind == Kind::Read && asker.reads_replicas
            }
        };
        // Channels stay with the owner until the slot has gone.
        let has_keys = wanted.kind != Kind::Channels;
        match self.open.get(&slot).filter(is_open) {
            Some(_) if wanted.kind == Kind::Migrate => return Ok(Route::Here),
            Some(Open::MigratingTo(node)) if has_keys => {
                let (host, port) = self.told(*node, asker);
                return Ok(Route::Depends(Opening::Leaving(Redirect::Ask { slot, host, port })));
            }
            Some(Open::ImportingFrom(_)) if asker.is_asking => {
                return Ok(if has_keys { Route::Depends(Opening::Arriving) } else { Route::Here });
            }
            _ => {}
        }
        let Owner::Other(node) = owner else { return Ok(Route::Here) };
        let is_shared = wanted.kind == Kind::Channels && self.primary == Some(node);
        if reads_here || is_shared {
            return Ok(Route::Here);
        }
        let (host, port) = self.told(node, asker);
        Err(Redirect::Moved { slot, host, port })
    }

    /// Host and port of `node` as `asker` is told them.
    fn told(&self, node: NodePlace, asker: Asker) -> (String, u16) {
        let endpoint = self.nodes.get(usize::from(node)).cloned().unwrap_or_default();
        let port = endpoint.port_for(asker.is_encrypted);
        let other = self.ipv6_hosts.get(&node).filter(|_| asker.comes_by_ipv6);
        (other.cloned().unwrap_or(endpoint.host), port)
    }
}

impl Opening {
    /// Decides by the keys, which are locked.
    ///
    /// # Errors
    /// What the client is told if the command does not run here.
    pub fn settle(self, keys: Keys) -> Result<(), Redirect> {
        match self {
            _ if keys.missing == 0 => Ok(()),
            Opening::Leaving(ask) if keys.present == 0 => Err(ask),
            Opening::Arriving if !keys.are_several => Ok(()),
            Opening::Leaving(_) | Opening::Arriving => Err(Redirect::TryAgain),
        }
    }
}

#[cfg(test)]
mod tests;
