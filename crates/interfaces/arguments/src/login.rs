//! The options with which a tool connects to servers: credentials and TLS.

use base::HostPort;
use clap::{ArgMatches, Args};
use client::Login;
use std::ffi::{OsStr, OsString};
use thiserror::Error;

/// The command-line form of a [`Login`].
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection options")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub struct LoginArgs {
    /// User name for all servers
    #[arg(long)]
    user: Option<String>,
    #[arg(long, help = "Password for all servers [env: REDISCLI_AUTH]")]
    password: Option<String>,
    /// Read the password from FILE for each connection, to allow rotation
    #[arg(long, value_name = "FILE")]
    password_file: Option<String>,
    /// Connect with TLS
    #[arg(long)]
    tls: bool,
    /// Trusted CA certificates [default: the system's]
    #[arg(long, value_name = "FILE")]
    cacert: Option<String>,
    /// Client certificate
    #[arg(long, value_name = "FILE")]
    cert: Option<String>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE")]
    key: Option<String>,
    /// Server name to send (SNI); the certificate must match it
    #[arg(long, value_name = "NAME")]
    sni: Option<String>,
    /// Without --sni: the certificate of each node must match its host name or address
    #[arg(long)]
    verify_host: bool,
    /// Do not verify the server certificate
    #[arg(long)]
    insecure: bool,
    /// Implied by --sni; accepted as in redoubt cli
    #[arg(long, hide = true)]
    verify_sni: bool,
    /// User name for sentinels, if it differs
    #[arg(long, value_name = "USER")]
    sentinel_user: Option<String>,
    #[arg(long, value_name = "PASSWORD")]
    #[arg(help = "Password for sentinels, if it differs [env: REDOUBT_SENTINEL_AUTH]")]
    sentinel_password: Option<String>,
    /// Read the password for sentinels from FILE
    #[arg(long, value_name = "FILE")]
    sentinel_password_file: Option<String>,
    /// Server name of sentinels, if it differs
    #[arg(long, value_name = "NAME")]
    sentinel_sni: Option<String>,
}

/// An argument that is neither `HOST:PORT` nor a valid URI.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct AddressError(String);

impl LoginArgs {
    /// Returns the login that the options specify.
    pub fn login(&self) -> Login {
        let mut login = Login::default();
        for (name, is_set) in [
            ("--tls", self.tls),
            ("--insecure", self.insecure),
            ("--verify-sni", self.verify_sni),
            ("--verify-host", self.verify_host),
        ] {
            if is_set {
                login.set_flag(name);
            }
        }
        for (name, value) in [
            ("--user", &self.user),
            ("--password", &self.password),
            ("--password-file", &self.password_file),
            ("--cacert", &self.cacert),
            ("--cert", &self.cert),
            ("--key", &self.key),
            ("--sni", &self.sni),
            ("--sentinel-user", &self.sentinel_user),
            ("--sentinel-password", &self.sentinel_password),
            ("--sentinel-password-file", &self.sentinel_password_file),
            ("--sentinel-sni", &self.sentinel_sni),
        ] {
            if let Some(value) = value {
                login.set_value(name, value);
            }
        }
        login
    }

    /// Parses the values of the positional argument `id` that `is_address` selects, and returns them with the login.
    /// If both a URI and an option specify the user or the password, the later one on the command line wins.
    ///
    /// # Errors
    /// Returns an error for the first invalid address.
    pub fn with_addresses(
        &self,
        matches: &ArgMatches,
        id: &str,
        is_address: impl Fn(&OsStr) -> bool,
    ) -> Result<(Login, Vec<HostPort>), AddressError> {
        let mut login = self.login();
        let mut addresses = Vec::new();
        let values = matches.get_many::<OsString>(id).into_iter().flatten();
        let values = values.zip(matches.indices_of(id).into_iter().flatten());
        for (text, index) in values.filter(|(text, _)| is_address(text)) {
            addresses.push(
                login
                    .take_address(&text.to_string_lossy())
                    .map_err(|error| AddressError(error.to_string()))?,
            );
            for (option, value) in [("user", &self.user), ("password", &self.password)] {
                if let Some(value) = value
                    && matches.index_of(option) > Some(index)
                {
                    login.set_value(&format!("--{option}"), value);
                }
            }
        }
        Ok((login, addresses))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{CommandFactory, FromArgMatches, Parser};

    #[derive(Parser)]
    struct Tool {
        addresses: Vec<OsString>,
        #[command(flatten)]
        login: LoginArgs,
    }

    fn read(line: &str) -> Login {
        let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let interpret = |matches: &ArgMatches| {
            let tool = Tool::from_arg_matches(matches)?;
            Ok(tool.login.with_addresses(matches, "addresses", |_| true).unwrap().0)
        };
        crate::parse(Tool::command(), "tool", &args, interpret).unwrap()
    }

    #[test]
    fn every_option_reaches_the_login() {
        let command = LoginArgs::augment_args(clap::Command::new("tool"));
        for arg in command.get_arguments() {
            let name = format!("--{}", arg.get_long().unwrap());
            let mut expected = Login::default();
            if arg.get_action().takes_values() {
                assert!(expected.set_value(&name, "-7"), "{name}");
                assert_eq!(read(&format!("{name} -7")), expected);
            } else {
                assert!(expected.set_flag(&name), "{name}");
                assert_eq!(read(&name), expected);
            }
        }
    }

    #[test]
    fn the_later_credentials_win() {
        for (line, expected) in [
            ("--password a redis://u:b@h", "--user u --password b"),
            ("redis://u:b@h --password a", "--user u --password a"),
            ("--password c redis://u:b@h --password a h:1", "--user u --password a"),
            ("redis://u:b@h --user v --password a redis://:c@h", "--user v --password c"),
        ] {
            assert_eq!(read(line), read(expected), "{line}");
        }
    }
}
