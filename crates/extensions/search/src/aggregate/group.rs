//! GROUPBY. A row whose key is a list belongs to the group of each item.

use super::cell;
use super::reducer::{Accumulator, Reducer};
use crate::clock::Clock;
use crate::error::Result;
use crate::rows::Row;
use crate::value::Value;
use ahash::AHashMap;

#[derive(Debug)]
pub(super) struct Grouping {
    pub(super) keys: Vec<usize>,
    pub(super) reducers: Vec<Reducer>,
}

/// Groups, in the order of their first rows.
#[derive(Default)]
pub(super) struct Groups {
    numbers: AHashMap<Row, usize>,
    all: Vec<(Row, Vec<Accumulator>)>,
    key: Row,
}

impl Groups {
    fn accumulators(&mut self, grouping: &Grouping) -> &mut [Accumulator] {
        let number = self.numbers.get(&self.key).copied().unwrap_or_else(|| {
            self.numbers.insert(self.key.clone(), self.all.len());
            self.all
                .push((self.key.clone(), grouping.reducers.iter().map(Reducer::start).collect()));
            self.all.len() - 1
        });
        &mut self.all[number].1
    }

    pub(super) fn add(
        &mut self,
        grouping: &Grouping,
        row: &[Value],
        clock: &Clock<'_>,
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
            let mut states = self.all[number].1.iter_mut().zip(&grouping.reducers);
            states.try_for_each(|(state, reducer)| reducer.add(state, row, clock))?;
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
            Value::measure_all(&self.key, clock)?;
            self.accumulators(grouping)
                .iter_mut()
                .zip(&grouping.reducers)
                .try_for_each(|(state, reducer)| reducer.add(state, row, clock))?;
        }
        Ok(())
    }

    /// Combines the results of [`Groups::into_partial_rows`].
    pub(super) fn merge(grouping: &Grouping, rows: &[Row], clock: &Clock<'_>) -> Result<Groups> {
        let mut groups = Groups::default();
        for (key, states) in rows.iter().filter_map(|row| row.split_at_checked(grouping.keys.len()))
        {
            clock.spend(8)?;
            Value::measure_all(key, clock)?;
            key.clone_into(&mut groups.key);
            let own = groups.accumulators(grouping).iter_mut().zip(&grouping.reducers);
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
