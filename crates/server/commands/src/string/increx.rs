//! `INCREX key [BYFLOAT n | BYINT n] [SATURATE] [LBOUND n] [UBOUND n] [EX s | PX ms | EXAT s | PXAT ms | PERSIST]
//! [ENX]`: increments a number within bounds and changes its expiry.
//!
//! A result outside the bounds changes nothing, unless SATURATE replaces it with the bound. The command is replicated
//! as a SET of the result, or as a deletion if the expiry is in the past.

use super::set::log_expiring;
use crate::expire_time::{EX, EXAT, Form, PX, PXAT};
use crate::generic::expire::{expire_key, persist_key};
use base::Millis;
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::Entry;
use spec::{Arg, CommandSpec, ReplyShape};
use structures::NewValue;
use values::string::{LongDouble, StringError, parse_i64};

/// INCREX.
pub const INCREX: Command = Command {
    spec: CommandSpec {
        name: "increx",
        since: "8.8.0",
        summary: "Adds an amount to the number at a key within bounds, and sets its expiry. A missing key counts as 0.",
        args: &[
            Arg::key("key"),
            Arg::one_of(
                "increment",
                &[Arg::double("float").token("BYFLOAT"), Arg::integer("integer").token("BYINT")],
            )
            .optional(),
            Arg::word("saturate", "SATURATE").optional(),
            Arg::bytes("lowerbound").token("LBOUND").optional(),
            Arg::bytes("upperbound").token("UBOUND").optional(),
            Arg::one_of(
                "expiration",
                &[
                    Arg::integer("seconds").token("EX"),
                    Arg::integer("milliseconds").token("PX"),
                    Arg::unix_time("unix-time-seconds").token("EXAT"),
                    Arg::unix_time("unix-time-milliseconds").token("PXAT"),
                    Arg::word("persist", "PERSIST"),
                ],
            )
            .optional(),
            Arg::word("enx", "ENX").optional(),
        ],
        reply: &[ReplyShape::Array("The value after the command, and the amount that was added.")],
        ..super::increment::INCR.spec
    },
    run: increx,
    subcommands: &[],
};

#[derive(Clone, Copy, Debug)]
enum Increment {
    Integer(i64),
    Float(LongDouble),
}

/// The options. Bounds and times are parsed later, in the order in which Redis reports their errors.
#[derive(Debug, Default)]
struct Options<'a> {
    increment: Option<Increment>,
    saturates: bool,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    expiry: Option<(Form, &'a [u8])>,
    persists: bool,
    /// ENX: an existing expiry is not replaced.
    keeps_expiry: bool,
}

/// A number type of the command.
trait Number: Copy + PartialOrd {
    /// The end of the error message for an invalid argument.
    const REQUIREMENT: &str;

    fn parse(word: &[u8]) -> Option<Self>;

    fn argument(name: &str, word: &[u8]) -> Result<Self, CommandError> {
        Self::parse(word)
            .ok_or_else(|| CommandError::Text(format!("ERR {name} is not {}", Self::REQUIREMENT)))
    }
}

impl Number for i64 {
    const REQUIREMENT: &str = "an integer or out of range";

    fn parse(word: &[u8]) -> Option<i64> {
        parse_i64(word)
    }
}

impl Number for LongDouble {
    const REQUIREMENT: &str = "a valid float";

    fn parse(word: &[u8]) -> Option<LongDouble> {
        LongDouble::parse(word)
    }
}

