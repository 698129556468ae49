//! The user's settings: which of them the server takes, and what they come to.

use crate::facts::MEMORY_LIMIT_COMMENT;
use crate::instance::files::Mounted;
use conf::table;
use conf::{LoadError, LoadRequest, Settings};
use std::collections::BTreeMap;

/// What the agent says itself, whatever the user writes.
const OURS: [&str; 21] = [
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

/// Settings with their values, as CONFIG SET takes them.
pub(super) type Values = BTreeMap<&'static str, String>;

/// The lines of a user that a server takes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sound {
    /// Those lines.
    pub(super) text: String,
    /// What they come to, usual values included.
    pub(super) values: Values,
    /// What is wrong with the others.
    pub(super) refused: Vec<String>,
}

impl Sound {
    /// Reads the settings of a user. A line that no server takes is left out, so that it stops no pod.
    pub(super) fn read(mounted: &Mounted) -> Sound {
        let mut sound = Sound { text: usual(mounted), ..Sound::default() };
        for line in mounted.settings.lines().map(str::trim) {
            match load(line) {
                Ok(_) if is_ours(line) => {}
                Ok(_) => sound.text.extend([line, "\n"]),
                Err(error) => {
                    let name = line.split_whitespace().next().unwrap_or_default();
                    let reason = match error {
                        LoadError::Line { reason, .. } => reason.to_string(),
                        LoadError::Open { .. } => error.to_string(),
                    };
                    sound.refused.push(format!("{name}: {reason}"));
                }
            }
        }
        // Each of the lines was taken.
        let settings = load(&sound.text).unwrap_or_default();
        // By name, since no pattern finds those that stock does not have.
        let names = table::ROWS.iter().map(|row| row.name).filter(|name| !OURS.contains(name));
        let values = settings.get(&names.collect::<Vec<_>>()).into_iter();
        let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
        sound.values = values.map(|(name, value)| (name, text(value))).collect();
        sound
    }

    /// Lowers a `maxmemory` that was chosen for a higher memory limit than this container's: settings arrive before the pod
    /// is replaced. The server keeps its `running` value, or starts with three quarters of its `limit`.
    pub(super) fn within_limit(mut self, limit: Option<u64>, running: Option<&Values>) -> Sound {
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

/// What holds unless the user says something else.
fn usual(mounted: &Mounted) -> String {
    // A replica tells how far it lags behind by when it last heard from its primary.
    let mut text = String::from("repl-diskless-sync-delay 0\nrepl-ping-replica-period 1\n");
    // Pods are reached from other machines; who may do so without a password is for the network to say.
    text.push_str("protected-mode no\n");
    if mounted.facts.tls.is_some() {
        text.push_str("tls-auth-clients optional\n");
        // Certificates contain host names, not pod addresses.
        text.push_str("cluster-preferred-endpoint-type hostname\n");
    }
    text
}

fn load(text: &str) -> Result<Settings, LoadError> {
    let request = LoadRequest { stdin: Some(text.to_owned()), ..LoadRequest::default() };
    Settings::load(&request).map(|loaded| loaded.settings)
}

fn is_ours(line: &str) -> bool {
    let name = line.split_whitespace().next().unwrap_or_default();
    // Users go to the ACL file.
    name.eq_ignore_ascii_case("user")
        || table::row(name.as_bytes()).is_some_and(|row| OURS.contains(&row.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(settings: &str) -> Sound {
        Sound::read(&Mounted { settings: settings.to_owned(), ..Mounted::default() })
    }

    #[test]
    fn a_line_that_no_server_takes_stops_none() {
        let sound =
            read("maxmemory 1gb\nmaxmemory-policy foo\nnonsense 1\nport 7\nslaveof a 1\nhz \"20\n");
        assert!(sound.text.ends_with("\nmaxmemory 1gb\n"), "{}", sound.text);
        let names: Vec<_> =
            sound.refused.iter().map(|told| told.split(':').next().unwrap()).collect();
        assert_eq!(names, ["maxmemory-policy", "nonsense", "hz"]);
        assert!(sound.refused[0].contains("one of the following"), "{}", sound.refused[0]);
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
            let sound = read(&format!("{}maxmemory {configured}\n", comment.unwrap_or_default()));
            let running = running.map(|bytes| read(&format!("maxmemory {bytes}")).values);
            let sound = sound.within_limit(Some(100), running.as_ref());
            assert_eq!(sound.values["maxmemory"], expected, "{intended:?} {configured}");
            assert_eq!(load(&sound.text).unwrap().maxmemory.get().to_string(), expected);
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
