//! A quicklist node: a listpack or one long element, either of which may be compressed or on disk.
//!
//! A compressed or cold node is unpacked into a temporary buffer for reading, and in place for modification. The list
//! decides which nodes to compress.

use super::ListLimits;
use crate::Shared;
use crate::chunks::ColdChunk;
use std::borrow::Cow;
use std::cell::RefCell;
use structures::Mover;
use structures::listpack::{Item, Listpack, ListpackBuf};
use structures::lzf::{self, Compressor};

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
    count: usize,
    /// Whether an attempt to compress the current contents has failed.
    is_incompressible: bool,
    body: Shared<Body>,
}

/// The contents of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Body {
    Pack(ListpackBuf),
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
    pub(super) fn open(&self) -> Part<'_> {
        match self {
            Body::Pack(pack) => Part::Pack(Cow::Borrowed(pack.as_bytes())),
            Body::Long(bytes) => Part::Long(Cow::Borrowed(bytes)),
            Body::Compressed { bytes, len, is_long } => {
                Part::of(decompressed(bytes, *len), *is_long)
            }
            Body::Cold { chunk, is_long } => Part::of(chunk.read().to_vec(), *is_long),
        }
    }
}

/// The uncompressed bytes of a node, for reading.
#[derive(Clone, Debug)]
pub enum Part<'a> {
    /// A listpack.
    Pack(Cow<'a, [u8]>),
    /// One long element.
    Long(Cow<'a, [u8]>),
}

impl Node {
    /// Creates a node with one element.
    pub(super) fn of(element: &[u8], limits: ListLimits) -> Node {
        let body = if limits.is_long(element.len()) {
            Body::Long(element.to_vec())
        } else {
            let mut pack = ListpackBuf::new();
            pack.push_back(element);
            Body::Pack(pack)
        };
        Node { count: 1, is_incompressible: false, body: body.into() }
    }

    /// Creates a node from a listpack.
    pub(super) fn of_pack(pack: ListpackBuf) -> Node {
        Node { count: pack.len(), is_incompressible: false, body: Body::Pack(pack).into() }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Returns the uncompressed size of the listpack or element, in bytes.
    pub(super) fn len_bytes(&self) -> usize {
        match &*self.body {
            Body::Pack(pack) => pack.as_bytes().len(),
            Body::Long(bytes) => bytes.len(),
            Body::Compressed { len, .. } => *len,
            Body::Cold { chunk, .. } => chunk.len(),
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match &*self.body {
            Body::Long(bytes) => bytes.capacity(),
            Body::Compressed { bytes, .. } => bytes.len(),
            Body::Pack(_) => self.len_bytes(),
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
            && !limits.exceeds_with(self.len_bytes(), self.count, len)
    }

    /// Returns whether the node can be merged with `other`.
    pub(super) fn may_join(&self, other: &Node, limits: ListLimits) -> bool {
        let bytes = self.len_bytes() + other.len_bytes();
        !self.is_long() && !other.is_long() && !limits.exceeds(bytes, self.count + other.count)
    }

    /// Returns the uncompressed bytes. O(1), or O(bytes) if they are compressed.
    pub(super) fn open(&self) -> Part<'_> {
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

    /// Calls `edit` with the node's listpack. Returns `None` without calling it if the node is a long element.
    pub(super) fn edit<T>(&mut self, edit: impl FnOnce(&mut ListpackBuf) -> T) -> Option<T> {
        self.unpack();
        self.is_incompressible = false;
        let Body::Pack(pack) = self.body.make_mut() else { return None };
        let result = edit(pack);
        self.count = pack.len();
        Some(result)
    }

    /// Replaces the contents with a long element.
    pub(super) fn set_long(&mut self, element: &[u8]) {
        self.is_incompressible = false;
        self.body = Body::Long(element.to_vec()).into();
    }

    /// Moves the listpack elements starting at index `offset` to a new node.
    pub(super) fn split_off(&mut self, offset: usize) -> Option<Node> {
        self.edit(|pack| {
            let mut tail = pack.clone();
            tail.truncate_front(offset);
            pack.truncate_back(tail.len());
            Node::of_pack(tail)
        })
    }

    /// Appends the elements of `other`.
    pub(super) fn join(&mut self, other: &Node) {
        if let Part::Pack(bytes) = other.open() {
            self.edit(|pack| pack.append(Listpack::of(&bytes)));
        }
    }

    /// Compresses the node if that saves enough space.
    pub(super) fn compress(&mut self) {
        if self.is_incompressible || self.is_compressed() || self.is_cold() {
            return;
        }
        let mut packed = Vec::new();
        if let Part::Pack(bytes) | Part::Long(bytes) = self.open()
            && bytes.len() >= COMPRESSED_BYTES_MIN
        {
            let most = bytes.len() - SAVED_BYTES_MIN;
            COMPRESSOR.with_borrow_mut(|compressor| {
                compressor.compress(&bytes, most, &mut packed);
            });
        }
        if packed.is_empty() {
            self.is_incompressible = true;
            return;
        }
        let (len, is_long) = (self.len_bytes(), self.is_long());
        self.body = Body::Compressed { bytes: packed.into(), len, is_long }.into();
    }

    /// Decompresses or loads the node in place.
    pub(super) fn unpack(&mut self) {
        if self.is_compressed() || self.is_cold() {
            let body = match self.open() {
                Part::Long(bytes) => Body::Long(bytes.into_owned()),
                Part::Pack(bytes) => Body::Pack(ListpackBuf::from_trusted(bytes.into_owned())),
            };
            self.body = body.into();
        }
    }

    /// Returns the listpack, or `None` if the node is a long element.
    pub(super) fn into_pack(mut self) -> Option<ListpackBuf> {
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

impl Part<'_> {
    fn of(bytes: Vec<u8>, is_long: bool) -> Self {
        if is_long { Part::Long(bytes.into()) } else { Part::Pack(bytes.into()) }
    }

    /// Visits the elements from index `from` towards the tail, or towards the head if `backwards` is set. Stops and
    /// returns false if `visit` returns false.
    pub(super) fn walk(
        &self,
        from: usize,
        backwards: bool,
        visit: &mut impl FnMut(Item<'_>) -> bool,
    ) -> bool {
        match self {
            Part::Pack(bytes) => walk(Listpack::of(bytes), from, backwards, visit),
            Part::Long(bytes) => visit(Item::Bytes(bytes)),
        }
    }

    /// Returns whether any element equals `wanted`.
    pub(super) fn has(&self, wanted: &[u8]) -> bool {
        match self {
            Part::Pack(bytes) => Listpack::of(bytes).find(None, wanted, 0).is_some(),
            Part::Long(bytes) => **bytes == *wanted,
        }
    }
}

/// Visits the elements of a listpack, like [`Part::walk`].
pub(super) fn walk(
    pack: Listpack<'_>,
    from: usize,
    backwards: bool,
    visit: &mut impl FnMut(Item<'_>) -> bool,
) -> bool {
    let mut at = offset_of_index(pack, from);
    if !backwards {
        return at.is_none_or(|at| pack.iter_from(at).all(visit));
    }
    while let Some(here) = at {
        if !visit(pack.get(here)) {
            return false;
        }
        at = pack.previous(here);
    }
    true
}

/// Returns the offset of the element at `index` in a listpack.
pub(super) fn offset_of_index(pack: Listpack<'_>, index: usize) -> Option<usize> {
    pack.index(isize::try_from(index).ok()?)
}

/// Removes up to `count_max` elements equal to `wanted` from a listpack, starting from the head, or from the tail if
/// `backwards` is set. Returns the number removed. O(bytes).
pub(super) fn remove_equal(
    pack: &mut ListpackBuf,
    wanted: &[u8],
    count_max: usize,
    backwards: bool,
) -> usize {
    let view = pack.view();
    let mut found = Vec::new();
    let mut next = view.find(None, wanted, 0);
    while let Some(at) = next {
        found.push(at);
        if !backwards && found.len() == count_max {
            break;
        }
        next = view.next(at).and_then(|from| view.find(Some(from), wanted, 0));
    }
    if backwards {
        found.drain(..found.len().saturating_sub(count_max));
    }
    if let [at] = found[..] {
        pack.remove(at, 1);
    } else if !found.is_empty() {
        let mut kept = ListpackBuf::with_capacity(view.as_bytes().len());
        let (mut at, mut gone) = (view.first(), found.iter().peekable());
        while let Some(here) = at {
            if gone.next_if_eq(&&here).is_none() {
                match view.get(here) {
                    Item::Int(number) => kept.push_back_int(number),
                    Item::Bytes(bytes) => kept.push_back(bytes),
                }
            }
            at = view.next(here);
        }
        *pack = kept;
    }
    found.len()
}
