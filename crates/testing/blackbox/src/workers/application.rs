//! A running worker and its producer, observed through the files that they append to (`tests/README.md`).

use base::clock;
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
/// The time after which a job that may be lost counts as lost.
const STRAGGLERS_MS: u64 = 20_000;
/// Error replies that must not reach an application during a switchover. redis-py rewords `READONLY`.
const FORBIDDEN_ERRORS: [&str; 4] =
    ["UNBLOCKED", "READONLY", "read only replica", "is now a slave"];

/// The files of the journal that contain the errors of an application.
const LOGS: [&str; 3] = ["errors", "worker.log", "producer.log"];

/// A job queue framework.
#[derive(Clone, Copy, Debug)]
pub enum Framework {
    Celery,
    Rq,
    BullMq,
    /// Its jobs are broadcasts, which are lost unless the worker is subscribed.
    SocketIo,
}

/// The commands that start the two processes of an application.
pub struct Launcher {
    /// The interpreter or the executable.
    pub program: PathBuf,
    /// The arguments of the worker and of the producer, each separated by spaces.
    pub arguments: [String; 2],
    pub directory: PathBuf,
    /// The environment variable with the address of the servers, and its value.
    pub address: (&'static str, String),
    pub first_job: u64,
}

/// A worker and a producer of one framework.
pub struct Application {
    pub name: &'static str,
    launcher: Launcher,
    /// Whether a worker that exits is started again, as by a process supervisor.
    pub is_supervised: bool,
    restarts: u32,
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

impl Launcher {
    fn start_worker(&self, journal: &Path) -> Outcome<Process> {
        Process::start(self.command(&self.arguments[0], journal), &journal.join("worker.log"))
    }

    fn start_producer(&self, journal: &Path) -> Outcome<Process> {
        Process::start(self.command(&self.arguments[1], journal), &journal.join("producer.log"))
    }

    fn command(&self, arguments: &str, journal: &Path) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments.split(' ')).current_dir(&self.directory);
        command.env(self.address.0, &self.address.1).env("JOURNAL", journal);
        command.env("FIRST_JOB", self.first_job.to_string()).env("PYTHONPATH", workers::programs());
        command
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
        let (program, arguments) = framework.install()?;
        let launcher = Launcher {
            program,
            arguments: arguments.map(str::to_owned),
            directory: workers::programs(),
            address: ("SENTINELS", group.sentinels()),
            first_job,
        };
        Application::launch(framework.name(), launcher, scratch)
    }

    /// Starts the processes of `launcher`, with the directory `name` in `scratch` as their journal.
    pub fn launch(name: &'static str, launcher: Launcher, scratch: &Path) -> Outcome<Application> {
        let journal = scratch.join(name.to_lowercase());
        fs::create_dir_all(&journal)?;
        let worker = launcher.start_worker(&journal)?;
        let producer = launcher.start_producer(&journal)?;
        Ok(Application {
            name,
            launcher,
            is_supervised: false,
            restarts: 0,
            worker,
            producer,
            journal,
        })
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
            LOGS.iter().any(|name| application.read(name).contains("A migration is filling"))
        })
    }

    pub fn stop_producer(&mut self) {
        self.producer.kill();
    }

    /// Waits for all enqueued jobs. The producer is stopped.
    pub fn await_all_jobs(&mut self) -> Outcome {
        let drained = self.await_jobs(0);
        self.print_counts();
        drained
    }

    /// Waits until at most `lost_max` of the jobs that are enqueued now have not run.
    pub fn await_jobs(&mut self, lost_max: usize) -> Outcome {
        let accepted = self.jobs("accepted");
        let missing = |application: &Application| &accepted - &application.jobs("completed");
        self.await_worker("the remaining jobs", DRAIN_MS, |application| {
            missing(application).len() <= lost_max
        })
        .during(|| format!("jobs {:?} have not run", missing(self)))
    }

    /// Waits up to [`STRAGGLERS_MS`] for jobs that may be lost, so that the counts do not include those that are only late.
    pub fn await_stragglers(&mut self) -> Outcome {
        let deadline_us = clock::monotonic_us() + STRAGGLERS_MS * 1000;
        self.await_worker("the late jobs", DRAIN_MS, |application| {
            application.jobs("accepted").is_subset(&application.jobs("completed"))
                || clock::monotonic_us() > deadline_us
        })
    }

    pub fn print_counts(&self) {
        let accepted = self.jobs("accepted");
        let completed = self.jobs("completed");
        println!(
            "  {}: {} jobs enqueued, {} lost, {} repeated, {} errors, {} worker restarts",
            self.name,
            accepted.len(),
            accepted.difference(&completed).count(),
            self.read("completed").lines().count().saturating_sub(completed.len()),
            self.read("errors").lines().count(),
            self.restarts,
        );
    }

    /// Like [`Application::await_all_jobs`], and checks the errors that the application has seen.
    pub fn finish(mut self) -> Outcome {
        self.await_all_jobs()?;
        self.check_logs(&[])
    }

    /// Checks that the application has not caught any exception.
    pub fn check_no_errors(&self) -> Outcome {
        let errors = self.read("errors");
        let path = self.journal.join("errors");
        let first = errors.lines().next();
        ensure(first.is_none(), || format!("{} contains {first:?}", path.display()))
    }

    /// Checks that the logs contain neither [`FORBIDDEN_ERRORS`] nor `other_errors`.
    pub fn check_logs(&self, other_errors: &[&str]) -> Outcome {
        LOGS.into_iter().try_for_each(|name| {
            let text = self.read(name);
            let error =
                FORBIDDEN_ERRORS.iter().chain(other_errors).find(|error| text.contains(**error));
            let path = self.journal.join(name);
            ensure(error.is_none(), || format!("{} contains {error:?}", path.display()))
        })
    }

    /// Waits until `is_done`, and fails as soon as a worker without a supervisor exits.
    fn await_worker(
        &mut self,
        what: &str,
        timeout_ms: u64,
        is_done: impl Fn(&Application) -> bool,
    ) -> Outcome {
        let waited = wait::until(what, timeout_ms, || match self.worker.ended() {
            Some(_) if self.is_supervised => self.restart_worker().err().map(Err),
            Some(status) => Some(ensure(false, || format!("the worker exited with {status}"))),
            None => is_done(self).then_some(Ok(())),
        });
        waited.and_then(|outcome| outcome).during(|| format!("logs in {}", self.journal.display()))
    }

    fn restart_worker(&mut self) -> Outcome {
        self.worker = self.launcher.start_worker(&self.journal)?;
        self.restarts += 1;
        Ok(())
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
