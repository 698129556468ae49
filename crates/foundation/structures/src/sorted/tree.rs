//! A counted B+ tree of items ordered by (score, member). The tree does not own the members; see `sorted`.
//!
//! Invariants: only the root can be empty; all leaves have the same depth; a child's `count` is the number of items in
//! its subtree, and its `first` is the first of them.

use super::leaf::{Item, Leaf, Member};
use crate::Mover;
use std::cmp::Ordering;

/// The maximum number of items in a leaf and of children in an inner node.
const WIDTH: usize = 64;
/// The width of the nodes that are filled in order, which leaves space for a few insertions.
const DENSE_WIDTH: usize = WIDTH - 4;

#[derive(Debug)]
struct Child {
    node: Box<Node>,
    count: usize,
    first: Item,
}

impl Child {
    fn of(node: Node) -> Option<Child> {
        let count = node.count();
        let first = node.first()?;
        Some(Child { node: Box::new(node), count, first })
    }
}

#[derive(Debug)]
enum Node {
    Leaf(Leaf),
    Inner(Vec<Child>),
}

impl Default for Node {
    fn default() -> Node {
        Node::Leaf(Leaf::default())
    }
}

impl Node {
    fn count(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.members().len(),
            Node::Inner(children) => children.iter().map(|child| child.count).sum(),
        }
    }

    fn first(&self) -> Option<Item> {
        match self {
            Node::Leaf(leaf) => leaf.members().first().copied().map(Item::of),
            Node::Inner(children) => children.first().map(|child| child.first),
        }
    }

    fn width(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.members().len(),
            Node::Inner(children) => children.len(),
        }
    }

    /// Inserts an item. Returns the new right sibling if the node was split.
    fn insert(&mut self, item: Item, member: &[u8]) -> Option<Node> {
        match self {
            Node::Leaf(leaf) => {
                let at = leaf.search(item.score, |other| other < member);
                if leaf.members().len() < WIDTH {
                    leaf.insert(at, item);
                    return None;
                }
                let mut items = Vec::with_capacity(WIDTH + 1);
                items.extend(leaf.items());
                items.insert(at, item);
                let (left, right) = items.split_at(split_point(at));
                *leaf = Leaf::of(left);
                Some(Node::Leaf(Leaf::of(right)))
            }
            Node::Inner(children) => {
                let at = place(children, item.score, member);
                let child = &mut children[at];
                if !child.first.precedes(item.score, |other| other < member) {
                    child.first = item;
                }
                child.count += 1;
                let fresh = child.node.insert(item, member).and_then(Child::of)?;
                child.count -= fresh.count;
                children.insert(at + 1, fresh);
                (children.len() > WIDTH).then(|| {
                    let right = children.split_off(split_point(at + 1));
                    children.shrink_to_fit();
                    Node::Inner(right)
                })
            }
        }
    }

    /// Replaces the pointer of an item without changing its position.
    fn repoint(&mut self, item: Item, member: &[u8]) {
        match self {
            Node::Leaf(leaf) => {
                leaf.repoint(leaf.search(item.score, |other| other < member), item.member);
            }
            Node::Inner(children) => {
                let at = place(children, item.score, member);
                let child = &mut children[at];
                child.node.repoint(item, member);
                child.first = child.node.first().unwrap_or(child.first);
            }
        }
    }

    /// Relocates the nodes on the path to the leaf that contains `rank`. `first` is the rank of the first item in this
    /// subtree. Returns the first rank after that leaf.
    fn relocate(&mut self, rank: usize, first: usize, mover: &mut Mover) -> usize {
        match self {
            Node::Leaf(leaf) => {
                leaf.relocate(mover);
                first + leaf.members().len()
            }
            Node::Inner(children) => {
                if rank == first {
                    mover.vec(children);
                }
                let mut first = first;
                for child in children {
                    if rank < first + child.count {
                        if rank == first {
                            mover.boxed(&mut child.node);
                        }
                        return child.node.relocate(rank, first, mover);
                    }
                    first += child.count;
                }
                first
            }
        }
    }

    /// Removes an item, which must be present. Returns whether it was the first one.
    fn remove(&mut self, item: Item, member: &[u8]) -> bool {
        match self {
            Node::Leaf(leaf) => {
                let at = leaf.position(item).expect("the tree has an item for each entry");
                leaf.remove(at);
                at == 0
            }
            Node::Inner(children) => {
                let at = place(children, item.score, member);
                let child = &mut children[at];
                let was_first = child.node.remove(item, member);
                child.count -= 1;
                if was_first {
                    match child.node.first() {
                        Some(first) => child.first = first,
                        None => drop(children.remove(at)),
                    }
                }
                join(children, at);
                was_first && at == 0
            }
        }
    }
}

/// Returns the index at which a full node is split after an insertion at the index `at`. Insertions at the end usually
/// continue there, so the left node then stays nearly full.
fn split_point(at: usize) -> usize {
    if at == WIDTH { DENSE_WIDTH } else { WIDTH / 2 }
}

