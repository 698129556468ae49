//! Stores merged elements in a key.
//!
//! A result that a key cannot hold, such as two types or an expiry without its key, is corrected by a new local write,
//! which reaches the other regions like any other.

use crate::element::Element;
use crate::name::{Kind, Name, Tag};
use crate::resolve::is_never;
use crate::stamp::Stamp;
use crate::store::Key;
use crate::write::Write;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The circumstances of the region that merges.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receiver<'a> {
    pub(crate) writer: u32,
    /// The writers that are sending their own operations to it.
    pub(crate) senders: &'a [u32],
    /// The Unix time, in milliseconds.
    pub(crate) now_ms: u64,
    /// The time up to which every region has all writes.
    pub(crate) stable: u64,
    /// That time has stopped advancing.
    pub(crate) is_stalled: bool,
}

/// The result of a merge.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Outcome {
    /// The number of elements in which a write was discarded.
    pub(crate) conflicts: u64,
    /// An element is disputed, so its record must be swept soon.
    pub(crate) has_dispute: bool,
}

/// The new visible value of an element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Visible<'a> {
    Unchanged,
    Value(Cow<'a, [u8]>),
    Absent,
    /// An expiry is absent, and no local write that has seen it survives.
    Obsolete,
}

impl From<Option<Vec<u8>>> for Visible<'_> {
    fn from(value: Option<Vec<u8>>) -> Self {
        value.map_or(Visible::Absent, |value| Visible::Value(value.into()))
    }
}

/// An element that exists only as a part of another one: an expiry or a consumer group. It is stored last.
#[derive(Debug)]
struct Attribute {
    before: Option<Vec<u8>>,
    after: Option<Vec<u8>>,
    /// It was removed together with its key or member.
    is_removed: bool,
}

impl Attribute {
    fn of(key: &dyn Key, name: &Name) -> Attribute {
        let before = key.get(name);
        Attribute { after: before.clone(), before, is_removed: false }
    }
}

pub(super) struct Editor<'a> {
    pub(super) key: &'a mut dyn Key,
    pub(super) receiver: Receiver<'a>,
    pub(super) outcome: &'a mut Outcome,
    /// The operation is an edit that has deleted the key in its region, by removing the last part of the value.
    pub(super) is_emptying: bool,
    expiry: Attribute,
    attributes: BTreeMap<Name, Attribute>,
    corrections: Vec<(Name, Write)>,
    releases: Vec<(Name, Write)>,
}

