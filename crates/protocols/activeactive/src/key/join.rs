//! Joins the state of a key, as a full sync sends it, with the local one.
//!
//! A write survives if both states have it, or if the state without it has not seen it. Writes up to the stable time have
//! no records and cannot be distinguished, but both regions have seen them all: the element survives if both have it.
//!
//! That does not hold for a region that [rejoins](super::rejoin), which joins only a part of its own state.

use super::editor::{Editor, Outcome, Receiver, Visible};
use super::rejoin::Rejoin;
use super::state::{State, Stored, records_of};
use crate::codec::Codec;
use crate::counter::{self, Run};
use crate::element::{Element, Quality};
use crate::name::{MEMBER_TAGS, Name, Tag};
use crate::resolve::{is_hyperloglog, resolve, unite};
use crate::stamp::{Coverage, Stamp, Version};
use crate::store::{Key, RecordForm, STORED_ELEMENTS_MAX};
use crate::write::Write;
use std::collections::{BTreeMap, BTreeSet};

/// The circumstances of a join.
#[derive(Debug)]
pub(crate) struct Join<'a, 's> {
    /// The version vector of the local slot.
    pub(crate) seen: Version,
    pub(crate) state: &'a State<'s>,
    /// Its stable time is the one below which writes have no records, in either region.
    pub(crate) receiver: Receiver<'a>,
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
    /// A rejoining region has replaced a value that it has edited, and must repeat those edits.
    pub(crate) has_dropped_edits: bool,
    /// The stable list elements of a rejoining region that the sender has at another position.
    duplicates: BTreeSet<Name>,
}

/// An element in one of the two states.
struct Side<'a> {
    element: Element,
    value: Option<&'a [u8]>,
    coverage: &'a Coverage,
}

