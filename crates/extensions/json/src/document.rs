//! An owned JSON value, and the edits that commands make to it.
//!
//! A value of up to 8 KB is packed bytes, which an edit rewrites. A larger container is a [`Tree`] and a larger string
//! has its own buffer; both are shared copy-on-write, so that `Clone` is O(1). They become packed again below 4 KB.

#[cfg(test)]
mod tests;

use crate::location::Step;
use crate::number::Number;
use crate::packed::{self, Shape};
use crate::tree::{Item, Tree};
use crate::value::{Value, split_items};
use std::ops::Range;
use std::sync::Arc;
use values::RelocationStep;

/// The size above which a value is no longer packed.
pub(crate) const PACKED_BYTES_MAX: usize = 8 << 10;

/// A JSON document.
#[derive(Clone, Debug)]
pub struct Document(Form);

#[derive(Clone, Debug)]
enum Form {
    Packed(Vec<u8>),
    String(Arc<Vec<u8>>),
    Tree(Arc<Tree>),
}

/// A change to one value. It cannot fail: the command has validated it against the value.
#[derive(Debug)]
pub(crate) enum Edit<'a> {
    Replace(Value<'a>),
    /// Replaces a range of an array's elements.
    Splice(Range<usize>, &'a [Value<'a>]),
    /// Appends a member that the object does not have.
    Add(&'a [u8], Value<'a>),
    /// Removes an element or a member. As in Redis, an object's last member takes the position of the removed one.
    Remove(Step),
    /// Appends to a string.
    Append(&'a [u8]),
}

impl Edit<'_> {
    fn adds_typed_array(&self) -> bool {
        match self {
            Edit::Replace(value) | Edit::Add(_, value) => value.has_typed_array(),
            Edit::Splice(_, values) => values.iter().any(|value| value.has_typed_array()),
            Edit::Remove(_) | Edit::Append(_) => false,
        }
    }
}

impl From<Value<'_>> for Document {
    /// Copies a value. A tree is shared instead.
    fn from(value: Value<'_>) -> Document {
        let is_large = value.size() > PACKED_BYTES_MAX;
        Document(match value {
            Value::String(text) if is_large => Form::String(Arc::new(text.to_vec())),
            Value::Array(all) | Value::Object(all) if is_large => Form::Tree(match all.tree() {
                Some(tree) => Arc::clone(tree),
                None => Arc::new(Tree::new(all.shape(), all.items())),
            }),
            _ => {
                let mut bytes = Vec::with_capacity(value.size() + 4);
                packed::push_value(&mut bytes, value);
                Form::Packed(bytes)
            }
        })
    }
}

