//! Small values of an extension type that are stored as bytes in their entry instead of behind an [`ExtensionRef`].
//!
//! Such an entry has the module tag and a value of bytes. It has no space for a type ID, and entries are saved and
//! named without access to a node, so a process has at most one inline type.

use super::Keys;
use keyspace::Entry;
use std::sync::OnceLock;
use structures::{NewValue, ValueRef};
use values::{ExtensionRef, Kind, ModuleTypeId, Object};

/// The conversions between the inline form and the boxed form of a type.
#[derive(Clone, Copy, Debug)]
pub struct InlineType {
    /// The ID, whose name TYPE reports.
    pub id: ModuleTypeId,
    /// Returns the inline form of a value, or `None` if the value is too large or has another type.
    pub bytes: fn(&ExtensionRef) -> Option<&[u8]>,
    /// Builds a value from its inline form.
    pub boxed: fn(&[u8]) -> ExtensionRef,
    /// Returns the names and values of an object as JSON text, or `None` if the text would not reproduce the value.
    pub members: fn(&ExtensionRef) -> Option<Members>,
    /// Builds a value from JSON text.
    pub parse: fn(&str) -> Option<ExtensionRef>,
}

/// The names and values of the members of an object.
type Members = Vec<(Vec<u8>, Vec<u8>)>;

static INLINE_TYPE: OnceLock<InlineType> = OnceLock::new();

impl InlineType {
    /// Makes this the inline type of the process.
    ///
    /// # Panics
    /// Panics if the process already has another inline type.
    pub(crate) fn register(self) {
        assert_eq!(INLINE_TYPE.get_or_init(|| self).id, self.id, "only one type can be inline");
    }
}

/// Returns the inline type of the process, if it has one.
pub(crate) fn inline_type() -> Option<&'static InlineType> {
    INLINE_TYPE.get()
}

/// Returns the type and the bytes of `entry` if it holds an inline value of an extension.
#[inline]
pub fn inline_value(entry: &Entry) -> Option<(&'static InlineType, &[u8])> {
    match entry.value() {
        ValueRef::Bytes(bytes) if entry.tag() == Kind::Module.tag(0) => {
            Some((INLINE_TYPE.get()?, bytes))
        }
        _ => None,
    }
}

/// Returns the inline form of `value`, if it has one.
pub(super) fn inline_form(value: &Object) -> Option<&[u8]> {
    match value {
        Object::Extension(value) => (INLINE_TYPE.get()?.bytes)(value),
        _ => None,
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
            self.put_entry(self.db, entry);
        }
    }
}
