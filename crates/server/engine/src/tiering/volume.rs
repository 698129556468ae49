//! The share of a volume that the tier may use if snapshots or the append-only file are on it too.
//!
//! Those files contain the entire dataset, and each is replaced only after its successor is complete. The share leaves room for that
//! even if the tier and the memory are full and the values do not compress.

use super::Tier;
use crate::node::Node;
use conf::Settings;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

/// The percentage of the volume that is divided.
const USABLE_PERCENT: u64 = 95;
/// The tier gets at least the volume divided by this number, even if no snapshot of a full memory would fit.
const SHARE_DIVISOR_MAX: u64 = 16;

/// The relation between the volumes of the tier and of `dir`.
#[derive(Debug, Default)]
pub(super) struct Volume {
    /// The value of `dir` that was last examined. Another volume is not accessed again, because it may hang.
    dir: Option<String>,
    is_shared: bool,
    /// Whether the configured size fitted into that volume when it was first measured. Files of others do not revoke it later.
    is_configured: Option<bool>,
    has_logged: bool,
}

impl Volume {
    /// Returns the size to which the files of `tier` are limited for the sake of persistence.
    pub(super) fn share_bytes(&mut self, tier: &Tier, node: &Node) -> Option<u64> {
        let settings = node.settings();
        let percent = Some(persistence_percent(settings)).filter(|&percent| percent > 0)?;
        let dir = settings.dir.string();
        if !self.is_shared_with(tier, &dir) {
            return None;
        }
        let system = rustix::fs::statvfs(tier.store.directory())
            .ok()
            .filter(|system| system.f_blocks > 0)?;
        let stats = tier.store.stats();
        let used_bytes =
            stats.file_bytes.load(Relaxed) + persisted_bytes(settings, Path::new(&dir));
        let volume_bytes =
            system.f_bavail.saturating_mul(system.f_frsize).saturating_add(used_bytes);
        let usable_bytes = volume_bytes / 100 * USABLE_PERCENT;
        let memory_bytes = node.memory().process().maxmemory_bytes();
        let share = divide(usable_bytes, memory_bytes, percent);
        // A size that leaves room is the administrator's division, which may rely on compression.
        let is_configured =
            *self.is_configured.get_or_insert(tier.store.limit_bytes() < usable_bytes);
        if share < tier.store.limit_bytes() && !std::mem::replace(&mut self.has_logged, true) {
            log(share, is_configured);
        }
        // These servers cannot refuse data.
        let must_grow = node.data().is_loading() || node.role().is_replica();
        let needed =
            if must_grow { stats.live_bytes.load(Relaxed) / 4 * 5 + memory_bytes } else { 0 };
        (!is_configured).then_some(share.max(needed))
    }

    fn is_shared_with(&mut self, tier: &Tier, dir: &str) -> bool {
        if self.dir.as_deref() != Some(dir) {
            let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
            self.is_shared = device(Path::new(dir)) == device(tier.store.directory());
            self.dir = Some(dir.to_owned());
            self.is_configured = None;
        }
        self.is_shared
    }
}

fn log(share_bytes: u64, is_configured: bool) {
    let megabytes = share_bytes >> 20;
    if is_configured {
        tracing::warn!(
            "Tiered storage shares the volume of dir, and may leave no room for snapshots and the AOF. Lower the size in \
             storage-provider to {megabytes} MB, or use another volume"
        );
    } else {
        tracing::info!(
            "Tiered storage shares the volume of dir, so it is limited to {megabytes} MB to leave room for snapshots and the AOF"
        );
    }
}

/// Returns the peak size of the files in `dir`, as a percentage of the dataset.
fn persistence_percent(settings: &Settings) -> u64 {
    let saves = !settings.save.get().is_empty() || !settings.snapshot_cron.is_empty();
    let snapshots = if saves { 200 } else { 0 };
    let growth = settings.auto_aof_rewrite_percentage.count();
    // The commands of a rewrite are converted from a temporary snapshot.
    let conversion = if settings.aof_use_rdb_preamble.get() { 0 } else { 100 };
    snapshots + if settings.appendonly.get() { 200 + growth + conversion } else { 0 }
}

/// Returns the largest tier that fits into `volume_bytes` next to `percent` of itself and of `memory_bytes`.
fn divide(volume_bytes: u64, memory_bytes: u64, percent: u64) -> u64 {
    let rest = volume_bytes.saturating_sub((memory_bytes / 100).saturating_mul(percent));
    (rest / (100 + percent) * 100).max(volume_bytes / SHARE_DIVISOR_MAX)
}

/// Returns the size of the snapshot and the append-only file, including unfinished successors.
fn persisted_bytes(settings: &Settings, dir: &Path) -> u64 {
    let files = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let snapshot = settings.dbfilename.string();
    let snapshots = files(dir).filter(|file| {
        file.file_name().to_str().is_some_and(|name| name == snapshot || name.starts_with("temp-"))
    });
    let all = snapshots.chain(files(&dir.join(settings.appenddirname.string())));
    all.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
}
