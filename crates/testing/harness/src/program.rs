//! The program under test: Redoubt or Redis, behind a common interface.

use crate::failure::{Outcome, ensure};
use crate::setup::redis::Redis;
use crate::{build, run};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The command-line syntax of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// `redoubt server CONF`, `redoubt sentinel CONF`, `redoubt up`.
    Redoubt,
    /// `redis-server CONF`, `redis-server CONF --sentinel`.
    #[value(alias = "stock")]
    Redis,
}

/// A server executable and how to run it.
#[derive(Clone, Debug)]
pub struct Program {
    /// The program's command-line syntax.
    pub kind: Kind,
    path: PathBuf,
    redis: Option<Redis>,
    /// A wrapper command and its options, or empty.
    under: Vec<String>,
    /// Whether a server moves every value to tiered storage between commands.
    offloads_all: bool,
    /// Whether cluster nodes get `cluster-fast-failover yes`.
    pub(crate) has_fast_failover: bool,
}

impl Program {
    /// Returns Redis 7.0, fetching it if necessary.
    ///
    /// # Errors
    /// Returns an error if Redis cannot be fetched.
    pub fn redis() -> Outcome<Program> {
        let redis = Redis::find()?;
        Ok(Program {
            kind: Kind::Redis,
            path: redis.server(),
            redis: Some(redis),
            under: Vec::new(),
            offloads_all: false,
            has_fast_failover: false,
        })
    }

    /// Returns a placeholder for the uninstalled tool `name`. Tests that start it are skipped.
    pub fn absent(name: &str) -> Program {
        Program {
            kind: Kind::Redis,
            path: name.into(),
            redis: None,
            under: Vec::new(),
            offloads_all: false,
            has_fast_failover: false,
        }
    }

    /// Returns the release build of Redoubt, building it if necessary.
    ///
    /// # Errors
    /// Returns an error if the build fails.
    pub fn redoubt() -> Outcome<Program> {
        run::loudly("cargo", &build::RELEASE)?;
        Program::at(Kind::Redoubt, &build::release_server())
    }

    /// Returns the program at `path`.
    ///
    /// # Errors
    /// Returns an error if the file does not exist.
    pub fn at(kind: Kind, path: &Path) -> Outcome<Program> {
        ensure(path.is_file(), || format!("{} does not exist", path.display()))?;
        Ok(Program {
            kind,
            path: std::path::absolute(path)?,
            redis: None,
            under: Vec::new(),
            offloads_all: false,
            has_fast_failover: false,
        })
    }

    /// Returns the program selected by `--program PATH --kind redoubt|redis`. Without a path, it is built or fetched.
    ///
    /// # Errors
    /// Returns an error if the program is unavailable or the kind is unknown.
    pub fn chosen(path: Option<&Path>, kind: Kind) -> Outcome<Program> {
        match (path, kind) {
            (Some(path), kind) => Program::at(kind, path),
            (None, Kind::Redis) => Program::redis(),
            (None, Kind::Redoubt) => Program::redoubt(),
        }
    }

    /// Returns the label for tables and scratch directories.
    pub fn label(&self) -> &'static str {
        match (self.kind, &self.redis) {
            (Kind::Redoubt, _) => "redoubt",
            (Kind::Redis, Some(_)) => "Redis 7.0.15",
            (Kind::Redis, None) => "other",
        }
    }

    /// Returns the same program, run through a wrapper command such as `chrt` or `valgrind`.
    pub fn under(&self, arguments: Vec<String>) -> Program {
        Program { under: arguments, ..self.clone() }
    }

    /// Returns the same program. If `offloads_all` is set, its servers run with `tier-offload-all`.
    #[must_use]
    pub fn offloading_all(self, offloads_all: bool) -> Program {
        Program { offloads_all, ..self }
    }

    /// Returns the same program. If it is Redoubt, its cluster nodes run with `cluster-fast-failover yes`.
    #[must_use]
    pub fn with_fast_failover(self) -> Program {
        Program { has_fast_failover: self.kind == Kind::Redoubt, ..self }
    }

    /// Returns the command that runs the program without arguments.
    pub fn command(&self) -> Command {
        let start = |first: &Path| match &self.redis {
            Some(redis) => redis.command(first),
            None => Command::new(first),
        };
        let Some((runner, options)) = self.under.split_first() else { return start(&self.path) };
        let mut command = start(Path::new(runner));
        command.args(options).arg(&self.path);
        command
    }

    /// Returns the command that starts a server with a configuration file.
    pub fn server(&self, settings: &Path) -> Command {
        let mut command = self.command();
        if self.kind == Kind::Redoubt {
            command.arg("server");
        }
        command.arg(settings);
        if self.kind == Kind::Redoubt {
            command.args(crate::variant::options());
        }
        if self.offloads_all {
            command.args(["--storage-provider", "flash", "tier", "--tier-offload-all", "yes"]);
        }
        command
    }

    /// Returns the command for the benchmark tool, or `None` if it cannot be found.
    pub fn benchmark(&self) -> Option<Command> {
        self.tool("benchmark", "redis-benchmark")
    }

    /// Returns the command for the CLI, or `None` if it cannot be found.
    pub fn client(&self) -> Option<Command> {
        self.tool("cli", "redis-cli")
    }

    /// Returns a subcommand of Redoubt, or a tool in the directory of the Redis server.
    fn tool(&self, redoubt: &str, redis_name: &str) -> Option<Command> {
        if self.kind == Kind::Redoubt {
            let mut command = self.command();
            command.arg(redoubt);
            return Some(command);
        }
        let path = self.path.with_file_name(redis_name);
        let there = path.is_file();
        there.then(|| match &self.redis {
            Some(redis) => redis.command(&path),
            None => Command::new(&path),
        })
    }

    /// Returns the command that starts a standalone sentinel with a configuration file, which the sentinel rewrites.
    pub fn sentinel(&self, settings: &Path) -> Command {
        let mut command = self.command();
        match self.kind {
            Kind::Redoubt => command.arg("sentinel").arg(settings),
            Kind::Redis => command.arg(settings).arg("--sentinel"),
        };
        command
    }
}
