//! CLIENT SETNAME, GETNAME and SETINFO: the name and library information of a connection.

use super::OWN;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Group, ReplyShape};

pub(super) const SETNAME: Command = Command {
    spec: CommandSpec {
        name: "setname",
        since: "2.6.9",
        group: Group::Connection,
        summary: "Sets the name of the connection. An empty name clears it.",
        flags: OWN,
        args: &[Arg::bytes("connection-name")],
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        reply: &[ReplyShape::Status("OK")],
        health_check: true,
        ..CommandSpec::EMPTY
    },
    run: set_name,
    subcommands: &[],
};

pub(super) const GETNAME: Command = Command {
    spec: CommandSpec {
        name: "getname",
        since: "2.6.9",
        group: Group::Connection,
        summary: "Returns the name set with CLIENT SETNAME.",
        flags: OWN,
        reply: &[ReplyShape::Bulk("The name."), ReplyShape::Null("The connection has no name.")],
        ..CommandSpec::EMPTY
    },
    run: get_name,
    subcommands: &[],
};

pub(super) const SETINFO: Command = Command {
    spec: CommandSpec {
        name: "setinfo",
        since: "7.2.0",
        group: Group::Connection,
        summary: "Records the name or version of the client library.",
        flags: OWN,
        args: &[Arg::one_of(
            "attr",
            &[Arg::bytes("libname").token("LIB-NAME"), Arg::bytes("libver").token("LIB-VER")],
        )],
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        reply: &[ReplyShape::Status("OK")],
        health_check: true,
        ..CommandSpec::EMPTY
    },
    run: set_info,
    subcommands: &[],
};

/// Checks that `name` can appear in a line of CLIENT LIST. `what` is the subject of the error message.
///
/// # Errors
/// Returns an error if `name` contains a space or anything other than printable ASCII.
pub(crate) fn check_name(name: &[u8], what: &str) -> CommandResult {
    if name.iter().all(u8::is_ascii_graphic) {
        return Ok(());
    }
    Err(CommandError::Text(format!(
        "ERR {what} cannot contain spaces, newlines or special characters."
    )))
}

fn set_name(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    check_name(name, "Client names")?;
    cx.session.info.set_name(name);
    cx.reply.ok();
    Ok(())
}

fn get_name(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let name = cx.session.info.names().name;
    if name.is_empty() {
        cx.reply.null();
    } else {
        cx.reply.bulk(name);
    }
    Ok(())
}

fn set_info(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let attribute = args.bytes()?;
    let value = args.bytes()?;
    let lower = attribute.to_ascii_lowercase();
    match &lower[..] {
        b"lib-name" | b"lib-ver" => check_name(value, &String::from_utf8_lossy(&lower))?,
        _ => {
            let shown = String::from_utf8_lossy(attribute);
            return Err(CommandError::Text(format!("ERR Unrecognized option '{shown}'")));
        }
    }
    if lower == b"lib-name" {
        cx.session.info.set_library(value);
    } else {
        cx.session.info.set_library_version(value);
    }
    cx.reply.ok();
    Ok(())
}
