//! Extensions, which follow the gossip in a heartbeat. Each has this layout:
//!
//!     u32 total length, a multiple of 8   u16 type   u16 zero   data, padded with zeros
//!
//! Redis and Valkey agree on types 0 to 3 and number the later types independently:
//!
//! | type | Redis 8 | Valkey 9 and Redoubt |
//! |---|---|---|
//! | 4 | the cluster's internal secret | IPv4 address for clients |
//! | 5 | | IPv6 address for clients |
//! | 6, 7 | | plaintext and TLS port for clients |
//! | 8 | | availability zone |
//!
//! The secret authenticates a client on every Redis node, past all ACL rules. It has its own type, so it cannot reach a
//! reply, a file or the log. Valkey's types must not be sent to Redis either, which would adopt the address as its secret.
//!
//! Sources: redis/redis#13763, valkey-io/valkey#736, and the messages in `tests/packets`.

use super::read::Input;
use super::{Flags, History, NAME_BYTES_MAX};
use crate::moves::{Grant, Move};
use crate::secret::InternalSecret;
use crate::slots::{SET_BYTES, SLOTS, SlotSet};
use crate::versions::{SlotVersions, VersionRange};
use base::NodeId;
use std::net::{Ipv4Addr, Ipv6Addr};

/// The type of [`Extension::Moves`], far above the sequential types of Redis and Valkey.
const MOVES: u16 = 0x5244;
/// The type of [`Extension::Versions`].
const VERSIONS: u16 = 0x5245;
/// The type of [`Extension::History`].
const HISTORY: u16 = 0x5246;
/// The type of [`Extension::Rules`].
const RULES: u16 = 0x5247;
/// The type of [`Extension::Overrides`].
const OVERRIDES: u16 = 0x5248;
/// The type of [`Extension::Grant`].
const GRANT: u16 = 0x5250;

/// The size of an extension's header.
const HEAD_BYTES: usize = 8;

/// The numbering of extension types above 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The numbering of Redis. Also assumed for Valkey 7.2, which has no such types.
    Redis,
    /// The numbering of Valkey 8 and later, which Redoubt uses too.
    Valkey,
}

impl Dialect {
    /// The dialect of a sender with these header flags. Valkey added [`Flags::LIGHT`] in the same release as its own
    /// extension types, and Redis never sets it.
    pub fn of(flags: Flags) -> Dialect {
        if flags.has(Flags::LIGHT) { Dialect::Valkey } else { Dialect::Redis }
    }
}

/// A heartbeat extension.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extension {
    /// The host name of the sender.
    HostName(String),
    /// The human-readable name of the sender.
    HumanName(String),
    /// A node that was forgotten.
    Forgotten {
        /// The ID of the forgotten node.
        id: NodeId,
        /// How long gossip about the node must be ignored.
        seconds: u64,
    },
    /// The shard of the sender.
    Shard(NodeId),
    /// The internal secret of a Redis 8 sender. Redoubt never sends it.
    Secret(InternalSecret),
    /// The sender's IPv4 address for clients.
    ClientIpv4(Ipv4Addr),
    /// The sender's IPv6 address for clients.
    ClientIpv6(Ipv6Addr),
    /// The sender's port for clients without TLS.
    ClientPort(u16),
    /// The sender's port for clients with TLS.
    ClientTlsPort(u16),
    /// The sender's availability zone.
    Zone(String),
    /// The sender's key-by-key slot migrations. Sent only to Redoubt nodes.
    Moves(Vec<(u16, Move)>),
    /// The versions of the slots that the sender's lossless shard owns. Sent only to Redoubt nodes.
    Versions(SlotVersions),
    /// The sender's replication history. Sent only to Redoubt nodes.
    History(Box<History>),
    /// A grant whose outcome is unknown: the name, the target, the epoch (u64) and the slot bitmap. Sent only to Redoubt nodes.
    Grant(Grant),
    /// The text of the sender's placement rules, if it has any.
    Rules(String),
    /// The digest of the settings and users that were changed through the endpoint, if there are any. Sent only to Redoubt nodes.
    Overrides(u64),
    /// An extension that this node does not use. Its data is discarded.
    Unknown(u16),
}

impl Extension {
    /// Returns whether Redis 7.0 supports this extension. It logs every extension that it does not support.
    pub fn is_old(&self) -> bool {
        matches!(self, Extension::HostName(_))
    }

