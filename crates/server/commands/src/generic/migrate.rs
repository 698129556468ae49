//! MIGRATE: transfers keys to another server and deletes them locally once the target has accepted them.
//!
//! The handler runs twice. The first run serializes the keys and blocks the connection while they are sent. The second
//! deletes the accepted keys (`engine/src/data/migration.rs`), which is replicated as a single DEL.
//!
//! Source: Redis documentation, "MIGRATE"; error messages and their order observed with Redis 7.0.15.

use super::dump::detached_payload;
use base::Millis;
use engine::changes::Operation;
use engine::data::migration::{Delivery, SerializedKey, Target};
use engine::data::{image, links};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::Slot;
use rdb::Encoder;
use spec::{
    Arg, BeginSearch, Category, CommandSpec, FindKeys, Flag, Group, KeyFlag, KeySpec, KeyWord,
    ReplyShape, Secrets,
};
use std::collections::BTreeSet;

/// The timeout used if the given one is zero or negative.
const TIMEOUT_DEFAULT: Millis = Millis(1000);

/// The keyword that starts the list of keys.
const KEYS_KEYWORD: KeyWord =
    KeyWord { token: "KEYS", from: 6, options: &[("AUTH", 1), ("AUTH2", 2)] };

/// MIGRATE.
pub const MIGRATE: Command = Command {
    spec: CommandSpec {
        name: "migrate",
        since: "2.6.0",
        group: Group::Generic,
        summary: "Moves keys to another server.",
        complexity: "The cost of DUMP and DEL on this server and RESTORE on the target, plus O(N) in the bytes sent.",
        flags: &[Flag::Write, Flag::MovableKeys, Flag::SendsKeys],
        categories: &[Category::Dangerous],
        keys: &[
            KeySpec {
                begin: BeginSearch::IndexUnless(3, KEYS_KEYWORD),
                ..KeySpec::one(3, &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Delete])
            },
            KeySpec::new(
                BeginSearch::Opened(KEYS_KEYWORD),
                FindKeys::Range { last: -1, step: 1, limit: 0 },
                &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Delete, KeyFlag::Incomplete],
            ),
        ],
        args: &[
            Arg::bytes("host"),
            Arg::integer("port"),
            Arg::one_of("key_or_empty_string", &[Arg::key("key"), Arg::word("empty_string", "")]),
            Arg::integer("destination-db"),
            Arg::integer("timeout"),
            Arg::word("copy", "COPY").optional(),
            Arg::word("replace", "REPLACE").optional(),
            Arg::one_of(
                "authentication",
                &[
                    Arg::bytes("password").token("AUTH"),
                    Arg::block(
                        "username_password",
                        &[Arg::bytes("username"), Arg::bytes("password")],
                    )
                    .token("AUTH2"),
                ],
            )
            .optional(),
            Arg::key("key").token("KEYS").optional().multiple(),
        ],
        secrets: &Secrets::Behind {
            options: KEYS_KEYWORD.options,
            from: KEYS_KEYWORD.from,
            end: Some(KEYS_KEYWORD.token),
        },
        reply: &[ReplyShape::Status("OK"), ReplyShape::Status("NOKEY, if none of the keys exists")],
        tips: &["nondeterministic_output"],
        history: &[
            ("3.0.0", "Accepts `COPY` and `REPLACE`."),
            ("3.0.6", "Accepts `KEYS`."),
            ("4.0.7", "Accepts `AUTH`."),
            ("6.0.0", "Accepts `AUTH2`."),
        ],
        ..CommandSpec::EMPTY
    },
    run: migrate,
    subcommands: &[],
};

fn migrate(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if let Some(delivery) = cx.session.delivered.take() {
        return conclude(cx, args, *delivery);
    }
    let (target, keys) = parse(args)?;
    if cx.node.data().slots().is_on() {
        cx.check_operation(Operation::MigrateKeys)?;
    }
    let mut encoder = Encoder::new(cx.node.settings().rdbcompression.get());
    let mut serialized_keys = Vec::with_capacity(keys.len());
    let mut linked = BTreeSet::new();
    if !target.copy {
        for key in &keys {
            if !linked.contains(*key) {
                linked.extend(unit_of(cx, key));
            }
        }
    }
    let unlinked = keys.iter().copied().filter(|key| !linked.contains(*key));
    for key in unlinked.chain(linked.iter().map(|key| &**key)) {
        let now = cx.now;
        if let Some(entry) = cx.keys.find_entire_value(key) {
            cx.budget.reserve_if_large(image::payload_memory_bytes(entry))?;
            // A TTL of 0 would mean no expiry.
            let ttl_ms = entry.expire_at().map_or(0, |at| at.since(now).0.max(1));
            let payload = if linked.contains(key) {
                image::dump(&mut encoder, entry, cx.node.data_types())
            } else {
                detached_payload(&mut encoder, entry, cx.node.data_types())
            };
            serialized_keys.push(SerializedKey { key: key.into(), ttl_ms, payload });
        }
    }
    if serialized_keys.is_empty() {
        cx.reply.simple("NOKEY");
        return Ok(());
    }
    if !cx.may_block() {
        return Err(CommandError::text("ERR MIGRATE is not possible inside of a transaction"));
    }
    cx.hand_off(args.request(), target, serialized_keys);
    Ok(())
}

/// Returns `key` and its linked keys if they must migrate as a unit, which is the case while their slot is migrating.
/// Otherwise returns no keys.
fn unit_of(cx: &mut Context<'_>, key: &[u8]) -> BTreeSet<Box<[u8]>> {
    let db = cx.keys.db;
    let slot = Slot::of(key);
    let slots = cx.node.data().slots();
    let has_links = cx.keys.peek(key).is_some_and(|entry| !links::linked_keys(entry).is_empty());
    if !has_links || !slots.is_on() || !slots.routes().open.contains_key(&slot.0) {
        return BTreeSet::new();
    }
    let group = cx.keys.shard_at(slot.shard()).map(|shard| links::group(shard, db, key));
    group.into_iter().flatten().filter(|member| Slot::of(member) == slot).collect()
}

