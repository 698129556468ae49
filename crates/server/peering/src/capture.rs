//! Turns write commands into writes of elements.
//!
//! Before a command runs, the [table] names the elements that it may change, and their values are noted. Afterwards,
//! the differences are recorded. Handlers therefore need no knowledge of regions, except that those that remove
//! elements without naming them declare these.

mod lists;
mod table;

use crate::event::Event;
use crate::service::Service;
use crate::store;
use base::clock;
use engine::region::{
    LockedKeys, PendingWrite, Removal, StoredKey, WriteOutcome, document_members,
};
use engine::{CommandEntry, Request};
use keyspace::{SHARD_COUNT, Slot};
use region::element::Sum;
use region::{Key, KeyId, Kind, Name, Stamp, Tag, Write, position};
use std::sync::Arc;
use table::{Change, Intent};
use values::string::parse_i64;
use values::{List, ListRef};

/// The limits up to which the members of a JSON object are merged separately. Each write compares all of them.
const JSON_MEMBERS_MAX: usize = 128;
const JSON_BYTES_MAX: usize = 64 << 10;

type Writes = Vec<(Name, Write)>;

/// A key of the running command, and its state before.
#[derive(Debug)]
struct Watch {
    id: KeyId,
    change: Change,
    kind: Option<Kind>,
    expiry: Option<Vec<u8>>,
    /// The previous values of the elements in `change`, or of all members of a document.
    before: Vec<(Name, Option<Vec<u8>>)>,
}

#[derive(Debug)]
pub(crate) struct Pending {
    service: Arc<Service>,
    db: u32,
    watches: Vec<Watch>,
    /// Whether keys that the command does not declare count as replaced when it changes them.
    includes_other_keys: bool,
}

/// Writes records.
#[derive(Clone, Copy)]
pub(crate) struct Recorder<'a>(pub(crate) &'a Service);

fn key_id(db: u32, key: &[u8]) -> KeyId {
    KeyId { slot: Slot::of(key).0, db, key: key.into() }
}

/// Notes the state of the keys of a command that is about to run.
pub(crate) fn begin(
    service: Arc<Service>,
    keys: &mut LockedKeys<'_>,
    db: u32,
    command: &CommandEntry,
    request: Request<'_>,
) -> Pending {
    let (name, arguments) = (command.full_name.as_str(), request.arguments());
    let mut pending = Pending { service, db, watches: Vec::new(), includes_other_keys: true };
    if let Some(is_flushed) = table::flushed(name, &arguments, db) {
        // This comes first, because FLUSHALL saves a snapshot, which must include the deletions.
        Recorder(&pending.service).flush(keys, &is_flushed);
        pending.includes_other_keys = false;
        return pending;
    }
    let mut declared: Vec<_> =
        command.keys(request).zip(1..).map(|((_, key), at)| (db, at, key)).collect();
    table::add_other_database(name, &arguments, &mut declared);
    // The first mention of a key decides.
    declared.sort_by_key(|(db, _, key)| (*db, *key));
    declared.dedup_by_key(|(db, _, key)| (*db, *key));
    for (db, at, key) in declared {
        pending.watches.extend(keys.with_key((db, key), |stored| {
            let change = table::change(name, &arguments, at, stored);
            let before = match &change {
                Change::Elements(elements) => {
                    let needs_value = |intent: &Intent| !matches!(intent, Intent::Assign);
                    let noted = |(name, intent): &(Name, Intent)| {
                        (name.clone(), needs_value(intent).then(|| stored.get(name)).flatten())
                    };
                    elements.iter().map(noted).collect()
                }
                Change::Document => {
                    stored.document().into_iter().map(|(name, value)| (name, Some(value))).collect()
                }
                _ => Vec::new(),
            };
            Watch {
                id: key_id(db, key),
                change,
                kind: stored.kind(),
                expiry: stored.get(&Tag::Expiry.name()),
                before,
            }
        }));
    }
    pending
}

