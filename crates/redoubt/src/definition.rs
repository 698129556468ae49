//! The definition of all commands, for the overview, the reference, man pages and shell completions.
//!
//! It is never used for parsing, so a server does not build it. The Redis-compatible commands have their own parsers
//! and help texts; their definitions contain that text and the names of their options.

use crate::usage;
use admin::{active_passive, doctor, drill, plan, up};
use clap::builder::ValueHint;
use clap::{Arg, ArgAction, Command};
use conf::Status;

/// The name of the binary.
pub(crate) const PROGRAM: &str = "redoubt";

const EPILOGUE: &str = "\
Run 'redoubt COMMAND --help' for the options of a command. When invoked as redis-server, redis-sentinel, redis-cli,
redis-benchmark, redis-check-rdb or redis-check-aof, this binary behaves like that program.";

const OPERATOR: &str = "\
Runs redoubt-operator, which must be next to this binary or in PATH. The container images include it.
Run 'redoubt operator --help' for its commands.";

/// A Redis-compatible command.
pub(crate) struct Compatible {
    pub(crate) name: &'static str,
    summary: &'static str,
    /// Returns the help text for the name under which the command is invoked.
    pub(crate) usage: fn(&str) -> String,
    /// The options to complete, separated by spaces. A test compares them with the help text.
    options: &'static str,
}

pub(crate) const COMPATIBLE: [Compatible; 6] = [
    Compatible {
        name: "server",
        summary: "Run a server",
        usage: |name| usage::SERVER.replace("{}", name),
        options: "-v --version -h --help --check-config --allow-empty-start --allow-dropped-keys --new-group --restore-to --sentinel",
    },
    Compatible {
        name: "sentinel",
        summary: "Run a standalone sentinel",
        usage: |name| usage::SENTINEL.replace("{}", name),
        options: "-v --version -h --help --check-config --port",
    },
    Compatible {
        name: "cli",
        summary: "Command-line client",
        usage: cli::usage,
        options: "-h -p -4 -6 -s -u -n -a --pass --user --askpass --no-auth-warning -2 -3 -c -t --tls --cacert \
                  --cacertdir --cert --key --sni --verify-sni --insecure --tls-ciphers --tls-ciphersuites -r -i -x -X \
                  --quoted-input --cluster --eval --ldb --ldb-sync-mode --pipe --pipe-timeout --rdb --functions-rdb \
                  --replica --scan --bigkeys --memkeys --memkeys-samples --keystats --keystats-samples --top --cursor \
                  --hotkeys --pattern --quoted-pattern --type --count --stat --latency --latency-history \
                  --latency-dist --mono --intrinsic-latency --lru-test --raw --no-raw --csv --json --quoted-json -d \
                  -D --show-pushes -e --verbose --help --version",
    },
    Compatible {
        name: "benchmark",
        summary: "Measure throughput and latency",
        usage: benchmark::usage,
        options: "-h -p -s -a --user -u -c -n -d --dbnum -3 --threads --cluster --enable-tracking -k -r -P -q \
                  --precision --csv -l -t -I -x --tls --sni --verify-sni --cacert --cacertdir --insecure --cert --key \
                  --tls-ciphers --tls-ciphersuites --seed --cpu --help --version",
    },
    Compatible {
        name: "check-rdb",
        summary: "Verify an RDB file",
        usage: |name| usage::CHECK_RDB.replace("{}", name),
        options: "-v --version -h --help --key-file --decrypt-to",
    },
    Compatible {
        name: "check-aof",
        summary: "Verify or repair an append-only file",
        usage: |name| usage::CHECK_AOF.replace("{}", name),
        options: "-v --version -h --help --fix --truncate-to-timestamp --key-file --decrypt-to",
    },
];

impl Compatible {
    pub(crate) fn find(name: &str) -> Option<&'static Compatible> {
        COMPATIBLE.iter().find(|command| command.name == name)
    }

    pub(crate) fn command(&self) -> Command {
        let options = self.options.split(' ').map(|option| {
            let arg = Arg::new(option).action(ArgAction::SetTrue);
            match option.strip_prefix("--") {
                Some(long) => arg.long(long),
                None => arg.short(option.chars().last()),
            }
        });
        // Every setting is also an option of the server.
        let settings = conf::table::ROWS
            .iter()
            .chain(bundle::registry().settings())
            .filter(|row| self.name == "server" && row.status == Status::Live && !row.hidden)
            .map(|row| Arg::new(row.name).long(row.name).help(row.summary.trim()));
        Command::new(self.name)
            .about(self.summary)
            .override_help((self.usage)(&format!("{PROGRAM} {}", self.name)))
            .disable_help_flag(true)
            .args(options)
            .args(settings)
            .arg(Arg::new("ARGUMENT").num_args(1..).value_hint(ValueHint::AnyPath))
    }
}

/// Returns the definition of `redoubt` and its commands.
pub(crate) fn root() -> Command {
    Command::new(PROGRAM)
        .version(env!("CARGO_PKG_VERSION"))
        .about("A Redis-compatible, highly available in-memory data platform")
        .after_help(EPILOGUE)
        .subcommand_required(true)
        .subcommand(up::command())
        .subcommands(COMPATIBLE.iter().map(Compatible::command))
        .subcommands([
            drill::command(),
            doctor::command(),
            plan::command(),
            active_passive::command(),
        ])
        .subcommands([migrate::command(), backup::command(), exporter::command()])
        .subcommand(
            Command::new("operator").about("Run the Kubernetes operator").long_about(OPERATOR),
        )
}

/// Returns the text of `redoubt --help`.
pub(crate) fn overview() -> String {
    arguments::help(root(), PROGRAM)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_definition_is_consistent() {
        arguments::with_conventions(root()).debug_assert();
    }

    #[test]
    fn the_completed_options_are_those_of_the_help_text() {
        for command in &COMPATIBLE {
            let help = (command.usage)("tool");
            let is_option = |word: &&str| {
                word.starts_with('-')
                    && word.trim_start_matches('-').starts_with(char::is_alphanumeric)
            };
            let words = help.split(|c: char| !c.is_alphanumeric() && c != '-');
            let documented: BTreeSet<&str> = words.filter(is_option).collect();
            let mut completed: BTreeSet<&str> = command.options.split(' ').collect();
            if command.name == "server" {
                // The settings in the examples.
                completed.extend(["--port", "--replicaof", "--loglevel"]);
            }
            assert_eq!(completed, documented, "{}", command.name);
        }
    }
}
