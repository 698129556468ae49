//! The set of users. It always contains `default`, the user of connections that have not authenticated.

use crate::commands::Commands;
use crate::rule::{SetError, has_blanks, merged};
use crate::user::User;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the user of connections that have not authenticated as another user.
pub const DEFAULT: &[u8] = b"default";

/// The context in which rules are parsed.
#[derive(Clone, Copy, Debug)]
pub struct RuleContext<'a> {
    /// The known commands.
    pub commands: &'a Commands,
    /// Whether a new user may use every channel (`acl-pubsub-default`).
    pub all_channels: bool,
}

/// The users, indexed by name.
#[derive(Clone, Debug)]
pub struct Users {
    by_name: BTreeMap<Box<[u8]>, Arc<User>>,
    default: Arc<User>,
}

impl Users {
    /// Creates a set with only the `default` user, which has all permissions and requires `password` unless it is
    /// empty.
    pub fn new(context: &RuleContext<'_>, password: &[u8]) -> Users {
        let mut user = User::new(DEFAULT, context);
        for rule in ["+@all", "~*", "&*", "on"] {
            // These rules are valid for any command table.
            let _ = user.apply(rule.as_bytes(), context);
        }
        let default = Arc::new(user);
        let by_name = BTreeMap::from([(DEFAULT.into(), Arc::clone(&default))]);
        let mut users = Users { by_name, default };
        users.set_default_password(password, context);
        users
    }

    /// Creates the users of a configuration: `default` with its password, then one user per `user` line (a name
    /// followed by rules).
    ///
    /// # Errors
    /// Returns the error of the first invalid line.
    pub fn configured(
        context: &RuleContext<'_>,
        password: &[u8],
        lines: &[Vec<Vec<u8>>],
    ) -> Result<Users, SetError> {
        let mut users = Users::new(context, password);
        for (name, rules) in lines.iter().filter_map(|line| line.split_first()) {
            // Discard any permissions that the user, such as `default`, already has.
            let rules = [&[b"reset".to_vec()], rules].concat();
            users.set(name, &rules, context)?;
        }
        // CONFIG REWRITE in Redis can write a `nopass` line for `default`. That line must not override `requirepass`.
        if !password.is_empty() && users.default.needs_no_password() {
            users.set_default_password(password, context);
        }
        Ok(users)
    }

    /// Returns the `default` user.
    pub fn default_user(&self) -> &Arc<User> {
        &self.default
    }

    /// Looks up a user by name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// Returns the user for the first of `names` that belongs to an enabled user.
    pub fn first_on(&self, names: &[Vec<u8>]) -> Option<&Arc<User>> {
        names.iter().filter_map(|name| self.get(name)).find(|user| user.is_on())
    }

    /// Returns all users, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.by_name.values()
    }

    /// Creates or modifies a user by applying rules. A selector may span several arguments.
    ///
    /// # Errors
    /// Returns an error if the name or a rule is invalid. The user is then unchanged.
    pub fn set<W: AsRef<[u8]>>(
        &mut self,
        name: &[u8],
        words: &[W],
        context: &RuleContext<'_>,
    ) -> Result<(), SetError> {
        if has_blanks(name) {
            return Err(SetError::Name);
        }
        let known = self.get(name).map(|user| User::clone(user));
        let mut user = known.unwrap_or_else(|| User::new(name, context));
        for rule in merged(words)? {
            user.apply(&rule, context).map_err(|error| SetError::Rule(rule, error))?;
        }
        self.put(Arc::new(user));
        Ok(())
    }

    /// Adds a user, replacing any user with the same name.
    pub(crate) fn put(&mut self, user: Arc<User>) {
        if user.name() == DEFAULT {
            self.default = Arc::clone(&user);
        }
        self.by_name.insert(user.name().into(), user);
    }

    /// Replaces the passwords of `default` with `password` (`requirepass`). An empty password sets `nopass`.
    pub fn set_default_password(&mut self, password: &[u8], context: &RuleContext<'_>) {
        let mut user = User::clone(&self.default);
        let rule = match password {
            b"" => b"nopass".to_vec(),
            _ => [b">", password].concat(),
        };
        for rule in [b"resetpass", &rule[..]] {
            // Neither rule can fail.
            let _ = user.apply(rule, context);
        }
        self.put(Arc::new(user));
    }

    /// Removes a user. Returns false if the user does not exist or is `default`, which cannot be removed.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        name != DEFAULT && self.by_name.remove(name).is_some()
    }

    /// Returns the contents of an ACL file that recreates the users, with a newline after each line.
    pub fn text(&self) -> Vec<u8> {
        self.iter().flat_map(|user| [user.line(), b"\n".to_vec()].concat()).collect()
    }
}
