//! The messages of the cluster bus, byte-compatible with Redis.
//!
//! Integers are big-endian, IDs are 40 bytes, and other strings are padded with zeros. A *full* message has a 2256-byte
//! header that describes the sender, followed by a body. A *light* message, supported since Valkey 8.0, has a 16-byte
//! header and carries a Pub/Sub message. Between Redoubt nodes, it can also be a [`Brief`] heartbeat.
//!
//!     full    0 "RCmb"   4 length   8 version, 1   10 port   12 type   14 gossip entries   16 current epoch
//!             24 config epoch   32 offset   40 ID   80 slots   2128 primary ID   2168 address
//!             2214 extensions   2216 zeros   2246 other port   2248 bus port   2250 flags   2252 state
//!             2253 message flags, 3 bytes   2256 body
//!     light   0 "RCmb"   4 length   8 version, 1   10 zero   12 type | 0x8000   14 zero   16 body
//!     module  as full, with 2256 module ID   2264 payload length   2268 module's type, 1 byte   2269 payload
//!     brief   as light, with 14 gossip entries   16 baseline   20 offset   28 digest   36 replied   44 nodes   48 gossip
//!
//! Untrusted input never causes a panic. A message that cannot be parsed is skipped, and the reason is reported. Only a
//! framing error closes the connection.

mod extension;
mod flags;
mod history;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub use extension::{Dialect, Extension};
pub use flags::{Flags, MessageFlags};
pub use history::History;
pub use read::{Frame, FramingError, frame};

use crate::slots::SlotSet;
use base::{Millis, NodeId};
use std::num::NonZeroU64;

/// The size of a full message's header.
pub const HEADER_BYTES: usize = 2256;
/// The size of a light message's header.
pub const LIGHT_HEADER_BYTES: usize = 16;
/// The maximum message size, which fits the largest Pub/Sub message and its channel.
pub const MESSAGE_BYTES_MAX: usize = (1 << 30) + HEADER_BYTES;

const SIGNATURE: &[u8; 4] = b"RCmb";
const VERSION: u16 = 1;
/// The bit in the type field that marks a light message.
const LIGHT: u16 = 0x8000;
const ADDRESS_BYTES: usize = 46;
/// The maximum length of a name, as in DNS.
const NAME_BYTES_MAX: usize = 255;
const GOSSIP_BYTES: usize = 104;
/// The module ID of [`Body::Subscribers`].
const MODULE_ID: u64 = u64::from_be_bytes(*b"Redoubt\0");

/// The sender's state, which is included in every full message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The sender's ID.
    pub sender: NodeId,
    /// The sender's primary; `None` if the sender is a primary.
    pub primary: Option<NodeId>,
    /// The highest epoch that the sender has seen.
    pub current_epoch: u64,
    /// The config epoch of the sender, or of its primary if it is a replica.
    pub epoch: u64,
    /// The sender's replication offset.
    pub offset: u64,
    /// The slots of the sender, or of its primary if it is a replica.
    pub slots: SlotSet,
    /// The sender's address.
    pub address: Address,
    /// The sender's node flags.
    pub flags: Flags,
    /// Whether the sender considers the cluster down.
    pub finds_down: bool,
    /// The flags of this message.
    pub marks: MessageFlags,
}

/// The address of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Address {
    /// The IP address or host name; empty if it is not announced or not known.
    pub ip: String,
    /// The client port. This is the TLS port if the bus is encrypted.
    pub port: u16,
    /// The client port for the other connection type, or 0.
    pub other_port: u16,
    /// The bus port.
    pub bus_port: u16,
}

/// A gossip entry: the sender's view of another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gossip {
    /// The node's ID.
    pub id: NodeId,
    /// The Unix time, in seconds, of the pending ping to the node, or 0.
    pub ping_s: u32,
    /// The Unix time, in seconds, of the node's last PONG.
    pub pong_s: u32,
    /// The node's address.
    pub address: Address,
    /// The node's flags.
    pub flags: Flags,
}

/// The type of a heartbeat. All three types have the same body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heartbeat {
    /// A heartbeat that requires a reply.
    Ping = 0,
    /// A reply, or the broadcast of a change.
    Pong = 1,
    /// A ping that makes the receiver add the sender to the cluster.
    Meet = 2,
}

