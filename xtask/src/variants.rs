//! The runs of `cargo xtask soak` that repeat the wire, crash and memory suites as on other hosts.

use crate::everything::test_concurrency;
use harness::build::{self, TestBinary};
use harness::failure::{During, Outcome};
use harness::jobs::{self, Job};
use harness::verdicts::Verdicts;
use harness::{run, variant, workspace};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::{env, thread};

/// A way in which a user's host differs from that of the other tests.
#[derive(Clone, Copy)]
struct Variant {
    name: &'static str,
    description: &'static str,
    /// Further options of the servers.
    options: &'static str,
    /// The value of `MALLOC_CONF`.
    allocator: &'static str,
    /// The value of `cargo xtask memory --servers`.
    servers: &'static str,
    /// The value of `--megabytes`. A server with 256 MB does not afford 64 event loops.
    megabytes: &'static str,
    is_packaged: bool,
    /// Whether the system calls of `io_uring` fail, as they do under Docker's default seccomp profile.
    forbids_io_uring: bool,
}

const VARIANTS: [Variant; 3] = [
    Variant {
        name: "many-cores",
        description: "64 event loops and huge pages",
        options: "--io-threads 64 --io-threads-always-active yes",
        // The allocator creates 4 arenas per CPU.
        allocator: "narenas:256,thp:always",
        servers: "64",
        megabytes: "256,2048",
        is_packaged: false,
        forbids_io_uring: false,
    },
    Variant {
        name: "epoll",
        description: "a seccomp filter that forbids io_uring",
        options: "--io-backend auto",
        allocator: "",
        servers: "2",
        megabytes: "256",
        is_packaged: false,
        forbids_io_uring: true,
    },
    Variant {
        name: "packaged",
        description: "the binary of `cargo xtask package`",
        options: "",
        allocator: "",
        servers: "2",
        megabytes: "256",
        is_packaged: true,
        forbids_io_uring: false,
    },
];

/// A suite that runs in every variant.
#[derive(Clone, Copy)]
enum Task {
    Wire,
    Crash,
    Memory,
}

impl Task {
    fn name(self) -> &'static str {
        match self {
            Task::Wire => "wire",
            Task::Crash => "crash",
            Task::Memory => "memory",
        }
    }
}

/// One suite in one variant.
#[derive(Clone, Copy)]
pub struct VariantRun {
    variant: Variant,
    task: Task,
}

impl VariantRun {
    /// Returns all combinations.
    pub fn all() -> impl Iterator<Item = VariantRun> {
        VARIANTS.into_iter().flat_map(|variant| {
            [Task::Wire, Task::Crash, Task::Memory].map(|task| VariantRun { variant, task })
        })
    }

    /// Returns the name in `cargo xtask soak NAME`.
    pub fn name(self) -> String {
        format!("{}-{}", self.task.name(), self.variant.name)
    }

    /// Returns the text for `cargo xtask soak --list`.
    pub fn description(self) -> String {
        format!("the {} suite with {}", self.task.name(), self.variant.description)
    }

    /// Runs the suite with the variant's binary, unless `program` replaces it. `arguments` replace those that select the tests.
    ///
    /// # Errors
    /// Returns an error if a build fails.
    pub fn run(
        self,
        program: Option<&Path>,
        arguments: &[String],
        verdicts: &mut Verdicts,
    ) -> Outcome {
        let program = match program {
            Some(program) => std::path::absolute(program)?,
            None => self.build()?,
        };
        let suite = |options: &[&str], selection: &[&str]| -> Outcome<Vec<Job>> {
            let mut job = Job::new(&self.name(), env::current_exe()?, &[self.task.name()]);
            job.command.env("CARGO_MANIFEST_DIR", workspace::root().join("xtask"));
            job.command.arg("--program").arg(&program).args(options);
            if arguments.is_empty() {
                job.command.args(selection);
            }
            Ok(vec![job])
        };
        let mut jobs = match self.task {
            Task::Wire => {
                build::tests()?.iter().filter(|test| test.is_wire()).map(TestBinary::job).collect()
            }
            Task::Crash => suite(&[], &["--cycles", "100"])?,
            Task::Memory => suite(
                &["--servers", self.variant.servers],
                &["--megabytes", self.variant.megabytes],
            )?,
        };
        for job in &mut jobs {
            job.command.args(arguments).env(variant::PROGRAM, &program);
            job.command
                .env(variant::OPTIONS, self.variant.options)
                .env("MALLOC_CONF", self.variant.allocator);
        }
        // A filter cannot be removed, so it gets a thread of its own, whose threads and processes inherit it.
        let run_jobs = || {
            if self.variant.forbids_io_uring {
                forbid_io_uring().during(|| "forbidding io_uring".to_owned())?;
            }
            jobs::run_all(jobs, test_concurrency(), verdicts);
            Ok(())
        };
        thread::scope(|scope| scope.spawn(run_jobs).join())
            .unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Builds the variant's binary, and returns its path.
    fn build(self) -> Outcome<PathBuf> {
        if self.variant.is_packaged {
            run::loudly("cargo", &["xtask", "package"])?;
            return Ok(workspace::target().join("package/redoubt"));
        }
        run::loudly("cargo", &build::RELEASE)?;
        Ok(build::release_server())
    }
}

/// Makes `io_uring_setup` fail with `EPERM` in the calling thread.
fn forbid_io_uring() -> Result<(), seccompiler::Error> {
    let calls = [(libc::SYS_io_uring_setup, Vec::new())].into();
    let refusal = SeccompAction::Errno(libc::EPERM.unsigned_abs());
    let architecture = env::consts::ARCH.try_into()?;
    let filter = SeccompFilter::new(calls, SeccompAction::Allow, refusal, architecture)?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)
}
