//! LMOVEM and BLMOVEM: move several elements from one list to another.
//!
//! All elements are popped before the first is pushed, also within one list. The move is replicated as a pop and a
//! push, so that replicas older than Redis 8.10 can apply it.
//!
//! Source: Redis 8.10 documentation.

use super::lmove::LMOVE;
use super::{ENDS, end_of, limits, pop_name, popped, pushed};
use crate::numkeys::positive;
use crate::waiting::{wait, wait_time};
use engine::changes::{Change, ListEdit};
use engine::connections::blocking::TimeoutReply;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use values::list::End;
use values::{Kind, List};

const HOW_MANY: Arg = Arg::block(
    "how-many",
    &[
        Arg::one_of(
            "selector",
            &[Arg::integer("count").token("COUNT"), Arg::integer("exactly").token("EXACTLY")],
        ),
        Arg::one_of("ordering", &[Arg::word("obo", "OBO"), Arg::word("bulk", "BULK")]),
    ],
)
.optional();

/// LMOVEM.
pub const LMOVEM: Command = Command {
    spec: CommandSpec {
        name: "lmovem",
        since: "8.10.0",
        summary: "Moves up to, or exactly, a number of elements from one end of a list to one end of another.",
        complexity: "O(N) in the elements moved.",
        args: &[
            Arg::key("source"),
            Arg::key("destination"),
            Arg::one_of("wherefrom", ENDS),
            Arg::one_of("whereto", ENDS),
            HOW_MANY,
        ],
        reply: &[
            ReplyShape::Array("The elements, in their order in the destination."),
            ReplyShape::Null("The source has too few elements."),
        ],
        ..LMOVE.spec
    },
    run: lmovem,
    subcommands: &[],
};

/// BLMOVEM.
pub const BLMOVEM: Command = Command {
    spec: CommandSpec {
        name: "blmovem",
        summary: "Moves elements from one list to another, or blocks until enough are available.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::Blocking],
        args: &[
            Arg::key("source"),
            Arg::key("destination"),
            Arg::one_of("wherefrom", ENDS),
            Arg::one_of("whereto", ENDS),
            Arg::double("timeout"),
            HOW_MANY,
        ],
        reply: &[
            ReplyShape::Array("The elements, in their order in the destination."),
            ReplyShape::Null("The timeout expired."),
        ],
        ..LMOVEM.spec
    },
    run: blmovem,
    subcommands: &[],
};

#[derive(Clone, Copy, Debug)]
struct Move<'a> {
    source: &'a [u8],
    destination: &'a [u8],
    from: End,
    to: End,
    count: usize,
    is_exact: bool,
    /// BULK: the elements keep their relative order.
    keeps_order: bool,
}

