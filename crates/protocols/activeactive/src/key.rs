//! The rules for one key.
//!
//! A [local] write updates the key's records and becomes an operation. Other regions [apply](mod@apply) it, or
//! [repeat](edit) it if it is an edit. In a full sync, they [join] the state of the key instead. Both ways store their
//! results through an [editor]. A [sweep] deletes the records that all regions have confirmed.

mod apply;
mod edit;
mod editor;
mod join;
mod local;
mod rejoin;
mod sweep;

pub use local::record;
pub use sweep::{Sweep, Verdict};

pub(crate) use apply::apply;
pub(crate) use edit::Cause;
pub(crate) use editor::{Outcome, Receiver};
pub(crate) use join::{Join, State};
pub(crate) use rejoin::Rejoin;
