//! Statistics. Each event loop writes its own counters, and `INFO` adds them up.

use crate::telemetry::counter::{Counter, LocalCounter};
use crate::telemetry::histogram::{Distribution, Histogram};
use crate::telemetry::rate::Rate;
use base::Millis;
use base::lock::{Mutex, Rank};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The statistics of one command in one event loop.
#[derive(Debug, Default)]
pub struct CommandStat {
    /// The number of executions.
    pub calls: LocalCounter,
    /// Total execution time in microseconds.
    pub usec: LocalCounter,
    /// The number of rejections by admission checks.
    pub rejected: LocalCounter,
    /// The number of failed executions.
    pub failed: LocalCounter,
    /// The latency histogram, recorded while `latency-tracking` is on.
    pub latency: Histogram,
}

/// The thread CPU time above which an event loop iteration counts as long, in microseconds.
pub const LONG_TURN_US: u64 = 2_000;

/// The statistics of one event loop.
#[derive(Debug, Default)]
pub struct LoopStats {
    /// The index of the event loop, which its spare threads share. Other threads have none.
    pub loop_index: OnceLock<usize>,
    /// Per-command statistics, by command table index.
    pub commands: Box<[CommandStat]>,
    /// Commands that ran.
    pub processed: LocalCounter,
    /// Requests that were read from clients.
    pub requests: LocalCounter,
    /// Keys looked up and found.
    pub hits: LocalCounter,
    /// Keys looked up and not found.
    pub misses: LocalCounter,
    /// Bytes read from clients.
    pub bytes_in: LocalCounter,
    /// Bytes written to clients.
    pub bytes_out: LocalCounter,
    /// Error replies.
    pub errors: LocalCounter,
    /// Read calls.
    pub reads: LocalCounter,
    /// Write calls.
    pub writes: LocalCounter,
    /// Event loop iterations.
    pub cycles: LocalCounter,
    /// Iterations that ran a command.
    pub cycles_with_commands: LocalCounter,
    /// Total duration of the iterations in microseconds, excluding sleep.
    pub cycle_us: LocalCounter,
    /// Duration of the longest iteration, in microseconds.
    pub cycle_us_max: LocalCounter,
    /// The highest thread CPU time of one iteration in microseconds, while it is measured.
    pub cycle_cpu_us_max: LocalCounter,
    /// Iterations that used more than [`LONG_TURN_US`] of CPU time, while it is measured.
    pub cycles_cpu_long: LocalCounter,
    /// Microseconds spent in commands.
    pub command_us: LocalCounter,
    /// Microseconds spent in cron tasks.
    pub cron_us: LocalCounter,
    /// The most commands executed in one iteration.
    pub commands_per_cycle_max: LocalCounter,
    /// Lua memory for scripts, in bytes.
    pub scripts_bytes: LocalCounter,
    /// Lua memory for functions, in bytes.
    pub functions_bytes: LocalCounter,
}

impl LoopStats {
    /// Records an event loop iteration. `cpu_us` is 0 unless CPU time is measured.
    #[inline]
    pub fn record_iteration(&self, spent_us: u64, cpu_us: u64, commands: u64) {
        self.cycles.add(1);
        self.cycles_with_commands.add(commands.min(1));
        self.cycle_us.add(spent_us);
        if cpu_us > LONG_TURN_US {
            self.cycles_cpu_long.add(1);
        }
        self.cycle_us_max.raise(spent_us);
        self.cycle_cpu_us_max.raise(cpu_us);
        self.commands_per_cycle_max.raise(commands);
    }

    fn new(commands: usize) -> LoopStats {
        LoopStats {
            commands: (0..commands).map(|_| CommandStat::default()).collect(),
            ..LoopStats::default()
        }
    }

    fn clear(&self) {
        for stat in &self.commands {
            for counter in [&stat.calls, &stat.usec, &stat.rejected, &stat.failed] {
                counter.set(0);
            }
            stat.latency.clear();
        }
        for counter in [
            &self.processed,
            &self.requests,
            &self.hits,
            &self.misses,
            &self.bytes_in,
            &self.bytes_out,
            &self.errors,
            &self.reads,
            &self.writes,
            &self.cycles,
            &self.cycles_with_commands,
            &self.cycle_us,
            &self.cycle_us_max,
            &self.cycle_cpu_us_max,
            &self.cycles_cpu_long,
            &self.command_us,
            &self.cron_us,
            &self.commands_per_cycle_max,
        ] {
            counter.set(0);
        }
    }
}

/// The commands that have entered the slow log.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs, reason = "the names are those of INFO")]
pub struct SlowTotals {
    pub count: u64,
    pub sum_us: u64,
    pub max_us: u64,
}

