//! One attempt to run a query on this node.

use crate::clock::{Clock, Thread};
use crate::error::Result;
use crate::index::Index;
use crate::index::view::{Loader, Needs, View};
use crate::query::matcher::Matcher;
use crate::query::plan::Plan;
use crate::round::Round;
use crate::scope::Scope;
use crate::selection::Selection;
use base::Millis;
use engine::Node;
use engine::budget::Budget;
use std::cell::RefCell;
use std::sync::Arc;

/// How long a query waits for the scan of existing keys, on a worker thread and with other clients waiting.
const SCAN_TIMEOUT_MS: u64 = 5_000;
const SCAN_TIMEOUT_EXCLUSIVE_MS: u64 = 500;
/// The size up to which an index is scanned so quickly that a word without a field waits for new fields.
const SMALL_INDEX_DOCUMENTS: usize = 20_000;

const PARTIAL: &str = "Index contains partial data due to indexing in progress";
const PAUSED: &str =
    "Index contains partial data, because indexing waits for free memory (see maxmemory)";
const TRUNCATED: &str = "Max prefix expansions limit was reached";

pub(crate) struct Run<'a> {
    pub(crate) node: &'a Node,
    pub(crate) index: &'a Arc<Index>,
    pub(crate) clock: Clock<'a>,
    /// The time against which keys and fields expire.
    pub(crate) now: Millis,
    pub(crate) scope: &'a Arc<Scope>,
    pub(crate) round: &'a Round,
    pub(crate) budget: &'a Budget<'a>,
    /// The reasons why the result is incomplete.
    pub(crate) warnings: RefCell<Vec<&'static str>>,
}

impl Run<'_> {
    /// Returns whether other shards contribute to the reply.
    pub(crate) fn is_distributed(&self) -> bool {
        self.scope.coverage.is_partial()
    }

    /// Returns a snapshot with all acknowledged writes, for `selections` and for reading the first `fields` fields.
    pub(crate) fn open(
        &self,
        selections: &[&Selection],
        mut fields: usize,
    ) -> Result<(View, Loader)> {
        let mut keys = Vec::new();
        for Selection { root, definition, .. } in selections {
            keys.extend(root.keys());
            fields =
                fields.max(root.fields(definition, || {
                    self.index.statistics().documents <= SMALL_INDEX_DOCUMENTS
                }));
        }
        let is_exclusive = self.clock.thread == Thread::Transaction;
        let scan_timeout_ms =
            if is_exclusive { SCAN_TIMEOUT_EXCLUSIVE_MS } else { SCAN_TIMEOUT_MS };
        let opened = self.view(Needs { now: self.now, keys: &keys, fields, scan_timeout_ms })?;
        if opened.0.is_partial {
            self.warn(if self.index.is_scan_paused(self.node) { PAUSED } else { PARTIAL });
        }
        Ok(opened)
    }

    /// Brings the index up to date. The memory that this allocates belongs to the index, not to the request.
    pub(crate) fn view(&self, needs: Needs<'_>) -> Result<(View, Loader)> {
        self.budget.unmetered(|| self.index.view(self.node, &self.clock, needs))
    }

    pub(crate) fn matcher<'a>(&'a self, view: &'a View, selection: &'a Selection) -> Matcher<'a> {
        let Selection { definition, options, .. } = selection;
        Matcher {
            view,
            definition,
            options,
            clock: &self.clock,
            node: self.node,
            scope: self.scope,
        }
    }

    pub(crate) fn plan(&self, view: &View, selection: &Selection, is_scored: bool) -> Result<Plan> {
        let plan = self.matcher(view, selection).plan(&selection.root, is_scored)?;
        if plan.is_truncated {
            self.warn(TRUNCATED);
        }
        Ok(plan)
    }

    /// Returns whether the row of `key` needs its contents. On a single node, those before the offset do not.
    pub(crate) fn needs_contents(&self, key: &[u8], is_before_offset: bool) -> bool {
        if self.is_distributed() { self.round.has_contents(key) } else { !is_before_offset }
    }

    fn warn(&self, warning: &'static str) {
        let mut warnings = self.warnings.borrow_mut();
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
}
