//! Applies an operation of another region.
//!
//! An assignment or removal supersedes the writes that its context covers. If nothing else remains, which is the normal
//! case, its value is stored. Otherwise the remaining writes are concurrent with it, and are [resolved](resolve).

use super::edit::{self, Cause};
use super::editor::{Editor, Outcome, Receiver, Visible};
use super::lapse;
use super::sequence::{self, Plain};
use crate::counter::{self, Run};
use crate::element::{Dot, Element, Quality};
use crate::name::{Name, Tag};
use crate::operation::{Change, NamedChange, Operation, Origin, OwnedKeyId, Reset};
use crate::resolve::{NEVER, is_never, resolve};
use crate::slot_map::partition_of;
use crate::store::Locked;
use crate::write::Write;
use std::collections::BTreeSet;

/// What an operation needs to know about the earlier ones of its transaction.
#[derive(Debug, Default)]
pub(crate) struct Precedents {
    cause: Cause,
    /// The partition of the previous operation and its keys, if that was a flush. A flush has an operation for each slot.
    listing: Option<(u16, Vec<OwnedKeyId>)>,
}

/// Applies `operation`. `advances` is set if it advances the slot's version vector, which it does not in a full sync.
pub(crate) fn apply(
    locked: &mut dyn Locked,
    operation: &Operation<'_>,
    receiver: Receiver<'_>,
    advances: bool,
    precedents: &mut Precedents,
) -> Outcome {
    let Operation { id, origin, .. } = operation;
    let mut outcome = Outcome::default();
    if !origin.continues {
        *precedents = Precedents::default();
    }
    let listing = precedents.listing.take();
    if let Some((name, Change::Edit(edit))) = &operation.first {
        let replay = edit::Replay { id: *id, origin, name, edit, receiver };
        replay.run(locked, &mut precedents.cause, &mut outcome);
    }
    let mut apply_to = |locked: &mut dyn Locked, operation: &Operation<'_>| {
        locked.with_key(operation.id, &mut |key| {
            if advances {
                key.mark_seen(origin.stamp);
            }
            if let Some(Change::Set { value, expiry }) = operation.only_change()
                && sequence::set(key, origin, value, *expiry)
            {
                return;
            }
            let mut editor = Editor::new(key, receiver, &mut outcome);
            // A history implies that the version vector covers its commands.
            if !(advances && apply_in_sequence(&mut editor, operation)) {
                editor.key.expand_history();
                apply_changes(&mut editor, operation);
            }
            editor.finish();
        });
    };
    if operation.is_flush() {
        let partition = partition_of(id.slot);
        let listed = listing.filter(|(listed, _)| *listed == partition).map(|(_, keys)| keys);
        let keys = listed.unwrap_or_else(|| locked.keys(partition));
        for key in keys.iter().filter(|key| (key.slot, key.db) == (id.slot, id.db)) {
            apply_to(locked, &operation.deletion_of(key.borrow()));
        }
        // A full sync unlocks the partition between operations.
        precedents.listing = advances.then_some((partition, keys));
    } else {
        apply_to(locked, operation);
    }
    outcome
}

/// Applies `operation` if it needs no records of elements, and returns whether it has.
fn apply_in_sequence(editor: &mut Editor<'_>, operation: &Operation<'_>) -> bool {
    let Some(plain) = Plain::of(editor.key, operation) else { return false };
    if plain.apply(editor, operation) {
        editor.key.expand_history();
        reset(editor, &operation.origin, &Tag::Expiry.name(), &Reset::default());
    }
    true
}

fn apply_changes(editor: &mut Editor<'_>, operation: &Operation<'_>) {
    let origin = &operation.origin;
    if let Some((name, Change::Request)) = &operation.first
        && name.tag() == Tag::Expiry
        && lapse::retain_if_extended(editor, origin, name)
    {
        // The absent expiries of members are not assigned again, so their records end as in the other regions.
        for name in editor.key.record_names() {
            if name.tag() == Tag::MemberExpiry && editor.key.get(&name).is_none() {
                reset(editor, origin, &name, &Reset::default());
            }
        }
        return;
    }
    let applied = clear_all(editor, operation);
    // The expiry of the member whose removal does not apply.
    let mut retained: Option<Name> = None;
    for named in operation.changes().skip(applied) {
        let (name, change) = &*named;
        let is_retained =
            |expiry: &Name| name.tag() != Tag::Expiry && name.suffix() == expiry.suffix();
        match change {
            Change::Reset(_) if name.tag() == Tag::Deletions => clear(editor, origin),
            Change::Release(element) => release(editor, origin, element),
            _ if name.tag().is_marker() => {}
            Change::Reset(_) if retained.as_ref().is_some_and(is_retained) => {}
            Change::Reset(change) => reset(editor, origin, name, change),
            Change::Set { value, expiry } => {
                for (tag, value) in [(Tag::String, *value), (Tag::Expiry, expiry.unwrap_or(NEVER))]
                {
                    let change = Reset { value: Some(value), ..Reset::default() };
                    reset(editor, origin, &tag.name(), &change);
                }
            }
            Change::Increment { run, before, after } => {
                increment(editor, origin, name, run, *before, after);
            }
            Change::Proposal { rank, digest, value } => {
                edit::consider(editor, origin, name, *rank, *digest, *value);
            }
            Change::Request if name.tag() == Tag::MemberExpiry => {
                retained = lapse::retain_if_extended(editor, origin, name).then(|| name.clone());
            }
            Change::Request => edit::supply(editor, origin, name),
            Change::ObservedExpiry(at) => editor.observe_expiry(name, at),
            Change::Edit(_) => editor.is_emptying = true,
            Change::Flush => {}
        }
    }
}

