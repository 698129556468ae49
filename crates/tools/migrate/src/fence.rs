//! Makes servers reject all writes, by requiring more replicas than they can have.
//!
//! Unlike a pause, this does not end by itself. Unlike the replica role, sentinels and the cluster bus do not undo it. The
//! fence is added to `min-replicas-to-write`, so lifting it restores the previous value without any stored state.

use crate::connection::Connection;
use crate::error::Result;
use crate::servers::Servers;

const REPLICAS: &str = "min-replicas-to-write";
const MAX_LAG: &str = "min-replicas-max-lag";
const FENCE: u64 = 1_000_000;

fn required_replicas(node: &mut Connection) -> Result<Option<u64>> {
    Ok(node.setting(REPLICAS)?.and_then(|count| count.parse().ok()))
}

/// The writes that a fence would stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// The servers do not permit a fence.
    Nothing,
    /// Before Redis 7.0, scripts ignore `min-replicas-to-write`.
    Commands,
    Everything,
}

/// Returns what a fence on all of `servers` would stop.
pub(crate) fn reach(servers: &mut Servers) -> Result<Reach> {
    let mut reach = Reach::Everything;
    for primary in &mut servers.primaries {
        if !is_possible(primary)? {
            return Ok(Reach::Nothing);
        }
        if primary.is_before_redis_7()? {
            reach = Reach::Commands;
        }
    }
    Ok(reach)
}

/// Returns whether `node` permits the commands of a fence.
fn is_possible(node: &mut Connection) -> Result<bool> {
    let Some(count) = required_replicas(node)? else { return Ok(false) };
    Ok(node.try_call(&["CONFIG", "SET", REPLICAS, &count.to_string()])?.is_ok())
}

/// Returns whether `node` has a fence, or `None` if it does not permit CONFIG GET.
pub(crate) fn is_set(node: &mut Connection) -> Result<Option<bool>> {
    Ok(required_replicas(node)?.map(|count| count >= FENCE))
}

pub(crate) fn set(node: &mut Connection) -> Result<()> {
    let mut count = required_replicas(node)?.unwrap_or(0) % FENCE;
    // A lag of 0 disables the requirement, as a count of 0 does.
    let is_disabled = node.setting(MAX_LAG)?.is_some_and(|lag| lag == "0");
    if is_disabled {
        count = 0;
    }
    node.call(&["CONFIG", "SET", REPLICAS, &(FENCE + count).to_string()])?;
    if is_disabled {
        node.call(&["CONFIG", "SET", MAX_LAG, "10"])?;
    }
    Ok(())
}

/// Lifts the fence, if there is one, also in the configuration file.
pub(crate) fn lift(node: &mut Connection) -> Result<()> {
    if let Some(count) = required_replicas(node)?.filter(|count| *count >= FENCE) {
        node.call(&["CONFIG", "SET", REPLICAS, &(count % FENCE).to_string()])?;
        node.rewrite_config()?;
    }
    Ok(())
}
