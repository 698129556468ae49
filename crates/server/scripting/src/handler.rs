//! The request handler of the script that this thread is running, through which native functions reach the host.

use crate::dialect::Dialect;
use crate::heap::{Exit, Frame};
use crate::native::Args;
use crate::raise::Outcome;
use crate::request::{CommandRequest, Request};
use mlua::{Lua, Value};
use scoped_tls_hkt::scoped_thread_local;

scoped_thread_local!(static mut HANDLER: for<'a> &'a mut dyn RequestHandler);

/// Handles the requests of the running script.
pub trait RequestHandler {
    /// Handles a request that does not involve a command.
    fn perform(
        &mut self,
        lua: &Lua,
        request: Request,
        dialect: Dialect,
        args: &Args,
    ) -> Outcome<Value>;

    /// Handles a request whose arguments are a command.
    fn command<'h>(
        &mut self,
        frame: &Frame<'h>,
        request: CommandRequest,
        dialect: Dialect,
    ) -> Outcome<Exit<'h>>;

    /// Returns whether the script must stop now.
    fn must_stop(&mut self) -> bool;

    /// See [`crate::Host::reserve`].
    fn reserve(&mut self, _grown_bytes: usize, _bytes: usize) -> bool {
        true
    }
}

/// Runs `script` while `handler` handles its requests.
pub fn set<T>(handler: &mut dyn RequestHandler, script: impl FnOnce() -> T) -> T {
    HANDLER.set(handler, script)
}

/// Passes the handler to `action`. Returns `None` if no script is running.
pub fn with<T>(action: impl FnOnce(&mut dyn RequestHandler) -> T) -> Option<T> {
    HANDLER.is_set().then(|| HANDLER.with(|handler| action(handler)))
}

/// Returns whether the running script must stop now.
#[allow(clippy::redundant_closure_for_method_calls, reason = "the method is not general enough")]
pub fn must_stop() -> bool {
    with(|handler| handler.must_stop()) == Some(true)
}
