//! FT.AGGREGATE.

use super::Target;
use crate::aggregate::plan::{Clauses, Planner};
use crate::aggregate::{Order, Pipeline};
use crate::arguments::Arguments;
use crate::clock::Clock;
use crate::cursors::{CursorOptions, Cursors, Page};
use crate::error::{Error, Result};
use crate::execution::{Query, Run, Table};
use crate::rows::{self, Reader, Source};
use crate::selection::{Selection, Window};
use crate::settings;

use resp::reply::Writer;
use std::sync::Arc;

pub(super) const SCORE_PROPERTY: &[u8] = b"__score";

pub(super) struct Aggregate {
    selection: Selection,
    pipeline: Pipeline,
    timeout_ms: u64,
    /// The order that selects the documents of a KNN query from those of all shards.
    nearest: Option<Order>,
    cursor: Option<(Arc<Cursors>, CursorOptions)>,
}

impl Aggregate {
    pub(super) fn parse(target: &Target<'_>, mut arguments: Arguments<'_>) -> Result<Aggregate> {
        let (text, mut common) = (arguments.word("query")?, target.common());
        let rows_max = settings::number(target.settings, settings::AGGREGATE_RESULTS);
        let (mut clauses, mut cursor, mut adds_scores) = (Clauses::default(), None, false);
        while let Some(word) = arguments.next() {
            match &word.to_ascii_uppercase()[..] {
                b"ADDSCORES" => adds_scores = true,
                b"WITHCURSOR" => cursor = Some(target.cursor(&mut arguments)?),
                name if clauses.parse(name, &mut arguments, rows_max)?
                    || common.parse_option(name, &mut arguments)? => {}
                _ => return Err(Error::unknown_argument(word)),
            }
        }
        let selection = common.select(text, &target.clock)?;
        let mut planner = Planner::new(&selection.definition, &target.clock);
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
        Ok(Aggregate { selection, pipeline, timeout_ms: common.timeout_ms, nearest, cursor })
    }
}

impl Query for Aggregate {
    fn collect(&self, run: &Run<'_>) -> Result<Table> {
        let (view, loader) = run.open()?;
        let (root, sources) = (&self.selection.root, &self.pipeline.sources);
        let (total, mut rows) = run.with_matcher(&view, &self.selection, |matcher| {
            let hits = matcher.search(root)?;
            let count =
                if self.nearest.is_some() { usize::MAX } else { self.pipeline.documents_max() };
            Ok((hits.len(), rows::read(matcher, root, &hits[..count.min(hits.len())], sources)?))
        })?;
        drop(view);
        let reader = Reader { run, loader: &loader, selection: &self.selection };
        if self.nearest.is_none() {
            return self.pipeline.reduce(rows, total, &reader);
        }
        rows.iter_mut().try_for_each(|row| reader.load(row, sources))?;
        Ok(Table { total, rows, ..Table::default() })
    }

    fn reply(&self, mut table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        if let Some(nearest) = &self.nearest {
            nearest.apply(&mut table.rows, clock)?;
            self.pipeline.run(&mut table, clock)?;
        } else {
            self.pipeline.combine(&mut table, clock)?;
        }
        clock.spend(16 * table.rows.len())?;
        let rows =
            table.rows.into_iter().map(|row| rows::shown(&row, &self.pipeline.outputs, clock));
        let rows = rows.collect::<Result<_>>()?;
        let format = self.selection.options.format;
        let page = Page { total: table.total, rows, warnings: table.warnings, format };
        match &self.cursor {
            Some((cursors, options)) => cursors.start(page, options, clock, out)?,
            None => page.write(out),
        }
        Ok(())
    }

    fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    fn has_warnings(&self, is_resp3: bool) -> bool {
        is_resp3
    }

    fn selections(&self) -> Vec<&Selection> {
        vec![&self.selection]
    }
}
