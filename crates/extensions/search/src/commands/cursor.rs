//! FT.CURSOR.

use crate::arguments::{Bytes, parse};
use crate::authorization::Permissions;
use crate::clock::{Clock, Thread};
use crate::cursors::{Cursor, Rest, is_shard_id, shard_id};
use crate::error::{Code, Error, Result};
use crate::state::State;
use crate::table::Table;
use crate::value::Value;
use crate::workers::Rerun;
use base::lock::{Mutex, Rank};
use engine::args::Request;
use engine::budget::Budget;
use engine::connections::fan_out::{Merged, Merger};
use engine::{Args, CommandError, CommandResult, Context};
use resp::reply::Writer;
use std::sync::Arc;

/// The position of the ID among the arguments.
const ID: usize = 3;

/// Reads the name of an index and the ID of a cursor.
fn name_and_id<'a>(args: &mut Args<'a>) -> std::result::Result<(&'a [u8], u64), CommandError> {
    Ok((args.bytes()?, parse(args.bytes()?).ok_or_else(|| CommandError::text("Bad cursor ID"))?))
}

/// Takes the cursor `id` of a client, or with `is_shard` that of a shard.
fn take(cx: &Context<'_>, id: u64, is_shard: bool) -> Result<Option<Cursor>> {
    let cursors = &State::of(cx.node)?.cursors;
    let user = cx.session.info.login.name();
    Ok((is_shard_id(id) == is_shard).then(|| cursors.take(id, &user)).flatten())
}

fn lost() -> Error {
    Code::Generic
        .error("The cursor was lost on a shard, for example in a failover. Run the query again")
}

/// Runs FT.CURSOR READ. A shard receives `FT.CURSOR READ index id exchanges count`. An error closes the cursor.
pub(super) fn read(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let is_shard = cx.session.fan_out.take().is_some();
    let request = args.request();
    let (name, id) = name_and_id(args)?;
    let state = State::of(cx.node)?;
    let exchanges = is_shard.then(|| args.integer()).transpose()?;
    let mut count = None;
    if is_shard || args.take_token("COUNT") {
        let given = parse(args.bytes()?).filter(|&count| is_shard || count > 0);
        count = Some(given.ok_or_else(|| CommandError::text("Bad value for COUNT"))?);
    }
    args.end()?;
    state.index(cx.keys.db, name).ok_or_else(|| Error::no_index(name))?;
    let is_in_step =
        |cursor: &Cursor| exchanges.is_none_or(|count| count.cast_unsigned() == cursor.exchanges);
    let Some(mut cursor) = take(cx, id, is_shard)?.filter(is_in_step) else {
        // The cursor of a shard may have ended. A total of 0 reports that there is none.
        let clock = Clock::untimed(cx.budget);
        return Ok(if is_shard {
            Table::default().encode(&clock, &mut cx.reply)
        } else {
            Err(Error::no_cursor(id))
        }?);
    };
    authorize(cx, request, &cursor)?;
    cursor.options.count = count.unwrap_or(cursor.options.count);
    cx.unlock_shards();
    match (&cursor.rest, state.thread_of(cx)) {
        (Rest::Shards(1..), _) => {
            let merger = ShardRead {
                arguments: ShardRead::request(&cursor),
                cursor: Mutex::new(Rank::Leaf, Some(cursor)),
            };
            cx.fan_out_with(request, Arc::new(merger), |_, _| Err(lost().into()))
        }
        (Rest::Local(_), Thread::EventLoop) => {
            let waiter = cx.answer_later(request);
            let mut cursor = Some(cursor);
            // A read cannot start again, and is limited by its count or its timeout.
            state.workers.answer(cx.node, waiter, Rerun::Forbidden, move |budget, _, out| {
                reply(cursor.take().ok_or(Error::Busy)?, budget, Thread::Worker, out)
            });
            Ok(())
        }
        (_, thread) => Ok(reply(cursor, cx.budget, thread, &mut cx.reply)?),
    }
}

/// Checks that the client may read the rows of the cursor's index, whichever index the request names.
fn authorize(cx: &Context<'_>, request: Request<'_>, cursor: &Cursor) -> Result<()> {
    let index = cursor.index()?;
    if index.db != cx.keys.db {
        return Err(Error::no_cursor(cursor.id));
    }
    index.touch();
    if cursor.options.identity.rule_lists().eq(cx.session.info.login.identity().rule_lists()) {
        return Ok(());
    }
    // A row can combine many keys, so it cannot be filtered again under other rules.
    Permissions::of(cx, request).check_read(cx.node, &index.definition())
}

