//! Installs the client libraries that Redoubt must work with, and runs their test applications in `tests/clients/`.

use super::{apt_install, once};
use crate::failure::{During, Failure, Outcome, ensure};
use crate::verdicts::is_ci;
use crate::{run, workspace};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// redis-py.
    Python,
    /// ioredis.
    Node,
    /// go-redis.
    Go,
    /// Jedis. Its application supports only clusters.
    Jedis,
    /// Lettuce, which uses the same application as Jedis.
    Lettuce,
}

/// All client libraries.
pub const ALL: [Client; 5] =
    [Client::Python, Client::Node, Client::Go, Client::Jedis, Client::Lettuce];
/// The libraries whose applications support Sentinel.
const OF_SENTINELS: [Client; 3] = [Client::Python, Client::Node, Client::Go];
/// The minimum major version of Node.js.
const NODE_MIN: u32 = 18;
/// The Maven goal that copies dependencies from the repository.
const MAVEN_COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";

/// Returns the available libraries with Sentinel support, installing them if necessary.
///
/// # Errors
/// Returns an error if an installed library does not work, or none is available.
pub fn present() -> Outcome<Vec<Client>> {
    present_of(&OF_SENTINELS)
}

/// Like [`present`], for cluster support.
///
/// # Errors
/// See [`present`].
pub fn present_for_clusters() -> Outcome<Vec<Client>> {
    present_of(&ALL)
}

fn present_of(wanted: &[Client]) -> Outcome<Vec<Client>> {
    let mut present = Vec::new();
    for &client in wanted {
        match client.prepare() {
            Ok(()) => present.push(client),
            Err(failure) if failure.is_missing() && !is_ci() => {
                println!("  without {}", client.library());
            }
            Err(failure) => return Err(failure),
        }
    }
    if present.is_empty() {
        return Err(Failure::new("no client library is available").missing());
    }
    Ok(present)
}

impl Client {
    /// Returns the library's name.
    pub fn library(self) -> &'static str {
        match self {
            Client::Python => "redis-py",
            Client::Node => "ioredis",
            Client::Go => "go-redis",
            Client::Jedis => "jedis",
            Client::Lettuce => "lettuce",
        }
    }

    /// Returns the command that runs the application, without options.
    pub fn command(self) -> Command {
        let directory = self.directory();
        match self {
            Client::Python => {
                let mut command = Command::new(environment().join("bin/python3"));
                command.arg(directory.join("drill.py"));
                command
            }
            Client::Node => {
                let mut command = Command::new("node");
                command.arg(directory.join("drill.js"));
                command
            }
            Client::Go => Command::new(go_program()),
            Client::Jedis | Client::Lettuce => {
                let mut command = java(&java_program(), "Drill");
                command.args(["--library", self.library()]);
                command
            }
        }
    }

    /// Fetches the library and builds the application if its inputs have changed.
    ///
    /// # Errors
    /// Returns an error if a tool is missing or a registry is unreachable (the library is then skipped), or if the
    /// application does not build or run.
    pub fn prepare(self) -> Outcome {
        // The two Java libraries share one application.
        let first = if self == Client::Lettuce { Client::Jedis } else { self };
        let _lock = super::lock(first.library())?;
        let done = workspace::target().join("clients").join(first.library());
        let wanted = self.fingerprint()?;
        let known = fs::read_to_string(&done).unwrap_or_default();
        if known == wanted && self.works() {
            return Ok(());
        }
        once(self.library(), || match self {
            Client::Python => install_python(
                "redis-py",
                &environment(),
                &self.directory().join("requirements.txt"),
            ),
            Client::Node => install_node("ioredis", self.directory()),
            Client::Go => build_go("go-redis", &self.directory(), &go_program()),
            Client::Jedis | Client::Lettuce => {
                build_java("jedis or lettuce", &self.directory(), "Drill.java", &java_program())
            }
        })?;
        ensure(self.works(), || format!("{} does not run", self.library()))?;
        fs::create_dir_all(done.parent().unwrap_or(&done))?;
        Ok(fs::write(&done, wanted)?)
    }

    fn directory(self) -> PathBuf {
        let name = match self {
            Client::Python => "python",
            Client::Node => "node",
            Client::Go => "go",
            Client::Jedis | Client::Lettuce => "java",
        };
        workspace::root().join("tests/clients").join(name)
    }

    /// Returns the contents of the files that the installation depends on.
    fn fingerprint(self) -> Outcome<String> {
        let names: &[&str] = match self {
            Client::Python => &["requirements.txt"],
            Client::Node => &["package-lock.json"],
            Client::Go => &["go.mod", "go.sum", "encryption.go", "main.go", "record.go"],
            Client::Jedis | Client::Lettuce => &["pom.xml", "Drill.java"],
        };
        let mut text = String::new();
        for name in names {
            let path = self.directory().join(name);
            text += &fs::read_to_string(&path).during(|| workspace::name_of(&path))?;
        }
        Ok(text)
    }

    /// Returns whether the application runs successfully with `--help`.
    fn works(self) -> bool {
        run::output(self.command().arg("--help")).is_ok()
    }
}