impl<'a> Options<'a> {
    fn parse(args: &mut Args<'a>) -> Result<Options<'a>, CommandError> {
        let mut options = Options::default();
        while let Some(word) = args.next() {
            let may_expire = options.expiry.is_none() && !options.persists;
            match &word.to_ascii_uppercase()[..] {
                b"BYINT" if options.increment.is_none() => {
                    options.increment =
                        Some(Increment::Integer(i64::argument("Increment", args.bytes()?)?));
                }
                b"BYFLOAT" if options.increment.is_none() => {
                    let by = LongDouble::argument("Increment", args.bytes()?)?;
                    options.increment = Some(Increment::Float(finite(
                        by,
                        "ERR BYFLOAT increment cannot be Infinity",
                    )?));
                }
                b"SATURATE" if !options.saturates => options.saturates = true,
                b"LBOUND" if options.lower.is_none() => options.lower = Some(args.bytes()?),
                b"UBOUND" if options.upper.is_none() => options.upper = Some(args.bytes()?),
                b"EX" if may_expire => options.expiry = Some((EX, args.bytes()?)),
                b"PX" if may_expire => options.expiry = Some((PX, args.bytes()?)),
                b"EXAT" if may_expire => options.expiry = Some((EXAT, args.bytes()?)),
                b"PXAT" if may_expire => options.expiry = Some((PXAT, args.bytes()?)),
                b"PERSIST" if may_expire && !options.keeps_expiry => options.persists = true,
                b"ENX" if !options.keeps_expiry && !options.persists => options.keeps_expiry = true,
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }

    /// Returns the lower and upper bounds, which default to `min` and `max`.
    fn bounds<N: Number>(&self, min: N, max: N) -> Result<(N, N), CommandError> {
        let lower = self.lower.map_or(Ok(min), |word| N::argument("LBOUND", word))?;
        let upper = self.upper.map_or(Ok(max), |word| N::argument("UBOUND", word))?;
        if lower > upper {
            return Err(CommandError::text("ERR LBOUND can't be greater than UBOUND"));
        }
        Ok((lower, upper))
    }

    /// Returns the expiry to set for `key`, if any.
    fn expire_at(&self, cx: &mut Context<'_>, key: &[u8]) -> Result<Option<Millis>, CommandError> {
        match self.expiry {
            None if self.keeps_expiry => {
                Err(CommandError::text("ERR ENX flag requires an expiration"))
            }
            None => Ok(None),
            Some((form, word)) => {
                let at = form.positive(
                    parse_i64(word).ok_or(CommandError::NotInteger)?,
                    cx.now,
                    "increx",
                )?;
                let is_kept =
                    self.keeps_expiry && cx.keys.peek(key).and_then(Entry::expire_at).is_some();
                Ok((!is_kept).then_some(at))
            }
        }
    }
}

fn finite(number: LongDouble, error: &str) -> Result<LongDouble, CommandError> {
    if number.is_finite() { Ok(number) } else { Err(CommandError::text(error)) }
}

fn increx(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let options = Options::parse(args)?;
    match options.increment.unwrap_or(Increment::Integer(1)) {
        Increment::Integer(by) => add_integer(cx, key, by, &options),
        Increment::Float(by) => add_float(cx, key, by, &options),
    }
}

fn add_integer(cx: &mut Context<'_>, key: &[u8], by: i64, options: &Options<'_>) -> CommandResult {
    let (lower, upper) = options.bounds(i64::MIN, i64::MAX)?;
    let expire_at = options.expire_at(cx, key)?;
    let before = cx.keys.peek_string(key)?.map_or(Some(0), |text| text.integer());
    let before = before.ok_or(CommandError::NotInteger)?;
    let limited = before.saturating_add(by).clamp(lower, upper);
    let applies = options.saturates || before.checked_add(by) == Some(limited);
    let after = if applies { limited } else { before };
    let added = after.checked_sub(before);
    let added = added.ok_or_else(|| CommandError::text("ERR applied increment would overflow"))?;
    if applies && !expire_now(cx, key, expire_at) {
        cx.keys.declare(key, || [Change::Increment(Element::String, None)]);
        if let Some(mut change) = cx.keys.change(key) {
            change.set_value(NewValue::Int(after));
        } else {
            cx.keys.put(key, NewValue::Int(after), None);
        }
        cx.effects.changed(cx.keys.db, key, Event::IncrementBy);
        finish(cx, key, itoa::Buffer::new().format(after).as_bytes(), expire_at, options.persists);
    }
    cx.reply.array(2);
    cx.reply.integer(after);
    cx.reply.integer(added);
    Ok(())
}

fn add_float(
    cx: &mut Context<'_>,
    key: &[u8],
    by: LongDouble,
    options: &Options<'_>,
) -> CommandResult {
    let (lower, upper) = options.bounds(-LongDouble::MAX, LongDouble::MAX)?;
    let expire_at = options.expire_at(cx, key)?;
    let before = cx.keys.peek_string(key)?.map_or_else(|| b"0".to_vec(), |text| text.to_vec());
    let before = LongDouble::parse(&before).ok_or(StringError::NotFloat)?;
    let sum = finite(before, "ERR value cannot be Infinity")? + by;
    let applies = options.saturates || (sum.is_finite() && (lower..=upper).contains(&sum));
    let after = match sum {
        _ if !applies => before,
        sum if sum > upper => upper,
        sum if sum < lower => lower,
        sum => sum,
    };
    let added = finite(after + -before, "ERR applied increment would be Infinity")?;
    let text = after.to_text();
    if applies && !expire_now(cx, key, expire_at) {
        cx.keys.declare(key, || [Change::Increment(Element::String, None)]);
        cx.keys.write_string(key)?.set_bytes(&text);
        cx.effects.changed(cx.keys.db, key, Event::IncrementByFloat);
        finish(cx, key, &text, expire_at, options.persists);
    }
    cx.reply.array(2);
    for number in [text, added.to_text()] {
        if cx.reply.is_resp3() {
            // The text has more precision than a double.
            cx.reply.raw(&[b",", &number[..], b"\r\n"].concat());
        } else {
            cx.reply.bulk(number);
        }
    }
    Ok(())
}

/// Deletes `key` if `expire_at` has passed. Returns whether it has.
fn expire_now(cx: &mut Context<'_>, key: &[u8], expire_at: Option<Millis>) -> bool {
    let Some(at) = expire_at.filter(|&at| cx.keys.is_due(at)) else { return false };
    if cx.keys.peek(key).is_some() {
        expire_key(cx, key, at);
    }
    true
}

/// Changes the expiry of `key`, and replicates it with the new value `text`.
fn finish(
    cx: &mut Context<'_>,
    key: &[u8],
    text: &[u8],
    expire_at: Option<Millis>,
    persists: bool,
) {
    if let Some(at) = expire_at {
        cx.keys.set_expire_at(key, Some(at));
        cx.effects.notify(cx.keys.db, key, Event::Expire);
        log_expiring(cx, key, text, at);
    } else if persists {
        persist_key(cx, key);
        cx.effects.log_instead(cx.keys.db, &[b"SET", key, text]);
    } else {
        cx.effects.log_instead(cx.keys.db, &[b"SET", key, text, b"KEEPTTL"]);
    }
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    /// The replies are those of Redis 8.8.
    #[test]
    fn bounds_and_errors() {
        Server::new().table(&[
            ("increx k ubound 0", "[0, 0]"),
            ("exists k", "0"),
            ("increx k", "[1, 1]"),
            ("increx k byint 9 ubound 5", "[1, 0]"),
            ("increx k byint 9 ubound 5 saturate", "[5, 4]"),
            ("increx k lbound 10 saturate ex 100", "[10, 5]"),
            ("increx k pxat 1 enx", "[11, 1]"),
            ("increx k pxat 1", "[12, 1]"),
            ("exists k", "0"),
            ("set k 9223372036854775807", "OK"),
            ("increx k", "[9223372036854775807, 0]"),
            ("increx k ubound -5 saturate", "-ERR applied increment would overflow"),
            ("set k 1e18", "OK"),
            ("increx k", "-ERR value is not an integer or out of range"),
            ("increx k byfloat 0.3", r#"["1000000000000000000.3125", "0.3125"]"#),
            ("set k 0.1", "OK"),
            ("increx k byfloat 0.2", r#"["0.3", "0.2"]"#),
            ("increx k byfloat 9 ubound 1", r#"["0.3", "0"]"#),
            ("increx k byfloat inf", "-ERR BYFLOAT increment cannot be Infinity"),
            ("increx k byfloat 1 lbound inf", "-ERR LBOUND can't be greater than UBOUND"),
            ("increx k byfloat 1 ubound x", "-ERR UBOUND is not a valid float"),
            ("increx k byint x", "-ERR Increment is not an integer or out of range"),
            ("increx k enx", "-ERR ENX flag requires an expiration"),
            ("increx k ex 0", "-ERR invalid expire time in 'increx' command"),
            ("increx k persist enx", "-ERR syntax error"),
            ("increx k byint 1 byfloat 1", "-ERR syntax error"),
        ]);
    }

    #[test]
    fn the_result_is_replicated() {
        let mut server = Server::new();
        server.check_log("increx k", &["SET k 1 KEEPTTL"]);
        server.check_log("increx k ubound 1", &[]);
        server.check_log("increx k exat 99999999999", &["SET k 2 PXAT 99999999999000"]);
        server.check_log("increx k ex 5 enx", &["SET k 3 KEEPTTL"]);
        server.check_log("increx k byfloat 1.5 persist", &["SET k 4.5"]);
        server.check_log("increx k byfloat 1 pxat 1", &["DEL k"]);
        server.check_log("increx k pxat 1", &[]);
    }
}
