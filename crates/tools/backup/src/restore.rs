//! Restores a backup into files that a server can start from: an append-only file whose base is the snapshot, or an RDB file.
//!
//! The files hold decrypted data, so they are accessible to their owner only.

use crate::archive::SNAPSHOT;
use crate::renames::Renames;
use crate::replay;
use crate::scratch::ScratchServer;
use crate::segment::CRC;
use crate::selection::Selection;
use crate::time;
use aof::{Annotation, Directory, Manifest};
use base::disk::SystemDisk;
use rdb::Fields;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The default `appenddirname` and `appendfilename`.
const DIRECTORY: &str = "appendonlydir";
const NAME: &str = "appendonly.aof";
/// The number of bytes that are copied at once.
const BUFFER_BYTES: usize = 256 << 10;

/// Returns whether `target` is an RDB file, and the path that a restore creates. Fails if that path exists.
fn new_path(target: &Path) -> Result<(bool, PathBuf), String> {
    let is_rdb = target.extension().is_some_and(|extension| extension == "rdb");
    let created = if is_rdb { target.to_owned() } else { target.join(DIRECTORY) };
    if created.exists() {
        return Err(format!(
            "{} already exists; remove it or choose another target",
            created.display()
        ));
    }
    Ok((is_rdb, created))
}

/// Describes what [`to_path`] would write.
pub(crate) fn dry_run(selection: &Selection, target: &Path) -> Result<String, String> {
    Ok(format!(
        "Would create {} with the state of {}, from the backup {}\n",
        new_path(target)?.1.display(),
        time::seconds(selection.time),
        selection.backup.name
    ))
}

/// Restores into the directory or the RDB file `target`, and returns the message for the user.
pub(crate) fn to_path(selection: &Selection, target: &Path) -> Result<String, String> {
    let shown = target.display();
    let time = time::seconds(selection.time);
    let failed =
        |error: io::Error| format!("cannot restore into {shown}: {}", base::reason(&error));
    let (is_rdb, created) = new_path(target)?;
    if is_rdb {
        let parent = target
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        fs::create_dir_all(parent).map_err(failed)?;
        ScratchServer::restore(selection, parent)?.save(target)?;
        File::open(parent).and_then(|parent| parent.sync_all()).map_err(failed)?;
        return Ok(format!("Restored the state of {time} into {shown}\n"));
    }
    // A server with the original configuration loads renamed commands only under their new names.
    let renames = Renames::load(&selection.store).map_err(failed)?;
    let options: String = renames.directives().flat_map(|line| [" --".to_owned(), line]).collect();
    fs::create_dir_all(target).map_err(failed)?;
    let create = |path: &Path| {
        File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
    };
    if let Err(error) = write_files(selection, &Renames::default(), target, create) {
        // The files are incomplete, and would block another attempt.
        let _ = fs::remove_dir_all(created);
        return Err(failed(error));
    }
    Ok(format!(
        "Restored the state of {time} into {shown}; start a server with: redoubt server --dir {shown} --appendonly yes{options}\n"
    ))
}

/// Writes the append-only files into the server directory `target`, with the original names for `renames`. `create` opens
/// each for reading and writing. Returns the snapshot's auxiliary fields.
pub(crate) fn write_files(
    selection: &Selection,
    renames: &Renames,
    target: &Path,
    mut create: impl FnMut(&Path) -> io::Result<File>,
) -> io::Result<Fields> {
    let directory = Directory::new(Arc::new(SystemDisk), target, DIRECTORY, NAME);
    DirBuilder::new().mode(0o700).create(directory.path())?;
    let mut manifest = Manifest::default();
    let mut base = create(&directory.file(&manifest.next_base(NAME, true).name))?;
    copy_snapshot(selection, &mut base)?;
    base.sync_all()?;
    base.rewind()?;
    let (fields, _) = Fields::of_head(BufReader::new(base));
    let increment = create(&directory.file(manifest.next_increment(NAME)))?;
    let mut output = BufWriter::with_capacity(BUFFER_BYTES, &increment);
    let db = stream_db(&fields).to_string();
    write!(output, "*2\r\n$6\r\nSELECT\r\n${}\r\n{db}\r\n", db.len())?;
    copy_log(selection, renames, &mut output)?;
    output.flush()?;
    increment.sync_all()?;
    directory.write_manifest(&manifest).map_err(io::Error::other)?;
    File::open(target)?.sync_all()?;
    Ok(fields)
}

/// The database that the stream has selected at the snapshot's offset.
pub(crate) fn stream_db(fields: &Fields) -> u64 {
    fields.replication().map_or(0, |replication| replication.stream_db.into())
}

fn copy_snapshot(selection: &Selection, output: &mut File) -> io::Result<()> {
    let failed = |error| selection.store.failed("read", SNAPSHOT, &error);
    let mut input = selection.store.read(SNAPSHOT).map_err(failed)?;
    let mut checksum = CRC.digest();
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = input.read(&mut buffer).map_err(failed)?;
        let Some(bytes) = buffer.get(..count).filter(|bytes| !bytes.is_empty()) else { break };
        checksum.update(bytes);
        output.write_all(bytes)?;
    }
    if checksum.finalize() != selection.backup.snapshot.crc {
        return Err(failed(io::Error::new(
            ErrorKind::InvalidData,
            "it is damaged: its checksum does not match",
        )));
    }
    Ok(())
}

/// Copies the changes, with an annotation for each second as `aof-timestamp-enabled` writes it.
fn copy_log(selection: &Selection, renames: &Renames, output: &mut impl Write) -> io::Result<()> {
    let Selection { store, backup, end, time, .. } = selection;
    let mut second = 0;
    let mut is_past = false;
    replay::read(store, &backup.segments, backup.snapshot.position.offset..*end, |chunk| {
        is_past |= chunk.time > *time;
        if is_past {
            return Ok(());
        }
        chunk.commands(|command| {
            if std::mem::replace(&mut second, chunk.time.0 / 1000) != second {
                let mut annotation = Vec::new();
                Annotation::Time(second).write(&mut annotation);
                output.write_all(&annotation)?;
            }
            match renames.undo(command.arguments) {
                Some(original) => output.write_all(&resp::command(&original)),
                None => output.write_all(command.bytes),
            }
        })
    })
}
