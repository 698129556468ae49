//! The redirection for a key whose slot a placement rule determines.
//!
//! A cluster client would send such a key to the wrong node again and again. So its MOVED or ASK error is wrapped in one that
//! explains the cause, which only Redoubt's tools unwrap.

/// The text that precedes the redirection.
pub const PLACEMENT_ERROR: &str = "PLACEMENT A placement rule determines the slot of this key, and cluster clients do not apply \
                                   those rules. Connect to the endpoint, or use a hash tag: ";

/// Returns the redirection in `error` if it is a wrapped one, and otherwise `error`.
pub fn unwrap_redirection(error: &str) -> &str {
    error.strip_prefix(PLACEMENT_ERROR).unwrap_or(error)
}
