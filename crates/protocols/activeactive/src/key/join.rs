//! Joins the state of a key, as a full sync sends it, with the local one.
//!
//! A write survives if both states have it, or if the state without it has not seen it. Writes up to the stable time have
//! no records and cannot be distinguished, but both regions have seen them all: the element survives if both have it.
//!
//! That does not hold for a region that [rejoins](super::rejoin), which joins only a part of its own state.

use super::editor::{Editor, Outcome, Receiver, Visible};
use super::rejoin::Rejoin;
use crate::codec::{Codec, Malformed, put_optional, take_optional};
use crate::counter::{self, Run};
use crate::element::{Element, Quality};
use crate::entry::{Entry, EntryKind, Header};
use crate::name::{Name, Tag};
use crate::operation::KeyId;
use crate::resolve::{resolve, unite};
use crate::stamp::{Coverage, Stamp, Version};
use crate::store::Key;
use crate::write::Write;
use std::collections::{BTreeMap, BTreeSet};

const MEMBER_TAGS: [Tag; 3] = [Tag::Field, Tag::Member, Tag::Score];

/// The record and the visible value of an element.
type Stored<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// The state of a key.
#[derive(Debug)]
pub(crate) struct State<'a> {
    pub(crate) id: KeyId<'a>,
    /// The version vector of the slot when the key was read.
    pub(crate) seen: Version,
    elements: BTreeMap<Name, Stored<'a>>,
}

impl<'a> State<'a> {
    /// Appends the entry with the state of `key`, or of an absent key.
    pub(crate) fn put(id: KeyId<'_>, seen: &Version, key: Option<&dyn Key>, out: &mut Vec<u8>) {
        Header::of(EntryKind::State, id.slot).put(out, |out| {
            id.put(out);
            seen.put(out);
            let Some(key) = key else { return };
            let mut recorded: BTreeSet<Name> = key.record_names().into_iter().collect();
            let mut put = |name: &Name, is_recorded: bool, value: Option<&[u8]>| {
                name.put(out);
                put_optional(out, is_recorded.then(|| key.record(name)).flatten().as_deref());
                put_optional(out, value);
            };
            for (name, value) in key.elements() {
                put(&name, recorded.remove(&name), Some(&value));
            }
            for name in &recorded {
                put(name, true, None);
            }
        });
    }

    pub(crate) fn decode(entry: &Entry<'a>) -> Result<State<'a>, Malformed> {
        let mut body = entry.body;
        let (id, seen) = (KeyId::take(entry.header.slot, &mut body)?, Version::take(&mut body)?);
        let mut elements = Vec::new();
        while !body.is_empty() {
            elements.push((
                Name::take(&mut body)?,
                (take_optional(&mut body)?, take_optional(&mut body)?),
            ));
        }
        Ok(State { id, seen, elements: elements.into_iter().collect() })
    }
}

/// The circumstances of a join.
#[derive(Debug)]
pub(crate) struct Join<'a> {
    /// The version vector of the local slot.
    pub(crate) seen: Version,
    pub(crate) state: &'a State<'a>,
    /// Its stable time is the one below which writes have no records, in either region.
    pub(crate) receiver: Receiver,
    pub(crate) rejoin: Option<Rejoin<'a>>,
}

/// The elements that a join changes.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    elements: Vec<(Name, Element, Visible<'static>)>,
    conflicts: u64,
    /// The elements in which a local write survives that the sender has not seen.
    concurrent: BTreeSet<Name>,
    /// A rejoining region retains local writes, which it must send to all others.
    pub(crate) has_own_writes: bool,
}

/// An element in one of the two states.
struct Side<'a> {
    element: Element,
    value: Option<&'a [u8]>,
    coverage: &'a Coverage,
}

