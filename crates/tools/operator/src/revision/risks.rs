//! The changes of a manifest that need the user's consent.

use super::RunningPod;
use crate::consent::{Consent, DATA_LOSS, Refusal};
use crate::group::{Group, Member, Shape, sizes};
use crate::kinds::PLACEMENT_SETTING;
use crate::objects;

/// The token that lets clients connect without credentials.
pub const NO_AUTHENTICATION: &str = "no-authentication";
/// The token that moves the data from volumes into the pods.
const NO_STORAGE: &str = "no-storage";

/// The size of a server's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The bytes that count towards `maxmemory`, and those in tiered storage. It is 0 if the server has no keys.
    pub bytes: u64,
    /// The part of `bytes` that is in tiered storage.
    pub tier_bytes: u64,
    /// The server needs an encryption key to load its files.
    pub is_encrypted: bool,
    /// The highest index of a database with keys.
    pub last_database: u64,
    /// The server is a primary.
    pub is_primary: bool,
}

/// Checks the edit from `old` to `new`. Returning to the values of `good` needs no consent.
pub(super) fn of_edit(
    old: &Group,
    good: &Group,
    new: &Group,
    pods: &[RunningPod],
    consent: &Consent,
) -> Result<(), Refusal> {
    let loses = |has: fn(&Group) -> bool| has(old) && has(good) && !has(new);
    if loses(|group| group.password.is_some()) || loses(authenticates) {
        let consequence = "the change may let clients connect without credentials";
        consent.require(NO_AUTHENTICATION, consequence)?;
    }
    if loses(|group| group.claim.is_some()) {
        consent.require(NO_STORAGE, "without volumes, the data is lost with the last pod")?;
    }
    if loses(|group| group.loads_data_of(group)) {
        consent.require(
            NO_STORAGE,
            "without an AOF or snapshots, the data is lost with the last pod",
        )?;
    }
    let is_stored = || new.loads_data_of(good) && new.loads_data_of(old) && old.loads_data_of(old);
    if new.is_stopped && !old.is_stopped && !is_stored() && may_have_keys(pods) {
        let consequence = "stopping the group deletes its data, which is not saved on volumes";
        consent.require(DATA_LOSS, consequence)?;
    }
    if old.is_stopped && old.loads_data_of(old) && new.claim.is_some() && !new.loads_data_of(old) {
        let consequence = "with other persistence settings, the servers may not load their files; start the group first";
        consent.require(DATA_LOSS, consequence)?;
    }
    check_databases(old, new, pods)?;
    check_placement(old, new)?;
    check_encryption(old, new, pods, consent)?;
    // `maxmemory` applies at once to the pods that have the same limit, so it must be checked even if `good` is smaller.
    let is_revert = capacity(new) >= capacity(good) && pods.iter().all(|pod| pod.usage.is_none());
    if capacity(new) < capacity(old) && !is_revert || shards(new) < shards(old) {
        check_memory(old, new, capacity(new), pods, consent)?;
    }
    if shards(new) < shards(old) && capacity(good) < capacity(new) {
        check_memory(old, new, capacity(good), pods, consent).map_err(|refusal| {
            let remedy = "shards are removed before the servers get more memory, so add it in an earlier edit";
            Refusal { message: format!("{remedy}: {}", refusal.message), ..refusal }
        })?;
    }
    check_tiered_memory(old, new, pods, consent)
}

/// Checks that the rolling update from `good` to `new` may continue. The data may have grown since `new` was accepted.
pub(super) fn of_rollout(
    good: &Group,
    new: &Group,
    pods: &[RunningPod],
    consent: &Consent,
) -> Result<(), Refusal> {
    if pods.iter().all(|pod| pod.usage.is_none()) || capacity(new) >= capacity(good) {
        return Ok(());
    }
    let is_outdated = |member: &Member| {
        let pod = pods.iter().find(|pod| pod.name == member.name);
        pod.is_some_and(|pod| pod.template != objects::template(&objects::pod(new, member)))
    };
    if objects::version(good) == objects::version(new) || !new.members().iter().any(is_outdated) {
        return Ok(());
    }
    check_memory(good, new, capacity(new), pods, consent)
}

