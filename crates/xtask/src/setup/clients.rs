//! The client libraries whose users must notice nothing, and the commands that run their programs in
//! `tests/clients/`.

use super::{apt_install, once};
use crate::failure::{During, Failure, Outcome, ensure};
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
    /// Jedis; its program knows clusters only.
    Jedis,
    /// Lettuce, by the same program.
    Lettuce,
}

/// All of them.
pub const ALL: [Client; 5] =
    [Client::Python, Client::Node, Client::Go, Client::Jedis, Client::Lettuce];
/// Those whose programs know Sentinels.
const OF_SENTINELS: [Client; 3] = [Client::Python, Client::Node, Client::Go];
/// The least major version of Node.js that the program for it runs with.
const NODE_MIN: u32 = 18;
/// What copies libraries out of Maven's repository.
const MAVEN_COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";

/// Those for groups with Sentinels that this machine has or gets.
///
/// # Errors
/// When one is there but does not work, or there is none.
pub fn present() -> Outcome<Vec<Client>> {
    present_of(&OF_SENTINELS)
}

/// The same for clusters.
///
/// # Errors
/// As [`present`].
pub fn present_for_clusters() -> Outcome<Vec<Client>> {
    present_of(&ALL)
}

fn present_of(wanted: &[Client]) -> Outcome<Vec<Client>> {
    let mut present = Vec::new();
    for &client in wanted {
        match client.prepare() {
            Ok(()) => present.push(client),
            Err(failure) if failure.is_missing() => println!("  without {}", client.library()),
            Err(failure) => return Err(failure),
        }
    }
    if present.is_empty() {
        return Err(Failure::new("no client library is to be had").missing());
    }
    Ok(present)
}

impl Client {
    /// The name users know the library by.
    pub fn library(self) -> &'static str {
        match self {
            Client::Python => "redis-py",
            Client::Node => "ioredis",
            Client::Go => "go-redis",
            Client::Jedis => "jedis",
            Client::Lettuce => "lettuce",
        }
    }

    /// The command that runs the program; its options follow.
    pub fn command(self) -> Command {
        let folder = self.folder();
        match self {
            Client::Python => {
                let mut command = Command::new(environment().join("bin/python3"));
                command.arg(folder.join("drill.py"));
                command
            }
            Client::Node => {
                let mut command = Command::new("node");
                command.arg(folder.join("drill.js"));
                command
            }
            Client::Go => Command::new(go_program()),
            Client::Jedis | Client::Lettuce => {
                let mut command = Command::new("java");
                // It starts sooner so, and leaves the cores to the servers.
                command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
                command.arg("-cp").arg(java_classes()).args(["Drill", "--library", self.library()]);
                command
            }
        }
    }

    /// Fetches the library and builds the program, if its lock file changed since the last time.
    ///
    /// # Errors
    /// When a tool is missing or a registry cannot be reached (the machine then lacks the library), or
    /// the program does not build or run.
    pub fn prepare(self) -> Outcome {
        // The two in Java have one program.
        let first = if self == Client::Lettuce { Client::Jedis } else { self };
        let _lock = super::lock(first.library())?;
        let done = workspace::target().join("clients").join(first.library());
        let wanted = self.fingerprint()?;
        let known = fs::read_to_string(&done).unwrap_or_default();
        if known == wanted && self.works() {
            return Ok(());
        }
        once(self.library(), || match self {
            Client::Python => {
                install_python("redis-py", &environment(), &self.folder().join("requirements.txt"))
            }
            Client::Node => install_node("ioredis", self.folder()),
            Client::Go => prepare_go(self.folder()),
            Client::Jedis | Client::Lettuce => prepare_java(&self.folder()),
        })?;
        ensure(self.works(), || format!("{} does not run", self.library()))?;
        fs::create_dir_all(done.parent().unwrap_or(&done))?;
        Ok(fs::write(&done, wanted)?)
    }

    fn folder(self) -> PathBuf {
        let name = match self {
            Client::Python => "python",
            Client::Node => "node",
            Client::Go => "go",
            Client::Jedis | Client::Lettuce => "java",
        };
        workspace::root().join("tests/clients").join(name)
    }

    /// The files that what is fetched and built depends on.
    fn fingerprint(self) -> Outcome<String> {
        let names: &[&str] = match self {
            Client::Python => &["requirements.txt"],
            Client::Node => &["package-lock.json"],
            Client::Go => &["go.mod", "go.sum", "encryption.go", "main.go", "record.go"],
            Client::Jedis | Client::Lettuce => &["pom.xml", "Drill.java"],
        };
        let mut text = String::new();
        for name in names {
            let path = self.folder().join(name);
            text += &fs::read_to_string(&path).during(|| workspace::name_of(&path))?;
        }
        Ok(text)
    }

    /// Whether the program starts: all of them print their options and exit well.
    fn works(self) -> bool {
        run::output(self.command().arg("--help")).is_ok()
    }
}

