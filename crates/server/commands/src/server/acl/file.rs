//! ACL LOAD and SAVE: read and write the ACL file.

use super::{ADMIN, EXCLUSIVE, replicated, users};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{CommandSpec, EndpointRoute, ReplyJoin, ReplyShape};
use std::path::PathBuf;

pub(super) const LOAD: Command = Command {
    spec: CommandSpec {
        name: "load",
        summary: "Atomically replaces all users with those in the ACL file.",
        complexity: "O(N) in the users and connections.",
        reply: &[ReplyShape::Status("OK")],
        ..EXCLUSIVE
    },
    run: load,
    subcommands: &[],
};

pub(super) const SAVE: Command = Command {
    spec: CommandSpec {
        name: "save",
        summary: "Writes all users to the ACL file.",
        complexity: "O(N) in the users.",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        reply: &[ReplyShape::Status("OK")],
        endpoint: EndpointRoute::AllNodes(ReplyJoin::Same),
        ..ADMIN
    },
    run: save,
    subcommands: &[],
};

/// Returns the path of the ACL file.
fn path(cx: &Context<'_>) -> Result<PathBuf, CommandError> {
    let path = cx.node.settings().aclfile.string();
    if path.is_empty() {
        return Err(CommandError::text(
            "ERR This Redis instance is not configured to use an ACL file. You may want to specify users \
             via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis \
             configuration file set) in order to store users in the Redis configuration.",
        ));
    }
    Ok(path.into())
}

fn load(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    path(cx)?;
    let loaded = cx.node.connections().accounts().configured(&**cx.node.persistence().disk());
    let loaded = loaded.map_err(|error| CommandError::Text(format!("ERR {error}")))?;
    if replicated::is_enabled(cx) {
        return replicated::load(cx, args, loaded);
    }
    users::replace(cx, loaded);
    cx.reply.ok();
    Ok(())
}

fn save(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let path = path(cx)?;
    if let Err(error) = cx.node.connections().accounts().save(&path) {
        tracing::warn!(
            "ACL SAVE failed: cannot write {}: {}",
            path.display(),
            base::reason(&error)
        );
        return Err(CommandError::text(
            "ERR There was an error trying to save the ACLs. Please check the server logs for more \
             information",
        ));
    }
    cx.reply.ok();
    Ok(())
}
