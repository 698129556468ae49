//! SORT and `SORT_RO`: sort the elements of a list, set or sorted set, or return values from keys whose names are
//! derived from the elements.
//!
//! The keys that a pattern with `*` accesses depend on the elements, so with one the command has exclusive access to the
//! keyspace. Otherwise it locks only the keys that it names, like any other command (`KeySpec::may_miss_keys`).
//!
//! Ties are broken by comparing the elements bytewise, so that replicas store the same list.

mod elements;

use crate::hash::field_expiry::remove_expired;
use elements::Elements;
use engine::context::long_read::is_long_read;
use engine::data::image;
use engine::effects::Event;
use engine::keys::{Text, kind_of, view};
use engine::tiering::read_fields;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{ColdValue, Entry, Slot};
use spec::{Arg, Category, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use std::cmp::Ordering;
use structures::Item;
use values::list::End;
use values::parts::Parts;
use values::string::parse_double;
use values::{Hash, Kind, List, Set, SortedSet};

/// The options that can access keys that cannot be determined in advance.
const PATTERNS: KeySpec =
    KeySpec::unknown(&["BY", "GET"], false, &[KeyFlag::ReadOnly, KeyFlag::Access]);

/// SORT.
pub const SORT: Command = Command {
    spec: CommandSpec {
        name: "sort",
        since: "1.0.0",
        group: Group::Generic,
        summary: "Sorts the elements of a list, set or sorted set, and returns or stores them.",
        complexity: "O(N+M*log(M)) for N elements of which M are returned; O(N) without sorting.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::MovableKeys, Flag::WholeKeyspace],
        categories: &[Category::Set, Category::SortedSet, Category::List, Category::Dangerous],
        ungrouped: true,
        keys: &[
            KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access]),
            PATTERNS,
            KeySpec::unknown(&["STORE"], true, &[KeyFlag::Overwrite, KeyFlag::Update]),
        ],
        args: &[
            Arg::key("key"),
            Arg::pattern("pattern").token("BY").optional(),
            LIMIT,
            Arg::pattern("pattern").token("GET").optional().multiple_token(),
            ORDER,
            Arg::word("sorting", "ALPHA").optional(),
            Arg::key("destination").token("STORE").optional(),
        ],
        reply: &[
            ReplyShape::Array("The elements, or the values selected by GET."),
            ReplyShape::Integer("With STORE: the number of elements stored."),
        ],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| sort(cx, args, true),
    subcommands: &[],
};

/// `SORT_RO`.
pub const SORT_RO: Command = Command {
    spec: CommandSpec {
        name: "sort_ro",
        since: "7.0.0",
        summary: "Sorts the elements of a list, set or sorted set and returns them.",
        flags: &[Flag::ReadOnly, Flag::MovableKeys, Flag::WholeKeyspace],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access]), PATTERNS],
        args: &[
            Arg::key("key"),
            Arg::pattern("pattern").token("BY").optional(),
            LIMIT,
            Arg::pattern("pattern").token("GET").optional().multiple_token(),
            ORDER,
            Arg::word("sorting", "ALPHA").optional(),
        ],
        reply: &[ReplyShape::Array("The elements, or the values selected by GET.")],
        ..SORT.spec
    },
    run: |cx, args| sort(cx, args, false),
    subcommands: &[],
};

const LIMIT: Arg = Arg::block("offset_count", &[Arg::integer("offset"), Arg::integer("count")])
    .token("LIMIT")
    .optional();
const ORDER: Arg =
    Arg::one_of("order", &[Arg::word("asc", "ASC"), Arg::word("desc", "DESC")]).optional();

