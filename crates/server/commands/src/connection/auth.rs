//! `AUTH [username] password`: authenticates the connection as a user.

use cluster::InternalSecret;
use engine::connections::session::MigrationLink;
use engine::context::Outcome;
use engine::users::readiness::Stage;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape, Secrets};

/// AUTH.
pub const AUTH: Command = Command {
    spec: CommandSpec {
        name: "auth",
        since: "1.0.0",
        group: Group::Connection,
        summary: "Authenticates the connection.",
        complexity: "O(N) in the bytes of the password.",
        flags: &[
            Flag::NoScript,
            Flag::Loading,
            Flag::Stale,
            Flag::Fast,
            Flag::NoAuth,
            Flag::AllowBusy,
            Flag::EndsBatch,
        ],
        args: &[Arg::bytes("username").optional(), Arg::bytes("password")],
        secrets: &Secrets::From(1),
        reply: &[ReplyShape::Status("OK")],
        history: &[("6.0.0", "Accepts a username.")],
        ..CommandSpec::EMPTY
    },
    run: auth,
    subcommands: &[],
};

fn auth(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let first = args.bytes()?;
    let (user, password) = match args.next() {
        Some(password) => {
            args.end()?;
            (first, password)
        }
        None if cx.node.connections().accounts().has_no_default_password() => {
            return Err(CommandError::text(
                "ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?",
            ));
        }
        None => (acl::DEFAULT, first),
    };
    let cluster = cx.node.services().cluster().filter(|_| user == InternalSecret::USER);
    if cluster.is_some_and(|cluster| cluster.is_internal_secret(password)) {
        accept_redis_node(cx)?;
    } else if awaits_commit(cx, user, password) {
        return Ok(());
    } else {
        log_in(cx, args, user, password)?;
    }
    cx.reply.ok();
    Ok(())
}

/// Passes the connection of a Redis node to the cluster driver, which serves only slot migrations.
fn accept_redis_node(cx: &mut Context<'_>) -> CommandResult {
    if !cx.node.settings().cluster_allow_internal_auth.get() {
        return Err(CommandError::text(
            "ERR Internal connections are disabled on this Redoubt node. To migrate slots to Redis, \
             set cluster-allow-internal-auth to yes.",
        ));
    }
    if !cx.may_block() {
        return Err(CommandError::text("ERR Command not allowed inside a transaction"));
    }
    cx.session.migration_link = Some(Box::new(MigrationLink::Redis));
    *cx.outcome = Outcome::Detach;
    Ok(())
}

/// Parks the request if a lossless group has not committed the password yet, and returns whether it did.
pub(super) fn awaits_commit(cx: &mut Context<'_>, user: &[u8], password: &[u8]) -> bool {
    let waits = cx.may_block() && cx.node.is_login_uncommitted(user, password);
    if waits {
        cx.postpone();
    }
    waits
}

/// Authenticates the connection as `user` if the password is correct.
pub(super) fn log_in(
    cx: &Context<'_>,
    args: &Args<'_>,
    user: &[u8],
    password: &[u8],
) -> CommandResult {
    let command = args.request().argument(0);
    let accounts = cx.node.connections().accounts();
    if accounts.log_in(&cx.session.info, user, password, command, cx.session.executing) {
        Ok(())
    } else if accounts.readiness.stage() == Stage::Loading {
        // The data may define the user, and clients do not retry after WRONGPASS.
        Err(CommandError::Loading)
    } else {
        Err(CommandError::WrongPass)
    }
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    const WRONG: &str = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";

    #[test]
    fn without_a_password() {
        let mut server = Server::new();
        let text = "-ERR AUTH <password> called without any password configured for the default \
                    user. Are you sure your configuration is correct?\r\n";
        server.check("auth x", text);
        server.check("auth default x", "+OK\r\n");
        server.check("auth nobody x", WRONG);
        server.check("auth a b c", "-ERR syntax error\r\n");
        server.check("auth", "-ERR wrong number of arguments for 'auth' command\r\n");
    }

    #[test]
    fn with_a_password() {
        let mut server = Server::new();
        server.check("config set requirepass secret", "+OK\r\n");
        // Existing connections stay authenticated; new connections must authenticate.
        server.check("ping", "+PONG\r\n");
        server.session = server.other_session();
        server.check("ping", "-NOAUTH Authentication required.\r\n");
        server.check("auth x", WRONG);
        server.check("auth nobody secret", WRONG);
        server.check("ping", "-NOAUTH Authentication required.\r\n");
        server.check("auth secret", "+OK\r\n");
        server.check("ping", "+PONG\r\n");
        server.check("auth x", WRONG);
        server.check("ping", "+PONG\r\n");
        server.session = server.other_session();
        server.check("auth default secret", "+OK\r\n");
    }
}
