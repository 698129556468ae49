//! `cargo xtask bench --instructions`: counts instructions per operation with callgrind, and checks for regressions.
//!
//! A server with one event loop runs under valgrind with its periodic tasks paused. One connection sends batches with
//! random keys from a fixed seed. Instructions are counted for a short and a long run, and the difference is divided by
//! the difference in operations, which cancels one-time costs such as connecting. Only user space is counted, so a
//! system call is one instruction. Two runs differ by a few tenths of a percent.
//!
//! The reference counts are in `instructions.toml` next to this crate's manifest. A commit that changes them must
//! explain why.

use super::generator::{self, Generator, Load};
use super::report::{self, float};
use super::workload::{GET, SET, Workload};
use harness::deployment::cluster_settings;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::setup::valgrind;
use harness::subject::Subject;
use harness::verdicts::Verdicts;
use harness::{run, shards, wait, workspace};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The measured workloads and pipeline depths.
const ROWS: [(Workload, usize); 4] = [(GET, 1), (SET, 1), (GET, 16), (SET, 16)];
/// The number of operations in the short and the long run.
const OPERATIONS: [u64; 2] = [2_000, 10_000];
/// The number of warm-up operations.
const WARM_OPERATIONS: u64 = 2_000;
/// The number of keys.
const KEYS: u64 = 10_000;
/// The seed for random key selection.
const SEED: u64 = 1;
/// The maximum ratio of a count to its reference.
const GROWTH_MAX: f64 = 1.03;
/// The maximum ratio of a cluster node's count to that of a standalone server.
const CLUSTERED_TARGET: f64 = 1.03;
/// The timeout for callgrind to dump its counts.
const DUMP_MS: u64 = 20_000;

