//! Connection-level commands: AUTH, HELLO, CLIENT, subscriptions and related commands.
//!
//! Commands about monitored instances are handled by the state machine, as indicated by the result of [`run`]. Error
//! messages are those of Redis, because clients match on them.

mod client;
mod filter;
mod handshake;
mod listing;
mod subscriptions;

use super::client::Session;
use super::server_users::{is_discovery, is_vote};
use super::table::{TABLE, resolve};
use super::users::Accounts;
use base::Millis;
use engine::role::pause::Extent;
pub(super) use filter::Target;
use resp::{Protocol, Writer};
use std::borrow::Cow;

/// Maximum number of arguments quoted in the error for an unknown command, and maximum bytes of each.
const QUOTED_ARGUMENTS_MAX: usize = 8;
const QUOTED_BYTES_MAX: usize = 128;
/// The length of a vote request, including the command and subcommand.
const VOTE_WORDS: usize = 6;

/// The action that the driver must take after [`run`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No action; the reply, if any, has been written.
    Done,
    /// Pass the command to the state machine.
    Machine,
    /// Pass a vote request from an untrusted client to the machine.
    UnverifiedVote,
    /// Reply with the list of the matching clients.
    List(Target),
    /// Apply CLIENT TRACKING, whose arguments may name another client.
    Tracking,
    /// Delay requests for this long.
    Pause(Millis, Extent),
    /// End a pause.
    Unpause,
    /// Disconnect the matching clients.
    Kill(Target),
    /// Shut down the sentinel.
    Shutdown,
    /// Disconnect clients whose user was deleted or has lost a permission that their subscriptions need.
    Users,
}

/// A client's request and its context.
struct Request<'a> {
    session: &'a mut Session,
    out: Writer<'a>,
    /// The command's name, in lower case.
    name: &'static str,
    /// The arguments after the command name.
    args: &'a [Vec<u8>],
    accounts: &'a mut Accounts,
}

/// A supported command.
struct Command {
    name: &'static str,
    run: fn(&mut Request<'_>) -> Verdict,
    /// The command is allowed before authentication.
    is_allowed_before_auth: bool,
    /// The command is allowed on a subscribed RESP2 connection.
    is_for_subscribers: bool,
}

impl Command {
    const fn new(name: &'static str, run: fn(&mut Request<'_>) -> Verdict) -> Command {
        Command { name, run, is_allowed_before_auth: false, is_for_subscribers: false }
    }

    const fn before_auth(self) -> Command {
        Command { is_allowed_before_auth: true, ..self }
    }

    const fn for_subscribers(self) -> Command {
        Command { is_for_subscribers: true, ..self }
    }
}

/// The supported commands.
const COMMANDS: &[Command] = &[
    Command::new("acl", acl),
    Command::new("auth", handshake::auth).before_auth(),
    Command::new("client", client::client),
    Command::new("command", listing::command),
    Command::new("echo", echo),
    Command::new("hello", handshake::hello).before_auth(),
    Command::new("info", ask_machine),
    Command::new("ping", ping).for_subscribers(),
    Command::new("psubscribe", subscriptions::psubscribe).for_subscribers(),
    Command::new("publish", ask_machine),
    Command::new("punsubscribe", subscriptions::punsubscribe).for_subscribers(),
    Command::new("quit", quit).before_auth().for_subscribers(),
    Command::new("reset", handshake::reset).before_auth().for_subscribers(),
    Command::new("role", ask_machine),
    Command::new("sentinel", ask_machine),
    Command::new("shutdown", shutdown),
    Command::new("subscribe", subscriptions::subscribe).for_subscribers(),
    Command::new("unsubscribe", subscriptions::unsubscribe).for_subscribers(),
];

fn find(name: &[u8]) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name.as_bytes().eq_ignore_ascii_case(name))
}

/// Returns the names of the supported commands.
pub(super) fn served() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().map(|command| command.name)
}