impl<'a> Side<'a> {
    fn new((record, value): Stored<'a>, coverage: &'a Coverage) -> Side<'a> {
        let mut element = Element::load(record);
        element.expand_with_base(value);
        Side { element, value, coverage }
    }

    fn is_stable(&self, stamp: Stamp) -> bool {
        stamp.time <= self.coverage.stable
    }

    /// Returns whether this state has seen the write `stamp`, which is not stable.
    fn covers(&self, stamp: Stamp) -> bool {
        self.coverage.seen.covers(stamp) || self.element.resets.covers(stamp)
    }

    /// Returns whether this state has superseded the assignment or edit `stamp` of the other state.
    fn has_superseded(&self, stamp: Stamp) -> bool {
        if self.is_stable(stamp) {
            return !self.element.writes().any(|own| self.is_stable(own));
        }
        let is_present = self.element.dots.iter().any(|dot| dot.stamp == stamp);
        self.covers(stamp) && !is_present && !self.element.edits.covers(stamp)
    }

    /// Returns whether this state has ended `run` and dropped it.
    fn has_dropped(&self, run: &Run) -> bool {
        let is_present = self.element.runs.iter().any(|own| own.first == run.first);
        !is_present && run.is_live() && (self.is_stable(run.last()) || self.covers(run.last()))
    }

    /// Returns whether `joined` has a write that this state does not have, or the reverse.
    fn differs_from(&self, joined: &Element) -> bool {
        let summary = |element: &Element| {
            let recent: Vec<Stamp> = element.writes().filter(|one| !self.is_stable(*one)).collect();
            let live = element.runs.iter().filter(|run| run.is_live());
            let runs: Vec<_> =
                live.map(|run| (run.first, run.added.count, run.removed.count)).collect();
            (element.dots.iter().any(|dot| self.is_stable(dot.stamp)), recent, runs)
        };
        summary(&self.element) != summary(joined)
    }
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    /// Adds an element whose visible value changes from `before` to `after`. A group that `is_behind` also advances.
    fn add(
        &mut self,
        name: &Name,
        mut element: Element,
        (before, after): (Option<&[u8]>, Option<Vec<u8>>),
        is_behind: bool,
    ) {
        element.contract(after.as_deref());
        let visible = match after {
            _ if after.as_deref() == before && !(is_behind && name.tag() == Tag::Group) => {
                Visible::Unchanged
            }
            Some(value) => Visible::Value(value.into()),
            None => self.absence(name),
        };
        self.elements.push((name.clone(), element, visible));
    }

    /// Returns the result for an element that is no longer present. Expiries are joined after their keys and members.
    fn absence(&self, name: &Name) -> Visible<'static> {
        let is_needed = match name.tag() {
            Tag::Expiry => !self.concurrent.is_empty(),
            Tag::MemberExpiry => {
                MEMBER_TAGS.iter().any(|tag| self.concurrent.contains(&tag.with(name.suffix())))
            }
            _ => true,
        };
        if is_needed { Visible::Absent } else { Visible::Obsolete }
    }
}

