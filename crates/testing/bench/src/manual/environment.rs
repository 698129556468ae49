//! The host and the binaries of a measurement, and the Environment section that lists them for all results.

use crate::report::version;
use harness::failure::Outcome;
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::{run, workspace};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The conditions of a measurement.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Environment {
    /// The CPUs and the kernel.
    pub host: String,
    /// The day of the measurement, as `YYYY-MM-DD`.
    pub date: String,
    /// The version and the path of the Redoubt binary.
    pub redoubt: String,
    /// The version of each peer.
    pub peers: Vec<String>,
}

impl Environment {
    /// Describes this host, `subject` and `peers`.
    pub fn detect(subject: &Program, peers: &[Peer]) -> Outcome<Environment> {
        let peer = |peer: &Peer| Ok(format!("`{}`", version(peer.program()?.command())?));
        Ok(Environment {
            host: host()?,
            date: run::output(Command::new("date").arg("+%F"))?.trim().to_owned(),
            redoubt: format!("`{}`, `{}`", version(subject.command())?, display_path(subject)),
            peers: peers.iter().map(peer).collect::<Outcome<_>>()?,
        })
    }
}

/// Returns the path of a binary relative to the workspace, or only its name if it is elsewhere.
pub fn display_path(program: &Program) -> String {
    let path = PathBuf::from(program.command().get_program());
    let name = Path::new(path.file_name().unwrap_or_default());
    path.strip_prefix(workspace::root()).unwrap_or(name).display().to_string()
}

fn host() -> Outcome<String> {
    let cpus = fs::read_to_string("/proc/cpuinfo")?;
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or(std::env::consts::ARCH, |(_, name)| name);
    let count = cpus.lines().filter(|line| line.starts_with("processor")).count();
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    // The suffix after the version number is specific to the host's owner.
    let kernel = kernel.split('-').next().unwrap_or_default().trim();
    Ok(format!("{model}, {count} cores, Linux {kernel}"))
}

/// Formats the Environment section from the link and the environment of each result. Results share a row only if they
/// have the same host and the same binary.
pub fn describe<'a>(results: impl Iterator<Item = (&'a str, &'a Environment)>) -> String {
    let mut groups: Vec<(&Environment, BTreeSet<&str>, Vec<&str>)> = Vec::new();
    let mut peers = BTreeSet::new();
    for (link, environment) in results {
        peers.extend(environment.peers.iter().map(String::as_str));
        let is_same = |other: &Environment| {
            other.host == environment.host && other.redoubt == environment.redoubt
        };
        if let Some((_, dates, links)) = groups.iter_mut().find(|group| is_same(group.0)) {
            dates.insert(&environment.date);
            links.push(link);
        } else {
            groups.push((environment, [environment.date.as_str()].into(), vec![link]));
        }
    }
    let is_uniform = groups.len() == 1;
    let mut text = String::from(if is_uniform {
        "All results are from one host and one binary."
    } else {
        "The results are from different hosts or binaries. Compare results only within a table."
    });
    text += "\n\n| Host | Redoubt | Date | Results |\n|---|---|---|---|\n";
    for (Environment { host, redoubt, .. }, mut dates, links) in groups {
        let dates: Vec<_> = [dates.pop_first(), dates.pop_last()].into_iter().flatten().collect();
        let links = if is_uniform { "All".to_owned() } else { links.join("; ") };
        let _ = writeln!(text, "| {host} | {redoubt} | {} | {links} |", dates.join(" to "));
    }
    let _ = write!(text, "\nPeers: {}.", peers.into_iter().collect::<Vec<_>>().join(", "));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Describes results that are given as their name, host, binary and date.
    fn section(results: &[[&str; 4]]) -> String {
        let environment = |&[_, host, redoubt, date]: &[&str; 4]| Environment {
            host: host.into(),
            date: date.into(),
            redoubt: redoubt.into(),
            peers: vec!["P".into()],
        };
        let environments: Vec<_> = results.iter().map(environment).collect();
        describe(results.iter().map(|result| result[0]).zip(&environments))
    }

    #[test]
    fn one_host_is_claimed_only_if_hosts_and_binaries_agree() {
        let text = section(&[["a", "AMD", "v1", "3"], ["b", "AMD", "v1", "1"]]);
        assert!(text.starts_with("All results are from one host"), "{text}");
        assert!(text.ends_with("| AMD | v1 | 1 to 3 | All |\n\nPeers: P."), "{text}");
        for [host, redoubt] in [["Intel", "v1"], ["AMD", "v2"]] {
            let text = section(&[
                ["a", "AMD", "v1", "1"],
                ["b", host, redoubt, "2"],
                ["c", "AMD", "v1", "1"],
            ]);
            assert!(text.starts_with("The results are from different"), "{text}");
            let rows = format!("| AMD | v1 | 1 | a; c |\n| {host} | {redoubt} | 2 | b |\n");
            assert!(text.contains(&rows), "{text}");
        }
    }
}
