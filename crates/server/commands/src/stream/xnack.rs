//! `XNACK key group SILENT | FAIL | FATAL IDS numids id [id ...] [RETRYCOUNT count] [FORCE]`: releases pending entries
//! without acknowledging them, so that any consumer can claim them immediately.
//!
//! The result depends only on the stream, so the command is replicated unchanged.
//!
//! Source: behavior observed with Redis 8.8.

use super::ids;
use engine::changes::{Change, Element};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::stream::{Stream, StreamId};

/// XNACK.
pub const XNACK: Command = Command {
    spec: CommandSpec {
        name: "xnack",
        since: "8.8.0",
        group: Group::Stream,
        summary: "Releases pending entries without acknowledging them, so that they can be claimed.",
        complexity: "O(log N) per ID, where N is the number of pending entries in the group.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[
            Arg::key("key"),
            Arg::bytes("group"),
            Arg::one_of(
                "mode",
                &[
                    Arg::word("silent", "SILENT"),
                    Arg::word("fail", "FAIL"),
                    Arg::word("fatal", "FATAL"),
                ],
            ),
            Arg::block("ids", &[Arg::integer("numids"), Arg::bytes("id").multiple()]).token("IDS"),
            Arg::integer("count").token("RETRYCOUNT").optional(),
            Arg::word("force", "FORCE").optional(),
        ],
        reply: &[ReplyShape::Integer("The number of entries released.")],
        ..CommandSpec::EMPTY
    },
    run: xnack,
    subcommands: &[],
};

/// How a release changes the delivery count of an entry.
#[derive(Clone, Copy, Debug)]
enum Deliveries {
    Decrement,
    Retain,
    Set(u64),
}

#[derive(Debug)]
struct Options {
    deliveries: Deliveries,
    ids: Vec<StreamId>,
    force: bool,
}

impl Options {
    fn parse(args: &mut Args<'_>) -> Result<Options, CommandError> {
        let modes = [
            ("SILENT", Deliveries::Decrement),
            ("FAIL", Deliveries::Retain),
            ("FATAL", Deliveries::Set(i64::MAX.unsigned_abs())),
        ];
        let mode = modes.into_iter().find_map(|(word, mode)| args.take_token(word).then_some(mode));
        let mut deliveries =
            mode.ok_or_else(|| CommandError::text("ERR mode must be SILENT, FAIL, or FATAL"))?;
        let mut words = Vec::new();
        let mut force = false;
        while args.left() > 0 {
            let has_value = args.left() >= 2;
            if has_value && args.take_token("IDS") {
                let count = args.integer().ok().and_then(|count| i32::try_from(count).ok());
                let count = count.and_then(|count| usize::try_from(count).ok());
                let count = count
                    .filter(|&count| count > 0)
                    .ok_or_else(|| CommandError::text("ERR numids must be a positive integer"))?;
                if count > args.left() {
                    return Err(CommandError::text("ERR number of IDs doesn't match numids"));
                }
                words = (0..count).map(|_| args.bytes()).collect::<Result<_, _>>()?;
            } else if has_value && args.take_token("RETRYCOUNT") {
                let negative = |_| CommandError::text("ERR Invalid RETRYCOUNT value, must be >= 0");
                deliveries = Deliveries::Set(u64::try_from(args.integer()?).map_err(negative)?);
            } else if args.take_token("FORCE") {
                force = true;
            } else {
                let word = String::from_utf8_lossy(args.bytes()?);
                return Err(CommandError::Text(format!("ERR Unrecognized XNACK option '{word}'")));
            }
        }
        if words.is_empty() {
            return Err(CommandError::text("ERR syntax error, expected IDS keyword"));
        }
        let ids = words.into_iter().map(|word| ids::strict(word, 0)).collect::<Result<_, _>>()?;
        Ok(Options { deliveries, ids, force })
    }
}

