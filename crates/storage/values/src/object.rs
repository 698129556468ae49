//! The boxed form of a value that is not stored inline with its key.
//!
//! Short strings and integers are stored in the entry itself. A value that is longer, or is appended to, is an
//! `Object`. The core types have their own variants. All types that extensions define share one.

use crate::fragment::{FRAGMENTED_BYTES_MIN, FRAGMENTED_TEXT_BYTES_MIN};
use crate::parts::BoxedStub;
use crate::string::RawString;
use crate::{Array, Collection, ExtensionRef, Hash, List, Opaque, Set, SortedSet, Stream, Value};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// A boxed value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Object {
    /// A string above the inline limit, or one that is appended to and so keeps spare capacity.
    Text(RawString),
    /// A list.
    List(List),
    /// A set.
    Set(Set),
    /// A hash.
    Hash(Hash),
    /// A sorted set.
    SortedSet(SortedSet),
    /// A stream.
    Stream(Box<Stream>),
    /// A sparse array.
    Array(Box<Array>),
    /// An opaque value of a module that is not loaded.
    Module(Arc<Opaque>),
    /// A value of a type that an extension defines.
    Extension(ExtensionRef),
    /// The stub of a large value on disk. Commands never see it.
    Stub(Box<BoxedStub>),
}

impl Object {
    /// Returns whether the value is too large for a snapshot scan to save in one step. O(1).
    pub fn is_large(&self) -> bool {
        self.heap_bytes() + self.cold_bytes()
            >= match self {
                Object::Text(_) => FRAGMENTED_TEXT_BYTES_MIN,
                _ => FRAGMENTED_BYTES_MIN,
            }
    }

    /// Returns a copy that shares the memory of a large collection, and so costs far less than reading it. While both exist,
    /// a change copies the affected nodes of a list or stream, but an entire hash, set or sorted set.
    ///
    /// Returns `None` for the other types, and for a value that is being saved.
    pub fn shared_copy(&mut self) -> Option<Object> {
        let is_being_saved = self.fragmented().is_some_and(|value| !value.sinks().is_empty());
        if is_being_saved {
            return None;
        }
        match self {
            Object::List(list) => Some(list.shared_copy().into_object()),
            Object::Set(set) => Some(set.shared_copy().into_object()),
            Object::Hash(hash) => Some(hash.shared_copy().into_object()),
            Object::SortedSet(set) => Some(set.shared_copy().into_object()),
            Object::Stream(stream) => Some(stream.shared_copy().into_object()),
            // Copying a string is faster than any long read of it.
            Object::Text(_) => Some(self.clone()),
            Object::Array(_) | Object::Module(_) | Object::Extension(_) | Object::Stub(_) => None,
        }
    }

    /// Returns the total size in bytes: the object itself plus its heap usage. O(1).
    pub fn memory_bytes(&self) -> usize {
        size_of::<Object>() + self.heap_bytes()
    }
}

impl Deref for Object {
    type Target = dyn Value;

    #[inline]
    fn deref(&self) -> &(dyn Value + 'static) {
        match self {
            Object::Text(value) => value,
            Object::List(value) => value,
            Object::Set(value) => value,
            Object::Hash(value) => value,
            Object::SortedSet(value) => value,
            Object::Stream(value) => value,
            Object::Array(value) => value,
            Object::Module(value) => value,
            Object::Extension(value) => value,
            Object::Stub(value) => value,
        }
    }
}

impl DerefMut for Object {
    #[inline]
    fn deref_mut(&mut self) -> &mut (dyn Value + 'static) {
        match self {
            Object::Text(value) => value,
            Object::List(value) => value,
            Object::Set(value) => value,
            Object::Hash(value) => value,
            Object::SortedSet(value) => value,
            Object::Stream(value) => value,
            Object::Array(value) => value,
            Object::Module(value) => value,
            Object::Extension(value) => value,
            Object::Stub(value) => value,
        }
    }
}

/// A collection that can be stored in an [`Object`].
pub trait Boxed: Collection {
    /// Wraps the collection in an object.
    fn into_object(self) -> Object;
    /// Returns the value in `object` if it has this type.
    fn of(object: &Object) -> Option<&Self>;
    /// Returns the value in `object` for modification if it has this type.
    fn of_mut(object: &mut Object) -> Option<&mut Self>;
}

/// Implements `Boxed` for types that are stored in the variant of the same name.
macro_rules! boxed {
    ($($name:ident)*) => {$(
        impl Boxed for $name {
            fn into_object(self) -> Object {
                Object::$name(self.into())
            }

            #[inline]
            fn of(object: &Object) -> Option<&$name> {
                match object {
                    Object::$name(value) => Some(value),
                    _ => None,
                }
            }

            #[inline]
            fn of_mut(object: &mut Object) -> Option<&mut $name> {
                match object {
                    Object::$name(value) => Some(value),
                    _ => None,
                }
            }
        }
    )*};
}
boxed! { List Set Hash SortedSet Stream Array }

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_fits_a_size_class_of_32_bytes() {
        assert!(size_of::<Object>() <= 32, "{}", size_of::<Object>());
    }

    #[test]
    fn memory_counts_spare_capacity() {
        let object = Object::Text(Vec::with_capacity(100).into());
        assert_eq!(object.memory_bytes(), 100 + size_of::<Object>());
        assert_eq!(object.kind().name(), "string");
    }
}
