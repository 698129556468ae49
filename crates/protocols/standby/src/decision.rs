//! Decides whether a standby primary may replicate from a source.
//!
//! The passive region may be the only intact copy. A source can therefore replace its data without a user's consent
//! only after a failover in the source's own region.

use crate::report::Report;

/// How a standby primary syncs with an accepted source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncPlan {
    /// The source has all local writes. The sync is partial if its backlog reaches back far enough.
    Continue,
    /// A full sync, which drops nothing or only what the source has lost in a failover.
    Resync,
    /// A full sync that drops local data with a user's consent. A snapshot is saved first.
    Discard,
}

/// The reason why a standby primary does not replicate from a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Only one side is a cluster.
    #[error("only one of the regions is a cluster")]
    ClusterMode,
    /// The clusters have different numbers of shards.
    #[error("it has {remote} shards and this region has {local}; add or remove shards")]
    ShardCount {
        /// The number of local shards.
        local: usize,
        /// The number of shards of the source.
        remote: usize,
    },
    /// The regions have different numbers of databases.
    #[error(
        "it has {remote} databases and this region has {local}; set databases, or \
         cluster-databases in a cluster, to the same value"
    )]
    DatabaseCount {
        /// The number of local databases.
        local: u32,
        /// The number of databases of the source.
        remote: u32,
    },
    /// The clusters give keys different slots.
    #[error(
        "the regions have different placement rules; give this region those of the source with \
         redoubt cli --cluster set-placement"
    )]
    PlacementRules,
    /// A cluster is still being created, or has lost a shard.
    #[error("one of the clusters has unassigned slots")]
    UnassignedSlots,
    /// The source is the node itself.
    #[error("it belongs to this region")]
    SameRegion,
    /// The source is passive, and has nothing newer.
    #[error("it is passive or fenced; promote one of the regions")]
    Passive,
    /// The source has missed a promotion.
    #[error(
        "its generation {remote} is older than generation {local}; replicate from the promoted \
         region, or use --discard to drop the local data"
    )]
    OlderGeneration {
        /// The highest generation that the local node has seen.
        local: u64,
        /// The generation of the source.
        remote: u64,
    },
    /// The source has missed a failover in its own region.
    #[error("another server has replaced it as the primary")]
    Replaced,
    /// The source has restarted with older data or none.
    #[error(
        "it has restarted with less data than this region; promote this region, or use --discard \
         to drop the local data"
    )]
    LostData,
    /// The local node has writes that the source has never had.
    #[error(
        "this region has data that the source does not have; use --discard to save a snapshot and \
         drop the local data"
    )]
    Diverged,
}

/// Decides how `local` syncs with the primary `source`. The local report must be the older one, because both offsets
/// advance.
///
/// # Errors
/// Returns the reason why `local` must not replicate from `source`.
pub fn decide(local: &Report, source: &Report) -> Result<SyncPlan, Refusal> {
    if local.identity.node == source.identity.node {
        return Err(Refusal::SameRegion);
    }
    if local.shards.is_empty() != source.shards.is_empty() {
        return Err(Refusal::ClusterMode);
    }
    if let Some((local, remote)) = local.databases.zip(source.databases)
        && local != remote
    {
        return Err(Refusal::DatabaseCount { local, remote });
    }
    if local.rules != source.rules {
        return Err(Refusal::PlacementRules);
    }
    let is_prefix = local.is_prefix_of(source);
    if source.state.is_passive {
        // During a switchover, the old region is passive before the new one has its last writes.
        // A passive source is therefore accepted while it has further bytes, or the link that delivers them is still
        // up.
        let has_more = local.link.is_up || local.offset < source.offset;
        return if is_prefix && has_more { Ok(SyncPlan::Continue) } else { Err(Refusal::Passive) };
    }
    // A source has generation 0 until its first passive region is attached.
    let generation = source.state.generation.max(1);
    let is_same_group = local.identity.group == source.identity.group;
    // This check precedes the comparison of the data, because a replaced region can still be ahead in the same history.
    if generation < local.state.highest && !local.state.may_discard {
        return Err(Refusal::OlderGeneration { local: local.state.highest, remote: generation });
    }
    if is_prefix {
        return Ok(SyncPlan::Continue);
    }
    if !local.has_keys {
        return Ok(SyncPlan::Resync);
    }
    if local.state.may_discard {
        return Ok(SyncPlan::Discard);
    }
    // From here on, a sync would drop local data without consent. That is allowed only if the data came from this
    // generation of the source, and a failover in the source's region explains why the source no longer has it.
    let has_followed = local.state.generation == generation;
    if !has_followed {
        return Err(Refusal::Diverged);
    }
    // The local history has branched off the source's current one, so the source is the primary from before a failover.
    if is_same_group && local.history.replid2 == source.history.replid {
        return Err(Refusal::Replaced);
    }
    // A history that has no predecessor started with an empty dataset, and a reloaded one with a file that may be too
    // old. Either is a restart that has lost data. Any other history started with a promotion.
    let started_behind = source
        .history
        .second_offset
        .is_none_or(|branch| source.history.is_reloaded && branch < local.offset);
    match (started_behind, is_same_group) {
        (true, _) => Err(Refusal::LostData),
        (false, true) => Ok(SyncPlan::Resync),
        (false, false) => Err(Refusal::Diverged),
    }
}
