//! The table of SENTINEL subcommands. It provides the HELP text, the arity checks and whether a reply depends on
//! persisted state.

use super::{ErrorReply, arity, printable};
use crate::action::Reply;
use crate::machine::Sentinel;
use base::Millis;
use std::ops::RangeInclusive;

/// A subcommand of SENTINEL.
struct Subcommand {
    /// The lowercase name, followed by legacy and Valkey aliases.
    names: &'static [&'static str],
    /// The allowed number of arguments.
    arguments: RangeInclusive<usize>,
    /// The lines of the HELP text.
    help: &'static [&'static str],
    /// Returns whether the reply to these arguments confirms that something is on disk: a vote or a user's change.
    needs_persist: fn(&[Vec<u8>]) -> bool,
    /// The handler.
    run: Handler,
}

/// A handler, which receives the arguments after the subcommand's name.
type Handler = fn(&mut Sentinel, &[Vec<u8>], Millis) -> Result<Reply, ErrorReply>;

const ANY: usize = usize::MAX;

fn never(_: &[Vec<u8>]) -> bool {
    false
}

fn always(_: &[Vec<u8>]) -> bool {
    true
}

/// Returns each name or alias of a subcommand, with its allowed number of arguments and its description.
pub fn summaries() -> impl Iterator<Item = (&'static str, RangeInclusive<usize>, String)> {
    SUBCOMMANDS.iter().flat_map(|row| {
        let lines: Vec<&str> =
            row.help.iter().filter_map(|line| line.strip_prefix("    ")).collect();
        row.names.iter().map(move |name| (*name, row.arguments.clone(), lines.join(" ")))
    })
}

/// Returns the names and the HELP lines of each subcommand.
pub(crate) fn descriptions()
-> impl Iterator<Item = (&'static [&'static str], &'static [&'static str])> {
    SUBCOMMANDS.iter().map(|row| (row.names, row.help))
}

static SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        names: &["ckauth"],
        arguments: 3..=ANY,
        help: &[
            "CKAUTH <master-name> <user> <hash> [<hash> ...]",
            "    Return 0 if this Sentinel logs in as the user with a password that has none",
            "    of the hashes of ACL GETUSER, and otherwise 1. Only in Redoubt.",
        ],
        needs_persist: never,
        run: |sentinel, args, _| sentinel.check_password(&args[0], &args[1], &args[2..]),
    },
    Subcommand {
        names: &["ckquorum"],
        arguments: 1..=1,
        help: &[
            "CKQUORUM <master-name>",
            "    Check whether enough Sentinels are usable to mark the master as down and to",
            "    authorize its failover.",
        ],
        needs_persist: never,
        run: |sentinel, args, _| sentinel.check_quorum(&args[0]),
    },
    Subcommand {
        names: &["config"],
        arguments: 2..=ANY,
        help: &[
            "CONFIG SET <param> <value> [<param> <value> ...]",
            "    Change settings of this Sentinel.",
            "CONFIG GET <param> [<param> ...]",
            "    Show settings of this Sentinel; patterns are allowed.",
        ],
        needs_persist: |args| args.first().is_some_and(|word| word.eq_ignore_ascii_case(b"set")),
        run: |sentinel, args, _| sentinel.global_config(args),
    },
    Subcommand {
        names: &["debug"],
        arguments: 0..=ANY,
        help: &[
            "DEBUG [<param> <value> ...]",
            "    Show or change periods and timeouts (milliseconds).",
        ],
        needs_persist: never,
        run: |sentinel, args, _| sentinel.debug(args),
    },
    Subcommand {
        names: &["failover"],
        arguments: 1..=1,
        help: &[
            "FAILOVER <master-name>",
            "    Fail over now, without asking other Sentinels for agreement.",
        ],
        needs_persist: always,
        run: |sentinel, args, now| sentinel.start_manual_failover(&args[0], now),
    },
    Subcommand {
        names: &["flushconfig"],
        arguments: 0..=0,
        help: &["FLUSHCONFIG", "    Write the configuration file with the current state."],
        needs_persist: always,
        run: |sentinel, _, _| Ok(sentinel.flush_config()),
    },
    Subcommand {
        names: &["forget"],
        arguments: 2..=2,
        help: &[
            "FORGET <master-name> <run-id>",
            "    Stop counting a Sentinel that is down as a voter. Only in Redoubt.",
        ],
        needs_persist: always,
        run: |sentinel, args, now| sentinel.forget(&args[0], &args[1], now),
    },
    Subcommand {
        names: &["get-master-addr-by-name", "get-primary-addr-by-name"],
        arguments: 1..=1,
        help: &[
            "GET-MASTER-ADDR-BY-NAME <master-name>",
            "    Return the current address of the named primary.",
        ],
        needs_persist: never,
        run: |sentinel, args, _| Ok(sentinel.primary_address(&args[0])),
    },
    Subcommand {
        names: &["info-cache"],
        arguments: 1..=ANY,
        help: &[
            "INFO-CACHE <master-name> [<master-name> ...]",
            "    Return the INFO last received from masters and their replicas.",
        ],
        needs_persist: never,
        run: |sentinel, args, now| Ok(sentinel.info_cache(args, now)),
    },
    Subcommand {
        names: &["is-master-down-by-addr", "is-primary-down-by-addr"],
        arguments: 4..=4,
        help: &[
            "IS-MASTER-DOWN-BY-ADDR <ip> <port> <current-epoch> <runid>",
            "    Check whether this Sentinel sees the master at ip:port as down; vote for runid.",
        ],
        needs_persist: always,
        run: |sentinel, args, now| {
            sentinel.is_primary_down(args, |it, name, epoch, id| it.vote(name, epoch, id, now))
        },
    },
    Subcommand {
        names: &["master", "primary"],
        arguments: 1..=1,
        help: &["MASTER <master-name>", "    Show the state of a master."],
        needs_persist: never,
        run: |sentinel, args, now| sentinel.show_primary(&args[0], now),
    },
    Subcommand {
        names: &["masters", "primaries"],
        arguments: 0..=0,
        help: &["MASTERS", "    Show the state of every monitored master."],
        needs_persist: never,
        run: |sentinel, _, now| Ok(sentinel.show_primaries(now)),
    },
    Subcommand {
        names: &["monitor"],
        arguments: 4..=4,
        help: &["MONITOR <name> <ip> <port> <quorum>", "    Start monitoring a master."],
        needs_persist: always,
        run: Sentinel::monitor,
    },
    Subcommand {
        names: &["myid"],
        arguments: 0..=0,
        help: &["MYID", "    Return the ID of this Sentinel."],
        needs_persist: never,
        run: |sentinel, _, _| Ok(Reply::bulk(sentinel.my_id.as_str())),
    },
    Subcommand {
        names: &["pending-scripts"],
        arguments: 0..=0,
        help: &["PENDING-SCRIPTS", "    List scripts that are queued or running."],
        needs_persist: never,
        run: |sentinel, _, now| Ok(sentinel.pending_scripts(now)),
    },
    Subcommand {
        names: &["remove"],
        arguments: 1..=1,
        help: &["REMOVE <master-name>", "    Stop monitoring a master."],
        needs_persist: always,
        run: |sentinel, args, _| sentinel.remove(&args[0]),
    },
    Subcommand {
        names: &["replicas", "slaves"],
        arguments: 1..=1,
        help: &["REPLICAS <master-name>", "    Show the replicas of a master."],
        needs_persist: never,
        run: |sentinel, args, now| sentinel.show_replicas(&args[0], now),
    },
    Subcommand {
        names: &["report-restart"],
        arguments: 4..=4,
        help: &[
            "REPORT-RESTART <master-name> <ip> <port> <offset>",
            "    Sent by a primary that has restarted with data up to offset, and waits for a",
            "    newer replica to replace it. Only in Redoubt.",
        ],
        needs_persist: never,
        run: Sentinel::report_restart,
    },
    Subcommand {
        names: &["reset"],
        arguments: 1..=1,
        help: &[
            "RESET <pattern>",
            "    Clear the known replicas, Sentinels and health state of matching masters.",
        ],
        needs_persist: never,
        run: |sentinel, args, now| Ok(sentinel.reset_matching(&args[0], now)),
    },
    Subcommand {
        names: &["sentinels"],
        arguments: 1..=1,
        help: &["SENTINELS <master-name>", "    Show the other Sentinels of a master."],
        needs_persist: never,
        run: |sentinel, args, now| sentinel.show_sentinels(&args[0], now),
    },
    Subcommand {
        names: &["set"],
        arguments: 3..=ANY,
        help: &[
            "SET <master-name> <option> <value> [<option> <value> ...]",
            "    Change settings of a master.",
        ],
        needs_persist: always,
        run: |sentinel, args, _| sentinel.set(args),
    },
    Subcommand {
        names: &["simulate-failure"],
        arguments: 1..=ANY,
        help: &[
            "SIMULATE-FAILURE [CRASH-AFTER-ELECTION] [CRASH-AFTER-PROMOTION] [HELP]",
            "    Crash at the named points.",
        ],
        needs_persist: never,
        run: |sentinel, args, _| sentinel.simulate(args),
    },
    Subcommand {
        names: &["help"],
        arguments: 0..=0,
        help: &["HELP", "    Print this help."],
        needs_persist: never,
        run: |_, _, _| Ok(help()),
    },
];

/// Runs a SENTINEL subcommand. Returns the reply, and whether it confirms persisted state.
pub(super) fn run(
    sentinel: &mut Sentinel,
    argv: &[Vec<u8>],
    now: Millis,
) -> Result<(Reply, bool), ErrorReply> {
    let Some((word, args)) = argv.split_first() else { return Err(arity("sentinel")) };
    let name = word.to_ascii_lowercase();
    let is_match = |row: &&Subcommand| row.names.iter().any(|known| known.as_bytes() == name);
    let Some(row) = SUBCOMMANDS.iter().find(is_match) else {
        let word = printable(word);
        return Err(format!("ERR unknown subcommand '{word}'. Try SENTINEL HELP."));
    };
    if !row.arguments.contains(&args.len()) {
        return Err(arity(&format!("sentinel|{}", printable(&name))));
    }
    let reply = (row.run)(sentinel, args, now)?;
    Ok((reply, (row.needs_persist)(args)))
}

fn help() -> Reply {
    let head = "SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:";
    let lines = SUBCOMMANDS.iter().flat_map(|row| row.help);
    let all = std::iter::once(&head).chain(lines);
    Reply::Array(all.map(|line| Reply::Status((*line).to_owned())).collect())
}
