//! Moves the queues of Celery and `BullMQ` from Redis to Redoubt and back, while their workers are blocked and two versions of
//! each application run: the old one is connected to the source, and the new one to the target.

use super::DOWN_AFTER_MS;
use super::application::{Application, Framework};
use harness::deployment::{Deployment, Options};
use harness::failure::{During, Outcome, ensure};
use harness::process::Process;
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::verdicts::Verdicts;
use harness::workspace;
use std::path::Path;

/// The timeout of one step of the migration.
const STEP_MS: u64 = 120_000;
/// The distance between the job numbers of two versions.
const JOBS_PER_VERSION: u64 = 1_000_000;

/// Runs one migration for each framework.
pub(super) fn run(program: &Program, verdicts: &mut Verdicts) {
    for framework in [Framework::Celery, Framework::BullMq] {
        let name = format!("workers: {} migrates to Redoubt and back", framework.name());
        verdicts.outcome(&name, there_and_back(program, framework));
    }
}

fn there_and_back(program: &Program, framework: Framework) -> Outcome {
    let scratch = workspace::scratch(&format!("workers-migration/{}", framework.name()))?;
    let options = Options { down_after_ms: DOWN_AFTER_MS, ..Options::default() };
    let redis = Peer::named("redis8")?.program()?;
    let source = Deployment::start(&redis, &scratch.join("source"), &options)?;
    let target = Deployment::start(program, &scratch.join("target"), &options)?;
    let start = |step: &str| {
        let mut command = program.command();
        command.args(["migrate", step, &source.sentinels(), &target.sentinels()]);
        command.current_dir(&scratch);
        Process::start(command, &scratch.join(format!("{step}.log")))
    };
    let finish = |step: &str| finish(start(step)?, step, &scratch);
    let deploy = |version: u64, group: &Deployment| {
        Application::start_at(framework, group, &scratch, version * JOBS_PER_VERSION + 1)
    };

    let mut old = deploy(0, &source)?;
    old.await_new_job()?;
    let _copy = start("copy")?;
    finish("verify")?;
    let mut new = deploy(1, &target)?;
    new.await_refusal()?;
    finish("cutover")?;
    new.await_new_job().during(|| "after the cutover".to_owned())?;
    // A Redis source cannot reject its clients during the rollback.
    drop(old);
    finish("rollback")?;
    let mut restored = deploy(2, &source)?;
    restored.await_new_job().during(|| "after the rollback".to_owned())?;
    drop(new);
    restored.stop_producer();
    restored.await_all_jobs()
}

fn finish(mut process: Process, step: &str, scratch: &Path) -> Outcome {
    let status = process.wait(STEP_MS)?;
    ensure(status.success(), || format!("{step} failed; logs in {}", scratch.display()))
}
