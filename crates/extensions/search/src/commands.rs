//! The command table, and the lookup of the index that a command names.

mod aggregate;
mod cursor;
mod define;
mod hybrid;
mod info;
mod inspect;
mod profile;
mod search;
mod suggest;
mod table;
mod terms;

use crate::arguments::Arguments;
use crate::clock::Clock;
use crate::cluster;
use crate::cursors::{CursorOptions, Cursors};
use crate::error::{Error, Result};
use crate::execution::{Query, execute};
use crate::index::Index;
use crate::round::Round;
use crate::selection::Common;
use crate::state::State;
use conf::Settings;
use engine::connections::client::ClientInfo;
use engine::{Args, CommandResult, Context};
use std::sync::Arc;
pub(crate) use table::ALL;

/// An index, and what else a query is parsed with.
struct Target<'a> {
    index: Arc<Index>,
    state: &'a State,
    settings: &'a Settings,
    is_resp3: bool,
    client: Arc<ClientInfo>,
    clock: Clock<'a>,
}

/// Parks the request while this node asks the other shards for their indexes. Returns whether it did.
fn awaits_refresh(cx: &mut Context<'_>, state: &State) -> bool {
    let waits = cx.may_block()
        && !cx.session.is_replaying
        && cluster::has_peers(cx.node)
        && state.coordinator.refresh(cx.node);
    if waits {
        cx.postpone();
    }
    waits
}

impl<'a> Target<'a> {
    /// Looks up the index that the next argument names. Returns `None` if the request is parked.
    fn find(cx: &mut Context<'a>, args: &mut Args<'_>) -> Result<Option<Target<'a>>> {
        // This starts the measurement of the request's memory.
        cx.budget.check()?;
        let state = State::of(cx.node)?;
        let name = args.bytes()?;
        match state.index(cx.keys.db, name) {
            Some(index) => Ok(Some(Target {
                index,
                state,
                settings: cx.node.settings(),
                is_resp3: cx.reply.is_resp3(),
                client: Arc::clone(&cx.session.info),
                clock: Clock::untimed(cx.budget),
            })),
            None if awaits_refresh(cx, state) => Ok(None),
            None => Err(Error::no_index(name)),
        }
    }

    fn common(&self) -> Common {
        Common::new(self.index.definition(), self.settings, self.is_resp3)
    }

    /// Parses the options of WITHCURSOR.
    fn cursor(&self, arguments: &mut Arguments<'_>) -> Result<(Arc<Cursors>, CursorOptions)> {
        Ok((
            Arc::clone(&self.state.cursors),
            CursorOptions::parse(arguments, &self.index, self.settings, &self.client.login)?,
        ))
    }
}

/// Runs a command whose first argument is an index.
fn query<Q: Query + 'static>(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    parse: fn(&Target<'_>, Arguments<'_>) -> Result<Q>,
) -> CommandResult {
    let request = args.request();
    let words = args.request().arguments();
    let Some(target) = Target::find(cx, args)? else { return Ok(()) };
    let mut arguments = Arguments(&words[2..]);
    let round =
        if cx.session.fan_out.is_some() { Round::parse(&mut arguments)? } else { Round::Complete };
    let query = parse(&target, arguments)?;
    execute(cx, request, target.index, Box::new(query), round)
}
