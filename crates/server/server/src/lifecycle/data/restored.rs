//! Detects a snapshot that a user has restored, which takes precedence over the append-only file and other nodes.
//!
//! A snapshot counts as restored if three conditions hold:
//!
//! 1. The server recorded a different snapshot, or none, with this append-only file ([`inventory`]).
//! 2. It arrived after the last write to the append-only file, if that is enabled.
//! 3. It was not saved there by another server, such as Redis.
//!
//! Another server reveals itself by its requests in the append-only file, or by the [`Timestamps`] of the snapshot. Those
//! do not always distinguish a save from a copy, especially on NFS and other file systems without creation times. Either
//! file may then lack data that the user expects, so the server does not guess.

use aof::Directory;
use base::Millis;
use base::disk::{Disk, SystemDisk};
use conf::Settings;
use persist::inventory::{self, Origin};
use rdb::{Dialect, Fields};
use spec::REDIS_VERSION;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The Redis versions that this and earlier releases write to snapshots.
const REPORTED_VERSIONS: [&str; 2] = [REDIS_VERSION, "7.4.0"];

/// The tolerance for events that follow each other directly. A snapshot records its snapshot point in whole seconds.
const TOLERANCE: Millis = Millis(1_250);

/// How the snapshot came to be in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    /// Nothing shows that the snapshot has arrived since the server last ran.
    Earlier,
    /// Another server seems to have saved the snapshot there, or the append-only file was put there too. Nothing shows
    /// whether the two belong together.
    Save,
    /// A user has restored the snapshot.
    Restore,
    /// Another server wrote the snapshot after this one last ran, and may have done so there or elsewhere.
    SaveOrRestore,
}

/// The times that show how the snapshot of another server has arrived.
///
/// A save creates a file at the snapshot point, writes it, and renames it directly afterwards.
#[derive(Clone, Copy, Debug)]
struct Timestamps {
    /// The start of the second of the snapshot point.
    point: Millis,
    /// The creation of the file, if the file system records it.
    created: Option<Millis>,
    /// The last write to the file. A copy may have the time of the original.
    written: Millis,
    /// The last write, rename or change of owner of the file.
    changed: Millis,
    /// The last time that a file in the directory was created, renamed or deleted.
    directory_written: Millis,
}

impl Timestamps {
    fn arrival(self) -> Arrival {
        let is_near = |time: Millis, other: Millis| time.0.abs_diff(other.0) <= TOLERANCE.0;
        // No rename has followed the last write, so this is a copy, such as one over the previous snapshot.
        if self.directory_written < self.written {
            return Arrival::Restore;
        }
        // A rename sets both times. `chown` later changes only the first, and the creation of other files only the second.
        let renamed = self.changed.min(self.directory_written);
        let is_save = match self.created {
            Some(created) if !is_near(created, self.point) => return Arrival::Restore,
            // A later rename is either `mv` from another directory, or the end of a save with a slow fsync.
            Some(_) => is_near(renamed, self.written),
            // Without a creation time, a slow save has the times of a copy.
            None => is_near(renamed, self.point),
        };
        if is_save { Arrival::Save } else { Arrival::SaveOrRestore }
    }
}

