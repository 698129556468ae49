//! GROUPBY. A row whose key is a list belongs to the group of each item.

use super::cell;
use super::reducer::{Accumulator, Moments, Reducer, Statistic};
use crate::clock::Clock;
use crate::error::{Code, Result};
use crate::index::DocId;
use crate::index::contents::Position;
use crate::index::integers::Integers;
use crate::index::numbers::Numbers;
use crate::query::matcher::Hit;
use crate::rows::{Reader, Row, Source};
use crate::value::Value;
use ahash::AHashMap;

/// The codes below this are looked up in an array.
const DENSE_CODES: u64 = 1 << 17;

#[derive(Debug)]
pub(super) struct Grouping {
    pub(super) keys: Vec<usize>,
    pub(super) reducers: Vec<Reducer>,
    pub(super) groups_max: usize,
}

/// Groups, in the order of their first rows.
#[derive(Default)]
pub(super) struct Groups {
    numbers: AHashMap<Row, usize>,
    all: Vec<(Row, Vec<Accumulator>)>,
    key: Row,
    /// An estimate.
    heap_bytes: usize,
}

/// Divides `documents` into classes with equal codes in all `columns`. Returns the class of each document, and the first
/// document of each class.
fn classify(columns: &[&Integers], documents: &[DocId]) -> (Vec<DocId>, Vec<DocId>) {
    let mut classes = vec![0; documents.len()];
    let mut firsts = documents.iter().copied().take(1).collect::<Vec<_>>();
    for column in columns {
        let mut dense = Vec::new();
        let mut sparse = AHashMap::new();
        firsts.clear();
        column.gather(documents, |at, code| {
            let class = if classes[at] == 0 && code < DENSE_CODES {
                dense.resize(dense.len().max(code as usize + 1), None);
                &mut dense[code as usize]
            } else {
                sparse.entry((classes[at], code)).or_default()
            };
            classes[at] = *class.get_or_insert_with(|| {
                firsts.push(documents[at]);
                (firsts.len() - 1) as DocId
            });
        });
    }
    (classes, firsts)
}

impl Groups {
    pub(super) fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// Returns the states of the group of `self.key`.
    fn accumulators(
        &mut self,
        grouping: &Grouping,
        clock: &Clock<'_>,
    ) -> Result<&mut [Accumulator]> {
        let bytes = Value::measure_all(&self.key, clock)?;
        let number = self.numbers.get(&self.key).copied().unwrap_or(self.all.len());
        if number == self.all.len() {
            if number >= grouping.groups_max {
                return Code::Limit.fail(format_args!(
                    "Aggregate GROUPBY exceeded MAX_AGGREGATE_GROUPS limit of {number} groups"
                ));
            }
            self.numbers.insert(self.key.clone(), number);
            self.all
                .push((self.key.clone(), grouping.reducers.iter().map(Reducer::start).collect()));
            self.heap_bytes += 2 * bytes + (1 + grouping.reducers.len()) * size_of::<Accumulator>();
        }
        Ok(&mut self.all[number].1)
    }

    /// Passes the states of each group of `row` to `visit`.
    fn each_group(
        &mut self,
        grouping: &Grouping,
        row: &[Value],
        clock: &Clock<'_>,
        mut visit: impl FnMut(&mut [Accumulator]) -> Result<()>,
    ) -> Result<()> {
        let choices = |&column: &usize| match cell(row, column).plain() {
            Value::List(items) if !items.is_empty() => &items[..],
            Value::Missing | Value::List(_) => &[Value::Null],
            other => std::slice::from_ref(other),
        };
        for column in &grouping.keys {
            cell(row, *column).measure(clock)?;
        }
        // The common case does not copy the key.
        if let [column] = &grouping.keys[..]
            && let key @ [_] = choices(column)
            && let Some(&number) = self.numbers.get(key)
        {
            visit(&mut self.all[number].1)?;
            return clock.spend(4 * (1 + grouping.reducers.len()));
        }
        let combinations =
            grouping.keys.iter().map(|column| choices(column).len()).fold(1, usize::saturating_mul);
        for mut combination in 0..combinations {
            clock.spend(4 * (grouping.keys.len() + grouping.reducers.len()))?;
            self.key.clear();
            for items in grouping.keys.iter().map(choices) {
                self.key.push(items[combination % items.len()].clone());
                combination /= items.len();
            }
            visit(self.accumulators(grouping, clock)?)?;
        }
        Ok(())
    }

