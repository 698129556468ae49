//! SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]: iterates over the keys incrementally.
//!
//! A cursor is `position in the shard * 1024 + shard`. Shards are scanned in ascending order, each with its table's own
//! cursor, which stays valid when the table grows or shrinks. A key never moves between shards, so the table's
//! guarantee holds for the entire scan: a key that exists from the first call to the last is returned.
//!
//! SCAN declares no keys, so it starts without shard locks. It locks one shard at a time, for a few buckets. This is
//! safe because the holder of a shard lock never waits for another, and because a page of keys need not be a
//! point-in-time view. An empty shard costs only one check.

mod by_slot;

use crate::elements::Scan;
use engine::data::expiry;
use engine::keys::type_name;
use engine::{Args, Command, CommandError, CommandResult, Context, Node};
use keyspace::{Db, SHARD_COUNT, StoredEntry};
use resp::reply::Writer;
use spec::{Arg, CommandSpec, EndpointRoute, Flag, Group, ReplyShape};
use values::Kind;

/// The number of buckets examined before the shard lock is released.
const BUCKETS_PER_LOCK: u64 = 64;

/// SCAN.
pub const SCAN: Command = Command {
    spec: CommandSpec {
        name: "scan",
        since: "2.8.0",
        group: Group::Generic,
        summary: "Iterates over the keys of the database, a batch per call.",
        complexity: "O(1) per call, O(N) in the keys for a full iteration.",
        flags: &[Flag::ReadOnly, Flag::EntersShards],
        args: &[
            Arg::integer("cursor"),
            Arg::pattern("pattern").token("MATCH").optional(),
            Arg::integer("count").token("COUNT").optional(),
            Arg::bytes("type").token("TYPE").optional(),
        ],
        tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
        reply: &[ReplyShape::Array(
            "The next cursor (0 when the iteration is complete) and an array of keys.",
        )],
        history: &[("6.0.0", "Accepts `TYPE`.")],
        endpoint: EndpointRoute::Cursor,
        ..CommandSpec::EMPTY
    },
    run: scan,
    subcommands: &[],
};

/// The options that select which keys are returned and about how many are examined.
#[derive(Debug)]
pub(crate) struct Options<'a> {
    pub(crate) scan: Scan<'a>,
    kind: Option<ScanTypeFilter>,
}

/// The type that a key must have.
#[derive(Debug)]
enum ScanTypeFilter {
    Kind(Kind),
    /// A module type with this name.
    Module(String),
}

impl<'a> Options<'a> {
    /// Parses the options. `other` parses those of another command and returns whether it consumed one.
    pub(crate) fn parse_with(
        args: &mut Args<'a>,
        mut other: impl FnMut(&mut Args<'a>) -> Result<bool, CommandError>,
    ) -> Result<Options<'a>, CommandError> {
        let mut kind = None;
        let scan = Scan::parse_with(args, |args| {
            let taken = args.take_token("TYPE");
            if taken {
                kind = Some(args.bytes()?);
            }
            Ok(taken || other(args)?)
        })?;
        Ok(Options { scan, kind: kind.map(parse_type_filter) })
    }

    pub(crate) fn wants(&self, node: &Node, entry: StoredEntry<'_>) -> bool {
        let is_of_kind = match &self.kind {
            None => true,
            Some(ScanTypeFilter::Kind(kind)) => *kind == entry.kind(),
            Some(ScanTypeFilter::Module(name)) => {
                type_name(entry, node.data_types()).eq_ignore_ascii_case(name)
            }
        };
        is_of_kind && self.scan.wants(entry.key())
    }
}

/// Parses a type name. Any unknown one may be that of a module, so it only matches no key.
fn parse_type_filter(name: &[u8]) -> ScanTypeFilter {
    let kind = [
        Kind::String,
        Kind::List,
        Kind::Set,
        Kind::SortedSet,
        Kind::Hash,
        Kind::Stream,
        Kind::Array,
    ]
    .into_iter()
    .find(|kind| kind.name().as_bytes().eq_ignore_ascii_case(name));
    let module = || ScanTypeFilter::Module(String::from_utf8_lossy(name).into_owned());
    kind.map_or_else(module, ScanTypeFilter::Kind)
}

