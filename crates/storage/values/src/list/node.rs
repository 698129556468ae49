//! A quicklist node: a pack or one long element, either of which may be compressed or on disk.
//!
//! A compressed or cold node is unpacked into a temporary buffer for reading, and in place for modification. The list
//! decides which nodes to compress.

use super::ListLimits;
use crate::Shared;
use crate::chunks::ColdChunk;
use std::borrow::Cow;
use std::cell::RefCell;
use structures::lzf::{self, Compressor};
use structures::pack::{Element, Pack, PackBuf, Position};
use structures::{Item, Mover};

/// The minimum size, in bytes, at which compression is attempted.
const COMPRESSED_BYTES_MIN: usize = 48;

/// The minimum number of bytes that compression must save.
const SAVED_BYTES_MIN: usize = 8;

thread_local! {
    static COMPRESSOR: RefCell<Compressor> = RefCell::default();
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    count: u32,
    /// The size of the contents as a listpack, or of the long element. The limits refer to this size.
    len_bytes: usize,
    /// Whether an attempt to compress the current contents has failed.
    is_incompressible: bool,
    body: Shared<Body>,
}

/// The contents of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Body {
    Pack(PackBuf),
    Long(Vec<u8>),
    Compressed { bytes: Box<[u8]>, len: usize, is_long: bool },
    Cold { chunk: ColdChunk, is_long: bool },
}

impl Default for Body {
    fn default() -> Body {
        Body::Long(Vec::new())
    }
}

impl Body {
    /// Returns the uncompressed bytes. O(1), or O(bytes) if they are compressed.
    pub(super) fn open(&self) -> Contents<'_> {
        let (bytes, is_long) = match self {
            Body::Pack(pack) => (Cow::Borrowed(pack.as_bytes()), false),
            Body::Long(bytes) => (Cow::Borrowed(&bytes[..]), true),
            Body::Compressed { bytes, len, is_long } => {
                (decompressed(bytes, *len).into(), *is_long)
            }
            Body::Cold { chunk, is_long } => (chunk.read().to_vec().into(), *is_long),
        };
        Contents { bytes, is_long }
    }
}

/// The uncompressed bytes of a node, for reading.
#[derive(Debug)]
pub(super) struct Contents<'a> {
    /// A pack, or one long element.
    pub(super) bytes: Cow<'a, [u8]>,
    is_long: bool,
}

/// A node as a snapshot has it.
#[derive(Clone, Debug)]
pub enum Part<'a> {
    /// A listpack.
    Listpack(Vec<u8>),
    /// One long element.
    Long(Cow<'a, [u8]>),
}

impl Node {
    /// Returns a node that refers to the same contents until either is modified.
    pub(super) fn shared_copy(&mut self) -> Node {
        Node { body: self.share(), ..*self }
    }

    /// Creates a node with one element.
    pub(super) fn of(element: &[u8], limits: ListLimits) -> Node {
        if limits.is_long(element.len()) {
            Node::of_long(element)
        } else {
            Node::of_pack(PackBuf::of(&[Element::of(element)]))
        }
    }

    /// Creates a node with one long element.
    pub(super) fn of_long(element: &[u8]) -> Node {
        let body = Body::Long(element.to_vec()).into();
        Node { count: 1, len_bytes: element.len(), is_incompressible: false, body }
    }

    /// Creates a node from a pack.
    pub(super) fn of_pack(mut pack: PackBuf) -> Node {
        pack.shrink_to_fit();
        let (count, len_bytes) = measure(pack.view());
        Node { count, len_bytes, is_incompressible: false, body: Body::Pack(pack).into() }
    }

    /// Provides space for a new pack to become as large as the pack of `other`.
    pub(super) fn reserve_like(&mut self, other: &Node) {
        if let (Body::Pack(own), Body::Pack(other)) = (self.body.make_mut(), &*other.body) {
            own.reserve(other.as_bytes().len());
        }
    }

    #[inline]
    pub(super) fn count(&self) -> usize {
        self.count as usize
    }

    /// Returns the size of the contents as an uncompressed listpack, or of the long element, in bytes.
    pub(super) fn len_bytes(&self) -> usize {
        self.len_bytes
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match &*self.body {
            Body::Long(bytes) => bytes.capacity(),
            Body::Compressed { bytes, .. } => bytes.len(),
            Body::Pack(pack) => pack.heap_bytes(),
            Body::Cold { .. } => 0,
        }
    }

