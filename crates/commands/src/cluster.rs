//! CLUSTER, READONLY, READWRITE and ASKING. Clients ask by them whether this is a cluster: if it is not, stock's answer is
//! an error that they look for.
//!
//! What concerns the cluster itself is answered by its machine (`cluster`), which the program drives.

#[cfg(test)]
mod compatibility_tests;
mod keys;
#[cfg(test)]
mod node_tests;
mod session;
mod slot_stats;
mod transfers;

use crate::database::drop_data;
use crate::help;
use cluster::Client;
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::Value;
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

/// The group's commands.
pub const COMMANDS: &[&Command] =
    &[&session::ASKING, &CLUSTER, &session::READONLY, &session::READWRITE];

const ADMIN: &[Flag] = &[Flag::Admin, Flag::Stale, Flag::NoAsyncLoading, Flag::WholeKeyspace];
/// As [`ADMIN`], of what may make the node a replica, or a primary.
const ROLE: &[Flag] =
    &[Flag::Admin, Flag::Stale, Flag::NoAsyncLoading, Flag::WholeKeyspace, Flag::ChangesRole];
/// Of RESET, which scripts may not do.
const RESETS: &[Flag] =
    &[Flag::Admin, Flag::Stale, Flag::NoScript, Flag::WholeKeyspace, Flag::ChangesRole];
const ASKS: &[Flag] = &[Flag::Stale];
const VARIES: &[&str] = &["nondeterministic_output"];
const LINES: &[ReplyShape] = &[ReplyShape::Bulk("Lines of text.")];
const ID: &[ReplyShape] = &[ReplyShape::Bulk("The id.")];

const ROW: CommandSpec = CommandSpec {
    since: "3.0.0",
    group: Group::Cluster,
    reply: &[ReplyShape::Status("OK")],
    ..CommandSpec::EMPTY
};

/// Refuses a command if this is no node of a cluster.
fn refused_outside(cx: &Context<'_>) -> CommandResult {
    if cx.node.slots.is_on() {
        return Ok(());
    }
    Err(CommandError::text("ERR This instance has cluster support disabled"))
}

const fn asked(spec: CommandSpec) -> Command {
    Command { spec, run: ask, subcommands: &[] }
}

const fn answers(reply: &'static [ReplyShape], spec: CommandSpec) -> Command {
    asked(CommandSpec { reply, ..spec })
}

/// Has the machine answer.
pub(crate) fn ask(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let reply = answer(cx, args)?;
    if let Some(alone) = cx.alone.filter(|_| !matches!(reply, Value::Error(_))) {
        let services = cx.node.services().ok_or(CommandError::Internal)?;
        if cx.may_block() {
            // A disk may take long, and others need not wait for it.
            services.answer_when_saved(cx.answer_later(args.request()), reply);
            return Ok(());
        }
        services.save_cluster(alone).map_err(CommandError::Text)?;
    }
    cx.reply.value(&reply);
    Ok(())
}

/// What the machine answers.
fn answer(cx: &mut Context<'_>, args: &Args<'_>) -> Result<Value, CommandError> {
    refused_outside(cx)?;
    let node = cx.node;
    if cx.alone.is_some() {
        cx.keys.release();
        // The role may change: what was done before belongs into the old history.
        cx.effects.carry_out(node);
    }
    let (request, services) = (args.request(), node.services().ok_or(CommandError::Internal)?);
    let words: Vec<&[u8]> = (1..request.len()).map(|at| request.word(at)).collect();
    let answer = services.cluster(&words, &asker(cx), cx.alone).ok_or(CommandError::Internal)?;
    if answer.drops_data {
        drop_data(cx);
    }
    Ok(answer.reply)
}

/// The client, as far as the answer depends on it.
fn asker(cx: &Context<'_>) -> Client {
    let info = &cx.session.info;
    let host = info.local_address.rsplit_once(':').map_or("", |(host, _)| host);
    let reached = host.trim_matches(['[', ']']).to_owned();
    Client { id: info.id, reached, is_encrypted: info.is_encrypted }
}

fn show_help(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    refused_outside(cx)?;
    help::show(cx, args)
}

/// A row with a name, a summary, flags and arguments.
const fn row(
    name: &'static str,
    summary: &'static str,
    flags: &'static [Flag],
    args: &'static [Arg],
) -> CommandSpec {
    CommandSpec { name, summary, flags, args, ..ROW }
}

/// As [`row`], of a subcommand that changes the cluster.
const fn change(name: &'static str, summary: &'static str, args: &'static [Arg]) -> Command {
    asked(row(name, summary, ADMIN, args))
}

/// As [`row`], of a subcommand whose answer differs from node to node.
const fn look(name: &'static str, summary: &'static str, args: &'static [Arg]) -> CommandSpec {
    CommandSpec { tips: VARIES, ..row(name, summary, ASKS, args) }
}