/// The options for instruction counts.
#[derive(clap::Args)]
pub struct CountOptions {
    /// Count the instructions of GET and SET under callgrind
    #[arg(long, group = "benchmark")]
    pub instructions: bool,
    /// Fail if a count has regressed from the reference
    #[arg(long, requires = "instructions")]
    check: bool,
    /// Store the counts as the reference
    #[arg(long, requires = "instructions")]
    write_reference: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if valgrind is unavailable, the server sends an unexpected reply, or a count has regressed.
pub fn task(subject: &Subject, options: &CountOptions) -> Outcome {
    let program = subject.resolve()?;
    if options.check {
        return check(&program);
    }
    let counts = count(&program, false)?;
    let clustered = count(&program, true)?;
    if options.write_reference {
        let mut text = "# Instructions of an operation (crates/testing/bench/src/instructions.rs).\n\
                        # `cargo xtask bench --instructions --write-reference` writes this file; it \
                        changes only in a\n# commit of its own that says why.\n"
            .to_owned();
        for (name, count) in &counts {
            let _ = writeln!(text, "\"{name}\" = {count:.0}");
        }
        fs::write(reference_path(), text)?;
    }
    let reference = reference()?;
    let mut text = report::table_header("Command", &["Pipeline", "Single server", "Cluster node"]);
    for (name, count) in &counts {
        let there = clustered.get(name).copied().unwrap_or(f64::NAN);
        let (command, pipeline) = name.split_once(" P").unwrap_or((name, ""));
        let _ = writeln!(text, "| {command} | {pipeline} | {count:.0} | {there:.0} |");
    }
    println!("{text}");
    let mut verdicts = Verdicts::default();
    check_target(&counts, &reference, &mut verdicts);
    for (name, count) in &clustered {
        let alone = counts.get(name).copied().unwrap_or(f64::NAN);
        let name = format!("instructions: {name} in a cluster vs standalone");
        report::check_target(&mut verdicts, &name, count / alone, CLUSTERED_TARGET);
    }
    verdicts.finish()
}

/// Checks that no count exceeds its reference by more than the tolerance.
fn check(program: &Program) -> Outcome {
    let mut verdicts = Verdicts::default();
    check_target(&count(program, false)?, &reference()?, &mut verdicts);
    verdicts.finish()
}

fn check_target(counts: &Counts, reference: &Counts, verdicts: &mut Verdicts) {
    for (name, count) in counts {
        let known = reference.get(name).copied().unwrap_or(0.0);
        let verdict = ensure(*count <= known * GROWTH_MAX, || {
            format!("{count:.0}, which is more than 3 % above the reference of {known:.0}")
        });
        verdicts.outcome(&format!("instructions: {name}"), verdict);
    }
}

/// Instructions per operation, by workload and pipeline depth.
type Counts = BTreeMap<String, f64>;

fn reference_path() -> PathBuf {
    workspace::root().join("crates/testing/bench/instructions.toml")
}

fn reference() -> Outcome<Counts> {
    let path = reference_path();
    let text = fs::read_to_string(&path).during(|| workspace::name_of(&path))?;
    let table: toml::Table = text.parse().during(|| workspace::name_of(&path))?;
    let number = |value: &toml::Value| {
        value.as_integer().and_then(|number| u64::try_from(number).ok()).map(float)
    };
    Ok(table.iter().filter_map(|(name, value)| Some((name.clone(), number(value)?))).collect())
}

fn count(program: &Program, is_clustered: bool) -> Outcome<Counts> {
    valgrind::prepare()?;
    let directory = workspace::scratch("instructions")?;
    let counted = program.under(valgrind::callgrind(&directory.join("counts")));
    // `io_uring` moves work from the kernel, which is not counted, to user space.
    let settings =
        ["io-threads 1", "io-backend epoll", "appendonly no", "enable-debug-command yes"];
    let mut settings = settings.map(str::to_owned).to_vec();
    let port = ports::free(2)?;
    if is_clustered {
        settings.extend(cluster_settings(port + 1));
    }
    let mut node = Node::server(&counted, &directory, port, &settings)?;
    if is_clustered {
        shards::own_everything(&node)?;
    }
    node.query(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])?;
    node.query(&["DEBUG", "PAUSE-CRON", "1"])?;
    for data in ROWS.iter().flat_map(|(workload, _)| workload.data) {
        generator::fill(port, *data, KEYS)?;
    }
    let id = node.process().map(|process| process.id());
    let mut callgrind = Callgrind {
        id: id.ok_or_else(|| Failure::new("the server has exited"))?,
        path: directory.join("counts"),
        dumps: 0,
    };
    callgrind.command(&["instrumentation", "on"])?;
    let mut counts = Counts::new();
    for (workload, pipeline) in ROWS {
        let mut run = |operations: u64| -> Outcome<u64> {
            let load = Load { workload, connections: 1, pipeline, keys: KEYS, seed: SEED };
            let mut generator = Generator::connect(port, None, &load)?;
            generator.run_batches(operations / u64::try_from(pipeline)?)?;
            drop(generator);
            callgrind.count()
        };
        run(WARM_OPERATIONS)?;
        let [few, many] = [run(OPERATIONS[0])?, run(OPERATIONS[1])?];
        let each = float(many.saturating_sub(few)) / float(OPERATIONS[1] - OPERATIONS[0]);
        counts.insert(format!("{} P{pipeline}", workload.name), each);
    }
    node.kill();
    Ok(counts)
}

/// A handle to callgrind in the server process.
struct Callgrind {
    id: u32,
    path: PathBuf,
    dumps: usize,
}

impl Callgrind {
    fn command(&self, argv: &[&str]) -> Outcome {
        let mut command = Command::new("vgdb");
        command.arg(format!("--pid={}", self.id)).args(argv);
        run::output(&mut command).map(drop)
    }

    /// Returns the number of instructions since the previous call.
    fn count(&mut self) -> Outcome<u64> {
        self.command(&["dump"])?;
        self.dumps += 1;
        let path = PathBuf::from(format!("{}.{}", self.path.display(), self.dumps));
        wait::until("the counts", DUMP_MS, || total(&path))
    }
}

/// Reads the total from a callgrind dump file.
fn total(path: &Path) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().rev().find_map(|line| line.strip_prefix("totals: "))?.trim().parse().ok()
}
