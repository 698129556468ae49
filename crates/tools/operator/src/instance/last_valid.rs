//! Replaces invalid users and certificates with the last valid ones, so that a mistake in a Secret cannot stop a server.
//!
//! The operator's copies of the Secrets are mounted in every pod, including one without a previous run. The agent also
//! copies the users to the data directory, because they can come from the settings or a volume. It never copies a private
//! key there: the server reads its certificates through a symbolic link to one of the two mounts.

use super::files::{self, MountedFiles};
use super::paths::Paths;
use super::previous_run::PreviousRun;
use super::users;
use crate::facts::{LAST_VALID_DIR, TLS_DIR, TLS_FILES, USERS_FILE};
use crate::validation;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

/// The files that last passed validation.
#[derive(Debug, Default)]
pub(super) struct LastValid {
    users: Option<String>,
    certificates: Option<[Vec<u8>; 3]>,
}

impl LastValid {
    /// Validates the users and certificates, and substitutes the invalid ones. Returns a message for each of those.
    ///
    /// # Errors
    /// Returns a message if the data directory is not writable.
    pub(super) fn substitute(
        &mut self,
        paths: &Paths,
        mounted: &mut MountedFiles,
    ) -> Result<Vec<String>, String> {
        let users = self.select_users(paths, mounted)?.map(|cause| format!("users: {cause}"));
        let tls = self.select_certificates(paths)?.map(|cause| format!("tls: {cause}"));
        Ok(users.into_iter().chain(tls).collect())
    }

    fn select_users(
        &mut self,
        paths: &Paths,
        mounted: &mut MountedFiles,
    ) -> Result<Option<String>, String> {
        let desired = users::defined(mounted);
        if self.users.as_ref() == Some(&desired) {
            return Ok(None);
        }
        let previous = || self.users.clone().or_else(|| copied_users(paths, mounted));
        let mut cause = if desired.is_empty() { None } else { validation::users(&desired).err() };
        // In a group without a password, only the file restricts access.
        if cause.is_none() && mounted.users.is_some() && mounted.password.is_empty() {
            cause = previous().and_then(|old| validation::restrictions(&old, &desired).err());
        }
        let valid = if cause.is_none() { Some(desired) } else { previous() };
        // Without a valid copy the server fails to start, rather than starting without its restrictions.
        let Some(valid) = valid else { return Ok(cause) };
        if fs::read_to_string(paths.valid_users()).unwrap_or_default() != valid {
            files::write(&paths.valid_users(), &valid)?;
        }
        if cause.is_some() {
            let settings = mounted.settings.lines().filter(|line| !users::is_definition(line));
            mounted.settings = settings.flat_map(|line| [line, "\n"]).collect();
            mounted.users = Some(valid.clone());
        }
        self.users = Some(valid);
        Ok(cause)
    }

    fn select_certificates(&mut self, paths: &Paths) -> Result<Option<String>, String> {
        let mounted = paths.at(TLS_DIR);
        let copy = paths.at(LAST_VALID_DIR);
        if !mounted.exists() {
            return Ok(None);
        }
        let content = Some(TLS_FILES.map(|file| fs::read(mounted.join(file)).unwrap_or_default()));
        let is_known = self.certificates == content;
        let cause = if is_known { None } else { validation::certificates(&mounted).err() };
        if cause.is_none() {
            self.certificates = content;
        }
        let uses_copy = cause.is_some() && validation::certificates(&copy).is_ok();
        replace_link(&paths.tls_link(), if uses_copy { &copy } else { &mounted })?;
        Ok(cause)
    }
}

/// Replaces an empty password file with the password that the agent has `in_use`, the operator's copy, or that of the previous
/// run. The operator reports the empty Secret.
///
/// # Errors
/// Returns a message if there is none of them, so that the server does not start without authentication.
pub(super) fn retain_password(
    paths: &Paths,
    mounted: &mut MountedFiles,
    in_use: String,
) -> Result<(), String> {
    if !mounted.password.is_empty()
        || mounted.facts.allows_empty_password
        || !paths.password().exists()
    {
        return Ok(());
    }
    let given = |password: String| Some(password).filter(|password| !password.is_empty());
    mounted.password = given(in_use)
        .or_else(|| given(fs::read_to_string(paths.at(LAST_VALID_DIR).join("password")).ok()?))
        .or_else(|| given(PreviousRun::read(paths, &mounted.facts.name)?.required))
        .ok_or("the password Secret is empty; set a password, or disable it in the manifest")?;
    Ok(())
}

/// Returns the users of a valid copy. That of the operator is preferred, because the volume may have been unused for long.
fn copied_users(paths: &Paths, mounted: &MountedFiles) -> Option<String> {
    let secret = fs::read_to_string(paths.at(LAST_VALID_DIR).join(USERS_FILE)).ok();
    let secret =
        secret.map(|text| users::defined(&MountedFiles { users: Some(text), ..mounted.clone() }));
    let mut copies = secret.into_iter().chain(fs::read_to_string(paths.valid_users()));
    copies.find(|text| validation::users(text).is_ok())
}

