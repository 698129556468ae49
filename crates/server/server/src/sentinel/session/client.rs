//! The CLIENT command of a sentinel.

use super::{Request, Target, Verdict, printable};
use crate::sentinel::client::Session;
use crate::sentinel::users::Accounts;
use engine::args::OwnedRequest;
use engine::connections::session::ReplyMode;
use engine::connections::tracking::flag;
use engine::{Args, CommandError, CommandResult};
use resp::Writer;

/// Maximum length of a client name, in bytes.
const NAME_BYTES_MAX: usize = 1_024;
pub(super) const NAME_TEXT: &str =
    "ERR Client names cannot contain spaces, newlines or special characters.";

pub(super) fn is_name(name: &[u8]) -> bool {
    name.len() <= NAME_BYTES_MAX && name.iter().all(u8::is_ascii_graphic)
}

pub(super) fn client(request: &mut Request<'_>) -> Verdict {
    let Request { session, out, name, args, accounts } = request;
    let words = std::iter::once(name.as_bytes()).chain(args.iter().map(Vec::as_slice));
    let owned = OwnedRequest::from_arguments(words);
    run(session, accounts, out, &mut Args::new(owned.request(), 1)).unwrap_or_else(|error| {
        out.error(error.wire());
        Verdict::Done
    })
}

/// Runs a subcommand whose name and arity are valid.
fn run(
    session: &mut Session,
    accounts: &Accounts,
    out: &mut Writer<'_>,
    args: &mut Args<'_>,
) -> Result<Verdict, CommandError> {
    match args.bytes()?.to_ascii_lowercase().as_slice() {
        b"id" => out.integer(i64::try_from(session.id).unwrap_or(i64::MAX)),
        b"getname" if session.name.is_empty() => out.null(),
        b"getname" => out.bulk(&session.name),
        b"info" => out.verbatim(*b"txt", session.line(session.active_ms)),
        b"getredir" => out.integer(session.tracking.mode().redirect_id()),
        b"trackinginfo" => session.tracking.mode().write(out),
        b"tracking" => return Ok(Verdict::Tracking),
        b"list" => return Target::of_list(args).map(Verdict::List),
        b"kill" => {
            let target = Target::of_kill(args)?;
            if let Some(user) = target.user.as_ref().filter(|user| !accounts.has_user(user)) {
                return Err(CommandError::Text(format!("ERR No such user '{}'", printable(user))));
            }
            return Ok(Verdict::Kill(target));
        }
        b"pause" => {
            let (span, extent) = commands::connection::parse_pause(args)?;
            out.ok();
            return Ok(Verdict::Pause(span, extent));
        }
        b"unpause" => {
            out.ok();
            return Ok(Verdict::Unpause);
        }
        b"unblock" => {
            args.integer()?;
            if args.left() > 0 && !args.take_token("timeout") && !args.take_token("error") {
                return Err(CommandError::text(
                    "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
                ));
            }
            args.end()?;
            // No command of a sentinel blocks.
            out.integer(0);
        }
        name => {
            configure(session, name, args)?;
            out.ok();
        }
    }
    Ok(Verdict::Done)
}

/// Runs a subcommand that changes a setting of the connection.
fn configure(session: &mut Session, subcommand: &[u8], args: &mut Args<'_>) -> CommandResult {
    match subcommand {
        b"setname" => {
            let name = args.next().filter(|name| is_name(name));
            session.name = name.ok_or_else(|| CommandError::text(NAME_TEXT))?.to_vec();
        }
        b"setinfo" => set_info(session, &printable(args.bytes()?), args.bytes()?)?,
        b"caching" => {
            session.tracking.mode().check_caching(args)?;
            session.tracking.flags |= flag::CACHING;
        }
        b"reply" if args.take_token("on") => session.reply_mode = ReplyMode::On,
        b"reply" if args.take_token("off") => session.reply_mode = ReplyMode::Off,
        b"reply" if args.take_token("skip") => {
            if session.reply_mode != ReplyMode::Off {
                session.reply_mode = ReplyMode::SkipNext;
            }
        }
        b"no-evict" | b"no-touch" if args.take_token("on") || args.take_token("off") => {}
        _ => return Err(CommandError::Syntax),
    }
    Ok(())
}

fn set_info(session: &mut Session, attribute: &str, value: &[u8]) -> CommandResult {
    let field = match attribute.to_ascii_lowercase().as_str() {
        "lib-name" => &mut session.library,
        "lib-ver" => &mut session.library_version,
        _ => return Err(CommandError::Text(format!("ERR Unrecognized option '{attribute}'"))),
    };
    if !is_name(value) {
        return Err(CommandError::Text(format!(
            "ERR {attribute} cannot contain spaces, newlines or special characters."
        )));
    }
    value.clone_into(field);
    Ok(())
}