/// The parsed options of SORT.
#[derive(Debug)]
struct Options<'a> {
    by: Option<&'a [u8]>,
    /// Set by a BY pattern without `*`: the elements keep their original order.
    unsorted: bool,
    offset: i64,
    count: i64,
    get: Vec<&'a [u8]>,
    descending: bool,
    alpha: bool,
    store: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(
        args: &mut Args<'a>,
        stores: bool,
        denied: impl Fn(&[u8]) -> Option<&'static str>,
    ) -> Result<Options<'a>, CommandError> {
        let permit = |option: &str, pattern: &[u8]| match denied(pattern) {
            Some(why) => {
                Err(CommandError::Text(format!("ERR {option} option of SORT denied {why}.")))
            }
            None => Ok(()),
        };
        let mut options = Options {
            by: None,
            unsorted: false,
            offset: 0,
            count: -1,
            get: Vec::new(),
            descending: false,
            alpha: false,
            store: None,
        };
        while args.left() > 0 {
            if args.take_token("ASC") {
                options.descending = false;
            } else if args.take_token("DESC") {
                options.descending = true;
            } else if args.take_token("ALPHA") {
                options.alpha = true;
            } else if args.left() > 2 && args.take_token("LIMIT") {
                (options.offset, options.count) = (args.integer()?, args.integer()?);
            } else if stores && args.take_token("STORE") {
                options.store = Some(args.key()?);
            } else if args.take_token("BY") {
                let pattern = args.bytes()?;
                if pattern.contains(&b'*') {
                    permit("BY", pattern)?;
                }
                options.unsorted |= !pattern.contains(&b'*');
                options.by = Some(pattern);
            } else if args.take_token("GET") {
                let pattern = args.bytes()?;
                options.get.push(pattern);
                permit("GET", pattern)?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Returns the range of `len` elements that LIMIT selects.
    fn range(&self, len: usize) -> std::ops::Range<usize> {
        let start = usize::try_from(self.offset).unwrap_or(0).min(len);
        let count = usize::try_from(self.count).unwrap_or(len);
        start..start.saturating_add(count).min(len)
    }
}

/// Returns the elements of the value at `key`. Forces sorting in `options` if a set needs a deterministic order.
fn elements(
    cx: &mut Context<'_>,
    key: &[u8],
    options: &mut Options<'_>,
) -> Result<Elements, CommandError> {
    let mut found = Elements::default();
    let Some(entry) = cx.keys.find(key) else { return Ok(found) };
    let kind = kind_of(entry);
    if options.store.is_none()
        && kind != Kind::String
        && is_long_read(image::length(entry).unwrap_or(0))
    {
        cx.unlock_for_long_read(&[key]);
    }
    let is_text = options.alpha || options.by.is_some();
    cx.reserve_copies([key], 300)?;
    match kind {
        Kind::List => {
            let Some(list) = cx.keys.peek_at::<List>(key)? else { return Ok(found) };
            found = Elements::new(list.len(), is_text);
            list.walk(0, |item| {
                found.push(item);
                true
            });
        }
        Kind::Set => {
            let Some(set) = cx.keys.peek_at::<Set>(key)? else { return Ok(found) };
            found = Elements::new(set.len(), is_text);
            set.iter().for_each(|member| found.push(member));
            // Sets are unordered, but a result that is stored or used by a script must be deterministic.
            let needs_order = options.store.is_some() || cx.session.script_us.is_some();
            if options.unsorted && needs_order {
                (options.unsorted, options.alpha, options.by) = (false, true, None);
            }
            return Ok(found);
        }
        Kind::SortedSet => {
            let Some(set) = cx.keys.peek_at::<SortedSet>(key)? else { return Ok(found) };
            found = Elements::new(set.len(), is_text);
            set.iter(0..set.len()).for_each(|(member, _)| found.push(member));
        }
        _ => return Err(CommandError::WrongType),
    }
    if options.unsorted && options.descending {
        found.reverse();
    }
    Ok(found)
}

/// Replaces the `*` in `pattern` with `element` and returns the string at that key or, with `->`, a field of the hash
/// at that key. `#` returns the element itself. An expired field is removed, so that its deletion is replicated before
/// a STORE that depends on it.
fn lookup_pattern(cx: &mut Context<'_>, pattern: &[u8], element: &[u8]) -> Option<Vec<u8>> {
    if pattern == b"#" {
        return Some(element.to_vec());
    }
    let star = pattern.iter().position(|&byte| byte == b'*')?;
    let (head, tail) = pattern.split_at(star);
    let tail = tail.get(1..)?;
    let arrow = tail.windows(2).position(|pair| pair == b"->").filter(|at| at + 2 < tail.len());
    let (tail, field) = match arrow.map(|at| tail.split_at(at)) {
        Some((tail, field)) => (tail, field.get(2..)),
        None => (tail, None),
    };
    let key = [head, element, tail].concat();
    let cold = cx.keys.cold_value(&key);
    if let Some(cold) = &cold {
        if let Some(parts) = cold.entry().parts().filter(|parts| parts.header.kind != Kind::String)
        {
            let field = field?;
            let entry = read_field_in_parts(cx, &key, parts, field)?;
            let hash = view::<Hash>(&entry).ok()?;
            let now = cx.keys.fields_now();
            // Replicas see an expired field until its deletion arrives, and that requires the entire hash.
            if !(cx.keys.expires() && hash.has_expired(field, now)) {
                return hash.get(field, now).map(Item::to_vec);
            }
        }
        // The command fails once its budget is exceeded.
        cx.budget
            .reserve_if_large(usize::try_from(cold.entry().memory_bytes()).unwrap_or(usize::MAX))
            .ok()?;
    }
    lookup(cx, &key, field, cold)
}

/// Reads one field of a large hash on disk. A replica has no budget that would keep the entire hash out of its memory.
fn read_field_in_parts(
    cx: &mut Context<'_>,
    key: &[u8],
    parts: &Parts,
    field: &[u8],
) -> Option<Entry> {
    cx.keys.find_metadata(key, true).filter(|_| parts.header.kind == Kind::Hash)?;
    // As for any cold value, a failed read unwinds to the pipeline, and must not count as a missing field.
    let entry = read_fields(key, parts, |name| name == field);
    Some(entry.unwrap_or_else(|error| std::panic::resume_unwind(Box::new(error))))
}

/// Returns the string at `key`, or a field of the hash there. A value that was `cold` returns to the disk unless it has changed.
fn lookup(
    cx: &mut Context<'_>,
    key: &[u8],
    field: Option<&[u8]>,
    cold: Option<ColdValue>,
) -> Option<Vec<u8>> {
    let value = if let Some(field) = field {
        let now = cx.keys.fields_now();
        let hash = cx.keys.read::<Hash>(key).ok().flatten();
        if hash.is_some_and(|hash| hash.has_expired(field, now)) {
            remove_expired(cx, key, std::iter::once(field)).ok()?;
            return None;
        }
        hash.and_then(|hash| hash.get(field, now)).map(Item::to_vec)
    } else {
        cx.keys.find(key).and_then(|entry| Text::of(entry).ok()).map(|text| text.to_vec())
    };
    cx.keys.unload(cold);
    value
}

/// Parses `text` as a number. Redis 7 and earlier releases have accepted and logged blank text, so a replay does too.
fn number(text: &[u8], is_replaying: bool) -> Result<f64, CommandError> {
    if is_replaying && text.is_empty() {
        return Ok(0.0);
    }
    let is_blank = |byte: &&u8| is_replaying && matches!(byte, b' ' | b'\t'..=b'\r');
    let digits = &text[text.iter().take_while(is_blank).count()..];
    parse_double(digits)
        .ok_or_else(|| CommandError::text("ERR One or more scores can't be converted into double"))
}

/// Returns the elements that LIMIT selects, in the requested order.
#[allow(clippy::cast_precision_loss, reason = "parsing the digits would round in the same way")]
fn select<'a>(
    cx: &mut Context<'_>,
    options: &Options<'_>,
    elements: &'a Elements,
) -> Result<Vec<Item<'a>>, CommandError> {
    if options.unsorted {
        return Ok(options.range(elements.len()).map(|index| elements.get(index)).collect());
    }
    let is_replaying = cx.session.is_replaying;
    let mut lookup =
        |by, item: Item<'_>| lookup_pattern(cx, by, item.bytes(&mut itoa::Buffer::new()));
    match options.by {
        None if options.alpha => sorted(options, elements, |_| Ok(())),
        None => sorted(options, elements, |item| match item {
            Item::Int(integer) => Ok(integer as f64),
            Item::Bytes(text) => number(text, is_replaying),
        }),
        Some(by) if options.alpha => sorted(options, elements, |item| Ok(lookup(by, item))),
        Some(by) => sorted(options, elements, |item| {
            lookup(by, item).map_or(Ok(0.0), |text| number(&text, is_replaying))
        }),
    }
}

