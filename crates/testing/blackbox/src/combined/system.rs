//! Starts the regions of a combination, and runs Redoubt's tools against them.

use super::combination::{Combination, Feature};
use harness::deployment::{Deployment, Mode, Options, active_active_settings};
use harness::failure::Outcome;
use harness::program::Program;
use harness::wait::retry;
use harness::{certificates, run};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The password of the default user, and of the sentinels.
pub(super) const PASSWORD: &str = "administrator-secret";
/// The name and the password of the user of the workload.
pub(super) const APPLICATION: [&str; 2] = ["application", "application-secret"];
/// A user that is revoked during the run.
pub(super) const FORMER: [&str; 2] = ["former", "former-secret"];
/// The rules of both users.
const RULES: [&str; 4] = ["~app:*", "+@all", "-@admin", "-@dangerous"];
/// The name of the search index.
pub(super) const INDEX: &str = "documents";
/// The name of the file with the key of the data files, which is also the passphrase of the backup.
pub(super) const KEY_FILE: &str = "key";
/// How long a node must be silent to count as failed. A busy host must not cause a failover.
const FAILURE_MS: u64 = 4_000;

/// The servers of one combination.
pub(super) struct System {
    pub(super) combination: Combination,
    /// One region or two. With a passive region, the first is the active one.
    pub(super) regions: Vec<Deployment>,
    /// The release that the servers and the tools run.
    pub(super) program: Program,
    pub(super) directory: PathBuf,
    /// Whether [`FORMER`] has been revoked.
    pub(super) has_revoked: bool,
}

impl System {
    pub(super) fn start(
        combination: Combination,
        program: &Program,
        directory: &Path,
    ) -> Outcome<System> {
        certificates::certify(directory)?;
        fs::write(directory.join(KEY_FILE), "5f".repeat(32))?;
        let mut system = System {
            combination,
            regions: Vec::new(),
            program: program.clone(),
            directory: directory.to_path_buf(),
            has_revoked: false,
        };
        let has_two = combination.has(Feature::Passive) || combination.has(Feature::Active);
        let ports =
            (0..=usize::from(has_two)).map(|_| ports::free(9)).collect::<Result<Vec<_>, _>>()?;
        for region in 0..ports.len() {
            let directory = directory.join(format!("region-{region}"));
            let options = system.options(region, &ports);
            system.regions.push(Deployment::start(program, &directory, &options)?);
        }
        if combination.has(Feature::Passive) {
            let [active, passive] = [0, 1].map(|region| system.address(region));
            system.run_tool(&["region", "replicate", &passive, &active])?;
        }
        if combination.has(Feature::Users) {
            for [name, password] in [APPLICATION, FORMER] {
                let password = format!(">{password}");
                system.write(&[&["ACL", "SETUSER", name, "on", &password][..], &RULES].concat())?;
            }
        }
        if combination.has(Feature::Search) {
            let schema = ["SCHEMA", "color", "TAG", "version", "NUMERIC", "text", "TEXT"];
            system.write(
                &[&["FT.CREATE", INDEX, "PREFIX", "1", "app:document:"][..], &schema].concat(),
            )?;
        }
        Ok(system)
    }

    fn options(&self, region: usize, ports: &[u16]) -> Options {
        let has = |feature| self.combination.has(feature);
        let is_lossless = has(Feature::Lossless) && region == 0;
        let (mode, shards) = match (has(Feature::Cluster), is_lossless) {
            (false, _) => (Mode::Sentinel, vec![vec![0, 1, 2]]),
            (true, false) => (Mode::Cluster, vec![vec![0, 3], vec![1, 4], vec![2, 5]]),
            (true, true) => (Mode::Cluster, vec![vec![0, 3, 6], vec![1, 4, 7], vec![2, 5, 8]]),
        };
        let mut settings = self.settings();
        if has(Feature::Active) {
            let other = 1 - region;
            let servers = (ports[other]..).take(shards.concat().len());
            settings.extend(active_active_settings(region, &[(other, servers.collect())]));
        }
        Options {
            mode,
            shards,
            port: Some(ports[region]),
            settings,
            down_after_ms: FAILURE_MS,
            passwords: Some((PASSWORD.to_owned(), PASSWORD.to_owned())),
            certificates: has(Feature::Tls).then(|| self.directory.clone()),
            is_lossless,
            ..Options::default()
        }
    }

    /// Returns the settings that all servers share. Only keys with an expiry are evicted, so the others can be checked.
    fn settings(&self) -> Vec<String> {
        let has = |feature| self.combination.has(feature);
        let mut settings = [
            "maxmemory 16mb",
            "maxmemory-policy volatile-lru",
            "appendonly yes",
            "auto-aof-rewrite-min-size 16mb",
            "repl-backlog-size 2mb",
        ]
        .map(String::from)
        .to_vec();
        settings.push(format!("cluster-node-timeout {FAILURE_MS}"));
        if has(Feature::Tiering) {
            settings.push("storage-provider flash tier 16mb".to_owned());
        }
        if has(Feature::Encryption) {
            settings
                .push(format!("encryption-key-file {}", self.directory.join(KEY_FILE).display()));
        }
        if has(Feature::Users) {
            settings.push("acl-replication yes".to_owned());
        } else {
            let line = |[name, password]: [&str; 2]| {
                format!("user {name} on >{password} {}", RULES.join(" "))
            };
            settings.extend([APPLICATION, FORMER].map(line));
        }
        settings
    }

    /// Returns the regions that accept writes.
    pub(super) fn writable(&self) -> &[Deployment] {
        if self.combination.has(Feature::Passive) { &self.regions[..1] } else { &self.regions }
    }

    /// Sends a command to a primary of each region that accepts writes.
    pub(super) fn write(&self, command: &[&str]) -> Outcome {
        self.writable().iter().try_for_each(|region| {
            retry(&command[..2].join(" "), || {
                region.topology.query(region.primary(0)?, command).map(drop)
            })
        })
    }

    /// Returns the address of the first server of a region.
    pub(super) fn address(&self, region: usize) -> String {
        format!("127.0.0.1:{}", self.regions[region].port)
    }

    /// Returns the command of a tool that connects to the servers.
    pub(super) fn tool(&self, arguments: &[&str]) -> Command {
        let mut command = self.program.command();
        command.args(arguments).current_dir(&self.directory).env("REDISCLI_AUTH", PASSWORD);
        if self.combination.has(Feature::Tls) {
            command.args([
                "--tls",
                "--cacert",
                "ca.crt",
                "--cert",
                "redis.crt",
                "--key",
                "redis.key",
            ]);
        }
        command
    }

    pub(super) fn run_tool(&self, arguments: &[&str]) -> Outcome {
        run::output(&mut self.tool(arguments)).map(drop)
    }
}