impl Join<'_> {
    /// Returns what [`Join::apply`] would change in `key`.
    pub(crate) fn plan(&self, key: &dyn Key) -> Changes {
        let (values, theirs): (BTreeMap<Name, Vec<u8>>, _) =
            (key.elements().into_iter().collect(), &self.state.elements);
        let recorded: BTreeSet<Name> = key.record_names().into_iter().collect();
        let deletions = Tag::Deletions.name();
        let own = self.coverage(&self.seen, key.record(&deletions).as_deref());
        let sender = self.coverage(&self.state.seen, theirs.get(&deletions).and_then(|one| one.0));
        let (mut changes, names) =
            (Changes::default(), values.keys().chain(&recorded).chain(theirs.keys()));
        for name in names.collect::<BTreeSet<_>>() {
            let record = recorded.contains(name).then(|| key.record(name)).flatten();
            let stored = (record.as_deref(), values.get(name).map(Vec::as_slice));
            let received = theirs.get(name).copied().unwrap_or_default();
            let remote = Side::new(received, &sender);
            match self.rejoin {
                _ if stored == received => {}
                _ if name.tag() == Tag::JsonMember => {
                    changes.elements.extend(join_markers(name, stored.0, received.0));
                }
                _ if name.tag().is_marker() => {}
                None => self.join(key, name, (&Side::new(stored, &own), &remote), &mut changes),
                Some(rejoin) => {
                    self.rebase(
                        rejoin,
                        key,
                        name,
                        (Side::new(stored, &own), &remote),
                        &mut changes,
                    );
                }
            }
        }
        changes
    }

    /// Stores `changes`: first the removals, so that a key can change its type.
    pub(crate) fn apply(&self, key: &mut dyn Key, mut changes: Changes) -> Outcome {
        let mut outcome = Outcome { conflicts: changes.conflicts, has_dispute: false };
        let mut editor = Editor::new(key, self.receiver, &mut outcome);
        changes.elements.sort_by_key(|(_, _, visible)| *visible != Visible::Absent);
        let sender = self.coverage(&self.state.seen, None);
        for (name, element, mut visible) in changes.elements {
            if let (Tag::Group, Visible::Value(id)) = (name.tag(), &visible) {
                visible = editor.progress(&name, id, |entry| sender.covers(entry));
            }
            // The regions may disagree on the base of the sum.
            if element.is_counter() && !element.edits.is_empty() && element.dispute.is_some() {
                editor.correct(name.clone(), Write::Assign);
            }
            editor.put(&name, element, visible);
        }
        editor.finish();
        outcome
    }

    /// Returns what a state includes. `deletions` is the record with which format version 3 lists deleted writes.
    fn coverage(&self, seen: &Version, deletions: Option<&[u8]>) -> Coverage {
        let mut seen = seen.clone();
        seen.join(&deletions.and_then(|record| Version::decode(record).ok()).unwrap_or_default());
        Coverage { stable: self.receiver.stable, seen }
    }

    /// Returns whether the sender has a value that takes the place of the local, stable element `name`.
    fn has_counterpart(&self, name: &Name) -> bool {
        let exists = |name: &Name| self.state.elements.get(name).is_some_and(|one| one.1.is_some());
        match name.tag() {
            Tag::Expiry => self.state.elements.values().any(|(_, value)| value.is_some()),
            Tag::MemberExpiry => MEMBER_TAGS.iter().any(|tag| exists(&tag.with(name.suffix()))),
            _ => exists(name),
        }
    }

    /// Replaces an element with that of the sender, and adds the local writes that the sender does not have.
    fn rebase(
        &self,
        rejoin: Rejoin<'_>,
        key: &dyn Key,
        name: &Name,
        (mut local, remote): (Side<'_>, &Side<'_>),
        changes: &mut Changes,
    ) {
        let has_counterpart = self.has_counterpart(name);
        if let Some((name, element)) = rejoin.displaced_item(name, &local.element, remote.value) {
            changes.elements.push((name, element, local.value.map(<[u8]>::to_vec).into()));
            changes.has_own_writes = true;
        }
        let is_sent = |stamp| remote.covers(stamp);
        local.element =
            rejoin.own_writes(&local.element, (&remote.element, is_sent), has_counterpart);
        let mut joined = remote.element.clone();
        local.element.dots.iter().for_each(|dot| joined.add_dot(dot.clone()));
        local.element.runs.iter().for_each(|run| counter::unite(&mut joined.runs, run));
        joined.edits.join(&local.element.edits);
        let value = if local.element.is_empty() {
            remote.value.map(<[u8]>::to_vec)
        } else {
            changes.has_own_writes = true;
            self.resolve(key, name.tag(), (&local, remote), &mut joined, changes)
        };
        changes.add(name, joined, (local.value, value), true);
    }

    fn join(
        &self,
        key: &dyn Key,
        name: &Name,
        (local, remote): (&Side<'_>, &Side<'_>),
        changes: &mut Changes,
    ) {
        let is_new = |stamp| !local.is_stable(stamp) && !local.has_superseded(stamp);
        let mut joined = local.element.clone();
        joined.supersede(|stamp| remote.has_superseded(stamp));
        joined.resets.join(&remote.element.resets);
        remote
            .element
            .dots
            .iter()
            .filter(|dot| is_new(dot.stamp))
            .for_each(|dot| joined.add_dot(dot.clone()));
        remote
            .element
            .edits
            .stamps()
            .filter(|one| is_new(*one))
            .for_each(|one| joined.edits.add(one));
        joined.runs.retain(|run| !remote.has_dropped(run));
        for run in remote.element.runs.iter().filter(|run| !local.has_dropped(run)) {
            counter::unite(&mut joined.runs, run);
        }
        let is_behind = local.differs_from(&joined);
        let value = if !is_behind {
            local.value.map(<[u8]>::to_vec)
        } else if remote.differs_from(&joined) {
            self.resolve(key, name.tag(), (local, remote), &mut joined, changes)
        } else {
            joined.dispute = remote.element.dispute;
            remote.value.map(<[u8]>::to_vec)
        };
        // The same edits give another value in a region that has concurrently deleted the key.
        let has_other_history = !joined.edits.is_empty()
            && joined.dispute.is_none()
            && remote.value != value.as_deref()
            && !remote.differs_from(&joined);
        if value.is_none() {
            joined.dispute = None;
        } else if has_other_history {
            joined.open_dispute(Quality::Incomplete, 0);
        } else if joined.dispute.or(remote.element.dispute).is_some() {
            // A proposal may have been among the operations that the full sync replaces.
            joined.open_dispute(Quality::Ordered, remote.element.latest());
        }
        let is_unseen = |one| !remote.is_stable(one) && !remote.covers(one);
        if name.tag().kind().is_some() && joined.contributions().any(is_unseen) {
            changes.concurrent.insert(name.clone());
        }
        if joined != local.element || is_behind {
            changes.add(name, joined, (local.value, value), is_behind);
        }
    }

    /// Returns the value of `joined`, to which both states have contributed.
    fn resolve(
        &self,
        key: &dyn Key,
        tag: Tag,
        (local, remote): (&Side<'_>, &Side<'_>),
        joined: &mut Element,
        changes: &mut Changes,
    ) -> Option<Vec<u8>> {
        let is_edited = !joined.edits.is_empty();
        if is_edited {
            // A full sync cannot repeat edits, and a region that had no value has ignored them.
            joined.open_dispute(Quality::Incomplete, 0);
        }
        let (value, has_conflict) = match (local.value, remote.value) {
            _ if !joined.is_live() => (None, false),
            (Some(own), Some(theirs)) if is_edited => {
                let union = unite(tag, [own, theirs]);
                let has_conflict = union.is_none();
                (union.or_else(|| self.choose(key, local, remote)), has_conflict)
            }
            (own, theirs) if is_edited || tag == Tag::Group => {
                (theirs.or(own).map(<[u8]>::to_vec), false)
            }
            _ => resolve(tag, joined),
        };
        changes.conflicts += u64::from(has_conflict);
        value
    }

    /// Returns the later of two values with concurrent edits, which a full sync cannot repeat. A document also gets the
    /// members that the other region has changed later.
    fn choose(&self, key: &dyn Key, local: &Side<'_>, remote: &Side<'_>) -> Option<Vec<u8>> {
        let assigned = |side: &Side<'_>| side.element.dots.last().map_or(0, |dot| dot.stamp.time);
        let order = |side: &Side<'_>| {
            (key.is_document().then(|| assigned(side)), side.element.writes().max())
        };
        let is_local = order(local) > order(remote);
        let (base, other) = if is_local { (local, remote) } else { (remote, local) };
        let mut names: BTreeSet<Name> = key.record_names().into_iter().collect();
        names.extend(self.state.elements.keys().cloned());
        let is_later = |name: &&Name| {
            let own = Element::load(key.record(name).as_deref()).latest();
            let theirs =
                Element::load(self.state.elements.get(*name).and_then(|one| one.0)).latest();
            let (in_base, in_other) = if is_local { (own, theirs) } else { (theirs, own) };
            in_other > in_base.max(assigned(base))
        };
        let members = names.iter().filter(|name| name.tag() == Tag::JsonMember).filter(is_later);
        let members: Vec<&[u8]> = members.map(Name::suffix).collect();
        let merged =
            (!members.is_empty()).then(|| key.overlay(base.value?, other.value?, &members));
        merged.flatten().or_else(|| base.value.map(<[u8]>::to_vec))
    }
}

/// Returns the joined record of a document's member, if it differs from the local one.
fn join_markers(
    name: &Name,
    own: Option<&[u8]>,
    theirs: Option<&[u8]>,
) -> Option<(Name, Element, Visible<'static>)> {
    let (before, theirs) = (Element::load(own), Element::load(theirs));
    let mut joined = before.clone();
    joined.resets.join(&theirs.resets);
    joined.edits.join(&theirs.edits);
    (joined != before).then(|| (name.clone(), joined, Visible::Unchanged))
}
