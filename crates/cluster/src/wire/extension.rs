//! What a greeting says beyond its gossip. Each extension is
//!
//!     u32 length of all of it, a multiple of 8   u16 type   u16 zero   data, padded with zeros

use super::NAME_BYTES_MAX;
use super::read::Input;
use crate::moves::Move;
use crate::slots::SLOTS;
use base::NodeId;

/// The type of [`Extension::Moves`], far from those that others count on with.
const MOVES: u16 = 0x5244;

/// The bytes before an extension's data.
const HEAD_BYTES: usize = 8;

/// One of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extension {
    /// The host name of the sender.
    HostName(String),
    /// The name by which people know the sender.
    HumanName(String),
    /// A node that was forgotten.
    Forgotten {
        /// Which.
        id: NodeId,
        /// How long it is to stay unknown.
        seconds: u64,
    },
    /// The shard of the sender.
    Shard(NodeId),
    /// The sender's IPv4 address for clients.
    ClientIpv4(String),
    /// The sender's IPv6 address for clients.
    ClientIpv6(String),
    /// The sender's port for clients without TLS.
    ClientPort(u16),
    /// The sender's port for clients with TLS.
    ClientTlsPort(u16),
    /// The slots of the sender that are on their way. Nodes of other makes are not told it.
    Moves(Vec<(u16, Move)>),
    /// One of a type that this node does not know.
    Unknown(u16),
}

impl Extension {
    /// Whether nodes of 7.0 know it. They log each that they do not.
    pub fn is_old(&self) -> bool {
        matches!(self, Extension::HostName(_))
    }

    /// Takes the next one; `None` if its bytes are none.
    pub(super) fn read(input: &mut Input<'_>) -> Option<Extension> {
        let len = usize::try_from(input.u32()?).ok()?;
        let kind = input.u16()?;
        input.u16()?;
        if !len.is_multiple_of(HEAD_BYTES) {
            return None;
        }
        let mut data = Input::new(input.take(len.checked_sub(HEAD_BYTES)?)?);
        Some(match kind {
            0 => Extension::HostName(data.name()),
            1 => Extension::HumanName(data.name()),
            2 => Extension::Forgotten { id: data.id()?, seconds: data.u64()? },
            3 => Extension::Shard(data.id()?),
            4 => Extension::ClientIpv4(data.name()),
            5 => Extension::ClientIpv6(data.name()),
            6 => Extension::ClientPort(data.u16()?),
            7 => Extension::ClientTlsPort(data.u16()?),
            MOVES => Extension::Moves(read_moves(data)),
            _ => Extension::Unknown(kind),
        })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let (kind, data) = match self {
            Extension::HostName(name) => (0, terminated(name)),
            Extension::HumanName(name) => (1, terminated(name)),
            Extension::Forgotten { id, seconds } => {
                (2, [id.as_str().as_bytes(), &seconds.to_be_bytes()].concat())
            }
            Extension::Shard(id) => (3, id.as_str().into()),
            Extension::ClientIpv4(ip) => (4, terminated(ip)),
            Extension::ClientIpv6(ip) => (5, terminated(ip)),
            Extension::ClientPort(port) => (6, port.to_be_bytes().into()),
            Extension::ClientTlsPort(port) => (7, port.to_be_bytes().into()),
            Extension::Moves(moves) => (MOVES, moves.iter().flat_map(written).collect()),
            Extension::Unknown(kind) => (*kind, Vec::new()),
        };
        let len = HEAD_BYTES + data.len().next_multiple_of(HEAD_BYTES);
        let end = out.len() + len;
        out.extend(u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
        out.extend(u16::to_be_bytes(kind));
        out.extend([0; 2]);
        out.extend(data);
        out.resize(end, 0);
    }
}

/// A move: u16 slot, u16 whether it leaves the sender, the id of the other node.
fn written(&(slot, one): &(u16, Move)) -> Vec<u8> {
    let leaves = u16::from(matches!(one, Move::To(_)));
    let other = one.other();
    [&slot.to_be_bytes()[..], &leaves.to_be_bytes(), other.as_str().as_bytes()].concat()
}

fn read_moves(mut data: Input<'_>) -> Vec<(u16, Move)> {
    let mut next = || {
        let (slot, leaves, other) = (data.u16()?, data.u16()?, data.id()?);
        let one = if leaves == 0 { Move::From(other) } else { Move::To(other) };
        (slot < SLOTS).then_some((slot, one))
    };
    std::iter::from_fn(&mut next).collect()
}

fn terminated(name: &str) -> Vec<u8> {
    let name = name.as_bytes();
    let mut bytes = name.get(..NAME_BYTES_MAX).unwrap_or(name).to_vec();
    bytes.push(0);
    bytes
}
