//! Reading: from bytes to messages.

use super::{
    ADDRESS_BYTES, Address, Body, Dialect, Extension, Flags, GOSSIP_BYTES, Gossip, Greeting,
    HEADER_BYTES, Header, LIGHT, LIGHT_HEADER_BYTES, MESSAGE_BYTES_MAX, Marks, Message,
    NAME_BYTES_MAX, Publication, SIGNATURE, VERSION,
};
use crate::slots::{SET_BYTES, SlotSet};
use base::NodeId;
use base::id::ID_LEN;
use thiserror::Error;

/// What is at the beginning of some bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Not a whole message yet.
    Part,
    /// A message of so many bytes.
    Whole(usize, Message),
    /// So many bytes that this node passes over, and why.
    Odd(usize, &'static str),
}

/// The bytes are no messages of the bus: the connection is of no more use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("Bad message length or signature received from Cluster bus.")]
pub struct Broken;

/// Looks for a message at the beginning of `input`.
///
/// # Errors
/// There is none and there never will be.
pub fn frame(input: &[u8]) -> Result<Frame, Broken> {
    let Some(head) = input.get(..LIGHT_HEADER_BYTES) else {
        return if SIGNATURE.iter().zip(input).all(|(one, other)| one == other) {
            Ok(Frame::Part)
        } else {
            Err(Broken)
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
        return Err(Broken);
    }
    let Some(bytes) = input.get(..len) else { return Ok(Frame::Part) };
    if version != Some(VERSION) {
        return Ok(Frame::Odd(len, "it is of another version of the bus"));
    }
    let mut input = Input::new(bytes);
    let message = if is_light {
        input.take(LIGHT_HEADER_BYTES);
        publication(&mut input, kind & !LIGHT).map(Message::Light)
    } else {
        full(&mut input, kind)
    };
    match message {
        Some(message) if input.is_empty() => Ok(Frame::Whole(len, message)),
        Some(_) => Ok(Frame::Odd(len, "it is longer than what it says")),
        None if usize::from(kind & !LIGHT) >= super::KINDS.len() => {
            Ok(Frame::Odd(len, "its type is unknown"))
        }
        None => Ok(Frame::Odd(len, "it is damaged")),
    }
}

fn full(input: &mut Input<'_>, kind: u16) -> Option<Message> {
    input.take(10)?;
    let port = input.u16()?;
    input.u16()?;
    let entries = input.u16()?;
    let (current_epoch, epoch, offset) = (input.u64()?, input.u64()?, input.u64()?);
    let sender = input.id()?;
    let slots = input.slots()?;
    let primary = NodeId::parse(input.take(ID_LEN)?);
    let ip = input.address()?;
    let extensions = input.u16()?;
    input.take(30)?;
    let (other_port, bus_port) = (input.u16()?, input.u16()?);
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
        marks: Marks(u32::from_le_bytes([first, second, third, 0])),
    };
    let greeting = |kind, input: &mut Input<'_>| {
        let mut told = Vec::new();
        for _ in 0..entries {
            told.extend(gossip(Input::new(input.take(GOSSIP_BYTES)?)));
        }
        let extensions = (0..extensions).map(|_| Extension::read(input, Dialect::of(flags)));
        let extensions = extensions.collect::<Option<Vec<_>>>()?;
        Some(Body::Greeting { kind, gossip: told, extensions })
    };
    let body = match kind {
        0 => greeting(Greeting::Ping, input)?,
        1 => greeting(Greeting::Pong, input)?,
        2 => greeting(Greeting::Meet, input)?,
        3 => Body::Fail(input.id()?),
        4 | 10 => Body::Publish(publication(input, kind)?),
        5 => Body::VoteRequest,
        6 => Body::Vote,
        7 => {
            let epoch = input.u64()?;
            Body::Update { node: input.id()?, epoch, slots: input.slots()? }
        }
        8 => Body::HandOver,
        9 => {
            input.rest();
            Body::Module
        }
        _ => return None,
    };
    Some(Message::Full(Box::new(header), body))
}

/// An entry of gossip; `None` if it names nobody.
fn gossip(mut entry: Input<'_>) -> Option<Gossip> {
    let id = entry.id()?;
    let (ping_s, pong_s) = (entry.u32()?, entry.u32()?);
    let ip = entry.address()?;
    let (port, bus_port) = (entry.u16()?, entry.u16()?);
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

/// Bytes that are taken from the front.
pub(super) struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Input<'a> {
        Input(bytes)
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn rest(&mut self) -> &'a [u8] {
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

    /// An id. Where there may be none, its bytes are taken by themselves.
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

    /// The text up to the first zero. Other than the characters of names and addresses there are none in it: it
    /// goes into files and answers whose fields those would end.
    pub(super) fn name(&mut self) -> String {
        let text = self.rest().split(|&byte| byte == 0).next().unwrap_or_default();
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b".:-_%".contains(byte);
        if text.len() <= NAME_BYTES_MAX && text.iter().all(is_plain) {
            String::from_utf8_lossy(text).into_owned()
        } else {
            String::new()
        }
    }
}
