//! The `KeyDB` commands EXPIREMEMBER, PEXPIREMEMBER, EXPIREMEMBERAT and PEXPIREMEMBERAT: expire a single set member,
//! sorted set member or hash field.
//!
//! Hash fields behave as with HEXPIRE. The primary removes an expired member when the set is accessed, or within 100
//! ms, and replicates an SREM or ZREM; until then, replicas still return it. Changing the score or adding the member
//! again keeps the expiry. The commands are replicated with the absolute time in milliseconds, and a time in the past
//! removes the member immediately. Snapshots store these expiries in the format of `KeyDB`, which Redis ignores; DUMP
//! omits them.
//!
//! Source: `KeyDB` documentation, EXPIREMEMBER; for sorted sets, its tests (`tests/unit/expire.tcl`).

use crate::expire_time::{EX, EXAT, Form, PX, PXAT, millis};
use crate::hash::expire::expire_field;
use base::Millis;
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::keys::kind_of;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::{Boxed, Kind, Set, SortedSet};

/// EXPIREMEMBER.
pub const EXPIREMEMBER: Command = Command {
    spec: CommandSpec {
        name: "expiremember",
        since: "0.1.0",
        group: Group::Generic,
        summary: "Sets the time to live of a set member, sorted set member or hash field in seconds, or in \
            milliseconds with the unit MS.",
        complexity: "O(1), or O(log N) in a sorted set. O(N) to convert a small collection to a hash table.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[
            Arg::key("key"),
            Arg::bytes("member"),
            Arg::integer("delay"),
            Arg::one_of("unit", &[Arg::word("seconds", "S"), Arg::word("milliseconds", "MS")])
                .optional(),
        ],
        reply: &[ReplyShape::Integer(
            "1 if the expiry was set; 0 if the key or member does not exist.",
        )],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| expire_member(cx, args, EX),
    subcommands: &[],
};

/// PEXPIREMEMBER.
pub const PEXPIREMEMBER: Command = Command {
    spec: CommandSpec {
        name: "pexpiremember",
        summary: "Sets the time to live of a set member, sorted set member or hash field in milliseconds.",
        args: &[Arg::key("key"), Arg::bytes("member"), Arg::integer("milliseconds")],
        ..EXPIREMEMBER.spec
    },
    run: |cx, args| expire_member(cx, args, PX),
    subcommands: &[],
};

/// EXPIREMEMBERAT.
pub const EXPIREMEMBERAT: Command = Command {
    spec: CommandSpec {
        name: "expirememberat",
        summary: "Sets a set member, sorted set member or hash field to expire at a Unix time in seconds.",
        args: &[Arg::key("key"), Arg::bytes("member"), Arg::unix_time("unix-time-seconds")],
        ..EXPIREMEMBER.spec
    },
    run: |cx, args| expire_member(cx, args, EXAT),
    subcommands: &[],
};

/// PEXPIREMEMBERAT.
pub const PEXPIREMEMBERAT: Command = Command {
    spec: CommandSpec {
        name: "pexpirememberat",
        summary: "Sets a set member, sorted set member or hash field to expire at a Unix time in milliseconds.",
        args: &[Arg::key("key"), Arg::bytes("member"), Arg::unix_time("unix-time-milliseconds")],
        ..EXPIREMEMBER.spec
    },
    run: |cx, args| expire_member(cx, args, PXAT),
    subcommands: &[],
};

fn expire_member(cx: &mut Context<'_>, args: &mut Args<'_>, form: Form) -> CommandResult {
    let key = args.key()?;
    let member = args.bytes()?;
    let number = args.integer()?;
    let form = match args.next() {
        None => form,
        Some(unit) if unit.eq_ignore_ascii_case(b"s") => EX,
        Some(unit) if unit.eq_ignore_ascii_case(b"ms") => PX,
        Some(_) => return Err(CommandError::Syntax),
    };
    let instant = form.instant(number, cx.now, cx.command.command.spec.name)?;
    let expire = match cx.keys.peek(key).map(kind_of) {
        Some(Kind::Set) => expire_in::<Set>,
        Some(Kind::SortedSet) => expire_in::<SortedSet>,
        _ => expire_field,
    };
    let is_done = expire(cx, key, member, instant)?;
    cx.reply.integer(i64::from(is_done));
    Ok(())
}

/// The operations that member expiry needs from sets and sorted sets.
trait ExpiringMembers: Boxed {
    /// The command that removes a member.
    const REMOVAL: &[u8];
    /// The keyspace event for a removal.
    const REMOVED: Event;
    /// Returns whether the set contains `member`.
    fn has(set: Self::Ref<'_>, member: &[u8]) -> bool;
    /// Removes `member`.
    fn remove_member(&mut self, member: &[u8]);
    /// Sets `member` to expire at `at`.
    fn expire_member_at(&mut self, member: &[u8], at: Millis);
}

impl ExpiringMembers for Set {
    const REMOVAL: &[u8] = b"SREM";
    const REMOVED: Event = Event::SetRemove;

    fn has(set: Self::Ref<'_>, member: &[u8]) -> bool {
        set.contains(member)
    }

    fn remove_member(&mut self, member: &[u8]) {
        self.remove(member);
    }

    fn expire_member_at(&mut self, member: &[u8], at: Millis) {
        self.set_expire_at(member, Some(at));
    }
}

impl ExpiringMembers for SortedSet {
    const REMOVAL: &[u8] = b"ZREM";
    const REMOVED: Event = Event::SortedSetRemove;

    fn has(set: Self::Ref<'_>, member: &[u8]) -> bool {
        set.score(member).is_some()
    }

    fn remove_member(&mut self, member: &[u8]) {
        self.remove(member);
    }

    fn expire_member_at(&mut self, member: &[u8], at: Millis) {
        self.set_expire_at(member, Some(at));
    }
}

/// Sets a member of a set or sorted set to expire at `instant`. Returns false if the member does not exist.
fn expire_in<C: ExpiringMembers>(
    cx: &mut Context<'_>,
    key: &[u8],
    member: &[u8],
    instant: i64,
) -> Result<bool, CommandError> {
    let set = cx.keys.peek_at::<C>(key)?;
    if !set.is_some_and(|set| C::has(set, member)) {
        return Ok(false);
    }
    let db = cx.keys.db;
    let at = millis(instant);
    cx.keys.declare(key, || [Change::Update(Element::Member(C::KIND, member))]);
    if cx.keys.is_due(at) {
        let edited = cx.keys.edit::<C, _>(key, |set| {
            set.remove_member(member);
            Ok(())
        })?;
        cx.changed(key, C::REMOVED, 1, edited.is_some_and(|edited| edited.removed));
        cx.effects.log_instead(db, &[C::REMOVAL, key, member]);
        return Ok(true);
    }
    cx.keys.edit::<C, _>(key, |set| {
        set.expire_member_at(member, at);
        Ok(())
    })?;
    cx.effects.changed_silently();
    let mut digits = itoa::Buffer::new();
    let words: [&[u8]; 4] = [b"PEXPIREMEMBERAT", key, member, digits.format(at.0).as_bytes()];
    cx.effects.log_instead(db, &words);
    Ok(true)
}

#[cfg(test)]
mod tests;
