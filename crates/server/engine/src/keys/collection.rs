//! Collections in entries, stored as inline compact bytes or as a boxed value.

use super::{INLINE_BYTES_MAX, Keys};
use crate::changes::WriteAccess;
use crate::error::CommandError;
use base::Millis;
use keyspace::{Change, Entry, StoredEntry};
use structures::{NewValue, ValueMut, ValueRef};
use values::{Boxed, Kind, Stream};

/// The result of editing a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EditResult<T> {
    /// The value returned by the edit.
    pub value: T,
    /// The key was absent before.
    pub created: bool,
    /// The collection became empty, so its key was removed.
    pub removed: bool,
}

/// Returns the collection in `entry`.
///
/// # Errors
/// Returns `WrongType` if the entry holds another type.
#[allow(clippy::inline_always, reason = "a call would return the view through memory")]
#[inline(always)]
pub fn view<C: Boxed>(entry: &Entry) -> Result<C::Ref<'_>, CommandError> {
    let (kind, form) = Kind::of_tag(entry.tag());
    if kind != C::KIND {
        return Err(CommandError::WrongType);
    }
    match entry.value() {
        ValueRef::Bytes(bytes) => Ok(C::view(form, bytes)),
        ValueRef::Boxed(object) => C::of(object).map(C::as_ref).ok_or(CommandError::WrongType),
        ValueRef::Int(_) => Err(CommandError::WrongType),
    }
}

/// Creates an entry for `key` with `value`.
pub fn new_entry<C: Boxed>(key: &[u8], value: C, expire_at: Option<Millis>) -> Entry {
    let packed = value.packed().filter(|(_, bytes)| bytes.len() <= INLINE_BYTES_MAX);
    let (tag, mut entry) = if let Some((form, bytes)) = packed {
        (C::KIND.tag(form), Entry::new(key, NewValue::Bytes(bytes), expire_at))
    } else {
        let value = NewValue::Boxed(value.into_object());
        (C::KIND.tag(0), Entry::new(key, value, expire_at))
    };
    entry.set_tag(tag);
    entry
}

/// Replaces an inline value with `value`.
fn store<C: Boxed>(mut change: Change<'_>, value: C) {
    let packed = value.packed().filter(|(_, bytes)| bytes.len() <= INLINE_BYTES_MAX);
    if let Some((form, bytes)) = packed {
        change.set_tagged(C::KIND.tag(form), NewValue::Bytes(bytes));
    } else {
        change.set_tagged(C::KIND.tag(0), NewValue::Boxed(value.into_object()));
    }
}

/// Edits the collection in `change`, which must have type `C`. The edit must not empty it.
pub(crate) fn edit<C: Boxed>(mut change: Change<'_>, edit: impl FnOnce(&mut C) -> bool) {
    let inline = match change.entry().value() {
        ValueRef::Bytes(bytes) => Some(C::unpack(Kind::of_tag(change.entry().tag()).1, bytes)),
        _ => None,
    };
    if let Some(mut collection) = inline {
        if edit(&mut collection) {
            store(change, collection);
        }
    } else if let ValueMut::Boxed(object) = change.value_mut()
        && let Some(collection) = C::of_mut(object)
    {
        edit(collection);
    }
}

/// Edits a boxed value in place, and stores it inline if it has become compact. Returns the result of the edit and
/// whether the value is now empty.
fn edit_boxed<C: Boxed, T>(
    mut change: Change<'_>,
    edit: impl FnOnce(&mut C) -> Result<T, CommandError>,
) -> Result<(T, bool), CommandError> {
    let ValueMut::Boxed(object) = change.value_mut() else { return Err(CommandError::WrongType) };
    let value = C::of_mut(object).ok_or(CommandError::WrongType)?;
    let result = edit(value)?;
    if value.is_empty() {
        return Ok((result, true));
    }
    let packed = value.packed().filter(|(_, bytes)| bytes.len() <= INLINE_BYTES_MAX);
    if let Some((form, bytes)) = packed {
        let bytes = bytes.to_vec();
        change.set_tagged(C::KIND.tag(form), NewValue::Bytes(&bytes));
    }
    Ok((result, false))
}

