//! Lists: elements in insertion order, accessible from both ends.
//!
//! A short list is a [pack](structures::pack). A list that outgrows one node becomes a deque of nodes
//! ([`Quicklist`]). It is converted back when a single node remains that is at most 50% full.

mod journal;
mod limits;
mod node;
mod quicklist;

pub use limits::ListLimits;
pub use node::Part;
pub use quicklist::{Quicklist, SharedNodes};

use crate::chunks::Chunked;
use crate::journal::Journaled;
use crate::{Collection, Kind, Value};
use std::ops::Range;
use structures::listpack::Listpack;
use structures::pack::{Pack, PackBuf};
use structures::{Item, Mover};

/// One end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The head.
    Left,
    /// The tail.
    Right,
}

/// A list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct List(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    Packed(PackBuf),
    Large(Box<Quicklist>),
}

/// A view of a list.
#[derive(Clone, Copy, Debug)]
pub enum ListRef<'a> {
    /// A pack.
    Packed(Pack<'a>),
    /// A quicklist.
    Large(&'a Quicklist),
}

impl Default for List {
    fn default() -> List {
        List(Form::Packed(PackBuf::default()))
    }
}

impl List {
    /// See [`Object::shared_copy`](crate::Object::shared_copy).
    pub(crate) fn shared_copy(&mut self) -> List {
        match &mut self.0 {
            Form::Large(large) => List(Form::Large(Box::new(large.shared_copy()))),
            Form::Packed(_) => self.clone(),
        }
    }

    /// Appends the elements of a listpack from an external source, as one node if possible. O(bytes).
    pub fn push_listpack(&mut self, listpack: Listpack<'_>, limits: ListLimits) {
        let bytes = listpack.as_bytes().len();
        let len = listpack.len();
        if listpack.is_empty() || limits.exceeds(bytes, len) {
            let mut digits = itoa::Buffer::new();
            listpack.iter().for_each(|item| self.push(End::Right, item.bytes(&mut digits), limits));
            return;
        }
        let pack = PackBuf::of_listpack(listpack);
        match &mut self.0 {
            Form::Packed(own) if own.is_empty() => *own = pack,
            Form::Packed(own)
                if !limits.exceeds(own.view().listpack_len() + bytes, own.len() + len) =>
            {
                own.append(pack.view());
            }
            _ => {
                self.grow(bytes, len, limits);
                if let Form::Large(list) = &mut self.0 {
                    list.push_pack(pack, limits);
                }
            }
        }
    }

    /// Prepares for `count` more elements with a total of `bytes` bytes. Converts a pack that would become too
    /// large to a quicklist.
    pub fn grow(&mut self, bytes: usize, count: usize, limits: ListLimits) {
        if let Form::Packed(pack) = &mut self.0
            && limits.exceeds(pack.view().listpack_len().saturating_add(bytes), pack.len() + count)
        {
            self.0 = Form::Large(Box::new(Quicklist::of_pack(std::mem::take(pack))));
        }
    }

    /// Adds an element at an end.
    pub fn push(&mut self, end: End, element: &[u8], limits: ListLimits) {
        self.grow(element.len(), 1, limits);
        match &mut self.0 {
            Form::Packed(pack) => quicklist::push(pack, end, element),
            Form::Large(list) => list.push(end, element, limits),
        }
    }

    /// Inserts an element at `index`, or appends it if `index` is out of range.
    pub fn insert(&mut self, index: usize, element: &[u8], limits: ListLimits) {
        self.grow(element.len(), 1, limits);
        match &mut self.0 {
            Form::Packed(pack) => quicklist::insert(pack, index, element),
            Form::Large(list) => list.insert(index, element, limits),
        }
    }

    /// Replaces the element at `index`. Returns false if `index` is out of range.
    pub fn set(&mut self, index: usize, element: &[u8], limits: ListLimits) -> bool {
        if index >= self.as_ref().len() {
            return false;
        }
        self.grow(element.len(), 1, limits);
        match &mut self.0 {
            Form::Packed(pack) => quicklist::replace(pack, index, element),
            Form::Large(list) => list.set(index, element, limits),
        }
        self.shrink(limits);
        true
    }

    /// Removes the elements in a range of indexes.
    pub fn remove(&mut self, range: Range<usize>, limits: ListLimits) {
        match &mut self.0 {
            Form::Packed(pack) => quicklist::cut(pack, range.start, range.len()),
            Form::Large(list) => list.remove(range, limits),
        }
        self.shrink(limits);
    }

    /// Removes up to `count` elements from one end.
    pub fn remove_at(&mut self, end: End, count: usize, limits: ListLimits) {
        let len = self.as_ref().len();
        let count = count.min(len);
        let from = if end == End::Left { 0 } else { len - count };
        self.remove(from..from + count, limits);
    }

    /// Removes up to `count_max` elements equal to `wanted`, starting from the head, or from the tail if `backwards` is
    /// set. Returns the number removed.
    pub fn remove_equal(
        &mut self,
        wanted: &[u8],
        count_max: usize,
        backwards: bool,
        limits: ListLimits,
    ) -> usize {
        let removed = match &mut self.0 {
            Form::Packed(pack) => node::remove_equal(pack, wanted, count_max, backwards),
            Form::Large(list) => list.remove_equal(wanted, count_max, backwards, limits),
        };
        self.shrink(limits);
        removed
    }

    /// Converts a quicklist that has become small to a pack.
    fn shrink(&mut self, limits: ListLimits) {
        if let Form::Large(list) = &mut self.0
            && let Some(pack) = list.take_small(limits)
        {
            self.0 = Form::Packed(pack);
        }
    }

    /// Returns copy-on-write references to the nodes, or `None` if the list is a pack. O(nodes).
    pub fn share(&mut self) -> Option<SharedNodes> {
        match &mut self.0 {
            Form::Packed(_) => None,
            Form::Large(list) => Some(list.share()),
        }
    }
}

impl<'a> ListRef<'a> {
    /// Returns the number of elements.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            ListRef::Packed(pack) => pack.len(),
            ListRef::Large(list) => list.len(),
        }
    }

    /// Returns whether there are no elements.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns the name that OBJECT ENCODING reports.
    pub const fn encoding(self) -> &'static str {
        match self {
            ListRef::Packed(_) => "listpack",
            ListRef::Large(_) => "quicklist",
        }
    }

    /// Visits the elements from index `from` towards the tail, until `visit` returns false.
    pub fn walk(self, from: usize, visit: impl FnMut(Item<'_>) -> bool) {
        self.walk_either(from, false, visit);
    }

    /// Visits the elements from index `from` towards the head, until `visit` returns false.
    pub fn walk_back(self, from: usize, visit: impl FnMut(Item<'_>) -> bool) {
        self.walk_either(from, true, visit);
    }

    fn walk_either(self, from: usize, backwards: bool, mut visit: impl FnMut(Item<'_>) -> bool) {
        match self {
            ListRef::Packed(pack) => {
                node::walk(pack, from, backwards, &mut visit);
            }
            ListRef::Large(list) => list.walk(from, backwards, &mut visit),
        }
    }

    /// Returns the element at `index`.
    pub fn get(self, index: usize) -> Option<Vec<u8>> {
        let mut found = None;
        self.walk(index, |item| {
            found = Some(item.to_vec());
            false
        });
        found
    }

    /// Returns the nodes as a snapshot has them. O(bytes).
    pub fn parts(self) -> Vec<Part<'a>> {
        match self {
            ListRef::Packed(pack) => vec![Part::Listpack(pack.to_listpack())],
            ListRef::Large(list) => list.parts().collect(),
        }
    }
}

impl Value for List {
    fn kind(&self) -> Kind {
        Kind::List
    }

    fn is_empty(&self) -> bool {
        self.as_ref().is_empty()
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Packed(pack) => pack.heap_bytes(),
            Form::Large(list) => size_of::<Quicklist>() + list.heap_bytes(),
        }
    }

    fn chunked(&self) -> Option<&dyn Chunked> {
        if let Form::Large(list) = &self.0 { Some(&**list) } else { None }
    }

    fn chunked_mut(&mut self) -> Option<&mut dyn Chunked> {
        if let Form::Large(list) = &mut self.0 { Some(&mut **list) } else { None }
    }

    fn journaled(&self) -> Option<&dyn Journaled> {
        matches!(&self.0, Form::Large(list) if list.needs_journal()).then_some(self)
    }

    fn journaled_mut(&mut self) -> Option<&mut dyn Journaled> {
        self.journaled().is_some().then_some(self)
    }

    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        match &mut self.0 {
            Form::Packed(pack) => {
                pack.relocate(mover);
                0
            }
            Form::Large(list) => {
                mover.boxed(list);
                list.relocate(reached, elements, mover)
            }
        }
    }
}

