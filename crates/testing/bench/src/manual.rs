//! `cargo xtask bench --manual`: runs the benchmarks of the manual one after another, and stores their results in its pages.
//!
//! Each result is a [block](pages) that records its own environment. The summary, the chart, the list of losses, the
//! Environment section and the README's tables are derived from those blocks, and a test fails if they are out of date.
//! They are rewritten after each benchmark, so an interrupted run leaves pages that name both environments.
//!
//! A missed target does not keep a result out of the manual, and does not fail the run.

mod chart;
mod environment;
mod losses;
mod pages;
mod summary;
mod table;

use self::environment::Environment;
use self::pages::{CHART, MAIN_PAGE, PAGES, README};
use crate::{BASELINE_LABEL, BENCHMARKS, Benchmark, REDIS_AND_VALKEY, Size, server};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::program::{Kind, Program};
use harness::setup::peers::Peer;
use harness::verdicts::Verdicts;
use harness::{build, run, wait, workspace};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

/// The benchmark that only checks targets, and has no block.
const CHECK: &str = "growth";
/// The binary of `cargo build --release`, as the manual names it.
const RELEASE_BUILD: &str = "target/release/redoubt";
/// The share of the CPU time that must be idle before a benchmark starts, in percent.
const IDLE_PERCENT_MIN: u64 = 85;
/// The time over which that share is measured.
const IDLE_SAMPLE: Duration = Duration::from_secs(2);
/// The timeout for the host to become idle.
const IDLE_TIMEOUT_MS: u64 = 120_000;

/// The blocks that are the tables of other tasks. They are slow or require root, so they run only if `--only` names them.
#[rustfmt::skip]
const TASKS: [Source; 6] = [
    Source::Task { name: "lossless-failovers", arguments: "lossless --failovers 50", peers: &[] },
    Source::Task { name: "region-costs", arguments: "regions --only active-cost-table", peers: &[] },
    Source::Task { name: "region-saturated", arguments: "regions --only active-cost-saturated", peers: &[] },
    Source::Task { name: "region-large", arguments: "regions --only active-cost-large", peers: &[] },
    Source::Task { name: "false-failovers", arguments: "cluster-drill --stress 600 --busy 2", peers: &[] },
    // The omitted workloads have another limit than the table.
    Source::Task { name: "memory-pressure", arguments: "memory --megabytes 256 --servers 2,8,2t,8t,redis8,valkey9 --except write-commands-lru,write-commands-noeviction", peers: REDIS_AND_VALKEY },
];

/// The command that produces a block.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// A benchmark of this crate.
    Benchmark(&'static Benchmark),
    /// Another task of `cargo xtask`, which prints a table.
    Task { name: &'static str, arguments: &'static str, peers: &'static [Peer] },
}

impl Source {
    fn name(self) -> &'static str {
        match self {
            Source::Benchmark(benchmark) => benchmark.name,
            Source::Task { name, .. } => name,
        }
    }

    /// Measures `subject`, and stores the results in the pages under `root`.
    fn update(self, root: &Path, subject: &Program, size: &Size) -> Outcome {
        // The README shows the result of its own build next to that of the packaged binary.
        let has_baseline = self.name() == "production" && *size == Size::default();
        let (arguments, peers) = match self {
            Source::Benchmark(benchmark) if has_baseline => {
                (format!("bench --{} --baseline {RELEASE_BUILD}", benchmark.name), benchmark.peers)
            }
            Source::Benchmark(benchmark) => {
                (format!("bench --{}", benchmark.name), benchmark.peers)
            }
            Source::Task { arguments, peers, .. } => (arguments.to_owned(), peers),
        };
        let environment = Environment::detect(subject, peers)?;
        let (text, outcome) = match self {
            Source::Benchmark(benchmark) => {
                let mut programs = benchmark.programs(subject)?;
                if has_baseline {
                    let path = build::release_server();
                    programs.push((BASELINE_LABEL.to_owned(), Program::at(Kind::Redoubt, &path)?));
                }
                (benchmark.execute(&programs, size, "", &mut Verdicts::default())?, Ok(()))
            }
            Source::Task { .. } => capture_table(&arguments, subject)?,
        };
        let program = environment::display_path(subject);
        let separator = if text.starts_with('|') { "\n\n" } else { " " };
        let text =
            format!("Command: `cargo xtask {arguments} --program {program}`.{separator}{text}");
        pages::store(root, self.name(), &environment, &text)?;
        summarize(root).and(outcome)
    }
}

