//! Edits: commands that modify a string or an undivided value in place, such as `SETBIT`, `BF.ADD` or `JSON.NUMINCRBY`.
//!
//! Every region runs every edit, so concurrent ones all take effect. They run in different orders, though, and not all of
//! them commute. A region that notices concurrent edits therefore marks the value as disputed. Once the writes pause,
//! the region proposes the value's digest. If the digests differ, the region with the best [quality](Quality) sends its
//! value. A proposal is ignored by a region that has further writes, so it never replaces an edit. No step waits for an absent
//! region: its edits open another dispute.
//!
//! One member of a document may be written without a pause. The writing region would then ignore every proposal, so a region
//! whose value is overtaken by an edit lowers its quality, and the writing region answers such a value with its own.
//!
//! The order can also decide whether the key exists. A region in which concurrent writes leave no value therefore requests
//! it, and any region that has one assigns it.

use super::editor::{Editor, Outcome, Receiver, Visible};
use crate::element::{Disclosure, Dispute, Dot, Element, Quality, Rank};
use crate::name::{Name, Tag};
use crate::operation::{Edit, KeyId, Origin, OwnedKeyId};
use crate::resolve::{is_hyperloglog, unite};
use crate::stamp::Stamp;
use crate::store::{Key, Locked};
use crate::write::Write;

pub(super) fn digest(value: &[u8]) -> u64 {
    values::murmur64(value, 0)
}

/// Adds the edit `stamp` to the record of its member. Edits that overwrite the member are its resets.
pub(super) fn mark_member(key: &mut dyn Key, edit: &Edit, stamp: Stamp) {
    if let Some((member, overwrites)) = &edit.member {
        let name = Tag::JsonMember.with(member);
        let mut marker = Element::load(key.record(&name).as_deref());
        if *overwrites { &mut marker.resets } else { &mut marker.edits }.add(stamp);
        key.set_record(&name, marker.record().as_deref());
    }
}

/// The last edit with commands in a transaction. They may also have changed the linked keys, whose edits follow it.
#[derive(Debug, Default)]
pub(super) struct Cause {
    key: Option<OwnedKeyId>,
    has_succeeded: bool,
    is_disputed: bool,
}

/// An edit of another region.
pub(super) struct Replay<'a> {
    pub(super) id: KeyId<'a>,
    pub(super) origin: &'a Origin,
    pub(super) name: &'a Name,
    pub(super) edit: &'a Edit,
    pub(super) receiver: Receiver<'a>,
}

