//! Tests operator crashes: the operator exits after a number of mutating API calls, and its successor must resume from
//! the cluster's state.

use super::drills::{self, MANIFEST, SERVERS};
use super::login::Login;
use super::namespace::{Namespace, READY_MS, logs};
use super::operator;
use super::writer::{Route, Writer};
use harness::failure::{Failure, Outcome};
use harness::process::Process;
use harness::{wait, workspace};
use std::process::Command;

/// An upper bound for the number of changes that any step needs.
const CHANGES_MAX: u64 = 200;
/// The maximum write gap. A failover takes up to 2 s of it on an idle host.
const GAP_MS_MAX: u64 = 5_000;

/// Creates a group, fails it over, scales it down and changes its image, with operators that each exit before the work
/// is done.
///
/// # Errors
/// Returns an error if the group does not converge or a write is lost.
pub fn survived(namespace: &Namespace) -> Outcome {
    operator::stop()?;
    let result = execute(namespace);
    operator::restart()?;
    result
}

fn execute(namespace: &Namespace) -> Outcome {
    let is_complete = |count: usize| namespace.is_ready(SERVERS, count);
    namespace.apply(&MANIFEST.replace("replicas: 3", "replicas: 5"))?;
    run_until(namespace, "a new group", || is_complete(5))?;
    let claims = drills::claims(namespace)?;
    let routes = [Route::Service("rfrm-drill", 6379), Route::Sentinel("rfs-drill", "mymaster")];
    let writers = routes.map(|route| Writer::start(&namespace.name, route, Login::default()));
    let old = drills::primary(namespace)?;
    drills::kill(namespace, &old)?;
    run_until(namespace, "another primary", || {
        drills::primary(namespace).is_ok_and(|new| new != old) && is_complete(5)
    })?;
    drills::patch(namespace, r#"{"spec":{"redis":{"replicas":3},"sentinel":{"replicas":3}}}"#)?;
    run_until(namespace, "fewer servers", || is_complete(3))?;
    drills::patch(namespace, r#"{"spec":{"redis":{"image":"redoubt:next"}}}"#)?;
    run_until(namespace, "another image", || {
        drills::having(namespace, "redoubt:next").is_ok_and(|count| count == 3) && is_complete(3)
    })?;
    for writer in writers {
        let writer = writer?;
        writer.await_writes(READY_MS)?;
        writer.finish(GAP_MS_MAX)?;
    }
    drills::check_claims(namespace, &claims)
}

/// Runs one operator after another until `holds` returns true. The first exits after one change, the second after two,
/// and so on.
///
/// # Errors
/// Returns an error if the condition is never reached.
pub fn run_until(namespace: &Namespace, what: &str, holds: impl Fn() -> bool) -> Outcome {
    let log = logs()?.join(format!("{}_operators.log", namespace.name));
    for changes in 1..=CHANGES_MAX {
        let mut command = Command::new(workspace::target().join("debug/redoubt-operator"));
        command.args([
            "run",
            "--cluster-domain=cluster.local",
            "--metrics=-",
            "--namespace",
            &namespace.name,
        ]);
        command.args(["--end-after", &changes.to_string()]);
        // With the same pod name, as after a container restart, no operator has to wait for the previous lease.
        command.env("POD_NAME", "mortal").env("POD_NAMESPACE", &namespace.name);
        let mut operator = Process::start(command, &log)?;
        let is_there = wait::until(what, READY_MS, || {
            holds().then_some(true).or_else(|| operator.ended().map(|_| false))
        })?;
        if is_there {
            println!("  {what}: {changes} operators");
            return Ok(());
        }
    }
    Err(Failure::new(format!("not reached after {CHANGES_MAX} operator runs: {what}")))
}
