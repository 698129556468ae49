//! WAITAOF numlocal numreplicas timeout: waits until the connection's last write is durable in the local append-only
//! file and in those of replicas.
//!
//! Like WAIT, it replies when there are enough copies or the timeout expires, and immediately inside a transaction.
//! Replicas append the durable offset of their file to their acknowledgements (`FACK`). Replicas older than Redis 7.2
//! do not, and are never counted.
//!
//! Source: Redis documentation, "WAITAOF".

use super::wait::wait_for;
use engine::connections::copies::{Copies, NO_FILE};
use engine::error::CommandError;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, Category, CommandSpec, Flag, Group, ReplyShape};

/// WAITAOF.
pub const WAITAOF: Command = Command {
    spec: CommandSpec {
        name: "waitaof",
        since: "7.2.0",
        group: Group::Generic,
        summary: "Waits until the connection's writes are durable in append-only files.",
        complexity: "O(1)",
        flags: &[Flag::WaitsOutsideScripts],
        categories: &[Category::Connection],
        ungrouped: true,
        args: &[Arg::integer("numlocal"), Arg::integer("numreplicas"), Arg::integer("timeout")],
        reply: &[ReplyShape::Array(
            "Whether the writes are durable locally (0 or 1), and the number of replicas on which they are durable.",
        )],
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
        ..CommandSpec::EMPTY
    },
    run: waitaof,
    subcommands: &[],
};

fn waitaof(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let local = match args.integer()? {
        0 => false,
        1 => true,
        _ => {
            let text = "ERR value is out of range, value must between 0 and 1";
            return Err(CommandError::text(text));
        }
    };
    let replicas = usize::try_from(args.integer()?)
        .map_err(|_| CommandError::text("ERR value is out of range, must be positive"))?;
    let timeout = args.bytes()?;
    wait_for(cx, args, Copies::Durable { local, replicas }, timeout, |cx| {
        if cx.node.role().is_replica() {
            return Err(CommandError::text(
                "ERR WAITAOF cannot be used with replica instances. Please also note that writes to \
                 replicas are just local and are not propagated.",
            ));
        }
        if local && !cx.node.settings().appendonly.get() {
            return Err(CommandError::text(NO_FILE));
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use crate::harness::{Server, replica_row};
    use base::Offset;
    use engine::connections::copies::Copies;
    use engine::connections::session::Blocked;
    use engine::context::Outcome;
    use persist::append_only;
    use psync::primary::ReplicaState;

    #[test]
    fn replies_immediately_or_blocks() {
        let mut server = Server::new();
        server.check("waitaof 0 0 0", "*2\r\n:0\r\n:0\r\n");
        server.check("append k v", ":1\r\n");
        let end = server.node().role().log().end();
        assert!(matches!(server.run(&[b"waitaof", b"0", b"1", b"0"]).1, Outcome::Blocked));
        let blocked = server.session.blocked.take();
        let required = Copies::Durable { local: false, replicas: 1 };
        let Some(Blocked::Replicas { copies, offset, deadline: None }) = blocked else {
            panic!("{blocked:?}")
        };
        assert_eq!((copies, offset), (required, end));
        let role = server.node().role();
        let file = server.node().persistence().append_only();
        // One replica has the write but reports no file; the other's file does not contain it yet.
        let mut rows = vec![replica_row(7001, ReplicaState::Online, end); 2];
        rows[0].durable = Some(Offset(0));
        server.node().publish_replicas(rows.clone(), 2);
        assert!(!required.are_there(role, file, end));
        server.check("wait 2 0", ":2\r\n");
        rows[0].durable = Some(end);
        server.node().publish_replicas(rows, 2);
        assert!(required.are_there(role, file, end));
        server.check("waitaof 0 1 0", "*2\r\n:0\r\n:1\r\n");
        server.check("multi", "+OK\r\n");
        server.check("waitaof 0 2 0", "+QUEUED\r\n");
        server.check("exec", "*1\r\n*2\r\n:0\r\n:1\r\n");
        assert!(server.session.blocked.is_none());
    }

    #[test]
    fn the_local_file_counts_when_it_is_durable() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut server = Server::new();
        let node = server.node();
        node.settings().dir.set(dir.path().to_string_lossy().as_bytes().into());
        node.settings().appendfsync.set(conf::AppendFsync::No);
        node.settings().appendonly.set(true);
        append_only::start(node, None).expect("a file");
        server.check("append k v", ":1\r\n");
        let end = node.role().log().end();
        assert!(!node.persistence().append_only().is_durable(end));
        assert!(matches!(server.run(&[b"waitaof", b"1", b"0", b"0"]).1, Outcome::Blocked));
        server.session.blocked = None;
        append_only::flush(node).expect("durable");
        server.check("waitaof 1 0 0", "*2\r\n:1\r\n:0\r\n");
        // After the replication history changes, none of it is in the file yet, regardless of offsets.
        node.role().log().reset(Offset(1));
        node.persistence().append_only().history_replaced(node.role().barrier());
        assert!(!node.persistence().append_only().is_durable(Offset(1)));
        append_only::stop(node).expect("closed");
    }

    #[test]
    fn refuses_as_documented() {
        let mut server = Server::new();
        let range = "-ERR value is out of range, value must between 0 and 1\r\n";
        let timeout = "-ERR timeout is not an integer or out of range\r\n";
        let no_file =
            "-ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.\r\n";
        for (line, expected) in [
            ("waitaof 2 0 0", range),
            ("waitaof -1 0 0", range),
            ("waitaof x 0 0", "-ERR value is not an integer or out of range\r\n"),
            ("waitaof 0 -1 0", "-ERR value is out of range, must be positive\r\n"),
            ("waitaof 0 0 x", timeout),
            ("waitaof 0 0 -1", "-ERR timeout is negative\r\n"),
            ("waitaof 0 0", "-ERR wrong number of arguments for 'waitaof' command\r\n"),
            ("waitaof 1 0 0", no_file),
        ] {
            server.check(line, expected);
        }
        server.check("replicaof 127.0.0.1 7000", "+OK\r\n");
        let refusal = "-ERR WAITAOF cannot be used with replica instances.";
        assert!(server.line("waitaof 0 0 0").starts_with(refusal));
    }
}
