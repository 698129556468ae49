//! Applies an operation of another region.
//!
//! An assignment or removal supersedes the writes that its context covers. If nothing else remains, which is the normal
//! case, its value is stored. Otherwise the remaining writes are concurrent with it, and are [resolved](resolve).

use super::edit::{self, Cause};
use super::editor::{Editor, Outcome, Receiver, Visible};
use crate::assignment::Assignment;
use crate::counter::{self, Run};
use crate::element::{Dot, Element, Quality};
use crate::name::{Kind, Name, Tag};
use crate::operation::{Change, Operation, Origin, Reset};
use crate::resolve::{NEVER, is_never, resolve};
use crate::store::{Key, Locked};
use crate::write::Write;
use std::collections::BTreeSet;

/// Applies `operation`. `advances` is set if it advances the slot's version vector, which it does not in a full sync.
pub(crate) fn apply(
    locked: &mut dyn Locked,
    operation: &Operation<'_>,
    receiver: Receiver,
    advances: bool,
    cause: &mut Cause,
) -> Outcome {
    let (Operation { id, origin, changes }, mut outcome) = (operation, Outcome::default());
    if !origin.continues {
        *cause = Cause::default();
    }
    if let Some((name, Change::Edit(edit))) = changes.first() {
        edit::Replay { id: *id, origin, name, edit, receiver }.run(locked, cause, &mut outcome);
    }
    locked.with_key(*id, &mut |key| {
        if advances {
            key.mark_seen(origin.stamp);
        }
        if let [(_, Change::Set { value, expiry })] = changes[..]
            && set_in_sequence(key, origin, value, expiry)
        {
            return;
        }
        let mut editor = Editor::new(key, receiver, &mut outcome);
        for (name, change) in changes {
            match change {
                Change::Reset(_) if name.tag() == Tag::Deletions => clear(&mut editor, origin),
                _ if name.tag().is_marker() => {}
                Change::Reset(reset) => self::reset(&mut editor, origin, name, reset),
                Change::Set { value, expiry } => {
                    for (tag, value) in
                        [(Tag::String, *value), (Tag::Expiry, expiry.unwrap_or(NEVER))]
                    {
                        self::reset(
                            &mut editor,
                            origin,
                            &tag.name(),
                            &Reset { value: Some(value), ..Reset::default() },
                        );
                    }
                }
                Change::Increment { run, before, after } => {
                    increment(&mut editor, origin, name, run, (*before, after));
                }
                Change::Proposal { rank, digest, value } => {
                    edit::consider(&mut editor, origin, name, (*rank, *digest, *value));
                }
                Change::Request => edit::supply(&mut editor, origin, name),
                Change::Edit(_) => editor.is_emptying = true,
            }
        }
        editor.finish();
    });
    outcome
}

/// Assigns a string and its expiry if no write is concurrent with `origin`, and returns whether it has.
fn set_in_sequence(
    key: &mut dyn Key,
    origin: &Origin,
    value: &[u8],
    expiry: Option<&[u8]>,
) -> bool {
    let (kind, name) = (key.kind(), Tag::Expiry.name());
    let assignment = Assignment { stamp: origin.stamp, has_expiry: expiry.is_some() };
    let is_in_sequence = kind.is_none_or(|kind| kind == Kind::String)
        && key.replace_records(assignment, &|other| origin.covers(other));
    if is_in_sequence {
        key.set(&Tag::String.name(), Some(value));
        if kind.and_then(|_| key.get(&name)).as_deref() != expiry {
            key.set(&name, expiry);
        }
    }
    is_in_sequence
}

