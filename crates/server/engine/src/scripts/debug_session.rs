//! Script debugging sessions (`SCRIPT DEBUG`).
//!
//! A debugged script takes its connection out of the event loop, and the connection closes when the script finishes.
//! The server provides the thread and the client's input ([`ProcessService::debug_script`]). The `scripting` crate
//! implements the stepping, and `pipeline/debugger.rs` implements key access.
//!
//! [`ProcessService::debug_script`]: crate::services::ProcessService::debug_script

use crate::args::OwnedRequest;
pub use scripting::DebuggerInput;
use std::time::Duration;

/// The debugging mode requested with `SCRIPT DEBUG`.
#[derive(Clone, Debug)]
pub struct DebugRequest {
    /// The script has exclusive access and its changes persist. Otherwise it works on copies of the keys.
    pub is_synchronous: bool,
    /// The `EVAL` request with which the connection leaves its event loop.
    pub request: Option<OwnedRequest>,
}

/// The client of a debugging session.
pub trait Console {
    /// Sends replies. A client that no longer accepts them counts as disconnected.
    fn send(&mut self, replies: &[u8]);

    /// Returns the client's next input, if it arrives within the timeout.
    fn receive(&mut self, timeout: Duration) -> Option<DebuggerInput>;
}
