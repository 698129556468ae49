//! Idempotent producers: the IDMP and IDMPAUTO options of XADD, XCFGSET and XIDMPRECORD.
//!
//! A stream has no deduplication state until one of them is used. It then takes its window from the settings.
//!
//! Source: behavior observed with Redis 8.8.

use super::ids;
use super::reply::write_count;
use engine::changes::Change;
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::reply::Writer;
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::stream::{Stream, Window};

/// XCFGSET.
pub const XCFGSET: Command = Command {
    spec: CommandSpec {
        name: "xcfgset",
        since: "8.6.0",
        group: Group::Stream,
        summary: "Sets for how long, and how many, messages of idempotent producers a stream remembers.",
        complexity: "O(N) in the messages that a change makes the stream forget.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[
            Arg::key("key"),
            Arg::integer("idmp-duration").token("IDMP-DURATION").optional(),
            Arg::integer("idmp-maxsize").token("IDMP-MAXSIZE").optional(),
        ],
        reply: &[ReplyShape::Status("OK")],
        ..CommandSpec::EMPTY
    },
    run: xcfgset,
    subcommands: &[],
};

/// XIDMPRECORD.
pub const XIDMPRECORD: Command = Command {
    spec: CommandSpec {
        name: "xidmprecord",
        since: "8.6.2",
        summary: "Internal: records an existing entry as the message of an idempotent producer.",
        complexity: "O(log N) in the entries.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
        args: &[Arg::key("key"), Arg::bytes("pid"), Arg::bytes("iid"), Arg::bytes("stream-id")],
        ..XCFGSET.spec
    },
    run: xidmprecord,
    subcommands: &[],
};

/// The specification of the options of XADD.
pub(super) const SENDER: Arg = Arg::one_of(
    "idmp",
    &[
        Arg::bytes("pid").token("IDMPAUTO"),
        Arg::block("idmp", &[Arg::bytes("pid"), Arg::bytes("iid")]).token("IDMP"),
    ],
)
.optional();

/// The producer that an XADD names.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender<'a> {
    pub producer: &'a [u8],
    /// The name of the message, or `None` if it derives from the content.
    pub message: Option<&'a [u8]>,
    /// The index of the first argument of the option, and of the argument after it.
    pub span: (usize, usize),
}

impl<'a> Sender<'a> {
    /// Consumes `IDMP producer message` or `IDMPAUTO producer`. `is_repeated` is set if one was consumed before.
    pub(super) fn take(
        args: &mut Args<'a>,
        is_repeated: bool,
    ) -> Result<Option<Sender<'a>>, CommandError> {
        let at = args.request().len() - args.left();
        let is_named = args.left() >= 3 && args.take_token("IDMP");
        if !(is_named || (args.left() >= 2 && args.take_token("IDMPAUTO"))) {
            return Ok(None);
        }
        let producer = args.bytes()?;
        let message = if is_named { Some(args.bytes()?) } else { None };
        let problem = match (producer, message) {
            _ if is_repeated => "IDMP/IDMPAUTO specified multiple times",
            ([], None) => "IDMPAUTO requires a non-empty producer ID",
            ([], Some(_)) => "IDMP requires a non-empty producer ID",
            (_, Some([])) => "IDMP requires a non-empty idempotent ID",
            _ => {
                let span = (at, args.request().len() - args.left());
                return Ok(Some(Sender { producer, message, span }));
            }
        };
        Err(CommandError::Text(format!("ERR syntax error, {problem}")))
    }
}

/// Returns the window for streams that have none yet.
pub(super) fn default_window(cx: &Context<'_>) -> Window {
    let settings = cx.node.settings();
    Window {
        duration_s: settings.stream_idmp_duration.get().unsigned_abs(),
        messages_max: settings.stream_idmp_maxsize.get().unsigned_abs(),
    }
}

/// Writes the six fields of XINFO STREAM about producers. O(remembered messages).
pub(super) fn describe(reply: &mut Writer<'_>, stream: &Stream, default: Window, now_ms: u64) {
    let state = stream.producers.as_deref();
    let window = state.map_or(default, values::stream::Producers::window);
    let (added, duplicates) = state.map_or((0, 0), values::stream::Producers::totals);
    let counts = state.into_iter().flat_map(|state| state.iter(now_ms));
    let counts = counts.map(|(_, messages)| messages.count() as u64).filter(|&count| count > 0);
    let (producers, messages) = counts.fold((0, 0), |sums, count| (sums.0 + 1, sums.1 + count));
    for (name, value) in [
        ("idmp-duration", window.duration_s),
        ("idmp-maxsize", window.messages_max),
        ("pids-tracked", producers),
        ("iids-tracked", messages),
        ("iids-added", added),
        ("iids-duplicates", duplicates),
    ] {
        reply.bulk(name);
        write_count(reply, value);
    }
}

