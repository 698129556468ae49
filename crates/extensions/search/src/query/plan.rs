//! A query that is bound to a snapshot of its index. Everything that depends on more than one segment is done here: terms
//! are looked up and weighted by their rarity, and the nearest vectors are found.

use super::matcher::{Matcher, Scoring};
use super::scorer::Scorer;
use super::terms::Terms;
use super::{Kind, Node, Range, VectorQuery};
use crate::arguments::Bytes;
use crate::error::Result;
use crate::index::contents::Position;
use crate::schema::definition::flag;
use crate::schema::field::option;
use ahash::AHashMap;
use geoshape::{Relation, Shape};
use std::sync::Arc;
use values::geo;

/// The work of decoding, scoring and ranking one posting, for a clock.
const WORK_PER_POSTING: usize = 2;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(super) root: Operator,
    pub(crate) scoring: Scoring,
    /// The distances of the vector queries that yield one, by name and position.
    pub(crate) distances: AHashMap<Bytes, AHashMap<Position, f64>>,
    /// A pattern matched more terms than the limit.
    pub(crate) is_truncated: bool,
    /// The bounds of the operators' scores also bound the final score.
    pub(super) is_bounded: bool,
    /// What all scores are divided by.
    pub(super) divisor: f64,
}

/// A node of a plan.
#[derive(Debug)]
pub(super) struct Operator {
    pub(super) operation: Operation,
    pub(super) children: Vec<Operator>,
    pub(super) weight: f64,
    /// The estimated number of matches.
    pub(super) cost: usize,
}

#[derive(Debug)]
pub(super) enum Operation {
    All,
    Terms(Terms),
    /// The order in which the children are evaluated, and how close their words must be.
    And(Vec<usize>, Option<Proximity>),
    Or,
    Not,
    Optional,
    Filter(usize, Filter),
    Missing(usize),
    /// These documents, in ascending order.
    Keys(Vec<Position>),
    /// These documents, in ascending order, with the scores of the child if there is one.
    Near(Vec<Position>),
}

