//! BITFIELD and `BITFIELD_RO`: integers of arbitrary width within a string.
//!
//! All operations are first evaluated without writing. The results are exact up to the first operation that changes a
//! value, and if no operation does, the key is not modified.

use super::offset::bit_offset;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use smallvec::SmallVec;
use spec::{
    Arg, CommandSpec, Flag, FlagOverride, Group, KeyFlag, KeySpec, OptionWords, ReplyShape,
};
use values::bitmap::field::{Form, Overflow};
use values::string::parse_i64;

const GET_ARGS: &[Arg] = &[Arg::bytes("encoding"), Arg::integer("offset")];

/// BITFIELD.
pub const BITFIELD: Command = Command {
    spec: CommandSpec {
        name: "bitfield",
        since: "3.2.0",
        group: Group::Bitmap,
        summary: "Reads and writes integers of arbitrary width within the string at a key.",
        complexity: "O(1) for each operation.",
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[KeySpec::one(
            1,
            &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Update, KeyFlag::VariableFlags],
        )
        .unless(FlagOverride {
            from: 2,
            options: OptionWords::Only(&[("GET", 2), ("OVERFLOW", 1)]),
            flags: &[KeyFlag::ReadOnly, KeyFlag::Access],
        })],
        args: &[
            Arg::key("key"),
            Arg::one_of(
                "operation",
                &[
                    Arg::block("encoding_offset", GET_ARGS).token("GET"),
                    Arg::block("write", &[WRAP_SAT_FAIL, WRITE_OPERATION]),
                ],
            )
            .multiple()
            .optional(),
        ],
        reply: &[ReplyShape::Array(
            "One integer per operation, or null for an operation that failed.",
        )],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| bitfield(cx, args, true),
    subcommands: &[],
};

const WRAP_SAT_FAIL: Arg = Arg::one_of(
    "wrap_sat_fail",
    &[Arg::word("wrap", "WRAP"), Arg::word("sat", "SAT"), Arg::word("fail", "FAIL")],
)
.token("OVERFLOW")
.optional();

const WRITE_OPERATION: Arg = Arg::one_of(
    "write_operation",
    &[
        Arg::block(
            "encoding_offset_value",
            &[Arg::bytes("encoding"), Arg::integer("offset"), Arg::integer("value")],
        )
        .token("SET"),
        Arg::block(
            "encoding_offset_increment",
            &[Arg::bytes("encoding"), Arg::integer("offset"), Arg::integer("increment")],
        )
        .token("INCRBY"),
    ],
);

/// `BITFIELD_RO`.
pub const BITFIELD_RO: Command = Command {
    spec: CommandSpec {
        name: "bitfield_ro",
        since: "6.0.0",
        summary: "Reads integers of arbitrary width within the string at a key.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[
            Arg::key("key"),
            Arg::block("encoding_offset", GET_ARGS).token("GET").multiple().optional(),
        ],
        reply: &[ReplyShape::Array("One integer per operation.")],
        ..BITFIELD.spec
    },
    run: |cx, args| bitfield(cx, args, false),
    subcommands: &[],
};

#[derive(Clone, Copy, Debug)]
enum Action {
    Get,
    Set(i64),
    Increment(i64),
}

#[derive(Clone, Copy, Debug)]
struct Operation {
    action: Action,
    form: Form,
    offset: usize,
    overflow: Overflow,
}

impl Operation {
    /// Returns the operation's reply and the value that it would write.
    fn on(&self, bytes: &[u8]) -> (Option<i64>, Option<i64>) {
        let before = self.form.read(bytes, self.offset);
        match self.action {
            Action::Get => (Some(before), None),
            Action::Set(value) => {
                let new = self.form.add(value, 0, self.overflow);
                (new.map(|_| before), new)
            }
            Action::Increment(by) => {
                let new = self.form.add(before, by, self.overflow);
                (new, new)
            }
        }
    }

