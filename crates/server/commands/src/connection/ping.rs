//! `PING [message]` and `ECHO message`: test that the connection is alive.

use engine::error::CommandError;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Forwarding, Group, ReplyShape};

/// PING.
pub const PING: Command = Command {
    spec: CommandSpec {
        name: "ping",
        since: "1.0.0",
        group: Group::Connection,
        summary: "Returns PONG, or the message if one is given.",
        flags: &[Flag::Fast, Flag::ReportsHealth, Flag::ForSubscribers],
        args: &[Arg::bytes("message").optional()],
        reply: &[
            ReplyShape::Status("PONG"),
            ReplyShape::Bulk("The message."),
            ReplyShape::Array("For a RESP2 subscriber: `pong` and the message."),
        ],
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        forwarding: Forwarding::Always,
        health_check: true,
        ..CommandSpec::EMPTY
    },
    run: ping,
    subcommands: &[],
};

/// ECHO.
pub const ECHO: Command = Command {
    spec: CommandSpec {
        name: "echo",
        since: "1.0.0",
        group: Group::Connection,
        summary: "Returns the message unchanged.",
        flags: &[Flag::Loading, Flag::Stale, Flag::Fast],
        args: &[Arg::bytes("message")],
        reply: &[ReplyShape::Bulk("The message.")],
        forwarding: Forwarding::Always,
        ..CommandSpec::EMPTY
    },
    run: echo,
    subcommands: &[],
};

fn ping(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let message = args.next();
    if args.left() > 0 {
        return Err(CommandError::Arity("ping".into()));
    }
    if cx.session.is_subscriber_only() {
        cx.reply.array(2);
        cx.reply.bulk("pong");
        cx.reply.bulk(message.unwrap_or_default());
        return Ok(());
    }
    let disk = cx.node.persistence().disk_health();
    // Any sentinel replaces a primary whose PING fails. Other clients can still read, so their health checks must pass.
    if disk.is_hung() && disk.successor().is_some() && cx.session.info.is_sentinel() {
        return Err(CommandError::text("MISCONF The disk is stalled, and a replica can take over"));
    }
    if cx.node.has_slow_command()
        && cx.node.is_hung(base::clock::monotonic())
        && cx.session.info.is_sentinel()
    {
        return Err(CommandError::text(
            "BUSY A command has blocked all clients for longer than hang-timeout",
        ));
    }
    match message {
        Some(message) => cx.reply.bulk(message),
        None => cx.reply.simple("PONG"),
    }
    Ok(())
}

fn echo(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let message = args.bytes()?;
    cx.reply.bulk(message);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn ping_and_echo() {
        let mut server = Server::new();
        let arity = "-ERR wrong number of arguments for 'ping' command\r\n";
        let rows = [
            ("ping", "+PONG\r\n"),
            ("PING hello", "$5\r\nhello\r\n"),
            ("ping a b", arity),
            ("echo \"\"", "$0\r\n\r\n"),
            ("echo a b", "-ERR wrong number of arguments for 'echo' command\r\n"),
        ];
        for (line, expected) in rows {
            server.check(line, expected);
        }
    }

    #[test]
    fn a_resp2_subscriber_gets_an_array() {
        let mut server = Server::new();
        server.session.subscriptions.channels.insert((*b"c").into());
        server.check("ping", "*2\r\n$4\r\npong\r\n$0\r\n\r\n");
        server.check("ping hi", "*2\r\n$4\r\npong\r\n$2\r\nhi\r\n");
        server.session.protocol = resp::reply::Protocol::Resp3;
        server.check("ping", "+PONG\r\n");
    }
}
