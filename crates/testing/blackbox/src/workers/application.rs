//! A running worker and its producer, observed through the files that they append to (`tests/README.md`).

use harness::deployment::Deployment;
use harness::failure::{During, Outcome, ensure};
use harness::process::Process;
use harness::setup::workers;
use harness::wait;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The timeout for a worker to start or reconnect, and complete a job.
const PROGRESS_MS: u64 = 60_000;
/// The timeout for the remaining jobs. Celery looks for unacknowledged messages only every 100 s.
const DRAIN_MS: u64 = 150_000;
/// Error replies that must not reach an application during a switchover. redis-py rewords `READONLY`.
const FORBIDDEN_ERRORS: [&str; 4] =
    ["UNBLOCKED", "READONLY", "read only replica", "is now a slave"];

/// A job queue framework.
#[derive(Clone, Copy, Debug)]
pub enum Framework {
    Celery,
    Rq,
    BullMq,
    /// Its jobs are broadcasts, which are lost unless the worker is subscribed.
    SocketIo,
}

/// A worker and a producer of one framework.
pub struct Application {
    pub framework: Framework,
    worker: Process,
    producer: Process,
    journal: PathBuf,
}

impl Framework {
    pub const ALL: [Framework; 4] =
        [Framework::Celery, Framework::Rq, Framework::BullMq, Framework::SocketIo];

    pub fn name(self) -> &'static str {
        match self {
            Framework::Celery => "Celery",
            Framework::Rq => "RQ",
            Framework::BullMq => "BullMQ",
            Framework::SocketIo => "Socket.IO",
        }
    }

    /// Installs the framework. Returns its interpreter, and the arguments of the worker and of the producer.
    fn install(self) -> Outcome<(PathBuf, [&'static str; 2])> {
        Ok(match self {
            Framework::Celery => {
                let worker = "-m celery --app celery_jobs worker --concurrency 2";
                (workers::python()?, [worker, "celery_jobs.py"])
            }
            Framework::Rq => {
                (workers::python()?, ["-m rq.cli worker --config rq_jobs", "rq_jobs.py"])
            }
            Framework::BullMq => {
                workers::bullmq()?;
                ("node".into(), ["bullmq_jobs.js worker", "bullmq_jobs.js producer"])
            }
            Framework::SocketIo => {
                workers::bullmq()?;
                (
                    "node".into(),
                    ["socketio_broadcasts.js worker", "socketio_broadcasts.js producer"],
                )
            }
        })
    }
}

impl Application {
    /// Starts the worker and the producer, with a directory of their own in `scratch`.
    pub fn start(framework: Framework, group: &Deployment, scratch: &Path) -> Outcome<Application> {
        Application::start_at(framework, group, scratch, 1)
    }

    /// Like [`Application::start`], for a version whose jobs are numbered from `first_job`. All versions share the journal.
    pub fn start_at(
        framework: Framework,
        group: &Deployment,
        scratch: &Path,
        first_job: u64,
    ) -> Outcome<Application> {
        let (interpreter, [worker, producer]) = framework.install()?;
        let journal = scratch.join(framework.name().to_lowercase());
        fs::create_dir_all(&journal)?;
        let start = |arguments: &str, log: &str| {
            let mut command = Command::new(&interpreter);
            command.args(arguments.split(' ')).current_dir(workers::programs());
            command.env("SENTINELS", group.sentinels()).env("JOURNAL", &journal);
            command.env("FIRST_JOB", first_job.to_string());
            Process::start(command, &journal.join(log))
        };
        let (worker, producer) = (start(worker, "worker.log")?, start(producer, "producer.log")?);
        Ok(Application { framework, worker, producer, journal })
    }

    /// Waits until the worker has completed a job that was not enqueued yet when this was called.
    pub fn await_new_job(&mut self) -> Outcome {
        // The next job may be enqueued already, but not recorded.
        let enqueued = self.jobs("accepted").last().map_or(0, |last| last + 1);
        self.await_worker("a new job", PROGRESS_MS, |application| {
            application.jobs("completed").last().is_some_and(|&last| last > enqueued)
        })
    }

    /// Waits until the target of a migration has refused the application.
    pub fn await_refusal(&mut self) -> Outcome {
        self.await_worker("a refusal", PROGRESS_MS, |application| {
            let logs = ["errors", "worker.log", "producer.log"];
            logs.iter().any(|name| application.read(name).contains("A migration is filling"))
        })
    }

    pub fn stop_producer(&mut self) {
        self.producer.kill();
    }

    /// Waits for all enqueued jobs. The producer is stopped.
    pub fn await_all_jobs(&mut self) -> Outcome {
        let accepted = self.jobs("accepted");
        let drained = self.await_worker("the remaining jobs", DRAIN_MS, |application| {
            accepted.is_subset(&application.jobs("completed"))
        });
        let completed = self.jobs("completed");
        let lost: Vec<_> = accepted.difference(&completed).collect();
        println!(
            "  {}: {} jobs enqueued, {} lost, {} repeated, {} producer errors",
            self.framework.name(),
            accepted.len(),
            lost.len(),
            self.read("completed").lines().count().saturating_sub(completed.len()),
            self.read("errors").lines().count(),
        );
        drained.during(|| format!("jobs {lost:?} have not run"))
    }

    /// Like [`Application::await_all_jobs`], and checks the errors that the application has seen.
    pub fn finish(mut self) -> Outcome {
        self.await_all_jobs()?;
        ["errors", "worker.log", "producer.log"].into_iter().try_for_each(|name| {
            let text = self.read(name);
            let error = FORBIDDEN_ERRORS.iter().find(|error| text.contains(**error));
            let path = self.journal.join(name);
            ensure(error.is_none(), || format!("{} contains {error:?}", path.display()))
        })
    }

    /// Waits until `is_done`, and fails as soon as the worker exits.
    fn await_worker(
        &mut self,
        what: &str,
        timeout_ms: u64,
        is_done: impl Fn(&Application) -> bool,
    ) -> Outcome {
        let waited = wait::until(what, timeout_ms, || match self.worker.ended() {
            Some(status) => Some(ensure(false, || format!("the worker exited with {status}"))),
            None => is_done(self).then_some(Ok(())),
        });
        waited.and_then(|outcome| outcome).during(|| format!("logs in {}", self.journal.display()))
    }

    /// Returns the job numbers in a file of the journal.
    fn jobs(&self, name: &str) -> BTreeSet<u64> {
        self.read(name).lines().filter_map(|line| line.parse().ok()).collect()
    }

    /// Reads a file of the journal. It is empty until its first line is written.
    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.journal.join(name)).unwrap_or_default()
    }
}