/// The statistics of a node.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names are those of INFO")]
pub struct Stats {
    loops: Mutex<Vec<Arc<LoopStats>>>,
    rates: Mutex<Rates>,
    error_codes: Mutex<BTreeMap<String, u64>>,
    /// By the index of the command, and under `None` for all commands.
    slow_totals: Mutex<BTreeMap<Option<usize>, SlowTotals>>,
    pub expired_keys: Counter,
    pub expired_keys_active: Counter,
    pub expired_subkeys_active: Counter,
    pub expired_subkeys: Counter,
    pub evicted_keys: Counter,
    pub expire_cycle_us: Counter,
    pub sync_full: Counter,
    pub sync_partial_ok: Counter,
    pub sync_partial_err: Counter,
    /// Replicas whose stream differed from this node's under the same replication ID.
    pub sync_diverged: Counter,
    /// Commands of the replication stream that were applied on several threads.
    pub repl_parallel_commands: Counter,
    /// Operations that a cluster would reject, in hundredths. Each adds the configured sample percentage.
    pub cluster_incompatible_percent: Counter,
    pub repl_bytes_in: Counter,
    pub repl_bytes_out: Counter,
    pub query_buffer_limit_disconnections: Counter,
    pub output_buffer_limit_disconnections: Counter,
    /// The number of cached connections to `MIGRATE` targets.
    pub migrate_sockets: Counter,
    peak_memory: AtomicU64,
    peak_memory_time_s: AtomicU64,
    startup_memory: u64,
}

/// The counters that are reported as rates.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs, reason = "the names are those of the counters")]
pub struct Rates {
    pub processed: Rate,
    pub bytes_in: Rate,
    pub bytes_out: Rate,
    pub cycles: Rate,
    pub cycle_us: Rate,
    pub repl_bytes_in: Rate,
    pub repl_bytes_out: Rate,
}

/// Selects one of the rates.
type RateSelector = fn(&mut Rates) -> &mut Rate;

impl Default for Stats {
    fn default() -> Stats {
        Stats {
            loops: Mutex::new(Rank::Leaf, Vec::new()),
            rates: Mutex::new(Rank::Leaf, Rates::default()),
            error_codes: Mutex::new(Rank::Leaf, BTreeMap::new()),
            slow_totals: Mutex::new(Rank::Leaf, BTreeMap::new()),
            expired_keys: Counter::default(),
            expired_keys_active: Counter::default(),
            expired_subkeys_active: Counter::default(),
            expired_subkeys: Counter::default(),
            evicted_keys: Counter::default(),
            expire_cycle_us: Counter::default(),
            sync_full: Counter::default(),
            sync_partial_ok: Counter::default(),
            sync_partial_err: Counter::default(),
            sync_diverged: Counter::default(),
            repl_parallel_commands: Counter::default(),
            cluster_incompatible_percent: Counter::default(),
            repl_bytes_in: Counter::default(),
            repl_bytes_out: Counter::default(),
            query_buffer_limit_disconnections: Counter::default(),
            output_buffer_limit_disconnections: Counter::default(),
            migrate_sockets: Counter::default(),
            peak_memory: AtomicU64::new(0),
            peak_memory_time_s: AtomicU64::new(0),
            startup_memory: crate::memory::usage::used_memory(),
        }
    }
}

impl Stats {
    /// Registers the statistics of a new event loop.
    pub fn add_loop(&self, commands: usize) -> Arc<LoopStats> {
        let stats = Arc::new(LoopStats::new(commands));
        self.loops.lock().push(Arc::clone(&stats));
        stats
    }

    /// Returns the sum of one counter over all event loops.
    pub fn sum(&self, counter: impl Fn(&LoopStats) -> &LocalCounter) -> u64 {
        self.loops.lock().iter().map(|stats| counter(stats).get()).sum()
    }

    /// Like [`Stats::sum`], for the threads of one event loop.
    pub fn sum_of_loop(&self, index: usize, counter: impl Fn(&LoopStats) -> &LocalCounter) -> u64 {
        let loops = self.loops.lock();
        let own = loops.iter().filter(|stats| stats.loop_index.get() == Some(&index));
        own.map(|stats| counter(stats).get()).sum()
    }

    /// Counts a slow run of the command with the table index `command`.
    pub(crate) fn count_slow(&self, command: usize, spent_us: u64) {
        let mut all = self.slow_totals.lock();
        for key in [Some(command), None] {
            let totals = all.entry(key).or_default();
            totals.count += 1;
            totals.sum_us += spent_us;
            totals.max_us = totals.max_us.max(spent_us);
        }
    }

    /// Returns the slow runs of the command with the table index `command`, or of all commands.
    pub fn slow_totals(&self, command: Option<usize>) -> SlowTotals {
        self.slow_totals.lock().get(&command).copied().unwrap_or_default()
    }

    /// Returns a command's totals over all event loops: calls, microseconds, rejected and failed.
    pub fn command(&self, index: usize) -> [u64; 4] {
        let mut sums = [0; 4];
        for stats in self.loops.lock().iter() {
            if let Some(stat) = stats.commands.get(index) {
                let counters = [&stat.calls, &stat.usec, &stat.rejected, &stat.failed];
                for (sum, counter) in sums.iter_mut().zip(counters) {
                    *sum += counter.get();
                }
            }
        }
        sums
    }

