//! CLUSTERSCAN cursor [MATCH pattern] [COUNT n] [TYPE type] [SLOT slot]: iterates over the keys of a cluster, slot by
//! slot.
//!
//! A cursor is `fingerprint-{tag}-position`. The tag hashes to the current slot, so the cursor is routed like a key. The
//! position follows the hash of the last key examined. Hashes differ between processes, so a cursor with another
//! process's fingerprint restarts its slot.
//!
//! Source: behavior observed with Valkey 9.1.

use super::{require_cluster_mode, slot};
use crate::generic::scan::Options;
use cluster::Redirect;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{SLOT_COUNT, Slot};
use spec::{Arg, Category, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use std::sync::LazyLock;
use structures::KeyHash;

/// The maximum number of keys examined before the shard lock is released.
const KEYS_PER_LOCK: u64 = 256;
/// The number of characters of the run ID in a cursor.
const FINGERPRINT_LEN: usize = 8;

/// CLUSTERSCAN.
pub(super) const CLUSTERSCAN: Command = Command {
    spec: CommandSpec {
        name: "clusterscan",
        since: "9.1.0",
        group: Group::Cluster,
        summary: "Iterates over the keys of the cluster, a batch per call.",
        complexity: "O(N) in the keys examined.",
        flags: &[Flag::ReadOnly, Flag::EntersShards],
        categories: &[Category::Keyspace],
        keys: &[KeySpec::one(1, &[KeyFlag::NotKey])],
        args: &[
            Arg::bytes("cursor"),
            Arg::pattern("match-pattern").token("MATCH").optional(),
            Arg::integer("count").token("COUNT").optional(),
            Arg::bytes("type").token("TYPE").optional(),
            Arg::integer("slot").token("SLOT").optional(),
        ],
        reply: &[ReplyShape::Array(
            "The next cursor (0 when the iteration is complete) and an array of keys.",
        )],
        tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
        ..CommandSpec::EMPTY
    },
    run: clusterscan,
    subcommands: &[],
};

/// A hash tag for each slot.
static TAGS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let alphabet = || ('0'..='9').chain('A'..='Z').chain('a'..='z');
    let mut tags = vec![String::new(); usize::from(SLOT_COUNT)];
    for first in alphabet() {
        for second in alphabet() {
            for third in alphabet() {
                let tag = String::from_iter([first, second, third]);
                let known = &mut tags[usize::from(Slot::of(tag.as_bytes()).0)];
                if known.is_empty() {
                    *known = tag;
                }
            }
        }
    }
    tags
});

/// A decoded cursor.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    slot: u16,
    /// The lowest hash that has not been examined.
    position: u64,
}

impl Cursor {
    fn parse(word: &[u8], fingerprint: &str) -> Option<Cursor> {
        let (head, position) = std::str::from_utf8(word).ok()?.rsplit_once("}-")?;
        let (origin, _) = head.split_once("-{")?;
        let position = position.parse().ok()?;
        let position = if origin == fingerprint { position } else { 0 };
        Some(Cursor { slot: Slot::of(word).0, position })
    }

    fn text(self, fingerprint: &str) -> String {
        let fingerprint = if self.position == 0 { "0" } else { fingerprint };
        format!("{fingerprint}-{{{}}}-{}", TAGS[usize::from(self.slot)], self.position)
    }
}

/// Returns the slot of all keys that match `pattern`, if the pattern determines it.
fn slot_of_pattern(pattern: &[u8]) -> Option<u16> {
    let literal = pattern.split(|byte| b"*?[\\".contains(byte)).next()?;
    let tag = literal.splitn(2, |&byte| byte == b'{').nth(1).unwrap_or_default();
    let has_tag = tag.iter().position(|&byte| byte == b'}').is_some_and(|len| len > 0);
    (has_tag || literal.len() == pattern.len()).then(|| Slot::of(literal).0)
}

fn clusterscan(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_cluster_mode(cx)?;
    let word = args.bytes()?;
    let mut only = None;
    let options = Options::parse_with(args, |args| {
        let taken = args.left() >= 2 && args.take_token("SLOT");
        if taken && only.replace(slot(args)?).is_some() {
            return Err(CommandError::text("ERR SLOT option can only be specified once"));
        }
        Ok(taken)
    })?;
    if cx.node.data().slots().routes().is_down
        && !cx.node.settings().cluster_allow_reads_when_down.get()
    {
        return Err(CommandError::Redirect(Redirect::Down));
    }
    let run_id = cx.node.process().run_id();
    let fingerprint = &run_id.as_str()[..FINGERPRINT_LEN];
    let matched = options.scan.pattern.and_then(slot_of_pattern);
    let mut cursor = if word == b"0" {
        Cursor { slot: only.or(matched).unwrap_or(0), position: 0 }
    } else {
        Cursor::parse(word, fingerprint).ok_or_else(|| CommandError::text("ERR Invalid cursor"))?
    };
    if only.is_some_and(|slot| slot != cursor.slot) {
        return Err(CommandError::text("ERR Cursor slot mismatch with SLOT argument"));
    }
    let mut last = only.or(matched).unwrap_or(SLOT_COUNT - 1);
    let mut keys = Vec::new();
    if let Some(slot) = matched.filter(|&slot| slot != cursor.slot) {
        // No key of this slot matches, so continue with the pattern's slot if it is still ahead.
        let is_ahead = only.is_none() && slot > cursor.slot;
        (cursor, last) =
            (Cursor { slot: if is_ahead { slot } else { SLOT_COUNT }, position: 0 }, slot);
    } else if word != b"0" {
        keys = gather(cx, &options, &mut cursor, last);
    }
    cx.reply.array(2);
    cx.reply.bulk(if cursor.slot > last { "0".to_owned() } else { cursor.text(fingerprint) });
    cx.reply.array(keys.len());
    for key in &keys {
        cx.reply.bulk(key);
    }
    Ok(())
}

/// Advances `cursor` through this node's consecutive slots up to `last`, and returns the keys that it finds.
fn gather(
    cx: &mut Context<'_>,
    options: &Options<'_>,
    cursor: &mut Cursor,
    last: u16,
) -> Vec<Box<[u8]>> {
    let db = cx.keys.db;
    let now = cx.now;
    let routes = cx.node.data().slots().routes();
    let first = cursor.slot;
    let mut left = options.scan.count;
    let mut keys = Vec::new();
    let is_local = |slot: u16| routes.is_in_own_shard(slot) && !routes.held.contains(slot);
    cx.keys.release();
    while left > 0 && cursor.slot <= last && (cursor.slot == first || is_local(cursor.slot)) {
        let slot = Slot(cursor.slot);
        let shard = cx.node.data().keyspace().lock(slot.shard());
        let most = usize::try_from(left.min(KEYS_PER_LOCK)).unwrap_or(1);
        let found = shard.next_in_slot(db, slot, cursor.position.checked_sub(1), most);
        left = left.saturating_sub(found.len() as u64);
        let next = found.last().filter(|_| found.len() >= most);
        *cursor = match next.and_then(|(hash, _)| hash.checked_add(1)) {
            Some(position) => Cursor { slot: cursor.slot, position },
            None => Cursor { slot: cursor.slot + 1, position: 0 },
        };
        keys.extend(found.into_iter().map(|(_, key)| key).filter(|key| {
            shard
                .find(db, KeyHash::of(key), key)
                .is_some_and(|entry| options.wants(cx.node, entry) && entry.is_live(now))
        }));
    }
    keys
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_slot_has_a_tag() {
        assert_eq!(super::TAGS[0], "06S");
        assert!(super::TAGS.iter().all(|tag| !tag.is_empty()));
    }
}
