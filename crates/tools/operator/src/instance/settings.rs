//! Validates the user's settings and computes their effective values.

use crate::facts::MEMORY_LIMIT_COMMENT;
use crate::instance::files::MountedFiles;
use conf::table;
use conf::{LoadError, LoadRequest, Settings};
use std::collections::BTreeMap;

/// The settings that the agent manages. The user's values for them are ignored.
const MANAGED: [&str; 21] = [
    "aclfile",
    "bind",
    "cluster-announce-hostname",
    "cluster-announce-ip",
    "cluster-config-file",
    "cluster-enabled",
    "daemonize",
    "dir",
    "logfile",
    "masterauth",
    "masteruser",
    "pidfile",
    "port",
    "replica-announce-ip",
    "replica-announce-port",
    "replicaof",
    "requirepass",
    "sentinel-port",
    "supervised",
    "tls-port",
    "tls-replication",
];

/// Settings and their values, in the format of `CONFIG SET`.
pub(super) type Values = BTreeMap<&'static str, String>;

/// The valid subset of the user's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ValidSettings {
    /// The valid lines.
    pub(super) text: String,
    /// The effective values, including defaults.
    pub(super) values: Values,
    /// An error message for each rejected line.
    pub(super) refused: Vec<String>,
}

impl ValidSettings {
    /// Parses the user's settings. An invalid line is omitted so that it cannot prevent a pod from starting.
    pub(super) fn read(mounted: &MountedFiles) -> ValidSettings {
        let mut valid = ValidSettings { text: defaults(mounted), ..ValidSettings::default() };
        for line in mounted.settings.lines().map(str::trim) {
            match load(line) {
                Ok(_) if is_managed(line) => {}
                Ok(_) => valid.text.extend([line, "\n"]),
                Err(error) => {
                    let name = line.split_whitespace().next().unwrap_or_default();
                    let reason = match error {
                        LoadError::Line { reason, .. } => reason.to_string(),
                        LoadError::Open { .. } => error.to_string(),
                    };
                    valid.refused.push(format!("{name}: {reason}"));
                }
            }
        }
        // Each line has already been validated.
        let settings = load(&valid.text).unwrap_or_default();
        // Query by name, because patterns do not match settings that Redis does not have.
        let rows = table::ROWS.iter().chain(bundle::registry().settings());
        let names = rows.map(|row| row.name).filter(|name| !MANAGED.contains(name));
        let values = settings.get(&names.collect::<Vec<_>>()).into_iter();
        let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
        valid.values = values.map(|(name, value)| (name, text(value))).collect();
        valid
    }

    /// Lowers a `maxmemory` that was chosen for a higher memory limit than this container's: settings arrive before the pod
    /// is replaced. The server keeps its `running` value, or starts with three quarters of its `limit`.
    pub(super) fn within_limit(
        mut self,
        limit: Option<u64>,
        running: Option<&Values>,
    ) -> ValidSettings {
        let maxmemory = |values: &Values| values.get("maxmemory")?.parse::<u64>().ok();
        let Some(limit) = limit else { return self };
        let mut lines = self.text.lines();
        let intended = lines.find_map(|line| line.strip_prefix(MEMORY_LIMIT_COMMENT)?.parse().ok());
        let running = running.and_then(maxmemory).filter(|bytes| (1..=limit).contains(bytes));
        let ceiling = running.unwrap_or(0).max(limit / 4 * 3);
        let is_raised = intended.is_none_or(|intended: u64| intended > limit);
        if is_raised && maxmemory(&self.values).is_some_and(|bytes| bytes > ceiling) {
            self.text.extend(["maxmemory ", &ceiling.to_string(), "\n"]);
            self.values.insert("maxmemory", ceiling.to_string());
        }
        self
    }
}

/// Returns the defaults, which the user can override.
fn defaults(mounted: &MountedFiles) -> String {
    // A replica measures its lag as the time since the last contact with its primary.
    let mut text = String::from("repl-diskless-sync-delay 0\nrepl-ping-replica-period 1\n");
    // Clients connect from other hosts. Without a password, access control is left to the network.
    text.push_str("protected-mode no\n");
    if mounted.facts.is_sharded {
        // The agent adds this setting, not the controller: only the agent is from the same release as the server.
        text.push_str("cluster-fast-failover yes\n");
    }
    if mounted.facts.tls.is_some() {
        text.push_str("tls-auth-clients optional\n");
        // Certificates contain host names, not pod addresses.
        text.push_str("cluster-preferred-endpoint-type hostname\n");
    }
    text
}

