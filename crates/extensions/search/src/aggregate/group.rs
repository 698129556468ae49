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

    pub(super) fn add(&mut self, grouping: &Grouping, row: &[Value], clock: &Clock) -> Result<()> {
        let choices = |&column: &usize| match cell(row, column).plain() {
            Value::List(items) if !items.is_empty() => &items[..],
            Value::Missing | Value::List(_) => &[Value::Null],
            other => std::slice::from_ref(other),
        };
        // The common case does not copy the key.
        if let [column] = &grouping.keys[..]
            && let key @ [_] = choices(column)
            && let Some(&number) = self.numbers.get(key)
        {
            let states = self.all[number].1.iter_mut().zip(&grouping.reducers);
            states.for_each(|(state, reducer)| reducer.add(state, row));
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
            self.accumulators(grouping)
                .iter_mut()
                .zip(&grouping.reducers)
                .for_each(|(state, reducer)| reducer.add(state, row));
        }
        Ok(())
    }

    /// Combines the results of [`Groups::into_partial_rows`].
    pub(super) fn merge(grouping: &Grouping, rows: &[Row]) -> Groups {
        let mut groups = Groups::default();
        for (key, states) in rows.iter().filter_map(|row| row.split_at_checked(grouping.keys.len()))
        {
            key.clone_into(&mut groups.key);
            let own = groups.accumulators(grouping).iter_mut().zip(&grouping.reducers);
            own.zip(states).for_each(|((state, reducer), other)| reducer.merge(state, other));
        }
        groups
    }

    /// Returns each group's key, followed by the states of its reducers.
    pub(super) fn into_partial_rows(self, grouping: &Grouping) -> Vec<Row> {
        self.rows(grouping, Reducer::export)
    }

    /// Returns each group's key, followed by the results of its reducers.
    pub(super) fn into_rows(self, grouping: &Grouping) -> Vec<Row> {
        self.rows(grouping, Reducer::finish)
    }

    fn rows(self, grouping: &Grouping, value: fn(&Reducer, Accumulator) -> Value) -> Vec<Row> {
        let row = |(mut row, states): (Row, Vec<Accumulator>)| {
            row.extend(
                grouping.reducers.iter().zip(states).map(|(reducer, state)| value(reducer, state)),
            );
            row
        };
        self.all.into_iter().map(row).collect()
    }
}
