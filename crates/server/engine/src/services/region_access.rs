//! The access of clients to a primary with active-active replication.

/// Whether a primary serves its data, which may lack writes that the other regions have confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegionAccess {
    /// Commands run.
    Open,
    /// This cluster node has had no slots so far. Only commands for newly assigned slots wait.
    NoSlots,
    /// Commands that access data wait.
    Delayed,
    /// Commands that access data fail with `LOADING`.
    Refused,
}
