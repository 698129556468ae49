//! The continuous backup of the first region, and its restore into a new server.

use super::checks;
use super::combination::Feature;
use super::system::{KEY_FILE, PASSWORD, System};
use super::workload::Workload;
use harness::deployment::{Deployment, Mode, Options};
use harness::failure::{During, Outcome, ensure};
use harness::http;
use harness::process::Process;
use harness::wait::retry;

/// A running `redoubt backup run`.
pub(super) struct Backup {
    _process: Process,
    /// The address of a server of the region. After a switchover between regions, that is the passive one.
    source: String,
}

impl Backup {
    /// Starts the backup with the current release of the system, and waits until the store has a complete one.
    pub(super) fn start(system: &System) -> Outcome<Backup> {
        let source = system.address(0);
        let port = ports::free(1)?;
        let command = system
            .tool(&arguments(system, &["run", "store", &source, "--listen", &port.to_string()]));
        let process =
            Process::start(command, &system.directory.join("backup.log"))?.with_graceful_stop();
        retry("a complete backup", || {
            let (status, body) = http::query("127.0.0.1", port, "GET /ready")?;
            ensure(status == 200, || body)
        })?;
        Ok(Backup { _process: process, source })
    }

    /// Restores the latest state into a new server, which must then equal the system.
    pub(super) fn restore(&self, system: &System, workload: &Workload) -> Outcome {
        let options = Options {
            mode: Mode::SeparateSentinels(Vec::new()),
            shards: vec![vec![0]],
            passwords: Some((PASSWORD.to_owned(), PASSWORD.to_owned())),
            certificates: system.combination.has(Feature::Tls).then(|| system.directory.clone()),
            ..Options::default()
        };
        let target =
            Deployment::start(&system.program, &system.directory.join("restored"), &options)?;
        let topology = &target.topology;
        let port = target.port;
        let expected = retry("a backup of a state that no longer changes", || {
            let before = checks::digests(&system.regions[0])?;
            system.run_tool(&arguments(system, &["sync", "store", &self.source]))?;
            ensure(checks::digests(&system.regions[0])? == before, || {
                "keys were evicted".to_owned()
            })?;
            Ok(before)
        })?;
        system.run_tool(&arguments(system, &["restore", "store", &format!("127.0.0.1:{port}")]))?;
        checks::compare(&expected, &checks::digests_of(topology, port)?)
            .during(|| "the restored server differs".to_owned())?;
        if system.combination.has(Feature::Search) {
            retry("the restored index", || checks::index(topology, &[port], port, &expected))?;
        }
        checks::acknowledged_writes(topology, &[port], workload)
    }
}

/// Returns the arguments of a subcommand of `redoubt backup`.
fn arguments<'a>(system: &System, subcommand: &[&'a str]) -> Vec<&'a str> {
    let key: &[&str] =
        if system.combination.has(Feature::Encryption) { &["--key-file", KEY_FILE] } else { &[] };
    [&["backup"], subcommand, key].concat()
}
