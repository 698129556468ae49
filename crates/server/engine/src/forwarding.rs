//! Forwarding: other nodes run a request, and the client receives the reply from this node.
//!
//! A request is forwarded:
//!
//! - to the primary, by a replica with `replica-forward yes`, and for the clients of its endpoint;
//! - to the new primary, between a switchover and the moment at which Sentinel announces it;
//! - to the owners of its slots, by a cluster node with `cluster-forward yes`, and for the clients of its endpoint;
//! - to every shard or node, if it is a [fan-out](crate::connections::fan_out) command or its row requires that.
//!
//! The engine decides what is sent and combines the replies. The client's event loop does the I/O. A request for one node
//! that needs no further state is [pipelined](Pipelining). Every other request becomes a [`Forward`]: its [`Operation`] plans
//! rounds of [`Part`]s, and the connection is blocked meanwhile.
//!
//! Invariants:
//! - The request has passed this node's ACL check. Checks made during execution are the other node's job, which is given the
//!   client's rules for them. If it cannot enforce them, a part with [`Needs::restriction`] is not sent.
//! - Commands that concern the connection or this node are never forwarded. The exceptions are WATCH, and SELECT in a
//!   transaction, which is applied to the client's session afterwards.
//! - A write that may have run is not sent again.

pub(crate) mod copies;
pub(crate) mod durability;
pub(crate) mod encoding;
pub(crate) mod fan_out;
pub(crate) mod first_ready;
pub(crate) mod gather;
mod join;
mod key_list;
mod operation;
mod own_writes;
mod part;
pub(crate) mod per_slot;
mod pipelining;
mod policy;
pub mod scan;
pub(crate) mod split_transaction;
pub(crate) mod streams;

pub use gather::Reach;
pub(crate) use operation::Fallback;
pub use operation::{Forward, Operation, Round, StagingNode, Step};
pub(crate) use part::mark_script_error;
pub use part::{Destination, LinkKind, Needs, PROBE, Part, Reply, Route, Shape};
pub use pipelining::{Pipeline, Pipelining, WrittenSlots};
