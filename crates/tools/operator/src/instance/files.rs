//! The files mounted into the pod: the group configuration, and the user's settings and secrets.
//!
//! The files can change while the agent runs. The agent rereads and compares them, so it does not matter how they were
//! replaced.

use super::paths::Paths;
use crate::facts::{Facts, Peer};
use conf::rewrite::file;
use conf::{LoadRequest, Settings};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

/// The current content of the mounted files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MountedFiles {
    /// The group configuration.
    pub(super) facts: Facts,
    /// The user's settings.
    pub(super) settings: String,
    /// The password that all nodes require; empty for none.
    pub(super) password: String,
    /// The previous password, if other pods may still use it.
    pub(super) former_password: Option<String>,
    /// The user's ACL file.
    pub(super) users: Option<String>,
    /// The password of the internal user.
    pub(super) internal_password: Option<String>,
}

impl MountedFiles {
    /// Reads all mounted files.
    ///
    /// # Errors
    /// Returns a message if a required file is missing or a file cannot be read.
    pub(super) fn read(paths: &Paths) -> Result<MountedFiles, String> {
        let facts = needed(&paths.facts())?;
        let facts: Facts = serde_json::from_str(&facts)
            .map_err(|error| format!("cannot read {}: {error}", paths.facts().display()))?;
        // The user's settings follow, and can override the zone.
        let zone = paths.zone(&facts).map(|zone| conf::line(&["availability-zone", zone]) + "\n");
        let settings = zone.unwrap_or_default() + &optional(&paths.settings())?.unwrap_or_default();
        // A file with a single value often ends with a newline.
        let word = |path: &Path| {
            let text = optional(path)?;
            Ok::<_, String>(text.map(|text| text.trim_end_matches(['\r', '\n']).to_owned()))
        };
        let password = word(&paths.password())?.unwrap_or_else(|| password_in(&settings));
        let former_password = word(&paths.former_password())?;
        let internal_password = word(&paths.internal_password())?;
        // Like Redis, the server does not start without its ACL file: the file may restrict `default`.
        let users = match &facts.acl_file {
            // A witness has no such volume, and accepts changes only from the internal user.
            Some(_) if paths.is_witness(&facts) => Some("user default off".to_owned()),
            Some(path) => Some(needed(&paths.at(path))?),
            None => optional(&paths.users())?,
        };
        Ok(MountedFiles { facts, settings, password, former_password, users, internal_password })
    }

    /// Returns the pod named `name`, and whether it is a witness.
    pub(super) fn member(&self, name: &str) -> Option<(&Peer, bool)> {
        let is_meant = |peer: &&Peer| peer.name == name;
        let server = self.facts.servers.iter().find(is_meant).map(|peer| (peer, false));
        server.or_else(|| self.facts.witnesses.iter().find(is_meant).map(|peer| (peer, true)))
    }
}

/// Replaces a file atomically, unless it is unchanged. On a full volume, it reuses the blocks of the file instead, so that the
/// server can start and serve reads.
///
/// # Errors
/// Returns a message with the path and the cause.
pub(super) fn write(path: &Path, text: &str) -> Result<(), String> {
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }
    let overwrite = |error: io::Error| {
        let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        if is_full && path.is_file() { file::overwrite(path, text.as_bytes()) } else { Err(error) }
    };
    file::replace(path, text.as_bytes())
        .or_else(overwrite)
        .map_err(|error| format!("cannot write {}: {}", path.display(), base::reason(&error)))
}

/// Returns the value of `requirepass` in the user's settings, or an empty string.
fn password_in(settings: &str) -> String {
    let line =
        settings.lines().rev().map(str::trim).find(|line| {
            line.get(..11).is_some_and(|name| name.eq_ignore_ascii_case("requirepass"))
        });
    let request = LoadRequest { stdin: line.map(str::to_owned), ..LoadRequest::default() };
    Settings::load(&request).map(|loaded| loaded.settings.requirepass.string()).unwrap_or_default()
}

fn needed(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| cannot(path, &error))
}

fn optional(path: &Path) -> Result<Option<String>, String> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(cannot(path, &error)),
    }
}

fn cannot(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {}", path.display(), base::reason(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounted_files_are_read_and_missing_files_are_reported() {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths::new(root.path());
        assert!(MountedFiles::read(&paths).unwrap_err().contains("group.json"));
        let put = |path: std::path::PathBuf, text: &str| {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        // A field from a later version is ignored.
        put(
            paths.facts(),
            r#"{"name":"m","servers":[{"name":"a","host":"a.x"}],"witnesses":[{"name":"w","host":"w.x"}],"later":1}"#,
        );
        put(paths.settings(), "maxmemory 1gb\nRequirePass \"among settings\"\n");
        let mounted = MountedFiles::read(&paths).unwrap();
        assert_eq!((mounted.password.as_str(), mounted.users.as_ref()), ("among settings", None));
        put(paths.password(), "secret\n");
        let mounted = MountedFiles::read(&paths).unwrap();
        assert_eq!((&*mounted.password, mounted.former_password), ("secret", None));
        put(paths.former_password(), "old\n");
        let mounted = MountedFiles::read(&paths).unwrap();
        assert_eq!(mounted.former_password.as_deref(), Some("old"));
        let host =
            |name: &str| mounted.member(name).map(|(peer, is_witness)| (&*peer.host, is_witness));
        assert_eq!(
            (host("a"), host("w"), host("b")),
            (Some(("a.x", false)), Some(("w.x", true)), None)
        );
    }
}
