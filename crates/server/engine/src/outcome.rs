//! The outcome of a command for its connection.

/// The action that the event loop takes on a connection after a command.
#[derive(Debug, Default)]
pub enum Outcome {
    /// Continue with the next request.
    #[default]
    Done,
    /// The command did not run; try it again later, in order.
    Parked,
    /// The reply comes later (see [`crate::connections::session::Blocked`] in the session).
    Blocked,
    /// Send the pending output, then close.
    Close,
    /// Close at once, sending nothing more.
    Abort,
    /// Close at once, and report that the reply was too large.
    Overflow,
    /// Remove the connection from the event loop and pass it to the driver that the session names.
    Detach,
}
