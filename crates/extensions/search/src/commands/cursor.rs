//! FT.CURSOR.

use crate::arguments::parse;
use crate::authorization::Permissions;
use crate::error::Error;
use crate::index::Index;
use crate::state::State;
use crate::value::Value;
use engine::connections::login::Identity;
use engine::{Args, CommandError, CommandResult, Context};

/// Reads the name of an index and the ID of a cursor.
fn name_and_id<'a>(args: &mut Args<'a>) -> Result<(&'a [u8], u64), CommandError> {
    Ok((args.bytes()?, parse(args.bytes()?).ok_or_else(|| CommandError::text("Bad cursor ID"))?))
}

pub(super) fn read(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let ((name, id), state) = (name_and_id(args)?, State::of(cx.node)?);
    let mut count = None;
    if args.take_token("COUNT") {
        let given = parse(args.bytes()?).filter(|&count| count > 0);
        count = Some(given.ok_or_else(|| CommandError::text("Bad value for COUNT"))?);
    }
    args.end()?;
    state.index(cx.keys.db, name).ok_or_else(|| Error::no_index(name))?;
    // The rows are those of the cursor's index, whichever index the request names.
    let (node, db, permissions) = (cx.node, cx.keys.db, Permissions::of(cx, args.request()));
    let authorize = |index: &Index, opened_as: &Identity| {
        if index.db != db {
            return Err(Error::no_cursor(id));
        }
        if opened_as.rule_lists().eq(cx.session.info.login.identity().rule_lists()) {
            return Ok(());
        }
        // A row can combine many keys, so it cannot be filtered again under other rules.
        permissions.check_read(node, &index.definition())
    };
    Ok(state.cursors.read(
        id,
        &cx.session.info.login.name(),
        count,
        authorize,
        cx.budget,
        &mut cx.reply,
    )?)
}

pub(super) fn delete(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let (_, id) = name_and_id(args)?;
    if !State::of(cx.node)?.cursors.remove(id, &cx.session.info.login.name()) {
        return Err(CommandError::text("Cursor does not exist"));
    }
    cx.reply.ok();
    Ok(())
}

pub(super) fn collect(cx: &mut Context<'_>, _: &mut Args<'_>) -> CommandResult {
    Value::from(State::of(cx.node)?.cursors.remove_idle()).write(&mut cx.reply);
    Ok(())
}
