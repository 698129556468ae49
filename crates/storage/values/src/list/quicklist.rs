//! A quicklist: a deque of nodes, with fast access to both ends. Indexing skips entire nodes.
//!
//! Invariants: no node is empty; the nodes within `compress_depth` of either end are uncompressed after any change made
//! with that depth; `bytes`, `cold_bytes` and `compressed` are totals over all nodes.

use super::journal::{ListJournal, NodeChange};
use super::node::{Body, Node, Part, remove_equal};
use super::{End, ListLimits};
use crate::Shared;
use crate::chunks::{Chunked, STEP_CHUNKS_MAX, SegmentBuilder, WriteSegment};
use crate::journal::{COPIED_BYTES_MAX, Journal};
use crate::relocate::{self, NODE_ELEMENTS};
use std::collections::VecDeque;
use std::ops::Range;
use structures::pack::{Element, PackBuf, Position};
use structures::{Item, Mover};

/// The number of nodes from which a new node at an end is allocated in one step. Its free space is then a small part of the list.
const PREALLOCATING_NODES_MIN: usize = 4;

/// The encoding of a long list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quicklist {
    nodes: VecDeque<Node>,
    len: usize,
    /// The heap usage of the nodes, in bytes.
    bytes: usize,
    /// The size of the nodes that are on disk.
    cold_bytes: usize,
    /// The number of compressed nodes.
    compressed: usize,
    journal: Journal<ListJournal>,
}

/// A point-in-time, copy-on-write view of the nodes of a list.
#[derive(Debug)]
pub struct SharedNodes(Vec<Shared<Body>>);

impl SharedNodes {
    /// Iterates over the nodes in order, as a snapshot has them.
    pub fn parts(&self) -> impl ExactSizeIterator<Item = Part<'_>> {
        self.0.iter().map(|body| body.open().into())
    }
}

impl Quicklist {
    /// Creates a list with `pack` as its only node.
    pub(super) fn of_pack(pack: PackBuf) -> Quicklist {
        let mut list = Quicklist::default();
        if !pack.is_empty() {
            list.len = pack.len();
            list.insert_node(0, Node::of_pack(pack));
        }
        list
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.nodes.capacity() * size_of::<Node>() + self.bytes
    }

