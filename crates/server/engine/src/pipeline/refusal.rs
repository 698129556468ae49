//! Rejected requests: unknown commands, wrong arity, and the error replies.

use super::PreparedRequest;
use super::worker::Worker;
use crate::args::{OwnedRequest, Request};
use crate::command::CommandEntry;
use crate::connections::client::ClientFlag;
use crate::connections::session::Session;
use crate::connections::transaction;
use crate::context::Outcome;
use crate::error::CommandError;
use resp::reply::Writer;
use spec::Flag;

/// Bytes of an unknown command's name and arguments that its error quotes.
const QUOTED_BYTES_MAX: usize = 128;

impl Worker<'_> {
    /// Writes an error reply for a rejected command.
    #[cold]
    pub(super) fn refuse(
        &mut self,
        session: &mut Session,
        command: Option<&'static CommandEntry>,
        error: &CommandError,
        out: &mut Vec<u8>,
    ) -> Outcome {
        if let Some(stat) = command.and_then(|command| self.stats.commands.get(command.index)) {
            stat.rejected.add(1);
        }
        self.answer_refusal(session, command, error, out)
    }

    /// Like [`Worker::refuse`], for a command that counts as executed.
    #[cold]
    pub(super) fn answer_refusal(
        &mut self,
        session: &mut Session,
        command: Option<&'static CommandEntry>,
        error: &CommandError,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let mut text = error.wire();
        // A script that calls EXEC has not started a transaction, so there is none to discard.
        let is_exec = session.script_us.is_none()
            && command.is_some_and(|command| command.flags.has(Flag::RunsQueued));
        // The request is over, unless only one command of a running transaction or script has been refused.
        if !session.executing {
            session.rerun_bytes = 0;
        }
        // A rejected command is not counted, so it would not use up `ASKING`. In a transaction or script, that lasts to
        // the end.
        if session.queue.is_none() && session.script_us.is_none() {
            session.asks_until = 0;
        }
        if session.info.has(ClientFlag::Forwarder)
            && session.script_us.is_none()
            && command.is_some_and(|command| command.command.spec.name == "multi")
        {
            // A link sends the commands of a transaction without waiting for this reply. They must not run.
            transaction::begin(session);
        }
        if let Some(queue) = &mut session.queue {
            queue.broken = true;
            if is_exec {
                transaction::take_queue(session);
                transaction::unwatch(self.node, session);
            }
        }
        if is_exec && self.node.connections().monitors().any() {
            self.feed_exec(session, b"EXEC");
        }
        // Clients recognize a redirection only if it is not wrapped.
        let is_redirect = matches!(error, CommandError::Redirect(_) | CommandError::ToPrimary(_));
        if is_exec && !is_redirect && !text.starts_with("EXECABORT") {
            let reason = text.strip_prefix("ERR ").unwrap_or(&text);
            text = format!("EXECABORT Transaction discarded because of: {reason}");
        }
        self.node.telemetry().stats().count_error(&text);
        self.stats.errors.add(1);
        Writer::new(out, session.protocol).error(text);
        Outcome::Done
    }

    /// Sends `EXEC` to monitors, after the commands that it ran. `name` is its spelling.
    #[cold]
    pub(super) fn feed_exec(&self, session: &Session, name: &[u8]) {
        let owned = OwnedRequest::from_arguments([name]);
        if let Some(command) = self.node.table().find(b"exec")
            && let Some(line) = crate::connections::monitor::line_of(
                session,
                &command.command.spec,
                owned.request(),
            )
        {
            self.node.connections().monitors().send(self.node.connections().loops(), &line);
        }
    }
}

/// Returns the request's command if it exists and the arity matches.
#[allow(clippy::inline_always, reason = "it runs for every request")]
#[inline(always)]
pub(super) fn admissible(
    prepared: &PreparedRequest,
    request: Request<'_>,
) -> Result<&'static CommandEntry, CommandError> {
    let Some(command) = prepared.command else { return Err(unknown(request)) };
    if !command.subcommands.is_empty() && request.len() >= 2 {
        return Err(unknown_subcommand(command, request));
    }
    if !command.fits(request.len()) {
        return Err(wrong_arity(command));
    }
    Ok(command)
}

#[cold]
fn unknown_subcommand(container: &CommandEntry, request: Request<'_>) -> CommandError {
    let word: Vec<u8> = request.argument(1).iter().copied().take(QUOTED_BYTES_MAX).collect();
    CommandError::UnknownSubcommand(
        String::from_utf8_lossy(&word).into_owned(),
        container.full_name.to_ascii_uppercase(),
    )
}

#[cold]
fn wrong_arity(command: &CommandEntry) -> CommandError {
    CommandError::Arity(command.full_name.clone())
}

#[cold]
fn unknown(request: Request<'_>) -> CommandError {
    let shown = |word: &[u8]| {
        String::from_utf8_lossy(&word[..word.len().min(QUOTED_BYTES_MAX)]).into_owned()
    };
    let mut args = String::new();
    for at in 1..request.len() {
        if args.len() >= QUOTED_BYTES_MAX {
            break;
        }
        args.push('\'');
        args.push_str(&shown(request.argument(at)));
        args.push_str("' ");
    }
    CommandError::UnknownCommand { name: shown(request.argument(0)), args }
}

/// Returns whether `name` is part of an HTTP request, which indicates a cross-protocol attack through a browser.
pub(super) fn is_foreign_protocol(name: &str) -> bool {
    name.eq_ignore_ascii_case("host:") || name.eq_ignore_ascii_case("post")
}
