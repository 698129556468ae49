//! Encoding of bus messages.

use super::{
    ADDRESS_BYTES, Body, Brief, Gossip, HEADER_BYTES, Header, LIGHT, LIGHT_HEADER_BYTES, MODULE_ID,
    Message, Publication, SIGNATURE, SubscriberMove, VERSION,
};
use base::NodeId;

impl Message {
    /// Encodes the message.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Message::Full(header, body) => header.with(body),
            Message::Light(publication) => {
                let mut out = light_header(publication.kind(), 0);
                publication.write(&mut out);
                with_length(out)
            }
            Message::Brief(Brief { kind, baseline, offset, summary, gossip }) => {
                let entries = count(gossip.len());
                let mut out = light_header(*kind as u16, entries);
                out.extend(baseline.to_be_bytes());
                let (digest, replied, nodes) =
                    summary.map_or((0, 0, 0), |one| (one.digest.get(), one.replied.0, one.nodes));
                for number in [*offset, digest, replied] {
                    out.extend(number.to_be_bytes());
                }
                out.extend(nodes.to_be_bytes());
                for entry in gossip.iter().take(entries.into()) {
                    entry.write(&mut out);
                }
                with_length(out)
            }
        }
    }
}

fn light_header(kind: u16, entries: u16) -> Vec<u8> {
    let mut out = Vec::with_capacity(4 * LIGHT_HEADER_BYTES);
    out.extend(SIGNATURE);
    out.extend([0; 4]);
    for number in [VERSION, 0, LIGHT | kind, entries] {
        out.extend(number.to_be_bytes());
    }
    out
}

impl Header {
    /// Encodes a message with this header and the given body.
    pub fn with(&self, body: &Body) -> Vec<u8> {
        let (entries, extensions) = match body {
            Body::Heartbeat { gossip, extensions, .. } => (gossip.len(), extensions.len()),
            _ => (0, 0),
        };
        let mut out = Vec::with_capacity(2 * HEADER_BYTES);
        out.extend(SIGNATURE);
        out.extend([0; 4]);
        for number in [VERSION, self.address.port, body.kind(), count(entries)] {
            out.extend(number.to_be_bytes());
        }
        for number in [self.current_epoch, self.epoch, self.offset] {
            out.extend(number.to_be_bytes());
        }
        out.extend(self.sender.as_str().as_bytes());
        out.extend_from_slice(&self.slots.to_bytes());
        match self.primary {
            Some(id) => out.extend(id.as_str().as_bytes()),
            None => out.extend([0; base::id::ID_LEN]),
        }
        address(&mut out, &self.address.ip);
        out.extend(count(extensions).to_be_bytes());
        out.extend([0; 30]);
        for number in [self.address.other_port, self.address.bus_port, self.flags.0] {
            out.extend(number.to_be_bytes());
        }
        let [first, second, third, _] = self.marks.0.to_le_bytes();
        out.extend([u8::from(self.finds_down), first, second, third]);
        body.write(&mut out);
        with_length(out)
    }
}

impl Body {
    fn write(&self, out: &mut Vec<u8>) {
        let id = |out: &mut Vec<u8>, id: &NodeId| out.extend(id.as_str().as_bytes());
        match self {
            Body::Heartbeat { gossip, extensions, .. } => {
                let entries = usize::from(count(gossip.len()));
                for entry in gossip.iter().take(entries) {
                    entry.write(out);
                }
                for extension in extensions {
                    extension.write(out);
                }
            }
            Body::Fail(node) => id(out, node),
            Body::Publish(publication) => publication.write(out),
            Body::Update { node, epoch, slots } => {
                out.extend(epoch.to_be_bytes());
                id(out, node);
                out.extend_from_slice(&slots.to_bytes());
            }
            Body::Subscribers(step) => step.write(out),
            Body::VoteRequest | Body::Vote | Body::ManualFailoverStart | Body::Module => {}
        }
    }
}

impl Gossip {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.id.as_str().as_bytes());
        out.extend(self.ping_s.to_be_bytes());
        out.extend(self.pong_s.to_be_bytes());
        address(out, &self.address.ip);
        let at = &self.address;
        for number in [at.port, at.bus_port, self.flags.0, at.other_port, 0] {
            out.extend(number.to_be_bytes());
        }
    }
}

impl Publication {
    fn write(&self, out: &mut Vec<u8>) {
        for part in [&self.channel, &self.message] {
            out.extend(u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
        }
        out.extend(&self.channel);
        out.extend(&self.message);
    }
}

impl SubscriberMove {
    fn write(&self, out: &mut Vec<u8>) {
        let (kind, summary): (u8, &[u8]) = match self {
            SubscriberMove::Leaving(summary) => (0, summary),
            SubscriberMove::Delaying => (1, &[]),
        };
        out.extend(MODULE_ID.to_be_bytes());
        out.extend(u32::try_from(summary.len()).unwrap_or(u32::MAX).to_be_bytes());
        out.push(kind);
        out.extend(summary);
    }
}

/// Writes a zero-terminated address field.
fn address(out: &mut Vec<u8>, ip: &str) {
    let end = out.len() + ADDRESS_BYTES;
    out.extend(ip.bytes().take(ADDRESS_BYTES - 1));
    out.resize(end, 0);
}

fn count(entries: usize) -> u16 {
    u16::try_from(entries).unwrap_or(u16::MAX)
}

/// Fills in the length field, which follows the signature.
fn with_length(mut message: Vec<u8>) -> Vec<u8> {
    let len = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    if let Some(field) = message.get_mut(4..8) {
        field.copy_from_slice(&len);
    }
    message
}
