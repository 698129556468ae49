//! Makes a backup into files that a server starts with: an append-only file, whose base is the snapshot.

use crate::archive::{Backup, CRC, Part};
use crate::log;
use crate::store::Store;
use aof::{Directory, Manifest, Note, Records};
use base::Millis;
use base::disk::{Disk, SystemDisk};
use rdb::Fields;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::Path;
use std::sync::Arc;

/// Stock's names, which every server has that was told no others.
const DIRECTORY: &str = "appendonlydir";
const NAME: &str = "appendonly.aof";
/// Bytes copied at once.
const COPY_BYTES: usize = 256 << 10;

/// Why a backup could not be restored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    #[error("{0} is there already")]
    Occupied(String),
    #[error("{0} is damaged: its checksum does not match")]
    Damaged(String),
    #[error("cannot read {0}: {1}")]
    Store(String, io::Error),
    #[error("cannot write {0}: {1}")]
    Files(String, io::Error),
}

/// The backup that comes closest to `until`, and what of its log leads there.
///
/// That is the newest, unless its log begins late: what has changed while its snapshot was on its way is kept all at once
/// when that is whole. Until then the log of the one before leads further.
pub(crate) fn choose(backups: &[Backup], until: Millis) -> Option<(&Backup, &[Part])> {
    let reaches = |backup: &Backup, parts: &[Part]| {
        parts.last().map_or(backup.snapshot.offset, |part| part.to)
    };
    let mut chosen: Option<(&Backup, &[Part])> = None;
    for backup in backups.iter().filter(|backup| backup.snapshot.time <= until) {
        let count = backup.parts.iter().take_while(|part| part.time <= until).count();
        let parts = backup.parts.get(..count)?;
        let is_behind = chosen.is_some_and(|(before, leading)| {
            // Offsets say something within one history only.
            let is_same = [backup.snapshot.replid, backup.replid].contains(&before.replid);
            is_same && reaches(before, leading) > reaches(backup, parts)
        });
        if !is_behind {
            chosen = Some((backup, parts));
        }
    }
    chosen
}

/// Writes the files into `folder`. Gives what the snapshot says of itself.
pub(crate) fn restore(
    store: &dyn Store,
    backup: &Backup,
    parts: &[Part],
    folder: &Path,
) -> Result<Fields, RestoreError> {
    let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
    let files = |error: &dyn std::fmt::Display| {
        RestoreError::Files(folder.display().to_string(), io::Error::other(error.to_string()))
    };
    std::fs::create_dir_all(folder).map_err(|error| files(&error))?;
    let directory = Directory::new(disk, folder, DIRECTORY, NAME);
    if directory.path().exists() {
        return Err(RestoreError::Occupied(directory.path().display().to_string()));
    }
    directory.make().map_err(|error| files(&error))?;
    let mut manifest = Manifest::default();
    let base = directory.file(&manifest.next_base(NAME, true).name);
    copy_snapshot(store, backup, &base)?;
    let db = File::open(&base).map_err(|error| files(&error))?;
    let (fields, _) = Fields::of_head(BufReader::new(db));
    let db = fields.replication().map_or(0, |replication| replication.stream_db);
    let path = directory.file(manifest.next_increment(NAME));
    let mut file = File::create(&path).map_err(|error| files(&error))?;
    let word = db.to_string();
    // The stream goes on in the database in which it was at the cut.
    let begin = format!("*2\r\n$6\r\nSELECT\r\n${}\r\n{word}\r\n", word.len());
    file.write_all(begin.as_bytes()).map_err(|error| files(&error))?;
    for part in parts {
        let bytes = changes(store, backup, part)?;
        file.write_all(&bytes).map_err(|error| files(&error))?;
    }
    file.sync_all().map_err(|error| files(&error))?;
    directory.write_manifest(&manifest).map_err(|error| files(&error))?;
    Ok(fields)
}

fn copy_snapshot(store: &dyn Store, backup: &Backup, to: &Path) -> Result<(), RestoreError> {
    let name = backup.object("snapshot.rdb");
    let unreadable = |error| RestoreError::Store(name.clone(), error);
    let unwritable = |error| RestoreError::Files(to.display().to_string(), error);
    let mut input = store.read(&name).map_err(unreadable)?;
    let mut file = File::create(to).map_err(unwritable)?;
    let (mut digest, mut piece) = (CRC.digest(), vec![0; COPY_BYTES]);
    loop {
        let count = input.read(&mut piece).map_err(unreadable)?;
        let Some(bytes) = piece.get(..count).filter(|bytes| !bytes.is_empty()) else { break };
        digest.update(bytes);
        file.write_all(bytes).map_err(unwritable)?;
    }
    if digest.finalize() != backup.snapshot.sum {
        return Err(RestoreError::Damaged(name));
    }
    file.sync_all().map_err(unwritable)
}

