//! A range query on one series: its options, and the selection of its samples.

use crate::aggregator::{Aggregator, Grid};
use crate::buckets::{self, Aggregation, Rows};
use crate::error::Error;
use crate::keywords::{self, Keywords, is};
use crate::number::parse_timestamp;
use crate::sample::{Direction, Sample, Timestamp};
use crate::series::Series;
use engine::budget::Budget;
use std::ops::RangeInclusive;
use values::string::parse_i64;

/// The number of timestamps after `FILTER_BY_TS` that are used.
const TIMESTAMPS_MAX: usize = 128;

/// The options of TS.RANGE and related commands.
pub(crate) struct Query {
    pub(crate) range: RangeInclusive<Timestamp>,
    pub(crate) direction: Direction,
    pub(crate) includes_latest: bool,
    pub(crate) count: usize,
    pub(crate) aggregation: Option<Aggregation>,
    values: Option<RangeInclusive<f64>>,
    timestamps: Option<Vec<Timestamp>>,
}

/// Parses the ends of a range, where `-` and `+` stand for the earliest and the latest timestamp.
pub(crate) fn parse_range(from: &[u8], to: &[u8]) -> Result<RangeInclusive<Timestamp>, Error> {
    let from = if from == b"-" { Some(0) } else { parse_timestamp(from) };
    let to = if to == b"+" { Some(Timestamp::MAX) } else { parse_timestamp(to) };
    Ok(from.ok_or(Error::Wrong("fromTimestamp"))?..=to.ok_or(Error::Wrong("toTimestamp"))?)
}

/// Parses the arguments after AGGREGATION: the aggregators and the duration of a bucket.
pub(crate) fn parse_aggregators(words: &[&[u8]]) -> Result<(Vec<Aggregator>, i64), Error> {
    let error = Error::Unparsable("AGGREGATION");
    let [names, duration, ..] = words else { return Err(error) };
    let duration = parse_i64(duration).ok_or(error)?;
    let aggregators = Aggregator::parse_list(names)?;
    if duration > 0 { Ok((aggregators, duration)) } else { Err(Error::BucketDuration) }
}

impl Query {
    /// Parses the arguments from the start of the range on.
    pub(crate) fn parse(keywords: &Keywords<'_>, direction: Direction) -> Result<Query, Error> {
        let [from, to, ..] = keywords.words[..] else { return Err(keywords.arity()) };
        let range = parse_range(from, to)?;
        let count = count(&keywords.words)?;
        let mut aggregation = aggregation(keywords)?;
        if let Some(text) = keywords.argument("ALIGN", keywords.arity())? {
            let (alignment, open_end) = if text == b"-" || is(text, "start") {
                (*range.start(), (from == b"-").then_some("start"))
            } else if text == b"+" || is(text, "end") {
                (*range.end(), (to == b"+").then_some("end"))
            } else {
                (parse_timestamp(text).ok_or(Error::UnknownParameter("ALIGN"))?, None)
            };
            aggregation.as_mut().ok_or(Error::AlignWithoutAggregation)?.grid.alignment = alignment;
            if let Some(end) = open_end {
                return Err(Error::AlignToOpenEnd(end));
            }
        }
        let values = keywords.after("FILTER_BY_VALUE").map(values).transpose()?;
        let timestamps = keywords.after("FILTER_BY_TS").map(timestamps).transpose()?;
        let includes_latest = keywords.has("LATEST");
        Ok(Query { range, direction, includes_latest, count, aggregation, values, timestamps })
    }

    /// Returns the aggregators, of which there are none without AGGREGATION.
    pub(crate) fn aggregators(&self) -> &[Aggregator] {
        self.aggregation.as_ref().map_or(&[], |aggregation| &aggregation.aggregators)
    }

