//! The command line of `kubectl redoubt`.
//!
//! The command is a positional argument, because every option may precede it.

use arguments::invalid;
use clap::{Command, CommandFactory, Error, FromArgMatches, Parser, ValueEnum};
use std::ffi::OsString;
use std::path::PathBuf;

const DESCRIPTION: &str = "\
Inspect and manage Redoubt groups in Kubernetes.

  status NAME       Show the primary, the replication state and any problems
  promote NAME POD  Make the server in POD the primary
  restart NAME      Replace the pods one at a time, the primary last
  fence NAME POD    Stop a server but keep its pod and data";

#[derive(Parser)]
#[command(name = "kubectl", version, display_name = "kubectl-redoubt", long_about = DESCRIPTION)]
#[command(about = "Inspect and manage groups, like the `kubectl redoubt` plugin")]
#[command(override_usage = "kubectl redoubt [OPTIONS] <COMMAND> <NAME> [POD]")]
struct CommandLine {
    /// The operation to perform
    #[arg(value_name = "COMMAND")]
    operation: Option<Operation>,
    /// Name of the group's custom resource, of any kind; use KIND/NAME if it is ambiguous
    name: Option<String>,
    /// Name of a pod of the group
    pod: Option<String>,
    /// With fence: start the server again
    #[arg(long)]
    off: bool,
    /// Namespace of the group [default: that of the context]
    #[arg(long, short)]
    namespace: Option<String>,
    /// Name of the kubeconfig context
    #[arg(long)]
    context: Option<String>,
    /// Path of the kubeconfig file
    #[arg(long, value_name = "FILE", value_parser = arguments::path())]
    kubeconfig: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Operation {
    Status,
    Promote,
    Restart,
    Fence,
}

/// The subcommand to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subcommand {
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

/// Returns the definition of the command line.
pub fn command() -> Command {
    CommandLine::command()
}

/// Parses the arguments that follow `kubectl redoubt`. A line without a command is equivalent to `--help`.
pub(super) fn parse(args: &[OsString]) -> Result<(Subcommand, GroupLocator), Error> {
    let parsed = arguments::parse(command(), "kubectl redoubt", args, |matches| {
        let line = CommandLine::from_arg_matches(matches)?;
        line.operation.map(|operation| interpret(operation, line)).transpose()
    })?;
    parsed.map_or_else(|| parse(&["--help".into()]), Ok)
}

fn interpret(operation: Operation, line: CommandLine) -> Result<(Subcommand, GroupLocator), Error> {
    let CommandLine { name, pod, off, namespace, context, kubeconfig, .. } = line;
    let name = name.ok_or_else(|| invalid("the command requires the name of a group"))?;
    if off && operation != Operation::Fence {
        return Err(invalid("--off is only valid with the fence command"));
    }
    let subcommand = match (operation, pod) {
        (Operation::Status, None) => Subcommand::Status,
        (Operation::Restart, None) => Subcommand::Restart,
        (Operation::Promote, Some(pod)) => Subcommand::Promote(pod),
        (Operation::Fence, Some(pod)) => Subcommand::Fence { pod, is_off: off },
        (_, Some(pod)) => return Err(invalid(format!("unexpected argument '{pod}'"))),
        (_, None) => return Err(invalid("the command requires the name of a pod")),
    };
    Ok((subcommand, GroupLocator { name, namespace, context, kubeconfig }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arguments::message;

    fn read(line: &str) -> Result<(Subcommand, GroupLocator), String> {
        let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        parse(&args).map_err(|error| message(&error))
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
        assert_eq!(read("--off fence redis-ha pod").unwrap().0, fence(true));
        assert_eq!(parse(&[]).unwrap_err().kind(), clap::error::ErrorKind::DisplayHelp);
    }

    #[test]
    fn error_names_the_invalid_argument() {
        for (line, word) in [
            ("stats redis-ha", "stats"),
            ("status", "name of a group"),
            ("promote redis-ha", "pod"),
            ("status redis-ha pod", "pod"),
            ("restart redis-ha --off", "--off"),
            ("status redis-ha --wide", "--wide"),
            ("status redis-ha -n", "-n"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(word), "{line}: {error}");
        }
    }
}
