//! A borrowed view of a JSON value, which is the same for packed bytes and for trees.

use crate::number::{Number, Precision};
use crate::packed::{self, SHARED_NAMES, Shape};
use crate::tree::{Chunk, Content, Tree};
use std::sync::Arc;
use structures::names::{self, NAMES_MAX};

/// Containers nest fewer than this number of levels, which bounds every recursion over a value.
pub(crate) const DEPTH_LIMIT: usize = 128;

/// A JSON value inside a document. Equality is deep and ignores the order of members.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A string in UTF-8, without escapes.
    String(&'a [u8]),
    /// An array.
    Array(Container<'a>),
    /// An object.
    Object(Container<'a>),
}

/// The elements of an array or the members of an object, in order.
#[derive(Clone, Copy, Debug)]
pub struct Container<'a>(Storage<'a>);

#[derive(Clone, Copy, Debug)]
enum Storage<'a> {
    Packed { shape: Shape, len: usize, bytes: &'a [u8] },
    Tree(&'a Arc<Tree>),
}

/// Iterates over the names and values of a container. The elements of an array have empty names.
#[derive(Clone, Debug)]
pub struct Items<'a> {
    shape: Shape,
    bytes: &'a [u8],
    chunks: &'a [Chunk],
}

impl<'a> Value<'a> {
    /// Returns the packed value at the start of `bytes`.
    pub(crate) fn unpack(mut bytes: &'a [u8]) -> Value<'a> {
        take_value(&mut bytes)
    }

    pub(crate) fn of_tree(tree: &'a Arc<Tree>) -> Value<'a> {
        Value::of_storage(Storage::Tree(tree))
    }

    #[inline]
    fn of_storage(storage: Storage<'a>) -> Value<'a> {
        let container = Container(storage);
        match container.shape() {
            Shape::Object => Value::Object(container),
            _ => Value::Array(container),
        }
    }

    /// Returns the items of an array or an object.
    pub fn container(self) -> Option<Container<'a>> {
        match self {
            Value::Array(container) | Value::Object(container) => Some(container),
            _ => None,
        }
    }

    /// Returns the elements if the value is an array.
    pub fn array(self) -> Option<Container<'a>> {
        if let Value::Array(array) = self { Some(array) } else { None }
    }

    /// Returns the members if the value is an object.
    pub fn object(self) -> Option<Container<'a>> {
        if let Value::Object(object) = self { Some(object) } else { None }
    }

    /// Returns the name that `JSON.TYPE` reports.
    pub fn type_name(self) -> &'static str {
        match self {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(Number::Float(_)) => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        }
    }

    /// Returns the approximate memory usage in bytes. O(1).
    pub fn size(self) -> usize {
        match self {
            Value::Null | Value::Bool(_) => 1,
            Value::Number(_) => 9,
            Value::String(text) => text.len() + 2,
            Value::Array(container) | Value::Object(container) => match container.0 {
                Storage::Packed { bytes, .. } => bytes.len() + 3,
                Storage::Tree(tree) => tree.size(),
            },
        }
    }

    /// Returns the total length of the members' names that are shared, which [`Value::size`] omits. O(size).
    pub(crate) fn shared_name_bytes(self) -> usize {
        let items = self.container().into_iter().flat_map(Container::items);
        let own_bytes = |name: &[u8]| names::find(name).map_or(0, |_| name.len());
        items.map(|(name, value)| own_bytes(name) + value.shared_name_bytes()).sum()
    }

    /// Returns the number of nested levels of containers. O(size).
    pub(crate) fn depth(self) -> usize {
        self.container().map_or(0, |all| 1 + all.values().map(Value::depth).max().unwrap_or(0))
    }

    /// Returns whether the value contains a typed array. O(1) for a tree that never contained one.
    pub(crate) fn has_typed_array(self) -> bool {
        self.container().is_some_and(|container| {
            container.precision().is_some()
                || (container.tree().is_none_or(|tree| tree.may_have_typed_array())
                    && container.values().any(Value::has_typed_array))
        })
    }
}

impl<'a> Container<'a> {
    /// Returns the number of items. O(1).
    pub fn len(self) -> usize {
        match self.0 {
            Storage::Packed { len, .. } => len,
            Storage::Tree(tree) => tree.len(),
        }
    }

    /// Returns whether there are no items.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns the element format of a typed array.
    pub fn precision(self) -> Option<Precision> {
        if let Shape::Typed(precision) = self.shape() { Some(precision) } else { None }
    }