/// Returns the index of the child that contains, or would contain, (score, member).
fn place(children: &[Child], score: f64, member: &[u8]) -> usize {
    let starts_before = |child: &Child| child.first.precedes(score, |other| other <= member);
    children.partition_point(starts_before).saturating_sub(1)
}

/// Merges child `at` with its next or previous sibling if their combined size is small.
fn join(children: &mut Vec<Child>, at: usize) {
    let left = if at + 1 < children.len() { at } else { at.saturating_sub(1) };
    let [a, b] = [left, left + 1].map(|one| children.get(one).map(|child| child.node.width()));
    if a.zip(b).is_none_or(|(a, b)| a + b > WIDTH / 2) {
        return;
    }
    let right = children.remove(left + 1);
    let target = &mut children[left];
    target.count += right.count;
    match (&mut *target.node, *right.node) {
        (Node::Leaf(leaf), Node::Leaf(more)) => {
            *leaf = Leaf::of(&leaf.items().chain(more.items()).collect::<Vec<_>>());
        }
        (Node::Inner(children), Node::Inner(more)) => children.extend(more),
        _ => unreachable!("all leaves have the same depth"),
    }
}

/// The tree.
#[derive(Debug, Default)]
pub(super) struct Tree {
    root: Node,
}

impl Tree {
    /// Creates a tree of distinct items in any order.
    pub(super) fn of(mut items: Vec<Item>) -> Tree {
        // The stable sort merges runs, such as the inputs of a union.
        items.sort_by(|one, other| {
            let scores = one.score.partial_cmp(&other.score).unwrap_or(Ordering::Equal);
            scores.then_with(|| one.member.entry().key().cmp(other.member.entry().key()))
        });
        let leaves = items.chunks(DENSE_WIDTH).map(Leaf::of);
        let mut level: Vec<Node> = leaves.map(Node::Leaf).collect();
        while level.len() > 1 {
            let parents = 0..level.len().div_ceil(DENSE_WIDTH);
            let mut children = level.into_iter().filter_map(Child::of);
            level = parents
                .map(|_| Node::Inner(children.by_ref().take(DENSE_WIDTH).collect()))
                .collect();
        }
        level.pop().map_or_else(Tree::default, |root| Tree { root })
    }

    pub(super) fn insert(&mut self, item: Item) {
        if let Some(right) = self.root.insert(item, item.member.entry().key()) {
            let left = std::mem::take(&mut self.root);
            let children = [left, right].into_iter().filter_map(Child::of).collect();
            self.root = Node::Inner(children);
        }
    }

    /// Updates the item with this score and member to point to `item.member`, the new address of the same entry. The
    /// old address must still be readable.
    pub(super) fn repoint(&mut self, item: Item) {
        self.root.repoint(item, item.member.entry().key());
    }

    /// Relocates the nodes that start on the path to `rank`. Returns the first rank after that leaf, or `None` after
    /// the last leaf.
    pub(super) fn relocate(&mut self, rank: usize, mover: &mut Mover) -> Option<usize> {
        let count = self.root.count();
        let behind = self.root.relocate(rank, 0, mover);
        (rank < behind && behind < count).then_some(behind)
    }

    /// Removes an item, which must be present.
    pub(super) fn remove(&mut self, item: Item) {
        self.root.remove(item, item.member.entry().key());
        while let Node::Inner(children) = &mut self.root {
            match (children.len(), children.pop()) {
                (1, Some(only)) => self.root = *only.node,
                (_, Some(last)) => return children.push(last),
                (_, None) => self.root = Node::default(),
            }
        }
    }

    /// Returns the leaf that contains `rank`, and the index of the item in it.
    pub(super) fn leaf(&self, mut rank: usize) -> Option<(&[Member], usize)> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => {
                    return (rank < leaf.members().len()).then_some((leaf.members(), rank));
                }
                Node::Inner(children) => {
                    let mut found = None;
                    for child in children {
                        if rank < child.count {
                            found = Some(&*child.node);
                            break;
                        }
                        rank -= child.count;
                    }
                    node = found?;
                }
            }
        }
    }

    /// Returns the length of the prefix of items that satisfy `is_before`. `search` returns that length for a leaf.
    pub(super) fn partition(
        &self,
        is_before: impl Fn(&Item) -> bool,
        search: impl FnOnce(&Leaf) -> usize,
    ) -> usize {
        let mut node = &self.root;
        let mut rank = 0;
        loop {
            match node {
                Node::Leaf(leaf) => return rank + search(leaf),
                Node::Inner(children) => {
                    let at = children.partition_point(|child| is_before(&child.first));
                    let Some(at) = at.checked_sub(1) else { return rank };
                    rank += children[..at].iter().map(|child| child.count).sum::<usize>();
                    node = &children[at].node;
                }
            }
        }
    }
}