    pub(super) fn cold_bytes(&self) -> usize {
        if let Body::Cold { chunk, .. } = &*self.body { chunk.len() } else { 0 }
    }

    pub(super) fn is_cold(&self) -> bool {
        matches!(*self.body, Body::Cold { .. })
    }

    /// Returns whether moving the contents to disk would free memory.
    pub(super) fn is_movable(&mut self) -> bool {
        !self.is_cold() && self.body.unique_mut().is_some()
    }

    /// Replaces the contents by `chunk`, which has their uncompressed bytes.
    pub(super) fn set_cold(&mut self, chunk: ColdChunk) {
        self.body = Body::Cold { chunk, is_long: self.is_long() }.into();
    }

    pub(super) fn is_long(&self) -> bool {
        matches!(
            *self.body,
            Body::Long(_)
                | Body::Compressed { is_long: true, .. }
                | Body::Cold { is_long: true, .. }
        )
    }

    pub(super) fn is_compressed(&self) -> bool {
        matches!(*self.body, Body::Compressed { .. })
    }

    /// Returns whether the current contents are known to be incompressible.
    #[cfg(test)]
    pub(super) fn is_known_incompressible(&self) -> bool {
        self.is_incompressible
    }

    /// Returns whether an element of `len` bytes can be added to the node.
    pub(super) fn takes(&self, len: usize, limits: ListLimits) -> bool {
        !self.is_long()
            && !limits.is_long(len)
            && !limits.exceeds_with(self.len_bytes, self.count(), len)
    }

    /// Returns whether the node can be merged with `other`.
    pub(super) fn may_join(&self, other: &Node, limits: ListLimits) -> bool {
        let bytes = self.len_bytes() + other.len_bytes();
        !self.is_long() && !other.is_long() && !limits.exceeds(bytes, self.count() + other.count())
    }

    /// Returns the uncompressed bytes. O(1), or O(bytes) if they are compressed.
    pub(super) fn open(&self) -> Contents<'_> {
        self.body.open()
    }

    /// Returns a copy-on-write reference to the current contents.
    pub(super) fn share(&mut self) -> Shared<Body> {
        self.body.handle(|body| matches!(body, Body::Cold { .. }))
    }

    /// Relocates the buffer if `mover` selects it, unless a snapshot scan holds a reference to it.
    pub(super) fn relocate(&mut self, mover: &mut Mover) {
        match self.body.unique_mut() {
            Some(Body::Pack(pack)) => pack.relocate(mover),
            Some(Body::Long(bytes)) => mover.vec(bytes),
            Some(Body::Compressed { bytes, .. }) => mover.bytes(bytes),
            Some(Body::Cold { .. }) | None => {}
        }
    }

    /// Calls `edit` with the node's pack. Returns `None` without calling it if the node is a long element.
    pub(super) fn edit<T>(&mut self, edit: impl FnOnce(&mut PackBuf) -> T) -> Option<T> {
        self.unpack();
        self.is_incompressible = false;
        let Body::Pack(pack) = self.body.make_mut() else { return None };
        let result = edit(pack);
        (self.count, self.len_bytes) = measure(pack.view());
        Some(result)
    }

    /// Moves the elements of the pack starting at index `offset` to a new node.
    pub(super) fn split_off(&mut self, offset: usize) -> Option<Node> {
        self.edit(|pack| {
            let mut tail = pack.clone();
            tail.remove(Position::START, offset);
            pack.remove(pack.view().position(offset), tail.len());
            Node::of_pack(tail)
        })
    }

    /// Appends the elements of `other`.
    pub(super) fn join(&mut self, other: &Node) {
        if let Some(more) = other.open().pack() {
            self.edit(|pack| pack.append(more));
        }
    }

    /// Compresses the node if that saves enough space.
    pub(super) fn compress(&mut self) {
        if self.is_incompressible || self.is_compressed() || self.is_cold() {
            return;
        }
        let mut packed = Vec::new();
        let Contents { bytes, is_long } = self.open();
        let len = bytes.len();
        if len >= COMPRESSED_BYTES_MIN {
            let most = len - SAVED_BYTES_MIN;
            COMPRESSOR.with_borrow_mut(|compressor| {
                compressor.compress(&bytes, most, &mut packed);
            });
        }
        if packed.is_empty() {
            self.is_incompressible = true;
            return;
        }
        self.body = Body::Compressed { bytes: packed.into(), len, is_long }.into();
    }

    /// Decompresses or loads the node in place.
    pub(super) fn unpack(&mut self) {
        if self.is_compressed() || self.is_cold() {
            let Contents { bytes, is_long } = self.open();
            let bytes = bytes.into_owned();
            let body =
                if is_long { Body::Long(bytes) } else { Body::Pack(PackBuf::from_trusted(bytes)) };
            self.body = body.into();
        }
    }

    /// Returns the pack, or `None` if the node is a long element.
    pub(super) fn into_pack(mut self) -> Option<PackBuf> {
        self.unpack();
        match self.body.into_owned() {
            Body::Pack(pack) => Some(pack),
            Body::Long(_) | Body::Compressed { .. } | Body::Cold { .. } => None,
        }
    }
}