impl Journaled for List {
    fn is_recording(&self) -> bool {
        matches!(&self.0, Form::Large(list) if list.is_recording())
    }

    fn start_journal(&mut self) {
        if let Form::Large(list) = &mut self.0 {
            list.start_journal();
        }
    }

    fn commit(&mut self) {
        if let Form::Large(list) = &mut self.0
            && let Some(limits) = list.commit()
        {
            self.shrink(limits);
        }
    }

    fn roll_back(&mut self) {
        if let Form::Large(list) = &mut self.0 {
            list.roll_back();
        }
    }
}

impl Collection for List {
    const KIND: Kind = Kind::List;
    type Ref<'a> = ListRef<'a>;

    #[inline]
    fn view(_form: u8, bytes: &[u8]) -> ListRef<'_> {
        ListRef::Packed(Pack::of(bytes))
    }

    #[inline]
    fn as_ref(&self) -> ListRef<'_> {
        match &self.0 {
            Form::Packed(pack) => ListRef::Packed(pack.view()),
            Form::Large(list) => ListRef::Large(list),
        }
    }

    fn unpack(_form: u8, bytes: &[u8]) -> List {
        List(Form::Packed(PackBuf::for_editing(bytes)))
    }

    fn packed(&self) -> Option<(u8, &[u8])> {
        match &self.0 {
            Form::Packed(pack) => Some((0, pack.as_bytes())),
            Form::Large(_) => None,
        }
    }
}

#[cfg(test)]
mod tests;
