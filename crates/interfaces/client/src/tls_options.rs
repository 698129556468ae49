//! The TLS options of client tools: `--tls` and related options, as in redis-cli and redis-benchmark.

use crate::OptionError;
use crate::connection_config::shell_word;
use std::path::PathBuf;
use transport::tls::{Authorities, ClientTlsOptions, Connector, Pair, ProtocolConfig};

/// Parsed TLS command-line options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub struct TlsOptions {
    /// Whether connections use TLS.
    pub is_on: bool,
    /// The server name to send (SNI).
    pub name: Option<String>,
    /// Whether the server's certificate must be valid for `name`.
    verifies_name: bool,
    /// Whether the certificate must be valid for the host of each connection, if there is no `name`.
    pub(crate) verifies_host: bool,
    /// Whether certificate verification is disabled (`--insecure`).
    is_insecure: bool,
    certificate: String,
    key: String,
    authorities: Authorities,
    protocol_config: ProtocolConfig,
}

impl TlsOptions {
    /// Applies an option without a value. Returns false if `name` is not such a TLS option.
    pub fn set_flag(&mut self, name: &str) -> bool {
        let flag = match name {
            "--tls" => &mut self.is_on,
            "--insecure" => &mut self.is_insecure,
            "--verify-sni" => &mut self.verifies_name,
            _ => return false,
        };
        *flag = true;
        true
    }

    /// Applies an option with a value. Returns false if `name` is not such a TLS option.
    pub fn set_value(&mut self, name: &str, value: &str) -> bool {
        match name {
            "--sni" => self.name = Some(value.to_owned()),
            "--cacert" => self.authorities.file = Some(value.into()),
            "--cacertdir" => self.authorities.directory = Some(value.into()),
            "--cert" => value.clone_into(&mut self.certificate),
            "--key" => value.clone_into(&mut self.key),
            "--tls-ciphers" => value.clone_into(&mut self.protocol_config.ciphers),
            "--tls-ciphersuites" => value.clone_into(&mut self.protocol_config.ciphersuites),
            _ => return false,
        }
        true
    }

    /// Turns on `--verify-sni` if there is a name and certificates are verified.
    pub(crate) fn verify_name(&mut self) {
        self.verifies_name |= self.name.is_some() && !self.is_insecure;
    }

    /// Returns whether a certificate for any name would be accepted, although the user has not asked for that.
    pub(crate) fn ignores_names(&self) -> bool {
        self.is_on && !self.is_insecure && !self.verifies_host && self.name.is_none()
    }

    /// Formats the options as command-line arguments, each preceded by a space.
    pub(crate) fn arguments(&self) -> String {
        let mut arguments = String::new();
        for (name, is_set) in [
            ("--tls", self.is_on),
            ("--insecure", self.is_insecure),
            ("--verify-sni", self.verifies_name),
        ] {
            if is_set {
                arguments.extend([" ", name]);
            }
        }
        let path = |path: &Option<PathBuf>| {
            path.as_ref().map(|path| path.display().to_string()).unwrap_or_default()
        };
        for (name, value) in [
            ("--sni", self.name.clone().unwrap_or_default()),
            ("--cacert", path(&self.authorities.file)),
            ("--cacertdir", path(&self.authorities.directory)),
            ("--cert", self.certificate.clone()),
            ("--key", self.key.clone()),
            ("--tls-ciphers", self.protocol_config.ciphers.clone()),
            ("--tls-ciphersuites", self.protocol_config.ciphersuites.clone()),
        ] {
            if !value.is_empty() {
                arguments.extend([" ", name, " ", &shell_word(&value)]);
            }
        }
        arguments
    }

    /// Returns the TLS connector, or `None` if TLS is disabled.
    ///
    /// # Errors
    /// Returns an error if an option is invalid.
    pub fn connector(&self) -> Result<Option<Connector>, OptionError> {
        if !self.is_on {
            return Ok(None);
        }
        if self.verifies_name && (self.name.is_none() || self.is_insecure) {
            return Err(OptionError::UnverifiableName);
        }
        if self.verifies_host && self.is_insecure {
            return Err(OptionError::UnverifiableHost);
        }
        let has_pair = !self.certificate.is_empty() || !self.key.is_empty();
        let certificate = self.certificate.clone().into();
        let key = self.key.clone().into();
        let rules = ClientTlsOptions {
            pair: has_pair.then(|| Pair { certificate, key, password: Vec::new() }),
            authorities: (!self.is_insecure).then(|| self.authorities.clone()),
            protocol_config: self.protocol_config.clone(),
        };
        let connector = Connector::new(&rules)?;
        let verifies = self.verifies_name || self.verifies_host;
        Ok(Some(if verifies { connector } else { connector.without_name_check() }))
    }
}