/// Determines how the snapshot has arrived, given its metadata `fields` and the append-only file in `directory`.
///
/// # Errors
/// Returns an error if the files cannot be read.
pub(super) fn arrival(
    settings: &Settings,
    directory: &Directory,
    fields: &Fields,
) -> io::Result<Arrival> {
    let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
    let appended = if settings.appendonly.get() { directory.last_written()? } else { None };
    let file = disk.metadata(&inventory::snapshot(settings))?;
    if file.changed <= appended.unwrap_or_default() {
        return Ok(Arrival::Earlier);
    }
    let before_copy = match inventory::origin(settings, &disk)? {
        Origin::Server => return Ok(Arrival::Earlier),
        Origin::Unknown => return Ok(Arrival::Save),
        Origin::External { before_copy } => before_copy,
    };
    let noted = before_copy.unwrap_or(disk.metadata(&inventory::path(settings))?.written);
    // Another server can only have run in the directory after this one.
    let is_later = |point: &Millis| point.0 / 1000 >= noted.0 / 1000;
    let Some(point) = fields.created.filter(is_later).filter(|_| is_of_another(fields)) else {
        return Ok(Arrival::Restore);
    };
    if appended.is_some() && directory.is_continued_by_another()? {
        return Ok(Arrival::Save);
    }
    let timestamps = Timestamps {
        point,
        created: file.id.created(),
        written: file.written,
        changed: file.changed,
        directory_written: disk.metadata(Path::new(&settings.dir.string()))?.written,
    };
    Ok(match timestamps.arrival() {
        // Without an append-only file, there is no other data to choose.
        Arrival::SaveOrRestore if appended.is_none() => Arrival::Restore,
        // In a copy of the directory, a save has the times of a restore too.
        Arrival::Restore if appended.is_some() && before_copy.is_some() => Arrival::SaveOrRestore,
        arrival => arrival,
    })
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

    #[test]
    fn the_requests_of_another_server_are_distinguished_from_those_of_a_crash() {
        let select = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n";
        let ping = "*1\r\n$4\r\nPING\r\n";
        let sealed = format!("{select}{ping}#SUM:1a2b3c4d 0 0 {} 7\r\n", "a".repeat(40));
        for (what, log, expected) in [
            ("Redis has appended", format!("{sealed}{select}{ping}"), true),
            ("it has after a crash", format!("{sealed}{ping}{select}{ping}"), true),
            ("a crash", format!("{sealed}{ping}"), false),
            ("a shutdown", sealed.clone(), false),
            ("encryption", format!("\u{1}{select}"), false),
        ] {
            let memory = MemoryDisk::default();
            memory.put(Path::new("/d/appendonlydir/appendonly.aof.1.incr.aof"), log.as_bytes());
            let settings = Settings::default();
            settings.dir.set(b"/d"[..].into());
            let disk: Arc<dyn Disk> = Arc::new(memory);
            let directory = persist::append_only::directory(&settings, &disk);
            assert_eq!(directory.is_continued_by_another().unwrap(), expected, "{what}");
        }
    }

    #[test]
    fn timestamps_distinguish_a_save_from_a_copy() {
        use Arrival::{Restore, Save, SaveOrRestore};
        // The times at which the file was created, written and changed, and the directory was written, in tenths of a
        // second. The server exited in second 50, and the snapshot point is in second 100.
        for (what, times, expected, without_creation_times) in [
            ("a quick save", [1004, 1005, 1005, 1005], Save, Save),
            ("one begun in the second before", [999, 1001, 1001, 1001], Save, Save),
            ("one followed by `chown`", [1004, 1005, 3000, 1005], Save, Save),
            ("one followed by another file", [1004, 1005, 1005, 3000], Save, Save),
            ("a slow save", [1004, 1600, 1601, 1601], Save, SaveOrRestore),
            ("a slow fsync or `mv`", [1004, 1005, 1100, 1100], SaveOrRestore, SaveOrRestore),
            ("`mv` and `chown`", [1004, 1005, 3000, 1100], SaveOrRestore, SaveOrRestore),
            ("a small copy", [3000, 3000, 3000, 3000], Restore, SaveOrRestore),
            ("a large copy", [3000, 3100, 3100, 3000], Restore, Restore),
            ("`cp -p`", [3000, 1005, 3100, 3000], Restore, SaveOrRestore),
            ("a copy over the server's own", [490, 3000, 3000, 500], Restore, Restore),
            ("one made at once", [490, 1005, 1005, 500], Restore, Restore),
        ] {
            let [created, written, changed, directory_written] =
                times.map(|tenths| Millis(tenths * 100));
            let timestamps = Timestamps {
                point: Millis(100_000),
                created: Some(created),
                written,
                changed,
                directory_written,
            };
            assert_eq!(timestamps.arrival(), expected, "{what}");
            let timestamps = Timestamps { created: None, ..timestamps };
            assert_eq!(timestamps.arrival(), without_creation_times, "{what}");
        }
    }
}
