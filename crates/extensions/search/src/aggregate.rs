//! The pipeline of FT.AGGREGATE and FT.HYBRID.
//!
//! A shard runs the leading steps that look at one row, and then reduces its rows for the next step: to partial groups,
//! or to the first rows of an order. The node that replies runs the rest.

mod group;
pub(crate) mod plan;
mod progress;
mod reducer;
mod sketch;
pub(crate) mod stream;

use crate::clock::Clock;
use crate::error::Result;
use crate::expression::Expression;
use crate::rows::{self, Output, Row, Source};
use crate::selection::{Window, keep_first};
use crate::table::Table;
use crate::value::Value;
use group::{Grouping, Groups};
use reducer::Reducer;
use std::cmp::Ordering;

/// The work of one step for one row, for a [`Clock`].
const STEP_WORK: usize = 8;

#[derive(Debug)]
enum Step {
    /// Computes a column.
    Apply(Expression, usize),
    Filter(Expression),
    Group(Grouping),
    Arrange(Order),
}

#[derive(Clone, Debug)]
pub(crate) struct Order {
    /// Columns, each with whether it descends.
    pub(crate) keys: Vec<(usize, bool)>,
    pub(crate) window: Window,
}

fn cell(row: &[Value], column: usize) -> &Value {
    row.get(column).unwrap_or(&Value::Missing)
}

impl Order {
    /// Retains the rows up to the end of the window, in order. Equal rows retain their order.
    pub(crate) fn keep_first(&self, rows: &mut Vec<Row>, clock: &Clock<'_>) -> Result<()> {
        if self.keys.is_empty() {
            rows.truncate(self.window.end());
            return Ok(());
        }
        // A sort cannot be interrupted, so the size of its keys must fit the budget.
        let mut bytes = 0;
        for row in &*rows {
            clock.spend(self.keys.len())?;
            for (column, _) in &self.keys {
                bytes += cell(row, *column).measure(clock)?;
            }
        }
        clock.reserve(bytes)?;
        let compare = |one: &Row, other: &Row| {
            let mut orders = self.keys.iter().map(|&(column, descends)| {
                cell(one, column).compare_keys(cell(other, column), descends)
            });
            orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        };
        let mut numbered: Vec<_> = std::mem::take(rows).into_iter().enumerate().collect();
        keep_first(&mut numbered, self.window.end(), |one, other| {
            compare(&one.1, &other.1).then(one.0.cmp(&other.0))
        });
        rows.extend(numbered.into_iter().map(|(_, row)| row));
        Ok(())
    }

    /// Appends a row, and occasionally drops those that can no longer be in the window.
    fn push(&self, rows: &mut Vec<Row>, row: Row, clock: &Clock<'_>) -> Result<()> {
        rows.push(row);
        if rows.len() / 2 > self.window.end().max(32) {
            self.keep_first(rows, clock)?;
        }
        Ok(())
    }

