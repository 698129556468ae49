//! ACL SETROLE, DELROLE, GETROLE and ROLES.
//!
//! Source: Valkey 9.2 documentation.

use super::{ADMIN, EXCLUSIVE, replicated, users};
use acl::{SetError, Users, replies};
use engine::overrides::Kind;
use engine::users::definitions::role_record_name;
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::Value;
use spec::{Arg, CommandSpec, EndpointRoute, ReplyShape, Secrets};

const ROLE_NAME: Arg = Arg::bytes("rolename");

pub(super) const SETROLE: Command = Command {
    spec: CommandSpec {
        name: "setrole",
        since: "9.2.0",
        summary: "Creates a role or applies rules to an existing one.",
        complexity: "O(N) in the rules, users and connections.",
        args: &[ROLE_NAME, Arg::bytes("rule").optional().multiple()],
        secrets: &Secrets::From(2),
        reply: &[ReplyShape::Status("OK")],
        endpoint: EndpointRoute::Users,
        ..EXCLUSIVE
    },
    run: set_role,
    subcommands: &[],
};

pub(super) const DELROLE: Command = Command {
    spec: CommandSpec {
        name: "delrole",
        since: "9.2.0",
        summary: "Deletes roles that no user has.",
        complexity: "O(N*M) for N role names and M users.",
        args: &[ROLE_NAME.multiple()],
        reply: &[ReplyShape::Integer("The number of roles deleted.")],
        endpoint: EndpointRoute::Users,
        ..EXCLUSIVE
    },
    run: delete_roles,
    subcommands: &[],
};

pub(super) const GETROLE: Command = Command {
    spec: CommandSpec {
        name: "getrole",
        since: "9.2.0",
        summary: "Returns a role's permissions and users.",
        complexity: "O(N) in the role's rules and in the users.",
        args: &[ROLE_NAME],
        reply: &[
            ReplyShape::Map("The rules, and the users that have the role."),
            ReplyShape::Null("The role does not exist."),
        ],
        endpoint: EndpointRoute::Local,
        ..ADMIN
    },
    run: get_role,
    subcommands: &[],
};

pub(super) const ROLES: Command = Command {
    spec: CommandSpec {
        name: "roles",
        since: "9.2.0",
        summary: "Lists the names of all roles.",
        complexity: "O(N) in the roles.",
        reply: &[ReplyShape::Array("The role names.")],
        endpoint: EndpointRoute::Local,
        ..ADMIN
    },
    run: roles,
    subcommands: &[],
};

fn set_role(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    let rules: Vec<&[u8]> = args.arguments().collect();
    let context = cx.node.connections().accounts().rule_context();
    change(cx, args, &[name], |all| all.set_role(name, &rules, &context).map(|()| users::ok()))
}

fn delete_roles(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let names: Vec<&[u8]> = args.arguments().collect();
    change(cx, args, &names, |all| {
        let deleted = all.remove_roles(&names)?;
        Ok(Value::Integer(i64::try_from(deleted).unwrap_or(i64::MAX)))
    })
}

/// Changes the roles in `names`, applies that to the connections of their users, and sends the reply of `edit`.
fn change(
    cx: &mut Context<'_>,
    args: &Args<'_>,
    names: &[&[u8]],
    edit: impl FnOnce(&mut Users) -> Result<Value, SetError>,
) -> CommandResult {
    let changed: Vec<Vec<u8>> = if replicated::is_enabled(cx) {
        names.iter().map(|name| role_record_name(name)).collect()
    } else {
        let all = cx.node.connections().accounts().users();
        names.iter().flat_map(|name| all.with_role(name)).map(|user| user.name().to_vec()).collect()
    };
    let changed: Vec<&[u8]> = changed.iter().map(Vec::as_slice).collect();
    let edit =
        |all: &mut Users| edit(all).map_err(|error| CommandError::Text(format!("ERR {error}")));
    cx.overriding(Kind::Role, names, |cx| users::change(cx, args, &changed, edit))
}

fn get_role(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    replies::role(&mut cx.reply, &cx.node.connections().accounts().users(), args.bytes()?);
    Ok(())
}

fn roles(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    replies::role_names(&mut cx.reply, &cx.node.connections().accounts().users());
    Ok(())
}
