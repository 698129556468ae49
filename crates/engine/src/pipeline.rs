//! The pipeline: lookup, gates, key routing, locks, handler, effects, unlock.
//!
//! A [`Worker`] is one thread's way into the engine. Its loop prepares requests in windows
//! ([`prepare`]: syntax, slot and hash only), then executes them in order, prefetching ahead, between
//! `enter` and `leave`. Everything about the session is read when a command runs, so that SELECT or
//! AUTH in the middle of a pipeline acts on what follows.

mod account;
mod apply;
mod aside;
mod call;
mod caller;
mod exec;
mod followed;
mod forward;
mod forward_reply;
mod migrate;
mod open_slots;
mod refusal;
mod run;
mod script;
mod serve;
mod slot_keys;
mod switchover;
mod trial;
mod window;
mod worker;

pub use apply::Applied;
pub use window::{Stop, Window};
pub use worker::Worker;

use crate::args::Request;
use crate::command::{CommandTable, Registered};
use crate::keys::Place;

/// A request after phase 2: what it names and where its first key lives.
#[derive(Clone, Copy, Debug)]
pub struct Prepared {
    /// The command, if there is one of that name.
    pub command: Option<&'static Registered>,
    /// The word of the first key, 0 if there is none.
    pub key_word: u32,
    /// The first key's place.
    pub place: Place,
    /// The next request names the same command.
    is_followed: bool,
}

impl Prepared {
    /// Notes which request runs next.
    #[inline]
    pub fn note_next(&mut self, next: &Prepared) {
        let index = |prepared: &Prepared| prepared.command.map(|command| command.index);
        self.is_followed = index(self) == index(next);
    }

    /// The first key of `request`, for which this was prepared, and its place.
    #[inline]
    fn first<'a>(&self, request: Request<'a>) -> Option<(&'a [u8], Place)> {
        (self.key_word > 0).then(|| (request.word(self.key_word as usize), self.place))
    }
}

/// Looks a request up and works out where its first key lives.
#[inline]
pub fn prepare(table: &CommandTable, request: Request<'_>) -> Prepared {
    prepare_placing(table, request, Place::of)
}

/// As [`prepare`], for somebody who finds a key's `place` in another way.
#[inline]
fn prepare_placing(
    table: &CommandTable,
    request: Request<'_>,
    place: impl FnOnce(&[u8]) -> Place,
) -> Prepared {
    let command = table.resolve(request);
    let mut prepared =
        Prepared { command, key_word: 0, place: Place::default(), is_followed: false };
    if let Some(command) = command
        && (1..request.len()).contains(&command.first_key)
    {
        prepared.place = place(request.word(command.first_key));
        prepared.key_word = u32::try_from(command.first_key).unwrap_or(0);
    }
    prepared
}

#[cfg(test)]
mod tests;
