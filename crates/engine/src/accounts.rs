//! The users of a node: who may come in, what each may do, and who was refused.
//!
//! What rules mean is the business of the crate `acl`. How a request meets them is in [`crate::wanted`]. How a change
//! of users meets the connections is in [`crate::users`].

use crate::client::ClientInfo;
use crate::client_line::describe;
use crate::error::CommandError;
use acl::{Commands, Context, Denial, Entry, Log, Refusal, Rulebook, User, Users};
use base::disk::Disk;
use base::lock::{Mutex, Rank};
use conf::{AclPubsubDefault, Settings, TlsClientUser};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use transport::tls::Certificate;

/// The name and rules of a `user` line in the configuration.
pub type UserLine = Vec<Vec<u8>>;

/// The users, and the log of refusals.
#[derive(Debug)]
pub struct Accounts {
    settings: Arc<Settings>,
    commands: Commands,
    users: Mutex<Users>,
    log: Mutex<Log>,
    /// Refusals since the start, by [`Refusal`].
    refused: [AtomicU64; 6],
    /// What the configuration says of users. A file of users is read on top of it.
    lines: Mutex<Arc<[UserLine]>>,
}

impl Accounts {
    /// `default` alone, with the password of the settings. `commands` are those of the table, in its order.
    pub fn new(commands: Commands, settings: Arc<Settings>) -> Accounts {
        let book = Rulebook { commands: &commands, all_channels: false };
        let users = Users::new(&book, &settings.requirepass.get());
        Accounts {
            settings,
            commands,
            users: Mutex::new(Rank::Users, users),
            log: Mutex::new(Rank::Leaf, Log::default()),
            refused: [const { AtomicU64::new(0) }; 6],
            lines: Mutex::new(Rank::Leaf, Arc::default()),
        }
    }

    /// What rules are read against.
    pub fn book(&self) -> Rulebook<'_> {
        let all_channels = self.settings.acl_pubsub_default.get() == AclPubsubDefault::Allchannels;
        Rulebook { commands: &self.commands, all_channels }
    }

    /// The users of this moment.
    pub fn users(&self) -> Users {
        self.users.lock().clone()
    }

    /// The user of that name.
    pub fn user(&self, name: &[u8]) -> Option<Arc<User>> {
        self.users.lock().get(name).cloned()
    }

    /// Replaces the ACL file at `path` with the current users. The file retains its mode and owner.
    ///
    /// # Errors
    /// Returns the error of the operating system.
    pub fn save(&self, path: &Path) -> std::io::Result<()> {
        conf::rewrite::file::replace(path, &self.users().text())
    }

    /// Puts other users in the place of those there are.
    pub(crate) fn set_users(&self, users: Users) {
        *self.users.lock() = users;
    }

    /// Makes a connection that of `default`, as it is when it is new.
    pub fn admit(&self, client: &ClientInfo) {
        // A change of users at this moment finds the connection afterwards, or has been made before.
        let users = self.users.lock();
        let user = users.default_user();
        client.login.switch(user, user.is_open(), None);
    }

    /// Logs a connection in; false if it may not be that user. `object` is what it has asked with.
    pub fn log_in(
        &self,
        client: &ClientInfo,
        (name, password): (&[u8], &[u8]),
        (object, is_queued): (&[u8], bool),
    ) -> bool {
        let user = self.user(name).filter(|user| user.lets_in(password));
        if let Some(user) = &user {
            client.login.switch(user, true, Some(password));
        } else {
            let context = if is_queued { Context::Multi } else { Context::TopLevel };
            self.note(client, Entry::new(Refusal::Auth, context, object, name));
        }
        user.is_some()
    }

    /// Logs a new connection in as the user that its certificate names, if the settings have it so; `read` reads the
    /// certificate. If there is no such user it stays `default`, and the name is remembered.
    pub fn recognise(&self, client: &ClientInfo, read: impl FnOnce() -> Option<Certificate>) {
        let names = names_in_certificate(self.settings.tls_auth_clients_user.get(), read);
        let Some(last) = names.last() else { return };
        // As in `admit`.
        let users = self.users.lock();
        if let Some(user) = users.first_on(&names) {
            return client.login.switch(user, true, None);
        }
        drop(users);
        self.note(client, Entry::new(Refusal::Certificate, Context::TopLevel, b"", last));
    }

    /// How often something was refused since the start.
    pub fn refused(&self, refusal: Refusal) -> u64 {
        self.refused[refusal as usize].load(Ordering::Relaxed)
    }

    /// The log of refusals, for whoever shows or empties it.
    pub fn with_log<T>(&self, look: impl FnOnce(&mut Log) -> T) -> T {
        look(&mut self.log.lock())
    }

    /// Counts a refusal and remembers it.
    pub(crate) fn note(&self, client: &ClientInfo, mut entry: Entry) {
        self.refused[entry.refusal as usize].fetch_add(1, Ordering::Relaxed);
        let max = self.settings.acllog_max_len.size();
        if max > 0 {
            let command = self.commands.name(client.last_command.load(Ordering::Relaxed));
            describe(client, (!command.is_empty()).then_some(command), &mut entry.client);
        }
        self.log.lock().add(entry, max);
    }

    /// The users that a start would find: those of the configuration, then those of the file, if one is set.
    ///
    /// # Errors
    /// What is wrong, in one line.
    pub fn configured(&self, disk: &dyn Disk) -> Result<Users, String> {
        let (book, password) = (self.book(), self.settings.requirepass.get());
        let lines = Arc::clone(&*self.lines.lock());
        let users =
            Users::configured(&book, &password, &lines).map_err(|error| error.to_string())?;
        let file = self.settings.aclfile.string();
        if file.is_empty() {
            return Ok(users);
        }
        acl::read(disk, Path::new(&file), users, &book)
    }

    /// Takes over the `user` lines of the configuration, and the file of users. Before anybody connects.
    ///
    /// # Errors
    /// What is wrong, in one line.
    pub fn load(&self, disk: &dyn Disk, lines: Vec<UserLine>) -> Result<(), String> {
        *self.lines.lock() = lines.into();
        self.set_users(self.configured(disk)?);
        Ok(())
    }
}

/// The names in a client's certificate that may be those of users, as `tls-auth-clients-user` has it.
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

/// What a client is told who may not do something with the command of that name.
pub(crate) fn refusal(denial: Denial<'_>, command: &str) -> CommandError {
    let what = match denial {
        Denial::Command => format!("run the '{command}' command"),
        Denial::Key(_) => "access one of the keys used as arguments".to_owned(),
        Denial::Channel(_) => "access one of the channels used as arguments".to_owned(),
        Denial::Database(_) => {
            return CommandError::text("NOPERM No permissions to access database");
        }
    };
    CommandError::Text(format!("NOPERM this user has no permissions to {what}"))
}