/// Removes all elements that the operation has observed. Takes O(elements) only if others remain.
fn clear(editor: &mut Editor<'_>, origin: &Origin) {
    let mut recorded = editor.key.record_names();
    recorded.retain(|name| !name.tag().is_marker());
    let survives = |name: &Name| {
        let element = editor.load(name);
        element.is_counter() || !element.writes().all(|stamp| origin.covers(stamp))
    };
    let mut names = BTreeSet::new();
    if recorded.iter().any(survives) {
        names.extend(editor.key.elements().into_iter().map(|(name, _)| name));
    } else {
        editor.delete();
    }
    // An attribute that survives without its owner must be noted while it is still there.
    for name in recorded.iter().filter(|name| name.tag().kind().is_none()) {
        editor.get(name);
    }
    names.extend(recorded);
    for name in &names {
        reset(editor, origin, name, &Reset::default());
    }
}

fn reset(editor: &mut Editor<'_>, origin: &Origin, name: &Name, reset: &Reset<'_>) {
    let (mut element, tag, stamp) = (editor.load(name), name.tag(), origin.stamp);
    let was_edited = !element.edits.is_empty() || element.dispute.is_some();
    let value = reset.value.filter(|_| !element.resets.covers(stamp));
    element.supersede(|other| origin.covers(other) || reset.superseded.covers(other));
    element.resets.join(&reset.superseded);
    counter::apply_reset(&mut element.runs, &reset.runs, stamp);
    let dot = Dot { stamp, value: None, condition: reset.condition };
    let visible = if tag == Tag::Group {
        let unassigned = if element.is_live() { Visible::Unchanged } else { Visible::Absent };
        value.map_or(unassigned, |id| {
            element.add_dot(dot);
            editor.progress(name, id, |entry| origin.covers(entry))
        })
    } else if !element.is_live() {
        // An edit that an assignment has replaced here may follow this write elsewhere.
        match element.dispute.take() {
            Some(old) if value.is_some() => element.open_dispute(old.rank.0, stamp.time),
            Some(_) => editor.correct(name.clone(), Write::Request),
            None => {}
        }
        value.map_or(Visible::Absent, |value| {
            element.add_dot(Dot { value: is_never(tag, value).then(|| value.to_vec()), ..dot });
            Visible::Value(value.into())
        })
    } else if element.edits.is_empty() {
        let before = editor.get(name);
        element.expand(before.as_deref());
        if let Some(value) = value {
            element.add_dot(Dot { value: Some(value.to_vec()), ..dot });
        }
        if was_edited {
            element.open_dispute(Quality::Reordered, stamp.time);
        }
        resolved(editor, name, &mut element, before.as_deref())
    } else {
        edit::reset_edited(editor, name, &mut element, (dot, value))
    };
    editor.put(name, element, visible);
}

fn increment(
    editor: &mut Editor<'_>,
    origin: &Origin,
    name: &Name,
    run: &Run,
    (expected, after): (Option<&[u8]>, &[u8]),
) {
    let (mut element, before) = (editor.load(name), editor.get(name));
    let applied = element.runs.iter().find(|own| own.first == run.first);
    let is_in_sequence = before.as_deref() == expected
        && applied.is_none_or(|own| own.added.count < run.added.count)
        && element.contributions().all(|one| origin.covers(one));
    // The regions may disagree on the base of the sum.
    if element.dispute.is_some() || !element.edits.stamps().all(|one| origin.covers(one)) {
        editor.correct(name.clone(), Write::Assign);
    }
    element.expand_with_base(before.as_deref());
    counter::unite(&mut element.runs, run);
    let visible = if is_in_sequence {
        Visible::Value(after.into())
    } else {
        resolved(editor, name, &mut element, before.as_deref())
    };
    editor.put(name, element, visible);
}

/// Returns the value of an expanded element with concurrent writes, whose visible value is `before`.
fn resolved(
    editor: &mut Editor<'_>,
    name: &Name,
    element: &mut Element,
    before: Option<&[u8]>,
) -> Visible<'static> {
    let (value, has_conflict) = resolve(name.tag(), element);
    editor.outcome.conflicts += u64::from(has_conflict);
    element.contract(value.as_deref());
    if value.as_deref() == before { Visible::Unchanged } else { value.into() }
}
