//! Lapses: the removals that a server makes on its own, when data expires or is evicted.
//!
//! A region cannot wait for an absent one before it frees expired data, although that may have extended the expiry. A lapse
//! therefore starts with a request for the data. The region whose extension wins retains the data, and assigns it again.
//! Another region does that only if the extension's writer is not running, because of two such assignments, the later one
//! would replace the writes that precede the other.
//!
//! For the same reason, the assignment must follow what the lapsing region has written since, which is still on its way. Until
//! then, a retained element is disputed, and any write supersedes it.

use super::editor::{Editor, Visible};
use crate::counter;
use crate::element::{Element, Quality};
use crate::name::{Name, Tag};
use crate::operation::Origin;
use crate::resolve::NEVER;
use crate::write::Write;

/// Handles the lapse of the key or member whose expiry is the element `expiry`. Returns whether it is retained.
pub(super) fn retain_if_extended(editor: &mut Editor<'_>, origin: &Origin, expiry: &Name) -> bool {
    let Some(owner) = editor.owner(expiry).filter(|_| is_extended(editor, origin, expiry)) else {
        return false;
    };
    let mut names = Vec::new();
    if owner.tag() == Tag::Deletions {
        editor.key.each_element(&mut |name, _| names.push(name.clone()));
    } else {
        names.push(owner);
    }
    // What this region has written since its own lapse of the same data is not affected.
    names.retain(|name| name != expiry && is_observed(&editor.load(name), origin));
    if names.is_empty() {
        return false;
    }
    for name in names {
        retain(editor, origin, name);
    }
    let write = if editor.key.get(expiry).is_some() { Write::Assign } else { Write::Persist };
    editor.correct(expiry.clone(), write);
    true
}

/// Removes the writes that `origin` has observed from the record of an element, but leaves its value.
fn retain(editor: &mut Editor<'_>, origin: &Origin, name: Name) {
    let mut element = editor.load(&name);
    // A sum that goes on cannot do without its first increments.
    if element.is_counter() && !element.contributions().all(|stamp| origin.covers(stamp)) {
        return editor.correct(name, Write::Assign);
    }
    element.supersede(|stamp| origin.covers(stamp));
    counter::reset(&mut element.runs, origin.stamp);
    element.open_dispute(Quality::Ordered, editor.receiver.now_ms * 1000);
    editor.put(&name, element, Visible::Unchanged);
}

/// Returns whether the current `expiry` is in the future, stems from a write that `origin` has not seen, and is for this
/// region to defend.
fn is_extended(editor: &Editor<'_>, origin: &Origin, expiry: &Name) -> bool {
    let mut element = editor.load(expiry);
    element.expand(editor.key.get(expiry).as_deref());
    element.supersede(|stamp| origin.covers(stamp));
    let winner = element.dots.iter().max_by_key(|dot| (&dot.value, dot.stamp));
    let receiver = editor.receiver;
    winner.is_some_and(|dot| {
        !receiver.senders.contains(&dot.stamp.writer)
            && dot.value.as_deref().unwrap_or(NEVER) > &receiver.now_ms.to_be_bytes()[..]
    })
}

/// Returns whether a removal from `origin` takes anything from an element that exists.
fn is_observed(element: &Element, origin: &Origin) -> bool {
    let is_stable = element.dots.is_empty() && !element.is_counter();
    is_stable
        || element.dots.iter().any(|dot| origin.covers(dot.stamp))
        || element.runs.iter().any(|run| run.is_live() && origin.covers(run.first))
}

/// Returns whether the time `at` for the element `expiry` had passed before a write that `origin` has not seen. That write
/// must not expire with it. The data that `origin` has seen does, because its region removes that in a lapse.
pub(super) fn is_outlived(editor: &Editor<'_>, origin: &Origin, expiry: &Name, at: &[u8]) -> bool {
    let at_ms = at.try_into().map_or(u64::MAX, u64::from_be_bytes);
    let Some(owner) = editor.owner(expiry).filter(|_| at_ms <= editor.receiver.now_ms) else {
        return false;
    };
    let outlives = |element: Element| {
        element.contributions().any(|one| one.time / 1000 > at_ms && !origin.covers(one))
    };
    if owner.tag() != Tag::Deletions {
        return outlives(editor.load(&owner));
    }
    let mut is_outlived = false;
    editor.key.each_record(&mut |name, record| {
        is_outlived =
            is_outlived || name.tag().kind().is_some() && outlives(Element::load(Some(record)));
    });
    is_outlived
}
