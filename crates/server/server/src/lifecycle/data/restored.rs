//! Detects a snapshot that a user has restored, which takes precedence over the append-only file and other nodes.
//!
//! A snapshot counts as restored if three conditions hold:
//!
//! 1. The server recorded a different snapshot, or none, with this append-only file ([`inventory`]).
//! 2. It arrived after the last write to the append-only file, if that is enabled.
//! 3. It was not saved there by another server, such as Redis.
//!
//! Another server reveals itself by its requests in the append-only file, or by a snapshot that has been in place since its
//! snapshot point. Creation times are not used, because NFS and other file systems record none.
//!
//! In case of doubt, the append-only file is loaded, as in Redis. Unless the snapshot was restored on purpose, the
//! append-only file contains all of its data and more. The snapshot is preserved nevertheless.

use aof::Directory;
use base::Millis;
use base::disk::{Disk, SystemDisk};
use conf::Settings;
use persist::inventory::{self, Origin};
use rdb::{Dialect, Fields};
use spec::REDIS_VERSION;
use std::io;
use std::sync::Arc;

/// The Redis versions that this and earlier releases write to snapshots.
const REPORTED_VERSIONS: [&str; 2] = [REDIS_VERSION, "7.4.0"];

/// The time from the start of the second of the snapshot point within which a small save is complete. A snapshot that arrives
/// later could just as well be a copy.
const QUICK_SAVE: Millis = Millis(1_250);

/// How the snapshot came to be in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    /// Nothing shows that the snapshot has arrived since the server last ran.
    Earlier,
    /// Another server seems to have saved the snapshot there.
    Save,
    /// A user has restored the snapshot.
    Restore,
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
    if file.changed <= appended.unwrap_or_default()
        || inventory::origin(settings, &disk)? != Origin::External
    {
        return Ok(Arrival::Earlier);
    }
    let noted = disk.metadata(&inventory::path(settings))?.written;
    // Another server can only have run in the directory after this one.
    let is_later = |point: &Millis| point.0 / 1000 >= noted.0 / 1000;
    let Some(point) = fields.created.filter(is_later).filter(|_| is_of_another(fields)) else {
        return Ok(Arrival::Restore);
    };
    let is_quick_save = file.changed >= point
        && file.changed.since(point) <= QUICK_SAVE
        && !inventory::has_listed_inode(settings, &*disk, file.id);
    let is_save = is_quick_save || appended.is_some() && directory.is_continued_by_another()?;
    Ok(if is_save { Arrival::Save } else { Arrival::Restore })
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
    fn a_snapshot_that_has_been_in_place_since_its_point_is_a_save() {
        for (what, age, is_renamed, expected) in [
            ("a save", 0, true, Arrival::Save),
            ("a copy over the server's own", 0, false, Arrival::Restore),
            ("a later copy", 2_000, true, Arrival::Restore),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let settings = Settings::default();
            settings.dir.set(dir.path().as_os_str().as_encoded_bytes().into());
            let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
            let snapshot = inventory::snapshot(&settings);
            std::fs::write(&snapshot, "own").unwrap();
            inventory::note(&settings, &disk, None).unwrap();
            let note = std::fs::File::open(inventory::path(&settings)).unwrap();
            note.set_modified(std::time::UNIX_EPOCH).unwrap();
            let target = if is_renamed { dir.path().join("temp-1.rdb") } else { snapshot.clone() };
            let file = std::fs::File::create(&target).unwrap();
            file.set_modified(std::time::UNIX_EPOCH).unwrap();
            std::fs::rename(target, &snapshot).unwrap();
            let mut fields = Fields::default();
            fields.created = Some(Millis(disk.metadata(&snapshot).unwrap().changed.0 - age));
            let directory = persist::append_only::directory(&settings, &disk);
            assert_eq!(arrival(&settings, &directory, &fields).unwrap(), expected, "{what}");
        }
    }
}