/// Refuses other placement rules for an existing cluster, whose nodes would ignore them.
fn check_placement(old: &Group, new: &Group) -> Result<(), Refusal> {
    let rules =
        |group: &Group| group.effective(PLACEMENT_SETTING, 0).cluster_initial_placement_rules.get();
    if !old.is_sharded() || rules(old) == rules(new) {
        return Ok(());
    }
    let message = "cannot change the placement rules in the manifest of an existing cluster; restore them, and run \
                   `redoubt cli --cluster set-placement` in one of its pods";
    Err(Refusal { reason: "InvalidManifest", message: message.to_owned() })
}

/// Refuses to remove a database that has keys. Consent would not help, because the servers could not load their data.
fn check_databases(old: &Group, new: &Group, pods: &[RunningPod]) -> Result<(), Refusal> {
    let last =
        pods.iter().filter_map(|pod| pod.usage).map(|usage| usage.last_database).max().unwrap_or(0);
    let count = |group: &Group| {
        if group.is_sharded() {
            group.effective("cluster-databases", 0).cluster_databases.count()
        } else {
            group.effective("databases", 0).databases.count()
        }
    };
    if last == 0 || count(new) > last || count(new) >= count(old) {
        return Ok(());
    }
    let message = format!(
        "cannot reduce the number of databases to {}: database {last} has keys; move or delete them first",
        count(new)
    );
    Err(Refusal { reason: "InvalidManifest", message })
}

/// Refuses to remove the key file while a server needs it to start.
fn check_encryption(
    old: &Group,
    new: &Group,
    pods: &[RunningPod],
    consent: &Consent,
) -> Result<(), Refusal> {
    let has_keys = |group: &Group| {
        group.operations.encryption.is_some() || group.has_setting("encryption-key-file")
    };
    if !has_keys(old) || has_keys(new) || new.claim.is_none() {
        return Ok(());
    }
    let reports =
        |member: &Member| pods.iter().any(|pod| pod.name == member.name && pod.usage.is_some());
    let encrypted = pods.iter().find(|pod| pod.usage.is_some_and(|usage| usage.is_encrypted));
    if encrypted.is_none()
        && !old.members().iter().all(|member| member.is_witness || reports(member))
    {
        return consent.require(
            DATA_LOSS,
            "a server that does not respond may need the encryption keys to load its files",
        );
    }
    encrypted.map_or(Ok(()), |pod| {
        let message = format!(
            "cannot remove the encryption keys: {} has encrypted files; add `plaintext` as the first line of the key file, \
             and restart the group",
            pod.name
        );
        Err(Refusal { reason: "InvalidManifest", message })
    })
}

/// Checks less memory in a group with tiered storage. A server does not report how much of its memory it could move there.
fn check_tiered_memory(
    old: &Group,
    new: &Group,
    pods: &[RunningPod],
    consent: &Consent,
) -> Result<(), Refusal> {
    let limit = memory(new);
    let usages = pods.iter().filter_map(|pod| pod.usage);
    let used = usages.map(|one| one.bytes.saturating_sub(one.tier_bytes)).max();
    if tier(new) == 0 || limit >= memory(old) || used.is_some_and(|bytes| bytes <= limit) {
        return Ok(());
    }
    let consequence = format!(
        "the change leaves a server {} MiB of memory, which may be less than it needs; keys cannot move to tiered storage, so it may \
         evict them or reject writes",
        limit >> 20
    );
    consent.require(&memory_token(limit, new), &consequence)
}

