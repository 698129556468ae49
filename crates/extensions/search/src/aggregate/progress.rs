//! The steps of a pipeline that read the index. They run in small units, so a cursor can resume them.
//!
//! A row first gets only the columns that decide whether it remains, which are usually in the index.

use super::group::Groups;
use super::{Pipeline, STEP_WORK, Step, cell, run, run_on_row};
use crate::error::Result;
use crate::index::contents::Position;
use crate::query::matcher::Hit;
use crate::ranking::Top;
use crate::rows::{Reader, Row};
use crate::selection::Window;
use crate::table::Table;
use crate::value::Value;
use std::collections::VecDeque;

/// The maximum number of rows in one unit.
const UNIT_ROWS: usize = 256;
/// The number of groups for which the last steps get one more `TIMEOUT` in a cursor.
const GROUPS_PER_TIMEOUT: usize = 10_000;

/// Where the rows go that pass the leading steps.
enum Sink {
    /// They are part of the result, after skipping some and up to a count.
    Rows(Window),
    Top(Top),
    Groups(Groups),
}

/// The state of a running pipeline.
pub(crate) struct Progress {
    /// The parts that have not been searched.
    parts: std::ops::Range<u16>,
    /// The matches that have no row yet.
    pending: VecDeque<Hit>,
    sink: Sink,
    /// The rows that have left the sink, and their size.
    pub(super) ready: VecDeque<Row>,
    ready_bytes: usize,
    /// The number of matches: those found so far, and those known to exist.
    matched: usize,
    pub(super) expected: usize,
    rejected: usize,
    /// The number of all matches is needed.
    counts: bool,
}

impl Progress {
    pub(super) fn total(&self) -> usize {
        self.matched.max(self.expected).saturating_sub(self.rejected)
    }

    /// Returns whether rows can be returned before all matches are known.
    pub(super) fn is_streaming(&self) -> bool {
        matches!(self.sink, Sink::Rows(_))
    }

    /// Returns whether no further row will become ready.
    pub(super) fn is_complete(&self) -> bool {
        matches!(self.sink, Sink::Rows(window) if window.count == 0 || self.is_exhausted())
    }

    fn is_exhausted(&self) -> bool {
        let is_closed = !self.counts && matches!(&self.sink, Sink::Top(top) if top.is_closed());
        is_closed || self.parts.is_empty() && self.pending.is_empty()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let sink = match &self.sink {
            Sink::Rows(_) => 0,
            Sink::Top(top) => top.heap_bytes(),
            Sink::Groups(groups) => groups.heap_bytes(),
        };
        self.pending.capacity() * size_of::<Hit>()
            + sink
            + if self.ready.is_empty() { 0 } else { self.ready_bytes }
    }
}

impl Pipeline {
    /// Returns the steps after the sink, if each looks at one row.
    fn row_steps_after_sink(&self) -> Option<&[Step]> {
        let rest = self.split().1;
        let has_group = rest.iter().any(|step| matches!(step, Step::Group(_)));
        (!has_group).then(|| rest.get(1..).unwrap_or_default())
    }

    pub(super) fn start(&self, reader: &Reader<'_>, counts: bool, is_paged: bool) -> Progress {
        let sink = match self.split().1.first() {
            Some(Step::Group(_)) => Sink::Groups(Groups::default()),
            Some(Step::Arrange(order))
                if is_paged && order.keys.is_empty() && self.row_steps_after_sink().is_some() =>
            {
                Sink::Rows(order.window)
            }
            Some(Step::Arrange(order)) => {
                Sink::Top(Top::new(order.keys.clone(), order.window.end(), false))
            }
            _ => Sink::Rows(Window::ALL),
        };
        let parts = reader.matcher.view.part_numbers();
        let pending = VecDeque::new();
        let ready = VecDeque::new();
        Progress {
            parts,
            pending,
            sink,
            ready,
            ready_bytes: 0,
            matched: 0,
            expected: 0,
            rejected: 0,
            counts,
        }
    }

    /// Runs the steps of a shard.
    pub(crate) fn reduce(&self, reader: &Reader<'_>, counts: bool) -> Result<Table> {
        let mut progress = self.start(reader, counts, false);
        if let Sink::Top(top) = &mut progress.sink
            && self.has_direct_order
        {
            (progress.matched, progress.parts) = (top.search(reader, &self.sources, counts)?, 0..0);
        }
        while !progress.is_exhausted() {
            self.advance(&mut progress, reader, UNIT_ROWS)?;
        }
        self.finish(&mut progress, reader)
    }

