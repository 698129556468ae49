//! The request pipeline: lookup, admission checks, key routing, locks, handler, effects, unlock.
//!
//! A [`Worker`] is one thread's handle to the engine. Its event loop prepares requests in batches ([`prepare`] handles
//! only syntax, slot and hash), then executes them in order between `enter` and `leave`, prefetching ahead. Session
//! state is read only when a command runs, so `SELECT` or `AUTH` in the middle of a pipeline affects the requests that
//! follow.

mod account;
mod apply;
mod batch;
mod call;
mod caller;
mod cold_keys;
mod debugger;
mod deferral;
mod exec;
mod fan_out;
mod forward;
mod health_check;
mod internal;
mod key_checks;
mod listener_keys;
mod migrate;
mod open_slots;
mod refusal;
mod role_change;
mod run;
mod script;
mod script_thread;
mod serve;
mod slot_keys;
mod speculative;
mod switchover;
mod worker;

pub use crate::node::APPLY_THREADS_MAX;
pub use apply::ApplyResult;
pub use batch::{InputCursor, PendingRequest, RequestBatch, Stop};
pub use deferral::UNRESERVED_REQUEST_BYTES;
pub use internal::InternalClient;
pub use listener_keys::ListenerKeys;
pub use worker::Worker;

use crate::args::Request;
use crate::command::{CommandEntry, CommandTable};
use crate::keys::KeyLocation;

/// A prepared request: its command and the location of its first key.
#[derive(Clone, Copy, Debug)]
pub struct PreparedRequest {
    /// The command, or `None` if the name is unknown.
    pub command: Option<&'static CommandEntry>,
    /// The argument index of the first key, or 0 if there is none.
    pub key_index: u32,
    /// The location of the first key.
    pub location: KeyLocation,
    /// The next request names the same command.
    next_is_same: bool,
}

impl PreparedRequest {
    /// Records whether the next request uses the same command.
    #[inline]
    pub fn note_next(&mut self, next: &PreparedRequest) {
        let index = |prepared: &PreparedRequest| prepared.command.map(|command| command.index);
        self.next_is_same = index(self) == index(next);
    }

    /// Returns whether the placement rules have changed since the request was prepared, outside of its request batch.
    #[inline]
    fn is_outdated(&self) -> bool {
        self.location.rules_version != keyspace::Slot::rules_version() && self.key_index > 0
    }

    /// Returns the first key and its location. `request` must be the request that was prepared.
    #[inline]
    fn first<'a>(&self, request: Request<'a>) -> Option<(&'a [u8], KeyLocation)> {
        (self.key_index > 0).then(|| (request.argument(self.key_index as usize), self.location))
    }
}

/// Looks up a request's command and computes the location of its first key.
#[inline]
pub fn prepare(table: &CommandTable, request: Request<'_>) -> PreparedRequest {
    prepare_with(table, request, KeyLocation::of)
}

/// Like [`prepare`], with a custom function to locate the key.
#[inline]
fn prepare_with(
    table: &CommandTable,
    request: Request<'_>,
    location: impl FnOnce(&[u8]) -> KeyLocation,
) -> PreparedRequest {
    let command = table.resolve(request);
    let mut prepared = PreparedRequest {
        command,
        key_index: 0,
        location: KeyLocation::default(),
        next_is_same: false,
    };
    if let Some(command) = command
        && (1..request.len()).contains(&command.first_key)
    {
        prepared.location = location(request.argument(command.first_key));
        prepared.key_index = u32::try_from(command.first_key).unwrap_or(0);
    }
    prepared
}

#[cfg(test)]
mod tests;
