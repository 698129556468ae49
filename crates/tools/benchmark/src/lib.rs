//! `redoubt benchmark`: a load generator with the options and output of redis-benchmark 7.0.
//!
//! Tests run sequentially. In each test, many connections send one request repeatedly ([`load`]). Latencies are
//! recorded in the same buckets as in redis-benchmark ([`histogram`]) and printed in the same format ([`report`]), so
//! the results are comparable. The additional option `--cpu PID` reports the server's CPU time per request, which
//! throughput on a busy host does not show.

mod batch;
mod cluster;
pub mod connections;
mod cpu;
mod help;
mod histogram;
mod load;
mod options;
mod report;
mod scan;
mod target;
mod workloads;

pub use help::usage;
pub use scan::ScanError;

use base::thread::{self, OnPanic};
use batch::Batch;
use cluster::Servers;
use histogram::{Histogram, to_float};
use load::{LoadError, Plan, Shared};
use options::{Action, Options};
use report::Report;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::sync::Barrier;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use workloads::Workload;

/// The maximum length of an argument read from standard input.
const INPUT_BYTES_MAX: u64 = 512 << 20;
/// The interval between progress updates.
const PROGRESS: Duration = Duration::from_millis(250);
/// The seed for runs that use no random numbers. Other runs use `--seed` or a random seed.
const SEED_NONE: u64 = 0;

/// Runs the benchmark on the standard streams and returns the exit code. `program` is the name of the executable, and
/// `arguments` excludes it.
pub fn run(program: &str, arguments: &[OsString]) -> i32 {
    let args: Vec<Vec<u8>> = arguments.iter().map(|arg| arg.as_bytes().to_vec()).collect();
    let out = &mut io::stdout();
    let result = match options::parse(&args) {
        Ok(Action::Help) => return i32::from(write!(out, "{}", help::usage(program)).is_err()),
        Ok(Action::Version) => {
            let version = base::version::full();
            return i32::from(writeln!(out, "redoubt benchmark {version}").is_err());
        }
        Ok(Action::Run(options)) => run_all(out, &options),
        Err(error @ options::OptionError::Invalid(_)) => {
            Err(format!("{error}\n\n{}", help::usage(program)))
        }
        Err(error) => Err(error.to_string()),
    };
    match result {
        Ok(()) => 0,
        Err(text) => {
            // There is nowhere to report a failure to write to standard error.
            let _ = out.flush();
            let _ = writeln!(io::stderr(), "{text}");
            1
        }
    }
}

fn run_all(out: &mut dyn Write, options: &Options) -> Result<(), String> {
    let servers = Servers::find(out, options)?;
    if servers.targets.iter().any(|target| target.persistence.is_none()) {
        let _ = writeln!(io::stderr(), "WARNING: Could not fetch server CONFIG");
    }
    let mut options = options.clone();
    if servers.cluster.is_some() && options.threads == 0 {
        options.threads = servers.targets.len();
    }
    let options = &options;
    if options.idle {
        return run_idle(out, options, &servers);
    }
    let tests = workloads::selected(options, read_input(options)?);
    let print = |result: io::Result<()>| result.map_err(|error| error.to_string());
    if options.csv {
        print(writeln!(out, "{}", report::csv_header(options.cpu_of.is_some())))?;
    }
    loop {
        for test in &tests {
            run_one(out, options, &servers, test)?;
        }
        if !options.csv && options.command.is_empty() {
            print(writeln!(out))?;
        }
        if !options.repeats {
            return Ok(());
        }
    }
}

fn read_input(options: &Options) -> Result<Option<Vec<u8>>, String> {
    if !options.last_from_input || options.command.is_empty() {
        return Ok(None);
    }
    let mut input = Vec::new();
    let read = io::stdin().take(INPUT_BYTES_MAX).read_to_end(&mut input);
    read.map_err(|error| format!("Cannot read standard input: {error}"))?;
    Ok(Some(input))
}

fn run_idle(out: &mut dyn Write, options: &Options, servers: &Servers) -> Result<(), String> {
    let text = "idle connections; press Ctrl-C to exit";
    writeln!(out, "Creating {} {text}", options.clients).map_err(|error| error.to_string())?;
    let request = batch::Request::Resp(vec![b"PING".to_vec()]);
    let batch = Batch::new(&request, 1, false);
    let plan = plan(options, servers, batch, 0, 1, SEED_NONE);
    load::idle(&plan).map_err(|error| error.to_string())
}

fn plan<'a>(
    options: &Options,
    servers: &'a Servers,
    batch: Batch,
    number: usize,
    threads: usize,
    seed: u64,
) -> Plan<'a> {
    Plan {
        servers,
        thread: (number, threads),
        batch,
        pipeline: options.pipeline as u64,
        clients: options.clients / threads + usize::from(number < options.clients % threads),
        keeps_alive: options.keeps_alive,
        keys: options.keys.unwrap_or(1),
        seed,
    }
}

