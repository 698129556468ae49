//! The functions of REDUCE. The states of several shards can be merged, and all results are exact.

use super::{Order, cell, sketch};
use crate::arguments::{Arguments, Bytes, named};
use crate::clock::Clock;
use crate::error::{Code, Result, show};
use crate::rows::{Output, Row, shown};
use crate::selection::Window;
use crate::value::Value;
use ahash::AHashMap;

const SAMPLE_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Statistic {
    Count,
    Sum,
    Average,
    Min,
    Max,
    Deviation,
}

#[derive(Debug)]
pub(super) enum Reducer {
    Statistic(Statistic, usize),
    CountDistinct(usize),
    ToList(usize),
    /// Builds a sketch, or counts the distinct values in sketches.
    Sketch(usize),
    SketchCount(usize),
    Quantile(usize, f64),
    First(usize, Order),
    Sample(usize, Order),
    Collect(Vec<Output>, Order),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Moments {
    count: f64,
    sum: f64,
    /// The sum of the squared distances from the mean.
    squares: f64,
    min: f64,
    max: f64,
}

#[derive(Debug)]
pub(super) enum Accumulator {
    Moments(Moments),
    /// Values, each with its rank by first occurrence.
    Distinct(AHashMap<Value, usize>),
    Numbers(Vec<f64>),
    /// Candidates: a result, followed by its sort keys.
    Rows(Vec<Row>),
}

impl Moments {
    pub(super) const EMPTY: Moments =
        Moments { count: 0.0, sum: 0.0, squares: 0.0, min: f64::INFINITY, max: f64::NEG_INFINITY };

    /// Adds a value, as far as `statistic` needs it.
    #[inline]
    pub(super) fn add(&mut self, statistic: Statistic, value: f64) {
        match statistic {
            Statistic::Deviation => {
                return self.merge(Moments {
                    count: 1.0,
                    sum: value,
                    squares: 0.0,
                    min: value,
                    max: value,
                });
            }
            Statistic::Count => {}
            Statistic::Sum | Statistic::Average => self.sum += value,
            Statistic::Min => self.min = self.min.min(value),
            Statistic::Max => self.max = self.max.max(value),
        }
        self.count += 1.0;
    }

    /// Chan's formula, which does not lose precision to a large mean.
    pub(super) fn merge(&mut self, other: Moments) {
        if self.count > 0.0 && other.count > 0.0 {
            let distance = other.sum / other.count - self.sum / self.count;
            self.squares +=
                distance * distance * self.count * other.count / (self.count + other.count);
        }
        (self.count, self.sum, self.squares) =
            (self.count + other.count, self.sum + other.sum, self.squares + other.squares);
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
    }
}

/// Returns the items of a list, or else the value itself.
fn items(value: &Value) -> &[Value] {
    match value.plain() {
        Value::List(items) => items,
        Value::Missing | Value::Null => &[],
        other => std::slice::from_ref(other),
    }
}

/// Resolves the names of properties.
pub(super) trait Columns {
    fn column(&mut self, name: &[u8]) -> Result<usize>;
    /// Returns the columns that a reply would show at this point.
    fn outputs(&self) -> Result<Vec<Output>>;
}

/// Parses properties, each with an optional direction.
pub(super) fn sort_keys(
    mut list: Arguments<'_>,
    columns: &mut dyn Columns,
) -> Result<Vec<(usize, bool)>> {
    let mut keys = Vec::new();
    while let Some(name) = list.next() {
        keys.push((columns.column(name)?, !list.take("ASC") && list.take("DESC")));
    }
    Ok(keys)
}

impl Reducer {
    pub(super) fn parse(
        name: &[u8],
        mut list: Arguments<'_>,
        columns: &mut dyn Columns,
    ) -> Result<Reducer> {
        use Statistic::{Average, Count, Deviation, Max, Min, Sum};
        let what = &show(name).to_ascii_uppercase();
        let is_bare = list.is_empty();
        let mut property = || columns.column(list.word(what)?);
        let first = |count, keys| Order { keys, window: Window { offset: 0, count } };
        let reducer = match what.as_str() {
            "COUNT" if !is_bare => return Code::Argument.fail("Count accepts 0 values only"),
            "COUNT" => Reducer::Statistic(Count, 0),
            "COLLECT" => Reducer::parse_collect(&mut list, columns)?,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Reducer::CountDistinct(property()?),
            "HLL" => Reducer::Sketch(property()?),
            "HLL_SUM" => Reducer::SketchCount(property()?),
            "TOLIST" => Reducer::ToList(property()?),
            "QUANTILE" => {
                let column = property()?;
                let fraction = list.within(what, 0.0, 1.0)?;
                // The resolution of Redis's estimate.
                list.next();
                Reducer::Quantile(column, fraction)
            }
            "RANDOM_SAMPLE" => Reducer::Sample(
                property()?,
                first(list.within(what, 0, SAMPLE_MAX)?, vec![(1, false)]),
            ),
            "FIRST_VALUE" => {
                let column = property()?;
                let keys = if list.take("BY") {
                    sort_keys(Arguments(std::mem::take(&mut list.0)), columns)?
                } else {
                    Vec::new()
                };
                Reducer::First(column, first(1, keys))
            }
            _ => match named(
                &[
                    ("SUM", Sum),
                    ("AVG", Average),
                    ("MIN", Min),
                    ("MAX", Max),
                    ("STDDEV", Deviation),
                ],
                name,
            ) {
                Some(statistic) => Reducer::Statistic(statistic, property()?),
                None => {
                    return Code::NoReducer.fail(format_args!("No such reducer: {}", show(name)));
                }
            },
        };
        list.end().map(|()| reducer)
    }

