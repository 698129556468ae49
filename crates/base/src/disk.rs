//! The disk, as the code that keeps data on it sees it.
//!
//! Snapshots and append-only files reach the disk through [`Disk`] alone, so that a test can put one in
//! its place that fails, forgets and tears ([`memory::MemoryDisk`]). The calls are those whose order
//! decides what survives: bytes are durable once their file was synced, a name once its directory was.

pub mod memory;

use crate::Millis;
use rustix::fs::{Advice, fadvise, statfs};
use std::fmt::Debug;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

/// The numbers by which statfs(2) tells tmpfs and ramfs.
const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];

/// A file that is written from its end on.
pub trait DiskFile: Write + Debug + Send {
    /// Makes its bytes durable. After an error it is not known which are: the file is suspect.
    ///
    /// # Errors
    /// Those of the system.
    fn sync(&mut self) -> io::Result<()>;

    /// Has its bytes written soon, so that the next sync finds little to do. Nothing is durable before that.
    ///
    /// # Errors
    /// Those of the system.
    fn begin_sync(&mut self) -> io::Result<()> {
        self.sync()
    }

    /// Cuts it to `length` bytes; what is written next goes behind them.
    ///
    /// # Errors
    /// Those of the system.
    fn truncate(&mut self, length: u64) -> io::Result<()>;
}

/// A file without a name: it is gone when its owner is.
pub trait Scratch: Read + Write + Seek + Debug + Send {}

impl<F: Read + Write + Seek + Debug + Send> Scratch for F {}

/// What a disk tells of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// Its length.
    pub bytes: u64,
    /// Unix time of the last write.
    pub written: Millis,
    /// Which file it is, whatever its name: a copy is another. Number and time of birth, since numbers are
    /// used again.
    pub id: u128,
}

/// What is asked of a disk.
pub trait Disk: Debug + Send + Sync {
    /// Makes an empty file, in place of the one that may be there.
    ///
    /// # Errors
    /// Those of the system.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a file that is there, to write at its end.
    ///
    /// # Errors
    /// Those of the system.
    fn append(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a file to be read.
    ///
    /// # Errors
    /// Those of the system.
    fn read(&self, path: &Path) -> io::Result<Box<dyn Read + Send>>;

    /// Makes a file without a name, to be written and read anywhere, on the disk of `directory`.
    ///
    /// # Errors
    /// Those of the system.
    fn scratch(&self, directory: &Path) -> io::Result<Box<dyn Scratch>>;

    /// How many bytes files in `directory` can still take; none if they would be held in memory.
    ///
    /// # Errors
    /// Those of the system.
    fn free_bytes(&self, directory: &Path) -> io::Result<u64>;

    /// What is known of the file at `path`.
    ///
    /// # Errors
    /// Those of the system.
    fn look(&self, path: &Path) -> io::Result<Facts>;

    /// Gives a file, or a directory, another name, in place of a file of that name.
    ///
    /// # Errors
    /// Those of the system.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Those of the system.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes a directory; one that is there is fine.
    ///
    /// # Errors
    /// Those of the system.
    fn make_directory(&self, path: &Path) -> io::Result<()>;

    /// The names in a directory, sorted; none if it is not there.
    ///
    /// # Errors
    /// Those of the system.
    fn names(&self, directory: &Path) -> io::Result<Vec<String>>;

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// Those of the system.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
}

/// The disk of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemDisk;

impl DiskFile for File {
    fn sync(&mut self) -> io::Result<()> {
        self.sync_data()
    }

    fn begin_sync(&mut self) -> io::Result<()> {
        // Before Linux forgets pages, it starts to write them, and does not wait.
        fadvise(&*self, 0, None, Advice::DontNeed).or_else(|_| self.sync_data())
    }

    fn truncate(&mut self, length: u64) -> io::Result<()> {
        use std::io::Seek;
        self.set_len(length)?;
        self.seek(io::SeekFrom::Start(length)).map(drop)
    }
}

impl Disk for SystemDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let file = File::create(path)?;
        // Who looks for files that were left over sees that somebody writes it. Without locks nobody does.
        let _ = file.try_lock();
        Ok(Box::new(file))
    }

    fn append(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(OpenOptions::new().append(true).open(path)?))
    }

    fn read(&self, path: &Path) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(File::open(path)?))
    }

    fn scratch(&self, directory: &Path) -> io::Result<Box<dyn Scratch>> {
        Ok(Box::new(tempfile::tempfile_in(directory)?))
    }

    fn free_bytes(&self, directory: &Path) -> io::Result<u64> {
        let system = statfs(directory)?;
        let is_memory = u32::try_from(system.f_type).is_ok_and(|kind| IN_MEMORY.contains(&kind));
        let block_bytes = u64::try_from(system.f_frsize).unwrap_or(0);
        Ok(if is_memory { 0 } else { system.f_bavail.saturating_mul(block_bytes) })
    }

    fn look(&self, path: &Path) -> io::Result<Facts> {
        let facts = fs::metadata(path)?;
        let since_1970 =
            |time: io::Result<SystemTime>| time.ok()?.duration_since(SystemTime::UNIX_EPOCH).ok();
        let written = since_1970(facts.modified()).unwrap_or_default().as_millis();
        let born = since_1970(facts.created()).unwrap_or_default().as_nanos();
        Ok(Facts {
            bytes: facts.len(),
            written: Millis(u64::try_from(written).unwrap_or(0)),
            id: u128::from(facts.ino()) << 64 | born,
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn make_directory(&self, path: &Path) -> io::Result<()> {
        match fs::create_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            made => made,
        }
    }

    fn names(&self, directory: &Path) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut names = Vec::new();
        for entry in entries {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        // The directory of a bare file name is the working directory.
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        File::open(path)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_no_room_for_files() {
        assert_eq!(SystemDisk.free_bytes(Path::new("/dev/shm")).unwrap(), 0);
        assert!(SystemDisk.free_bytes(Path::new("/no/such/folder")).is_err());
    }
}
