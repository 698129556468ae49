//! CONFIG SET name value ...: changes settings atomically.
//!
//! The command has exclusive access to the keyspace, so changes never overlap and no command runs partly under the old
//! settings.

use conf::{Action, Caller, SetError, table};
use engine::overrides::Kind;
use engine::services::SettingRefused;
use engine::{Args, Command, CommandError, CommandResult, Context};
use persist::append_only;
use spec::{Arg, CommandSpec, EndpointRoute, Flag, Group, ReplyShape, Secrets};

pub(super) const SET: Command = Command {
    spec: CommandSpec {
        name: "set",
        since: "2.0.0",
        group: Group::Server,
        summary: "Changes one or more settings atomically.",
        complexity: "O(N) in the settings given.",
        flags: &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale, Flag::WholeKeyspace],
        args: &[Arg::block("parameter_value", &[Arg::bytes("parameter"), Arg::bytes("value")])
            .multiple()],
        secrets: &Secrets::Settings,
        reply: &[ReplyShape::Status("OK")],
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        history: &[("7.0.0", "Accepts several settings.")],
        endpoint: EndpointRoute::Settings,
        ..CommandSpec::EMPTY
    },
    run: set,
    subcommands: &[],
};

/// The error for an allocator that cannot report fragmentation: it is not Redoubt's, or has no statistics.
const NO_DEFRAGMENTATION: &str = "Active defragmentation cannot be enabled: it requires a Redis \
server compiled with a modified Jemalloc like the one shipped by default with the Redis source \
distribution";

/// The minimum `repl-backlog-size` that can be set at run time, as in Redis.
const BACKLOG_BYTES_MIN: i64 = 16 << 10;

fn set(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if !args.left().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    let mut pairs = Vec::with_capacity(args.left() / 2);
    while let Some(name) = args.next() {
        pairs.push((name, args.bytes()?));
    }
    let waits = |(name, _): &(&[u8], &[u8])| table::row(name).is_some_and(|row| row.waits_for_data);
    if cx.node.data().is_loading() && pairs.iter().any(waits) {
        return Err(CommandError::Loading);
    }
    let sets_password = pairs.iter().any(|(name, _)| name.eq_ignore_ascii_case(b"requirepass"));
    if sets_password && cx.node.connections().accounts().replicated.records().contains(acl::DEFAULT)
    {
        let reason = "the default user is replicated; change its password with ACL SETUSER default";
        return Err(refusal(&SetError::Apply("requirepass".to_owned(), reason.to_owned())));
    }
    if let Some((name, reason)) =
        pairs.iter().find_map(|(name, value)| cx.node.role().refuses_setting(name, value))
    {
        return Err(refusal(&SetError::Apply(name.to_owned(), reason.to_owned())));
    }
    cx.keys.release();
    let rows = pairs.iter().filter_map(|(name, _)| table::row(name));
    let names: Vec<&[u8]> = rows.map(|row| row.name.as_bytes()).collect();
    cx.overriding(Kind::Setting, &names, |cx| change(cx, &pairs))
}

fn change(cx: &mut Context<'_>, pairs: &[(&[u8], &[u8])]) -> CommandResult {
    let settings = cx.node.settings();
    let change = settings.change(pairs, caller(cx)).map_err(|error| refusal(&error))?;
    let actions = change.actions();
    if let Err((failed, error)) = perform(cx, actions.range(..)) {
        settings.undo(change);
        // Revert the actions that have already been performed.
        if let Err((_, error)) = perform(cx, actions.range(..=failed)) {
            tracing::warn!(
                "Failed to restore the previous settings after CONFIG SET failed: {error}"
            );
        }
        return Err(refusal(&error));
    }
    cx.node.services().settings_changed(cx.exclusive);
    cx.node.apply_settings();
    cx.reply.ok();
    Ok(())
}

/// Performs the actions that the changed settings require, stopping at the first failure.
fn perform<'a>(
    cx: &Context<'_>,
    actions: impl Iterator<Item = (&'a Action, &'a &'static str)>,
) -> Result<(), (Action, SetError)> {
    for (action, name) in actions {
        let refused = |error: SettingRefused| {
            (*action, SetError::Apply((*name).to_owned(), error.to_string()))
        };
        apply(cx, *action).map_err(refused)?;
    }
    Ok(())
}

fn apply(cx: &Context<'_>, action: Action) -> Result<(), SettingRefused> {
    let node = cx.node;
    let settings = cx.node.settings();
    match action {
        Action::Defragmentation => {
            if settings.activedefrag.get() && !node.memory().defrag().is_possible() {
                return Err(SettingRefused::Defragmentation(NO_DEFRAGMENTATION));
            }
        }
        Action::ClusterBus => settings.check_cluster_bus()?,
        Action::Program(action) => {
            return node
                .services()
                .process()
                .map_or(Ok(()), |process| process.apply_setting(action));
        }
        Action::AppendOnly => {
            if let Some(exclusive) = cx.exclusive {
                append_only::toggled(node, exclusive);
            }
        }
        Action::AppendOnlyRules => append_only::rules_changed(node),
        Action::Backlog => {
            settings.repl_backlog_size.set(settings.repl_backlog_size.get().max(BACKLOG_BYTES_MIN));
            node.role().log().resize(settings.repl_backlog_size.count());
        }
        Action::DefaultPassword => {
            if let Some(exclusive) = cx.exclusive {
                let rule_context = node.connections().accounts().rule_context();
                // No user loses a permission, so no connection needs to be closed.
                engine::users::changes::change(node, &[acl::DEFAULT], exclusive, |users| {
                    users.set_default_password(&settings.requirepass.get(), &rule_context);
                });
            }
        }
        Action::RegionPeers => settings.check_regions().map_err(SettingRefused::ActiveActive)?,
        Action::Gates => {
            node.apply_settings();
            node.connections().loops().wake();
        }
    }
    Ok(())
}

fn refusal(error: &SetError) -> CommandError {
    CommandError::Text(format!("ERR {error}"))
}

/// Returns whether the client is connected from the local host.
pub(in crate::server) fn caller(cx: &Context<'_>) -> Caller {
    let info = &cx.session.info;
    let local = ["127.", "[::1]", "::1"].iter().any(|start| info.address.starts_with(start));
    if info.unix_socket || local { Caller::Local } else { Caller::Remote }
}
