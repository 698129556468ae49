//! ROLE: reports the node's replication role to sentinels and clients.

use engine::connections::client::ClientFlag;
use engine::role::replication::LinkState;
use engine::{Args, Command, CommandResult, Context};
use spec::{Category, CommandSpec, Flag, Group, ReplyShape};

/// ROLE.
pub const ROLE: Command = Command {
    spec: CommandSpec {
        name: "role",
        since: "2.8.12",
        group: Group::Server,
        summary: "Returns the server's replication role and state.",
        complexity: "O(N) in the replicas.",
        flags: &[Flag::NoScript, Flag::Loading, Flag::Stale, Flag::Fast],
        categories: &[Category::Admin, Category::Dangerous],
        reply: &[
            ReplyShape::Array(
                "On a primary: `master`, the offset, and each replica's address and offset.",
            ),
            ReplyShape::Array(
                "On a replica: `slave`, the primary's address, the link state and the offset.",
            ),
        ],
        health_check: true,
        ..CommandSpec::EMPTY
    },
    run: role,
    subcommands: &[],
};

fn role(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let end = i64::try_from(cx.node.role().log().end().0).unwrap_or(i64::MAX);
    let (primary, link, replicas) = {
        let state = cx.node.role().replication().state();
        if cx.session.info.has(ClientFlag::Endpoint) {
            (None, state.link.state, Vec::new())
        } else {
            (cx.node.role().local().reported_primary(), state.link.state, state.replicas.clone())
        }
    };
    let reply = &mut cx.reply;
    if let Some((host, port)) = primary {
        let connected = link == LinkState::Connected;
        reply.array(5);
        reply.bulk("slave");
        reply.bulk(host);
        reply.integer(i64::from(port));
        reply.bulk(match link {
            LinkState::Connect => "connect",
            LinkState::Connecting => "connecting",
            LinkState::Handshake => "handshake",
            LinkState::Sync => "sync",
            LinkState::Connected => "connected",
        });
        reply.integer(if connected { end } else { -1 });
        return Ok(());
    }
    let online: Vec<_> = replicas.iter().filter(|replica| replica.is_online()).collect();
    reply.array(3);
    reply.bulk("master");
    reply.integer(end);
    reply.array(online.len());
    for replica in online {
        reply.array(3);
        reply.bulk(&replica.host);
        reply.bulk_integer(i64::from(replica.port));
        reply.bulk(replica.offset.to_string());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::{Server, replica_row};
    use base::Offset;
    use engine::role::replication::{Link, LinkState, ReplicaRow};
    use psync::primary::ReplicaState;

    fn row(port: u16, state: ReplicaState) -> ReplicaRow {
        replica_row(port, state, Offset(7))
    }

    #[test]
    fn a_primary_names_its_online_replicas() {
        let mut server = Server::new();
        server.check("role", "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
        let rows = vec![row(7001, ReplicaState::Online), row(7002, ReplicaState::WaitBgsave)];
        server.node().publish_replicas(rows, 1);
        server.check(
            "role",
            "*3\r\n$6\r\nmaster\r\n:0\r\n*1\r\n*3\r\n$9\r\n127.0.0.1\r\n$4\r\n7001\r\n$1\r\n7\r\n",
        );
    }

    #[test]
    fn a_replica_reports_its_link_state() {
        let mut server = Server::new();
        server.check("replicaof 127.0.0.1 7000", "+OK\r\n");
        let states = [
            (LinkState::Connect, "$7\r\nconnect\r\n:-1"),
            (LinkState::Connecting, "$10\r\nconnecting\r\n:-1"),
            (LinkState::Handshake, "$9\r\nhandshake\r\n:-1"),
            (LinkState::Sync, "$4\r\nsync\r\n:-1"),
            (LinkState::Connected, "$9\r\nconnected\r\n:0"),
        ];
        for (state, expected) in states {
            server.node().publish_link(Link { state, ..Link::default() });
            let head = "*5\r\n$5\r\nslave\r\n$9\r\n127.0.0.1\r\n:7000\r\n";
            server.check("role", &format!("{head}{expected}\r\n"));
        }
    }
}
