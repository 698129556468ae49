//! `shared.conf`: the settings of all nodes, copied from the file given with `--conf`.
//!
//! The file is copied so that it moves with the group directory. Settings that `up` manages for each node are omitted
//! from the copy and reported to the user.

use super::files::{cannot, load};
use conf::Settings;
use std::path::Path;

/// The name of the copy in the group directory.
pub(super) const NAME: &str = "shared.conf";
const HEAD: &str = "\
# The settings of all nodes of this group. `redoubt up --conf FILE` puts a copy of FILE here.
";
/// The settings that `up` manages for each node. `requirepass` and `masterauth` in the file are treated like
/// `--password`.
const MANAGED_SETTINGS: &[&str] = &[
    "bind",
    "cluster-announce-bus-port",
    "cluster-announce-port",
    "cluster-announce-tls-port",
    "cluster-config-file",
    "cluster-enabled",
    "cluster-port",
    "daemonize",
    "dir",
    "logfile",
    "masterauth",
    "masteruser",
    "metrics-port",
    "pidfile",
    "port",
    "replica-announce-ip",
    "replica-announce-port",
    "replicaof",
    "requirepass",
    "sentinel-port",
    "sentinel-requirepass",
    "supervised",
    "tls-port",
    "unixsocket",
];

/// The configuration from `--conf`.
#[derive(Debug)]
pub(super) struct SharedConfig {
    pub(super) settings: Settings,
    text: String,
    /// The names of the settings in the copy.
    names: Vec<&'static str>,
    ignored: Vec<&'static str>,
    /// The ACL users and roles that the copy defines, or that the previous copy defined.
    users: Vec<String>,
}

/// Returns the built-in or extension setting with this name.
fn setting(name: &[u8]) -> Option<&'static conf::Row> {
    let is_named = |row: &&conf::Row| row.name.as_bytes().eq_ignore_ascii_case(name);
    conf::table::row(name).or_else(|| bundle::registry().settings().iter().find(is_named))
}

impl SharedConfig {
    /// Reads the file at `path` and its includes for the group in `dir`.
    ///
    /// # Errors
    /// Returns a one-line message with the location of the error.
    pub(super) fn read(path: &Path, dir: &Path) -> Result<SharedConfig, String> {
        let loaded = load(path)?;
        let mut shared = SharedConfig {
            settings: loaded.settings,
            text: HEAD.to_owned(),
            names: Vec::new(),
            ignored: Vec::new(),
            users: Vec::new(),
        };
        for words in &loaded.directives {
            let name = words.first().map(Vec::as_slice).unwrap_or_default();
            let row = setting(name);
            let managed = match row {
                Some(row) => MANAGED_SETTINGS.iter().find(|managed| **managed == row.name).copied(),
                None => name.eq_ignore_ascii_case(b"sentinel").then_some("sentinel"),
            };
            match managed {
                Some(managed) if shared.ignored.contains(&managed) => {}
                Some(managed) => shared.ignored.push(managed),
                None => {
                    shared.names.extend(row.map(|row| row.name));
                    shared.text.push_str(&conf::line(words));
                    shared.text.push('\n');
                }
            }
        }
        // A new group has no previous copy.
        let previous = std::fs::read_to_string(dir.join(NAME)).unwrap_or_default();
        let lines = shared.text.lines().chain(previous.lines());
        shared.users = lines.filter_map(acl_subject).collect();
        Ok(shared)
    }

    /// Returns whether the copy in the group directory `dir` is identical.
    pub(super) fn is_in(&self, dir: &Path) -> bool {
        std::fs::read(dir.join(NAME)).is_ok_and(|copy| copy == self.text.as_bytes())
    }

    /// Returns whether the shared configuration defines the setting or user in `line`, which is from another file.
    pub(super) fn is_set(&self, line: &str) -> bool {
        if let Some(subject) = acl_subject(line) {
            return self.users.contains(&subject);
        }
        let name = line.split_whitespace().next().unwrap_or_default();
        setting(name.as_bytes()).is_some_and(|row| self.names.contains(&row.name))
    }

    /// Returns a notice that lists the ignored settings of the file. `has_password` is true if `--password` was given.
    pub(super) fn note(&self, path: &Path, has_password: bool) -> Option<String> {
        let counts = |name: &&&str| !has_password && matches!(**name, "requirepass" | "masterauth");
        let names: Vec<&str> = self.ignored.iter().filter(|name| !counts(name)).copied().collect();
        let names = names.join(", ");
        (!names.is_empty()).then(|| {
            format!("{}: `up` manages {names}; not taken over from the file", path.display())
        })
    }
}

/// Returns the directive and the name in a `user` or `role` line.
fn acl_subject(line: &str) -> Option<String> {
    let mut words = line.split_whitespace();
    let directive = words.next()?.to_ascii_lowercase();
    let name = words.next()?;
    matches!(directive.as_str(), "user" | "role").then(|| format!("{directive} {name}"))
}

/// Writes the copy to the group directory. Without `shared`, writes an empty copy if none exists.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub(super) fn write(dir: &Path, shared: Option<&SharedConfig>) -> Result<(), String> {
    let path = dir.join(NAME);
    let text = match shared {
        Some(shared) => &shared.text,
        None if path.exists() => return Ok(()),
        None => HEAD,
    };
    conf::rewrite::file::replace(&path, text.as_bytes())
        .map_err(|error| cannot("write", &path, &error))
}
