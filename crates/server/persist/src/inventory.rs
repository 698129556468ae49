//! The file inventory: a small file next to the snapshot that lists the files this server wrote. At startup, it reveals
//! files that were added externally.
//!
//! ```text
//! note 2a3b18de6ca3f1d8c400                           file ID of the inventory itself
//! manifest 2a3c18de6ca3f1d8c400 1797638399987         file ID of the AOF manifest, and its modification time
//!                                                     in Unix milliseconds
//! snapshot 2a3d18de6ca3f1d8c400 1797638399987 4711 9f3a01c2     the same for the snapshot, then its length and
//! end                                                           the checksum of its first bytes
//! ```
//!
//! Files are identified by their file system ID ([`disk::FileMetadata::id`]). In a copy of the directory, where the
//! inventory's own ID does not match, they are identified by their contents. Without creation times, the copy of the
//! inventory can get the ID of the original, so its timestamps must be those of an untouched file too.
//!
//! Before a snapshot is renamed into place, it is listed together with the one it replaces, so the inventory is correct
//! whenever the process exits. Afterwards the old snapshot stays listed by its contents only, because a copy of the
//! directory made during a save may contain the old snapshot and the new inventory. A truncated inventory is ignored.

use crate::append_only;
use base::Millis;
use base::disk::{self, Disk, FileId};
use conf::Settings;
use crc::{CRC_32_ISCSI, Crc};
use std::fmt::Write as _;
use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The number of leading bytes that are checksummed. They include the replication ID, the offset and the creation time.
const HEAD_BYTES: u64 = 4096;
/// The maximum number of bytes read from an inventory.
const INVENTORY_BYTES_MAX: u64 = 4096;

static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISCSI);

/// The ID and modification time of a file. If both are unchanged, the file is unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct State {
    id: FileId,
    written: Millis,
}

impl State {
    fn of(status: disk::FileMetadata) -> State {
        State { id: status.id, written: status.written }
    }

    fn matches(self, other: State) -> bool {
        self.id.matches(other.id) && self.written == other.written
    }
}

/// The fingerprint of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fingerprint {
    state: State,
    /// The length of the file and the checksum of its first bytes.
    bytes: (u64, u32),
}

impl Fingerprint {
    /// Returns the fingerprint of the file at `path`, or `None` if it does not exist.
    fn of(disk: &dyn Disk, path: &Path) -> io::Result<Option<Fingerprint>> {
        let file = match disk.read_stored(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut head = Vec::new();
        file.take(HEAD_BYTES).read_to_end(&mut head)?;
        let status = disk.metadata(path)?;
        let bytes = (status.bytes, CRC.checksum(&head));
        Ok(Some(Fingerprint { state: State::of(status), bytes }))
    }
}

/// The contents of an inventory.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Inventory {
    /// The ID of the file that the inventory was written to.
    id: FileId,
    manifest: Option<State>,
    snapshots: Vec<Fingerprint>,
}

impl Inventory {
    /// Reads the inventory at `path`. Returns `None` if it is missing or incomplete.
    fn read(disk: &dyn Disk, path: &Path) -> Option<Inventory> {
        let mut text = String::new();
        disk.read_stored(path).ok()?.take(INVENTORY_BYTES_MAX).read_to_string(&mut text).ok()?;
        Inventory::parse(&text)
    }

    /// Returns the snapshot that preceded the one identified by `bytes`, with a state that matches no file.
    fn replaced_by(self, bytes: Option<(u64, u32)>) -> Option<Fingerprint> {
        let replaced = self.snapshots.into_iter().find(|noted| Some(noted.bytes) != bytes)?;
        Some(Fingerprint { state: State::default(), ..replaced })
    }

    /// Returns the latest modification time of the listed files.
    fn last_written(&self) -> Option<Millis> {
        let states = self.snapshots.iter().map(|listed| listed.state).chain(self.manifest);
        states.map(|state| state.written).max()
    }

    fn parse(text: &str) -> Option<Inventory> {
        let mut lines = text.strip_suffix("end\n")?.lines();
        let id = |token: &str| u128::from_str_radix(token, 16).ok().map(FileId);
        let mut note = Inventory {
            id: id(lines.next()?.strip_prefix("note ")?)?,
            manifest: None,
            snapshots: vec![],
        };
        for line in lines {
            let tokens: Vec<&str> = line.split(' ').collect();
            let state =
                State { id: id(tokens.get(1)?)?, written: Millis(tokens.get(2)?.parse().ok()?) };
            match tokens[..] {
                ["manifest", _, _] => note.manifest = Some(state),
                ["snapshot", _, _, length, checksum] => {
                    let bytes = (length.parse().ok()?, u32::from_str_radix(checksum, 16).ok()?);
                    note.snapshots.push(Fingerprint { state, bytes });
                }
                _ => return None,
            }
        }
        Some(note)
    }