    /// Iterates over the nodes in order, as a snapshot has them.
    pub fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        self.nodes.iter().map(|node| node.open().into())
    }

    /// Returns a list that refers to the same nodes until either is modified. O(nodes).
    pub(super) fn shared_copy(&mut self) -> Quicklist {
        let nodes = self.nodes.iter_mut().map(Node::shared_copy).collect();
        Quicklist { nodes, journal: Journal::default(), ..*self }
    }

    /// Returns copy-on-write references to the current nodes. O(nodes).
    pub fn share(&mut self) -> SharedNodes {
        SharedNodes(self.nodes.iter_mut().map(Node::share).collect())
    }

    /// Relocates the allocations that `mover` selects; see [`crate::Value::relocate`]. `reached` is a node index.
    pub(super) fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        if reached == 0 {
            mover.ring(&mut self.nodes);
        }
        relocate::through(reached, elements, |at| {
            let at = usize::try_from(at).unwrap_or(usize::MAX);
            let Some(node) = self.nodes.get_mut(at) else { return (0, 0) };
            node.relocate(mover);
            (NODE_ELEMENTS, if at + 1 < self.nodes.len() { at as u64 + 1 } else { 0 })
        })
    }

    /// Returns the number of nodes.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the total size of the nodes as uncompressed listpacks, in bytes. O(nodes).
    pub fn plain_bytes(&self) -> usize {
        self.nodes.iter().map(Node::len_bytes).sum()
    }

    /// Removes and returns the only node's pack if the list is small enough to be converted back.
    pub(super) fn take_small(&mut self, limits: ListLimits) -> Option<PackBuf> {
        let [Some(node), None] = [self.nodes.front(), self.nodes.get(1)] else { return None };
        if node.is_long() || !limits.is_half(node.len_bytes(), node.count()) {
            return None;
        }
        if let Some(journal) = self.journal.records() {
            journal.shrinks = Some(limits);
            return None;
        }
        self.nodes.pop_front()?.into_pack()
    }

    pub(super) fn is_recording(&self) -> bool {
        self.journal.is_recording()
    }

    /// Returns whether the journal is recording or is cheaper than a copy of the list.
    pub(super) fn needs_journal(&self) -> bool {
        self.is_recording()
            || self.nodes.len() > 1
            || self.bytes + self.cold_bytes > COPIED_BYTES_MAX
    }

    pub(super) fn start_journal(&mut self) {
        let Quicklist { len, compressed, .. } = *self;
        self.journal.start(|| ListJournal { len, compressed, changes: Vec::new(), shrinks: None });
    }

    /// Stops recording. Returns the limits of a postponed conversion to a pack.
    pub(super) fn commit(&mut self) -> Option<ListLimits> {
        self.journal.finish()?.shrinks
    }

    pub(super) fn roll_back(&mut self) {
        let Some(journal) = self.journal.finish() else { return };
        for change in journal.changes.into_iter().rev() {
            match change {
                NodeChange::Edited(at, node) => self.nodes[at] = node,
                NodeChange::Inserted(at) => drop(self.nodes.remove(at)),
                NodeChange::Removed(at, node) => self.nodes.insert(at, node),
                NodeChange::Pushed(at, index) => {
                    self.nodes[at].edit(|pack| cut(pack, index, 1));
                }
                NodeChange::Popped(at, index, element) => {
                    self.nodes[at].edit(|pack| insert(pack, index, &element));
                }
            }
        }
        (self.len, self.compressed) = (journal.len, journal.compressed);
        // The copy of a node has no spare capacity.
        self.count_bytes();
    }

    fn count_bytes(&mut self) {
        self.bytes = self.nodes.iter().map(Node::heap_bytes).sum();
        self.cold_bytes = self.nodes.iter().map(Node::cold_bytes).sum();
    }

    /// Visits the elements from index `from` towards the tail, or towards the head if `backwards` is set, until `visit`
    /// returns false.
    pub(super) fn walk(
        &self,
        from: usize,
        backwards: bool,
        visit: &mut impl FnMut(Item<'_>) -> bool,
    ) {
        let Some((mut at, mut offset)) = self.locate(from) else { return };
        while let Some(node) = self.nodes.get(at) {
            if !node.open().walk(offset, backwards, visit) {
                return;
            }
            if backwards {
                let Some(before) = at.checked_sub(1) else { return };
                at = before;
                offset = self.nodes[at].count() - 1;
            } else {
                at += 1;
                offset = 0;
            }
        }
    }

    /// Returns the node that contains element `index`, and the index within that node. O(nodes), from the nearer end.
    fn locate(&self, index: usize) -> Option<(usize, usize)> {
        let behind = self.len.checked_sub(index).filter(|&behind| behind > 0)?;
        if index <= self.len / 2 {
            let mut left = index;
            for (at, node) in self.nodes.iter().enumerate() {
                if left < node.count() {
                    return Some((at, left));
                }
                left -= node.count();
            }
        } else {
            let mut left = behind;
            for (at, node) in self.nodes.iter().enumerate().rev() {
                if left <= node.count() {
                    return Some((at, node.count() - left));
                }
                left -= node.count();
            }
        }
        None
    }

    /// Adds an element at an end. O(1) up to the size of a node.
    pub(super) fn push(&mut self, end: End, element: &[u8], limits: ListLimits) {
        let at = if end == End::Left { 0 } else { self.nodes.len().saturating_sub(1) };
        if self.nodes.get(at).is_some_and(|node| node.takes(element.len(), limits)) {
            let record = |node: &Node| {
                NodeChange::Pushed(at, if end == End::Left { 0 } else { node.count() })
            };
            self.change_element(at, record, |pack| push(pack, end, element));
        } else {
            let behind = if end == End::Left { 0 } else { self.nodes.len() };
            let mut node = Node::of(element, limits);
            if self.nodes.len() >= PREALLOCATING_NODES_MIN {
                node.reserve_like(&self.nodes[at]);
            }
            self.insert_node(behind, node);
        }
        self.len += 1;
        self.recompress(at, limits);
    }

    /// Appends a non-empty pack as a node.
    pub(super) fn push_pack(&mut self, pack: PackBuf, limits: ListLimits) {
        self.len += pack.len();
        self.insert_node(self.nodes.len(), Node::of_pack(pack));
        self.recompress(self.nodes.len() - 1, limits);
    }

    /// Inserts an element at `index`, or appends it if `index` is out of range.
    pub(super) fn insert(&mut self, index: usize, element: &[u8], limits: ListLimits) {
        let (at, offset) = match self.locate(index) {
            None => return self.push(End::Right, element, limits),
            Some((0, 0)) => return self.push(End::Left, element, limits),
            Some(location) => location,
        };
        if self.nodes[at].takes(element.len(), limits) {
            self.change(at, |node| node.edit(|pack| insert(pack, offset, element)));
        } else if offset == 0 && self.nodes[at - 1].takes(element.len(), limits) {
            self.change(at - 1, |node| node.edit(|pack| push(pack, End::Right, element)));
        } else {
            let at = if offset > 0 { self.split(at, offset) } else { at };
            self.insert_node(at, Node::of(element, limits));
            self.merge(at, limits);
            self.merge(at - 1, limits);
        }
        self.len += 1;
        self.recompress(at, limits);
    }

    /// Replaces the element at `index`, which must exist.
    pub(super) fn set(&mut self, index: usize, element: &[u8], limits: ListLimits) {
        let Some((at, offset)) = self.locate(index) else { return };
        let node = &self.nodes[at];
        let is_long = limits.is_long(element.len());
        let grown = node.len_bytes() + element.len();
        if node.is_long() && is_long {
            self.change(at, |node| *node = Node::of_long(element));
        } else if !node.is_long()
            && !is_long
            && (node.count() == 1 || !limits.exceeds(grown, node.count()))
        {
            self.change(at, |node| node.edit(|pack| replace(pack, offset, element)));
        } else {
            self.remove(index..index + 1, limits);
            return self.insert(index, element, limits);
        }
        self.recompress(at, limits);
    }

    /// Removes the elements in a range of indexes. O(nodes), plus a memory move in at most 2 nodes.
    pub(super) fn remove(&mut self, range: Range<usize>, limits: ListLimits) {
        let is_inner = range.start > 0 && range.end < self.len;
        let Some((mut at, mut offset)) = self.locate(range.start) else { return };
        let mut left = range.end.min(self.len) - range.start;
        self.len -= left;
        while left > 0 {
            let mut whole = at;
            while offset == 0 && self.nodes.get(whole).is_some_and(|node| node.count() <= left) {
                left -= self.nodes[whole].count();
                whole += 1;
            }
            self.remove_nodes(at..whole);
            if left > 0 {
                let count = left.min(self.nodes[at].count() - offset);
                if range.len() == 1 && !is_inner {
                    self.pop(at, offset);
                } else {
                    self.change(at, |node| node.edit(|pack| cut(pack, offset, count)));
                }
                left -= count;
                at += 1;
            }
            offset = 0;
        }
        let at = at.min(self.nodes.len()).saturating_sub(1);
        if is_inner {
            self.merge(at, limits);
        }
        self.recompress(at, limits);
    }

    /// Removes up to `count_max` elements equal to `wanted`, starting from the head, or from the tail if `backwards` is
    /// set. Returns the number removed. O(bytes).
    pub(super) fn remove_equal(
        &mut self,
        wanted: &[u8],
        count_max: usize,
        backwards: bool,
        limits: ListLimits,
    ) -> usize {
        let mut removed = 0;
        let mut is_gone = vec![false; self.nodes.len()];
        for step in 0..self.nodes.len() {
            if removed == count_max {
                break;
            }
            let at = if backwards { self.nodes.len() - 1 - step } else { step };
            let node = &self.nodes[at];
            if !node.open().has(wanted) {
                continue;
            }
            let left = count_max - removed;
            let mut count = 1;
            if !node.is_long() {
                let edit = |pack: &mut _| remove_equal(pack, wanted, left, backwards);
                count = self.change(at, |node| node.edit(edit)).unwrap_or(0);
            }
            is_gone[at] = self.nodes[at].is_long() || self.nodes[at].count() == 0;
            removed += count;
        }
        self.len -= removed;
        if is_gone.contains(&true) {
            for (node, is_gone) in std::mem::take(&mut self.nodes).into_iter().zip(is_gone) {
                if !is_gone {
                    self.nodes.push_back(node);
                } else if let Some(journal) = self.journal.records() {
                    journal.changes.push(NodeChange::Removed(self.nodes.len(), node));
                }
            }
        }
        self.count_bytes();
        self.compressed = self.nodes.iter().filter(|node| node.is_compressed()).count();
        for at in 0..self.nodes.len() {
            self.recompress_node(at, limits);
        }
        removed
    }

    /// Returns the size of the cold nodes that [`Quicklist::remove_equal`] would move into memory, at most. O(bytes).
    pub fn loaded_by_removing(&self, wanted: &[u8], count_max: usize, backwards: bool) -> usize {
        let last = self.nodes.len().saturating_sub(1);
        let nodes =
            (0..=last).filter_map(|at| self.nodes.get(if backwards { last - at } else { at }));
        let changed = nodes.filter(|node| node.open().has(wanted)).take(count_max);
        changed.filter(|node| !node.is_long()).map(Node::cold_bytes).sum()
    }

    /// Returns an upper bound on the size of `count` elements at `end`, without reading cold nodes. O(their nodes).
    pub fn bytes_at(&self, end: End, count: usize) -> usize {
        let mut nodes = self.nodes.iter();
        let mut seen = 0;
        let mut bytes = 0;
        while seen < count
            && let Some(node) = if end == End::Left { nodes.next() } else { nodes.next_back() }
        {
            (seen, bytes) = (seen + node.count(), bytes + node.len_bytes());
        }
        bytes
    }

    /// Removes the element at `offset` of the first or last node, which has others.
    fn pop(&mut self, at: usize, offset: usize) {
        let record = |node: &Node| {
            let mut element = Box::default();
            node.open().walk(offset, false, &mut |item: Item<'_>| {
                element = item.bytes(&mut itoa::Buffer::new()).into();
                false
            });
            NodeChange::Popped(at, offset, element)
        };
        self.change_element(at, record, |pack| cut(pack, offset, 1));
    }

    /// Like [`Quicklist::change`], for an edit that `record` can describe without a copy of the node.
    fn change_element(
        &mut self,
        at: usize,
        record: impl FnOnce(&Node) -> NodeChange,
        edit: impl FnOnce(&mut PackBuf),
    ) {
        let node = &self.nodes[at];
        match self.journal.records() {
            Some(journal) if journal.records_element(node) => journal.changes.push(record(node)),
            Some(journal) => journal.node_changes(at, node),
            None => {}
        }
        self.apply(at, |node| node.edit(edit));
    }

    /// Records a node in the journal and modifies it.
    fn change<T>(&mut self, at: usize, change: impl FnOnce(&mut Node) -> T) -> T {
        if let Some(journal) = self.journal.records() {
            journal.node_changes(at, &self.nodes[at]);
        }
        self.apply(at, change)
    }

    /// Modifies a node and updates the totals.
    fn apply<T>(&mut self, at: usize, change: impl FnOnce(&mut Node) -> T) -> T {
        let node = &mut self.nodes[at];
        let bytes = node.heap_bytes();
        let compressed = usize::from(node.is_compressed());
        let cold_bytes = node.cold_bytes();
        let result = change(node);
        self.cold_bytes = self.cold_bytes + node.cold_bytes() - cold_bytes;
        self.bytes = self.bytes + node.heap_bytes() - bytes;
        self.compressed = self.compressed + usize::from(node.is_compressed()) - compressed;
        result
    }

    fn insert_node(&mut self, at: usize, node: Node) {
        self.bytes += node.heap_bytes();
        self.compressed += usize::from(node.is_compressed());
        self.nodes.insert(at, node);
        if let Some(journal) = self.journal.records() {
            journal.changes.push(NodeChange::Inserted(at));
        }
    }

    fn remove_nodes(&mut self, range: Range<usize>) {
        let at = range.start;
        for node in self.nodes.drain(range) {
            self.bytes -= node.heap_bytes();
            self.cold_bytes -= node.cold_bytes();
            self.compressed -= usize::from(node.is_compressed());
            if let Some(journal) = self.journal.records() {
                journal.changes.push(NodeChange::Removed(at, node));
            }
        }
    }

    /// Splits a node before its element at `offset`, which must not be 0. Returns the index of the new node.
    fn split(&mut self, at: usize, offset: usize) -> usize {
        if let Some(tail) = self.change(at, |node| node.split_off(offset)) {
            self.insert_node(at + 1, tail);
        }
        at + 1
    }

    /// Merges a node with the next one if they are small enough.
    fn merge(&mut self, at: usize, limits: ListLimits) {
        let (Some(node), Some(next)) = (self.nodes.get(at), self.nodes.get(at + 1)) else { return };
        if !node.may_join(next, limits) {
            return;
        }
        let next = next.clone();
        self.change(at, |node| node.join(&next));
        self.remove_nodes(at + 1..at + 2);
    }

    /// Compresses or decompresses nodes after a change at `at`, according to their distance from the ends. O(depth).
    fn recompress(&mut self, at: usize, limits: ListLimits) {
        let depth = limits.compress_depth;
        let count = self.nodes.len();
        if depth == 0 || (self.compressed == 0 && depth.saturating_mul(2) >= count) {
            return;
        }
        for outer in 0..depth.min(count) {
            self.recompress_node(outer, limits);
            self.recompress_node(count - 1 - outer, limits);
        }
        // A change moves the boundaries by at most 2 nodes.
        for near in [at, depth, count.saturating_sub(depth + 1)] {
            for at in near.saturating_sub(2)..=near.saturating_add(2) {
                self.recompress_node(at, limits);
            }
        }
    }

    fn recompress_node(&mut self, at: usize, limits: ListLimits) {
        let depth = limits.compress_depth;
        let count = self.nodes.len();
        if depth == 0 || at >= count {
            return;
        }
        if at < depth || count - at <= depth {
            if self.nodes[at].is_compressed() {
                self.change(at, Node::unpack);
            }
        } else if !self.nodes[at].is_compressed() && !self.nodes[at].is_cold() {
            self.change(at, Node::compress);
        }
    }
}

