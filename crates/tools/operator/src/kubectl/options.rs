//! The command line of `kubectl redoubt`.

use lexopt::{Arg, Parser, ValueExt};
use std::ffi::OsString;
use std::path::PathBuf;

/// The text of `--help`.
pub(super) const HELP: &str = "\
Inspect and manage Redoubt groups in Kubernetes.

Usage: kubectl redoubt COMMAND NAME [OPTIONS]

  status NAME              Show the primary, the replication state and any problems
  promote NAME POD         Make the server in POD the primary
  restart NAME             Replace the pods one at a time, the primary last
  fence NAME POD [--off]   Stop a server but keep its pod and data; --off starts it again

NAME is the name of the group's custom resource, of any kind. Use KIND/NAME if it is ambiguous.

  -n, --namespace NAMESPACE
      --context CONTEXT
      --kubeconfig FILE
  -h, --help               Print this help
  -V, --version            Print the version
";

/// The subcommand to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subcommand {
    Help,
    Version,
    Status,
    Promote(String),
    Restart,
    Fence { pod: String, is_off: bool },
}

/// The name of the group and the connection options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupLocator {
    pub(super) name: String,
    pub(super) namespace: Option<String>,
    pub(super) context: Option<String>,
    pub(super) kubeconfig: Option<PathBuf>,
}

/// Parses the arguments that follow `kubectl redoubt`.
///
/// # Errors
/// Returns a one-line message that identifies the invalid argument.
pub(super) fn parse(args: &[OsString]) -> Result<(Subcommand, GroupLocator), String> {
    let mut locator = GroupLocator::default();
    let (mut values, mut is_off) = (Vec::new(), false);
    let mut parser = Parser::from_args(args);
    while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
        let name = match argument {
            Arg::Value(word) => {
                values.push(text(word)?);
                continue;
            }
            Arg::Short(character) => format!("-{character}"),
            Arg::Long(name) => format!("--{name}"),
        };
        let mut value = || parser.value().map_err(|error| error.to_string());
        match name.as_str() {
            "-h" | "--help" => return Ok((Subcommand::Help, locator)),
            "-V" | "--version" => return Ok((Subcommand::Version, locator)),
            "-n" | "--namespace" => locator.namespace = Some(text(value()?)?),
            "--context" => locator.context = Some(text(value()?)?),
            "--kubeconfig" => locator.kubeconfig = Some(value()?.into()),
            "--off" => is_off = true,
            _ => return Err(format!("invalid option '{name}'")),
        }
    }
    let mut values = values.into_iter();
    let Some(command) = values.next() else { return Ok((Subcommand::Help, locator)) };
    let mut next = |what| values.next().ok_or_else(|| format!("{command} requires {what}"));
    if !["status", "promote", "restart", "fence"].contains(&command.as_str()) {
        return Err(format!("unknown command '{command}'"));
    }
    locator.name = next("the name of a group")?;
    let subcommand = match command.as_str() {
        "promote" => Subcommand::Promote(next("the name of a pod")?),
        "fence" => Subcommand::Fence { pod: next("the name of a pod")?, is_off },
        "restart" => Subcommand::Restart,
        _ => Subcommand::Status,
    };
    if is_off && !matches!(subcommand, Subcommand::Fence { .. }) {
        return Err("--off is only valid with the fence command".to_owned());
    }
    match values.next() {
        Some(word) => Err(format!("unexpected argument '{word}'")),
        None => Ok((subcommand, locator)),
    }
}

fn text(word: OsString) -> Result<String, String> {
    word.string().map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<(Subcommand, GroupLocator), String> {
        parse(&line.split_whitespace().map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn options_can_appear_anywhere() {
        let (subcommand, locator) =
            read("-n production promote redis-ha --context a rfr-1").unwrap();
        assert_eq!(subcommand, Subcommand::Promote("rfr-1".to_owned()));
        assert_eq!(
            (locator.name.as_str(), locator.namespace.as_deref()),
            ("redis-ha", Some("production"))
        );
        let fence = |is_off| Subcommand::Fence { pod: "pod".to_owned(), is_off };
        assert_eq!(read("fence redis-ha pod").unwrap().0, fence(false));
        assert_eq!(read("fence redis-ha pod --off").unwrap().0, fence(true));
        assert_eq!(read("").unwrap().0, Subcommand::Help);
    }

    #[test]
    fn error_names_the_invalid_argument() {
        for (line, word) in [
            ("stats redis-ha", "stats"),
            ("status", "status"),
            ("promote redis-ha", "pod"),
            ("status redis-ha pod", "pod"),
            ("restart redis-ha --off", "--off"),
            ("status redis-ha --wide", "--wide"),
            ("status redis-ha -n", "-n"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(word) && !error.contains('\n'), "{line}: {error}");
        }
    }
}
