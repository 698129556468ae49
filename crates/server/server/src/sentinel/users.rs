//! The users of a sentinel, defined by `user` lines and the ACL file, and the ACL subcommands.

use super::client::Session;
use super::server_users::{ServerLogin, ServerUsers, is_discovery, is_vote};
use super::session::{Verdict, served};
use super::table::{TABLE, resolve};
use super::user_errors::{AccessError, UsersError};
use acl::{
    Access, AccessCheck, Commands, Context, Database, Denial, DenialReason, Entry, Log,
    RuleContext, User, Users, replies,
};
use base::clock;
use base::disk::SystemDisk;
use engine::users::login::Credential;
use resp::Writer;
use spec::CommandSpec;
use std::path::Path;

/// Maximum number of ACL log entries.
const LOG_LEN_MAX: usize = 128;

/// The ACL configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct UserConfig {
    /// The password of `default`; empty for none.
    pub(crate) password: Vec<u8>,
    /// The `role` and `user` lines.
    pub(crate) lines: acl::ConfigLines,
    /// The path of the ACL file; empty for none.
    pub(crate) file: String,
    /// The users of the embedding server, which apply while the sentinel has no password of its own.
    pub(crate) server: Option<ServerUsers>,
    /// The setting `sentinel-open-discovery`, or `None` for `auto`.
    pub(crate) opens_discovery: Option<bool>,
}

impl UserConfig {
    /// Returns whether the configuration lets any client connect without a password.
    pub(crate) fn is_open(&self) -> bool {
        self.password.is_empty() && self.lines.users.is_empty() && self.file.is_empty()
    }
}

/// The users and the ACL log.
#[derive(Debug)]
pub(super) struct Accounts {
    commands: Commands,
    users: Users,
    config: UserConfig,
    log: Log,
}

/// Returns the commands that the ACL rules of a sentinel may name.
pub(crate) fn commands() -> Commands {
    Commands::new(rows().iter().map(|(name, spec)| (name.as_str(), spec)))
}

/// Returns those commands with their specifications. Some of the subcommands are implemented only by the server.
fn rows() -> Vec<(String, CommandSpec)> {
    let known = ::commands::all();
    let mut rows: Vec<(String, CommandSpec)> = Vec::new();
    for name in served() {
        let Some(command) = known.iter().find(|command| command.spec.name == name) else {
            continue;
        };
        rows.push((name.to_owned(), command.spec));
        let subcommands = command.subcommands.iter();
        rows.extend(subcommands.map(|sub| (format!("{name}|{}", sub.spec.name), sub.spec)));
    }
    let own = TABLE.all().iter().filter(|entry| entry.full_name.starts_with("sentinel"));
    rows.extend(own.map(|entry| (entry.full_name.clone(), entry.command.spec)));
    rows
}

impl Accounts {
    /// Loads the users.
    ///
    /// # Errors
    /// Returns a one-line description of the problem.
    pub(super) fn new(config: UserConfig) -> Result<Accounts, UsersError> {
        let commands = commands();
        let users = Users::new(&RuleContext { commands: &commands, all_channels: false }, b"");
        let mut accounts = Accounts { commands, users, config, log: Log::default() };
        accounts.users = accounts.configured()?;
        Ok(accounts)
    }

