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
const AFTER_SELECTED_LABELS: [&str; 9] = [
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
}

/// What a command reads from each series.
pub(super) enum Projection {
    /// Only the key.
    Key,
    Last {
        includes_latest: bool,
    },
    Range(Query),
}

/// A parsed request.
pub(super) struct Selection<'a> {
    pub(super) filter: Filter<'a>,
    pub(super) projection: Projection,
    pub(super) labels: LabelChoice<'a>,
    pub(super) grouping: Option<Grouping<'a>>,
}

impl<'a> Selection<'a> {
    /// Parses the arguments of TS.QUERYINDEX.
    pub(super) fn of_keys(keywords: &Keywords<'a>) -> Result<Selection<'a>, Error> {
        let (filter, labels) = (Filter::parse(&keywords.words)?, LabelChoice::Selected(Vec::new()));
        Ok(Selection { filter, projection: Projection::Key, labels, grouping: None })
    }

    /// Parses the arguments of TS.MGET.
    pub(super) fn of_last(keywords: &Keywords<'a>) -> Result<Selection<'a>, Error> {
        let predicates = keywords.after("FILTER").ok_or(keywords.arity())?;
        let (labels, filter) = (label_choice(keywords)?, Filter::parse(predicates)?);
        let projection = Projection::Last { includes_latest: keywords.has("LATEST") };
        Ok(Selection { filter, projection, labels, grouping: None })
    }

    /// Parses the arguments of TS.MRANGE or TS.MREVRANGE.
    pub(super) fn of_range(
        keywords: &Keywords<'a>,
        direction: Direction,
    ) -> Result<Selection<'a>, Error> {
        let query = Query::parse(keywords, direction)?;
        let start = keywords.find("FILTER").ok_or(Error::MissingFilter)? + 1;
        let labels = label_choice(keywords)?;
        let end = keywords.find("GROUPBY").unwrap_or(keywords.words.len());
        let filter = match keywords.words.get(start..end) {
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
                Some(Grouping { label, reducer })
            }
            _ => return Err(keywords.arity()),
        };
        Ok(Selection { filter, projection: Projection::Range(query), labels, grouping })
    }
}

pub(super) fn keys<'a>(args: &Args<'a>) -> Result<Selection<'a>, Error> {
    Selection::of_keys(&Keywords::of("ts.queryindex", args))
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
