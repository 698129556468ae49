//! Which elements each write command can change. A command that is not listed replaces the keys that it changes, so
//! every command converges, and the table only makes merges finer.

use super::lists::ListEdit;
use engine::region::StoredKey;
use region::{Key, KeyId, Kind, Name, Tag};
use values::list::End;
use values::stream::StreamId;
use values::string::parse_i64;

/// How a command changes one key. Every kind can also change the expiry.
#[derive(Debug)]
pub(super) enum Change {
    /// Stores a new value.
    Replace,
    /// Modifies a value that has no elements.
    Edit,
    /// Changes only the expiry, which can delete the key.
    Expiry,
    /// Removes the expiry, which counts as a write even if there is none.
    Persist,
    /// Changes some of these elements.
    Elements(Vec<(Name, Intent)>),
    List(ListEdit),
    /// Changes members of a JSON document.
    Document,
}

/// How the change of an element is determined.
#[derive(Clone, Copy, Debug)]
pub(super) enum Intent {
    /// It is written if it differs afterwards.
    Compare,
    /// It is written even if it already has the value, so that it survives a concurrent removal.
    Assign,
    /// It is incremented, by this amount if the result is not an integer.
    Increment(Option<f64>),
}

/// Parses a floating-point number.
pub(super) fn float(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Returns how `command` changes `key`, which is its key number `at`, counted from 1.
pub(super) fn change(command: &str, arguments: &[&[u8]], at: usize, key: &StoredKey<'_>) -> Change {
    let argument = |index: usize| arguments.get(index).copied().unwrap_or_default();
    let counter = |amount| Change::Elements(vec![(Tag::String.name(), Intent::Increment(amount))]);
    match command {
        "incr" | "decr" | "incrby" | "decrby" | "increx" => counter(None),
        "incrbyfloat" => counter(float(argument(2))),
        "append" | "setrange" | "setbit" | "bitfield" | "pfadd" | "pfmerge" | "pfdebug" => {
            Change::Edit
        }
        "expire" | "pexpire" | "expireat" | "pexpireat" | "getex" => Change::Expiry,
        "persist" => Change::Persist,
        "json.set" if matches!(argument(2), b"$" | b".") => Change::Replace,
        _ if command.starts_with("json.") => Change::Document,
        _ if command.starts_with('x') => Change::Elements(of_stream(command, arguments)),
        _ => {
            let is_edit =
                command.contains('.') || command.starts_with("ar") || command.starts_with('v');
            let other = if is_edit { Change::Edit } else { Change::Replace };
            let elements = of_collection(command, arguments, at, key.kind()).map(Change::Elements);
            elements
                .or_else(|| of_list(command, arguments, at, key).map(Change::List))
                .unwrap_or(other)
        }
    }
}

/// Returns the fields or members that a command names. Most commands simply name all their arguments.
fn of_collection(
    command: &str,
    arguments: &[&[u8]],
    at: usize,
    kind: Option<Kind>,
) -> Option<Vec<(Name, Intent)>> {
    let rest = arguments.get(2..).unwrap_or_default();
    let from = |first: usize, step: usize| {
        rest.iter().skip(first).step_by(step).copied().collect::<Vec<_>>()
    };
    let increment = |index: usize| Intent::Increment(rest.get(index).and_then(|text| float(text)));
    let is_increment = || {
        let mut options = rest.iter().take_while(|word| float(word).is_none());
        options.any(|word| word.eq_ignore_ascii_case(b"incr"))
    };
    let (tag, members, intent) = match command {
        "hset" | "hmset" if rest.len().is_multiple_of(2) => {
            (Tag::Field, from(0, 2), Intent::Assign)
        }
        "hincrby" | "hincrbyfloat" => (Tag::Field, from(0, 2), increment(1)),
        "hsetnx" | "hdel" | "hgetdel" | "hgetex" | "hsetex" | "hpersist" | "hexpire"
        | "hpexpire" | "hexpireat" | "hpexpireat" | "hset" | "hmset" => {
            (Tag::Field, from(0, 1), Intent::Compare)
        }
        "sadd" => (Tag::Member, from(0, 1), Intent::Assign),
        "srem" => (Tag::Member, from(0, 1), Intent::Compare),
        "smove" => (Tag::Member, from(1, 1), Intent::Compare),
        "zincrby" => (Tag::Score, from(1, 2), increment(0)),
        "zadd" if is_increment() => {
            (Tag::Score, from(rest.len() - 1, 1), increment(rest.len().saturating_sub(2)))
        }
        "zadd"
            if rest.len().is_multiple_of(2)
                && from(0, 2).iter().all(|score| float(score).is_some()) =>
        {
            (Tag::Score, from(1, 2), Intent::Assign)
        }
        "zadd" | "zrem" | "geoadd" => (Tag::Score, from(0, 1), Intent::Compare),
        "expiremember" | "pexpiremember" | "expirememberat" | "pexpirememberat" if at == 1 => {
            let tag = match kind {
                Some(Kind::Set) => Tag::Member,
                Some(Kind::SortedSet) => Tag::Score,
                _ => Tag::Field,
            };
            (tag, rest.first().copied().into_iter().collect(), Intent::Compare)
        }
        // These declare what they remove.
        "spop" | "zpopmin" | "zpopmax" | "bzpopmin" | "bzpopmax" | "zmpop" | "bzmpop"
        | "zremrangebyrank" | "zremrangebyscore" | "zremrangebylex" => return Some(Vec::new()),
        _ => return None,
    };
    let named =
        |member| [(tag.with(member), intent), (Tag::MemberExpiry.with(member), Intent::Compare)];
    Some(members.into_iter().flat_map(named).collect())
}

/// Returns the elements that a stream command names. New and trimmed entries are found in other ways.
fn of_stream(command: &str, arguments: &[&[u8]]) -> Vec<(Name, Intent)> {
    let group = match command {
        "xack" | "xackdel" | "xnack" | "xclaim" | "xautoclaim" => arguments.get(2),
        "xreadgroup" => {
            arguments.iter().skip_while(|word| !word.eq_ignore_ascii_case(b"group")).nth(1)
        }
        _ if command.starts_with("xgroup") => arguments.get(3),
        _ => None,
    };
    let deletes = matches!(command, "xdel" | "xdelex" | "xackdel");
    let ids =
        arguments.iter().skip(2).filter(|_| deletes).filter_map(|word| StreamId::parse(word, 0));
    let entries = ids.map(|id| Tag::Entry.with(&id.to_be_bytes()));
    let names = entries.chain([Tag::LastId.name()]).chain(group.map(|name| Tag::Group.with(name)));
    names.map(|name| (name, Intent::Compare)).collect()
}

fn of_list(command: &str, arguments: &[&[u8]], at: usize, key: &StoredKey<'_>) -> Option<ListEdit> {
    let argument = |index: usize| arguments.get(index).copied().unwrap_or_default();
    let end = |index: usize| {
        if argument(index).eq_ignore_ascii_case(b"left") { End::Left } else { End::Right }
    };
    let number = |index: usize| parse_i64(argument(index)).unwrap_or(0);
    let after_keys = |count_at: usize| {
        end((count_at + 1).saturating_add(usize::try_from(number(count_at)).unwrap_or(0)))
    };
    let moved = |from: End, to: End| match at {
        _ if argument(1) == argument(2) => ListEdit::Rotate(from, to),
        1 => ListEdit::Pop(from),
        _ => ListEdit::Push(to),
    };
    Some(match command {
        "lpush" | "lpushx" => ListEdit::Push(End::Left),
        "rpush" | "rpushx" => ListEdit::Push(End::Right),
        "lpop" | "blpop" => ListEdit::Pop(End::Left),
        "rpop" | "brpop" => ListEdit::Pop(End::Right),
        "lmpop" => ListEdit::Pop(after_keys(1)),
        "blmpop" => ListEdit::Pop(after_keys(2)),
        "rpoplpush" | "brpoplpush" => moved(End::Right, End::Left),
        "lmove" | "blmove" => moved(end(3), end(4)),
        "lmovem" | "blmovem" if argument(1) != argument(2) => moved(end(3), end(4)),
        "ltrim" => ListEdit::Trim(number(2)),
        "lset" => ListEdit::Set(number(2)),
        "linsert" => ListEdit::insert(key, argument(3), argument(2).eq_ignore_ascii_case(b"after")),
        "lrem" => ListEdit::remove(key, argument(3), number(2)),
        _ => return None,
    })
}

/// Adds the destination of COPY or MOVE if it is in another database.
pub(super) fn add_other_database<'a>(
    command: &str,
    arguments: &[&'a [u8]],
    keys: &mut Vec<(u32, usize, &'a [u8])>,
) {
    let database = |word: &&[u8]| {
        u32::try_from(parse_i64(word)?).ok().filter(|db| *db < engine::region::DATABASES_MAX)
    };
    match (command, &mut keys[..]) {
        ("move", &mut [(_, at, key)]) => {
            keys.extend(arguments.get(2).and_then(database).map(|db| (db, at, key)));
        }
        ("copy", [_, destination]) => {
            let option =
                arguments.windows(2).skip(3).rfind(|pair| pair[0].eq_ignore_ascii_case(b"db"));
            destination.0 = option.and_then(|pair| database(&pair[1])).unwrap_or(destination.0);
            // The source is not changed, even if it has the same name.
            keys.remove(0);
        }
        _ => {}
    }
}

/// Selects keys.
type KeyFilter = Box<dyn Fn(&KeyId) -> bool>;

/// Returns which keys a command deletes wholesale, if it is such a command.
pub(super) fn flushed(command: &str, arguments: &[&[u8]], db: u32) -> Option<KeyFilter> {
    let is_valid = |first: usize| match arguments.get(first..) {
        Some([mode]) => mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async"),
        rest => rest.is_some_and(<[_]>::is_empty),
    };
    Some(match command {
        "flushall" if is_valid(1) => Box::new(|_| true),
        "flushdb" if is_valid(1) => Box::new(move |id| id.db == db),
        "cluster|flushslot" if is_valid(3) => {
            let slot = parse_i64(arguments[2]);
            Box::new(move |id| Some(i64::from(id.slot)) == slot)
        }
        // TRIMSLOTS deletes the leftovers of slots that another node of this region serves.
        "flushall" | "flushdb" | "cluster|flushslot" | "trimslots" => Box::new(|_| false),
        _ => return None,
    })
}
