//! `replica-forward` to a Redis or Valkey primary, which cannot enforce the rules of the replica's users.

use super::CaseContext;
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::wire::{Wire, shown};

const WRITE: &str = "eval return(redis.call('incr',KEYS[1])) 1 app:n";

/// Writes are forwarded, except those for which the primary would have to check a restricted user's permissions.
pub fn to_peer(context: &CaseContext) -> Outcome {
    let start = |program, name: &str, setting: &str| {
        Node::server(program, &context.directory.join(name), ports::free(1)?, &[setting.to_owned()])
    };
    let primary = start(&context.redis, "primary", "repl-diskless-sync-delay 0")?;
    let replica = start(&context.redoubt, "replica", "replica-forward yes")?;
    replica.follow(primary.port)?;
    check(&mut primary.wire()?, &[("set secret 98000", "OK"), ("wait 1 0", "1")])?;
    check(
        &mut replica.wire()?,
        &[
            (WRITE, "1"),
            ("acl setuser app on >pw ~app:* +@all -flushall", "OK"),
            ("auth app pw", "OK"),
            ("incr app:n", "2"),
            ("multi", "OK"),
            ("incrby app:n 40", "QUEUED"),
            ("exec", "42"),
            ("incr secret", "NOPERM"),
            (WRITE, "READONLY"),
            ("eval return(redis.call('get','secret')) 0", "No permissions to access"),
            ("eval return(redis.call('flushall')) 0", "no permissions to run"),
            ("sort app:list by nosort get secret*", "READONLY"),
        ],
    )?;
    check(&mut primary.wire()?, &[("get app:n", "42"), ("get secret", "98000")])
}

fn check(wire: &mut Wire, steps: &[(&str, &str)]) -> Outcome {
    steps.iter().try_for_each(|(line, expected)| {
        let reply = shown(&wire.call(&line.split(' ').collect::<Vec<_>>())?);
        ensure(reply.contains(expected), || format!("{line}: {reply}, expected {expected}"))
    })
}
