//! A large array or object: a sequence of chunks that are shared copy-on-write.
//!
//! A chunk is either a leaf, which holds consecutive small items in the packed encoding, or one large child. An edit
//! rewrites the leaves around it. If it changes the number of items, it also renumbers the chunks that follow.
//!
//! Invariants:
//! 1. No chunk is empty, and a chunk's `start` is the number of items before it.
//! 2. An object's `names` has exactly one entry for each member.
//! 3. `chunk_bytes` is the sum of the sizes of the chunks.

mod names;

use crate::document::{Document, PACKED_BYTES_MAX};
use crate::packed::{self, Shape};
use crate::value::{Value, split_items};
use names::NameIndex;
use std::ops::Range;
use std::sync::Arc;
use values::RelocationStep;

/// A leaf exceeds this size only if it holds a single item.
const LEAF_BYTES_MAX: usize = 2048;
/// Bounds the scan for an item within a leaf. A typed array needs no scan.
const LEAF_ITEMS_MAX: usize = 128;
/// The memory that a chunk uses in addition to its items.
const CHUNK_OVERHEAD_BYTES: usize = size_of::<Chunk>() + 2 * size_of::<usize>();

/// The name, which is empty in an array, and the value of an item.
pub(crate) type Item<'a> = (&'a [u8], Value<'a>);

#[derive(Clone, Debug)]
pub(crate) struct Tree {
    shape: Shape,
    len: usize,
    chunks: Vec<Chunk>,
    chunk_bytes: usize,
    names: NameIndex,
    /// Set when a typed array is stored anywhere below this tree, and never cleared.
    may_have_typed_array: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Chunk {
    start: usize,
    pub(crate) content: Content,
}

#[derive(Clone, Debug)]
pub(crate) enum Content {
    Leaf(Arc<[u8]>),
    Child(Arc<Child>),
}

/// An item that is too large for a leaf.
#[derive(Clone, Debug)]
pub(crate) struct Child {
    pub(crate) name: Box<[u8]>,
    pub(crate) document: Document,
}

impl Chunk {
    fn size(&self) -> usize {
        CHUNK_OVERHEAD_BYTES
            + match &self.content {
                Content::Leaf(bytes) => bytes.len(),
                Content::Child(child) => {
                    size_of::<Child>() + child.name.len() + child.document.size()
                }
            }
    }
}

impl Tree {
    pub(crate) fn new<'a>(shape: Shape, items: impl Iterator<Item = Item<'a>>) -> Tree {
        let names = NameIndex::default();
        let chunks = Vec::new();
        let mut tree =
            Tree { shape, len: 0, chunks, chunk_bytes: 0, names, may_have_typed_array: false };
        tree.splice(0..0, items);
        tree.chunks.shrink_to_fit();
        tree
    }

    pub(crate) fn shape(&self) -> Shape {
        self.shape
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the memory usage in bytes. O(1).
    pub(crate) fn size(&self) -> usize {
        size_of::<Tree>() + self.chunk_bytes + self.names.size()
    }

    pub(crate) fn may_have_typed_array(&self) -> bool {
        self.may_have_typed_array
    }

    /// Returns the positions of the members that may have `name`.
    pub(crate) fn candidates(&self, name: &[u8]) -> impl Iterator<Item = usize> {
        self.names.candidates(name)
    }

    /// Returns the leaf that contains `position`, the chunks after it, and the number of items to skip in the leaf.
    pub(crate) fn seek(&self, position: usize) -> (&[u8], &[Chunk], usize) {
        let chunks =
            if position < self.len { &self.chunks[self.chunk_at(position)..] } else { &[] };
        match chunks {
            [Chunk { start, content: Content::Leaf(bytes) }, rest @ ..] => {
                (bytes, rest, position - start)
            }
            _ => (&[], chunks, 0),
        }
    }

    /// Edits the item at `position` in place if it is a large child. Returns whether it is one.
    pub(crate) fn edit_child(
        &mut self,
        position: usize,
        adds_typed_array: bool,
        edit: impl FnOnce(&mut Document),
    ) -> bool {
        let at = self.chunk_at(position);
        let Content::Child(child) = &mut self.chunks[at].content else { return false };
        let document = &mut Arc::make_mut(child).document;
        self.chunk_bytes -= document.size();
        edit(document);
        self.chunk_bytes += document.size();
        self.may_have_typed_array |= adds_typed_array;
        if document.packed().is_some() {
            let shrunk = Arc::clone(child);
            let item = (&*shrunk.name, shrunk.document.root());
            self.splice(position..position + 1, std::iter::once(item));
        }
        true
    }

    /// Records that the member `name` is about to be removed from `position` or overwritten.
    pub(crate) fn unindex(&mut self, name: &[u8], position: usize) {
        self.names.remove(name, position);
    }

    /// Replaces the items in `range`. In an object, the positions of the other members must not change, and the caller
    /// passes the names that disappear to [`Tree::unindex`].
    pub(crate) fn splice<'a>(
        &mut self,
        range: Range<usize>,
        items: impl Iterator<Item = Item<'a>>,
    ) {
        // The adjacent chunks are included so that small leaves are merged.
        let first = self.chunk_at(range.start).saturating_sub(1);
        let window = first..self.chunks.len().min(self.chunk_at(range.end) + 2);
        let start = self.chunks.get(first).map_or(0, |chunk| chunk.start);
        let mut writer = ChunkWriter::new(self.shape, start);
        self.copy_to(&mut writer, window.clone(), 0..range.start);
        for (name, value) in items {
            if self.shape == Shape::Object {
                self.names.insert(name, writer.position());
            }
            self.may_have_typed_array = self.may_have_typed_array || value.has_typed_array();
            writer.push_item(name, value);
        }
        let added = writer.position() - range.start;
        self.copy_to(&mut writer, window.clone(), range.end..self.len);
        let chunks = writer.finish();

        self.chunk_bytes += chunks.iter().map(Chunk::size).sum::<usize>();
        let after = first + chunks.len();
        self.chunk_bytes -= self.chunks.splice(window, chunks).map(|old| old.size()).sum::<usize>();
        if added != range.len() {
            self.len = self.len + added - range.len();
            for chunk in &mut self.chunks[after..] {
                chunk.start = chunk.start + added - range.len();
            }
            self.chunks.shrink_to(4 * self.chunks.len());
        }
    }