/// CLUSTER.
pub const CLUSTER: Command = Command {
    spec: CommandSpec {
        name: "cluster",
        summary: "Commands about the cluster.",
        complexity: "Depends on the subcommand.",
        ..ROW
    },
    run: help::no_subcommand,
    subcommands: &[
        &change("addslots", "Gives the node slots.", SLOTS),
        &since7(change("addslotsrange", "Gives the node ranges of slots.", RANGES)),
        &asked(CommandSpec {
            tips: VARIES,
            reply: &[ReplyShape::Status("BUMPED or STILL, and the epoch.")],
            ..row("bumpepoch", "Raises the epoch of the configuration.", ADMIN, &[])
        }),
        &transfers::CANCELSLOTMIGRATIONS,
        &asked(CommandSpec {
            flags: &[Flag::Admin, Flag::Stale],
            reply: &[ReplyShape::Integer("How many.")],
            ..look("count-failure-reports", "Answers how many say that a node has failed.", NODE)
        }),
        &keys::COUNTKEYSINSLOT,
        &change("delslots", "Takes slots from the node.", SLOTS),
        &since7(change("delslotsrange", "Takes ranges of slots from the node.", RANGES)),
        &asked(row("failover", "Makes a replica the primary.", ROLE, FAILOVER)),
        &change("flushslots", "Takes all slots from the node.", &[]),
        &change("forget", "Forgets a node.", NODE),
        &keys::GETKEYSINSLOT,
        &transfers::GETSLOTMIGRATIONS,
        &transfers::GRANTSLOTS,
        &Command {
            spec: CommandSpec { group: Group::Cluster, ..help::ROW },
            run: show_help,
            subcommands: &[],
        },
        &answers(LINES, look("info", "Answers the state of the cluster.", &[])),
        &keys::KEYSLOT,
        &since7(answers(
            &[ReplyShape::Array("A map for each link.")],
            look("links", "Answers the links to other nodes.", &[]),
        )),
        &change("meet", "Makes another node known.", MEET),
        &transfers::MIGRATESLOTS,
        &transfers::MIGRATION,
        &answers(ID, row("myid", "Answers the node's id.", ASKS, &[])),
        &asked(CommandSpec {
            since: "7.2.0",
            reply: ID,
            ..row("myshardid", "Answers the id of the node's shard.", ASKS, &[])
        }),
        &answers(LINES, look("nodes", "Answers the configuration of the cluster.", &[])),
        &transfers::RECEIVESLOTS,
        &asked(CommandSpec { since: "5.0.0", ..replicas("replicas") }),
        &asked(row("replicate", "Makes the node a replica.", ROLE, NODE)),
        &asked(CommandSpec {
            flags: RESETS,
            ..row("reset", "Makes the node leave the cluster.", ADMIN, RESET)
        }),
        &change("saveconfig", "Saves the state of the cluster.", &[]),
        &transfers::SENDSLOTS,
        &change(
            "set-config-epoch",
            "Sets the epoch of a new node.",
            &[Arg::integer("config-epoch")],
        ),
        &change("setslot", "Says whose a slot is.", SETSLOT),
        &since7(answers(
            &[ReplyShape::Array("A map for each shard.")],
            look("shards", "Answers which nodes have which slots.", &[]),
        )),
        &asked(CommandSpec {
            deprecated: Some(("5.0.0", "`CLUSTER REPLICAS`")),
            ..replicas("slaves")
        }),
        &slot_stats::SLOT_STATS,
        &asked(CommandSpec {
            deprecated: Some(("7.0.0", "`CLUSTER SHARDS`")),
            history: &[("4.0.0", "Node ids."), ("7.0.0", "Names of hosts.")],
            reply: &[ReplyShape::Array("First and last slot of each range, and its nodes.")],
            ..look("slots", "Answers which nodes have which slots.", &[])
        }),
        &transfers::TAKESLOTS,
    ],
};

#[expect(clippy::needless_pass_by_value, reason = "what it gives is made of its parts")]
const fn since7(command: Command) -> Command {
    Command { spec: CommandSpec { since: "7.0.0", ..command.spec }, ..command }
}

const fn replicas(name: &'static str) -> CommandSpec {
    let spec = look(name, "Answers the replicas of a primary.", NODE);
    let reply = &[ReplyShape::Array("A line as in CLUSTER NODES for each.")];
    CommandSpec { flags: &[Flag::Admin, Flag::Stale], reply, ..spec }
}

const SLOTS: &[Arg] = &[Arg::integer("slot").multiple()];
const RANGES: &[Arg] =
    &[Arg::block("start-slot_end-slot", &[Arg::integer("start-slot"), Arg::integer("end-slot")])
        .multiple()];
const NODE: &[Arg] = &[Arg::bytes("node-id")];
const FAILOVER: &[Arg] =
    &[Arg::one_of("options", &[Arg::word("force", "FORCE"), Arg::word("takeover", "TAKEOVER")])
        .optional()];
const MEET: &[Arg] =
    &[Arg::bytes("ip"), Arg::integer("port"), Arg::integer("cluster_bus_port").optional()];
const RESET: &[Arg] =
    &[Arg::one_of("hard_soft", &[Arg::word("hard", "HARD"), Arg::word("soft", "SOFT")]).optional()];
const SETSLOT: &[Arg] = &[
    Arg::integer("slot"),
    Arg::one_of(
        "subcommand",
        &[
            Arg::bytes("node-id").token("IMPORTING"),
            Arg::bytes("node-id").token("MIGRATING"),
            Arg::bytes("node-id").token("NODE"),
            Arg::word("stable", "STABLE"),
        ],
    ),
];

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    /// As stock 7.0.15 without `cluster-enabled`.
    #[test]
    fn this_is_no_cluster() {
        let mut server = Server::new();
        for line in [
            "cluster slots",
            "cluster nodes",
            "cluster info",
            "cluster shards",
            "cluster help",
            "cluster keyslot a",
            "cluster addslots 1 2",
            "cluster setslot 1 stable",
            "readonly",
            "readwrite",
            "asking",
        ] {
            server.check(line, "-ERR This instance has cluster support disabled\r\n");
        }
        for (line, expected) in [
            ("cluster", "-ERR wrong number of arguments for 'cluster' command\r\n"),
            ("cluster foo", "-ERR unknown subcommand 'foo'. Try CLUSTER HELP.\r\n"),
            ("cluster keyslot", "-ERR wrong number of arguments for 'cluster|keyslot' command\r\n"),
            ("readonly x", "-ERR wrong number of arguments for 'readonly' command\r\n"),
        ] {
            server.check(line, expected);
        }
    }
}