/// Checks that the data fits into the shards of `new` if each holds `limit` bytes.
fn check_memory(
    old: &Group,
    new: &Group,
    limit: u64,
    pods: &[RunningPod],
    consent: &Consent,
) -> Result<(), Refusal> {
    let usages = pods.iter().filter_map(|pod| pod.usage);
    let total: u64 = usages.clone().filter(|one| one.is_primary).map(|one| one.bytes).sum();
    // Slots are balanced before pods are replaced, but after `maxmemory` alone has changed.
    let spreads_first = shards(new) > shards(old) && new.memory_limit(0) != old.memory_limit(0);
    let needed = usages.map(|one| one.bytes).max().map(|largest| {
        let share = total.max(largest) / shards(new);
        if spreads_first { share } else { share.max(largest) }
    });
    let size = match needed {
        Some(bytes) if bytes > limit => format!("it needs {} MiB", bytes.div_ceil(1 << 20)),
        None if limit < u64::MAX => "no server reports the size of its data".to_owned(),
        _ => return Ok(()),
    };
    let consequence = format!(
        "the change leaves a server {} MiB for data, but {size}, so it may evict keys, reject writes or fail to start",
        limit >> 20
    );
    consent.require(&memory_token(limit, new), &consequence)
}

/// Returns the token that allows a limit of `bytes` in each shard.
pub(super) fn memory_token(bytes: u64, group: &Group) -> String {
    format!("memory={}", bytes.saturating_mul(shards(group)))
}

/// Returns the number of bytes of data that every server can hold.
pub(super) fn capacity(group: &Group) -> u64 {
    memory(group).saturating_add(tier(group))
}

fn memory(group: &Group) -> u64 {
    let limits = [0, 1].into_iter().flat_map(|place| {
        let maxmemory = group.effective("maxmemory", place).maxmemory.count();
        [Some(maxmemory).filter(|bytes| *bytes > 0), group.memory_limit(place)]
    });
    limits.flatten().min().unwrap_or(u64::MAX)
}

fn tier(group: &Group) -> u64 {
    match &group.flash {
        // Compaction and a full sync need 2.5 times the size of the values.
        Some(claim) => sizes::of_claim(claim).unwrap_or(0) / 5 * 2,
        None if group.has_setting("storage-provider") => u64::MAX,
        None => 0,
    }
}

pub(super) fn shards(group: &Group) -> u64 {
    match group.shape {
        Shape::Replicated { .. } => 1,
        Shape::Sharded { shards, .. } => shards.max(1).into(),
    }
}

pub(super) fn authenticates(group: &Group) -> bool {
    group.password.is_some()
        || group.users.is_some()
        || group.has_setting("user")
        || group.requires_client_certificates()
}

fn may_have_keys(pods: &[RunningPod]) -> bool {
    pods.iter().any(|pod| pod.usage.is_none_or(|usage| usage.bytes > 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::own;

    #[test]
    fn edits_that_the_running_servers_cannot_follow_are_refused() {
        let group = |rest: &str| own(&format!("{{storage: {{size: 1Gi}}, {rest}}}")).unwrap();
        let usage =
            Usage { bytes: 500 << 20, is_primary: true, is_encrypted: true, ..Usage::default() };
        for (old, new, cause) in [
            (
                "shards: 6, resources: {limits: {memory: 1Gi}}",
                "shards: 3, resources: {limits: {memory: 2Gi}}",
                "earlier edit",
            ),
            (
                "flash: {size: 9Gi}, settings: {maxmemory: 1gb}",
                "flash: {size: 90Gi}, settings: {maxmemory: 1000}",
                "`memory=1000`",
            ),
            ("servers: 3", "settings: {appendonly: 'no', save: ''}", "`no-storage`"),
            ("encryption: {secret: a}", "servers: 3", "has encrypted files"),
        ] {
            let (old, new) = (group(old), group(new));
            let pods: Vec<_> = (0..shards(&old))
                .map(|_| RunningPod { usage: Some(usage), ..RunningPod::default() })
                .collect();
            let refusal = of_edit(&old, &old, &new, &pods, &Consent::default()).expect_err(cause);
            assert!(refusal.message.contains(cause), "{refusal:?}");
            assert!(of_edit(&old, &old, &new, &[], &Consent::default()).is_err(), "{cause}");
        }
    }
}