    fn text(&self) -> String {
        let mut text = format!("note {:x}\n", self.id.0);
        // Writing to a string cannot fail.
        if let Some(State { id: FileId(id), written }) = self.manifest {
            let _ = writeln!(text, "manifest {id:x} {}", written.0);
        }
        for Fingerprint { state: State { id: FileId(id), written }, bytes: (length, checksum) } in
            &self.snapshots
        {
            let _ = writeln!(text, "snapshot {id:x} {} {length} {checksum:08x}", written.0);
        }
        text + "end\n"
    }
}

/// Returns the path of the inventory for the snapshot configured in `settings`.
pub fn path(settings: &Settings) -> PathBuf {
    Path::new(&settings.dir.string()).join(format!("redoubt.{}.note", settings.dbfilename.string()))
}

/// Returns the path of the configured snapshot.
pub fn snapshot(settings: &Settings) -> PathBuf {
    Path::new(&settings.dir.string()).join(settings.dbfilename.string())
}

/// Durably records the current files, and the file at `next` if it is about to become the snapshot.
///
/// # Errors
/// Returns any I/O error.
pub fn note(settings: &Settings, disk: &Arc<dyn Disk>, next: Option<&Path>) -> io::Result<()> {
    let present = Fingerprint::of(&**disk, &snapshot(settings))?;
    let path = path(settings);
    let other = match next {
        Some(next) => Fingerprint::of(&**disk, next)?,
        None => Inventory::read(&**disk, &path)
            .and_then(|before| before.replaced_by(present.map(|present| present.bytes))),
    };
    let manifest = append_only::directory(settings, disk).manifest_metadata().map(State::of);
    // The old file may belong to another user and be unwritable. It does not exist on the first run.
    let _ = disk.remove(&path);
    let mut file = disk.create_unencrypted(&path)?;
    let id = disk.metadata(&path)?.id;
    let note = Inventory { id, manifest, snapshots: present.into_iter().chain(other).collect() };
    file.write_all(note.text().as_bytes())?;
    file.sync()?;
    disk.sync_directory(Path::new(&settings.dir.string()))
}

/// The origin of the snapshot in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// There is no inventory, or the AOF is not the one that the server wrote.
    Unknown,
    /// The server wrote the snapshot.
    Server,
    /// The snapshot was added externally.
    External {
        /// If the directory may be a copy, the latest modification time in the inventory. The server ran until at least
        /// then, whereas the times of the files may be those of the copy.
        before_copy: Option<Millis>,
    },
}

