//! EXTENDLEASE unix-time-milliseconds: lets an isolated primary accept writes, on the word of an external arbiter.
//!
//! The time is absolute, so that a request that has waited in a socket cannot extend the lease further than intended.

use base::{Millis, clock};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, Category, CommandSpec, Flag, Group, ReplyShape};

/// The longest extension. A time in the wrong unit must not disable the fence.
const EXTENSION_MAX: Millis = Millis(3_600_000);

/// EXTENDLEASE.
pub const EXTENDLEASE: Command = Command {
    spec: CommandSpec {
        name: "extendlease",
        since: "7.4.0",
        group: Group::Server,
        summary: "Lets a primary with fence-isolated-primary accept writes until a given time. Only in Redoubt.",
        complexity: "O(1)",
        flags: &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale, Flag::Fast],
        categories: &[Category::Admin, Category::Dangerous],
        args: &[Arg::unix_time("unix-time-milliseconds")],
        reply: &[ReplyShape::Status("OK")],
        ..CommandSpec::EMPTY
    },
    run: extend_lease,
    subcommands: &[],
};

fn extend_lease(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let end = Millis(u64::try_from(args.integer()?).unwrap_or(0));
    // Reading the monotonic clock first errs towards an earlier end.
    let now = clock::monotonic();
    let extension = end.since(clock::unix());
    if !cx.node.settings().fence_isolated_primary.get() {
        return Err(CommandError::text("ERR EXTENDLEASE requires fence-isolated-primary yes"));
    }
    if extension > EXTENSION_MAX {
        return Err(CommandError::text("ERR the lease can be extended by at most one hour"));
    }
    cx.node.role().fence().extend_lease(now, now + extension);
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use base::{Millis, clock};

    #[test]
    fn an_extension_lifts_the_fence() {
        let mut server = Server::new();
        let node = server.node();
        let in_ms = |ms: u64| format!("extendlease {}", clock::unix().0 + ms);
        server.check(&in_ms(1), "-ERR EXTENDLEASE requires fence-isolated-primary yes\r\n");
        node.settings().fence_isolated_primary.set(true);
        node.attach_fence();
        node.role().fence().set_lease(clock::monotonic(), Some(Millis(0)));
        assert!(!node.expires(), "the log is frozen");
        server.check("get k", "$-1\r\n");
        server.check("publish __sentinel__:hello text", ":0\r\n");
        server.check(&in_ms(1 << 40), "-ERR the lease can be extended by at most one hour\r\n");
        server.check(&in_ms(3_000_000), "+OK\r\n");
        server.check("set k v", "+OK\r\n");
        server.check("extendlease 0", "+OK\r\n");
        assert!(!node.expires(), "the extension was withdrawn");
        server.check(&in_ms(3_000_000), "+OK\r\n");
        server.follow("127.0.0.1", 1);
        server.check("replicaof no one", "+OK\r\n");
        assert!(!node.expires(), "a demotion ends the extension");
    }
}
