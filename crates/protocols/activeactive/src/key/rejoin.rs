//! What a region retains when it takes over the data of another one, because it does not have all stable writes.
//!
//! Its own writes may not have observed a confirmed value, and the records that would show it are gone. They therefore count
//! as concurrent: an assignment competes with the sender's value, and a removal is forgotten. The writes of other regions
//! that the sender does not have are forgotten too, and are received again. Edits, and the removals of list elements and stream
//! entries, are [repeated](crate::Site) from the backlog afterwards.
//!
//! The region continues as a new writer, to which it attributes what it retains. Its previous writer is then like that of
//! any other region, so a third region that has one of its removals sends it back.

use crate::element::{Dot, Element};
use crate::marks::Marks;
use crate::name::{Name, Tag};
use crate::position;
use crate::stamp::Stamp;

/// The situation of a rejoining region.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rejoin<'a> {
    /// The new writer.
    pub(crate) writer: u32,
    /// The previous writers of the region.
    pub(crate) writers: &'a [u32],
    /// The time at which this term as the primary has started.
    pub(crate) term_start: u64,
    pub(crate) own: Marks,
    pub(crate) sender: Marks,
    /// The sender does not have the local stable values either. They are retained where it has none.
    pub(crate) has_own_data: bool,
    /// The backlog has all operations of the region that the sender may lack.
    pub(crate) has_operations: bool,
}

impl Rejoin<'_> {
    /// Returns whether `stamp` is a write of this region that the sender does not have. `is_sent` tests one that is not stable there.
    pub(crate) fn is_unsent(&self, stamp: Stamp, is_sent: impl Fn(Stamp) -> bool) -> bool {
        if stamp.time > self.sender.stable {
            return self.writers.contains(&stamp.writer) && !is_sent(stamp);
        }
        // An earlier term has sent its writes, unless the regions have no common history.
        let is_unrelated =
            self.own.lineage != self.sender.lineage && (self.own.stable == 0 || self.has_own_data);
        stamp.time > self.own.complete
            && (is_unrelated || stamp.time > self.term_start)
            && self.writers.contains(&stamp.writer)
    }

    /// Returns the writes of `element` that the sender does not have, with timestamps that no region has seen.
    /// `is_sent` tests a write that is not stable there. `has_counterpart` is set if it has a value in this place.
    pub(super) fn own_writes(
        &self,
        element: &Element,
        theirs: &Element,
        is_sent: impl Fn(Stamp) -> bool,
        has_counterpart: bool,
    ) -> Element {
        let is_unsent = |stamp: Stamp, is_wanted: bool| {
            let is_own_data = self.has_own_data && stamp.time <= self.own.complete;
            if is_own_data { is_wanted } else { self.is_unsent(stamp, &is_sent) }
        };
        let mut own = Element::default();
        if let Some(dot) = element.dots.iter().rfind(|dot| is_unsent(dot.stamp, !has_counterpart)) {
            own.add_dot(Dot { stamp: self.restamp(dot.stamp), ..dot.clone() });
        }
        if let Some(edit) = element.edits.stamps().filter(|one| is_unsent(*one, false)).max() {
            own.edits.add(self.restamp(edit));
        }
        for run in &element.runs {
            let same = theirs.runs.iter().find(|same| same.first == run.first);
            // A run is retained if it has increments that the sender does not have, or if a retained assignment has
            // ended more of it. The sender's increments would otherwise be added to that assignment.
            let is_extended = run.is_live()
                && is_unsent(run.last(), true)
                && same.is_none_or(|same| run.added.count > same.added.count);
            let is_replaced = !own.dots.is_empty()
                && same.is_some_and(|same| run.removed.count > same.removed.count);
            if is_extended || is_replaced {
                let mut run = *run;
                if is_extended || !run.is_live() {
                    run.changed = self.restamp(run.last()).time;
                }
                own.runs.push(run);
            }
        }
        own
    }

    /// Returns a new position for a stable list element at whose position the sender has another one.
    pub(super) fn displaced_item(
        &self,
        name: &Name,
        element: &Element,
        theirs: Option<&[u8]>,
    ) -> Option<(Name, Element)> {
        let [dot] = &element.dots[..] else { return None };
        let is_displaced = name.tag() == Tag::Item
            && self.has_own_data
            && dot.stamp.time <= self.own.complete
            && theirs.is_some_and(|theirs| Some(theirs) != dot.value.as_deref());
        is_displaced.then(|| {
            let stamp = self.restamp(dot.stamp);
            let mut element = Element::default();
            element.add_dot(Dot { stamp, ..Dot::default() });
            (
                Tag::Item.with(&[name.suffix(), &position::between(None, None, stamp)].concat()),
                element,
            )
        })
    }

    /// Changes the time only if other regions would mistake the write for one that they have. Otherwise a write of an
    /// earlier term remains one, so that a later full sync from a region with newer data discards it.
    fn restamp(&self, stamp: Stamp) -> Stamp {
        let unseen = self.sender.complete.max(self.term_start).saturating_add(1);
        let time = if stamp.time > self.sender.complete { stamp.time } else { unseen };
        Stamp { time, writer: self.writer }
    }
}
