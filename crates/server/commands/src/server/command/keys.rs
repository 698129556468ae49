//! COMMAND GETKEYS and GETKEYSANDFLAGS: find the keys among a command's arguments.

use engine::args::OwnedRequest;
use engine::{Args, CommandError, CommandResult, Context};
use spec::{Flag, KeyFlag, KeySpec};

/// A key and its access flags.
type KeyWithFlags = (Vec<u8>, Vec<KeyFlag>);

fn find(cx: &Context<'_>, args: &mut Args<'_>) -> Result<Vec<KeyWithFlags>, CommandError> {
    let words = std::iter::from_fn(|| args.next());
    let owned = OwnedRequest::from_arguments(words);
    let request = owned.request();
    let command = cx
        .node
        .table()
        .resolve(request)
        .ok_or_else(|| CommandError::text("ERR Invalid command specified"))?;
    if command.command.spec.keys.is_empty() {
        return Err(CommandError::text("ERR The command has no key arguments"));
    }
    if !command.fits(request.len()) {
        return Err(CommandError::text("ERR Invalid number of arguments specified for command"));
    }
    let flags = |spec: &KeySpec| spec.flags_of(request.len(), |at| request.argument(at));
    let found: Vec<KeyWithFlags> =
        command.keys(request).map(|(spec, key)| (key.to_vec(), flags(spec))).collect();
    if found.is_empty() && !command.flags.has(Flag::NoMandatoryKeys) {
        return Err(CommandError::text("ERR Invalid arguments specified for command"));
    }
    Ok(found)
}

pub(super) fn get_keys(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let found = find(cx, args)?;
    cx.reply.array(found.len());
    for (key, _) in &found {
        cx.reply.bulk(key);
    }
    Ok(())
}

pub(super) fn get_keys_and_flags(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let found = find(cx, args)?;
    cx.reply.array(found.len());
    for (key, flags) in found {
        cx.reply.array(2);
        cx.reply.bulk(key);
        cx.reply.set(flags.len());
        for flag in flags {
            cx.reply.simple(flag.name());
        }
    }
    Ok(())
}
