//! DUMP and RESTORE: serialize and deserialize a value in the format shared with Redis and Valkey.
//!
//! RESTORE is replicated with the key's absolute expiration time in milliseconds. An already expired key is not
//! inserted: with REPLACE the existing key is deleted, and only that deletion is replicated. An inconsistent payload is
//! rejected, unless it comes from a primary, which has already accepted it; in that case it is repaired if possible.

use crate::expire_time::{PX, PXAT, millis};
use base::Millis;
use engine::context::long_read::is_long_read;
use engine::data::image::{self, BadValue, Limits, Repair};
use engine::data::links::relink;
use engine::debug_switches::DebugSwitch;
use engine::effects::Event;
use engine::keys::extension_value;
use engine::keys::kind_of;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::Entry;
use persist::snapshot;
use rdb::{Attributes, DataTypes, Encoder, RestoreError, SavedValue, payload};
use smallvec::SmallVec;
use spec::{Arg, Category, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::Kind;
use values::Relink;

/// DUMP.
pub const DUMP: Command = Command {
    spec: CommandSpec {
        name: "dump",
        since: "2.6.0",
        group: Group::Generic,
        summary: "Serializes the value at a key in the format that RESTORE accepts.",
        complexity: "O(N) in the size of the value.",
        flags: &[Flag::ReadOnly],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[Arg::key("key")],
        reply: &[
            ReplyShape::Bulk("The serialized value."),
            ReplyShape::Null("The key does not exist."),
        ],
        tips: &["nondeterministic_output"],
        ..CommandSpec::EMPTY
    },
    run: dump,
    subcommands: &[],
};

/// RESTORE.
pub const RESTORE: Command = Command {
    spec: CommandSpec {
        name: "restore",
        since: "2.6.0",
        group: Group::Generic,
        summary: "Creates a key from a payload produced by DUMP.",
        complexity: "O(N) in the size of the value, O(N*log(N)) for sorted sets.",
        flags: &[Flag::Write, Flag::DenyOom],
        categories: &[Category::Dangerous],
        keys: &[KeySpec::one(1, &[KeyFlag::Overwrite, KeyFlag::Update])],
        args: &[
            Arg::key("key"),
            Arg::integer("ttl"),
            Arg::bytes("serialized-value"),
            Arg::word("replace", "REPLACE").optional(),
            Arg::word("absttl", "ABSTTL").optional(),
            Arg::integer("seconds").token("IDLETIME").optional(),
            Arg::integer("frequency").token("FREQ").optional(),
        ],
        reply: &[ReplyShape::Status("OK")],
        history: &[
            ("3.0.0", "Accepts `REPLACE`."),
            ("5.0.0", "Accepts `ABSTTL`."),
            ("5.0.0", "Accepts `IDLETIME` and `FREQ`."),
        ],
        ..CommandSpec::EMPTY
    },
    run: restore,
    subcommands: &[],
};

/// RESTORE-ASKING, which MIGRATE uses to transfer keys to another cluster node.
pub const RESTORE_ASKING: Command = Command {
    spec: CommandSpec {
        name: "restore-asking",
        since: "3.0.0",
        group: Group::Server,
        summary: "Internal: like RESTORE, for a key whose slot this node is importing.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::Asking],
        categories: &[Category::Keyspace, Category::Dangerous],
        internal: true,
        ..RESTORE.spec
    },
    run: restore,
    subcommands: &[],
};

fn dump(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let encoder = Encoder::new(cx.node.settings().rdbcompression.get());
    let mut encoder = encoder.with_dialect(snapshot::dialect(cx.node.settings()));
    let includes_links = cx.node.debug().is_on(DebugSwitch::DumpLinks);
    let types = cx.node.data_types();
    let serialize = |entry: &Entry| {
        if includes_links {
            image::dump(&mut encoder, entry, types)
        } else {
            detached_payload(&mut encoder, entry, types)
        }
    };
    let mut entry = cx.keys.find_entire_value(key);
    let collection = entry.filter(|entry| kind_of(entry) != Kind::String);
    if is_long_read(collection.and_then(image::length).unwrap_or(0)) {
        cx.unlock_for_long_read(&[key]);
        entry = cx.keys.peek(key);
    }
    entry.map_or(Ok(()), |entry| cx.budget.reserve_if_large(image::payload_memory_bytes(entry)))?;
    match entry.map(serialize) {
        Some(bytes) => cx.reply.bulk(&bytes),
        None => cx.reply.null(),
    }
    snapshot::report_reduced_streams("A DUMP payload", encoder.reduced_streams());
    Ok(())
}

/// Serializes the value of `entry` without its links to other keys.
pub(super) fn detached_payload(encoder: &mut Encoder, entry: &Entry, types: DataTypes) -> Vec<u8> {
    match extension_value(entry).and_then(|value| value.relinked(Relink::Detached)) {
        Some(value) => payload::dump(encoder, SavedValue::Extension(&value)),
        None => image::dump(encoder, entry, types),
    }
}

#[derive(Debug)]
struct Options {
    replace: bool,
    absolute: bool,
    /// The key's idle time or access frequency.
    used: Attributes,
}

impl Options {
    fn parse(args: &mut Args<'_>) -> Result<Options, CommandError> {
        let mut options = Options { replace: false, absolute: false, used: Attributes::default() };
        while args.left() > 0 {
            if args.take_token("REPLACE") {
                options.replace = true;
            } else if args.take_token("ABSTTL") {
                options.absolute = true;
            } else if options.used.lfu_frequency.is_none() && args.take_token("IDLETIME") {
                let seconds = u64::try_from(args.integer()?)
                    .map_err(|_| CommandError::text("ERR Invalid IDLETIME value, must be >= 0"))?;
                options.used.lru_idle_s = Some(seconds);
            } else if options.used.lru_idle_s.is_none() && args.take_token("FREQ") {
                let counter = u8::try_from(args.integer()?).map_err(|_| {
                    CommandError::text("ERR Invalid FREQ value, must be >= 0 and <= 255")
                })?;
                options.used.lfu_frequency = Some(counter);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

/// Converts `ttl` in milliseconds to an expiration time; 0 means no expiration. A time that overflows is treated as
/// past, as in Redis, where the addition wraps around: it becomes the first millisecond of the epoch.
fn expiry(cx: &Context<'_>, ttl: &[u8], absolute: bool) -> Result<Option<Millis>, CommandError> {
    let ttl = values::string::parse_i64(ttl).ok_or(CommandError::NotInteger)?;
    if ttl < 0 {
        return Err(CommandError::text("ERR Invalid TTL value, must be >= 0"));
    }
    let form = if absolute { PXAT } else { PX };
    Ok((ttl > 0).then(|| form.instant(ttl, cx.now, "restore").map_or(Millis(1), millis)))
}

/// Logs the same warning as Redis for a rejected payload.
fn log_corruption(payload: &[u8], what: &str) {
    let form = payload.first().map_or("Value", |&kind| rdb::format::value_type::form(kind));
    tracing::warn!("{form} {what}");
}

/// Deserializes `payload` into an entry for `key`.
fn deserialize_entry(
    cx: &Context<'_>,
    key: &[u8],
    payload: &[u8],
    expire_at: Option<Millis>,
) -> Result<Entry, CommandError> {
    let settings = cx.node.settings();
    let name = image::logged_key(key, settings.hide_user_data_from_log.get());
    // Redis omits the checksum when it migrates slots, and replicates the payload as it is.
    let has_checksum = !(cx.session.is_replaying && payload.ends_with(&[0; 8]));
    let verify = has_checksum && !cx.node.debug().is_on(DebugSwitch::SkipChecksums);
    let value = payload::restore(payload, verify, cx.node.module_policy());
    let value = value.map_err(|error| {
        if error == RestoreError::BadData {
            log_corruption(payload, "integrity check failed");
        }
        CommandError::Text(format!("ERR {error}"))
    })?;
    let refused = || {
        log_corruption(payload, "integrity check failed");
        CommandError::text("ERR Bad data format")
    };
    let built =
        image::entry(key, value, expire_at, &Limits::with_types(settings, cx.node.data_types()));
    let built = built.map_err(|error| {
        if let BadValue::Damaged(what) = error {
            tracing::warn!("The key \"{name}\" was not restored: {what}");
        }
        refused()
    })?;
    match built.repaired {
        None => {}
        Some(repaired) if cx.node.originates() => {
            match repaired {
                Repair::Consumers => tracing::warn!("Duplicate stream consumer detected"),
                Repair::Duplicates => log_corruption(payload, "with dup elements"),
                _ => log_corruption(payload, "with odd content"),
            }
            return Err(refused());
        }
        Some(repaired) => {
            tracing::warn!("The key \"{name}\" was restored in spite of {repaired}");
        }
    }
    Ok(relink(built.entry, Relink::Restored(key)))
}

fn restore(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let ttl = args.bytes()?;
    let bytes = args.bytes()?;
    let options = Options::parse(args)?;
    if !options.replace && cx.keys.peek_metadata(key).is_some() {
        return Err(CommandError::text("BUSYKEY Target key name already exists."));
    }
    let expire_at = expiry(cx, ttl, options.absolute)?;
    // The decoded value, and the copy in the log.
    cx.budget.reserve_if_large(3 * bytes.len())?;
    let entry = deserialize_entry(cx, key, bytes, expire_at)?;
    let db = cx.keys.db;
    if expire_at.is_some_and(|at| cx.keys.is_due(at)) {
        cx.node.telemetry().stats().expired_keys.add(1);
        if cx.delete(key) {
            let unlinks = cx.node.settings().lazyfree_lazy_server_del.get();
            let verb: &[u8] = if unlinks { b"UNLINK" } else { b"DEL" };
            cx.effects.log_instead(db, &[verb, key]);
        }
        cx.reply.ok();
        return Ok(());
    }
    let overwritten = cx.keys.put_new_key(db, entry);
    let access = cx.node.access_clock().restored(&options.used);
    if let (Some(access), Some(entry)) = (access, cx.keys.peek_metadata(key)) {
        entry.set_access(access);
    }
    cx.effects.changed(db, key, Event::Restore);
    cx.effects.notify_all(db, key, overwritten);
    if let Some(at) = expire_at.filter(|_| !options.absolute) {
        let mut digits = itoa::Buffer::new();
        let mut words: SmallVec<[&[u8]; 8]> = args.request().arguments();
        if let Some(word) = words.get_mut(2) {
            *word = digits.format(at.0).as_bytes();
        }
        words.push(b"ABSTTL");
        cx.effects.log_instead(db, &words);
    }
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::{Server, expiries};

    /// The payload that Redis 7.0.15 produces for the string `v`.
    const STRING: &[u8] = b"\x00\x01v\x0a\x00\x91\x08\xce\xb2\x19\x38\x8a\xce";

    fn restore(server: &mut Server, head: &str, payload: &[u8], tail: &str) -> String {
        let words: Vec<&[u8]> = head
            .split(' ')
            .map(str::as_bytes)
            .chain([payload])
            .chain(tail.split(' ').filter(|word| !word.is_empty()).map(str::as_bytes))
            .collect();
        String::from_utf8_lossy(&server.run(&words).0).into_owned()
    }

    fn dump(server: &mut Server, key: &str) -> Vec<u8> {
        let reply = server.run(&[b"dump", key.as_bytes()]).0;
        let at = reply.iter().position(|&byte| byte == b'\n').expect("a bulk string") + 1;
        reply[at..reply.len() - 2].to_vec()
    }

    #[test]
    fn a_string_is_dumped_as_redis_does() {
        let mut server = Server::new();
        server.check("dump k", "$-1\r\n");
        server.line("append k v");
        assert_eq!(dump(&mut server, "k"), STRING);
    }

    #[test]
    fn every_type_round_trips() {
        let mut server = Server::new();
        for line in [
            "set string hello",
            "set int 12345",
            "sadd ints 3 1 2",
            "sadd set a b 1",
            "hset hash f v g 1",
            "zadd zset 1 a 2.5 b",
        ] {
            server.line(line);
            let key = line.split(' ').nth(1).unwrap();
            let bytes = dump(&mut server, key);
            let held = server.contents();
            server.line(&format!("del {key}"));
            assert_eq!(restore(&mut server, &format!("restore {key} 0"), &bytes, ""), "+OK\r\n");
            assert!(server.contents() == held, "{line}");
        }
    }

    #[test]
    fn members_retain_their_expiry() {
        let numbers: Vec<_> = (0..200).map(|number| number.to_string()).collect();
        let large = format!("sadd k {}", numbers.join(" "));
        for create in ["sadd k 1 2 3", "sadd k 1 b c", &large, "zadd k 0 1 0.5 b"] {
            let mut server = Server::new();
            server.line(create);
            server.check("pexpirememberat k 1 99999999999999", ":1\r\n");
            let bytes = dump(&mut server, "k");
            assert_eq!(restore(&mut server, "restore copy 0", &bytes, ""), "+OK\r\n");
            let expected = [(b"1".to_vec(), base::Millis(99_999_999_999_999))];
            assert_eq!(expiries(&server, 0, b"copy"), expected, "{create}");
            assert_eq!(server.line("sort copy alpha"), server.line("sort k alpha"), "{create}");
        }
    }

    #[test]
    fn errors() {
        let mut server = Server::new();
        server.line("set busy v");
        let damaged = "-ERR DUMP payload version or checksum are wrong\r\n";
        let ttl = "-ERR Invalid TTL value, must be >= 0\r\n";
        let idle = "-ERR Invalid IDLETIME value, must be >= 0\r\n";
        let freq = "-ERR Invalid FREQ value, must be >= 0 and <= 255\r\n";
        let busy = "-BUSYKEY Target key name already exists.\r\n";
        let syntax = "-ERR syntax error\r\n";
        let number = "-ERR value is not an integer or out of range\r\n";
        for (head, tail, expected) in [
            ("restore busy 0", "", busy),
            ("restore busy -1", "", busy),
            ("restore busy 0", "nope", syntax),
            ("restore k -1", "", ttl),
            ("restore k x", "", number),
            ("restore k 0", "idletime -1", idle),
            ("restore k 0", "idletime", syntax),
            ("restore k 0", "freq 256", freq),
            ("restore k 0", "freq 1 idletime 1", syntax),
            ("restore k 0", "idletime x", number),
            ("restore busy 0", "replace", "+OK\r\n"),
        ] {
            assert_eq!(restore(&mut server, head, STRING, tail), expected, "{head} {tail}");
        }
        assert_eq!(restore(&mut server, "restore k 0", &STRING[..12], ""), damaged);
        assert_eq!(restore(&mut server, "restore k 0", b"", ""), damaged);
        server.check("get busy", "$1\r\nv\r\n");
        server.check("exists k", ":0\r\n");
    }

    #[test]
    fn expiries_are_absolute_in_the_log() {
        let mut server = Server::new();
        restore(&mut server, "restore k 0", STRING, "");
        server.logged();
        assert_eq!(restore(&mut server, "restore k 1", STRING, "replace absttl"), "+OK\r\n");
        assert_eq!(server.logged(), ["DEL k"]);
        assert_eq!(restore(&mut server, "restore k 1", STRING, "replace absttl"), "+OK\r\n");
        assert_eq!(server.logged(), [""; 0]);
        restore(&mut server, "restore k 99999999999999", STRING, "absttl");
        server.check("pexpiretime k", ":99999999999999\r\n");
        let logged = server.logged_args();
        assert_eq!(logged[0].len(), 5);
        restore(&mut server, "restore k 100000", STRING, "replace idletime 7");
        let logged = server.logged_args();
        assert_eq!((logged[0].len(), &logged[0][7][..]), (8, &b"ABSTTL"[..]));
        let at = String::from_utf8_lossy(&logged[0][2]).parse::<u64>().unwrap();
        assert!(at > base::clock::unix().0);
        server.check("object idletime k", ":7\r\n");
    }

    /// In Redis, adding the TTL to the current time wraps around on overflow, which yields a time in the past.
    #[test]
    fn a_ttl_beyond_the_last_millisecond_has_passed() {
        let mut server = Server::new();
        let head = "restore k 9223372036854775807";
        assert_eq!(restore(&mut server, head, STRING, ""), "+OK\r\n");
        server.check("exists k", ":0\r\n");
        assert_eq!(server.logged(), [""; 0]);
        server.line("set k old");
        server.logged();
        assert_eq!(restore(&mut server, head, STRING, "replace"), "+OK\r\n");
        server.check("exists k", ":0\r\n");
        assert_eq!(server.logged(), ["DEL k"]);
        assert_eq!(restore(&mut server, head, STRING, "absttl"), "+OK\r\n");
        server.check("pexpiretime k", ":9223372036854775807\r\n");
    }
}
