//! REPLICAOF host port | NO ONE, and its older name SLAVEOF: change the node's role.
//!
//! The role changes with exclusive access to the keyspace, so that no command runs partly under the old role. This also
//! works inside MULTI, where sentinels send it.

use base::HostPort;
use engine::error::CommandError;
use engine::role::{Actor, LocalRole};
use engine::{Args, Command, CommandResult, Context, Node};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

const ARGS: &[Arg] = &[Arg::one_of(
    "args",
    &[
        Arg::block("host-port", &[Arg::bytes("host"), Arg::integer("port")]),
        Arg::block("no-one", &[Arg::word("no", "NO"), Arg::word("one", "ONE")]),
    ],
)];

const ROW: CommandSpec = CommandSpec {
    name: "replicaof",
    since: "5.0.0",
    group: Group::Server,
    summary: "Makes the server a replica of another server, or promotes it to primary.",
    complexity: "O(1)",
    flags: &[
        Flag::Admin,
        Flag::NoScript,
        Flag::Stale,
        Flag::NoAsyncLoading,
        Flag::WholeKeyspace,
        Flag::ChangesRole,
    ],
    args: ARGS,
    reply: &[ReplyShape::Status("OK")],
    ..CommandSpec::EMPTY
};

/// REPLICAOF.
pub const REPLICAOF: Command = Command { spec: ROW, run: replicaof, subcommands: &[] };

/// SLAVEOF.
pub const SLAVEOF: Command = Command {
    spec: CommandSpec {
        name: "slaveof",
        since: "1.0.0",
        summary: "Makes the server a replica of another server, or promotes it to primary.",
        deprecated: Some(("5.0.0", "`REPLICAOF`")),
        ..ROW
    },
    run: replicaof,
    subcommands: &[],
};

fn replicaof(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let by_sentinel = cx.session.info.is_sentinel();
    // A failover tool sends this in a transaction with CLIENT KILL, so that Redis never delivers the error.
    let reports_demotion = !cx.session.executing;
    let actor =
        if by_sentinel { Actor::Sentinel } else { Actor::Administrator { reports_demotion } };
    cx.node.check_actor(actor)?;
    if cx.node.role().pause().is_failing_over() {
        return Err(CommandError::text("ERR REPLICAOF not allowed while failing over."));
    }
    let host = args.bytes()?;
    let port = args.bytes()?;
    let primary = if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
        None
    } else {
        let port = values::string::parse_i64(port).and_then(|port| u16::try_from(port).ok());
        let port = port.ok_or_else(|| CommandError::text("ERR Invalid master port"))?;
        Some(HostPort::new(String::from_utf8_lossy(host), port))
    };
    if cx.node.settings().replicaof_names_a_region() {
        let changed = cx.node.settings().set_active_replica_peer(primary.as_ref());
        changed.map_err(|error| CommandError::Text(format!("ERR {error}")))?;
        cx.reply.ok();
        return Ok(());
    }
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    let role = LocalRole::from(primary.clone());
    cx.node.check_role_change(role.clone(), actor)?;
    if primary.is_none() && cx.node.data().failure().has_failed() {
        refuse_incomplete_promotion(cx.node)?;
    }
    // A sentinel would select this replica again and again, and leave the group without a primary.
    if primary.is_none() && cx.node.role().is_replica() && !by_sentinel {
        let prepared = cx.node.prepare_promotion(exclusive);
        prepared.map_err(|error| CommandError::Text(format!("ERR {error}")))?;
    }
    if primary.is_none()
        && cx.node.data().failure().has_failed()
        && cx.node.role().has_own_history()
    {
        engine::data::recovery::accept(cx.node, exclusive);
    }
    if cx.node.role().local() == role {
        if primary.is_some() {
            engine::role::failover::confirm(cx.node);
            cx.reply.simple("OK Already connected to specified master");
        } else {
            cx.reply.ok();
        }
        return Ok(());
    }
    cx.keys.release();
    if let Some(HostPort { host, port }) = &primary {
        tracing::info!("REPLICAOF {host}:{port} enabled");
    } else {
        tracing::info!("MASTER MODE enabled");
    }
    cx.effects.perform_early(cx.node);
    cx.node.change_role(exclusive, role, actor)?;
    cx.reply.ok();
    Ok(())
}

