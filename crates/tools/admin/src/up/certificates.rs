//! The certificates of a group with TLS, in its `tls` directory. Only their owner can read the files.
//!
//! ```text
//! ca.crt, ca.key            the group's CA, which all clients and nodes trust
//! node.crt, node.key        the certificate that every node presents to clients and to other nodes
//! client.crt, client.key    the client certificate
//! ```
//!
//! The CA and the client certificate are created only once, because users copy them elsewhere. The node certificate is
//! reissued at every start, because it contains the addresses on which the nodes listen.

use super::files::cannot;
use super::plan::Plan;
use conf::rewrite::file;
use std::fs;
use std::path::{Path, PathBuf};
use transport::tls::authority::{Authority, IssuedCertificate, Lifetime};
use transport::tls::{Authorities, ClientTlsOptions, Connector, Pair};

/// The TLS settings of a node, with paths relative to the node's directory.
pub(super) const FILES: [(&str, &str); 3] = [
    ("tls-cert-file", "../tls/node.crt"),
    ("tls-key-file", "../tls/node.key"),
    ("tls-ca-cert-file", "../tls/ca.crt"),
];

/// The directory with the certificates of a group.
#[derive(Clone, Debug)]
pub(super) struct Certificates(PathBuf);

impl Certificates {
    /// Returns the certificates of the group in `dir`, which must be an absolute path.
    pub(super) fn of(dir: &Path) -> Certificates {
        Certificates(dir.join("tls"))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Creates any missing certificates and reissues the node certificate.
    ///
    /// # Errors
    /// Returns an error if a certificate cannot be generated, read or written.
    pub(super) fn generate(&self, plan: &Plan) -> Result<(), String> {
        fs::create_dir_all(&self.0).map_err(|error| cannot("create", &self.0, &error))?;
        let authority = self.authority(&plan.name)?;
        let bound = plan.bind.iter().map(|word| word.trim_start_matches('-'));
        let named = bound.filter(|word| !word.contains('*')).chain([plan.host.as_str()]);
        let mut hosts: Vec<&str> =
            ["localhost", "127.0.0.1", "::1"].into_iter().chain(named).collect();
        hosts.sort_unstable();
        hosts.dedup();
        self.write_pair(
            "node",
            &authority.issue("node", &hosts, Lifetime::Unlimited).map_err(text)?,
        )?;
        if !self.path("client.key").exists() {
            self.write_pair(
                "client",
                &authority.issue("client", &[], Lifetime::Unlimited).map_err(text)?,
            )?;
        }
        Ok(())
    }

    /// Gives `other` the CA of this group, unless it has one. Creates the CA if necessary.
    ///
    /// # Errors
    /// Returns an error if the CA cannot be generated, read or written.
    pub(super) fn share_authority(&self, group: &str, other: &Certificates) -> Result<(), String> {
        for dir in [&self.0, &other.0] {
            fs::create_dir_all(dir).map_err(|error| cannot("create", dir, &error))?;
        }
        let authority = self.authority(group)?;
        if other.path("ca.crt").exists() {
            return Ok(());
        }
        other.write("ca.key", &authority.key())?;
        other.write("ca.crt", authority.certificate())
    }

    fn authority(&self, group: &str) -> Result<Authority, String> {
        // This name is the subject of existing CA certificates, so it must not change.
        let name = format!("authority of {group}");
        let certificate = self.path("ca.crt");
        let key = self.path("ca.key");
        if certificate.exists() && key.exists() {
            let read = |path: &Path| {
                fs::read_to_string(path).map_err(|error| cannot("read", path, &error))
            };
            let known = Authority::known(&name, &read(&certificate)?, &read(&key)?);
            return known.map_err(|error| format!("{}: {error}", key.display()));
        }
        let authority = Authority::new(&name).map_err(text)?;
        self.write("ca.key", &authority.key())?;
        self.write("ca.crt", authority.certificate())?;
        Ok(authority)
    }

    fn write_pair(&self, name: &str, issued: &IssuedCertificate) -> Result<(), String> {
        self.write(&format!("{name}.key"), &issued.key)?;
        self.write(&format!("{name}.crt"), &issued.certificate)
    }

    fn write(&self, name: &str, text: &str) -> Result<(), String> {
        let path = self.path(name);
        file::replace(&path, text.as_bytes()).map_err(|error| cannot("write", &path, &error))
    }

    /// Returns a TLS connector that uses the client certificate.
    ///
    /// # Errors
    /// Returns an error if the certificate files cannot be loaded.
    pub(super) fn connector(&self) -> Result<Connector, String> {
        let certificate = self.path("client.crt");
        let key = self.path("client.key");
        let rules = ClientTlsOptions {
            pair: Some(Pair { certificate, key, password: Vec::new() }),
            authorities: Some(Authorities { file: Some(self.path("ca.crt")), directory: None }),
            ..ClientTlsOptions::default()
        };
        Connector::new(&rules).map_err(text)
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
