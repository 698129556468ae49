//! `BullMQ` with the producer in one region and the worker in the other, through interruptions of the link.
//!
//! A job whose ID arrives in the queue before its hash runs with empty data, so this checks the order of writes.

use super::deployment::{ActiveActiveRegions, LIMIT_MS};
use harness::failure::{During, Outcome, ensure};
use harness::process::Process;
use harness::program::Program;
use harness::setup::workers;
use harness::{run, wait, workspace};
use std::collections::BTreeSet;
use std::fs;

const JOBS: u64 = 20_000;
/// The number of jobs whose results the producer waits for. It adds 50 per second.
const AWAITED_JOBS: u64 = 500;
/// The number of jobs after which the link is interrupted or restored. The producer adds them in about 1 s.
const PHASE_JOBS: u64 = 1_000;

/// Fails unless each job runs once, with its data.
pub(super) fn jobs(program: &Program, scale_percent: u64) -> Outcome {
    workers::bullmq()?;
    let pair = ActiveActiveRegions::pair(program, "active-bullmq")?;
    let count = JOBS * scale_percent / 100;
    let directory = workspace::scratch("active-bullmq-programs")?;
    let start = |role: &str, region: usize| {
        let port = pair.primary(region).port.to_string();
        let mut node =
            run::command("node", &["bullmq_regions.js", role, &port, &count.to_string()]);
        node.current_dir(workers::programs()).env("JOURNAL", &directory);
        Process::start(node, &directory.join(format!("{role}.log")))
    };
    let _worker = start("worker", 1)?;
    let mut producer = start("producer", 0)?;
    let phases = count.div_ceil(PHASE_JOBS);
    let logs = || format!("the logs are in {}", directory.display());
    for phase in 1..phases {
        wait::until("the producer to add jobs", LIMIT_MS, || {
            let added: u64 = pair.primary(0).query(&["GET", "bull:jobs:id"]).ok()?.parse().ok()?;
            (added >= phase * PHASE_JOBS).then_some(())
        })
        .during(logs)?;
        match phase % 4 {
            1 => pair.partition(true, |_, _| true),
            3 => pair.partition(false, |_, _| true),
            _ => pair.reconnect(),
        }
    }
    ensure(producer.wait(LIMIT_MS)?.success(), || format!("the producer failed; {}", logs()))?;
    pair.reconnect();
    let journal = || fs::read_to_string(directory.join("completed")).unwrap_or_default();
    for goal in (1..=phases).map(|phase| count.min(phase * PHASE_JOBS)) {
        let has_run = || (journal().matches('\n').count() as u64 >= goal).then_some(());
        // After a timeout, the check below reports the number of missing jobs.
        if wait::until("the jobs to run", LIMIT_MS, has_run).is_err() {
            break;
        }
    }
    pair.heal()?;
    check(&journal(), count)?;
    println!("{count} jobs ran once with their data, through {} interruptions", phases / 2);
    Ok(())
}

/// Fails unless a producer receives the result of each job, with its `QueueEvents` connected to the workers' region.
pub(super) fn results(program: &Program) -> Outcome {
    workers::bullmq()?;
    let pair = ActiveActiveRegions::pair(program, "active-bullmq-results")?;
    let directory = workspace::scratch("active-bullmq-results-programs")?;
    let [near, far] = [0, 1].map(|region| pair.primary(region).port.to_string());
    let start = |arguments: &[&str]| {
        let mut node = run::command("node", &[&["bullmq_regions.js"], arguments].concat());
        node.current_dir(workers::programs()).env("JOURNAL", &directory);
        Process::start(node, &directory.join(format!("{}.log", arguments[0])))
    };
    let _worker = start(&["worker", &far])?;
    let mut caller = start(&["caller", &near, &AWAITED_JOBS.to_string(), &far])?;
    ensure(caller.wait(LIMIT_MS)?.success(), || {
        format!("a result did not arrive; the logs are in {}", directory.display())
    })?;
    println!("{AWAITED_JOBS} results have arrived");
    Ok(())
}

/// Checks the worker's journal, which has the data of each job that it ran.
fn check(journal: &str, count: u64) -> Outcome {
    let expected: BTreeSet<_> =
        (1..=count).map(|number| format!(r#"{{"number":{number}}}"#)).collect();
    let (valid, invalid): (Vec<_>, Vec<_>) =
        journal.lines().partition(|data| expected.contains(*data));
    let distinct = valid.iter().collect::<BTreeSet<_>>().len();
    let missing = expected.len() - distinct;
    let repeated = valid.len() - distinct;
    ensure(invalid.is_empty() && missing == 0 && repeated == 0, || {
        format!(
            "of {count} jobs, {missing} did not run with their data; {} runs had empty or wrong data, and {repeated} were repeated",
            invalid.len()
        )
    })
}
