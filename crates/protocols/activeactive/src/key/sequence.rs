//! Applies the operations that are concurrent with no write to their key, which is the normal case.
//!
//! Their values are stored as they are, and they leave one record: an [`Assignment`] or a command in the key's [history].

use super::editor::{Editor, Visible};
use crate::assignment::Assignment;
use crate::history;
use crate::name::{Kind, Tag};
use crate::operation::{Change, Operation, Origin};
use crate::stamp::Stamp;
use crate::store::{Key, NewValue, STORED_ELEMENTS_MAX};
use std::borrow::Cow;

/// Assigns a string and its expiry if no write is concurrent with `origin`, and returns whether it has.
pub(super) fn set(key: &mut dyn Key, origin: &Origin, value: &[u8], expiry: Option<&[u8]>) -> bool {
    let kind = key.kind();
    let name = Tag::Expiry.name();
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

/// An operation that only assigns and removes elements of the key's type.
#[derive(Debug, Default)]
pub(super) struct Plain<'a> {
    /// It starts with the removal of all elements.
    is_replacement: bool,
    observed_expiry: Option<&'a [u8]>,
    /// The first elements.
    elements: Vec<NewValue<'a>>,
    /// The index of the change with the next element, if there are more.
    rest_at: Option<usize>,
    /// The assignment or removal of the key's expiry.
    expiry: Option<NewValue<'a>>,
}

impl<'a> Plain<'a> {
    /// Returns `operation` in this form, unless it needs the records of the elements of `key`.
    pub(super) fn of(key: &dyn Key, operation: &Operation<'a>) -> Option<Plain<'a>> {
        if !history::accepts(key, &operation.origin) {
            return None;
        }
        let mut plain = Plain::default();
        let mut kind = key.kind();
        for (index, named) in operation.changes().enumerate() {
            let (name, change) = &*named;
            match (name.tag(), change) {
                // No region has extended an expiry without the operation's knowledge.
                (tag, Change::Request) if tag.is_expiry() => {}
                (Tag::Expiry, Change::ObservedExpiry(at)) => plain.observed_expiry = Some(at),
                (Tag::Deletions, Change::Reset(_)) => {
                    plain = Plain { is_replacement: true, ..Plain::default() };
                    kind = None;
                }
                (Tag::Expiry, Change::Reset(reset)) if reset.is_plain() => {
                    plain.expiry = Some((name.clone(), reset.value));
                }
                (tag, Change::Reset(reset)) if reset.is_plain() => {
                    if *kind.get_or_insert(tag.kind()?) != tag.kind()? {
                        return None;
                    }
                    if plain.elements.is_empty() {
                        plain.elements.reserve(history::NAMES_MAX);
                    }
                    if plain.elements.len() < STORED_ELEMENTS_MAX {
                        plain.elements.push((name.clone(), reset.value));
                    } else {
                        plain.rest_at.get_or_insert(index);
                    }
                }
                _ => return None,
            }
        }
        Some(plain)
    }

    /// Stores the elements. Returns whether the expiry of a key that still exists has to be removed, which a history cannot record.
    pub(super) fn apply(mut self, editor: &mut Editor<'_>, operation: &Operation<'a>) -> bool {
        if self.is_replacement {
            editor.delete();
            editor.key.clear_records();
        }
        if let Some(at) = self.observed_expiry {
            editor.observe_expiry(&Tag::Expiry.name(), at);
        }
        let stamp = operation.origin.stamp;
        if let Some(rest_at) = self.rest_at {
            for (name, change) in operation.changes().skip(rest_at).map(Cow::into_owned) {
                let (Some(_), Change::Reset(reset)) = (name.tag().kind(), change) else { continue };
                if self.elements.len() == STORED_ELEMENTS_MAX {
                    store(editor.key, stamp, &self.elements, None);
                    self.elements.clear();
                }
                self.elements.push((name, reset.value));
            }
        }
        store(editor.key, stamp, &self.elements, self.expiry.as_ref());
        match &self.expiry {
            Some((name, Some(at))) => editor.show(name, Visible::Value((*at).into()), true),
            Some((_, None)) if editor.key.kind().is_some() => return true,
            Some((name, None)) => editor.show(name, Visible::Absent, false),
            None => {}
        }
        false
    }
}

/// Stores `elements`, and records that the operation `stamp` has assigned them and `expiry`.
fn store(
    key: &mut dyn Key,
    stamp: Stamp,
    elements: &[NewValue<'_>],
    expiry: Option<&NewValue<'_>>,
) {
    key.set_all(elements);
    let assigned = elements.iter().chain(expiry).filter(|(_, value)| value.is_some());
    history::extend(key, stamp, assigned.map(|(name, _)| name));
}
