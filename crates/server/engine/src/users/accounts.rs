//! The ACL users of a node: authentication, permissions and the log of denials.
//!
//! The `acl` crate defines the rules. [`crate::users::acl_request`] checks a request against them, and [`crate::users::changes`] applies
//! user changes to open connections.

use crate::connections::client::ClientInfo;
use crate::connections::client::line::describe;
use crate::error::CommandError;
use crate::users::login::Credential;
use crate::users::readiness::UserReadiness;
use crate::users::replicated::ReplicatedUsers;
use acl::{
    Commands, ConfigLines, Context, Denial, DenialReason, Entry, Log, RuleContext, User, Users,
};
use base::disk::Disk;
use base::lock::{Mutex, Rank};
use conf::{AclPubsubDefault, Settings, TlsClientUser};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use transport::tls::Certificate;

/// The ACL users and the ACL log.
#[derive(Debug)]
pub struct Accounts {
    settings: Arc<Settings>,
    commands: Commands,
    users: Mutex<Users>,
    log: Mutex<Log>,
    /// Denials since startup, indexed by [`DenialReason`].
    refused: [AtomicU64; 6],
    /// The `role` and `user` lines of the configuration. The ACL file is applied on top of them.
    lines: Mutex<Arc<ConfigLines>>,
    /// The users that are part of the dataset.
    pub replicated: ReplicatedUsers,
    /// Whether the replicated users have arrived.
    pub readiness: UserReadiness,
}

impl Accounts {
    /// Creates only the `default` user, with the configured password. `commands` must be in command table order.
    pub fn new(commands: Commands, settings: Arc<Settings>) -> Accounts {
        let rule_context = RuleContext { commands: &commands, all_channels: false };
        let users = Users::new(&rule_context, &settings.requirepass.get());
        Accounts {
            readiness: UserReadiness::new(&settings),
            settings,
            commands,
            users: Mutex::new(Rank::Users, users),
            log: Mutex::new(Rank::Leaf, Log::default()),
            refused: [const { AtomicU64::new(0) }; 6],
            lines: Mutex::new(Rank::Leaf, Arc::default()),
            replicated: ReplicatedUsers::default(),
        }
    }

