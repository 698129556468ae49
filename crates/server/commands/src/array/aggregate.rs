//! AROP key start end operation: computes one value from the elements in a range.
//!
//! Numeric operations skip elements that are not numbers, and compute in the same precision as INCRBYFLOAT. Bitwise
//! operations truncate fractions, and skip numbers outside the range of an `i64`.

use super::{IndexRange, READ};
use crate::count::count;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};
use values::Array;
use values::array::number;
use values::string::LongDouble;

/// AROP.
pub const AROP: Command = Command {
    spec: CommandSpec {
        name: "arop",
        summary: "Aggregates the elements in a range of an array.",
        complexity: "O(N) in the slots of the slices in the range.",
        args: &[
            Arg::key("key"),
            Arg::integer("start"),
            Arg::integer("end"),
            Arg::one_of(
                "operation",
                &[
                    Arg::word("sum", "SUM"),
                    Arg::word("min", "MIN"),
                    Arg::word("max", "MAX"),
                    Arg::word("and", "AND"),
                    Arg::word("or", "OR"),
                    Arg::word("xor", "XOR"),
                    Arg::block("match", &[Arg::word("match", "MATCH"), Arg::bytes("value")]),
                    Arg::word("used", "USED"),
                ],
            ),
        ],
        reply: &[
            ReplyShape::Bulk("The result of SUM, MIN or MAX."),
            ReplyShape::Integer("The result of AND, OR, XOR, MATCH or USED."),
            ReplyShape::Null("The operation needs a number, and the range has none."),
        ],
        ..READ
    },
    run: arop,
    subcommands: &[],
};

#[derive(Clone, Copy, Debug)]
enum Operation<'a> {
    Numeric(fn(LongDouble, LongDouble) -> LongDouble),
    Bitwise(fn(i64, i64) -> i64),
    /// Counts the elements that equal a value, or all elements.
    Count(Option<&'a [u8]>),
}

fn parse_operation<'a>(args: &mut Args<'a>) -> Result<Operation<'a>, CommandError> {
    let operation = match &args.bytes()?.to_ascii_uppercase()[..] {
        b"SUM" => Operation::Numeric(|sum, next| sum + next),
        b"MIN" => Operation::Numeric(|least, next| if next < least { next } else { least }),
        b"MAX" => Operation::Numeric(|most, next| if next > most { next } else { most }),
        b"AND" => Operation::Bitwise(|bits, next| bits & next),
        b"OR" => Operation::Bitwise(|bits, next| bits | next),
        b"XOR" => Operation::Bitwise(|bits, next| bits ^ next),
        b"USED" => Operation::Count(None),
        b"MATCH" if args.left() == 1 => Operation::Count(args.next()),
        b"MATCH" => return Err(CommandError::text("ERR MATCH requires a value argument")),
        _ => return Err(CommandError::text("ERR unknown operation")),
    };
    if args.left() == 0 { Ok(operation) } else { Err(CommandError::Arity("arop".into())) }
}

fn arop(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let range = IndexRange::parse(args)?;
    let operation = parse_operation(args)?;
    let elements = range.elements(cx.keys.read::<Array>(key)?).map(|(_, element)| element);
    match operation {
        Operation::Numeric(combine) => match elements.filter_map(number::parse).reduce(combine) {
            Some(result) => cx.reply.bulk(result.to_general()),
            None => cx.reply.null(),
        },
        Operation::Bitwise(combine) => {
            match elements.filter_map(|element| number::parse(element)?.truncate()).reduce(combine)
            {
                Some(result) => cx.reply.integer(result),
                None => cx.reply.null(),
            }
        }
        Operation::Count(value) => {
            let matches = elements.filter(|&element| value.is_none_or(|value| value == element));
            cx.reply.integer(count(matches.count()));
        }
    }
    Ok(())
}