    pub(super) fn add(
        &mut self,
        grouping: &Grouping,
        row: &[Value],
        clock: &Clock<'_>,
    ) -> Result<()> {
        let retaining = grouping
            .reducers
            .iter()
            .filter(|one| !matches!(one, Reducer::Statistic(..) | Reducer::First(..)));
        self.heap_bytes += retaining.count() * size_of::<Value>();
        self.each_group(grouping, row, clock, |states| {
            states
                .iter_mut()
                .zip(&grouping.reducers)
                .try_for_each(|(state, reducer)| reducer.add(state, row, clock))
        })
    }

    /// Adds `documents` of `part` one column at a time. Returns false, and adds nothing, unless all reducers are statistics
    /// and the index has all columns.
    pub(super) fn add_columns(
        &mut self,
        grouping: &Grouping,
        reader: &Reader<'_>,
        sources: &[Source],
        part: u16,
        documents: &[DocId],
    ) -> Result<bool> {
        let input = |reducer: &Reducer| match *reducer {
            Reducer::Statistic(Statistic::Count, _) => Some((Statistic::Count, None)),
            Reducer::Statistic(statistic, column) => {
                Some((statistic, Some(reader.numbers(&sources[column], part)?)))
            }
            _ => None,
        };
        let keys: Option<Vec<_>> =
            grouping.keys.iter().map(|&column| reader.codes(&sources[column], part)).collect();
        let Some((keys, inputs)) =
            keys.zip(grouping.reducers.iter().map(input).collect::<Option<Vec<_>>>())
        else {
            return Ok(false);
        };
        let clock = reader.matcher.clock;
        clock.spend(documents.len() / 2 * (keys.len() + inputs.len()))?;
        let (classes, firsts) = classify(&keys, documents);
        clock.allocate(inputs.len() * firsts.len() * size_of::<Moments>())?;
        let reduce = |(statistic, numbers): (Statistic, Option<&Numbers>)| {
            let mut all = vec![Moments::EMPTY; firsts.len()];
            let mut add = |at: usize, value| all[usize::from(classes[at])].add(statistic, value);
            match numbers {
                Some(numbers) => numbers.codes.gather(documents, |at, code| {
                    if let Some(value) = Numbers::decode(code) {
                        add(at, value);
                    }
                }),
                None => (0..documents.len()).for_each(|at| add(at, 0.0)),
            }
            all
        };
        let results: Vec<_> = inputs.into_iter().map(reduce).collect();
        let mut row = vec![Value::Missing; sources.len()];
        for (class, &document) in firsts.iter().enumerate() {
            let hit = Hit { position: Position { part, document }, score: 0.0 };
            reader.fill(
                hit,
                grouping.keys.iter().map(|&column| (&sources[column], column)),
                &mut row,
            )?;
            self.each_group(grouping, &row, clock, |states| {
                for (state, all) in states.iter_mut().zip(&results) {
                    if let Accumulator::Moments(moments) = state {
                        moments.merge(all[class]);
                    }
                }
                Ok(())
            })?;
        }
        Ok(true)
    }

    /// Combines the results of [`Groups::into_partial_rows`].
    pub(super) fn merge(grouping: &Grouping, rows: &[Row], clock: &Clock<'_>) -> Result<Groups> {
        let mut groups = Groups::default();
        for (key, states) in rows.iter().filter_map(|row| row.split_at_checked(grouping.keys.len()))
        {
            clock.spend(8)?;
            key.clone_into(&mut groups.key);
            let own = groups.accumulators(grouping, clock)?.iter_mut().zip(&grouping.reducers);
            own.zip(states)
                .try_for_each(|((state, reducer), other)| reducer.merge(state, other, clock))?;
        }
        Ok(groups)
    }

    /// Returns each group's key, followed by the states of its reducers.
    pub(super) fn into_partial_rows(
        self,
        grouping: &Grouping,
        clock: &Clock<'_>,
    ) -> Result<Vec<Row>> {
        self.rows(grouping, clock, Reducer::export)
    }

    /// Returns each group's key, followed by the results of its reducers.
    pub(super) fn into_rows(self, grouping: &Grouping, clock: &Clock<'_>) -> Result<Vec<Row>> {
        self.rows(grouping, clock, Reducer::finish)
    }

    fn rows(
        self,
        grouping: &Grouping,
        clock: &Clock<'_>,
        value: fn(&Reducer, Accumulator, &Clock<'_>) -> Result<Value>,
    ) -> Result<Vec<Row>> {
        let row = |(mut row, states): (Row, Vec<Accumulator>)| {
            row.reserve_exact(states.len());
            for (reducer, state) in grouping.reducers.iter().zip(states) {
                let result = value(reducer, state, clock)?;
                clock.spend(8 + result.items().len())?;
                row.push(result);
            }
            Ok(row)
        };
        self.all.into_iter().map(row).collect()
    }
}