    /// Runs the query. `latest` is the open bucket of the rule that writes to the series, if LATEST applies.
    pub(crate) fn run(
        &self,
        series: &Series,
        latest: Option<Sample>,
        budget: &Budget<'_>,
    ) -> Result<Rows, Error> {
        let is_new = |latest: &Sample| series.samples.last().is_none_or(|last| last.at < latest.at);
        let latest = latest.filter(|latest| is_new(latest) && self.range.contains(&latest.at));
        let (before, after) =
            if self.direction == Direction::Reverse { (latest, None) } else { (None, latest) };
        let (mut from, mut to) = self.range.clone().into_inner();
        if let Some(listed) = &self.timestamps {
            (from, to) = (from.max(listed[0]), to.min(listed[listed.len() - 1]));
        }
        let all = before.into_iter().chain(series.range(from..=to, self.direction)).chain(after);
        budget.allow_input(series.samples.heap_bytes());
        let steps = 1 + self.aggregators().len() / 2;
        let selected = all.take_while(|_| budget.spend(steps).is_ok()).filter(|sample| {
            self.values.as_ref().is_none_or(|values| values.contains(&sample.value))
                && self
                    .timestamps
                    .as_ref()
                    .is_none_or(|listed| listed.binary_search(&sample.at).is_ok())
        });
        let rows = match &self.aggregation {
            Some(aggregation) => {
                let scope = buckets::Scope {
                    series,
                    range: &self.range,
                    direction: self.direction,
                    count: self.count,
                };
                aggregation.run(scope, selected, budget)?
            }
            None => selected.take(self.count).collect(),
        };
        budget.check()?;
        Ok(rows)
    }
}

fn count(words: &[&[u8]]) -> Result<usize, Error> {
    let is_keyword = |pair: &[&[u8]]| {
        is(pair[1], "COUNT") && !is(pair[0], "AGGREGATION") && !is(pair[0], "REDUCE")
    };
    let Some(before) = words.windows(2).position(is_keyword) else { return Ok(usize::MAX) };
    let count = parse_i64(words.get(before + 2).ok_or(Error::MissingCount)?)
        .ok_or(Error::Unparsable("COUNT"))?;
    usize::try_from(count).ok().filter(|count| *count > 0).ok_or(Error::Count)
}

fn aggregation(keywords: &Keywords<'_>) -> Result<Option<Aggregation>, Error> {
    let Some(at) = keywords.find("AGGREGATION") else { return Ok(None) };
    let (aggregators, duration) = parse_aggregators(&keywords.words[at + 1..])?;
    let check_position = |keyword, (distance, ordinal)| match keywords.find(keyword) {
        Some(found) if found != at + 3 && found != at + distance => {
            Err(Error::Misplaced(keyword, ordinal))
        }
        found => Ok(found.is_some()),
    };
    let reports_empty = check_position("EMPTY", (5, "5th"))?;
    check_position("BUCKETTIMESTAMP", (4, "4th"))?;
    let text = keywords.argument("BUCKETTIMESTAMP", keywords.arity())?.unwrap_or(b"-");
    let offsets = [("-", "start", 0), ("~", "mid", duration / 2), ("+", "end", duration)];
    let found = offsets.into_iter().find(|(sign, name, _)| is(text, sign) || is(text, name));
    let (_, _, offset) = found.ok_or(Error::UnknownParameter("BUCKETTIMESTAMP"))?;
    Ok(Some(Aggregation {
        aggregators,
        grid: Grid { duration, alignment: 0 },
        offset,
        reports_empty,
    }))
}

fn values(words: &[&[u8]]) -> Result<RangeInclusive<f64>, Error> {
    let [min, max, ..] = words else { return Err(Error::MissingArguments("FILTER_BY_VALUE")) };
    Ok(keywords::double(min, "MIN")?..=keywords::double(max, "MAX")?)
}

/// Returns at least one timestamp, in ascending order.
fn timestamps(words: &[&[u8]]) -> Result<Vec<Timestamp>, Error> {
    let mut listed: Vec<_> =
        words.iter().take(TIMESTAMPS_MAX).map_while(|word| parse_timestamp(word)).collect();
    listed.sort_unstable();
    if listed.is_empty() { Err(Error::MissingArguments("FILTER_BY_TS")) } else { Ok(listed) }
}
