//! CLUSTER SET-PLACEMENT and CHECK-PLACEMENT: change the placement rules of this node.

use super::{require_cluster_mode, row};
use engine::{Args, Command, CommandError, CommandResult, Context};
use placement::Rules;
use spec::{Arg, CommandSpec, Flag};

const FLAGS: &[Flag] =
    &[Flag::Admin, Flag::Stale, Flag::NoAsyncLoading, Flag::NoScript, Flag::NoMulti];
const RULES: &[Arg] = &[Arg::bytes("rule").optional().multiple()];

const fn placement_row(name: &'static str, summary: &'static str) -> CommandSpec {
    CommandSpec {
        since: "7.2.0",
        complexity: "O(N) in the keys of the node, in the background.",
        ..row(name, summary, FLAGS, RULES)
    }
}

/// CLUSTER CHECK-PLACEMENT.
pub(super) const CHECK_PLACEMENT: Command = Command {
    spec: placement_row(
        "check-placement",
        "Checks whether this node could take the given placement rules.",
    ),
    run: |cx, args| change(cx, args, true),
    subcommands: &[],
};

/// CLUSTER SET-PLACEMENT.
pub(super) const SET_PLACEMENT: Command = Command {
    spec: placement_row(
        "set-placement",
        "Replaces the placement rules of this node, unless one of its keys would move.",
    ),
    run: |cx, args| change(cx, args, false),
    subcommands: &[],
};

fn change(cx: &mut Context<'_>, args: &mut Args<'_>, only_checks: bool) -> CommandResult {
    require_cluster_mode(cx)?;
    let rules = Rules::from_arguments(&args.arguments().collect::<Vec<_>>()).map_err(|error| {
        CommandError::Text(format!("ERR Cannot change the placement rules: {error}"))
    })?;
    let service = cx.node.services().cluster().filter(|_| cx.may_block());
    service.ok_or(CommandError::Internal)?.change_rules(
        cx.answer_later(args.request()),
        rules,
        only_checks,
    );
    Ok(())
}
