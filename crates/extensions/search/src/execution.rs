//! Runs a query: on its event loop if it is short, otherwise on a worker thread, and in a cluster on every shard.
//!
//! Each shard reduces its documents to a [`Table`], and one node combines the tables. A single node does both.

use crate::clock::{Clock, Thread};
use crate::error::{Code, Error, Result, TIMEOUT};
use crate::index::Index;
use crate::index::view::{Loader, View};
use crate::query::matcher::{KeyFilter, Matcher};
use crate::rows::Row;
use crate::selection::Selection;
use crate::settings;
use crate::state::State;
use crate::value::Value;
use base::Millis;
use base::clock::monotonic_us;
use engine::args::Request;
use engine::connections::fan_out::Coverage;
use engine::connections::key_read::KeyPermissions;
use engine::{CommandError, CommandResult, Context, Node};
use resp::reply::Writer;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How long a query waits for the scan of existing keys, on a worker thread and with other clients waiting.
const SCAN_PATIENCE_MS: u64 = 5_000;
const SCAN_PATIENCE_EXCLUSIVE_MS: u64 = 500;

/// How often a query starts again because its database has been replaced.
const RESTARTS_MAX: usize = 8;

const PARTIAL: &str = "Index contains partial data due to indexing in progress";
const TRUNCATED: &str = "Max prefix expansions limit was reached";

/// The result of a query on one shard.
#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) total: usize,
    pub(crate) rows: Vec<Row>,
    /// The reasons why the result is incomplete.
    pub(crate) warnings: Vec<Value>,
    /// The profile of each shard.
    pub(crate) profiles: Vec<Value>,
}

impl Table {
    fn into_value(self) -> Value {
        let rows = self.rows.into_iter().map(Value::from_iter).collect();
        [self.total.into(), rows, Value::from_iter(self.warnings), Value::from_iter(self.profiles)]
            .into_iter()
            .collect()
    }

    /// Adds the table of another shard.
    fn append(&mut self, encoded: &resp::Value) -> Option<()> {
        let value = Value::decode(encoded)?;
        let [total, rows, warnings, profiles] = value.items() else { return None };
        self.total += total.to_count();
        self.rows.extend(rows.items().iter().map(|row| row.items().to_vec()));
        let new: Vec<_> =
            warnings.items().iter().filter(|one| !self.warnings.contains(one)).cloned().collect();
        self.warnings.extend(new);
        self.profiles.extend_from_slice(profiles.items());
        Some(())
    }
}

pub(crate) trait Query: Send + Sync {
    /// Computes the table of this node's documents.
    fn collect(&self, run: &Run<'_>) -> Result<Table>;

    /// Writes the reply, given the concatenated tables of all shards.
    fn reply(&self, table: Table, clock: &Clock, out: &mut Writer<'_>) -> Result<()>;

    fn timeout_ms(&self) -> u64 {
        0
    }

    /// Returns whether the reply has a place for warnings. Otherwise a warning is an error.
    fn has_warnings(&self, _is_resp3: bool) -> bool {
        false
    }

    /// Returns the queries that the command evaluates, for FT.PROFILE.
    fn selections(&self) -> Vec<&Selection> {
        Vec::new()
    }
}

/// One attempt to run a query on this node.
pub(crate) struct Run<'a> {
    pub(crate) node: &'a Node,
    pub(crate) index: &'a Index,
    pub(crate) clock: Clock,
    /// The time against which keys and fields expire.
    pub(crate) now: Millis,
    /// Other shards contribute to the reply.
    pub(crate) is_distributed: bool,
    admits: Option<KeyFilter<'a>>,
    warnings: RefCell<Vec<&'static str>>,
}

impl<'a> Run<'a> {
    /// Returns the index with all acknowledged writes.
    pub(crate) fn open(&self) -> Result<(View<'a>, Loader<'a>)> {
        let patience_ms = if self.clock.thread == Thread::Transaction {
            SCAN_PATIENCE_EXCLUSIVE_MS
        } else {
            SCAN_PATIENCE_MS
        };
        let opened = self.index.view(self.node, &self.clock, patience_ms)?;
        if opened.0.is_partial {
            self.warn(PARTIAL);
        }
        Ok(opened)
    }