impl PendingWrite for Pending {
    fn finish(mut self: Box<Self>, keys: &mut LockedKeys<'_>, outcome: WriteOutcome<'_>) {
        let (recorder, mut watches) = (Recorder(&self.service), std::mem::take(&mut self.watches));
        let find = |watches: &[Watch], db: u32, key: &[u8]| {
            watches.binary_search_by(|watch| (watch.id.db, &*watch.id.key).cmp(&(db, key))).ok()
        };
        for removal in &outcome.removals {
            let at = find(&watches, removal.db, &removal.key);
            recorder.removal(keys, removal, at.is_none());
            if let Some(at) = at {
                watches[at].forget(&removal.names);
            }
        }
        let mut changed: Vec<&[u8]> =
            outcome.changed.iter().map(|key| &**key).filter(|_| outcome.is_dirty).collect();
        changed.sort_unstable();
        changed.dedup();
        let is_declared = |key: &&[u8]| {
            find(&watches, self.db, key).is_some()
                || watches.iter().any(|watch| watch.id.db != self.db && *watch.id.key == **key)
        };
        for key in changed.iter().filter(|key| self.includes_other_keys && !is_declared(key)) {
            let id = key_id(self.db, key);
            keys.with_key((id.db, key), |key| {
                let writes = recorder.replacement(key, true);
                recorder.record(key, &id, &writes);
            });
        }
        for watch in &watches {
            let is_changed = changed.binary_search(&&*watch.id.key).is_ok();
            keys.with_key((watch.id.db, &watch.id.key), |key| {
                let writes = watch.writes(recorder, key, is_changed);
                recorder.record(key, &watch.id, &writes);
            });
        }
    }
}

impl Watch {
    /// Treats elements as absent before the command, because their removal has been recorded.
    fn forget(&mut self, names: &[Name]) {
        if names.first().is_some_and(|name| name.tag() == Tag::Deletions) {
            (self.kind, self.expiry) = (None, None);
            self.before.iter_mut().for_each(|(_, value)| *value = None);
        } else if !self.before.is_empty() {
            let names: std::collections::BTreeSet<&Name> = names.iter().collect();
            self.before
                .iter_mut()
                .filter(|(name, _)| names.contains(name))
                .for_each(|(_, value)| *value = None);
        }
    }

    /// Returns what the command has done to the key.
    fn writes(&self, recorder: Recorder<'_>, key: &mut StoredKey<'_>, is_changed: bool) -> Writes {
        let exists = key.entry().is_some();
        let is_single = |kind: Option<Kind>| matches!(kind, Some(Kind::String | Kind::Whole));
        let replaced = |key: &mut StoredKey<'_>| recorder.replacement(key, self.kind.is_some());
        let mut writes = match &self.change {
            Change::Persist if exists && key.get(&Tag::Expiry.name()).is_none() => {
                return vec![(Tag::Expiry.name(), Write::Persist)];
            }
            Change::Elements(elements) if exists || !is_single(self.kind) => {
                self.differences(key, elements, is_changed)
            }
            _ if !is_changed => return Writes::new(),
            Change::List(edit) => match lists::writes(recorder, key, edit) {
                Some(writes) => writes,
                None => return recorder.replacement(key, true),
            },
            _ if !exists && self.kind == Some(Kind::String) => {
                vec![(Tag::String.name(), Write::Remove)]
            }
            _ if !exists => return replaced(key),
            Change::Persist | Change::Expiry | Change::Elements(_) => Writes::new(),
            Change::Document if self.kind == Some(Kind::Json) => {
                match self.member_writes(recorder, key) {
                    Some(writes) => writes,
                    None => return replaced(key),
                }
            }
            Change::Replace | Change::Document | Change::Edit => {
                let is_same =
                    is_single(self.kind) && key.kind() == self.kind && splittable(key).is_none();
                let is_edit = !matches!(self.change, Change::Replace);
                if !is_same && (self.kind.is_some() || key.kind() != Some(Kind::String)) {
                    return replaced(key);
                }
                let tag = if key.kind() == Some(Kind::String) { Tag::String } else { Tag::Whole };
                let value = (tag.name(), Write::Assign);
                if !is_edit {
                    // A new value also competes with a concurrent expiry, which was meant for the old one.
                    return vec![value, attribute(key, Tag::Expiry.name(), true)];
                }
                vec![value]
            }
        };
        if key.get(&Tag::Expiry.name()) != self.expiry {
            writes.push(attribute(key, Tag::Expiry.name(), exists));
        }
        writes
    }

