//! ACL SETUSER, DELUSER, GETUSER, LIST and USERS.

use super::{ADMIN, EXCLUSIVE, replicated};
use crate::connection::client;
use acl::{Users, replies};
use engine::overrides::Kind;
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::Value;
use spec::{Arg, CommandSpec, EndpointRoute, ReplyShape, Secrets};

const USERNAME: Arg = Arg::bytes("username");

pub(super) const SETUSER: Command = Command {
    spec: CommandSpec {
        name: "setuser",
        summary: "Creates a user or applies rules to an existing one.",
        complexity: "O(N) in the rules, and in the connections if the user has any.",
        args: &[USERNAME, Arg::bytes("rule").optional().multiple()],
        secrets: &Secrets::From(2),
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        reply: &[ReplyShape::Status("OK")],
        history: &[("6.2.0", "Accepts channel rules."), ("7.0.0", "Accepts selectors.")],
        endpoint: EndpointRoute::Users,
        ..EXCLUSIVE
    },
    run: set_user,
    subcommands: &[],
};

pub(super) const DELUSER: Command = Command {
    spec: CommandSpec {
        name: "deluser",
        summary: "Deletes users and closes their connections.",
        complexity: "O(N) in the usernames, and in the connections if the users have any.",
        args: &[USERNAME.multiple()],
        secrets: &Secrets::From(2),
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        reply: &[ReplyShape::Integer("The number of users deleted.")],
        endpoint: EndpointRoute::Users,
        ..EXCLUSIVE
    },
    run: delete_users,
    subcommands: &[],
};

pub(super) const GETUSER: Command = Command {
    spec: CommandSpec {
        name: "getuser",
        summary: "Returns a user's permissions.",
        complexity: "O(N) in the user's rules.",
        args: &[USERNAME],
        secrets: &Secrets::From(2),
        reply: &[
            ReplyShape::Map("The flags, password hashes and rules."),
            ReplyShape::Null("The user does not exist."),
        ],
        history: &[
            ("6.2.0", "Shows channels."),
            ("7.0.0", "Shows selectors; rules are returned as strings."),
        ],
        endpoint: EndpointRoute::Local,
        ..ADMIN
    },
    run: get_user,
    subcommands: &[],
};

pub(super) const LIST: Command = Command {
    spec: CommandSpec {
        name: "list",
        summary: "Returns the definition of each role and user as a line of an ACL file.",
        complexity: "O(N) in the users.",
        reply: &[ReplyShape::Array("One line per role, then one per user.")],
        endpoint: EndpointRoute::Local,
        ..ADMIN
    },
    run: list,
    subcommands: &[],
};

pub(super) const USERS: Command = Command {
    spec: CommandSpec {
        name: "users",
        summary: "Lists the names of all users.",
        complexity: "O(N) in the users.",
        reply: &[ReplyShape::Array("The usernames.")],
        endpoint: EndpointRoute::Local,
        ..ADMIN
    },
    run: users,
    subcommands: &[],
};

fn set_user(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    let rules: Vec<&[u8]> = args.arguments().collect();
    let context = cx.node.connections().accounts().rule_context();
    let edit = |users: &mut Users| {
        let result = users.set(name, &rules, &context);
        result.map(|()| ok()).map_err(|error| CommandError::Text(format!("ERR {error}")))
    };
    cx.overriding(Kind::User, &[name], |cx| change(cx, args, &[name], edit))
}

/// Returns the reply `OK`.
pub(super) fn ok() -> Value {
    Value::Simple("OK".into())
}

fn delete_users(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let names: Vec<&[u8]> = args.arguments().collect();
    if names.contains(&acl::DEFAULT) {
        return Err(CommandError::text("ERR The 'default' user cannot be removed"));
    }
    let edit = |users: &mut Users| {
        let deleted = names.iter().filter(|name| users.remove(name)).count();
        Ok(Value::Integer(i64::try_from(deleted).unwrap_or(i64::MAX)))
    };
    cx.overriding(Kind::User, &names, |cx| change(cx, args, &names, edit))
}

/// Changes the users in `names`, closes the connections that are no longer authorized, and sends the reply of `edit`.
pub(super) fn change(
    cx: &mut Context<'_>,
    args: &Args<'_>,
    names: &[&[u8]],
    edit: impl FnOnce(&mut Users) -> Result<Value, CommandError>,
) -> CommandResult {
    // The flags of these commands guarantee exclusive access.
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    if replicated::is_enabled(cx) {
        return replicated::change(cx, args, names, edit);
    }
    let (reply, to_close) = engine::users::changes::change(cx.node, names, exclusive, edit);
    for client in to_close {
        client::close(cx, &client);
    }
    cx.reply.value(&reply?);
    Ok(())
}

/// Replaces all users with `users` and closes the connections that are no longer authorized.
pub(super) fn replace(cx: &mut Context<'_>, users: Users) {
    // The flags of these commands guarantee exclusive access.
    let Some(exclusive) = cx.exclusive else { return };
    for client in engine::users::changes::replace(cx.node, users, exclusive) {
        client::close(cx, &client);
    }
}

fn get_user(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let user = cx.node.connections().accounts().user(args.bytes()?);
    cx.node.hold_for_users(&cx.session.info);
    replies::user(&mut cx.reply, user.as_deref());
    Ok(())
}

fn list(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.node.hold_for_users(&cx.session.info);
    replies::lines(&mut cx.reply, &cx.node.connections().accounts().users());
    Ok(())
}

fn users(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.node.hold_for_users(&cx.session.info);
    replies::names(&mut cx.reply, &cx.node.connections().accounts().users());
    Ok(())
}
