//! `cargo xtask manual`: runs the shell examples in `README.md` and in the pages under `docs/`.
//!
//! Each page runs in its own network and PID namespace and in an empty directory. Examples can therefore use default
//! ports, cannot reach other hosts, and leave no process running. The task starts itself again inside the namespaces.
//! `manual/page.rs` describes the syntax of examples.

mod page;
mod shell;

use harness::failure::{During, Failure, Outcome, ensure};
use harness::image::LINKS;
use harness::process::Process;
use harness::verdicts::Verdicts;
use harness::{build, certificates, parallel, run, setup, workspace};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, iter};

/// The internal option that runs one page in the current namespaces and directory.
const INSIDE: &str = "--inside";
/// The options of `unshare`. All processes in the namespace are killed when its first process exits.
const NAMESPACES: [&str; 5] = ["--net", "--pid", "--fork", "--kill-child", "--mount-proc"];
/// The first process of the namespace. `exit` prevents an implicit `exec`, so the shell remains and reaps daemons.
const INIT: &str = r#"ip link set lo up && "$@"; exit $?"#;
/// The number of pages that run concurrently.
const CONCURRENCY: usize = 2;
/// The pages whose examples run a second time, with a password and TLS.
const SECURED_PAGES: [&str; 7] = [
    "docs/operate/backup.md",
    "docs/operate/disaster-recovery.md",
    "docs/operate/recovery.md",
    "docs/reference/backup.md",
    "docs/reference/migration.md",
    "docs/start/migrate-in-place.md",
    "docs/start/migrate.md",
];
/// Adds the password and TLS to each program. Pages that are older than it were not written for that.
const SECURED_WRAPPER: &str = "tests/manual/secured.sh";
/// The timeout for one page.
const PAGE_MS: u64 = 300_000;

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    /// The binary under test, instead of the development build
    #[arg(long)]
    program: Option<String>,
    /// Only this page
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
    /// The page to run in this namespace
    #[arg(long, hide = true)]
    inside: Option<String>,
}

/// Runs the task. Without `--program`, it uses the development build.
///
/// # Errors
/// Returns an error if an example fails, or this host cannot create namespaces.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { program, only, inside } = arguments;
    if let Some(path) = inside {
        let is_isolated = std::os::unix::process::parent_id() == 1;
        ensure(is_isolated, || format!("{INSIDE} is internal; use --only PAGE"))?;
        return shell::execute(&page::parse(&fs::read_to_string(path)?)?);
    }
    let program = match program {
        Some(path) => std::path::absolute(path)?,
        None => build::binaries()?.join("redoubt"),
    };
    let mut verdicts = Verdicts::default();
    let count = run(&workspace::root(), &program, &only, |name, outcome| {
        verdicts.outcome(&format!("manual: {name}"), outcome);
    })?;
    ensure(count > 0, || format!("no page with examples matches \"{only}\""))?;
    verdicts.finish()
}

/// Runs the pages of the source tree at `root` whose path contains `only`, and reports each run. Returns their number.
pub(crate) fn run(
    root: &Path,
    program: &Path,
    only: &str,
    mut report: impl FnMut(String, Outcome) + Send,
) -> Outcome<usize> {
    let pages = pages(root, only)?;
    run::output(Command::new("unshare").args(NAMESPACES).arg("true"))
        .during(|| "creating namespaces requires root".to_owned())
        .map_err(Failure::missing)?;
    setup::example_tools()?;
    let links = link_programs(program)?;
    let is_secured = |page: &&String| {
        SECURED_PAGES.contains(&page.as_str()) && root.join(SECURED_WRAPPER).is_file()
    };
    let secured = pages.iter().filter(is_secured).map(|page| (page, true));
    let runs = pages.iter().map(|page| (page, false)).chain(secured).collect();
    let work = |(page, is_secured): (&String, bool)| {
        let name = page.clone() + if is_secured { "-with-tls" } else { "" };
        let outcome = run_page(&root.join(page), &name, &links, is_secured);
        (name, outcome)
    };
    parallel::run(runs, CONCURRENCY, work, |(name, outcome)| report(name, outcome));
    Ok(pages.len())
}

/// Returns the paths, relative to `root`, of the pages that have examples and contain `only`.
fn pages(root: &Path, only: &str) -> Outcome<Vec<String>> {
    let mut pages = Vec::new();
    for path in
        workspace::files_under(&root.join("docs"))?.into_iter().chain([root.join("README.md")])
    {
        let name = path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned();
        let is_markdown = path.extension().is_some_and(|extension| extension == "md");
        if is_markdown && name.contains(only) {
            // A malformed page is selected too, so that it is reported with the other results.
            let steps = page::parse(&fs::read_to_string(&path).during(|| name.clone())?);
            if !steps.is_ok_and(|steps| steps.is_empty()) {
                pages.push(name);
            }
        }
    }
    Ok(pages)
}

/// Creates a directory with a symlink for each name under which the manual runs the binaries.
fn link_programs(program: &Path) -> Outcome<PathBuf> {
    let operator = workspace::target().join("debug/redoubt-operator");
    ensure(program.is_file(), || format!("{} does not exist", program.display()))?;
    ensure(operator.is_file(), || {
        format!("{} does not exist; omit --program to build it", operator.display())
    })?;
    let directory = workspace::scratch("manual/bin")?;
    for name in iter::once("redoubt").chain(LINKS.map(|(name, _)| name)) {
        symlink(program, directory.join(name))?;
    }
    symlink(operator, directory.join("redoubt-operator"))?;
    Ok(directory)
}

/// Runs the examples of `page` in new namespaces, with `links` first on the `PATH`.
fn run_page(page: &Path, name: &str, links: &Path, is_secured: bool) -> Outcome {
    let directory = workspace::scratch(&format!("manual/{name}"))?;
    let home = directory.join("home");
    let log = directory.join("log");
    fs::create_dir(&home)?;
    let inherited = env::var_os("PATH").unwrap_or_default();
    let mut directories: Vec<PathBuf> =
        iter::once(links.to_owned()).chain(env::split_paths(&inherited)).collect();
    let mut command = Command::new("unshare");
    if is_secured {
        certificates::certify(&directory)?;
        for program in ["redoubt", "redis-server", "redis-cli"] {
            symlink(workspace::root().join(SECURED_WRAPPER), directory.join(program))?;
        }
        command.env("CERTIFICATES", &directory).env("REAL_PATH", env::join_paths(&directories)?);
        directories.insert(0, directory.clone());
    }
    let path = env::join_paths(directories)?;
    command.args(NAMESPACES).args(["bash", "-c", INIT, "init"]);
    command.arg(env::current_exe()?).args(["manual", INSIDE]).arg(page);
    // FAKETTY makes redis-cli format replies as it does on a terminal.
    command.current_dir(&home).env("HOME", &home).env("PATH", path).env("FAKETTY", "1");
    let status = Process::start(command, &log)?.wait(PAGE_MS)?;
    let output = fs::read_to_string(&log)?;
    ensure(status.success(), || match output.trim_start_matches("xtask manual: ").trim_end() {
        "" => status.to_string(),
        message => message.to_owned(),
    })
}