/// Runs one test and prints its results.
fn run_one(
    out: &mut dyn Write,
    options: &Options,
    servers: &Servers,
    test: &Workload,
) -> Result<(), String> {
    let batch = Batch::new(&test.request, options.pipeline, options.keys.is_some());
    let seed = options.seed.unwrap_or_else(base::random::system_u64);
    let threads = options.threads.clamp(1, options.clients);
    let plans: Vec<Plan<'_>> = (0..threads)
        .map(|at| {
            let seed = seed.wrapping_add(at as u64);
            plan(options, servers, batch.clone(), at, threads, seed)
        })
        .collect();
    let mut progress = Progress::new(&test.title, !options.csv);
    let measured = measure(options, &plans, |replied, latency_us, now_us| {
        progress.print(out, replied, latency_us, now_us)
    });
    let measured = measured.map_err(|error| format!("\n{error}"))?;
    let report = Report {
        title: &test.title,
        completed: measured.completed,
        elapsed_us: measured.elapsed_us,
        latencies: measured.latencies,
        cpu_ns: measured.cpu_ns,
    };
    let printed = progress.clear(out).and_then(|()| {
        report.print(out, options, servers)?;
        out.flush()
    });
    printed.map_err(|error| error.to_string())
}

struct Measurement {
    completed: u64,
    elapsed_us: u64,
    latencies: Histogram,
    cpu_ns: Option<(u64, u64)>,
}

/// Runs each plan on its own thread, and periodically calls `on_progress` with the totals so far.
fn measure(
    options: &Options,
    plans: &[Plan<'_>],
    mut on_progress: impl FnMut(u64, u64, u64) -> io::Result<()>,
) -> Result<Measurement, LoadError> {
    let shared = Shared::new(options.requests);
    let start = Barrier::new(plans.len() + 1);
    let cpu = || options.cpu_of.and_then(cpu::of_process_ns).map(|server| (server, cpu::own_ns()));
    std::thread::scope(|scope| {
        let (sender, results) = channel();
        for plan in plans {
            let sender = sender.clone();
            let shared = &shared;
            let start = &start;
            // The receiver outlives all senders.
            thread::require(thread::spawn_scoped(scope, "load", OnPanic::ExitProcess, move || {
                sender.send(load::run(plan, shared, start))
            }));
        }
        drop(sender);
        start.wait();
        let before = cpu();
        let began_us = base::clock::monotonic_us();
        let mut latencies = Histogram::default();
        let mut failure = None;
        loop {
            match results.recv_timeout(PROGRESS) {
                Ok(Ok(more)) => latencies.merge(&more),
                Ok(Err(error)) => failure = failure.or(Some(error)),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => on_progress(
                    shared.replied.load(Ordering::Relaxed),
                    shared.latency_us.load(Ordering::Relaxed),
                    base::clock::monotonic_us().saturating_sub(began_us),
                )?,
            }
        }
        let elapsed_us = base::clock::monotonic_us().saturating_sub(began_us).max(1);
        let spent = |((from, own_from), (to, own_to)): ((u64, u64), (u64, u64))| {
            (to.saturating_sub(from), own_to.saturating_sub(own_from))
        };
        let cpu_ns = before.zip(cpu()).map(spent);
        let completed = shared.replied.load(Ordering::Relaxed);
        match failure {
            Some(error) => Err(error),
            None => Ok(Measurement { completed, elapsed_us, latencies, cpu_ns }),
        }
    })
}

/// The progress line of a test, which is redrawn in place.
struct Progress<'a> {
    title: &'a str,
    is_shown: bool,
    /// The width of the line currently displayed.
    columns: usize,
    before: (u64, u64, u64),
}

impl Progress<'_> {
    fn new(title: &str, is_shown: bool) -> Progress<'_> {
        Progress { title, is_shown, columns: 1, before: (0, 0, 0) }
    }

    fn print(
        &mut self,
        out: &mut dyn Write,
        replied: u64,
        latency_us: u64,
        now_us: u64,
    ) -> io::Result<()> {
        if !self.is_shown {
            return Ok(());
        }
        let (replied_before, latency_before, before_us) = self.before;
        self.before = (replied, latency_us, now_us);
        let rate = |count: u64, us: u64| to_float(count) * 1e6 / to_float(us.max(1));
        let mean = |sum: u64, count: u64| to_float(sum) / 1000.0 / to_float(count.max(1));
        let recent = replied - replied_before;
        let line = format!(
            "{}: rps={:.1} (overall: {:.1}) avg_msec={:.3} (overall: {:.3})",
            self.title,
            rate(recent, now_us - before_us),
            rate(replied, now_us),
            mean(latency_us - latency_before, recent),
            mean(latency_us, replied),
        );
        self.clear(out)?;
        write!(out, "{line}\r")?;
        self.columns = line.len();
        out.flush()
    }

    /// Erases the progress line.
    fn clear(&mut self, out: &mut dyn Write) -> io::Result<()> {
        if self.is_shown { write!(out, "{:1$}\r", "", self.columns) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests;
