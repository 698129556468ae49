//! `cargo xtask TASK`: the development and CI tasks.
//!
//! This crate checks the source tree, generates files, builds packages and schedules the tests. It dispatches the suites
//! to `blackbox` and the benchmarks to `bench`.

#![allow(clippy::print_stdout, reason = "printing is what the tasks are for")]

mod audit;
mod check;
mod everything;
mod r#gen;
mod package;
mod simulate;
mod source;
mod suites;
mod tidy;
mod variants;

use blackbox::{
    alerts, backups, cluster_drill, combined, console, crash, differential, drill, endpoint,
    interop, kubernetes, linearizability, lossless, lua_replies, manual, memory, regions, releases,
    workers,
};
use clap::Parser;
use harness::failure::{EXIT_SKIPPED, Outcome};
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use harness::{build, process, setup};
use std::process::ExitCode;

/// The development and CI tasks of Redoubt
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Before a commit: formatting, lints, and the tests of the changed crates and their dependents
    Check {
        /// The commit to compare with
        #[arg(long, default_value = "HEAD")]
        base: String,
    },
    /// All tests and short runs of the main suites
    ///
    /// Fetches what they need, and skips what this host cannot run, which is a failure with CI=true.
    Test {
        /// Omit the tests that `cargo test --workspace` runs
        #[arg(long)]
        skip_quick: bool,
    },
    /// Long runs of the suites; most take under 10 minutes
    Soak(everything::SoakArguments),
    /// Seeded simulations of groups and clusters under faults
    Simulate(simulate::Arguments),
    /// Bounded model check of lossless mode
    Model {
        /// Use larger bounds
        #[arg(long)]
        deep: bool,
    },
    /// Build the API documentation, with warnings as errors
    Doc,
    /// Test the unsafe data structures under Miri; requires nightly Rust
    Miri,
    /// Check layers, lengths, file headers, banned words, Markdown links and formatting
    Tidy {
        /// Also run clippy
        #[arg(long)]
        lint: bool,
    },
    /// Check the licenses, duplicates and sources of dependencies, and lint the code that is not Rust
    Audit {
        /// Also check for known vulnerabilities; downloads a database from GitHub
        #[arg(long)]
        advisories: bool,
    },
    /// Kill the primary while clients write, and print gaps and losses
    Drill(drill::Arguments),
    /// Fast failover of a cluster: kills under client libraries, rejecting firewalls, CPU saturation and packet loss
    ClusterDrill(cluster_drill::Arguments),
    /// Combinations of all features at the memory limit, through an upgrade, failovers, resharding and a restore
    Combined(combined::Arguments),
    /// Check the histories of lossless mode, or measure its failovers
    Lossless(lossless::Arguments),
    /// Run job queue workers through switchovers and restarts; none may exit or lose a job
    Workers(workers::Arguments),
    /// Run real clients and the test suite of redis-py against the endpoint of a cluster
    Endpoint(endpoint::Arguments),
    /// Replication between regions with 40 ms of latency: lag, switchovers, failovers and promotions
    Regions(regions::Arguments),
    /// Test the console in headless Chromium, and write screenshots
    Console(Binary),
    /// kill -9 under 50 clients with appendfsync always; no write may be lost
    Crash(crash::Arguments),
    /// kill -9 of the server, the store and the backup process; a restore may lose at most 1 s of writes
    Backups(backups::Arguments),
    /// Workloads that need more than maxmemory, in a cgroup; no server may be killed; requires root
    Memory(memory::Arguments),
    /// Trigger every alert in deploy/prometheus; none may fire for a healthy group
    Alerts(Binary),
    /// Run the shell examples in README.md and docs/; requires root
    Manual(manual::Arguments),
    /// Run the wire tests and examples of earlier releases against a binary; requires root
    Releases(releases::Arguments),
    /// Interoperability with Redis 7.0, Redis 8.8 and Valkey 9.1
    ///
    /// For the cases of --only types, Redis 8.8 loads the colon-separated module files in `REDIS8_MODULES`.
    Interop(interop::Arguments),
    /// Scenarios on a three-node Kubernetes cluster on this host; requires root
    Kubernetes(kubernetes::Arguments),
    /// Compare Redoubt and Redis under the same random commands
    Differential(differential::Arguments),
    /// Check that the histories of 8 concurrent connections are linearizable
    Linearizability(linearizability::Arguments),
    /// Compare Redoubt with Redis and Valkey; by default, as a primary and two replicas
    Bench(bench::Arguments),
    /// Build a static binary as .tar.gz and .deb, with units and man pages
    Package(package::Arguments),
    /// Build a container image without a container engine
    Image(package::Arguments),
    /// Build the packages, the image, the Helm charts, an SBOM and checksums
    Release(package::Arguments),
    /// Install the last commit with cargo install --git, and test a failover; requires root
    TestInstall,
    /// Compare the expected replies of the Lua test tables with Redis
    Programs {
        /// Update the tables
        #[arg(long)]
        write: bool,
    },
    /// Generate documentation and manifests from the tables in the source
    Gen {
        /// Only check that the files are current
        #[arg(long)]
        check: bool,
    },
    /// Fetch Redis and the client libraries into the target directory
    Setup,
}

