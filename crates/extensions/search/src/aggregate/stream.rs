//! An aggregation that a cursor computes one page at a time, on the snapshot with which it has started.

use super::Pipeline;
use super::progress::Progress;
use crate::clock::{Clock, Thread};
use crate::error::{Code, Error, Result};
use crate::index::Index;
use crate::index::view::{Loader, View};
use crate::query::plan::Plan;
use crate::round::Round;
use crate::rows::{Reader, Source};
use crate::run::Run;
use crate::scope::Scope;
use crate::selection::Selection;
use crate::value::Value;
use base::Millis;
use base::clock::monotonic_us;
use engine::budget::Budget;
use std::cell::RefCell;
use std::sync::Arc;

/// The parsed form of FT.AGGREGATE.
pub(crate) struct Aggregation {
    pub(crate) selection: Selection,
    pub(crate) pipeline: Pipeline,
    pub(crate) timeout_ms: u64,
    /// The reply has the number of all results, and not only of its own.
    pub(crate) counts: bool,
}

pub(crate) struct Stream {
    aggregation: Arc<Aggregation>,
    view: View,
    loader: Loader,
    plan: Plan,
    progress: Progress,
    scope: Arc<Scope>,
    now: Millis,
}

impl Aggregation {
    /// Takes a snapshot, and plans the query on it.
    pub(crate) fn open(&self, run: &Run<'_>) -> Result<((View, Loader), Plan)> {
        let sources = &self.pipeline.sources;
        let (view, loader) = run.open(&[&self.selection], Source::fields(sources))?;
        let plan = run.plan(
            &view,
            &self.selection,
            sources.iter().any(|one| matches!(one, Source::Score)),
        )?;
        Ok(((view, loader), plan))
    }

    /// Returns a test for whether this share of the timeout has passed.
    fn deadline(&self, divisor: u64) -> impl Fn() -> bool + use<> {
        let began_us = monotonic_us();
        let limit_us = self.timeout_ms.saturating_mul(1000) / divisor;
        move || limit_us > 0 && monotonic_us().saturating_sub(began_us) > limit_us
    }
}

impl Stream {
    pub(crate) fn open(aggregation: &Arc<Aggregation>, run: &Run<'_>) -> Result<Box<Stream>> {
        let ((mut view, loader), plan) = aggregation.open(run)?;
        view.release_vectors();
        let reader = Reader::new(run, &view, &loader, &aggregation.selection, &plan);
        let mut progress = aggregation.pipeline.start(&reader, aggregation.counts, true);
        // If counting takes long, the total grows with the pages.
        let is_over = aggregation.deadline(4);
        let counts = aggregation.counts && progress.is_streaming();
        for part in view.part_numbers().take_while(|_| counts && !is_over()) {
            progress.expected += reader.matcher.count(&plan, part)?;
        }
        drop(reader);
        let aggregation = Arc::clone(aggregation);
        let scope = Arc::clone(run.scope);
        Ok(Box::new(Stream { aggregation, view, loader, plan, progress, scope, now: run.now }))
    }

    /// Returns whether more rows may follow.
    pub(crate) fn is_open(&self) -> bool {
        !self.progress.ready.is_empty() || !self.progress.is_complete()
    }

    /// Returns the number of results, as far as it is known.
    pub(crate) fn total(&self) -> usize {
        self.progress.total()
    }

    /// Returns the size of the intermediate results.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.progress.heap_bytes()
    }

    /// Returns the size of the documents and segments that have been replaced since the snapshot.
    pub(crate) fn retained_bytes(&self) -> usize {
        let Stream { view, loader, .. } = self;
        loader.retained_bytes()
            + view.parts.iter().map(|part| part.segment.retired_bytes()).sum::<usize>()
    }

    /// Returns the next `count` rows as a reply shows them, or fewer after half of the timeout. The whole timeout applies to
    /// each unit of work.
    pub(crate) fn read(&mut self, run: &Run<'_>, count: usize) -> Result<Vec<Value>> {
        let Aggregation { selection, pipeline, .. } = &*self.aggregation;
        let is_over = self.aggregation.deadline(2);
        let reader = Reader::new(run, &self.view, &self.loader, selection, &self.plan);
        let progress = &mut self.progress;
        let mut rows = Vec::new();
        loop {
            run.clock.extend(1);
            for row in progress.ready.drain(..progress.ready.len().min(count - rows.len())) {
                rows.push(pipeline.shown(&row, &run.clock)?);
            }
            if rows.len() == count || progress.is_complete() || is_over() {
                return Ok(rows);
            }
            pipeline.resume(progress, &reader, count - rows.len())?;
        }
    }

    /// Like [`Stream::read`], for a later command.
    pub(crate) fn resume(
        &mut self,
        index: &Arc<Index>,
        budget: &Budget<'_>,
        thread: Thread,
        count: usize,
    ) -> Result<Vec<Value>> {
        let scope = Arc::clone(&self.scope);
        let clock = Clock::new(thread, self.aggregation.timeout_ms, monotonic_us(), budget);
        let node = budget.node();
        let warnings = RefCell::default();
        let run = Run {
            node,
            index,
            clock,
            now: self.now,
            scope: &scope,
            round: &Round::Complete,
            budget,
            warnings,
        };
        self.read(&run, count).map_err(|error| match error {
            Error::Restart => Code::Dropped
                .error("The database was replaced while the cursor was idle. Run the query again"),
            other => other,
        })
    }
}