/// Deletes the key in one step, if `operation` starts with the removals of its counters and a deletion, and no write survives
/// them. Returns the number of changes that it has applied.
fn clear_all(editor: &mut Editor<'_>, operation: &Operation<'_>) -> usize {
    let origin = &operation.origin;
    let is_preliminary = |(name, change): &NamedChange<'_>| match change {
        Change::Reset(Reset { value: None, superseded, runs, .. }) => {
            superseded.is_empty() && !runs.is_empty()
        }
        Change::Request => name.tag() == Tag::Expiry,
        _ => false,
    };
    let Some((count, deletion)) =
        operation.changes().enumerate().find(|(_, one)| !is_preliminary(one))
    else {
        return 0;
    };
    if deletion.0.tag() != Tag::Deletions {
        return 0;
    }
    let mut remaining = Vec::new();
    let mut counters = 0_usize;
    let mut survives = false;
    editor.key.each_record(&mut |name, record| {
        let mut element = Element::load(Some(record));
        element.supersede(|stamp| origin.covers(stamp));
        survives |= element.writes().next().is_some()
            || element.dispute.is_some()
            || name.tag().is_marker();
        if element.is_counter() {
            counters += 1;
        } else {
            remaining.extend(element.record().map(|record| (name.clone(), record)));
        }
    });
    for named in operation.changes().take(count).take_while(|_| !survives) {
        let (name, Change::Reset(removal)) = &*named else { continue };
        let mut element = editor.load(name);
        let was_counter = element.is_counter();
        element.supersede(|_| true);
        counter::apply_reset(&mut element.runs, &removal.runs, origin.stamp);
        // Nothing has been stored yet, so the caller can still apply the changes one by one.
        if !was_counter || element.is_live() {
            return 0;
        }
        counters = counters.saturating_sub(1);
        editor.note_ended_runs(name, &element);
        remaining.extend(element.record().map(|record| (name.clone(), record)));
    }
    if survives || counters > 0 {
        return 0;
    }
    editor.delete();
    editor.key.clear_records();
    for (name, record) in &remaining {
        editor.key.set_record(name, Some(record));
    }
    count + 1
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
        editor.key.each_element(&mut |name, _| _ = names.insert(name.clone()));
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
    let mut element = editor.load(name);
    let tag = name.tag();
    let stamp = origin.stamp;
    // This is read before `supersede` removes the edits that the write has observed.
    let was_edited = !element.edits.is_empty() || element.dispute.is_some() && tag.is_editable();
    // An assignment that a write has already superseded still removes what it has observed, but stores no value.
    let value = reset.value.filter(|_| !element.resets.covers(stamp));
    element.supersede(|other| origin.covers(other) || reset.superseded.covers(other));
    element.resets.join(&reset.superseded);
    counter::apply_reset(&mut element.runs, &reset.runs, stamp);
    let dot = Dot { stamp, value: None, condition: reset.condition };
    // A consumer group only advances. For other elements, no write survives (the normal case), concurrent assignments
    // or increments survive and are resolved, or concurrent edits survive.
    let visible = if tag == Tag::Group {
        let unassigned = if element.is_live() { Visible::Unchanged } else { Visible::Absent };
        value.map_or(unassigned, |id| {
            element.add_dot(dot);
            editor.progress(name, id, |entry| origin.covers(entry))
        })
    } else if !element.is_live() {
        // An edit that an assignment has replaced here may follow this write elsewhere.
        match element.dispute.take().filter(|_| tag.is_editable()) {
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
        // A surviving assignment has just taken the visible value as its own. If edits have changed that, or it is
        // disputed, other regions may resolve the same writes to another value, so the regions must compare theirs.
        if was_edited {
            element.open_dispute(Quality::Reordered, stamp.time);
        }
        resolved(editor, name, &mut element, before.as_deref())
    } else {
        edit::reset_edited(editor, name, &mut element, dot, value)
    };
    let is_outlived = |at: &[u8]| tag.is_expiry() && lapse::is_outlived(editor, origin, name, at);
    let visible = match visible {
        Visible::Value(at) if is_outlived(&at) => {
            element.expand(Some(&at));
            Visible::Unchanged
        }
        other => other,
    };
    editor.put(name, element, visible);
}

fn release(editor: &mut Editor<'_>, origin: &Origin, name: &Name) {
    let mut element = editor.load(name);
    counter::release(&mut element.runs, origin.stamp.writer);
    editor.key.set_record(name, element.record().as_deref());
}

fn increment(
    editor: &mut Editor<'_>,
    origin: &Origin,
    name: &Name,
    run: &Run,
    expected: Option<&[u8]>,
    after: &[u8],
) {
    let mut element = editor.load(name);
    let before = editor.get(name);
    let applied = element.runs.iter().find(|own| own.first == run.first);
    // The writer's result is used as it is if the writer started from the same value, this region does not have the
    // increment yet, and no local write is concurrent with it. Otherwise the sum is computed from the runs.
    let is_in_sequence = before.as_deref() == expected
        && applied.is_none_or(|own| own.added.count < run.added.count)
        && element.contributions().all(|one| origin.covers(one));
    // The regions may disagree on the base of the sum. A sweep assigns one that was retained in a lapse.
    let is_retained = element.has_open_dispute() && element.edits.is_empty();
    let is_edited = !element.edits.stamps().all(|one| origin.covers(one));
    if element.dispute.is_some() && !is_retained || is_edited {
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
