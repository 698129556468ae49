//! Reading, writing, duplicating and closing descriptors of any kind.

use super::{Answer, Call, Interruption, Object, Wait, require_virtual};
use nix::errno::Errno;
use std::time::Duration;

impl Call<'_> {
    pub(super) fn descriptor_call(&mut self, number: i64, arguments: [u64; 6]) -> Answer {
        let [descriptor, buffer, len, last, ..] = arguments;
        let len = len as usize;
        match number {
            libc::SYS_read => self.read(descriptor, buffer, len, 0),
            libc::SYS_recvfrom => self.read(descriptor, buffer, len, last as i32),
            libc::SYS_write => self.write(descriptor, &self.tracee.read(buffer, len)?, 0),
            libc::SYS_sendto => {
                self.write(descriptor, &self.tracee.read(buffer, len)?, last as i32)
            }
            libc::SYS_writev => self.write(descriptor, &self.gather(buffer, len as u64)?, 0),
            libc::SYS_sendmsg => {
                let [_name, _name_len, slices, count] = self.tracee.read_words(buffer)?;
                self.write(descriptor, &self.gather(slices, count)?, arguments[2] as i32)
            }
            libc::SYS_eventfd2 => Ok(self.install(Object::Counter(arguments[0]), arguments[1])),
            libc::SYS_fcntl => self.control(descriptor, arguments[1] as i32, arguments[2] as i32),
            libc::SYS_ioctl if arguments[1] == libc::FIONBIO => {
                let flags =
                    if self.tracee.read_u32(arguments[2])? == 0 { 0 } else { libc::O_NONBLOCK };
                self.control(descriptor, libc::F_SETFL, flags)
            }
            libc::SYS_ioctl => Err(Errno::ENOTTY.into()),
            libc::SYS_close => {
                require_virtual(descriptor)?;
                self.process.file(descriptor)?;
                if let Some(socket) = self.process.close(descriptor as i32) {
                    self.kernel.network.close(socket);
                }
                Ok(0)
            }
            _ => Err(Interruption::Unsupported),
        }
    }

    /// Turns `EAGAIN` into a wait if the descriptor `blocks`.
    pub(super) fn block<T>(
        &mut self,
        result: nix::Result<T>,
        blocks: bool,
        timeout: Option<Duration>,
    ) -> Answer<T> {
        if blocks && matches!(result, Err(Errno::EAGAIN)) {
            self.wait(Wait::Descriptor, timeout)?;
        }
        Ok(result?)
    }

    fn read(&mut self, descriptor: u64, out: u64, len: usize, flags: i32) -> Answer {
        require_virtual(descriptor)?;
        let file = self.process.file(descriptor)?;
        let file = &mut *file.borrow_mut();
        let blocks = file.flags & libc::O_NONBLOCK == 0 && flags & libc::MSG_DONTWAIT == 0;
        let bytes = match &mut file.object {
            Object::Console => b"y\n".iter().copied().take(len).collect(),
            Object::Random => self.random_bytes(len),
            Object::File(inode) => self.read_file(*inode, file.position, len),
            Object::Counter(0) => self.block(Err(Errno::EAGAIN), blocks, None)?,
            Object::Counter(count) => std::mem::take(count).to_le_bytes().to_vec(),
            &mut Object::Socket(socket) => {
                let network = &mut self.kernel.network;
                let timeout = network.socket(socket).receive_timeout;
                let result = if flags & libc::MSG_PEEK == 0 {
                    network.receive(socket, len)
                } else {
                    network.peek(socket, len)
                };
                self.block(result, blocks, timeout)?
            }
            Object::Directory(..) => return Err(Errno::EISDIR.into()),
            Object::Epoll(_) => return Err(Errno::EINVAL.into()),
        };
        file.position += bytes.len();
        self.copy_out(out, &bytes)
    }

    fn write(&mut self, descriptor: u64, bytes: &[u8], flags: i32) -> Answer {
        let file = self.process.file(descriptor)?;
        let file = &mut *file.borrow_mut();
        let blocks = file.flags & libc::O_NONBLOCK == 0 && flags & libc::MSG_DONTWAIT == 0;
        let written = match &mut file.object {
            Object::Console => {
                self.print(bytes);
                bytes.len()
            }
            &mut Object::File(inode) => {
                if file.flags & libc::O_APPEND != 0 {
                    file.position = self.host().disk.inode(inode).bytes.len();
                }
                self.write_file(inode, file.position, bytes)?
            }
            Object::Counter(count) => {
                *count += u64::from_le_bytes(*bytes.first_chunk().ok_or(Errno::EINVAL)?);
                self.wake_pollers();
                bytes.len()
            }
            &mut Object::Socket(socket) => {
                let network = &mut self.kernel.network;
                let timeout = network.socket(socket).send_timeout;
                let result = network.send(socket, bytes, network.filter);
                self.block(result, blocks, timeout)?
            }
            _ => return Err(Errno::EBADF.into()),
        };
        file.position += written;
        Ok(written as u64)
    }

    fn print(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|&byte| byte == b'\n') {
            self.process.unfinished_line.extend(part);
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.process.unfinished_line);
                let line = String::from_utf8_lossy(line.trim_ascii_end()).into_owned();
                self.kernel.output.push((self.process.host, line));
            }
        }
    }

    /// Concatenates the bytes of an array of `iovec`.
    fn gather(&self, slices: u64, count: u64) -> Answer<Vec<u8>> {
        let mut bytes = Vec::new();
        for index in 0..count {
            let [address, len] = self.tracee.read_words(slices + index * 16)?;
            bytes.extend(self.tracee.read(address, len as usize)?);
        }
        Ok(bytes)
    }

    fn control(&mut self, descriptor: u64, operation: i32, argument: i32) -> Answer {
        require_virtual(descriptor)?;
        let file = self.process.file(descriptor)?;
        match operation {
            libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => Ok(self.process.install(file)),
            libc::F_GETFD | libc::F_SETFD => Ok(0),
            libc::F_GETFL => Ok(file.borrow().flags as u64),
            libc::F_SETFL => {
                file.borrow_mut().flags = argument;
                Ok(0)
            }
            _ => Err(Interruption::Unsupported),
        }
    }
}
