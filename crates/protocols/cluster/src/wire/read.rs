//! Decoding of bus messages.

use super::{
    ADDRESS_BYTES, Address, Body, Brief, Dialect, Extension, Flags, GOSSIP_BYTES, Gossip,
    HEADER_BYTES, Header, Heartbeat, LIGHT, LIGHT_HEADER_BYTES, MESSAGE_BYTES_MAX, MODULE_ID,
    Message, MessageFlags, NAME_BYTES_MAX, Publication, SIGNATURE, SubscriberMove, Summary,
    VERSION,
};
use crate::slots::{SET_BYTES, SlotSet};
use base::id::ID_LEN;
use base::{Millis, NodeId};
use std::num::NonZeroU64;
use thiserror::Error;

/// The result of decoding the start of a buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// The buffer does not contain a complete message yet.
    Incomplete,
    /// A message, with its length in bytes.
    Complete(usize, Message),
    /// A message that must be skipped, with its length in bytes and the reason.
    Invalid(usize, &'static str),
}

/// The input is not a stream of bus messages, so the connection must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("Cannot decode a cluster bus message: invalid length or signature")]
pub struct FramingError;

/// Decodes the message at the start of `input`.
///
/// # Errors
/// Returns an error if the signature or the length is invalid.
pub fn frame(input: &[u8]) -> Result<Frame, FramingError> {
    let Some(head) = input.get(..LIGHT_HEADER_BYTES) else {
        return if SIGNATURE.iter().zip(input).all(|(one, other)| one == other) {
            Ok(Frame::Incomplete)
        } else {
            Err(FramingError)
        };
    };
    let mut head = Input::new(head);
    let signature = head.take(SIGNATURE.len());
    let len = head.u32().and_then(|len| usize::try_from(len).ok()).unwrap_or(0);
    let version = head.u16();
    head.u16();
    let kind = head.u16().unwrap_or(0);
    let is_light = kind & LIGHT != 0;
    let header = if is_light { LIGHT_HEADER_BYTES } else { HEADER_BYTES };
    if signature != Some(SIGNATURE) || len < header || len > MESSAGE_BYTES_MAX {
        return Err(FramingError);
    }
    let Some(bytes) = input.get(..len) else { return Ok(Frame::Incomplete) };
    if version != Some(VERSION) {
        return Ok(Frame::Invalid(len, "unsupported protocol version"));
    }
    let mut input = Input::new(bytes);
    let message = if is_light { light(&mut input, kind & !LIGHT) } else { full(&mut input, kind) };
    match message {
        Some(message) if input.is_empty() => Ok(Frame::Complete(len, message)),
        Some(_) => Ok(Frame::Invalid(len, "unexpected trailing bytes")),
        None if usize::from(kind & !LIGHT) >= super::KINDS.len() => {
            Ok(Frame::Invalid(len, "unknown message type"))
        }
        None => Ok(Frame::Invalid(len, "malformed message")),
    }
}

fn light(input: &mut Input<'_>, kind: u16) -> Option<Message> {
    input.take(LIGHT_HEADER_BYTES - 2)?;
    let entries = input.u16()?;
    let Some(kind) = heartbeat(kind) else { return publication(input, kind).map(Message::Light) };
    let baseline = input.u32()?;
    let offset = input.u64()?;
    let digest = NonZeroU64::new(input.u64()?);
    let replied = Millis(input.u64()?);
    let nodes = input.u32()?;
    let summary = digest.map(|digest| Summary { digest, nodes, replied });
    Some(Message::Brief(Brief { kind, baseline, offset, summary, gossip: gossip(input, entries)? }))
}

fn heartbeat(kind: u16) -> Option<Heartbeat> {
    [Heartbeat::Ping, Heartbeat::Pong, Heartbeat::Meet].into_iter().find(|&one| one as u16 == kind)
}

