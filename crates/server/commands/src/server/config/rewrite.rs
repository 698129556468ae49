//! CONFIG REWRITE: writes the current settings to the configuration file.

use super::FLAGS;
use acl::Users;
use conf::{RewriteContext, UserLines};
use engine::services::ProcessService;
use engine::{Args, Command, CommandError, CommandResult, Context, Node};
use spec::{CommandSpec, EndpointRoute, Group, ReplyJoin, ReplyShape};

pub(super) const REWRITE: Command = Command {
    spec: CommandSpec {
        name: "rewrite",
        since: "2.8.0",
        group: Group::Server,
        summary: "Writes the settings into the configuration file.",
        complexity: "O(N) in the size of the file.",
        flags: FLAGS,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        reply: &[ReplyShape::Status("OK")],
        endpoint: EndpointRoute::AllNodes(ReplyJoin::Same),
        ..CommandSpec::EMPTY
    },
    run: rewrite,
    subcommands: &[],
};

fn rewrite(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let process = cx.node.services().process();
    if !process.is_some_and(ProcessService::is_shutting_down) || !cx.session.info.is_sentinel() {
        return write(cx, false);
    }
    // The switchover of a shutdown needs only the new role saved. The administrator may have edited the file for this
    // restart, and writing the running settings would revert that.
    write_file(cx.node, &RewriteContext { only: Some("replicaof"), ..RewriteContext::default() })?;
    cx.reply.ok();
    Ok(())
}

/// Returns the users for the configuration file, or `None` if users are stored in an ACL file.
///
/// A user that `acl-replication` has created belongs to the dataset. Sentinel rewrites the file at every failover, and
/// a line in it would restore the user after its deletion, on a node that starts without data.
fn configured_users(node: &Node) -> Option<Users> {
    let accounts = node.connections().accounts();
    let mut users = node.settings().aclfile.is_empty().then(|| accounts.users())?;
    accounts.replicated.retain_configured(&mut users, &accounts.rule_context());
    Some(users)
}

fn user_lines(node: &Node, users: &Users) -> UserLines {
    let accounts = node.connections().accounts();
    let settings = node.settings();
    let usual = Users::new(&accounts.rule_context(), &settings.requirepass.get());
    let needs_no_line = users.default_user() == usual.default_user();
    let line = |user: &acl::User| [user.name(), b" ", &user.rules()].concat();
    let needed = users.iter().filter(|user| !(needs_no_line && user.name() == acl::DEFAULT));
    UserLines {
        lines: needed.map(|user| line(user)).collect(),
        usual: needs_no_line.then(|| line(users.default_user())),
        roles: users.roles().map(|role| [role.name(), b" ", &role.rules()].concat()).collect(),
    }
}

/// Writes the settings that differ, or all settings if `everything` is set.
pub(in crate::server) fn write(cx: &mut Context<'_>, everything: bool) -> CommandResult {
    rewrite_config(cx.node, everything)?;
    cx.reply.ok();
    Ok(())
}

/// Like `CONFIG REWRITE`, for the server's own use. Writes all settings if `everything` is set.
///
/// # Errors
/// Returns the error reply if there is no configuration file, or it cannot be written.
pub fn rewrite_config(node: &Node, everything: bool) -> CommandResult {
    let configured = configured_users(node);
    let users = configured.as_ref().map(|users| user_lines(node, users));
    write_file(node, &RewriteContext { everything, users, ..RewriteContext::default() })?;
    if let Some(users) = &configured {
        node.connections().accounts().replicated.set_configured(users);
    }
    Ok(())
}

fn write_file(node: &Node, context: &RewriteContext) -> CommandResult {
    let Some(path) = node.process().config_path() else {
        return Err(CommandError::text("ERR The server is running without a config file"));
    };
    if node.persistence().disk_health().is_hung() {
        // Sentinels send this with exclusive access, and disconnect the clients only afterwards.
        return Err(CommandError::text("ERR Rewriting config file: the disk is stalled"));
    }
    if let Err(error) = node.settings().rewrite(path, context) {
        tracing::warn!("CONFIG REWRITE failed: {error}");
        return Err(CommandError::Text(format!("ERR Rewriting config file: {error}")));
    }
    tracing::info!("CONFIG REWRITE updated the configuration file");
    Ok(())
}
