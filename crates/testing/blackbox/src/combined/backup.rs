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
use std::fs;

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
        // Servers evict keys for a while after the last write, and the backup follows them. Only that is retried: the
        // inner outcome is the restore's own.
        let (target, expected) = retry("a restore of a state that no longer changes", || {
            let before = checks::digests(&system.regions[0])?;
            system.run_tool(&arguments(system, &["sync", "store", &self.source]))?;
            let restored = restore_into_new_server(system);
            let is_settled = restored.is_err() || checks::digests(&system.regions[0])? == before;
            ensure(is_settled, || "keys were evicted".to_owned())?;
            Ok(restored.map(|target| (target, before)))
        })??;
        let topology = &target.topology;
        let port = target.port;
        checks::compare(&expected, &checks::digests_of(topology, port)?)
            .during(|| "the restored server differs".to_owned())?;
        if system.combination.has(Feature::Search) {
            retry("the restored index", || checks::index(topology, &[port], port, &expected))?;
        }
        checks::acknowledged_writes(topology, &[port], workload)
    }
}

fn restore_into_new_server(system: &System) -> Outcome<Deployment> {
    let options = Options {
        mode: Mode::SeparateSentinels(Vec::new()),
        shards: vec![vec![0]],
        passwords: Some((PASSWORD.to_owned(), PASSWORD.to_owned())),
        certificates: system.combination.has(Feature::Tls).then(|| system.directory.clone()),
        ..Options::default()
    };
    let directory = system.directory.join("restored");
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    let target = Deployment::start(&system.program, &directory, &options)?;
    let address = format!("127.0.0.1:{}", target.port);
    system.run_tool(&arguments(system, &["restore", "store", &address]))?;
    Ok(target)
}

/// Returns the arguments of a subcommand of `redoubt backup`.
fn arguments<'a>(system: &System, subcommand: &[&'a str]) -> Vec<&'a str> {
    let key: &[&str] =
        if system.combination.has(Feature::Encryption) { &["--key-file", KEY_FILE] } else { &[] };
    [&["backup"], subcommand, key].concat()
}