    /// Returns the index of the chunk that contains `position`, or of the last chunk.
    fn chunk_at(&self, position: usize) -> usize {
        self.chunks.partition_point(|chunk| chunk.start <= position).saturating_sub(1)
    }

    /// Passes the items of the chunks in `window` whose positions are in `range` to `writer`.
    fn copy_to(&self, writer: &mut ChunkWriter, window: Range<usize>, range: Range<usize>) {
        for at in window {
            let Chunk { start, content } = &self.chunks[at];
            let end = self.chunks.get(at + 1).map_or(self.len, |next| next.start);
            let (from, to) = (range.start.max(*start), range.end.min(end));
            match content {
                _ if from >= to => {}
                Content::Child(child) => writer.push_child(Arc::clone(child)),
                Content::Leaf(bytes) => {
                    let mut run = split_items(self.shape, bytes, from - start).1;
                    if to < end {
                        run = split_items(self.shape, run, to - from).0;
                    }
                    writer.push_run(run, to - from);
                }
            }
        }
    }

    /// Relocates the leaves of `step`. O(chunks).
    pub(crate) fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        for chunk in &mut self.chunks {
            match &mut chunk.content {
                Content::Leaf(leaf) if !step.take(1).is_empty() => step.mover.shared(leaf),
                Content::Leaf(_) => {}
                Content::Child(child) => {
                    if let Some(child) = Arc::get_mut(child) {
                        child.document.relocate_parts(step);
                    }
                }
            }
        }
    }
}

/// Groups items into chunks.
struct ChunkWriter {
    shape: Shape,
    chunks: Vec<Chunk>,
    /// The position, the number of items and the bytes of the unfinished leaf.
    start: usize,
    count: usize,
    leaf: Vec<u8>,
    item: Vec<u8>,
}

impl ChunkWriter {
    fn new(shape: Shape, start: usize) -> ChunkWriter {
        let leaf = Vec::with_capacity(LEAF_BYTES_MAX);
        ChunkWriter { shape, chunks: Vec::new(), start, count: 0, leaf, item: Vec::new() }
    }

    fn position(&self) -> usize {
        self.start + self.count
    }

    fn push_item(&mut self, name: &[u8], value: Value<'_>) {
        if value.size() > PACKED_BYTES_MAX {
            let child = Child { name: name.into(), document: Document::from(value) };
            return self.push_child(Arc::new(child));
        }
        let mut item = std::mem::take(&mut self.item);
        item.clear();
        packed::push_item(&mut item, self.shape, name, value);
        self.push_run(&item, 1);
        self.item = item;
    }

    fn push_run(&mut self, bytes: &[u8], count: usize) {
        let is_scanned = !matches!(self.shape, Shape::Typed(_));
        if self.leaf.len() + bytes.len() > LEAF_BYTES_MAX
            || (is_scanned && self.count + count > LEAF_ITEMS_MAX)
        {
            self.flush();
        }
        self.leaf.extend_from_slice(bytes);
        self.count += count;
    }

    fn push_child(&mut self, child: Arc<Child>) {
        self.flush();
        self.chunks.push(Chunk { start: self.start, content: Content::Child(child) });
        self.start += 1;
    }

    fn flush(&mut self) {
        if self.count > 0 {
            let content = Content::Leaf(self.leaf.as_slice().into());
            self.chunks.push(Chunk { start: self.start, content });
            self.start += std::mem::take(&mut self.count);
            self.leaf.clear();
        }
    }

    fn finish(mut self) -> Vec<Chunk> {
        self.flush();
        self.chunks
    }
}
