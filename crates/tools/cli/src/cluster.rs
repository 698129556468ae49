//! `--cluster`: creates, checks and repairs clusters and migrates slots, with the subcommands, options, output and exit
//! codes of redis-cli 7.0.
//!
//! `nodes` discovers the nodes of a cluster from one address. Planning that needs no I/O is in `placement` (role
//! assignment) and `shares` (slot distribution).

mod arguments;
mod atomic;
mod backup;
mod broadcast;
mod check;
mod create;
mod dialer;
mod fix;
mod import;
mod join;
mod lossless;
mod manager;
mod membership;
mod migrate;
mod node;
mod nodes;
mod placement;
mod progress;
mod reshard;
mod rules;
mod shares;
mod slot_move;

use crate::console::Console;
use crate::options::Options;
use crate::session::CliError;
use check::CheckOptions;
use manager::Manager;
use nodes::Cluster;
use std::fmt::Write;

/// Runs a subcommand with its arguments.
type Run = fn(&mut Manager, &[Vec<u8>]) -> Result<(), CliError>;

struct Subcommand {
    name: &'static str,
    /// The minimum and maximum number of arguments.
    args: (usize, usize),
    /// The description of the arguments in the help text.
    synopsis: &'static str,
    /// The subcommand's options, without the `--cluster-` prefix.
    options: &'static [&'static str],
    run: Run,
}

const ANY: usize = usize::MAX;
const NODE: &str = "<host:port> or <host> <port> - separated by either colon or space";

const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        name: "create",
        args: (2, ANY),
        synopsis: "host1:port1 ... hostN:portN",
        options: &["replicas <arg>", "placement <rules>"],
        run: create::run,
    },
    Subcommand {
        name: "check",
        args: (1, ANY),
        synopsis: NODE,
        options: &["search-multiple-owners"],
        run: |manager, args| check(manager, args, CheckOptions::default()),
    },
    Subcommand { name: "info", args: (1, ANY), synopsis: NODE, options: &[], run: broadcast::info },
    Subcommand {
        name: "fix",
        args: (1, ANY),
        synopsis: NODE,
        options: &["search-multiple-owners", "fix-with-unreachable-masters"],
        run: |manager, args| {
            check(manager, args, CheckOptions { fixes: true, ..CheckOptions::default() })
        },
    },
    Subcommand {
        name: "reshard",
        args: (1, ANY),
        synopsis: NODE,
        options: &[
            "from <arg>",
            "to <arg>",
            "slots <arg>",
            "yes",
            "timeout <arg>",
            "pipeline <arg>",
            "replace",
        ],
        run: reshard::reshard,
    },
    Subcommand {
        name: "rebalance",
        args: (1, ANY),
        synopsis: NODE,
        options: &[
            "weight <node1=w1...nodeN=wN>",
            "use-empty-masters",
            "timeout <arg>",
            "simulate",
            "pipeline <arg>",
            "threshold <arg>",
            "replace",
        ],
        run: reshard::rebalance,
    },
    Subcommand {
        name: "add-node",
        args: (2, 2),
        synopsis: "new_host:new_port existing_host:existing_port",
        options: &["slave", "master-id <arg>"],
        run: membership::add,
    },
    Subcommand {
        name: "del-node",
        args: (2, 2),
        synopsis: "host:port node_id",
        options: &[],
        run: membership::remove,
    },
    Subcommand {
        name: "call",
        args: (2, ANY),
        synopsis: "host:port command arg arg .. arg",
        options: &["only-masters", "only-replicas"],
        run: broadcast::call,
    },
    Subcommand {
        name: "set-timeout",
        args: (2, 2),
        synopsis: "host:port milliseconds",
        options: &[],
        run: broadcast::set_timeout,
    },
    Subcommand {
        name: "set-placement",
        args: (2, ANY),
        synopsis: "host:port rule rule .. rule",
        options: &[],
        run: rules::set,
    },
    Subcommand {
        name: "import",
        args: (1, 1),
        synopsis: "host:port",
        options: &[
            "from <arg>",
            "from-user <arg>",
            "from-pass <arg>",
            "from-askpass",
            "copy",
            "replace",
        ],
        run: import::run,
    },
    Subcommand {
        name: "backup",
        args: (2, 2),
        synopsis: "host:port backup_directory",
        options: &[],
        run: backup::run,
    },
    Subcommand { name: "help", args: (0, ANY), synopsis: "", options: &[], run: help },
];

/// Runs the subcommand selected by `options` with the arguments `args`.
pub(crate) fn run(
    console: &mut Console,
    options: &Options,
    args: &[Vec<u8>],
) -> Result<(), CliError> {
    let name = &options.cluster.subcommand;
    let Some(subcommand) = SUBCOMMANDS.iter().find(|subcommand| subcommand.name == name) else {
        console.print_error("Unknown --cluster subcommand");
        return Err(CliError::Failed);
    };
    let (least, most) = subcommand.args;
    if !(least..=most).contains(&args.len()) {
        console.print_error("[ERR] Wrong number of arguments for specified --cluster sub command");
        return Err(CliError::Failed);
    }
    (subcommand.run)(&mut Manager::new(console, options)?, args)
}

/// Implements `check` and `fix`.
fn check(manager: &mut Manager, args: &[Vec<u8>], rules: CheckOptions) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, args)?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    broadcast::summary(manager, &mut cluster)?;
    check::run(manager, &mut cluster, rules)?.require_healthy()
}

/// Implements `help`. Exits with status 1, as redis-cli does.
fn help(manager: &mut Manager, _: &[Vec<u8>]) -> Result<(), CliError> {
    let mut text = "Cluster Manager Commands:\n".to_owned();
    for Subcommand { name, synopsis, options, .. } in SUBCOMMANDS {
        let _ = writeln!(text, "  {name:<15}{synopsis}");
        for option in *options {
            let _ = writeln!(text, "{:17}--cluster-{option}", "");
        }
    }
    text.push_str(
        "\nThe address of any reachable node identifies the cluster in check, fix, reshard, \
         del-node, set-timeout, set-placement, info, rebalance, call, import and backup.\n\nCluster Manager \
         Options:\n  --cluster-yes  Confirm prompts automatically\n\n",
    );
    manager.print(text)?;
    Err(CliError::Failed)
}
