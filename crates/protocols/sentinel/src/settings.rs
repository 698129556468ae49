//! Global settings, per-group settings, and the periods that `SENTINEL DEBUG` changes.
//!
//! The configuration parser, the rewrite, `SENTINEL SET`, `SENTINEL CONFIG` and `SENTINEL DEBUG` all use these tables,
//! so each setting is named once.

use crate::setting::{Scope, Setting, Value};
use base::Millis;
use std::collections::BTreeMap;

/// The global settings of a sentinel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The host to announce in hello messages instead of the detected one.
    pub announce_ip: String,
    /// The port to announce in hello messages; 0 for the listening port.
    pub announce_port: u16,
    /// Accept host names as addresses.
    pub resolve_hostnames: bool,
    /// Announce hostnames instead of IP addresses where a hostname is known.
    pub announce_hostnames: bool,
    /// Refuse `SENTINEL SET` of script paths.
    pub deny_scripts_reconfig: bool,
    /// The user that this sentinel authenticates as with other sentinels.
    pub sentinel_user: Vec<u8>,
    /// The password that this sentinel sends to other sentinels; empty for none.
    pub sentinel_pass: Vec<u8>,
    /// The log level. This is a process setting: the driver sets it and reads back any changes.
    pub log_level: &'static str,
}

/// The valid values of `loglevel`.
pub(crate) const LOG_LEVELS: [&str; 5] = ["debug", "verbose", "notice", "warning", "nothing"];

impl Settings {
    /// Returns the Redis defaults.
    pub fn new() -> Settings {
        Settings { deny_scripts_reconfig: true, log_level: "notice", ..Settings::default() }
    }

    /// Returns all settings, in the order used in files and by SENTINEL CONFIG GET.
    pub(crate) fn table(&mut self) -> [Setting<'_>; 8] {
        // Destructure exhaustively, so that a new field cannot be missed.
        let Settings {
            announce_ip,
            announce_port,
            resolve_hostnames,
            announce_hostnames,
            deny_scripts_reconfig,
            sentinel_user,
            sentinel_pass,
            log_level,
        } = self;
        [
            Setting::new("deny-scripts-reconfig", Value::Flag(deny_scripts_reconfig))
                .only(Scope::Files),
            Setting::new("resolve-hostnames", Value::Flag(resolve_hostnames)),
            Setting::new("announce-hostnames", Value::Flag(announce_hostnames)),
            Setting::new("announce-ip", Value::Host(announce_ip)),
            Setting::new("announce-port", Value::Port(announce_port)),
            Setting::new("sentinel-user", Value::Text(sentinel_user)),
            Setting::new("sentinel-pass", Value::Secret(sentinel_pass)),
            Setting::new("loglevel", Value::Word(log_level, &LOG_LEVELS)).only(Scope::Commands),
        ]
    }
}

/// The group setting that takes two values: the original name of a command and its name on the servers.
pub(crate) const RENAME_COMMAND: &str = "rename-command";

/// Settings of one monitored group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// The number of sentinels that must agree that the primary is down.
    pub quorum: u32,
    /// How long an instance may be unresponsive before it is marked as down.
    pub down_after: Millis,
    /// The timeout of each stage of a failover.
    pub failover_timeout: Millis,
    /// The number of replicas that are reconfigured for the new primary concurrently.
    pub parallel_syncs: u32,
    /// The user for AUTH with the group's servers; empty for the default user.
    pub auth_user: Vec<u8>,
    /// The password for AUTH with the group's servers; empty for none.
    pub auth_pass: Vec<u8>,
    /// The script called for every warning-level event; empty for none.
    pub notification_script: Vec<u8>,
    /// The script called when the group's primary changes; empty for none.
    pub client_reconfig_script: Vec<u8>,
    /// Commands that are renamed on the group's servers, by uppercase original name.
    pub renamed_commands: BTreeMap<String, Vec<u8>>,
    /// How long a restarted primary may take to load its data; 0 for no limit.
    pub reboot_down_after: Millis,
    /// Mark a primary as down as soon as its process has exited, without waiting for `down_after`.
    pub fast_failover: bool,
}

impl GroupSettings {
    /// Returns the Redis defaults, including any changes to `periods` by `SENTINEL DEBUG`.
    pub fn new(quorum: u32, periods: &Periods) -> GroupSettings {
        GroupSettings {
            quorum,
            down_after: periods.default_down_after,
            failover_timeout: periods.default_failover_timeout,
            parallel_syncs: 1,
            auth_user: Vec::new(),
            auth_pass: Vec::new(),
            notification_script: Vec::new(),
            client_reconfig_script: Vec::new(),
            renamed_commands: BTreeMap::new(),
            reboot_down_after: Millis(0),
            fast_failover: false,
        }
    }