impl Replay<'_> {
    pub(super) fn run(&self, locked: &mut dyn Locked, cause: &mut Cause, outcome: &mut Outcome) {
        let mut is_needed = false;
        let is_linked = self.edit.commands.is_empty();
        self.with_editor(locked, self.id, outcome, |editor| is_needed = self.prepare(editor));
        if !is_linked {
            let has_succeeded = is_needed && locked.run(self.id, &self.edit.commands);
            *cause = Cause { key: Some(self.id.into()), has_succeeded, is_disputed: false };
        }
        if is_needed {
            // Concurrent edits of the cause may have followed a link that only some regions had.
            let is_complete = cause.has_succeeded && !cause.is_disputed;
            self.with_editor(locked, self.id, outcome, |editor| {
                cause.is_disputed |= self.conclude(editor, is_complete) && !is_linked;
            });
        } else if let Some(key) = cause.key.as_ref().filter(|_| is_linked) {
            // The commands have found that the link is invalid, and have removed it.
            self.with_editor(locked, key.borrow(), outcome, |editor| {
                let mut element = editor.load(self.name);
                element.open_dispute(Quality::Incomplete, self.origin.stamp.time);
                editor.put(self.name, element, Visible::Unchanged);
            });
        }
    }

    fn with_editor(
        &self,
        locked: &mut dyn Locked,
        id: KeyId<'_>,
        outcome: &mut Outcome,
        mut action: impl FnMut(&mut Editor<'_>),
    ) {
        locked.with_key(id, &mut |key| {
            key.expand_history();
            let mut editor = Editor::new(key, self.receiver, outcome);
            action(&mut editor);
            editor.finish();
        });
    }

    /// Returns whether the commands must run.
    fn prepare(&self, editor: &mut Editor<'_>) -> bool {
        let mut element = editor.load(self.name);
        let stamp = self.origin.stamp;
        let is_applied = element.edits.covers(stamp) || element.resets.covers(stamp);
        let kind = self.name.tag().kind().filter(|_| self.name.tag().is_editable());
        if is_applied || !kind.is_some_and(|kind| editor.admit(self.name, kind)) {
            return false;
        }
        // The key was deleted concurrently. An edit that has created it, or that adds to a HyperLogLog, needs no
        // earlier value and still runs. Otherwise the editing region decides what becomes of the value when it receives
        // the deletion.
        if editor.key.kind().is_none() && !self.edit.is_creation && !self.edit.is_union {
            return false;
        }
        let member =
            self.edit.member.as_ref().map(|(name, _)| editor.load(&Tag::JsonMember.with(name)));
        let overwrites = member.iter().flat_map(|marker| marker.resets.stamps());
        let assignments = element.dots.iter().map(|dot| dot.stamp).filter(|_| !self.edit.is_union);
        // A concurrent assignment with a later timestamp wins over the edit, so the edit is skipped. The editing region
        // has run it, so the value is disputed.
        if !assignments.chain(overwrites).any(|other| other > stamp && !self.origin.covers(other)) {
            return true;
        }
        editor.outcome.conflicts += 1;
        element.open_dispute(Quality::Ordered, stamp.time);
        editor.put(self.name, element, Visible::Unchanged);
        false
    }

    /// Records the edit, and returns whether the value is disputed.
    fn conclude(&self, editor: &mut Editor<'_>, has_succeeded: bool) -> bool {
        let mut element = editor.load(self.name);
        let stamp = self.origin.stamp;
        let concurrent = element.contributions().filter(|other| !self.origin.covers(*other)).max();
        if editor.key.kind().is_none() {
            let is_disputed = concurrent.is_some() || element.dispute.is_some() || !has_succeeded;
            if is_disputed {
                editor.outcome.conflicts += 1;
                editor.correct(self.name.clone(), Write::Request);
            }
            element.supersede(|_| true);
            editor.put(self.name, element, Visible::Unchanged);
            return is_disputed;
        }
        if element.is_counter() {
            editor.correct(self.name.clone(), Write::Assign);
        }
        let is_overtaken = editor.key.is_document()
            && element.dispute.is_some_and(|dispute| {
                dispute.disclosure == Disclosure::Value && dispute.rank.1 == self.receiver.writer
            });
        element.add_edit(stamp);
        match concurrent {
            _ if !has_succeeded => element.open_dispute(Quality::Incomplete, stamp.time),
            _ if is_overtaken => element.open_dispute(Quality::Reordered, stamp.time),
            Some(other) if other > stamp => element.open_dispute(Quality::Reordered, stamp.time),
            Some(_) => element.open_dispute(Quality::Ordered, stamp.time),
            None => {}
        }
        mark_member(editor.key, self.edit, stamp);
        let is_disputed = element.dispute.is_some();
        editor.put(self.name, element, Visible::Unchanged);
        is_disputed
    }
}

/// Runs a local `edit` of the element `name` again, as the write `stamp`, after a full sync has replaced its result. Returns
/// whether it has succeeded.
pub(crate) fn repeat(
    locked: &mut dyn Locked,
    id: KeyId<'_>,
    name: &Name,
    edit: &Edit,
    stamp: Stamp,
) -> bool {
    let has_succeeded = locked.run(id, &edit.commands);
    locked.with_key(id, &mut |key| {
        key.expand_history();
        let mut element = Element::load(key.record(name).as_deref());
        element.add_edit(stamp);
        if key.kind().is_none() {
            element = Element::default();
        }
        mark_member(key, edit, stamp);
        key.set_record(name, element.record().as_deref());
        key.mark_seen(stamp);
    });
    has_succeeded
}

/// Applies an assignment of `value`, or a removal, to an element with edits that it has not observed.
pub(super) fn reset_edited<'a>(
    editor: &mut Editor<'_>,
    name: &Name,
    element: &mut Element,
    dot: Dot,
    value: Option<&'a [u8]>,
) -> Visible<'a> {
    let tag = name.tag();
    let stamp = dot.stamp;
    let text = (tag == Tag::String).then(|| editor.get(name)).flatten();
    let (quality, visible) = match value {
        Some(value) => {
            let union = text.and_then(|text| unite(tag, [&text[..], value]));
            let is_latest = element.dots.iter().all(|other| other.stamp < stamp);
            element.add_dot(dot);
            element.dots.iter_mut().for_each(|dot| dot.value = None);
            editor.outcome.conflicts += u64::from(union.is_none());
            if element.is_counter() {
                editor.correct(name.clone(), Write::Assign);
            }
            match union {
                Some(union) => (Quality::Ordered, Visible::Value(union.into())),
                None if !is_latest => (Quality::Ordered, Visible::Unchanged),
                // The assigning region runs the later edits on its value, and then has the better result.
                None => {
                    let edits = std::mem::take(&mut element.edits);
                    let quality = if edits.latest() > stamp.time {
                        Quality::Incomplete
                    } else {
                        Quality::Ordered
                    };
                    element.open_dispute(quality, edits.latest());
                    (quality, Visible::Value(value.into()))
                }
            }
        }
        None if !element.dots.is_empty() => (Quality::Reordered, Visible::Unchanged),
        // The deleting region has a HyperLogLog of only the concurrent elements.
        None if text.is_some_and(|text| is_hyperloglog(tag, &text)) => {
            (Quality::Incomplete, Visible::Unchanged)
        }
        None if editor.key.is_document() && !editor.is_emptying => {
            editor.outcome.conflicts += 1;
            editor.correct(name.clone(), Write::Remove);
            return Visible::Absent;
        }
        None => {
            editor.correct(name.clone(), Write::Assign);
            return Visible::Unchanged;
        }
    };
    element.open_dispute(quality, stamp.time);
    visible
}

