//! `cargo xtask regions`: replication between regions, over links with 40 ms of latency in each direction.

mod active;
mod passive;
mod up;

use harness::failure::Outcome;
use harness::program::{Kind, Program};
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use std::path::PathBuf;

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    binary: Binary,
    /// The number of rounds of each case
    #[arg(long, default_value_t = 20)]
    rounds: usize,
    /// Only the cases with one of these comma-separated prefixes
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
    /// The binary of an earlier release, which the active-upgrade cases start from
    #[arg(long, value_name = "PATH")]
    previous: Option<PathBuf>,
    /// The size of the active-absence, active-bullmq and active-cost cases, in percent
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1000))]
    scale: u64,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if data is lost or the regions do not converge. Timings are printed next to their targets.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { binary, rounds, only, previous, scale } = arguments;
    let program = binary.resolve()?;
    let previous = previous.map(|path| Program::at(Kind::Redoubt, &path)).transpose()?;
    let previous = previous.as_ref();
    let scale_percent = scale;
    let plan = active::Plan { program: &program, previous, rounds: rounds as u64, scale_percent };
    let mut verdicts = Verdicts::default();
    for prefix in only.split(',') {
        passive::execute(&program, rounds, prefix, &mut verdicts);
        active::execute(plan, prefix, &mut verdicts);
        up::execute(&program, prefix, &mut verdicts);
    }
    verdicts.finish()
}
