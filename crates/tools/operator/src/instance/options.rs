//! The agent's command line and environment variables.

use crate::facts::MEMORY_LIMIT_VARIABLE;
use base::Millis;
use lexopt::{Arg, Parser, ValueExt};
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;

pub(super) const HELP: &str = "\
Usage: redoubt-operator instance [--root DIR] [--old-password SECONDS]

Run the agent of a pod. It starts the Redoubt server, applies configuration changes, and serves
/startup, /live, /ready and /status on port 8181.

  --root DIR              Resolve all paths under DIR, for testing without Kubernetes
  --old-password SECONDS  How long the previous password remains valid after all servers
                          accept the new one [default: 3600]

Environment: POD_NAME, POD_IP, POD_NAMESPACE, and REDOUBT_MEMORY_LIMIT in bytes.
";

/// The default grace period during which clients can still authenticate with the previous password.
const OLD_PASSWORD_MS: Millis = Millis(3_600_000);

/// The agent's options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Options {
    /// The root directory of all paths.
    pub(super) root: PathBuf,
    /// How long the previous password remains valid.
    pub(super) old_password: Millis,
    /// The name of the pod.
    pub(super) pod: String,
    /// The IP address of the pod, if specified.
    pub(super) ip: Option<IpAddr>,
    /// The namespace of the pod, if specified.
    pub(super) namespace: Option<String>,
    /// The memory limit of the container, in bytes.
    pub(super) memory_limit: Option<u64>,
}

impl Options {
    /// Returns the address to bind, or `None` for all addresses. A pod with a loopback address shares its host with
    /// other such pods.
    pub(super) fn own_address(&self) -> Option<IpAddr> {
        self.ip.filter(IpAddr::is_loopback)
    }

    /// Returns the host at which the agent connects to its server.
    pub(super) fn server_host(&self) -> String {
        self.own_address().map_or_else(|| "127.0.0.1".to_owned(), |ip| ip.to_string())
    }
}

/// Parses the command line. Returns `None` for `--help`.
///
/// # Errors
/// Returns a message if an argument or an environment variable is invalid.
pub(super) fn parse(args: &[OsString]) -> Result<Option<Options>, String> {
    let env_var = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    parse_with(args, &env_var).map_err(|error| error.to_string())
}

fn parse_with(
    args: &[OsString],
    env_var: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<Options>, lexopt::Error> {
    let mut options = Options {
        root: PathBuf::from("/"),
        old_password: OLD_PASSWORD_MS,
        pod: env_var("POD_NAME").or_else(|| env_var("HOSTNAME")).unwrap_or_default(),
        ip: None,
        namespace: env_var("POD_NAMESPACE"),
        memory_limit: env_var(MEMORY_LIMIT_VARIABLE).and_then(|bytes| bytes.parse().ok()),
    };
    let mut parser = Parser::from_args(args);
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
        return Err("cannot determine the pod name: POD_NAME is not set".into());
    }
    if let Some(ip) = env_var("POD_IP") {
        let wrong = |_| lexopt::Error::from(format!("POD_IP is not a valid IP address: '{ip}'"));
        options.ip = Some(ip.parse().map_err(wrong)?);
    }
    Ok(Some(options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_identity_comes_from_the_environment() {
        let parse = |args: &[&str], environment: &[(&str, &str)]| {
            let args: Vec<OsString> = args.iter().map(OsString::from).collect();
            let env_var = |name: &str| {
                environment
                    .iter()
                    .find(|(key, _)| *key == name)
                    .map(|(_, value)| (*value).to_owned())
            };
            parse_with(&args, &env_var).map_err(|error| error.to_string())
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
