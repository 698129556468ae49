//! Small values of an extension type that are stored as bytes in their entry instead of behind an [`ExtensionRef`].
//!
//! Such an entry has the module tag and a value of bytes. It belongs to the one type that has an [`rdb::InlineForm`].

use super::Keys;
use crate::changes::WriteAccess;
use crate::event::Event;
use keyspace::Entry;
use rdb::{DataType, DataTypes};
use structures::{NewValue, ValueRef};
use values::{ExtensionRef, Kind, Object};

/// Returns the bytes of `entry` if it holds an inline value of an extension.
#[inline]
pub fn inline_value(entry: &Entry) -> Option<&[u8]> {
    match entry.value() {
        ValueRef::Bytes(bytes) if entry.tag() == Kind::Module.tag(0) => Some(bytes),
        _ => None,
    }
}

/// Returns the boxed form of the value of `entry`, if that is inline.
///
/// # Panics
/// Panics if the entry was created with other `types`.
pub(crate) fn boxed_form(entry: &Entry, types: DataTypes) -> Option<ExtensionRef> {
    let bytes = inline_value(entry)?;
    Some((types.inline_form().expect("an inline value has an inline type").boxed)(bytes))
}

/// Returns whether `entry` holds a value of `data_type` in memory, in either form.
pub(crate) fn has_type(entry: &Entry, data_type: &DataType) -> bool {
    match entry.value() {
        ValueRef::Boxed(Object::Extension(value)) => data_type.id.has_name_of(value.module_type()),
        _ => data_type.inline.is_some() && inline_value(entry).is_some(),
    }
}

impl Keys<'_> {
    /// Stores a value of the inline type at `key`, in either form. An existing key retains its expiration.
    pub fn set_inline_type(&mut self, key: &[u8], value: NewValue<'_, Object>) {
        let old = self.peek(key).map(|old| (inline_value(old).is_some(), old.expire_at()));
        if let Some((true, _)) = old {
            if let Some(mut change) = self.change(key) {
                change.set_value(value);
            }
        } else {
            // A boxed value is replaced together with its entry, so that it can be freed in the background.
            let mut entry = Entry::new(key, value, old.and_then(|(_, expire_at)| expire_at));
            entry.set_tag(Kind::Module.tag(0));
            if old.is_none() {
                self.note_events(self.db, key, &[Event::New]);
            }
            self.note_access(self.db, key, WriteAccess::Replace);
            self.insert(self.db, entry);
        }
    }
}
