//! The pipeline of FT.AGGREGATE and FT.HYBRID.
//!
//! A shard runs the leading steps that look at one row, and then reduces its rows for the next step: to partial groups,
//! or to the first rows of an order. The node that replies runs the rest.

mod group;
pub(crate) mod plan;
mod reducer;

use crate::clock::Clock;
use crate::error::Result;
use crate::execution::Table;
use crate::expression::Expression;
use crate::rows::{Output, Reader, Row, Source};
use crate::selection::{Window, keep_first};
use crate::value::Value;
use group::{Grouping, Groups};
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
    steps: Vec<Step>,
}

impl Pipeline {
    /// Returns the leading steps that look at one row, and the others.
    fn split(&self) -> (&[Step], &[Step]) {
        self.steps.split_at(
            self.steps
                .iter()
                .take_while(|step| matches!(step, Step::Apply(..) | Step::Filter(_)))
                .count(),
        )
    }

    /// Returns the number of documents that matter, if only the first ones do.
    pub(crate) fn documents_max(&self) -> usize {
        match self.steps.first() {
            Some(Step::Arrange(order)) if order.keys.is_empty() => order.window.end(),
            _ => usize::MAX,
        }
    }

    /// Loads `rows`, which stand for `total` documents, and runs the steps of a shard.
    pub(crate) fn reduce(
        &self,
        mut rows: Vec<Row>,
        mut total: usize,
        reader: &Reader<'_>,
    ) -> Result<Table> {
        let ((own, rest), clock) = (self.split(), &reader.run.clock);
        let is_known = |&(column, _): &(usize, bool)| {
            let source = self.sources.get(column).unwrap_or(&Source::Computed);
            !rows.iter().any(|row| source.needs_document(cell(row, column)))
        };
        if let Some(Step::Arrange(order)) = self.steps.first()
            && order.keys.iter().all(is_known)
        {
            order.keep_first(&mut rows, clock)?;
        }
        let (mut kept, mut groups) = (Vec::new(), Groups::default());
        for mut row in rows {
            reader.load(&mut row, &self.sources)?;
            clock.spend(STEP_WORK * (1 + own.len()))?;
            match rest.first() {
                _ if !run_on_row(own, &mut row, clock)? => total -= 1,
                Some(Step::Group(grouping)) => groups.add(grouping, &row, clock)?,
                Some(Step::Arrange(order)) => order.push(&mut kept, row, clock)?,
                _ => kept.push(row),
            }
        }
        match rest.first() {
            Some(Step::Group(grouping)) => kept = groups.into_partial_rows(grouping, clock)?,
            Some(Step::Arrange(order)) => order.keep_first(&mut kept, clock)?,
            _ => {}
        }
        Ok(Table { total, rows: kept, ..Table::default() })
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
