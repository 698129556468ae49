//! Which keys a command modifies, according to Redoubt's command table.

use crate::event::Method;
use crate::record::Key;
use engine::{CommandEntry, CommandTable};
use spec::{Flag, Group, ReplyShape};
use std::sync::LazyLock;

static TABLE: LazyLock<CommandTable> =
    LazyLock::new(|| CommandTable::new(&commands::with_extensions(bundle::registry()), &[]));

/// The commands that modify keys without naming them.
const KEYLESS: [&str; 3] = ["flushall", "flushdb", "swapdb"];
/// The prefixes of the module commands whose writes cause no keyspace notification.
const WITHOUT_NOTIFICATION: [&str; 9] =
    ["bf.", "cf.", "cms.", "topk.", "tdigest.", "ft.sug", "vadd", "vrem", "vsetattr"];

/// What a command of the replication stream does to the keys.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Nothing,
    /// It accesses exactly these keys, so it has the same effect on a server that has the same values for them.
    Replayable(Vec<Key>),
    /// It modifies at most these keys, but depends on others or spans databases.
    Modifies(Vec<Key>),
    /// It deletes all keys of its database.
    Flush,
    /// It may modify any key.
    Everything,
    /// Redoubt does not have the command.
    Unknown,
}

/// Returns the effect of `request` in the database `db`.
pub(crate) fn of(db: u32, request: &[Vec<u8>]) -> Effect {
    let word = |at: usize| request.get(at).map_or(&[][..], Vec::as_slice);
    // Search definitions are copied by their state, not by their commands.
    let is_search = || {
        let name = word(0).to_ascii_lowercase();
        name.starts_with(b"ft.") || name.starts_with(b"_ft.")
    };
    let Some(entry) = find(word(0), word(1)) else {
        return if is_search() { Effect::Nothing } else { Effect::Unknown };
    };
    let spec = &entry.command.spec;
    if spec.group == Group::Scripting {
        // Scripts are replicated by their effects, except in an optional mode of Redis 6.
        return if spec.keys.is_empty() { Effect::Nothing } else { Effect::Everything };
    }
    if !entry.flags.has(Flag::Write) {
        return Effect::Nothing;
    }
    if spec.name == "flushdb" {
        return Effect::Flush;
    }
    let positions = spec.keys.iter().filter_map(|keys| keys.positions(request.len(), word));
    let mut keys: Vec<Key> =
        positions.flatten().map(|at| Key { db, name: word(at).to_vec() }).collect();
    // RESTORE-ASKING belongs to a slot migration, after which another shard deletes the key.
    if keys.is_empty() || spec.name == "restore-asking" {
        return if is_search() { Effect::Nothing } else { Effect::Everything };
    }
    let named = spec.databases.named_from().unwrap_or(request.len())..request.len();
    let named = named.filter_map(|at| str::from_utf8(word(at)).ok()?.parse::<u32>().ok());
    let elsewhere: Vec<Key> = named
        .flat_map(|db| keys.iter().map(move |key| Key { db, name: key.name.clone() }))
        .collect();
    if elsewhere.is_empty() && !spec.keys.iter().any(|keys| keys.may_reach(request.len(), word)) {
        return Effect::Replayable(keys);
    }
    keys.extend(elsewhere);
    Effect::Modifies(keys)
}

fn find(name: &[u8], subcommand: &[u8]) -> Option<&'static CommandEntry> {
    let entry = TABLE.find(name)?;
    if entry.subcommands.is_empty() {
        return Some(entry);
    }
    TABLE.find_full(&[name, b"|", subcommand].concat())
}

/// Returns whether the reply to a `request` of the replication stream has at most a few dozen bytes.
pub(crate) fn has_short_reply(request: &[Vec<u8>]) -> bool {
    let word = |at: usize| request.get(at).map_or(&[][..], Vec::as_slice);
    let is_short = |shape: &ReplyShape| {
        use ReplyShape::{Double, Integer, Null, Status};
        matches!(shape, Double(_) | Integer(_) | Null(_) | Status(_))
    };
    find(word(0), word(1)).is_some_and(|entry| {
        let spec = &entry.command.spec;
        // SET is replicated without GET, and XADD returns an ID.
        ["set", "xadd"].contains(&spec.name) || spec.reply.iter().all(is_short)
    })
}

