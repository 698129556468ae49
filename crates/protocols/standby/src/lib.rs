//! The rules of active-passive replication between regions, without I/O. The server and `redoubt region` share them.
//!
//! Each shard of a passive region has a *standby primary*. Its sentinels or cluster treat it as the primary, while it
//! replicates from its *source*, the primary of the same shard in the active region. See `README.md`.

mod claims;
mod decision;
mod fencing;
mod fields;
mod pairing;
mod progress;
mod report;
mod state;
#[cfg(test)]
mod tests;

pub use claims::{Claims, SlotChange};
pub use decision::{Refusal, SyncPlan, decide};
pub use fencing::{FenceRequest, FenceStep};
pub use fields::{ParseError, parse_addresses};
pub use pairing::counterpart;
pub use progress::Progress;
pub use report::{LinkReport, Report};
pub use state::{ActivePassiveState, PEERS_MAX};