fn main() -> ExitCode {
    let argv: Vec<String> = std::env::args().skip(1).collect();
    let task = Task::parse();
    match process::guard().and_then(|()| perform(task, &argv)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let text = failure.to_string();
            if !text.is_empty() {
                eprintln!("xtask {}: {text}", argv[0]);
            }
            if failure.is_missing() { EXIT_SKIPPED.into() } else { ExitCode::FAILURE }
        }
    }
}

fn perform(task: Task, argv: &[String]) -> Outcome {
    let mut verdicts = Verdicts::default();
    match task {
        Task::Check { base } => check::task(&base),
        Task::Test { skip_quick } => everything::test(skip_quick),
        Task::Soak(arguments) => everything::soak(&arguments),
        Task::Simulate(arguments) => simulate::task(arguments),
        Task::Model { deep } => simulate::model(deep),
        Task::Doc => build::documentation(),
        Task::Miri => build::miri(),
        Task::Tidy { lint } => {
            tidy::check(&mut verdicts)?;
            if lint {
                tidy::lint(&mut verdicts);
            }
            verdicts.finish()
        }
        Task::Audit { advisories } => {
            audit::check(&mut verdicts, advisories)?;
            verdicts.finish()
        }
        Task::ClusterDrill(arguments) => cluster_drill::task(&arguments),
        Task::Combined(arguments) => combined::task(&arguments),
        Task::Drill(arguments) => drill::task(arguments),
        Task::Lossless(arguments) => lossless::task(arguments),
        Task::Workers(arguments) => workers::task(arguments),
        Task::Endpoint(arguments) => endpoint::task(&arguments),
        Task::Regions(arguments) => regions::task(arguments),
        Task::Console(binary) => console::task(&binary),
        Task::Crash(arguments) => crash::task(arguments),
        Task::Backups(arguments) => backups::task(arguments),
        Task::Memory(arguments) => memory::task(&arguments),
        Task::Alerts(binary) => alerts::task(&binary),
        Task::Manual(arguments) => manual::task(arguments),
        Task::Releases(arguments) => releases::task(&arguments),
        Task::Interop(arguments) => interop::task(arguments),
        Task::Kubernetes(arguments) => kubernetes::task(arguments),
        Task::Differential(arguments) => differential::task(arguments),
        Task::Linearizability(arguments) => linearizability::task(arguments),
        Task::Bench(arguments) => bench::task(arguments, argv),
        Task::Package(arguments) => package::task(&arguments),
        Task::Image(arguments) => package::image::task(&arguments),
        Task::Release(arguments) => package::release::task(&arguments),
        Task::TestInstall => package::install::task(),
        Task::Programs { write } => lua_replies::task(write),
        Task::Gen { check: false } => r#gen::write(),
        Task::Gen { check: true } => {
            build::binaries()?;
            r#gen::check(&mut verdicts);
            verdicts.finish()
        }
        Task::Setup => {
            setup::everything(&mut verdicts);
            verdicts.finish()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parses(line: &str) -> bool {
        Task::try_parse_from(["xtask"].into_iter().chain(line.split(' '))).is_ok()
    }

    #[test]
    fn the_command_lines_of_all_suites_are_valid() {
        <Task as clap::CommandFactory>::command().debug_assert();
        for suite in suites::SHORT.iter().chain(suites::SHORT_SERIAL).chain(suites::LONG) {
            assert!(parses(suite.arguments), "{}", suite.arguments);
        }
    }

    #[test]
    fn old_spellings_are_accepted_and_mistakes_are_not() {
        assert!(parses("drill --kind stock --against-stock --handovers 5"));
        for line in ["drill --rusn 7", "drill --runs x", "bench --broad --tier", "bench --check"] {
            assert!(!parses(line), "{line}");
        }
    }
}