/// A heartbeat that omits the header and the extensions, because they are those of the last full heartbeat on the
/// connection. Specific to Redoubt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Brief {
    /// The type of the heartbeat.
    pub kind: Heartbeat,
    /// The number of full heartbeats that were sent on the connection, modulo 2^32.
    pub baseline: u32,
    /// The sender's replication offset.
    pub offset: u64,
    /// The sender's view of all nodes, unless it suspects one or the heartbeat is about a single node.
    pub summary: Option<Summary>,
    /// Some of the nodes that the sender knows.
    pub gossip: Vec<Gossip>,
}

/// Replaces the gossip between nodes that agree on which nodes exist and which have failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The hash of the nodes' IDs and FAIL states.
    pub digest: NonZeroU64,
    /// The number of nodes.
    pub nodes: u32,
    /// A Unix time since which every node that has not failed has replied to some node.
    pub replied: Millis,
}

/// A Pub/Sub message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// Whether the message is only for the nodes of one shard.
    pub is_sharded: bool,
    /// The channel.
    pub channel: Vec<u8>,
    /// The payload.
    pub message: Vec<u8>,
}

/// A step in moving the subscribers of a node that shuts down. Specific to Redoubt. The text summarizes subscriptions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubscriberMove {
    /// The sender is about to disconnect these subscribers. The receiver must delay messages for them.
    Leaving(Vec<u8>),
    /// The reply to `Leaving`. It follows the last message that the sender has not delayed.
    Delaying,
}

/// The body of a full message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// PING, PONG or MEET.
    Heartbeat {
        /// The type of the heartbeat.
        kind: Heartbeat,
        /// Some of the nodes that the sender knows.
        gossip: Vec<Gossip>,
        /// Additional information about the sender.
        extensions: Vec<Extension>,
    },
    /// The given node has failed.
    Fail(NodeId),
    /// A Pub/Sub message.
    Publish(Publication),
    /// A replica's request for a failover vote.
    VoteRequest,
    /// A vote for the receiver's failover.
    Vote,
    /// The current owner of slots that the receiver claims.
    Update {
        /// The owner's ID.
        node: NodeId,
        /// The owner's config epoch.
        epoch: u64,
        /// All of the owner's slots.
        slots: SlotSet,
    },
    /// MFSTART: a replica requests that its primary pause writes for a manual failover. From the primary, it
    /// requests that the replica start one, which is specific to Redoubt.
    ManualFailoverStart,
    /// A module message with Redoubt's own module ID, which Redis, Valkey and earlier releases ignore.
    Subscribers(SubscriberMove),
    /// A message between modules, which Redoubt does not support.
    Module,
}

/// The names of the message types, as CLUSTER INFO reports them.
pub const KINDS: [&str; 11] = [
    "ping",
    "pong",
    "meet",
    "fail",
    "publish",
    "auth-req",
    "auth-ack",
    "update",
    "mfstart",
    "module",
    "publishshard",
];

impl Body {
    /// Returns the message type, which is an index into [`KINDS`].
    pub fn kind(&self) -> u16 {
        match self {
            Body::Heartbeat { kind, .. } => *kind as u16,
            Body::Fail(_) => 3,
            Body::Publish(publication) => publication.kind(),
            Body::VoteRequest => 5,
            Body::Vote => 6,
            Body::Update { .. } => 7,
            Body::ManualFailoverStart => 8,
            Body::Subscribers(_) | Body::Module => 9,
        }
    }
}

impl Publication {
    fn kind(&self) -> u16 {
        if self.is_sharded { 10 } else { 4 }
    }
}

/// A cluster bus message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A message with a full header.
    Full(Box<Header>, Body),
    /// A Pub/Sub message with a light header.
    Light(Publication),
    /// A heartbeat with a light header.
    Brief(Brief),
}

impl Message {
    /// Returns the message type, which is an index into [`KINDS`].
    pub fn kind(&self) -> u16 {
        match self {
            Message::Full(_, body) => body.kind(),
            Message::Light(publication) => publication.kind(),
            Message::Brief(brief) => brief.kind as u16,
        }
    }
}
