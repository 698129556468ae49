//! `shared.conf`: the settings of all nodes, a copy of the file that `--conf` names.
//!
//! It is a copy so that it goes with the group's folder. What `up` sets for each node itself is left out
//! of it, and told.

use super::files::{cannot, load};
use conf::Settings;
use std::path::Path;

/// The name of the copy in the group's folder.
pub(super) const NAME: &str = "shared.conf";
const HEAD: &str = "\
# The settings of all nodes of this group. `redoubt up --conf FILE` puts a copy of FILE here.
";
/// What `up` sets for each node. `requirepass` and `masterauth` of the file count like `--password`.
const OWN: &[&str] = &[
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

/// What `--conf` gives.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) settings: Settings,
    text: String,
    /// What the copy sets.
    names: Vec<&'static str>,
    left_out: Vec<&'static str>,
    /// The ACL users that the copy defines, or that the previous copy defined.
    users: Vec<String>,
}

impl Shared {
    /// Reads the file that the user named, and what it includes, for the group in `dir`.
    ///
    /// # Errors
    /// One line that says where the mistake is.
    pub(super) fn read(path: &Path, dir: &Path) -> Result<Shared, String> {
        let loaded = load(path)?;
        let mut shared = Shared {
            settings: loaded.settings,
            text: HEAD.to_owned(),
            names: Vec::new(),
            left_out: Vec::new(),
            users: Vec::new(),
        };
        for words in &loaded.directives {
            let name = words.first().map(Vec::as_slice).unwrap_or_default();
            let row = conf::table::row(name);
            let own = match row {
                Some(row) => OWN.iter().find(|own| **own == row.name).copied(),
                None => name.eq_ignore_ascii_case(b"sentinel").then_some("sentinel"),
            };
            match own {
                Some(own) if shared.left_out.contains(&own) => {}
                Some(own) => shared.left_out.push(own),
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
        shared.users = lines.filter_map(user_name).map(str::to_owned).collect();
        Ok(shared)
    }

    /// Whether the copy in the group's folder is the same.
    pub(super) fn is_in(&self, dir: &Path) -> bool {
        std::fs::read(dir.join(NAME)).is_ok_and(|copy| copy == self.text.as_bytes())
    }

    /// Whether it sets what this line of another file sets.
    pub(super) fn says(&self, line: &str) -> bool {
        if let Some(name) = user_name(line) {
            return self.users.iter().any(|user| user == name);
        }
        let name = line.split_whitespace().next().unwrap_or_default();
        conf::table::row(name.as_bytes()).is_some_and(|row| self.names.contains(&row.name))
    }

    /// What of the file does not count, for the user; `has_password` if an option gives the password.
    pub(super) fn note(&self, path: &Path, has_password: bool) -> Option<String> {
        let counts = |name: &&&str| !has_password && matches!(**name, "requirepass" | "masterauth");
        let names: Vec<&str> = self.left_out.iter().filter(|name| !counts(name)).copied().collect();
        let names = names.join(", ");
        (!names.is_empty())
            .then(|| format!("{}: `up` itself sets {names}; not taken over", path.display()))
    }
}

/// The name in a `user` line.
fn user_name(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    words.next().filter(|first| first.eq_ignore_ascii_case("user")).and(words.next())
}

/// Writes the copy into the group's folder; without `shared` an empty one, if there is none yet.
///
/// # Errors
/// One line.
pub(super) fn write(dir: &Path, shared: Option<&Shared>) -> Result<(), String> {
    let path = dir.join(NAME);
    let text = match shared {
        Some(shared) => &shared.text,
        None if path.exists() => return Ok(()),
        None => HEAD,
    };
    conf::rewrite::file::replace(&path, text.as_bytes())
        .map_err(|error| cannot("write", &path, &error))
}
