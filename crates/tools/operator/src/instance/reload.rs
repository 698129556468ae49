//! Applies changes to a running server: settings, users, Sentinel settings and the password.
//!
//! Once a second, the agent compares the server's configuration with the mounted files. It applies settings with
//! `CONFIG SET`, and resets a removed setting to its default. It reports settings that need a restart, and rejected
//! settings with the server's error message.

use super::Agent;
use super::connector::{Connector, refusal};
use super::control::with_server;
use super::files::{self, MountedFiles};
use super::last_valid::{LastValid, retain_password};
use super::passwords::{Credentials, Passwords, PeerReadiness, Step};
use super::sentinels::Sentinels;
use super::settings::{ValidSettings, Values};
use super::shared::ServerStart;
use super::{config_file, peers, users};
use crate::facts::Role;
use base::Millis;
use client::Client;
use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

/// The interval for polling the files.
const PERIOD: Duration = Duration::from_secs(1);
/// The timeout for a server's reply.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of consecutive failed updates after which the failure is reported.
const FAILURES_MIN: u32 = 5;
/// Part of the error that a server returns for a setting that can be set only at startup.
const AT_START_ONLY: &str = "immutable";

/// The configuration that has been applied to the running server.
#[derive(Debug, Default)]
struct AppliedConfig {
    number: u64,
    /// The mounted files at the time of the last complete update.
    mounted: Option<MountedFiles>,
    values: Values,
    sentinel: BTreeMap<String, String>,
    /// The password that the server requires and, below, the credentials that it presents; `None` if unknown.
    required: Option<String>,
    presented: Option<Credentials>,
    users: String,
    is_witness: bool,
    /// When the password rotation last advanced.
    stepped: Millis,
    refused_users: Option<String>,
    last_valid: LastValid,
    /// Why users or certificates have been replaced with the last valid ones.
    invalid_files: Vec<String>,
}

/// Applies changes for the life of the process.
pub(super) fn run(agent: &Agent) {
    let mut live = AppliedConfig::default();
    let mut failures = 0_u32;
    loop {
        thread::sleep(PERIOD);
        let Some(started) = agent.shared.running() else { continue };
        if live.number != started.number {
            live = AppliedConfig::of(&started);
        }
        let error = live.update(agent, &started).err();
        failures = if error.is_some() { failures.saturating_add(1) } else { 0 };
        let mut causes = live.invalid_files.clone();
        causes.extend(error.filter(|_| failures >= FAILURES_MIN));
        agent.shared.set_refused_files(&causes);
    }
}

impl AppliedConfig {
    /// Returns the configuration of a server that has just started.
    fn of(started: &ServerStart) -> AppliedConfig {
        let live = AppliedConfig {
            number: started.number,
            stepped: base::clock::monotonic(),
            is_witness: started.is_witness,
            ..AppliedConfig::default()
        };
        if started.is_witness {
            // The witness's configuration file may be outdated.
            return AppliedConfig {
                users: users::for_witness(&started.mounted, &started.passwords),
                ..live
            };
        }
        AppliedConfig {
            values: started.values.clone(),
            sentinel: sentinel_values(&started.mounted),
            required: Some(started.passwords.required.clone()),
            presented: Some(started.passwords.peer_login(&started.mounted.facts)),
            users: users::for_server(&started.mounted, &started.passwords),
            ..live
        }
    }

    /// Validates the mounted files, and applies them if the server is ready for that.
    fn update(&mut self, agent: &Agent, started: &ServerStart) -> Result<(), String> {
        let mut mounted = MountedFiles::read(&agent.paths)?;
        agent.shared.set_facts(mounted.facts.clone());
        if users::copy_saved(&agent.paths, &mounted)? {
            return Ok(());
        }
        retain_password(&agent.paths, &mut mounted, agent.shared.passwords().desired)?;
        self.invalid_files = self.last_valid.substitute(&agent.paths, &mut mounted)?;
        // The probes report a server that does not respond or is loading.
        let observed = agent.shared.observed();
        if !observed.responds || observed.role == Role::Unknown && !started.is_witness {
            return Ok(());
        }
        if started.is_witness {
            return self.apply(agent, started, mounted, None);
        }
        // Using the connection in every period also keeps it open.
        with_server(agent, started, TIMEOUT, |server| {
            self.apply(agent, started, mounted, Some(server))
        })
    }

