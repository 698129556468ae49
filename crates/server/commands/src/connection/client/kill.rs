//! CLIENT KILL: closes connections by address (the old form) or by filters.
//!
//! The event loop that owns a connection closes it. The connection is marked while no event loop is running a command,
//! so none of its commands runs after CLIENT KILL replies. Links to replicas and to the primary are closed by the
//! replication driver, which owns them. The caller's own connection is closed after the reply.

use super::OTHERS_EXCLUSIVE;
use super::filter::{Filter, KILL_ARGS};
use engine::connections::client::{Class, ClientInfo};
use engine::context::Outcome;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Group, ReplyShape};

pub(super) const KILL: Command = Command {
    spec: CommandSpec {
        name: "kill",
        since: "2.4.0",
        group: Group::Connection,
        summary: "Closes connections.",
        complexity: "O(N) in the connections.",
        flags: OTHERS_EXCLUSIVE,
        args: &[Arg::one_of(
            "filter",
            &[Arg::bytes("ip:port"), Arg::one_of("new-format", KILL_ARGS).multiple()],
        )],
        reply: &[
            ReplyShape::Status("OK, for the form with an address."),
            ReplyShape::Integer("The number of connections closed."),
        ],
        history: &[
            ("2.8.12", "Accepts filters."),
            ("3.2.0", "Accepts the type `master`."),
            ("5.0.0", "Accepts `replica` as a synonym of `slave`."),
            ("6.2.0", "Accepts LADDR."),
        ],
        ..CommandSpec::EMPTY
    },
    run: kill,
    subcommands: &[],
};

fn kill(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let old_form = args.left() == 1;
    let filter = if old_form {
        Filter::of_address(args.bytes()?)
    } else {
        Filter::of_kill(args)?.known(cx.node.connections().accounts())?
    };
    let caller = cx.session.info.id;
    let mut killed = 0;
    for client in cx.node.connections().clients().all() {
        if filter.matches(&client, caller) {
            close(cx, &client);
            killed += 1;
        }
    }
    match (old_form, killed) {
        (true, 0) => return Err(CommandError::text("ERR No such client")),
        (true, _) => cx.reply.ok(),
        (false, killed) => cx.reply.integer(killed),
    }
    Ok(())
}

/// Closes a connection; the caller's own is closed after the reply. A connection that a sentinel kills after FAILOVER,
/// in the transaction that confirms the new primary, is served once more.
pub(crate) fn close(cx: &mut Context<'_>, client: &ClientInfo) {
    if client.id == cx.session.info.id {
        *cx.outcome = Outcome::Close;
    } else if cx.session.executing
        && !matches!(client.class(), Class::Replica | Class::Primary)
        && cx.node.allows_last_request(client)
    {
        client.mark_leaving();
    } else if cx.session.executing && client.class() == Class::PubSub {
        cx.node.close_subscriber(client);
    } else {
        cx.node.close_client(client);
    }
}
