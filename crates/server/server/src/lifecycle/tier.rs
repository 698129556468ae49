//! Checks the directory of tiered storage at startup, and enables it.

use super::error::{StartError, TierError};
use conf::{Settings, TierConfig};
use engine::Node;
use std::path::Path;
use std::sync::Arc;

/// Checks that the directory of tiered storage, if it is configured and exists, can be used.
pub(super) fn check(settings: &Settings) -> Result<(), StartError> {
    let Some(TierConfig { directory, .. }) = settings.tier() else { return Ok(()) };
    if directory.exists() && !directory.is_dir() {
        return Err(StartError::Tier(directory, TierError::NotDirectory));
    }
    if has_rocksdb(&directory) {
        return Err(StartError::Tier(directory, TierError::RocksDb));
    }
    Ok(())
}

/// Enables tiered storage if it is configured.
pub(super) fn start(node: &Arc<Node>) -> Result<(), StartError> {
    let settings = node.settings();
    let Some(config) = settings.tier() else { return Ok(()) };
    let failed = |cause| StartError::Tier(config.directory.clone(), cause);
    // The path must be absolute, because CONFIG SET dir changes the working directory.
    let directory = std::fs::create_dir_all(&config.directory)
        .and_then(|()| config.directory.canonicalize())
        .map_err(|error| failed(error.into()))?;
    node.start_tier(&TierConfig { directory: directory.clone(), ..config })
        .map_err(|error| failed(error.into()))?;
    let capacity = node.tier().map_or(0, |tier| tier.store().capacity_bytes());
    if node.persistence().disk().free_bytes(&directory).is_ok_and(|bytes| bytes == 0) {
        tracing::warn!(
            "The directory of tiered storage, {}, is full or in memory (tmpfs). Files in memory count \
             toward the limit of a container, which is then killed. Use a disk with free space",
            directory.display()
        );
    } else {
        let megabytes = capacity >> 20;
        tracing::info!("Tiered storage uses up to {megabytes} MB in {}", directory.display());
    }
    if !settings.storage_provider.get().is_empty() && !settings.tiered_prefix.get().is_empty() {
        tracing::warn!("tiered_prefix has no effect, because storage-provider is set. Remove one");
    }
    if config.limit_bytes.is_some_and(|limit| limit > capacity) {
        tracing::warn!(
            "The size in storage-provider exceeds the free space in {}",
            directory.display()
        );
    }
    if settings.maxmemory.get() == 0 {
        tracing::warn!("Tiered storage moves no values to disk until maxmemory is set");
    }
    if settings.tier_min_size.get() > settings.tier_max_size.get() {
        tracing::warn!(
            "Tiered storage moves no values to disk: tier-min-size exceeds tier-max-size"
        );
    }
    if settings.save.get().is_empty()
        && !settings.appendonly.get()
        && settings.snapshot_cron.is_empty()
    {
        tracing::warn!(
            "Tiered storage is not persistent: its data is lost when the server stops. To retain it, set \
             appendonly or save"
        );
    }
    Ok(())
}

fn has_rocksdb(directory: &Path) -> bool {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    directory.join("CURRENT").exists()
        && entries
            .into_iter()
            .any(|entry| entry.file_name().to_string_lossy().starts_with("MANIFEST-"))
}
