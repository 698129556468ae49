//! A file system in memory, which can be slow or full, and loses unsynced changes in a power cut.
//!
//! Like a journaling file system, it makes changes of names durable in their order. Only the fsync of a directory
//! guarantees that, and only the fsync of a file guarantees its contents.

use crate::draw::index;
use base::random::Random;
use nix::errno::Errno;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The mount point, and the working directory of every process.
pub(crate) const ROOT: &str = "/data";

/// The directory of the AOF.
pub(crate) const AOF_DIRECTORY: &str = "/data/appendonlydir";

/// The index of an inode.
pub(super) type InodeId = usize;
type Names = BTreeMap<PathBuf, InodeId>;

/// A disk.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    /// The longest time that an fsync takes without a defect.
    pub(crate) latency: Duration,
    pub(crate) defects: Vec<Defect>,
    /// The number of directory syncs, each of which completes the replacement of a file.
    pub(crate) commits: u64,
    /// Makes [`AOF_DIRECTORY`] a volume of this many bytes.
    pub(crate) aof_capacity: Option<usize>,
    /// Whether the disk reports itself as NFS, which [`Defect::LostWrites`] requires.
    pub(crate) is_remote: bool,
    pub(crate) has_creation_times: bool,
    inodes: Vec<Inode>,
    names: Names,
    /// The states of `names` to which a power cut can return.
    earlier_names: Vec<Names>,
}

/// A way in which a disk misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// An fsync takes a quarter of a second.
    Slow,
    /// Writes and fsyncs do not return.
    Stalled,
    /// No file can grow beyond its last block.
    Full,
    /// No file can be created.
    NoInodes,
    /// An fsync returns an error.
    FailingSync,
    /// As on a full NFS volume, unsynced data is lost. The next write to its file reports that, and no fsync does.
    LostWrites,
    /// The fsync of a file that has durable contents succeeds without an effect.
    LyingSync,
}

/// A file or directory.
#[derive(Clone, Debug, Default)]
pub(super) struct Inode {
    pub(super) is_directory: bool,
    pub(super) bytes: Vec<u8>,
    pub(super) created: Duration,
    pub(super) modified: Duration,
    /// Whether writes bypass the page cache, so that they report their errors at once.
    pub(super) is_direct: bool,
    durable: Vec<u8>,
    /// The length up to which a loss has been reported.
    lost_len: usize,
}

/// The unit in which a file takes space. It is small, so that a full disk soon cuts a write short.
const BLOCK_BYTES: usize = 512;

impl Default for Disk {
    fn default() -> Disk {
        Disk {
            latency: Duration::ZERO,
            defects: Vec::new(),
            commits: 0,
            aof_capacity: None,
            is_remote: false,
            has_creation_times: true,
            inodes: vec![Inode { is_directory: true, ..Inode::default() }],
            names: Names::from([(ROOT.into(), 0)]),
            earlier_names: Vec::new(),
        }
    }
}

