//! PSYNC replid offset and SYNC: turn the connection into a replication link and detach it from its event loop.
//!
//! The arguments are stored in the session. The replication driver that adopts the connection sends the reply.

use engine::changes::Operation;
use engine::context::Outcome;
use engine::error::CommandError;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

/// PSYNC.
pub const PSYNC: Command = Command {
    spec: CommandSpec {
        name: "psync",
        since: "2.8.0",
        group: Group::Server,
        summary: "Internal: requests the replication stream from an offset, or a full sync.",
        complexity: "O(1)",
        flags: &[Flag::Admin, Flag::NoScript, Flag::NoAsyncLoading, Flag::NoMulti, Flag::EndsBatch],
        args: &[
            Arg::bytes("replicationid"),
            Arg::integer("offset"),
            Arg::word("failover", "FAILOVER").optional(),
        ],
        reply: &[ReplyShape::Status("CONTINUE or FULLRESYNC, then the stream.")],
        ..CommandSpec::EMPTY
    },
    run: sync,
    subcommands: &[],
};

/// SYNC.
pub const SYNC: Command = Command {
    spec: CommandSpec {
        name: "sync",
        since: "1.0.0",
        group: Group::Server,
        summary: "Internal: requests a full sync with the protocol that predates PSYNC.",
        complexity: "O(1)",
        flags: &[Flag::Admin, Flag::NoScript, Flag::NoAsyncLoading, Flag::NoMulti, Flag::EndsBatch],
        reply: &[ReplyShape::Bulk("A snapshot, then the stream.")],
        ..CommandSpec::EMPTY
    },
    run: sync,
    subcommands: &[],
};

fn sync(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let request = args.request();
    let requests_takeover =
        request.len() > 3 && request.argument(3).eq_ignore_ascii_case(b"failover");
    if cx.node.role().pause().is_failing_over() {
        return Err(CommandError::text("NOMASTERLINK Can't SYNC while failing over"));
    }
    if requests_takeover {
        cx.node.check_actor(engine::role::Actor::Switchover)?;
    }
    // A replica that is being promoted does not need a link to a primary.
    if !cx.node.serves_syncs() && !requests_takeover {
        return Err(CommandError::text(
            "NOMASTERLINK Can't SYNC while not connected with my master",
        ));
    }
    if request.len() > 2 && values::string::parse_i64(request.argument(2)).is_none() {
        let name = &cx.session.info.address;
        tracing::warn!("Rejected PSYNC from replica {name}: the offset is not an integer");
        return Err(CommandError::NotInteger);
    }
    let allows_foreign = cx.check_operation(Operation::ServeForeignReplica);
    let replica = cx.session.replica.get_or_insert_default();
    let has_option = |name: &[u8], value: Option<&[u8]>| {
        replica.options.iter().any(|(option, given)| {
            option == name && value.is_none_or(|value| given.eq_ignore_ascii_case(value))
        })
    };
    if has_option(b"rdb-filter-only", None) && !has_option(b"capa", Some(b"eof")) {
        return Err(CommandError::text("ERR Filtered replica requires EOF capability"));
    }
    // Tools announce no port.
    let is_redoubt = replica.options.iter().any(|(option, _)| option.starts_with(b"redoubt-"));
    let is_server =
        has_option(b"listening-port", None) && !has_option(b"listening-port", Some(b"0"));
    if is_server && !is_redoubt {
        allows_foreign?;
    }
    replica.request = request.arguments().iter().map(|word| word.to_vec()).collect();
    *cx.outcome = Outcome::Detach;
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use engine::context::Outcome;
    use engine::role::replication::{Link, LinkState};

    #[test]
    fn the_connection_is_detached_with_its_arguments() {
        let mut server = Server::new();
        server.check("psync a b", "-ERR value is not an integer or out of range\r\n");
        let (reply, outcome) = server.run(&[b"PSYNC", b"?", b"-1"]);
        assert_eq!(reply, b"");
        assert!(matches!(outcome, Outcome::Detach));
        let request = &server.session.replica.as_ref().expect("a request").request;
        assert_eq!(request[..], [b"PSYNC".to_vec(), b"?".to_vec(), b"-1".to_vec()]);
    }

    #[test]
    fn a_replica_without_a_link_refuses_to_sync() {
        let mut server = Server::new();
        server.check("replicaof 127.0.0.1 7000", "+OK\r\n");
        let refusal = "-NOMASTERLINK Can't SYNC while not connected with my master\r\n";
        server.check("psync ? -1", refusal);
        server.check("sync", refusal);
        let link = Link { state: LinkState::Connected, ..Link::default() };
        server.node().publish_link(link);
        assert!(matches!(server.run(&[b"sync"]).1, Outcome::Detach));
    }

    #[test]
    fn a_filtered_sync_requires_the_eof_capability() {
        let mut server = Server::new();
        server.check("replconf rdb-filter-only functions", "+OK\r\n");
        server.check("sync", "-ERR Filtered replica requires EOF capability\r\n");
        server.check("replconf capa eof", "+OK\r\n");
        assert!(matches!(server.run(&[b"sync"]).1, Outcome::Detach));
    }

    #[test]
    fn not_inside_a_transaction() {
        let mut server = Server::new();
        server.check("multi", "+OK\r\n");
        server.check("sync", "-ERR Command not allowed inside a transaction\r\n");
    }
}
