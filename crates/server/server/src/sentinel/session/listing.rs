//! COMMAND: lists the supported commands.

use super::client::SUBCOMMANDS;
use super::{COMMANDS, Command, Request, Verdict, find, printable};
use crate::sentinel::users::rows;
use resp::Writer;
use spec::CommandSpec;

pub(super) fn command(request: &mut Request<'_>) -> Verdict {
    let Request { out, args, .. } = request;
    let word = args.first().map(|word| word.to_ascii_lowercase());
    match word.as_deref() {
        Some(b"count") => out.integer(i64::try_from(COMMANDS.len()).unwrap_or(0)),
        Some(b"docs") => docs(out, &args[1..]),
        Some(b"list") => {
            let all = full_names();
            out.array(all.len());
            for (name, _) in &all {
                out.bulk(name);
            }
        }
        None => {
            out.array(COMMANDS.len());
            for command in COMMANDS {
                describe(out, command);
            }
        }
        Some(b"info") => {
            let names = args.get(1..).unwrap_or_default();
            out.array(names.len());
            for name in names {
                match find(name) {
                    Some(command) => describe(out, command),
                    None => out.null_array(),
                }
            }
        }
        Some(word) => {
            let word = printable(word);
            out.error(format!("ERR unknown subcommand '{word}'. Try COMMAND HELP."));
        }
    }
    Verdict::Done
}

/// Returns the supported commands and subcommands.
fn full_names() -> Vec<(String, CommandSpec)> {
    let is_served = |name: &str| {
        name.strip_prefix("client|").is_none_or(|subcommand| SUBCOMMANDS.contains(&subcommand))
    };
    let mut all = rows();
    all.retain(|(name, _)| is_served(name));
    all
}

/// Writes the documentation of the named commands, or of all commands.
fn docs(out: &mut Writer<'_>, names: &[Vec<u8>]) {
    let is_wanted = |name: &str| {
        let is_named = |given: &Vec<u8>| given.eq_ignore_ascii_case(name.as_bytes());
        if names.is_empty() { !name.contains('|') } else { names.iter().any(is_named) }
    };
    let mut wanted = full_names();
    wanted.retain(|(name, _)| is_wanted(name));
    out.map(wanted.len());
    for (name, spec) in &wanted {
        out.bulk(name);
        out.map(3);
        let group = spec.group.name();
        for (key, text) in [("summary", spec.summary), ("since", spec.since), ("group", group)] {
            out.bulk(key);
            out.bulk(text);
        }
    }
}

fn describe(out: &mut Writer<'_>, command: &Command) {
    out.array(6);
    out.bulk(command.name);
    out.integer(command.arity);
    out.array(0);
    for _ in 0..3 {
        out.integer(0);
    }
}