    /// Passes a matcher for `selection` to `evaluate`.
    pub(crate) fn with_matcher<T>(
        &self,
        view: &View<'_>,
        selection: &Selection,
        evaluate: impl FnOnce(&Matcher<'_>) -> Result<T>,
    ) -> Result<T> {
        let matcher = Matcher {
            contents: view,
            definition: &selection.definition,
            options: &selection.options,
            clock: &self.clock,
            expired: view.expired(self.now),
            admits: self.admits,
            distances: RefCell::default(),
            is_truncated: false.into(),
        };
        self.clock.spend(8 * matcher.expired.len())?;
        let result = evaluate(&matcher)?;
        if matcher.is_truncated.get() {
            self.warn(TRUNCATED);
        }
        Ok(result)
    }

    /// Returns whether the client may see `key`.
    pub(crate) fn admits(&self, key: &[u8]) -> bool {
        self.admits.is_none_or(|admits| admits(key))
    }

    fn warn(&self, warning: &'static str) {
        let mut warnings = self.warnings.borrow_mut();
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
}

/// Everything that a query needs on any thread.
struct Job {
    query: Arc<dyn Query>,
    index: Arc<Index>,
    coverage: Coverage,
    permissions: Option<KeyPermissions>,
    began_us: u64,
}

/// Runs `query` and replies, now or later.
pub(crate) fn execute(
    cx: &mut Context<'_>,
    request: Request<'_>,
    index: Arc<Index>,
    query: Arc<dyn Query>,
) -> CommandResult {
    let (state, began_us, merged) = (State::of(cx.node)?, monotonic_us(), Arc::clone(&query));
    let merge = move |parts: Vec<resp::Value>,
                      _: Request<'_>,
                      _: &engine::budget::Budget<'_>,
                      out: &mut Writer<'_>| {
        let mut table = Table::default();
        parts.iter().try_for_each(|part| table.append(part)).ok_or(CommandError::Internal)?;
        Ok(merged.reply(table, &Clock::new(Thread::Worker, 0, began_us), out)?)
    };
    cx.fan_out(request, merge, |cx, coverage| {
        index.uses.fetch_add(1, Ordering::Relaxed);
        index.touch();
        let job = Job {
            query,
            index,
            coverage: coverage.clone(),
            permissions: cx.key_permissions(request),
            began_us,
        };
        let (thread, start) = (state.thread_of(cx), cx.reply.position());
        cx.unlock_shards();
        let result = job.run(cx.node, thread, Some(cx.now), &mut cx.reply);
        if result.is_err() {
            cx.reply.truncate(start);
        }
        if result != Err(Error::Busy) || thread != Thread::EventLoop {
            return Ok(result?);
        }
        let waiter = cx.answer_later(request);
        state.workers.answer(cx.node, waiter, move |node, out| {
            job.run(node, Thread::Worker, None, out)?;
            node.check_coverage(&job.coverage)
        });
        Ok(())
    })
}

impl Job {
    fn run(
        &self,
        node: &Node,
        thread: Thread,
        now: Option<Millis>,
        out: &mut Writer<'_>,
    ) -> Result<()> {
        let state = State::of(node)?;
        let admits = |key: &[u8]| {
            self.coverage.contains(key)
                && self.permissions.as_ref().is_none_or(|one| one.allow(node, key, false))
        };
        let is_distributed = self.coverage.is_partial();
        let has_warnings = self.query.has_warnings(out.is_resp3());
        let mut restarts = 0;
        let table = loop {
            let run = Run {
                node,
                index: &self.index,
                clock: Clock::new(thread, self.query.timeout_ms(), self.began_us),
                now: now.unwrap_or_else(base::clock::unix),
                is_distributed,
                admits: (is_distributed || self.permissions.is_some()).then_some(&admits as _),
                warnings: RefCell::default(),
            };
            let mut table = match self.query.collect(&run) {
                Err(Error::Restart) if thread == Thread::EventLoop => return Err(Error::Busy),
                Err(Error::Restart) if restarts < RESTARTS_MAX => {
                    restarts += 1;
                    continue;
                }
                Err(Error::TimedOut) => {
                    state.timeouts.fetch_add(1, Ordering::Relaxed);
                    if !has_warnings || settings::fails_on_timeout(node.settings()) {
                        return Err(Error::TimedOut);
                    }
                    run.warn(TIMEOUT);
                    Table::default()
                }
                other => other?,
            };
            let warnings = run.warnings.into_inner();
            if let Some(warning) = warnings.first() {
                state.incomplete_results.fetch_add(1, Ordering::Relaxed);
                if !has_warnings {
                    return Code::Limit.fail(format_args!("{warning}. Retry later, or use RESP3 to receive the partial result with a warning"));
                }
            }
            table.warnings.extend(warnings.into_iter().map(Value::from));
            break table;
        };
        if is_distributed {
            table.into_value().encode(out);
            return Ok(());
        }
        self.query.reply(table, &Clock::new(thread, 0, self.began_us), out)
    }
}
