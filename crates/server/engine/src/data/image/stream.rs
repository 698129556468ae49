//! Loading, saving and digests of streams.
//!
//! Each block is saved as a listpack. Input is validated entry by entry. Counters are trusted where Redis
//! trusts them, unless the blocks contradict them.

use super::{BadValue, Image, Repair, WithRepair};
use base::Millis;
use rdb::{
    SavedValue, StreamConsumer, StreamGroup, StreamImage, StreamPending, StreamProducer,
    StreamProducers,
};
use std::borrow::Cow;
use std::collections::BTreeMap;
use values::digest::ValueDigest;
use values::import;
use values::stream::{Group, Producers, Stream, StreamId, Window};

/// The name of the consumer that receives unowned pending entries. Valkey's format requires an
/// owner for each, so it stores released entries under this name, with a delivery time of 0.
const UNNAMED_CONSUMER: &[u8] = b"";
/// The delivery time with which an undelivered entry is saved as a released one, whose time is otherwise 0. Redis and
/// Valkey load it as a pending entry that any consumer can claim.
const UNDELIVERED_AT: Millis = Millis(1);

const fn saved_id(id: StreamId) -> rdb::StreamId {
    rdb::StreamId { ms: id.ms, seq: id.seq }
}

const fn id_of(id: rdb::StreamId) -> StreamId {
    StreamId::new(id.ms, id.seq)
}

/// The blocks of a stream that is being loaded.
#[derive(Default)]
pub(super) struct Blocks {
    /// The valid blocks at the start, which need no rebuilding.
    pub(super) stream: Stream,
    rest: Vec<(StreamId, Vec<u8>)>,
}

impl Blocks {
    pub(super) fn add(&mut self, blocks: Vec<(rdb::StreamId, Vec<u8>)>) {
        for (first, pack) in blocks {
            let pushed = if self.rest.is_empty() {
                self.stream.push_block(id_of(first), pack)
            } else {
                Err(pack)
            };
            self.rest.extend(pushed.err().map(|pack| (id_of(first), pack)));
        }
    }

    /// Returns a stream that contains only the blocks.
    fn finish(self) -> Result<WithRepair<Stream>, BadValue> {
        const DAMAGED: BadValue = BadValue::Damaged("stream block integrity check failed");
        if self.rest.is_empty() {
            return Ok((self.stream, None));
        }
        let valid: Vec<_> = self.stream.listpacks().collect();
        let valid = valid.iter().map(|(first, pack)| (*first, &pack[..]));
        let rest = self.rest.iter().map(|(first, pack)| (*first, &pack[..]));
        Ok((import::reordered(valid.chain(rest)).ok_or(DAMAGED)?, Some(Repair::Order)))
    }
}

/// Builds a stream from `image`, whose blocks follow `leading`.
pub(super) fn build(
    mut leading: Blocks,
    image: StreamImage,
) -> Result<WithRepair<Stream>, BadValue> {
    leading.add(image.blocks);
    let (mut stream, mut repaired) = leading.finish()?;
    if stream.len() != image.len {
        repaired = repaired.or(Some(Repair::Length));
    }
    let mut last_id = id_of(image.last_id);
    if let Some(last) = stream.last().filter(|last| last.id > last_id) {
        (last_id, repaired) = (last.id, repaired.or(Some(Repair::Order)));
    }
    stream.set_last_id(last_id);
    stream.max_deleted_id = id_of(image.max_deleted_id);
    stream.entries_added = if image.is_counted { image.entries_added } else { stream.len() };
    for group in &image.groups {
        let (mut built, wrong) = build_group(group);
        if !image.is_counted {
            // Older servers did not store this counter, so derive it where possible.
            built.entries_read = stream.added_up_to(built.last_id);
        }
        let is_new = stream.add_group(&group.name, built);
        repaired = repaired.or(wrong).or((!is_new).then_some(Repair::Pending));
    }
    if let Some(state) = &image.producers {
        let (built, wrong) = build_producers(state);
        (stream.producers, repaired) = (Some(Box::new(built)), repaired.or(wrong));
    }
    Ok((stream, repaired))
}

fn build_producers(image: &StreamProducers) -> WithRepair<Producers> {
    let window = Window {
        duration_s: image.duration_s.clamp(1, Window::MAX.duration_s),
        messages_max: image.messages_max.clamp(1, Window::MAX.messages_max),
    };
    let mut built = Producers::new(window);
    for producer in &image.producers {
        for (message, id) in &producer.messages {
            built.record(&producer.name, message, id_of(*id), 0);
        }
    }
    built.set_totals(image.added, image.duplicates);
    let saved = Window { duration_s: image.duration_s, messages_max: image.messages_max };
    (built, (window != saved).then_some(Repair::Producers))
}

fn producers_image(state: &Producers) -> StreamProducers {
    let producers = state.iter(0).map(|(name, messages)| StreamProducer {
        name: name.to_vec(),
        messages: messages.map(|(message, id)| (message.to_vec(), saved_id(id))).collect(),
    });
    let producers = producers.filter(|producer| !producer.messages.is_empty()).collect();
    let Window { duration_s, messages_max } = state.window();
    let (added, duplicates) = state.totals();
    StreamProducers { duration_s, messages_max, producers, added, duplicates }
}

