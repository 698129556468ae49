//! `cargo xtask backups --mocks`: runs the tests in `tests/backup`, which use mocks of object stores and credential services.
//!
//! They run in a network namespace with only a loopback interface, so that no request can reach a real metadata service.

use harness::failure::{During, Failure, Outcome};
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::setup::stores;
use harness::{run, workspace};

/// Enables the loopback interface of the new namespace and runs the tests.
const SCRIPT: &str = "ip link set lo up && exec python3 -B -W ignore::ResourceWarning -m unittest";

/// Runs the tests with `program`.
///
/// # Errors
/// Returns an error if a test fails, or this host cannot create namespaces.
pub fn run(program: &Program) -> Outcome {
    let namespaces = run::quietly("unshare", &["--net", "--mount", "true"]);
    namespaces
        .during(|| "creating namespaces requires root".to_owned())
        .map_err(Failure::missing)?;
    let mut tests = run::command("unshare", &["--net", "--mount", "sh", "-c", SCRIPT]);
    tests.current_dir(workspace::root().join("tests/backup"));
    tests.env("REDOUBT", program.command().get_program()).env("AGE", stores::age()?);
    run::finish(tests.env("REDIS8", Peer::Redis8.program()?.command().get_program()))
}