impl Chunked for Quicklist {
    fn chunk_count(&self) -> usize {
        self.nodes.len()
    }

    fn cold_bytes(&self) -> usize {
        self.cold_bytes
    }

    fn movable_bytes(&self) -> usize {
        let mut nodes = self.nodes.iter();
        let ends = [nodes.next(), nodes.next_back()];
        self.bytes - ends.into_iter().flatten().map(Node::heap_bytes).sum::<usize>()
    }

    fn offload(&mut self, cursor: u128, write: WriteSegment<'_>) -> u128 {
        let last = self.nodes.len().saturating_sub(1);
        let mut start = usize::try_from(cursor).unwrap_or(last).max(1).min(last);
        let end = last.min(start + STEP_CHUNKS_MAX);
        while start < end && !self.nodes[start].is_movable() {
            start += 1;
        }
        let mut builder = SegmentBuilder::default();
        let mut at = start;
        while at < end && !builder.is_full() && self.nodes[at].is_movable() {
            builder.add(&self.nodes[at].open().bytes, self.nodes[at].count());
            at += 1;
        }
        for (at, chunk) in (start..).zip(builder.finish(write)) {
            self.apply(at, |node| node.set_cold(chunk));
        }
        if at < last { at as u128 } else { 0 }
    }
}

/// Adds an element at one end of a pack.
pub(super) fn push(pack: &mut PackBuf, end: End, element: &[u8]) {
    let added = [Element::of(element)];
    match end {
        End::Left => pack.splice(Position::START, 0, &added),
        End::Right => pack.push(&added),
    }
}