fn replace_link(link: &Path, target: &Path) -> Result<(), String> {
    if fs::read_link(link).is_ok_and(|current| current == target) {
        return Ok(());
    }
    let temporary = link.with_extension("tls.tmp");
    // It exists only after a crash.
    let _ = fs::remove_file(&temporary);
    symlink(target, &temporary).and_then(|()| fs::rename(&temporary, link)).map_err(|error| {
        format!("cannot create the link {}: {}", link.display(), base::reason(&error))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use transport::tls::authority::{Authority, Lifetime};

    fn pod(root: &Path) -> Paths {
        let paths = Paths::new(root);
        for directory in [paths.data(), paths.at(LAST_VALID_DIR)] {
            fs::create_dir_all(directory).unwrap();
        }
        paths
    }

    #[test]
    fn an_empty_password_does_not_disable_authentication() {
        let root = tempfile::tempdir().unwrap();
        let paths = pod(root.path());
        let retained = |in_use: &str, is_allowed| {
            let mut mounted = MountedFiles::default();
            mounted.facts.allows_empty_password = is_allowed;
            retain_password(&paths, &mut mounted, in_use.to_owned()).map(|()| mounted.password)
        };
        assert_eq!(retained("running", false).unwrap(), "");
        fs::create_dir_all(paths.password().parent().unwrap()).unwrap();
        fs::write(paths.password(), "").unwrap();
        assert!(retained("", false).is_err());
        fs::write(paths.server_conf(), "requirepass previous").unwrap();
        assert_eq!(retained("", false).unwrap(), "previous");
        fs::write(paths.at(LAST_VALID_DIR).join("password"), "copy").unwrap();
        assert_eq!(retained("", false).unwrap(), "copy");
        assert_eq!(retained("running", false).unwrap(), "running");
        assert_eq!(retained("running", true).unwrap(), "");
    }

    #[test]
    fn invalid_users_are_replaced_at_startup() {
        let root = tempfile::tempdir().unwrap();
        let paths = pod(root.path());
        let start = |users: &str, settings: &str| {
            let users = Some(users.to_owned());
            let settings = settings.to_owned();
            let mut mounted = MountedFiles { settings, users, ..MountedFiles::default() };
            let refused = LastValid::default().substitute(&paths, &mut mounted).unwrap();
            (users::defined(&mounted), refused.len())
        };
        let valid = "user a on +json.get +@search\n";
        let invalid = "user a on +@reads\n";
        assert_eq!(start(invalid, ""), (invalid.into(), 1));
        assert_eq!(start(valid, ""), (valid.into(), 0));
        assert_eq!(start(invalid, ""), (valid.into(), 1));
        assert_eq!(start("", ""), (valid.into(), 1));
        assert_eq!(start(valid, "user a off"), (valid.into(), 1));
        let closed = format!("user default off\n{valid}");
        assert_eq!(start(&closed, ""), (closed.clone(), 0));
        assert_eq!(start(valid, ""), (closed, 1));
        fs::write(paths.at(LAST_VALID_DIR).join(USERS_FILE), "user b on").unwrap();
        assert_eq!(start(invalid, "user c on"), ("user b on\nuser c on\n".into(), 1));
    }

    #[test]
    fn invalid_certificates_are_replaced_until_they_are_fixed() {
        let root = tempfile::tempdir().unwrap();
        let paths = pod(root.path());
        let mut state = LastValid::default();
        fs::create_dir_all(paths.at(TLS_DIR)).unwrap();
        let [old, new] = ["old", "new"].map(|name| {
            let authority = Authority::new(name).unwrap();
            let issued = authority.issue("db", &["db"], Lifetime::Unlimited).unwrap();
            [issued.certificate, issued.key, authority.certificate().to_owned()]
        });
        let mount = |directory, texts: [&String; 3]| {
            for (file, text) in TLS_FILES.iter().zip(texts) {
                fs::write(paths.at(directory).join(file), text).unwrap();
            }
        };
        mount(LAST_VALID_DIR, old.each_ref());
        for (files, expected, message) in [
            ([&new[0], &old[1], &new[2]], &old, "tls: Failed to load private key"),
            ([&new[0], &new[1], &old[2]], &old, "tls: cannot verify tls.crt"),
            (new.each_ref(), &new, ""),
        ] {
            mount(TLS_DIR, files);
            let refused = state.substitute(&paths, &mut MountedFiles::default()).unwrap().concat();
            assert!(refused.starts_with(message), "{refused}");
            assert_eq!(fs::read_to_string(paths.tls("tls.crt")).unwrap(), expected[0], "{refused}");
        }
    }
}