    fn rule_context(&self) -> RuleContext<'_> {
        RuleContext { commands: &self.commands, all_channels: false }
    }

    fn configured(&self) -> Result<Users, UsersError> {
        let rule_context = self.rule_context();
        let config = &self.config;
        let mut users = Users::configured(&rule_context, &config.password, &config.lines)?;
        if !config.file.is_empty() {
            users = acl::read(&SystemDisk, Path::new(&config.file), users, &rule_context)?;
        }
        Ok(users)
    }

    /// Returns whether a new connection is authenticated without a password.
    pub(super) fn is_open(&self) -> bool {
        self.users.default_user().is_open()
    }

    /// Returns whether `default` has no password, so that AUTH with only a password is an error.
    pub(super) fn needs_no_password(&self) -> bool {
        self.users.default_user().needs_no_password()
            && self.server().is_none_or(ServerUsers::needs_no_password)
    }

    /// Returns the users of the embedding server, if they apply.
    fn server(&self) -> Option<&ServerUsers> {
        self.config.server.as_ref().filter(|_| self.is_open())
    }

    /// Returns the users of the embedding server, if they apply to this session.
    fn server_of(&self, session: &Session) -> Option<&ServerUsers> {
        self.server().filter(|_| session.user == acl::DEFAULT)
    }

    /// Returns whether the sentinel, or the server whose users apply, has the user `name`.
    pub(super) fn has_user(&self, name: &[u8]) -> bool {
        self.users.get(name).is_some()
            || self.server().is_some_and(|server| server.accounts.user(name).is_some())
    }

    /// Returns whether the session has to authenticate before it can do anything else.
    pub(super) fn is_locked_out(&self, session: &Session) -> bool {
        let is_open = self.config.opens_discovery.unwrap_or(self.server().is_some());
        !is_open && !self.is_authenticated(session)
    }

    /// Resets a session to the user of a new connection.
    pub(super) fn admit(&self, session: &mut Session) {
        session.user = acl::DEFAULT.to_vec();
        session.authenticated = self.is_open();
        session.server_user = self
            .server()
            .filter(|server| server.is_open())
            .map(|_| ServerLogin { name: acl::DEFAULT.to_vec(), credential: Credential::None });
    }

    /// Returns whether the client has authenticated, or needs no password for any command.
    pub(super) fn is_authenticated(&self, session: &Session) -> bool {
        match self.server_of(session) {
            Some(server) => server.user(session.server_user.as_ref()).is_some() || server.is_open(),
            None => session.authenticated || self.is_open(),
        }
    }

    /// Authenticates a session, or logs the failure and returns false.
    pub(super) fn log_in(
        &mut self,
        session: &mut Session,
        object: &str,
        user: &[u8],
        given: &[u8],
    ) -> bool {
        let found = self.log_in_if(session, user, Credential::password(given), |user| {
            user.accepts_password(given)
        });
        if !found {
            self.note(session, DenialReason::Auth, object.as_bytes(), user);
        }
        found
    }

    /// Authenticates a session as the user `name` of the sentinel or of its server, if `accepts` returns true for it.
    fn log_in_if(
        &self,
        session: &mut Session,
        name: &[u8],
        credential: Credential,
        accepts: impl Fn(&User) -> bool,
    ) -> bool {
        let own = self.users.get(name);
        let server = self.server().filter(|_| name == acl::DEFAULT || own.is_none());
        let user = server.map_or_else(|| own.cloned(), |server| server.accounts.user(name));
        if !user.is_some_and(|user| accepts(&user)) {
            return false;
        }
        session.user = if server.is_some() { acl::DEFAULT } else { name }.to_vec();
        session.server_user = server.map(|_| ServerLogin { name: name.to_vec(), credential });
        session.authenticated = true;
        true
    }

    /// Authenticates a new session as the first enabled user among `names`, which come from the client's certificate.
    /// If there is none, the session remains `default` and the last name is added to the ACL log.
    pub(super) fn recognise(&mut self, session: &mut Session, names: &[Vec<u8>]) {
        let found = names
            .iter()
            .any(|name| self.log_in_if(session, name, Credential::Certificate, User::is_on));
        if !found && let Some(last) = names.last() {
            self.note(session, DenialReason::Certificate, b"", last);
        }
    }

    fn note(&mut self, session: &Session, refusal: DenialReason, object: &[u8], user: &[u8]) {
        let mut entry = Entry::new(refusal, Context::TopLevel, object, user);
        entry.client = session.line(session.active_ms).trim_end().into();
        self.log.add(entry, LOG_LEN_MAX);
    }

    /// Checks whether the session's user may send this request.
    ///
    /// # Errors
    /// Returns the error reply.
    pub(super) fn permit(
        &mut self,
        session: &Session,
        args: &[Vec<u8>],
    ) -> Result<(), AccessError> {
        if self.config.opens_discovery == Some(true) && is_discovery(args) {
            return Ok(());
        }
        let request = AclRequest::new(&self.commands, args);
        // A session whose user was deleted is about to be closed.
        let checked =
            self.users.get(&session.user).map_or(Err(Denial::Command), |user| user.check(request));
        let Err(denial) = checked else { return Ok(()) };
        let name = self.commands.name(request.at).to_owned();
        if let Denial::Channel(channel) = denial {
            self.note(session, DenialReason::Channel, channel, &session.user);
            return Err(AccessError::Channel);
        }
        self.note(session, DenialReason::Command, name.as_bytes(), &session.user);
        Err(AccessError::Command {
            user: String::from_utf8_lossy(&session.user).into_owned(),
            name,
        })
    }

    /// Checks a request against the users of the embedding server, if they apply.
    ///
    /// # Errors
    /// Returns the error reply.
    pub(super) fn permit_by_server(
        &mut self,
        session: &Session,
        args: &[Vec<u8>],
    ) -> Result<(), AccessError> {
        let Some(server) = self.server_of(session) else { return Ok(()) };
        if is_discovery(args) {
            return Ok(());
        }
        if server.is_loading() {
            return Err(AccessError::Loading);
        }
        match server.trusted_user(session.server_user.as_ref()) {
            Some(user) if server.permits(&user, args) => Ok(()),
            // NOAUTH makes another sentinel authenticate, also if `default` needs no password but is restricted.
            Some(user) if (user.name() != acl::DEFAULT || !user.is_open()) && !is_vote(args) => {
                let name = self.commands.name(AclRequest::new(&self.commands, args).at).to_owned();
                self.note(session, DenialReason::Command, name.as_bytes(), user.name());
                Err(AccessError::Command {
                    user: String::from_utf8_lossy(user.name()).into_owned(),
                    name,
                })
            }
            _ => Err(AccessError::Unauthenticated),
        }
    }

    /// Returns whether the session's user still exists and may use all of the session's subscriptions.
    pub(super) fn keeps(&self, session: &Session) -> bool {
        self.users.get(&session.user).is_some_and(|user| {
            session.channels.iter().all(|name| user.may_subscribe(name, false))
                && session.patterns.iter().all(|name| user.may_subscribe(name, true))
        })
    }

    /// Handles the ACL command.
    pub(super) fn answer(
        &mut self,
        session: &Session,
        writer: &mut Writer<'_>,
        args: &[Vec<u8>],
    ) -> Verdict {
        let arguments: Vec<&[u8]> = args.iter().skip(1).map(Vec::as_slice).collect();
        let subcommand = args.first().map(|word| word.to_ascii_lowercase()).unwrap_or_default();
        match (&subcommand[..], &arguments[..]) {
            (b"setuser" | b"deluser", [_, ..]) | (b"load", []) => {
                return self.change(&subcommand, writer, &arguments);
            }
            (b"whoami", []) => writer.bulk(session.user_name()),
            (b"cat", [] | [_]) => self.show_category(writer, arguments.first().copied()),
            (b"dryrun", [user, _, ..]) => self.dry_run(writer, user, &args[2..]),
            (b"list", []) => replies::lines(writer, &self.users),
            (b"users", []) => replies::names(writer, &self.users),
            (b"getuser", [name]) => {
                replies::user(writer, self.users.get(name).map(|user| &**user));
            }
            (b"genpass", [] | [_]) => match replies::password(arguments.first().copied()) {
                Ok(password) => writer.bulk(password),
                Err(error) => writer.error(format!("ERR {error}")),
            },
            (b"log", []) => self.show_log(writer, Log::COUNT_DEFAULT),
            (b"log", [word]) if word.eq_ignore_ascii_case(b"reset") => {
                self.log.reset();
                writer.ok();
            }
            (b"log", [word]) => match String::from_utf8_lossy(word).parse::<i64>() {
                Ok(count) => self.show_log(writer, usize::try_from(count).unwrap_or(0)),
                Err(_) => writer.error("ERR value is not an integer or out of range"),
            },
            (b"save", []) => match self.save() {
                Ok(()) => writer.ok(),
                Err(error) => writer.error(format!("ERR {error}")),
            },
            _ => {
                let word = String::from_utf8_lossy(&args[0]);
                writer.error(format!(
                    "ERR unknown subcommand or wrong number of arguments for '{word}'. Try ACL HELP."
                ));
            }
        }
        Verdict::Done
    }

    /// Handles ACL CAT.
    fn show_category(&self, writer: &mut Writer<'_>, name: Option<&[u8]>) {
        let mut names: Vec<&str> = Vec::new();
        if let Some(name) = name {
            let Some(category) = self.commands.category(name) else {
                return writer
                    .error(format!("ERR Unknown category '{}'", String::from_utf8_lossy(name)));
            };
            let members = TABLE
                .all()
                .iter()
                .filter(|entry| spec::categories(&entry.command.spec).contains(&category));
            names.extend(members.map(|entry| entry.full_name.as_str()));
        } else {
            names = self.commands.categories().map(spec::Category::name).collect();
        }
        writer.array(names.len());
        for name in names {
            writer.bulk(name);
        }
    }

    /// Handles ACL DRYRUN, for a user of the sentinel itself.
    fn dry_run(&self, writer: &mut Writer<'_>, name: &[u8], request: &[Vec<u8>]) {
        let text = String::from_utf8_lossy;
        let Some(user) = self.users.get(name) else {
            return writer.error(format!("ERR User '{}' not found", text(name)));
        };
        let Some(command) = resolve(request) else {
            return writer.error(format!("ERR Command '{}' not found", text(&request[0])));
        };
        let full_name = &command.full_name;
        if !command.fits(request.len()) {
            return writer
                .error(format!("ERR wrong number of arguments for '{full_name}' command"));
        }
        let what = match user.check(AclRequest::new(&self.commands, request)) {
            Ok(()) => return writer.ok(),
            Err(Denial::Channel(channel)) => format!("access the '{}' channel", text(channel)),
            Err(_) => format!("run the '{full_name}' command"),
        };
        writer.bulk(format!("User {} has no permissions to {what}", text(name)));
    }

    fn show_log(&self, writer: &mut Writer<'_>, count: usize) {
        replies::entries(writer, self.log.entries().take(count), clock::unix());
    }

    fn save(&self) -> Result<(), UsersError> {
        if self.config.file.is_empty() {
            return Err(UsersError::NoFile);
        }
        conf::rewrite::file::replace(Path::new(&self.config.file), &self.users.text())
            .map_err(UsersError::Save)
    }

    /// Applies SETUSER, DELUSER or LOAD atomically.
    fn change(
        &mut self,
        subcommand: &[u8],
        writer: &mut Writer<'_>,
        arguments: &[&[u8]],
    ) -> Verdict {
        let mut users = self.users.clone();
        let changed = match (subcommand, arguments) {
            (b"setuser", [name, rules @ ..]) => users
                .set(name, rules, &self.rule_context())
                .map(|()| None)
                .map_err(UsersError::Rule),
            (b"deluser", names) if names.contains(&acl::DEFAULT) => Err(UsersError::RemovesDefault),
            (b"deluser", names) => Ok(Some(names.iter().filter(|name| users.remove(name)).count())),
            _ if self.config.file.is_empty() => Err(UsersError::NoFile),
            _ => self.configured().map(|configured| {
                users = configured;
                None
            }),
        };
        match changed {
            Err(error) => {
                writer.error(format!("ERR {error}"));
                return Verdict::Done;
            }
            Ok(None) => writer.ok(),
            Ok(Some(count)) => writer.integer(i64::try_from(count).unwrap_or(i64::MAX)),
        }
        self.users = users;
        Verdict::Users
    }
}