/// Refuses to promote a failed replica, which is missing all writes from the failed command onward.
fn refuse_incomplete_promotion(node: &Node) -> CommandResult {
    if !node.role().is_replica() || node.settings().replica_allow_incomplete_promotion.get() {
        return Ok(());
    }
    let reason = node.data().failure().reason().unwrap_or_default();
    Err(CommandError::Text(format!(
        "ERR Cannot promote this replica: its data is incomplete ({reason}). Wait for its next full \
         sync, or accept the loss with CONFIG SET replica-allow-incomplete-promotion yes"
    )))
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn changes_the_role_and_replies_as_redis_does() {
        let mut server = Server::new();
        server.check("replicaof no one", "+OK\r\n");
        for port in ["b", "70000", "-1", "017911", ""] {
            let line = format!("replicaof a \"{port}\"");
            server.check(&line, "-ERR Invalid master port\r\n");
        }
        server.check("slaveof no two", "-ERR Invalid master port\r\n");
        server.check("replicaof a", "-ERR wrong number of arguments for 'replicaof' command\r\n");
        let replid = server.node().role().replication().state().history().replid;
        server.check("replicaof 127.0.0.1 6380", "+OK\r\n");
        assert!(server.node().role().is_replica());
        let same = "+OK Already connected to specified master\r\n";
        server.check("slaveof 127.0.0.1 6380", same);
        server.check("append k v", "-READONLY You can't write against a read only replica.\r\n");
        server.check("replicaof NO ONE", "+OK\r\n");
        assert!(!server.node().role().is_replica());
        let history = server.node().role().replication().state().history();
        assert_ne!(history.replid, replid, "a promotion begins a new history");
        assert_eq!(history.replid2, replid);
        server.check("append k v", ":1\r\n");
    }

    #[test]
    fn a_replica_with_incomplete_data_is_promoted_only_with_consent() {
        for reason in ["VADD: unknown command 'VADD'", "zunionstore: -ERR syntax error"] {
            let mut server = Server::new();
            server.follow("127.0.0.1", 6380);
            server.node().fail(reason);
            let refusal =
                format!("-ERR Cannot promote this replica: its data is incomplete ({reason})");
            for line in ["replicaof no one", "slaveof NO ONE"] {
                assert!(server.line(line).starts_with(&refusal), "{line}");
            }
            server.line("multi");
            server.line("slaveof no one");
            assert!(server.line("exec").contains(&refusal));
            let info = server.line("info replication");
            for field in ["role:slave", "slave_priority:0", "replica_data_incomplete:1"] {
                assert!(info.contains(field), "{field}: {info}");
            }
            server.check("config set replica-allow-incomplete-promotion yes", "+OK\r\n");
            server.check("replicaof no one", "+OK\r\n");
            server.check("set k v", "+OK\r\n");
        }
    }

    #[test]
    fn what_a_transaction_wrote_before_it_joins_the_old_history() {
        let mut server = Server::new();
        let before = server.node().role().log().end();
        server.check("multi", "+OK\r\n");
        server.check("append k v", "+QUEUED\r\n");
        server.check("slaveof 127.0.0.1 6380", "+QUEUED\r\n");
        server.check("exec", "*2\r\n:1\r\n+OK\r\n");
        assert!(server.node().role().log().end() > before);
    }

    #[test]
    fn a_role_change_is_deliberate_unless_a_sentinel_sends_it() {
        use psync::replica::Requester::{Failover, User};
        for (name, requester) in
            [("", User), ("sentinel-0123abcd-cmd", Failover), ("my-tool", User)]
        {
            let mut server = Server::new();
            server.check(&format!("client setname \"{name}\""), "+OK\r\n");
            server.check("replicaof 127.0.0.1 6380", "+OK\r\n");
            assert_eq!(server.node().role().replication().state().requester, requester, "{name}");
        }
    }

    #[test]
    fn sentinels_send_it_in_a_transaction() {
        let mut server = Server::new();
        server.check("multi", "+OK\r\n");
        server.check("slaveof 127.0.0.1 6380", "+QUEUED\r\n");
        server.check("exec", "*1\r\n+OK\r\n");
        assert!(server.node().role().is_replica());
        server.check("multi", "+OK\r\n");
        server.check("slaveof no one", "+QUEUED\r\n");
        server.check("role", "+QUEUED\r\n");
        server.check("exec", "*2\r\n+OK\r\n*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
    }
}
