//! The requests of the commands that select series by their labels.

use crate::aggregator::Aggregator;
use crate::error::Error;
use crate::filter::Filter;
use crate::keywords::{Keywords, is};
use crate::range::Query;
use crate::sample::Direction;
use engine::Args;

/// The maximum number of names after `SELECTED_LABELS`.
const SELECTED_LABELS_MAX: usize = 50;

/// The keywords that end the names after `SELECTED_LABELS`.
const AFTER_SELECTED_LABELS: [&str; 10] = [
    "EXCLUDEEMPTY",
    "WITHLABELS",
    "AGGREGATION",
    "LIMIT",
    "GROUPBY",
    "REDUCE",
    "FILTER",
    "FILTER_BY_VALUE",
    "FILTER_BY_TS",
    "COUNT",
];

/// The labels that a reply includes.
pub(super) enum LabelChoice<'a> {
    All,
    Selected(Vec<&'a [u8]>),
}

/// The GROUPBY option.
#[derive(Clone, Copy)]
pub(super) struct Grouping<'a> {
    pub(super) label: &'a [u8],
    pub(super) reducer: Aggregator,
    /// The order of the rows of a group.
    pub(super) direction: Direction,
    /// The maximum number of rows of a group.
    pub(super) count: usize,
}

/// What a command reads from each series.
pub(super) enum Projection<'a> {
    /// Only the key.
    Key,
    /// The values of the given label, or else the names of all labels.
    Labels(Option<&'a [u8]>),
    Last {
        includes_latest: bool,
    },
    Range {
        query: Query,
        /// Whether series without rows are omitted.
        excludes_empty: bool,
    },
}

impl Projection<'_> {
    /// Returns whether the request has the LATEST option.
    pub(super) fn includes_latest(&self) -> bool {
        match self {
            Projection::Key | Projection::Labels(_) => false,
            Projection::Last { includes_latest } => *includes_latest,
            Projection::Range { query, .. } => query.includes_latest,
        }
    }
}

/// A parsed request.
pub(super) struct Selection<'a> {
    pub(super) filter: Filter<'a>,
    pub(super) projection: Projection<'a>,
    pub(super) labels: LabelChoice<'a>,
    pub(super) grouping: Option<Grouping<'a>>,
}

