//! Brief heartbeats: between Redoubt nodes, a heartbeat omits what has not changed since the last full one on its connection.
//!
//! The receiver restores the omitted parts, so the rest of the protocol does not distinguish the two forms. Both ends count the
//! full heartbeats. If one was dropped, the counts differ and the connection is closed.

use crate::wire::{
    Body, Brief, Extension, Gossip, Header, Heartbeat, Message, MessageFlags, Summary,
};

/// The last full heartbeat in one direction of a connection.
#[derive(Clone, Debug)]
struct Baseline {
    /// The number of full heartbeats, including this one.
    count: u32,
    header: Header,
    extensions: Vec<Extension>,
}

impl Baseline {
    fn replace(last: &mut Option<Box<Baseline>>, header: &Header, extensions: &[Extension]) {
        let count = last.as_ref().map_or(1, |last| last.count.wrapping_add(1));
        let header = header.clone();
        let extensions = extensions.to_vec();
        *last = Some(Box::new(Baseline { count, header, extensions }));
    }
}

/// The state that a connection needs for brief heartbeats.
#[derive(Clone, Debug, Default)]
pub(crate) struct Baselines {
    /// Whether the remote end has announced that it accepts them.
    pub(crate) accepts_brief: bool,
    sent: Option<Box<Baseline>>,
    received: Option<Box<Baseline>>,
}

impl Baselines {
    /// Returns the shortest message that the remote end decodes as this heartbeat.
    pub(crate) fn encode(
        &mut self,
        kind: Heartbeat,
        header: Header,
        extensions: Vec<Extension>,
        gossip: Vec<Gossip>,
        summary: Option<Summary>,
    ) -> Message {
        if let Some(last) = self.sent.as_mut().filter(|_| self.accepts_brief) {
            let offset = header.offset;
            let baseline = last.count;
            last.header.offset = offset;
            if last.header == header && last.extensions == extensions {
                return Message::Brief(Brief { kind, baseline, offset, summary, gossip });
            }
        }
        Baseline::replace(&mut self.sent, &header, &extensions);
        Message::Full(Box::new(header), Body::Heartbeat { kind, gossip, extensions })
    }

    /// Records a received message, and returns its full form. Returns `None` if its baseline has not arrived.
    pub(crate) fn decode(&mut self, message: Message) -> Option<Message> {
        if let Message::Full(header, Body::Heartbeat { extensions, .. }) = &message {
            self.accepts_brief = header.marks.has(MessageFlags::BRIEF);
            if self.accepts_brief {
                Baseline::replace(&mut self.received, header, extensions);
            }
        }
        let Message::Brief(Brief { kind, baseline, offset, gossip, .. }) = message else {
            return Some(message);
        };
        let last = self.received.as_ref().filter(|last| last.count == baseline)?;
        let header = Box::new(Header { offset, ..last.header.clone() });
        Some(Message::Full(
            header,
            Body::Heartbeat { kind, gossip, extensions: last.extensions.clone() },
        ))
    }
}