impl<'a> Side<'a> {
    fn new(record: Option<&'a [u8]>, value: Option<&'a [u8]>, coverage: &'a Coverage) -> Side<'a> {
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
        // A state that has seen a write, but no longer has it, has replaced or removed it.
        let is_present = self.element.dots.iter().any(|dot| dot.stamp == stamp);
        self.covers(stamp) && !is_present && !self.element.edits.covers(stamp)
    }

    /// Returns whether this state has ended `run` and dropped it. A shorter form of it can have returned since, with the
    /// reset of a region that had not seen all of it.
    fn has_dropped(&self, run: &Run) -> bool {
        let includes = |own: &Run| own.first == run.first && own.added.count >= run.added.count;
        let is_present = self.element.runs.iter().any(includes);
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
        before: Option<&[u8]>,
        after: Option<Vec<u8>>,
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
        // `Absent` lets the editor retain the expiry for a concurrent local write that has seen it and survives the
        // removal of its key or member. Without such a write, the expiry is `Obsolete`, and is simply removed.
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

impl Join<'_, '_> {
    /// Returns whether the result is the sender's state, because this region has nothing of `key`, and has removed nothing of it.
    pub(crate) fn is_copy(&self, key: &dyn Key) -> bool {
        if key.kind().is_some() || key.record_form() != RecordForm::Empty {
            return false;
        }
        let own = self.coverage(&self.seen, None);
        // An element that this region has seen but no longer has was removed, and a copy would restore it. A rejoining
        // region forgets its removals, so it copies every element.
        let is_new = |(name, (record, value)): (Name, Stored<'_>)| {
            let element = Side::new(record, value, &own).element;
            let is_unseen = element.contributions().all(|stamp| !own.covers(stamp));
            element.is_live() && is_unseen && element.dispute.is_none() && !name.tag().is_marker()
        };
        let has_elements = self.state.iter().next().is_some();
        has_elements && (self.rejoin.is_some() || self.state.iter().all(is_new))
    }

    /// Stores the sender's state in `key`, if that [is the result](Join::is_copy). Its memory use does not depend on the size of
    /// the key.
    pub(crate) fn copy(&self, key: &mut dyn Key) -> Outcome {
        let mut outcome = Outcome::default();
        let mut editor = Editor::new(key, self.receiver, &mut outcome);
        let sender = self.coverage(&self.state.seen, None);
        let mut elements = self.state.iter();
        loop {
            let part: Vec<_> = elements.by_ref().take(STORED_ELEMENTS_MAX).collect();
            if part.is_empty() {
                break;
            }
            let values = part.iter().map(|(name, (_, value))| (name.clone(), *value));
            let values =
                values.filter(|(name, value)| name.tag().kind().is_some() && value.is_some());
            editor.key.set_all(&values.collect::<Vec<_>>());
            for (name, (record, value)) in &part {
                let visible = match (name.tag(), value) {
                    (Tag::Deletions | Tag::JsonRoot, _) => continue,
                    (Tag::Group, Some(id)) => {
                        editor.progress(name, id, |entry| sender.covers(entry))
                    }
                    (Tag::Expiry | Tag::MemberExpiry, Some(at)) => Visible::Value((*at).into()),
                    _ if record.is_none() => continue,
                    _ => Visible::Unchanged,
                };
                editor.put(name, Element::load(*record), visible);
            }
        }
        editor.finish();
        outcome
    }

    /// Returns what [`Join::apply`] would change in `key`.
    pub(crate) fn plan(&self, key: &dyn Key) -> Changes {
        let records = records_of(key);
        let deletions = Tag::Deletions.name();
        let own = self.coverage(&self.seen, records.get(&deletions).map(Vec::as_slice));
        let sender = self.coverage(&self.state.seen, self.state.get(&deletions).0);
        let differences = self.state.differences(key, &records);
        let mut changes = Changes::default();
        if self.rejoin.is_some_and(|rejoin| rejoin.has_own_data) {
            changes.duplicates = duplicate_items(&differences, self.state);
            changes.duplicates.retain(|name| !records.contains_key(name));
        }
        for (name, value) in &differences {
            let record = records.get(name).map(Vec::as_slice);
            let local = || Side::new(record, value.as_deref(), &own);
            let (received_record, received_value) = self.state.get(name);
            let remote = Side::new(received_record, received_value, &sender);
            match self.rejoin {
                _ if name.tag() == Tag::JsonMember => {
                    changes.elements.extend(join_markers(name, record, received_record));
                }
                _ if name.tag().is_marker() => {}
                None => self.join(key, name, &local(), &remote, &mut changes),
                Some(rejoin) => {
                    self.rebase(rejoin, key, name, local(), &remote, &mut changes);
                }
            }
        }
        changes
    }

    /// Stores `changes`: first the removals, so that a key can change its type.
    pub(crate) fn apply(&self, key: &mut dyn Key, mut changes: Changes) -> Outcome {
        let mut outcome = Outcome { conflicts: changes.conflicts, has_dispute: false };
        key.expand_history();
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
        let exists = |name: &Name| self.state.get(name).1.is_some();
        match name.tag() {
            Tag::Expiry => self.state.iter().any(|(_, (_, value))| value.is_some()),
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
        mut local: Side<'_>,
        remote: &Side<'_>,
        changes: &mut Changes,
    ) {
        let is_duplicate = changes.duplicates.contains(name);
        let has_counterpart = is_duplicate || self.has_counterpart(name);
        if !is_duplicate
            && let Some((name, element)) = rejoin.displaced_item(name, &local.element, remote.value)
        {
            changes.elements.push((name, element, local.value.map(<[u8]>::to_vec).into()));
            changes.has_own_writes = true;
        }
        let is_sent = |stamp| remote.covers(stamp);
        local.element =
            rejoin.own_writes(&local.element, &remote.element, is_sent, has_counterpart);
        // The edited value may lack confirmed edits. A HyperLogLog is united instead, and other regions compute a counter from its runs.
        // The edits are dropped here and repeated from the backlog, unless a local assignment (a dot) is retained.
        let can_repeat = rejoin.has_operations
            && local.element.dots.is_empty()
            && !remote.element.is_counter()
            && remote.value.is_some_and(|value| !is_hyperloglog(name.tag(), value));
        if can_repeat && !local.element.edits.is_empty() {
            local.element.edits = Version::default();
            changes.has_dropped_edits = true;
        }
        let mut joined = remote.element.clone();
        local.element.dots.iter().for_each(|dot| joined.add_dot(dot.clone()));
        local.element.runs.iter().for_each(|run| counter::unite(&mut joined.runs, run));
        joined.edits.join(&local.element.edits);
        let value = if local.element.is_empty() {
            remote.value.map(<[u8]>::to_vec)
        } else {
            changes.has_own_writes = true;
            self.resolve(key, name.tag(), &local, remote, &mut joined, changes)
        };
        changes.add(name, joined, local.value, value, true);
    }

    fn join(
        &self,
        key: &dyn Key,
        name: &Name,
        local: &Side<'_>,
        remote: &Side<'_>,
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
        // A side whose writes equal the joined ones already has the resulting value. It is computed only if both sides
        // differ from the result.
        let value = if !is_behind {
            local.value.map(<[u8]>::to_vec)
        } else if remote.differs_from(&joined) {
            self.resolve(key, name.tag(), local, remote, &mut joined, changes)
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
            changes.add(name, joined, local.value, value, is_behind);
        }
    }

    /// Returns the value of `joined`, to which both states have contributed.
    fn resolve(
        &self,
        key: &dyn Key,
        tag: Tag,
        local: &Side<'_>,
        remote: &Side<'_>,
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
        names.extend(self.state.iter().map(|(name, _)| name));
        let is_later = |name: &&Name| {
            let own = Element::load(key.record(name).as_deref()).latest();
            let theirs = Element::load(self.state.get(name).0).latest();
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

/// Returns the local list elements whose values the sender has at other positions. A list loses its positions while its server
/// runs without replication between regions, and would otherwise be doubled.
fn duplicate_items(
    differences: &BTreeMap<Name, Option<Vec<u8>>>,
    state: &State<'_>,
) -> BTreeSet<Name> {
    let displaced = || {
        let items = differences.iter().filter(|(name, _)| name.tag() == Tag::Item);
        let values = items.map(|(name, own)| (name, own.as_deref(), state.get(name).1));
        values.filter(|(_, own, theirs)| own != theirs)
    };
    let mut unmatched: BTreeMap<&[u8], usize> = BTreeMap::new();
    for theirs in displaced().filter_map(|(_, _, theirs)| theirs) {
        *unmatched.entry(theirs).or_default() += 1;
    }
    let mut duplicates = BTreeSet::new();
    for (name, own, _) in displaced() {
        if let Some(count @ 1..) = own.and_then(|own| unmatched.get_mut(own)) {
            *count -= 1;
            duplicates.insert(name.clone());
        }
    }
    duplicates
}

/// Returns the joined record of a document's member, if it differs from the local one.
fn join_markers(
    name: &Name,
    own: Option<&[u8]>,
    theirs: Option<&[u8]>,
) -> Option<(Name, Element, Visible<'static>)> {
    let before = Element::load(own);
    let theirs = Element::load(theirs);
    let mut joined = before.clone();
    joined.resets.join(&theirs.resets);
    joined.edits.join(&theirs.edits);
    (joined != before).then(|| (name.clone(), joined, Visible::Unchanged))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::Sum;

    #[test]
    fn a_state_has_dropped_the_increments_that_it_has_seen_and_does_not_have() {
        let sum = |count: u64| Sum { count, integer: count.into(), float: 0.0 };
        let first = Stamp { time: 1, writer: 7 };
        let live = Run { first, changed: 3, added: sum(3), removed: sum(2) };
        let shorter = Run { first, changed: 9, added: sum(2), removed: sum(2) };
        for (own, seen_until, expected) in
            [(shorter, 2, false), (shorter, 3, true), (live, 3, false)]
        {
            let mut coverage = Coverage::default();
            coverage.seen.add(Stamp { time: seen_until, ..first });
            let element = Element { runs: [own].into_iter().collect(), ..Element::default() };
            let side = Side { element, value: None, coverage: &coverage };
            assert_eq!(side.has_dropped(&live), expected, "{own:?} {seen_until}");
        }
    }
}
