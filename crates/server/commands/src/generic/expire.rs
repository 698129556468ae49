//! EXPIRE, PEXPIRE, EXPIREAT, PEXPIREAT and PERSIST: set or remove the expiration time of a key.
//!
//! All variants are replicated as PEXPIREAT with the absolute time in milliseconds. A time in the past deletes the key
//! immediately and is replicated as a deletion. A replica never expires keys itself: it stores the time and waits for
//! the deletion from its primary.

use crate::expire_time::{EX, EXAT, Form, PX, PXAT, millis};
use base::Millis;
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::StoredEntry;
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape, ValueUse};

/// EXPIRE.
pub const EXPIRE: Command = Command {
    spec: CommandSpec {
        name: "expire",
        since: "1.0.0",
        group: Group::Generic,
        summary: "Sets a key's time to live in seconds.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[Arg::key("key"), Arg::integer("seconds"), CONDITION],
        reply: &[ReplyShape::Integer(
            "1 if the expiry was set; 0 if the key does not exist or the condition is not met.",
        )],
        history: &[("7.0.0", "Accepts `NX`, `XX`, `GT` and `LT`.")],
        values: ValueUse::Never,
        ..CommandSpec::EMPTY
    },
    run: |cx, args| expire(cx, args, EX),
    subcommands: &[],
};

/// PEXPIRE.
pub const PEXPIRE: Command = Command {
    spec: CommandSpec {
        name: "pexpire",
        since: "2.6.0",
        summary: "Sets a key's time to live in milliseconds.",
        args: &[Arg::key("key"), Arg::integer("milliseconds"), CONDITION],
        ..EXPIRE.spec
    },
    run: |cx, args| expire(cx, args, PX),
    subcommands: &[],
};

/// EXPIREAT.
pub const EXPIREAT: Command = Command {
    spec: CommandSpec {
        name: "expireat",
        since: "1.2.0",
        summary: "Sets a key to expire at a Unix time in seconds.",
        args: &[Arg::key("key"), Arg::unix_time("unix-time-seconds"), CONDITION],
        ..EXPIRE.spec
    },
    run: |cx, args| expire(cx, args, EXAT),
    subcommands: &[],
};

/// PEXPIREAT.
pub const PEXPIREAT: Command = Command {
    spec: CommandSpec {
        name: "pexpireat",
        since: "2.6.0",
        summary: "Sets a key to expire at a Unix time in milliseconds.",
        args: &[Arg::key("key"), Arg::unix_time("unix-time-milliseconds"), CONDITION],
        ..EXPIRE.spec
    },
    run: |cx, args| expire(cx, args, PXAT),
    subcommands: &[],
};

/// PERSIST.
pub const PERSIST: Command = Command {
    spec: CommandSpec {
        name: "persist",
        since: "2.2.0",
        group: Group::Generic,
        summary: "Removes the expiry of a key.",
        flags: &[Flag::Write, Flag::Fast, Flag::FreesMemory],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[Arg::key("key")],
        reply: &[ReplyShape::Integer(
            "1 if the expiry was removed; 0 if the key does not exist or has no expiry.",
        )],
        values: ValueUse::Never,
        ..CommandSpec::EMPTY
    },
    run: persist,
    subcommands: &[],
};

pub(crate) const CONDITION: Arg = Arg::one_of(
    "condition",
    &[Arg::word("nx", "NX"), Arg::word("xx", "XX"), Arg::word("gt", "GT"), Arg::word("lt", "LT")],
)
.optional();

/// The NX, XX, GT and LT conditions for setting an expiry. Several may be given.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "each field is a separate option")]
pub(crate) struct Condition {
    absent: bool,
    present: bool,
    later: bool,
    earlier: bool,
}

impl Condition {
    fn parse(args: &mut Args<'_>) -> Result<Condition, CommandError> {
        let mut condition = Condition::default();
        while let Some(word) = args.peek() {
            if !condition.take(args) {
                let word = String::from_utf8_lossy(word);
                return Err(CommandError::Text(format!("ERR Unsupported option {word}")));
            }
        }
        if condition.absent && (condition.present || condition.later || condition.earlier) {
            return Err(CommandError::text(
                "ERR NX and XX, GT or LT options at the same time are not compatible",
            ));
        }
        if condition.later && condition.earlier {
            return Err(CommandError::text(
                "ERR GT and LT options at the same time are not compatible",
            ));
        }
        Ok(condition)
    }

    /// Consumes the next argument if it is a condition.
    pub(crate) fn take(&mut self, args: &mut Args<'_>) -> bool {
        let named = [
            ("NX", &mut self.absent),
            ("XX", &mut self.present),
            ("GT", &mut self.later),
            ("LT", &mut self.earlier),
        ];
        let found = named.into_iter().find(|(token, _)| args.take_token(token));
        found.map(|(_, held)| *held = true).is_some()
    }

    /// Returns whether more than one condition is set.
    pub(crate) fn is_several(self) -> bool {
        let named = [self.absent, self.present, self.later, self.earlier];
        named.into_iter().filter(|&held| held).count() > 1
    }

    /// Returns whether `instant` may replace `before`. No expiry counts as later than any time.
    pub(crate) fn holds(self, before: Option<Millis>, instant: i64) -> bool {
        match before.map(|at| i64::try_from(at.0).unwrap_or(i64::MAX)) {
            None => !self.present && !self.later,
            Some(before) => {
                !self.absent
                    && (!self.later || instant > before)
                    && (!self.earlier || instant < before)
            }
        }
    }
}

