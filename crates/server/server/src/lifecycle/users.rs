//! The `role` and `user` lines of a configuration. They are validated before startup, so that an invalid one is reported like any
//! other configuration error.

use super::error::StartError;
use crate::sentinel;
use acl::{Commands, ConfigLines, RuleContext, SetError, Users};
use base::disk::SystemDisk;
use conf::{ForeignLine, LoadError, Loaded, Settings};
use engine::command::CommandTable;
use engine::extension::Registry;
use engine::users::accounts::Accounts;
use std::sync::Arc;

/// Returns the `role` and `user` lines.
///
/// # Errors
/// Returns an error for the first invalid line.
pub(super) fn lines(loaded: &Loaded, registry: Registry) -> Result<ConfigLines, LoadError> {
    if loaded.users.is_empty() && loaded.roles.is_empty() {
        return Ok(ConfigLines::default());
    }
    let commands =
        if loaded.sentinel_mode { sentinel::commands() } else { commands_of_servers(registry) };
    let context = RuleContext { commands: &commands, all_channels: false };
    let mut all = Users::new(&context, b"");
    let roles =
        checked(&loaded.roles, "role", |name, rules| all.replace_role(name, rules, &context))?;
    let users = checked(&loaded.users, "user", |name, rules| {
        all.set(name, &[&[b"reset".to_vec()], rules].concat(), &context)
    })?;
    Ok(ConfigLines { roles, users })
}

/// Passes the name and rules of each line of the directive `kind` to `define`, and returns the arguments of the lines.
fn checked(
    lines: &[ForeignLine],
    kind: &str,
    mut define: impl FnMut(&[u8], &[Vec<u8>]) -> Result<(), SetError>,
) -> Result<Vec<Vec<Vec<u8>>>, LoadError> {
    let mut seen: Vec<(&conf::Origin, &[u8])> = Vec::new();
    for line in lines {
        let Some((name, rules)) = line.arguments.split_first() else { continue };
        let refused = |word: &[u8], reason: String| {
            let word = String::from_utf8_lossy(word);
            line.refused(format!("Error in {kind} declaration '{word}': {reason}"))
        };
        // A later file replaces the definition in an earlier one: CONFIG REWRITE copies included lines into the main file.
        if seen.contains(&(&line.origin, name.as_slice())) {
            let reason = format!(
                "Duplicate {kind} found. A {kind} can only be defined once in config files"
            );
            return Err(refused(name, reason));
        }
        seen.push((&line.origin, name));
        define(name, rules).map_err(|error| match error {
            SetError::Rule(rule, error) | SetError::RoleRule(rule, error) => {
                refused(&rule, error.to_string())
            }
            error => line.refused(error.to_string()),
        })?;
    }
    Ok(lines.iter().map(|line| line.arguments.clone()).collect())
}

/// Loads the users of a server from its `user` lines and its ACL file. The embedded sentinel needs them before the
/// node exists.
///
/// # Errors
/// Returns a line for the log.
pub(super) fn load(
    settings: &Arc<Settings>,
    lines: ConfigLines,
    registry: Registry,
) -> Result<Arc<Accounts>, StartError> {
    let file = settings.aclfile.string();
    if !file.is_empty() && !lines.users.is_empty() {
        tracing::warn!(
            "Users are defined in the configuration and in the ACL file '{file}': if both define the same user, \
             the ACL file takes precedence. ACL SAVE writes all users to the file"
        );
    }
    let accounts = Accounts::new(commands_of_servers(registry), Arc::clone(settings));
    accounts.load(&SystemDisk, lines)?;
    for user in accounts.users().iter().filter(|user| !user.is_on()) {
        tracing::info!(
            "User '{}' cannot authenticate because it is disabled. To enable it, add the rule 'on'",
            String::from_utf8_lossy(user.name())
        );
    }
    if settings.acl_replication.get() {
        accounts.readiness.start_loading();
    }
    Ok(Arc::new(accounts))
}

/// Renaming a command does not change its index, so the result also fits the node's table.
fn commands_of_servers(registry: Registry) -> Commands {
    CommandTable::new(&commands::with_extensions(registry), &[]).acl_commands()
}
