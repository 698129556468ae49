//! The query language: its syntax tree, and the evaluation of that tree on an index.

mod columns;
pub(crate) mod expansion;
pub(crate) mod explain;
mod filters;
pub(crate) mod hits;
mod lexer;
pub(crate) mod matcher;
mod nearest;
pub(crate) mod parser;
pub(crate) mod plan;
mod proximity;
pub(crate) mod scorer;
mod terms;

use crate::arguments::Bytes;
use crate::schema::definition::Definition;
use crate::schema::field::FieldMask;
use crate::text::pattern::Pattern;
use geoshape::{Relation, Shape};
use std::sync::Arc;
use values::geo::Position;

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    pub(crate) children: Vec<Node>,
    /// The number of levels below this node when it was parsed.
    height: usize,
    /// The TEXT fields that words are searched in.
    pub(crate) mask: FieldMask,
    pub(crate) weight: f64,
    pub(crate) slop: Option<u32>,
    pub(crate) in_order: Option<bool>,
    pub(crate) phonetic: Option<bool>,
}

/// What a node matches. A field is identified by its position in the schema.
#[derive(Clone, Debug)]
pub(crate) enum Kind {
    Nothing,
    All,
    /// A word, or a tag.
    Term(Bytes),
    /// A term that was derived from a word.
    Expansion(Bytes),
    Pattern(Pattern),
    And,
    Phrase,
    Or,
    Not,
    Optional,
    /// Any of the children, as tags of a field.
    Tags(usize),
    Range(usize, Range),
    Circle(usize, Circle),
    Shape(usize, Relation, Arc<Shape>, Bytes),
    Missing(usize),
    Keys(Vec<Bytes>),
    /// The nearest documents, among those that match the child if there is one.
    Vector(Box<VectorQuery>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Range {
    pub(crate) min: Bound,
    pub(crate) max: Bound,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bound {
    pub(crate) value: f64,
    pub(crate) is_exclusive: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Circle {
    pub(crate) center: Position,
    pub(crate) radius: f64,
    /// The name of the radius's unit, and its length in meters.
    pub(crate) unit: (&'static str, f64),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Reach {
    Nearest(usize),
    Radius(f64),
}

#[derive(Clone, Debug)]
pub(crate) struct VectorQuery {
    pub(crate) field: usize,
    pub(crate) vector: hnsw::Vector,
    /// The name of the parameter with the vector.
    pub(crate) parameter: Bytes,
    pub(crate) reach: Reach,
    /// The property that receives the distance.
    pub(crate) yields: Option<Bytes>,
    pub(crate) ef: usize,
    pub(crate) epsilon: f64,
    /// Compare the vector with every candidate, instead of searching the graph.
    pub(crate) is_exact: bool,
    /// The options as they were given.
    pub(crate) options: Vec<(Bytes, Bytes)>,
}

impl From<Kind> for Node {
    fn from(kind: Kind) -> Node {
        Node::new(kind, Vec::new())
    }
}

impl Node {
    pub(crate) fn new(kind: Kind, children: Vec<Node>) -> Node {
        let height = children.iter().map(|child| child.height + 1).max().unwrap_or(0);
        Node {
            kind,
            children,
            height,
            mask: FieldMask::MAX,
            weight: 1.0,
            slop: None,
            in_order: None,
            phonetic: None,
        }
    }

    /// Limits the search for words to the fields in `mask`.
    pub(crate) fn restrict(&mut self, mask: FieldMask) {
        self.mask &= mask;
        self.children.iter_mut().for_each(|child| child.restrict(mask));
    }

    /// Adds conditions, as one level of the tree. They apply before the search for the nearest vectors.
    pub(crate) fn require(&mut self, conditions: &[Node]) {
        let [first, others @ ..] = conditions else { return };
        if self.nearest().is_none() {
            let mut children = vec![std::mem::replace(self, Kind::Nothing.into())];
            children.extend_from_slice(conditions);
            *self = Node::new(Kind::And, children);
        } else if let Some(child) = self.children.first_mut() {
            child.require(conditions);
        } else {
            self.children.push(first.clone());
            self.require(others);
        }
    }

    /// Returns the number of results, if this is a KNN query.
    pub(crate) fn nearest(&self) -> Option<usize> {
        match &self.kind {
            Kind::Vector(query) => {
                if let Reach::Nearest(count) = query.reach {
                    Some(count)
                } else {
                    None
                }
            }
            _ => None,
        }
    }

    /// Visits this node and its descendants, and those of a node only if `visit` returns true for it.
    pub(crate) fn walk<'a>(&'a self, visit: &mut impl FnMut(&'a Node) -> bool) {
        if visit(self) {
            self.children.iter().for_each(|child| child.walk(visit));
        }
    }

    /// Returns the terms and patterns that can contribute words to a match.
    pub(crate) fn words(&self) -> Vec<&Node> {
        let mut words = Vec::new();
        self.walk(&mut |node| {
            if matches!(node.kind, Kind::Term(_) | Kind::Expansion(_) | Kind::Pattern(_)) {
                words.push(node);
            }
            !matches!(node.kind, Kind::Not | Kind::Tags(_))
        });
        words
    }

    /// Returns the keys of INKEYS.
    pub(crate) fn keys(&self) -> Vec<&Bytes> {
        let mut keys = Vec::new();
        self.walk(&mut |node| {
            if let Kind::Keys(own) = &node.kind {
                keys.extend(own);
            }
            true
        });
        keys
    }

    /// Returns the number of leading fields that include all those that the query names. A word without a field names all
    /// TEXT fields only if `includes_new_fields` holds.
    pub(crate) fn fields(
        &self,
        definition: &Definition,
        includes_new_fields: impl Fn() -> bool,
    ) -> usize {
        let mut count = 0;
        let mut mask = 0;
        let mut has_plain_word = false;
        self.walk(&mut |node| {
            match &node.kind {
                Kind::Term(_) | Kind::Expansion(_) | Kind::Pattern(_)
                    if node.mask == FieldMask::MAX =>
                {
                    has_plain_word = true;
                }
                Kind::Term(_) | Kind::Expansion(_) | Kind::Pattern(_) => mask |= node.mask,
                Kind::Tags(field)
                | Kind::Range(field, _)
                | Kind::Circle(field, _)
                | Kind::Shape(field, ..)
                | Kind::Missing(field) => {
                    count = count.max(field + 1);
                }
                Kind::Vector(query) => count = count.max(query.field + 1),
                _ => {}
            }
            !matches!(node.kind, Kind::Tags(_))
        });
        if has_plain_word && includes_new_fields() {
            mask = FieldMask::MAX;
        }
        count.max(
            definition
                .fields
                .iter()
                .rposition(|field| field.mask & mask != 0)
                .map_or(0, |last| last + 1),
        )
    }

    /// Returns the vector queries, this node's first.
    pub(crate) fn vector_queries(&self) -> Vec<&VectorQuery> {
        let mut queries = Vec::new();
        self.walk(&mut |node| {
            if let Kind::Vector(query) = &node.kind {
                queries.push(&**query);
            }
            true
        });
        queries
    }
}

impl Range {
    #[inline]
    pub(crate) fn contains(self, value: f64) -> bool {
        !self.is_above(value) && !self.is_below(value)
    }

    /// Returns whether the range starts after `value`.
    #[inline]
    pub(crate) fn is_above(self, value: f64) -> bool {
        if self.min.is_exclusive { value <= self.min.value } else { value < self.min.value }
    }

    /// Returns whether the range ends before `value`.
    #[inline]
    pub(crate) fn is_below(self, value: f64) -> bool {
        if self.max.is_exclusive { value >= self.max.value } else { value > self.max.value }
    }
}
