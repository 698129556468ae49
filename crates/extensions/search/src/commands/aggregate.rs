//! FT.AGGREGATE.

use super::Target;
use crate::aggregate::Order;
use crate::aggregate::plan::{Clauses, Planner};
use crate::aggregate::stream::{Aggregation, Stream};
use crate::arguments::Arguments;
use crate::clock::Clock;
use crate::cursors::{self, Cursor, CursorOptions, Cursors, Rest};
use crate::error::{Error, Result};
use crate::execution::Query;
use crate::page::Page;
use crate::ranking::Top;
use crate::round::Round;
use crate::rows::{Reader, Source};
use crate::run::Run;
use crate::selection::{Common, Selection, Window};
use crate::settings;
use crate::table::Table;
use crate::value::Value;
use engine::CommandError;
use resp::reply::Writer;
use std::sync::Arc;

pub(super) const SCORE_PROPERTY: &[u8] = b"__score";

pub(super) struct Aggregate {
    aggregation: Arc<Aggregation>,
    /// The order that selects the documents of a KNN query from those of all shards.
    nearest: Option<Order>,
    cursor: Option<(Arc<Cursors>, CursorOptions)>,
}

impl Aggregate {
    pub(super) fn parse(target: &Target<'_>, mut arguments: Arguments<'_>) -> Result<Aggregate> {
        let text = arguments.word("query")?;
        let mut common = target.common();
        let rows_max = settings::number(target.settings, settings::AGGREGATE_RESULTS);
        let mut clauses = Clauses::default();
        let mut cursor = None;
        let mut adds_scores = false;
        while let Some(word) = arguments.next() {
            match &word.to_ascii_uppercase()[..] {
                b"ADDSCORES" => adds_scores = true,
                b"WITHRAWIDS" => clauses.has_ids = true,
                b"WITHSORTKEYS" => clauses.has_sort_keys = true,
                b"WITHCURSOR" => cursor = Some(target.cursor(&mut arguments)?),
                name if clauses.parse(name, &mut arguments, rows_max)?
                    || common.parse_option(name, &mut arguments)? => {}
                _ => return Err(Error::unknown_argument(word)),
            }
        }
        let selection = common.select(text, &target.clock)?;
        let mut planner = Planner::new(&selection.definition, target.settings, &target.clock);
        let mut keys = Vec::new();
        for name in selection.distance_names()? {
            keys.push((planner.provide(&name, Source::Distance(name.clone()), true), false));
            planner.check_width()?;
        }
        let nearest = selection
            .root
            .nearest()
            .map(|count| Order { keys, window: Window { offset: 0, count } });
        if adds_scores {
            planner.provide(SCORE_PROPERTY, Source::Score, true);
        }
        let pipeline = planner.plan(clauses)?;
        let Common { timeout_ms, counts, .. } = common;
        Ok(Aggregate {
            aggregation: Arc::new(Aggregation { selection, pipeline, timeout_ms, counts }),
            nearest,
            cursor,
        })
    }

    fn page(&self, total: usize, rows: impl Iterator<Item = Value>, warnings: Vec<Value>) -> Page {
        let Aggregation { selection, counts, .. } = &*self.aggregation;
        Page {
            total: counts.then_some(total),
            rows: rows.collect(),
            warnings,
            format: selection.options.format,
        }
    }

    /// Computes the first page of a cursor. Each row is one value, in the form of the reply.
    fn first_page(
        &self,
        run: &Run<'_>,
        cursors: &Cursors,
        options: &CursorOptions,
    ) -> Result<Table> {
        let mut stream = Stream::open(&self.aggregation, run)?;
        let rows = stream.read(run, options.count)?.into_iter().map(|row| vec![row]).collect();
        let table = Table { total: stream.total(), rows, ..Table::default() };
        match *run.round {
            Round::Cursor(id) if stream.is_open() => {
                let page = self.page(0, std::iter::empty(), Vec::new());
                cursors.open(
                    run.node,
                    [Cursor::new(cursors::shard_id(id), page, Rest::Local(stream), options)],
                )?;
                Ok(Table { open_cursors: 1, ..table })
            }
            _ => Ok(Table { stream: Some(stream), ..table }),
        }
    }

    /// Runs the steps that follow those of the shards.
    fn combine(&self, mut table: Table, clock: &Clock<'_>) -> Result<Page> {
        let pipeline = &self.aggregation.pipeline;
        if let Some(nearest) = &self.nearest {
            nearest.apply(&mut table.rows, clock)?;
            pipeline.run(&mut table, clock)?;
        } else {
            pipeline.combine(&mut table, clock)?;
        }
        clock.spend(16 * table.rows.len())?;
        let rows = table
            .rows
            .into_iter()
            .map(|row| pipeline.shown(&row, clock))
            .collect::<Result<Vec<_>>>()?;
        Ok(self.page(table.total, rows.into_iter(), table.warnings))
    }
}

impl Query for Aggregate {
    fn collect(&self, run: &Run<'_>) -> Result<Table> {
        let is_paged = self.nearest.is_none()
            && (!run.is_distributed() || matches!(run.round, Round::Cursor(_)));
        if let Some((cursors, options)) = self.cursor.as_ref().filter(|_| is_paged) {
            return self.first_page(run, cursors, options);
        }
        let Aggregation { selection, pipeline, counts, .. } = &*self.aggregation;
        let ((view, loader), plan) = self.aggregation.open(run)?;
        let reader = Reader::new(run, &view, &loader, selection, &plan);
        if self.nearest.is_none() {
            return pipeline.reduce(&reader, *counts);
        }
        let mut all = Top::new(Vec::new(), usize::MAX, false);
        let total = all.search(&reader, &[], true)?;
        let rows = all.into_hits().into_iter().map(|hit| reader.row(hit, &pipeline.sources));
        Ok(Table { total, rows: rows.collect::<Result<_>>()?, ..Table::default() })
    }

    fn reply(&self, mut table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        let (id, rest) = match (table.stream.take(), &table.round) {
            (_, Round::Cursor(id)) => (Some(*id), Rest::Shards(table.open_cursors)),
            (stream, _) => (None, stream.map_or(Rest::Nothing, Rest::Local)),
        };
        let mut page = match rest {
            Rest::Nothing => self.combine(table, clock)?,
            _ => self.page(table.total, table.rows.into_iter().flatten(), table.warnings),
        };
        let Some((cursors, options)) = &self.cursor else {
            page.write(out);
            return Ok(());
        };
        let first = page.split_off(options.count);
        let cursor = Cursor::new(id.unwrap_or_else(cursors::new_id), page, rest, options);
        let id = if cursor.is_open() { cursor.id } else { 0 };
        first.write_with_cursor(id, out);
        if cursor.is_open() {
            // The client would never receive the ID of a cursor whose first page has exceeded the budget.
            let budget = clock.budget().ok_or(CommandError::Internal)?;
            budget.status().map_err(CommandError::from)?;
            cursors.open(budget.node(), [cursor])?;
        }
        Ok(())
    }

    fn first_round(&self) -> Round {
        let pipeline = &self.aggregation.pipeline;
        match &self.cursor {
            _ if self.nearest.is_some() => Round::Complete,
            Some(_) if pipeline.has_only_row_steps() => Round::Cursor(cursors::new_id()),
            _ => Round::for_rows(pipeline.deferred_rows()),
        }
    }

    fn timeout_ms(&self) -> u64 {
        self.aggregation.timeout_ms
    }

    fn has_warnings(&self, is_resp3: bool) -> bool {
        is_resp3
    }

    fn selections(&self) -> Vec<&Selection> {
        vec![&self.aggregation.selection]
    }
}