/// Determines the origin of the snapshot configured in `settings`.
///
/// # Errors
/// Returns an error if the snapshot cannot be read.
pub fn origin(settings: &Settings, disk: &Arc<dyn Disk>) -> io::Result<Origin> {
    let path = path(settings);
    let Some(note) = Inventory::read(&**disk, &path) else { return Ok(Origin::Unknown) };
    let Some(fingerprint) = Fingerprint::of(&**disk, &snapshot(settings))? else {
        return Ok(Origin::Unknown);
    };
    let status = disk.metadata(&path)?;
    let is_copy = !status.id.matches(note.id);
    let is_unique = status.id.is_unique() && note.id.is_unique();
    let may_be_copy = is_copy || !is_unique && status.changed != status.written;
    // In the original directory, a snapshot is recognized by its ID and time, and in a copy by its contents. If it is
    // unknown which of the two this is, either match counts.
    let is_same = |known: &Fingerprint| {
        may_be_copy && known.bytes == fingerprint.bytes
            || !is_copy && known.state.matches(fingerprint.state)
    };
    let manifest = append_only::directory(settings, disk).manifest_metadata().map(State::of);
    // An unknown snapshot counts as restored unless the manifest has been replaced too. In a copy, the manifest has a
    // new ID in any case, and cannot be compared.
    let has_same_aof = is_copy
        || manifest.is_none_or(|found| note.manifest.is_some_and(|known| known.matches(found)));
    Ok(if note.snapshots.iter().any(is_same) {
        Origin::Server
    } else if has_same_aof {
        Origin::External { before_copy: note.last_written().filter(|_| may_be_copy) }
    } else {
        Origin::Unknown
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::disk::memory::MemoryDisk;

    const IN_PLACE: Origin = Origin::External { before_copy: None };

    #[test]
    fn detects_whether_the_server_wrote_the_snapshot() {
        let memory = MemoryDisk::default();
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        let settings = Settings::default();
        settings.dir.set(b"/d"[..].into());
        let put = |name: &str, bytes: &[u8]| memory.put(&Path::new("/d").join(name), bytes);
        let check = |expected: Origin, what: &str| {
            assert_eq!(origin(&settings, &disk).unwrap(), expected, "{what}");
        };
        put("dump.rdb", b"REDIS0010 old");
        check(Origin::Unknown, "without a note");
        note(&settings, &disk, None).unwrap();
        check(Origin::Server, "noted");
        let next = Path::new("/d/temp-1.rdb");
        let target = Path::new("/d/dump.rdb");
        put("temp-1.rdb", b"REDIS0010 new");
        note(&settings, &disk, Some(next)).unwrap();
        check(Origin::Server, "before a save takes its name");
        disk.rename(next, target).unwrap();
        check(Origin::Server, "after it has");
        note(&settings, &disk, None).unwrap();
        check(Origin::Server, "at the end of a save");
        put("dump.rdb", b"REDIS0010 new");
        check(IN_PLACE, "another file with the same bytes");
        put("appendonlydir/appendonly.aof.manifest", b"");
        check(Origin::Unknown, "the append-only file was put there too");
        note(&settings, &disk, None).unwrap();
        // The manifest is the newest file that this inventory lists.
        let manifest = Path::new("/d/appendonlydir/appendonly.aof.manifest");
        let before_copy = Some(disk.metadata(manifest).unwrap().written);
        put("dump.rdb", b"REDIS0010 new");
        check(IN_PLACE, "next to the AOF listed in the inventory");
        put("redoubt.dump.rdb.note", &memory.bytes(&path(&settings)).unwrap());
        check(Origin::Server, "a copy of the directory");
        put("dump.rdb", b"REDIS0010 old");
        check(Origin::Server, "a copy of the directory that was taken during the save");
        put("dump.rdb", b"REDIS0010 other");
        check(Origin::External { before_copy }, "other bytes in a copy of the directory");
    }

    /// The packaged binary of 0.4.0 recorded no creation times either.
    #[test]
    fn an_inventory_without_creation_times_distinguishes_a_restore_from_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(disk::SystemDisk);
        let settings = Settings::default();
        settings.dir.set(dir.path().as_os_str().as_encoded_bytes().into());
        std::fs::write(snapshot(&settings), b"REDIS0010").unwrap();
        note(&settings, &disk, None).unwrap();
        let path = path(&settings);
        let mut old = Inventory::read(&*disk, &path).unwrap();
        old.id.0 &= u128::MAX << 64;
        old.snapshots[0].state.id.0 &= u128::MAX << 64;
        std::fs::write(&path, old.text()).unwrap();
        assert_eq!(origin(&settings, &disk).unwrap(), Origin::Server);
        let copy = dir.path().join("copy");
        std::fs::copy(snapshot(&settings), &copy).unwrap();
        std::fs::rename(copy, snapshot(&settings)).unwrap();
        assert_eq!(origin(&settings, &disk).unwrap(), IN_PLACE);
        // This is what `cp -a` leaves if the copy of the inventory reuses its inode.
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(origin(&settings, &disk).unwrap(), Origin::Server);
        std::fs::write(snapshot(&settings), b"REDIS0012").unwrap();
        let before_copy = Some(old.snapshots[0].state.written);
        assert_eq!(origin(&settings, &disk).unwrap(), Origin::External { before_copy });
    }

    #[test]
    fn truncated_or_invalid_inventory_is_ignored() {
        let complete = "note 2a3b\nmanifest 2a3c 1797638399987\nsnapshot 2a3d 1797638399988 4711 9f3a01c2\nend\n";
        let state = |id, written| State { id: FileId(id), written: Millis(written) };
        let fingerprint =
            Fingerprint { state: state(0x2a3d, 1_797_638_399_988), bytes: (4711, 0x9f3a_01c2) };
        let manifest = Some(state(0x2a3c, 1_797_638_399_987));
        let note = Inventory { id: FileId(0x2a3b), manifest, snapshots: vec![fingerprint] };
        assert_eq!(note.text(), complete);
        assert_eq!(Inventory::parse(complete), Some(note));
        for length in 0..complete.len() {
            assert_eq!(Inventory::parse(&complete[..length]), None, "{length}");
        }
        for text in
            ["end\n", "note x\nend\n", "note 1\nsnapshot 1 2\nend\n", "note 1\nx 1 1\nend\n"]
        {
            assert_eq!(Inventory::parse(text), None, "{text}");
        }
    }
}
