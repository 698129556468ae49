//! The options of client programs that are about TLS: `--tls` and its kin, as in redis-cli and redis-benchmark.

use crate::way::shell_word;
use std::path::PathBuf;
use transport::tls::{Authorities, ClientRules, Connector, Pair, Speech};

/// What the options say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secure {
    /// Connections are encrypted.
    pub is_on: bool,
    /// The server name to send (SNI).
    pub name: Option<String>,
    /// The server's certificate must be valid for that name.
    verifies_name: bool,
    /// Every server is believed.
    is_credulous: bool,
    certificate: String,
    key: String,
    authorities: Authorities,
    speech: Speech,
}

impl Secure {
    /// Takes an option that stands alone; false if it is none of these.
    pub fn set_flag(&mut self, name: &str) -> bool {
        let flag = match name {
            "--tls" => &mut self.is_on,
            "--insecure" => &mut self.is_credulous,
            "--verify-sni" => &mut self.verifies_name,
            _ => return false,
        };
        *flag = true;
        true
    }

    /// Takes an option with the word behind it; false if it is none of these.
    pub fn set_value(&mut self, name: &str, value: &str) -> bool {
        match name {
            "--sni" => self.name = Some(value.to_owned()),
            "--cacert" => self.authorities.file = Some(value.into()),
            "--cacertdir" => self.authorities.directory = Some(value.into()),
            "--cert" => value.clone_into(&mut self.certificate),
            "--key" => value.clone_into(&mut self.key),
            "--tls-ciphers" => value.clone_into(&mut self.speech.ciphers),
            "--tls-ciphersuites" => value.clone_into(&mut self.speech.ciphersuites),
            _ => return false,
        }
        true
    }

    /// Turns on `--verify-sni` if there is a name and certificates are verified.
    pub(crate) fn verify_name(&mut self) {
        self.verifies_name |= self.name.is_some() && !self.is_credulous;
    }

    /// The options that say the same, each with a blank in front of it.
    pub(crate) fn words(&self) -> String {
        let mut words = String::new();
        for (name, is_set) in [
            ("--tls", self.is_on),
            ("--insecure", self.is_credulous),
            ("--verify-sni", self.verifies_name),
        ] {
            if is_set {
                words.extend([" ", name]);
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
            ("--tls-ciphers", self.speech.ciphers.clone()),
            ("--tls-ciphersuites", self.speech.ciphersuites.clone()),
        ] {
            if !value.is_empty() {
                words.extend([" ", name, " ", &shell_word(&value)]);
            }
        }
        words
    }

    /// What encrypts connections, if they are to be encrypted.
    ///
    /// # Errors
    /// The text of which option cannot be followed.
    pub fn connector(&self) -> Result<Option<Connector>, String> {
        if !self.is_on {
            return Ok(None);
        }
        if self.verifies_name && (self.name.is_none() || self.is_credulous) {
            return Err(
                "--verify-sni requires --sni NAME and cannot be used with --insecure".to_owned()
            );
        }
        let has_pair = !self.certificate.is_empty() || !self.key.is_empty();
        let (certificate, key) = (self.certificate.clone().into(), self.key.clone().into());
        let rules = ClientRules {
            pair: has_pair.then(|| Pair { certificate, key, password: Vec::new() }),
            authorities: (!self.is_credulous).then(|| self.authorities.clone()),
            speech: self.speech.clone(),
        };
        let connector = Connector::new(&rules).map_err(|error| error.to_string())?;
        Ok(Some(if self.verifies_name { connector } else { connector.without_name_check() }))
    }
}