fn full(input: &mut Input<'_>, kind: u16) -> Option<Message> {
    input.take(10)?;
    let port = input.u16()?;
    input.u16()?;
    let entries = input.u16()?;
    let current_epoch = input.u64()?;
    let epoch = input.u64()?;
    let offset = input.u64()?;
    let sender = input.id()?;
    let slots = input.slots()?;
    let primary = NodeId::parse(input.take(ID_LEN)?);
    let ip = input.address()?;
    let extensions = input.u16()?;
    input.take(30)?;
    let other_port = input.u16()?;
    let bus_port = input.u16()?;
    let flags = Flags(input.u16()?);
    let [state, first, second, third] = input.array()?;
    let header = Header {
        sender,
        primary,
        current_epoch,
        epoch,
        offset,
        slots,
        address: Address { ip, port, other_port, bus_port },
        flags,
        finds_down: state != 0,
        marks: MessageFlags(u32::from_le_bytes([first, second, third, 0])),
    };
    let body = match kind {
        0..=2 => {
            let gossip = gossip(input, entries)?;
            let extensions = (0..extensions).map(|_| Extension::read(input, Dialect::of(flags)));
            let extensions = extensions.collect::<Option<Vec<_>>>()?;
            Body::Heartbeat { kind: heartbeat(kind)?, gossip, extensions }
        }
        3 => Body::Fail(input.id()?),
        4 | 10 => Body::Publish(publication(input, kind)?),
        5 => Body::VoteRequest,
        6 => Body::Vote,
        7 => {
            let epoch = input.u64()?;
            Body::Update { node: input.id()?, epoch, slots: input.slots()? }
        }
        8 => Body::ManualFailoverStart,
        9 => subscriber_move(Input::new(input.rest())).map_or(Body::Module, Body::Subscribers),
        _ => return None,
    };
    Some(Message::Full(Box::new(header), body))
}

/// Parses gossip entries, and skips those whose node ID is invalid.
fn gossip(input: &mut Input<'_>, entries: u16) -> Option<Vec<Gossip>> {
    let entries = input.take(usize::from(entries) * GOSSIP_BYTES)?.chunks(GOSSIP_BYTES);
    Some(entries.filter_map(|entry| gossip_entry(Input::new(entry))).collect())
}

fn gossip_entry(mut entry: Input<'_>) -> Option<Gossip> {
    let id = entry.id()?;
    let ping_s = entry.u32()?;
    let pong_s = entry.u32()?;
    let ip = entry.address()?;
    let port = entry.u16()?;
    let bus_port = entry.u16()?;
    let flags = Flags(entry.u16()?);
    let address = Address { ip, port, other_port: entry.u16()?, bus_port };
    Some(Gossip { id, ping_s, pong_s, address, flags })
}

fn publication(input: &mut Input<'_>, kind: u16) -> Option<Publication> {
    let is_sharded = match kind {
        4 => false,
        10 => true,
        _ => return None,
    };
    let channel = usize::try_from(input.u32()?).ok()?;
    let message = usize::try_from(input.u32()?).ok()?;
    let channel = input.take(channel)?.to_vec();
    Some(Publication { is_sharded, channel, message: input.take(message)?.to_vec() })
}

/// Returns `None` for the message of a module, and for a type that a later release has added.
fn subscriber_move(mut input: Input<'_>) -> Option<SubscriberMove> {
    input.u64().filter(|&module| module == MODULE_ID)?;
    let len = usize::try_from(input.u32()?).ok()?;
    let [kind] = input.array()?;
    let summary = input.take(len)?.to_vec();
    match kind {
        0 => Some(SubscriberMove::Leaving(summary)),
        1 => Some(SubscriberMove::Delaying),
        _ => None,
    }
}

/// A cursor that consumes bytes from the front of a slice.
pub(super) struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Input<'a> {
        Input(bytes)
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    pub(super) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub(super) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_be_bytes)
    }

    /// Parses a required node ID. For an optional ID, the caller reads the raw bytes instead.
    pub(super) fn id(&mut self) -> Option<NodeId> {
        NodeId::parse(self.take(ID_LEN)?)
    }

    fn slots(&mut self) -> Option<SlotSet> {
        self.array::<SET_BYTES>().map(|bytes| SlotSet::from_bytes(&bytes))
    }

    fn address(&mut self) -> Option<String> {
        let (text, _zero) = self.take(ADDRESS_BYTES)?.split_at_checked(ADDRESS_BYTES - 1)?;
        Some(Input::new(text).name())
    }

    /// Reads a zero-terminated string. Returns an empty string if it has characters that are not valid in names and
    /// addresses, because those could act as field separators in files and replies.
    pub(super) fn name(&mut self) -> String {
        let text = self.rest().split(|&byte| byte == 0).next().unwrap_or_default();
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b".:-_%".contains(byte);
        if text.len() <= NAME_BYTES_MAX && text.iter().all(is_plain) {
            String::from_utf8_lossy(text).into_owned()
        } else {
            String::new()
        }
    }

    /// Reads the remaining bytes as zero-terminated text, which must not be written to a file or the log.
    pub(super) fn text(&mut self) -> String {
        let text = self.rest().split(|&byte| byte == 0).next().unwrap_or_default();
        String::from_utf8_lossy(text.get(..NAME_BYTES_MAX).unwrap_or(text)).into_owned()
    }
}
