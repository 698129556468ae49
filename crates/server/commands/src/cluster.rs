//! CLUSTER, READONLY, READWRITE and ASKING. Clients use these commands to detect cluster mode, so outside a cluster
//! they return the same error as Redis.
//!
//! Subcommands about the cluster itself are handled by the `cluster` state machine, which the server binary drives.

#[cfg(test)]
mod compatibility_tests;
mod keys;
#[cfg(test)]
mod node_tests;
mod placement;
mod scan;
mod session;
mod slot_stats;
mod transfers;
mod trim;

use crate::database::drop_data;
use crate::help;
use cluster::{Client, CommandOutput};
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::Value;
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &session::ASKING,
    &CLUSTER,
    &scan::CLUSTERSCAN,
    &session::READONLY,
    &session::READWRITE,
    &trim::TRIMSLOTS,
];

const ADMIN: &[Flag] = &[Flag::Admin, Flag::Stale, Flag::NoAsyncLoading, Flag::WholeKeyspace];
/// Like [`ADMIN`], for subcommands that can make the node a replica or a primary.
const ROLE: &[Flag] =
    &[Flag::Admin, Flag::Stale, Flag::NoAsyncLoading, Flag::WholeKeyspace, Flag::ChangesRole];
/// The flags of RESET, which is not allowed in scripts.
const RESETS: &[Flag] =
    &[Flag::Admin, Flag::Stale, Flag::NoScript, Flag::WholeKeyspace, Flag::ChangesRole];
const QUERY_FLAGS: &[Flag] = &[Flag::Stale];
const VARIES: &[&str] = &["nondeterministic_output"];
const LINES: &[ReplyShape] = &[ReplyShape::Bulk("Lines of text.")];
const ID: &[ReplyShape] = &[ReplyShape::Bulk("The ID.")];

const ROW: CommandSpec = CommandSpec {
    since: "3.0.0",
    group: Group::Cluster,
    reply: &[ReplyShape::Status("OK")],
    ..CommandSpec::EMPTY
};

/// Consumes the next argument as a slot.
pub(crate) fn slot(args: &mut Args<'_>) -> Result<u16, CommandError> {
    let slot = args.integer().ok().and_then(|slot| u16::try_from(slot).ok());
    slot.filter(|&slot| slot < keyspace::SLOT_COUNT)
        .ok_or_else(|| CommandError::text("ERR Invalid or out of range slot"))
}

/// Returns an error if cluster mode is disabled.
fn require_cluster_mode(cx: &Context<'_>) -> CommandResult {
    if cx.node.data().slots().is_on() {
        return Ok(());
    }
    Err(CommandError::text("ERR This instance has cluster support disabled"))
}

const fn delegated(spec: CommandSpec) -> Command {
    Command { spec, run: delegate, subcommands: &[] }
}

const fn delegated_with_reply(reply: &'static [ReplyShape], spec: CommandSpec) -> Command {
    delegated(CommandSpec { reply, ..spec })
}

/// Delegates the command to the cluster state machine and writes its reply.
pub(crate) fn delegate(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let output = cluster_output(cx, args)?;
    if let Some(exclusive) = cx.exclusive.filter(|_| !matches!(output.reply, Value::Error(_))) {
        let service = cx.node.services().cluster().ok_or(CommandError::Internal)?;
        if cx.may_block() {
            // Saving can be slow, and other clients do not need to wait for it.
            service.reply_when_saved(cx.answer_later(args.request()), output);
            return Ok(());
        }
        service.save(exclusive)?;
    }
    cx.reply.value(&output.reply);
    Ok(())
}

/// Returns the cluster state machine's reply to the command.
fn cluster_output(cx: &mut Context<'_>, args: &Args<'_>) -> Result<CommandOutput, CommandError> {
    require_cluster_mode(cx)?;
    let node = cx.node;
    if cx.exclusive.is_some() {
        cx.keys.release();
        // The role may change, so earlier effects must be logged in the old replication history.
        cx.effects.perform_early(node);
    }
    let service = node.services().cluster().ok_or(CommandError::Internal)?;
    let request = args.request();
    let arguments: Vec<&[u8]> = (1..request.len()).map(|at| request.argument(at)).collect();
    let end = cx.exclusive.map(|_| node.role().log().end());
    let output = service.execute(&arguments, &requesting_client(cx), cx.exclusive);
    if end.is_some_and(|end| end != node.role().log().end()) {
        // A lossless shard has logged a change of its slots.
        node.hold_replies(&cx.session.info);
    }
    if output.drops_data {
        drop_data(cx);
    }
    Ok(output)
}

