//! The agent's command line and environment variables.

use crate::facts::MEMORY_LIMIT_VARIABLE;
use arguments::invalid;
use base::Millis;
use clap::{Command, CommandFactory, Error, FromArgMatches, Parser};
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;

const DESCRIPTION: &str = "\
Run the agent of a pod. It starts the Redoubt server, applies configuration changes, and serves
/startup, /live, /ready and /status on port 8181.

Environment: POD_NAME, POD_IP, POD_NAMESPACE, and REDOUBT_MEMORY_LIMIT in bytes.";

#[derive(Parser)]
#[command(name = "instance", about = "Run the agent and the server of a pod, as its first process")]
#[command(long_about = DESCRIPTION)]
struct CommandLine {
    /// Resolve all paths under DIR, for testing without Kubernetes
    #[arg(long, value_name = "DIR", value_parser = arguments::path(), default_value = "/")]
    root: PathBuf,
    /// How long the previous password remains valid after all servers accept
    /// the new one
    #[arg(long, value_name = "SECONDS", default_value = "3600", verbatim_doc_comment)]
    old_password: u32,
}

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

/// Returns the definition of the command line.
pub fn command() -> Command {
    CommandLine::command()
}

/// Parses the command line and the environment.
pub(super) fn parse(args: &[OsString]) -> Result<Options, Error> {
    parse_with(args, &|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

fn parse_with(
    args: &[OsString],
    env_var: &dyn Fn(&str) -> Option<String>,
) -> Result<Options, Error> {
    arguments::parse(command(), "redoubt-operator instance", args, |matches| {
        let line = CommandLine::from_arg_matches(matches)?;
        let pod = env_var("POD_NAME").or_else(|| env_var("HOSTNAME"));
        let ip = env_var("POD_IP").map(|ip| {
            ip.parse().map_err(|_| invalid(format!("POD_IP is not a valid IP address: '{ip}'")))
        });
        Ok(Options {
            root: line.root,
            old_password: Millis(u64::from(line.old_password) * 1000),
            pod: pod
                .ok_or_else(|| invalid("cannot determine the pod name: POD_NAME is not set"))?,
            ip: ip.transpose()?,
            namespace: env_var("POD_NAMESPACE"),
            memory_limit: env_var(MEMORY_LIMIT_VARIABLE).and_then(|bytes| bytes.parse().ok()),
        })
    })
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
        let options = parse(&["--root", "/x", "--old-password", "5"], &pod).unwrap();
        assert_eq!((options.pod.as_str(), options.old_password), ("db-0", Millis(5000)));
        assert_eq!(options.server_host(), "127.0.0.1");
        let shared = parse(&[], &[("POD_NAME", "db-0"), ("POD_IP", "127.0.0.7")]).unwrap();
        assert_eq!(shared.server_host(), "127.0.0.7");
        assert_eq!((shared.root, shared.old_password), ("/".into(), Millis(3_600_000)));
        assert!(parse(&["--help"], &[]).unwrap_err().starts_with(DESCRIPTION));
        assert!(parse(&[], &[]).unwrap_err().contains("POD_NAME"));
        assert!(parse(&[], &[("POD_NAME", "a"), ("POD_IP", "x")]).unwrap_err().contains("'x'"));
        assert!(parse(&["--rot", "x"], &pod).is_err());
    }
}
