//! Detects a snapshot that a user has restored, which takes precedence over the append-only file and other nodes.
//!
//! A snapshot counts as restored if three conditions hold:
//!
//! 1. The server recorded a different snapshot, or none, with this append-only file ([`inventory`]).
//! 2. It arrived after the last write to the append-only file, if that is enabled.
//! 3. It was not saved there by another server, such as Redis.
//!
//! The creation time shows where a snapshot was saved. A file system that records none leaves only a narrower test: whether
//! another server has written the append-only file during the save, so that the snapshot lacks data.
//!
//! In case of doubt, the append-only file is loaded, as in Redis. Unless the snapshot was restored on purpose, the
//! append-only file contains all of its data and more.

use aof::Directory;
use base::Millis;
use base::disk::{Disk, FileMetadata, SystemDisk};
use conf::Settings;
use persist::inventory::{self, Origin};
use rdb::{Dialect, Fields};
use spec::REDIS_VERSION;
use std::io;
use std::sync::Arc;

/// The Redis versions that this and earlier releases write to snapshots.
const REPORTED_VERSIONS: [&str; 2] = [REDIS_VERSION, "7.4.0"];

/// The times from which a save in this directory is recognized.
#[derive(Clone, Copy, Debug)]
struct Times {
    /// The snapshot file. A copy may have the modification time of the original.
    file: FileMetadata,
    /// The second of the snapshot point.
    point_s: u64,
    /// The last write of the inventory.
    noted: Millis,
    /// The last write of the append-only file.
    appended: Millis,
}

impl Times {
    /// Returns whether another server may have saved the snapshot in `directory`'s parent. It would have created the file at
    /// the snapshot point.
    fn are_of_save(self, directory: &Directory) -> io::Result<bool> {
        if self.file.written <= self.appended {
            return Ok(false);
        }
        if let Some(created) = self.file.created {
            let created_s = created.0 / 1000;
            return Ok(created > self.noted && (created_s..=created_s + 1).contains(&self.point_s));
        }
        let is_overtaken = (self.noted.0 / 1000..=self.appended.0 / 1000).contains(&self.point_s);
        let is_in_doubt = is_overtaken && directory.has_unsealed_end()?;
        if is_in_doubt {
            tracing::warn!(
                "Loading the AOF in {} instead of the snapshot of another server, which may have been saved next to it. To \
                 restore the snapshot, stop the server, move that directory away and copy the snapshot again",
                directory.path().display()
            );
        }
        Ok(is_in_doubt)
    }
}

/// Returns whether a user has restored the snapshot, given its metadata `fields` and the append-only file in
/// `directory`.
///
/// # Errors
/// Returns an error if the metadata of the files cannot be read.
pub(super) fn is_restored(
    settings: &Settings,
    directory: &Directory,
    fields: &Fields,
) -> io::Result<bool> {
    let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
    let appended = if settings.appendonly.get() { directory.last_written()? } else { None };
    let appended = appended.unwrap_or_default();
    let file = disk.metadata(&inventory::snapshot(settings))?;
    if file.changed <= appended || inventory::origin(settings, &disk)? != Origin::External {
        return Ok(false);
    }
    let noted = disk.metadata(&inventory::path(settings))?.written;
    let Some(point) = fields.created.filter(|_| is_of_another(fields)) else { return Ok(true) };
    Ok(!Times { file, point_s: point.0 / 1000, noted, appended }.are_of_save(directory)?)
}

/// Returns whether a server other than Redoubt wrote the snapshot. The Redis version that Redoubt reports to clients
/// writes a newer format.
fn is_of_another(fields: &Fields) -> bool {
    let is_our_format =
        [Dialect::Redis, Dialect::Valkey].map(Dialect::version).contains(&fields.format);
    let version = fields.redis_version.as_deref();
    !is_our_format || !version.is_some_and(|version| REPORTED_VERSIONS.contains(&version))
}

/// Returns whether this server saved the snapshot after it last wrote the append-only file in `directory`.
///
/// # Errors
/// Returns an error if the metadata of the files cannot be read.
pub(super) fn is_saved_since(settings: &Settings, directory: &Directory) -> io::Result<bool> {
    let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
    let saved = disk.metadata(&inventory::snapshot(settings))?.written;
    let is_later = directory.last_written()?.is_some_and(|appended| saved > appended);
    Ok(is_later && inventory::origin(settings, &disk)? == Origin::Server)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::disk::memory::MemoryDisk;
    use std::path::Path;

    #[test]
    fn a_snapshot_of_another_server_is_detected() {
        for (head, version, expected) in [
            ("REDIS0010", REDIS_VERSION, false),
            ("VALKEY080", REDIS_VERSION, false),
            ("REDIS0010", "7.4.0", false),
            ("REDIS0010", "7.0.15", true),
            // The Redis version that Redoubt reports to clients.
            ("REDIS0012", REDIS_VERSION, true),
        ] {
            let len = u8::try_from(version.len()).unwrap();
            let field = [b"\xfa\x09redis-ver", &[len][..], version.as_bytes()].concat();
            let (fields, _) = Fields::of_head(&[head.as_bytes(), &field].concat()[..]);
            assert_eq!(is_of_another(&fields), expected, "{head} {version}");
        }
    }

    /// The server exited in second 50, and the append-only file, which contains `log`, was written until second 105.
    fn is_save(file: FileMetadata, point_s: u64, log: &str) -> bool {
        let memory = MemoryDisk::default();
        memory.put(Path::new("/d/appendonlydir/appendonly.aof.1.incr.aof"), log.as_bytes());
        let settings = Settings::default();
        settings.dir.set(b"/d"[..].into());
        let disk: Arc<dyn Disk> = Arc::new(memory);
        let times = Times { file, point_s, noted: Millis(50_000), appended: Millis(105_000) };
        times.are_of_save(&persist::append_only::directory(&settings, &disk)).unwrap()
    }

    #[test]
    fn a_save_of_another_server_is_distinguished_from_a_copy() {
        // Creation and modification times in milliseconds, for a snapshot point in second 100.
        for (what, created, written, expected) in [
            ("a save", 100_400, 109_000, true),
            ("one that began at the end of the second before", 99_990, 109_000, true),
            ("a copy", 300_000, 300_100, false),
            ("a copy with its times", 300_000, 100_500, false),
            ("a copy made at once, and moved there later", 100_600, 100_601, false),
            ("a copy over the server's own", 49_000, 300_000, false),
        ] {
            let file = FileMetadata {
                created: Some(Millis(created)),
                written: Millis(written),
                ..FileMetadata::default()
            };
            assert_eq!(is_save(file, 100, ""), expected, "{what}");
        }
    }

    #[test]
    fn without_creation_times_no_save_replaces_later_writes() {
        let requests = "*1\r\n$4\r\nPING\r\n".repeat(100);
        let sealed = format!("{requests}#SUM:1a2b3c4d 0 0 {} 7\r\n", "a".repeat(40));
        let continued = format!("{sealed}*1\r\n$4\r\nPING\r\n");
        for (what, point_s, log, expected) in [
            ("a save during which Redis has appended", 100, continued.as_str(), true),
            ("a snapshot that was taken before Redoubt shut down", 100, &sealed, false),
            ("the same with encryption", 100, "\u{1}encrypted", false),
            ("an old snapshot", 40, &continued, false),
            ("a snapshot that is newer than all writes", 106, &continued, false),
        ] {
            let file = FileMetadata { written: Millis(109_000), ..FileMetadata::default() };
            assert_eq!(is_save(file, point_s, log), expected, "{what}");
        }
    }
}
