//! Joins two states of an element.
//!
//! An assignment survives if both states have it, or if the state that lacks it has not seen it. A removal therefore
//! affects only what it has observed. Runs are united, and for each the longer sums are retained.

use crate::element::{Element, Run};
use crate::name::Tag;
use crate::resolve::resolve;
use crate::stamp::{Stamp, Version};

/// A state, and the writes that it includes without listing them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Side<'a> {
    pub(crate) element: &'a Element,
    /// The deletions of the key, and the writes that they have observed.
    pub(crate) deletions: &'a Version,
    /// The time up to which the state includes all writes.
    pub(crate) stable: u64,
}

/// The result of a join.
#[derive(Debug)]
pub(crate) struct Joined {
    pub(crate) element: Element,
    /// The local state had writes that the remote one lacked.
    pub(crate) is_ahead: bool,
    /// The remote state had writes that the local one lacked.
    pub(crate) is_behind: bool,
    /// The visible value disregards a concurrent write.
    pub(crate) has_conflict: bool,
}

impl Side<'_> {
    pub(crate) fn covers(&self, stamp: Stamp) -> bool {
        stamp.time <= self.stable
            || self.element.resets.covers(stamp)
            || self.deletions.covers(stamp)
    }

    /// Returns whether the state includes an assignment or removal that `other` does not.
    pub(crate) fn has_reset_unseen_by(&self, other: &Side<'_>) -> bool {
        let mut resets = self.element.resets.stamps().chain(self.deletions.stamps());
        resets.any(|stamp| !other.covers(stamp))
    }

    /// Iterates over the runs with changes that `other` does not include.
    pub(crate) fn runs_unseen_by(&self, other: &Side<'_>) -> impl Iterator<Item = &Run> {
        self.element.runs.iter().filter(|run| {
            match other.element.runs.iter().find(|same| same.first == run.first) {
                Some(same) => {
                    run.added.count > same.added.count
                        || run.removed.count > same.removed.count
                        || run.changed > same.changed
                }
                // The other side may have pruned a run that no longer counts.
                None => run.is_live() || run.changed > other.stable,
            }
        })
    }
}

/// Joins the local and the remote state of an element with `tag`.
pub(crate) fn join(tag: Tag, local: Side<'_>, remote: Side<'_>) -> Joined {
    let resets = (local.has_reset_unseen_by(&remote), remote.has_reset_unseen_by(&local));
    let is_ahead = resets.0 || local.runs_unseen_by(&remote).next().is_some();
    let is_behind = resets.1 || remote.runs_unseen_by(&local).next().is_some();
    let mut element = local.element.clone();
    element.resets.join(&remote.element.resets);
    match resets {
        (_, false) => {}
        (false, true) => element.dots.clone_from(&remote.element.dots),
        (true, true) => {
            let theirs = &remote.element.dots;
            let is_shared = |stamp| theirs.iter().any(|dot| dot.stamp == stamp);
            element.dots.retain(|dot| is_shared(dot.stamp) || !remote.covers(dot.stamp));
            element.dots.extend(theirs.iter().filter(|dot| !local.covers(dot.stamp)).cloned());
            element.dots.sort_by_key(|dot| dot.stamp);
            element.dots.dedup_by_key(|dot| dot.stamp);
        }
    }
    remote.runs_unseen_by(&local).for_each(|run| add_run(&mut element, run));
    let mut has_conflict = false;
    match (is_ahead, is_behind) {
        (_, false) => {}
        // The writer's own result, which a sum in another order could round differently.
        (false, true) => element.value.clone_from(&remote.element.value),
        (true, true) => (element.value, has_conflict) = resolve(tag, &element),
    }
    Joined { element, is_ahead, is_behind, has_conflict }
}

/// Unites `run` with the runs of `element`.
pub(crate) fn add_run(element: &mut Element, run: &Run) {
    match element.runs.binary_search_by_key(&run.first, |own| own.first) {
        Err(at) => element.runs.insert(at, *run),
        Ok(at) => {
            let own = &mut element.runs[at];
            own.changed = own.changed.max(run.changed);
            if run.added.count > own.added.count {
                own.added = run.added;
            }
            if run.removed.count > own.removed.count {
                own.removed = run.removed;
            }
        }
    }
}