/// Like [`select`], with the sort keys that `weigh` returns.
fn sorted<'a, W: PartialOrd>(
    options: &Options<'_>,
    elements: &'a Elements,
    mut weigh: impl FnMut(Item<'a>) -> Result<W, CommandError>,
) -> Result<Vec<Item<'a>>, CommandError> {
    let range = options.range(elements.len());
    let mut weighed = Vec::with_capacity(elements.len());
    for index in 0..elements.len() {
        weighed.push((weigh(elements.get(index))?, index));
    }
    let compare = |a: &(W, usize), b: &(W, usize)| {
        let (a, b) = if options.descending { (b, a) } else { (a, b) };
        a.0.partial_cmp(&b.0).unwrap_or(Ordering::Equal).then_with(|| elements.compare(a.1, b.1))
    };
    // Elements past the end of the LIMIT range do not need to be sorted.
    if range.end > 0 && range.end < weighed.len() {
        weighed.select_nth_unstable_by(range.end - 1, compare);
        weighed.truncate(range.end);
    }
    weighed.sort_unstable_by(compare);
    Ok(weighed.drain(range).map(|(_, index)| elements.get(index)).collect())
}

/// Returns whether every key that `pattern` can expand to is in the slot of `key`. The part that determines the slot
/// must precede the `*`.
fn stays_in_slot(pattern: &[u8], key: &[u8]) -> bool {
    let fixed = pattern.split(|&byte| byte == b'*').next().unwrap_or_default();
    let after_brace = fixed.splitn(2, |&byte| byte == b'{').nth(1).unwrap_or_default();
    let is_tagged = after_brace.iter().position(|&byte| byte == b'}').is_some_and(|len| len > 0);
    (is_tagged || fixed == pattern) && Slot::of(fixed) == Slot::of(key)
}

