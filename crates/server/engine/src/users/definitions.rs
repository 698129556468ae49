//! Converts between the records of [`super::replicated`] and the users and roles that they define.
//!
//! The record of a role is named with a prefix that no user name can contain. Records can arrive in any order, and a
//! role may exist only in the configuration of another node. A role that a user has is therefore never absent: while it is
//! deleted or unknown, it exists without permissions, so that saved files load again.

use acl::{Role, RuleContext, Users};

/// The start of the record name of a role. It sorts before user names, so roles are defined before their users.
const ROLE_PREFIX: &[u8] = b"\0role:";

/// Returns the name of the record for the role `name`.
pub fn role_record_name(name: &[u8]) -> Vec<u8> {
    [ROLE_PREFIX, name].concat()
}

/// Returns whether `name` is the record name of a role.
pub(super) fn is_role(name: &[u8]) -> bool {
    name.starts_with(ROLE_PREFIX)
}

/// Formats a record name for the log, as `user 'NAME'` or `role 'NAME'`.
pub(super) fn describe(name: &[u8]) -> String {
    match name.strip_prefix(ROLE_PREFIX) {
        Some(role) => format!("role '{}'", role.escape_ascii()),
        None => format!("user '{}'", name.escape_ascii()),
    }
}

/// Returns the rules of the user or role with the record name `name`, or nothing if it does not exist.
pub fn rules_of(users: &Users, name: &[u8]) -> Vec<u8> {
    let rules = match name.strip_prefix(ROLE_PREFIX) {
        Some(role) => users.role(role).map(Role::rules),
        None => users.get(name).map(|user| user.rules()),
    };
    rules.unwrap_or_default()
}

/// Gives each user or role exactly its rules, or deletes it if there are none. `definitions` are sorted by record name.
pub(super) fn define_all<'d>(
    users: &mut Users,
    definitions: impl Iterator<Item = (&'d [u8], &'d [u8])>,
    context: &RuleContext<'_>,
) {
    let mut deleted_roles = Vec::new();
    for (name, rules) in definitions {
        let arguments: Vec<&[u8]> = rules.split(|&byte| byte == b' ').collect();
        let result = match name.strip_prefix(ROLE_PREFIX) {
            Some(role) => {
                deleted_roles.extend(rules.is_empty().then_some(role));
                // After an error, the role has no permissions.
                let cleared = users.replace_role::<&[u8]>(role, &[], context);
                cleared.and_then(|()| users.set_role(role, &arguments, context))
            }
            None if rules.is_empty() => {
                users.remove(name);
                Ok(())
            }
            None => define_user(users, name, &arguments, context),
        };
        if let Err(error) = result {
            tracing::warn!(
                "Cannot apply the replicated ACL {}, which is disabled on this node: {error}. Run the same version on \
                 all nodes",
                describe(name)
            );
        }
    }
    for role in deleted_roles {
        // A role that a user still has remains, without permissions.
        let _ = users.remove_roles(&[role]);
    }
}

/// Gives a user exactly `rules`. After an error, the user is disabled.
fn define_user(
    users: &mut Users,
    name: &[u8],
    rules: &[&[u8]],
    context: &RuleContext<'_>,
) -> Result<(), acl::SetError> {
    users.set(name, &["reset"], context)?;
    for role in users.missing_roles(rules) {
        users.replace_role::<&[u8]>(role, &[], context)?;
        tracing::warn!(
            "The role '{}' of the replicated ACL user '{}' is not defined on this node, and grants no permissions. \
             Define it with ACL SETROLE on the primary",
            role.escape_ascii(),
            name.escape_ascii()
        );
    }
    users.set(name, rules, context)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_that_is_unknown_or_deleted_grants_nothing() {
        let commands = acl::Commands::new(std::iter::empty());
        let context = RuleContext { commands: &commands, all_channels: false };
        let mut users = Users::new(&context, b"");
        let role = role_record_name(b"r");
        let mut apply = |definitions: &[(&[u8], &[u8])]| {
            define_all(&mut users, definitions.iter().copied(), &context);
            (users.get(b"u").is_some_and(|user| user.is_free()), users.role(b"r").is_some())
        };
        assert_eq!(apply(&[(b"u", b"on role=r")]), (false, true));
        assert_eq!(apply(&[(&role, b"~* &* +@all")]), (true, true));
        assert_eq!(apply(&[(&role, b"~* &* +@all +nosuch")]), (false, true));
        assert_eq!(apply(&[(&role, b"~* &* +@all")]), (true, true));
        assert_eq!(apply(&[(&role, b"")]), (false, true));
        assert_eq!(apply(&[(&role, b""), (b"u", b"on")]), (false, false));
    }
}
