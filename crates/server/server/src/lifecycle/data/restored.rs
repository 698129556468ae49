//! Detects a snapshot that a user has restored, which takes precedence over the append-only file and other nodes.
//!
//! A snapshot counts as restored if three conditions hold:
//!
//! 1. The server recorded a different snapshot, or none, with this append-only file ([`inventory`]).
//! 2. It arrived after the last write to the append-only file, if that is enabled.
//! 3. It was not saved there by another server, such as Redis.
//!
//! In case of doubt, the append-only file is loaded, as in Redis. Unless the snapshot was restored on purpose, the
//! append-only file contains all of its data and more.

use aof::Directory;
use base::Millis;
use base::disk::{Disk, SystemDisk};
use conf::Settings;
use persist::inventory::{self, Origin};
use rdb::{Dialect, Fields};
use spec::REDIS_VERSION;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::SystemTime;

/// The Redis versions that this and earlier releases write to snapshots.
const REPORTED_VERSIONS: [&str; 2] = [REDIS_VERSION, "7.4.0"];

/// The timestamps of a file.
#[derive(Clone, Copy, Debug)]
struct Times {
    /// The creation time, if the file system records it.
    born: Option<Millis>,
    /// The modification time. A copy may have the time of the original.
    written: Millis,
    /// The time of the last write, rename or change of owner. It is never earlier than the file's arrival.
    changed: Millis,
}

impl Times {
    fn of(facts: &Metadata) -> Times {
        let millis = |time: io::Result<SystemTime>| {
            let since = time.ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
            u64::try_from(since.as_millis()).ok().map(Millis)
        };
        let changed = facts.ctime() * 1000 + facts.ctime_nsec() / 1_000_000;
        Times {
            born: millis(facts.created()),
            written: millis(facts.modified()).unwrap_or_default(),
            changed: Millis(u64::try_from(changed).unwrap_or(0)),
        }
    }

    /// Returns whether a server may have saved the snapshot in this directory, starting in the second `cut_s`, in which
    /// it would have created the file. This directory's server had stopped at `noted`, and the append-only file was
    /// last written at `appended`.
    fn are_of_save(self, cut_s: u64, noted: Millis, appended: Millis) -> bool {
        let is_begun_then = self.born.is_some_and(|born| {
            born > noted && (born.0 / 1000..=born.0 / 1000 + 1).contains(&cut_s)
        });
        is_begun_then && self.written > appended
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
    let times = Times::of(&fs::metadata(inventory::snapshot(settings))?);
    if times.changed <= appended || inventory::origin(settings, &disk)? != Origin::External {
        return Ok(false);
    }
    let noted = disk.metadata(&inventory::path(settings))?.written;
    let is_saved = |cut: Millis| times.are_of_save(cut.0 / 1000, noted, appended);
    Ok(!(is_of_another(fields) && fields.created.is_some_and(is_saved)))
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
    fn a_save_of_another_server_is_distinguished_from_a_copy() {
        // Creation and modification times in milliseconds, for a snapshot point in second 100. The server exited in
        // second 50, and another server wrote the append-only file until second 105.
        for (what, born, written, expected) in [
            ("a save", 100_400, 109_000, true),
            ("one that began at the end of the second before", 99_990, 109_000, true),
            ("a copy", 300_000, 300_100, false),
            ("a copy with its times", 300_000, 100_500, false),
            ("a copy made at once, and moved there later", 100_600, 100_601, false),
            ("a copy over the server's own", 49_000, 300_000, false),
        ] {
            let [born, written] = [born, written].map(Millis);
            let times = Times { born: Some(born), written, changed: written };
            let found = times.are_of_save(100, Millis(50_000), Millis(105_000));
            assert_eq!(found, expected, "{what}");
        }
    }
}