/// Inserts an element at `index` of a pack, or appends it if `index` is out of range.
pub(super) fn insert(pack: &mut PackBuf, index: usize, element: &[u8]) {
    pack.splice(pack.view().position(index), 0, &[Element::of(element)]);
}

/// Replaces the element at `index` of a pack, which must exist.
pub(super) fn replace(pack: &mut PackBuf, index: usize, element: &[u8]) {
    pack.splice(pack.view().position(index), 1, &[Element::of(element)]);
}

/// Removes up to `count` elements from a pack, starting at `index`.
pub(super) fn cut(pack: &mut PackBuf, index: usize, count: usize) {
    pack.remove(pack.view().position(index), count);
}

#[cfg(test)]
impl Quicklist {
    /// Asserts that the totals and the compression state satisfy the invariants.
    pub(super) fn check_totals(&self, limits: ListLimits) {
        let compressed = self.nodes.iter().filter(|node| node.is_compressed()).count();
        assert_eq!(self.bytes, self.nodes.iter().map(Node::heap_bytes).sum::<usize>());
        assert_eq!(self.cold_bytes, self.nodes.iter().map(Node::cold_bytes).sum::<usize>());
        assert_eq!(self.compressed, compressed);
        let depth = limits.compress_depth;
        for (at, node) in self.nodes.iter().enumerate() {
            let is_outer = depth == 0 || at < depth || self.nodes.len() - at <= depth;
            assert!(!(is_outer && node.is_compressed()), "node {at} of {}", self.nodes.len());
            assert!(
                is_outer
                    || node.is_compressed()
                    || node.is_cold()
                    || node.is_known_incompressible(),
                "node {at}"
            );
        }
    }
}