    fn differences(
        &self,
        key: &StoredKey<'_>,
        elements: &[(Name, Intent)],
        is_changed: bool,
    ) -> Writes {
        let mut writes = Writes::new();
        for ((name, intent), (_, before)) in elements.iter().zip(&self.before) {
            let after = key.get(name);
            let write = match (intent, &after) {
                (Intent::Assign, Some(_)) => Write::Assign,
                (Intent::Assign, None) => continue,
                _ if !is_changed => continue,
                (Intent::Increment(float), Some(after)) => {
                    increment(name.tag(), before.clone(), after, *float)
                }
                _ if after == *before => continue,
                // Only progress is shared.
                _ if name.tag() == Tag::Group && after.is_some() && after < *before => continue,
                (_, Some(_)) => Write::Assign,
                (_, None) if name.tag() == Tag::MemberExpiry => {
                    let tags = [Tag::Field, Tag::Member, Tag::Score];
                    attribute(
                        key,
                        name.clone(),
                        tags.iter().any(|tag| key.get(&tag.with(name.suffix())).is_some()),
                    )
                    .1
                }
                (_, None) => Write::Remove,
            };
            writes.push((name.clone(), write));
        }
        if let Some(stream) =
            key.view::<values::Stream>().filter(|_| matches!(self.change, Change::Elements(_)))
        {
            // XADD moves the last ID to its new entry. After XSETID, there is no entry with that ID, or an unchanged one.
            let entry = Tag::Entry.with(&stream.last_id.to_be_bytes());
            if writes.iter().any(|(name, _)| name.tag() == Tag::LastId) && key.get(&entry).is_some()
            {
                writes.push((entry, Write::Assign));
            }
        }
        writes
    }

    /// Returns the changed members of a split document, and updates their positions. Returns `None` if the document
    /// can no longer be split or its members have changed their order.
    fn member_writes(&self, recorder: Recorder<'_>, key: &mut StoredKey<'_>) -> Option<Writes> {
        let (mut writes, mut positions, mut stamp) = (Writes::new(), Vec::<Vec<u8>>::new(), None);
        let mut old: std::collections::BTreeMap<&Name, &[u8]> = self
            .before
            .iter()
            .filter_map(|(name, value)| Some((name, value.as_deref()?)))
            .collect();
        for (name, text) in splittable(key)? {
            let name = Tag::JsonMember.with(&name);
            let (position, is_same) = if let Some(mut rest) = old.remove(&name) {
                (region::codec::take_bytes(&mut rest).ok()?.to_vec(), rest == text)
            } else {
                let stamp = *stamp.get_or_insert_with(|| recorder.stamp());
                (position::between(positions.last().map(Vec::as_slice), None, stamp), false)
            };
            if positions.last().is_some_and(|last| *last >= position) {
                return None;
            }
            positions.push(position);
            writes.extend((!is_same).then_some((name, Write::Assign)));
        }
        if stamp.is_some() || !old.is_empty() {
            key.splice_positions(0, key.positions().map_or(0, ListRef::len), &positions);
        }
        writes.extend(old.into_keys().map(|name| (name.clone(), Write::Remove)));
        Some(writes)
    }
}

/// Returns the write of an expiry. Without one, it is explicitly absent if its key or member `exists`.
fn attribute(key: &StoredKey<'_>, name: Name, exists: bool) -> (Name, Write) {
    let absent = if exists { Write::Persist } else { Write::Remove };
    let write = if key.get(&name).is_some() { Write::Assign } else { absent };
    (name, write)
}

/// Returns the write that has turned `before` into `after`. `float` is the requested increment, if it is known.
fn increment(tag: Tag, before: Option<Vec<u8>>, after: &[u8], float: Option<f64>) -> Write {
    let old = before.as_deref().unwrap_or(b"0");
    let amount = match parse_i64(old).zip(parse_i64(after)).filter(|_| tag != Tag::Score) {
        Some((old, new)) => Some(Sum::of_integer(i128::from(new) - i128::from(old))),
        None => table::float(old).zip(table::float(after)).and_then(|(old, new)| {
            let amount = float.unwrap_or(new - old);
            (amount.is_finite() && new.is_finite()).then(|| Sum::of_float(amount))
        }),
    };
    amount.map_or(Write::Assign, |amount| Write::Increment { before, amount })
}

