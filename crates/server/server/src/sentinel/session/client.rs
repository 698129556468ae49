//! The CLIENT command of a sentinel.

use super::{Request, Target, Verdict, printable};
use resp::Writer;

/// The supported subcommands.
pub(crate) const SUBCOMMANDS: [&str; 9] =
    ["getname", "id", "info", "kill", "list", "no-evict", "no-touch", "setinfo", "setname"];

/// Maximum length of a client name, in bytes.
const NAME_BYTES_MAX: usize = 1_024;
pub(super) const NAME_TEXT: &str =
    "ERR Client names cannot contain spaces, newlines or special characters.";

pub(super) fn is_name(name: &[u8]) -> bool {
    name.len() <= NAME_BYTES_MAX && name.iter().all(u8::is_ascii_graphic)
}

pub(super) fn client(request: &mut Request<'_>) -> Verdict {
    let Request { session, out, args, .. } = request;
    let word = args[0].to_ascii_lowercase();
    match (word.as_slice(), &args[1..]) {
        (b"id", []) => out.integer(i64::try_from(session.id).unwrap_or(i64::MAX)),
        (b"getname", []) if session.name.is_empty() => out.null(),
        (b"getname", []) => out.bulk(&session.name),
        (b"setname", [name]) if is_name(name) => {
            session.name.clone_from(name);
            out.ok();
        }
        (b"setname", [_]) => out.error(NAME_TEXT),
        (b"setinfo", [attribute, value]) => {
            match attribute.to_ascii_lowercase().as_slice() {
                b"lib-name" if is_name(value) => session.library.clone_from(value),
                b"lib-ver" if is_name(value) => session.library_version.clone_from(value),
                b"lib-name" | b"lib-ver" => {
                    let attribute = printable(attribute);
                    out.error(format!(
                        "ERR {attribute} cannot contain spaces, newlines or special characters."
                    ));
                    return Verdict::Done;
                }
                _ => {
                    out.error(format!("ERR Unrecognized option '{}'", printable(attribute)));
                    return Verdict::Done;
                }
            }
            out.ok();
        }
        (b"info", []) => out.verbatim(*b"txt", session.line(session.active_ms)),
        (b"no-evict" | b"no-touch", [flag])
            if flag.eq_ignore_ascii_case(b"on") || flag.eq_ignore_ascii_case(b"off") =>
        {
            out.ok();
        }
        (b"list", _) => return Verdict::List,
        (b"kill", args) => return kill(out, args),
        _ => out.error(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try CLIENT HELP.",
            printable(&args[0])
        )),
    }
    Verdict::Done
}

fn kill(out: &mut Writer<'_>, args: &[Vec<u8>]) -> Verdict {
    match target(args) {
        Ok(target) => Verdict::Kill(target),
        Err(text) => {
            out.error(text);
            Verdict::Done
        }
    }
}

fn target(args: &[Vec<u8>]) -> Result<Target, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if let [address] = args {
        return Ok(Target { address: Some(text(address)), is_old: true, ..Target::default() });
    }
    let mut target = Target { spares_caller: true, ..Target::default() };
    for pair in args.chunks(2) {
        let [option, value] = pair else { return Err("ERR syntax error".to_owned()) };
        let word = value.to_ascii_lowercase();
        match (option.to_ascii_lowercase().as_slice(), word.as_slice()) {
            (b"id", _) => {
                let id = text(value).parse::<u64>().ok().filter(|&id| id > 0);
                target.id = Some(id.ok_or("ERR client-id should be greater than 0")?);
            }
            (b"addr", _) => target.address = Some(text(value)),
            (b"laddr", _) => target.local = Some(text(value)),
            (b"user", _) => target.user = Some(value.clone()),
            (b"type", b"normal") => target.is_subscribed = Some(false),
            (b"type", b"pubsub") => target.is_subscribed = Some(true),
            (b"skipme", b"yes") => target.spares_caller = true,
            (b"skipme", b"no") => target.spares_caller = false,
            _ => return Err("ERR syntax error".to_owned()),
        }
    }
    if args.is_empty() { Err("ERR syntax error".to_owned()) } else { Ok(target) }
}