/// Builds a group and reports any repair. Pending entries that have no consumer and were not released are assigned to
/// an unnamed consumer.
fn build_group(group: &StreamGroup) -> WithRepair<Group> {
    let mut built = Group::new(id_of(group.last_id), group.entries_read);
    let mut unheld: BTreeMap<_, _> =
        group.pending.iter().map(|pending| (pending.id, pending)).collect();
    let mut agrees = unheld.len() == group.pending.len();
    let mut is_twice = false;
    for consumer in &group.consumers {
        is_twice |= !built.create_consumer(&consumer.name, consumer.seen_at.0);
        built.set_active(&consumer.name, consumer.active_at.map(|at| at.0));
        for &id in &consumer.pending {
            let (delivered_at, deliveries) = match unheld.remove(&id) {
                Some(pending) => (pending.delivered_at, pending.deliveries),
                None if built.pending().contains_key(&id_of(id)) => {
                    agrees = false;
                    continue;
                }
                None => {
                    agrees = false;
                    (consumer.seen_at, 1)
                }
            };
            built.assign(id_of(id), &consumer.name, delivered_at.0, deliveries);
        }
    }
    for id in &group.released {
        match unheld.remove(id) {
            Some(pending) if pending.delivered_at == UNDELIVERED_AT => {
                built.mark_undelivered(id_of(*id));
            }
            Some(pending) => built.release(id_of(*id), pending.deliveries),
            None => agrees = false,
        }
    }
    if !unheld.is_empty() {
        built.create_consumer(UNNAMED_CONSUMER, 0);
    }
    for (id, StreamPending { delivered_at, deliveries, .. }) in unheld {
        built.assign(id_of(id), UNNAMED_CONSUMER, delivered_at.0, *deliveries);
    }
    restore_released(&mut built, group);
    let wrong =
        if is_twice { Some(Repair::Consumers) } else { (!agrees).then_some(Repair::Pending) };
    (built, wrong)
}

/// Restores the unnamed consumer's entries that were released or undelivered, and removes it if it only stood in for them.
fn restore_released(built: &mut Group, image: &StreamGroup) {
    let Some(unnamed) = built.consumer(UNNAMED_CONSUMER) else { return };
    let saved = image.consumers.iter().filter(|consumer| consumer.name == UNNAMED_CONSUMER);
    let saved = saved.flat_map(|consumer| &consumer.pending).copied().map(id_of);
    let ids: Vec<StreamId> = saved.chain(unnamed.pending().iter().copied()).collect();
    let is_stand_in = unnamed.seen_at_ms() == 0;
    let mut has_released = false;
    for id in ids {
        let Some(pending) = built.pending().get(&id) else { continue };
        if !pending.consumer.is_empty() || pending.released.is_some() {
            continue;
        }
        if pending.delivered_at_ms == 0 {
            built.release(id, pending.deliveries);
            has_released = true;
        } else if is_stand_in && pending.delivered_at_ms == UNDELIVERED_AT.0 {
            built.acknowledge(id);
            built.mark_undelivered(id);
            has_released = true;
        }
    }
    let unnamed = built.consumer(UNNAMED_CONSUMER);
    if has_released && is_stand_in && unnamed.is_some_and(|one| one.pending().is_empty()) {
        built.remove_consumer(UNNAMED_CONSUMER);
    }
}

fn group_image(stream: &Stream, name: &[u8], group: &Group) -> StreamGroup {
    let pending = group.pending().iter().map(|(&id, pending)| StreamPending {
        id: saved_id(id),
        delivered_at: Millis(pending.delivered_at_ms),
        deliveries: pending.deliveries,
    });
    let undelivered: Vec<_> = stream.undelivered(group).map(saved_id).collect();
    let marks = undelivered.iter().map(|&id| StreamPending {
        id,
        delivered_at: UNDELIVERED_AT,
        deliveries: 0,
    });
    let consumers = group.consumers().iter().map(|(name, consumer)| StreamConsumer {
        name: name.to_vec(),
        seen_at: Millis(consumer.seen_at_ms()),
        active_at: consumer.active_at_ms.map(Millis),
        pending: consumer.pending().iter().copied().map(saved_id).collect(),
    });
    StreamGroup {
        name: name.to_vec(),
        last_id: saved_id(group.last_id),
        entries_read: group.entries_read,
        pending: pending.chain(marks).collect(),
        consumers: consumers.collect(),
        released: group.released().into_iter().map(saved_id).chain(undelivered).collect(),
    }
}

/// Returns everything in `stream` except its blocks. O(pending entries).
pub fn rest(stream: &Stream) -> StreamImage {
    let groups = stream.groups().iter().map(|(name, group)| group_image(stream, name, group));
    StreamImage {
        blocks: Vec::new(),
        len: stream.len(),
        last_id: saved_id(stream.last_id),
        first_id: saved_id(stream.first_id()),
        max_deleted_id: saved_id(stream.max_deleted_id),
        entries_added: stream.entries_added,
        is_counted: true,
        groups: groups.collect(),
        producers: stream.producers.as_deref().map(producers_image),
    }
}

impl Image for Stream {
    fn saved<'a>(stream: &'a Stream) -> SavedValue<'a>
    where
        Self: 'a,
    {
        let blocks = stream.listpacks().map(|(first, listpack)| (saved_id(first), listpack));
        SavedValue::Stream(Cow::Owned(StreamImage { blocks: blocks.collect(), ..rest(stream) }))
    }

    fn encoding(_: &Stream) -> &'static str {
        "stream"
    }

    fn digest(stream: &Stream, begun: ValueDigest) -> ValueDigest {
        let mut name = itoa::Buffer::new();
        let mut text = itoa::Buffer::new();
        let mut digest = begun;
        for entry in stream.range(StreamId::MIN, StreamId::MAX) {
            digest = digest.part(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
            for (field, value) in entry.fields() {
                digest = digest.part(field.bytes(&mut name)).part(value.bytes(&mut text));
            }
        }
        digest
    }
}