fn expire(cx: &mut Context<'_>, args: &mut Args<'_>, form: Form) -> CommandResult {
    let key = args.key()?;
    let number = args.bytes()?;
    let condition = Condition::parse(args)?;
    let number = values::string::parse_i64(number).ok_or(CommandError::NotInteger)?;
    let instant = form.instant(number, cx.now, cx.command.command.spec.name)?;
    let before = cx.keys.peek_metadata(key).map(StoredEntry::expire_at);
    let holds = before.is_some_and(|before| condition.holds(before, instant));
    if holds {
        expire_key(cx, key, millis(instant));
    }
    cx.reply.integer(i64::from(holds));
    Ok(())
}

/// Sets the existing `key` to expire at `at`, or deletes it if that time has passed.
pub(crate) fn expire_key(cx: &mut Context<'_>, key: &[u8], at: Millis) {
    let db = cx.keys.db;
    if cx.keys.is_due(at) {
        let lazy = cx.node.settings().lazyfree_lazy_expire.get();
        if let Some(entry) = cx.keys.discard(key) {
            cx.node.memory().lazyfree().entry(entry, lazy);
        }
        cx.effects.changed(db, key, Event::Delete);
        let verb: &[u8] = if lazy { b"UNLINK" } else { b"DEL" };
        cx.effects.log_instead(db, &[verb, key]);
        return;
    }
    cx.keys.set_expire_at(key, Some(at));
    cx.effects.changed(db, key, Event::Expire);
    let mut digits = itoa::Buffer::new();
    cx.effects.log_instead(db, &[b"PEXPIREAT", key, digits.format(at.0).as_bytes()]);
}

/// Removes the expiry of `key` and returns whether it had one.
pub(crate) fn persist_key(cx: &mut Context<'_>, key: &[u8]) -> bool {
    let had = cx.keys.peek_metadata(key).and_then(StoredEntry::expire_at).is_some();
    cx.keys.declare(key, || [Change::Assign(Element::Expiry)]);
    if had {
        cx.keys.set_expire_at(key, None);
        cx.effects.changed(cx.keys.db, key, Event::Persist);
    }
    had
}

fn persist(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let removed = persist_key(cx, key);
    cx.reply.integer(i64::from(removed));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn numbers_and_their_limits() {
        let mut server = Server::new();
        let invalid = |name: &str| format!("-ERR invalid expire time in '{name}' command\r\n");
        for (line, expected) in [
            ("set k v", "+OK\r\n"),
            ("expire k abc", "-ERR value is not an integer or out of range\r\n"),
            ("expire k 9223372036854775807", &invalid("expire")),
            ("expire k 9223372036854775", &invalid("expire")),
            ("expire k -9223372036854775808", &invalid("expire")),
            ("expire nope 9223372036854775807", &invalid("expire")),
            ("pexpire k 9223372036854775807", &invalid("pexpire")),
            ("pexpire k 9223372036854770000", &invalid("pexpire")),
            ("expireat k 9223372036854776", &invalid("expireat")),
            ("pexpireat k 9223372036854775807", ":1\r\n"),
            ("pexpiretime k", ":9223372036854775807\r\n"),
            ("expire nope 1", ":0\r\n"),
            ("expire k -9223372036854775", ":1\r\n"),
            ("exists k", ":0\r\n"),
            ("pexpire k -9223372036854775808", ":0\r\n"),
            ("expire k", "-ERR wrong number of arguments for 'expire' command\r\n"),
        ] {
            server.check(line, expected);
        }
    }

    #[test]
    fn conditions() {
        let mut server = Server::new();
        let nx = "-ERR NX and XX, GT or LT options at the same time are not compatible\r\n";
        let both = "-ERR GT and LT options at the same time are not compatible\r\n";
        for (line, expected) in [
            ("set k v", "+OK\r\n"),
            ("expire k 10 foo", "-ERR Unsupported option foo\r\n"),
            ("expire k abc foo", "-ERR Unsupported option foo\r\n"),
            ("expire k 10 nx xx", nx),
            ("expire k 10 nx gt lt", nx),
            ("expire k 10 gt lt", both),
            ("expire k abc gt lt", both),
            ("expire k 10 gt gt", ":0\r\n"),
            ("expire k 10 xx gt", ":0\r\n"),
            ("expire k 10 lt", ":1\r\n"),
            ("expire k 20 xx lt", ":0\r\n"),
            ("expire k 20 gt", ":1\r\n"),
            ("expire k 15 GT", ":0\r\n"),
            ("expire k 30 NX", ":0\r\n"),
            ("ttl k", ":20\r\n"),
            ("expire k -1 nx", ":0\r\n"),
            ("expire k -1 gt", ":0\r\n"),
            ("exists k", ":1\r\n"),
            ("expire k -1 lt", ":1\r\n"),
            ("exists k", ":0\r\n"),
        ] {
            server.check(line, expected);
        }
    }

    #[test]
    fn persist_removes_the_expiry() {
        let mut server = Server::new();
        server.check("persist nope", ":0\r\n");
        server.check("set k v", "+OK\r\n");
        server.check("persist k", ":0\r\n");
        server.check("expire k 100", ":1\r\n");
        server.check("persist k", ":1\r\n");
        server.check("ttl k", ":-1\r\n");
    }

    #[test]
    fn the_log_records_the_absolute_time_or_the_deletion() {
        let mut server = Server::new();
        server.line("set k v");
        server.check_log("expireat k 99999999999", &["PEXPIREAT k 99999999999000"]);
        server.check_log("expire k 10 nx", &[]);
        server.check_log("expire k abc", &[]);
        server.check_log("expire nope 10", &[]);
        server.check_log("persist k", &["persist k"]);
        server.check_log("persist k", &[]);
        server.check_log("expire k 0", &["DEL k"]);
        server.check_log("expire k 0", &[]);
        server.node().settings().lazyfree_lazy_expire.set(true);
        server.line("set k v");
        server.check_log("pexpireat k 1", &["UNLINK k"]);
    }
}
