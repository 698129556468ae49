//! Files and directories. Outside the virtual disk, a process can only read shared libraries and their index.

use super::{Answer, Call, Interruption, Object, Wait, done, require_virtual};
use crate::kernel::disk::{Defect, InodeId, ROOT};
use nix::errno::Errno;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The descriptor that stands for the working directory.
const CURRENT: u64 = libc::AT_FDCWD as u64;
/// The time of an fsync on a disk with [`Defect::Slow`].
const SLOW_SYNC: Duration = Duration::from_millis(250);
/// The block size that the disk reports.
const BLOCK_BYTES: u64 = 4096;
/// The number of blocks that the disk reports.
const BLOCKS: u64 = 1 << 24;

impl Call<'_> {
    pub(super) fn file_call(&mut self, number: i64, arguments: [u64; 6]) -> Answer {
        match (number, arguments) {
            (libc::SYS_open, [path, flags, ..]) => self.open(CURRENT, path, flags as i32),
            (libc::SYS_openat, [base, path, flags, ..]) => self.open(base, path, flags as i32),
            (libc::SYS_pread64, [descriptor, out, len, position, ..]) => {
                let bytes =
                    self.read_file(self.inode(descriptor)?, position as usize, len as usize);
                self.copy_out(out, &bytes)
            }
            (libc::SYS_pwrite64, [descriptor, buffer, len, position, ..]) => {
                let bytes = self.tracee.read(buffer, len as usize)?;
                let inode = self.inode(descriptor)?;
                let flags = self.process.file(descriptor)?.borrow().flags;
                self.host().disk.inode(inode).is_direct = flags & libc::O_DIRECT != 0;
                Ok(self.write_file(inode, position as usize, &bytes)? as u64)
            }
            (libc::SYS_lseek, [descriptor, distance, origin, ..]) => {
                self.seek(descriptor, distance as isize, origin as i32)
            }
            (libc::SYS_ftruncate, [descriptor, len, ..]) => {
                self.truncate(self.inode(descriptor)?, len as usize);
                Ok(0)
            }
            (libc::SYS_fsync | libc::SYS_fdatasync, [descriptor, ..]) => {
                self.sync(self.inode(descriptor)?)
            }
            (libc::SYS_getdents64, [descriptor, out, ..]) => self.next_entry(descriptor, out),
            (libc::SYS_fstat, [descriptor, out, ..]) => self.stat(self.inode(descriptor)?, out),
            (libc::SYS_newfstatat, [base, path, out, ..]) => self.stat(self.find(base, path)?, out),
            (libc::SYS_statx, [base, path, _, _, out, _]) => {
                self.statx(self.find(base, path)?, out)
            }
            (libc::SYS_statfs, [path, out, ..]) => {
                self.statfs(self.find(CURRENT, path).unwrap_or(0), out)
            }
            (libc::SYS_fstatfs, [_, out, ..]) => self.statfs(0, out),
            (libc::SYS_access | libc::SYS_chmod, [path, ..]) => self.find(CURRENT, path).map(|_| 0),
            (libc::SYS_faccessat | libc::SYS_faccessat2, [base, path, ..]) => {
                self.find(base, path).map(|_| 0)
            }
            (libc::SYS_readlink, [path, ..]) => {
                self.find(CURRENT, path).and(Err(Errno::EINVAL.into()))
            }
            (libc::SYS_getcwd, [out, ..]) => self.copy_out(out, format!("{ROOT}\0").as_bytes()),
            (libc::SYS_chdir, [path, ..]) if self.path(CURRENT, path)? == Path::new(ROOT) => Ok(0),
            // A disk has one user and one server, and hints have no effect.
            (
                libc::SYS_flock
                | libc::SYS_fchmod
                | libc::SYS_fchown
                | libc::SYS_fadvise64
                | libc::SYS_sync_file_range,
                _,
            ) => Ok(0),
            (libc::SYS_fallocate, _) => Err(Errno::EOPNOTSUPP.into()),
            _ => self.change_names(number, arguments),
        }
    }

    pub(super) fn read_file(&mut self, inode: InodeId, position: usize, len: usize) -> Vec<u8> {
        let rest = self.host().disk.inode(inode).bytes.get(position..).unwrap_or_default();
        rest[..len.min(rest.len())].to_vec()
    }

    pub(super) fn write_file(
        &mut self,
        inode: InodeId,
        position: usize,
        bytes: &[u8],
    ) -> Answer<usize> {
        self.wait_while_stalled()?;
        let now = self.unix();
        Ok(self.host().disk.write(inode, position, bytes, now)?)
    }

    fn change_names(&mut self, number: i64, arguments: [u64; 6]) -> Answer {
        let [first, second, third, fourth, ..] = arguments;
        match number {
            libc::SYS_unlink | libc::SYS_rmdir => {
                self.change_names(libc::SYS_unlinkat, [CURRENT, first, 0, 0, 0, 0])
            }
            libc::SYS_rename => {
                self.change_names(libc::SYS_renameat, [CURRENT, first, CURRENT, second, 0, 0])
            }
            libc::SYS_mkdir => self.create(&self.path(CURRENT, first)?, true).map(|_| 0),
            libc::SYS_unlinkat => {
                let path = self.path(first, second)?;
                done(self.host().disk.remove(&path))
            }
            libc::SYS_renameat => {
                let (from, to) = (self.path(first, second)?, self.path(third, fourth)?);
                done(self.host().disk.rename(&from, &to))
            }
            libc::SYS_linkat => {
                let from = self.path(first, second)?;
                let to = self.path(third, fourth)?;
                let disk = &mut self.host().disk;
                done(disk.link(disk.find(&from)?, &to))
            }
            _ => Err(Interruption::Unsupported),
        }
    }

    fn inode(&self, descriptor: u64) -> Answer<InodeId> {
        require_virtual(descriptor)?;
        match self.process.file(descriptor)?.borrow().object {
            Object::File(inode) | Object::Directory(inode, _) => Ok(inode),
            _ => Err(Errno::ESPIPE.into()),
        }
    }

    /// Returns the absolute form of the path at `address`, which is relative to the directory `base`.
    fn path(&self, base: u64, address: u64) -> Answer<PathBuf> {
        let disk = &self.kernel.hosts[self.process.host].disk;
        let base = if base as i32 == libc::AT_FDCWD {
            Path::new(ROOT)
        } else {
            disk.path_of(self.inode(base)?)?
        };
        Ok(base.join(self.tracee.read_text(address)?).components().collect())
    }

    /// Finds a file for reading. An empty path stands for `base` itself.
    fn find(&self, base: u64, address: u64) -> Answer<InodeId> {
        let text = self.tracee.read_text(address)?;
        if text.is_empty() {
            return self.inode(base);
        }
        let is_for_loader =
            text.contains(".so") || text.contains("/lib") || text == "/proc/self/exe";
        if is_for_loader && text.starts_with('/') && !text.starts_with(ROOT) {
            return Err(Interruption::Native);
        }
        Ok(self.kernel.hosts[self.process.host].disk.find(&self.path(base, address)?)?)
    }

    fn open(&mut self, base: u64, address: u64, flags: i32) -> Answer {
        let path = self.path(base, address)?;
        let now = self.unix();
        let has = |flag| flags & flag == flag;
        let inode = match self.host().disk.find(&path) {
            Ok(_) if has(libc::O_TMPFILE) => self.host().disk.allocate(false, now)?,
            Ok(_) if has(libc::O_CREAT | libc::O_EXCL) => return Err(Errno::EEXIST.into()),
            Err(_) if has(libc::O_CREAT) => self.create(&path, false)?,
            Err(_) if path == Path::new("/dev/urandom") => {
                return Ok(self.install(Object::Random, 0));
            }
            Err(_) if flags & (libc::O_ACCMODE | libc::O_TRUNC) == libc::O_RDONLY => {
                self.find(base, address)?
            }
            found => found?,
        };
        if has(libc::O_TRUNC) {
            self.truncate(inode, 0);
        }
        let disk = &mut self.host().disk;
        let object = match disk.inode(inode).is_directory {
            true => Object::Directory(inode, disk.list(&path)),
            false if has(libc::O_DIRECTORY) && !has(libc::O_TMPFILE) => {
                return Err(Errno::ENOTDIR.into());
            }
            false => Object::File(inode),
        };
        Ok(self.install(object, flags as u64))
    }

    fn create(&mut self, path: &Path, is_directory: bool) -> Answer<InodeId> {
        let now = self.unix();
        let disk = &mut self.host().disk;
        let inode = disk.find(path).or_else(|_| disk.allocate(is_directory, now))?;
        disk.link(inode, path)?;
        Ok(inode)
    }

    fn seek(&mut self, descriptor: u64, distance: isize, origin: i32) -> Answer {
        let inode = self.inode(descriptor)?;
        let file = self.process.file(descriptor)?;
        let position = &mut file.borrow_mut().position;
        let start = match origin {
            libc::SEEK_CUR => *position,
            libc::SEEK_END => self.host().disk.inode(inode).bytes.len(),
            _ => 0,
        };
        *position = start.checked_add_signed(distance).ok_or(Errno::EINVAL)?;
        Ok(*position as u64)
    }

    fn truncate(&mut self, inode: InodeId, len: usize) {
        let now = self.unix();
        let inode = self.host().disk.inode(inode);
        inode.bytes.resize(len, 0);
        inode.modified = now;
    }

    fn wait_while_stalled(&mut self) -> Answer<()> {
        if self.host().disk.has(Defect::Stalled) {
            self.progress().deadline = None;
            self.wait(Wait::Time, None)?;
        }
        Ok(())
    }

    fn sync(&mut self, inode: InodeId) -> Answer {
        self.wait_while_stalled()?;
        let percent = self.kernel.random.below(100) as u32;
        let disk = &mut self.host().disk;
        let time = if disk.has(Defect::Slow) { SLOW_SYNC } else { disk.latency * percent / 100 };
        let len = disk.inode(inode).bytes.len();
        let len = *self.progress().sync_len.get_or_insert(len);
        self.wait(Wait::Time, Some(time))?;
        done(self.host().disk.sync(inode, len))
    }

    /// An entry is `inode: u64 | position: u64 | length: u16 | type: u8 | name | zero bytes`.
    fn next_entry(&mut self, descriptor: u64, out: u64) -> Answer {
        let file = self.process.file(descriptor)?;
        let Object::Directory(_, entries) = &mut file.borrow_mut().object else {
            return Err(Errno::ENOTDIR.into());
        };
        let Some((name, inode)) = entries.pop() else { return Ok(0) };
        let kind =
            if self.host().disk.inode(inode).is_directory { libc::DT_DIR } else { libc::DT_REG };
        let len = (20 + name.len()).next_multiple_of(8);
        let mut entry = [
            &(inode as u64).to_le_bytes()[..],
            &[0; 8],
            &(len as u16).to_le_bytes(),
            &[kind],
            name.as_bytes(),
        ]
        .concat();
        entry.resize(len, 0);
        self.copy_out(out, &entry)
    }

    /// Returns the mode and size of an inode, and the times of its creation and modification.
    fn metadata(&mut self, inode: InodeId) -> (u64, u64, [[u64; 2]; 2]) {
        let inode = self.host().disk.inode(inode);
        let mode = if inode.is_directory { libc::S_IFDIR | 0o700 } else { libc::S_IFREG | 0o600 };
        let times = [inode.created, inode.modified]
            .map(|time| [time.as_secs(), time.subsec_nanos().into()]);
        (mode.into(), inode.bytes.len() as u64, times)
    }

    /// Writes a `struct statfs`.
    fn statfs(&mut self, inode: InodeId, out: u64) -> Answer {
        let free =
            self.host().disk.free_bytes(inode).map_or(BLOCKS, |bytes| bytes as u64 / BLOCK_BYTES);
        let kind =
            if self.host().disk.is_remote { libc::NFS_SUPER_MAGIC } else { libc::EXT4_SUPER_MAGIC }
                as u64;
        done(self.tracee.write_words(
            out,
            [kind, BLOCK_BYTES, BLOCKS, free, free, 0, 0, 0, 255, BLOCK_BYTES, 0],
        ))
    }

    /// Writes a `struct stat`.
    fn stat(&mut self, inode: InodeId, out: u64) -> Answer {
        let (mode, size, [_, modified]) = self.metadata(inode);
        let mut words = [0; 18];
        words[1..9].copy_from_slice(&[
            inode as u64,
            1,
            mode,
            0,
            0,
            size,
            BLOCK_BYTES,
            size.div_ceil(512),
        ]);
        words[9..15].copy_from_slice([modified; 3].as_flattened());
        done(self.tracee.write_words(out, words))
    }

    /// Writes a `struct statx`.
    fn statx(&mut self, inode: InodeId, out: u64) -> Answer {
        let (mode, size, [created, modified]) = self.metadata(inode);
        let created = Some(created).filter(|_| self.host().disk.has_creation_times);
        let fields = u64::from(libc::STATX_BASIC_STATS | created.map_or(0, |_| libc::STATX_BTIME));
        let created = created.unwrap_or_default();
        let mut words = [0; 32];
        words[..7].copy_from_slice(&[
            fields | BLOCK_BYTES << 32,
            0,
            1,
            mode << 32,
            inode as u64,
            size,
            size.div_ceil(512),
        ]);
        words[8..16].copy_from_slice([modified, created, modified, modified].as_flattened());
        done(self.tracee.write_words(out, words))
    }
}