    /// Returns the index of the first byte that the operation writes, if any.
    fn first_written(&self) -> Option<usize> {
        (!matches!(self.action, Action::Get)).then_some(self.offset / 8)
    }

    /// Returns the minimum string length that the operation needs for its write.
    fn bytes_needed(&self) -> usize {
        match self.action {
            Action::Get => 0,
            _ => (self.offset + self.form.bits() as usize).div_ceil(8),
        }
    }
}

fn parse_one(
    cx: &Context<'_>,
    args: &mut Args<'_>,
    overflow: Overflow,
) -> Result<Operation, CommandError> {
    let name = args.bytes()?;
    let left = args.left();
    let is = |token: &str| name.eq_ignore_ascii_case(token.as_bytes());
    let needed = if is("GET") {
        2
    } else if is("SET") || is("INCRBY") {
        3
    } else {
        return Err(CommandError::Syntax);
    };
    if left < needed {
        return Err(CommandError::Syntax);
    }
    let form = Form::parse(args.bytes()?).ok_or_else(|| {
        CommandError::text(
            "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported \
             but i64 is.",
        )
    })?;
    let offset = bit_offset(cx, args.bytes()?, Some(form.bits()))?;
    let action = if needed == 2 {
        Action::Get
    } else {
        let number = parse_i64(args.bytes()?).ok_or(CommandError::NotInteger)?;
        if is("SET") { Action::Set(number) } else { Action::Increment(number) }
    };
    Ok(Operation { action, form, offset, overflow })
}

fn parse(cx: &Context<'_>, args: &mut Args<'_>) -> Result<SmallVec<[Operation; 4]>, CommandError> {
    let mut overflow = Overflow::Wrap;
    let mut operations = SmallVec::new();
    while args.left() > 0 {
        if args.left() > 1 && args.take_token("OVERFLOW") {
            overflow = if args.take_token("WRAP") {
                Overflow::Wrap
            } else if args.take_token("SAT") {
                Overflow::Saturate
            } else if args.take_token("FAIL") {
                Overflow::Fail
            } else {
                return Err(CommandError::text("ERR Invalid OVERFLOW type specified"));
            };
        } else {
            operations.push(parse_one(cx, args, overflow)?);
        }
    }
    Ok(operations)
}