impl<'a> Selection<'a> {
    /// Parses the arguments of TS.QUERYINDEX.
    pub(super) fn of_keys(keywords: &Keywords<'a>) -> Result<Selection<'a>, Error> {
        let filter = Filter::parse(&keywords.words)?;
        let labels = LabelChoice::Selected(Vec::new());
        Ok(Selection { filter, projection: Projection::Key, labels, grouping: None })
    }

    /// Parses the arguments of TS.QUERYLABELS.
    pub(super) fn of_labels(keywords: &Keywords<'a>) -> Result<Selection<'a>, Error> {
        let (label, rest) = match &keywords.words[..] {
            [subtype, rest @ ..] if is(subtype, "LABELS") => (None, rest),
            [subtype, label, rest @ ..] if is(subtype, "VALUES") => (Some(*label), rest),
            [subtype] if is(subtype, "VALUES") => return Err(keywords.arity()),
            _ => return Err(Error::Subtype),
        };
        let filter = match rest {
            [] => Filter::default(),
            [keyword, ..] if !is(keyword, "FILTER") => return Err(Error::ExpectedFilter),
            [_] => return Err(Error::NoPredicates),
            [_, predicates @ ..] => Filter::parse(predicates)?,
        };
        let projection = Projection::Labels(label);
        let labels = LabelChoice::Selected(Vec::new());
        Ok(Selection { filter, projection, labels, grouping: None })
    }

    /// Parses the arguments of TS.MGET.
    pub(super) fn of_last(keywords: &Keywords<'a>) -> Result<Selection<'a>, Error> {
        let predicates = keywords.after("FILTER").ok_or(keywords.arity())?;
        let labels = label_choice(keywords)?;
        let filter = Filter::parse(predicates)?;
        let projection = Projection::Last { includes_latest: keywords.has("LATEST") };
        Ok(Selection { filter, projection, labels, grouping: None })
    }

    /// Parses the arguments of TS.MRANGE or TS.MREVRANGE.
    pub(super) fn of_range(
        keywords: &Keywords<'a>,
        direction: Direction,
    ) -> Result<Selection<'a>, Error> {
        let mut query = Query::parse(keywords, direction)?;
        let start = keywords.find("FILTER").ok_or(Error::MissingFilter)? + 1;
        let labels = label_choice(keywords)?;
        let end = keywords.find("GROUPBY").unwrap_or(keywords.words.len());
        // The option can precede or follow the predicates. After GROUPBY, it is the name of a label.
        let exclusion = keywords.find("EXCLUDEEMPTY").filter(|at| *at != end + 1);
        if exclusion.is_some() && end < keywords.words.len() {
            return Err(Error::GroupOfNonEmpty);
        }
        let predicates_end = if exclusion == Some(end - 1) { end - 1 } else { end };
        let filter = match keywords.words.get(start..predicates_end) {
            None => return Err(Error::GroupBeforeFilter),
            Some([]) => return Err(Error::EmptyFilter),
            Some(predicates) => Filter::parse(predicates)?,
        };
        let grouping = match keywords.words[end..] {
            [] => None,
            [_, label, keyword, reducer] if is(keyword, "REDUCE") => {
                let needs_order =
                    |one: &_| matches!(one, Aggregator::First | Aggregator::Last | Aggregator::Twa);
                let reducer = Aggregator::parse(reducer)
                    .filter(|one| !needs_order(one))
                    .ok_or(Error::Reducer)?;
                if query.aggregators().len() > 1 {
                    return Err(Error::GroupOfSeveralAggregators);
                }
                let grouping = Grouping { label, reducer, direction, count: query.count };
                // As in Redis, the members of a group are always aggregated in ascending order.
                if direction == Direction::Reverse && query.aggregation.is_some() {
                    (query.direction, query.count) = (Direction::Forward, usize::MAX);
                }
                Some(grouping)
            }
            _ => return Err(keywords.arity()),
        };
        let projection = Projection::Range { query, excludes_empty: exclusion.is_some() };
        Ok(Selection { filter, projection, labels, grouping })
    }
}

pub(super) fn keys<'a>(args: &Args<'a>) -> Result<Selection<'a>, Error> {
    Selection::of_keys(&Keywords::of("ts.queryindex", args))
}

pub(super) fn labels<'a>(args: &Args<'a>) -> Result<Selection<'a>, Error> {
    Selection::of_labels(&Keywords::of("ts.querylabels", args))
}

pub(super) fn last<'a>(args: &Args<'a>) -> Result<Selection<'a>, Error> {
    Selection::of_last(&Keywords::of("ts.mget", args))
}

pub(super) fn forward<'a>(args: &Args<'a>) -> Result<Selection<'a>, Error> {
    Selection::of_range(&Keywords::of("ts.mrange", args), Direction::Forward)
}

pub(super) fn reverse<'a>(args: &Args<'a>) -> Result<Selection<'a>, Error> {
    Selection::of_range(&Keywords::of("ts.mrevrange", args), Direction::Reverse)
}

fn label_choice<'a>(keywords: &Keywords<'a>) -> Result<LabelChoice<'a>, Error> {
    let words = match (keywords.has("WITHLABELS"), keywords.after("SELECTED_LABELS")) {
        (true, Some(_)) => return Err(Error::LabelOptions),
        (true, None) => return Ok(LabelChoice::All),
        (false, None) => return Ok(LabelChoice::Selected(Vec::new())),
        (false, Some(words)) => words,
    };
    let is_name = |word: &&[u8]| !AFTER_SELECTED_LABELS.iter().any(|keyword| is(word, keyword));
    let names: Vec<_> = words.iter().copied().take_while(is_name).collect();
    match names.len() {
        0 => Err(Error::NoSelectedLabels),
        1..=SELECTED_LABELS_MAX => Ok(LabelChoice::Selected(names)),
        _ => Err(Error::TooManySelectedLabels),
    }
}
