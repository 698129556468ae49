//! Where things lie: as `facts.rs` says, under a folder if one is given.

use crate::facts::{
    DATA_FOLDER, FACTS_FILE, FORMER_PASSWORD, GROUP_FOLDER, INTERNAL_FOLDER, PASSWORD_FOLDER,
    SETTINGS_FILE, TLS_FOLDER, USERS_FOLDER,
};
use std::path::{Path, PathBuf};

/// Where Kubernetes mounts what a pod needs to talk to the API server.
const ACCOUNT_FOLDER: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The agent's paths.
#[derive(Clone, Debug)]
pub(super) struct Paths {
    root: PathBuf,
    /// The name of the pod.
    pod: String,
}

impl Paths {
    pub(super) fn new(root: &Path) -> Paths {
        Paths {
            root: std::path::absolute(root).unwrap_or_else(|_| root.to_owned()),
            pod: String::new(),
        }
    }

    /// The same paths, for the pod of that name.
    pub(super) fn of_pod(self, pod: &str) -> Paths {
        Paths { pod: pod.to_owned(), ..self }
    }

    /// Whether these are the paths of a witness.
    pub(super) fn is_witness(&self, facts: &crate::facts::Facts) -> bool {
        facts.witnesses.iter().any(|peer| peer.name == self.pod)
    }

    /// An absolute path of the pod.
    pub(super) fn at(&self, folder: &str) -> PathBuf {
        self.root.join(folder.trim_start_matches('/'))
    }

    /// The group's facts, as the operator writes them.
    pub(super) fn facts(&self) -> PathBuf {
        self.at(GROUP_FOLDER).join(FACTS_FILE)
    }

    /// The user's settings.
    pub(super) fn settings(&self) -> PathBuf {
        self.at(GROUP_FOLDER).join(SETTINGS_FILE)
    }

    /// The group's password.
    pub(super) fn password(&self) -> PathBuf {
        self.at(PASSWORD_FOLDER).join("password")
    }

    /// The one that others may still go by.
    pub(super) fn former_password(&self) -> PathBuf {
        self.at(PASSWORD_FOLDER).join(FORMER_PASSWORD)
    }

    /// The password of the internal user.
    pub(super) fn internal_password(&self) -> PathBuf {
        self.at(INTERNAL_FOLDER).join("password")
    }

    /// The user's users.
    pub(super) fn users(&self) -> PathBuf {
        self.at(USERS_FOLDER).join("users.acl")
    }

    /// A file of the certificates: `tls.crt`, `tls.key` or `ca.crt`.
    pub(super) fn tls(&self, name: &str) -> PathBuf {
        self.at(TLS_FOLDER).join(name)
    }

    /// A file of the pod's account: `token`, `ca.crt` or `namespace`.
    pub(super) fn account(&self, name: &str) -> PathBuf {
        self.at(ACCOUNT_FOLDER).join(name)
    }

    /// The folder of the data.
    pub(super) fn data(&self) -> PathBuf {
        self.at(DATA_FOLDER)
    }

    /// What the server reads at its start.
    pub(super) fn server_conf(&self) -> PathBuf {
        self.data().join("redoubt.conf")
    }

    /// Who may come in, as the server reads it.
    pub(super) fn acl_file(&self) -> PathBuf {
        self.data().join("redoubt.acl")
    }

    /// What a sentinel without data reads, and writes.
    pub(super) fn witness_conf(&self) -> PathBuf {
        self.data().join("sentinel.conf")
    }

    /// What the sentinel beside a server remembers.
    pub(super) fn sentinel_state(&self) -> PathBuf {
        self.data().join(format!("sentinel-{}.conf", crate::facts::SENTINEL_PORT))
    }
}