    pub(crate) fn apply(&self, rows: &mut Vec<Row>, clock: &Clock<'_>) -> Result<()> {
        self.keep_first(rows, clock)?;
        self.window.apply(rows);
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Pipeline {
    /// The columns of a document's row.
    pub(crate) sources: Vec<Source>,
    pub(crate) outputs: Vec<Output>,
    /// The columns that precede the outputs with WITHRAWIDS and WITHSORTKEYS. They may be beyond the end of a row.
    id_column: Option<usize>,
    sort_column: Option<usize>,
    steps: Vec<Step>,
    /// The columns of `sources` that a shard's steps use, and the others, which are read only for the rows that remain.
    inputs: Vec<usize>,
    deferred: Vec<usize>,
    /// The first rows of the first order can be selected without running the steps before it.
    has_direct_order: bool,
}

impl Pipeline {
    /// Derives which columns are read at which point.
    fn analyze(mut self) -> Pipeline {
        let (own, rest) = self.split();
        let mut used = Vec::new();
        for step in own.iter().chain(rest.first()) {
            match step {
                Step::Apply(expression, column) => {
                    expression.add_columns(&mut used);
                    used.push(*column);
                }
                Step::Filter(expression) => expression.add_columns(&mut used),
                Step::Group(Grouping { keys, reducers, .. }) => {
                    used.extend(
                        keys.iter().copied().chain(reducers.iter().flat_map(Reducer::columns)),
                    );
                }
                Step::Arrange(order) => used.extend(order.keys.iter().map(|key| key.0)),
            }
        }
        used.sort_unstable();
        let is_direct = |order: &Order| {
            own.iter().all(|step| matches!(step, Step::Apply(..)))
                && !order.keys.iter().any(|key| self.is_written(key.0))
        };
        self.has_direct_order =
            matches!(rest.first(), Some(Step::Arrange(order)) if is_direct(order));
        let read = (0..self.sources.len())
            .filter(|&column| !matches!(self.sources[column], Source::Computed));
        (self.inputs, self.deferred) = read.partition(|column| used.binary_search(column).is_ok());
        self
    }

    /// Returns whether one of the leading steps computes `column`.
    fn is_written(&self, column: usize) -> bool {
        self.split().0.iter().any(|step| matches!(step, Step::Apply(_, own) if *own == column))
    }

    /// Returns the leading steps that look at one row, and the others.
    fn split(&self) -> (&[Step], &[Step]) {
        self.steps.split_at(
            self.steps
                .iter()
                .take_while(|step| matches!(step, Step::Apply(..) | Step::Filter(_)))
                .count(),
        )
    }

    pub(crate) fn has_only_row_steps(&self) -> bool {
        self.split().1.is_empty()
    }

    /// Returns the number of rows for which a shard loads documents that it needs only if the reply has those rows.
    pub(crate) fn deferred_rows(&self) -> usize {
        let loads = self.deferred.iter().any(|&column| self.sources[column].may_need_document());
        match self.split().1.first() {
            // The second round identifies rows by their keys.
            Some(Step::Arrange(order)) if loads && !self.is_written(0) => order.window.end(),
            _ => 0,
        }
    }

    /// Returns a row in the form of a [`Page`](crate::page::Page).
    pub(crate) fn shown(&self, row: &[Value], clock: &Clock<'_>) -> Result<Value> {
        let fields = rows::shown(row, &self.outputs, clock)?;
        let id = self.id_column.map(|column| cell(row, column).to_count().into());
        Ok(match (id, self.sort_column.map(|column| cell(row, column).to_sort_key())) {
            (None, None) => fields,
            (id, sort_key) => id.into_iter().chain(sort_key).chain([fields]).collect(),
        })
    }

    /// Runs the remaining steps on the results of [`Pipeline::reduce`].
    pub(crate) fn combine(&self, table: &mut Table, clock: &Clock<'_>) -> Result<()> {
        match self.split().1 {
            [Step::Group(grouping), rest @ ..] => {
                clock.spend(STEP_WORK * table.rows.len())?;
                table.rows =
                    Groups::merge(grouping, &table.rows, clock)?.into_rows(grouping, clock)?;
                table.total = table.rows.len();
                run(rest, table, clock)
            }
            [Step::Arrange(order), rest @ ..] => {
                order.apply(&mut table.rows, clock)?;
                table.require_contents()?;
                run(rest, table, clock)
            }
            rest => run(rest, table, clock),
        }
    }

    /// Runs all steps on loaded rows.
    pub(crate) fn run(&self, table: &mut Table, clock: &Clock<'_>) -> Result<()> {
        table.total = table.rows.len();
        run(&self.steps, table, clock)
    }
}

/// Returns whether the row passes all filters.
fn run_on_row(steps: &[Step], row: &mut Row, clock: &Clock<'_>) -> Result<bool> {
    for step in steps {
        match step {
            Step::Apply(expression, column) => {
                let value = expression.evaluate(row, clock)?;
                row.resize(row.len().max(column + 1), Value::Missing);
                row[*column] = value;
            }
            Step::Filter(expression) if !expression.evaluate(row, clock)?.is_true() => {
                return Ok(false);
            }
            _ => {}
        }
    }
    Ok(true)
}

fn run(steps: &[Step], table: &mut Table, clock: &Clock<'_>) -> Result<()> {
    for step in steps {
        clock.spend(STEP_WORK * table.rows.len())?;
        match step {
            Step::Arrange(order) => order.apply(&mut table.rows, clock)?,
            Step::Group(grouping) => {
                let mut groups = Groups::default();
                table.rows.iter().try_for_each(|row| groups.add(grouping, row, clock))?;
                table.rows = groups.into_rows(grouping, clock)?;
                table.total = table.rows.len();
            }
            Step::Apply(..) | Step::Filter(_) => {
                for mut row in std::mem::take(&mut table.rows) {
                    if run_on_row(std::slice::from_ref(step), &mut row, clock)? {
                        table.rows.push(row);
                    } else {
                        table.total = table.total.saturating_sub(1);
                    }
                }
            }
        }
    }
    Ok(())
}
