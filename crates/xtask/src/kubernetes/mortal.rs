//! The operator dies behind each of its calls that change something. Whoever comes next goes on from what there is.

use super::drills::{self, MANIFEST, SERVERS};
use super::login::Login;
use super::operator;
use super::space::{READY_MS, Space, logs};
use super::writer::{Way, Writer};
use crate::failure::{Failure, Outcome};
use crate::process::Process;
use crate::{wait, workspace};
use std::process::Command;

/// Nothing here takes more changes.
const CHANGES_MAX: u64 = 200;
/// How long clients may wait, of which failover has two seconds on a machine with nothing else to do.
const GAP_MS_MAX: u64 = 5_000;

/// A group is made, loses its primary, shrinks and gets another image under operators of which each does less than it
/// takes.
///
/// # Errors
/// When they do not get there, or something is lost.
pub fn survived(space: &Space) -> Outcome {
    operator::send_away()?;
    let played = play(space);
    operator::bring_back()?;
    played
}

fn play(space: &Space) -> Outcome {
    let is_whole = |count: usize| space.is_ready(SERVERS, count);
    space.apply(&MANIFEST.replace("replicas: 3", "replicas: 5"))?;
    follow(space, "a new group", || is_whole(5))?;
    let claims = drills::claims(space)?;
    let ways = [Way::Service("rfrm-drill", 6379), Way::Sentinel("rfs-drill", "mymaster")];
    let writers = ways.map(|way| Writer::start(&space.name, way, Login::default()));
    let old = drills::primary(space)?;
    drills::kill(space, &old)?;
    follow(space, "another primary", || {
        drills::primary(space).is_ok_and(|new| new != old) && is_whole(5)
    })?;
    drills::patch(space, r#"{"spec":{"redis":{"replicas":3},"sentinel":{"replicas":3}}}"#)?;
    follow(space, "fewer servers", || is_whole(3))?;
    drills::patch(space, r#"{"spec":{"redis":{"image":"redoubt:next"}}}"#)?;
    follow(space, "another image", || {
        drills::having(space, "redoubt:next").is_ok_and(|count| count == 3) && is_whole(3)
    })?;
    for writer in writers {
        let writer = writer?;
        writer.goes_on(READY_MS)?;
        writer.finish(GAP_MS_MAX)?;
    }
    drills::are_left(space, &claims)
}

/// Lets one operator after the other work until `holds`: the first one ends behind one change, the next behind two.
///
/// # Errors
/// When they do not get there.
pub fn follow(space: &Space, what: &str, holds: impl Fn() -> bool) -> Outcome {
    let log = logs()?.join(format!("{}_operators.log", space.name));
    for changes in 1..=CHANGES_MAX {
        let mut command = Command::new(workspace::target().join("debug/redoubt-operator"));
        command.args([
            "run",
            "--cluster-domain=cluster.local",
            "--metrics=-",
            "--namespace",
            &space.name,
        ]);
        command.args(["--end-after", &changes.to_string()]);
        // None has to wait for the lease of the last one, as in a container that is started again.
        command.env("POD_NAME", "mortal").env("POD_NAMESPACE", &space.name);
        let mut operator = Process::start(command, &log)?;
        let is_there = wait::until(what, READY_MS, || {
            holds().then_some(true).or_else(|| operator.ended().map(|_| false))
        })?;
        if is_there {
            println!("  {what}: {changes} operators");
            return Ok(());
        }
    }
    Err(Failure::new(format!("{CHANGES_MAX} operators in vain: {what}")))
}