    /// Returns a command's latency distribution over all event loops.
    pub fn latency(&self, index: usize) -> Distribution {
        let mut sum = Distribution::default();
        for stats in self.loops.lock().iter() {
            if let Some(stat) = stats.commands.get(index) {
                sum.add(&stat.latency);
            }
        }
        sum
    }

    /// Counts an error reply by its code, the first word of its text.
    pub fn count_error(&self, text: &str) {
        self.count_error_up_to(usize::MAX, text);
    }

    /// Counts an error that a script generated, which can have any code.
    pub fn count_script_error(&self, text: &str) {
        /// Beyond this many codes, new codes from scripts share one counter.
        const CODES_MAX: usize = 128;
        self.count_error_up_to(CODES_MAX, text);
    }

    fn count_error_up_to(&self, codes_max: usize, text: &str) {
        /// The code of the shared counter.
        const OVERFLOW_CODE: &str = "ERRORSTATS_OVERFLOW";
        let code = text.split(' ').next().unwrap_or_default();
        let mut codes = self.error_codes.lock();
        let has_capacity = codes.len() < codes_max || codes.contains_key(code);
        let code = if has_capacity { code } else { OVERFLOW_CODE };
        *codes.entry(code.to_owned()).or_default() += 1;
    }

    /// Returns the error reply counts by code.
    pub fn errors(&self) -> Vec<(String, u64)> {
        self.error_codes.lock().iter().map(|(code, count)| (code.clone(), *count)).collect()
    }

    /// Returns the highest iteration count of any event loop.
    pub fn cycles(&self) -> u64 {
        self.max(|stats| &stats.cycles)
    }

    /// Returns the maximum of one counter over all event loops.
    pub fn max(&self, counter: impl Fn(&LoopStats) -> &LocalCounter) -> u64 {
        let loops = self.loops.lock();
        loops.iter().map(|stats| counter(stats).get()).max().unwrap_or(0)
    }

    /// Samples all rates. Called 10 times per second.
    pub fn sample(&self, now: Millis) {
        // Compute the sums first, because they take a lock of the same rank.
        let totals: [(RateSelector, u64); 7] = [
            (|rates| &mut rates.processed, self.sum(|s| &s.processed)),
            (|rates| &mut rates.bytes_in, self.sum(|s| &s.bytes_in)),
            (|rates| &mut rates.bytes_out, self.sum(|s| &s.bytes_out)),
            (|rates| &mut rates.cycles, self.cycles()),
            (|rates| &mut rates.cycle_us, self.sum(|s| &s.cycle_us)),
            (|rates| &mut rates.repl_bytes_in, self.repl_bytes_in.get()),
            (|rates| &mut rates.repl_bytes_out, self.repl_bytes_out.get()),
        ];
        let mut rates = self.rates.lock();
        for (rate, total) in totals {
            rate(&mut rates).sample(now, total);
        }
    }

    /// Returns the recent increase of a counter per second.
    pub fn rate(&self, counter: fn(&Rates) -> &Rate) -> u64 {
        counter(&self.rates.lock()).per_second()
    }

    /// Resets the statistics for `CONFIG RESETSTAT`.
    pub(crate) fn reset(&self) {
        self.loops.lock().iter().for_each(|stats| stats.clear());
        self.error_codes.lock().clear();
        self.slow_totals.lock().clear();
        for counter in [
            &self.expired_keys,
            &self.expired_keys_active,
            &self.expired_subkeys_active,
            &self.expired_subkeys,
            &self.evicted_keys,
            &self.expire_cycle_us,
            &self.sync_full,
            &self.sync_partial_ok,
            &self.sync_partial_err,
            &self.sync_diverged,
            &self.repl_parallel_commands,
            &self.cluster_incompatible_percent,
            &self.repl_bytes_in,
            &self.repl_bytes_out,
            &self.query_buffer_limit_disconnections,
            &self.output_buffer_limit_disconnections,
        ] {
            counter.reset();
        }
    }

    /// Records a measurement of the memory in use, and returns the highest so far.
    pub fn record_memory(&self, used_bytes: u64) -> u64 {
        let before_bytes = self.peak_memory.fetch_max(used_bytes, Ordering::Relaxed);
        if used_bytes > before_bytes {
            self.peak_memory_time_s.store(base::clock::unix().0 / 1000, Ordering::Relaxed);
        }
        before_bytes.max(used_bytes)
    }

    /// Returns the Unix time of the highest memory use.
    pub fn peak_memory_time_s(&self) -> u64 {
        self.peak_memory_time_s.load(Ordering::Relaxed)
    }

    /// Returns the bytes that were in use at startup.
    pub fn startup_memory(&self) -> u64 {
        self.startup_memory
    }
}
