//! `cargo xtask regions`: replication between regions, over links with 40 ms of latency in each direction.

mod active;
mod passive;
mod up;

use harness::arguments::Arguments;
use harness::failure::Outcome;
use harness::program::Program;
use harness::verdicts::Verdicts;

/// Runs the task.
///
/// # Errors
/// Returns an error if data is lost or the regions do not converge. Timings are printed next to their targets.
pub fn task(mut arguments: Arguments) -> Outcome {
    let path = arguments.text("--program")?;
    let rounds = arguments.number("--rounds", 20)?;
    let only = arguments.text("--only")?.unwrap_or_default();
    arguments.finish()?;
    let program = Program::chosen(path.as_deref(), "redoubt")?;
    let mut verdicts = Verdicts::default();
    for prefix in only.split(',') {
        passive::execute(&program, rounds, prefix, &mut verdicts);
        active::execute(&program, rounds as u64, prefix, &mut verdicts);
        up::execute(&program, prefix, &mut verdicts);
    }
    verdicts.finish()
}
