//! Merges another region's state of a key into the local one.
//!
//! Elements are joined one by one. What the join cannot represent is resolved by a new local write, which then reaches
//! the other regions like any other: two types in one key, or an expiry without its key.

mod rejoin;

use super::{Delta, Key, deletions, load, set_deletions};
use crate::element::{Element, Run};
use crate::merge::{Side, add_run, join};
use crate::name::{Name, Tag};
use crate::resolve::resolve;
use crate::stamp::{Stamp, Version};
use std::collections::BTreeMap;

/// The circumstances of a merge.
#[derive(Clone, Copy, Debug)]
pub struct Merge {
    /// A new timestamp, for the writes that the merge itself makes.
    pub stamp: Stamp,
    /// The time up to which this region may have deleted records.
    pub stable: u64,
    /// The time up to which the sender may have deleted records.
    pub remote_stable: u64,
    /// The time up to which this region has reported that it expects no more writes.
    pub heard: u64,
    /// Set during a full sync.
    pub rejoin: Option<Rejoin>,
}

/// Identifies the local writes that the sender of a full sync cannot have seen, although they are older than its
/// stable time.
#[derive(Clone, Copy, Debug)]
pub enum Rejoin {
    /// All local writes: this region is joining for the first time.
    All {
        /// The writes of the current writer up to this time stand for keys that the region already had.
        adopted: u64,
    },
    /// The writes of the current writer after this time.
    OwnAfter(u64),
}

/// The result of a merge.
#[derive(Debug, Default)]
pub struct Merged {
    /// The records that have changed, each with the time of its latest write and whether the sender needs it.
    pub changed: Vec<(Name, u64, bool)>,
    /// The number of elements in which a write was discarded.
    pub conflicts: u64,
}

/// An element during a merge.
#[derive(Debug)]
struct Draft {
    element: Element,
    /// The value that is currently stored.
    stored: Option<Vec<u8>>,
    is_changed: bool,
    /// The sender lacks the new state.
    is_new: bool,
}

type Drafts = BTreeMap<Name, Draft>;

impl Draft {
    fn of(element: Element) -> Draft {
        Draft { stored: element.value.clone(), element, is_changed: false, is_new: false }
    }

    fn reset(&mut self, stamp: Stamp, value: Option<Vec<u8>>) {
        self.element.reset(stamp, value);
        (self.is_changed, self.is_new) = (true, true);
    }
}

impl Merge {
    /// Merges `delta` into `key`.
    pub fn apply(&self, key: &mut dyn Key, delta: Delta) -> Merged {
        let (mut merged, mut own) = (Merged::default(), deletions(key));
        let is_unseen = |stamp: Stamp| stamp.time > self.stable && !own.covers(stamp);
        let is_deleted = delta.is_complete && delta.deletions.stamps().any(is_unseen);
        // The sender then determines all elements that have no local record.
        let replaces = is_deleted || self.rejoin.is_some();
        let mut remote: BTreeMap<Name, Element> = delta.elements.into_iter().collect();
        if replaces {
            for name in key.record_names() {
                remote.entry(name).or_default();
            }
        }
        remote.remove(&Tag::Deletions.name());
        self.discard_adopted(key, &remote);
        let is_restored = self.undo_deletions(&mut own, &delta.deletions, &remote);
        let is_reissued = self.reissue(&mut own);
        merged.conflicts += u64::from(is_restored);
        let mut drafts = Drafts::new();
        for (name, mut element) in remote {
            if name.tag() == Tag::Group && element.value.is_some() {
                // The sender's own pending entries can hold its visible value below the assignments that it relays.
                element.value = element.value.clone().max(resolve(Tag::Group, &element).0);
            }
            let remote =
                Side { element: &element, deletions: &delta.deletions, stable: self.remote_stable };
            let mut draft = Draft::of(load(key, &name));
            let has_conflict = if self.rejoin.is_some() {
                self.rebase(name.tag(), &mut draft, (&own, is_restored), remote)
            } else {
                self.join(name.tag(), &mut draft, &own, remote)
            };
            merged.conflicts += u64::from(has_conflict);
            drafts.insert(name, draft);
        }
        if replaces {
            let is_late = self.rejoin.is_none() && delta.deletions.latest() <= self.heard;
            own.join(&delta.deletions);
            if is_late {
                own.add(self.stamp);
            }
            set_deletions(key, &own);
            if !own.is_empty() {
                merged.changed.push((Tag::Deletions.name(), own.latest(), is_late || is_reissued));
            }
            // A string is overwritten instead, so that subscribers see no deletion.
            let is_string = |(name, draft): (&Name, &Draft)| {
                name.tag() == Tag::String && draft.stored.is_some() && draft.element.value.is_some()
            };
            if drafts.iter().any(is_string) {
                let expiry = Draft { is_changed: true, ..Draft::of(Element::default()) };
                drafts.entry(Tag::Expiry.name()).or_insert(expiry);
            } else {
                key.delete();
                for draft in drafts.values_mut() {
                    draft.stored = None;
                }
            }
        }
        self.write(key, drafts, &mut merged);
        merged
    }