fn load(text: &str) -> Result<Settings, LoadError> {
    let stdin = Some(text.to_owned());
    let extension_settings = bundle::registry().settings();
    let loaded =
        Settings::load(&LoadRequest { stdin, extension_settings, ..LoadRequest::default() })?;
    Ok(loaded.settings)
}

fn is_managed(line: &str) -> bool {
    let name = line.split_whitespace().next().unwrap_or_default();
    // Users and roles go to the ACL file.
    name.eq_ignore_ascii_case("user")
        || name.eq_ignore_ascii_case("role")
        || table::row(name.as_bytes()).is_some_and(|row| MANAGED.contains(&row.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(settings: &str) -> ValidSettings {
        ValidSettings::read(&MountedFiles {
            settings: settings.to_owned(),
            ..MountedFiles::default()
        })
    }

    #[test]
    fn invalid_line_does_not_prevent_startup() {
        let valid =
            read("maxmemory 1gb\nmaxmemory-policy foo\nnonsense 1\nport 7\nslaveof a 1\nhz \"20\n");
        assert!(valid.text.ends_with("\nmaxmemory 1gb\n"), "{}", valid.text);
        let names: Vec<_> =
            valid.refused.iter().map(|message| message.split(':').next().unwrap()).collect();
        assert_eq!(names, ["maxmemory-policy", "nonsense", "hz"]);
        assert!(valid.refused[0].contains("one of the following"), "{}", valid.refused[0]);
    }

    #[test]
    fn a_cluster_fails_over_fast_unless_the_user_disables_that() {
        for (is_sharded, settings, expected) in
            [(true, "", "yes"), (true, "cluster-fast-failover no", "no"), (false, "", "no")]
        {
            let mut mounted = MountedFiles { settings: settings.into(), ..MountedFiles::default() };
            mounted.facts.is_sharded = is_sharded;
            assert_eq!(ValidSettings::read(&mounted).values["cluster-fast-failover"], expected);
        }
    }

    #[test]
    fn maxmemory_stays_within_the_limit_of_this_container() {
        for (intended, configured, running, expected) in [
            (Some(400), 300, Some(75), "75"),
            (Some(400), 300, None, "75"),
            (Some(120), 90, Some(75), "75"),
            (Some(400), 90, Some(90), "90"),
            (None, 300, Some(90), "90"),
            // These were chosen for this limit or a lower one.
            (Some(100), 95, Some(75), "95"),
            (Some(40), 30, Some(75), "30"),
            (Some(400), 0, None, "0"),
        ] {
            let comment = intended.map(|bytes| format!("{MEMORY_LIMIT_COMMENT}{bytes}\n"));
            let valid = read(&format!("{}maxmemory {configured}\n", comment.unwrap_or_default()));
            let running = running.map(|bytes| read(&format!("maxmemory {bytes}")).values);
            let valid = valid.within_limit(Some(100), running.as_ref());
            assert_eq!(valid.values["maxmemory"], expected, "{intended:?} {configured}");
            assert_eq!(load(&valid.text).unwrap().maxmemory.get().to_string(), expected);
        }
    }

    #[test]
    fn values_are_those_of_all_lines_together() {
        let before = read("");
        let after =
            read("save 900 1\nsave 300 10\nmaxmemory 1gb\nslave-priority 7\nreplica-forward yes");
        let changed = after.values.iter().filter(|(name, value)| before.values[*name] != **value);
        let changed: Vec<_> = changed.map(|(name, value)| (*name, value.as_str())).collect();
        let expected = [
            ("maxmemory", "1073741824"),
            ("replica-forward", "yes"),
            ("replica-priority", "7"),
            ("save", "900 1 300 10"),
        ];
        assert_eq!(changed, expected);
        assert_eq!((before.values["maxmemory"].as_str(), before.values.get("port")), ("0", None));
    }
}