impl Disk {
    /// Returns the paths and contents of all files.
    pub(crate) fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let files = self.names.iter().filter(|&(_, &id)| !self.inodes[id].is_directory);
        files.map(|(path, &id)| (path.clone(), self.inodes[id].bytes.clone())).collect()
    }

    /// Sets the contents of a file durably, regardless of defects. Its directory must exist.
    pub(crate) fn put(&mut self, path: impl AsRef<Path>, bytes: Vec<u8>) {
        let id = *self.names.entry(Path::new(ROOT).join(path)).or_insert_with(|| {
            self.inodes.push(Inode::default());
            self.inodes.len() - 1
        });
        (self.inodes[id].durable, self.inodes[id].bytes) = (bytes.clone(), bytes);
        self.earlier_names.clear();
    }

    /// Durably replaces the paths for which `selects` holds by those of `copy`, with their timestamps.
    pub(crate) fn restore(&mut self, copy: &Disk, selects: impl Fn(&Path) -> bool) {
        self.names.retain(|path, _| !selects(path));
        for (path, &id) in copy.names.iter().filter(|(path, _)| selects(path)) {
            self.names.insert(path.clone(), self.inodes.len());
            self.inodes
                .push(Inode { durable: copy.inodes[id].bytes.clone(), ..copy.inodes[id].clone() });
        }
        self.earlier_names.clear();
    }

    /// Retains what was synced, and a random part of the rest.
    pub(super) fn cut_power(&mut self, random: &mut Random) {
        let state = index(random, self.earlier_names.len() + 1);
        if let Some(names) = self.earlier_names.drain(..).nth(state) {
            self.names = names;
        }
        for inode in self.inodes.iter_mut().filter(|inode| inode.bytes != inode.durable) {
            match inode.bytes.strip_prefix(inode.durable.as_slice()) {
                _ if random.one_in(2) => {}
                Some(appended) => inode.durable.extend(&appended[..=index(random, appended.len())]),
                None => inode.durable.clone_from(&inode.bytes),
            }
            inode.bytes.clone_from(&inode.durable);
        }
    }

    pub(super) fn has(&self, defect: Defect) -> bool {
        self.defects.contains(&defect)
    }

    /// Returns the free bytes of the volume that has an inode, if they are limited.
    pub(super) fn free_bytes(&self, id: InodeId) -> Option<usize> {
        if self.has(Defect::Full) {
            return Some(0);
        }
        let is_in_volume = || self.path_of(id).is_ok_and(|path| path.starts_with(AOF_DIRECTORY));
        Some(self.aof_capacity.filter(|_| is_in_volume())?.saturating_sub(self.aof_bytes()))
    }

    /// Returns the space that the files of the AOF take.
    pub(crate) fn aof_bytes(&self) -> usize {
        let files = self.list(Path::new(AOF_DIRECTORY));
        files.iter().map(|&(_, id)| self.inodes[id].bytes.len().next_multiple_of(BLOCK_BYTES)).sum()
    }

    pub(super) fn inode(&mut self, id: InodeId) -> &mut Inode {
        &mut self.inodes[id]
    }

    pub(super) fn find(&self, path: &Path) -> nix::Result<InodeId> {
        self.names.get(path).copied().ok_or(Errno::ENOENT)
    }

    pub(super) fn path_of(&self, id: InodeId) -> nix::Result<&Path> {
        self.names
            .iter()
            .find(|(_, one)| **one == id)
            .map(|(path, _)| path.as_path())
            .ok_or(Errno::ENOENT)
    }

    /// Returns the entries of a directory.
    pub(super) fn list(&self, directory: &Path) -> Vec<(String, InodeId)> {
        let entries = self.names.iter().filter(|(path, _)| path.parent() == Some(directory));
        entries
            .filter_map(|(path, &id)| Some((path.file_name()?.to_str()?.to_owned(), id)))
            .collect()
    }

    /// Creates an inode that has no name.
    pub(super) fn allocate(&mut self, is_directory: bool, now: Duration) -> nix::Result<InodeId> {
        if self.has(Defect::NoInodes) {
            return Err(Errno::ENOSPC);
        }
        self.inodes.push(Inode { is_directory, created: now, modified: now, ..Inode::default() });
        Ok(self.inodes.len() - 1)
    }

    pub(super) fn link(&mut self, id: InodeId, path: &Path) -> nix::Result<()> {
        if self.names.contains_key(path) {
            return Err(Errno::EEXIST);
        }
        self.find(path.parent().unwrap_or(path))?;
        self.change_names().insert(path.to_owned(), id);
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &Path) -> nix::Result<()> {
        self.find(path)?;
        if !self.list(path).is_empty() {
            return Err(Errno::ENOTEMPTY);
        }
        self.change_names().remove(path);
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> nix::Result<()> {
        self.find(from).and(self.find(to.parent().unwrap_or(to)))?;
        if !self.list(to).is_empty() {
            return Err(Errno::ENOTEMPTY);
        }
        let moved: Vec<_> =
            self.change_names().extract_if(.., |path, _| path.starts_with(from)).collect();
        for (path, id) in moved {
            self.names.insert(to.iter().chain(path.iter().skip(from.iter().count())).collect(), id);
        }
        Ok(())
    }

    /// Writes the bytes that fit, and returns their number.
    pub(super) fn write(
        &mut self,
        id: InodeId,
        position: usize,
        bytes: &[u8],
        now: Duration,
    ) -> nix::Result<usize> {
        let free_bytes = self.free_bytes(id);
        // A disk with creation times becomes remote only with the defect. An open temporary file cannot move to it.
        let is_affected = !self.has_creation_times || self.path_of(id).is_ok();
        let loses_writes = self.has(Defect::LostWrites) && is_affected;
        let inode = &mut self.inodes[id];
        let start = inode.durable.len().max(inode.lost_len);
        if loses_writes && !inode.is_direct && start < inode.bytes.len() {
            inode.bytes[start..].fill(0);
            inode.lost_len = inode.bytes.len();
            return Err(Errno::ENOSPC);
        }
        let limit = free_bytes
            .map_or(usize::MAX, |free| inode.bytes.len().next_multiple_of(BLOCK_BYTES) + free);
        let end = limit.min(position + bytes.len());
        if end <= position && !bytes.is_empty() {
            return Err(Errno::ENOSPC);
        }
        inode.bytes.resize(inode.bytes.len().max(end), 0);
        inode.bytes[position..end].copy_from_slice(&bytes[..end - position]);
        inode.modified = now;
        Ok(end - position)
    }

    /// Makes all names durable if the inode is a directory, and otherwise its first `len` bytes.
    pub(super) fn sync(&mut self, id: InodeId, len: usize) -> nix::Result<()> {
        if self.has(Defect::FailingSync) {
            return Err(Errno::EIO);
        }
        let lies = self.has(Defect::LyingSync);
        let inode = &mut self.inodes[id];
        if inode.is_directory {
            self.earlier_names.clear();
            self.commits += 1;
        } else if !lies || inode.durable.is_empty() {
            let len = len.max(inode.durable.len()).min(inode.bytes.len());
            inode.bytes[..len].clone_into(&mut inode.durable);
        }
        Ok(())
    }

    fn change_names(&mut self) -> &mut Names {
        self.earlier_names.push(self.names.clone());
        &mut self.names
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Returns the contents that the file `a` can have after a power cut.
    fn outcomes(disk: &Disk) -> Vec<String> {
        let outcome = |seed| {
            let mut disk = disk.clone();
            disk.cut_power(&mut Random::from_seed(seed));
            String::from_utf8(disk.files()[Path::new("/data/a")].clone()).unwrap()
        };
        (0..200).map(outcome).collect::<BTreeSet<_>>().into_iter().collect()
    }

    #[test]
    fn replacing_a_file_needs_both_syncs() {
        let mut disk = Disk::default();
        let temporary = Path::new("/data/b");
        disk.put("a", b"old".to_vec());
        let id = disk.allocate(false, Duration::ZERO).unwrap();
        disk.link(id, temporary).unwrap();
        disk.write(id, 0, b"new", Duration::ZERO).unwrap();
        disk.rename(temporary, Path::new("/data/a")).unwrap();
        assert_eq!(outcomes(&disk), ["", "n", "ne", "new", "old"]);
        disk.sync(id, 3).unwrap();
        assert_eq!(outcomes(&disk), ["new", "old"]);
        disk.sync(0, 0).unwrap();
        assert_eq!(outcomes(&disk), ["new"]);
    }

    #[test]
    fn a_full_disk_cuts_a_write_short() {
        let mut disk = Disk { defects: vec![Defect::Full], ..Disk::default() };
        disk.put("a", vec![0; BLOCK_BYTES - 1]);
        assert_eq!(disk.write(1, BLOCK_BYTES - 1, b"xy", Duration::ZERO), Ok(1));
        assert_eq!(disk.write(1, BLOCK_BYTES, b"y", Duration::ZERO), Err(Errno::ENOSPC));
    }

    #[test]
    fn only_the_next_write_reports_a_lost_one() {
        let mut disk = Disk { defects: vec![Defect::LostWrites], ..Disk::default() };
        disk.put("a", b"a".to_vec());
        assert_eq!(disk.write(1, 1, b"b", Duration::ZERO), Ok(1));
        assert_eq!(disk.write(1, 2, b"c", Duration::ZERO), Err(Errno::ENOSPC));
        assert_eq!(disk.write(1, 2, b"c", Duration::ZERO), Ok(1));
        disk.sync(1, 3).unwrap();
        assert_eq!(outcomes(&disk), ["a\0c"]);
    }
}