impl<'a> Move<'a> {
    /// Parses the keys and ends, for a move of one element.
    fn parse(args: &mut Args<'a>) -> Result<Move<'a>, CommandError> {
        let source = args.key()?;
        let destination = args.key()?;
        let (from, to) = (end_of(args.bytes()?)?, end_of(args.bytes()?)?);
        Ok(Move { source, destination, from, to, count: 1, is_exact: false, keeps_order: false })
    }

    /// Parses the optional number of elements and their order.
    fn with_options(mut self, args: &mut Args<'_>) -> Result<Move<'a>, CommandError> {
        if args.left() == 3 {
            self.is_exact = args.take_token("EXACTLY");
            if !self.is_exact && !args.take_token("COUNT") {
                return Err(CommandError::Syntax);
            }
            self.count = positive(args, "ERR count should be greater than 0")?;
            self.keeps_order = !args.take_token("OBO") && args.take_token("BULK");
        }
        args.end().map(|()| self)
    }

    /// Returns the elements in the order in which they are pushed. Returns none if the source has too few.
    fn elements(&self, cx: &mut Context<'_>) -> Result<Vec<Vec<u8>>, CommandError> {
        let mut elements = Vec::new();
        let list = cx.keys.peek_at::<List>(self.source)?;
        let Some(list) = list.filter(|list| !self.is_exact || list.len() >= self.count) else {
            return Ok(elements);
        };
        if let values::ListRef::Large(list) = list {
            // The elements are copied into the destination and the reply.
            cx.budget.reserve_if_large(3 * list.bytes_at(self.from, self.count))?;
        }
        let visit = |item: structures::Item<'_>| {
            elements.push(item.to_vec());
            elements.len() < self.count
        };
        match self.from {
            End::Left => list.walk(0, visit),
            End::Right => list.walk_back(list.len() - 1, visit),
        }
        // Popping and pushing at the same end reverses the order.
        if self.keeps_order && self.from == self.to {
            elements.reverse();
        }
        Ok(elements)
    }

    /// Moves the elements and replies with them. Returns false, without replying, if the source has too few.
    fn run(&self, cx: &mut Context<'_>) -> Result<bool, CommandError> {
        let elements = self.elements(cx)?;
        if elements.is_empty() {
            return Ok(false);
        }
        cx.keys.peek_at::<List>(self.destination)?;
        cx.keys.declare(self.source, || [Change::List(ListEdit::Pop(self.from, elements.len()))]);
        cx.keys
            .declare(self.destination, || [Change::List(ListEdit::Push(self.to, elements.len()))]);
        // Pushing first keeps a single list, and its expiry, in existence. The popped elements are then at the other
        // end, or directly after the pushed ones.
        let limits = limits(cx);
        let count = elements.len();
        let is_in_place = self.source == self.destination && self.from == self.to;
        cx.keys.edit_or_create::<List, ()>(self.destination, |list| {
            if is_in_place {
                list.remove_at(self.from, count, limits);
            }
            for element in &elements {
                list.push(self.to, element, limits);
            }
            Ok(())
        })?;
        let mut is_emptied = false;
        if !is_in_place {
            let edited = cx.keys.edit::<List, ()>(self.source, |list| {
                list.remove_at(self.from, count, limits);
                Ok(())
            })?;
            is_emptied = edited.is_some_and(|edited| edited.removed);
        }
        cx.changed(self.destination, pushed(self.to), count, false);
        cx.changed(self.source, popped(self.from), 0, is_emptied);
        self.log(cx, &elements, is_in_place);
        cx.reply.array(count);
        match self.to {
            End::Left => elements.iter().rev().for_each(|element| cx.reply.bulk(element)),
            End::Right => elements.iter().for_each(|element| cx.reply.bulk(element)),
        }
        Ok(true)
    }

    fn log(&self, cx: &mut Context<'_>, elements: &[Vec<u8>], is_in_place: bool) {
        let db = cx.keys.db;
        if is_in_place {
            // Popping every element would delete the key with its expiry.
            for (popped_as, element) in (1..).zip(elements.iter().rev()) {
                let index = if self.to == End::Left { popped_as - 1 } else { -popped_as };
                let mut digits = itoa::Buffer::new();
                cx.effects.log_instead(
                    db,
                    &[b"LSET", self.source, digits.format::<i64>(index).as_bytes(), element],
                );
            }
            return;
        }
        let name: &[u8] = if self.to == End::Left { b"LPUSH" } else { b"RPUSH" };
        let push = [name, self.destination].into_iter().chain(elements.iter().map(Vec::as_slice));
        cx.effects.log_instead(db, &push.collect::<Vec<_>>());
        let count = elements.len().to_string();
        cx.effects.log_instead(db, &[pop_name(self.from), self.source, count.as_bytes()]);
    }
}

fn lmovem(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let request = Move::parse(args)?.with_options(args)?;
    if !request.run(cx)? {
        cx.reply.null_array();
    }
    Ok(())
}

fn blmovem(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let request = Move::parse(args)?;
    let timeout = wait_time(args.bytes()?, cx.now)?;
    if !request.with_options(args)?.run(cx)? {
        wait(cx, args.request(), Kind::List, &[request.source], timeout, TimeoutReply::NullArray);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn elements_move_one_by_one_or_in_bulk() {
        let mut server = Server::new();
        server.table(&[
            ("rpush l 1 2 3 4 5 6", "6"),
            ("lmovem l m left left count 2 obo", r#"["2", "1"]"#),
            ("lmovem l m left left exactly 5 bulk", "nil"),
            ("lmovem l m right right exactly 2 bulk", r#"["5", "6"]"#),
            ("blmovem l m right left 0", r#"["4"]"#),
            ("lmovem l m left right count 9 bulk", r#"["3"]"#),
            ("exists l", "0"),
            ("lmovem l m left right count 2 bulk", "nil"),
            ("lmovem m m left left exactly 2 obo", r#"["2", "4"]"#),
            ("lmovem m m right right count 3 obo", r#"["3", "6", "5"]"#),
            ("lmovem m m left right count 2 bulk", r#"["2", "4"]"#),
            ("lrange m 0 -1", r#"["1", "3", "6", "5", "2", "4"]"#),
            ("lmovem m l left left count 0 obo", "-ERR count should be greater than 0"),
            ("lmovem m l left left count 1", "-ERR syntax error"),
            ("lmovem m l left left count 1 other", "-ERR syntax error"),
        ]);
        server.check_replica();
    }
}