/// The command that runs the Python program with redis-py 5, which handles errors differently from later versions.
///
/// # Errors
/// When Python is missing or the package cannot be downloaded.
pub fn redis_py_5() -> Outcome<Command> {
    const LOCK_FILE: &str = "requirements-5.txt";
    let (folder, venv) = (Client::Python.folder(), workspace::target().join("redis-py-5"));
    let install = || install_python("redis-py 5", &venv, &folder.join(LOCK_FILE));
    super::workers::install_if_changed(&folder, LOCK_FILE, &venv, install)?;
    let mut command = Command::new(venv.join("bin/python3"));
    command.arg(folder.join("drill.py"));
    Ok(command)
}

fn environment() -> PathBuf {
    workspace::target().join("venv")
}

fn go_program() -> PathBuf {
    workspace::target().join("clients/go-drill")
}

/// The folder of the program in Java and of the libraries that it needs.
fn java_program() -> PathBuf {
    workspace::target().join("clients/java")
}

/// Where Java looks for classes.
fn java_classes() -> String {
    let folder = java_program().display().to_string();
    format!("{folder}:{folder}/*")
}

fn missing(tool: &str, whence: &str) -> Failure {
    Failure::new(format!("{tool} is missing; install {whence}")).missing()
}

/// Runs what fetches `library`.
fn fetched(library: &str, command: &mut Command) -> Outcome {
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

/// Installs the packages that the lock file in `folder` pins.
pub(super) fn install_node(library: &str, folder: PathBuf) -> Outcome {
    let version = run::output(Command::new("node").arg("--version")).unwrap_or_default();
    let major =
        version.trim_start_matches('v').split('.').next().and_then(|text| text.parse().ok());
    if major.is_none_or(|major: u32| major < NODE_MIN) || !run::exists("npm") {
        return Err(missing("node or npm", &format!("Node.js {NODE_MIN} or later with npm")));
    }
    let mut npm = Command::new("npm");
    npm.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(folder);
    fetched(library, &mut npm)
}

fn prepare_go(folder: PathBuf) -> Outcome {
    if !run::exists("go") {
        return Err(missing("go", "Go 1.26 or later"));
    }
    let mut modules = Command::new("go");
    modules.args(["mod", "download"]).current_dir(&folder);
    fetched("go-redis", &mut modules)?;
    let mut go = Command::new("go");
    go.args(["build", "-trimpath", "-o"]).arg(go_program()).arg(".").current_dir(folder);
    run::output(&mut go).map(drop)
}

fn prepare_java(folder: &Path) -> Outcome {
    if !run::exists("javac") || !run::exists("mvn") {
        return Err(missing("javac or mvn", "a JDK, 17 or later, and Maven"));
    }
    let mut maven = Command::new("mvn");
    maven.args(["--quiet", "--batch-mode", "--strict-checksums", MAVEN_COPY]);
    maven.arg(format!("-DoutputDirectory={}", java_program().display())).current_dir(folder);
    fetched("jedis or lettuce", &mut maven)?;
    let mut javac = Command::new("javac");
    javac.args(["-Xlint:all", "-Werror", "-cp", &java_classes(), "-d"]);
    run::output(javac.arg(java_program()).arg(folder.join("Drill.java"))).map(drop)
}
