//! Runs a query: on its event loop if it is short, otherwise on a worker thread, and in a cluster on every shard.
//!
//! Each shard reduces its documents to a [`Table`], and one node combines the tables. A single node does both.

use crate::arguments::Bytes;
use crate::authorization::Permissions;
use crate::clock::{Clock, Thread};
use crate::error::{Code, Error, Result, TIMEOUT};
use crate::index::Index;
use crate::round::Round;
use crate::run::Run;
use crate::scope::Scope;
use crate::selection::Selection;
use crate::settings;
use crate::state::State;
use crate::table::Table;
use crate::value::Value;
use crate::workers::Rerun;
use base::Millis;
use base::clock::monotonic_us;
use base::lock::{Mutex, Rank};
use engine::args::Request;
use engine::budget::{Budget, Uncounted};
use engine::connections::fan_out::{Merged, Merger};
use engine::{CommandError, CommandResult, Context, Node};
use resp::reply::Writer;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How often a query starts again because its database has been replaced.
const RESTARTS_MAX: usize = 8;

/// The size from which a parsed query is exempted from eviction while it waits for a worker thread or for other shards.
const UNCOUNTED_BYTES_MIN: usize = 64 << 10;

pub(crate) trait Query: Send + Sync {
    /// Computes the table of this node's documents.
    fn collect(&self, run: &Run<'_>) -> Result<Table>;

    /// Writes the reply, given the concatenated tables of all shards.
    fn reply(&self, table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()>;

    /// Returns the first request to the shards of a cluster.
    fn first_round(&self) -> Round {
        Round::Complete
    }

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

/// A query that has been parsed.
struct Parsed {
    query: Box<dyn Query>,
    began_us: u64,
    /// What this node requests from the shards.
    round: Mutex<Round>,
    _uncounted: Option<Uncounted>,
}

/// Everything that a query needs on any thread.
struct Job {
    parsed: Arc<Parsed>,
    index: Arc<Index>,
    scope: Arc<Scope>,
    /// What the merging node has requested from this shard.
    round: Round,
}

/// Runs `query` and replies, now or later. `round` comes from the node that merges the shards.
pub(crate) fn execute(
    cx: &mut Context<'_>,
    request: Request<'_>,
    index: Arc<Index>,
    query: Box<dyn Query>,
    round: Round,
) -> CommandResult {
    let state = State::of(cx.node)?;
    // The parsed query can outlive this call.
    let bytes = Some(cx.budget.used_bytes()).filter(|&bytes| bytes > UNCOUNTED_BYTES_MIN);
    let parsed = Arc::new(Parsed {
        began_us: monotonic_us(),
        round: Mutex::new(
            Rank::Leaf,
            if cx.node.data().slots().is_on() { query.first_round() } else { Round::Complete },
        ),
        query,
        _uncounted: bytes.map(|bytes| Uncounted::new(cx.node, bytes)),
    });
    cx.fan_out_with(request, Arc::clone(&parsed) as _, |cx, coverage| {
        index.uses.fetch_add(1, Ordering::Relaxed);
        index.touch();
        let permissions = Permissions::of(cx, request).into_filter(cx.node, &index);
        let job = Job {
            parsed,
            index,
            scope: Arc::new(Scope { coverage: coverage.clone(), permissions }),
            round,
        };
        let thread = state.thread_of(cx);
        let start = cx.reply.position();
        cx.unlock_shards();
        let result = job.run(cx.budget, thread, Some(cx.now), &mut cx.reply);
        if result.is_err() {
            cx.reply.truncate(start);
        }
        if result != Err(Error::Busy) || thread != Thread::EventLoop {
            return Ok(result?);
        }
        let waiter = cx.answer_later(request);
        state.workers.answer(cx.node, waiter, Rerun::Allowed, move |budget, thread, out| {
            job.run(budget, thread, None, out)?;
            Ok(budget.node().check_coverage(&job.scope.coverage)?)
        });
        Ok(())
    })
}

impl Parsed {
    /// Combines the tables of all shards, and replies. TIMEOUT applies to this separately.
    fn reply(
        &self,
        parts: &[resp::Value],
        round: Round,
        budget: &Budget<'_>,
        out: &mut Writer<'_>,
    ) -> Result<()> {
        budget.check()?;
        let query = &self.query;
        let clock = |timeout_ms| Clock::new(Thread::Batch, timeout_ms, self.began_us, budget);
        let timed = clock(query.timeout_ms());
        let start = out.position();
        let mut table = Table { round, ..Table::default() };
        let appended = parts.iter().try_for_each(|part| table.append(part, &timed));
        match appended.and_then(|()| query.reply(table, &timed, out)) {
            Err(Error::TimedOut) => {
                out.truncate(start);
                let table = timed_out(budget.node(), query.has_warnings(out.is_resp3()))?;
                query.reply(table, &clock(0), out)
            }
            other => other,
        }
    }
}

impl Merger for Parsed {
    fn arguments(&self, mut arguments: Vec<Bytes>) -> Vec<Bytes> {
        arguments.splice(2..2, self.round.lock().arguments());
        arguments
    }

    fn needs_primaries(&self) -> bool {
        matches!(*self.round.lock(), Round::Cursor(_))
    }

    /// A shard of an older release takes a round for a query with unknown arguments.
    fn recovers_from(&self, error: &str) -> bool {
        error.contains("Unknown argument")
            && std::mem::take(&mut *self.round.lock()) != Round::Complete
    }

    fn merge(
        &self,
        parts: Vec<resp::Value>,
        _: Request<'_>,
        budget: &Budget<'_>,
        out: &mut Writer<'_>,
    ) -> std::result::Result<Merged, CommandError> {
        let round = self.round.lock().clone();
        let is_first = matches!(&round, Round::Contents(keys) if keys.is_empty());
        match self.reply(&parts, round, budget, out) {
            Err(Error::NeedsContents(keys)) => {
                // After the first round, a write has changed the result.
                *self.round.lock() =
                    if is_first { Round::Contents(Arc::new(keys)) } else { Round::Complete };
                Ok(Merged::Again)
            }
            other => Ok(other.map(|()| Merged::Done)?),
        }
    }
}

/// Returns the result of a query that has run out of time: no rows and a warning, or an error.
fn timed_out(node: &Node, has_warnings: bool) -> Result<Table> {
    let state = State::of(node)?;
    state.timeouts.fetch_add(1, Ordering::Relaxed);
    if !has_warnings || settings::fails_on_timeout(node.settings()) {
        return Err(Error::TimedOut);
    }
    state.incomplete_results.fetch_add(1, Ordering::Relaxed);
    Ok(Table { warnings: vec![TIMEOUT.into()], ..Table::default() })
}

impl Job {
    fn run(
        &self,
        budget: &Budget<'_>,
        thread: Thread,
        now: Option<Millis>,
        out: &mut Writer<'_>,
    ) -> Result<()> {
        budget.check()?;
        let node = budget.node();
        let start = out.position();
        let query = &self.parsed.query;
        let has_warnings = query.has_warnings(out.is_resp3());
        let clock = |timeout_ms| Clock::new(thread, timeout_ms, self.parsed.began_us, budget);
        for _ in 0..=RESTARTS_MAX {
            let run = Run {
                node,
                index: &self.index,
                clock: clock(query.timeout_ms()),
                now: now.unwrap_or_else(base::clock::unix),
                scope: &self.scope,
                round: &self.round,
                budget,
                warnings: RefCell::default(),
            };
            match self
                .collect(&run, has_warnings)
                .and_then(|table| self.write(table, &run.clock, out))
            {
                Err(Error::Restart) if thread == Thread::EventLoop => return Err(Error::Busy),
                Err(Error::Restart) => {}
                Err(Error::TimedOut) => {
                    out.truncate(start);
                    return self.write(timed_out(node, has_warnings)?, &clock(0), out);
                }
                other => return other,
            }
        }
        Err(Error::Restart)
    }

    fn collect(&self, run: &Run<'_>, has_warnings: bool) -> Result<Table> {
        let mut table = self.parsed.query.collect(run)?;
        let warnings = run.warnings.take();
        if let Some(warning) = warnings.first() {
            State::of(run.node)?.incomplete_results.fetch_add(1, Ordering::Relaxed);
            if !has_warnings {
                return Code::Limit.fail(format_args!("{warning}. Retry later, or use RESP3 to receive the partial result with a warning"));
            }
        }
        table.warnings.extend(warnings.into_iter().map(Value::from));
        Ok(table)
    }

    fn write(&self, table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        // Finishing is usually cheaper than starting again on another thread.
        if clock.thread.is_sliced() {
            clock.restart();
        }
        if self.scope.coverage.is_partial() {
            table.encode(clock, out)
        } else {
            self.parsed.query.reply(table, clock, out)
        }
    }
}
