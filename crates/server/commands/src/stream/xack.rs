//! XACK key group id [id ...]: acknowledges entries as processed.

use super::ids;
use engine::changes::{Change, Element};
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::stream::Stream;

/// XACK.
pub const XACK: Command = Command {
    spec: CommandSpec {
        name: "xack",
        since: "5.0.0",
        group: Group::Stream,
        summary: "Acknowledges entries, which removes them from the group's pending entries list.",
        complexity: "O(log N) per ID, where N is the number of pending entries in the group.",
        flags: &[Flag::Write, Flag::Fast, Flag::FreesMemory],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[Arg::key("key"), Arg::bytes("group"), Arg::bytes("id").multiple()],
        reply: &[ReplyShape::Integer("The number of pending entries acknowledged.")],
        ..CommandSpec::EMPTY
    },
    run: xack,
    subcommands: &[],
};

fn xack(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let group = cx.keys.read::<Stream>(key)?.and_then(|stream| stream.group(name));
    let Some(group) = group else {
        cx.reply.integer(0);
        return Ok(());
    };
    let ids = ids::rest(args)?;
    if !ids.iter().any(|id| group.is_unacknowledged(*id)) {
        cx.reply.integer(0);
        return Ok(());
    }
    cx.keys.declare(key, || [Change::Update(Element::Group(name))]);
    let edited = cx.keys.edit_unwatched(key, |stream| {
        let Some(group) = stream.group_mut(name) else { return Ok(0) };
        Ok(ids.iter().filter(|&&id| group.acknowledge(id)).count())
    })?;
    cx.effects.changed_silently();
    super::reply::write_count(&mut cx.reply, edited.map_or(0, |edited| edited.value));
    Ok(())
}