    /// Runs one unit of a cursor on a single node, which makes at most `count` rows ready unless it completes the groups.
    pub(super) fn resume(
        &self,
        progress: &mut Progress,
        reader: &Reader<'_>,
        count: usize,
    ) -> Result<()> {
        let clock = reader.matcher.clock;
        if !progress.is_exhausted() {
            self.advance(
                progress,
                reader,
                if progress.is_streaming() { count.min(UNIT_ROWS) } else { UNIT_ROWS },
            )?;
            let count = progress.ready.len();
            let mut table = Table {
                total: count,
                rows: std::mem::take(&mut progress.ready).into(),
                ..Table::default()
            };
            run(self.row_steps_after_sink().unwrap_or_default(), &mut table, clock)?;
            (progress.ready, progress.rejected) =
                (table.rows.into(), progress.rejected + count - table.total);
            return Ok(());
        }
        match (
            std::mem::replace(&mut progress.sink, Sink::Rows(Window::ALL)),
            self.split().1.first(),
        ) {
            (Sink::Top(top), Some(Step::Arrange(order)))
                if self.row_steps_after_sink().is_some() =>
            {
                let mut hits = top.into_hits();
                order.window.apply(&mut hits);
                (progress.pending, progress.parts) = (hits.into(), 0..0);
            }
            (sink, _) => {
                progress.sink = sink;
                clock.extend(1 + progress.total() / GROUPS_PER_TIMEOUT);
                let mut table = self.finish(progress, reader)?;
                self.combine(&mut table, clock)?;
                progress.ready_bytes = table
                    .rows
                    .iter()
                    .map(|row| Value::measure_all(row, clock))
                    .sum::<Result<_>>()?;
                (progress.ready, progress.matched, progress.rejected) =
                    (table.rows.into(), table.total, 0);
            }
        }
        Ok(())
    }

    /// Passes up to `count` pending matches through the leading steps, or else searches the next part.
    fn advance(&self, progress: &mut Progress, reader: &Reader<'_>, count: usize) -> Result<()> {
        if progress.pending.is_empty() {
            return self.search_part(progress, reader);
        }
        reader.expect(progress.pending.len());
        let clock = reader.matcher.clock;
        let mut row = Row::new();
        for hit in progress.pending.drain(..count.min(progress.pending.len())) {
            if !self.begin_row(hit, reader, &mut row)? {
                progress.rejected += 1;
                continue;
            }
            match (&mut progress.sink, self.split().1.first()) {
                (Sink::Groups(groups), Some(Step::Group(grouping))) => {
                    groups.add(grouping, &row, clock)?;
                }
                (Sink::Top(top), Some(Step::Arrange(order))) => {
                    let keys: crate::ranking::Keys =
                        order.keys.iter().map(|key| cell(&row, key.0).clone()).collect();
                    Value::measure_all(&keys, clock)?;
                    top.push(keys, hit);
                }
                (Sink::Rows(Window { offset: offset @ 1.., .. }), _) => *offset -= 1,
                (Sink::Rows(Window { count: count @ 1.., .. }), _) => {
                    *count -= 1;
                    self.complete_row(hit, reader, &mut row)?;
                    progress.ready.push_back(std::mem::take(&mut row));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Finds the matches in the next part. If no step needs their rows, it passes them to the sink as columns.
    fn search_part(&self, progress: &mut Progress, reader: &Reader<'_>) -> Result<()> {
        let Some(part) = progress.parts.next() else { return Ok(()) };
        if let Sink::Top(top) = &mut progress.sink
            && self.has_direct_order
        {
            progress.matched += top.visit(reader, &self.sources, part, progress.counts)?;
            return Ok(());
        }
        let hits = reader.matcher.matches(reader.plan, part, None, reader.plan.scoring)?;
        progress.matched += hits.len();
        if let (Sink::Groups(groups), Some(Step::Group(grouping))) =
            (&mut progress.sink, self.steps.first())
            && groups.add_columns(grouping, reader, &self.sources, part, &hits.documents)?
        {
            return Ok(());
        }
        let hit =
            |(at, &document)| Hit { position: Position { part, document }, score: hits.score(at) };
        progress.pending.extend(hits.documents.iter().enumerate().map(hit));
        Ok(())
    }

    /// Reads the columns that the leading steps and the sink need, and runs those steps. Returns whether the row remains.
    #[inline]
    fn begin_row(&self, hit: Hit, reader: &Reader<'_>, row: &mut Row) -> Result<bool> {
        let own = self.split().0;
        let clock = reader.matcher.clock;
        row.resize(self.sources.len(), Value::Missing);
        reader.fill(hit, self.inputs.iter().map(|&column| (&self.sources[column], column)), row)?;
        clock.spend(STEP_WORK * (1 + own.len()))?;
        run_on_row(own, row, clock)
    }

    fn complete_row(&self, hit: Hit, reader: &Reader<'_>, row: &mut Row) -> Result<()> {
        reader.fill(hit, self.deferred.iter().map(|&column| (&self.sources[column], column)), row)
    }

    /// Empties the sink into the table of a shard.
    fn finish(&self, progress: &mut Progress, reader: &Reader<'_>) -> Result<Table> {
        (progress.parts, progress.pending) = (0..0, VecDeque::new());
        let rows = match (
            std::mem::replace(&mut progress.sink, Sink::Rows(Window::ALL)),
            self.split().1.first(),
        ) {
            (Sink::Groups(groups), Some(Step::Group(grouping))) => {
                groups.into_partial_rows(grouping, reader.matcher.clock)?
            }
            (Sink::Top(top), Some(Step::Arrange(order))) => {
                let row = |(rank, hit)| {
                    let mut row = Row::new();
                    self.begin_row(hit, reader, &mut row)?;
                    if reader.run.needs_contents(reader.key(hit), rank < order.window.offset) {
                        self.complete_row(hit, reader, &mut row)?;
                    } else if self.deferred.contains(&0) {
                        row[0] = reader.key(hit).into();
                    }
                    Ok(row)
                };
                top.into_hits().into_iter().enumerate().map(row).collect::<Result<_>>()?
            }
            _ => std::mem::take(&mut progress.ready).into(),
        };
        Ok(Table { total: progress.total(), rows, ..Table::default() })
    }
}