impl<'a> Editor<'a> {
    pub(super) fn new(
        key: &'a mut dyn Key,
        receiver: Receiver<'a>,
        outcome: &'a mut Outcome,
    ) -> Editor<'a> {
        let expiry = Attribute::of(key, &Tag::Expiry.name());
        Editor {
            key,
            receiver,
            outcome,
            is_emptying: false,
            expiry,
            attributes: BTreeMap::new(),
            corrections: Vec::new(),
            releases: Vec::new(),
        }
    }

    pub(super) fn load(&self, name: &Name) -> Element {
        let mut element = Element::load(self.key.record(name).as_deref());
        element.prune(self.receiver.stable);
        element
    }

    /// Returns the visible value of an element.
    pub(super) fn get(&mut self, name: &Name) -> Option<Vec<u8>> {
        match name.tag().kind() {
            Some(_) => self.key.get(name),
            None => self.attribute(name).after.clone(),
        }
    }

    /// Stores the record and the visible value of an element.
    pub(super) fn put(&mut self, name: &Name, mut element: Element, visible: Visible<'_>) {
        self.show(name, visible, element.is_live());
        element.prune(self.receiver.stable);
        self.outcome.has_dispute |= element.dispute.is_some();
        self.note_ended_runs(name, &element);
        self.key.set_record(name, element.record().as_deref());
    }

    /// Releases the local runs of `element` that another region has ended, unless they will soon be stable.
    pub(super) fn note_ended_runs(&mut self, name: &Name, element: &Element) {
        let Receiver { writer, is_stalled, .. } = self.receiver;
        if is_stalled && element.runs.iter().any(|run| run.is_ended_run_of(writer)) {
            self.releases.push((name.clone(), Write::Release));
        }
    }

    /// Stores the visible value of an element, which `is_live` if a write in its record contributes to it.
    pub(super) fn show(&mut self, name: &Name, visible: Visible<'_>, is_live: bool) {
        let tag = name.tag();
        match (tag.kind(), visible) {
            _ if tag.is_marker() => {}
            (None, Visible::Unchanged) => _ = self.attribute(name),
            (None, Visible::Value(value)) => {
                let attribute = self.attribute(name);
                attribute.after = (!is_never(tag, &value)).then(|| value.into_owned());
                attribute.is_removed = false;
            }
            (None, Visible::Absent) => {
                let attribute = self.attribute(name);
                (attribute.after, attribute.is_removed) = (None, !is_live);
            }
            (None, Visible::Obsolete) => self.attribute(name).after = None,
            (Some(_), Visible::Unchanged) => {}
            (Some(kind), Visible::Value(value)) => {
                if self.admit(name, kind) {
                    self.key.set(name, Some(&value));
                }
            }
            (Some(_), Visible::Absent | Visible::Obsolete) => {
                let expiry = tag.is_member().then(|| Tag::MemberExpiry.with(name.suffix()));
                if let Some(expiry) = expiry.filter(|expiry| self.key.get(expiry).is_some()) {
                    self.attribute(&expiry);
                }
                self.key.set(name, None);
            }
        }
    }

    /// Notes that a write has seen the expiry `at`. If its key or member was deleted here, the write survives that deletion.
    pub(super) fn observe_expiry(&mut self, name: &Name, at: &[u8]) {
        if self.owner(name).is_none() {
            *self.attribute(name) =
                Attribute { before: Some(at.to_vec()), after: None, is_removed: true };
        }
    }

    /// Returns the value with which [`Editor::put`] advances a consumer group to `id`. The group still has to read the
    /// entries that the acknowledging region had not seen.
    pub(super) fn progress(
        &self,
        group: &Name,
        id: &[u8],
        is_seen: impl Fn(Stamp) -> bool,
    ) -> Visible<'static> {
        let unread = self.key.unread_entries(group, id);
        let unseen = unread.iter().filter(|entry| !self.load(entry).writes().all(&is_seen));
        let parts: Vec<&[u8]> = [id, &[0]].into_iter().chain(unseen.map(Name::suffix)).collect();
        Visible::Value(parts.concat().into())
    }

    /// Deletes the value with all its attributes.
    pub(super) fn delete(&mut self) {
        self.key.delete();
        self.attributes.clear();
        self.expiry = Attribute { before: None, after: None, is_removed: false };
    }

    /// Returns whether the element `name` of type `kind` can be stored, and removes the elements of the type that loses.
    /// The order of the types is fixed, so no two regions remove each other's type.
    pub(super) fn admit(&mut self, name: &Name, kind: Kind) -> bool {
        let Some(stored) = self.key.kind().filter(|stored| *stored != kind) else { return true };
        self.outcome.conflicts += 1;
        if stored > kind {
            self.correct(name.clone(), Write::Remove);
            return false;
        }
        for (name, _) in
            self.key.elements().into_iter().filter(|(name, _)| name.tag() != Tag::Expiry)
        {
            self.correct(name, Write::Remove);
        }
        self.key.delete();
        true
    }

    /// Adds a local write, which is made after all elements have been stored.
    pub(super) fn correct(&mut self, name: Name, write: Write) {
        self.corrections.push((name, write));
    }

    /// Stores the attributes, and makes the corrections.
    pub(super) fn finish(mut self) {
        for (name, attribute) in std::mem::take(&mut self.attributes) {
            self.store_attribute(name, attribute);
        }
        let empty = Attribute { before: None, after: None, is_removed: false };
        let expiry = std::mem::replace(&mut self.expiry, empty);
        if expiry.before.is_some() || expiry.after.is_some() {
            self.store_attribute(Tag::Expiry.name(), expiry);
        }
        // They are separate operations, because the request of a lapse must be the first change of its own.
        for writes in [&self.corrections, &self.releases] {
            if !writes.is_empty() {
                self.key.originate(writes);
            }
        }
    }

    fn attribute(&mut self, name: &Name) -> &mut Attribute {
        if name.tag() == Tag::Expiry {
            return &mut self.expiry;
        }
        self.attributes.entry(name.clone()).or_insert_with(|| Attribute::of(self.key, name))
    }

    /// Returns the element that the attribute `name` belongs to, if it exists. The key itself is [`Tag::Deletions`].
    pub(super) fn owner(&self, name: &Name) -> Option<Name> {
        let member = match (name.tag(), self.key.kind()?) {
            (Tag::Expiry, _) | (Tag::Group, Kind::Stream) => return Some(Tag::Deletions.name()),
            (Tag::MemberExpiry, Kind::Hash) => Tag::Field.with(name.suffix()),
            (Tag::MemberExpiry, Kind::Set) => Tag::Member.with(name.suffix()),
            (Tag::MemberExpiry, Kind::SortedSet) => Tag::Score.with(name.suffix()),
            _ => return None,
        };
        self.key.get(&member).map(|_| member)
    }

    fn store_attribute(
        &mut self,
        name: Name,
        Attribute { before, mut after, is_removed }: Attribute,
    ) {
        let Some(owner) = self.owner(&name) else {
            return self.corrections.extend(after.map(|_| (name, Write::Remove)));
        };
        // A concurrent write has survived the removal of its key or member, and retains the expiry that it has seen.
        if let Some(expiry) = before.filter(|_| is_removed && name.tag() != Tag::Group) {
            if expiry[..] <= self.receiver.now_ms.to_be_bytes()[..] {
                match owner.tag() {
                    Tag::Deletions => self.key.delete(),
                    _ => self.key.set(&owner, None),
                }
                self.correct(name, Write::Request);
                return self.correct(owner, Write::Remove);
            }
            after = Some(expiry);
            self.correct(name.clone(), Write::Assign);
        }
        if self.key.get(&name) != after {
            self.key.set(&name, after.as_deref());
        }
    }
}