/// Returns the properties of the client that the reply depends on.
fn requesting_client(cx: &Context<'_>) -> Client {
    let info = &cx.session.info;
    let host = info.local_address.rsplit_once(':').map_or("", |(host, _)| host);
    let reached = host.trim_matches(['[', ']']).to_owned();
    let sees_outage = cx.node.data().slots().routes().is_down;
    Client { id: info.id, reached, is_encrypted: info.is_encrypted, sees_outage }
}

fn show_help(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_cluster_mode(cx)?;
    help::show(cx, args)
}

/// Builds a row from a name, summary, flags and arguments.
const fn row(
    name: &'static str,
    summary: &'static str,
    flags: &'static [Flag],
    args: &'static [Arg],
) -> CommandSpec {
    CommandSpec { name, summary, flags, args, ..ROW }
}

/// Like [`row`], for a subcommand that modifies the cluster.
const fn change(name: &'static str, summary: &'static str, args: &'static [Arg]) -> Command {
    delegated(row(name, summary, ADMIN, args))
}

/// Like [`row`], for a subcommand whose reply differs between nodes.
const fn query_row(name: &'static str, summary: &'static str, args: &'static [Arg]) -> CommandSpec {
    CommandSpec { tips: VARIES, ..row(name, summary, QUERY_FLAGS, args) }
}