impl Document {
    /// Returns the root value.
    pub fn root(&self) -> Value<'_> {
        match &self.0 {
            Form::Packed(bytes) => Value::unpack(bytes),
            Form::String(text) => Value::String(text),
            Form::Tree(tree) => Value::of_tree(tree),
        }
    }

    /// Creates a document from a packed value of any size.
    pub(crate) fn from_packed(bytes: Vec<u8>) -> Document {
        let value = Value::unpack(&bytes);
        if value.size() > PACKED_BYTES_MAX { value.into() } else { Document(Form::Packed(bytes)) }
    }

    /// Returns the bytes of a small document.
    pub(crate) fn packed(&self) -> Option<&[u8]> {
        if let Form::Packed(bytes) = &self.0 { Some(bytes) } else { None }
    }

    /// Returns the heap usage in bytes. O(1).
    pub(crate) fn size(&self) -> usize {
        match &self.0 {
            Form::Packed(bytes) => bytes.len(),
            Form::String(text) => text.len() + size_of::<Vec<u8>>(),
            Form::Tree(tree) => tree.size(),
        }
    }

    /// Applies `edit` to the value at `location`. Does nothing if an earlier edit has removed that value.
    pub(crate) fn apply(&mut self, location: &[Step], edit: &Edit<'_>) {
        let Some((step, rest)) = location.split_first() else { return self.apply_to_root(edit) };
        let Some((position, _)) = step.find(self.root()) else { return };
        if let Form::Tree(tree) = &mut self.0
            && Arc::make_mut(tree)
                .edit_child(position, edit.adds_typed_array(), |child| child.apply(rest, edit))
        {
            return self.pack_if_small();
        }
        let range = position..position + 1;
        if let ([], Edit::Replace(value)) = (rest, edit) {
            self.splice(range, &[(step.name(), *value)]);
        } else if let Some(child) = self.root().container().and_then(|all| all.get(position)) {
            let mut child = Document::from(child);
            child.apply(rest, edit);
            self.splice(range, &[(step.name(), child.root())]);
        }
    }

    fn apply_to_root(&mut self, edit: &Edit<'_>) {
        let len = self.root().container().map_or(0, crate::Container::len);
        match edit {
            Edit::Replace(value) => *self = Document::from(*value),
            Edit::Splice(range, values) => {
                let items: Vec<_> = values.iter().map(|&value| (&[][..], value)).collect();
                self.splice(range.clone(), &items);
            }
            Edit::Add(name, value) => self.splice(len..len, &[(name, *value)]),
            Edit::Remove(step) => match (step, step.find(self.root())) {
                (_, None) => {}
                (Step::Index(_), Some((position, _))) => self.splice(position..position + 1, &[]),
                (Step::Name(name), Some((position, _))) => self.remove_member(name, position, len),
            },
            Edit::Append(tail) => {
                if let Form::String(text) = &mut self.0 {
                    Arc::make_mut(text).extend_from_slice(tail);
                } else if let Value::String(text) = self.root() {
                    *self = Document::from(Value::String(&[text, tail].concat()));
                }
            }
        }
    }

    fn remove_member(&mut self, name: &[u8], position: usize, len: usize) {
        let last = self.root().object().and_then(|object| object.items_from(len - 1).next());
        let Some((last_name, last)) = last else { return };
        let moved = (position < len - 1).then(|| (last_name.to_vec(), Document::from(last)));
        if let Form::Tree(tree) = &mut self.0 {
            let tree = Arc::make_mut(tree);
            tree.unindex(name, position);
            if let Some((name, _)) = &moved {
                tree.unindex(name, len - 1);
            }
        }
        self.splice(len - 1..len, &[]);
        if let Some((name, value)) = &moved {
            self.splice(position..position + 1, &[(name, value.root())]);
        }
    }

    /// Replaces the items in `range` of the root container.
    fn splice(&mut self, range: Range<usize>, items: &[Item<'_>]) {
        let Some(old) = self.root().container() else { return };
        let len = old.len() - range.len() + items.len();
        let shape = shape_with(old.shape(), items, range.len() == old.len());
        if shape != old.shape() {
            let before = old.items().take(range.start);
            let after = old.items_from(range.end);
            let mut bytes = Vec::new();
            let start = packed::open(&mut bytes);
            for (name, value) in before.chain(items.iter().copied()).chain(after) {
                packed::push_item(&mut bytes, shape, name, value);
            }
            packed::close(&mut bytes, start, shape, len);
            *self = Document::from_packed(bytes);
        } else if let Some(body) = old.packed() {
            let (before, rest) = split_items(shape, body, range.start);
            let mut bytes = Vec::with_capacity(body.len() + 64);
            let start = packed::open(&mut bytes);
            bytes.extend_from_slice(before);
            for &(name, value) in items {
                packed::push_item(&mut bytes, shape, name, value);
            }
            bytes.extend_from_slice(split_items(shape, rest, range.len()).1);
            packed::close(&mut bytes, start, shape, len);
            *self = Document::from_packed(bytes);
        } else if let Form::Tree(tree) = &mut self.0 {
            Arc::make_mut(tree).splice(range, items.iter().copied());
            self.pack_if_small();
        }
    }

    fn pack_if_small(&mut self) {
        if self.size() < PACKED_BYTES_MAX / 2 {
            *self = Document::from(self.root());
        }
    }

    /// Passes the allocations that only this document references to the mover of `step`.
    pub(crate) fn relocate_parts(&mut self, step: &mut RelocationStep<'_>) {
        match &mut self.0 {
            Form::Packed(bytes) => step.mover.vec(bytes),
            Form::String(text) => step.mover.shared_vec(text),
            Form::Tree(tree) => Arc::get_mut(tree).into_iter().for_each(|tree| tree.relocate(step)),
        }
    }
}

/// Returns the shape of a container after `items` are stored in it. A typed array widens instead of rounding them, and
/// becomes an ordinary array if it receives anything but floats or loses all of its elements.
fn shape_with(shape: Shape, items: &[Item<'_>], replaces_all: bool) -> Shape {
    let widened = items.iter().fold(shape, |shape, (_, value)| match (shape, value) {
        (Shape::Typed(precision), Value::Number(Number::Float(number))) => {
            Shape::Typed(precision.widened(*number))
        }
        (Shape::Typed(_), _) => Shape::Array,
        _ => shape,
    });
    let is_reset = replaces_all && (items.is_empty() || widened != shape);
    if is_reset && shape != Shape::Object { Shape::Array } else { widened }
}