impl Keys<'_> {
    /// Returns the collection at `key` and counts a hit or miss.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type.
    #[inline]
    pub fn read<C: Boxed>(&mut self, key: &[u8]) -> Result<Option<C::Ref<'_>>, CommandError> {
        self.end_members(key, C::KIND);
        self.find(key).map(view::<C>).transpose()
    }

    /// Returns the collection at `key` without updating statistics or the access clock.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type.
    #[inline]
    pub fn peek_at<C: Boxed>(&mut self, key: &[u8]) -> Result<Option<C::Ref<'_>>, CommandError> {
        self.end_members(key, C::KIND);
        self.peek(key).map(view::<C>).transpose()
    }

    /// Like [`Keys::find`], but removes expired members first. For commands that use the entire value, of any type.
    pub fn find_entire_value(&mut self, key: &[u8]) -> Option<&Entry> {
        for kind in [Kind::Set, Kind::SortedSet] {
            self.end_members(key, kind);
        }
        self.find(key)
    }

    /// Edits the collection at `key`, or returns `None` if there is none. A collection that becomes empty is removed.
    /// The key counts as changed even if `edit` changes nothing, so read first. If `edit` fails, an inline collection
    /// is unchanged; for a boxed one, that depends on `edit`.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type, or the error of `edit`.
    pub fn edit<C: Boxed, T>(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut C) -> Result<T, CommandError>,
    ) -> Result<Option<EditResult<T>>, CommandError> {
        let db = self.db;
        let clock = self.node.access_clock();
        self.end_members(key, C::KIND);
        self.note_change(key, WriteAccess::Edit);
        self.load(db, key);
        let aborts_watchers = self.aborts_watchers;
        let Some((shard, hash)) = self.shard(db, key) else { return Ok(None) };
        let Some(entry) = shard.find(db, hash, key).and_then(StoredEntry::resident) else {
            return Ok(None);
        };
        let (kind, form) = Kind::of_tag(entry.tag());
        if kind != C::KIND {
            return Err(CommandError::WrongType);
        }
        entry.set_access(clock.touched(entry.access()));
        let (value, is_empty) = if let ValueRef::Bytes(bytes) = entry.value() {
            let mut collection = C::unpack(form, bytes);
            let value = edit(&mut collection)?;
            let is_empty = collection.is_empty();
            if let Some(change) = shard.change(db, hash, key).filter(|_| !is_empty) {
                store(change, collection);
            }
            (value, is_empty)
        } else {
            let change = if aborts_watchers {
                shard.change(db, hash, key)
            } else {
                shard.change_unwatched(db, hash, key)
            };
            edit_boxed(change.ok_or(CommandError::NoSuchKey)?, edit)?
        };
        if is_empty {
            shard.discard(db, hash, key);
        }
        Ok(Some(EditResult { value, created: false, removed: is_empty }))
    }

    /// Like [`Keys::edit`], for the consumer groups and other metadata of a stream. As in Redis, their changes abort no
    /// transaction, so that a producer can watch a stream while consumers read it.
    ///
    /// # Errors
    /// See [`Keys::edit`].
    pub fn edit_unwatched<T>(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut Stream) -> Result<T, CommandError>,
    ) -> Result<Option<EditResult<T>>, CommandError> {
        self.aborts_watchers = false;
        let result = self.edit(key, edit);
        self.aborts_watchers = true;
        result
    }

    /// Edits the collection at `key`, and creates it if needed. A new collection that stays empty is not stored.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type, or the error of `edit`.
    pub fn edit_or_create<C: Boxed, T>(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut C) -> Result<T, CommandError>,
    ) -> Result<EditResult<T>, CommandError> {
        let mut edit = Some(edit);
        let edited = self.edit(key, |collection| match edit.take() {
            Some(edit) => edit(collection),
            None => Err(CommandError::NoSuchKey),
        })?;
        if let Some(edited) = edited {
            return Ok(edited);
        }
        let edit = edit.ok_or(CommandError::NoSuchKey)?;
        let mut collection = C::default();
        let value = edit(&mut collection)?;
        let created = !collection.is_empty();
        if created {
            self.put_collection(key, collection, None);
        }
        Ok(EditResult { value, created, removed: false })
    }

    /// Stores a collection at `key`. Returns whether it replaced an existing value.
    pub fn put_collection<C: Boxed>(
        &mut self,
        key: &[u8],
        value: C,
        expire_at: Option<Millis>,
    ) -> bool {
        self.put_entry(self.db, new_entry(key, value, expire_at))
    }
}