/// Returns the sources that `only` names, or all benchmarks if it is empty.
///
/// # Errors
/// Returns an error if a name is unknown.
pub(crate) fn select(only: &str) -> Outcome<Vec<Source>> {
    let benchmarks = BENCHMARKS.iter().filter(|row| row.name != CHECK).map(Source::Benchmark);
    if only.is_empty() {
        return Ok(benchmarks.collect());
    }
    let all: Vec<Source> = benchmarks.chain(TASKS).collect();
    let find = |name: &str| {
        all.iter().copied().find(|source| source.name() == name).ok_or_else(|| {
            let names: Vec<_> = all.iter().map(|source| source.name()).collect();
            Failure::new(format!("--only {name}: expected one of {}", names.join(", ")))
        })
    };
    only.split(',').map(find).collect()
}

/// Runs the selected benchmarks. With any other size than that of the manual, the results go to a copy of the pages.
///
/// # Errors
/// Returns an error if a benchmark cannot be completed. The others still run.
pub(crate) fn task(subject: &Program, size: &Size, only: &str) -> Outcome {
    let sources = select(only)?;
    let is_published = *size == Size::default();
    if is_published {
        run::loudly("cargo", &build::RELEASE)?;
    }
    let root = if is_published { workspace::root() } else { copy_pages()? };
    let mut verdicts = Verdicts::default();
    let mut failed = Vec::new();
    for (index, source) in sources.iter().enumerate() {
        let remaining = sources[index..].iter().map(|source| source.name());
        let remaining: Vec<_> = failed.iter().copied().chain(remaining).collect();
        println!("To resume from here: --only {}", remaining.join(","));
        verdicts.step(source.name(), |verdicts| {
            // The previous benchmark may have pinned this thread, and servers inherit its CPUs.
            server::unpin()?;
            let outcome = if is_published { wait_until_idle() } else { Ok(()) };
            let outcome = outcome.and_then(|()| source.update(&root, subject, size));
            failed.extend(outcome.is_err().then_some(source.name()));
            verdicts.outcome(source.name(), outcome);
            Ok(())
        });
    }
    println!("The results are in {}", workspace::name_of(&root.join(MAIN_PAGE)));
    let outcome = verdicts.finish();
    ensure(failed.is_empty(), || format!("repeat with --only {}", failed.join(","))).and(outcome)
}

/// Rewrites everything under `root` that is derived from the results.
///
/// # Errors
/// Returns an error if a page cannot be read or written, or has an invalid block.
pub(crate) fn summarize(root: &Path) -> Outcome {
    derived_files(root)?.iter().try_for_each(|(path, text)| pages::write(root, path, text))
}