/// CLUSTER.
pub const CLUSTER: Command = Command {
    spec: CommandSpec {
        name: "cluster",
        summary: "Groups the cluster management subcommands.",
        complexity: "Depends on the subcommand.",
        ..ROW
    },
    run: help::no_subcommand,
    subcommands: &[
        &change("addslots", "Assigns slots to this node.", SLOTS),
        &since7(change("addslotsrange", "Assigns slot ranges to this node.", RANGES)),
        &delegated(CommandSpec {
            tips: VARIES,
            reply: &[ReplyShape::Status("BUMPED or STILL, and the epoch.")],
            ..row(
                "bumpepoch",
                "Increments this node's configuration epoch if necessary.",
                ADMIN,
                &[],
            )
        }),
        &transfers::CANCELSLOTMIGRATIONS,
        &placement::CHECK_PLACEMENT,
        &delegated(CommandSpec {
            flags: &[Flag::Admin, Flag::Stale],
            reply: &[ReplyShape::Integer("The number of failure reports.")],
            ..query_row(
                "count-failure-reports",
                "Counts the nodes that report a given node as failing.",
                NODE,
            )
        }),
        &keys::COUNTKEYSINSLOT,
        &change("delslots", "Unassigns slots in this node's configuration.", SLOTS),
        &since7(change(
            "delslotsrange",
            "Unassigns slot ranges in this node's configuration.",
            RANGES,
        )),
        &delegated(row(
            "failover",
            "Starts a manual failover that promotes this replica.",
            ROLE,
            FAILOVER,
        )),
        &trim::FLUSHSLOT,
        &change("flushslots", "Unassigns all of this node's slots.", &[]),
        &change("forget", "Removes a node from this node's view of the cluster.", NODE),
        &keys::GETKEYSINSLOT,
        &transfers::GETSLOTMIGRATIONS,
        &transfers::GRANTSLOTS,
        &Command {
            spec: CommandSpec { group: Group::Cluster, ..help::ROW },
            run: show_help,
            subcommands: &[],
        },
        &delegated_with_reply(
            LINES,
            health_check(query_row("info", "Returns the state of the cluster.", &[])),
        ),
        &keys::KEYSLOT,
        &since7(delegated_with_reply(
            &[ReplyShape::Array("A map for each link.")],
            query_row("links", "Lists the cluster bus links to other nodes.", &[]),
        )),
        &change("meet", "Connects to another node to add it to the cluster.", MEET),
        &transfers::MIGRATESLOTS,
        &transfers::MIGRATION,
        &delegated_with_reply(
            ID,
            health_check(row("myid", "Returns this node's ID.", QUERY_FLAGS, &[])),
        ),
        &delegated(CommandSpec {
            since: "7.2.0",
            reply: ID,
            tips: VARIES,
            ..row("myshardid", "Returns the ID of this node's shard.", QUERY_FLAGS, &[])
        }),
        &delegated_with_reply(
            LINES,
            health_check(query_row(
                "nodes",
                "Lists the known nodes with their roles and slots.",
                &[],
            )),
        ),
        &delegated(CommandSpec {
            since: "7.2.0",
            internal: true,
            reply: &[ReplyShape::Array("An array for each setting, user and role.")],
            ..row(
                "overrides",
                "Internal: returns the settings, users and roles that were changed through the endpoint.",
                &[Flag::Admin, Flag::Stale, Flag::NoScript],
                &[],
            )
        }),
        &transfers::RECEIVESLOTS,
        &delegated(CommandSpec { since: "5.0.0", ..replicas("replicas") }),
        &delegated(row(
            "replicate",
            "Makes this node a replica of the given primary, or an empty primary.",
            ROLE,
            REPLICATE,
        )),
        &delegated(CommandSpec {
            flags: RESETS,
            ..row("reset", "Resets this node, which leaves the cluster.", ADMIN, RESET)
        }),
        &change("saveconfig", "Writes the cluster configuration file.", &[]),
        &transfers::SENDSLOTS,
        &change(
            "set-config-epoch",
            "Sets the initial configuration epoch of a new node.",
            &[Arg::integer("config-epoch")],
        ),
        &placement::SET_PLACEMENT,
        &change("setslot", "Sets the owner or the migration state of a slot.", SETSLOT),
        &since7(delegated_with_reply(
            &[ReplyShape::Array("A map for each shard.")],
            health_check(query_row("shards", "Returns the assignment of slots to nodes.", &[])),
        )),
        &delegated(CommandSpec {
            deprecated: Some(("5.0.0", "`CLUSTER REPLICAS`")),
            ..replicas("slaves")
        }),
        &slot_stats::SLOT_STATS,
        &delegated(CommandSpec {
            deprecated: Some(("7.0.0", "`CLUSTER SHARDS`")),
            history: &[
                ("4.0.0", "The reply includes node IDs."),
                ("7.0.0", "The reply includes hostnames."),
            ],
            reply: &[ReplyShape::Array(
                "The first and last slot of each range, and the nodes that serve it.",
            )],
            ..health_check(query_row("slots", "Returns the assignment of slots to nodes.", &[]))
        }),
        &transfers::SYNCSLOTS,
        &transfers::TAKESLOTS,
    ],
};

const fn health_check(spec: CommandSpec) -> CommandSpec {
    CommandSpec { health_check: true, ..spec }
}

#[expect(clippy::needless_pass_by_value, reason = "the result is built from the argument's fields")]
const fn since7(command: Command) -> Command {
    Command { spec: CommandSpec { since: "7.0.0", ..command.spec }, ..command }
}

const fn replicas(name: &'static str) -> CommandSpec {
    let spec = query_row(name, "Lists the replicas of a primary.", NODE);
    let reply = &[ReplyShape::Array("One line per replica, in the format of CLUSTER NODES.")];
    CommandSpec { flags: &[Flag::Admin, Flag::Stale], reply, ..spec }
}

const SLOTS: &[Arg] = &[Arg::integer("slot").multiple()];
const RANGES: &[Arg] =
    &[Arg::block("start-slot_end-slot", &[Arg::integer("start-slot"), Arg::integer("end-slot")])
        .multiple()];
const NODE: &[Arg] = &[Arg::bytes("node-id")];
const REPLICATE: &[Arg] = &[Arg::one_of(
    "primary",
    &[
        Arg::bytes("node-id"),
        Arg::block("no-one", &[Arg::word("no", "NO"), Arg::word("one", "ONE")]),
    ],
)];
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
    Arg::integer("timeout").token("TIMEOUT").optional(),
];

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    /// Matches Redis 7.0.15 without `cluster-enabled`.
    #[test]
    fn cluster_commands_fail_outside_cluster_mode() {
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