/// Handles the request of a region without a value, unless an assignment is already on its way there.
pub(super) fn supply(editor: &mut Editor<'_>, origin: &Origin, name: &Name) {
    let has_value = name.tag().kind().is_some() && editor.key.kind() == name.tag().kind();
    if has_value && editor.load(name).dots.iter().all(|dot| origin.covers(dot.stamp)) {
        editor.correct(name.clone(), Write::Assign);
        if editor.get(&Tag::Expiry.name()).is_some() {
            editor.correct(Tag::Expiry.name(), Write::Assign);
        }
    }
}

/// Handles another region's proposal of a value.
pub(super) fn consider(
    editor: &mut Editor<'_>,
    origin: &Origin,
    name: &Name,
    rank: Rank,
    proposed: u64,
    value: Option<&[u8]>,
) {
    let mut element = editor.load(name);
    let time = origin.stamp.time;
    let own = name.tag().is_editable().then(|| editor.get(name)).flatten();
    let Some(own) = own.filter(|_| !element.is_counter()) else {
        if editor.key.kind().is_none() {
            editor.correct(name.clone(), Write::Request);
        }
        return;
    };
    if !element.writes().all(|stamp| origin.covers(stamp)) {
        element.open_dispute(Quality::Ordered, time);
        // The answer has the best quality and thus gets none itself, even if both regions continue to write.
        let needs_answer = value.is_some() && rank.0 < Quality::Ordered && editor.key.is_document();
        let is_complete = |dispute: &&mut Dispute| dispute.rank.0 > Quality::Incomplete;
        if let Some(dispute) =
            element.dispute.as_mut().filter(|one| needs_answer && is_complete(one))
        {
            dispute.rank.0 = Quality::Ordered;
            editor.correct(name.clone(), Write::ProposeValue);
        }
        return editor.put(name, element, Visible::Unchanged);
    }
    let undisputed = Dispute { rank: (Quality::Ordered, 0), disclosure: Disclosure::Nothing, time };
    let mut dispute = element.dispute.unwrap_or(undisputed);
    let mut visible = Visible::Unchanged;
    dispute.time = dispute.time.max(time);
    // The writer, which breaks ties between equal qualities, is 0 until the local value has been proposed.
    if dispute.rank.1 == 0 {
        dispute.rank.1 = editor.receiver.writer;
    }
    match value {
        // The values agree. In the other cases, the higher rank wins: its region sends its value, and the other adopts
        // it.
        _ if dispute.rank == rank || digest(&own) == proposed => {
            // A value that lacks an edit can equal a proposal from before that edit, and must yield to a later one.
            if dispute.rank.0 > Quality::Incomplete {
                dispute.rank = dispute.rank.max(rank);
            } else if dispute.disclosure == Disclosure::Nothing {
                return;
            }
            if dispute.disclosure == Disclosure::Nothing {
                dispute.disclosure = Disclosure::Digest;
            }
        }
        // The value is sent even if it has been before, because a full sync may have replaced that operation.
        _ if dispute.rank > rank => editor.correct(name.clone(), Write::ProposeValue),
        Some(value) => {
            (dispute.rank, dispute.disclosure) = (rank, Disclosure::Value);
            visible = Visible::Value(value.into());
            editor.outcome.conflicts += 1;
        }
        // The local rank is lower, but the proposing region may still be writing the document. It then ignores a
        // digest, and replies only to a value (`needs_answer`).
        None if editor.key.is_document() => editor.correct(name.clone(), Write::ProposeValue),
        // The digest is also sent again, because the proposing region may not have received an earlier one.
        None => editor.correct(name.clone(), Write::ProposeDigest),
    }
    element.dispute = Some(dispute);
    editor.put(name, element, visible);
}
