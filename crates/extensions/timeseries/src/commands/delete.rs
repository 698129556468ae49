//! TS.DEL: deletes a range of samples, and updates the compactions.

use super::rows::{FROM, KEY, ROW, TO, command};
use crate::error::Error;
use crate::links::{self, Shared};
use crate::number::integer;
use crate::range::parse_range;
use engine::effects::Event;
use engine::{Args, Command, CommandResult, Context};
use spec::{CommandSpec, Flag, KeyFlag, KeySpec, ReplyShape};

pub(super) const DEL: Command = command(
    CommandSpec {
        name: "ts.del",
        since: "1.6.0",
        summary: "Deletes the samples between two timestamps from a time series.",
        complexity: "O(N) in the number of chunks in the range.",
        flags: &[Flag::Write, Flag::FollowsLinks],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Delete])],
        args: &[KEY, FROM, TO],
        reply: &[ReplyShape::Integer("The number of deleted samples.")],
        ..ROW
    },
    delete,
);

fn delete(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let range = parse_range(args.bytes()?, args.bytes()?)?;
    let series = Shared::of(cx.keys.peek(key).ok_or(Error::NoKey)?).ok_or(Error::WrongType)?;
    // Such a bucket cannot be aggregated again.
    let mut incomplete = series
        .rules
        .iter()
        .filter(|rule| rule.grid.bucket(*range.start()).first < series.retained_from());
    if incomplete.any(|rule| links::is_valid(&mut cx.keys, key, rule)) {
        return Err(Error::DeleteBeyondRetention.into());
    }
    drop(series);
    let deleted = links::delete(&mut cx.keys, key, &range)?;
    cx.effects.changed(cx.keys.db, key, Event::Extension(&"ts.del"));
    cx.reply.integer(integer(deleted));
    Ok(())
}