/// A condition on a column.
#[derive(Debug)]
pub(super) enum Filter {
    Range(Range),
    /// A circle, and the ranges of geohashes that cover it.
    Circle(geo::Search, Vec<Range>),
    Shape(Relation, Arc<Shape>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Proximity {
    pub(super) slop: u32,
    pub(super) in_order: bool,
}

impl Plan {
    pub(crate) fn matches_all(&self) -> bool {
        matches!(self.root.operation, Operation::All)
    }

    /// Returns the estimated work of reading the posting lists, for a clock.
    pub(crate) fn work(&self) -> usize {
        self.root.postings().saturating_mul(WORK_PER_POSTING)
    }

    /// Returns the estimated number of matches.
    pub(crate) fn cost(&self) -> usize {
        self.root.cost
    }
}

impl Operator {
    fn leaf(operation: Operation, cost: usize) -> Operator {
        Operator { operation, children: Vec::new(), weight: 1.0, cost }
    }

    /// Returns the estimated number of postings that are read. An intersection reads as many of each child as of the shortest.
    fn postings(&self) -> usize {
        let each = self.children.iter().map(Operator::postings);
        match &self.operation {
            Operation::Terms(terms) => terms.postings,
            Operation::And(..) => each.map(|own| own.min(self.cost)).sum(),
            _ => each.sum(),
        }
    }

    /// Returns the leaves that can contribute words to a match, with their weights.
    pub(super) fn words(&self) -> Vec<(&Terms, f64)> {
        match &self.operation {
            Operation::Terms(terms) if terms.field.is_none() => vec![(terms, self.weight)],
            Operation::Not => Vec::new(),
            _ => self.children.iter().flat_map(Operator::words).collect(),
        }
    }
}

impl Matcher<'_> {
    /// Plans the query `root`. Its matches have scores only if `is_scored`.
    pub(crate) fn plan(&self, root: &Node, is_scored: bool) -> Result<Plan> {
        let mut plan = Plan {
            root: Operator::leaf(Operation::Or, 0),
            scoring: if is_scored { Scoring::All } else { Scoring::None },
            distances: AHashMap::new(),
            is_truncated: false,
            is_bounded: self.options.scorer == Scorer::Bm25,
            divisor: 1.0,
        };
        plan.root = self.operator(&mut plan, root, None, &[])?;
        if is_scored && self.options.scorer == Scorer::Bm25Normalized {
            let mut highest = f64::MIN_POSITIVE;
            for part in self.view.part_numbers() {
                highest = self
                    .matches(&plan, part, None, Scoring::All)?
                    .scores
                    .into_iter()
                    .fold(highest, f64::max);
            }
            plan.divisor = highest;
        }
        Ok(plan)
    }

    /// Plans `node`, whose terms are tags if there is a `field`. Only its matches among those of `context` matter.
    fn operator(
        &self,
        plan: &mut Plan,
        node: &Node,
        field: Option<usize>,
        context: &[&Operator],
    ) -> Result<Operator> {
        self.clock.spend(16)?;
        plan.is_bounded &= node.weight >= 0.0 && node.weight.is_finite();
        let all = self.view.len;
        let leaf = Operator::leaf;
        let filter = |field: usize, filter| {
            // The column of a number exists for sorting even with NOINDEX.
            let is_indexed = !self.definition.fields[field].has(option::NO_INDEX);
            if is_indexed {
                leaf(Operation::Filter(field, filter), all)
            } else {
                leaf(Operation::Or, 0)
            }
        };
        let operator = match &node.kind {
            Kind::Nothing => leaf(Operation::Or, 0),
            Kind::All => leaf(Operation::All, all.saturating_add(1)),
            Kind::Term(_) | Kind::Expansion(_) | Kind::Pattern(_) => {
                let terms = self.terms(plan, node, field)?;
                Operator { cost: terms.postings, ..leaf(Operation::Terms(terms), 0) }
            }
            Kind::And | Kind::Phrase => self.intersection(plan, node, context)?,
            Kind::Or | Kind::Tags(_) | Kind::Not | Kind::Optional => {
                let field = if let Kind::Tags(field) = node.kind { Some(field) } else { None };
                let children =
                    node.children.iter().map(|child| self.operator(plan, child, field, context));
                let children = children.collect::<Result<Vec<_>>>()?;
                let (operation, cost) = match node.kind {
                    Kind::Not => (Operation::Not, usize::MAX),
                    Kind::Optional => (Operation::Optional, usize::MAX),
                    _ => (
                        Operation::Or,
                        children.iter().map(|child| child.cost).fold(0, usize::saturating_add),
                    ),
                };
                Operator { children, ..leaf(operation, cost) }
            }
            Kind::Range(field, range) => filter(*field, Filter::Range(*range)),
            Kind::Circle(field, circle) => filter(*field, Filter::circle(*circle)),
            Kind::Shape(field, relation, shape, _) => {
                filter(*field, Filter::Shape(*relation, Arc::clone(shape)))
            }
            Kind::Missing(field) => leaf(Operation::Missing(*field), all),
            Kind::Keys(keys) => {
                let mut positions: Vec<_> =
                    keys.iter().filter_map(|key| self.view.named.get(key).copied()).collect();
                positions.sort_unstable();
                positions.dedup();
                Operator { cost: positions.len(), ..leaf(Operation::Keys(positions), 0) }
            }
            Kind::Vector(query) => self.near(plan, query, node.children.first(), context)?,
        };
        Ok(Operator { weight: node.weight, ..operator })
    }

    fn intersection(
        &self,
        plan: &mut Plan,
        node: &Node,
        context: &[&Operator],
    ) -> Result<Operator> {
        // A vector query is cheaper and more exact if it searches only the matches of the other children.
        let mut children = Vec::with_capacity(node.children.len());
        for child in &node.children {
            let is_vector = matches!(child.kind, Kind::Vector(_));
            children
                .push((!is_vector).then(|| self.operator(plan, child, None, context)).transpose()?);
        }
        for (at, child) in node.children.iter().enumerate() {
            if children[at].is_none() {
                let context: Vec<_> =
                    context.iter().copied().chain(children.iter().flatten()).collect();
                children[at] = Some(self.operator(plan, child, None, &context)?);
            }
        }
        let children: Vec<Operator> = children.into_iter().flatten().collect();
        let mut order: Vec<usize> = (0..children.len()).collect();
        order.sort_by_key(|&at| children[at].cost);
        let (slop, in_order) = match node.kind {
            Kind::Phrase => (Some(0), true),
            _ => (node.slop.or(self.options.slop), node.in_order.unwrap_or(self.options.in_order)),
        };
        let has_positions = children.len() > 1 && !self.definition.has(flag::NO_OFFSETS);
        let proximity = (has_positions && (slop.is_some() || in_order))
            .then(|| Proximity { slop: slop.unwrap_or(u32::MAX), in_order });
        let cost = order.first().map_or(0, |&at| children[at].cost);
        Ok(Operator { children, ..Operator::leaf(Operation::And(order, proximity), cost) })
    }

    fn near(
        &self,
        plan: &mut Plan,
        query: &VectorQuery,
        filter: Option<&Node>,
        context: &[&Operator],
    ) -> Result<Operator> {
        let filter = filter.map(|filter| self.operator(plan, filter, None, context)).transpose()?;
        let neighbors = self.neighbors(query, context.iter().copied().chain(&filter).collect())?;
        if let Some(name) = &query.yields {
            let distances = neighbors.iter().map(|&(distance, position)| (position, distance));
            plan.distances.entry(name.clone()).or_default().extend(distances);
        }
        let mut positions: Vec<_> = neighbors.into_iter().map(|(_, position)| position).collect();
        positions.sort_unstable();
        let cost = positions.len();
        let children = filter.into_iter().collect();
        Ok(Operator { children, ..Operator::leaf(Operation::Near(positions), cost) })
    }
}