fn sort(cx: &mut Context<'_>, args: &mut Args<'_>, stores: bool) -> CommandResult {
    let login = &cx.session.info.login;
    let may_read =
        login.may_read_all_keys(cx.command.acl_request(args.request(), cx.node, cx.keys.db));
    let node = cx.node;
    let session = &*cx.session;
    let key = args.key()?;
    // Returns the reason, if any, why the keys derived from a pattern cannot be read.
    let denied = |pattern: &[u8]| {
        let leaves_slot = pattern != b"#" && !stays_in_slot(pattern, key);
        if leaves_slot {
            node.mark_incompatible(session);
        }
        if leaves_slot && node.data().slots().is_on() {
            Some("in Cluster mode when keys formed by the pattern may be in different slots")
        } else {
            (!may_read).then_some("due to insufficient ACL permissions")
        }
    };
    let mut options = Options::parse(args, stores, denied)?;
    let found = elements(cx, key, &mut options)?;
    let chosen = select(cx, &options, &found)?;
    let Some(to) = options.store else {
        return write_reply(cx, &options, &chosen);
    };
    store(cx, to, &options, &chosen)
}

fn write_reply(cx: &mut Context<'_>, options: &Options<'_>, chosen: &[Item<'_>]) -> CommandResult {
    cx.reply.array(chosen.len() * options.get.len().max(1));
    let mut digits = itoa::Buffer::new();
    for item in chosen {
        let element = item.bytes(&mut digits);
        if options.get.is_empty() {
            cx.reply.bulk(element);
        }
        for pattern in &options.get {
            cx.budget.status()?;
            match lookup_pattern(cx, pattern, element) {
                Some(text) => cx.reply.bulk(&text),
                None => cx.reply.null(),
            }
        }
    }
    Ok(())
}

fn store(
    cx: &mut Context<'_>,
    to: &[u8],
    options: &Options<'_>,
    chosen: &[Item<'_>],
) -> CommandResult {
    let db = cx.keys.db;
    let limits = crate::list::limits(cx);
    let mut list = List::default();
    let mut len = 0;
    let mut push = |element: &[u8]| {
        list.push(End::Right, element, limits);
        len += 1;
    };
    let mut digits = itoa::Buffer::new();
    for item in chosen {
        let element = item.bytes(&mut digits);
        if options.get.is_empty() {
            push(element);
        }
        for pattern in &options.get {
            cx.budget.check()?;
            push(&lookup_pattern(cx, pattern, element).unwrap_or_default());
        }
    }
    cx.budget.status()?;
    if len > 0 {
        cx.keys.put_collection(to, list, None);
        cx.effects.changed_by(db, to, Event::SortStore, len);
    } else {
        cx.delete(to);
    }
    cx.reply.integer(i64::try_from(len).unwrap_or(i64::MAX));
    Ok(())
}

#[cfg(test)]
mod tests;
