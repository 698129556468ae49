//! Documents in the keyspace: a packed document is stored in its entry, and any other is boxed.

use crate::document::{Document, Edit};
use crate::error::JsonError;
use crate::location::{Location, Step, resolve};
use crate::value::Value;
use engine::changes::Change;
use engine::keys::{extension_value, inline_value};
use engine::{CommandError, CommandResult, Keys};
use keyspace::Entry;
use std::cell::OnceCell;
use structures::NewValue;
use values::{ExtensionRef, Object};

/// Returns the root of the document in `entry`, or `None` if the entry holds another type.
pub fn root_of(entry: &Entry) -> Option<Value<'_>> {
    match inline_value(entry) {
        Some(bytes) => Some(Value::unpack(bytes)),
        None => extension_value(entry)?.get().map(Document::root),
    }
}

/// Returns the document at `key`, and counts a hit or miss.
pub(crate) fn read<'k>(keys: &'k mut Keys<'_>, key: &[u8]) -> Result<Option<Value<'k>>, JsonError> {
    keys.find(key).map(|entry| root_of(entry).ok_or(JsonError::KeyType)).transpose()
}

/// Returns the document at `key` for a command that may change it.
pub(crate) fn peek<'k>(keys: &'k mut Keys<'_>, key: &[u8]) -> Result<Option<Value<'k>>, JsonError> {
    keys.peek(key).map(|entry| root_of(entry).ok_or(JsonError::KeyType)).transpose()
}

/// Like [`put`], for a document that does not derive from the old one.
pub(crate) fn replace(keys: &mut Keys<'_>, key: &[u8], document: Document) {
    keys.declare(key, || [Change::Replace]);
    put(keys, key, document);
}

/// Stores `document` at `key`, which retains its expiration.
pub(crate) fn put(keys: &mut Keys<'_>, key: &[u8], document: Document) {
    keys.declare(key, || [Change::Edit]);
    if let Some(bytes) = document.packed() {
        keys.set_inline_type(key, NewValue::Bytes(bytes));
    } else {
        keys.set_inline_type(key, NewValue::Boxed(Object::Extension(ExtensionRef::new(document))));
    }
}

/// Declares that the command sets or deletes the values at `locations`, or their member `added`.
pub(crate) fn declare_overwrite(
    keys: &mut Keys<'_>,
    key: &[u8],
    locations: &[Location],
    added: Option<&[u8]>,
) {
    let member = match (locations, added) {
        ([location], Some(name)) if location.is_empty() => Some(name),
        ([location], None) if let [Step::Name(name)] = &location[..] => Some(&name[..]),
        _ => None,
    };
    if let Some(name) = member {
        declare_member(keys, key, name, true);
    }
}

fn declare_member(keys: &mut Keys<'_>, key: &[u8], name: &[u8], overwrites: bool) {
    let text = OnceCell::new();
    keys.declare(key, || {
        [Change::EditMember {
            name: text.get_or_init(|| Value::String(name).to_json()),
            overwrites,
        }]
    });
}

/// The edits that a command plans for one value and its descendants.
#[derive(Debug, Default)]
pub(crate) struct Plan<'a> {
    edits: smallvec::SmallVec<[(Location, Operation<'a>); 1]>,
}

/// An edit that may own its value.
#[derive(Debug)]
enum Operation<'a> {
    Edit(Edit<'a>),
    Replace(Document),
    Add(&'a [u8], Document),
}

impl<'a> Plan<'a> {
    pub(crate) fn push(&mut self, location: &[Step], edit: Edit<'a>) {
        self.edits.push((location.to_vec(), Operation::Edit(edit)));
    }

    /// Plans to replace the value at `location` or, given a `name`, to add a member to it.
    pub(crate) fn store(&mut self, location: &[Step], name: Option<&'a [u8]>, value: Document) {
        let operation = match name {
            Some(name) => Operation::Add(name, value),
            None => Operation::Replace(value),
        };
        self.edits.push((location.to_vec(), operation));
    }

    fn apply(&mut self, document: &mut Document) {
        for (location, operation) in self.edits.drain(..) {
            match operation {
                Operation::Edit(edit) => document.apply(&location, &edit),
                Operation::Replace(new) => document.apply(&location, &Edit::Replace(new.root())),
                Operation::Add(name, new) => {
                    document.apply(&location, &Edit::Add(name, new.root()));
                }
            }
        }
    }
}

/// The value that a command plans edits for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target<'a> {
    /// The index of the location among those passed to [`update`].
    pub(crate) index: usize,
    pub(crate) location: &'a [Step],
    pub(crate) value: Value<'a>,
    pub(crate) root: Value<'a>,
}

/// Edits the values at `locations` in order, skipping those that no longer exist. Returns whether anything was edited.
///
/// An error changes nothing: a single value is edited only after `prepare` has succeeded, and several values are edited
/// in a copy-on-write copy.
pub(crate) fn update<'a>(
    keys: &mut Keys<'_>,
    key: &[u8],
    locations: &[Location],
    mut prepare: impl FnMut(Target<'_>, &mut Plan<'a>) -> Result<(), JsonError>,
) -> Result<bool, CommandError> {
    let growth_max = keys.string_bytes_max();
    if let [location] = locations
        && let Some(Step::Name(name)) = location.first()
    {
        declare_member(keys, key, name, false);
    }
    let Some(entry) = keys.peek(key) else { return Ok(false) };
    let root = root_of(entry).ok_or(JsonError::KeyType)?;
    let mut plan = Plan::default();
    if let ([location], None) = (locations, inline_value(entry)) {
        if let Some(value) = resolve(root, location) {
            prepare(Target { index: 0, location, value, root }, &mut plan)?;
        }
        return if plan.edits.is_empty() {
            Ok(false)
        } else {
            apply(keys, key, plan).map(|()| true)
        };
    }
    let mut document = Document::from(root);
    let mut is_edited = false;
    let size_max = document.size().saturating_add(growth_max);
    for (index, location) in locations.iter().enumerate() {
        let root = document.root();
        if let Some(value) = resolve(root, location) {
            prepare(Target { index, location, value, root }, &mut plan)?;
            is_edited |= !plan.edits.is_empty();
            plan.apply(&mut document);
        }
        if index > 0 && document.size() > size_max {
            return Err(JsonError::Growth.into());
        }
    }
    if is_edited {
        put(keys, key, document);
    }
    Ok(is_edited)
}

/// Edits a boxed document in place.
fn apply(keys: &mut Keys<'_>, key: &[u8], mut plan: Plan<'_>) -> CommandResult {
    let shrunk = keys.edit_extension(key, |document: &mut Document| {
        plan.apply(document);
        document.packed().is_some().then(|| document.clone())
    })?;
    if let Some(document) = shrunk.flatten() {
        put(keys, key, document);
    }
    Ok(())
}
