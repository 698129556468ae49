//! Runs a client application from `tests/clients/` and reads its output as it arrives.

use super::absent;
use harness::deployment::Deployment;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::setup::clients::Client;
use harness::wait;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, Receiver};
use std::thread;

/// The timeout for a client's first write.
const READY_MS: u64 = 120_000;

/// A running client application.
pub struct Writer {
    process: Process,
    lines: Receiver<String>,
    seen: Vec<String>,
}

/// The minimum gap between two acknowledged writes that a client reports. A failover can complete in 200 ms, and a
/// client writes every 1 to 2 ms.
const GAP_MS: u64 = 20;
/// The time for which a reply can still be in flight after its server was killed.
const ON_ITS_WAY_MS: u64 = 50;

/// A client's final report.
#[derive(Clone, Debug)]
pub struct Report {
    /// The number of attempted writes, including failed ones.
    pub tried: u64,
    /// The number of acknowledged writes.
    pub acknowledged: u64,
    /// The number of acknowledged writes that were missing afterwards.
    pub lost: u64,
    /// The longest time between two acknowledged writes.
    pub longest_gap_ms: u64,
    /// The errors that the application received, as JSON.
    pub errors: String,
}

impl Writer {
    /// Starts the application against `group`. Its standard error goes to a file in `directory`.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn start(client: Client, group: &Deployment, directory: &Path) -> Outcome<Writer> {
        let mut command = client.command();
        command.args(["--sentinels", &group.sentinels()]);
        command.args(["--label", client.library()]);
        let (server, sentinel) = group.passwords();
        for (name, value) in [("--password", server), ("--sentinel-password", sentinel)] {
            command.args(value.map(|value| [name, value]).into_iter().flatten());
        }
        Writer::of(command, &directory.join(format!("{}.log", client.library())))
    }

    /// Starts the application against `group` with the default settings of its library.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn with_defaults(client: Client, group: &Deployment, directory: &Path) -> Outcome<Writer> {
        let mut command = client.command();
        command.args(["--defaults", "--sentinels", &group.sentinels()]);
        Writer::of(command, &directory.join(format!("{}.log", client.library())))
    }

    /// Starts the applications against the cluster of `nodes`, each with its label, and waits for their first writes. Returns
    /// each with the name of its library.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started, or does not write in time.
    pub fn of_cluster(
        directory: &Path,
        nodes: &[Node],
        clients: &[Client],
        labels: impl Iterator<Item = String>,
    ) -> Outcome<Vec<(&'static str, Writer)>> {
        let addresses: Vec<_> =
            nodes.iter().map(|node| format!("127.0.0.1:{}", node.port)).collect();
        let mut writers = Vec::new();
        for (client, label) in clients.iter().zip(labels) {
            let library = client.library();
            let mut command = client.command();
            command.args(["--cluster", &addresses.join(","), "--label", &label]);
            writers
                .push((library, Writer::of(command, &directory.join(format!("{library}.log")))?));
        }
        for (library, writer) in &mut writers {
            writer.ready().during(|| (*library).to_owned())?;
        }
        Ok(writers)
    }

    /// Starts the application with a `command` that already contains the servers' addresses. Its standard error goes to
    /// `log`.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn of(mut command: Command, log: &Path) -> Outcome<Writer> {
        command.args(["--gap-ms", &GAP_MS.to_string()]);
        let mut process = Process::piped(command, log)?;
        let output = process.output().ok_or_else(|| absent("a pipe"))?;
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Writer { process, lines, seen: Vec::new() })
    }

    /// Waits for the client's first acknowledged write.
    ///
    /// # Errors
    /// Returns an error if no write is acknowledged in time.
    pub fn ready(&mut self) -> Outcome {
        self.until("a client's first write", READY_MS, |line| (line == "ready").then_some(()))
    }

    /// Returns the Unix time of the first acknowledged write after the gap that contains `killed`.
    ///
    /// # Errors
    /// Returns an error if the client does not recover within `limit_ms`.
    pub fn returned(&mut self, killed: u64, limit_ms: u64) -> Outcome<u64> {
        self.until("a client to recover", limit_ms, |line| {
            let mut arguments = line.strip_prefix("gap ")?.split(' ');
            let from: u64 = arguments.next()?.parse().ok()?;
            let to: u64 = arguments.next()?.parse().ok()?;
            (from <= killed + ON_ITS_WAY_MS && to > killed).then_some(to)
        })
    }

    /// Stops the client and returns its report.
    ///
    /// # Errors
    /// Returns an error if the client fails or prints no report.
    pub fn finish(mut self, limit_ms: u64) -> Outcome<Report> {
        drop(self.process.input());
        let line = self.until("a client's report", limit_ms, |line| {
            line.starts_with('{').then(|| line.to_owned())
        })?;
        let status = self.process.wait(limit_ms)?;
        ensure(status.success(), || format!("a client exited with {status}"))?;
        Ok(Report {
            tried: number(&line, "tried")?,
            acknowledged: number(&line, "acknowledged")?,
            lost: number(&line, "lost")?,
            longest_gap_ms: number(&line, "longest_gap_ms")?,
            errors: line.split_once("\"errors\":").map(|(_, rest)| rest.into()).unwrap_or_default(),
        })
    }

    /// Waits for an output line, past or future, for which `wanted` returns a value.
    fn until<T>(
        &mut self,
        what: &str,
        limit_ms: u64,
        wanted: impl Fn(&str) -> Option<T>,
    ) -> Outcome<T> {
        wait::until(what, limit_ms, || {
            self.seen.extend(self.lines.try_iter());
            if let Some(found) = self.seen.iter().find_map(|line| wanted(line)) {
                return Some(Ok(found));
            }
            self.process.ended().map(|status| {
                // The reader thread may not have passed on the last lines yet.
                self.seen.extend(self.lines.iter());
                let found = self.seen.iter().find_map(|line| wanted(line));
                found.ok_or_else(|| Failure::new(format!("a client exited with {status}")))
            })
        })?
    }
}

/// Parses the number after `"name":` in a line of JSON.
fn number(line: &str, name: &str) -> Outcome<u64> {
    let (_, rest) = line.split_once(&format!("\"{name}\":")).ok_or_else(|| absent(name))?;
    let digits: String = rest.trim_start().chars().take_while(char::is_ascii_digit).collect();
    digits.parse().during(|| format!("{name} in {line}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_found_in_a_report() {
        let line = r#"{"client":"x","tried": 12,"lost":3,"errors":{"tried":1}}"#;
        assert_eq!(number(line, "tried").ok(), Some(12));
        assert_eq!(number(line, "lost").ok(), Some(3));
        assert!(number(line, "acknowledged").is_err());
    }
}
