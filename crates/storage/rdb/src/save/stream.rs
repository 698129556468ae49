//! Encodes streams in the type that [`StreamImage::kind`] selects. See `load/stream.rs` for the layout.
//!
//! Valkey requires an owner for each pending entry, so it receives released entries for a consumer with an empty name.

use super::collection::{push_count, push_time_if_any};
use super::{Encoder, push_length};
use crate::format::{Dialect, value_type};
use crate::stream::{StreamConsumer, StreamGroup, StreamId, StreamImage, StreamProducers};
use base::Millis;
use std::borrow::Cow;

impl Encoder {
    pub(super) fn push_stream(&mut self, out: &mut Vec<u8>, stream: &StreamImage) {
        push_count(out, stream.blocks.len());
        for (id, pack) in &stream.blocks {
            self.push_block(out, *id, pack);
        }
        self.end_stream(out, stream);
    }

    /// Appends a block of a stream.
    pub fn push_block(&mut self, out: &mut Vec<u8>, id: StreamId, pack: &[u8]) {
        self.push_bytes(out, &id_bytes(id));
        self.push_bytes(out, pack);
    }

    /// Appends the counters and consumer groups that follow the blocks of `stream`.
    pub fn end_stream(&mut self, out: &mut Vec<u8>, stream: &StreamImage) {
        push_length(out, stream.len);
        for id in [stream.last_id, stream.first_id, stream.max_deleted_id] {
            push_id(out, id);
        }
        push_length(out, stream.entries_added);
        push_count(out, stream.groups.len());
        let kind = stream.kind(self.dialect);
        let is_extended = stream.kind(Dialect::Redis) >= value_type::STREAM_4;
        self.reduced_streams += u64::from(is_extended && kind < value_type::STREAM_4);
        for group in &stream.groups {
            self.push_group(out, group, kind);
        }
        if kind >= value_type::STREAM_4 {
            self.push_producers(
                out,
                stream.producers.as_ref().unwrap_or(&StreamProducers::default()),
            );
        }
    }

    fn push_producers(&mut self, out: &mut Vec<u8>, state: &StreamProducers) {
        push_length(out, state.duration_s);
        push_length(out, state.messages_max);
        push_count(out, state.producers.len());
        for producer in &state.producers {
            self.push_bytes(out, &producer.name);
            push_count(out, producer.messages.len());
            for (message, id) in &producer.messages {
                self.push_bytes(out, message);
                push_id(out, *id);
            }
        }
        push_length(out, state.added);
        push_length(out, state.duplicates);
    }

    fn push_group(&mut self, out: &mut Vec<u8>, group: &StreamGroup, kind: u8) {
        self.push_bytes(out, &group.name);
        push_id(out, group.last_id);
        push_length(out, group.entries_read.unwrap_or(u64::MAX));
        push_count(out, group.pending.len());
        for pending in &group.pending {
            out.extend_from_slice(&id_bytes(pending.id));
            push_time(out, pending.delivered_at);
            push_length(out, pending.deliveries);
        }
        let mut consumers = Cow::Borrowed(&group.consumers[..]);
        if kind < value_type::STREAM_5 && !group.released.is_empty() {
            let consumers = consumers.to_mut();
            match consumers.iter_mut().find(|consumer| consumer.name.is_empty()) {
                Some(unnamed) => unnamed.pending.extend(&group.released),
                None => consumers.push(StreamConsumer {
                    pending: group.released.clone(),
                    ..StreamConsumer::default()
                }),
            }
        }
        push_count(out, consumers.len());
        for consumer in &*consumers {
            self.push_bytes(out, &consumer.name);
            push_time(out, consumer.seen_at);
            if kind >= value_type::STREAM_3 {
                push_time_if_any(out, consumer.active_at);
            }
            push_count(out, consumer.pending.len());
            for id in &consumer.pending {
                out.extend_from_slice(&id_bytes(*id));
            }
        }
        if kind >= value_type::STREAM_5 {
            push_count(out, group.released.len());
            for id in &group.released {
                out.extend_from_slice(&id_bytes(*id));
            }
        }
    }
}

fn id_bytes(id: StreamId) -> [u8; 16] {
    (u128::from(id.ms) << 64 | u128::from(id.seq)).to_be_bytes()
}

fn push_id(out: &mut Vec<u8>, id: StreamId) {
    push_length(out, id.ms);
    push_length(out, id.seq);
}

fn push_time(out: &mut Vec<u8>, Millis(at): Millis) {
    out.extend_from_slice(&i64::try_from(at).unwrap_or(i64::MAX).to_le_bytes());
}
