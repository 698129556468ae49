//! The messages of the cluster bus, byte for byte those of stock.
//!
//! Integers are big-endian, ids are forty bytes, other text is padded with zeros. A *full* message has a
//! header of 2256 bytes, which tells everything its sender says of itself, and a body. A *light* one, which
//! nodes since 8.0 understand, has a header of 16 bytes and carries what somebody has published.
//!
//!     full    0 "RCmb"   4 length   8 version, 1   10 port   12 type   14 gossip entries   16 current epoch
//!             24 epoch of its slots   32 offset   40 id   80 slots   2128 id of its primary   2168 address
//!             2214 extensions   2216 zeros   2246 other port   2248 bus port   2250 flags   2252 state
//!             2253 marks, three bytes   2256 body
//!     light   0 "RCmb"   4 length   8 version, 1   10 zero   12 type | 0x8000   14 zero   16 body
//!
//! Foreign bytes never panic. What is not understood is passed over, and says why; only bytes that cannot be
//! divided into messages end a connection.

mod extension;
mod flags;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub use extension::{Dialect, Extension};
pub use flags::{Flags, Marks};
pub use read::{Broken, Frame, frame};

use crate::slots::SlotSet;
use base::NodeId;

/// The bytes of a full message's header.
pub const HEADER_BYTES: usize = 2256;
/// The bytes of a light message's header.
pub const LIGHT_HEADER_BYTES: usize = 16;
/// The longest message: the longest value that a client can publish, and its channel.
pub const MESSAGE_BYTES_MAX: usize = (1 << 30) + HEADER_BYTES;

const SIGNATURE: &[u8; 4] = b"RCmb";
const VERSION: u16 = 1;
/// In the type of a light message.
const LIGHT: u16 = 0x8000;
const ADDRESS_BYTES: usize = 46;
/// The longest name, as DNS has it.
const NAME_BYTES_MAX: usize = 255;
const GOSSIP_BYTES: usize = 104;

/// What a node says of itself in each full message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// Who sends it.
    pub sender: NodeId,
    /// The primary that it follows; `None` at a primary.
    pub primary: Option<NodeId>,
    /// The highest epoch that it has seen.
    pub current_epoch: u64,
    /// The epoch of its slots; at a replica that of its primary's.
    pub epoch: u64,
    /// What it has written to its log, or followed of its primary's.
    pub offset: u64,
    /// Its slots; at a replica those of its primary.
    pub slots: SlotSet,
    /// Where it is to be found.
    pub address: Address,
    /// What it is.
    pub flags: Flags,
    /// Whether it finds the cluster down.
    pub finds_down: bool,
    /// What goes for this message.
    pub marks: Marks,
}

/// Where a node is to be found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Address {
    /// Its IP address, or a name; empty if it says none, or none is known.
    pub ip: String,
    /// The port for clients, that for encrypted connections if the bus is encrypted.
    pub port: u16,
    /// The port for the other kind of clients, or 0.
    pub other_port: u16,
    /// The port of the bus.
    pub bus_port: u16,
}

/// What one node says of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gossip {
    /// Of whom.
    pub id: NodeId,
    /// Unix time, in seconds, of the ping that it has yet to answer, or 0.
    pub ping_s: u32,
    /// Unix time, in seconds, of its last answer.
    pub pong_s: u32,
    /// Where it is.
    pub address: Address,
    /// What it is.
    pub flags: Flags,
}

/// Why nodes greet each other. All three say the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Greeting {
    /// It is to be answered.
    Ping,
    /// An answer, or news for everybody.
    Pong,
    /// A ping of somebody who is to be taken in.
    Meet,
}

/// What somebody has published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// Whether it is for the nodes of one shard alone.
    pub is_sharded: bool,
    /// Where.
    pub channel: Vec<u8>,
    /// What.
    pub message: Vec<u8>,
}

/// What follows the header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// PING, PONG or MEET.
    Greeting {
        /// Which of them.
        kind: Greeting,
        /// Some of the nodes that the sender knows.
        gossip: Vec<Gossip>,
        /// More about the sender.
        extensions: Vec<Extension>,
    },
    /// That node has failed.
    Fail(NodeId),
    /// Somebody has published.
    Publish(Publication),
    /// The sender, a replica, wants to take its primary's place.
    VoteRequest,
    /// It may.
    Vote,
    /// Who has some slots that the receiver claims.
    Update {
        /// Whose they are.
        node: NodeId,
        /// The epoch of that node's slots.
        epoch: u64,
        /// All of that node's slots.
        slots: SlotSet,
    },
    /// The sender, a replica, is to take over by order: let writes stand still.
    HandOver,
    /// Something among modules, which this node has none of.
    Module,
}

/// The kinds of messages that CLUSTER INFO counts.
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
    /// The number of its type, which is its place in [`KINDS`].
    pub fn kind(&self) -> u16 {
        match self {
            Body::Greeting { kind: Greeting::Ping, .. } => 0,
            Body::Greeting { kind: Greeting::Pong, .. } => 1,
            Body::Greeting { kind: Greeting::Meet, .. } => 2,
            Body::Fail(_) => 3,
            Body::Publish(publication) => publication.kind(),
            Body::VoteRequest => 5,
            Body::Vote => 6,
            Body::Update { .. } => 7,
            Body::HandOver => 8,
            Body::Module => 9,
        }
    }
}

impl Publication {
    fn kind(&self) -> u16 {
        if self.is_sharded { 10 } else { 4 }
    }
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// With a header.
    Full(Box<Header>, Body),
    /// Without one.
    Light(Publication),
}

impl Message {
    /// The place of its kind in [`KINDS`].
    pub fn kind(&self) -> u16 {
        match self {
            Message::Full(_, body) => body.kind(),
            Message::Light(publication) => publication.kind(),
        }
    }
}