    /// Brings the server's configuration up to date.
    fn apply(
        &mut self,
        agent: &Agent,
        started: &ServerStart,
        mounted: MountedFiles,
        mut server: Option<&mut Client>,
    ) -> Result<(), String> {
        let before = agent.shared.passwords();
        let waited = base::clock::monotonic().since(self.stepped);
        let passwords = before
            .changed(&mounted.password, base::clock::unix(), waited, agent.options.old_password)
            .with_internal(mounted.internal_password.as_ref());
        if passwords.retired != before.retired {
            passwords.retired.save(&agent.paths)?;
            self.mounted = None;
        }
        let is_same = self.mounted.as_ref() == Some(&mounted);
        if is_same && passwords.is_rotation_complete() {
            return Ok(());
        }
        agent.shared.set_passwords(passwords.clone());
        let connector = Connector::new(&mounted, &passwords, &agent.paths);
        let host = agent.options.server_host();
        // The sentinels of a group that replicates from another group monitor no primary.
        let mut sentinel = if mounted.facts.is_sharded || mounted.facts.follows.is_some() {
            None
        } else {
            Some(connector.sentinel(&host, TIMEOUT).ok_or("the sentinel does not respond")?)
        };
        if let Some(server) = server.as_deref_mut().or(sentinel.as_mut()) {
            self.load_users(agent, &mounted, &passwords, server)?;
        }
        let passwords = self.advance_rotation(agent, &mounted, &connector, passwords);
        self.apply_passwords(&mounted, &passwords, server.as_deref_mut(), sentinel.as_mut())?;
        if let Some(server) = server.as_deref_mut().or(sentinel.as_mut()) {
            self.load_users(agent, &mounted, &passwords, server)?;
        }
        agent.shared.set_passwords(passwords);
        if is_same {
            return Ok(());
        }
        let valid = ValidSettings::read(&mounted)
            .within_limit(agent.options.memory_limit, Some(&self.values));
        let mut refused = valid.refused;
        let mut needs_restart = at_start_only(&started.mounted, &mounted, self.is_witness);
        if let Some(server) = &mut server {
            self.set_values(valid.values, server, &mut needs_restart, &mut refused)?;
        }
        if let Some(sentinel) = &mut sentinel {
            self.set_sentinel(&mounted, sentinel, &mut refused)?;
        }
        refused.extend(self.refused_users.clone());
        agent.shared.set_unapplied(needs_restart.into_iter().collect(), refused);
        agent.shared.set_generation(mounted.facts.generation);
        self.mounted = Some(mounted);
        Ok(())
    }

    /// Writes the ACL file and makes the server load it.
    fn load_users(
        &mut self,
        agent: &Agent,
        mounted: &MountedFiles,
        passwords: &Passwords,
        server: &mut Client,
    ) -> Result<(), String> {
        let users = if self.is_witness {
            users::for_witness(mounted, passwords)
        } else {
            users::for_server(mounted, passwords)
        };
        if users == self.users {
            self.refused_users = None;
            return Ok(());
        }
        let write = |text: &str| files::write(&agent.paths.acl_file(), text);
        write(&users)?;
        self.refused_users = match send_command(server, &["ACL", "LOAD"])? {
            Ok(()) => None,
            Err(reason) => {
                write(&self.users)?;
                Some(format!("users: {reason}"))
            }
        };
        if self.refused_users.is_none() {
            self.users = users;
        }
        Ok(())
    }

