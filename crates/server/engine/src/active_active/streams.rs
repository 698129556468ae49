//! The elements of streams: entries, the last ID and consumer groups.
//!
//! Consumers and pending entries belong to one region. Of a group, the regions share only its existence and the ID up
//! to which all entries are acknowledged.

use super::key::StoredKey;
use crate::event::Event;
use activeactive::codec::{put_bytes, take_bytes};
use activeactive::{Name, Tag};
use values::Stream;
use values::stream::{Entry, Group, Limits, StreamId, Trim, TrimTo};

const ID_BYTES: usize = 16;
/// The capacity that most entries need.
const ENTRY_BYTES_RESERVED: usize = 128;

fn id_of(bytes: &[u8]) -> Option<StreamId> {
    let (ms, seq) = bytes.split_first_chunk()?;
    Some(StreamId::new(u64::from_be_bytes(*ms), u64::from_be_bytes(seq.try_into().ok()?)))
}

fn encode(entry: &Entry<'_>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(ENTRY_BYTES_RESERVED);
    let mut digits = itoa::Buffer::new();
    for (field, value) in entry.fields() {
        put_bytes(&mut bytes, field.bytes(&mut digits));
        put_bytes(&mut bytes, value.bytes(&mut digits));
    }
    bytes
}

fn decode(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let mut pairs = Vec::new();
    while !bytes.is_empty() {
        pairs.extend([take_bytes(&mut bytes).ok()?, take_bytes(&mut bytes).ok()?]);
    }
    Some(pairs).filter(|pairs| !pairs.is_empty())
}

/// Returns the ID up to which `group` has acknowledged all entries.
fn acknowledged(stream: &Stream, group: &Group) -> Vec<u8> {
    let id = stream.first_unacknowledged(group).map_or(group.last_id, |first| {
        let mut earlier =
            stream.range_backwards(StreamId::MIN, first.previous().unwrap_or_default());
        earlier.next().map_or(StreamId::MIN, |entry| entry.id.min(group.last_id))
    });
    id.to_be_bytes().to_vec()
}

/// Adds an entry from another region. A group that has already read past its ID still gets it.
fn add_entry(stream: &mut Stream, id: StreamId, pairs: &[&[u8]], limits: Limits) {
    let is_new = id > stream.last_id || !stream.delete(id);
    if stream.insert(id, pairs, limits).is_err() || !is_new {
        return;
    }
    let passed = stream.groups().iter().filter(|(_, group)| group.last_id >= id);
    for name in passed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        stream.mark_undelivered(&name, id);
    }
}

/// Creates the group `name`, or advances it. `progress` is described at [`activeactive::Key::set`].
fn advance_group(stream: &mut Stream, name: &[u8], progress: &[u8]) {
    let (id, unread) = progress.split_at_checked(ID_BYTES).unwrap_or_default();
    let id = id_of(id).unwrap_or_default();
    let entries_read = stream.added_up_to(id);
    stream.add_group(name, Group::new(id, entries_read));
    let Some(group) = stream.group_mut(name) else { return };
    if group.last_id < id {
        (group.last_id, group.entries_read) = (id, entries_read);
    }
    if let Some((_, unread)) = unread.split_first() {
        group.unmark_undelivered(..=id);
        unread.chunks(ID_BYTES).filter_map(id_of).for_each(|id| group.mark_undelivered(id));
    }
}