fn xcfgset(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let default = default_window(cx);
    let stream = cx.keys.peek_at::<Stream>(key)?.ok_or(CommandError::NoSuchKey)?;
    let before = stream.producers.as_ref().map(|state| state.window());
    let mut duration_s = None;
    let mut messages_max = None;
    while args.left() > 0 {
        let has_value = args.left() >= 2;
        let (value, name, max, unit) = if has_value && args.take_token("IDMP-DURATION") {
            (&mut duration_s, "IDMP-DURATION", Window::MAX.duration_s, "seconds")
        } else if has_value && args.take_token("IDMP-MAXSIZE") {
            (&mut messages_max, "IDMP-MAXSIZE", Window::MAX.messages_max, "entries")
        } else {
            return Err(CommandError::Syntax);
        };
        if value.is_some() {
            return Err(CommandError::Text(format!("ERR {name} specified multiple times")));
        }
        *value = u64::try_from(args.integer()?).ok().filter(|number| (1..=max).contains(number));
        if value.is_none() {
            let text = format!("ERR {name} must be between 1 and {max} {unit}");
            return Err(CommandError::Text(text));
        }
    }
    if duration_s.is_none() && messages_max.is_none() {
        return Err(CommandError::text("ERR At least one parameter must be specified"));
    }
    let current = before.unwrap_or(default);
    let window = Window {
        duration_s: duration_s.unwrap_or(current.duration_s),
        messages_max: messages_max.unwrap_or(current.messages_max),
    };
    if before != Some(window) {
        cx.keys.declare(key, || [Change::Metadata]);
        cx.keys.edit_unwatched(key, |stream| {
            stream.producers_mut(window).set_window(window);
            Ok(())
        })?;
        cx.effects.changed_silently();
    }
    cx.reply.ok();
    Ok(())
}

fn xidmprecord(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let producer = args.bytes()?;
    let message = args.bytes()?;
    let id = ids::strict(args.bytes()?, 0)?;
    let window = default_window(cx);
    let now_ms = cx.now.0;
    let stream = cx.keys.peek_at::<Stream>(key)?.ok_or(CommandError::NoSuchKey)?;
    if producer.is_empty() {
        return Err(CommandError::text("ERR producer ID must be non-empty"));
    }
    if message.is_empty() {
        return Err(CommandError::text("ERR idempotent ID must be non-empty"));
    }
    if stream.get(id).is_none() {
        return Err(CommandError::text("ERR No such message in stream"));
    }
    let known = stream.producers.as_ref().and_then(|state| state.find(producer, message, now_ms));
    // The message may have expired earlier on the primary.
    if known.is_some_and(|known| known != id) && !cx.session.is_replaying {
        return Err(CommandError::text(
            "ERR IID already exists for this producer with a different stream ID",
        ));
    }
    if known != Some(id) {
        cx.keys.declare(key, || [Change::Metadata]);
        cx.keys.edit_unwatched(key, |stream| {
            stream.producers_mut(window).record(producer, message, id, now_ms);
            Ok(())
        })?;
        cx.effects.changed_silently();
    }
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    /// Returns a server whose stream `s` generates the IDs `9000000000000-1` and so on, which do not expire.
    fn server() -> Server {
        let mut server = Server::new();
        server.line("xadd s 9000000000000-0 f v");
        server
    }

    fn id(sequence: u8) -> String {
        format!("$15\r\n9000000000000-{sequence}\r\n")
    }

    #[test]
    fn a_repeated_message_returns_its_entry() {
        let mut server = server();
        server.check("xcfgset s idmp-maxsize 2", "+OK\r\n");
        for (line, sequence) in [
            ("xadd s idmp p a * f v", 1),
            ("xadd s maxlen 0 idmp p a * f w", 1),
            ("xadd s idmp q a * f v", 2),
            ("xadd s idmpauto p * f v g w", 3),
            ("xadd s idmpauto p * g w f v", 3),
            ("xadd s idmp p b * f v", 4),
            ("xadd s idmp p a * f v", 5),
        ] {
            server.check(line, &id(sequence));
        }
        let dump = server.run(&[&b"dump"[..], b"s"]).0;
        let (dump, _) = resp::value::decode(&dump).unwrap().unwrap();
        server.run(&[&b"restore"[..], b"t", b"0", dump.as_bytes().unwrap()]);
        let info = server.line("xinfo stream t").replace("\r\n", " ");
        let expected = "idmp-maxsize :2 $12 pids-tracked :2 $12 iids-tracked :3 \
                        $10 iids-added :5 $15 iids-duplicates :2 ";
        assert!(info.contains(expected), "{info}");
        server.check("xadd t idmp p b * f v", &id(4));
        server.check("xcfgset t idmp-duration 5", "+OK\r\n");
        server.check("xadd t idmp p b * f v", &id(6));
    }

    #[test]
    fn only_new_messages_are_replicated() {
        let mut server = server();
        server.check_log("xadd s idmp p a * f v", &["xadd s idmp p a 9000000000000-1 f v"]);
        server.check_log("xadd s idmp p a * f v", &[]);
        let logged = "xadd s idmpauto p 9000000000000-2 f v";
        server.check_log("xadd s acked idmpauto p maxlen 9 * f v", &[logged]);
    }

    #[test]
    fn invalid_requests_are_refused() {
        let mut server = server();
        server.check("xidmprecord s p a 9000000000000-0", "+OK\r\n");
        server.check("xadd s idmp p a * f v", &id(0));
        for (line, error) in [
            ("xadd s idmp p \"\" * f v", "syntax error, IDMP requires a non-empty idempotent ID"),
            (
                "xadd s idmpauto p idmp p a * f v",
                "syntax error, IDMP/IDMPAUTO specified multiple times",
            ),
            ("xcfgset no idmp-duration 0", "no such key"),
            ("xcfgset s", "At least one parameter must be specified"),
            ("xcfgset s idmp-duration", "syntax error"),
            ("xcfgset s idmp-duration 0", "IDMP-DURATION must be between 1 and 86400 seconds"),
            ("xcfgset s idmp-maxsize 10001", "IDMP-MAXSIZE must be between 1 and 10000 entries"),
            ("xidmprecord s p a 9-0", "No such message in stream"),
        ] {
            server.check(line, &format!("-ERR {error}\r\n"));
        }
    }
}
