//! The servers that Redoubt interoperates with: Redis 7.0 from Debian, and Redis 8.8 and Valkey 9.1 from conda-forge.

use super::conda;
use crate::failure::{Failure, Outcome, ensure};
use crate::program::{Kind, Program};
use crate::wire::{ValueExt, Wire};
use crate::{run, workspace};
use std::env;
use std::path::Path;
use std::process::Command;

/// A Redis or Valkey release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// Redis 7.0.
    Redis7,
    /// Redis 8.8.
    Redis8,
    /// Valkey 9.1.
    Valkey9,
}

impl Peer {
    /// All peers, oldest first.
    pub const ALL: [Peer; 3] = [Peer::Redis7, Peer::Redis8, Peer::Valkey9];

    /// Returns the peer with this [`Peer::name`].
    ///
    /// # Errors
    /// Returns an error if no peer has the name.
    pub fn named(name: &str) -> Outcome<Peer> {
        Peer::ALL.into_iter().find(|peer| peer.name() == name).ok_or_else(|| {
            Failure::new(format!("unknown peer \"{name}\": expected redis7, redis8 or valkey9"))
        })
    }

    /// Returns the name in options, test names and directories.
    pub fn name(self) -> &'static str {
        match self {
            Peer::Redis7 => "redis7",
            Peer::Redis8 => "redis8",
            Peer::Valkey9 => "valkey9",
        }
    }

    /// Returns the label in tables.
    pub fn label(self) -> &'static str {
        match self {
            Peer::Redis7 => "Redis 7.0",
            Peer::Redis8 => "Redis 8.8",
            Peer::Valkey9 => "Valkey 9.1",
        }
    }

    /// Returns the peer's server, which is fetched into the target directory on first use.
    ///
    /// # Errors
    /// Returns an error if the server cannot be fetched.
    pub fn program(self) -> Outcome<Program> {
        let (directory, package, version) = match self {
            Peer::Redis7 => return Program::redis(),
            Peer::Redis8 => ("redis8", "redis-server", "8.8"),
            Peer::Valkey9 => ("valkey", "valkey-server", "9.1"),
        };
        let prefix = workspace::target().join(directory);
        let server = prefix.join("bin").join(package);
        if !has_version(&server, version) {
            conda::install(self.name(), &prefix, &[&format!("{package}={version}")])?;
            ensure(has_version(&server, version), || {
                format!("{} is not version {version}", server.display())
            })?;
        }
        Program::at(Kind::Redis, &server)
    }
}

/// Returns a `loadmodule` line for each file in the environment variable `REDIS8_MODULES`, a colon-separated list.
///
/// The Redis 8.8 package has vector sets and arrays, but not the JSON, time series and Bloom modules.
///
/// # Errors
/// Returns an error if a file does not exist.
pub fn redis8_modules() -> Outcome<Vec<String>> {
    let list = env::var("REDIS8_MODULES").unwrap_or_default();
    let line = |path: &str| {
        ensure(Path::new(path).is_file(), || format!("REDIS8_MODULES: {path} does not exist"))?;
        Ok(format!("loadmodule \"{}\"", std::path::absolute(path)?.display()))
    };
    list.split(':').filter(|path| !path.is_empty()).map(line).collect()
}

/// Returns whether a server has the command `name`.
///
/// # Errors
/// Returns an error if the server does not reply.
pub fn has_command(wire: &mut Wire, name: &str) -> Outcome<bool> {
    Ok(wire.ok(&["COMMAND", "INFO", name])?.items().iter().any(|row| !row.items().is_empty()))
}

/// Returns whether `server --version` prints a patch release of `version`, as in `Valkey server v=9.1.0 sha=...`.
fn has_version(server: &Path, version: &str) -> bool {
    let printed = run::output(Command::new(server).arg("--version"));
    printed.is_ok_and(|text| text.contains(&format!(" v={version}.")))
}
