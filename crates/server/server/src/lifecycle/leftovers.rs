//! Removes temporary files left by a server that was killed or stopped during a save. They are useless, and can be as
//! large as the data set.
//!
//! A file that is still being written is not removed. Redoubt holds a lock on such a file. With Redis, the child
//! process whose ID is in the file name has it open.

use conf::Settings;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

/// The highest process ID on Linux.
const PROCESS_MAX: u64 = 1 << 22;

/// A file whose name marks it as temporary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TemporaryFile {
    /// The ID of the writing process, if the file belongs to Redis.
    process: u64,
    /// Only servers use this name pattern. A user may have chosen the other names.
    is_certain: bool,
}

/// Removes abandoned temporary files from the directories in `settings`.
pub(super) fn remove(settings: &Settings) {
    let dir = settings.dir.string();
    let directory = Path::new(&dir).join(settings.appenddirname.string());
    let name = settings.dbfilename.string();
    for directory in [Path::new(&dir), &directory] {
        // A missing directory contains no such files.
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let path = entry.path();
            let temporary = temporary(&entry.file_name().to_string_lossy(), &name);
            if temporary.is_some_and(|temporary| is_left(&path, temporary)) {
                match fs::remove_file(&path) {
                    Ok(()) => {
                        tracing::info!("Removed the leftover temporary file {}", path.display());
                    }
                    Err(error) => tracing::warn!("Cannot remove {}: {error}", path.display()),
                }
            }
        }
    }
}

/// Classifies the file `name`, given the snapshot's file name. Returns `None` if it is not a temporary file.
fn temporary(name: &str, snapshot: &str) -> Option<TemporaryFile> {
    let rest = name.strip_prefix("temp-")?;
    // A larger number, such as a date, was chosen by a user.
    let number = |process: &str| process.parse().ok().filter(|&process| process <= PROCESS_MAX);
    let certain = |process| Some(TemporaryFile { process: number(process)?, is_certain: true });
    if let Some(rest) = rest.strip_prefix("rewriteaof-") {
        return certain(rest.strip_prefix("bg-").unwrap_or(rest).strip_suffix(".aof")?);
    }
    if let Some(process) = rest.strip_suffix(snapshot).and_then(|rest| rest.strip_suffix('.')) {
        return certain(process.strip_suffix(".kept").unwrap_or(process));
    }
    // In a snapshot received from a primary, a timestamp precedes the process ID.
    let rest = rest.strip_suffix(".rdb")?;
    let (time, process) = rest.split_once('.').unwrap_or(("0", rest));
    time.parse::<u64>().ok()?;
    Some(TemporaryFile { process: number(process)?, is_certain: false })
}

fn is_left(path: &Path, temporary: TemporaryFile) -> bool {
    // Check this before opening the file, because in a container both servers have the same process ID.
    if has_open(temporary.process, path) {
        return false;
    }
    let Ok(mut file) = File::open(path) else { return false };
    persist::file_locks::lock(&file) && (temporary.is_certain || !is_complete(&mut file))
}

/// Returns whether the file ends like a snapshot, with the EOF opcode and a checksum.
fn is_complete(file: &mut File) -> bool {
    const MARK: u8 = 0xff;
    let mut end = [0; 9];
    file.seek(SeekFrom::End(-9)).and_then(|_| file.read_exact(&mut end)).is_ok() && end[0] == MARK
}

/// Returns whether `process` has the file open.
fn has_open(process: u64, path: &Path) -> bool {
    let Ok(path) = path.canonicalize() else { return false };
    let mut open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    open.any(|entry| fs::read_link(entry.path()).is_ok_and(|link| link == path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_files_are_recognized_by_name() {
        for (name, expected) in [
            ("temp-17.dump.rdb", Some((17, true))),
            ("temp-17.rdb", Some((17, false))),
            ("temp-1700000000.17.rdb", Some((17, false))),
            ("temp-rewriteaof-17.aof", Some((17, true))),
            ("temp-rewriteaof-bg-17.aof", Some((17, true))),
            ("temp-20240229.rdb", None),
            ("temp-20240229.dump.rdb", None),
            ("temp-rewriteaof-20240229.aof", None),
            ("temp-old.rdb", None),
            ("temp-17.other.rdb", None),
            ("temp-17", None),
            ("dump.rdb", None),
        ] {
            let found = temporary(name, "dump.rdb").map(|found| (found.process, found.is_certain));
            assert_eq!(found, expected, "{name}");
        }
    }

    #[test]
    fn files_in_use_or_named_by_a_user_are_not_removed() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, bytes: &[u8]| fs::write(dir.path().join(name), bytes).unwrap();
        let complete = [&b"REDIS0010"[..], &[0xff; 9]].concat();
        write("temp-1.dump.rdb", &complete);
        write("temp-2.rdb", b"REDIS0010 and some more");
        write("temp-3.rdb", &complete);
        write("temp-4.dump.rdb", b"");
        let own = format!("temp-{}.rdb", std::process::id());
        write(&own, b"REDIS0010 and some more");
        let locked = File::open(dir.path().join("temp-4.dump.rdb")).unwrap();
        assert!(persist::file_locks::lock(&locked));
        let open = File::open(dir.path().join(&own)).unwrap();
        let settings = Settings::default();
        settings.dir.set(dir.path().as_os_str().as_encoded_bytes().into());
        remove(&settings);
        let there = |name: &str| dir.path().join(name).exists();
        assert!(!there("temp-1.dump.rdb") && !there("temp-2.rdb"));
        assert!(there("temp-3.rdb") && there("temp-4.dump.rdb") && there(&own));
        // Closing is not enough while a child process that another test is spawning shares the descriptor.
        locked.unlock().unwrap();
        drop(open);
        remove(&settings);
        assert!(!there("temp-4.dump.rdb") && !there(&own));
    }
}