    /// Returns all single-value settings, in the order used in files.
    pub(crate) fn table(&mut self) -> [Setting<'_>; 10] {
        // Destructure exhaustively, so that a new field cannot be missed.
        let GroupSettings {
            quorum,
            down_after,
            failover_timeout,
            parallel_syncs,
            auth_user,
            auth_pass,
            notification_script,
            client_reconfig_script,
            renamed_commands: _,
            reboot_down_after,
            fast_failover,
        } = self;
        [
            Setting::new("quorum", Value::Count(quorum)).only(Scope::Commands),
            Setting::new("down-after-milliseconds", Value::Time(down_after)),
            Setting::new("failover-timeout", Value::Time(failover_timeout)),
            Setting::new("master-reboot-down-after-period", Value::TimeOrNone(reboot_down_after)),
            Setting::new("fast-failover", Value::Flag(fast_failover)),
            Setting::new("parallel-syncs", Value::Count(parallel_syncs)),
            Setting::new("notification-script", Value::Script(notification_script, "Notification")),
            Setting::new(
                "client-reconfig-script",
                Value::Script(client_reconfig_script, "Client reconfiguration"),
            ),
            Setting::new("auth-pass", Value::Secret(auth_pass)),
            Setting::new("auth-user", Value::Text(auth_user)),
        ]
    }

    /// Records that the command `from` is named `to` on the group's servers. Returns `None` if either name is empty.
    pub(crate) fn rename(&mut self, from: &[u8], to: &[u8]) -> Option<()> {
        let from = String::from_utf8_lossy(from).to_uppercase();
        if from.is_empty() || to.is_empty() {
            return None;
        }
        if from.as_bytes().eq_ignore_ascii_case(to) {
            self.renamed_commands.remove(&from);
        } else {
            self.renamed_commands.insert(from, to.to_vec());
        }
        Some(())
    }

    /// Returns the name of `command` on the group's servers.
    pub fn command_name(&self, command: &str) -> Vec<u8> {
        self.renamed_commands.get(command).cloned().unwrap_or_else(|| command.as_bytes().to_vec())
    }
}

/// The periods and timeouts that `SENTINEL DEBUG` exposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Periods {
    /// The interval between INFO requests to a healthy instance.
    pub info: Millis,
    /// The interval between PINGs.
    pub ping: Millis,
    /// The interval between queries to other sentinels about a primary that is down.
    pub ask: Millis,
    /// The interval between hello messages.
    pub publish: Millis,
    /// `down-after-milliseconds` of new groups.
    pub default_down_after: Millis,
    /// `failover-timeout` of new groups.
    pub default_failover_timeout: Millis,
    /// A timer delay above this means that the process was paused, which restarts failure detection.
    pub tilt_trigger: Millis,
    /// The maximum duration of TILT mode.
    pub tilt_period: Millis,
    /// How long the reconfiguration of a replica may take before the next one starts.
    pub replica_reconf_timeout: Millis,
    /// The minimum age at which an unresponsive link is closed.
    pub min_link_reconnect: Millis,
    /// The maximum time that a candidate waits for votes.
    pub election_timeout: Millis,
    /// How long a script may run before it is killed.
    pub script_max_runtime: Millis,
    /// The delay before the first retry of a failed script. It doubles with each further retry.
    pub script_retry_delay: Millis,
}

impl Default for Periods {
    fn default() -> Periods {
        Periods {
            info: Millis(10_000),
            ping: Millis(1_000),
            ask: Millis(1_000),
            publish: Millis(2_000),
            default_down_after: Millis(30_000),
            default_failover_timeout: Millis(180_000),
            tilt_trigger: Millis(2_000),
            tilt_period: Millis(30_000),
            replica_reconf_timeout: Millis(10_000),
            min_link_reconnect: Millis(15_000),
            election_timeout: Millis(10_000),
            script_max_runtime: Millis(60_000),
            script_retry_delay: Millis(30_000),
        }
    }
}

impl Periods {
    /// Returns two hello periods: the time within which a newer configuration that explains a server's role would
    /// arrive.
    pub(crate) fn publish_twice(&self) -> Millis {
        Millis(self.publish.0 * 2)
    }

    /// Returns all periods with their names, in the order in which `SENTINEL DEBUG` lists them.
    pub fn table(&mut self) -> [(&'static str, &mut Millis); 13] {
        [
            ("info-period", &mut self.info),
            ("ping-period", &mut self.ping),
            ("ask-period", &mut self.ask),
            ("publish-period", &mut self.publish),
            ("default-down-after", &mut self.default_down_after),
            ("default-failover-timeout", &mut self.default_failover_timeout),
            ("tilt-trigger", &mut self.tilt_trigger),
            ("tilt-period", &mut self.tilt_period),
            ("slave-reconf-timeout", &mut self.replica_reconf_timeout),
            ("min-link-reconnect-period", &mut self.min_link_reconnect),
            ("election-timeout", &mut self.election_timeout),
            ("script-max-runtime", &mut self.script_max_runtime),
            ("script-retry-delay", &mut self.script_retry_delay),
        ]
    }
}
