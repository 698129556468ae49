//! The command table of a sentinel, for arity checks, COMMAND and HELP. It consists of the server's rows, and of rows for
//! SENTINEL that are derived from the state machine. Its handlers never run.

use engine::{Command, CommandEntry, CommandError, CommandTable};
use spec::{Arg, CommandSpec, Flag, Group};
use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// The server's commands that a sentinel has too. Of a container, it has only the listed subcommands.
const SHARED: &str = "\
    acl acl|cat acl|deluser acl|dryrun acl|genpass acl|getuser acl|help acl|list acl|load acl|log acl|save acl|setuser \
    acl|users acl|whoami auth client client|caching client|getname client|getredir client|help client|id client|info \
    client|kill client|list client|no-evict client|no-touch client|pause client|reply client|setinfo client|setname \
    client|tracking client|trackinginfo client|unblock client|unpause command command|count command|docs command|getkeys \
    command|getkeysandflags command|help command|info command|list echo hello info ping psubscribe publish punsubscribe \
    quit reset role shutdown subscribe unsubscribe";

const SENTINEL: Command = Command {
    spec: CommandSpec {
        name: "sentinel",
        summary: "Inspects or changes the monitored instances.",
        since: "2.8.4",
        complexity: "Depends on the subcommand.",
        group: Group::Extension("sentinel"),
        ungrouped: true,
        flags: &[Flag::Admin],
        ..CommandSpec::EMPTY
    },
    run: |_, _| Err(CommandError::Internal),
    subcommands: &[],
};

/// The commands of a sentinel.
pub(super) static TABLE: LazyLock<CommandTable> = LazyLock::new(|| {
    let is_shared = |name: &str| SHARED.split_whitespace().any(|shared| shared == name);
    let mut rows = Vec::new();
    for command in commands::all().into_iter().filter(|command| is_shared(command.spec.name)) {
        let subcommands = command.subcommands.iter().copied();
        let subcommands = subcommands
            .filter(|sub| is_shared(&format!("{}|{}", command.spec.name, sub.spec.name)));
        rows.push(row(&command.spec, subcommands.collect()));
    }
    let subcommands = ::sentinel::subcommand_summaries()
        .map(|(name, count, summary)| subcommand(name, count, summary));
    rows.push(row(&SENTINEL.spec, subcommands.collect()));
    CommandTable::new(&rows, &[])
});

/// Returns the command or subcommand that a request names, if it exists.
pub(super) fn resolve(request: &[Vec<u8>]) -> Option<&'static CommandEntry> {
    let command = TABLE.find(request.first()?)?;
    let Some(name) = request.get(1).filter(|_| !command.subcommands.is_empty()) else {
        return Some(command);
    };
    command
        .subcommands
        .iter()
        .copied()
        .find(|sub| name.eq_ignore_ascii_case(sub.command.spec.name.as_bytes()))
        // Other sentinels lack this subcommand. Only its complete form is accepted, for clients that send it to every node.
        .filter(|sub| sub.full_name != "client|no-touch" || request.len() == 3)
}

fn row(spec: &CommandSpec, subcommands: Vec<&'static Command>) -> &'static Command {
    Box::leak(Box::new(Command { spec: *spec, subcommands: subcommands.leak(), ..SENTINEL }))
}

fn subcommand(
    name: &'static str,
    count: RangeInclusive<usize>,
    summary: String,
) -> &'static Command {
    let flags = if name == "help" { &[Flag::Loading, Flag::Stale] } else { SENTINEL.spec.flags };
    let mut args = vec![Arg::bytes("arg"); *count.start()];
    if count.end() > count.start() {
        args.push(Arg::bytes("arg").optional().multiple());
    }
    row(
        &CommandSpec { name, flags, summary: summary.leak(), args: args.leak(), ..SENTINEL.spec },
        Vec::new(),
    )
}