/// Returns the path and the current text of each file that has derived parts.
fn derived_files(root: &Path) -> Outcome<[(&'static str, String); 3]> {
    let blocks = pages::blocks(root)?;
    let summary = summary::Summary::of(&blocks)?;
    let mut page = pages::read(root, MAIN_PAGE)?;
    for (name, text) in [
        ("summary", summary.for_manual()),
        ("losses", losses::describe(&blocks)),
        (
            "environment",
            environment::describe(blocks.iter().map(|it| (it.link.as_str(), &it.environment))),
        ),
    ] {
        page = pages::replace_block(&page, name, &text).during(|| MAIN_PAGE.to_owned())?;
    }
    let mut readme = pages::read(root, README)?;
    for (name, text) in
        [("summary", summary.for_readme()), ("memory", summary::memory_for_readme(&blocks)?)]
    {
        readme = pages::replace_block(&readme, name, &text).during(|| README.to_owned())?;
    }
    Ok([(MAIN_PAGE, page), (README, readme), (CHART, chart::draw(&summary.replicated())?)])
}

/// Copies the pages to a scratch directory, and returns it.
fn copy_pages() -> Outcome<PathBuf> {
    let root = workspace::scratch("bench-manual")?;
    fs::create_dir_all(root.join("docs/reference/benchmarks"))?;
    for path in PAGES.into_iter().chain([README, CHART]) {
        pages::write(&root, path, &pages::read(&workspace::root(), path)?)?;
    }
    Ok(root)
}

/// Runs another task. Returns the table that it prints, and its outcome.
fn capture_table(arguments: &str, subject: &Program) -> Outcome<(String, Outcome)> {
    let mut command = run::command(env::current_exe()?, &arguments.split(' ').collect::<Vec<_>>());
    command.arg("--program").arg(subject.command().get_program());
    command.env("CARGO_MANIFEST_DIR", workspace::root());
    let mut table = Vec::new();
    let has_passed = run::lines(&mut command, |line| {
        println!("{line}");
        table.extend(line.starts_with('|').then(|| line.to_owned()));
    })?;
    ensure(!table.is_empty(), || format!("`cargo xtask {arguments}` printed no table"))?;
    let failure = || format!("`cargo xtask {arguments}` failed; check the table that it stored");
    Ok((table.join("\n"), ensure(has_passed, failure)))
}

/// Waits until no other process uses a significant share of the CPUs or the disk.
fn wait_until_idle() -> Outcome {
    let ticks = || cpu_ticks(&fs::read_to_string("/proc/stat").ok()?);
    wait::until("the host to become idle", IDLE_TIMEOUT_MS, || {
        let (idle_before, total_before) = ticks()?;
        wait::pause(IDLE_SAMPLE);
        let (idle, total) = ticks()?;
        let is_idle =
            (idle - idle_before) * 100 >= total.saturating_sub(total_before) * IDLE_PERCENT_MIN;
        is_idle.then_some(())
    })
}

/// Returns the idle time and the total time of all CPUs, from the text of `/proc/stat`.
fn cpu_ticks(stat: &str) -> Option<(u64, u64)> {
    // The times of guests, which follow the first 8, are included in those.
    let fields = stat.lines().next()?.split_whitespace().skip(1).take(8);
    let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
    Some((*ticks.get(3)?, ticks.iter().sum()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(only: &str) -> Vec<&'static str> {
        select(only).unwrap().into_iter().map(Source::name).collect()
    }

    #[test]
    fn the_derived_parts_of_the_manual_are_up_to_date() {
        let root = workspace::root();
        for (path, text) in derived_files(&root).unwrap() {
            let is_current = pages::read(&root, path).unwrap() == text;
            assert!(is_current, "{path} is out of date: run `cargo xtask bench --summarize`");
        }
    }

    #[test]
    fn every_source_has_one_block() {
        let blocks = pages::blocks(&workspace::root()).unwrap();
        for name in names("").into_iter().chain(TASKS.map(Source::name)) {
            assert_eq!(blocks.iter().filter(|block| block.name == name).count(), 1, "{name}");
        }
    }

    #[test]
    fn other_tasks_run_only_if_they_are_named() {
        assert!(names("").contains(&"memory") && !names("").contains(&"memory-pressure"));
        assert_eq!(names("memory-pressure,tier"), ["memory-pressure", "tier"]);
        let failure = select("tier,memroy").err().unwrap().to_string();
        assert!(failure.starts_with("--only memroy: expected one of production, "), "{failure}");
    }

    #[test]
    fn waiting_for_the_disk_is_not_idle_time() {
        let stat = "cpu  1 2 4 8 16 32 64 128 256 512\ncpu0 1 1 1 1 1 1 1 1 1 1\n";
        assert_eq!(cpu_ticks(stat), Some((8, 255)));
    }
}
