//! `cargo xtask kubernetes`: groups in a real cluster on this machine, served and broken as in the field.
//!
//! `testbed` runs the cluster, and this program once more inside of it, where services and names lead to pods. Each
//! scenario has a namespace of its own.

mod backups;
mod drills;
mod login;
mod mortal;
mod neighbours;
mod operator;
mod plain;
mod secrets;
mod served;
mod sites;
mod space;
mod strangers;
mod switched;
mod writer;

use crate::arguments::Arguments;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::program::Program;
use crate::verdicts::Verdicts;
use crate::{build, run, setup, workspace};
use space::Space;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Said to itself inside the cluster.
const INSIDE: &str = "--inside";

/// How much longer clients may wait in `cargo xtask test`, which runs wherever it is to run.
const PATIENCE: u64 = 10;

/// Plays in a namespace.
type Play = fn(&Space) -> Outcome;

/// What is played, and whether `cargo xtask test` does, too.
const SCENARIOS: [(&str, bool, Play); 31] = [
    ("plain-pods", true, plain::serve),
    ("guide-failover", true, served::failover),
    ("guide-cluster", true, served::cluster),
    ("guide-enterprise", true, served::enterprise),
    ("primary-killed", true, drills::killed),
    ("primary-deleted", true, drills::deleted),
    // What a machine has acknowledged and not yet sent goes with it: that is rare, and no fault.
    ("node-lost", false, drills::node_lost),
    ("without-operator", true, drills::without_operator),
    ("without-api-server", false, drills::without_api_server_for_a_moment),
    ("service-without-api-server", false, drills::passed_on),
    ("all-deleted", false, drills::all_deleted),
    ("new-image", false, drills::rolled),
    ("bad-image", false, drills::rolled_badly),
    ("setting", false, drills::set),
    ("volume", false, drills::grown),
    ("scaled", false, drills::scaled),
    ("password", false, secrets::password),
    ("another-password", false, secrets::another_password),
    ("password-switched", false, switched::own),
    ("password-switched-failover", false, switched::failover),
    ("password-switched-cluster", false, switched::cluster),
    ("password-switched-enterprise", false, switched::enterprise),
    ("certificate", false, secrets::certificate),
    ("addresses", false, neighbours::swapped),
    ("strangers", false, strangers::left_alone),
    ("other-site", false, sites::followed),
    ("backup", false, backups::restored),
    ("backup-cluster", false, backups::resharded),
    ("operator-killed", false, mortal::survived),
    ("silent-node", false, drills::node_silent),
    ("minute-without-api-server", false, drills::without_api_server),
];

/// Runs the task.
///
/// # Errors
/// When this machine has no such cluster, or a scenario fails.
pub fn task(mut arguments: Arguments) -> Outcome {
    let only = arguments.text("--only")?;
    let path = arguments.text("--program")?;
    let (is_inside, is_quick) = (arguments.flag(INSIDE), arguments.flag("--quick"));
    let is_built = arguments.flag("--no-build");
    arguments.finish()?;
    let mut verdicts = Verdicts::default();
    if is_inside {
        verdicts.outcome("kubernetes: the operator", operator::install());
        play(only.as_deref(), is_quick, &mut verdicts);
        return verdicts.finish();
    }
    if !is_built {
        build::binaries()?;
    }
    start(path.as_deref(), only.as_deref(), is_quick)
}

/// Starts the cluster and plays inside; `path` is that of the server's program.
fn start(path: Option<&str>, only: Option<&str>, is_quick: bool) -> Outcome {
    ensure(rustix::process::geteuid().is_root(), || "only root can run a cluster".to_owned())
        .map_err(Failure::missing)?;
    let bridge = "ip link add one type bridge && ip link add two type veth peer name three";
    run::quietly("unshare", &["--net", "--mount", "--pid", "--fork", "sh", "-c", bridge])
        .during(|| "this machine has no networks for pods".to_owned())
        .map_err(Failure::missing)?;
    let kubernetes = setup::kubernetes::find()?;
    let built = workspace::target().join("debug");
    let mut testbed = Command::new(built.join("testbed"));
    testbed.arg("--kubernetes").arg(kubernetes);
    let programs = programs(path, &built)?;
    let definitions = programs.join("definitions.yaml");
    let said = run::output(Command::new(programs.join("redoubt-operator")).arg("crds"))?;
    fs::write(&definitions, said)?;
    testbed.arg("--programs").arg(programs).arg("--apply").arg(definitions);
    testbed.arg("--dir").arg(workspace::scratch("kubernetes")?);
    testbed.arg(env::current_exe()?).args(["kubernetes", INSIDE]);
    testbed.args(only.iter().flat_map(|name| ["--only", name]));
    testbed.args(is_quick.then_some("--quick"));
    run::finish(&mut testbed)
}

/// A folder with what images hold.
fn programs(path: Option<&str>, built: &Path) -> Outcome<PathBuf> {
    let folder = workspace::scratch("kubernetes-programs")?;
    let server = Program::chosen(path, "redoubt")?.command();
    fs::copy(server.get_program(), folder.join("redoubt"))?;
    fs::copy(built.join("redoubt-operator"), folder.join("redoubt-operator"))?;
    for name in ["redis-cli", "redis-server", "redis-sentinel"] {
        symlink("redoubt", folder.join(name))?;
    }
    Ok(folder)
}

fn play(only: Option<&str>, is_quick: bool, verdicts: &mut Verdicts) {
    let patience = if is_quick { PATIENCE } else { 1 };
    for (name, is_always, play) in SCENARIOS {
        if only.is_none_or(|only| only.split(',').any(|only| only == name))
            && (is_always || !is_quick)
        {
            verdicts.step(name, |verdicts| {
                let played = Space::new(name, patience).and_then(|space| play(&space));
                verdicts.outcome(&format!("kubernetes: {name}"), played);
                Ok(())
            });
        }
    }
}
