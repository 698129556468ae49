//! COMMAND GETKEYS and GETKEYSANDFLAGS: find the keys among a command's arguments.

use super::catalog::Catalog;
use engine::args::OwnedRequest;
use engine::{Args, CommandError, CommandResult};
use resp::reply::Writer;
use spec::{Flag, KeyFlag, KeySpec};

/// A key and its access flags.
type KeyWithFlags = (Vec<u8>, Vec<KeyFlag>);

fn find(catalog: Catalog<'_>, args: &mut Args<'_>) -> Result<Vec<KeyWithFlags>, CommandError> {
    let words = std::iter::from_fn(|| args.next());
    let owned = OwnedRequest::from_arguments(words);
    let request = owned.request();
    let command = catalog
        .table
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

pub(super) fn get_keys(
    catalog: Catalog<'_>,
    reply: &mut Writer<'_>,
    args: &mut Args<'_>,
) -> CommandResult {
    let found = find(catalog, args)?;
    reply.array(found.len());
    for (key, _) in &found {
        reply.bulk(key);
    }
    Ok(())
}

pub(super) fn get_keys_and_flags(
    catalog: Catalog<'_>,
    reply: &mut Writer<'_>,
    args: &mut Args<'_>,
) -> CommandResult {
    let found = find(catalog, args)?;
    reply.array(found.len());
    for (key, flags) in found {
        reply.array(2);
        reply.bulk(key);
        reply.set(flags.len());
        for flag in flags {
            reply.simple(flag.name());
        }
    }
    Ok(())
}