/// A request as seen by ACL checks. A sentinel has no keys.
#[derive(Clone, Copy)]
pub(super) struct AclRequest<'a> {
    at: usize,
    args: &'a [Vec<u8>],
}

impl<'a> AclRequest<'a> {
    pub(super) fn new(commands: &Commands, args: &'a [Vec<u8>]) -> AclRequest<'a> {
        let name = args.first().map_or(&[][..], Vec::as_slice);
        let subcommand = args.get(1).and_then(|word| commands.find(&[name, b"|", word].concat()));
        // Only unrestricted users may run a command that no rule can name.
        let at = subcommand.or_else(|| commands.find(name)).unwrap_or(usize::MAX);
        AclRequest { at, args }
    }

    fn is(self, names: &[&str]) -> bool {
        let name = self.args.first().map_or(&[][..], Vec::as_slice);
        names.iter().any(|one| name.eq_ignore_ascii_case(one.as_bytes()))
    }
}

impl<'a> AccessCheck<'a> for AclRequest<'a> {
    fn command(self) -> usize {
        self.at
    }

    fn is_allowed_without_auth(self) -> bool {
        self.is(&["auth", "hello", "quit", "reset"])
    }

    fn first_argument(self) -> Option<&'a [u8]> {
        self.args.get(1).map(Vec::as_slice)
    }

    fn keys(self) -> impl Iterator<Item = (&'a [u8], Access)> {
        std::iter::empty()
    }

    fn channels(self) -> impl Iterator<Item = (&'a [u8], bool)> {
        let count = if self.is(&["publish"]) {
            1
        } else if self.is(&["subscribe", "psubscribe"]) {
            self.args.len() - 1
        } else {
            0
        };
        let are_patterns = self.is(&["psubscribe"]);
        self.args.iter().skip(1).take(count).map(move |name| (name.as_slice(), are_patterns))
    }

    fn databases(self) -> impl Iterator<Item = Database<'a>> {
        std::iter::empty()
    }
}