impl StoredKey<'_> {
    pub(super) fn get_in_stream(&self, tag: Tag, suffix: &[u8]) -> Option<Vec<u8>> {
        let stream = self.view::<Stream>()?;
        match tag {
            Tag::Entry => stream.get(id_of(suffix)?).as_ref().map(encode),
            Tag::Group => stream.group(suffix).map(|group| acknowledged(stream, group)),
            _ => Some(stream.last_id.to_be_bytes().to_vec()),
        }
    }

    /// Returns the entries up to `id` that the group `name` has not read. All are unread if it does not exist.
    pub(super) fn unread_by(&self, name: &[u8], id: &[u8]) -> Option<Vec<Name>> {
        let stream = self.view::<Stream>()?;
        let last = id_of(id)?;
        let group = stream.group(name);
        let marked = group
            .into_iter()
            .flat_map(|group| stream.undelivered(group))
            .take_while(|id| *id <= last);
        let read = group.map(|group| group.last_id);
        let later = stream.range(read.unwrap_or(StreamId::MIN), last).map(|entry| entry.id);
        let all = marked.chain(later.filter(|id| Some(*id) > read));
        Some(all.map(|id| Tag::Entry.with(&id.to_be_bytes())).collect())
    }

    /// Calls `visit` with the entries and groups.
    pub(super) fn each_stream_element(&self, visit: &mut dyn FnMut(&Name, &[u8])) {
        let Some(stream) = self.view::<Stream>() else { return };
        for entry in stream.range(StreamId::MIN, StreamId::MAX) {
            visit(&Tag::Entry.with(&entry.id.to_be_bytes()), &encode(&entry));
        }
        for (name, group) in stream.groups() {
            visit(&Tag::Group.with(name), &acknowledged(stream, group));
        }
    }

    /// Removes the entries with the encoded `ids`.
    pub(super) fn remove_entries<'i>(&mut self, ids: impl Iterator<Item = &'i [u8]>) {
        let Some(stream) = self.view::<Stream>() else { return };
        let ids: Vec<StreamId> = ids.filter_map(id_of).collect();
        let oldest = || stream.range(StreamId::MIN, StreamId::MAX).map(|entry| entry.id);
        let is_trim = ids.len() > 1 && oldest().take(ids.len()).eq(ids.iter().copied());
        self.edit(Event::StreamDelete, |stream: &mut Stream| match ids.last() {
            // This frees entire blocks, with the same result.
            Some(last) if is_trim => {
                let to = TrimTo::Len(stream.len() - ids.len() as u64);
                stream.trim(Trim { to, approximate: false, limit: None });
                stream.max_deleted_id = stream.max_deleted_id.max(*last);
            }
            _ => ids.iter().for_each(|id| _ = stream.delete(*id)),
        });
    }

    pub(super) fn set_in_stream(&mut self, tag: Tag, suffix: &[u8], value: Option<&[u8]>) {
        let settings = self.node.settings();
        let limits = Limits {
            block_bytes: settings.stream_node_max_bytes.size(),
            block_entries: settings.stream_node_max_entries.size(),
        };
        let stream = self.view::<Stream>();
        let exists = stream.is_some();
        let is_empty = stream.is_some_and(Stream::has_no_entry);
        let last_id = stream.map(|stream| stream.last_id);
        match (tag, value) {
            (Tag::Entry, Some(value)) => {
                let Some((id, pairs)) = id_of(suffix).zip(decode(value)) else { return };
                self.edit(Event::StreamAdd, |stream| add_entry(stream, id, &pairs, limits));
            }
            (Tag::Entry, None) => self.remove_entries([suffix].into_iter()),
            (Tag::LastId, Some(value)) if id_of(value) != last_id => {
                self.edit(Event::StreamSetId, |stream: &mut Stream| {
                    let last = stream.last().map(|entry| entry.id);
                    stream.set_last_id(id_of(value).max(last).unwrap_or_default());
                });
            }
            (Tag::LastId, None) if is_empty => self.delete_value(),
            (Tag::Group, Some(value)) if exists => {
                let is_new = self.get_in_stream(tag, suffix).is_none();
                let event = if is_new { Event::StreamGroupCreate } else { Event::StreamGroupSetId };
                self.edit(event, |stream| {
                    advance_group(stream, suffix, value);
                });
            }
            (Tag::Group, None) if exists => {
                self.edit(Event::StreamGroupDestroy, |stream: &mut Stream| {
                    _ = stream.remove_group(suffix);
                });
            }
            _ => {}
        }
    }
}