    /// Advances the password rotation by one step, if the other servers are ready.
    fn advance_rotation(
        &mut self,
        agent: &Agent,
        mounted: &MountedFiles,
        connector: &Connector,
        passwords: Passwords,
    ) -> Passwords {
        if passwords.is_rotation_complete() {
            return passwords;
        }
        let peers = || mounted.facts.servers.iter().filter(|peer| peer.name != agent.options.pod);
        let agree = peers().map(|peer| {
            if passwords.toggles_auth() {
                let report = peers::report(&peer.host)?;
                return Some(report.wants_password == Some(!passwords.desired.is_empty()));
            }
            connector.accepts(&peer.host, &passwords.desired, TIMEOUT)
        });
        let others = agree.fold(PeerReadiness::Agree, |all, agrees| match (all, agrees) {
            (PeerReadiness::Refuse, _) | (_, Some(false)) => PeerReadiness::Refuse,
            (PeerReadiness::Unresponsive, _) | (_, None) => PeerReadiness::Unresponsive,
            _ => PeerReadiness::Agree,
        });
        // A server that has toggled has reached all others, even one whose DNS name is still stale for this pod.
        let has_toggled =
            |host| connector.accepts(host, "", TIMEOUT) == Some(passwords.desired.is_empty());
        let is_confirmed = others == PeerReadiness::Unresponsive
            && passwords.toggles_auth()
            && peers().any(|peer| has_toggled(&peer.host));
        let others = if is_confirmed { PeerReadiness::Agree } else { others };
        let now = base::clock::monotonic();
        let step = passwords.next(others, now.since(self.stepped), agent.options.old_password);
        let Some(step) = step else { return passwords };
        self.stepped = now;
        let desired = passwords.desired.clone();
        match step {
            Step::PresentNew => {
                super::log(if desired.is_empty() {
                    "no server requires the old password any longer"
                } else {
                    "all servers accept the new password; switching to it"
                });
                Passwords { presented: desired, ..passwords }
            }
            Step::DropOld => {
                super::log("the old password is no longer accepted");
                Passwords { required: desired, ..passwords }
            }
            Step::ToggleAuth => {
                let now = if desired.is_empty() { "no password" } else { "a password" };
                super::log(&format!("clients now need {now}"));
                Passwords { required: desired, ..passwords }
            }
        }
    }

    /// Configures the passwords that the server and its sentinel require and present.
    fn apply_passwords(
        &mut self,
        mounted: &MountedFiles,
        passwords: &Passwords,
        mut server: Option<&mut Client>,
        sentinel: Option<&mut Client>,
    ) -> Result<(), String> {
        let login = passwords.peer_login(&mounted.facts);
        let is_presented = self.presented.as_ref() == Some(&login);
        let is_required = self.required.as_ref() == Some(&passwords.required);
        if let Some(server) = &mut server {
            // The `upstream` thread sets the password for an upstream group.
            if !is_presented && mounted.facts.follows.is_none() {
                send_command(
                    server,
                    &["CONFIG", "SET", "masteruser", login.user, "masterauth", &login.password],
                )??;
            }
            if !is_required {
                set_required(server, &passwords.required)?;
                // This modified the default user, so the ACL file must be reloaded.
                self.users.clear();
            }
            if !is_presented || !is_required {
                // Persist the change so that a restart resumes the rotation.
                send_command(server, &["CONFIG", "REWRITE"])??;
            }
        }
        if let Some(sentinel) = sentinel
            && !is_presented
        {
            let name = mounted.facts.name.as_str();
            send_command(
                sentinel,
                &["SENTINEL", "SET", name, "auth-user", login.user, "auth-pass", &login.password],
            )??;
        }
        self.presented = Some(login);
        self.required = Some(passwords.required.clone());
        Ok(())
    }

    fn set_values(
        &mut self,
        desired: Values,
        server: &mut Client,
        needs_restart: &mut BTreeSet<String>,
        refused: &mut Vec<String>,
    ) -> Result<(), String> {
        for (name, value) in desired {
            if self.values.get(name) == Some(&value) {
                continue;
            }
            match send_command(server, &["CONFIG", "SET", name, &value])? {
                Ok(()) => {
                    self.values.insert(name, value);
                }
                Err(reason) if reason.contains(AT_START_ONLY) => {
                    needs_restart.insert(name.to_owned());
                }
                Err(reason) => refused.push(format!("{name}: {reason}")),
            }
        }
        Ok(())
    }