    /// Joins `remote` into `draft`. Returns whether a write was discarded.
    fn join(&self, tag: Tag, draft: &mut Draft, own: &Version, remote: Side<'_>) -> bool {
        let local = Side { element: &draft.element, deletions: own, stable: self.stable };
        let mut joined = join(tag, local, remote);
        // A primary that was replaced can deliver writes after its region has moved past their time. They need a new
        // timestamp, or their records would be deleted before all regions have them.
        let is_late = |stamp: Stamp| stamp.time <= self.heard && !local.covers(stamp);
        if remote.element.resets.stamps().any(is_late) {
            joined.element.resets.add(self.stamp);
            joined.is_ahead = true;
        }
        let late = remote.runs_unseen_by(&local).filter(|run| run.changed <= self.heard);
        for run in late {
            add_run(&mut joined.element, &Run { changed: self.stamp.time, ..*run });
            joined.is_ahead = true;
        }
        let (ours, theirs) = (&joined.element.value, &remote.element.value);
        // The bytes of these values can differ between regions although their meaning is the same.
        let is_approximate = matches!(tag, Tag::Whole | Tag::LastId | Tag::Group);
        let differs =
            if is_approximate { ours.is_some() != theirs.is_some() } else { ours != theirs };
        let repair =
            (differs && !joined.is_ahead && !joined.is_behind).then(|| ours.max(theirs).clone());
        (draft.is_changed, draft.is_new) = (joined.is_behind, joined.is_ahead);
        draft.element = joined.element;
        if let Some(value) = repair {
            draft.reset(self.stamp, value);
            return true;
        }
        joined.has_conflict
    }

    /// Stores the joined elements: first the removals, then the elements that make up the key, then their attributes.
    fn write(&self, key: &mut dyn Key, mut drafts: Drafts, merged: &mut Merged) {
        let is_removed = |draft: &Draft| draft.stored.is_some() && draft.element.value.is_none();
        let removed =
            drafts.iter().filter(|(name, draft)| name.tag().kind().is_some() && is_removed(draft));
        let removed: Vec<Name> = removed.map(|(name, _)| name.clone()).collect();
        // A removal can take attributes with it, so they are loaded first.
        for name in &removed {
            let of_member = name.tag().is_member().then(|| Tag::MemberExpiry.with(name.suffix()));
            for attribute in of_member.into_iter().chain([Tag::Expiry.name()]) {
                drafts.entry(attribute).or_insert_with_key(|name| Draft::of(load(key, name)));
            }
        }
        for name in &removed {
            key.set(name, None);
        }
        self.choose_type(key, &mut drafts, merged);
        for (name, draft) in &mut drafts {
            let value = draft.element.value.as_deref();
            if name.tag().kind().is_some() {
                if value.is_some() && value != draft.stored.as_deref() {
                    key.set(name, value);
                }
            } else if key.get(name).as_deref() != value {
                key.set(name, value);
                match key.get(name) {
                    None if value.is_some() => draft.reset(self.stamp, None),
                    // The record omits a value only if it is the visible one, which local pending entries can lower.
                    visible @ Some(_) if name.tag() == Tag::Group => draft.element.value = visible,
                    _ => {}
                }
            }
        }
        let deletions = deletions(key);
        let stable = if self.rejoin.is_some() { self.remote_stable } else { self.stable };
        for (name, mut draft) in drafts.into_iter().filter(|(_, draft)| draft.is_changed) {
            draft.element.prune(stable);
            key.set_record(&name, draft.element.record(&deletions).as_deref());
            if draft.element.latest() > stable {
                merged.changed.push((name, draft.element.latest(), draft.is_new));
            }
        }
    }

    /// Removes the elements of all types but the greatest. The order of the types is fixed, so no two regions remove
    /// each other's type.
    fn choose_type(&self, key: &mut dyn Key, drafts: &mut Drafts, merged: &mut Merged) {
        let live = drafts.iter().filter(|(_, draft)| draft.element.value.is_some());
        let Some(incoming) = live.filter_map(|(name, _)| name.tag().kind()).max() else { return };
        let stored = key.kind();
        if stored.is_some_and(|stored| stored < incoming) {
            for (name, _) in key.elements() {
                drafts.entry(name).or_insert_with_key(|name| Draft::of(load(key, name)));
            }
            key.delete();
        }
        let winner = stored.map_or(incoming, |stored| stored.max(incoming));
        let mut has_conflict = false;
        for (name, draft) in drafts {
            if draft.element.value.is_some() && name.tag().kind().is_some_and(|kind| kind != winner)
            {
                draft.reset(self.stamp, None);
                has_conflict = true;
            }
        }
        merged.conflicts += u64::from(has_conflict);
    }
}
