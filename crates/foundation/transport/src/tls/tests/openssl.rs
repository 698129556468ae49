//! Runs the `openssl` command, which creates the files of these tests and serves as their oracle.

use super::super::{Authorities, ClientTlsOptions, Pair, ServerTlsOptions};
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use tempfile::TempDir;

/// The extension of a CA certificate.
pub(super) const CA: &str = "basicConstraints=critical,CA:TRUE";
/// The extension of any other certificate.
pub(super) const LEAF: &str = "basicConstraints=CA:FALSE";

/// A temporary directory in which `openssl` runs.
pub(super) struct OpenSsl(TempDir);

impl OpenSsl {
    pub(super) fn new() -> OpenSsl {
        OpenSsl(tempfile::tempdir().unwrap())
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(super) fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }

    pub(super) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).unwrap();
    }

    /// Concatenates the certificates with these space-separated names into one file.
    pub(super) fn bundle(&self, file: &str, names: &str) {
        let parts = names.split_whitespace().map(|name| self.read(&format!("{name}.crt")));
        self.write(file, parts.collect::<Vec<_>>().concat());
    }

    pub(super) fn try_run(&self, arguments: &str) -> Output {
        let mut command = Command::new("openssl");
        command.args(arguments.split_whitespace()).current_dir(self.0.path());
        command.env("OPENSSL_CONF", "/dev/null").output().expect("these tests require openssl")
    }

    pub(super) fn run(&self, arguments: &str) -> String {
        let Output { status, stdout, stderr } = self.try_run(arguments);
        assert!(status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&stderr));
        String::from_utf8(stdout).unwrap()
    }

    /// Creates `NAME.crt`, valid for 30 days, and a P-256 key unless `NAME.key` exists. An empty
    /// `issuer` makes it self-signed. `extensions` are separated by spaces.
    pub(super) fn issue(&self, name: &str, issuer: &str, extensions: &str, options: &str) {
        let key = format!("{name}.key");
        if !self.path(&key).exists() {
            self.write(&key, rcgen::KeyPair::generate().unwrap().serialize_pem());
        }
        let extensions = extensions.replace(' ', "\n");
        self.write("req.cnf", format!("[req]\ndistinguished_name=dn\n[dn]\n[ext]\n{extensions}\n"));
        let signer = match issuer {
            "" => String::new(),
            _ => format!("-CA {issuer}.crt -CAkey {issuer}.key"),
        };
        self.run(&format!(
            "req -new -x509 -config req.cnf -extensions ext -key {key} -subj /CN={name} -days 30 \
             {signer} {options} -out {name}.crt"
        ));
    }

    pub(super) fn pair(&self, name: &str) -> Pair {
        let path = |extension: &str| self.path(&format!("{name}.{extension}"));
        Pair { certificate: path("crt"), key: path("key"), password: Vec::new() }
    }

    pub(super) fn trusting(&self, file: &str) -> Authorities {
        Authorities { file: Some(self.path(file)), directory: None }
    }

    /// Returns the rules of a server and a client that both use `pair` and trust `ca_file`.
    pub(super) fn both_sides(
        &self,
        pair: Pair,
        ca_file: &str,
    ) -> (ServerTlsOptions, ClientTlsOptions) {
        let authorities = self.trusting(ca_file);
        let client = ClientTlsOptions {
            pair: Some(pair.clone()),
            authorities: Some(authorities.clone()),
            ..ClientTlsOptions::default()
        };
        (ServerTlsOptions { pair, authorities, ..ServerTlsOptions::default() }, client)
    }
}