/// Writes the next page, and stores the cursor if it has more.
fn reply(
    mut cursor: Cursor,
    budget: &Budget<'_>,
    thread: Thread,
    out: &mut Writer<'_>,
) -> Result<()> {
    budget.check()?;
    let index = cursor.index()?;
    let count = cursor.options.count;
    let mut page = cursor.split_off(count);
    match &mut cursor.rest {
        Rest::Local(stream) => {
            page.rows.extend(stream.resume(&index, budget, thread, count - page.rows.len())?);
            page.total = page.total.and(Some(stream.total()));
        }
        Rest::Failed(error) => return Err(error.clone()),
        Rest::Nothing | Rest::Shards(_) => {}
    }
    let is_open = cursor.is_open();
    if is_shard_id(cursor.id) {
        cursor.exchanges += 1;
        let rows = page.rows.into_iter().map(|row| vec![row]).collect();
        Table { total: 1, rows, open_cursors: is_open.into(), ..Table::default() }
            .encode(&Clock::untimed(budget), out)?;
    } else {
        page.write_with_cursor(if is_open { cursor.id } else { 0 }, out);
    }
    // If the reply is discarded, the next read must not continue after its rows.
    budget.check()?;
    if is_open { State::of(budget.node())?.cursors.store(budget.node(), [cursor]) } else { Ok(()) }
}

/// Reads from the cursors of all shards. Every read of the client does that, so that none of them becomes idle.
struct ShardRead {
    arguments: [Bytes; 3],
    cursor: Mutex<Option<Cursor>>,
}

impl ShardRead {
    /// Returns the arguments from the ID on.
    fn request(cursor: &Cursor) -> [Bytes; 3] {
        let count = cursor.options.count.saturating_sub(cursor.page.rows.len());
        [shard_id(cursor.id), cursor.exchanges, count as u64]
            .map(|number| number.to_string().into())
    }
}

impl Merger for ShardRead {
    fn arguments(&self, mut arguments: Vec<Bytes>) -> Vec<Bytes> {
        arguments.splice(ID.., self.arguments.clone());
        arguments
    }

    fn needs_primaries(&self) -> bool {
        true
    }

    fn merge(
        &self,
        parts: Vec<resp::Value>,
        _: Request<'_>,
        budget: &Budget<'_>,
        out: &mut Writer<'_>,
    ) -> std::result::Result<Merged, CommandError> {
        let cursor = self.cursor.lock().take();
        let mut table = Table::default();
        parts.iter().try_for_each(|part| table.append(part, &Clock::untimed(budget)))?;
        let mut cursor = cursor
            .filter(|cursor| matches!(cursor.rest, Rest::Shards(open) if open == table.total))
            .ok_or_else(lost)?;
        cursor.extend(table.rows.into_iter().flatten());
        (cursor.rest, cursor.exchanges) = (Rest::Shards(table.open_cursors), cursor.exchanges + 1);
        reply(cursor, budget, Thread::Batch, out)?;
        Ok(Merged::Done)
    }
}

/// Deletes the cursors of all shards, which have this ID.
struct ShardDeletion(u64);

impl Merger for ShardDeletion {
    fn arguments(&self, mut arguments: Vec<Bytes>) -> Vec<Bytes> {
        arguments.splice(ID.., [self.0.to_string().into()]);
        arguments
    }

    fn needs_primaries(&self) -> bool {
        true
    }

    fn merge(
        &self,
        _: Vec<resp::Value>,
        _: Request<'_>,
        _: &Budget<'_>,
        out: &mut Writer<'_>,
    ) -> std::result::Result<Merged, CommandError> {
        out.ok();
        Ok(Merged::Done)
    }
}

pub(super) fn delete(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let is_shard = cx.session.fan_out.take().is_some();
    let (_, id) = name_and_id(args)?;
    let ok = |cx: &mut Context<'_>| {
        cx.reply.ok();
        Ok(())
    };
    match take(cx, id, is_shard)?.map(|cursor| cursor.rest) {
        Some(Rest::Shards(1..)) if cx.may_block() => {
            cx.fan_out_with(args.request(), Arc::new(ShardDeletion(shard_id(id))), |cx, _| ok(cx))
        }
        None if !is_shard => Err(CommandError::text("Cursor does not exist")),
        _ => ok(cx),
    }
}

pub(super) fn collect(cx: &mut Context<'_>, _: &mut Args<'_>) -> CommandResult {
    Value::from(State::of(cx.node)?.cursors.remove_idle()).write(&mut cx.reply);
    Ok(())
}
