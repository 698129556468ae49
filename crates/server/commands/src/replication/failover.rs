//! FAILOVER: switches the primary role over to a fully caught-up replica.
//!
//! The handler validates the request and replies. The state machine in `psync` performs the switchover while writes are
//! paused.

use base::{HostPort, Millis};
use engine::error::CommandError;
use engine::services::LosslessRequest;
use engine::{Args, Command, CommandResult, Context};
use psync::failover::{FailoverError, FailoverRequest};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

const TARGET: &[Arg] =
    &[Arg::bytes("host"), Arg::integer("port"), Arg::word("force", "FORCE").optional()];

/// FAILOVER.
pub const FAILOVER: Command = Command {
    spec: CommandSpec {
        name: "failover",
        since: "6.2.0",
        group: Group::Server,
        summary: "Switches the primary role over to a replica without losing writes.",
        complexity: "O(1)",
        flags: &[Flag::Admin, Flag::NoScript, Flag::Stale, Flag::WholeKeyspace, Flag::ChangesRole],
        args: &[
            Arg::block("target", TARGET).token("TO").optional(),
            Arg::word("abort", "ABORT").optional(),
            Arg::integer("milliseconds").token("TIMEOUT").optional(),
        ],
        reply: &[ReplyShape::Status("OK, once the failover has been started or aborted.")],
        ..CommandSpec::EMPTY
    },
    run: failover,
    subcommands: &[],
};

fn failover(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if cx.node.data().slots().is_on() {
        let text =
            "ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.";
        return Err(CommandError::text(text));
    }
    let request = args.request();
    let aborts = request.len() == 2 && request.argument(1).eq_ignore_ascii_case(b"abort");
    let order = if aborts { None } else { Some(order(args)?) };
    if cx.node.role().is_voter() {
        let request = order.map_or(Ok(LosslessRequest::AbortSwitchover), lossless_request)?;
        return super::lossless::submit(cx, args, request);
    }
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    cx.keys.release();
    cx.effects.perform_early(cx.node);
    let done = match order {
        Some(order) => engine::role::failover::begin(cx.node, exclusive, order),
        None => engine::role::failover::abort(cx.node, exclusive),
    };
    done.map_err(|refused: FailoverError| CommandError::Text(format!("ERR {refused}")))?;
    cx.reply.ok();
    Ok(())
}

fn lossless_request(order: FailoverRequest) -> Result<LosslessRequest, CommandError> {
    if order.force {
        return Err(CommandError::text("ERR FAILOVER FORCE is not allowed in lossless mode"));
    }
    let target = order.to.map(|(host, port)| HostPort::new(host, u16::try_from(port).unwrap_or(0)));
    Ok(LosslessRequest::Switchover { target, timeout: order.timeout })
}

fn order(args: &mut Args<'_>) -> Result<FailoverRequest, CommandError> {
    let mut order = FailoverRequest::default();
    while let Some(word) = args.next() {
        if word.eq_ignore_ascii_case(b"timeout") && args.left() > 0 && order.timeout.is_none() {
            let timeout = u64::try_from(args.integer()?).unwrap_or(0);
            if timeout == 0 {
                return Err(CommandError::text("ERR FAILOVER timeout must be greater than 0"));
            }
            order.timeout = Some(Millis(timeout));
        } else if word.eq_ignore_ascii_case(b"to") && args.left() > 1 && order.to.is_none() {
            let host = String::from_utf8_lossy(args.bytes()?).into_owned();
            order.to = Some((host, args.integer()?));
        } else if word.eq_ignore_ascii_case(b"force") && !order.force {
            order.force = true;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok(order)
}

#[cfg(test)]
mod tests {
    use crate::harness::{Server, replica_row as row};
    use base::Offset;
    use psync::primary::ReplicaState;

    fn state(server: &mut Server) -> String {
        let info = server.line("info replication");
        let field = info.lines().find_map(|line| line.strip_prefix("master_failover_state:"));
        field.expect("the field").to_owned()
    }

    #[test]
    fn refuses_as_redis_does() {
        let mut server = Server::new();
        let force = "-ERR FAILOVER with force option requires both a timeout and target HOST and \
                     IP.\r\n";
        for (line, expected) in [
            ("failover", "-ERR FAILOVER requires connected replicas.\r\n"),
            ("failover abort", "-ERR No failover in progress.\r\n"),
            ("failover abort timeout 1", "-ERR syntax error\r\n"),
            ("failover timeout", "-ERR syntax error\r\n"),
            ("failover timeout 1 timeout 1", "-ERR syntax error\r\n"),
            ("failover timeout x", "-ERR value is not an integer or out of range\r\n"),
            ("failover timeout 0", "-ERR FAILOVER timeout must be greater than 0\r\n"),
            ("failover timeout -1", "-ERR FAILOVER timeout must be greater than 0\r\n"),
            ("failover to 127.0.0.1", "-ERR syntax error\r\n"),
            ("failover to 127.0.0.1 x", "-ERR value is not an integer or out of range\r\n"),
        ] {
            server.check(line, expected);
        }
        let rows = vec![
            row(1, ReplicaState::Online, Offset(0)),
            row(2, ReplicaState::SendBulk, Offset(0)),
        ];
        server.node().publish_replicas(rows, 1);
        for (line, expected) in [
            ("failover force timeout 100", force),
            ("failover to 127.0.0.1 1 force", force),
            ("failover to x 1", "-ERR FAILOVER target HOST and PORT is not a replica.\r\n"),
            ("failover to 127.0.0.1 3", "-ERR FAILOVER target HOST and PORT is not a replica.\r\n"),
            ("failover to 127.0.0.1 2", "-ERR FAILOVER target replica is not online.\r\n"),
        ] {
            server.check(line, expected);
        }
        assert_eq!(state(&mut server), "no-failover");
        server.check("replicaof 127.0.0.1 7000", "+OK\r\n");
        server.check("failover", "-ERR FAILOVER is not valid when server is a replica.\r\n");
    }

    #[test]
    fn writes_are_paused_until_the_failover_is_aborted() {
        let mut server = Server::new();
        server.check("append k v", ":1\r\n");
        let rows = vec![row(1, ReplicaState::Online, Offset(0))];
        server.node().publish_replicas(rows, 1);
        server.check("FAILOVER TO 127.0.0.1 1 TIMEOUT 60000", "+OK\r\n");
        assert_eq!(state(&mut server), "waiting-for-sync");
        server.check("failover", "-ERR FAILOVER already in progress.\r\n");
        server.check("replicaof 127.0.0.1 7", "-ERR REPLICAOF not allowed while failing over.\r\n");
        server.check("psync ? -1", "-NOMASTERLINK Can't SYNC while failing over\r\n");
        server.check("client unpause", "+OK\r\n");
        let now = base::clock::monotonic();
        assert!(server.node().role().pause().is_running(now), "only FAILOVER can end its pause");
        server.check("get k", "$1\r\nv\r\n");
        server.check("failover abort", "+OK\r\n");
        assert_eq!(state(&mut server), "no-failover");
        assert!(!server.node().role().pause().is_running(now));
        server.check("append k v", ":2\r\n");
    }
}