/// Returns the members of a JSON object that is small enough to be split.
fn splittable(key: &StoredKey<'_>) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
    document_members(key.entry()?, JSON_BYTES_MAX)
        .filter(|members| members.len() <= JSON_MEMBERS_MAX)
}

impl Recorder<'_> {
    fn stamp(self) -> Stamp {
        self.0.journal.stamp(clock::unix_us())
    }

    fn record(self, key: &mut StoredKey<'_>, id: &KeyId, writes: &[(Name, Write)]) {
        if writes.is_empty() {
            return;
        }
        let journal = &self.0.journal;
        let (stamp, was_empty) =
            journal.write(clock::unix_us(), id, writes.iter().map(|(name, _)| name));
        region::key::record(key, stamp, journal.stable(), writes);
        if was_empty {
            self.0.send(Event::Written);
        }
    }

    /// Returns the writes that create the key's current value, after a deletion if `deletes` is set. Takes O(elements).
    fn replacement(self, key: &mut StoredKey<'_>, deletes: bool) -> Writes {
        let len = key.view::<List>().map(ListRef::len).or_else(|| Some(splittable(key)?.len()));
        let positions = lists::appended(None, len.unwrap_or(0), self.stamp());
        Recorder::assignments(key, &positions, deletes)
    }

    /// Like [`Recorder::replacement`], with the `positions` of the key's list elements or members.
    fn assignments(key: &mut StoredKey<'_>, positions: &[Vec<u8>], deletes: bool) -> Writes {
        key.splice_positions(0, key.positions().map_or(0, ListRef::len), positions);
        let deletion = deletes.then(|| (Tag::Deletions.name(), Write::Remove));
        let mut names: Vec<Name> = match key.kind() {
            // Listing the elements would serialize the value.
            Some(Kind::String) => vec![Tag::String.name()],
            Some(Kind::Whole) => vec![Tag::Whole.name()],
            _ => key
                .elements()
                .into_iter()
                .map(|(name, _)| name)
                .filter(|name| name.tag() != Tag::Expiry)
                .collect(),
        };
        names.extend(key.get(&Tag::Expiry.name()).map(|_| Tag::Expiry.name()));
        deletion.into_iter().chain(names.into_iter().map(|name| (name, Write::Assign))).collect()
    }

    /// Records a key that existed before replication between regions was enabled.
    pub(crate) fn adoption(self, key: &mut StoredKey<'_>, id: &KeyId) {
        let writes = match key.view::<List>().map(lists::adopted) {
            Some(positions) => Recorder::assignments(key, &positions, false),
            None => self.replacement(key, false),
        };
        self.record(key, id, &writes);
    }

    /// Records a removal. If `is_final` is set, no command records anything else about the key afterwards.
    pub(crate) fn removal(self, keys: &mut LockedKeys<'_>, removal: &Removal, is_final: bool) {
        keys.with_key((removal.db, &removal.key), |key| {
            let mut writes: Writes =
                removal.names.iter().map(|name| (name.clone(), Write::Remove)).collect();
            if removal.names.first().is_some_and(|name| name.tag() == Tag::Deletions) {
                key.splice_positions(0, key.positions().map_or(0, ListRef::len), &[]);
            } else if is_final && key.entry().is_none() {
                writes.push((Tag::Expiry.name(), Write::Remove));
            }
            self.record(key, &key_id(removal.db, &removal.key), &writes);
        });
    }

    /// Records the deletion of all keys that `is_flushed` selects. Takes O(keys).
    fn flush(self, keys: &mut LockedKeys<'_>, is_flushed: &dyn Fn(&KeyId) -> bool) {
        let node = keys.node;
        for index in 0..SHARD_COUNT {
            let listed =
                keys.shard(index).map(|shard| store::list(node, shard, true)).unwrap_or_default();
            for id in listed.into_iter().filter(is_flushed) {
                if keys.with_key((id.db, &id.key), |key| key.entry().is_some()) == Some(true) {
                    let removal = Removal {
                        db: id.db,
                        key: (*id.key).into(),
                        names: vec![Tag::Deletions.name()],
                    };
                    self.removal(keys, &removal, true);
                }
            }
        }
    }
}