    fn parse_collect(list: &mut Arguments<'_>, columns: &mut dyn Columns) -> Result<Reducer> {
        let mut outputs = None;
        let mut keys = Vec::new();
        let mut window = None;
        loop {
            if list.take("FIELDS") {
                outputs = Some(if list.take("*") {
                    columns.outputs()?
                } else {
                    let output = |name: &&[u8]| {
                        Ok((
                            Some(Bytes::from(name.strip_prefix(b"@").unwrap_or(name))),
                            columns.column(name)?,
                        ))
                    };
                    list.counted("FIELDS")?.0.iter().map(output).collect::<Result<_>>()?
                });
            } else if list.take("SORTBY") {
                keys = sort_keys(list.counted("SORTBY")?, columns)?;
            } else if list.take("LIMIT") {
                window = Some(Window::parse(list, usize::MAX)?);
            } else {
                let all = if keys.is_empty() { Window::ALL } else { Window::DEFAULT };
                let outputs =
                    outputs.ok_or_else(|| Code::Argument.error("COLLECT requires FIELDS"))?;
                return Ok(Reducer::Collect(
                    outputs,
                    Order { keys, window: window.unwrap_or(all) },
                ));
            }
        }
    }

    /// Returns the columns that the reducer reads.
    pub(super) fn columns(&self) -> Vec<usize> {
        use Reducer::{
            Collect, CountDistinct, First, Quantile, Sample, Sketch, SketchCount, ToList,
        };
        let with_keys = |order: &Order, columns: Vec<usize>| {
            order.keys.iter().map(|key| key.0).chain(columns).collect()
        };
        match self {
            Reducer::Statistic(Statistic::Count, _) => Vec::new(),
            Reducer::Statistic(_, column)
            | CountDistinct(column)
            | ToList(column)
            | Sketch(column)
            | SketchCount(column)
            | Quantile(column, _)
            | Sample(column, _) => vec![*column],
            First(column, order) => with_keys(order, vec![*column]),
            Collect(outputs, order) => {
                with_keys(order, outputs.iter().map(|output| output.1).collect())
            }
        }
    }

    /// Returns whether each use of the reducer makes a list deeper. TOLIST does not, because it unpacks its input.
    pub(super) fn nests(&self) -> bool {
        matches!(self, Reducer::Sample(..) | Reducer::Collect(..))
    }

    /// Returns the order of the candidates, whose keys follow their results.
    fn order(&self) -> Option<Order> {
        let (Reducer::First(_, order) | Reducer::Sample(_, order) | Reducer::Collect(_, order)) =
            self
        else {
            return None;
        };
        Some(Order {
            keys: (1..).zip(order.keys.iter().map(|key| key.1)).collect(),
            window: order.window,
        })
    }

    pub(super) fn start(&self) -> Accumulator {
        match self {
            Reducer::Statistic(..) => Accumulator::Moments(Moments::EMPTY),
            Reducer::CountDistinct(_)
            | Reducer::ToList(_)
            | Reducer::Sketch(_)
            | Reducer::SketchCount(_) => Accumulator::Distinct(AHashMap::new()),
            Reducer::Quantile(..) => Accumulator::Numbers(Vec::new()),
            Reducer::First(..) | Reducer::Sample(..) | Reducer::Collect(..) => {
                Accumulator::Rows(Vec::new())
            }
        }
    }

    pub(super) fn add(
        &self,
        state: &mut Accumulator,
        row: &[Value],
        clock: &Clock<'_>,
    ) -> Result<()> {
        let candidate = |result: Value, order: &Order| {
            [result]
                .into_iter()
                .chain(order.keys.iter().map(|key| cell(row, key.0).clone()))
                .collect()
        };
        let candidate: Row = match (self, &mut *state) {
            (Reducer::Statistic(Statistic::Count, _), Accumulator::Moments(moments)) => {
                moments.count += 1.0;
                return Ok(());
            }
            (Reducer::Statistic(statistic, column), Accumulator::Moments(moments)) => {
                let input = cell(row, *column);
                items(input)
                    .iter()
                    .filter_map(Value::to_number)
                    .for_each(|one| moments.add(*statistic, one));
                return input.measure(clock).map(drop);
            }
            (
                Reducer::CountDistinct(column)
                | Reducer::ToList(column)
                | Reducer::Sketch(column)
                | Reducer::SketchCount(column)
                | Reducer::Quantile(column, _),
                _,
            ) => {
                return self.merge_items(state, items(cell(row, *column)), clock);
            }
            (Reducer::First(column, order), _) => candidate(cell(row, *column).clone(), order),
            (Reducer::Collect(outputs, order), _) => candidate(shown(row, outputs, clock)?, order),
            // The rows with the lowest random numbers are a uniform sample, on one shard or on several.
            (Reducer::Sample(column, _), _) if !cell(row, *column).is_absent() => {
                vec![cell(row, *column).clone(), Value::Number(base::random::system_u64() as f64)]
            }
            _ => return Ok(()),
        };
        self.push(state, candidate, clock)
    }