/// Handles the request `arguments`, or returns the action that the driver must take for it.
pub(super) fn run(
    session: &mut Session,
    out: &mut Vec<u8>,
    arguments: &[Vec<u8>],
    accounts: &mut Accounts,
) -> Verdict {
    let mut out = Writer::new(out, session.protocol);
    let Some((command, args)) =
        arguments.split_first().and_then(|(name, args)| Some((find(name)?, args)))
    else {
        out.error(unknown(arguments));
        return Verdict::Done;
    };
    let name = command.name;
    // Libraries send optional subcommands when they connect. They accept "unknown subcommand", but give up on NOAUTH.
    let Some(entry) = resolve(arguments) else {
        let word = args.first().map(|word| printable(word)).unwrap_or_default();
        out.error(format!("ERR unknown subcommand '{word}'. Try {} HELP.", name.to_uppercase()));
        return Verdict::Done;
    };
    let full_name = &entry.full_name;
    if !entry.fits(arguments.len()) {
        out.error(format!("ERR wrong number of arguments for '{full_name}' command"));
        return Verdict::Done;
    }
    let is_guest = !session.authenticated && !accounts.is_open();
    let is_locked_out = accounts.is_locked_out(session);
    if is_guest && !is_locked_out && is_vote(arguments) && arguments.len() == VOTE_WORDS {
        return Verdict::UnverifiedVote;
    }
    if !command.is_allowed_before_auth && (is_locked_out || is_guest && !is_discovery(arguments)) {
        out.error("NOAUTH Authentication required.");
        return Verdict::Done;
    }
    if let Err(error) = accounts.permit(session, arguments) {
        out.error(error.to_string());
        return Verdict::Done;
    }
    let only_subscribes = session.is_subscribed() && session.protocol == Protocol::Resp2;
    if only_subscribes && !command.is_for_subscribers {
        out.error(format!(
            "ERR Can't execute '{full_name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context"
        ));
        return Verdict::Done;
    }
    match accounts.permit_by_server(session, arguments) {
        Ok(()) => {}
        Err(_) if is_vote(arguments) && arguments.len() == VOTE_WORDS => {
            return Verdict::UnverifiedVote;
        }
        Err(error) => {
            out.error(error.to_string());
            return Verdict::Done;
        }
    }
    if entry.command.spec.name == "help"
        && name != "sentinel"
        && let Some(container) = TABLE.find(name.as_bytes())
    {
        commands::write_help(&mut out, name, &container.subcommands);
        return Verdict::Done;
    }
    (command.run)(&mut Request { session, out, name, args, accounts })
}

fn ask_machine(_: &mut Request<'_>) -> Verdict {
    Verdict::Machine
}

fn acl(request: &mut Request<'_>) -> Verdict {
    let Request { session, out, args, accounts, .. } = request;
    accounts.answer(session, out, args)
}

fn echo(request: &mut Request<'_>) -> Verdict {
    request.out.bulk(&request.args[0]);
    Verdict::Done
}

fn ping(request: &mut Request<'_>) -> Verdict {
    if !request.session.is_subscribed() || request.out.is_resp3() || request.args.len() > 1 {
        return Verdict::Machine;
    }
    request.out.array(2);
    request.out.bulk("pong");
    request.out.bulk(request.args.first().map_or(&b""[..], Vec::as_slice));
    Verdict::Done
}

fn quit(request: &mut Request<'_>) -> Verdict {
    request.out.ok();
    request.session.closing = true;
    Verdict::Done
}

fn shutdown(request: &mut Request<'_>) -> Verdict {
    let known = |arg: &Vec<u8>| {
        ["save", "nosave", "now", "force"].iter().any(|w| arg.eq_ignore_ascii_case(w.as_bytes()))
    };
    let has = |word: &[u8]| request.args.iter().any(|arg| arg.eq_ignore_ascii_case(word));
    if request.args.iter().all(known) && !(has(b"save") && has(b"nosave")) {
        return Verdict::Shutdown;
    }
    let is_abort = matches!(request.args, [word] if word.eq_ignore_ascii_case(b"abort"));
    request.out.error(if is_abort { "ERR No shutdown in progress." } else { "ERR syntax error" });
    Verdict::Done
}

/// Returns the request with its original command name, undoing `rename-command`. Returns `None` if the given name was
/// renamed or disabled.
pub(super) fn under_usual_name<'a>(
    args: &'a [Vec<u8>],
    renamed: &[(Vec<u8>, Vec<u8>)],
) -> Option<Cow<'a, [Vec<u8>]>> {
    let Some((name, rest)) = args.split_first() else { return Some(args.into()) };
    let is_new = |new: &[u8]| !new.is_empty() && new.eq_ignore_ascii_case(name);
    if let Some((old, _)) = renamed.iter().find(|(_, new)| is_new(new)) {
        return Some([std::slice::from_ref(old), rest].concat().into());
    }
    let is_taken = renamed.iter().any(|(old, _)| old.eq_ignore_ascii_case(name));
    (!is_taken).then_some(args.into())
}

pub(super) fn unknown(args: &[Vec<u8>]) -> String {
    let name = args.first().map(|name| printable(name)).unwrap_or_default();
    let mut shown = String::new();
    for arg in args.iter().skip(1).take(QUOTED_ARGUMENTS_MAX) {
        shown.extend(["'", &printable(arg), "' "]);
    }
    engine::CommandError::UnknownCommand { name, args: shown }.to_string()
}

fn printable(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTED_BYTES_MAX)]).into_owned()
}

#[cfg(test)]
mod tests;