    fn set_sentinel(
        &mut self,
        mounted: &MountedFiles,
        sentinel: &mut Client,
        refused: &mut Vec<String>,
    ) -> Result<(), String> {
        refused.extend(Sentinels::read(&mounted.facts).refused);
        for (name, value) in sentinel_values(mounted) {
            // A script setting that was never set counts as empty. The sentinel may reject an attempt to set it.
            let known = self.sentinel.get(&name).map(String::as_str).unwrap_or_default();
            if known == value {
                continue;
            }
            let mut args = vec!["SENTINEL", "SET", &mounted.facts.name, &name];
            args.extend(value.split(' '));
            match send_command(sentinel, &args)? {
                Ok(()) => {
                    self.sentinel.insert(name, value);
                }
                Err(reason) => refused.push(format!("sentinel {name}: {reason}")),
            }
        }
        Ok(())
    }
}

/// Returns the desired settings of the group's sentinels.
fn sentinel_values(mounted: &MountedFiles) -> BTreeMap<String, String> {
    let mut values = Sentinels::read(&mounted.facts).values();
    values.insert("quorum".to_owned(), mounted.facts.quorum.max(1).to_string());
    values
}

/// Sets `requirepass`. That removes the other passwords of `default`, so the same batch restores them from the ACL file.
fn set_required(server: &mut Client, password: &str) -> Result<(), String> {
    let mut exchange = || {
        server.send(&["CONFIG", "SET", "requirepass", password])?;
        let set = server.call(&["ACL", "LOAD"])?;
        server.receive().map(|loaded| refusal(&set).and(refusal(&loaded)))
    };
    exchange().map_err(|error| error.to_string())?
}

/// Sends a command. The outer error is a connection failure, and the inner one is an error reply.
fn send_command(client: &mut Client, args: &[&str]) -> Result<Result<(), String>, String> {
    let reply = client.call(args).map_err(|error| error.to_string())?;
    Ok(refusal(&reply))
}

/// Returns the settings that have changed since startup and that no command can apply.
fn at_start_only(started: &MountedFiles, now: &MountedFiles, is_witness: bool) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (name, is_same) in [
        ("port", started.facts.port == now.facts.port),
        ("tls", started.facts.tls == now.facts.tls),
        ("sentinel monitor", started.facts.name == now.facts.name),
    ] {
        if !is_same {
            names.insert(name.to_owned());
        }
    }
    let lines = |mounted: &MountedFiles| -> BTreeSet<String> {
        let lines = mounted.settings.lines().map(str::trim).filter(|line| !line.is_empty());
        let lines = lines.filter(|line| !line.starts_with('#'));
        // These directives are not settings with a value.
        let is_other = |line: &&str| {
            let name = line.split_whitespace().next().unwrap_or_default();
            is_witness && config_file::applies_to_witness(line)
                || ["rename-command", "loadmodule", "include"]
                    .iter()
                    .any(|one| one.eq_ignore_ascii_case(name))
        };
        lines.filter(is_other).map(str::to_owned).collect()
    };
    let before = lines(started);
    let after = lines(now);
    let changed = before.symmetric_difference(&after);
    names.extend(changed.filter_map(|line| line.split_whitespace().next()).map(str::to_lowercase));
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn startup_only_settings_need_a_restart() {
        let mounted = |settings: &str, port| {
            let mut mounted =
                MountedFiles { settings: settings.to_owned(), ..MountedFiles::default() };
            mounted.facts.port = port;
            mounted
        };
        let before = mounted("maxmemory 1\nrename-command KEYS \"\"\n", 1);
        let changed = |settings, port| {
            let names = at_start_only(&before, &mounted(settings, port), false);
            names.into_iter().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(changed("rename-command KEYS \"\"\nhz 5\n# include x", 1), "");
        assert_eq!(changed("Rename-Command KEYS x", 2), "port rename-command");
    }
}