/// Parses the target and the keys, reporting errors in the same order as Redis.
fn parse<'a>(args: &mut Args<'a>) -> Result<(Target, Vec<&'a [u8]>), CommandError> {
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    let host = text(args.bytes()?);
    let port = text(args.bytes()?);
    let key = args.key()?;
    let db = args.bytes()?;
    let timeout = args.bytes()?;
    let mut keys = vec![key];
    let mut copy = false;
    let mut replace = false;
    let mut login = None;
    while let Some(option) = args.next() {
        let is = |token: &str| option.eq_ignore_ascii_case(token.as_bytes());
        if is("COPY") {
            copy = true;
        } else if is("REPLACE") {
            replace = true;
        } else if is("AUTH") {
            login = Some((None, args.bytes()?.to_vec()));
        } else if is("AUTH2") {
            let user = args.bytes()?.to_vec();
            login = Some((Some(user), args.bytes()?.to_vec()));
        } else if is(KEYS_KEYWORD.token) {
            if !key.is_empty() {
                return Err(CommandError::text(
                    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty \
                     string",
                ));
            }
            keys = std::iter::from_fn(|| args.next()).collect();
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let integer = |word| values::string::parse_i64(word).ok_or(CommandError::NotInteger);
    let timeout = integer(timeout)?;
    let db = integer(db)?;
    let timeout = u64::try_from(timeout).ok().filter(|&ms| ms > 0);
    let timeout = timeout.map_or(TIMEOUT_DEFAULT, Millis);
    let port = port.parse().unwrap_or(0);
    Ok((Target { host, port, db, login, timeout, copy, replace }, keys))
}

/// Deletes the keys that the target accepted, unless COPY was given, and writes the reply.
fn conclude(cx: &mut Context<'_>, args: &mut Args<'_>, delivery: Delivery) -> CommandResult {
    let (target, _) = parse(args)?;
    let mut words: Vec<&[u8]> = vec![b"DEL"];
    let mut taken: Vec<_> = delivery.taken.iter().filter(|_| !target.copy).collect();
    if delivery.error.is_some() {
        // A unit stays on this node unless the target has accepted all of its keys.
        let accepted: BTreeSet<_> = delivery.taken.iter().cloned().collect();
        taken.retain(|key| unit_of(cx, key).is_subset(&accepted));
    }
    for key in taken {
        if let Some(entry) = cx.keys.remove(key) {
            cx.node
                .memory()
                .lazyfree()
                .entry(entry, cx.node.settings().lazyfree_lazy_server_del.get());
            cx.effects.changed(cx.keys.db, key, Event::Delete);
            words.push(key);
        }
    }
    if words.len() > 1 {
        cx.effects.log_instead(cx.keys.db, &words);
    }
    if let Some(text) = delivery.error {
        return Err(CommandError::Text(text));
    }
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use engine::connections::mailbox::{Answer, Message};

    #[test]
    fn errors() {
        let mut server = Server::new();
        let integer = "-ERR value is not an integer or out of range\r\n";
        let syntax = "-ERR syntax error\r\n";
        let both = "-ERR When using MIGRATE KEYS option, the key argument must be set to the empty \
                    string\r\n";
        for (line, expected) in [
            ("migrate h 1 nope 0 1000", "+NOKEY\r\n"),
            ("migrate h nan nope 99 -1 copy replace", "+NOKEY\r\n"),
            ("migrate h 1 '' 0 1000 keys", "+NOKEY\r\n"),
            ("migrate h 1 '' 0 1000 auth keys keys keys", "+NOKEY\r\n"),
            ("migrate h 1 k a 1000", integer),
            ("migrate h 1 k 0 a", integer),
            ("migrate h 1 k 0 a foo", syntax),
            ("migrate h 1 k 0 1000 auth", syntax),
            ("migrate h 1 k 0 1000 auth2 u", syntax),
            ("migrate h 1 k 0 1000 keys a", both),
            ("migrate h 1 k 0", "-ERR wrong number of arguments for 'migrate' command\r\n"),
        ] {
            server.check(line, expected);
        }
    }

    #[test]
    fn keys_are_named_as_they_are_found() {
        let mut server = Server::new();
        for (line, expected) in [
            ("migrate h 1 k 0 9 copy", "*1\r\n$1\r\nk\r\n"),
            ("migrate h 1 '' 0 9 auth keys keys a keys", "*2\r\n$1\r\na\r\n$4\r\nkeys\r\n"),
        ] {
            server.check(&format!("command getkeys {line}"), expected);
        }
    }

    #[test]
    fn keys_stay_without_a_migration_service() {
        let mut server = Server::new();
        server.line("set k v");
        server.check("migrate h 1 k 0 1000", "");
        let mail = server.node().connections().loops().mailboxes()[0].take();
        let replies: Vec<_> = mail
            .iter()
            .filter_map(|message| match message {
                Message::Answer(_, Answer::Served(reply), _) => Some(&reply[..]),
                _ => None,
            })
            .collect();
        assert_eq!(replies, [b"-IOERR error or timeout connecting to the client\r\n"]);
        server.check("get k", "$1\r\nv\r\n");
        server.line("multi");
        server.line("migrate h 1 k 0 1000");
        let refusal = "*1\r\n-ERR MIGRATE is not possible inside of a transaction\r\n";
        server.check("exec", refusal);
    }
}
