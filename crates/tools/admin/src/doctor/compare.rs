//! Compares every replica with its primary: the link, the history, a sample of the data, the users and the settings.
//!
//! A chained replica is compared with the primary at the top of its chain, whose history and offsets it shares. The
//! standby primary of a passive region is compared with its source, from whichever side was inspected.
//!
//! Invariants: each replica gets one result for each of [`Topic::OF_REPLICA`]. A check that cannot be completed is
//! skipped with a reason, and neither passes nor fails.

mod data;
mod definitions;
mod pair;
mod permissions;
mod probe;
mod session;
mod settings;
mod users;

use crate::doctor::checks::{Check, Outcome, Problem, Topic};
use crate::doctor::topology::{FailureCause, Server, Topology};
use base::HostPort;
use client::{ConnectionConfig, PARALLEL_MAX, Progress};
use pair::Pair;

/// The maximum number of connections of a diagnosis for the console, which uses the descriptors of a server.
const CONSOLE_CONNECTIONS_MAX: usize = 64;

/// How much is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Neither keys nor users are read. The console repeats its diagnosis, often as a user who may not read them.
    Console,
    /// Everything is compared, including this number of keys from each side.
    Sample(usize),
}

impl Depth {
    /// Returns the maximum number of connections that are open at once.
    pub(crate) fn connections_max(self) -> usize {
        if self == Depth::Console { CONSOLE_CONNECTIONS_MAX } else { PARALLEL_MAX }
    }

    /// Returns a progress counter, which the console does not show on its server's terminal.
    pub(crate) fn progress(self, label: &'static str, total: usize) -> Progress {
        if self == Depth::Console { Progress::default() } else { Progress::counter(label, total) }
    }
}

/// A replica, and the server that it must equal.
struct Subject {
    primary: HostPort,
    replica: HostPort,
    is_linked: bool,
    is_cross_region: bool,
}

/// Runs the checks of all replicas.
pub(crate) fn replicas(
    connector: &ConnectionConfig,
    topology: &Topology,
    depth: Depth,
) -> Vec<Check> {
    let check = |subject: &Subject| {
        let outcomes =
            Topic::OF_REPLICA.into_iter().zip(outcomes(connector, topology, subject, depth));
        let checks = outcomes.map(|(topic, outcome)| {
            let node = subject.replica.clone();
            let primary = Some(subject.primary.clone());
            Check { topic, node, primary, outcome }
        });
        checks.collect::<Vec<_>>()
    };
    let subjects = subjects(topology, depth);
    let progress = depth.progress("Comparing replicas", subjects.len());
    let pairs = depth.connections_max() / 2;
    let checks = base::thread::map("compare", pairs, &subjects, |it| progress.count(check(it)));
    checks.into_iter().flatten().collect()
}

fn subjects(topology: &Topology, depth: Depth) -> Vec<Subject> {
    let local = topology.servers.iter().filter_map(|server| local_subject(topology, server));
    let mut subjects: Vec<Subject> = local.collect();
    // The console sends its password to no other region.
    if depth == Depth::Console {
        return subjects;
    }
    let known = |at: HostPort| topology.server(&at).map_or(at, |server| server.at().clone());
    for server in &topology.servers {
        let Some(source) = server.standby_source() else { continue };
        let primary = known(source);
        let replica = server.at().clone();
        let is_linked = server.number("standby_link_up") == 1;
        subjects.push(Subject { primary, replica, is_linked, is_cross_region: true });
    }
    for server in &topology.servers {
        for replica in server.standbys().into_iter().filter(|at| topology.server(at).is_none()) {
            let primary = server.at().clone();
            subjects.push(Subject { primary, replica, is_linked: true, is_cross_region: true });
        }
    }
    subjects
}

fn local_subject(topology: &Topology, server: &Server) -> Option<Subject> {
    let direct = server.primary().filter(|_| !server.is_primary())?;
    let top = topology.upstream(server).pop().filter(|top| top.at() != server.at());
    Some(Subject {
        primary: top.map_or(direct, |top| top.at().clone()),
        replica: server.at().clone(),
        is_linked: server.text("master_link_status") == "up",
        is_cross_region: false,
    })
}

/// Returns the results in the order of [`Topic::OF_REPLICA`].
fn outcomes(
    connector: &ConnectionConfig,
    topology: &Topology,
    subject: &Subject,
    depth: Depth,
) -> [Outcome; 5] {
    let skipped = |reason: &str| Outcome::Skipped(reason.to_owned());
    let link = if subject.is_linked {
        Outcome::Passed("up".to_owned())
    } else {
        Outcome::Failed(Problem::LinkDown)
    };
    let pair = match topology.failed(&subject.primary).map(|failed| &failed.cause) {
        // The primary would cost another timeout.
        Some(FailureCause::Timeout) => Err(format!("cannot query {}: timed out", subject.primary)),
        Some(FailureCause::Unreachable(reason)) => {
            Err(format!("cannot query {0}: could not connect to {0}: {reason}", subject.primary))
        }
        _ => Pair::open(connector, &subject.primary, &subject.replica, subject.is_cross_region),
    };
    let mut pair = match pair {
        Ok(pair) => pair,
        Err(error) => {
            return [link, skipped(&error), skipped(&error), skipped(&error), skipped(&error)];
        }
    };
    let history = if subject.is_linked { pair.history() } else { skipped("the link is down") };
    let settings = settings::compare(&mut pair).unwrap_or_else(Outcome::Skipped);
    let Depth::Sample(count) = depth else {
        let reason = "the console does not compare them; run redoubt doctor";
        return [link, history, skipped(reason), skipped(reason), settings];
    };
    let users = users::compare(&mut pair).unwrap_or_else(Outcome::Skipped);
    let data = match &history {
        _ if count == 0 => skipped("--sample is 0"),
        Outcome::Passed(_) => data::compare(&mut pair, count).unwrap_or_else(Outcome::Skipped),
        Outcome::Failed(_) => skipped("the replica is not in sync"),
        Outcome::Skipped(reason) => skipped(reason),
    };
    [link, history, data, users, settings]
}