fn xnack(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let stream = cx.keys.peek_at::<Stream>(key)?;
    let Some((stream, group)) = stream.and_then(|one| Some((one, one.group(name)?))) else {
        return Err(super::no_group(key, name));
    };
    let Options { deliveries, mut ids, force } = Options::parse(args)?;
    ids.retain(|&id| group.pending().contains_key(&id) || (force && stream.get(id).is_some()));
    if !ids.is_empty() {
        cx.keys.declare(key, || [Change::Update(Element::Group(name))]);
        cx.keys.edit_unwatched(key, |stream| {
            let Some(group) = stream.group_mut(name) else { return Ok(()) };
            for &id in &ids {
                let before = group.pending().get(&id).map_or(0, |pending| pending.deliveries);
                let after = match deliveries {
                    Deliveries::Decrement => before.saturating_sub(1),
                    Deliveries::Retain => before,
                    Deliveries::Set(count) => count,
                };
                group.release(id, after);
            }
            Ok(())
        })?;
        cx.effects.changed_silently();
        // A client that is blocked with CLAIM can take the entries now.
        cx.effects.waited_for(cx.keys.db, key);
    }
    super::reply::write_count(&mut cx.reply, ids.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    /// Returns a server with four entries, of which the first three are pending.
    fn with_pending() -> Server {
        let mut server = Server::new();
        for id in 1..=4 {
            server.check(&format!("xadd s {id} a 1"), format!("$3\r\n{id}-0\r\n").as_str());
        }
        server.check("xgroup create s g 0", "+OK\r\n");
        run(&mut server, "xreadgroup group g c count 3 streams s >");
        server
    }

    fn run(server: &mut Server, line: &str) -> String {
        let request: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        String::from_utf8_lossy(&server.run(&request).0).into_owned()
    }

    #[test]
    fn invalid_requests_release_nothing() {
        let mut server = with_pending();
        for (tail, error) in [
            ("no bad ids 1 1", "NOGROUP No such key 's' or consumer group 'no'"),
            ("g bad ids 1 1", "ERR mode must be SILENT, FAIL, or FATAL"),
            ("g fail ids 0 1", "ERR numids must be a positive integer"),
            ("g fail ids 2147483648 1", "ERR numids must be a positive integer"),
            ("g fail ids 2 1", "ERR number of IDs doesn't match numids"),
            ("g fail ids 2 1 x", "ERR Invalid stream ID specified as stream command argument"),
            ("g fail ids 1 1 2", "ERR Unrecognized XNACK option '2'"),
            ("g fail ids 1 1 retrycount -1", "ERR Invalid RETRYCOUNT value, must be >= 0"),
            ("g fail force retrycount 1", "ERR syntax error, expected IDS keyword"),
        ] {
            assert_eq!(run(&mut server, &format!("xnack s {tail}")), format!("-{error}\r\n"));
        }
        server.check("xgroup delconsumer s g c", ":3\r\n");
    }

    #[test]
    fn released_entries_have_no_owner_and_survive_a_dump() {
        let mut server = with_pending();
        server.check("xnack s g fatal ids 1 3", ":1\r\n");
        server.check("xnack s g silent ids 3 2 2 4", ":2\r\n");
        server.check("xnack s g fail ids 1 1", ":1\r\n");
        server.check("xnack s g fail force retrycount 5 ids 2 4 9", ":1\r\n");
        let dump = server.run(&[&b"dump"[..], b"s"]).0;
        let (dump, _) = resp::value::decode(&dump).unwrap().unwrap();
        server.run(&[&b"restore"[..], b"t", b"0", dump.as_bytes().unwrap()]);
        let row = |id, count: i64| format!("*4\r\n$3\r\n{id}-0\r\n$0\r\n\r\n:-1\r\n:{count}\r\n");
        let rows = [row(1, 1), row(2, 0), row(3, i64::MAX), row(4, 5)].concat();
        for key in ["s", "t"] {
            let mut reply = |line: &str| run(&mut server, &line.replace('K', key));
            assert_eq!(reply("xpending K g"), "*4\r\n:4\r\n$3\r\n1-0\r\n$3\r\n4-0\r\n*0\r\n");
            assert_eq!(reply("xpending K g - + 9"), format!("*4\r\n{rows}"));
            assert!(reply("xinfo consumers K g").starts_with("*1\r\n"));
            // Entries are claimed in the order of their release.
            assert!(reply("xreadgroup group g d count 1 claim 0 streams K >").contains("3-0"));
            assert_eq!(reply("xgroup delconsumer K g d"), ":1\r\n");
        }
    }
}