    fn push(&self, state: &mut Accumulator, candidate: Row, clock: &Clock<'_>) -> Result<()> {
        clock.spend(4 * candidate.len())?;
        if let (Accumulator::Rows(rows), Some(order)) = (state, self.order()) {
            order.push(rows, candidate, clock)?;
        }
        Ok(())
    }

    fn merge_items(
        &self,
        state: &mut Accumulator,
        items: &[Value],
        clock: &Clock<'_>,
    ) -> Result<()> {
        clock.spend(items.len())?;
        match state {
            Accumulator::Distinct(seen) => {
                for item in items {
                    item.measure(clock)?;
                    if !seen.contains_key(item) {
                        seen.insert(item.clone(), seen.len());
                    }
                }
            }
            Accumulator::Numbers(all) => {
                for item in items {
                    item.measure(clock)?;
                    all.extend(item.to_number());
                }
            }
            Accumulator::Rows(_) => {
                for row in items {
                    self.push(state, row.items().to_vec(), clock)?;
                }
            }
            Accumulator::Moments(moments) => {
                let [count, sum, squares, min, max] =
                    std::array::from_fn(|at| cell(items, at).to_number().unwrap_or(0.0));
                moments.merge(Moments { count, sum, squares, min, max });
            }
        }
        Ok(())
    }

    /// Adds the result of [`Reducer::export`].
    pub(super) fn merge(
        &self,
        state: &mut Accumulator,
        exported: &Value,
        clock: &Clock<'_>,
    ) -> Result<()> {
        self.merge_items(state, exported.items(), clock)
    }

    pub(super) fn export(&self, state: Accumulator, clock: &Clock<'_>) -> Result<Value> {
        Ok(match state {
            Accumulator::Moments(Moments { count, sum, squares, min, max }) => {
                [count, sum, squares, min, max].map(Value::Number).into_iter().collect()
            }
            Accumulator::Numbers(all) => all.into_iter().map(Value::Number).collect(),
            Accumulator::Distinct(seen) => {
                let mut all: Vec<_> = seen.into_iter().collect();
                all.sort_unstable_by_key(|one| one.1);
                all.into_iter().map(|one| one.0).collect()
            }
            Accumulator::Rows(mut rows) => {
                self.order().map_or(Ok(()), |order| order.keep_first(&mut rows, clock))?;
                rows.into_iter().map(Value::from_iter).collect()
            }
        })
    }

    pub(super) fn finish(&self, state: Accumulator, clock: &Clock<'_>) -> Result<Value> {
        Ok(match (self, state) {
            (Reducer::Statistic(statistic, _), Accumulator::Moments(moments)) => {
                Value::Number(match statistic {
                    Statistic::Count => moments.count,
                    Statistic::Sum if moments.count == 0.0 => f64::NAN,
                    Statistic::Sum => moments.sum,
                    Statistic::Average => moments.sum / moments.count,
                    Statistic::Min => moments.min,
                    Statistic::Max => moments.max,
                    Statistic::Deviation => {
                        (moments.squares / (moments.count - 1.0).max(1.0)).sqrt()
                    }
                })
            }
            (Reducer::CountDistinct(_), Accumulator::Distinct(seen)) => {
                Value::Number(seen.len() as f64)
            }
            (Reducer::Sketch(_), Accumulator::Distinct(seen)) => sketch::build(seen.keys()),
            (Reducer::SketchCount(_), Accumulator::Distinct(seen)) => sketch::estimate(seen.keys()),
            (Reducer::Quantile(_, fraction), Accumulator::Numbers(mut all)) => {
                clock.spend(all.len())?;
                all.sort_unstable_by(f64::total_cmp);
                let rank = (fraction * all.len() as f64).ceil() as usize;
                Value::Number(all.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN))
            }
            (_, Accumulator::Rows(mut rows)) => {
                self.order().map_or(Ok(()), |order| order.apply(&mut rows, clock))?;
                let mut results = rows.iter().map(|row| cell(row, 0).clone());
                match self {
                    Reducer::First(..) => {
                        results.next().filter(|one| !one.is_missing()).unwrap_or(Value::Null)
                    }
                    _ => results.collect(),
                }
            }
            (_, state) => self.export(state, clock)?,
        })
    }
}