/// What a part of the log changes, with a note of the time.
fn changes(store: &dyn Store, backup: &Backup, part: &Part) -> Result<Vec<u8>, RestoreError> {
    let name = backup.object(part);
    let mut bytes = Vec::new();
    let read = store.read(&name).and_then(|mut object| object.read_to_end(&mut bytes));
    read.map_err(|error| RestoreError::Store(name.clone(), error))?;
    if CRC.checksum(&bytes) != part.sum {
        return Err(RestoreError::Damaged(name));
    }
    let mut out = Vec::with_capacity(bytes.len());
    Note::Time(part.time.0 / 1000).write(&mut out);
    let mut records = Records::new(&bytes[..], 0);
    loop {
        let begin = records.offset();
        let record = records.next_record();
        let record = record.map_err(|_| RestoreError::Damaged(name.clone()))?;
        let Some(record) = record else { return Ok(out) };
        let range = [begin, records.offset()].map(|at| usize::try_from(at).unwrap_or(usize::MAX));
        if log::is_change(&record) {
            out.extend_from_slice(bytes.get(range[0]..range[1]).unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::tests::{part, snapshot};
    use crate::store::Folder;
    use base::{Offset, RunId};
    use std::fs;

    fn backup(name: &str, time: u64, parts: Vec<Part>) -> Backup {
        Backup {
            name: name.to_owned(),
            snapshot: snapshot(parts[0].from.0, time),
            parts,
            replid: RunId::zero(),
            verified: None,
            objects: Vec::new(),
        }
    }

    #[test]
    fn the_newest_backup_before_a_time_leads_there() {
        let all = [
            backup("a", 100, vec![part(10, 20), part(20, 30)]),
            backup("b", 250, vec![part(25, 26), part(26, 90)]),
        ];
        let chosen = |until| {
            let chosen = choose(&all, Millis(until));
            chosen.map(|(backup, parts)| (backup.name.as_str(), parts.len()))
        };
        assert_eq!(chosen(99), None);
        assert_eq!(chosen(100), Some(("a", 0)));
        assert_eq!(chosen(249), Some(("a", 1)));
        assert_eq!(chosen(250), Some(("b", 0)));
        assert_eq!(chosen(u64::MAX), Some(("b", 2)));
    }

    /// The second one was cut at 200, and whole at 450.
    #[test]
    fn while_a_snapshot_is_on_its_way_the_log_before_it_leads_further() {
        let mut all = [
            backup("a", 100, vec![part(10, 21), part(21, 35), part(35, 44)]),
            backup("b", 200, vec![part(20, 45), part(45, 60)]),
        ];
        let chosen = |all: &[Backup], until| {
            let chosen = choose(all, Millis(until));
            chosen.map(|(backup, parts)| (backup.name.clone(), parts.len()))
        };
        for (until, name, parts) in [
            (199, "a", 0),
            (200, "b", 0),
            (210, "a", 1),
            (449, "a", 3),
            (450, "b", 1),
            (999, "b", 2),
        ] {
            assert_eq!(chosen(&all, until), Some((name.to_owned(), parts)), "{until}");
        }
        let parts = std::mem::take(&mut all[1].parts);
        assert_eq!(chosen(&all, 999), Some(("a".to_owned(), 3)), "it is whole, and has no log yet");
        // What a server had that was not elected is no longer part of the history.
        let other = RunId::parse(&[b'f'; 40]).unwrap();
        all[1] = Backup { parts, replid: other, ..all[1].clone() };
        all[1].snapshot.replid = all[1].replid;
        assert_eq!(chosen(&all, 449), Some(("b".to_owned(), 0)));
    }

    #[test]
    fn files_hold_the_snapshot_and_the_changes_alone() {
        let dir = tempfile::tempdir().unwrap();
        let store = Folder::new(&dir.path().join("store"));
        // Nothing in it, and the stream stands in database 3.
        let rdb = b"REDIS0010\xfa\x0erepl-stream-db\x013\xfa\x07repl-id\x28aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\
                    \xfa\x0brepl-offset\x0210\xff\0\0\0\0\0\0\0\0";
        let log = "*1\r\n$4\r\nPING\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n*3\r\n$8\r\nreplconf\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";
        let to = Offset(10 + log.len() as u64);
        let sum = CRC.checksum(log.as_bytes());
        let part = Part { from: Offset(10), to, time: Millis(5_900), sum };
        let mut backup = backup("a", 100, vec![part]);
        backup.snapshot.sum = CRC.checksum(rdb);
        store.put("a/snapshot.rdb", rdb).unwrap();
        store.put(&backup.object(part), log.as_bytes()).unwrap();
        let folder = dir.path().join("files");
        restore(&store, &backup, &backup.parts, &folder).unwrap();
        let read = |name: &str| fs::read(folder.join("appendonlydir").join(name)).unwrap();
        assert_eq!(read("appendonly.aof.1.base.rdb"), rdb);
        let expected =
            "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n#TS:5\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
        assert_eq!(String::from_utf8(read("appendonly.aof.1.incr.aof")).unwrap(), expected);
        let manifest = String::from_utf8(read("appendonly.aof.manifest")).unwrap();
        assert!(
            manifest.starts_with("file appendonly.aof.1.base.rdb seq 1 type b\n"),
            "{manifest}"
        );
        // What is there is left alone, and what is damaged is told.
        let again = restore(&store, &backup, &backup.parts, &folder).unwrap_err();
        assert!(again.to_string().ends_with("is there already"), "{again}");
        store.put(&backup.object(part), &log.as_bytes()[1..]).unwrap();
        let damaged = restore(&store, &backup, &backup.parts, &dir.path().join("other"));
        assert!(damaged.unwrap_err().to_string().contains("is damaged"));
    }
}