/// Returns the command that runs the Python application with redis-py 5, which handles errors differently from later
/// versions.
///
/// # Errors
/// Returns an error if Python is missing or the package cannot be downloaded.
pub fn redis_py_5() -> Outcome<Command> {
    const LOCK_FILE: &str = "requirements-5.txt";
    let directory = Client::Python.directory();
    let venv = workspace::target().join("redis-py-5");
    let install = || install_python("redis-py 5", &venv, &directory.join(LOCK_FILE));
    super::workers::install_if_changed(&directory, LOCK_FILE, &venv, install)?;
    let mut command = Command::new(venv.join("bin/python3"));
    command.arg(directory.join("drill.py"));
    Ok(command)
}

fn environment() -> PathBuf {
    workspace::target().join("venv")
}

fn go_program() -> PathBuf {
    workspace::target().join("clients/go-drill")
}

/// Returns the directory of the Java application and its libraries.
fn java_program() -> PathBuf {
    workspace::target().join("clients/java")
}

/// Returns the Java class path for the classes and libraries in `directory`.
fn class_path(directory: &Path) -> String {
    format!("{0}:{0}/*", directory.display())
}

/// Returns the command that runs the class `main` in the directory `classes`.
pub(super) fn java(classes: &Path, main: &str) -> Command {
    let mut command = Command::new("java");
    // These options shorten startup and leave the cores to the servers.
    command.args([
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-cp",
        &class_path(classes),
        main,
    ]);
    command
}

fn missing(tool: &str, whence: &str) -> Failure {
    Failure::new(format!("{tool} is missing; install {whence}")).missing()
}

/// Runs a command that fetches `library`.
pub(super) fn fetched(library: &str, command: &mut Command) -> Outcome {
    let outcome = run::output(command).during(|| format!("{library} cannot be fetched"));
    outcome.map(drop).map_err(Failure::missing)
}

/// Creates the virtual environment `venv` with the pinned `requirements` of `library`.
pub(super) fn install_python(library: &str, venv: &Path, requirements: &Path) -> Outcome {
    if !run::exists("python3") {
        return Err(missing("python3", "Debian's python3 and python3-venv"));
    }
    let make = || run::output(Command::new("python3").args(["-m", "venv", "--clear"]).arg(venv));
    if make().is_err() {
        apt_install(&["python3-venv"])?;
        make()?;
    }
    let mut pip = Command::new(venv.join("bin/python3"));
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]);
    pip.args(["--require-hashes", "-r"]);
    pip.arg(requirements);
    fetched(library, &mut pip)
}

/// Installs the packages that the lock file in `directory` pins.
pub(super) fn install_node(library: &str, directory: PathBuf) -> Outcome {
    let version = run::output(Command::new("node").arg("--version")).unwrap_or_default();
    let major =
        version.trim_start_matches('v').split('.').next().and_then(|text| text.parse().ok());
    if major.is_none_or(|major: u32| major < NODE_MIN) || !run::exists("npm") {
        return Err(missing("node or npm", &format!("Node.js {NODE_MIN} or later with npm")));
    }
    let mut npm = Command::new("npm");
    npm.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(directory);
    fetched(library, &mut npm)
}

/// Fetches `library` and builds the Go module in `directory` as `program`.
pub(super) fn build_go(library: &str, directory: &Path, program: &Path) -> Outcome {
    if !run::exists("go") {
        return Err(missing("go", "Go 1.26 or later"));
    }
    let mut modules = Command::new("go");
    modules.args(["mod", "download"]).current_dir(directory);
    fetched(library, &mut modules)?;
    let mut go = Command::new("go");
    go.args(["build", "-trimpath", "-o"]).arg(program).arg(".").current_dir(directory);
    run::output(&mut go).map(drop)
}

/// Fetches `library` for the Maven project in `directory`, and compiles its file `source`, both into `classes`.
pub(super) fn build_java(library: &str, directory: &Path, source: &str, classes: &Path) -> Outcome {
    if !run::exists("javac") || !run::exists("mvn") {
        return Err(missing("javac or mvn", "a JDK, 17 or later, and Maven"));
    }
    let mut maven = Command::new("mvn");
    maven.args(["--quiet", "--batch-mode", "--strict-checksums", MAVEN_COPY]);
    maven.arg(format!("-DoutputDirectory={}", classes.display())).current_dir(directory);
    fetched(library, &mut maven)?;
    let mut javac = Command::new("javac");
    javac.args(["-Xlint:all", "-Werror", "-cp", &class_path(classes), "-d"]);
    run::output(javac.arg(classes).arg(directory.join(source))).map(drop)
}