    /// Parses the next extension. Returns `None` if it is malformed.
    pub(super) fn read(input: &mut Input<'_>, dialect: Dialect) -> Option<Extension> {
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
            4 if dialect == Dialect::Redis => data
                .take(InternalSecret::BYTES)
                .and_then(InternalSecret::parse)
                .map_or(Extension::Unknown(kind), Extension::Secret),
            _ if dialect == Dialect::Redis => Extension::Unknown(kind),
            4 => data.name().parse().map_or(Extension::Unknown(kind), Extension::ClientIpv4),
            5 => data.name().parse().map_or(Extension::Unknown(kind), Extension::ClientIpv6),
            6 => Extension::ClientPort(data.u16()?),
            7 => Extension::ClientTlsPort(data.u16()?),
            8 => Extension::Zone(data.text()),
            GRANT => Extension::Grant(read_grant(data)?),
            RULES => Extension::Rules(
                str::from_utf8(data.rest()).ok()?.trim_end_matches('\0').to_owned(),
            ),
            OVERRIDES => Extension::Overrides(data.u64()?),
            MOVES => Extension::Moves(read_moves(data)),
            HISTORY => Extension::History(Box::new(History::read(data)?)),
            VERSIONS => Extension::Versions(read_versions(data)?),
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
            Extension::Secret(secret) => (4, secret.expose().into()),
            Extension::ClientIpv4(ip) => (4, terminated(&ip.to_string())),
            Extension::ClientIpv6(ip) => (5, terminated(&ip.to_string())),
            Extension::ClientPort(port) => (6, port.to_be_bytes().into()),
            Extension::ClientTlsPort(port) => (7, port.to_be_bytes().into()),
            Extension::Zone(zone) => (8, terminated(zone)),
            Extension::Moves(moves) => (MOVES, moves.iter().flat_map(encode_move).collect()),
            Extension::Versions(all) => (VERSIONS, all.0.iter().flat_map(encode_range).collect()),
            Extension::History(history) => (HISTORY, history.to_bytes()),
            Extension::Grant(grant) => (GRANT, encode_grant(grant)),
            Extension::Rules(text) => (RULES, text.as_str().into()),
            Extension::Overrides(digest) => (OVERRIDES, digest.to_be_bytes().into()),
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

/// Encodes a migration: the slot (u16), whether the sender is the source (u16), and the ID of the other node.
fn encode_move(&(slot, one): &(u16, Move)) -> Vec<u8> {
    let leaves = u16::from(matches!(one, Move::To(_)));
    let other = one.other();
    [&slot.to_be_bytes()[..], &leaves.to_be_bytes(), other.as_str().as_bytes()].concat()
}

fn read_moves(mut data: Input<'_>) -> Vec<(u16, Move)> {
    let mut next = || {
        let slot = data.u16()?;
        let leaves = data.u16()?;
        let other = data.id()?;
        let one = if leaves == 0 { Move::From(other) } else { Move::To(other) };
        (slot < SLOTS).then_some((slot, one))
    };
    std::iter::from_fn(&mut next).collect()
}

/// Encodes a range of slots: the first and the last (u16), four zeros, and the version (u64).
fn encode_range(range: &VersionRange) -> Vec<u8> {
    [
        &range.first.to_be_bytes()[..],
        &range.last.to_be_bytes(),
        &[0; 4],
        &range.version.to_be_bytes(),
    ]
    .concat()
}

/// Returns `None` unless the ranges ascend, which limits the work for them.
fn read_versions(mut data: Input<'_>) -> Option<SlotVersions> {
    let next = || {
        let first = data.u16()?;
        let last = data.u16()?;
        let _zeros = data.u32()?;
        Some(VersionRange { first, last, version: data.u64()? })
    };
    let ranges: Vec<_> = std::iter::from_fn(next).take(SLOTS.into()).collect();
    let is_valid = ranges.iter().all(|range| range.first <= range.last && range.last < SLOTS)
        && ranges.is_sorted_by(|one, next| one.last < next.first);
    is_valid.then_some(SlotVersions(ranges))
}

fn encode_grant(grant: &Grant) -> Vec<u8> {
    let name = grant.name.as_str().as_bytes();
    let target = grant.target.as_str().as_bytes();
    [name, target, &grant.above.to_be_bytes(), &grant.slots.to_bytes()].concat()
}

fn read_grant(mut data: Input<'_>) -> Option<Grant> {
    Some(Grant {
        name: data.id()?,
        target: data.id()?,
        above: data.u64()?,
        slots: SlotSet::from_bytes(data.take(SET_BYTES)?.try_into().ok()?),
    })
}

fn terminated(name: &str) -> Vec<u8> {
    let name = name.as_bytes();
    let mut bytes = name.get(..NAME_BYTES_MAX).unwrap_or(name).to_vec();
    bytes.push(0);
    bytes
}