fn decompressed(bytes: &[u8], len: usize) -> Vec<u8> {
    lzf::decompress(bytes, len).expect("the node was compressed by this module")
}

/// Returns the number of elements of a node's pack, and its size as a listpack.
fn measure(pack: Pack<'_>) -> (u32, usize) {
    (u32::try_from(pack.len()).expect("the size of a node is limited"), pack.listpack_len())
}

impl Contents<'_> {
    /// Returns the pack, unless the node is a long element.
    fn pack(&self) -> Option<Pack<'_>> {
        (!self.is_long).then(|| Pack::of(&self.bytes))
    }

    /// Visits the elements from index `from` towards the tail, or towards the head if `backwards` is set. Stops and
    /// returns false if `visit` returns false.
    pub(super) fn walk(
        &self,
        from: usize,
        backwards: bool,
        visit: &mut impl FnMut(Item<'_>) -> bool,
    ) -> bool {
        match self.pack() {
            Some(pack) => walk(pack, from, backwards, visit),
            None => visit(Item::Bytes(&self.bytes)),
        }
    }

    /// Returns whether any element equals `wanted`.
    pub(super) fn has(&self, wanted: &[u8]) -> bool {
        match self.pack() {
            Some(pack) => pack.find::<1>(Position::START, wanted).is_some(),
            None => *self.bytes == *wanted,
        }
    }
}

impl<'a> From<Contents<'a>> for Part<'a> {
    fn from(contents: Contents<'a>) -> Part<'a> {
        match contents.pack() {
            Some(pack) => Part::Listpack(pack.to_listpack()),
            None => Part::Long(contents.bytes),
        }
    }
}

/// Visits the elements of a pack, like [`Contents::walk`].
pub(super) fn walk(
    pack: Pack<'_>,
    from: usize,
    backwards: bool,
    visit: &mut impl FnMut(Item<'_>) -> bool,
) -> bool {
    if backwards {
        from >= pack.len() || pack.range(Position::START, pack.position(from + 1)).rev().all(visit)
    } else {
        pack.range(pack.position(from), pack.end()).all(visit)
    }
}

/// Removes up to `count_max` elements equal to `wanted` from a pack, starting from the head, or from the tail if
/// `backwards` is set. Returns the number removed. O(bytes).
pub(super) fn remove_equal(
    pack: &mut PackBuf,
    wanted: &[u8],
    count_max: usize,
    backwards: bool,
) -> usize {
    let view = pack.view();
    let mut found = Vec::new();
    let mut next = view.find::<1>(Position::START, wanted);
    while let Some(at) = next {
        found.push(at);
        if !backwards && found.len() == count_max {
            break;
        }
        next = view.forward(at, 1).and_then(|from| view.find::<1>(from, wanted));
    }
    if backwards {
        found.drain(..found.len().saturating_sub(count_max));
    }
    if let [at] = found[..] {
        pack.remove(at, 1);
    } else if !found.is_empty() {
        let mut removed = found.iter().map(|at| at.index()).peekable();
        let mut indexes = 0..;
        pack.remove_groups(1, |_| {
            indexes.next().is_some_and(|index| removed.next_if_eq(&index).is_some())
        });
    }
    found.len()
}