/// Returns whether a `request` of the replication stream can be the result of expiry or eviction.
pub(crate) fn is_removal(request: &[Vec<u8>]) -> bool {
    let is_named = |name: &[u8]| request.first().is_some_and(|own| own.eq_ignore_ascii_case(name));
    [&b"del"[..], b"unlink", b"hdel"].into_iter().any(is_named)
}

/// Returns whether `request` is a command of the time series module.
pub(crate) fn is_for_series(request: &[Vec<u8>]) -> bool {
    request
        .first()
        .and_then(|name| name.get(..3))
        .is_some_and(|prefix| prefix.eq_ignore_ascii_case(b"ts."))
}

/// Returns whether Redoubt has the command that INFO commandstats calls `name`.
pub(crate) fn is_known(name: &str) -> bool {
    TABLE.find_full(name.as_bytes()).is_some()
}

/// Returns whether the command `name` may write keys. An unknown top-level command may.
pub(crate) fn is_write(name: &str) -> bool {
    let entry = TABLE.find_full(name.as_bytes());
    entry.map_or(!name.contains('|'), |entry| {
        entry.flags.has(Flag::Write)
            && (!entry.command.spec.keys.is_empty() || KEYLESS.contains(&name))
    })
}

/// Returns whether the command `name` is known to write the keys that it names, other than to move their slot.
pub(crate) fn is_client_write(name: &str) -> bool {
    TABLE.find_full(name.as_bytes()).is_some_and(|entry| {
        let moves_keys = entry.flags.has(Flag::SendsKeys) || entry.flags.has(Flag::Asking);
        entry.flags.has(Flag::Write) && !entry.command.spec.keys.is_empty() && !moves_keys
    })
}

/// Returns whether a copy with `method` would not learn which keys the command `name` has modified.
pub(crate) fn is_unreported(name: &str, method: Option<Method>) -> bool {
    match method {
        Some(Method::Replication) if name == "flushdb" => false,
        Some(Method::Notifications) if has_no_notification(name) => true,
        _ => KEYLESS.contains(&name),
    }
}

pub(crate) fn has_no_notification(name: &str) -> bool {
    WITHOUT_NOTIFICATION.iter().any(|prefix| name.starts_with(prefix)) && is_write(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(list: &[(u32, &str)]) -> Vec<Key> {
        list.iter().map(|(db, name)| Key { db: *db, name: name.as_bytes().to_vec() }).collect()
    }

    #[test]
    fn commands_are_classified_by_the_keys_that_they_modify() {
        for (line, expected) in [
            ("SET k v PXAT 5", Effect::Replayable(keys(&[(3, "k")]))),
            ("mset a 1 b 2", Effect::Replayable(keys(&[(3, "a"), (3, "b")]))),
            ("XGROUP SETID s g 1-1", Effect::Replayable(keys(&[(3, "s")]))),
            ("ZUNIONSTORE d 1 z", Effect::Replayable(keys(&[(3, "d"), (3, "z")]))),
            ("MOVE k 5", Effect::Modifies(keys(&[(3, "k"), (5, "k")]))),
            ("COPY a 7", Effect::Replayable(keys(&[(3, "a"), (3, "7")]))),
            ("COPY a b DB 1", Effect::Modifies(keys(&[(3, "a"), (3, "b"), (1, "a"), (1, "b")]))),
            ("SORT l BY w* STORE d", Effect::Modifies(keys(&[(3, "l"), (3, "d")]))),
            ("FLUSHDB", Effect::Flush),
            ("FLUSHALL", Effect::Everything),
            ("SWAPDB 0 1", Effect::Everything),
            ("EVAL script 1 k", Effect::Everything),
            ("RESTORE-ASKING k 0 payload", Effect::Everything),
            ("MULTI", Effect::Nothing),
            ("SPUBLISH channel text", Effect::Nothing),
            ("FUNCTION LOAD code", Effect::Nothing),
            ("FT._CREATEIFNX index SCHEMA t TEXT", Effect::Nothing),
            ("PHSET k path field value", Effect::Unknown),
        ] {
            let request: Vec<Vec<u8>> = line.split(' ').map(Vec::from).collect();
            assert_eq!(of(3, &request), expected, "{line}");
        }
    }
}