/// Parses a cursor. Redis refuses a negative one only in its canonical form, and otherwise follows `strtoull`.
pub(crate) fn cursor_of(word: &[u8]) -> Result<u64, CommandError> {
    let invalid = || CommandError::text("ERR invalid cursor");
    if let Some(number) = values::string::parse_i64(word) {
        return u64::try_from(number).map_err(|_| invalid());
    }
    let (negative, digits) = match word.trim_ascii_start() {
        [sign @ (b'+' | b'-'), digits @ ..] => (*sign == b'-', digits),
        digits => (false, digits),
    };
    if digits.first().is_none_or(|digit| !digit.is_ascii_digit()) {
        return Err(invalid());
    }
    let number = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse::<u64>().ok());
    let number = number.ok_or_else(invalid)?;
    Ok(if negative { number.wrapping_neg() } else { number })
}

/// A decoded cursor.
#[derive(Clone, Copy, Debug)]
struct ScanPosition {
    shard: u16,
    inner: u64,
}

impl ScanPosition {
    fn of(cursor: u64) -> ScanPosition {
        let shards = u64::from(SHARD_COUNT);
        let shard = u16::try_from(cursor % shards).unwrap_or(0);
        ScanPosition { shard, inner: cursor / shards }
    }

    fn cursor(self) -> u64 {
        if self.is_end() { 0 } else { self.inner * u64::from(SHARD_COUNT) + u64::from(self.shard) }
    }

    fn is_end(self) -> bool {
        self.shard >= SHARD_COUNT
    }

    fn next_shard(&mut self) {
        *self = ScanPosition { shard: self.shard + 1, inner: 0 };
    }
}

fn scan(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let cursor = cursor_of(args.bytes()?)?;
    let options = Options::parse_with(args, |_| Ok(false))?;
    if cx.is_endpoint_part() {
        return by_slot::scan(cx, cursor, &options);
    }
    let mut position = ScanPosition::of(cursor);
    let mut found = Vec::new();
    let written = gather(cx, &options, &mut position, &mut found);
    cx.reply.array(2);
    cx.reply.bulk(itoa::Buffer::new().format(position.cursor()));
    cx.reply.array(written);
    cx.reply.raw(&found);
    Ok(())
}

/// Advances `position`, writing keys to `found`. Returns the number of keys written.
fn gather(
    cx: &mut Context<'_>,
    options: &Options<'_>,
    position: &mut ScanPosition,
    found: &mut Vec<u8>,
) -> usize {
    let db = cx.keys.db;
    let now = cx.keys.fields_now();
    let mut writer = Writer::new(found, cx.reply.protocol());
    let mut written = 0;
    let mut examined = 0;
    let mut buckets = 0;
    let count = options.scan.count;
    let buckets_max = options.scan.steps_max();
    let expires = cx.node.expires();
    let at_once = !cx.session.executing;
    let mut expired: Vec<Box<[u8]>> = Vec::new();
    cx.keys.release();
    while !position.is_end() {
        let mut shard = cx.node.data().keyspace().lock(position.shard);
        if shard.db(db).is_none_or(Db::is_empty) {
            position.next_shard();
            continue;
        }
        if examined >= count || buckets >= buckets_max {
            break;
        }
        let pause = buckets + BUCKETS_PER_LOCK;
        while buckets < pause && examined < count && buckets < buckets_max {
            buckets += 1;
            position.inner = shard.scan(db, position.inner, |entry| {
                examined += 1;
                if !options.wants(cx.node, entry) {
                    return;
                }
                if entry.expire_at().is_none_or(|at| at > now) {
                    writer.bulk(entry.key());
                    written += 1;
                } else if expires {
                    expired.push(entry.key().into());
                }
            });
            expiry::remove_expired(cx.node, cx.effects, &mut shard, db, &expired, at_once);
            expired.clear();
            if position.inner == 0 {
                position.next_shard();
                break;
            }
        }
    }
    written
}

#[cfg(test)]
mod tests;
