//! The command line of the agent, and what its pod tells it by the environment.

use crate::facts::MEMORY_LIMIT_VARIABLE;
use base::Millis;
use lexopt::{Arg, Parser, ValueExt};
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;

pub(super) const HELP: &str = "\
Usage: redoubt-operator instance [--root DIR] [--old-password SECONDS]

Runs the Redoubt server of a pod: starts it as the group wants it, applies what changes, and
answers at port 8181 to /startup, /live, /ready and /status.

  --root DIR              look for all files under DIR: for trying it without Kubernetes
  --old-password SECONDS  how long clients may still log in by a password that was replaced,
                          once all servers know the new one (3600)

Environment: POD_NAME, POD_IP, POD_NAMESPACE, and REDOUBT_MEMORY_LIMIT in bytes.
";

/// How long clients may still log in by a password that was replaced.
const OLD_PASSWORD_MS: Millis = Millis(3_600_000);

/// What the agent was started with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Options {
    /// The folder under which everything lies.
    pub(super) root: PathBuf,
    /// How long a password that was replaced is still good.
    pub(super) old_password: Millis,
    /// The name of the pod.
    pub(super) pod: String,
    /// The address of the pod, if it is told.
    pub(super) ip: Option<IpAddr>,
    /// The namespace of the pod, if it is told.
    pub(super) namespace: Option<String>,
    /// The memory limit of the container, in bytes.
    pub(super) memory_limit: Option<u64>,
}

impl Options {
    /// The address to listen on, if that is not every address of the machine: a pod that is told a loopback address
    /// shares the machine with others like it.
    pub(super) fn own_address(&self) -> Option<IpAddr> {
        self.ip.filter(IpAddr::is_loopback)
    }

    /// Where the agent reaches its server.
    pub(super) fn server_host(&self) -> String {
        self.own_address().map_or_else(|| "127.0.0.1".to_owned(), |ip| ip.to_string())
    }
}

/// Reads the command line; `None` if it asks for help.
///
/// # Errors
/// One line.
pub(super) fn parse(words: &[OsString]) -> Result<Option<Options>, String> {
    let told = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    parse_with(words, &told).map_err(|error| error.to_string())
}

fn parse_with(
    words: &[OsString],
    told: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<Options>, lexopt::Error> {
    let mut options = Options {
        root: PathBuf::from("/"),
        old_password: OLD_PASSWORD_MS,
        pod: told("POD_NAME").or_else(|| told("HOSTNAME")).unwrap_or_default(),
        ip: None,
        namespace: told("POD_NAMESPACE"),
        memory_limit: told(MEMORY_LIMIT_VARIABLE).and_then(|bytes| bytes.parse().ok()),
    };
    let mut parser = Parser::from_args(words);
    while let Some(argument) = parser.next()? {
        match argument {
            Arg::Long("root") => options.root = parser.value()?.into(),
            Arg::Long("old-password") => {
                let seconds: u32 = parser.value()?.parse()?;
                options.old_password = Millis(u64::from(seconds) * 1000);
            }
            Arg::Long("help") | Arg::Short('h') => return Ok(None),
            _ => return Err(argument.unexpected()),
        }
    }
    if options.pod.is_empty() {
        return Err("POD_NAME does not say which pod this is".into());
    }
    if let Some(ip) = told("POD_IP") {
        let wrong = |_| lexopt::Error::from(format!("POD_IP is no address: '{ip}'"));
        options.ip = Some(ip.parse().map_err(wrong)?);
    }
    Ok(Some(options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_is_told_who_it_is() {
        let parse = |words: &[&str], environment: &[(&str, &str)]| {
            let words: Vec<OsString> = words.iter().map(OsString::from).collect();
            let told = |name: &str| {
                environment
                    .iter()
                    .find(|(key, _)| *key == name)
                    .map(|(_, value)| (*value).to_owned())
            };
            parse_with(&words, &told).map_err(|error| error.to_string())
        };
        let pod = [("POD_NAME", "db-0"), ("POD_IP", "10.1.2.3")];
        let options = parse(&["--root", "/x", "--old-password", "5"], &pod).unwrap().unwrap();
        assert_eq!((options.pod.as_str(), options.old_password), ("db-0", Millis(5000)));
        assert_eq!(options.server_host(), "127.0.0.1");
        let shared = parse(&[], &[("POD_NAME", "db-0"), ("POD_IP", "127.0.0.7")]).unwrap().unwrap();
        assert_eq!(shared.server_host(), "127.0.0.7");
        assert_eq!(parse(&["--help"], &pod), Ok(None));
        assert!(parse(&[], &[]).unwrap_err().contains("POD_NAME"));
        assert!(parse(&[], &[("POD_NAME", "a"), ("POD_IP", "x")]).unwrap_err().contains("'x'"));
        assert!(parse(&["--rot", "x"], &pod).is_err());
    }
}
