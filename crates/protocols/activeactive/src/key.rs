//! The rules for one key.
//!
//! A [local] write updates the key's records and becomes an operation. Other regions [apply](mod@apply) it, mostly [in
//! sequence](sequence), or [repeat](edit) it if it is an edit. A removal by expiry or eviction is a [lapse]. In a full sync,
//! they [join] the state of the key instead. Both ways store their results through an [editor]. A [sweep] deletes the records
//! that all regions have confirmed.

mod apply;
mod edit;
mod editor;
mod join;
mod lapse;
mod local;
mod rejoin;
mod sequence;
mod state;
mod sweep;

pub use local::{record, record_flush};
pub use sweep::{Sweep, Times, Verdict};

pub(crate) use apply::{Precedents, apply};
pub(crate) use edit::repeat;
pub(crate) use editor::{Outcome, Receiver};
pub(crate) use join::Join;
pub(crate) use rejoin::Rejoin;
pub(crate) use state::State;