    /// Iterates over the names and values.
    pub fn items(self) -> Items<'a> {
        self.items_from(0)
    }

    /// Iterates over the values.
    pub fn values(self) -> impl Iterator<Item = Value<'a>> {
        self.items().map(|(_, value)| value)
    }

    /// Returns the value at `position`.
    pub fn get(self, position: usize) -> Option<Value<'a>> {
        self.items_from(position).next().map(|(_, value)| value)
    }

    /// Returns the value of the member `name`.
    pub fn member(self, name: &[u8]) -> Option<Value<'a>> {
        self.find(name).map(|(_, value)| value)
    }

    /// Returns the position and the value of the member `name`.
    pub(crate) fn find(self, name: &[u8]) -> Option<(usize, Value<'a>)> {
        if self.shape() != Shape::Object {
            return None;
        }
        let is_named = |(position, (found, value))| (found == name).then_some((position, value));
        match self.0 {
            Storage::Packed { .. } => self.items().enumerate().find_map(is_named),
            Storage::Tree(tree) => tree
                .candidates(name)
                .find_map(|position| is_named((position, self.items_from(position).next()?))),
        }
    }

    /// Iterates from `position`. Scans at most one packed value or leaf to reach it.
    pub(crate) fn items_from(self, position: usize) -> Items<'a> {
        let (bytes, chunks, skipped) = match self.0 {
            Storage::Packed { bytes, .. } => (bytes, &[][..], position),
            Storage::Tree(tree) => tree.seek(position),
        };
        let shape = self.shape();
        Items { shape, bytes: split_items(shape, bytes, skipped).1, chunks }
    }

    #[inline]
    pub(crate) fn shape(self) -> Shape {
        match self.0 {
            Storage::Packed { shape, .. } => shape,
            Storage::Tree(tree) => tree.shape(),
        }
    }

    /// Returns the encoded items of a packed container.
    pub(crate) fn packed(self) -> Option<&'a [u8]> {
        if let Storage::Packed { bytes, .. } = self.0 { Some(bytes) } else { None }
    }

    pub(crate) fn tree(self) -> Option<&'a Arc<Tree>> {
        if let Storage::Tree(tree) = self.0 { Some(tree) } else { None }
    }
}

impl PartialEq for Container<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len()
            && match self.shape() {
                Shape::Object => self.items().all(|(name, one)| other.member(name) == Some(one)),
                _ => self.values().eq(other.values()),
            }
    }
}

impl<'a> Items<'a> {
    /// Iterates over encoded items.
    pub(crate) fn packed(shape: Shape, bytes: &'a [u8]) -> Items<'a> {
        Items { shape, bytes, chunks: &[] }
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = (&'a [u8], Value<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        while self.bytes.is_empty() {
            match &self.chunks.split_off_first()?.content {
                Content::Leaf(bytes) => self.bytes = bytes,
                Content::Child(child) => return Some((&child.name, child.document.root())),
            }
        }
        let bytes = &mut self.bytes;
        Some(match self.shape {
            Shape::Array => (&[], take_value(bytes)),
            Shape::Object => (take_name(bytes), take_value(bytes)),
            Shape::Typed(precision) => {
                let number = precision.decode(take(bytes, precision.width()));
                (&[], Value::Number(Number::Float(number)))
            }
        })
    }
}

/// Splits encoded items after the first `count`.
pub(crate) fn split_items(shape: Shape, bytes: &[u8], count: usize) -> (&[u8], &[u8]) {
    let at = if let Shape::Typed(precision) = shape {
        count.saturating_mul(precision.width()).min(bytes.len())
    } else {
        let mut items = Items::packed(shape, bytes);
        items.by_ref().take(count).for_each(drop);
        bytes.len() - items.bytes.len()
    };
    bytes.split_at(at)
}

#[inline]
fn take<'a>(bytes: &mut &'a [u8], len: usize) -> &'a [u8] {
    bytes.split_off(..len).expect("packed values are complete")
}

#[inline]
fn take_len(bytes: &mut &[u8]) -> usize {
    usize::try_from(base::leb128::take(bytes)).unwrap_or(usize::MAX)
}

#[inline]
fn take_sized<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let len = take_len(bytes);
    take(bytes, len)
}

#[inline]
fn take_name<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let number = take_len(bytes);
    let Some(above) = number.checked_sub(SHARED_NAMES.start) else { return take(bytes, number) };
    match u16::try_from(above) {
        Ok(id @ ..NAMES_MAX) => names::get(id),
        _ => take(bytes, number - SHARED_NAMES.len()),
    }
}

#[inline]
fn take_value<'a>(bytes: &mut &'a [u8]) -> Value<'a> {
    let word = |bytes: &mut &[u8]| u64::from_le_bytes(take(bytes, 8).try_into().unwrap_or([0; 8]));
    match bytes.split_off_first().copied().unwrap_or(packed::NULL) {
        tag @ 0..packed::SHORT => Value::Number(Number::Integer(tag.into())),
        tag @ packed::SHORT..packed::NULL => {
            Value::String(take(bytes, (tag - packed::SHORT).into()))
        }
        packed::NULL => Value::Null,
        packed::FALSE => Value::Bool(false),
        packed::TRUE => Value::Bool(true),
        packed::INTEGER => {
            let zigzag = base::leb128::take(bytes);
            let number = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
            Value::Number(Number::Integer(number))
        }
        packed::UNSIGNED => Value::Number(Number::Unsigned(word(bytes))),
        packed::FLOAT => Value::Number(Number::Float(f64::from_bits(word(bytes)))),
        packed::STRING => Value::String(take_sized(bytes)),
        tag => {
            let size = take_len(bytes);
            let len = take_len(bytes);
            let bytes = take(bytes, size);
            Value::of_storage(Storage::Packed { shape: Shape::of_tag(tag), len, bytes })
        }
    }
}