    /// Returns the context for parsing ACL rules.
    pub fn rule_context(&self) -> RuleContext<'_> {
        let all_channels = self.settings.acl_pubsub_default.get() == AclPubsubDefault::Allchannels;
        RuleContext { commands: &self.commands, all_channels }
    }

    /// Returns the current users.
    pub fn users(&self) -> Users {
        self.users.lock().clone()
    }

    /// Returns the user with the given name.
    pub fn user(&self, name: &[u8]) -> Option<Arc<User>> {
        self.users.lock().get(name).cloned()
    }

    /// Replaces the ACL file at `path` with the current users. The file retains its mode and owner.
    ///
    /// # Errors
    /// Returns the error of the operating system.
    pub fn save(&self, path: &Path) -> std::io::Result<()> {
        let users = self.users();
        conf::rewrite::file::replace(path, &users.text())?;
        self.replicated.set_configured(&users);
        Ok(())
    }

    /// Replaces all users.
    pub(crate) fn set_users(&self, users: Users) {
        *self.users.lock() = users;
    }

    /// Calls `change` with the locked users. The caller must apply the change to open connections.
    pub(crate) fn change_users<T>(&self, change: impl FnOnce(&mut Users) -> T) -> T {
        change(&mut self.users.lock())
    }

    /// Assigns the `default` user to a connection, as for a new connection.
    pub fn admit(&self, client: &ClientInfo) {
        // The lock ensures that a concurrent user change either precedes this or sees the connection.
        let users = self.users.lock();
        let user = users.default_user();
        client.login.switch(user, user.is_open(), Credential::None);
    }

    /// Returns whether AUTH without a user name is an error, because `default` certainly has no password.
    pub fn has_no_default_password(&self) -> bool {
        self.readiness.is_ready()
            && self.user(acl::DEFAULT).is_some_and(|user| user.needs_no_password())
    }

    /// Authenticates a connection and returns whether it succeeded. `object` names the command for the ACL log.
    pub fn log_in(
        &self,
        client: &ClientInfo,
        name: &[u8],
        password: &[u8],
        object: &[u8],
        is_queued: bool,
    ) -> bool {
        let user = self.user(name).filter(|user| user.accepts_password(password));
        let credential = Credential::password(password);
        if let Some(user) = &user {
            client.login.switch(user, true, credential);
        } else {
            // `masteruser` may be a replicated user. A sentinel ignores the error, and continues as `default`.
            // An open user needs no password, so this grants no rights. It records the credential, which `trusts`
            // accepts.
            if !self.readiness.is_ready()
                && self.readiness.is_masterauth(&credential)
                && let Some(current) = client.login.user().filter(|user| user.is_open())
            {
                client.login.switch(&current, true, credential);
            }
            let context = if is_queued { Context::Multi } else { Context::TopLevel };
            self.note(client, Entry::new(DenialReason::Auth, context, object, name));
        }
        user.is_some()
    }

    /// Authenticates a new connection as the user named in its certificate, if that is enabled. `read` returns the
    /// certificate. If the user does not exist, the connection keeps `default` and the name goes to the ACL log.
    pub fn recognise(&self, client: &ClientInfo, read: impl FnOnce() -> Option<Certificate>) {
        let names = names_in_certificate(self.settings.tls_auth_clients_user.get(), read);
        let Some(last) = names.last() else { return };
        // As in `admit`.
        let users = self.users.lock();
        if let Some(user) = users.first_on(&names) {
            return client.login.switch(user, true, Credential::Certificate);
        }
        drop(users);
        self.note(client, Entry::new(DenialReason::Certificate, Context::TopLevel, b"", last));
    }

    /// Returns whether a client has logged in as the nodes of the group do, or has all permissions.
    pub fn is_node_login(&self, client: &ClientInfo) -> bool {
        client.login.is_free() || {
            let masteruser = self.settings.masteruser.get();
            client.login.name()
                == if masteruser.is_empty() { acl::DEFAULT } else { &masteruser[..] }
        }
    }

    /// Returns the number of denials of this kind since startup.
    pub fn refused(&self, refusal: DenialReason) -> u64 {
        self.refused[refusal as usize].load(Ordering::Relaxed)
    }

    /// Calls `look` with the locked ACL log.
    pub fn with_log<T>(&self, look: impl FnOnce(&mut Log) -> T) -> T {
        look(&mut self.log.lock())
    }

    /// Counts a denial and adds it to the ACL log.
    pub(crate) fn note(&self, client: &ClientInfo, mut entry: Entry) {
        self.refused[entry.refusal as usize].fetch_add(1, Ordering::Relaxed);
        let max = self.settings.acllog_max_len.size();
        if max > 0 {
            let command = self.commands.name(client.last_command());
            describe(client, (!command.is_empty()).then_some(command), &mut entry.client);
        }
        self.log.lock().add(entry, max);
    }

    /// Returns the users that a restart would load: those in the configuration, then those in the ACL file, if any.
    ///
    /// # Errors
    /// Returns an error if a line or the file is invalid.
    pub fn configured(&self, disk: &dyn Disk) -> Result<Users, acl::FileError> {
        let rule_context = self.rule_context();
        let password = self.settings.requirepass.get();
        let lines = Arc::clone(&*self.lines.lock());
        let users = Users::configured(&rule_context, &password, &lines)?;
        let file = self.settings.aclfile.string();
        if file.is_empty() {
            return Ok(users);
        }
        acl::read(disk, Path::new(&file), users, &rule_context)
    }

    /// Loads the `role` and `user` lines of the configuration and the ACL file. Call this before accepting connections.
    ///
    /// # Errors
    /// Returns an error if a line or the file is invalid.
    pub fn load(&self, disk: &dyn Disk, lines: ConfigLines) -> Result<(), acl::FileError> {
        *self.lines.lock() = lines.into();
        self.set_users(self.configured(disk)?);
        Ok(())
    }
}

/// Returns the candidate user names in a client certificate, according to `tls-auth-clients-user`.
pub fn names_in_certificate(
    field: TlsClientUser,
    read: impl FnOnce() -> Option<Certificate>,
) -> Vec<Vec<u8>> {
    match field {
        TlsClientUser::Off => Vec::new(),
        TlsClientUser::Cn => read().and_then(|read| read.common_name).into_iter().collect(),
        TlsClientUser::Uri => read().map_or_else(Vec::new, |read| read.uris),
    }
}

/// Returns the `NOPERM` error for a denial of the named command to `client`.
pub(crate) fn refusal(denial: Denial<'_>, command: &str, client: &ClientInfo) -> CommandError {
    CommandError::Text(format!("NOPERM {}", reason(denial, command, client)))
}

/// Describes a denial without naming the key or channel, which the client may not know if a script has chosen it.
pub(crate) fn reason(denial: Denial<'_>, command: &str, client: &ClientInfo) -> String {
    match denial {
        // The connection of a forwarded script has the name of the node's user, not that of the client's.
        Denial::Command if client.login.is_restricted() => {
            format!("The client's user has no permissions to run the '{command}' command")
        }
        Denial::Command => {
            let user = client.login.name();
            let user = String::from_utf8_lossy(&user);
            format!("User {user} has no permissions to run the '{command}' command")
        }
        Denial::Key(_) => "No permissions to access a key".to_owned(),
        Denial::Channel(_) => "No permissions to access a channel".to_owned(),
        Denial::Database(_) => "No permissions to access database".to_owned(),
    }
}