fn bitfield(cx: &mut Context<'_>, args: &mut Args<'_>, may_write: bool) -> CommandResult {
    let key = args.key()?;
    let operations = parse(cx, args)?;
    let needed = operations.iter().map(Operation::bytes_needed).max().unwrap_or(0);
    if needed > 0 && !may_write {
        return Err(CommandError::text("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    cx.reserve_string(key, needed)?;
    let text = if needed == 0 { cx.keys.string(key)? } else { cx.keys.peek_string(key)? };
    let mut digits = itoa::Buffer::new();
    let bytes = text.as_ref().map_or(&b""[..], |text| text.bytes(&mut digits));
    let grows = bytes.len() < needed;
    let changes = grows
        || operations.iter().any(|operation| {
            let new = operation.on(bytes).1;
            new.is_some_and(|new| new != operation.form.read(bytes, operation.offset))
        });
    let mut results: SmallVec<[Option<i64>; 4]> = SmallVec::new();
    if changes {
        let mut string = cx.keys.write_string(key)?;
        let starts = operations.iter().filter_map(Operation::first_written);
        let bytes = string.at_least(needed, starts.min().unwrap_or(0)..needed)?;
        for operation in &operations {
            let (result, new) = operation.on(bytes);
            results.push(result);
            if let Some(new) = new {
                operation.form.write(bytes, operation.offset, new);
            }
        }
        drop(string);
        let mut outcomes = operations.iter().zip(&results);
        if outcomes.any(|(operation, result)| operation.first_written().and(*result).is_some()) {
            cx.effects.changed(cx.keys.db, key, Event::SetBit);
        } else {
            // Every write has overflowed, and the string has only grown.
            cx.effects.changed_silently();
        }
    } else {
        results.extend(operations.iter().map(|operation| operation.on(bytes).0));
    }
    cx.reply.array(results.len());
    for result in results {
        match result {
            Some(number) => cx.reply.integer(number),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    /// Redis checks only where a field starts, so its last bytes may be beyond the limit.
    #[test]
    fn a_field_may_begin_in_the_last_byte() {
        let mut server = Server::new();
        server.node().settings().proto_max_bulk_len.set(1 << 20);
        for (line, expected) in [
            (
                "bitfield k set u8 8388608 1",
                "-ERR bit offset is not an integer or out of range\r\n",
            ),
            ("exists k", ":0\r\n"),
            ("bitfield k set u8 8388607 1", "*1\r\n:0\r\n"),
            ("strlen k", ":1048577\r\n"),
            ("bitfield k incrby i64 8388607 1", "*1\r\n:72057594037927937\r\n"),
            ("strlen k", ":1048584\r\n"),
        ] {
            server.check(line, expected);
        }
    }

    #[test]
    fn operations() {
        let mut server = Server::new();
        for (line, expected) in [
            ("bitfield k", "*0\r\n"),
            ("bitfield_ro k", "*0\r\n"),
            ("bitfield k get u8 0", "*1\r\n:0\r\n"),
            ("exists k", ":0\r\n"),
            ("bitfield k set i8 0 255 set i8 0 100 get i8 0", "*3\r\n:0\r\n:-1\r\n:100\r\n"),
            ("bitfield k set u8 #1 65 set u8 #2 66", "*2\r\n:0\r\n:0\r\n"),
            ("get k", "$3\r\ndAB\r\n"),
            ("bitfield k overflow sat incrby u8 0 1000", "*1\r\n:255\r\n"),
            ("bitfield k OVERFLOW fail incrby u8 0 1 get u8 0", "*2\r\n$-1\r\n:255\r\n"),
            ("bitfield k overflow fail set u4 0 16", "*1\r\n$-1\r\n"),
            ("bitfield k incrby i5 100 1 get u4 0", "*2\r\n:1\r\n:15\r\n"),
            ("strlen k", ":14\r\n"),
            ("bitfield_ro k get u8 0 get i8 0", "*2\r\n:255\r\n:-1\r\n"),
            ("bitfield_ro k set u8 0 1", "-ERR BITFIELD_RO only supports the GET subcommand\r\n"),
            ("bitfield k overflow foo", "-ERR Invalid OVERFLOW type specified\r\n"),
            ("bitfield k overflow", "-ERR syntax error\r\n"),
            ("bitfield k get u8", "-ERR syntax error\r\n"),
            ("bitfield k set u8 0", "-ERR syntax error\r\n"),
            ("bitfield k put u8 0 1", "-ERR syntax error\r\n"),
            (
                "bitfield k get u64 0",
                "-ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not \
                 supported but i64 is.\r\n",
            ),
            ("bitfield k get u8 -1", "-ERR bit offset is not an integer or out of range\r\n"),
            ("bitfield k get u8 #-1", "-ERR bit offset is not an integer or out of range\r\n"),
            ("bitfield k set u8 0 x", "-ERR value is not an integer or out of range\r\n"),
            ("set n 1", "+OK\r\n"),
            ("bitfield n get u1 0", "*1\r\n:0\r\n"),
            ("bitfield n get u8 0", "*1\r\n:49\r\n"),
        ] {
            server.check(line, expected);
        }
    }

    #[test]
    fn only_changes_are_logged() {
        let mut server = Server::new();
        server.check_log("bitfield k set u8 0 0", &["bitfield k set u8 0 0"]);
        server.check_log("bitfield k set u8 0 0 get u8 0", &[]);
        server.check_log("bitfield k incrby u8 0 1", &["bitfield k incrby u8 0 1"]);
        server.check_log("bitfield k overflow fail incrby u8 0 255", &[]);
    }
}
