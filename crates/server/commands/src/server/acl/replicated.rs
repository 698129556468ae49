//! Changes of users with `acl-replication`, and the internal subcommands MERGE and RECORDS.

use super::{ADMIN, users};
use crate::connection::client;
use acl::Users;
use engine::connections::catalog_exchange;
use engine::context::Outcome;
use engine::gates::{self, Admission, Verdict};
use engine::users::definitions::rules_of;
use engine::users::exchange;
use engine::users::replicated::Records;
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::Value;
use resp::reply::Writer;
use spec::{Arg, CommandSpec, Flag, ReplyShape, Secrets};

pub(super) const MERGE: Command = Command {
    spec: CommandSpec {
        name: "merge",
        summary: "Applies the replicated users of another node, given as name, version and rules.",
        complexity: "O(N) in the rules and connections.",
        flags: &[Flag::Admin, Flag::NoScript, Flag::MayReplicate, Flag::WholeKeyspace],
        internal: true,
        args: &[Arg::bytes("record").multiple()],
        secrets: &Secrets::From(2),
        reply: &[ReplyShape::Status("OK")],
        ..ADMIN
    },
    run: merge,
    subcommands: &[],
};

pub(super) const RECORDS: Command = Command {
    spec: CommandSpec {
        name: "records",
        summary: "Returns the replicated users to another node, unless they have a given digest.",
        complexity: "O(N) in the users.",
        flags: &[Flag::Admin, Flag::NoScript],
        internal: true,
        args: &[Arg::bytes("digest")],
        reply: &[
            ReplyShape::Array("The name, version and rules of each user."),
            ReplyShape::Null("The digests are equal."),
        ],
        ..ADMIN
    },
    run: records,
    subcommands: &[],
};

/// Returns whether changes of users are replicated.
pub(super) fn is_enabled(cx: &Context<'_>) -> bool {
    cx.node.settings().acl_replication.get()
}

/// Checks that the node accepts writes. If this returns false, the request runs again later.
fn admit(cx: &mut Context<'_>, args: &Args<'_>) -> Result<bool, CommandError> {
    let case = Admission {
        node: cx.node,
        session: cx.session,
        command: cx.command,
        request: args.request(),
    };
    match gates::check_as_write(&case) {
        Verdict::Pass => Ok(true),
        Verdict::Refuse(error) => Err(error),
        Verdict::Wait => {
            cx.postpone();
            Ok(false)
        }
    }
}

/// Checks that the client may run the ACL subcommand `name`, to which an internal one is equivalent.
fn authorize(cx: &Context<'_>, name: &str) -> CommandResult {
    if !is_enabled(cx) {
        return Err(CommandError::text("ERR acl-replication is disabled on this node"));
    }
    let request = engine::args::OwnedRequest::from_arguments([&b"acl"[..], name.as_bytes()]);
    let request = request.request();
    let node = cx.node;
    let Some(command) = node.table().resolve(request) else { return Ok(()) };
    gates::check_permissions_of(&Admission { node, session: cx.session, command, request })
}

/// Applies `changes`, and writes them to the replication log. `is_remote` is true if another node has made them.
fn commit(cx: &mut Context<'_>, changes: &Records, is_remote: bool) {
    if changes.is_empty() {
        return;
    }
    for client in engine::users::changes::apply_records(cx.node, changes, is_remote) {
        client::close(cx, &client);
    }
    cx.effects.changed_silently();
    let command = changes.command();
    cx.effects.log_instead(cx.session.db, &command.iter().map(Vec::as_slice).collect::<Vec<_>>());
}

/// Sends `reply`, in a cluster once all shards have the change.
fn finish(cx: &mut Context<'_>, args: &Args<'_>, reply: &Value) {
    let has_peers = exchange::has_peers(cx.node);
    if has_peers && cx.may_block() && !matches!(cx.outcome, Outcome::Close) {
        let mut encoded = Vec::new();
        Writer::new(&mut encoded, resp::Protocol::Resp2).value(reply);
        return exchange::distribute(cx.node, Some((cx.answer_later(args.request()), encoded)));
    }
    if has_peers {
        exchange::distribute(cx.node, None);
    }
    cx.reply.value(reply);
}

/// Runs ACL SETUSER, DELUSER, SETROLE or DELROLE. `edit` changes what the record `names` refer to, and returns the reply.
pub(super) fn change(
    cx: &mut Context<'_>,
    args: &Args<'_>,
    names: &[&[u8]],
    edit: impl FnOnce(&mut Users) -> Result<Value, CommandError>,
) -> CommandResult {
    if !admit(cx, args)? {
        return Ok(());
    }
    let accounts = cx.node.connections().accounts();
    let before = accounts.users();
    let mut users = before.clone();
    let reply = edit(&mut users)?;
    // Deleting a user or role that does not exist leaves no record.
    let exists =
        |name: &&[u8]| [&users, &before].iter().any(|users| !rules_of(users, name).is_empty());
    let names: Vec<&[u8]> = names.iter().copied().filter(exists).collect();
    commit(cx, &accounts.replicated.records().successors(&names, &users), false);
    finish(cx, args, &reply);
    Ok(())
}

/// Runs ACL LOAD. A replicated user stays as it is, unless this is a primary whose file has changed that user.
pub(super) fn load(cx: &mut Context<'_>, args: &Args<'_>, configured: Users) -> CommandResult {
    let accounts = cx.node.connections().accounts();
    let is_primary = !cx.node.role().is_replica();
    let names = if is_primary { accounts.replicated.reconfigured(&configured) } else { Vec::new() };
    if !names.is_empty() && !admit(cx, args)? {
        return Ok(());
    }
    let names: Vec<&[u8]> = names.iter().map(Vec::as_slice).collect();
    commit(cx, &accounts.replicated.records().successors(&names, &configured), false);
    accounts.replicated.set_configured(&configured);
    let mut users = configured;
    accounts.replicated.overlay(&mut users, &accounts.rule_context());
    users::replace(cx, users);
    if names.is_empty() {
        cx.reply.ok();
    } else {
        finish(cx, args, &users::ok());
    }
    Ok(())
}

fn merge(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let records =
        Records::parse(&args.arguments().collect::<Vec<_>>()).ok_or(CommandError::Syntax)?;
    if cx.session.info.primary {
        // A replica that has not opted in ignores the users of its primary.
        if is_enabled(cx) {
            commit(cx, &records, true);
        }
    } else {
        authorize(cx, "setuser")?;
        if !admit(cx, args)? {
            return Ok(());
        }
        commit(
            cx,
            &records.newer_than(&cx.node.connections().accounts().replicated.records()),
            true,
        );
    }
    cx.reply.ok();
    Ok(())
}

fn records(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    authorize(cx, "list")?;
    catalog_exchange::hold_copy(cx.node, &cx.session.info)?;
    let records = cx.node.connections().accounts().replicated.records();
    if args.bytes()? == records.digest() {
        cx.reply.null();
    } else {
        let items: Vec<Vec<u8>> = records.triples().flatten().collect();
        cx.reply.array(items.len());
        for item in &items {
            cx.reply.bulk(item);
        }
    }
    Ok(())
}
