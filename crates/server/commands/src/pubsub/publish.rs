//! PUBLISH channel message: sends a message to the channel's subscribers on this node and its replicas. SPUBLISH
//! shardchannel message does the same for channels that are assigned to slots, like keys.

use engine::effects::Message;
use engine::forwarding::Reach;
use engine::{Args, Command, CommandResult, Context};
use resp::Value;
use spec::{Arg, Channels, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};

/// PUBLISH.
pub const PUBLISH: Command = Command {
    spec: CommandSpec {
        name: "publish",
        since: "2.0.0",
        group: Group::PubSub,
        summary: "Sends a message to a channel.",
        complexity: "O(N+M) for N receivers and M subscribed patterns.",
        flags: &[Flag::PubSub, Flag::Loading, Flag::Stale, Flag::Fast, Flag::MayReplicate],
        channels: Channels::First,
        args: &[Arg::bytes("channel"), Arg::bytes("message")],
        reply: &[ReplyShape::Integer(
            "The number of connections to this server that received the message.",
        )],
        ..CommandSpec::EMPTY
    },
    run: publish,
    subcommands: &[],
};

/// SPUBLISH.
pub const SPUBLISH: Command = Command {
    spec: CommandSpec {
        name: "spublish",
        since: "7.0.0",
        group: Group::PubSub,
        summary: "Sends a message to a shard channel.",
        complexity: "O(N) in the receivers.",
        flags: &[Flag::PubSub, Flag::Loading, Flag::Stale, Flag::Fast, Flag::MayReplicate],
        keys: &[KeySpec::one(1, &[KeyFlag::NotKey])],
        channels: Channels::First,
        args: &[Arg::bytes("shardchannel"), Arg::bytes("message")],
        reply: &[ReplyShape::Integer(
            "The number of connections to this server that received the message.",
        )],
        ..CommandSpec::EMPTY
    },
    run: publish_to_shard,
    subcommands: &[],
};

fn publish(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    send(cx, args, false)
}

fn publish_to_shard(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    send(cx, args, true)
}

fn send(cx: &mut Context<'_>, args: &mut Args<'_>, is_sharded: bool) -> CommandResult {
    let message = Message { is_sharded, channel: args.bytes()?, payload: args.bytes()? };
    let count = |receivers: usize| i64::try_from(receivers).unwrap_or(i64::MAX);
    if !is_sharded && cx.is_endpoint_part() {
        // The message itself arrives over the cluster bus.
        cx.reply.integer(count(cx.node.connections().pubsub().receivers(message.channel, false)));
        return Ok(());
    }
    let receivers = count(cx.effects.publish_message(cx.node, message));
    if !is_sharded && cx.spans_shards() && cx.may_block() {
        let request = args.request();
        let add = |sum: i64, reply: Value| sum.saturating_add(reply.as_integer().unwrap_or(0));
        cx.gather(
            request,
            Reach::OtherNodes,
            &[request.argument(0), message.channel, b""],
            move |replies| Value::Integer(replies.into_iter().fold(receivers, add)),
        );
        return Ok(());
    }
    // In a cluster, replicas receive the message over the cluster bus.
    if message.is_propagated() && !cx.node.settings().cluster_enabled.get() {
        cx.effects.log_anyway(cx.keys.db, args.request());
    }
    cx.reply.integer(receivers);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn receivers_are_counted_and_messages_are_replicated() {
        let mut server = Server::new();
        let before = server.node().role().log().end();
        server.check("publish a hi", ":0\r\n");
        let after = server.node().role().log().end();
        assert!(after > before, "replicas get it too");
        server.check("publish __sentinel__:hello hi", ":0\r\n");
        assert_eq!(
            server.node().role().log().end(),
            after,
            "sentinels publish to each server directly"
        );
        let mut other = server.other_session();
        std::mem::swap(&mut server.session, &mut other);
        server.line("subscribe a");
        server.line("psubscribe a* b*");
        server.line("ssubscribe a");
        std::mem::swap(&mut server.session, &mut other);
        server.check("publish a hi", ":2\r\n");
        server.check("publish b hi", ":1\r\n");
        server.check("spublish a hi", ":1\r\n");
        server.check_log("spublish c hi", &["spublish c hi"]);
        server.check("publish a", "-ERR wrong number of arguments for 'publish' command\r\n");
    }
}
