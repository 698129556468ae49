//! Values of the types that extensions define.

use super::Keys;
use crate::changes::WriteAccess;
use crate::error::CommandError;
use base::Millis;
use keyspace::Entry;
use rdb::DataTypes;
use structures::{NewValue, ValueMut, ValueRef};
use values::{ExtensionRef, ExtensionValue, Kind, Object};

/// Returns the value of `entry` if an extension defines its type.
pub fn extension_value(entry: &Entry) -> Option<&ExtensionRef> {
    match entry.value() {
        ValueRef::Boxed(Object::Extension(value)) => Some(value),
        _ => None,
    }
}

/// Creates an entry for a module value: that of an extension, or an opaque one.
pub(crate) fn module_entry(
    key: &[u8],
    value: Object,
    expire_at: Option<Millis>,
    types: DataTypes,
) -> Entry {
    let inline = match (&value, types.inline_form()) {
        (Object::Extension(value), Some(form)) => (form.bytes)(value),
        _ => None,
    };
    let mut entry = match inline {
        Some(bytes) => Entry::new(key, NewValue::Bytes(bytes), expire_at),
        None => Entry::new(key, NewValue::Boxed(value), expire_at),
    };
    entry.set_tag(Kind::Module.tag(0));
    entry
}

fn typed<T: ExtensionValue>(entry: &Entry) -> Result<&T, CommandError> {
    extension_value(entry).and_then(ExtensionRef::get).ok_or(CommandError::WrongType)
}

impl Keys<'_> {
    /// Returns the value at `key` and counts a hit or miss.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type.
    pub fn read_extension<T: ExtensionValue>(
        &mut self,
        key: &[u8],
    ) -> Result<Option<&T>, CommandError> {
        self.find(key).map(typed).transpose()
    }

    /// Edits the value at `key`, or returns `None` if there is none. The key counts as changed even if `edit` changes
    /// nothing.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type.
    pub fn edit_extension<T: ExtensionValue + Clone, R>(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut T) -> R,
    ) -> Result<Option<R>, CommandError> {
        self.peek(key).map(typed::<T>).transpose()?;
        let Some(mut change) = self.change(key) else { return Ok(None) };
        match change.value_mut() {
            ValueMut::Boxed(Object::Extension(value)) => Ok(value.make_mut().map(edit)),
            _ => Err(CommandError::WrongType),
        }
    }

    /// Like [`Keys::edit_extension`], for an edit of parts that no index covers: key observers are not notified. The
    /// caller has already checked the type; a value of another type yields `None`.
    pub fn edit_extension_unobserved<T: ExtensionValue + Clone, R>(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut T) -> R,
    ) -> Option<R> {
        let db = self.db;
        let clock = self.node.access_clock();
        self.note_change(key, WriteAccess::Edit);
        self.load(db, key);
        let (shard, hash) = self.shard(db, key)?;
        let mut change = shard.change_unobserved(db, hash, key)?;
        change.entry().set_access(clock.touched(change.entry().access()));
        match change.value_mut() {
            ValueMut::Boxed(Object::Extension(value)) => value.make_mut().map(edit),
            _ => None,
        }
    }

    /// Stores `value` at `key`, without an expiration. Returns whether it replaced an existing value.
    pub fn put_extension(&mut self, key: &[u8], value: impl ExtensionValue) -> bool {
        let value = Object::Extension(ExtensionRef::new(value));
        self.put_entry(self.db, module_entry(key, value, None, self.node.data_types()))
    }
}
