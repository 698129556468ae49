//! `cargo xtask memory`: runs workloads that need more than `maxmemory` in a cgroup, which kills a server that exceeds it.
//!
//! Each [workload](workloads) starts on an empty server, while another client sends a write and a read every 10 ms. Redoubt passes
//! if no process is killed, that client gets no error, and a workload that adds no data evicts no key. Redis and Valkey run
//! the same workloads for comparison, and cannot fail the suite.

mod load;
mod queues;
mod stage;
mod workloads;

use harness::failure::{Outcome, ensure};
use harness::program::{Kind, Program};
use harness::setup::peers::Peer;
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use stage::{Report, Setup, Stage};
use workloads::{Effect, WORKLOADS, Workload};

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    binary: Binary,
    /// The limit of each cgroup
    #[arg(long, default_value_t = 1024)]
    megabytes: usize,
    /// maxmemory, as a percentage of that limit
    #[arg(long, default_value_t = 85)]
    percent: usize,
    /// The data of the workloads that do not evict, as a percentage of maxmemory
    #[arg(long, default_value_t = 85)]
    fill: usize,
    /// The servers: a number of event loops with an optional "t" for tiered storage, or a peer
    #[arg(long, value_delimiter = ',', default_value = "2,8,2t,8t,redis8,valkey9")]
    servers: Vec<String>,
    /// The workloads, instead of all
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a cgroup cannot be created, or Redoubt fails a workload.
pub fn task(arguments: &Arguments) -> Outcome {
    for name in &arguments.only {
        let names: Vec<_> = WORKLOADS.iter().map(|workload| workload.name).collect();
        ensure(names.contains(&name.as_str()), || {
            format!("unknown workload {name}: expected one of {names:?}")
        })?;
    }
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let redoubt = arguments.binary.resolve()?;
    let setups = arguments.servers.iter().map(|name| setup(arguments, &redoubt, name));
    let setups = setups.collect::<Outcome<Vec<_>>>()?;
    let (mut verdicts, mut table) = (Verdicts::default(), Vec::new());
    let is_selected = |workload: &&Workload| {
        arguments.only.is_empty() || arguments.only.iter().any(|name| name == workload.name)
    };
    for workload in WORKLOADS.iter().filter(is_selected) {
        let mut cells = vec![format!("`{}`", workload.name)];
        for (name, setup) in arguments.servers.iter().zip(&setups) {
            if !(workload.applies)(setup) {
                cells.push("-".to_owned());
                continue;
            }
            let report = Stage::run(setup, workload.run)?;
            cells.push(report.cell(setup));
            if setup.is_redoubt() {
                let name = format!("{} on {name}: {}", workload.name, report.summary(setup));
                verdicts.outcome(&name, judge(workload, report));
            }
        }
        table.push(cells.join(" | "));
    }
    println!(
        "\nPeak anonymous memory as a percentage of the limit, and the percentage of keys evicted:\n"
    );
    println!(
        "| Peak memory, % of the limit | {} |\n|---|{}",
        arguments.servers.iter().map(|name| label(name)).collect::<Vec<_>>().join(" | "),
        "--:|".repeat(setups.len())
    );
    for line in table {
        println!("| {line} |");
    }
    verdicts.finish()
}

/// Returns the column label for an element of `--servers`.
fn label(name: &str) -> String {
    match (Peer::named(name), name.strip_suffix('t')) {
        (Ok(peer), _) => peer.label().to_owned(),
        (_, Some(loops)) => format!("Redoubt, {loops} event loops, tiered"),
        (_, None) => format!("Redoubt, {name} event loops"),
    }
}

fn setup(arguments: &Arguments, redoubt: &Program, name: &str) -> Outcome<Setup> {
    let (program, loops) = match name.trim_end_matches('t').parse::<usize>() {
        Ok(loops) => (redoubt.clone(), loops),
        Err(_) => (Peer::named(name)?.program()?, 1),
    };
    let limit_bytes = arguments.megabytes << 20;
    let maxmemory = limit_bytes / 100 * arguments.percent;
    let is_tiered = program.kind == Kind::Redoubt && name.ends_with('t');
    Ok(Setup {
        program,
        loops,
        is_tiered,
        limit_bytes,
        maxmemory,
        data_bytes: maxmemory / 100 * arguments.fill,
    })
}

fn judge(workload: &Workload, report: Report) -> Outcome {
    ensure(!report.was_killed, || "the kernel has killed a server".to_owned())?;
    report.outcome?;
    ensure(workload.effect == Effect::Evicts || report.evicted_keys == 0, || {
        format!("{} keys were evicted", report.evicted_keys)
    })
}
