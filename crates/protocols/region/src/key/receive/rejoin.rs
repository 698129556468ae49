//! The merge during a full sync: the sender's state, joined with the local writes that the sender has not seen.
//!
//! This region has lost data, so its writes may not have observed a confirmed value, and the records that would show it
//! are gone. Such a value counts as concurrent: it competes with a local assignment, and survives a local removal. That
//! removal is forgotten. If it came from a region that did observe the value, that region sends it again.

use super::{Draft, Merge, Rejoin};
use crate::element::Element;
use crate::key::{Key, load};
use crate::merge::{Side, add_run};
use crate::name::{Name, Tag};
use crate::resolve::resolve;
use crate::stamp::{Stamp, Version};
use std::collections::BTreeMap;

impl Merge {
    /// Lets the sender's elements and expiries replace those that this region had before it joined. They can come from
    /// an old snapshot of the same data.
    pub(super) fn discard_adopted(&self, key: &mut dyn Key, remote: &BTreeMap<Name, Element>) {
        let Some(Rejoin::All { adopted }) = self.rejoin else { return };
        for (name, _) in remote.iter().filter(|(_, element)| element.value.is_some()) {
            let of_member = name.tag().is_member().then(|| Tag::MemberExpiry.with(name.suffix()));
            for name in of_member.iter().chain([name, &Tag::Expiry.name()]) {
                if key.record(name).is_some() {
                    let mut element = load(key, name);
                    element
                        .resets
                        .retain(|one| one.writer != self.stamp.writer || one.time > adopted);
                    key.set_record(name, element.record(&Version::default()).as_deref());
                }
            }
        }
    }

    /// Forgets the local deletions `own` if the key has a confirmed value that they may not have observed. Returns
    /// whether it did. `theirs` are the sender's deletions.
    pub(super) fn undo_deletions(
        &self,
        own: &mut Version,
        theirs: &Version,
        remote: &BTreeMap<Name, Element>,
    ) -> bool {
        let is_unseen = |one: Stamp| {
            one.time > self.remote_stable && !theirs.covers(one) || self.is_unsent(one)
        };
        let is_undone = self.rejoin.is_some()
            && own.stamps().any(is_unseen)
            && remote.values().any(|element| self.has_unobserved_value(element, own));
        if is_undone {
            *own = Version::default();
        }
        is_undone
    }

    /// Replaces `draft` with the sender's state, and joins the local writes that the sender has not seen.
    /// `is_restored` is the result of [`Merge::undo_deletions`]. Returns whether a write was discarded.
    pub(super) fn rebase(
        &self,
        tag: Tag,
        draft: &mut Draft,
        (own, is_restored): (&Version, bool),
        remote: Side<'_>,
    ) -> bool {
        let mut mine = std::mem::take(&mut draft.element);
        self.restamp(&mut mine, remote);
        let mut observed = own.clone();
        observed.join(&mine.resets);
        let is_reset = observed.stamps().any(|stamp| !remote.covers(stamp));
        let is_undone = is_reset
            && mine.dots.iter().all(|dot| remote.covers(dot.stamp))
            && (is_restored || self.has_unobserved_value(remote.element, &observed));
        let is_applied = is_reset && !is_undone;
        for run in &mut mine.runs {
            let Some(same) = remote.element.runs.iter().find(|same| same.first == run.first) else {
                continue;
            };
            if is_undone {
                run.removed = same.removed;
            } else if is_applied && run.removed.count > same.removed.count {
                run.changed = self.stamp.time;
            }
        }
        mine.runs.retain(|run| run.changed > self.remote_stable);
        let mut element = remote.element.clone();
        if is_applied {
            element.dots.retain(|dot| !self.has_observed(&observed, dot.stamp));
            element.dots.extend(mine.dots.iter().cloned());
            element.dots.sort_by_key(|dot| dot.stamp);
            element.dots.dedup_by_key(|dot| dot.stamp);
            element.resets.join(&mine.resets);
        }
        let local = Side { element: &mine, deletions: own, stable: self.remote_stable };
        let is_incremented = local.runs_unseen_by(&remote).next().is_some();
        mine.runs.iter().for_each(|run| add_run(&mut element, run));
        let mut has_conflict = false;
        if is_applied || is_incremented {
            (element.value, has_conflict) = resolve(tag, &element);
        }
        (draft.element, draft.is_changed) = (element, true);
        has_conflict || is_undone && !is_restored
    }

    /// Gives `version` a new timestamp if it includes an unsent write, and returns whether it did.
    pub(super) fn reissue(&self, version: &mut Version) -> bool {
        let is_needed = version.stamps().any(|stamp| self.is_unsent(stamp));
        if is_needed {
            version.add(self.stamp);
        }
        is_needed
    }

    /// Drops the local values that the sender has superseded, and gives the unsent writes a new timestamp.
    fn restamp(&self, mine: &mut Element, remote: Side<'_>) {
        self.reissue(&mut mine.resets);
        let is_shared = |stamp| remote.element.dots.iter().any(|dot| dot.stamp == stamp);
        mine.dots.retain(|dot| {
            is_shared(dot.stamp) && dot.stamp.time > 0
                || !remote.covers(dot.stamp)
                || self.is_unsent(dot.stamp)
        });
        for dot in mine.dots.iter_mut().filter(|dot| self.is_unsent(dot.stamp)) {
            dot.stamp = self.stamp;
        }
        for run in &mut mine.runs {
            if self.is_unsent(Stamp { time: run.changed, ..run.first }) {
                run.changed = self.stamp.time;
            }
        }
    }

    /// Returns whether local writes with the version `observed` have certainly seen the assignment `stamp`. A value
    /// without a record has the time 0, whenever it was assigned.
    fn has_observed(&self, observed: &Version, stamp: Stamp) -> bool {
        observed.covers(stamp) || (1..=self.stable).contains(&stamp.time)
    }

    /// Returns whether `remote` has a confirmed value that local writes with the version `observed` may not have seen.
    fn has_unobserved_value(&self, remote: &Element, observed: &Version) -> bool {
        let mut stamps = remote.dots.iter().map(|dot| dot.stamp);
        stamps.any(|stamp| stamp.time <= self.remote_stable && !self.has_observed(observed, stamp))
    }

    /// Returns whether the sender would mistake the write `stamp` for one that it has seen.
    fn is_unsent(&self, stamp: Stamp) -> bool {
        let is_own = match self.rejoin {
            None => false,
            Some(Rejoin::All { .. }) => stamp.time > 0,
            Some(Rejoin::OwnAfter(time)) => stamp.writer == self.stamp.writer && stamp.time > time,
        };
        is_own && stamp.time <= self.remote_stable
    }
}
